//! Compaction filters: compactions drop the records of a slot that a function selects (rule R112).
//!
//! A dropped record becomes a deletion marker if an older table may have its key, so no older record returns. The slot's sums are not
//! corrected. Manifests store them as unknown from before the first compaction until they are counted again.

use super::{
    cell::{Cell, place},
    damage::Damages,
};
use crate::{drops::Drops, table::Table};
use clockwise_core::{
    Knob,
    base::ids::Lsn,
    knob,
    records::{slot::Slot, storage::CompactionFilter},
};
use std::sync::Arc;

/// A table is rewritten for a filter if the slot has at least this part of its bytes.
const FILTERED_PART: Knob<u64> = knob!(FILTERED_PART, 4, 1..=64);

/// The filters of an engine, at most one for each slot.
#[derive(Default)]
pub(super) struct CompactionFilters(Vec<SlotFilter>);

struct SlotFilter {
    slot: Slot,
    filter: CompactionFilter,
    /// Compactions apply the filter once the cell is flushed up to here.
    begun: Lsn,
    /// Set then. Tables with lower numbers are not filtered yet.
    filtered_from: Option<u64>,
}

impl CompactionFilters {
    /// `begun` must be the position of the cell's last change, and the caller must close its memtable.
    pub(super) fn start(&mut self, slot: Slot, filter: CompactionFilter, begun: Lsn, cell: &mut Cell) {
        cell.trees.mark_stale(place(slot));
        self.0.retain(|it| it.slot != slot);
        self.0.push(SlotFilter { slot, filter, begun, filtered_from: None });
    }

    pub(super) fn has(&self, slot: Slot, cell: &Cell) -> bool {
        self.0.iter().any(|it| it.slot == slot && it.is_valid_in(cell))
    }

    /// The filters that a compaction in this cell applies.
    pub(super) fn in_force(&self, cell: &Cell) -> Vec<(Slot, CompactionFilter)> {
        let filters = self.0.iter().filter(|it| it.filtered_from.is_some() && it.is_valid_in(cell));
        filters.map(|it| (it.slot, Arc::clone(&it.filter))).collect()
    }

    /// No further table of the cell is rewritten for the filters in force.
    pub(super) fn give_up(&mut self, cell: u16) {
        for it in self.0.iter_mut().filter(|it| it.slot.cell() == cell) {
            it.filtered_from = it.filtered_from.and(Some(0));
        }
    }

    /// Ends the filters that are done, and returns the indexes of the next cell and table to rewrite. No compaction may be running.
    pub(super) fn next_table(
        &mut self,
        cells: &[Cell],
        damages: &Damages,
        free_bytes: u64,
    ) -> Option<(usize, usize)> {
        let mut next = None;
        self.0.retain_mut(|it| {
            let Some((at, cell)) = cells.iter().enumerate().find(|(_, cell)| it.is_valid_in(cell)) else {
                return false;
            };
            if cell.flushed < it.begun {
                return true;
            }
            let from = *it.filtered_from.get_or_insert(cell.next_number);
            // The oldest table comes first, so that newer ones need no markers.
            let due = cell.tables.iter().rposition(|table| {
                table.info().number < from
                    && it.is_worth_rewriting(table, free_bytes)
                    && damages.is_mergeable(table, &Drops::default())
            });
            next = next.or(due.filter(|_| !cell.work.resting).map(|table| (at, table)));
            due.is_some()
        });
        next
    }
}

impl SlotFilter {
    /// A drop of the slot ends its filter, because the sums are exact from then on.
    fn is_valid_in(&self, cell: &Cell) -> bool {
        self.slot.cell() == cell.number && cell.trees.is_stale(place(self.slot))
    }

    fn is_worth_rewriting(&self, table: &Table, free_bytes: u64) -> bool {
        let (info, mut counts) = (table.info(), table.properties().into_iter().flat_map(|it| it.slots()));
        counts.find(|it| it.slot == self.slot).is_some_and(|own| {
            let others = u128::from(info.file_bytes) * u128::from(info.raw_bytes - own.raw_bytes)
                / u128::from(info.raw_bytes.max(1));
            own.raw_bytes >= info.raw_bytes / FILTERED_PART.get() && others < u128::from(free_bytes)
        })
    }
}
