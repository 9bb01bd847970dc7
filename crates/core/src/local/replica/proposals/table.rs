//! The keys of the accepted batches of a shard (rule R33).
//!
//! Every write and most reads ask whether their key has a proposal. Few slots have one at any time, so one number for each slot mostly
//! answers that.

use crate::{
    base::ids::Lsn,
    limits::SLOTS,
    protocol::message::{BatchId, HeldProposal},
    records::slot::Slot,
    records::tree::Item,
    records::version::{Mark, Write},
};
use alloc::{sync::Arc, vec::Vec};
use smallvec::SmallVec;

/// The storage key of a proposal.
pub(crate) type StoredName = [u8; 17];

/// The name with this hash. It belongs to another slot, so it cannot collide with the key of a hint.
#[inline]
pub(super) fn stored_name(slot: Slot, hash: u128) -> StoredName {
    let mut name = StoredName::default();
    name[1..].copy_from_slice(&hash.to_le_bytes());
    while Slot::of(&name) == slot && name[0] < u8::MAX {
        name[0] += 1;
    }
    name
}

/// What is needed of a record that a decided write replaces as a whole.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaced {
    pub(crate) item: Item,
    pub(crate) had_version: bool,
    /// The size of a key in a namespace. 0 if it is not known.
    pub(crate) bytes: i64,
}

/// One key of an accepted batch.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) write: Arc<Write>,
    pub(crate) name: StoredName,
    /// About where the value begins in the record with that name. `None`: it is stored in parts.
    pub(crate) value_offset: Option<u32>,
    pub(crate) lsn: Lsn,
    pub(crate) accepted_ms: u64,
    /// The record includes the decision, or the key is only read.
    pub(crate) is_learned: bool,
    /// The key may have been decided under an earlier layout, with only the acceptors knowing the decision.
    pub(crate) may_predate_layout: bool,
    /// The proposal was computed from a proposal that the record does not have, and whose requests may have been answered.
    pub(crate) adopts: bool,
    /// `Some` if the write replaces the whole record, and the record has not changed since the vote.
    pub(crate) replaces: Option<Replaced>,
    /// The batch. It is only dropped as a whole.
    pub(crate) origin: BatchId,
}

impl Accepted {
    /// Whether the proposal would beat this plain write without knowing it, because it was computed from another write with the same time
    /// (rule R45).
    pub(super) fn ties_with(&self, mark: Mark) -> bool {
        mark.is_some_and(|(time, dot)| {
            time == self.write.rank().0 && !dot.actor.decides() && !self.write.ctx.contains(dot)
        })
    }

    /// The proposal as a report names it.
    pub(crate) fn proposal(&self) -> HeldProposal {
        HeldProposal { dot: self.write.dot, origin: self.origin, time: self.write.time }
    }

    /// A proposal of which nothing else is known, as after a restart.
    #[inline]
    pub(crate) fn new(
        write: Arc<Write>,
        origin: BatchId,
        name: StoredName,
        lsn: Lsn,
        now_ms: u64,
    ) -> Accepted {
        Accepted {
            write,
            name,
            value_offset: Some(0),
            lsn,
            accepted_ms: now_ms,
            is_learned: false,
            may_predate_layout: true,
            adopts: true,
            replaces: None,
            origin,
        }
    }
}

/// The proposals of one slot, sorted by key. Never empty.
type List = SmallVec<Accepted, 1>;

/// At most one proposal for each key.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// For each slot, its position in `lists` plus one, or 0. Empty before the first proposal.
    places: Vec<u16>,
    lists: Vec<(Slot, List)>,
    len: usize,
    /// How many entries belong to large batches, which have a limit of their own.
    pub(crate) of_large: usize,
}

impl Proposals {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// How many entries count against the capacity of the table.
    pub(crate) fn counted(&self) -> usize {
        self.len - self.of_large
    }

    #[inline]
    fn place(&self, slot: Slot) -> Option<usize> {
        usize::from(*self.places.get(usize::from(slot.number()))?).checked_sub(1)
    }

    /// The proposals of a slot, sorted by key.
    #[inline]
    pub(crate) fn of_slot(&self, slot: Slot) -> &[Accepted] {
        self.place(slot).map_or(&[], |place| &self.lists[place].1)
    }

    /// The proposals of a slot, to change anything but their keys.
    pub(super) fn of_slot_mut(&mut self, slot: Slot) -> &mut [Accepted] {
        self.place(slot).map_or(&mut [], |place| &mut self.lists[place].1)
    }

    #[inline]
    pub(crate) fn get(&self, slot: Slot, key: &[u8]) -> Option<&Accepted> {
        let list = &self.lists[self.place(slot)?].1;
        search(list, key).ok().map(|at| &list[at])
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: Slot, key: &[u8]) -> Option<&mut Accepted> {
        let place = self.place(slot)?;
        let list = &mut self.lists[place].1;
        search(list, key).ok().map(|at| &mut list[at])
    }

    /// Takes what a write of a batch replaces. `unlisted`: the answer if its key has no proposal. `next`: where to look first, which
    /// saves the search if the writes come in order.
    pub(crate) fn take_replaced(
        &mut self,
        slot: Slot,
        write: &Arc<Write>,
        unlisted: Option<Replaced>,
        next: &mut usize,
    ) -> Option<Replaced> {
        let list = self.of_slot_mut(slot);
        if !list.get(*next).is_some_and(|it| Arc::ptr_eq(&it.write, write)) {
            let Ok(at) = search(list, &write.key) else { return unlisted };
            *next = at;
        }
        let entry = &mut list[*next];
        *next += 1;
        if Arc::ptr_eq(&entry.write, write) { entry.replaces.take() } else { None }
    }

    /// Adds the proposal of a key, or replaces it.
    #[inline]
    pub(crate) fn insert(&mut self, slot: Slot, accepted: Accepted) {
        let Some(place) = self.place(slot) else {
            self.places.resize(usize::from(SLOTS), 0);
            self.lists.push((slot, List::from([accepted])));
            self.places[usize::from(slot.number())] = self.lists.len() as u16;
            self.len += 1;
            return;
        };
        let list = &mut self.lists[place].1;
        match search(list, &accepted.write.key) {
            Ok(at) => list[at] = accepted,
            Err(at) => {
                list.insert(at, accepted);
                self.len += 1;
            }
        }
    }

    /// Adds the entries of a batch. A key that two batches of a chain share keeps the entry of the later one.
    pub(crate) fn extend(&mut self, slot: Slot, mut added: impl Iterator<Item = Accepted>) {
        if self.place(slot).is_none()
            && let Some(first) = added.next()
        {
            self.insert(slot, first);
        }
        let Some(place) = self.place(slot) else { return };
        let list = &mut self.lists[place].1;
        self.len -= list.len();
        list.extend(added);
        // A stable sort merges the few sorted runs.
        list.sort_by(|a, b| a.write.key.cmp(&b.write.key).then_with(|| b.write.dot.cmp(&a.write.dot)));
        list.dedup_by(|a, b| a.write.key == b.write.key);
        self.len += list.len();
    }

    /// Removes the proposals of a slot that `is_removed` selects.
    pub(super) fn remove_where(&mut self, slot: Slot, is_removed: impl Fn(&Accepted) -> bool) {
        let Some(place) = self.place(slot) else { return };
        let list = &mut self.lists[place].1;
        self.len -= list.len();
        list.retain(|accepted| !is_removed(accepted));
        self.len += list.len();
        self.drop_if_empty(slot, place);
    }

    #[inline(always)]
    fn drop_if_empty(&mut self, slot: Slot, place: usize) {
        if self.lists[place].1.is_empty() {
            self.lists.swap_remove(place);
            self.places[usize::from(slot.number())] = 0;
            if let Some((moved, _)) = self.lists.get(place) {
                self.places[usize::from(moved.number())] = place as u16 + 1;
            }
        }
    }

    /// All proposals, in an order that depends only on the calls so far.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Slot, &Accepted)> {
        self.lists.iter().flat_map(|(slot, list)| list.iter().map(|accepted| (*slot, accepted)))
    }

    /// Like [`Proposals::iter`], to change anything but their keys.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Slot, &mut Accepted)> {
        self.lists.iter_mut().flat_map(|(slot, list)| list.iter_mut().map(|accepted| (*slot, accepted)))
    }

    pub(crate) fn check_invariants(&self) {
        assert_eq!(self.len, self.iter().count(), "proposals are counted");
        for (place, (slot, list)) in self.lists.iter().enumerate() {
            assert!(
                self.place(*slot) == Some(place) && !list.is_empty(),
                "the proposals of a slot are found"
            );
            assert!(list.is_sorted_by(|a, b| a.write.key < b.write.key), "a key has at most one proposal");
        }
    }
}

fn search(list: &[Accepted], key: &[u8]) -> Result<usize, usize> {
    list.binary_search_by(|accepted| accepted.write.key[..].cmp(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::ids::{Actor, Dot, Epoch, MemberNumber},
        records::version::{DotSet, Kind, Payload},
        time::hlc::Hlc,
    };
    use alloc::collections::BTreeMap;

    fn accepted(key: u8, lsn: u64) -> Accepted {
        let write = Write {
            key: alloc::vec![key].into(),
            dot: Dot { actor: Actor::decider(Epoch(1)), counter: 1 },
            lo: 1,
            ctx: DotSet::EMPTY,
            cmark: None,
            time: Hlc(1),
            kind: Kind::Register,
            payload: Payload::Delete,
            epoch: Epoch(1),
            retries: None,
        };
        let origin = BatchId { dot: write.dot, proposer: MemberNumber(1) };
        Accepted::new(Arc::new(write), origin, [0; 17], Lsn(lsn), 0)
    }

    #[test]
    fn the_table_agrees_with_a_map() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut table, mut map) = (Proposals::default(), BTreeMap::new());
        for step in 0..5_000 {
            let (slot, key) = (Slot::new(rng.u16(..4) * 5_461).expect("a slot"), rng.u8(..3));
            assert_eq!(table.get(slot, &[key]).map(|it| it.lsn.0), map.get(&(slot, key)).copied());
            if rng.bool() {
                table.insert(slot, accepted(key, step));
                map.insert((slot, key), step);
            } else {
                table.remove_where(slot, |it| it.write.key[0] == key);
                map.remove(&(slot, key));
            }
            assert_eq!((table.len(), table.iter().count()), (map.len(), map.len()));
            assert_eq!(table.of_slot(slot).len(), map.range((slot, 0)..=(slot, 9)).count());
        }
    }
}
