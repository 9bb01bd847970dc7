//! Chooses the slot of a new namespace, so that cells, proposers and owners get equal shares of the namespaces.

use super::list::Namespaces;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::CELLS,
    placement::layout::Layout,
    records::{key, slot::Slot},
};
use std::{collections::BTreeSet, sync::Arc};

/// Where the slots are at the time of an edit.
#[derive(Clone, Debug)]
pub struct SlotChooser {
    layout: Arc<Layout>,
    /// By the number of the slot.
    proposers: Vec<MemberNumber>,
}

impl SlotChooser {
    /// `proposer` names the member that usually decides the writes of a slot.
    pub fn new(layout: Arc<Layout>, proposer: impl Fn(Slot) -> MemberNumber) -> SlotChooser {
        SlotChooser { layout, proposers: Slot::all().map(proposer).collect() }
    }

    /// A free slot in the cell with the fewest namespaces. `random` chooses among equally good ones.
    ///
    /// The successor of a `replaced` slot stays on its servers as far as possible, because an operator may have chosen them.
    pub(super) fn choose(
        &self,
        namespaces: &Namespaces,
        replaced: Option<Slot>,
        random: u64,
    ) -> Option<Slot> {
        let proposer = |slot: Slot| self.proposers[usize::from(slot.number())];
        let mut taken: BTreeSet<Slot> =
            namespaces.iter().map(|it| Slot::of_namespace(it.namespace)).collect();
        let (mut in_cell, mut proposed, mut owned) = ([0; CELLS as usize], SmallMap::new(), SmallMap::new());
        for &slot in &taken {
            in_cell[usize::from(slot.cell())] += 1;
            *proposed.entry(proposer(slot)).or_default() += 1;
            self.layout.owners(slot).iter().for_each(|owner| *owned.entry(*owner).or_default() += 1);
        }
        taken.extend(namespaces.removed().iter().map(|it| Slot::of_namespace(it.namespace)));
        // The pin of a removed namespace stays until the next layout change.
        taken.extend(self.layout.spec().pins().into_keys());
        // A busy namespace must not delay the edit that limits it.
        taken.insert(Slot::of(key::POLICY));
        if let Some(old) = replaced {
            return Slot::all().filter(|slot| !taken.contains(slot)).min_by_key(|&slot| {
                let new_owners =
                    self.layout.owners(slot).iter().filter(|it| !self.layout.owners(old).contains(it));
                (
                    new_owners.count(),
                    proposer(slot) != proposer(old),
                    slot.cell() != old.cell(),
                    u64::from(slot.number()) ^ random,
                )
            });
        }
        let load = |counts: &SmallMap<MemberNumber, u64>, member| {
            let weight = self.layout.member(member).map_or(1, |it| u64::from(it.weight).max(1));
            ((counts.get(&member).unwrap_or(&0) + 1) << 32) / weight
        };
        let free = |cell| Slot::of_cell(cell).filter(|slot| !taken.contains(slot));
        let cell = (0..CELLS)
            .filter(|cell| free(*cell).next().is_some())
            .min_by_key(|cell| in_cell[usize::from(*cell)])?;
        free(cell).min_by_key(|&slot| {
            let of_owners: u64 = self.layout.owners(slot).iter().map(|owner| load(&owned, *owner)).sum();
            (load(&proposed, proposer(slot)), of_owners, u64::from(slot.number()) ^ random)
        })
    }
}
