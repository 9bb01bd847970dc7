//! The name index: the live keys of a small namespace in memory, so that a listing reads neither values nor tombstones (rule R90).
//!
//! The first listing has it built by one scan. From then on each change of a record updates it.

use super::{Context, ObservedSlots};
use crate::{
    Knob,
    base::ids::Dot,
    changes::flush::latest_origin,
    knob,
    limits::SCRUB_RECORDS,
    records::key::{self, Databases, Namespace},
    records::storage::{JobId, Page, PageEnd, PageKind, PageLimit},
    records::{slot::Slot, tree::point_hash, version::Record},
    time::hlc::Hlc,
};
use alloc::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};
use bytes::Bytes;

/// The memory of all indexes of a shard.
const SHARD_BYTES: Knob = knob!(SHARD_BYTES, 8 << 20, 256..=4_096);
/// What an entry takes beside its key.
const ENTRY_BYTES: usize = 160;
/// An index is dropped after this time without a listing, in milliseconds, ...
const IDLE_MS: u64 = 600_000;
/// ... or after this many writes.
const IDLE_WRITES: Knob<u32> = knob!(IDLE_WRITES, 1_000_000, 1..=16);
/// An index that could not be built or did not fit is not tried again for this time, in milliseconds.
const RETRY_MS: u64 = 60_000;

fn page_limit() -> PageLimit {
    PageLimit { records: SCRUB_RECORDS.get(), bytes: 2 << 20 }
}

/// What a listing needs of a record with a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySummary {
    /// The upper half of the digest.
    pub(crate) digest: u64,
    pub(crate) is_typed: bool,
    /// Whether the key exists depends on a transaction.
    pub(crate) is_locked: bool,
    /// When the last version expires.
    pub(crate) expires_ms: u64,
    /// The GC watermark from which the record may be gone.
    pub(crate) collectable_from: Hlc,
    pub(crate) origin: Dot,
}

impl KeySummary {
    /// `None`: the record has no value.
    pub(crate) fn of(slot: Slot, key: &[u8], record: &Record, cx: &Context<'_>) -> Option<KeySummary> {
        let (origin, item) = (latest_origin(record)?, cx.item(slot, key, record));
        let expiries =
            record.versions.iter().filter(|it| !it.expired(0)).map(|it| it.expires_ms.unwrap_or(u64::MAX));
        Some(KeySummary {
            digest: (item.digest >> 64) as u64,
            is_typed: record.plain(cx.now.wall_ms).is_none_or(|newest| newest.typed),
            is_locked: record.lock().is_some(),
            expires_ms: expiries.max().unwrap_or(0),
            collectable_from: item.ends().unwrap_or(Hlc(u64::MAX)),
            origin,
        })
    }
}

/// Whether a listing can use an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IndexState {
    Ready,
    Building,
    /// The namespace is too large.
    Absent,
}

#[derive(Debug)]
struct NameIndex {
    namespace: Namespace,
    /// By hash, which is the order of a listing.
    keys: BTreeMap<(u32, Bytes), KeySummary>,
    bytes: usize,
    /// The page that is being read, and the keys that have changed since it was requested.
    scan: Option<(JobId, BTreeSet<Bytes>)>,
    /// The last listing in monotonic milliseconds, and the writes since.
    used_ms: u64,
    writes: u32,
}

impl NameIndex {
    fn set(&mut self, hash: u32, key: Bytes, summary: Option<KeySummary>) {
        let bytes = ENTRY_BYTES + key.len();
        let old = match summary {
            Some(summary) => self.keys.insert((hash, key), summary),
            None => self.keys.remove(&(hash, key)),
        };
        self.bytes = self.bytes + summary.map_or(0, |_| bytes) - old.map_or(0, |_| bytes);
    }

    fn memory_bytes(&self) -> usize {
        self.bytes + self.scan.as_ref().map_or(0, |(_, changed)| changed.len() * ENTRY_BYTES)
    }
}

/// The name indexes of a shard.
#[derive(Debug, Default)]
pub(crate) struct NameIndexes {
    indexes: BTreeMap<Slot, NameIndex>,
    /// Slots that get no index before this time, in monotonic milliseconds.
    barred: BTreeMap<Slot, u64>,
}

impl NameIndexes {
    pub(super) fn forget(&mut self, slot: Slot) {
        self.indexes.remove(&slot);
    }

    fn bar(&mut self, slot: Slot, now_ms: u64) {
        self.forget(slot);
        self.barred.insert(slot, now_ms + RETRY_MS);
    }

    /// A listing wants the index. Begins to build it if it is missing.
    pub(crate) fn request(namespace: Namespace, cx: &mut Context<'_>) -> IndexState {
        let (slot, used_ms) = (Slot::from(namespace), cx.now.mono_ms);
        if !cx.holds(slot) || cx.withholds(slot) || cx.replica.names.barred.contains_key(&slot) {
            return IndexState::Absent;
        }
        if let Some(index) = cx.replica.names.indexes.get_mut(&slot).filter(|it| it.namespace == namespace) {
            (index.used_ms, index.writes) = (used_ms, 0);
            return if index.scan.is_some() { IndexState::Building } else { IndexState::Ready };
        }
        if !(1..=cx.config.capacity.large_slot_keys)
            .contains(&cx.storage().hidden(slot).keys_in(0, Databases::All(Some(namespace))))
        {
            return IndexState::Absent;
        }
        let scan = Some((
            cx.page_for(PageKind::Keys, slot, Some(namespace.key_prefix()), page_limit()),
            BTreeSet::new(),
        ));
        cx.replica
            .names
            .indexes
            .insert(slot, NameIndex { namespace, keys: BTreeMap::new(), bytes: 0, scan, used_ms, writes: 0 });
        IndexState::Building
    }

    /// The keys of an index that is ready, with their hashes from this one on.
    pub(crate) fn keys<'a>(
        slot: Slot,
        from: u32,
        cx: &'a Context<'_>,
    ) -> impl Iterator<Item = (&'a (u32, Bytes), &'a KeySummary)> {
        cx.replica.names.indexes[&slot].keys.range((from, Bytes::new())..)
    }

    /// A key gets a new record, which is empty if the old one is removed. The expiry index follows too.
    #[inline]
    pub(super) fn record_changed<'r>(
        slot: Slot,
        key: &[u8],
        new: impl Fn() -> Cow<'r, Record>,
        cx: &mut Context<'_>,
    ) {
        if ObservedSlots::indexes(slot, key, cx) {
            ObservedSlots::record_changed(slot, key, &new(), cx);
        }
        if cx.replica.names.indexes.get(&slot).is_some_and(|it| Some(it.namespace) == key::namespace_of(key))
        {
            NameIndexes::update(slot, Bytes::copy_from_slice(key), &new(), cx);
        }
    }

    fn update(slot: Slot, key: Bytes, record: &Record, cx: &mut Context<'_>) {
        let (hash, summary) =
            (point_hash(&cx.layout.spec().digest_key, &key), KeySummary::of(slot, &key, record, cx));
        let Some(index) = cx.replica.names.indexes.get_mut(&slot) else { return };
        if let Some((_, changed)) = &mut index.scan {
            changed.insert(key.clone());
        }
        index.set(hash, key, summary);
        index.writes += 1;
        if index.memory_bytes() > SHARD_BYTES.get() || index.writes > IDLE_WRITES.get() {
            cx.replica.names.forget(slot);
        }
    }

    /// Adds a page to its index. Returns false if the page was read for something else.
    pub(crate) fn paged(page: &Page, cx: &mut Context<'_>) -> bool {
        let (slot, indexes) = (page.slot, &mut cx.replica.names.indexes);
        let scan = indexes.get_mut(&slot).and_then(|it| it.scan.take_if(|(job, _)| *job == page.job));
        let Some(((_, changed), mut index)) = scan.and_then(|scan| Some((scan, indexes.remove(&slot)?)))
        else {
            return false;
        };
        let namespace = Some(index.namespace);
        let is_own = |(key, _): &&(Bytes, Bytes)| key::namespace_of(key) == namespace;
        for (key, record) in page.records.iter().filter(is_own).filter(|(key, _)| !changed.contains(key)) {
            if let summary @ Some(_) =
                Record::decode(record.clone()).ok().and_then(|it| KeySummary::of(slot, key, &it, cx))
            {
                index.set(
                    point_hash(&cx.layout.spec().digest_key, key),
                    Bytes::copy_from_slice(key),
                    summary,
                );
            }
        }
        if page.result.is_err() || index.bytes > SHARD_BYTES.get() {
            cx.replica.names.bar(slot, cx.now.mono_ms);
            return true;
        }
        if let (Ok(PageEnd::More), Some((last, _))) = (page.result, page.records.last().filter(is_own)) {
            index.scan =
                Some((cx.page_for(PageKind::Keys, slot, Some(last.clone()), page_limit()), BTreeSet::new()));
        }
        cx.replica.names.indexes.insert(slot, index);
        true
    }

    /// Time passed: drops the indexes that are idle, and the least recently used ones that do not fit.
    pub(crate) fn tick(cx: &mut Context<'_>) {
        let (all, now_ms) = (&mut cx.replica.names, cx.now.mono_ms);
        all.barred.retain(|_, until_ms| now_ms < *until_ms);
        all.indexes.retain(|_, index| now_ms < index.used_ms + IDLE_MS);
        while all.indexes.values().map(NameIndex::memory_bytes).sum::<usize>() > SHARD_BYTES.get()
            && let Some((&slot, _)) = all.indexes.iter().min_by_key(|(_, index)| index.used_ms)
        {
            all.bar(slot, now_ms);
        }
    }
}
