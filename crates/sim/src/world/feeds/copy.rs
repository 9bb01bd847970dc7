//! What a consumer has applied, by the rules of the manual, and its comparison with the owners' records.

use crate::clock::WALL_BASE_MS;
use bytes::Bytes;
use clockwise_commands::{
    collection::{PageContent, Root},
    feed::{FeedChange, FeedVersion},
};
use clockwise_core::{
    changes::{change::Entry, flush::FlushMarker, pages::PageId},
    records::{
        key::{self, Namespace, StoredKey},
        slot::Slot,
        version::{Kind, Record},
    },
    time::hlc::Hlc,
};
use std::collections::BTreeMap;

/// A value that expires sooner may be gone at a server whose clock is ahead.
const EXPIRY_MARGIN_MS: u64 = 1_000;

/// The keys and pages of a consumer.
#[derive(Default)]
pub(super) struct FeedCopy {
    keys: BTreeMap<Bytes, (FeedVersion, Vec<(Entry, Kind)>)>,
    /// By slot, generation and number.
    pages: BTreeMap<(Slot, u64, u64), (FeedVersion, Option<PageContent>)>,
}

fn keep_later<K: Ord, V: Default>(map: &mut BTreeMap<K, (FeedVersion, V)>, key: K, new: (FeedVersion, V)) {
    let kept = map.entry(key).or_default();
    if new.0 >= kept.0 {
        *kept = new;
    }
}

impl FeedCopy {
    pub(super) fn apply(&mut self, change: FeedChange) {
        match change {
            FeedChange::Key(key, version, values) => keep_later(&mut self.keys, key, (version, values)),
            FeedChange::Flush(database, version) => {
                self.keys.retain(|key, (kept, _)| {
                    *kept >= version || StoredKey::parse(key).database() != Some(database)
                });
            }
            FeedChange::Page(key, _, page, version, content) => {
                keep_later(
                    &mut self.pages,
                    (Slot::of(&key), page.generation, page.number),
                    (version, content),
                );
            }
            FeedChange::TreeGone(slot, generation) => {
                self.pages.retain(|id, _| (id.0, id.1) != (slot, generation))
            }
        }
    }

    pub(super) fn values(&self, key: &[u8]) -> &[(Entry, Kind)] {
        self.keys.get(key).map_or(&[], |(_, values)| values)
    }

    /// `stored`: the records of all owners of the slot. With `until`, later records and all pages are left out.
    pub(super) fn compare(
        &self,
        (namespace, slot): (Option<Namespace>, Slot),
        stored: Vec<(Bytes, Bytes)>,
        until: Option<Hlc>,
        now_us: u64,
    ) -> Result<(), String> {
        let mut records = BTreeMap::<Bytes, Record>::new();
        for (key, stored) in stored {
            records.entry(key).or_default().join(&Record::decode(stored).expect("the store has checked it"));
        }
        let stored_marker = records.get(&key::flush_marker(slot.number()));
        let marker = stored_marker.and_then(|it| FlushMarker::of(it).expect("a proposer has written it"));
        let is_due = |record: &Record| until.is_none_or(|until| record.hi <= until);
        if stored_marker.is_some_and(|it| !is_due(it)) {
            return Ok(());
        }
        // A later delete may have been collected only if the copy has it.
        let copied = self.keys.keys().filter(|key| Slot::of(key) == slot);
        let is_own = |key: &&Bytes| matches!(StoredKey::parse(key), StoredKey::Client(database, _) if database.namespace() == namespace);
        let (wall_ms, none) = (WALL_BASE_MS + now_us / 1_000 + EXPIRY_MARGIN_MS, Record::default());
        let is_alive = |(entry, _): &(Entry, Kind)| entry.expires_ms.is_none_or(|it| it > wall_ms);
        for key in records.keys().chain(copied).filter(is_own) {
            let record = records.get(key).unwrap_or(&none);
            let is_flushed = marker.as_ref().is_some_and(|it| it.deletes(key, record));
            let values = record.siblings(0).into_iter().filter_map(|it| Some((it.entry()?, it.kind)));
            let values = Vec::from_iter(values.filter(|it| !is_flushed && is_alive(it)));
            if is_due(record) && !self.values(key).iter().filter(|it| is_alive(it)).eq(&values) {
                return Err(format!(
                    "the copy of {key:?} is {:?}, and its record is {record:?}",
                    self.keys.get(key)
                ));
            }
            for root in values.iter().filter(|_| until.is_none()).filter_map(|(entry, _)| Root::of(entry)) {
                self.compare_pages(slot, &root, &records).map_err(|what| format!("{key:?}: {what}"))?;
            }
        }
        Ok(())
    }

    fn compare_pages(
        &self,
        slot: Slot,
        root: &Root,
        records: &BTreeMap<Bytes, Record>,
    ) -> Result<(), String> {
        let (generation, mut due) =
            (root.generation(), PageContent::below(root).expect("a proposer has written it"));
        while let Some(number) = due.pop() {
            let value = records.get(&PageId { generation, number }.key(slot)).and_then(|it| it.value(0));
            let content = value.and_then(|it| PageContent::of(root.kind(), &it.bytes));
            let copied = self.pages.get(&(slot, generation, number));
            if content.is_none() || copied.map(|(_, it)| it) != Some(&content) {
                return Err(format!(
                    "the copy of page {number} of {generation} is {copied:?}, and the page is {content:?}"
                ));
            }
            if let Some(PageContent::Pages(below)) = content {
                due.extend(below);
            }
        }
        Ok(())
    }
}
