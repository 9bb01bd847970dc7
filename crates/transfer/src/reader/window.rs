//! Reads the snapshot of a cell in *windows*: some whole slots, or a part of a large one. A window is returned only when it is complete,
//! so that a new snapshot can replace a lost one.

use super::{
    ReadOptions,
    baseline::{Baseline, ReadEntry},
    relay::{SnapshotSession, lost},
};
use crate::{
    Digest, Entry, Error, ErrorKind, Key, Result, Sibling, Value, err,
    pages::{LeafJoiner, PageList},
};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, LeafWalk, Root};
use clockwise_core::{
    changes::{pages::PageId, transaction::AttemptId},
    records::version::{Record, Value as StoredValue, Version},
    records::{key, slot::Slot},
    requests::snapshot::Committed,
    requests::snapshot::{JoinedRecord, SnapshotReader},
};
use ring::digest;
use std::{collections::BTreeMap, mem::take, sync::Arc};

/// A window is full with this many bytes, ...
const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// ... of which a key takes so many besides its name and values.
const KEY_OVERHEAD_BYTES: usize = 512;

/// Owners list values while at least this part of the listed bytes is needed.
const NEEDED_PART: usize = 4;

/// The digest of a deleted key.
const DELETED: Digest = Digest([0; 16]);

/// A key that exists, or a deleted one in a slot of which only the changes are read.
struct ListedKey {
    key: Key,
    listed: JoinedRecord,
    digest: Digest,
    bytes: usize,
    is_known: bool,
}

/// Entries in order.
pub(super) struct EntryWindow {
    pub(super) entries: Vec<ReadEntry>,
    /// The stored keys that a transaction has locked.
    pub(super) locked: Vec<Bytes>,
    pub(super) end: WindowEnd,
}

/// What is left of a cell behind a window. Its entries do not tell: a window may lose all of them to deletes.
pub(super) enum WindowEnd {
    /// Further keys of this key's slot.
    WithinSlot(Key),
    /// The slots from this rank on.
    BeforeRank(u16),
    Complete,
}

pub(super) struct WindowReader {
    snapshot: SnapshotReader<SnapshotSession>,
    options: ReadOptions,
    /// `None`: the cells have had no common moment.
    committed: Option<Arc<Committed>>,
    listed: Vec<ListedKey>,
    locked: Vec<Bytes>,
}

/// The bytes of the values that were listed since the last window, and of those among them that are returned.
#[derive(Default)]
pub(super) struct ListedShare {
    listed_bytes: usize,
    needed_bytes: usize,
}

impl WindowReader {
    pub(super) fn new(
        snapshot: SnapshotReader<SnapshotSession>,
        options: ReadOptions,
        committed: Option<Arc<Committed>>,
    ) -> WindowReader {
        WindowReader { snapshot, options, committed, listed: Vec::new(), locked: Vec::new() }
    }

    pub(super) fn next_window(
        &mut self,
        is_wanted: impl Fn(&Key) -> bool,
        share: &mut ListedShare,
        baseline: &mut dyn Baseline,
    ) -> Result<EntryWindow> {
        let ListedShare { listed_bytes, needed_bytes } = take(share);
        self.snapshot.list_values(needed_bytes * NEEDED_PART > listed_bytes);
        let (count, end) = self.list(is_wanted, share, baseline)?;
        let later = self.listed.split_off(count);
        let mut keys = std::mem::replace(&mut self.listed, later);
        self.listed.reserve(count);
        self.fetch_values(&mut keys, baseline)?;
        let (mut entries, bytes) = (Vec::with_capacity(count), keys.iter().map(|it| it.bytes as u64).sum());
        for ListedKey { key, listed, digest, is_known, .. } in keys {
            let slot = Slot::new(key.slot()).expect("a key has a slot");
            let versions =
                if is_known { Vec::new() } else { listed.record.siblings(self.snapshot.wall_ms()) };
            let is_only = versions.len() == 1;
            let siblings = versions
                .into_iter()
                .map(|it| self.sibling(&key, slot, (it, is_only), baseline))
                .collect::<Result<_>>()?;
            entries.push((Entry { key, siblings }, digest));
        }
        self.options.progress.add(entries.len() as u64, bytes);
        Ok(EntryWindow { entries, locked: take(&mut self.locked), end })
    }

    /// Rule R130. A transaction that is not listed has not committed before the backup began, so its old values serve in a later snapshot too.
    fn unlocked(&mut self, key: &Key, record: Record) -> Result<Record> {
        self.locked.extend(record.lock().map(|_| Bytes::copy_from_slice(&stored(key))));
        match &self.committed {
            Some(committed) => Ok(committed.unlocked(record)),
            None if AttemptId::holding(&record).is_none() => Ok(record),
            None => Err(err!(Unavailable, "key {key} is locked by a transaction across slots")),
        }
    }

    /// Lists at least one key more than a window takes, and returns how many it takes.
    fn list(
        &mut self,
        is_wanted: impl Fn(&Key) -> bool,
        share: &mut ListedShare,
        baseline: &mut dyn Baseline,
    ) -> Result<(usize, WindowEnd)> {
        let weight =
            |it: &ListedKey| KEY_OVERHEAD_BYTES + if it.is_known { it.key.name().len() } else { it.bytes };
        let (mut held_bytes, mut passed_bytes) = (self.listed.iter().map(weight).sum::<usize>(), 0);
        while let Some((position, mut listed)) = self.snapshot.next_key().map_err(lost)? {
            let (key, mut digest) = (Key::new(position.database, position.name), None);
            if is_wanted(&key) {
                listed.record = self.unlocked(&key, listed.record)?;
                digest = self
                    .digest(&listed.record)
                    .or((!self.snapshot.lists_all(position.slot)).then_some(DELETED));
            }
            let is_known = digest.is_some_and(|digest| baseline.has(&key, digest));
            // The owners have also read what is not wanted. A value that is still to be fetched counts then.
            let (is_needed, omitted) = (digest.is_some() && !is_known, listed.omitted_bytes as usize);
            let sent: usize =
                listed.record.versions.iter().filter_map(|it| Some(it.entry()?.bytes.len())).sum();
            self.options.pace.take(key.name().len() + sent + if is_needed { 0 } else { omitted });
            passed_bytes += KEY_OVERHEAD_BYTES + key.name().len() + sent;
            share.listed_bytes += sent + omitted;
            share.needed_bytes += if is_needed { sent + omitted } else { 0 };
            baseline.keep_alive();
            let Some(digest) = digest else { continue };
            let values = listed.record.versions.iter().filter_map(Version::entry);
            let values =
                values.map(|value| Root::of(&value).map_or(value.bytes.len(), |root| root.whole_bytes()));
            let bytes = key.name().len() + listed.omitted_bytes as usize + values.sum::<usize>();
            let mut next = ListedKey { is_known, key, listed, digest, bytes };
            // Retry tokens may take any share of an answer.
            if passed_bytes > 2 * WINDOW_BYTES || next.listed.record.retries.is_some() {
                next = detached(next);
            }
            let (rank, is_full) = (next.key.rank(), held_bytes >= WINDOW_BYTES);
            held_bytes += weight(&next);
            self.listed.push(next);
            if is_full {
                let whole_slots = self.listed.partition_point(|it| it.key.rank() < rank);
                return Ok(if whole_slots > 0 {
                    (whole_slots, WindowEnd::BeforeRank(self.listed[whole_slots - 1].key.rank() + 1))
                } else {
                    let count = self.listed.len() - 1;
                    (count, WindowEnd::WithinSlot(self.listed[count - 1].key.clone()))
                });
            }
        }
        Ok((self.listed.len(), WindowEnd::Complete))
    }

    /// The digest that `CW.DUMP` answers. `None`: the key does not exist.
    fn digest(&self, record: &Record) -> Option<Digest> {
        let siblings = Some(record.siblings(self.snapshot.wall_ms())).filter(|it| !it.is_empty())?;
        let mut hash = digest::Context::new(&digest::SHA256);
        siblings.iter().for_each(|version| hash.update(version.identity().as_flattened()));
        hash.finish().as_ref().first_chunk().copied().map(Digest)
    }

    /// Gets the values that the list has left out.
    fn fetch_values(&mut self, keys: &mut Vec<ListedKey>, baseline: &mut dyn Baseline) -> Result<()> {
        let is_lacking = |it: &&mut ListedKey| !it.is_known && it.listed.omitted_bytes > 0;
        loop {
            let lacking: Vec<_> = keys.iter_mut().filter(is_lacking).collect();
            if lacking.is_empty() {
                // Another majority may know of a delete that was under way.
                keys.retain(|it| {
                    it.digest != DELETED || !self.snapshot.lists_all(Slot::of(&stored(&it.key)))
                });
                return Ok(());
            }
            let names: Vec<Bytes> = lacking.iter().map(|it| stored(&it.key)).collect();
            for (key, record) in lacking.into_iter().zip(self.snapshot.get(&names).map_err(lost)?) {
                let Some(record) = record else { continue };
                let is_flushed = self.snapshot.is_flushed(&stored(&key.key), &record).map_err(lost)?;
                let record = if is_flushed { Record::default() } else { self.unlocked(&key.key, record)? };
                self.options.pace.take(key.listed.omitted_bytes as usize);
                baseline.keep_alive();
                key.digest = self.digest(&record).unwrap_or(DELETED);
                key.listed = JoinedRecord { record, omitted_bytes: 0 };
            }
        }
    }

    fn sibling(
        &mut self,
        key: &Key,
        slot: Slot,
        (version, is_only): (&Version, bool),
        baseline: &mut dyn Baseline,
    ) -> Result<Sibling> {
        let entry = version.entry().expect("a sibling has not expired");
        let value = match Root::of(&entry) {
            Some(root) => {
                let is_settled = !self.snapshot.adopted().contains_key(&stored(key));
                let (mut pages, mut leaves) = (PageList::default(), LeafJoiner::default());
                match is_only.then(|| baseline.has_pages(key, &root, is_settled)).flatten() {
                    Some(known) => self
                        .read_pages(slot, (&root, known), baseline, |name, page, _| pages.push(name, page))?
                        .and_then(|()| pages.finish(&entry.bytes)),
                    None => self
                        .read_pages(slot, (&root, 0), baseline, |_, _, items| leaves.push(items))?
                        .map_or(Ok(None), |()| leaves.finish())?,
                }
            }
            None if entry.typed => Collection::of(&entry).map(Value::Collection),
            None => Some(Value::String(entry.bytes)),
        };
        let value = value.ok_or_else(|| Error {
            kind: ErrorKind::Refused("DAMAGED".to_owned()),
            message: format!("key {key} could not be read: its collection is damaged, or of an unknown type"),
        })?;
        Ok(Sibling { value, kind: version.kind, expires_ms: version.expires_ms })
    }

    /// Visits the pages after a version, each with its name and its items. `None`: a page is not the one that its parent names.
    fn read_pages(
        &mut self,
        slot: Slot,
        (root, known): (&Root, u64),
        baseline: &mut dyn Baseline,
        mut visit: impl FnMut([u64; 3], &[u8], Collection),
    ) -> Result<Option<()>> {
        let (Some(mut walk), mut waiting) = (LeafWalk::since(root, known), BTreeMap::new()) else {
            return Ok(None);
        };
        if let Some(committed) = self.committed.as_ref().filter(|it| !it.is_empty()) {
            let header = self.snapshot.get(&[PageId::header(root.generation()).key(slot)]).map_err(lost)?;
            waiting.extend(header.iter().flatten().flat_map(|it| committed.pages(it)));
        }
        while walk.wanted().next().is_some() {
            let numbers = Vec::from_iter(walk.wanted_versions());
            let keys = Vec::from_iter(
                numbers.iter().map(|&(number, _)| PageId { generation: root.generation(), number }.key(slot)),
            );
            let records = self.snapshot.get(&keys).map_err(lost)?.into_iter().map_while(|record| record);
            for ((number, version), record) in numbers.iter().zip(records) {
                let stored = || record.plain(self.snapshot.wall_ms()).and_then(Version::entry);
                let page = waiting.remove(number).map_or_else(stored, |effect| effect.on(stored));
                let Some((items, page)) = page.and_then(|page| Some((walk.take(&page.bytes)?, page))) else {
                    return Ok(None);
                };
                self.options.pace.take(items.item_bytes());
                baseline.keep_alive();
                visit([root.generation(), *number, *version], &page.bytes, items);
            }
        }
        Ok(Some(()))
    }
}

fn stored(key: &Key) -> Bytes {
    key::stored(key.database(), key.name().clone())
}

/// Copies name and values, so that a few wanted keys do not keep many answers in memory.
fn detached(mut key: ListedKey) -> ListedKey {
    key.key = Key::new(key.key.database(), Bytes::copy_from_slice(key.key.name()));
    key.listed.record.drop_retry_tokens();
    if key.is_known {
        key.listed.record.versions.iter_mut().for_each(|it| it.value = StoredValue::Bytes(Bytes::new()));
    }
    for version in &mut key.listed.record.versions {
        if let StoredValue::Bytes(bytes) = &mut version.value {
            *bytes = Bytes::copy_from_slice(bytes);
        }
    }
    key
}
