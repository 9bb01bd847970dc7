//! Tells changes that shrink collections from new data, so that a full disk can be drained (rule R61).
//!
//! The measure is the items that roots and inline collections declare. Pages do not count: a pop may split one, and a trim may leave all of
//! them to the sweep.

use super::Context;
use crate::{
    base::varint::front_u64,
    changes::change::{Effect, Entry},
    changes::pages::{PageId, ROOT_BIT},
    changes::transaction::Lock,
    protocol::message::Batch,
    records::key::{TransactionKey, is_flush_marker, is_hidden},
    records::version::{Payload, Record, Version, Write},
    records::{slot::Slot, storage::SpaceUse},
};
use bytes::Bytes;

/// A change may add this many bytes for each item that it takes from a collection. A queue that moves a job also writes a score, a lock or a time.
const BYTES_PER_TAKEN_ITEM: u64 = 512;

/// What some writes do to the amount of data.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Growth {
    old_bytes: u64,
    new_bytes: u64,
    taken_items: u64,
}

/// The items of a collection and their bytes; see `docs/internals/formats/collections.md`.
pub(super) fn items_and_bytes(value: &[u8]) -> Option<(u64, u64)> {
    let (first, rest) = value.split_first()?;
    if first & ROOT_BIT == 0 {
        return front_u64(rest).map(|(items, length)| (items, (rest.len() - length) as u64));
    }
    let mut rest = rest.get(8..)?;
    let mut numbers = core::iter::from_fn(|| {
        let (number, length) = front_u64(rest)?;
        rest = &rest[length..];
        Some(number)
    });
    numbers.nth(3).zip(numbers.next())
}

impl Growth {
    /// Of a batch over the records of its keys, which may come in any order.
    pub(crate) fn of_batch<'r>(
        batch: &Batch,
        records: impl Iterator<Item = (&'r Bytes, &'r Record)>,
    ) -> Growth {
        let mut growth = Growth::default();
        for (key, record) in records {
            if let Ok(at) = batch.writes.binary_search_by(|write| write.key.cmp(key)) {
                growth.add(key, record, &batch.writes[at]);
            }
        }
        growth
    }

    fn add(&mut self, key: &[u8], record: &Record, write: &Write) {
        let is_record = TransactionKey::Record.id(key).is_some();
        // Keys must not stay locked until there is space. A lock has already paid for its new value.
        if record.lock().is_some() && !write.is_lock() || is_record && !record.versions.is_empty() {
            self.taken_items = self.taken_items.saturating_add(1);
            return;
        }
        // A lock counts as what its commit would do.
        let after = match &write.payload {
            Payload::Value { bytes, typed, .. } => {
                let value = Entry::new(bytes.clone(), None, *typed);
                Lock::of(&value).map_or(Effect::Set(value), |lock| lock.after)
            }
            Payload::Freed { .. } | Payload::Delete => Effect::Delete,
        };
        // These writes let a transaction go on to its deletes, and leave no allowance for other keys.
        if is_record || write.is_lock() && !matches!(after, Effect::Set(_)) {
            self.taken_items = self.taken_items.saturating_add(1);
            self.new_bytes = self.new_bytes.saturating_add(BYTES_PER_TAKEN_ITEM);
            return;
        }
        if is_flush_marker(key) {
            return;
        }
        if is_hidden(key)
            && let Some(page) = PageId::parse(Slot::of(key), key)
        {
            // The sweep frees the space of items that were taken earlier.
            let reclaims = page == PageId::free_list(page.generation);
            self.taken_items = self.taken_items.saturating_add(reclaims.into());
            return;
        }
        let measure = |value: &[u8], typed: bool| {
            let declared = if typed { items_and_bytes(value) } else { None };
            let (items, bytes) = declared.unwrap_or((0, value.len() as u64));
            (items, bytes.saturating_add(key.len() as u64))
        };
        // An expired value counts too, so that the owners agree whatever their clocks say.
        let old = match Lock::within(record) {
            Some(lock) => lock.after.clone().on(|| lock.old_value()),
            None => record.plain(0).and_then(Version::entry),
        };
        let (old_items, old_bytes) = old.map_or((0, 0), |Entry { bytes, typed, .. }| measure(&bytes, typed));
        let (new_items, new_bytes) = after.on(|| None).map_or((0, 0), |it| measure(&it.bytes, it.typed));
        self.old_bytes = self.old_bytes.saturating_add(old_bytes);
        self.new_bytes = self.new_bytes.saturating_add(new_bytes);
        self.taken_items = self.taken_items.saturating_add(old_items.saturating_sub(new_items));
    }

    fn is_within(self, bytes_per_item: u64) -> bool {
        self.new_bytes.saturating_sub(self.old_bytes) <= self.taken_items.saturating_mul(bytes_per_item)
    }

    /// Whether the writes of so many requests count as [`SpaceUse::Shrink`]. One request must not spend the allowance of another.
    pub(crate) fn shrinks(self, requests: usize) -> bool {
        self.taken_items > 0 && self.is_within(if requests == 1 { BYTES_PER_TAKEN_ITEM } else { 0 })
    }

    /// Whether an owner without space for new data stores the writes. `repeats`: they were proposed before, and may be in its records.
    ///
    /// An owner gives more of its reserve than a proposer, which cannot know how much the others have left.
    pub(crate) fn is_admitted(self, repeats: bool, cx: &Context<'_>) -> bool {
        (self.shrinks(1) || repeats && self.is_within(0)) && cx.storage().admits_for(SpaceUse::Delete).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_list_have_the_same_measure() {
        let root = b"\x84\x02\x01\0\0\0\0\0\0\x01\x02\x01\x02\x05\x01\x01\x01\x01\x02";
        assert_eq!([items_and_bytes(root), items_and_bytes(b"\x04\x02\x01a\x02bc")], [Some((2, 5)); 2]);
        assert!((0..14).all(|length| items_and_bytes(&root[..length]).is_none()));
    }

    #[test]
    fn only_the_request_that_takes_items_may_add_a_little() {
        let growth = |new_bytes, taken_items| Growth { old_bytes: 1_000, new_bytes, taken_items };
        assert!(growth(1_512, 1).shrinks(1) && growth(1_000, 1).shrinks(2));
        assert!(!growth(1_513, 1).shrinks(1) && !growth(1_001, 1).shrinks(2) && !growth(1_000, 0).shrinks(1));
    }
}
