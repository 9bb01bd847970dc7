//! Gossip messages, as values, and how many bytes they take. The crate `wire` encodes them.
//!
//! An exchange has three messages. [`GossipMessage::Digest`] lists the latest heartbeats that the sender knows.
//! [`GossipMessage::News`] answers with higher ones, and asks for entries that the receiver of the digest lacks.
//! [`GossipMessage::Entries`] sends these. A heartbeat takes a few bytes; the contents of an entry are only sent when
//! they have changed.

use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::{GOSSIP_BYTES, GOSSIP_SUSPECTS, NAME_BYTES},
    placement::layout::Addresses,
};
use alloc::vec::Vec;

/// A member's logical clock. Ordered by process first, then by heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Beat {
    /// How many processes have started on its data folder; 0: nothing is known of it.
    pub generation: u32,
    /// The heartbeat counter: rounds of gossip of this process.
    pub heartbeat: u64,
}

/// What the sender knows of a member's progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberProgress {
    /// The member.
    pub member: MemberNumber,
    /// The highest beat that the sender knows.
    pub beat: Beat,
    /// The heartbeat at which the sender's copy of the member's state was written; 0 if it has none from
    /// this process.
    pub held: u64,
}

/// A heartbeat that has been stalled for too long, as one server sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Suspicion {
    /// The member whose heartbeat it is.
    pub member: MemberNumber,
    /// The last beat that was seen.
    pub beat: Beat,
}

/// The state that a server gossips about itself, besides its heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GossipState {
    /// The epoch of its layout.
    pub epoch: Epoch,
    /// A hash of that layout.
    pub layout: u64,
    /// Its figures.
    pub load: MemberLoad,
    /// Its addresses.
    pub addresses: Addresses,
    /// Heartbeats that have been stalled for too long, by member.
    pub suspects: Vec<Suspicion>,
}

/// The figures of a server. They change often, so an entry takes them only every [`GOSSIP_LOAD_MS`](crate::limits::GOSSIP_LOAD_MS).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemberLoad {
    /// Bytes stored.
    pub kept_bytes: u64,
    /// Bytes free on the disk.
    pub disk_free_bytes: u64,
    /// Keys that have a value.
    pub live_keys: u64,
    /// The hints that the server holds. Operators need that number if the server dies.
    pub hints: u64,
    /// The last epoch in which the server has done its part of a layout change, so that the change can continue. Sent at once.
    pub ready: Epoch,
    /// The encoded [`ScaleReport`](crate::placement::scale::ScaleReport).
    pub report: u64,
    /// What keeps the server from serving as an owner, for health checks. Sent at once. `None`: the server has not checked yet.
    pub condition: Option<u64>,
}

/// The entry of a member. Only the member itself writes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GossipEntry {
    /// The member.
    pub member: MemberNumber,
    /// Its beat when it wrote the contents. This identifies the contents, because they change at most once per beat.
    pub written: Beat,
    /// The contents.
    pub contents: GossipState,
}

/// One message of an exchange.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GossipMessage {
    /// The first message: what the sender knows of some members.
    Digest {
        /// The sender first, then as many others as fit.
        marks: Vec<MemberProgress>,
    },
    /// The answer: what the digest lacks, and a request for newer entries.
    News {
        /// Higher beats than in the digest.
        marks: Vec<MemberProgress>,
        /// Entries that the sender of the digest lacks.
        entries: Vec<GossipEntry>,
        /// Members whose newer entries the sender of the digest has.
        wants: Vec<MemberNumber>,
    },
    /// The last message: the requested entries.
    Entries {
        /// The entries.
        entries: Vec<GossipEntry>,
    },
}

/// Bytes of the kind and of three counts.
pub(crate) const FRAME_BYTES: usize = 1 + 3 * 3;
const MEMBER_BYTES: usize = 5;
const BEAT_BYTES: usize = 5 + 10;
/// An upper bound on the encoded size of an entry.
const ENTRY_BYTES: usize = MEMBER_BYTES
    + BEAT_BYTES
    + (10 + 8)
    + (1 + 10 * 7)
    + 4 * (2 + NAME_BYTES)
    + (1 + GOSSIP_SUSPECTS * (MEMBER_BYTES + BEAT_BYTES));

const _: () = assert!(ENTRY_BYTES * 4 <= GOSSIP_BYTES.real, "every entry finds room in any message");

/// Bytes of a LEB128 integer.
fn varint_bytes(value: u64) -> usize {
    ((70 - (value | 1).leading_zeros()) / 7) as usize
}

pub(crate) fn member_bytes(member: MemberNumber) -> usize {
    varint_bytes(u64::from(member.0))
}

fn beat_bytes(beat: Beat) -> usize {
    varint_bytes(u64::from(beat.generation)) + varint_bytes(beat.heartbeat)
}

impl MemberProgress {
    pub(crate) fn bytes(&self) -> usize {
        member_bytes(self.member) + beat_bytes(self.beat) + varint_bytes(self.held)
    }
}

impl GossipEntry {
    pub(crate) fn bytes(&self) -> usize {
        let GossipState { epoch, layout: _, load, addresses, suspects } = &self.contents;
        let Addresses { peer, cluster, plain, http } = addresses;
        let MemberLoad { kept_bytes, disk_free_bytes, live_keys, hints, ready, report, condition } = *load;
        let figures = [kept_bytes, disk_free_bytes, live_keys, hints, ready.0, report];
        let texts = [peer, cluster, plain, http];
        member_bytes(self.member)
            + beat_bytes(self.written)
            + varint_bytes(epoch.0)
            + 8
            + 1
            + figures.into_iter().chain(condition).map(varint_bytes).sum::<usize>()
            + texts.iter().map(|text| varint_bytes(text.len() as u64) + text.len()).sum::<usize>()
            + 1
            + suspects.iter().map(|s| member_bytes(s.member) + beat_bytes(s.beat)).sum::<usize>()
    }
}

impl GossipMessage {
    /// Its encoded length, in bytes, without the frame around it.
    pub fn bytes(&self) -> usize {
        let marked = |marks: &[MemberProgress]| marks.iter().map(MemberProgress::bytes).sum::<usize>();
        let held = |entries: &[GossipEntry]| entries.iter().map(GossipEntry::bytes).sum::<usize>();
        FRAME_BYTES
            + match self {
                GossipMessage::Digest { marks } => marked(marks),
                GossipMessage::News { marks, entries, wants } => {
                    marked(marks)
                        + held(entries)
                        + wants.iter().map(|&member| member_bytes(member)).sum::<usize>()
                }
                GossipMessage::Entries { entries } => held(entries),
            }
    }
}
