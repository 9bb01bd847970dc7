//! Who gives how much to whom in a planned change. Does no I/O.

use super::known::{Known, Load};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord, slot::Slot};
use std::collections::BTreeMap;

/// Bytes that a server copies in a second, measured on two cores that clients used as well. Better machines are faster.
const BYTES_PER_S: u64 = 30 << 20;
/// Slots that a server copies in a second if they are small, measured in the same way.
const SLOTS_PER_S: u64 = 4_000;

/// What one member copies from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Move {
    pub from: MemberNumber,
    pub to: MemberNumber,
    pub slots: u64,
    /// Estimated from what the giver holds, like the bytes.
    pub keys: u64,
    pub bytes: u64,
}

/// All moves of a change that begins with this record.
pub fn moves(known: &Known, copy: &LayoutRecord) -> Vec<Move> {
    let Some(next) = copy.next() else { return Vec::new() };
    let is_up = |number: &&MemberNumber| known.members.get(number).is_some_and(|load| load.up);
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
        let part = |held: fn(&Load) -> u64| {
            let held = known.members.get(&from).map_or(0, held);
            let owned = owned.get(&from).map_or(1, |owned| u64::from(*owned).max(1));
            // An owner may hold more than fits into 64 bits when multiplied.
            u64::try_from(u128::from(held) * u128::from(slots) / u128::from(owned)).unwrap_or(u64::MAX)
        };
        Move { from, to, slots, keys: part(|load| load.keys), bytes: part(|load| load.bytes) }
    };
    slots.into_iter().map(moved).collect()
}

/// What each member receives in all: slots and bytes.
pub fn received(moves: &[Move]) -> BTreeMap<MemberNumber, (u64, u64)> {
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
pub fn takes_ms(received: impl Iterator<Item = (u64, u64)>, pace: Option<u64>) -> u64 {
    let bytes_per_s = pace.unwrap_or(BYTES_PER_S).clamp(1, BYTES_PER_S);
    let takes = |(slots, bytes): (u64, u64)| {
        (bytes.saturating_mul(1_000) / bytes_per_s).saturating_add(slots.saturating_mul(1_000) / SLOTS_PER_S)
    };
    received.map(takes).max().unwrap_or(0)
}
