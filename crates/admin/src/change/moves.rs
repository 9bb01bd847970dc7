//! Who copies how much from whom in a change.

use super::facts::{ClusterFacts, MemberFacts};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord, slot::Slot};
use std::collections::BTreeMap;

/// What one member copies from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Move {
    /// The source.
    pub from: MemberNumber,
    /// The member that copies.
    pub to: MemberNumber,
    /// Number of slots.
    pub slots: u64,
    /// Number of keys, estimated from what the source holds.
    pub keys: u64,
    /// Number of bytes, estimated in the same way.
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
            // The source is an owner that loses the slot. If no such owner is up, another owner is the source.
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
            // The product may overflow 64 bits.
            u64::try_from(u128::from(total) * u128::from(slots) / u128::from(owned)).unwrap_or(u64::MAX)
        };
        Move { from, to, slots, keys: part(|state| state.keys), bytes: part(|state| state.bytes) }
    };
    slots.into_iter().map(moved).collect()
}

/// The total slots and bytes that each member receives.
pub(super) fn received(moves: &[Move]) -> BTreeMap<MemberNumber, (u64, u64)> {
    let mut received: BTreeMap<MemberNumber, (u64, u64)> = BTreeMap::new();
    for moved in moves {
        let (slots, bytes) = received.entry(moved.to).or_default();
        *slots += moved.slots;
        *bytes += moved.bytes;
    }
    received
}
