//! Gossip messages, as values, and how many bytes they take. The crate `wire` encodes them.
//!
//! An exchange has three messages. [`GossipMessage::Digest`] lists the latest heartbeats that the sender knows.
//! [`GossipMessage::News`] answers with higher ones, and asks for entries that the receiver of the digest lacks.
//! [`GossipMessage::Entries`] sends these. A heartbeat takes a few bytes; the contents of an entry are only sent when
//! they have changed.

use crate::{
    ids::{Epoch, MemberNumber},
    layout::Addresses,
    limits::{GOSSIP_BYTES, GOSSIP_LOADS, GOSSIP_SUSPECTS, NAME_BYTES},
    scale::Report,
};
use alloc::vec::Vec;
use smallvec::{SmallVec, smallvec};

/// How far a member has come: first its processes are compared, then the heartbeats of the same process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Beat {
    /// How many processes have started on its data folder; 0: nothing is known of it.
    pub generation: u32,
    /// The heartbeat counter: rounds of gossip of this process.
    pub heartbeat: u64,
}

/// What the sender knows of a member's progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mark {
    /// The member.
    pub member: MemberNumber,
    /// The highest beat that the sender knows.
    pub beat: Beat,
    /// The heartbeat at which the contents that the sender has were written, if by the same process; 0: it has none.
    pub held: u64,
}

/// A heartbeat that has stood still for too long, as one server sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Suspicion {
    /// The member whose heartbeat it is.
    pub member: MemberNumber,
    /// The last beat that was seen.
    pub beat: Beat,
}

/// What a server says of itself, besides its heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Contents {
    /// The epoch of its layout.
    pub epoch: Epoch,
    /// A hash of that layout.
    pub layout: u64,
    /// Bytes stored, bytes free on the disk, keys, [`Contents::ready`], abilities, [`Contents::report`], hints, and
    /// [`Contents::condition`]. Servers pass on numbers that they do not know.
    pub load: SmallVec<[u64; GOSSIP_LOADS]>,
    /// Its addresses.
    pub addresses: Addresses,
    /// Heartbeats that have stood still for too long, by member.
    pub suspects: Vec<Suspicion>,
}

/// The place of [`Contents::ready`] in the load.
pub(crate) const READY: usize = 3;

/// The place of the abilities in the load.
const ABILITIES: usize = READY + 1;

/// The place of [`Contents::report`] in the load.
pub(crate) const REPORT: usize = ABILITIES + 1;

/// The place of the number of hints that the server holds.
pub(crate) const HINTS: usize = REPORT + 1;

/// The place of [`Contents::condition`] in the load.
pub(crate) const CONDITION: usize = HINTS + 1;

const _: () = assert!(CONDITION < GOSSIP_LOADS);

/// What a server must be able to do before others use it: a bit of the abilities in [`Contents::load`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ability(u64);

impl Ability {
    /// To take part in changes of the layout.
    pub const CHANGE_LAYOUT: Ability = Ability(1);
    /// To coordinate requests at levels by data centre.
    pub const LEVELS_BY_DC: Ability = Ability(2);
    /// To pass writes on to other owners in its data centre.
    pub const PASS_WRITES: Ability = Ability(4);
    /// To read layouts with numbers of replicas by data centre.
    pub const REPLICAS_BY_DC: Ability = Ability(8);
    /// To list its keys.
    pub const LIST_KEYS: Ability = Ability(16);
    /// To vote on changes of keys, and to read what was decided. 32 and 64 stand for earlier forms of the votes.
    pub const DECIDE: Ability = Ability(128);
    /// To take writes as whole records.
    pub const OVERWRITE: Ability = Ability(256);
    /// To read frames with several messages.
    pub const BATCHES: Ability = Ability(512);
    /// To read the messages, changes and records that keep locks, watched keys and retry tokens right at every level.
    pub const PROMISES_KEPT: Ability = Ability(1024);
    /// All that this version can do.
    const ALL: u64 = Ability::CHANGE_LAYOUT.0
        | Ability::LEVELS_BY_DC.0
        | Ability::PASS_WRITES.0
        | Ability::REPLICAS_BY_DC.0
        | Ability::LIST_KEYS.0
        | Ability::DECIDE.0
        | Ability::OVERWRITE.0
        | Ability::BATCHES.0
        | Ability::PROMISES_KEPT.0;
}

/// The load of a server that has just started.
pub(crate) fn first_load() -> SmallVec<[u64; GOSSIP_LOADS]> {
    let mut load = smallvec![0; HINTS + 1];
    load[ABILITIES] = Ability::ALL;
    load
}

impl Contents {
    /// Whether the server's version is able to do this.
    pub fn can(&self, ability: Ability) -> bool {
        self.load.get(ABILITIES).is_some_and(|abilities| abilities & ability.0 != 0)
    }

    /// The last epoch under which the server has done its part, so that a change of the layout can go on.
    pub fn ready(&self) -> Epoch {
        Epoch(self.load.get(READY).copied().unwrap_or(0))
    }

    /// What keeps the server from serving as an owner, for health checks. Servers of older versions say nothing.
    pub fn condition(&self) -> Option<u64> {
        self.load.get(CONDITION).copied()
    }

    /// What the server says for automatic scaling. Servers of older versions say nothing.
    pub fn report(&self) -> Report {
        Report::decode(self.load.get(REPORT).copied().unwrap_or(0))
    }
}

/// The entry of a member. Only the member itself writes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The member.
    pub member: MemberNumber,
    /// Its beat when it wrote the contents. This identifies the contents, because they change at most once per beat.
    pub written: Beat,
    /// The contents.
    pub contents: Contents,
}

/// One message of an exchange.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GossipMessage {
    /// The first message: what the sender knows of some members.
    Digest {
        /// The sender first, then as many others as fit.
        marks: Vec<Mark>,
    },
    /// The answer: what the digest lacks, and what the sender wants.
    News {
        /// Higher beats than in the digest.
        marks: Vec<Mark>,
        /// Entries that the sender of the digest lacks.
        entries: Vec<Entry>,
        /// Members whose newer entries the sender of the digest has.
        wants: Vec<MemberNumber>,
    },
    /// The last message: the entries that were wanted.
    Entries {
        /// The entries.
        entries: Vec<Entry>,
    },
}

/// Bytes of the kind and of three counts.
pub(crate) const FRAME_BYTES: usize = 1 + 3 * 3;
const MEMBER_BYTES: usize = 5;
const BEAT_BYTES: usize = 5 + 10;
/// The longest entry.
const ENTRY_BYTES: usize = MEMBER_BYTES
    + BEAT_BYTES
    + (10 + 8)
    + (1 + 10 * GOSSIP_LOADS)
    + 4 * (2 + NAME_BYTES)
    + (1 + GOSSIP_SUSPECTS * (MEMBER_BYTES + BEAT_BYTES));

const _: () = assert!(ENTRY_BYTES * 4 <= GOSSIP_BYTES, "every entry finds room in any message");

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

impl Mark {
    pub(crate) fn bytes(&self) -> usize {
        member_bytes(self.member) + beat_bytes(self.beat) + varint_bytes(self.held)
    }
}

impl Entry {
    pub(crate) fn bytes(&self) -> usize {
        let Contents { epoch, layout: _, load, addresses, suspects } = &self.contents;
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
        let marked = |marks: &[Mark]| marks.iter().map(Mark::bytes).sum::<usize>();
        let held = |entries: &[Entry]| entries.iter().map(Entry::bytes).sum::<usize>();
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
