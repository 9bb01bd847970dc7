//! Changes records. The same batch changes the sums of the slot and its number of live keys.

use super::{Arrivals, Context, LookupResult, NameIndexes, NotedTransactions, size};
use crate::{
    Knob,
    base::ids::Lsn,
    bug::Bug,
    knob,
    limits::RECORD_BYTES,
    local::replica::Trees,
    protocol::{outbox::Event, request::Rejected},
    records::storage::{LoadError, Mutation, Probe, Similarity},
    records::version::{Record, SlotMeta},
    records::{delta::MIN_TARGET_BYTES, slot::Slot, tree::Item},
};
use alloc::{borrow::Cow, vec::Vec};
use bytes::Bytes;

/// After a delete, the memory for encoding records is kept only up to this size, in bytes.
pub(super) const SCRATCH_BYTES: usize = 256;
/// A larger buffer for records is freed with the next tick.
const KEPT_SCRATCH_BYTES: Knob = knob!(KEPT_SCRATCH_BYTES, 4 * 1024 * 1024, 1..=256);

/// A record with the log position of its last write.
#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) record: Record,
    pub(crate) encoded: Bytes,
    pub(crate) lsn: Lsn,
    pub(crate) probe: Probe,
}

impl Current {
    /// From the result of a lookup.
    pub(crate) fn new(looked: LookupResult, probe: Probe) -> Result<Current, LoadError> {
        let Some(found) = looked? else {
            return Ok(Current { record: Record::default(), encoded: Bytes::new(), lsn: Lsn(0), probe });
        };
        let record = Record::decode(found.record.clone()).map_err(|_| LoadError::Damaged)?;
        Ok(Current { record, encoded: found.record, lsn: found.lsn, probe: found.probe })
    }
}

/// A record before a change, as far as [`Context::keep`] needs it.
pub(crate) struct Before {
    encoded: Bytes,
    had_value: bool,
    item: Item,
    bytes: i64,
}

impl Before {
    /// The digest as a [list](crate::protocol::message::Listed) has it.
    pub(crate) fn listed_digest(&self) -> u64 {
        (self.item.digest >> 64) as u64
    }

    /// Whether the new record includes everything that the old record had seen.
    fn is_within(&self, new: &Record) -> bool {
        let old = Record::decode(self.encoded.clone()).unwrap_or_default();
        old.seen.is_subset(&new.seen) && old.mark <= new.mark && old.hi <= new.hi
    }
}

/// Why a record was not kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NotKept {
    /// The record would exceed [`RECORD_BYTES`].
    TooLarge,
    /// The record breaks an invariant. It must not be stored, because other replicas would join it.
    Unsound,
}

impl Context<'_> {
    /// Describes the stored record for [`Context::keep`]. To be called before the record is changed.
    pub(crate) fn before(&self, slot: Slot, key: &[u8], current: &Current) -> Before {
        Before {
            encoded: current.encoded.clone(),
            had_value: current.record.has_value(),
            item: self.item(slot, key, &current.record),
            bytes: size::of_record(key, &current.record),
        }
    }

    /// Time passed: frees the buffer for records if a long one has enlarged it.
    pub(crate) fn shrink_scratch(&mut self) {
        if self.replica.scratch.capacity() > KEPT_SCRATCH_BYTES.get() {
            self.replica.scratch = Default::default();
        }
    }

    /// What a record adds to the sums of its slot. Slots for hints have no sums.
    pub(crate) fn item(&self, slot: Slot, key: &[u8], record: &Record) -> Item {
        match slot.keeps_hints() || record.is_empty() || self.config.bug.is(Bug::SumsNotKept) {
            true => Item::default(),
            false => Item::new(&self.layout.spec().digest_key, slot, key, record),
        }
    }

    /// Stores a changed record, unless it is too large or breaks an invariant. This is the only place that sees the old
    /// and the new state of every write.
    pub(crate) fn keep(
        &mut self,
        slot: Slot,
        key: &[u8],
        before: &Before,
        new: &Record,
    ) -> Result<Lsn, NotKept> {
        let new = &*self.config.bug.spoil_record(new);
        assert!(!self.replica.acceptor.placeholders().is_in(new), "R89: no placeholder is stored");
        if let Err(rule) = new.check() {
            crate::slow_assert!(false, "what is kept obeys the algebra: {rule}");
            self.out.events.push(Event::Damaged);
            return Err(NotKept::Unsound);
        }
        crate::slow_assert!(
            before.is_within(new) || self.config.bug != Bug::None,
            "nothing seen is unlearned"
        );
        let live = i8::from(new.has_value()) - i8::from(before.had_value);
        let item = self.item(slot, key, new);
        let mut encoded = core::mem::take(&mut self.replica.scratch);
        encoded.clear();
        new.encode(&mut encoded);
        let lsn = match encoded.len() {
            0..=RECORD_BYTES => {
                let sums = Trees::changed(slot, key, live, before.item, item, self);
                // A `SET` seldom resembles the value before it.
                if encoded.len().min(before.encoded.len()) >= MIN_TARGET_BYTES.get()
                    && new.mark.is_none_or(|(_, dot)| dot.actor.decides())
                {
                    let (part, key) = (0..encoded.len(), Bytes::copy_from_slice(key));
                    self.store.note_similar(Similarity { mutation: 0, part, slot, key, from: 0 });
                }
                let put = Mutation::Put { key, record: &encoded, live, sums: &sums };
                Ok(match size::changed(slot, key, (before.bytes, size::of_record(key, new)), self) {
                    Some(resize) => self.store.apply(slot, &[put, resize]),
                    None => self.store.apply(slot, &[put]),
                })
            }
            _ => Err(NotKept::TooLarge),
        };
        if let Ok(lsn) = lsn {
            // Freeing an expired value is no change.
            if item.digest != before.item.digest {
                Arrivals::note(slot, key, &encoded, lsn, self);
            }
            NameIndexes::record_changed(slot, key, || Cow::Borrowed(new), self);
            self.record_changed(slot, key, new, lsn);
            if new.has_value() {
                self.value_stored(slot, key, &encoded);
            }
            NotedTransactions::record_changed(slot, key, new, self);
        }
        // The buffer is reused for the next record. After a delete a large buffer is freed, because it may still contain the deleted value.
        if new.has_value() || encoded.capacity() <= SCRATCH_BYTES {
            self.replica.scratch = encoded;
        }
        lsn
    }

    /// Removes a record that has no live version. The slot metadata remembers the highest counter of this server in it
    /// (rule R16).
    pub(crate) fn forget(&mut self, slot: Slot, key: &[u8], current: &Current) {
        let live = -i8::from(current.record.has_value());
        let old = self.item(slot, key, &current.record);
        let sums = Trees::changed(slot, key, live, old, Item::default(), self);
        NameIndexes::record_changed(slot, key, Cow::default, self);
        let before = self.slot_meta(slot);
        let mut meta = before;
        if !self.config.bug.is(Bug::CollectForgetsUsed) {
            meta.collected(self.actor(), &current.record);
        }
        let forget = Mutation::Forget { key, live, sums: &sums };
        match size::changed(slot, key, (size::of_record(key, &current.record), 0), self) {
            Some(resize) => self.apply_with_meta(slot, &[forget, resize], &before, &meta),
            None => self.apply_with_meta(slot, &[forget], &before, &meta),
        };
    }

    /// Stores the hints of a key in the slot for hints, or removes the key if `record` is empty.
    pub(crate) fn keep_hints(
        &mut self,
        place: Slot,
        key: &[u8],
        (record, live): (&[u8], i8),
        before: &SlotMeta,
        meta: &SlotMeta,
    ) -> Lsn {
        let change = match record.is_empty() {
            true => Mutation::Forget { key, live, sums: &[] },
            false => Mutation::Put { key, record, live, sums: &[] },
        };
        self.apply_with_meta(place, &[change], before, meta)
    }

    /// Applies changes. If the slot metadata has changed, the same batch writes it.
    fn apply_with_meta(
        &mut self,
        slot: Slot,
        changes: &[Mutation<'_>],
        before: &SlotMeta,
        meta: &SlotMeta,
    ) -> Lsn {
        if meta == before {
            return self.store.apply(slot, changes);
        }
        let mut encoded = Vec::new();
        meta.encode(&mut encoded);
        self.store.apply(slot, &[changes, &[Mutation::SlotMeta(&encoded)]].concat())
    }
}

impl From<NotKept> for Rejected {
    fn from(error: NotKept) -> Rejected {
        if error == NotKept::TooLarge { Rejected::RecordTooLarge } else { Rejected::Damaged }
    }
}

impl From<LoadError> for Rejected {
    fn from(error: LoadError) -> Rejected {
        if error == LoadError::Damaged { Rejected::Damaged } else { Rejected::Overloaded }
    }
}
