//! A store for tests, in memory. It has a memtable, and tables that only jobs can read, as if they were on a disk.
//!
//! A job returns what the tables held when it was started. That is the oldest answer that core must tolerate; the
//! engine returns what it holds when the job ends. A record in the memtable hides the one in the tables.

use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    limits::RECORD_BYTES,
    records::storage::{
        ExpiryCursor, Found, HashSelection, JobId, LoadError, Loaded, LoadedRecord, Lookup, Mutation, Page,
        PageEnd, PageKind, PageLimit, PinnedCell, PinnedWork, Pinning, Probe, Refusal, SpaceUse, Storage,
        record_expiry,
    },
    records::tree::{RangeSums, Sum, Sums},
    records::{counts::HiddenCounts, slot::Slot},
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

/// Keeps everything in maps. What is durable is up to the test.
#[derive(Clone, Default)]
pub struct Memory {
    records: BTreeMap<(Slot, Vec<u8>), (Bytes, Lsn)>,
    tables: BTreeMap<(Slot, Vec<u8>), Bytes>,
    meta: BTreeMap<Slot, Bytes>,
    live: BTreeMap<Slot, i64>,
    hidden: BTreeMap<Slot, HiddenCounts>,
    sums: BTreeMap<Slot, Sums>,
    ranges: BTreeMap<Slot, RangeSums>,
    /// How many records all pages have had.
    pub paged_records: usize,
    /// Pages in key order end after so many records, as if the values were long.
    pub most_page_records: Option<usize>,
    /// Slots whose sums are unknown.
    pub unknown: BTreeSet<Slot>,
    /// Keys whose records cannot be read.
    pub damaged: BTreeSet<(Slot, Vec<u8>)>,
    pub last: u64,
    pub durable: u64,
    /// Whether changes become durable at once.
    pub instant: bool,
    /// Lookups that the disk has not answered yet, with the answers, the oldest first.
    pub jobs: VecDeque<Loaded>,
    /// Why writes are refused.
    pub refusal: Option<Refusal>,
    /// Only the reserve of the disk is free.
    pub is_in_reserve: bool,
    /// Whether it says that pages are costly.
    pub pages_are_costly: bool,
    /// How many pages will still be answered with an error of the disk.
    pub failing_pages: u32,
    /// The durable and the written position when the log was paused.
    paused: Option<(u64, u64)>,
    next_job: u64,
}

impl Memory {
    /// An empty store, in which changes are durable at once.
    pub fn new() -> Memory {
        Memory { instant: true, ..Memory::default() }
    }

    /// Writes the memtable to the disk: the next lookup of each of its keys is a job.
    pub fn flush(&mut self) {
        let flushed = std::mem::take(&mut self.records);
        self.tables.extend(flushed.into_iter().map(|(key, (record, _))| (key, record)));
    }

    /// Whether no key has a record.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.tables.is_empty()
    }

    /// All records of all slots, as they are stored.
    pub fn records(&self) -> BTreeMap<(Slot, Vec<u8>), Bytes> {
        let fresh = self.records.iter().map(|(name, (record, _))| (name.clone(), record.clone()));
        self.tables.clone().into_iter().chain(fresh).collect()
    }

    /// Makes the record of a key unreadable and reports that as an engine does.
    pub fn damage(&mut self, slot: Slot, key: &[u8]) {
        self.records.remove(&(slot, key.to_vec()));
        self.tables.remove(&(slot, key.to_vec()));
        self.damaged.insert((slot, key.to_vec()));
        self.unknown.insert(slot);
    }

    /// Keys that are stored in a slot to which they do not belong.
    pub fn strays(&self) -> Vec<Vec<u8>> {
        let names = self.records.keys().chain(self.tables.keys());
        names.filter(|(slot, key)| slot.of_keys() != Slot::of(key)).map(|(_, key)| key.clone()).collect()
    }

    fn ask_disk(&mut self, found: Result<Bytes, LoadError>) -> Lookup {
        self.next_job += 1;
        let job = JobId(self.next_job);
        let probe = Probe { tables_read: 1, disk_reads: 1, ..Probe::default() };
        let result = found.map(|record| Some(Found { record, lsn: Lsn(0), probe }));
        self.jobs.push_back(Loaded::Record(LoadedRecord { job, result, probe }));
        Lookup::Job(job)
    }
}

/// The first of these ascending slots that is in the cell of `from`.
fn next_in_cell<'a>(from: Slot, slots: impl Iterator<Item = &'a Slot>) -> Option<Slot> {
    slots.copied().find(|slot| slot.cell() == from.cell() && slot.keeps_hints() == from.keeps_hints())
}

impl Storage for Memory {
    fn next_special(&self, from: Slot) -> Option<Slot> {
        self.next_summed(from)
    }

    fn next_summed(&self, from: Slot) -> Option<Slot> {
        let summed = next_in_cell(from, self.sums.range(from..).map(|(slot, _)| slot));
        summed.into_iter().chain(next_in_cell(from, self.unknown.range(from..))).min()
    }

    fn next_kept(&self, from: Slot) -> Option<Slot> {
        let with_meta = next_in_cell(from, self.meta.range(from..).map(|(slot, _)| slot));
        with_meta.into_iter().chain(next_in_cell(from, self.live.range(from..).map(|(slot, _)| slot))).min()
    }

    fn get(&mut self, slot: Slot, key: &[u8]) -> Lookup {
        let probe = Probe { memtable: true, ..Probe::default() };
        let name = (slot, key.to_vec());
        if self.damaged.contains(&name) {
            return self.ask_disk(Err(LoadError::Damaged));
        }
        if let Some((record, lsn)) = self.records.get(&name) {
            return Lookup::Hit(Found { record: record.clone(), lsn: *lsn, probe });
        }
        match self.tables.get(&name).cloned() {
            Some(record) => self.ask_disk(Ok(record)),
            None => Lookup::Miss(Probe::default()),
        }
    }

    fn get_from_memory(&mut self, slot: Slot, key: &[u8]) -> Option<(Bytes, Lsn)> {
        let name = (slot, key.to_vec());
        if self.damaged.contains(&name) {
            return None;
        }
        let fresh = self.records.get(&name).cloned();
        if fresh.is_none() && self.tables.contains_key(&name) {
            None
        } else {
            Some(fresh.unwrap_or_default())
        }
    }

    fn page_for(&mut self, _: PageKind, slot: Slot, after: Option<Bytes>, mut limit: PageLimit) -> JobId {
        limit.records = limit.records.min(self.most_page_records.unwrap_or(usize::MAX));
        self.next_job += 1;
        let job = JobId(self.next_job);
        let above = |key: &[u8]| after.as_ref().is_none_or(|after| key > &after[..]);
        let from = (slot, after.as_ref().map_or(Vec::new(), |after| after.to_vec()));
        let mut found: BTreeMap<Vec<u8>, Bytes> = BTreeMap::new();
        let tables = self.tables.range(from.clone()..);
        for ((_, key), record) in tables.take_while(|((of, _), _)| *of == slot) {
            found.insert(key.clone(), record.clone());
        }
        let fresh = self.records.range(from..).map(|(name, (record, _))| (name, record));
        for ((_, key), record) in fresh.take_while(|((of, _), _)| *of == slot) {
            found.insert(key.clone(), record.clone());
        }
        found.retain(|key, _| above(key));
        found.retain(|key, _| !self.damaged.contains(&(slot, key.clone())));
        let last = found.keys().nth(limit.records.saturating_sub(1));
        let within = |key: &Vec<u8>| above(key) && last.is_none_or(|last| key < last);
        let damaged = self.damaged.iter().any(|(of, key)| *of == slot && within(key));
        let mut result = damaged.then_some(Err(LoadError::Damaged));
        if self.failing_pages > 0 {
            self.failing_pages -= 1;
            (found, result) = (BTreeMap::new(), Some(Err(LoadError::Io)));
        }
        let more = found.len() >= limit.records;
        self.paged_records += found.len().min(limit.records);
        let records =
            found.into_iter().take(limit.records).map(|(key, record)| (key.into(), record)).collect();
        let end = if more { PageEnd::More } else { PageEnd::Done };
        let result = result.unwrap_or(Ok(end));
        self.jobs.push_back(Loaded::Page(Page { job, slot, records, result }));
        job
    }

    fn page_by_hash(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        let (before, most) = (self.paged_records, self.most_page_records.take());
        let job = self.page(slot, None, PageLimit { records: usize::MAX, ..limit });
        self.most_page_records = most;
        let Some(Loaded::Page(page)) = self.jobs.back_mut() else { panic!("the page is the last job") };
        let hash = |(key, _): &(Bytes, Bytes)| selection.hash_of(key);
        page.records.retain(|it| hash(it).is_some());
        page.records.sort_by_cached_key(hash);
        if let Some(end) = page.records.get(limit.records).and_then(hash) {
            page.records.truncate(page.records.partition_point(|it| hash(it) < Some(end)));
            page.result = page.result.and(Ok(PageEnd::Before(end)));
        }
        self.paged_records = before + page.records.len();
        job
    }

    fn page_expiring(&mut self, slot: Slot, second: u64, _: Option<ExpiryCursor>, limit: PageLimit) -> JobId {
        let (before, most) = (self.paged_records, self.most_page_records.take());
        let job = self.page(slot, None, PageLimit { records: usize::MAX, ..limit });
        self.most_page_records = most;
        let Some(Loaded::Page(page)) = self.jobs.back_mut() else { panic!("the page is the last job") };
        page.records.retain(|(_, record)| record_expiry(slot, record) == Some(second));
        self.paged_records = before + page.records.len();
        job
    }

    fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.ranges.get(&slot).filter(|_| !self.unknown.contains(&slot))
    }

    fn large_slots(&self, keys: u64) -> Vec<Slot> {
        let is_large = |slot: &Slot| self.live(*slot) > keys || self.ranges.contains_key(slot);
        self.live.keys().copied().filter(|slot| !slot.keeps_hints()).filter(is_large).collect()
    }

    fn page_is_costly(&self, _slot: Slot) -> bool {
        self.pages_are_costly
    }

    fn apply(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        self.last += 1;
        for mutation in mutations {
            if let Mutation::Put { key, sums, .. } | Mutation::Forget { key, sums, .. } = *mutation {
                self.ranges.entry(slot).and_modify(|ranges| ranges.add(key, sums));
            }
            match *mutation {
                Mutation::Ranges(Some(ranges)) => _ = self.ranges.insert(slot, ranges.clone()),
                Mutation::Ranges(None) => _ = self.ranges.remove(&slot),
                Mutation::Put { key, record, live, sums } => {
                    self.damaged.remove(&(slot, key.to_vec()));
                    sums.iter().for_each(|sum| self.sums.entry(slot).or_default().add(*sum));
                    assert!(record.len() <= RECORD_BYTES, "the engine takes no larger record");
                    let record = Bytes::copy_from_slice(record);
                    self.records.insert((slot, key.to_vec()), (record, Lsn(self.last)));
                    *self.live.entry(slot).or_default() += i64::from(live);
                    self.hidden.entry(slot).or_default().add(key, live, sums);
                }
                Mutation::Forget { key, live, sums } => {
                    sums.iter().for_each(|sum| self.sums.entry(slot).or_default().add(*sum));
                    self.records.remove(&(slot, key.to_vec()));
                    self.tables.remove(&(slot, key.to_vec()));
                    *self.live.entry(slot).or_default() += i64::from(live);
                    self.hidden.entry(slot).or_default().add(key, live, sums);
                }
                Mutation::Resize(database, bytes) => {
                    self.hidden.entry(slot).or_default().resize(database, bytes)
                }
                Mutation::SlotMeta(meta) => {
                    self.meta.insert(slot, Bytes::copy_from_slice(meta));
                }
                Mutation::Tree { live, hidden, sums } => {
                    self.hidden.insert(slot, hidden.clone());
                    self.live.insert(slot, live as i64);
                    self.sums.insert(slot, Sums::new(sums.to_vec()));
                    self.unknown.remove(&slot);
                }
                Mutation::DropSlot => {
                    self.sums.remove(&slot);
                    self.ranges.remove(&slot);
                    self.damaged.retain(|(of, _)| *of != slot);
                    self.unknown.remove(&slot);
                    self.records.retain(|(of, _), _| *of != slot);
                    self.tables.retain(|(of, _), _| *of != slot);
                    self.live.remove(&slot);
                    self.hidden.remove(&slot);
                }
            }
        }
        if self.instant {
            self.durable = self.last;
        }
        Lsn(self.last)
    }

    fn slot_meta(&self, slot: Slot) -> Option<Bytes> {
        self.meta.get(&slot).cloned()
    }

    fn hidden(&self, slot: Slot) -> &HiddenCounts {
        self.hidden.get(&slot).unwrap_or(HiddenCounts::NONE)
    }

    fn live(&self, slot: Slot) -> u64 {
        self.live.get(&slot).map_or(0, |&live| live as u64)
    }

    fn sums(&self, slot: Slot) -> Option<Cow<'_, [Sum]>> {
        if self.unknown.contains(&slot) {
            return None;
        }
        Some(Cow::Borrowed(self.sums.get(&slot).map_or(&[], Sums::list)))
    }

    fn admits_for(&self, usage: SpaceUse) -> Result<(), Refusal> {
        let is_full = self.is_in_reserve && usage == SpaceUse::Data;
        self.refusal.or(is_full.then_some(Refusal::DiskFull)).map_or(Ok(()), Err)
    }

    fn durable(&self) -> Lsn {
        Lsn(self.paused.map_or(self.durable, |(durable, _)| durable))
    }

    fn written(&self) -> Lsn {
        Lsn(self.paused.map_or(self.last, |(_, written)| written))
    }

    fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        Some(self)
    }
}

impl Pinning for Memory {
    fn pin(&mut self, _: Slot) -> Box<dyn PinnedCell> {
        let mut records = self.tables.clone();
        records.extend(self.records.iter().map(|(key, (record, _))| (key.clone(), record.clone())));
        Box::new(super::pinned::CopiedRecords(records))
    }

    fn pause_log(&mut self, is_paused: bool) {
        self.paused = is_paused.then_some((self.durable, self.last));
    }

    fn run(&mut self, slot: Slot, work: PinnedWork) -> JobId {
        self.next_job += 1;
        self.jobs.push_back(Loaded::Page(Page::of_work(JobId(self.next_job), slot, work)));
        JobId(self.next_job)
    }

    fn needs_space_of(&self, _: &dyn PinnedCell) -> bool {
        self.is_in_reserve
    }
}
