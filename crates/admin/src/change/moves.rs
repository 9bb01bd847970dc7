//! The data that each member copies from each other member in a planned change. Does no I/O.

use super::facts::{ClusterFacts, MemberFacts};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord, slot::Slot};
use std::collections::BTreeMap;

/// Bytes that a server copies in a second, measured on two cores that clients used as well. Better machines are faster.
const BYTES_PER_S: u64 = 30 << 20;
/// Slots that a server copies in a second if they are small, measured in the same way.
const SLOTS_PER_S: u64 = 4_000;

/// What one member copies from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Move {
    /// The source.
    pub from: MemberNumber,
    /// The member that copies.
    pub to: MemberNumber,
    /// Number of slots.
    pub slots: u64,
    /// Estimated from what the source holds.
    pub keys: u64,
    /// Estimated like the keys.
    pub bytes: u64,
}

/// All moves of a change that begins with this record.
pub(super) fn moves(facts: &ClusterFacts, copy: &LayoutRecord) -> Vec<Move> {
    let next = copy.next().expect("the record begins a change");
    let is_up = |number: &&MemberNumber| facts.is_up(**number);
    let mut slots: BTreeMap<(MemberNumber, MemberNumber), u64> = BTreeMap::new();
    for slot in Slot::all() {
        let (before, after) = (copy.layout().owners(slot), next.layout.owners(slot));
        let mut leave = before.iter().filter(|owner| !after.contains(owner)).filter(is_up);
        let mut others = before.iter().filter(is_up).cycle().skip(usize::from(slot.number()) % before.len());
        for to in after.iter().filter(|owner| !before.contains(owner)) {
            // A server that loses the slot gives it. If there is none, or it is down, one of the others does.
            if let Some(from) = leave.next().or_else(|| others.next()) {
                *slots.entry((*from, *to)).or_default() += 1;
            }
        }
    }
    let owned: BTreeMap<MemberNumber, u32> = copy.layout().shares().into_iter().collect();
    let moved = |((from, to), slots)| {
        let part = |total: fn(&MemberFacts) -> u64| {
            let total = facts.members.get(&from).map_or(0, total);
            let owned = owned.get(&from).map_or(1, |owned| u64::from(*owned).max(1));
            // An owner may hold more than fits into 64 bits when multiplied.
            u64::try_from(u128::from(total) * u128::from(slots) / u128::from(owned)).unwrap_or(u64::MAX)
        };
        Move { from, to, slots, keys: part(|state| state.keys), bytes: part(|state| state.bytes) }
    };
    slots.into_iter().map(moved).collect()
}

/// What each member receives in all: slots and bytes.
pub(super) fn received(moves: &[Move]) -> BTreeMap<MemberNumber, (u64, u64)> {
    let mut received: BTreeMap<MemberNumber, (u64, u64)> = BTreeMap::new();
    for moved in moves {
        let (slots, bytes) = received.entry(moved.to).or_default();
        *slots += moved.slots;
        *bytes += moved.bytes;
    }
    received
}

/// How long the copying takes, in milliseconds. Members copy at the same time. `pace`: the limit for each, in bytes a
/// second.
pub(super) fn takes_ms(received: impl Iterator<Item = (u64, u64)>, pace: Option<u64>) -> u64 {
    let bytes_per_s = pace.unwrap_or(BYTES_PER_S).clamp(1, BYTES_PER_S);
    let takes = |(slots, bytes): (u64, u64)| {
        (bytes.saturating_mul(1_000) / bytes_per_s).saturating_add(slots.saturating_mul(1_000) / SLOTS_PER_S)
    };
    received.map(takes).max().unwrap_or(0)
}
