//! The counts with which a writer ends.

/// What a writer has done.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Written {
    /// Keys that the cluster has acknowledged.
    pub keys: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// Keys that were left out because all their values had expired.
    pub expired: u64,
    /// Keys that were written without their [oldest siblings](crate::Entry::excess_siblings). A warning names each.
    pub trimmed: u64,
    /// Damaged streams that were left out. A warning names each.
    pub damaged: u64,
    /// Keys that were left out because they [exist](super::Writer::only_missing).
    pub kept: u64,
    /// The cluster was [seen](super::Writer::watch_evictions) to evict keys, perhaps some of these.
    pub has_evicted: bool,
    /// A client's write that was to be [kept](super::Writer::only_missing) may be hidden by a sibling. A warning says why.
    pub may_hide_writes: bool,
}

impl std::ops::AddAssign for Written {
    fn add_assign(&mut self, more: Written) {
        self.keys += more.keys;
        self.bytes += more.bytes;
        self.expired += more.expired;
        self.trimmed += more.trimmed;
        self.damaged += more.damaged;
        self.kept += more.kept;
        self.has_evicted |= more.has_evicted;
        self.may_hide_writes |= more.may_hide_writes;
    }
}
