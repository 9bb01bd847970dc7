//! Starts the jobs that read one page of a slot.

use super::{
    Engine,
    job::{ExpiryPageJob, HashPageJob, Job, ScanJob, Work},
    listings::OpenListing,
    scan::ScanRange,
};
use crate::table::ExpiringRecords;
use clockwise_core::{
    Knob, knob,
    records::slot::Slot,
    records::storage::{ExpiryCursor, HashSelection, JobId, PageKind, PageLimit},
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
        let (id, at) = (JobId(self.next_job), self.place(slot));
        self.next_job += 1;
        self.stats.scans += 1;
        self.freeze_if_slot_is_large(at, slot);
        let job = HashPageJob::new(id, slot, selection, limit, listing, &self.cells[at]);
        self.slices.push(Job::of(self.shard, Work::HashPage(Box::new(job))));
        id
    }

    /// See [`clockwise_core::records::storage::Storage::page_expiring`].
    pub(super) fn start_expiry_page(
        &mut self,
        slot: Slot,
        second: u64,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId {
        let (id, at) = (JobId(self.next_job), self.place(slot));
        self.next_job += 1;
        self.stats.scans += 1;
        if from.is_none() {
            self.freeze_if_slot_is_large(at, slot);
        }
        let page = ExpiringRecords::new(slot, second, self.settings.options.record_expiry, limit);
        let job = ExpiryPageJob::new(id, page, from, &self.cells[at]);
        self.slices.push(Job::of(self.shard, Work::ExpiryPage(Box::new(job))));
        id
    }

    /// Begins to read a page of one slot.
    pub(super) fn start_page(&mut self, range: ScanRange, kind: PageKind, limit: PageLimit) -> JobId {
        let (id, slot) = (JobId(self.next_job), range.first);
        self.next_job += 1;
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
                self.freeze(at);
            }
        }
        let scan = self.scan_for(range, kind, records);
        let job = ScanJob { id, slot, scan, limit, is_bulk: kind == PageKind::Bulk };
        self.slices.push(Job::of(self.shard, Work::Scan(Box::new(job))));
        id
    }
}
