//! Walks through slots page by page, and finds the keys whose hashes differ between owners. Does no I/O.

use super::protocol::{HashedPage, PAGES, PageReach, PageRequest, RawKey};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::Layout,
    records::{key::StoredKey, slot::Slot},
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most pages of a round, at all servers together.
const ROUND_PAGES: usize = 4 * PAGES;

/// The next page of each slot that is not finished. Slots take turns, so large ones are read in parallel.
pub(super) struct SlotCursors {
    queue: VecDeque<(Slot, PageRequest)>,
    slots: u64,
    /// The slots whose first page was compared, and about how many live keys they have.
    begun: u64,
    expected: u64,
    /// The live keys that were compared, internal ones included.
    compared: u64,
    /// The keys of clients among them.
    keys: u64,
}

impl SlotCursors {
    pub(super) fn new(slots: &BTreeSet<Slot>) -> SlotCursors {
        let first = |slot: &Slot| (*slot, PageRequest { slot: slot.number(), after: None, list: false });
        let queue = slots.iter().map(first).collect();
        SlotCursors { queue, slots: slots.len() as u64, begun: 0, expected: 0, compared: 0, keys: 0 }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    /// The work done, and an estimate of the whole. A slot counts like a key.
    pub(super) fn share(&self) -> (u64, u64) {
        let done = self.compared + self.begun;
        let whole = self.expected.saturating_mul(self.slots) / self.begun.max(1) + self.slots;
        (done, if self.is_finished() { done } else { whole.max(done + 1) })
    }

    /// The pages of the next round, at most `width` for each owner. Each must be passed to [`Self::compare`].
    pub(super) fn take(&mut self, width: usize, layout: &Layout) -> Vec<(Slot, PageRequest)> {
        let (mut pages, mut counts) = (Vec::new(), BTreeMap::<MemberNumber, usize>::new());
        while pages.len() < ROUND_PAGES
            && counts.values().all(|count| *count < width)
            && let Some(page) = self.queue.pop_front()
        {
            layout.owners(page.0).iter().for_each(|owner| *counts.entry(*owner).or_default() += 1);
            pages.push(page);
        }
        pages
    }

    /// Compares the owners' copies of a page, and queues the slot's next request. Returns the keys that differ.
    pub(super) fn compare(
        &mut self,
        (slot, request): (Slot, PageRequest),
        copies: &[(MemberNumber, HashedPage)],
    ) -> Vec<RawKey> {
        // Tombstones take room in a page, so pages may end at different keys. Only the range that all cover counts.
        let Some(shortest) = copies.iter().map(|(_, page)| page).min_by_key(|page| &page.end) else {
            return Vec::new();
        };
        let mut differing = Vec::new();
        if copies.iter().all(|(_, page)| page.end == shortest.end && page.sum == shortest.sum) {
            self.keys += shortest.keys;
        } else if request.list {
            let mut listed: Vec<_> = copies.iter().flat_map(|(_, page)| &page.listed).collect();
            if let PageReach::More(last) = &shortest.end {
                listed.retain(|(key, _)| key <= last);
            }
            listed.sort_by_key(|(key, _)| key);
            for same_key in listed.chunk_by(|a, b| a.0 == b.0) {
                let (key, hash) = same_key[0];
                self.keys += u64::from(StoredKey::parse(&key.0) != StoredKey::Internal);
                if same_key.len() < copies.len() || same_key.iter().any(|(_, other)| other != hash) {
                    differing.push(key.clone());
                }
            }
        } else {
            // At once, while the servers have the page in their caches.
            self.queue.push_front((slot, PageRequest { list: true, ..request }));
            return Vec::new();
        }
        self.compared += shortest.live;
        if request.after.is_none() {
            self.begun += 1;
            self.expected += shortest.slot_live;
        }
        match &shortest.end {
            PageReach::More(last) => {
                self.queue
                    .push_back((slot, PageRequest { after: Some(last.clone()), list: false, ..request }));
            }
            PageReach::Complete => {}
        }
        differing
    }
}
