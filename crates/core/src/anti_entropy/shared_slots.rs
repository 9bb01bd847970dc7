//! The slots of a cell that this server shares with a peer. Only shared slots are compared.

use super::{AntiEntropy, GROUPS};
use crate::{
    ids::MemberNumber,
    limits::{CELLS, EXCHANGE_GROUP, SLOTS},
    replica::Context,
    slot::Slot,
};
use alloc::vec::Vec;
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

    /// The slots of the set that are in a group, in order.
    pub(super) fn of_group(self, cell: u16, group: u8) -> impl Iterator<Item = Slot> {
        let first = usize::from(group) * GROUP_WORDS;
        (first..first + GROUP_WORDS).flat_map(move |at| {
            let mut word = self.0[at];
            iter::from_fn(move || {
                let place = (word != 0).then(|| at * WORD + word.trailing_zeros() as usize)?;
                word &= word - 1;
                Slot::new(cell + place as u16 * CELLS)
            })
        })
    }
}

impl AntiEntropy {
    /// The slots of a cell that this server shares with a peer.
    pub(super) fn shared_with(&self, cell: u16, peer: MemberNumber) -> SharedSlots {
        self.initiator.shared_slots.get(&(peer, cell)).copied().unwrap_or_default()
    }

    /// Computes the shared slots once per epoch. Requests go only to owners in the current layout: a future owner has
    /// nothing that the current owners lack.
    pub(super) fn update_shared_slots(&mut self, cx: &Context<'_>) {
        let epoch = cx.layout.epoch();
        if self.initiator.shared_epoch == epoch {
            return;
        }
        self.initiator.shared_slots.clear();
        let members: Vec<MemberNumber> =
            cx.layout_record.everyone().iter().map(|member| member.number).collect();
        for cell in (cx.config.shard..CELLS).step_by(usize::from(cx.config.shards)) {
            let Ok(me) = members.binary_search(&cx.config.me) else { break };
            // For each member: the slots that it holds, and the slots that it owns in the present layout.
            let mut slots = alloc::vec![(SlotSet::default(), SlotSet::default()); members.len()];
            for slot in Slot::of_cell(cell) {
                for (rank, holder) in cx.layout_record.holders(slot).iter().enumerate() {
                    let (kept, owned) = &mut slots[members.partition_point(|member| member < holder)];
                    kept.insert(slot);
                    // The present owners come first.
                    if rank < cx.layout.replicas() {
                        owned.insert(slot);
                    }
                }
            }
            let (kept_here, owned_here) = slots[me];
            for (&member, (kept, owned)) in members.iter().zip(slots) {
                if member != cx.config.me && !kept.and(kept_here).is_empty() {
                    let shared = SharedSlots { asked: owned.and(kept_here), served: kept.and(owned_here) };
                    self.initiator.shared_slots.insert((member, cell), shared);
                }
            }
        }
        self.initiator.shared_epoch = epoch;
    }
}
