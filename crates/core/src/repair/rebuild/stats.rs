//! Statistics of rebuilds.

/// Counters of a shard's rebuilds, and the number of its incomplete slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RebuildStats {
    /// Slots that are not complete and not being fetched yet. Most of them are being salvaged.
    pub slots_salvaging: u64,
    /// Slots that are being fetched from other owners.
    pub slots_rebuilding: u64,
    /// Incomplete slots that wait for another owner.
    pub slots_waiting: u64,
    /// Slots that were found damaged.
    pub slots_damaged: u64,
    /// Slots whose copy was older than what this server had confirmed, because its data folder was replaced by a
    /// backup.
    pub slots_set_back: u64,
    /// Slots that have become complete again.
    pub slots_rebuilt: u64,
    /// Slots that an operator has declared complete.
    pub slots_forced: u64,
    /// Writes from damaged slots that other owners have settled.
    pub writes_salvaged: u64,
    /// Versions that could not be salvaged: the record cannot be decoded, or an older release
    /// stored the version without the mark of its writer.
    pub versions_not_salvaged: u64,
    /// Records that other owners have sent.
    pub records_fetched: u64,
    /// The size of all their answers.
    pub bytes_fetched: u64,
    /// The expected size of the answers that are on their way.
    pub bytes_awaited: u64,
    /// About how much the incomplete slots still need; `None` if that is not known yet.
    pub bytes_left: Option<u64>,
    /// Writes that were added to the buffer.
    pub writes_buffered: u64,
    /// How often fetched records were dropped and fetched again.
    pub discarded: u64,
}
