//! The memory of a shard's memtables, from their first change until they are freed. Some stay after their flush, for lookups.
//!
//! If the same keys are written again and again, the log grows and the memtables do not. They are then flushed only to shorten the log.
//! Every write looks up the old record first, so without retained memtables each key would be read from disk again.
//!
//! A cell retains only the memtable that it has flushed last, so no table is newer. The memtable goes when the next one is
//! flushed, when its memory is needed, when a slot of the cell is dropped, and when deleted data must leave the memory.

use super::{
    cell::{Cell, Frozen},
    job::FreeJob,
    memtable::FEW_ENTRIES,
    settings::Settings,
};
use clockwise_core::records::slot::Slot;
use std::sync::Arc;

/// Closes, retains and frees the memtables of an engine's cells, and counts their bytes.
#[derive(Default)]
pub(super) struct MemtableMemory {
    active_bytes: usize,
    frozen_bytes: usize,
    retained_bytes: usize,
    /// See [`Settings::flush_bytes`].
    flush_bytes: usize,
    /// No memtable is retained while all together take more.
    most_bytes: usize,
    /// Memtables whose contents are in tables, but whose memory is not freed yet. It still counts towards the budget.
    dropped: Vec<Arc<Frozen>>,
    /// A job is freeing the memory of a memtable from `dropped`.
    freeing: bool,
    /// A memtable was closed or given up since the last planning.
    has_work: bool,
}

impl MemtableMemory {
    pub(super) fn new(settings: &Settings) -> MemtableMemory {
        // Frozen memtables go soon, unless flushes are behind.
        let most_bytes = settings.memtable_bytes + settings.excess_bytes() / 2;
        MemtableMemory { flush_bytes: settings.flush_bytes, most_bytes, ..MemtableMemory::default() }
    }

    /// The bytes of active, frozen and retained memtables.
    pub(super) fn bytes(&self) -> [u64; 3] {
        [self.active_bytes, self.frozen_bytes, self.retained_bytes].map(|bytes| bytes as u64)
    }

    /// The bytes of the memtables that cannot be given up at will.
    #[inline]
    pub(super) fn needed_bytes(&self) -> usize {
        self.active_bytes + self.frozen_bytes
    }

    pub(super) fn take_has_work(&mut self) -> bool {
        std::mem::take(&mut self.has_work)
    }

    /// Counts a change of a cell's active memtable.
    #[inline]
    pub(super) fn changed(&mut self, cell: &Cell, bytes_before: usize) {
        self.active_bytes = self.active_bytes + cell.active.bytes() - bytes_before;
    }

    /// Closes the largest memtable if the active ones take too much, and makes room for them.
    #[inline]
    pub(super) fn fit(&mut self, cells: &mut [Cell]) {
        if self.active_bytes >= self.flush_bytes
            && let Some(largest) = cells.iter_mut().max_by_key(|cell| cell.active.bytes())
        {
            self.freeze(largest);
        }
        self.fit_retained(cells);
    }

    pub(super) fn freeze(&mut self, cell: &mut Cell) {
        if !cell.active.is_untouched() {
            let bytes = cell.freeze();
            self.active_bytes -= bytes;
            self.frozen_bytes += bytes;
            self.has_work = true;
        }
    }

    /// Closes a cell's memtable if it has too many entries to visit in one step, or if very many drops of the same slots have
    /// piled up. With a slot, only the entries of that slot count.
    pub(super) fn freeze_if_large(&mut self, cell: &mut Cell, slot: Option<Slot>) {
        let is_large = slot.map_or(cell.active.len() > FEW_ENTRIES.get(), |slot| cell.has_many_active(slot));
        if is_large || cell.earlier_drops() > FEW_ENTRIES.get() {
            self.freeze(cell);
        }
    }

    /// Retains or frees a memtable whose table has become visible.
    pub(super) fn retire(&mut self, cells: &mut [Cell], at: usize, frozen: Arc<Frozen>) {
        let cell = &mut cells[at];
        self.free_retained(cell);
        if cell.to_retain != Some(frozen.memtable.last()) {
            return self.dropped.push(frozen);
        }
        self.frozen_bytes -= frozen.memtable.bytes();
        self.retained_bytes += frozen.memtable.bytes();
        cell.retained = Some(frozen);
        self.fit_retained(cells);
    }

    /// Frees retained memtables while active and frozen memtables need the memory.
    #[inline]
    fn fit_retained(&mut self, cells: &mut [Cell]) {
        let mut cells = cells.iter_mut();
        while self.retained_bytes > 0
            && let kept = self.active_bytes + self.retained_bytes
            && (kept > self.flush_bytes || kept + self.frozen_bytes > self.most_bytes)
            && let Some(cell) = cells.next()
        {
            self.free_retained(cell);
        }
    }

    /// Frees the retained memtable of a cell, and keeps its frozen ones from being retained.
    pub(super) fn retain_nothing(&mut self, cell: &mut Cell) {
        cell.to_retain = None;
        self.free_retained(cell);
    }

    fn free_retained(&mut self, cell: &mut Cell) {
        let Some(frozen) = cell.retained.take() else { return };
        self.retained_bytes -= frozen.memtable.bytes();
        self.frozen_bytes += frozen.memtable.bytes();
        self.dropped.push(frozen);
        self.has_work = true;
    }

    /// Memtables are freed one after the other, so that little memory is freed between two steps.
    pub(super) fn next_to_free(&mut self) -> Option<FreeJob> {
        let frozen = self.dropped.pop_if(|_| !self.freeing)?;
        self.freeing = true;
        Some(FreeJob::Whole(frozen))
    }

    /// A slice of the job from [`Self::next_to_free`] has ended.
    pub(super) fn freed(&mut self, bytes: usize, is_last: bool) {
        self.frozen_bytes -= bytes;
        self.freeing = !is_last;
    }
}

impl Cell {
    /// Whether the active memtable has too many entries of a slot to visit them in one step.
    pub(super) fn has_many_active(&self, slot: Slot) -> bool {
        // Counting visits some thousand entries.
        self.active.len() > FEW_ENTRIES.get() && self.active.count_of(slot) > FEW_ENTRIES.get()
    }
}
