//! The slots of a cell that this server shares with a peer. Only shared slots are compared.

use super::GROUPS;
use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::{CELLS, EXCHANGE_GROUP, SLOTS},
    local::replica::Context,
    local::replica::places,
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};
use core::iter;

/// How many slots fit into a word.
const WORD: usize = 64;
/// How many words a group of slots takes.
const GROUP_WORDS: usize = EXCHANGE_GROUP / WORD;

const _: () = assert!(GROUPS * GROUP_WORDS * WORD == (SLOTS / CELLS) as usize);

/// A set of slots of one cell, with a bit for each slot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SlotSet([u64; GROUPS * GROUP_WORDS]);

/// The slots of a cell that two servers have in common.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SharedSlots {
    /// Slots that this server compares against the peer.
    pub(super) asked: SlotSet,
    /// Slots that the peer compares against this server.
    pub(super) served: SlotSet,
}

/// The position of a slot in its cell.
fn place(slot: Slot) -> usize {
    usize::from(slot.number() / CELLS)
}

/// The group of a slot in its cell.
pub(super) fn group(slot: Slot) -> u8 {
    (place(slot) / EXCHANGE_GROUP) as u8
}

impl SlotSet {
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    fn and(self, other: SlotSet) -> SlotSet {
        SlotSet(core::array::from_fn(|at| self.0[at] & other.0[at]))
    }

    fn insert(&mut self, slot: Slot) {
        self.0[place(slot) / WORD] |= 1 << (place(slot) % WORD);
    }

    /// Whether a slot of the cell is in the set.
    pub(super) fn contains(&self, slot: Slot) -> bool {
        self.0[place(slot) / WORD] >> (place(slot) % WORD) & 1 == 1
    }

    /// For each group of a cell, the sum of the roots of its slots that are in the set.
    pub(super) fn group_sums(&self, cell: u16, cx: &Context<'_>) -> [u128; GROUPS] {
        let mut sums = [0u128; GROUPS];
        // All other slots have root 0.
        for slot in places::summed_slots_of(cell, cx).filter(|&slot| self.contains(slot)) {
            let sum = &mut sums[usize::from(group(slot))];
            *sum = sum.wrapping_add(cx.root(slot));
        }
        sums
    }

    /// The slots of the set, in order.
    pub(super) fn slots(self, cell: u16) -> impl Iterator<Item = Slot> {
        (0..GROUPS as u8).flat_map(move |group| self.of_group(cell, group))
    }

    /// The slots of the set that are in a group, in order. A peer names the group, so it may not exist.
    pub(super) fn of_group(self, cell: u16, group: u8) -> impl Iterator<Item = Slot> {
        let first = usize::from(group) * GROUP_WORDS;
        (first..first + GROUP_WORDS).flat_map(move |at| {
            let mut word = self.0.get(at).copied().unwrap_or(0);
            iter::from_fn(move || {
                if word == 0 {
                    return None;
                }
                let place = at * WORD + word.trailing_zeros() as usize;
                word &= word - 1;
                Slot::new(cell + place as u16 * CELLS)
            })
        })
    }
}

/// The shared slots for each peer and each cell of this shard.
#[derive(Debug, Default)]
pub(super) struct SharedSlotTable {
    epoch: Epoch,
    pairs: BTreeMap<(MemberNumber, u16), SharedSlots>,
}

impl SharedSlotTable {
    pub(super) fn get(&self, peer: MemberNumber, cell: u16) -> SharedSlots {
        self.pairs.get(&(peer, cell)).copied().unwrap_or_default()
    }

    /// Each peer and cell with shared slots.
    pub(super) fn pairs(&self) -> impl ExactSizeIterator<Item = (MemberNumber, u16)> {
        self.pairs.keys().copied()
    }

    /// Computes the shared slots once per epoch. Requests go only to owners in the current layout: a future owner has
    /// nothing that the current owners lack.
    pub(super) fn update(&mut self, cx: &Context<'_>) {
        let epoch = cx.layout.epoch();
        if self.epoch == epoch {
            return;
        }
        self.pairs.clear();
        let members: Vec<MemberNumber> =
            cx.layout_record.everyone().iter().map(|member| member.number).collect();
        for cell in (cx.config.shard..CELLS).step_by(usize::from(cx.config.shards)) {
            let Ok(me) = members.binary_search(&cx.config.me) else { break };
            // For each member: the slots that it holds, and the slots that it owns in the present layout.
            let mut slots = alloc::vec![(SlotSet::default(), SlotSet::default()); members.len()];
            for slot in Slot::of_cell(cell) {
                for (rank, holder) in cx.layout_record.holders(slot).iter().enumerate() {
                    let (held, owned) = &mut slots[members.partition_point(|member| member < holder)];
                    held.insert(slot);
                    // The present owners come first.
                    if rank < cx.layout.replicas() {
                        owned.insert(slot);
                    }
                }
            }
            let (held_here, owned_here) = slots[me];
            for (&member, (held, owned)) in members.iter().zip(slots) {
                if member != cx.config.me && !held.and(held_here).is_empty() {
                    let shared = SharedSlots { asked: owned.and(held_here), served: held.and(owned_here) };
                    self.pairs.insert((member, cell), shared);
                }
            }
        }
        self.epoch = epoch;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_group_is_empty() {
        let all = SlotSet([u64::MAX; GROUPS * GROUP_WORDS]);
        assert_eq!([7, 8, 255].map(|group| all.of_group(0, group).count()), [128, 0, 0]);
    }
}
