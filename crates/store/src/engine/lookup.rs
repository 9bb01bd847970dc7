//! Lookups: in the memtables, then in the tables as far as [`super::search`] gets without waiting. The rest of a lookup becomes a
//! job.
//!
//! **When a cached record may be returned.** The list of tables of a cell changes in stages ([`Cell::show`]). The stage
//! of a table is the one at which its contents, or those of an older table, last changed: by a flush, or by a merge
//! that left out dropped slots. A merge that leaves out only outdated entries takes the newest stage of its inputs.
//!
//! A cached record says what the tables contained at a stage `seen`, the one at which its lookup started. The search
//! returns it at the first table that could contain the key, if the stage of that table is not above `seen`. The newer
//! tables do not contain the key, so the record is then valid at the present stage too. This is safe in all cases:
//! - A newer write, or a deletion marker, is found first. At first it is in a memtable, then in a table with a later stage, and merges keep
//!   that stage.
//! - A merge may leave out a marker while older tables stay. So a key that is forgotten leaves the cache, and a job caches nothing for a key
//!   that was changed meanwhile.
//! - The drop of a slot hides all older tables, and every newer table has a later stage than what was read before.
//! - A merge that may have left out dropped slots gives its stage to all tables. So a record that it left out is not
//!   returned any more, even after the drop has been forgotten.
//! - A merge of tables that the record has seen changes nothing. If a merge includes a table that the record has not
//!   seen, the next lookup reads from the disk.
//!
//! A job searches the tables that existed when it started. When it returns, everything that was written or flushed meanwhile is searched
//! first. So a lookup never returns a state that is older than its start, in whatever order jobs finish.

use super::{
    Engine,
    cell::Cell,
    memtable,
    search::{Search, Searcher, Unread},
};
use crate::{
    engine::job::{ReadDone, ReadJob, Reading},
    table::{self, Guess, KeyRef, Place},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    records::slot::Slot,
    records::storage::{Found, JobId, LoadError, Loaded, LoadedRecord, Probe},
};

impl Engine {
    /// Queues a prefetch for a key of this shard that will be looked up soon. `changes`: its record will be replaced too.
    #[inline]
    pub fn expect(&mut self, slot: Slot, key: &[u8], changes: bool) {
        if self.expected.is_full() {
            self.prefetch_expected();
        }
        let (place, hash) = (self.place(slot), memtable::hash(self.settings.hash_seed, KeyRef { slot, key }));
        self.expected.push(place, hash, changes.then_some(slot));
        if self.searches.cold_keys.is_active() {
            self.searches.cold_keys.push(place, KeyRef { slot, key }, hash);
        }
    }

    /// Prefetches what is needed to store or drop a proposal in a slot of this shard.
    #[inline]
    pub fn expect_proposal(&self, slot: Slot) {
        self.cells[self.place(slot)].prefetch_live(slot.hints());
    }

    #[inline]
    pub(super) fn prefetch_expected(&mut self) {
        self.expected.prefetch(&self.cells, &mut self.searches.cold_keys, &self.cache);
    }

    /// Looks up a key without waiting for the disk: the record, if there is one, with its position. The error says where the search
    /// must continue on the disk.
    #[inline]
    pub(super) fn look(
        &mut self,
        place: usize,
        key: KeyRef<'_>,
    ) -> Result<(Option<Bytes>, Lsn, Probe), (Unread, Probe)> {
        self.prefetch_expected();
        if let Some(entry) = self.cells[place].in_memory(self.settings.hash_seed, key) {
            self.stats.memtable_hits += 1;
            return Ok((
                entry.owned_record(&mut self.copies),
                entry.lsn(),
                Probe { memtable: true, ..Probe::default() },
            ));
        }
        let (record, probe) = self.look_in_tables(place, key)?;
        Ok((record, Lsn(0), probe))
    }

    /// Looks up a key that no memtable has, and counts what has answered.
    fn look_in_tables(
        &mut self,
        place: usize,
        key: KeyRef<'_>,
    ) -> Result<(Option<Bytes>, Probe), (Unread, Probe)> {
        if self.cells[place].tables.is_empty() {
            self.stats.filtered += 1;
            return Ok((None, Probe::default()));
        }
        let stage = self.cells[place].stage;
        let (search, has_read) = match self.searches.last.of(key, stage) {
            Some(search) => (search, false),
            None => {
                let search = self.search(place, key);
                let (Search::Record(_, probe) | Search::Answer(_, probe) | Search::Disk(_, probe)) = search;
                if probe.disk_reads > 0 || matches!(search, Search::Disk(..)) {
                    self.searches.last.keep(key, stage, search.clone());
                }
                (search, probe.disk_reads > 0)
            }
        };
        let stats = &mut self.stats;
        let (record, probe, hits) = match search {
            Search::Record(record, probe) => (Some(record), probe, &mut stats.record_hits),
            Search::Answer(record, probe) if probe.tables_read > 0 => (record, probe, &mut stats.cache_hits),
            Search::Answer(record, probe) => (record, probe, &mut stats.filtered),
            Search::Disk(unread, probe) => return Err((unread, probe)),
        };
        if has_read {
            stats.cold_reads += 1;
            stats.page_cache_reads += 1;
        } else {
            *hits += 1;
        }
        Ok((record, probe))
    }

    /// Searches the tables for a key that no memtable has.
    fn search(&mut self, place: usize, key: KeyRef<'_>) -> Search {
        self.searches.reader.is_disk_busy = self.jobs.is_disk_busy();
        self.searches.cold_keys.note_search();
        let searcher = Searcher {
            cell: &self.cells[place],
            cache: &mut self.cache,
            reader: &mut self.searches.reader,
            copies: &mut self.copies,
            stats: &mut self.stats,
            key,
            record_hash: memtable::hash(self.settings.hash_seed, key),
            probe: Probe::default(),
        };
        searcher.run()
    }

    /// Ends a step of the shard: renews the budget for reads from the page cache. [`Engine::take_jobs`] does so too.
    #[inline]
    pub fn end_step(&mut self) {
        self.searches.reader.end_step();
        self.searches.last.forget();
    }

    /// Makes the rest of a lookup a job.
    pub(super) fn read_job(
        &self,
        id: JobId,
        place: usize,
        key: KeyRef<'_>,
        unread: Unread,
        probe: Probe,
    ) -> ReadJob {
        let cell = &self.cells[place];
        let shown = cell.tables[unread.from..cell.ranges.of_key(key).end]
            .iter()
            .filter(|table| !cell.hides(key.slot, table.info().newest));
        ReadJob {
            id,
            slot: key.slot,
            key: Bytes::copy_from_slice(key.key),
            tables: shown.cloned().collect(),
            block: unread.block,
            stage: cell.stage,
            flushed: cell.flushed,
            drops_over: cell.drops_over,
            probe,
            alone_bytes: self.cache.alone_bytes(),
        }
    }

    /// Looks up a key, and reads the disk on this thread.
    pub fn read_blocking(&mut self, slot: Slot, key: &[u8]) -> Option<LoadedRecord> {
        let (job, place, key) = (JobId(0), self.place(slot), KeyRef { slot, key });
        match self.look(place, key) {
            Ok((record, lsn, probe)) => Some(LoadedRecord {
                job,
                result: Ok(record.map(|record| Found { record, lsn, probe })),
                probe,
            }),
            Err((unread, probe)) => {
                self.stats.cold_reads += 1;
                let (done, mut loaded) = (self.read_job(job, place, key, unread, probe).run(), Vec::new());
                self.read_done(done, &mut loaded);
                loaded.pop()?.into_record()
            }
        }
    }

    /// Takes the result of a lookup that needed the disk.
    pub(super) fn read_done(&mut self, done: ReadDone, loaded: &mut Vec<Loaded>) {
        let ReadDone { job, result, reading, damaged } = done;
        let Reading { probe, blocks, is_alone, false_blocks, .. } = reading;
        let place = self.place(job.slot);
        self.stats.blocks_read += blocks.len() as u64 + u64::from(is_alone);
        self.stats.bloom_skips += u64::from(probe.bloom_skips - job.probe.bloom_skips);
        self.stats.bloom_false += false_blocks;
        if let Some(owner) = damaged {
            self.damages.note(&self.cells[place], owner, job.slot);
        }
        let key = KeyRef { slot: job.slot, key: &job.key };
        let cell = &self.cells[place];
        let is_outdated = cell.flushed > job.flushed && cell.may_be_newer(key, job.flushed);
        let is_current = !is_outdated && cell.in_memory(self.settings.hash_seed, key).is_none();
        let found = if is_current { &result } else { &Ok(None) };
        self.cache_read_result(place, key, job.stage, found, blocks, is_alone);
        let cell = &self.cells[place];
        let (result, lsn, probe) = if let Some(entry) = cell.in_memory(self.settings.hash_seed, key) {
            // Written since the lookup started, so it is newer than anything on disk.
            (Ok(entry.owned_record(&mut self.copies)), entry.lsn(), Probe { memtable: true, ..probe })
        } else if cell.hides(job.slot, job.flushed) || cell.drops_over > job.drops_over || is_outdated {
            // The slot was dropped meanwhile, or a table that the job did not search may have the key.
            match self.search(place, key) {
                Search::Record(record, probe) => (Ok(Some(record)), Lsn(0), probe),
                Search::Answer(record, probe) => (Ok(record), Lsn(0), probe),
                Search::Disk(unread, probe) => {
                    return self.jobs.push_read(self.read_job(job.id, place, key, unread, probe));
                }
            }
        } else {
            (result, Lsn(0), probe)
        };
        if let (Ok(record), false) = (&result, probe.memtable) {
            // The caller looks the key up again, and must not start another job.
            let probe = Probe { disk_reads: 0, ..probe };
            let search =
                record.clone().map_or(Search::Answer(None, probe), |record| Search::Record(record, probe));
            self.searches.last.keep(key, self.cells[place].stage, search);
        }
        let result = result.map(|record| record.map(|record| Found { record, lsn, probe }));
        match result {
            Err(LoadError::Damaged) => self.stats.damaged_reads += 1,
            Err(LoadError::Io) => self.stats.failed_reads += 1,
            Ok(_) => {}
        }
        loaded.push(Loaded::Record(LoadedRecord { job: job.id, result, probe }));
    }

    /// Caches what a lookup found, as of the stage at which it started: the record, partitions of indexes, and blocks
    /// that are likely to be read again.
    fn cache_read_result(
        &mut self,
        place: usize,
        key: KeyRef<'_>,
        stage: u64,
        result: &Result<Option<Bytes>, LoadError>,
        blocks: Vec<(u64, u32, Bytes)>,
        is_alone: bool,
    ) {
        // Whether the record is too long to be cached apart from its block, which is the last one.
        let mut needs_block = false;
        if let Ok(Some(record)) = result {
            let block_bytes = match blocks.last() {
                Some((_, _, block)) if !is_alone => block.len(),
                _ => usize::MAX,
            };
            let is_taken = self.cache.takes_record(key, record, block_bytes);
            needs_block = !is_taken && !is_alone;
            if is_taken {
                let hash = memtable::hash(self.settings.hash_seed, key);
                self.cache.insert_record(hash, key, record, stage);
            }
        }
        let last = blocks.len().saturating_sub(1);
        for (at, (owner, block, bytes)) in blocks.into_iter().enumerate() {
            let is_asked_for = block & Place::PARTITION != 0 || at == last && needs_block;
            // Blocks of a table that a merge has replaced meanwhile are not needed.
            if (is_asked_for || self.cache.admits_block(owner, block))
                && self.cells[place].tables.iter().any(|table| table.owner() == owner)
            {
                self.cache.insert_block(owner, block, bytes);
            }
        }
    }
}

impl Cell {
    /// Whether tables that were flushed after a position could have an entry for the key.
    fn may_be_newer(&self, key: KeyRef<'_>, flushed: Lsn) -> bool {
        if self.merged > flushed {
            // A newer table may have had a deletion marker for the key, and the merge may have removed that marker.
            return true;
        }
        let hash = table::hash(key);
        let mut newer = self.tables.iter().filter(|table| table.info().newest > flushed);
        newer.any(|table| table.guess(key, hash) != Guess::Absent)
    }
}
