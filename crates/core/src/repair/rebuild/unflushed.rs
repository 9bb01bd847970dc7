//! Fetched records have no log entries, so their slot becomes complete only after a flush (rule R109). One flush serves many slots.

use crate::{
    base::{ids::Lsn, small_map::SmallMap},
    local::replica::{Context, bulk},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// Fetched records wait this long at most for further ones of their cell.
const FLUSH_MS: u64 = 3_000;

/// What waits for a flush.
#[derive(Debug, Default)]
pub(super) struct Unflushed {
    /// By cell: one of its slots, and since when it has records whose flush has not begun, in monotonic milliseconds.
    cells: SmallMap<u16, (Slot, u64)>,
    /// The slots that lack nothing else, with the position of their last fetched record.
    slots: BTreeMap<Slot, Lsn>,
}

impl Unflushed {
    pub(super) fn note_records(&mut self, slot: Slot, now_ms: u64) {
        self.cells.entry(slot.cell()).or_insert((slot, now_ms));
    }

    pub(super) fn wait(&mut self, slot: Slot, lsn: Lsn) {
        self.slots.insert(slot, lsn);
    }

    /// Time passed: begins the flushes that are due, and returns the slots whose records have become durable.
    pub(super) fn tick(&mut self, expects_more: impl Fn(u16) -> bool, cx: &mut Context<'_>) -> Vec<Slot> {
        self.cells.retain(|&cell, &mut (slot, since_ms)| {
            let is_due = cx.now.mono_ms >= since_ms + FLUSH_MS
                || !expects_more(cell) && self.slots.keys().any(|slot| slot.cell() == cell);
            if is_due {
                bulk::flush(slot, cx);
            }
            !is_due
        });
        let flushed = self.slots.iter().filter(|(slot, lsn)| bulk::is_flushed(**slot, **lsn, cx));
        let flushed = Vec::from_iter(flushed.map(|(slot, _)| *slot));
        flushed.iter().for_each(|slot| _ = self.slots.remove(slot));
        flushed
    }
}
