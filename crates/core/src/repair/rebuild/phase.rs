//! The phases of a slot that is not complete.

use super::{salvage::Salvage, scan::WriteScan, source::Fetching};
use crate::{
    base::ids::{Lsn, MemberNumber},
    local::replica::Partial,
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};

pub(super) type IncompleteSlots = BTreeMap<Slot, SlotRebuild>;

/// What is being done for a slot.
#[derive(Debug)]
pub(super) enum Phase {
    /// The slot is damaged, and not yet marked so in its metadata.
    Marking,
    /// Readable versions are being offered to the other owners.
    Salvaging(Salvage),
    /// The copy is set back. Its writes above the GC watermark are being moved to the buffer.
    Buffering(WriteScan),
    /// The old copy is not needed any more. It is removed once a new incarnation, if one is needed, is on disk.
    Dropping { has_watermarks: bool },
    /// Records are being fetched from the other owners.
    Fetching(Fetching),
    /// All records are fetched, and the buffer is being joined.
    Joining(BufferJoin),
}

impl Phase {
    /// Whether the old copy is removed, and the new one is being filled.
    pub(super) fn has_new_copy(&self) -> bool {
        matches!(self, Phase::Fetching(_) | Phase::Joining(_))
    }

    /// Whether the slot has the write fence and GC watermark of a complete owner.
    pub(super) fn has_watermarks(&self) -> bool {
        match self {
            Phase::Marking | Phase::Salvaging(_) | Phase::Buffering(_) => false,
            Phase::Dropping { has_watermarks } => *has_watermarks,
            Phase::Fetching(fetching) => fetching.has_watermarks,
            Phase::Joining(joining) => joining.has_watermarks,
        }
    }
}

/// Progress in joining the buffer to the records that an attempt has fetched.
#[derive(Debug)]
pub(super) struct BufferJoin {
    /// The results of earlier attempts have other numbers, and are ignored.
    pub(super) attempt: u64,
    pub(super) has_watermarks: bool,
    pub(super) scan: WriteScan,
}

/// A slot that is not complete.
#[derive(Debug)]
pub(super) struct SlotRebuild {
    pub(super) phase: Phase,
    /// When the slot's back-off ends, in monotonic milliseconds.
    pub(super) paused_until_ms: u64,
    /// When the slot last made progress, in monotonic milliseconds.
    pub(super) progress_ms: u64,
    /// The log position at which the old copy was removed.
    pub(super) dropped: Lsn,
    /// The position of the last fetched record that has no log entry.
    pub(super) unlogged: Lsn,
    /// The owners that the slot waits for.
    pub(super) awaited: Vec<MemberNumber>,
}

impl SlotRebuild {
    /// What the replica must know of the slot.
    pub(super) fn partial(&self) -> Partial {
        if self.phase.has_new_copy() {
            Partial { rebuilding: true, void_below: self.dropped }
        } else {
            Partial { rebuilding: self.phase.has_watermarks(), void_below: Lsn(u64::MAX) }
        }
    }
}
