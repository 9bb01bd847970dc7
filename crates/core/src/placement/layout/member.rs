//! A member of a layout.
//!
//! The fields of a member, and the validation of a list of members. A layout does not know whether a server is up, or
//! whether its address has changed since.

use super::{LayoutError, Position, PositionError};
use crate::{
    base::ids::{MemberNumber, NodeId},
    limits::{MEMBERS, NAME_BYTES, POSITIONS, SLOTS, TOTAL_WEIGHT},
};
use alloc::{collections::BTreeSet, string::String, vec::Vec};

/// The addresses of a server, as `host:port`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Addresses {
    /// For other servers.
    pub peer: String,
    /// For Redis cluster clients.
    pub cluster: String,
    /// For Redis clients without cluster support.
    pub plain: String,
    /// For HTTP.
    pub http: String,
}

/// A member of a layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its number, from 1. It is never given to another server.
    pub number: MemberNumber,
    /// Its node id.
    pub node: NodeId,
    /// Decides the hashed positions of its virtual nodes. No two members have the same seed, but a replacement server may take
    /// over the seed of the server that it replaces.
    pub token_seed: u64,
    /// The allocated positions of its virtual nodes, in rising order. Empty in a layout with hashed positions.
    pub positions: Vec<Position>,
    /// Its capacity relative to the others, from 1. It has virtual nodes in proportion.
    pub weight: u16,
    /// Data centre.
    pub dc: String,
    /// Rack.
    pub rack: String,
    /// Its addresses when the layout was written. A server that moves spreads its new addresses by gossip.
    pub addresses: Addresses,
}

impl Member {
    /// Its string fields, in the order of the stored form.
    pub(super) fn texts(&self) -> [&str; 6] {
        let addresses = &self.addresses;
        [&self.dc, &self.rack, &addresses.peer, &addresses.cluster, &addresses.plain, &addresses.http]
    }
}

/// For each member, the index of the first member in the same data centre.
pub(super) fn dcs(members: &[Member]) -> Vec<u16> {
    let first = |member: &Member| members.iter().position(|other| other.dc == member.dc);
    members.iter().map(|member| first(member).expect("it is one of them") as u16).collect()
}

/// Checks whether these members, sorted by number, can form a layout.
pub(super) fn check(members: &[Member]) -> Result<(), LayoutError> {
    let weight: u64 = members.iter().map(|member| u64::from(member.weight)).sum();
    let well_formed = members.iter().all(|member| {
        member.number.0 > 0 && member.weight > 0 && member.texts().iter().all(|text| text.len() <= NAME_BYTES)
    });
    let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect();
    let seeds: BTreeSet<u64> = members.iter().map(|member| member.token_seed).collect();
    let distinct = members.windows(2).all(|pair| pair[0].number < pair[1].number)
        && nodes.len() == members.len()
        && seeds.len() == members.len();
    let within_caps = !members.is_empty() && members.len() <= MEMBERS && weight <= u64::from(TOTAL_WEIGHT);
    if well_formed && distinct && within_caps { Ok(()) } else { Err(LayoutError::BadMembers) }
}

/// Checks that either no member has positions, or all have valid ones.
pub(super) fn check_positions(members: &[Member]) -> Result<(), PositionError> {
    let mut all = match members.iter().map(|member| member.positions.len()).sum() {
        0 => return Ok(()),
        count if count > POSITIONS => return Err(PositionError::TooMany),
        count => Vec::with_capacity(count),
    };
    for Member { number, positions, .. } in members {
        let last = *positions.last().ok_or(PositionError::Missing(*number))?;
        if !positions.is_sorted_by(|one, next| one < next) {
            return Err(PositionError::Unordered(*number));
        }
        if last.slot >= SLOTS {
            return Err(PositionError::OffRing(*number, last));
        }
        all.extend(positions.iter().map(|position| (*position, *number)));
    }
    all.sort_unstable();
    let shared = all.windows(2).find(|pair| pair[0].0 == pair[1].0);
    shared.map_or(Ok(()), |pair| Err(PositionError::Shared([pair[0].1, pair[1].1], pair[0].0)))
}
