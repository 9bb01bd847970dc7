//! Ids of nodes, members, actors, writes, layouts and log positions: small, ordered values that can be copied.

use core::fmt;

/// The id of a data folder: 160 random bits. Printed as 40 hex digits, as Redis Cluster clients expect.
///
/// A folder that replaces a lost one of the same server differs in the last 32 bits only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub [u8; 20]);

impl NodeId {
    /// Reads 40 hex digits; `None` for anything else.
    pub fn parse(text: &str) -> Option<NodeId> {
        let mut id = [0; 20];
        hex::decode_to_slice(text, &mut id).ok()?;
        Some(NodeId(id))
    }

    /// The id of a folder that replaces a lost one with this id.
    pub fn renewed(mut self, random: [u8; 4]) -> NodeId {
        let (_, last) = self.0.split_at_mut(16);
        // Even if the random bits repeat, the new id must differ.
        let random = if last == random { random.map(|byte| !byte) } else { random };
        last.copy_from_slice(&random);
        self
    }

    /// Whether the folders with these ids belong to one server.
    pub fn is_of_server(self, other: NodeId) -> bool {
        self.0[..16] == other.0[..16]
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The small number that a layout gives to a member. Starts at 1 and is never used again for another node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MemberNumber(pub u32);

impl fmt::Display for MemberNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

/// What creates dots: a member in one of its incarnations. A server takes a new incarnation whenever it may have
/// forgotten writes that it created in the last one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Actor {
    /// The member.
    pub member: MemberNumber,
    /// Its incarnation, from 1.
    pub incarnation: u32,
}

impl Actor {
    /// All servers share this member number in the dots of decided writes. It is above that of every member.
    const DECIDER: MemberNumber = MemberNumber(u32::MAX);

    /// The actor of the writes that a majority of the owners decides under the layout of this epoch. The counter of such a write is its
    /// proposal number, so dots are ordered like the decisions.
    pub const fn decider(epoch: Epoch) -> Actor {
        Actor { member: Actor::DECIDER, incarnation: epoch.0 as u32 }
    }

    /// Whether its dots name decided writes.
    pub fn decides(self) -> bool {
        self.member == Actor::DECIDER
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.decides() {
            return write!(f, "d{}", self.incarnation);
        }
        match self.incarnation {
            1 => write!(f, "{}", self.member),
            incarnation => write!(f, "{}.{incarnation}", self.member),
        }
    }
}

/// The name of one write of one key. Never used twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Dot {
    /// Who created the write.
    pub actor: Actor,
    /// Counts the writes of one actor for one key, from 1.
    pub counter: u64,
}

/// The number of a layout. 0 means "no layout yet"; `init` writes epoch 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Epoch(pub u64);

/// A position in the server's commit log. Each write of a shard has a higher one than the last; 0 is before all of
/// them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Lsn(pub u64);
