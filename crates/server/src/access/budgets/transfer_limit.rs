//! Divides `transfer-limit` among the shards that transfer something. A namespace is in one shard, which may use all of it.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// A shard that uses less than this part of an equal share counts as idle: anti-entropy always sends a little.
const IDLE_PART: u64 = 16;

/// The limit of a server's background transfers.
#[derive(Debug, Default)]
pub(crate) struct TransferLimit {
    /// 0: no limit.
    bytes_per_s: AtomicU64,
    /// A bit for each shard that is not idle.
    active: AtomicU32,
}

impl TransferLimit {
    pub(crate) fn set(&self, bytes_per_s: Option<u64>) {
        self.bytes_per_s.store(bytes_per_s.unwrap_or(0), Relaxed);
    }

    /// Notes the recent rate of a shard, and returns the shard's limit.
    pub(crate) fn share(&self, shard: u16, shards: u16, used_bytes_per_s: u64) -> Option<u64> {
        let limit = Some(self.bytes_per_s.load(Relaxed)).filter(|limit| *limit > 0)?;
        let own = 1 << shard;
        let active = match used_bytes_per_s > limit / u64::from(shards) / IDLE_PART {
            true => self.active.fetch_or(own, Relaxed),
            false => self.active.fetch_and(!own, Relaxed),
        };
        Some(limit / u64::from((active | own).count_ones()))
    }
}

#[cfg(test)]
mod tests {
    use super::TransferLimit;

    #[test]
    fn only_active_shards_share_the_limit() {
        let limit = TransferLimit::default();
        assert_eq!(limit.share(0, 4, 500), None);
        limit.set(Some(1_000));
        let shares =
            [(0, 900), (3, 400), (0, 900), (3, 5), (0, 500)].map(|(shard, used)| limit.share(shard, 4, used));
        assert_eq!(shares, [1_000, 500, 500, 500, 1_000].map(Some));
    }
}
