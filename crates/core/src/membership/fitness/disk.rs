//! Whether a shard's log has stalled, and whether its disk hangs. A disk under load has long queues but makes progress, so only a
//! standstill counts as a hang.

use super::IDLE_TICK_MS;
use crate::limits::{LOG_STALL_MS, LONG_STEP_MS, LONGEST_LOG_STALL_MS};

/// The standstill of the log, of a read or of metadata that makes a disk hung: beside peers that do not wait, and in any case.
const HUNG_MS: (u64, u64) = (2_000, 10_000);
/// The same for flushes and merges, which take longer.
const HUNG_TABLES_MS: (u64, u64) = (5_000, 30_000);
/// Peers are told of a write stall that has lasted so long.
const REPORTED_STALL_MS: u64 = 1_000;

/// What a shard waits for at a tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskWaits {
    /// Since when the oldest answer waits for the log.
    pub(crate) log_since_ms: Option<u64>,
    /// When the oldest open read began.
    pub(crate) read_since_ms: Option<u64>,
    /// Since when writes or promises wait for the identity file.
    pub(crate) identity_since_ms: Option<u64>,
    /// Since when requests wait for the next layout record.
    pub(crate) layout_since_ms: Option<u64>,
    /// How long the peers wait for their disks, if that is known.
    pub(crate) peers_ms: Option<u64>,
    pub(crate) has_large_change: bool,
}

impl DiskWaits {
    /// Whether the shard cannot finish a proposal, for much longer than its peers wait.
    pub(crate) fn is_blocked(&self, now_ms: u64) -> bool {
        let limit_ms = self.peers_ms.unwrap_or(0).saturating_mul(2).clamp(LOG_STALL_MS, LONGEST_LOG_STALL_MS);
        let mut waits = [self.log_since_ms, self.identity_since_ms].into_iter().flatten();
        !self.has_large_change && waits.any(|since_ms| since_ms + limit_ms <= now_ms)
    }
}

/// For how long a mark of progress has stayed the same.
#[derive(Debug, Default)]
struct Standstill {
    mark: Option<u64>,
    for_ms: u64,
}

impl Standstill {
    /// `mark` is `None` if nothing waits.
    fn pass(&mut self, mark: Option<u64>, step_ms: u64) -> u64 {
        self.for_ms = if mark.is_some() && mark == self.mark { self.for_ms + step_ms } else { 0 };
        self.mark = mark;
        self.for_ms
    }
}

#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// See [`Shard::note_write_stall`](crate::shard::Shard::note_write_stall).
    pub(crate) write_stall: Option<u64>,
    log: Standstill,
    read: Standstill,
    metadata: Standstill,
    tables: Standstill,
    ticked_ms: u64,
}

impl DiskWatch {
    /// When a long write stall began.
    pub(crate) fn stalled_since_ms(&self) -> Option<u64> {
        (self.tables.for_ms >= REPORTED_STALL_MS).then(|| self.ticked_ms.saturating_sub(self.tables.for_ms))
    }

    /// Time passed. Returns whether the disk hangs.
    pub(crate) fn tick(&mut self, waits: DiskWaits, is_held: bool, now_ms: u64) -> bool {
        // While the shard did not run, it could not see the disk's answers.
        let step_ms =
            now_ms.saturating_sub(core::mem::replace(&mut self.ticked_ms, now_ms)).min(IDLE_TICK_MS);
        let io_ms =
            self.log.pass(waits.log_since_ms, step_ms).max(self.read.pass(waits.read_since_ms, step_ms));
        let tables_ms = self.tables.pass(self.write_stall, step_ms);
        let metadata_ms = self.metadata.pass(waits.identity_since_ms.or(waits.layout_since_ms), step_ms);
        let limit_ms = |(least_ms, most_ms): (u64, u64), peers_ms: Option<u64>| {
            let least_ms = if is_held { least_ms / 2 } else { least_ms };
            let large_ms = if waits.has_large_change { LONG_STEP_MS } else { 0 };
            peers_ms
                .map_or(most_ms, |ms| ms.saturating_mul(2).saturating_add(least_ms + large_ms).min(most_ms))
        };
        io_ms >= limit_ms(HUNG_MS, waits.peers_ms)
            || tables_ms >= limit_ms(HUNG_TABLES_MS, waits.peers_ms)
            || metadata_ms >= limit_ms(HUNG_MS, waits.peers_ms.or(Some(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HUNG_LOG: DiskWaits = DiskWaits {
        log_since_ms: Some(0),
        read_since_ms: None,
        identity_since_ms: None,
        layout_since_ms: None,
        peers_ms: Some(0),
        has_large_change: false,
    };

    /// When the verdict comes, given the waits and the write stall at each time.
    fn hung_at_ms(state: impl Fn(u64) -> (DiskWaits, Option<u64>)) -> Option<u64> {
        let mut watch = DiskWatch::default();
        (0..60_000).step_by(100).find(|&now_ms| {
            let (waits, write_stall) = state(now_ms);
            watch.write_stall = write_stall;
            watch.tick(waits, false, now_ms)
        })
    }

    #[test]
    fn a_standstill_counts_sooner_if_the_peers_do_not_wait() {
        let idle = DiskWaits { log_since_ms: None, ..HUNG_LOG };
        assert_eq!(hung_at_ms(|_| (HUNG_LOG, None)), Some(2_000));
        assert_eq!(hung_at_ms(|_| (DiskWaits { read_since_ms: Some(0), ..idle }, None)), Some(2_000));
        let outdated = DiskWaits { layout_since_ms: Some(0), peers_ms: None, ..idle };
        assert_eq!(hung_at_ms(|_| (outdated, None)), Some(2_000));
        let brief = |ms| DiskWaits { identity_since_ms: Some(ms), ..outdated };
        assert_eq!(hung_at_ms(|ms| (brief(ms), Some(7))), Some(30_000));
        assert_eq!(hung_at_ms(|_| (idle, Some(7))), Some(5_000));
        assert_eq!(hung_at_ms(|ms| (DiskWaits { peers_ms: Some(ms), ..HUNG_LOG }, None)), Some(10_000));
        assert_eq!(hung_at_ms(|_| (DiskWaits { peers_ms: Some(u64::MAX), ..idle }, Some(7))), Some(30_000));
    }

    #[test]
    fn a_growing_queue_and_a_pause_do_not_count() {
        let loaded = |ms| (DiskWaits { log_since_ms: Some(ms / 1_500), ..HUNG_LOG }, Some(ms / 4_000));
        assert_eq!(hung_at_ms(loaded), None);
        let mut watch = DiskWatch::default();
        assert!(!watch.tick(HUNG_LOG, false, 0) && !watch.tick(HUNG_LOG, false, 60_000));
    }

    #[test]
    fn a_log_stalls_later_if_the_peers_wait_too_but_within_a_second() {
        let stalled_at_ms = |waits: DiskWaits| (0..5_000).find(|now_ms| waits.is_blocked(*now_ms));
        let beside = |peers_ms| stalled_at_ms(DiskWaits { peers_ms, ..HUNG_LOG });
        assert_eq!([None, Some(100), Some(200), Some(u64::MAX)].map(beside), [250, 250, 400, 750].map(Some));
        assert_eq!(stalled_at_ms(DiskWaits { has_large_change: true, ..HUNG_LOG }), None);
    }
}
