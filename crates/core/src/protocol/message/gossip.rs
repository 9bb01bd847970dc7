//! Gossip messages, as values, and how many bytes they take. The crate `wire` encodes them.
//!
//! An exchange has three messages. [`GossipMessage::Digest`] lists the latest heartbeats that the sender knows.
//! [`GossipMessage::News`] answers with higher ones, and asks for entries that the receiver of the digest lacks.
//! [`GossipMessage::Entries`] sends these. A heartbeat takes a few bytes; the contents of an entry are only sent when
//! they have changed.

use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::{GOSSIP_BYTES, GOSSIP_LOADS, GOSSIP_SUSPECTS, NAME_BYTES},
    placement::{layout::Addresses, scale::ScaleReport},
};
use alloc::vec::Vec;
use smallvec::{SmallVec, smallvec};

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
    /// Bytes stored, bytes free on the disk, keys, [`GossipState::ready`], [`GossipState::protocol`], [`GossipState::report`], hints, and
    /// [`GossipState::condition`]. Servers pass on fields that they do not understand.
    pub load: SmallVec<[u64; GOSSIP_LOADS]>,
    /// Its addresses.
    pub addresses: Addresses,
    /// Heartbeats that have been stalled for too long, by member.
    pub suspects: Vec<Suspicion>,
}

/// The index of [`GossipState::ready`] in the load.
pub(crate) const READY: usize = 3;

/// The index of [`GossipState::protocol`] in the load.
pub(crate) const PROTOCOL: usize = READY + 1;

/// The index of [`GossipState::report`] in the load.
pub(crate) const REPORT: usize = PROTOCOL + 1;

/// The index of the server's hint count in the load.
pub(crate) const HINTS: usize = REPORT + 1;

/// The index of [`GossipState::condition`] in the load.
pub(crate) const CONDITION: usize = HINTS + 1;

const _: () = assert!(CONDITION < GOSSIP_LOADS);

/// Which messages, records and commands a server knows. Each level includes the lower ones.
///
/// A release adds at most one level, and a ready level before it if the format of the folder changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProtocolLevel {
    /// Quorum reads and writes, layout changes, levels and replicas by data centre, relayed writes, key listing, Paxos, overwrites, and
    /// frames with several messages. Release 0.2, the oldest that gets a link.
    V2,
    /// Drain notices, proposers by routing map, read-modify-writes that carry a command, TLS between servers, the messages of the
    /// policy, and what keeps locks, watched keys and retry tokens right at every consistency level. Release 0.3 announces
    /// this level while its folder has format 1.
    V5,
    /// [Hidden keys](crate::records::key), and the fast path for read-modify-writes. The folder has format 2, which older programs refuse
    /// because they would put such keys into other slots. The program knows V8, and waits to raise the format again.
    V8Ready,
    /// Typed values, and the commands and messages for collections, blocking pops, publish/subscribe and eviction. A server
    /// announces this level only when its folder has a format that older programs refuse: they take a typed value for damage.
    /// Release 0.3.
    V8,
    /// Layouts with allocated virtual nodes, and the fast path for forwarded requests. Release 0.4 announces this level while
    /// release 0.3 may still open its folder.
    V9,
    /// [Larger values, changes and batches](crate::protocol::sizes). The folder has format 5, which older programs refuse. Release 0.4.
    V10,
    /// The program knows V11. Release 0.5 announces this level while release 0.4 may still open its folder.
    V11Ready,
    /// The messages and changes of release 0.5. The folder has format 6, which older programs refuse.
    V11,
    /// Lists of keys are complete, and transfers are audited. Release 0.6 announces this level with folder format 6. No folder proves
    /// it, so the cluster falls back to V11 while a member has not been heard.
    V12,
}

impl ProtocolLevel {
    /// The highest level of this build.
    pub const CURRENT: ProtocolLevel = ProtocolLevel::LEVELS[0].0;

    /// The gossip bits that each level adds, newest first. Older servers test single bits, so all of them are sent.
    const LEVELS: &[(ProtocolLevel, u64)] = &[
        (ProtocolLevel::V12, 1 << 21),
        (ProtocolLevel::V11, 1 << 20),
        (ProtocolLevel::V11Ready, 1 << 19),
        (ProtocolLevel::V10, 1 << 18),
        (ProtocolLevel::V9, 1 << 17),
        (ProtocolLevel::V8, 1 << 16),
        (ProtocolLevel::V8Ready, 0b111 << 13),
        (ProtocolLevel::V5, 0b111 << 10),
        (ProtocolLevel::V2, 0b11_1001_1111),
    ];

    pub(crate) fn bits(self) -> u64 {
        ProtocolLevel::LEVELS.iter().filter(|(level, _)| *level <= self).map(|(_, bits)| bits).sum()
    }

    /// The highest level of which all bits are set. A member below V2 gets no link, so it counts like one at V2 that is down.
    fn from_bits(bits: u64) -> ProtocolLevel {
        let mut levels = ProtocolLevel::LEVELS.iter().map(|(level, _)| *level);
        levels.find(|level| bits & level.bits() == level.bits()).unwrap_or(ProtocolLevel::V2)
    }
}

/// The lowest [`ProtocolLevel`] among the members. The bounds differ while gossip has not heard from some member, unless the
/// folder [proves its level](crate::membership::upgrade::Upgrade::effective).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterProtocol {
    /// Every member is known to have this level. Optional messages are used up to it.
    pub at_least: ProtocolLevel,
    /// No member is known to be below this level. Commands that need a higher one are refused.
    pub at_most: ProtocolLevel,
}

impl ClusterProtocol {
    /// The lowest level is known to be `level`.
    pub const fn exactly(level: ProtocolLevel) -> ClusterProtocol {
        ClusterProtocol { at_least: level, at_most: level }
    }

    /// What is known if one member has this level.
    #[must_use]
    pub fn limited_to(self, level: ProtocolLevel) -> ClusterProtocol {
        ClusterProtocol { at_least: self.at_least.min(level), at_most: self.at_most.min(level) }
    }
}

impl Default for ClusterProtocol {
    /// Nothing is known of the other members.
    fn default() -> ClusterProtocol {
        ClusterProtocol { at_least: ProtocolLevel::V2, at_most: ProtocolLevel::CURRENT }
    }
}

/// The load of a server that has just started.
pub(crate) fn first_load() -> SmallVec<[u64; GOSSIP_LOADS]> {
    let mut load = smallvec![0; HINTS + 1];
    load[PROTOCOL] = ProtocolLevel::CURRENT.bits();
    load
}

impl GossipState {
    /// The server's protocol level.
    pub fn protocol(&self) -> ProtocolLevel {
        ProtocolLevel::from_bits(self.load.get(PROTOCOL).copied().unwrap_or(0))
    }

    /// The last epoch in which the server has done its part of a layout change, so that the change can continue.
    pub fn ready(&self) -> Epoch {
        Epoch(self.load.get(READY).copied().unwrap_or(0))
    }

    /// What keeps the server from serving as an owner, for health checks. Older versions do not report it.
    pub fn condition(&self) -> Option<u64> {
        self.load.get(CONDITION).copied()
    }

    /// The report for automatic scaling. Older versions do not report it.
    pub fn report(&self) -> ScaleReport {
        ScaleReport::decode(self.load.get(REPORT).copied().unwrap_or(0))
    }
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
    + (1 + 10 * GOSSIP_LOADS)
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
        let texts = [peer, cluster, plain, http];
        member_bytes(self.member)
            + beat_bytes(self.written)
            + varint_bytes(epoch.0)
            + 8
            + 1
            + load.iter().map(|&load| varint_bytes(load)).sum::<usize>()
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

#[cfg(test)]
mod tests {
    use super::ProtocolLevel::{self, V2, V5, V8, V8Ready, V9, V10, V11, V11Ready, V12};

    #[test]
    fn levels_keep_their_released_bits_and_partial_bits_count_as_the_level_below() {
        assert_eq!(
            [V2, V5, V8Ready, V8, V9, V10, V11Ready, V11, V12].map(ProtocolLevel::bits),
            [927, 8095, 65439, 130_975, 262_047, 524_191, 1_048_479, 2_097_055, 4_194_207]
        );
        assert_eq!([0, 927, 1024, 3999, 32671].map(ProtocolLevel::from_bits), [V2, V2, V2, V2, V5]);
        assert_eq!(ProtocolLevel::from_bits(u64::MAX), ProtocolLevel::CURRENT);
    }
}
