//! Selects records by their time, so that a resync reads only what was written during an absence.

use super::cell::Cell;
use crate::{
    log::batch::{Applied, Change},
    options::RecordTime,
    table::Table,
};
use clockwise_core::{limits::CELLS, records::slot::Slot, time::hlc::Hlc};

/// Selects the records with a time above `since`. A key's time never falls until its record is collected, so no entry that the filter
/// rejects hides one that it accepts.
#[derive(Clone, Copy)]
pub(super) struct TimeFilter {
    pub(super) since: Hlc,
    pub(super) record_time: RecordTime,
}

impl TimeFilter {
    pub(super) fn accepts(self, slot: Slot, record: &[u8]) -> bool {
        (self.record_time)(slot, record).is_none_or(|time| time > self.since.0)
    }

    /// Whether the table may have a selected record.
    pub(super) fn meets(self, table: &Table) -> bool {
        has_newer(table, self.since)
    }
}

/// Whether the table may have a record with a time above `since`.
pub(super) fn has_newer(table: &Table, since: Hlc) -> bool {
    latest_time(table).is_none_or(|latest| latest > since.0)
}

fn latest_time(table: &Table) -> Option<u64> {
    table.properties()?.times.map(|(_, latest)| latest)
}

/// For each cell, the latest time of the records that recovery has found.
pub(super) struct RecoveredTimes([u64; CELLS as usize]);

impl RecoveredTimes {
    pub(super) fn of_tables(cells: &[Cell]) -> RecoveredTimes {
        let mut times = [0; CELLS as usize];
        for cell in cells {
            let latest = cell.tables.iter().filter_map(|table| latest_time(table)).max();
            times[usize::from(cell.number)] = latest.unwrap_or(0);
        }
        RecoveredTimes(times)
    }

    /// Notes changes from the log.
    pub(super) fn note(&mut self, applied: &Applied, record_time: RecordTime) {
        let latest = &mut self.0[usize::from(applied.slot.cell())];
        for change in &applied.changes {
            if let Change::Put { record, is_in_pieces: false, .. } = change {
                *latest = record_time(applied.slot, record).unwrap_or(0).max(*latest);
            }
        }
    }

    pub(super) fn of(&self, slot: Slot) -> Hlc {
        Hlc(self.0[usize::from(slot.cell())])
    }
}
