//! Compaction filters: compactions drop the records of a slot that a function selects (rule R112).
//!
//! A dropped record becomes a deletion marker if an older table may have its key, so no older record returns. The slot's sums are not
//! corrected. Manifests store them as unknown from before the first compaction until they are counted again.

use super::{
    Engine,
    cell::{Cell, place},
    damage::Damages,
};
use crate::{drops::Drops, table::Table};
use clockwise_core::{
    base::ids::Lsn,
    records::slot::Slot,
    records::storage::{CompactionFilter, Storage},
};
use std::sync::Arc;

/// A table is rewritten for a filter if the slot has at least this part of its bytes.
const FILTERED_PART: u64 = 4;

/// The filter of one slot.
pub(crate) struct SlotFilter {
    slot: Slot,
    filter: CompactionFilter,
    /// Compactions apply the filter once the cell is flushed up to here.
    begun: Lsn,
    /// Set then. Tables with lower numbers are not filtered yet.
    filtered_from: Option<u64>,
}

impl SlotFilter {
    /// See [`Storage::start_filter`].
    pub(super) fn start(slot: Slot, filter: CompactionFilter, engine: &mut Engine) {
        let (at, begun) = (engine.place(slot), engine.apply(slot, &[]));
        // The log must drop the records too.
        engine.batch.forgets = true;
        let cell = &mut engine.cells[at];
        cell.trees.mark_stale(place(slot));
        cell.active.touch(begun);
        cell.work.filters.retain(|it| it.slot != slot);
        cell.work.filters.push(SlotFilter { slot, filter, begun, filtered_from: None });
        engine.freeze(at);
    }

    /// See [`Storage::is_filtering`].
    pub(super) fn is_running(slot: Slot, cell: &Cell) -> bool {
        cell.work.filters.iter().any(|it| it.slot == slot && it.is_valid(cell))
    }

    /// A drop of the slot ends its filter, because the sums are exact from then on.
    fn is_valid(&self, cell: &Cell) -> bool {
        cell.trees.is_stale(place(self.slot))
    }

    /// The filters that a compaction in this cell applies.
    pub(super) fn in_force(cell: &Cell) -> Vec<(Slot, CompactionFilter)> {
        let filters = cell.work.filters.iter().filter(|it| it.filtered_from.is_some() && it.is_valid(cell));
        filters.map(|it| (it.slot, Arc::clone(&it.filter))).collect()
    }

    /// No further table is rewritten for the filter.
    pub(super) fn give_up(&mut self) {
        self.filtered_from = self.filtered_from.and(Some(0));
    }

    /// Ends the filters of a cell that are done, and returns the next table to rewrite. No compaction may be running.
    pub(super) fn next_table(cell: &mut Cell, damages: &Damages, free_bytes: u64) -> Option<usize> {
        let (mut filters, mut next) = (std::mem::take(&mut cell.work.filters), None);
        filters.retain_mut(|it| {
            if !it.is_valid(cell) || cell.flushed < it.begun {
                return it.is_valid(cell);
            }
            let from = *it.filtered_from.get_or_insert(cell.next_number);
            // The oldest table comes first, so that newer ones need no markers.
            let due = cell.tables.iter().rposition(|table| {
                table.info().number < from
                    && it.is_worth_rewriting(table, free_bytes)
                    && damages.is_mergeable(table, &Drops::default())
            });
            next = next.or(due);
            due.is_some()
        });
        cell.work.filters = filters;
        next
    }

    fn is_worth_rewriting(&self, table: &Table, free_bytes: u64) -> bool {
        let (info, mut counts) = (table.info(), table.properties().into_iter().flat_map(|it| it.slots()));
        counts.find(|it| it.slot == self.slot).is_some_and(|own| {
            let others = u128::from(info.file_bytes) * u128::from(info.raw_bytes - own.raw_bytes)
                / u128::from(info.raw_bytes.max(1));
            own.raw_bytes >= info.raw_bytes / FILTERED_PART && others < u128::from(free_bytes)
        })
    }
}
