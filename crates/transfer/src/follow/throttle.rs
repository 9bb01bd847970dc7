//! Holds back large keys that change all the time. Each copy of one blocks the source, and delays all other keys.

use crate::redis::SourceKey;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

pub(super) const LARGE_BYTES: usize = 256 * 1024;
/// The rate at which one busy key is copied.
const BYTES_PER_MS: usize = 1024;
/// A key counts as quiet after this time without a change.
const QUIET: Duration = Duration::from_millis(1_500);
/// Most keys that are held back.
const KEYS: usize = 4_096;

struct ThrottledKey {
    next_copy: Instant,
    /// Doubles each time that the key has seemed quiet, so that changes every few seconds keep the rate too.
    quiet: Duration,
    /// The cluster has its writes before the first moment. The second is that of its last change.
    changed: Option<(Instant, Instant)>,
}

#[derive(Default)]
pub(super) struct KeyThrottle {
    keys: BTreeMap<SourceKey, ThrottledKey>,
}

impl KeyThrottle {
    pub(super) fn note_read(&mut self, key: &SourceKey, bytes: usize, now: Instant) {
        let quiet = self.keys.remove(key).map_or(QUIET, |held| held.quiet);
        if bytes >= LARGE_BYTES && self.keys.len() < KEYS {
            let next_copy = now + Duration::from_millis((bytes / BYTES_PER_MS) as u64);
            self.keys.insert(key.clone(), ThrottledKey { next_copy, quiet, changed: None });
        }
    }

    /// Whether a key that has changed after `since` is held back.
    pub(super) fn holds(&mut self, key: &SourceKey, since: Instant, now: Instant) -> bool {
        let Some(held) = self.keys.get_mut(key) else { return false };
        held.changed = Some((held.changed.map_or(since, |(first, _)| first.min(since)), now));
        true
    }

    /// Passes on the changed keys whose time has come, or all of them.
    pub(super) fn release(&mut self, now: Instant, all: bool, due: &mut impl Extend<SourceKey>) {
        self.keys.retain(|key, held| {
            let Some((_, last)) = held.changed else { return now < held.next_copy };
            let is_quiet = now < held.next_copy && now >= last + held.quiet;
            if is_quiet {
                held.quiet *= 2;
            }
            if all || is_quiet || now >= held.next_copy {
                (held.changed, held.next_copy) = (None, now);
                due.extend([key.clone()]);
            }
            true
        });
    }

    /// The moment since which writes are held back.
    pub(super) fn since(&self) -> Option<Instant> {
        self.keys.values().filter_map(|held| held.changed).map(|(first, _)| first).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_key_keeps_its_rate_however_often_it_changes() {
        let (key, began) = (SourceKey { database: 0, name: "k".into() }, Instant::now());
        for period_s in [1, 3, 10] {
            let (mut throttle, mut copies) = (KeyThrottle::default(), 0);
            for second in 0..660 {
                let (now, mut due) = (began + Duration::from_secs(second), Vec::new());
                let is_free = second % period_s == 0 && !throttle.holds(&key, now, now);
                throttle.release(now, false, &mut due);
                if is_free || !due.is_empty() {
                    copies += 1;
                    throttle.note_read(&key, 32 << 20, now);
                }
            }
            assert!((20..25).contains(&copies), "{copies} copies for a change every {period_s} s");
        }
    }
}
