//! Which writes a storage takes when its disk or its memory runs short.

/// Why writes are refused at the moment. Reads continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The disk is nearly full.
    DiskFull,
    /// The log or flushes are behind, and memory has reached its limit.
    Backlog,
    /// A sync failed; the server stops.
    Failed,
}

/// What a write to storage is for. Work that frees space may use the disk's reserve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceUse {
    /// New data. The reserve stays free.
    Data,
    /// Data that this server lacks, and without which a GC round or a layout change cannot end.
    CatchUp,
    /// A change that takes items from a collection (rule R61). It rewrites what stays, so it must leave space for deletes.
    Shrink,
    /// A delete. Its record is small, but clients can send any number of them.
    Delete,
    /// The removal of records and slots, and writes of slot metadata.
    Cleanup,
    /// A change of the cluster's policy. The policy is small, and holds the setting that lowers the reserve.
    Policy,
}

impl SpaceUse {
    /// The use of a write with or without a value.
    pub fn of_write(has_value: bool) -> SpaceUse {
        if has_value { SpaceUse::Data } else { SpaceUse::Delete }
    }

    /// This use, unless the key is that of the policy or of a flush marker.
    #[inline]
    pub fn for_key(self, key: &[u8]) -> SpaceUse {
        match key {
            _ if !crate::records::key::is_hidden(key) => self,
            _ if crate::records::key::is_of_cluster(key) => SpaceUse::Policy,
            _ if crate::records::key::is_flush_marker(key) => SpaceUse::Delete,
            _ => self,
        }
    }

    /// How much of the disk's reserve must be free for this use. Merges need the remainder.
    pub fn share_of(self, reserve_bytes: u64) -> u64 {
        match self {
            SpaceUse::Data => reserve_bytes,
            SpaceUse::CatchUp => reserve_bytes / 4 * 3,
            SpaceUse::Shrink => reserve_bytes / 8 * 3,
            SpaceUse::Delete => reserve_bytes / 4,
            SpaceUse::Cleanup | SpaceUse::Policy => 0,
        }
    }
}
