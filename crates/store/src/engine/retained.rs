//! Memtables that stay in memory after their flush, for lookups.
//!
//! If the same keys are written again and again, the log grows and the memtables do not. They are then flushed only to shorten the log.
//! Every write looks up the old record first, so without retained memtables each key would be read from disk again.
//!
//! A cell retains only the memtable that it has flushed last, so no table is newer. The memtable goes when the next one is
//! flushed, when its memory is needed, when a slot of the cell is dropped, and when deleted data must leave the memory.

use super::{Engine, cell::Frozen};
use std::sync::Arc;

impl Engine {
    /// Retains or frees a memtable whose table has become visible.
    pub(super) fn retire(&mut self, at: usize, frozen: Arc<Frozen>) {
        self.free_retained(at);
        let cell = &mut self.cells[at];
        if cell.to_retain != Some(frozen.memtable.last()) {
            return self.dropped.push(frozen);
        }
        self.frozen_bytes -= frozen.memtable.bytes();
        self.retained_bytes += frozen.memtable.bytes();
        cell.retained = Some(frozen);
        self.fit_retained();
    }

    /// Frees retained memtables while active and frozen memtables need the memory.
    #[inline]
    pub(super) fn fit_retained(&mut self) {
        let mut cells = 0..self.cells.len();
        while self.retained_bytes > 0
            && self.is_short_of_memory()
            && let Some(at) = cells.next()
        {
            self.free_retained(at);
        }
    }

    fn is_short_of_memory(&self) -> bool {
        let kept = self.active_bytes + self.retained_bytes;
        // Frozen memtables go soon, unless flushes are behind.
        let most = self.settings.memtable_bytes + self.settings.excess_bytes() / 2;
        kept > self.settings.flush_bytes || kept + self.frozen_bytes > most
    }

    /// Frees the retained memtable of a cell, and keeps its frozen ones from being retained.
    pub(super) fn retain_nothing(&mut self, at: usize) {
        self.cells[at].to_retain = None;
        self.free_retained(at);
    }

    fn free_retained(&mut self, at: usize) {
        let Some(frozen) = self.cells[at].retained.take() else { return };
        self.retained_bytes -= frozen.memtable.bytes();
        self.frozen_bytes += frozen.memtable.bytes();
        self.dropped.push(frozen);
        self.work_due = true;
    }
}
