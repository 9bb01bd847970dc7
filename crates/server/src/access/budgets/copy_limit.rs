//! How fast this server copies slots for changes of the layout. The data folder keeps the limit, so that a restart does
//! not lift it. A restart does end a pause, because a layout change that stayed paused could go unnoticed.

use crate::system::sync::Mutex;

/// Bytes a second for all shards together; 0 pauses, `None` is no limit.
pub(crate) type BytesPerSecond = Option<u64>;

/// The rate limit for copying slots.
#[derive(Debug, Default)]
pub(crate) struct CopyLimit(Mutex<Limits>);

#[derive(Clone, Copy, Debug, Default)]
struct Limits {
    now: BytesPerSecond,
    before_pause: BytesPerSecond,
}

/// Stands for no limit in the stored form.
const NONE: u64 = u64::MAX;

impl CopyLimit {
    /// Loads the stored form: the current limit and the limit before the pause, little-endian. Malformed bytes mean no limit.
    pub(crate) fn restore(&self, bytes: &[u8]) {
        let at = |place: usize| {
            let bytes = bytes.get(8 * place..8 * place + 8)?.try_into().ok()?;
            Some(u64::from_le_bytes(bytes)).filter(|limit| *limit != NONE)
        };
        let now = if at(0) == Some(0) { at(1) } else { at(0) };
        *self.0.lock() = Limits { now, before_pause: None };
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let limits = self.0.lock();
        [limits.now, limits.before_pause].map(|limit| limit.unwrap_or(NONE).to_le_bytes()).concat()
    }

    /// Sets the limit. A pause remembers the previous limit.
    pub(crate) fn set(&self, limit: BytesPerSecond) {
        let mut limits = self.0.lock();
        if limits.now != Some(0) {
            limits.before_pause = limits.now;
        }
        limits.now = limit;
    }

    /// The current limit.
    pub(crate) fn now(&self) -> BytesPerSecond {
        self.0.lock().now
    }

    /// The limit that applies once a pause ends.
    pub(crate) fn after_pause(&self) -> BytesPerSecond {
        let limits = self.0.lock();
        if limits.now == Some(0) { limits.before_pause } else { limits.now }
    }

    /// One shard's share of the limit, rounded up so that a low limit does not become a pause.
    pub(crate) fn of_shard(&self, shards: u16) -> BytesPerSecond {
        self.now().map(|limit| limit.div_ceil(u64::from(shards.max(1))))
    }
}

#[cfg(test)]
mod tests {
    use super::CopyLimit;

    #[test]
    fn a_pause_remembers_the_limit_and_shards_share_it() {
        let limit = CopyLimit::default();
        assert_eq!((limit.of_shard(4), limit.after_pause()), (None, None));
        limit.set(Some(10));
        assert_eq!(limit.of_shard(4), Some(3));
        limit.set(Some(0));
        limit.set(Some(0));
        assert_eq!((limit.of_shard(4), limit.after_pause()), (Some(0), Some(10)));
        let stored = CopyLimit::default();
        stored.restore(&limit.encode());
        assert_eq!((stored.now(), stored.after_pause()), (Some(10), Some(10)));
        limit.set(None);
        assert_eq!((limit.now(), limit.after_pause()), (None, None));
        stored.restore(&limit.encode());
        assert_eq!(stored.now(), None);
        stored.restore(b"");
        assert_eq!(stored.now(), None);
    }
}
