//! Divides the memory that an engine uses for its tables. Indexes and filters stay in memory as long as their table
//! exists. The cache gets the rest of the budget.
//!
//! Indexes and filters may take three quarters of the budget. [`filter_budget`] plans what each table gets. Whatever the plan says, a
//! new table takes only a part of the free memory, so there is always space for the next one. When memory runs short, filters get fewer
//! bits for each key, down to none, and indexes are split into partitions, which are read through the cache. Some KiB of each table and a
//! ten-thousandth of its size always stay in memory and are never refused. Which blocks and records stay is up to the cache.

use super::{
    Engine,
    cell::Cell,
    filter_budget::{self, DataSize},
};
use crate::{
    cache::Cache,
    table::{BuilderOptions, Table},
};
use clockwise_core::{Knob, base::small_sort::SmallSort, knob};
use std::{cmp::Reverse, sync::Arc};

/// Indexes and filters are planned to take this many percent of their share. The rest is for tables that are being built.
const PLANNED_PERCENT: usize = 85;
/// The largest index that stays in memory as a whole if not all indexes can, in bytes.
const SMALL_INDEX_BYTES: Knob = knob!(SMALL_INDEX_BYTES, 128 * 1024, 1..=256);

/// The kinds of jobs that build tables.
#[derive(Clone, Copy)]
pub(super) enum Builds {
    Flush,
    Merge,
}

/// The memory of indexes and filters.
pub(super) struct TableMemory {
    /// For indexes, filters and the cache together.
    budget_bytes: usize,
    /// Memory of all tables that exist: those in use, those that no manifest lists yet, and replaced ones that are not
    /// freed yet.
    held_bytes: usize,
    /// Memory that is reserved for filters that are being built: by the one flush, and by all merges.
    flush_bytes: usize,
    merge_bytes: usize,
}

impl TableMemory {
    pub(super) fn new(budget_bytes: usize) -> TableMemory {
        TableMemory { budget_bytes, held_bytes: 0, flush_bytes: 0, merge_bytes: 0 }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    fn all_bytes(&self) -> usize {
        self.held_bytes + self.flush_bytes + self.merge_bytes
    }

    /// Counts the tables of a flush, in place of the memory that was reserved for them.
    pub(super) fn flushed<'a>(&mut self, tables: impl Iterator<Item = &'a Arc<Table>>, cache: &mut Cache) {
        self.flush_bytes = 0;
        self.held_bytes += tables.map(|table| table.memory_bytes()).sum::<usize>();
        self.fit_cache(cache);
    }

    /// The same for a merge, for which [`Engine::promise`] has reserved so many bytes.
    pub(super) fn merged<'a>(
        &mut self,
        promised_bytes: usize,
        tables: impl Iterator<Item = &'a Arc<Table>>,
        cache: &mut Cache,
    ) {
        self.merge_bytes -= promised_bytes;
        self.held_bytes += tables.map(|table| table.memory_bytes()).sum::<usize>();
        self.fit_cache(cache);
    }

    pub(super) fn freed(&mut self, bytes: usize, cache: &mut Cache) {
        self.held_bytes -= bytes;
        self.fit_cache(cache);
    }

    /// Gives the cache what indexes and filters leave of the budget.
    fn fit_cache(&self, cache: &mut Cache) {
        cache.set_budget(self.budget_bytes.saturating_sub(self.all_bytes()));
    }

    /// The most memory that indexes and filters may take, in bytes.
    fn limit_bytes(&self) -> usize {
        self.budget_bytes / 4 * 3
    }

    fn planned_bytes(&self) -> usize {
        self.limit_bytes() * PLANNED_PERCENT / 100
    }

    /// Whether indexes and filters take more memory than planned.
    pub(super) fn is_over_plan(&self) -> bool {
        self.held_bytes > self.planned_bytes()
    }

    /// Counts the tables when an engine starts. If an earlier process had more memory, the largest filters are dropped.
    pub(super) fn count_tables(&mut self, cells: &mut [Cell], cache: &mut Cache) {
        let most = self.limit_bytes();
        let mut tables: Vec<_> = cells.iter_mut().flat_map(|cell| &mut cell.tables).collect();
        let mut held: usize = tables.iter().map(|table| table.memory_bytes()).sum();
        if held > most {
            // New tables need space too.
            let most = most / 4 * 3;
            tables.small_sort_by_key(|table| Reverse(table.filter_bytes()));
            // Nothing else refers to the tables yet.
            for table in tables.into_iter().filter_map(Arc::get_mut) {
                if held <= most {
                    break;
                }
                held -= table.filter_bytes();
                table.forget_filter();
            }
        }
        self.held_bytes = held;
        self.fit_cache(cache);
    }

    /// Limits the filters and indexes that `builder` makes. Returns the bytes that are now reserved for the filters.
    fn reserve(
        &mut self,
        by: Builds,
        keys: u64,
        tables: usize,
        builder: &mut BuilderOptions,
        cells: &[Cell],
    ) -> usize {
        let free = self.limit_bytes().saturating_sub(self.all_bytes());
        let allowed =
            filter_budget::allowance(data_size(cells, by), self.planned_bytes(), keys / tables as u64);
        let bits =
            (free as u64 / 2 * 8 / keys.max(1)).min(allowed.bits).min(u64::from(builder.bloom_bits_per_key));
        let filter_bytes = (keys * bits / 8) as usize;
        let index_bytes = match allowed.whole_index {
            true => (free - filter_bytes) / 2 / tables,
            false => SMALL_INDEX_BYTES.get().min(free / 4 / tables),
        };
        match by {
            Builds::Flush => self.flush_bytes = filter_bytes,
            Builds::Merge => self.merge_bytes += filter_bytes,
        }
        builder.bloom_bits_per_key = bits as u32;
        builder.flat_index_bytes = builder.flat_index_bytes.min(index_bytes);
        filter_bytes
    }
}

fn data_size(cells: &[Cell], by: Builds) -> DataSize {
    // Counting visits every slot, and the small tables of a flush hardly depend on it.
    let live_keys = if let Builds::Merge = by { cells.iter().map(Cell::live_keys).sum() } else { 0 };
    let mut data = DataSize { live_keys, ..DataSize::default() };
    for cell in cells {
        let entries = cell.tables.iter().map(|table| table.info().entries).sum();
        data.entries += entries;
        data.cell_entries = data.cell_entries.max(entries);
        data.blocks +=
            cell.tables.iter().filter_map(|table| table.properties()).map(|it| it.blocks).sum::<u64>();
    }
    data
}

impl Engine {
    /// Whether memtables take more memory than the size at which flushes begin.
    pub(crate) fn is_over_its_memory(&self) -> bool {
        self.memtables.needed_bytes() > self.settings.flush_bytes
    }

    /// Backpressure: how far flushes and merges are behind, from 0 (not at all) to 1,000 (writes are about to be refused).
    /// Callers slow writers down in proportion, a little at first, so that writes do not stop abruptly.
    pub fn pressure(&self) -> u32 {
        let budget = self.settings.memtable_bytes;
        let over = self.memtables.needed_bytes().saturating_sub(budget);
        let memory = (over * 1_000 / self.settings.excess_bytes().max(1)).min(1_000) as u32;
        memory.max(self.pressure_of_runs)
    }

    /// Changes the memory that the cache, indexes and filters may take together, in bytes. If the cache is much too
    /// large then, the next calls of [`Engine::take_jobs`] shrink it.
    pub fn set_cache_bytes(&mut self, budget_bytes: usize) {
        if self.table_memory.budget_bytes != budget_bytes {
            self.table_memory.budget_bytes = budget_bytes;
            self.table_memory.fit_cache(&mut self.cache);
        }
    }

    /// Chooses how a job must build its tables, so that they fit into the free memory, and reserves memory for their
    /// filters. `keys` is the most keys that all of them have together. Also returns the reserved bytes.
    pub(super) fn promise(&mut self, by: Builds, keys: u64, tables: usize) -> (BuilderOptions, usize) {
        let mut builder = self.settings.builder;
        let filter_bytes = self.table_memory.reserve(by, keys, tables.max(1), &mut builder, &self.cells);
        self.table_memory.fit_cache(&mut self.cache);
        if self.pressure() > 0 {
            builder.sync_part = |file| file.sync();
        }
        builder.indexed = super::large::indexed_slots(&self.cells);
        (builder, filter_bytes)
    }
}
