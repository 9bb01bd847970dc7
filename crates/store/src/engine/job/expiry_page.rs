//! Reads a page of a slot's records with one expiry: first from the memtables, then from the tables in the order of their numbers.
//! A flush or merge moves records to a higher number, so the later pages find them.

use super::Done;
use crate::{
    engine::{
        cell::{Cell, Frozen},
        memtable::Memtable,
    },
    table::{ExpiringRecords, Table},
};
use clockwise_core::records::storage::{ExpiryCursor, JobId, LoadError, Page, PageEnd};
use std::sync::Arc;

pub(crate) struct ExpiryPageJob {
    id: JobId,
    page: ExpiringRecords,
    from: ExpiryCursor,
    frozen: Vec<Arc<Frozen>>,
    tables: Vec<Arc<Table>>,
}

impl ExpiryPageJob {
    pub(crate) fn new(
        id: JobId,
        page: ExpiringRecords,
        from: Option<ExpiryCursor>,
        cell: &Cell,
    ) -> ExpiryPageJob {
        let (slot, is_first, from) = (page.slot, from.is_none(), from.unwrap_or_default());
        let frozen =
            cell.frozen.iter().filter(|frozen| is_first && !cell.hides(slot, frozen.memtable.last()));
        let tables = cell.tables.iter().filter(|table| {
            let has_slot = table.slots().contains(slot) && !table.lacks_slot(slot);
            table.info().number >= from.table && has_slot && !cell.hides(slot, table.info().newest)
        });
        let mut job = ExpiryPageJob {
            id,
            page,
            from,
            frozen: frozen.cloned().collect(),
            tables: tables.cloned().collect(),
        };
        if is_first {
            job.read_memtable(&cell.active);
        }
        job
    }

    fn read_memtable(&mut self, memtable: &Memtable) {
        for entry in memtable.of_slot(self.page.slot) {
            match entry.record() {
                _ if self.page.is_full() => break,
                Some(record) => self.page.offer_from_memory(entry.key().key, record),
                None => {}
            }
        }
    }

    pub(super) fn run(mut self) -> Done {
        for frozen in std::mem::take(&mut self.frozen) {
            self.read_memtable(&frozen.memtable);
        }
        self.tables.sort_unstable_by_key(|table| table.info().number);
        let (mut result, mut damaged) = (Ok(PageEnd::Done), Vec::new());
        for table in &self.tables {
            let number = table.info().number;
            let block = if number == self.from.table { self.from.block } else { 0 };
            result = match self.page.read_table(table, block) {
                Ok(None) => continue,
                Ok(Some(block)) => Ok(PageEnd::Resume(ExpiryCursor { table: number, block })),
                Err(error) => Err(error),
            };
            damaged.extend((result == Err(LoadError::Damaged)).then(|| table.owner()));
            break;
        }
        Done::Scan {
            page: Page { job: self.id, slot: self.page.slot, records: self.page.records, result },
            damaged,
        }
    }
}
