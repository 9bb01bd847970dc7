//! Shrinks a cell on request: flushes its memtables and merges all its tables, so that replaced records leave the disk at once.
//! Eviction needs that, because on a nearly full disk the rules of `compaction` would never merge the oldest table.

use super::{Engine, checkpoint::Making};
use crate::{engine::job::Job, table::Table};
use clockwise_core::{ids::Lsn, slot::Slot};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// What a cell takes on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CellSize {
    /// The number of the cell.
    pub cell: u16,
    /// Bytes of its tables.
    pub table_bytes: u64,
    /// Bytes of its oldest table, which is the result of its last full merge.
    pub oldest_bytes: u64,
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
}

/// A request to flush a cell, and perhaps to merge its tables afterwards.
#[derive(Clone, Copy)]
struct ShrinkRequest {
    /// The index of the cell.
    at: usize,
    /// The last position in the cell's memtables at the time of the request.
    until: Lsn,
    merges: bool,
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

    /// The engine's merge has ended, whatever its kind and its result.
    pub(super) fn end(&mut self) {
        self.runs_request = false;
        if std::mem::take(&mut self.holds_gate) {
            self.gate.is_taken.store(false, Relaxed);
        }
    }

    fn replace_request(&mut self, request: Option<ShrinkRequest>) {
        self.request = request;
        self.gate.is_wanted.store(request.is_some_and(|request| request.merges), Relaxed);
    }
}

impl Engine {
    /// The sizes of this shard's cells.
    pub fn cell_sizes(&self) -> impl Iterator<Item = CellSize> {
        let bytes = |table: &Arc<Table>| table.info().file_bytes;
        self.cells.iter().map(move |cell| CellSize {
            cell: cell.number,
            table_bytes: cell.tables.iter().map(bytes).sum(),
            oldest_bytes: cell.tables.last().map_or(0, bytes),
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

    /// Flushes the cell of a slot. With `merges`, all tables of the cell are then merged once, unless one is damaged. Replaces an
    /// earlier request.
    pub fn shrink(&mut self, of: Slot, merges: bool) {
        let at = self.place(of);
        self.freeze(at);
        let until = self.cells[at].frozen.front().map_or(Lsn(0), |frozen| frozen.memtable.last());
        self.full_merges.replace_request(Some(ShrinkRequest { at, until, merges }));
        self.work_due = true;
    }

    /// Whether the work of [`Engine::shrink`] is under way. Also makes a merge that waits for another shard try again.
    pub fn poll_shrink(&mut self) -> bool {
        self.work_due |= self.full_merges.request.is_some();
        self.full_merges.request.is_some_and(|request| request.merges || !self.is_flushed(request))
            || self.full_merges.runs_request
    }

    /// Whether tables that a merge has replaced are still on the disk.
    pub fn has_replaced_tables(&self) -> bool {
        !self.gone.is_empty() || self.removing > 0
    }

    fn is_flushed(&self, request: ShrinkRequest) -> bool {
        self.cells[request.at].frozen.back().is_none_or(|frozen| frozen.memtable.last() > request.until)
    }

    /// Starts the requested merge once its cell is flushed.
    pub(super) fn plan_shrink(&mut self, jobs: &mut Vec<Job>) {
        let Some(request) = self.full_merges.request.filter(|request| request.merges) else { return };
        if !self.is_flushed(request) {
            return;
        }
        let (at, cell) = (request.at, &self.cells[request.at]);
        let drops = cell.durable_drops(Making::drops_until(self.checkpoint.as_ref(), at, self.durable));
        let is_readable = cell.tables.iter().all(|table| self.damages.is_mergeable(table, &drops));
        if is_readable && !self.failed && !cell.tables.is_empty() {
            self.merge(at, 0..cell.tables.len(), false, drops, jobs);
            if self.compacting.is_none() {
                return;
            }
            self.full_merges.runs_request = true;
        }
        self.full_merges.replace_request(None);
    }
}
