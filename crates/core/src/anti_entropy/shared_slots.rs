//! The slots of a cell that both this server and another one own. Only these are compared.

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
pub(super) struct Common([u64; GROUPS * GROUP_WORDS]);

/// The slots of a cell that two servers have in common.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shared {
    /// Those about which this server asks the other one.
    pub(super) asked: Common,
    /// Those about which the other one asks this server.
    pub(super) served: Common,
}

/// The position of a slot in its cell.
fn place(slot: Slot) -> usize {
    usize::from(slot.number() / CELLS)
}

/// The group of a slot in its cell.
pub(super) fn group(slot: Slot) -> u8 {
    (place(slot) / EXCHANGE_GROUP) as u8
}

impl Common {
    /// Whether no slot is in the set.
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    fn and(self, other: Common) -> Common {
        Common(core::array::from_fn(|at| self.0[at] & other.0[at]))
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
    /// The slots of a cell that this server has in common with another one.
    pub(super) fn common(&self, cell: u16, peer: MemberNumber) -> Shared {
        self.asking.common.get(&(peer, cell)).copied().unwrap_or_default()
    }

    /// Finds out which slots this server has in common with each other one, once for each record of the layout. Only
    /// owners in the present layout are asked: a server that is about to own a slot has nothing that they lack.
    pub(super) fn note_common(&mut self, cx: &Context<'_>) {
        let epoch = cx.layout.epoch();
        if self.asking.common_of == epoch {
            return;
        }
        self.asking.common.clear();
        let members: Vec<MemberNumber> = cx.record.everyone().iter().map(|member| member.number).collect();
        for cell in (cx.config.shard..CELLS).step_by(usize::from(cx.config.shards)) {
            let Ok(me) = members.binary_search(&cx.config.me) else { break };
            // For each member the slots that it keeps, and those that it owns.
            let mut slots = alloc::vec![(Common::default(), Common::default()); members.len()];
            for slot in Slot::of_cell(cell) {
                for (rank, holder) in cx.record.holders(slot).iter().enumerate() {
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
                    let shared = Shared { asked: owned.and(kept_here), served: kept.and(owned_here) };
                    self.asking.common.insert((member, cell), shared);
                }
            }
        }
        self.asking.common_of = epoch;
    }
}
