//! Bulk loading: changes that reach the tables without passing through the log (rule R109).
//!
//! They have positions like all changes, but are durable only once their cell is flushed. After a crash, later changes are replayed
//! without them. So the caller must drop the slot then, unless it has seen the flush.

use super::{Engine, cell::Cell, job::FlushJob, memtable};
use crate::{limits::LARGE_PART_BYTES, table::KeyRef};
use clockwise_core::{base::ids::Lsn, records::slot::Slot};

/// A memtable with such changes is closed at this part of the budget, so that the next one fills during its flush.
const MEMTABLE_PART: usize = 3;

/// See [`Storage::skip_log`](clockwise_core::records::storage::Storage::skip_log).
pub fn skip_log(slot: Slot, skips: bool, engine: &mut Engine) -> bool {
    let at = engine.place(slot);
    if engine.skips_log && engine.cells[at].active.bytes() >= engine.settings.memtable_bytes / MEMTABLE_PART {
        engine.memtables.freeze(&mut engine.cells[at]);
        engine.space.due = true;
    }
    engine.erasure.note_transfer();
    // The free space does not show what memtables hold, and their flush frees no log. That must not use up the reserve.
    let needed_bytes = engine.space.reserve_bytes + 3 * engine.settings.options.memtable_bytes as u64;
    engine.skips_log = skips && engine.space.last.available_bytes > needed_bytes;
    engine.skips_log
}

/// See [`Storage::flush_unlogged`](clockwise_core::records::storage::Storage::flush_unlogged).
pub fn flush_unlogged(slot: Slot, engine: &mut Engine) {
    let at = engine.place(slot);
    let cell = &engine.cells[at];
    if cell.unlogged > cell.frozen.front().map_or(cell.flushed, |frozen| frozen.memtable.last()) {
        engine.memtables.freeze(&mut engine.cells[at]);
        engine.space.due = true;
    }
}

/// See [`Storage::flushed`](clockwise_core::records::storage::Storage::flushed).
pub fn flushed(slot: Slot, engine: &Engine) -> Lsn {
    engine.cells[engine.place(slot)].flushed
}

/// Takes the pauses out of a flush of such changes. They would cap a transfer, whose scheduler already yields to clients.
pub(super) fn hasten(mut job: FlushJob, engine: &Engine) -> FlushJob {
    if engine.cells.iter().any(|cell| cell.work.flushing && cell.unlogged > cell.flushed) {
        job.urgent = true;
        job.builder.sync_part = |file| file.sync();
        job.builder.part_bytes = job.builder.part_bytes.max(LARGE_PART_BYTES);
    }
    job
}

impl Cell {
    /// The record of a key, if recovery will have it, so that a delta in the log may refer to it.
    pub(super) fn delta_base(&self, seed: u64, key: KeyRef<'_>) -> Option<&[u8]> {
        self.active.get(memtable::hash(seed, key), key).filter(|entry| entry.lsn() > self.unlogged)?.record()
    }
}
