//! The slot metadata: write fence, GC watermark, and what else a slot remembers beside its records.
//!
//! This module also knows which slots are not complete here. Such slots are not read, and nothing that relies on their lost data is
//! acknowledged. The module `rebuild` repairs them.

use super::{Context, Replica};
use crate::{
    base::ids::Lsn,
    bug::Bug,
    protocol::message::{Stamp, Watermarks},
    protocol::task::Step,
    records::version::{SlotMeta, SlotState},
    records::{
        slot::Slot,
        storage::{Mutation, Storage},
        tree,
    },
};
use alloc::{collections::BTreeMap, vec::Vec};

/// What the replica knows of a slot that is not complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Partial {
    /// Whether the slot is being rebuilt.
    pub(crate) rebuilding: bool,
    /// Data that was written to the slot below this log position is gone, or must not be relied on.
    pub(crate) void_below: Lsn,
}

impl Partial {
    /// Whether the old copy of the slot is removed, and a new one is being filled.
    pub(crate) fn has_new_copy(slot: Slot, cx: &Context<'_>) -> bool {
        cx.replica.partials.slots.get(&slot).is_some_and(|partial| partial.void_below != Lsn(u64::MAX))
    }
}

/// The slots of a shard that are not complete.
#[derive(Debug, Default)]
pub(super) struct Partials {
    /// Whether the metadata of all slots has been read since the start, so that `slots` lists every incomplete slot.
    known: bool,
    slots: BTreeMap<Slot, Partial>,
}

impl Partials {
    pub(super) fn is_known_empty(&self) -> bool {
        self.known && self.slots.is_empty()
    }
}

impl Replica {
    /// Whether a slot is known to be incomplete.
    pub(crate) fn is_partial(&self, slot: Slot) -> bool {
        !self.partials.slots.is_empty() && self.partials.slots.contains_key(&slot)
    }
}

/// See [`Context::stored_meta`].
#[inline]
pub(super) fn stored_meta(slot: Slot, store: &dyn Storage) -> SlotMeta {
    // The storage engine has verified the checksum. So metadata that cannot be decoded has another format, and its watermarks and
    // counters are unknown. The slot counts as damaged and is rebuilt.
    let unknown = || SlotMeta { state: SlotState::Salvaging, ..SlotMeta::default() };
    store
        .slot_meta(slot)
        .map_or(SlotMeta::default(), |bytes| SlotMeta::decode(bytes).unwrap_or_else(|_| unknown()))
}

impl Context<'_> {
    /// The slot metadata as stored, without what this server remembers of the slot in its other role, as owner or
    /// as stand-in.
    pub(crate) fn stored_meta(&self, slot: Slot) -> SlotMeta {
        stored_meta(slot, self.store)
    }

    /// The slot metadata. For a slot of keys, it includes what this server remembers of the slot as a stand-in.
    pub(crate) fn slot_meta(&self, slot: Slot) -> SlotMeta {
        let meta = self.stored_meta(slot);
        match slot.keeps_hints() {
            true => meta,
            false => meta.beside(self.actor(), &self.stored_meta(slot.hints())),
        }
    }

    /// Write fence and GC watermark, as they are sent to other owners.
    pub(crate) fn watermarks(&self, slot: Slot) -> Watermarks {
        let meta = self.slot_meta(slot);
        Watermarks { fence: meta.fence, watermark: meta.watermark }
    }

    /// The stamp for records that are read now.
    pub(crate) fn stamp(&self, slot: Slot) -> Stamp {
        let SlotMeta { fence, watermark, .. } = self.slot_meta(slot);
        let (epoch, sender) = (self.layout.epoch(), self.config.me);
        Stamp { epoch, sender, incarnation: self.actor().incarnation, fence, watermark }
    }

    /// Writes the slot metadata. With `drop`, the same batch removes all records of the slot.
    pub(crate) fn mark_slot(&mut self, slot: Slot, meta: &SlotMeta, drop: bool) -> Lsn {
        assert!(meta.watermark <= meta.fence, "the GC watermark is never above the write fence");
        let mut encoded = Vec::new();
        meta.encode(&mut encoded);
        let meta = Mutation::SlotMeta(&encoded);
        if !drop {
            return self.store.apply(slot, &[meta]);
        }
        self.replica.records_lost(slot);
        self.store.apply(slot, &[Mutation::DropSlot, meta])
    }

    /// Drops a slot for hints that has neither hints nor proposals, so that no read of it meets an older table.
    pub(crate) fn drop_empty_hints(&mut self, slot: Slot) {
        assert!(slot.keeps_hints() && self.store.live(slot) == 0, "nothing is lost");
        self.store.apply(slot, &[Mutation::DropSlot]);
    }

    /// Raises the watermarks here to those of another owner in the same epoch (R5).
    pub(crate) fn raise_watermarks(&mut self, slot: Slot, to: Watermarks) {
        let stored = self.stored_meta(slot);
        if to.fence <= stored.fence && to.watermark <= stored.watermark {
            return;
        }
        if self.withholds(slot) {
            // The watermarks of an incomplete slot rise with the records that the rebuild fetches.
            return;
        }
        if self.is_set_back(slot, to) {
            return self.queue_step(Step::SetBack(slot, to));
        }
        let mut meta = self.slot_meta(slot);
        if to.fence <= meta.fence && to.watermark <= meta.watermark || to.watermark > to.fence {
            return;
        }
        meta.fence = meta.fence.max(to.fence);
        if to.watermark > meta.watermark {
            meta.watermark = to.watermark;
            self.queue_step(Step::Collects(slot, to.watermark));
        }
        self.mark_slot(slot, &meta, false);
    }

    /// Whether another owner's watermarks show that this copy of the slot is older than what this server has confirmed. Then the slot must
    /// be rebuilt, and its watermarks must not rise until then.
    fn is_set_back(&self, slot: Slot, theirs: Watermarks) -> bool {
        theirs.watermark > self.stored_meta(slot).fence
            && !slot.keeps_hints()
            && self.holds_with_others(slot)
            && self.store.sums(slot).is_none_or(|sums| !sums.is_empty())
    }

    /// The root of a slot at the GC watermark here. 0 if its sums are not known or the copy is not complete.
    pub(crate) fn root(&self, slot: Slot) -> u128 {
        // Only buckets depend on the GC watermark, and looking it up costs more than all the rest.
        match self.store.leaves_total(slot) {
            // The slot is empty, like most slots of a small cluster.
            Some(0) => 0,
            _ if self.withholds(slot) => 0,
            Some(total) => total,
            None => self.known_root(slot).unwrap_or(0),
        }
    }

    /// The root of a slot at the GC watermark here, if its sums are known.
    pub(crate) fn known_root(&self, slot: Slot) -> Option<u128> {
        Some(tree::total(&self.store.sums(slot)?, self.slot_meta(slot).watermark))
    }

    /// Notes that the list of incomplete slots is exhaustive.
    pub(crate) fn mark_partials_known(&mut self) {
        self.replica.partials.known = true;
    }

    /// Sets what is known of a slot that is not complete; `None`: the slot is complete.
    pub(crate) fn set_partial(&mut self, slot: Slot, partial: Option<Partial>) {
        self.replica.records_lost(slot);
        self.replica.arrivals.note_complete(slot);
        match partial {
            Some(partial) => self.replica.partials.slots.insert(slot, partial),
            None => self.replica.partials.slots.remove(&slot),
        };
    }

    /// Whether a slot is known to be incomplete.
    pub(crate) fn is_partial(&self, slot: Slot) -> bool {
        self.replica.is_partial(slot)
    }

    /// Whether the copy of the slot here is complete: it can be read, and a key that is not in it does not exist there.
    pub(crate) fn is_complete(&self, slot: Slot) -> bool {
        let partials = &self.replica.partials;
        let rebuilding = if partials.known {
            match partials.slots.get(&slot) {
                None => return true,
                Some(partial) => partial.rebuilding,
            }
        } else {
            // The metadata of all slots was not read yet.
            match self.stored_meta(slot).state {
                SlotState::Complete => return true,
                state => matches!(state, SlotState::Rebuilding { .. }),
            }
        };
        rebuilding && self.config.bug.is(Bug::FillingServes)
    }

    /// Whether this server keeps the slot, but must not answer from it because its copy is not complete.
    pub(crate) fn withholds(&self, slot: Slot) -> bool {
        let partials = &self.replica.partials;
        if partials.known && partials.slots.is_empty() || slot.keeps_hints() {
            return false;
        }
        !self.is_complete(slot) && self.holds(slot)
    }

    /// Whether the slot is damaged and no other server has a copy. Nobody can tell whether missing keys were lost, so an operator must
    /// accept the loss.
    pub(crate) fn is_lost(&self, slot: Slot) -> bool {
        self.withholds(slot) && !self.holds_with_others(slot)
    }

    /// Whether data that was written to a slot at this log position is gone, or must not be relied on.
    pub(crate) fn is_void(&self, slot: Slot, lsn: Lsn) -> bool {
        let slots = &self.replica.partials.slots;
        !slots.is_empty() && slots.get(&slot).is_some_and(|partial| lsn < partial.void_below)
    }
}
