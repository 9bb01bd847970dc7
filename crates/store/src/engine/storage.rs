//! The engine as the [`Storage`] of a shard.

use super::{
    Engine, ScanRange, cell,
    job::{ExpiryPageJob, Work},
    memtable,
};
use crate::{
    limits::PENDING_LOG_BYTES,
    table::{ExpiringRecords, KeyRef},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    records::storage::{
        CompactionFilter, ExpiryCursor, Found, HashSelection, JobId, Lookup, Mutation, PageKind, PageLimit,
        Refusal, Similarity, SpaceUse, Storage,
    },
    records::tree::{RangeSums, Sum},
    records::{counts::HiddenCounts, slot::Slot},
    time::hlc::Hlc,
};
use std::borrow::Cow;

impl Storage for Engine {
    fn get(&mut self, slot: Slot, key: &[u8]) -> Lookup {
        let place = self.place(slot);
        let key = KeyRef { slot, key };
        match self.look(place, key) {
            Ok((Some(record), lsn, probe)) => Lookup::Hit(Found { record, lsn, probe }),
            Ok((None, _, probe)) => Lookup::Miss(probe),
            Err((unread, probe)) => {
                let id = self.jobs.next_id();
                self.stats.cold_reads += 1;
                self.jobs.push_read(self.read_job(id, place, key, unread, probe));
                Lookup::Job(id)
            }
        }
    }

    fn get_from_memory(&mut self, slot: Slot, key: &[u8]) -> Option<(Bytes, Lsn)> {
        let looked = self.look(self.place(slot), KeyRef { slot, key });
        looked.ok().map(|(record, lsn, _)| (record.unwrap_or_default(), lsn))
    }

    #[inline]
    fn came_from_file(&self, slot: Slot, key: &[u8], record: &[u8]) -> bool {
        self.searches.last.has_found(KeyRef { slot, key }, record)
    }

    fn position_of(&self, slot: Slot, key: &[u8]) -> Option<Lsn> {
        let entry = self.cells[self.place(slot)].in_memory(self.settings.hash_seed, KeyRef { slot, key });
        Some(entry.map_or(Lsn(0), |entry| entry.lsn()))
    }

    fn page_for(&mut self, kind: PageKind, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId {
        self.start_page(ScanRange { after, ..ScanRange::slot(slot) }, kind, limit)
    }

    fn recovered_time(&self, slot: Slot) -> Hlc {
        self.recovered_times.of(slot)
    }

    fn page_by_hash(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.start_hash_page(slot, selection, limit, None)
    }

    fn page_of_names(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        let listing = self.listings.take(slot, &selection);
        self.start_hash_page(slot, selection, limit, listing)
    }

    fn page_expiring(
        &mut self,
        slot: Slot,
        second: u64,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId {
        let at = self.place(slot);
        self.stats.scans += 1;
        if from.is_none() {
            self.memtables.freeze_if_large(&mut self.cells[at], Some(slot));
        }
        let page = ExpiringRecords::new(slot, second, self.settings.options.record_expiry, limit);
        self.jobs.start(|id| Work::ExpiryPage(Box::new(ExpiryPageJob::new(id, page, from, &self.cells[at]))))
    }

    fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.cells[self.place(slot)].range_sums(slot)
    }

    fn large_slots(&self, keys: u64) -> Vec<Slot> {
        self.cells.iter().flat_map(|cell| cell.large_slots(keys)).collect()
    }

    fn page_is_costly(&self, slot: Slot) -> bool {
        self.cells[self.place(slot)].has_many_active(slot)
    }

    fn apply(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        let place = self.place(slot);
        if mutations.iter().any(|mutation| matches!(mutation, Mutation::DropSlot)) {
            self.memtables.freeze_if_large(&mut self.cells[place], Some(slot));
            self.memtables.retain_nothing(&mut self.cells[place]);
        }
        self.searches.last.forget();
        let lsn = Lsn(self.next_lsn);
        self.next_lsn += self.settings.shards as u64;
        self.stats.applies += 1;
        if self.skips_log {
            // Bulk loading looks nothing up.
            self.prefetch_expected();
        }
        if self.cells[place].active.is_untouched() {
            self.cells[place].oldest_mark = self.replay_cost();
            self.cells[place].others_mark = self.log_growth.others();
        }
        let (cell, seed) = (&mut self.cells[place], self.settings.hash_seed);
        if self.skips_log {
            cell.unlogged = lsn;
            self.deltas.clear();
        } else if self.deltas.is_idle() {
            self.batch.push(lsn, slot, mutations, |_, _, _| false);
        } else {
            self.batch.push(lsn, slot, mutations, |at, record, pieces| {
                self.deltas.encode(at, record, |key| cell.delta_base(seed, key), pieces)
            });
            self.deltas.clear();
        }
        let before = cell.active.bytes();
        for mutation in mutations {
            cell.apply(self.settings.hash_seed, slot, mutation, lsn);
            if let Mutation::Forget { key, .. } | Mutation::Put { key, live: ..0, .. } = *mutation {
                let key = KeyRef { slot, key };
                self.cache.forget_record(memtable::hash(self.settings.hash_seed, key), key);
            }
            if matches!(mutation, Mutation::DropSlot) {
                self.fresh_drops = Some((self.fresh_drops.map_or(lsn, |(first, _)| first), lsn));
            }
        }
        // The log keeps a segment until a flush has covered each position in it, also one that has left no entry.
        cell.active.touch(lsn);
        self.memtables.changed(cell, before);
        self.memtables.fit(&mut self.cells);
        lsn
    }

    fn apply_decided(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        // A commit looks nothing up.
        self.prefetch_expected();
        let forgets = self.batch.forgets;
        let lsn = self.apply(slot, mutations);
        self.batch.forgets = forgets;
        lsn
    }

    fn note_similar(&mut self, similarity: Similarity) {
        self.deltas.note(similarity);
    }

    fn start_filter(&mut self, slot: Slot, filter: CompactionFilter) {
        let (at, begun) = (self.place(slot), self.apply(slot, &[]));
        // The log must drop the records too.
        self.batch.forgets = true;
        self.filters.start(slot, filter, begun, &mut self.cells[at]);
        self.memtables.freeze(&mut self.cells[at]);
    }

    fn erase_replaced(&mut self, slot: Slot) {
        self.erasure.note_gc_held();
        if !self.batch.forgets {
            // The log hears of it only from a batch with a change.
            self.apply(slot, &[]);
            self.batch.forgets = true;
        }
    }

    fn is_filtering(&self, slot: Slot) -> bool {
        self.filters.has(slot, &self.cells[self.place(slot)])
    }

    fn slot_meta(&self, slot: Slot) -> Option<Bytes> {
        self.cells[self.place(slot)].slot_meta(slot)
    }

    fn hidden(&self, slot: Slot) -> &HiddenCounts {
        self.cells[self.place(slot)].hidden(slot)
    }

    fn live(&self, slot: Slot) -> u64 {
        self.cells[self.place(slot)].live(slot)
    }

    fn sums(&self, slot: Slot) -> Option<Cow<'_, [Sum]>> {
        self.cells[self.place(slot)].trees.get(cell::place(slot))
    }

    fn leaves_total(&self, slot: Slot) -> Option<u128> {
        self.cells[self.place(slot)].trees.leaves_total(cell::place(slot))
    }

    fn next_special(&self, from: Slot) -> Option<Slot> {
        self.cells[self.place(from)].next_special(from)
    }

    fn next_summed(&self, from: Slot) -> Option<Slot> {
        self.cells[self.place(from)].next_summed(from)
    }

    fn next_kept(&self, from: Slot) -> Option<Slot> {
        self.cells[self.place(from)].next_kept(from)
    }

    fn tree_depth(&self, slot: Slot) -> Option<u8> {
        self.cells[self.place(slot)].trees.depth(cell::place(slot))
    }

    fn admits_for(&self, usage: SpaceUse) -> Result<(), Refusal> {
        let memory = self.memtables.needed_bytes();
        let refusal = if self.failed {
            Refusal::Failed
        } else if !self.space.admits(usage) {
            Refusal::DiskFull
        } else if memory
            > self.settings.memtable_bytes
                + self.settings.excess_bytes().max(self.settings.options.headroom_bytes)
            || self.batch.bytes() > PENDING_LOG_BYTES.get()
        {
            Refusal::Backlog
        } else {
            return Ok(());
        };
        self.refusals.set(self.refusals.get() + 1);
        self.backlog_refusals.set(self.backlog_refusals.get() + u64::from(refusal == Refusal::Backlog));
        Err(refusal)
    }

    fn durable(&self) -> Lsn {
        self.durable
    }
}
