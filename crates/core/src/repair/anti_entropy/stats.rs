//! Statistics of anti-entropy.

/// Counters of a shard's exchanges, and the differences that they have found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AntiEntropyStats {
    /// Comparisons with another owner that were finished.
    pub sessions: u64,
    /// Comparisons that were aborted.
    pub given_up: u64,
    /// Slots found to differ.
    pub slots_differed: u64,
    /// Keys that other owners have listed.
    pub keys_listed: u64,
    /// Records that were fetched and joined.
    pub records_fetched: u64,
    /// Bytes sent in requests and replies, values included.
    pub sent_bytes: u64,
    /// Bytes received in replies, values included.
    pub bytes: u64,
    /// The part of `bytes` that was records.
    pub record_bytes: u64,
    /// Slots that are currently known to differ from another owner's.
    pub slots_in_doubt: u64,
    /// How long the oldest of these differences has been known, in milliseconds.
    pub oldest_doubt_ms: u64,
    /// Each cell was last compared with each other owner at most this long ago, in milliseconds. `u64::MAX` if one of
    /// these comparisons was never finished.
    pub round_age_ms: u64,
    /// The longest time for which this server may have lacked something that another owner has, in milliseconds. Until
    /// all cells were compared, this is the time since the start.
    pub oldest_lack_ms: u64,
    /// Slots whose sums were recomputed.
    pub slots_counted: u64,
    /// Slots whose sums turned out to be wrong.
    pub trees_repaired: u64,
    /// Transfers of slots that have failed their audit lately, and have not succeeded since.
    pub mismatches: u64,
    /// Slots that wait for an urgent comparison, or for their sums to be recomputed.
    pub slots_waiting: u64,
}
