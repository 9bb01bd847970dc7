//! Reads a page of a slot in the order of the keys' hashes. It shows the instant at which it was requested.
//!
//! First the entries with the lowest selected hashes are found in all memtables and tables. Only then are their blocks read.

use super::Done;
use crate::{
    engine::{
        cell::{Cell, Frozen},
        listings::OpenListing,
        memtable::MemtableEntry,
    },
    table::{ChunkCache, EntryPosition, Table},
};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::copies::Copies,
    knob,
    records::slot::Slot,
    records::storage::{HashSelection, JobId, LoadError, Page, PageEnd, PageLimit},
};
use std::{collections::BTreeMap, sync::Arc};

/// How many blocks the disk is told of before the first of them is read.
const PREFETCHED: Knob = knob!(PREFETCHED, 16, 1..=2);

pub(crate) struct HashPageJob {
    id: JobId,
    slot: Slot,
    selection: HashSelection,
    most_bytes: usize,
    lowest: LowestEntries,
    listing: Option<OpenListing>,
    /// Both newest first.
    frozen: Vec<Arc<Frozen>>,
    tables: Vec<Arc<Table>>,
}

enum HashedEntry {
    /// A key from memory, and its record unless the key is forgotten.
    Copied(Bytes, Option<Bytes>),
    /// The index of a table in [`HashPageJob::tables`], and a position in that table.
    InTable(usize, EntryPosition),
}

impl HashedEntry {
    fn copy(entry: &MemtableEntry<'_>, copies: &mut Copies) -> HashedEntry {
        HashedEntry::Copied(Bytes::copy_from_slice(entry.key().key), entry.owned_record(copies))
    }
}

/// The entries with the lowest hashes so far.
#[derive(Default)]
struct LowestEntries {
    /// By hash and then in the order of their arrival, so that the newest entry of a key comes first.
    entries: BTreeMap<(u32, u64), HashedEntry>,
    arrived: u64,
    most: usize,
    /// Entries from this hash on are left for the next page.
    end: Option<u32>,
}

impl LowestEntries {
    /// Returns false if this hash and all higher ones are left for the next page.
    fn offer(&mut self, hash: u32, entry: impl FnOnce() -> HashedEntry) -> bool {
        if self.end.is_some_and(|end| hash >= end) {
            return false;
        }
        self.arrived += 1;
        self.entries.insert((hash, self.arrived), entry());
        if self.entries.len() > self.most
            && let Some((&(last, _), _)) = self.entries.last_key_value()
            && self.entries.first_key_value().is_some_and(|((first, _), _)| *first < last)
        {
            self.end_before(last);
        }
        true
    }

    fn end_before(&mut self, hash: u32) {
        self.end = Some(self.end.map_or(hash, |end| end.min(hash)));
        while let Some(entry) = self.entries.last_entry().filter(|entry| entry.key().0 >= hash) {
            entry.remove();
        }
    }
}

impl HashPageJob {
    pub(crate) fn new(
        id: JobId,
        slot: Slot,
        selection: HashSelection,
        limit: PageLimit,
        listing: Option<OpenListing>,
        cell: &Cell,
    ) -> HashPageJob {
        let frozen = cell.frozen.iter().filter(|frozen| !cell.hides(slot, frozen.memtable.last()));
        let tables = cell
            .tables
            .iter()
            .filter(|table| table.slots().contains(slot) && !cell.hides(slot, table.info().newest));
        let (frozen, tables) = (frozen.cloned().collect(), tables.cloned().collect());
        let mut lowest = LowestEntries { most: limit.records, ..LowestEntries::default() };
        let mut copies = Copies::default();
        for entry in cell.active.of_slot(slot) {
            if let Some(hash) = selection.hash_of(entry.key().key) {
                lowest.offer(hash, || HashedEntry::copy(&entry, &mut copies));
            }
        }
        HashPageJob { id, slot, selection, most_bytes: limit.bytes, lowest, listing, frozen, tables }
    }

    pub(super) fn run(mut self) -> Done {
        let (mut records, mut damaged) = (Vec::new(), Vec::new());
        let result = self.read(&mut records).map_err(|(at, error)| {
            damaged.extend((error == LoadError::Damaged).then(|| self.tables[at].owner()));
            error
        });
        let page = Page { job: self.id, slot: self.slot, records, result };
        match self.listing {
            Some(listing) => Done::Listed { page, damaged, listing: Box::new(listing) },
            None => Done::Scan { page, damaged },
        }
    }

    /// Offers the selected entries of the table with this index.
    fn offer_table(&mut self, at: usize, copies: &mut Copies) -> Result<(), LoadError> {
        let HashPageJob { slot, selection, lowest, listing, tables, .. } = self;
        if let Some((names, end)) = listing.as_ref().and_then(|it| it.names_of(&tables[at])) {
            if end < selection.spans[0].to {
                lowest.end_before(end);
            }
            names.within(selection.spans[0]).all(|(hash, key, record)| {
                lowest.offer(hash, || HashedEntry::Copied(copies.of(key), record.map(|it| copies.of(it))))
            });
            return Ok(());
        }
        let mut own_chunks = ChunkCache::default();
        let chunks = listing.as_mut().map_or(&mut own_chunks, |it| &mut it.chunks);
        let mut offer = |hash, position| lowest.offer(hash, || HashedEntry::InTable(at, position));
        tables[at].find_by_hash(*slot, selection, chunks, &mut offer)
    }

    /// An error comes with the index of its table.
    fn read(&mut self, records: &mut Vec<(Bytes, Bytes)>) -> Result<PageEnd, (usize, LoadError)> {
        let mut copies = Copies::default();
        for frozen in std::mem::take(&mut self.frozen) {
            frozen.by_hash.find(&frozen.memtable, self.slot, &self.selection, |hash, entry| {
                self.lowest.offer(hash, || HashedEntry::copy(entry, &mut copies))
            });
        }
        self.listing.iter_mut().for_each(|it| it.read_ahead(&self.tables, self.lowest.most));
        for at in 0..self.tables.len() {
            self.offer_table(at, &mut copies).map_err(|error| (at, error))?;
        }
        let (mut bytes, mut last_hash, mut seen) = (0, None, Vec::new());
        let mut ahead = self.lowest.entries.values();
        for (&(hash, _), entry) in &self.lowest.entries {
            for next in ahead.by_ref().take(if last_hash.is_none() { PREFETCHED.get() } else { 1 }) {
                if let HashedEntry::InTable(at, position) = *next {
                    self.tables[at].will_read_entry(position);
                }
            }
            if last_hash.replace(hash).is_some_and(|last| last != hash) {
                if bytes >= self.most_bytes {
                    return Ok(PageEnd::Before(hash));
                }
                seen.clear();
            }
            let (key, record) = match *entry {
                HashedEntry::Copied(ref key, ref record) => (key.clone(), record.clone()),
                HashedEntry::InTable(at, position) => {
                    self.tables[at].read_entry(position).map_err(|error| (at, error))?
                }
            };
            bytes += key.len() + record.as_ref().map_or(0, Bytes::len);
            if !seen.contains(&key) {
                seen.push(key.clone());
                records.extend(record.map(|record| (key, record)));
            }
        }
        Ok(self.lowest.end.map_or(PageEnd::Done, PageEnd::Before))
    }
}
