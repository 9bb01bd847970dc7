//! The answers of a replica to writes, reads and repairs.

use crate::{
    base::ids::{Epoch, MemberNumber},
    records::version::Token,
    time::hlc::Hlc,
};
use alloc::boxed::Box;
use bytes::Bytes;

/// The state of the sender's slot before a record was read. The receiver uses it to decide whether it may join the record (rule R5).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The epoch of the sender's layout.
    pub epoch: Epoch,
    /// The owner whose record it is.
    pub sender: MemberNumber,
    /// Its incarnation.
    pub incarnation: u32,
    /// Its write fence for the slot.
    pub fence: Hlc,
    /// Its GC watermark for the slot.
    pub watermark: Hlc,
}

/// A record with the stamp under which it was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StampedRecord {
    /// The state of the sender's slot when the record was read.
    pub stamp: Stamp,
    /// The record in its stored form; empty if the key has none.
    pub record: Bytes,
}

/// Under which condition an owner stores a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Terms {
    /// Always: the order of the write is settled.
    Store,
    /// Only if the write is above all plain writes and proposals that the owner has of the key (rule R121).
    Offer,
    /// The same, and the coordinator wants to hear of the acceptance before the owner's sync, so that its own sync overlaps with that one.
    EagerOffer,
}

impl Terms {
    /// The answer to a write of which nothing was applied, for this reason.
    pub(crate) fn refusal(self, verdict: WriteVerdict) -> WriteVerdict {
        if self == Terms::Store { verdict } else { WriteVerdict::Declined(None) }
    }
}

/// The answer of a replica or stand-in to a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteVerdict {
    /// The receiver has the write, perhaps from an earlier attempt.
    Taken {
        /// Whether the write is on the receiver's disk.
        durable: bool,
        /// The receiver has a later plain write, or rebuilds the slot and cannot tell.
        is_beaten: bool,
    },
    /// The receiver has accepted an [eager offer](Terms::EagerOffer). `Taken` follows after its sync.
    Accepted,
    /// The receiver has refused an offer, and will never store it. The context is what the write must be above. Without one, the receiver
    /// could not judge the offer or store it.
    Declined(Option<Box<Token>>),
    /// Nothing was applied: the time of the write is at or below the write fence, or too many tasks wait at the
    /// replica. The coordinator sends the same write again.
    TooOld,
    /// Nothing was applied: the disk is full, the replica overloaded or its copy damaged.
    Refused,
    /// Nothing was applied: the stand-in's hint budget is used up.
    NoRoom,
}

/// The answer of a replica or stand-in to a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadVerdict {
    /// The replica's record has the digest that the coordinator sent.
    Same {
        /// The state of the replica's slot.
        stamp: Stamp,
    },
    /// The replica's record.
    Record(StampedRecord),
    /// What a stand-in knows from its hints, encoded as a record. It must not be used for read repair.
    Hints(Bytes),
    /// Like `Record`, or without a record like `Same`. A flush may have deleted the value that the read finds (rule R88).
    MaybeFlushed {
        /// The state of the replica's slot.
        stamp: Stamp,
        /// The replica's record.
        record: Option<Bytes>,
    },
    /// The replica's copy is damaged, or the replica is overloaded.
    Refused,
}

/// The answer of an owner to a read repair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairVerdict {
    /// The owner has at least the records that were sent.
    Joined,
    /// Nothing was applied: a stamp has lower watermarks than the owner. The coordinator must raise the watermarks to these values and read
    /// again.
    Again {
        /// The owner's write fence.
        fence: Hlc,
        /// The owner's GC watermark.
        watermark: Hlc,
    },
    /// The owner has the records and also a later plain write, so the read's result is outdated.
    Newer,
    /// Nothing was applied.
    Refused,
}
