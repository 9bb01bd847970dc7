//! Shrinks a cell on request: flushes its memtables and merges each of its key ranges, so that replaced records leave the disk at once.
//! Eviction needs that, because on a nearly full disk the rules of `compaction` would never merge the oldest table.

use super::{
    Engine,
    cell::Cell,
    ranges::{file_bytes, runs},
};
use crate::{engine::job::Job, table::Table};
use clockwise_core::{base::ids::Lsn, limits::CELLS, records::slot::Slot};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

/// What a cell takes on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CellSize {
    /// The number of the cell.
    pub cell: u16,
    /// Bytes of its tables.
    pub table_bytes: u64,
    /// Bytes of the oldest runs of its key ranges, which are the results of their last full merges.
    pub oldest_bytes: u64,
    /// Bytes of its largest key range: the most free space that a merge needs.
    pub merge_bytes: u64,
}

/// The bytes of keys and records in the tables of a cell, before compression.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotBytes {
    /// By slot, replaced records included.
    pub kept: BTreeMap<Slot, u64>,
    /// Of slots that were dropped. A merge leaves them out.
    pub dropped: u64,
}

/// Shared by the engines of a server, for [`Options::serial_full_merges`](crate::Options::serial_full_merges).
#[derive(Default)]
pub(crate) struct MergeGate {
    is_taken: AtomicBool,
    /// A requested merge waits, and goes first.
    is_wanted: AtomicBool,
    /// The bytes of the tables of each shard.
    table_bytes: [AtomicU64; CELLS as usize],
}

/// A request to flush a cell, and perhaps to merge its tables afterwards.
#[derive(Clone, Copy)]
struct ShrinkRequest {
    /// The index of the cell.
    at: usize,
    /// The last position in the cell's memtables at the time of the request.
    until: Lsn,
    merges: bool,
    /// Tables from this number on were begun after the flush, once that is complete. A range that has no others is done.
    merged_from: Option<u64>,
}

impl ShrinkRequest {
    fn is_flushed(self, cells: &[Cell]) -> bool {
        cells[self.at].frozen.back().is_none_or(|frozen| frozen.memtable.last() > self.until)
    }
}

/// An engine's part in the merges that include the oldest table of a cell.
pub(super) struct FullMerges {
    gate: Arc<MergeGate>,
    is_serial: bool,
    holds_gate: bool,
    request: Option<ShrinkRequest>,
    /// The running merge is a requested one.
    runs_request: bool,
}

impl FullMerges {
    pub(super) fn new(gate: Arc<MergeGate>, is_serial: bool) -> FullMerges {
        FullMerges { gate, is_serial, holds_gate: false, request: None, runs_request: false }
    }

    pub(super) fn is_serial(&self) -> bool {
        self.is_serial
    }

    /// Notes the bytes of a shard's tables, and returns those of all shards.
    pub(super) fn total_bytes(&self, shard: usize, bytes: u64) -> u64 {
        self.gate.table_bytes[shard].store(bytes, Relaxed);
        self.gate.table_bytes.iter().map(|bytes| bytes.load(Relaxed)).sum()
    }

    pub(super) fn set_serial(&mut self, is_serial: bool) {
        self.is_serial = is_serial;
    }

    /// Whether a full merge that nobody has requested may be planned.
    pub(super) fn may_begin(&self) -> bool {
        !self.is_serial || !self.gate.is_taken.load(Relaxed) && !self.gate.is_wanted.load(Relaxed)
    }

    /// False if another shard runs a full merge, and this one must wait.
    pub(super) fn begin(&mut self) -> bool {
        self.holds_gate = self.is_serial && !self.gate.is_taken.swap(true, Relaxed);
        self.holds_gate || !self.is_serial
    }

    /// The merge that began first has ended, whatever its kind and its result.
    pub(super) fn end(&mut self) {
        self.runs_request = false;
        if std::mem::take(&mut self.holds_gate) {
            self.gate.is_taken.store(false, Relaxed);
        }
    }

    /// The merge that began first has failed. If it was a requested one, the request ends.
    pub(super) fn fail(&mut self) {
        if self.runs_request {
            self.replace_request(None);
        }
        self.end();
    }

    fn replace_request(&mut self, request: Option<ShrinkRequest>) {
        self.request = request;
        self.gate.is_wanted.store(request.is_some_and(|request| request.merges), Relaxed);
    }
}

impl Engine {
    /// The sizes of this shard's cells.
    pub fn cell_sizes(&self) -> impl Iterator<Item = CellSize> {
        self.cells.iter().map(|cell| {
            let ranges = || cell.ranges.iter().map(|range| &cell.tables[range]);
            CellSize {
                cell: cell.number,
                table_bytes: file_bytes(&cell.tables),
                oldest_bytes: ranges().filter_map(|range| runs(range).next_back()).map(file_bytes).sum(),
                merge_bytes: ranges().map(file_bytes).max().unwrap_or(0),
            }
        })
    }

    /// What the tables of a cell have of each slot. `of` is any slot of the cell.
    pub fn slot_bytes(&self, of: Slot) -> SlotBytes {
        let (cell, mut bytes) = (&self.cells[self.place(of)], SlotBytes::default());
        let drops = cell.durable_drops(self.durable);
        for table in &cell.tables {
            for count in table.properties().into_iter().flat_map(|properties| properties.slots()) {
                match drops.hides(count.slot, table.info().newest) {
                    true => bytes.dropped += count.raw_bytes,
                    false => *bytes.kept.entry(count.slot).or_default() += count.raw_bytes,
                }
            }
        }
        bytes
    }

    /// Flushes the cell of a slot. With `merges`, each key range is then merged once, unless it is damaged. Replaces an
    /// earlier request.
    pub fn shrink(&mut self, of: Slot, merges: bool) {
        let at = self.place(of);
        self.memtables.freeze(&mut self.cells[at]);
        let until = self.cells[at].frozen.front().map_or(Lsn(0), |frozen| frozen.memtable.last());
        self.full_merges.replace_request(Some(ShrinkRequest { at, until, merges, merged_from: None }));
        self.work_due = true;
    }

    /// Whether the work of [`Engine::shrink`] is under way. Also makes a merge that waits for another shard try again.
    pub fn poll_shrink(&mut self) -> bool {
        self.work_due |= self.full_merges.request.is_some();
        self.full_merges.request.is_some_and(|request| request.merges || !request.is_flushed(&self.cells))
            || self.full_merges.runs_request
    }

    /// Whether tables that a merge has replaced are still on the disk.
    pub fn has_replaced_tables(&self) -> bool {
        !self.replaced.is_empty()
    }

    /// Starts the next requested merge once its cell is flushed.
    pub(super) fn plan_shrink(&mut self, jobs: &mut Vec<Job>) {
        let Some(request) = self.full_merges.request.filter(|request| request.merges) else { return };
        if !request.is_flushed(&self.cells) {
            return;
        }
        let (at, cell) = (request.at, &self.cells[request.at]);
        let drops = self.drops_to_apply(at);
        let merged_from = request.merged_from.unwrap_or(cell.next_number);
        let is_due = |tables: &[Arc<Table>]| {
            let has_waste =
                |table: &Arc<Table>| table.info().forgotten > 0 || drops.can_hide(table.info().newest);
            tables.iter().any(|table| table.info().number < merged_from)
                && (runs(tables).count() > 1 || tables.iter().any(has_waste))
                && tables.iter().all(|table| self.damages.is_mergeable(table, &drops))
        };
        let next = cell.ranges.iter().find(|range| !self.failed && is_due(&cell.tables[range.clone()]));
        let Some(range) = next else { return self.full_merges.replace_request(None) };
        self.full_merges.replace_request(Some(ShrinkRequest { merged_from: Some(merged_from), ..request }));
        self.merge(at, range, false, jobs);
        self.full_merges.runs_request = !self.merges.is_empty();
    }
}
