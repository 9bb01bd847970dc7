//! The *holders* of each slot during a layout change: its owners in the current layout, and the owners that the next
//! layout adds.

use super::Layout;
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// A list of servers for each slot. Slots with the same servers share one list. Lists may differ in length.
#[derive(Clone, Debug, Default)]
struct Lists {
    lists: Vec<Vec<MemberNumber>>,
    /// For each slot, which list it has.
    index: Vec<u16>,
}

impl Lists {
    fn of(&self, slot: Slot) -> &[MemberNumber] {
        &self.lists[usize::from(self.index[usize::from(slot.of_keys().number())])]
    }

    /// Adds the next slot's list.
    fn push(&mut self, list: &[MemberNumber], known: &mut BTreeMap<Vec<MemberNumber>, u16>) {
        let next = known.len() as u16;
        let index = *known.entry(list.to_vec()).or_insert_with_key(|list| {
            self.lists.push(list.clone());
            next
        });
        self.index.push(index);
    }

    /// Adds the next slot, with the same list as the previous slot.
    fn repeat(&mut self) {
        self.index.extend(self.index.last().copied());
    }
}

/// The holders and stand-ins of all slots while one layout follows another.
#[derive(Clone, Debug)]
pub struct Holders {
    holders: Lists,
    stand_ins: Lists,
    /// How many slots each member gains.
    gained: SmallMap<MemberNumber, u32>,
}

impl Holders {
    /// Computes the lists. A stand-in of the current layout remains one if it is in the next layout too and is no
    /// holder of the slot.
    pub fn new(present: &Layout, next: &Layout) -> Holders {
        let (mut holders, mut stand_ins) = (Lists::default(), Lists::default());
        let (mut known_holders, mut known_stand_ins) = (BTreeMap::new(), BTreeMap::new());
        let (mut gained, mut list) = (SmallMap::new(), Vec::new());
        let mut last = None;
        for slot in Slot::all() {
            let (before, after) = (present.owners(slot), next.owners(slot));
            let gains = after.iter().filter(|owner| !before.contains(owner));
            gains.clone().for_each(|owner| *gained.entry(*owner).or_default() += 1);
            // Adjacent slots mostly have the same servers.
            let lists = (before, after, present.stand_ins(slot));
            if last.replace(lists) == Some(lists) {
                holders.repeat();
                stand_ins.repeat();
                continue;
            }
            list.clear();
            list.extend_from_slice(before);
            list.extend(gains);
            holders.push(&list, &mut known_holders);
            list.clear();
            let others = present.stand_ins(slot).iter().copied();
            list.extend(others.filter(|it| next.member(*it).is_some() && !after.contains(it)));
            stand_ins.push(&list, &mut known_stand_ins);
        }
        Holders { holders, stand_ins, gained }
    }

    /// The holders of a slot: first the present owners in the order of the preference list, then the new ones.
    pub fn of(&self, slot: Slot) -> &[MemberNumber] {
        self.holders.of(slot)
    }

    /// How many slots each member gains. Members that gain none are left out.
    pub fn gained(&self) -> &SmallMap<MemberNumber, u32> {
        &self.gained
    }

    /// The stand-ins of a slot.
    pub fn stand_ins(&self, slot: Slot) -> &[MemberNumber] {
        self.stand_ins.of(slot)
    }
}
