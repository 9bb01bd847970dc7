//! Reads a range of a cell in the order (slot, key). A scan shows the instant at which it started: later changes,
//! flushes and merges do not affect it. The tables that it reads stay on disk until it is dropped.
//!
//! The engine creates the [`Scan`]. Its pages are read on another thread, because they wait for the disk. To continue after the last key of
//! a page, even after a restart, start another scan there.

use super::{
    Engine,
    cell::Frozen,
    memtable::{FEW_ENTRIES, KeyCursor, Memtable, MemtableEntry},
    times::TimeFilter,
};
use crate::{
    damage::SlotRange,
    drops::Drops,
    table::{Entries, KeyRef, KeyStream, Merge, MergeError, Stream, Table, TableValue},
};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::{copies::Copies, ids::Lsn},
    knob,
    records::slot::Slot,
    records::storage::{LoadError, PageKind, PageLimit, without_values},
};
use std::{sync::Arc, vec::IntoIter};

/// A page ends after it has passed so many records that are too old, so that no job takes long. Each KiB of a record counts once more.
const SKIPPED_RECORDS: Knob = knob!(SKIPPED_RECORDS, 16_384, 1..=16);
/// A shard searches at most so many entries of its memtable for newer records in one step.
const FILTERED_ENTRIES: Knob = knob!(FILTERED_ENTRIES, 32_768, 1..=64);

/// The range to read: slots of one cell, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanRange {
    /// The first slot.
    pub first: Slot,
    /// The last slot, of the same cell as the first.
    pub last: Slot,
    /// Only keys of the first slot that are greater than this one.
    pub after: Option<Bytes>,
}

/// One key with its record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scanned {
    /// The slot.
    pub slot: Slot,
    /// The key.
    pub key: Bytes,
    /// The encoded record.
    pub record: Bytes,
}

/// An entry of a memtable: stored key and value.
type Head = (Vec<u8>, TableValue);

/// Where entries come from.
enum ScanSource {
    /// Entries that were copied from the active memtable. The thread that runs the scan sorts them.
    Copied(Vec<Head>),
    /// A closed memtable. The thread that runs the scan sorts its entries, and copies those of several slots.
    Closed(Arc<Frozen>),
    /// One slot of a closed memtable.
    InPlace(Arc<Frozen>, KeyCursor),
    /// The sorted entries of a memtable that are still to come, and the value of the current one.
    Sorted(IntoIter<Head>, TableValue),
    Table(Box<Stream>),
    Keys(Box<KeyStream>),
}

/// The range of a scan, and the drops that it applies to all sources.
struct Bounds {
    range: ScanRange,
    drops: Drops,
    kind: PageKind,
}

/// A source, limited to the range and without dropped slots.
struct ScanInput {
    source: ScanSource,
    /// The position of the last change in the source. A slot that was dropped later is hidden.
    newest: Lsn,
    /// [`Table::owner`], if the source is a table.
    owner: Option<u64>,
    /// The tables that follow the source, one of each later key range. So a page reads only the ranges that it reaches.
    later: IntoIter<Arc<Table>>,
    bounds: Arc<Bounds>,
}

/// A scan. It shows the instant at which it started.
pub struct Scan {
    state: State,
    filter: Option<TimeFilter>,
    /// The stored key at which a page must end, because later records of the active memtable were not copied.
    last_copied: Option<Vec<u8>>,
}

enum State {
    /// The inputs, newest first.
    Waiting(Vec<ScanInput>),
    Going(Merge<ScanInput>),
    /// The error that stopped it.
    Stopped(MergeError),
}

impl Engine {
    /// Starts a scan of what is visible now. The slots must be of one cell of this shard, and the first must not be after the last.
    pub fn scan(&mut self, range: ScanRange) -> Scan {
        self.scan_for(range, PageKind::Plain, usize::MAX)
    }

    /// Like [`Engine::scan`], for one page with at most this many records of the active memtable.
    pub(super) fn scan_for(&mut self, range: ScanRange, kind: PageKind, records: usize) -> Scan {
        let record_time = self.settings.builder.record_time;
        let filter =
            if let PageKind::Newer(since) = kind { Some(TimeFilter { since, record_time }) } else { None };
        assert_eq!(range.first.cell(), range.last.cell(), "a scan stays in a cell");
        let at = self.place(range.first);
        // The scan copies its entries from the active memtable. If there are too many, the memtable is closed instead.
        let newer = filter.and_then(|filter| few_newer(&self.cells[at].active, &range, filter));
        if newer.is_none() {
            self.memtables.freeze_if_large(&mut self.cells[at], range.only_slot());
        }
        self.cells[at].active.expect_scans();
        let cell = &self.cells[at];
        let drops = cell.drops_between(range.first, range.last);
        let bounds = Arc::new(Bounds { range, drops, kind });
        let input = |source, newest| ScanInput {
            source,
            newest,
            owner: None,
            later: IntoIter::default(),
            bounds: Arc::clone(&bounds),
        };
        let mut inputs = Vec::with_capacity(1 + cell.frozen.len() + cell.tables.len());
        let mut last_copied = None;
        if cell.active.len() > 0 {
            let heads = newer.unwrap_or_else(|| copied(&cell.active, &bounds.range, filter, records, kind));
            let kept = || heads.iter().filter(|(_, value)| matches!(value, TableValue::Record(_)));
            if kept().count() == records {
                last_copied = kept().map(|(key, _)| key).max().cloned();
            }
            inputs.push(input(ScanSource::Copied(heads), cell.active.last()));
        }
        let closed =
            |frozen: &Arc<Frozen>| input(ScanSource::Closed(Arc::clone(frozen)), frozen.memtable.last());
        inputs.extend(cell.frozen.iter().map(closed));
        let mut layers: Vec<Vec<Arc<Table>>> = Vec::new();
        let is_needed = |table: &&Arc<Table>| filter.is_none_or(|it| it.meets(table)) && bounds.meets(table);
        for range in cell.ranges.iter() {
            for (layer, table) in cell.tables[range].iter().filter(is_needed).enumerate() {
                layers.resize_with(layers.len().max(layer + 1), Vec::new);
                layers[layer].push(Arc::clone(table));
            }
        }
        let empty = || input(ScanSource::Copied(Vec::new()), Lsn(0));
        inputs.extend(layers.into_iter().map(|tables| ScanInput { later: tables.into_iter(), ..empty() }));
        self.stats.scans += 1;
        Scan { state: State::Waiting(inputs), filter, last_copied }
    }
}

impl ScanRange {
    /// The range of all keys of a slot.
    pub fn slot(slot: Slot) -> ScanRange {
        ScanRange { first: slot, last: slot, after: None }
    }

    /// The slot, if there is only one.
    fn only_slot(&self) -> Option<Slot> {
        (self.first == self.last).then_some(self.first)
    }

    /// The lower bound of the range.
    fn from(&self) -> KeyRef<'_> {
        KeyRef { slot: self.first, key: self.after.as_deref().unwrap_or_default() }
    }

    fn holds_key(&self, key: KeyRef<'_>) -> bool {
        let after = || self.after.as_ref().is_none_or(|after| key.key > after.as_ref());
        key.slot <= self.last && (key.slot > self.first || key.slot == self.first && after())
    }
}

/// The entries of a memtable that are in the range, in no particular order. Records after the first so many may be left out.
fn copied(
    memtable: &Memtable,
    range: &ScanRange,
    filter: Option<TimeFilter>,
    records: usize,
    kind: PageKind,
) -> Vec<Head> {
    let in_range = |entry: &MemtableEntry<'_>| {
        range.holds_key(entry.key())
            && filter
                .zip(entry.record())
                .is_none_or(|(filter, record)| filter.accepts(entry.key().slot, record))
    };
    let (mut copies, mut shortened) = (Copies::default(), Vec::new());
    let head = |entry: MemtableEntry<'_>| {
        let key = entry.key();
        let record = match entry.record() {
            Some(record) if kind == PageKind::Keys && !key.slot.keeps_hints() => {
                shortened.clear();
                without_values(record, &mut shortened);
                Some(Bytes::copy_from_slice(&shortened))
            }
            _ => entry.owned_record(&mut copies),
        };
        (key.to_stored(), record.map_or(TableValue::Forgotten, TableValue::Record))
    };
    match range.only_slot() {
        Some(slot) => {
            let (mut kept, forgotten): (Vec<_>, Vec<_>) =
                memtable.of_slot(slot).filter(in_range).partition(|entry| entry.record().is_some());
            if kept.len() > records {
                kept.select_nth_unstable_by(records, |left, right| left.key().key.cmp(right.key().key));
                kept.truncate(records);
            }
            kept.into_iter().chain(forgotten).map(head).collect()
        }
        None => memtable.iter().filter(in_range).map(head).collect(),
    }
}

/// The selected records of a slot in a memtable, if they are few and quickly found. That saves a flush, and the merges that follow.
fn few_newer(memtable: &Memtable, range: &ScanRange, filter: TimeFilter) -> Option<Vec<Head>> {
    let slot = range.only_slot()?;
    if memtable.len() > FILTERED_ENTRIES.get() {
        return None;
    }
    let (mut heads, mut copies, mut bytes) = (Vec::new(), Copies::default(), 0);
    for entry in memtable.of_slot(slot).filter(|entry| range.holds_key(entry.key())) {
        let Some(record) = entry.record().filter(|record| filter.accepts(slot, record)) else { continue };
        bytes += record.len();
        if heads.len() >= FEW_ENTRIES.get() || bytes > crate::limits::STREAM_BYTES.get() {
            return None;
        }
        heads.push((entry.key().to_stored(), TableValue::Record(copies.of(record))));
    }
    Some(heads)
}

impl Bounds {
    /// Whether a table may hold keys of the range that were not dropped.
    fn meets(&self, table: &Table) -> bool {
        if self.range.from().cmp_stored(&table.info().last).is_gt() {
            return false;
        }
        let slots = table.slots();
        let both =
            SlotRange { first: slots.first.max(self.range.first), last: slots.last.min(self.range.last) };
        if both.first > both.last || self.drops.hide_all(both, table.info().newest) {
            return false;
        }
        // If a table has no keys of the slot, the search would end in a block of other slots, and fail if that is
        // damaged.
        self.range.only_slot().is_none_or(|slot| !table.lacks_slot(slot))
    }
}

impl ScanSource {
    /// Sorts the entries of a memtable, unless that is done.
    fn sort(&mut self, range: &ScanRange) {
        let mut heads = match self {
            ScanSource::Copied(heads) => std::mem::take(heads),
            ScanSource::Closed(frozen) if range.only_slot().is_some() => {
                let cursor = frozen.by_key.seek(&frozen.memtable, range.first, range.from().key);
                *self = ScanSource::InPlace(Arc::clone(frozen), cursor);
                return;
            }
            ScanSource::Closed(frozen) => copied(&frozen.memtable, range, None, usize::MAX, PageKind::Plain),
            ScanSource::Sorted(..) | ScanSource::InPlace(..) | ScanSource::Table(_) | ScanSource::Keys(_) => {
                return;
            }
        };
        heads.sort_unstable_by(|left, right| left.0.cmp(&right.0));
        *self = ScanSource::Sorted(heads.into_iter(), TableValue::Forgotten);
    }

    fn advance(&mut self, key: &mut Vec<u8>) -> Result<bool, LoadError> {
        match self {
            ScanSource::Copied(_) | ScanSource::Closed(_) => Ok(false),
            ScanSource::Table(stream) => stream.advance(key),
            ScanSource::Keys(stream) => stream.advance(key),
            ScanSource::InPlace(frozen, cursor) => {
                let Some(entry) = cursor.advance(&frozen.memtable) else { return Ok(false) };
                key.clear();
                entry.key().store(key);
                Ok(true)
            }
            ScanSource::Sorted(heads, current) => {
                let Some(next) = heads.next() else { return Ok(false) };
                (*key, *current) = next;
                Ok(true)
            }
        }
    }
}

impl Entries for ScanInput {
    fn advance(&mut self, stored: &mut Vec<u8>) -> Result<bool, LoadError> {
        let Bounds { range, drops, kind } = &*self.bounds;
        loop {
            while self.source.advance(stored)?
                && let Some(key) = KeyRef::parse(stored).filter(|key| key.slot <= range.last)
            {
                if range.holds_key(key) && !drops.hides(key.slot, self.newest) {
                    return Ok(true);
                }
            }
            let Some(table) = self.later.next() else { return Ok(false) };
            self.source = if *kind == PageKind::Keys && table.has_key_blocks() {
                ScanSource::Keys(Box::new(KeyStream::new(&table, range.from())))
            } else {
                let mut stream = Box::new(table.stream_past(drops, Some(range.from()), Some(range.last)));
                stream.reads_ahead = *kind == PageKind::Bulk;
                ScanSource::Table(stream)
            };
            (self.newest, self.owner) = (table.info().newest, Some(table.owner()));
        }
    }

    fn record(&self) -> Option<&[u8]> {
        match &self.source {
            ScanSource::Table(stream) => stream.record(),
            ScanSource::Keys(stream) => stream.record(),
            ScanSource::InPlace(frozen, cursor) => cursor.current(&frozen.memtable)?.record(),
            ScanSource::Sorted(_, TableValue::Record(record)) => Some(record),
            ScanSource::Sorted(..) | ScanSource::Copied(_) | ScanSource::Closed(_) => None,
        }
    }

    fn skip_damage(&mut self) -> Result<Vec<u8>, LoadError> {
        match &mut self.source {
            ScanSource::Table(stream) => stream.skip_damage(),
            ScanSource::Keys(stream) => stream.skip_damage(),
            // Memtables have no damaged blocks to skip.
            ScanSource::Copied(_)
            | ScanSource::Closed(_)
            | ScanSource::Sorted(..)
            | ScanSource::InPlace(..) => Err(LoadError::Damaged),
        }
    }
}

impl Scan {
    /// Whether it lists nothing but keys that were copied when it started.
    pub(super) fn lists_only_copies(&self) -> bool {
        let is_copy = |input: &ScanInput| {
            input.bounds.kind == PageKind::Keys
                && matches!(input.source, ScanSource::Copied(_))
                && input.later.len() == 0
        };
        matches!(&self.state, State::Waiting(inputs) if inputs.iter().all(is_copy))
    }

    /// Appends the next keys with their records, until the page has this many bytes or the range ends. False at the end of the
    /// range. Waits for the disk. After an error every call returns that error, because nothing that cannot be read is skipped.
    pub fn next_page(&mut self, bytes: usize, page: &mut Vec<Scanned>) -> Result<bool, LoadError> {
        let mut limit = PageLimit { records: usize::MAX, bytes };
        let mut copies = Copies::default();
        let mut push = |KeyRef { slot, key }: KeyRef<'_>, record: &[u8]| {
            page.push(Scanned { slot, key: Bytes::copy_from_slice(key), record: copies.of(record) });
        };
        self.go_on(&mut limit, &mut push).map_err(|stopped| {
            self.state = State::Stopped(stopped);
            stopped.error
        })
    }

    /// Like [`Scan::next_page`], but limits the number of records too, and continues after damage. Keys whose newest record may
    /// be in a damaged block are left out. `damaged` gets [`Table::owner`] of each table with such blocks.
    pub(crate) fn next_page_past_damage(
        &mut self,
        mut limit: PageLimit,
        push: &mut dyn FnMut(KeyRef<'_>, &[u8]),
        damaged: &mut Vec<u64>,
    ) -> Result<bool, LoadError> {
        loop {
            let stopped = match self.go_on(&mut limit, push) {
                Ok(more) => return Ok(more),
                Err(stopped) => stopped,
            };
            let State::Going(merge) = &mut self.state else { return Err(stopped.error) };
            if stopped.error != LoadError::Damaged {
                return Err(stopped.error);
            }
            damaged.extend(merge.input(stopped.input).owner);
            merge.skip_damage(stopped.input).map_err(|stopped| stopped.error)?;
        }
    }

    /// Reads until the limit is used up. False at the end of the range.
    fn go_on(
        &mut self,
        limit: &mut PageLimit,
        push: &mut dyn FnMut(KeyRef<'_>, &[u8]),
    ) -> Result<bool, MergeError> {
        let merge = match &mut self.state {
            State::Stopped(stopped) => return Err(*stopped),
            State::Going(merge) => merge,
            State::Waiting(inputs) => {
                let mut inputs = std::mem::take(inputs);
                inputs.iter_mut().for_each(|input| input.source.sort(&input.bounds.range));
                self.state = State::Going(Merge::new(inputs));
                return self.go_on(limit, push);
            }
        };
        let mut skipped = 0;
        while limit.bytes > 0 && limit.records > 0 {
            let Some(next) = merge.next_entry()? else { return Ok(false) };
            if let (Some(record), Some(key)) = (next.record, KeyRef::parse(next.key)) {
                if self.filter.is_some_and(|filter| !filter.accepts(key.slot, record)) {
                    skipped += 1 + record.len() / 1_024;
                    if skipped < SKIPPED_RECORDS.get() {
                        continue;
                    }
                    // The next page begins after this record.
                    limit.records = 1;
                }
                limit.bytes = limit.bytes.saturating_sub(next.key.len() + record.len());
                limit.records -= 1;
                push(key, record);
                if self.last_copied.as_deref() == Some(next.key) {
                    break;
                }
            }
        }
        Ok(true)
    }
}
