//! Lookups in the tables, when no memtable has the key. The search goes from the newest table to the oldest, and in
//! each table through key range, Bloom filter, cached record, index and cached block. The index of a large table is in
//! partitions, which are cached like blocks. At the first block or partition that is not cached, the rest of the lookup
//! becomes a job.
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
//! - The drop of a slot hides all older tables, and every newer table has a later stage than what was read before.
//! - A merge that may have left out dropped slots gives its stage to all tables. So a record that it left out is not
//!   returned any more, even after the drop has been forgotten.
//! - A merge of tables that the record has seen changes nothing. If a merge includes a table that the record has not
//!   seen, the next lookup reads from the disk.
//!
//! A job searches the tables that existed when it started. When it returns, everything that was written or flushed meanwhile is searched
//! first. So a lookup never returns a state that is older than its start, in whatever order jobs finish.

#[cfg(doc)]
use super::cell::Cell;
use super::{Engine, memtable};
use crate::{
    engine::job::{Job, ReadDone, ReadJob, Work},
    limits::READS_BEGUN,
    table::{self, Guess, KeyRef, Place, TableValue},
};
use bytes::Bytes;
use clockwise_core::{
    ids::Lsn,
    storage::{Found, JobId, LoadError, Loaded, LoadedRecord, Probe},
};

/// The result of a search in the tables, without the disk.
pub(super) enum Search {
    /// The record was cached by itself.
    Record(Bytes, Probe),
    Answer(Option<Bytes>, Probe),
    /// The search must continue on the disk.
    Disk(Unread, Probe),
}

/// Where a search must continue on the disk.
#[derive(Clone, Copy)]
pub(super) struct Unread {
    /// The first table that must still be searched.
    from: usize,
    /// The block of that table that could contain the key, if it is known.
    block: Option<Place>,
}

impl Engine {
    /// Looks up a key without the disk: the record, if there is one, with its position. The error says where the search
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
        match self.search(place, key) {
            Search::Record(record, probe) => {
                self.stats.record_hits += 1;
                Ok((Some(record), Lsn(0), probe))
            }
            Search::Answer(record, probe) => {
                let in_blocks = probe.tables_read > 0;
                *(if in_blocks { &mut self.stats.cache_hits } else { &mut self.stats.filtered }) += 1;
                Ok((record, Lsn(0), probe))
            }
            Search::Disk(unread, probe) => Err((unread, probe)),
        }
    }

    /// Searches the tables for a key that no memtable has.
    pub(super) fn search(&mut self, place: usize, key: KeyRef<'_>) -> Search {
        let mut probe = Probe::default();
        let cell = &self.cells[place];
        if cell.tables.is_empty() {
            return Search::Answer(None, probe);
        }
        let hash = table::hash(key);
        let record_hash = memtable::hash(self.settings.hash_seed, key);
        for (from, table) in cell.tables.iter().enumerate() {
            if cell.hides(key.slot, table.info().newest) {
                // The drop hides the older tables too.
                break;
            }
            let unread = |block| Unread { from, block };
            if table.excludes(key, hash) {
                probe.bloom_skips = probe.bloom_skips.saturating_add(1);
                self.stats.bloom_skips += 1;
                continue;
            }
            if let Some(record) = self.cache.record(record_hash, key, cell.stages[from], cell.stage) {
                return Search::Record(record, probe);
            }
            let block = match table.guess_place(key) {
                Guess::Absent | Guess::Broken => return Search::Disk(unread(None), probe),
                Guess::Block(block) => block,
                Guess::Partition(partition) => {
                    let raw = self.cache.block(table.owner(), partition.number);
                    // If the cached partition is malformed, the job finds that too, and reports it.
                    let Some(Ok(block)) = raw.map(|raw| table.locate(partition, raw, key)) else {
                        return Search::Disk(unread(None), probe);
                    };
                    block
                }
            };
            let Some(bytes) = self.cache.block(table.owner(), block.number) else {
                return Search::Disk(unread(Some(block)), probe);
            };
            probe.tables_read = probe.tables_read.saturating_add(1);
            let block_bytes = bytes.len();
            match table::find_in_block(bytes, key, hash) {
                Ok(Some(TableValue::Record(record))) => {
                    if self.cache.takes_record(key, &record, block_bytes) {
                        self.cache.insert_record(record_hash, key, &record, cell.stage);
                    }
                    return Search::Answer(Some(record), probe);
                }
                Ok(Some(TableValue::Forgotten)) => return Search::Answer(None, probe),
                Ok(None) => self.stats.bloom_false += 1,
                // The job finds the same damage and reports it.
                Err(_) => return Search::Disk(unread(Some(block)), probe),
            }
        }
        Search::Answer(None, probe)
    }

    /// Makes the rest of a lookup a job.
    pub(super) fn read_on_disk(
        &mut self,
        id: JobId,
        place: usize,
        key: KeyRef<'_>,
        unread: Unread,
        probe: Probe,
    ) {
        let cell = &self.cells[place];
        let shown =
            cell.tables[unread.from..].iter().filter(|table| !cell.hides(key.slot, table.info().newest));
        let mut job = ReadJob {
            id,
            slot: key.slot,
            key: Bytes::copy_from_slice(key.key),
            tables: shown.cloned().collect(),
            block: unread.block,
            stage: cell.stage,
            flushed: cell.flushed,
            drops_over: cell.drops_over,
            probe,
            begun: false,
        };
        if self.reads_begun < READS_BEGUN {
            self.reads_begun += 1;
            job.begun = true;
            job.prefetch();
        }
        self.reads.push(Job::of(self.shard, Work::Read(job)));
    }

    /// Takes the result of a lookup that needed the disk.
    pub(super) fn read_done(&mut self, done: ReadDone, loaded: &mut Vec<Loaded>) {
        let ReadDone { job, result, probe, blocks, false_blocks, damaged } = done;
        self.reads_begun -= usize::from(job.begun);
        let place = self.place(job.slot);
        self.stats.blocks_read += blocks.len() as u64;
        self.stats.bloom_skips += u64::from(probe.bloom_skips - job.probe.bloom_skips);
        self.stats.bloom_false += false_blocks;
        if let Some(owner) = damaged {
            self.note_damaged(place, owner, job.slot);
        }
        let key = KeyRef { slot: job.slot, key: &job.key };
        self.cache_read_result(place, key, job.stage, &result, blocks);
        let cell = &self.cells[place];
        let (result, lsn, probe) = if let Some(entry) = cell.in_memory(self.settings.hash_seed, key) {
            // Written since the lookup started, so it is newer than anything on disk.
            (Ok(entry.owned_record(&mut self.copies)), entry.lsn(), Probe { memtable: true, ..probe })
        } else if cell.hides(job.slot, job.flushed)
            || cell.drops_over > job.drops_over
            || cell.flushed > job.flushed && self.may_be_newer(place, key, job.flushed)
        {
            // The slot was dropped meanwhile, or a table that the job did not search may have the key.
            match self.search(place, key) {
                Search::Record(record, probe) => (Ok(Some(record)), Lsn(0), probe),
                Search::Answer(record, probe) => (Ok(record), Lsn(0), probe),
                Search::Disk(unread, probe) => return self.read_on_disk(job.id, place, key, unread, probe),
            }
        } else {
            (result, Lsn(0), probe)
        };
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
    ) {
        // Whether the record is too long to be cached apart from its block, which is the last one.
        let mut large = false;
        if let (Ok(Some(record)), Some((_, _, block))) = (result, blocks.last()) {
            large = !self.cache.takes_record(key, record, block.len());
            if !large {
                let hash = memtable::hash(self.settings.hash_seed, key);
                self.cache.insert_record(hash, key, record, stage);
            }
        }
        let last = blocks.len().saturating_sub(1);
        for (at, (owner, block, bytes)) in blocks.into_iter().enumerate() {
            let is_asked_for = block & Place::PARTITION != 0 || at == last && large;
            // Blocks of a table that a merge has replaced meanwhile are not needed.
            if (is_asked_for || self.cache.admits_block(owner, block))
                && self.cells[place].tables.iter().any(|table| table.owner() == owner)
            {
                self.cache.insert_block(owner, block, bytes);
            }
        }
    }

    /// Whether tables that were flushed after a position could have an entry for the key.
    fn may_be_newer(&self, place: usize, key: KeyRef<'_>, flushed: Lsn) -> bool {
        if self.cells[place].merged > flushed {
            // A newer table may have had a deletion marker for the key, and the merge may have removed that marker.
            return true;
        }
        let hash = table::hash(key);
        let newer = self.cells[place].tables.iter().filter(|table| table.info().newest > flushed);
        newer.into_iter().any(|table| table.guess(key, hash) != Guess::Absent)
    }
}
