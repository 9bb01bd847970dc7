//! Whether a shard's backlog is a reason to prefer other servers.

/// A backlog counts when it has lasted so long, ...
const BEGIN_MS: u64 = 300;
/// ... and at once within this time after a start or a partition, when the other owners still have the work.
const RETURN_MS: u64 = 5_000;
/// How often incomplete slots are counted.
const COUNT_MS: u64 = 250;
/// Rebuilds without progress for so long are stuck.
const STUCK_MS: u64 = 10_000;

/// The state of a shard's rebuilds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RebuildProgress {
    /// The incomplete slots that this server owns together with others.
    pub(crate) slots: usize,
    /// They are most of the slots that the shard owns.
    pub(crate) are_most: bool,
    /// The records that were salvaged or fetched so far.
    pub(crate) records: u64,
}

#[derive(Debug, Default)]
pub(crate) struct BacklogWatch {
    rebuilds: RebuildProgress,
    progressed_ms: u64,
    counts_from_ms: u64,
    backlog_since_ms: Option<u64>,
}

impl BacklogWatch {
    /// Whether [`BacklogWatch::counted`] is due.
    pub(crate) fn wants_count(&self, now_ms: u64) -> bool {
        self.counts_from_ms <= now_ms
    }

    pub(crate) fn counted(&mut self, rebuilds: RebuildProgress, now_ms: u64) {
        if rebuilds != self.rebuilds {
            (self.rebuilds, self.progressed_ms) = (rebuilds, now_ms);
        }
        self.counts_from_ms = now_ms + COUNT_MS;
    }

    /// All slots are complete.
    pub(crate) fn clear_rebuilds(&mut self) {
        self.rebuilds = RebuildProgress::default();
    }

    pub(crate) fn rebuilding_slots(&self) -> usize {
        self.rebuilds.slots
    }

    /// Time passed. Returns whether the shard is behind. `has_returned`: whether a peer has become live within so long.
    pub(crate) fn tick(
        &mut self,
        awaits_resync: bool,
        is_held: bool,
        has_returned: impl FnOnce(u64) -> bool,
        now_ms: u64,
    ) -> bool {
        // A few slots that no owner can restore must not cost the server the work of all others.
        let is_stuck = self.progressed_ms + STUCK_MS <= now_ms && !self.rebuilds.are_most;
        let has_backlog = awaits_resync || self.rebuilds.slots > 0 && !is_stuck;
        self.backlog_since_ms = has_backlog.then(|| self.backlog_since_ms.unwrap_or(now_ms));
        self.backlog_since_ms.is_some_and(|ms| ms + BEGIN_MS <= now_ms || is_held || has_returned(RETURN_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_backlog_counts_only_after_a_return() {
        let mut watch = BacklogWatch::default();
        let mut tick = |awaits_resync, now_ms| watch.tick(awaits_resync, false, |ms| now_ms < ms, now_ms);
        assert!(tick(true, 0) && !tick(false, 1));
        assert!(!tick(true, RETURN_MS) && tick(true, RETURN_MS + BEGIN_MS));
    }

    #[test]
    fn stuck_rebuilds_count_only_if_they_have_most_slots() {
        let is_behind = |are_most, records| {
            let mut watch = BacklogWatch::default();
            watch.counted(RebuildProgress { slots: 1, are_most, records: 0 }, 0);
            assert!(watch.tick(false, false, |_| true, 0));
            watch.counted(RebuildProgress { slots: 1, are_most, records }, STUCK_MS);
            watch.tick(false, false, |_| true, STUCK_MS)
        };
        assert!(!is_behind(false, 0) && is_behind(false, 1) && is_behind(true, 0));
    }
}
