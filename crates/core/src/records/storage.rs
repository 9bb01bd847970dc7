//! The storage engine as `core` needs it: one current record for each key, as opaque bytes, in the order of slot and
//! key.
//!
//! Only `get_blocking` blocks, and nothing here knows files. A lookup returns its result immediately, or the number of a job that reads from the
//! disk and delivers the result later. A change returns its log position, and [`Storage::durable`] tells up to which position changes are
//! durable.

mod space;

pub use space::{Refusal, SpaceUse};

use crate::{
    Knob,
    base::{ids::Lsn, transfers::WriteLoad},
    knob,
    records::key::{Database, Databases, StoredKey},
    records::tree::{HashSpan, RangeSums, Sum, point_hash, stored_collectable_from},
    records::version::{DigestKey, Record, Value},
    records::{counts::HiddenCounts, list_end::ListEnd, slot::Slot},
    time::hlc::Hlc,
};
use alloc::{borrow::Cow, boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// A longer record is not examined by [`is_valueless`].
const VALUELESS_BYTES: Knob = knob!(VALUELESS_BYTES, 256, 64..=128);

/// A lookup or scan that needs the disk. Unique within a shard while it is open.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct JobId(pub u64);

/// How a record was looked up, for `explain` and for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Probe {
    /// Whether a memtable had the record, perhaps one that is being flushed or has been.
    pub memtable: bool,
    /// Tables that a Bloom filter or key range ruled out.
    pub bloom_skips: u16,
    /// Tables in which a block was searched.
    pub tables_read: u16,
    /// Blocks that were read from files, whether the page cache or the disk had them.
    pub disk_reads: u16,
}

/// A stored record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// The encoded record.
    pub record: Bytes,
    /// The log position of the write that stored it; [`Lsn`] 0 if it was found in a table.
    pub lsn: Lsn,
    /// How it was found.
    pub probe: Probe,
}

/// The answer to a lookup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// The record.
    Hit(Found),
    /// There is no record.
    Miss(Probe),
    /// The disk must be read. The result arrives later as [`Loaded`].
    Job(JobId),
}

/// The result of a job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Loaded {
    /// A lookup.
    Record(LoadedRecord),
    /// A scan.
    Page(Page),
}

impl Loaded {
    /// The job.
    pub fn job(&self) -> JobId {
        match self {
            Loaded::Record(loaded) => loaded.job,
            Loaded::Page(page) => page.job,
        }
    }

    /// The result of a lookup; `None` if the job was a scan.
    pub fn into_record(self) -> Option<LoadedRecord> {
        match self {
            Loaded::Record(loaded) => Some(loaded),
            Loaded::Page(_) => None,
        }
    }
}

/// The result of a lookup that needed the disk. Changes since the lookup may be missing, so the caller must ask
/// [`Storage::get`] again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoadedRecord {
    /// The lookup.
    pub job: JobId,
    /// The record, or `None` if there is none. Damage is an error, and never counts as a missing record.
    pub result: Result<Option<Found>, LoadError>,
    /// How the record was looked up.
    pub probe: Probe,
}

/// Where a page ends: at the limit that is reached first, but not before its first record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageLimit {
    /// The maximum number of records.
    pub records: usize,
    /// The page ends once its keys and records have this many bytes.
    pub bytes: usize,
}

/// Records of a slot in the order of their keys, as they were when the scan was requested. Keys whose record may be damaged are left out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// The scan.
    pub job: JobId,
    /// The slot.
    pub slot: Slot,
    /// Keys with their encoded records. The next page begins after the last key.
    pub records: Vec<(Bytes, Bytes)>,
    /// Whether this is the last page. [`LoadError::Damaged`] means that keys were left out. Then another page may
    /// follow, but if this one has no records, nothing after it can be read.
    pub result: Result<PageEnd, LoadError>,
}

/// Whether a page was the last one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PageEnd {
    /// There may be another page.
    More,
    /// It was the last page.
    Done,
    /// Only for [`Storage::page_by_hash`]: the page has all selected records with a lower hash, and may be empty.
    Before(u32),
    /// Only for [`Storage::page_expiring`]: where the next page begins. This one may be empty.
    Resume(ExpiryCursor),
}

/// A position in the storage's files, for [`Storage::page_expiring`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExpiryCursor {
    /// The number of a table.
    pub table: u64,
    /// The number of a block in that table.
    pub block: u32,
}

/// The records that [`Storage::page_by_hash`] reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HashSelection {
    /// The key of the hashes.
    pub digest_key: DigestKey,
    /// Valid according to [`HashSpan::are_ordered`].
    pub spans: Vec<HashSpan>,
    /// The kind of keys.
    pub scope: KeyScope,
}

impl HashSelection {
    /// The hash of a key, if the key is selected.
    pub fn hash_of(&self, key: &[u8]) -> Option<u32> {
        let hash = point_hash(&self.digest_key, key);
        let span = self.spans.get(self.spans.partition_point(|span| span.to <= hash))?;
        (span.from <= hash && self.scope.includes(StoredKey::parse(key).database())).then_some(hash)
    }
}

/// A kind of stored keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyScope {
    /// Internal keys too.
    All,
    /// The keys of clients in some databases.
    Clients(Databases),
}

impl KeyScope {
    /// Whether it includes the keys of a database, or with `None` the internal keys.
    pub fn includes(self, database: Option<Database>) -> bool {
        match self {
            KeyScope::All => true,
            KeyScope::Clients(only) => database.is_some_and(|it| only.include(it)),
        }
    }
}

/// Why a lookup failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoadError {
    /// A block that could hold the key fails its checksum.
    Damaged,
    /// The disk answered with an error.
    Io,
}

/// One change to one slot. A list of changes is applied as a whole or not at all.
#[derive(Clone, Copy, Debug)]
pub enum Mutation<'a> {
    /// Stores the record of a key, and replaces the one before.
    Put {
        /// The key.
        key: &'a [u8],
        /// The encoded record.
        record: &'a [u8],
        /// How the slot's number of live keys changes: by −1, 0 or 1.
        live: i8,
        /// What is added to the slot's sums.
        sums: &'a [Sum],
    },
    /// Removes the record of a key.
    Forget {
        /// The key.
        key: &'a [u8],
        /// As in [`Mutation::Put`].
        live: i8,
        /// As in [`Mutation::Put`].
        sums: &'a [Sum],
    },
    /// Replaces the slot's sums and its number of live keys, because they were counted again. From now on they are
    /// known.
    Tree {
        /// The number of live keys.
        live: u64,
        /// How many of the live keys are hidden.
        hidden: &'a HiddenCounts,
        /// The sums. They must be valid according to [`crate::records::tree::is_sound`].
        sums: &'a [Sum],
    },
    /// Adds bytes to the size of a database in a namespace.
    Resize(Database, i64),
    /// Replaces or removes the slot's range sums. Storage keeps them up to date until the slot is dropped or its sums become unknown.
    Ranges(Option<&'a RangeSums>),
    /// Replaces the slot metadata.
    SlotMeta(&'a [u8]),
    /// Removes all records of the slot, with its sums and its number of live keys. The slot metadata stays.
    DropSlot,
}

/// Says that a part of a new record probably shares most bytes with a stored record of the same cell.
#[derive(Clone, Debug)]
pub struct Similarity {
    /// The position of the [`Mutation::Put`] in its list.
    pub mutation: usize,
    /// The part of its record.
    pub part: core::ops::Range<usize>,
    /// The slot of the stored record.
    pub slot: Slot,
    /// Its key.
    pub key: Bytes,
    /// Where the shared bytes begin in it, or a little before.
    pub from: usize,
}

/// The time of a stored record, by which [`PageKind::Newer`] selects. Hints have none.
pub fn record_time(slot: Slot, record: &[u8]) -> Option<u64> {
    if slot.keeps_hints() { None } else { Record::time_of(record).map(|time| time.0) }
}

/// The [`expiry_second`] of a stored record's bucket. Hints and records that do not expire have none.
pub fn record_expiry(slot: Slot, record: &[u8]) -> Option<u64> {
    if slot.keeps_hints() { None } else { stored_collectable_from(record).map(expiry_second) }
}

/// Whether a stored record is a tombstone or has only freed values. Any short record of hints counts.
pub fn is_valueless(slot: Slot, stored: &[u8]) -> bool {
    let is_decoded_so = || Record::decode(Bytes::copy_from_slice(stored)).is_ok_and(|it| !it.has_value());
    stored.len() <= VALUELESS_BYTES.get()
        && (slot.keeps_hints() || Record::glance(stored).map_or_else(is_decoded_so, |it| it.value.is_none()))
}

/// Appends a stored record whose values are empty. Its digest, expiry and origin stay the same.
pub fn without_values(stored: &[u8], out: &mut Vec<u8>) {
    if let Some(value) = Record::glance(stored).and_then(|view| view.value) {
        let length_bytes = value.len().max(1).ilog2() as usize / 7 + 1;
        out.extend_from_slice(&stored[..value.start - length_bytes]);
        return out.push(0);
    }
    let Ok(mut record) = Record::decode(Bytes::copy_from_slice(stored)) else {
        return out.extend_from_slice(stored);
    };
    for version in &mut record.versions {
        if let Value::Bytes(bytes) = &mut version.value {
            bytes.clear();
        }
    }
    record.encode(out);
}

/// The number by which [`Storage::page_expiring`] selects the records of buckets with this end.
pub fn expiry_second(end: Hlc) -> u64 {
    end.wall_ms() / 1_000
}

/// Selects, by key and stored record, what a compaction drops.
pub type CompactionFilter = Arc<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync>;

/// Keys with their encoded records, in order.
pub type PinnedRecords<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), LoadError>> + 'a>;
/// Work that reads a [`PinnedCell`].
pub type PinnedWork = Box<dyn FnOnce() -> Result<Bytes, LoadError> + Send>;

/// The records of a cell at one moment. Reading them waits for the disk, so only [`PinnedWork`] may do it.
pub trait PinnedCell: Send + Sync {
    /// The record of a key.
    fn get(&self, slot: Slot, key: &[u8]) -> Result<Option<Bytes>, LoadError>;

    /// The records of a slot from this key on.
    fn scan(&self, slot: Slot, from: &[u8]) -> PinnedRecords<'_>;

    /// The same, but records up to this time may be left out or outdated. The time must be at least the slot's GC watermark, or 0.
    fn newer(&self, slot: Slot, from: &[u8], _since: Hlc) -> PinnedRecords<'_> {
        self.scan(slot, from)
    }

    /// Whether the table with this id must stay on disk for the pin.
    fn keeps_table(&self, id: u64) -> bool;
}

/// What snapshots need from a storage (rule R60).
pub trait Pinning {
    /// Pins everything that was applied to the cell with this first slot.
    fn pin(&mut self, cell: Slot) -> Box<dyn PinnedCell>;

    /// While the log is paused, it is written as usual, but [`Storage::durable`] and [`Storage::written`] do not advance.
    fn pause_log(&mut self, is_paused: bool);

    /// Runs work on another thread. The result arrives as [`Page::of_work`].
    fn run(&mut self, slot: Slot, work: PinnedWork) -> JobId;

    /// Whether a pin keeps disk space that writes need.
    fn needs_space_of(&self, pinned: &dyn PinnedCell) -> bool;
}

impl Page {
    /// The key after which a scan in key order goes on.
    pub fn end_by_key(&self) -> Result<ListEnd<Bytes>, LoadError> {
        if self.result? == PageEnd::Done {
            return Ok(ListEnd::Complete);
        }
        let (last, _) = self.records.last().expect("only the last page may be empty");
        Ok(ListEnd::More(last.clone()))
    }

    /// The hash with which a scan by hash goes on.
    pub fn end_by_hash(&self) -> Result<ListEnd<u32>, LoadError> {
        match self.result? {
            PageEnd::Done => Ok(ListEnd::Complete),
            PageEnd::Before(hash) => Ok(ListEnd::More(hash)),
            PageEnd::More | PageEnd::Resume(_) => unreachable!("a page by hash names the next hash"),
        }
    }

    /// Does the work. Its result is the only record.
    pub fn of_work(job: JobId, slot: Slot, work: PinnedWork) -> Page {
        let mut records = Vec::new();
        let result = work().map(|bytes| records.push((Bytes::new(), bytes)));
        Page { job, slot, records, result: result.map(|()| PageEnd::Done) }
    }
}

/// What the reader of a page can do without. A storage may always give a plain page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PageKind {
    /// All records, whole.
    Plain,
    /// Records may come [without their values](without_values), and those of hints may be empty.
    Keys,
    /// Records whose time is not above this one may be left out. Any such record in the page may be outdated, and only serves as the
    /// cursor. The time must be at least the slot's GC watermark, or collected records may appear.
    Newer(Hlc),
    /// For a reader that no client waits for and that keeps no part of the page. Keys and records share large buffers, and the page
    /// may end before its limit.
    Bulk,
    /// A plain page for a reader that keeps no part of it, so that keys and records may share large buffers.
    Shared,
}

/// A shard's storage: the cells that the shard owns.
pub trait Storage {
    /// Looks up the record of a key.
    fn get(&mut self, slot: Slot, key: &[u8]) -> Lookup;

    /// The fast path of a lookup: the key's record, or empty bytes if there is none, with its [`Found::lsn`]. `None`: the
    /// lookup would wait for the disk, or the engine has no fast path. Then no job was started.
    fn get_from_memory(&mut self, _slot: Slot, _key: &[u8]) -> Option<(Bytes, Lsn)> {
        None
    }

    /// Whether this is the key's present record, and the last lookup has read it from a file.
    fn came_from_file(&self, _slot: Slot, _key: &[u8], _record: &[u8]) -> bool {
        false
    }

    /// The [`Found::lsn`] that a lookup would return, without reading a file. `None`: the storage cannot tell.
    fn position_of(&self, _slot: Slot, _key: &[u8]) -> Option<Lsn> {
        None
    }

    /// A lookup for a large change, which may wait for the disk: a script names its next key only when it has this one. `None`: the
    /// shard has waited long enough in this step, or the engine cannot wait.
    fn get_blocking(&mut self, _slot: Slot, _key: &[u8]) -> Option<LoadedRecord> {
        None
    }

    /// Reads the slot's records with keys above `after`, in order. The page arrives later as [`Loaded::Page`]. This may
    /// close a memtable if the slot is large, so it must not be done for every request.
    fn page_for(&mut self, kind: PageKind, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId;

    /// A [plain](PageKind::Plain) page.
    fn page(&mut self, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId {
        self.page_for(PageKind::Plain, slot, after, limit)
    }

    /// The latest time of the records that earlier processes have left in the slot's cell.
    fn recovered_time(&self, _slot: Slot) -> Hlc {
        Hlc::ZERO
    }

    /// Like [`Storage::page`], in the order of the keys' hashes. Keys with the same hash are in one page. In a slot with range sums the cost
    /// depends on the limit and not on the slot. After an error the page is useless.
    fn page_by_hash(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId;

    /// Like [`Storage::page_by_hash`] with one span, for a listing. Records may come [without their values](without_values), so that
    /// the storage can keep the next ones in memory.
    fn page_of_names(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.page_by_hash(slot, selection, limit)
    }

    /// Reads records of the slot with this [`record_expiry`], in any order. The cost depends on their number and not on the slot. A record may
    /// be outdated, or come twice. One that is in memory at the first page may be missing.
    fn page_expiring(
        &mut self,
        slot: Slot,
        second: u64,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId;

    /// The slot's range sums, if it has any.
    fn range_sums(&self, slot: Slot) -> Option<&RangeSums>;

    /// The slots for keys that have range sums, or more live keys than this.
    fn large_slots(&self, keys: u64) -> Vec<Slot>;

    /// Whether a page of this slot would close a memtable now. Then the newest records are flushed early, and lookups of them read from the
    /// disk. Scans that are not urgent should wait.
    fn page_is_costly(&self, _slot: Slot) -> bool {
        false
    }

    /// Applies changes to one slot as a whole. The next `get` sees them. Only allowed while [`Storage::admits`] returns
    /// no refusal.
    fn apply(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn;

    /// Like [`Storage::apply`], for changes that move a decided write from its proposal into the record. The proposals of a majority are
    /// durable, so the log may wait until an answer relies on the changes. A key that is removed need not be erased from the log, because
    /// the removal of the record will do that.
    fn apply_decided(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        self.apply(slot, mutations)
    }

    /// Lets the log store a delta for a part of the next changes that are applied (rule R81). Parts must come in order.
    /// No result depends on this.
    fn note_similar(&mut self, _similarity: Similarity) {}

    /// Says that the record of a key will soon be read and replaced. No result depends on that.
    fn prefetch(&mut self, _slot: Slot, _key: &[u8]) {}

    /// Rewrites the tables that hold much of the slot without the selected records. The slot's sums and counts then are too high until
    /// the next [`Mutation::Tree`], which must wait for the end of the filter. After a restart the sums are unknown instead.
    fn start_filter(&mut self, _slot: Slot, _filter: CompactionFilter) {}

    /// Says that GC is held up in the slot's cell. The values that records without a value have replaced should leave the files, as
    /// after [`Mutation::Forget`]. No result depends on this.
    fn erase_replaced(&mut self, _slot: Slot) {}

    /// Whether a filter may still drop records of the slot.
    fn is_filtering(&self, _slot: Slot) -> bool {
        false
    }

    /// The slot metadata as it was last applied. It is always in memory.
    fn slot_meta(&self, slot: Slot) -> Option<Bytes>;

    /// How many keys of the slot have a live version, as counted by [`Mutation`]s.
    fn live(&self, slot: Slot) -> u64;

    /// How many of the slot's live keys are hidden, as counted by [`Mutation`]s. Hints are not counted.
    fn hidden(&self, slot: Slot) -> &HiddenCounts;

    /// The slot's sums, as changed by [`Mutation`]s. `None` if they are not known, because the slot was written without
    /// them or may be damaged. Then they must be counted again.
    fn sums(&self, slot: Slot) -> Option<Cow<'_, [Sum]>>;

    /// The total of the slot's sums, if they are known and no bucket is among them. This is called constantly for all slots, so an engine
    /// should answer without building a list.
    fn leaves_total(&self, slot: Slot) -> Option<u128> {
        let sums = self.sums(slot)?;
        crate::records::tree::only_leaves(&sums).then(|| crate::records::tree::total(&sums, Hlc::ZERO))
    }

    /// The first slot of the same cell, from this one on, whose sums are not known or include a bucket. An engine may return other slots as
    /// well, but must not skip such a slot. Such slots are rare and this is called constantly, so an engine should find them without
    /// checking each slot.
    fn next_special(&self, from: Slot) -> Option<Slot> {
        Some(from)
    }

    /// The first slot of the same cell, from this one on, that has a sum, or whose sums are not known. An engine may return other slots as
    /// well, but must not skip such a slot. After deletes and in a new cluster such slots are rare, and this is called constantly.
    fn next_summed(&self, from: Slot) -> Option<Slot> {
        Some(from)
    }

    /// The first slot of the same cell, from this one on, that has slot metadata or a live key. An engine may return other slots as well,
    /// but must not skip such a slot. Every start of a server enumerates these slots, so an engine should find them without checking each
    /// slot.
    fn next_kept(&self, from: Slot) -> Option<Slot> {
        Some(from)
    }

    /// The depth of the slot's digest tree, if its sums are known. Called for every write.
    fn tree_depth(&self, slot: Slot) -> Option<u8> {
        self.sums(slot).map(|sums| crate::records::tree::depth(&sums))
    }

    /// Begins or ends a series of changes to one slot that need no log entries (rule R109). Returns whether the log is skipped from now on.
    /// If so, [`Storage::flushed`] tells when these changes are durable, and [`Storage::durable`] does not.
    fn skip_log(&mut self, _slot: Slot, _skips: bool) -> bool {
        false
    }

    /// Begins to write the changes without log entries in the slot's cell to tables.
    fn flush_unlogged(&mut self, _slot: Slot) {}

    /// All changes to the slot's cell up to this position are in durable tables.
    fn flushed(&self, _slot: Slot) -> Lsn {
        Lsn(0)
    }

    /// How much is written, and whether the disk keeps up.
    fn write_load(&self) -> WriteLoad {
        WriteLoad::default()
    }

    /// `None`: this storage has no snapshots.
    fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        None
    }

    /// Whether writes are accepted at the moment.
    fn admits(&self) -> Result<(), Refusal> {
        self.admits_for(SpaceUse::Data)
    }

    /// Whether writes for this use are accepted at the moment.
    fn admits_for(&self, usage: SpaceUse) -> Result<(), Refusal>;

    /// Everything at or below this position survives a power cut.
    fn durable(&self) -> Lsn;

    /// Everything at or below this position survives the end of the process.
    fn written(&self) -> Lsn {
        self.durable()
    }
}
