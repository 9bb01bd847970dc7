//! Starts the jobs that read one page of a slot.

use super::{
    Engine,
    job::{HashPageJob, ScanJob, Work},
    listings::OpenListing,
    scan::ScanRange,
};
use clockwise_core::{
    Knob, knob,
    records::slot::Slot,
    records::storage::{HashSelection, JobId, PageKind, PageLimit},
};

/// A bulk page takes at most so many records from the active memtable. Most of them would belong to later pages of a large slot.
const BULK_COPIED_RECORDS: Knob = knob!(BULK_COPIED_RECORDS, 256, 1..=4);

impl Engine {
    /// See [`clockwise_core::records::storage::Storage::page_by_hash`].
    pub(super) fn start_hash_page(
        &mut self,
        slot: Slot,
        selection: HashSelection,
        limit: PageLimit,
        listing: Option<OpenListing>,
    ) -> JobId {
        let at = self.place(slot);
        self.stats.scans += 1;
        self.memtables.freeze_if_large(&mut self.cells[at], Some(slot));
        let job = |id| HashPageJob::new(id, slot, selection, limit, listing, &self.cells[at]);
        self.jobs.start(|id| Work::HashPage(Box::new(job(id))))
    }

    /// Begins to read a page of one slot.
    pub(super) fn start_page(&mut self, range: ScanRange, kind: PageKind, limit: PageLimit) -> JobId {
        let slot = range.first;
        let (at, mut records) = (self.place(slot), limit.records);
        if matches!(kind, PageKind::Newer(_) | PageKind::Bulk) {
            self.erasure.note_transfer();
        }
        if kind == PageKind::Bulk {
            records = records.min(BULK_COPIED_RECORDS.get());
            // Each page visits all entries of its slot in the active memtable, but only its own in a closed one.
            if range.after.is_some()
                && self.cells[at].active.count_of(slot) > 2 * BULK_COPIED_RECORDS.get()
                && !std::mem::replace(&mut self.has_frozen_for_bulk, true)
            {
                self.memtables.freeze(&mut self.cells[at]);
            }
        }
        let scan = self.scan_for(range, kind, records);
        let is_bulk = matches!(kind, PageKind::Bulk | PageKind::Shared);
        self.jobs.start(|id| Work::Scan(Box::new(ScanJob { id, slot, scan, limit, is_bulk })))
    }
}
