//! The [intents](RenameKey::Intent) of `RENAME` that have a value in this shard's records.
//!
//! An intent is noted when its record is stored, whether a batch, a repair or a rebuild brings it. The fast paths need not look: they
//! store no intent. If the table is full, only the slot is noted, to be scanned later.

use super::Context;
use crate::{key::RenameKey, limits::NOTED_INTENTS, slot::Slot, storage::Page, version::Record};
use alloc::collections::{BTreeMap, BTreeSet};

/// The known intents of a shard. An entry may outlive its record, for example if the slot is dropped.
#[derive(Debug, Default)]
pub(crate) struct NotedIntents {
    /// By slot and id: when the intent was noted or last reported, in monotonic milliseconds.
    pub(crate) since_ms: BTreeMap<(Slot, u128), u64>,
    /// Slots that may have other intents.
    pub(crate) unscanned: BTreeSet<Slot>,
}

impl NotedIntents {
    pub(crate) fn of<'a>(cx: &'a mut Context<'_>) -> &'a mut NotedIntents {
        &mut cx.replica.intents
    }

    /// A record was stored.
    #[inline]
    pub(super) fn record_changed(&mut self, slot: Slot, key: &[u8], record: &Record, now_ms: u64) {
        match RenameKey::Intent.id(key) {
            Some(id) if record.versions.is_empty() => _ = self.since_ms.remove(&(slot, id)),
            Some(id) => self.note(slot, id, now_ms),
            None => {}
        }
    }

    /// Notes the intents among the records of a scan.
    pub(crate) fn note_page(&mut self, page: &Page, now_ms: u64) {
        for (key, record) in &page.records {
            if let Some(id) = RenameKey::Intent.id(key)
                && Record::decode(record.clone()).is_ok_and(|record| !record.versions.is_empty())
            {
                self.note(page.slot, id, now_ms);
            }
        }
    }

    #[cold]
    fn note(&mut self, slot: Slot, id: u128, now_ms: u64) {
        if self.since_ms.len() < NOTED_INTENTS {
            self.since_ms.entry((slot, id)).or_insert(now_ms);
        } else {
            self.unscanned.insert(slot);
        }
    }
}
