//! Divides the memory that an engine uses for its tables. Indexes and filters stay in memory as long as their table
//! exists. The cache gets the rest of the budget.
//!
//! Indexes and filters may take three quarters of the budget. The filter of a new table gets at most half of the free part of this share,
//! so there is always space for the next one. When memory runs short, filters get fewer bits for each key, down to none, and indexes are
//! split into partitions, which are read through the cache. Some KiB of each table and a ten-thousandth of its size always stay in memory
//! and are never refused. Which blocks and records stay is up to the cache.

use super::Engine;
use crate::table::{BuilderOptions, Table};
use std::{cmp::Reverse, sync::Arc};

/// The kinds of jobs that build tables. At most one job of each kind runs at a time.
#[derive(Clone, Copy)]
pub(super) enum Builds {
    Flush,
    Merge,
}

/// The memory of indexes and filters.
#[derive(Default)]
pub(super) struct TableMemory {
    /// Memory of all tables that exist: those in use, those that no manifest lists yet, and replaced ones that are not
    /// freed yet.
    pub(super) held_bytes: usize,
    /// Memory that is reserved for filters that are being built, by kind of job.
    promised_bytes: [usize; 2],
}

impl TableMemory {
    fn all_bytes(&self) -> usize {
        self.held_bytes + self.promised_bytes.iter().sum::<usize>()
    }

    /// Counts the tables that a job has built, in place of the memory that was reserved for them.
    pub(super) fn built<'a>(&mut self, by: Builds, tables: impl Iterator<Item = &'a Arc<Table>>) {
        self.promised_bytes[by as usize] = 0;
        self.held_bytes += tables.map(|table| table.memory_bytes()).sum::<usize>();
    }
}

impl Engine {
    /// Changes the memory that the cache, indexes and filters may take together, in bytes. If the cache is much too
    /// large then, the next calls of [`Engine::take_jobs`] shrink it.
    pub fn set_cache_bytes(&mut self, budget_bytes: usize) {
        if self.settings.cache_bytes != budget_bytes {
            self.settings.cache_bytes = budget_bytes;
            self.fit_cache();
        }
    }

    /// Gives the cache what indexes and filters leave of the budget.
    pub(super) fn fit_cache(&mut self) {
        self.cache.set_budget(self.settings.cache_bytes.saturating_sub(self.table_memory.all_bytes()));
    }

    /// The most memory that indexes and filters may take, in bytes.
    fn table_memory_limit(&self) -> usize {
        self.settings.cache_bytes / 4 * 3
    }

    /// Counts the tables when an engine starts. If an earlier process had more memory, the largest filters are dropped.
    pub(super) fn count_tables(&mut self) {
        let most = self.table_memory_limit();
        let mut tables: Vec<_> = self.cells.iter_mut().flat_map(|cell| &mut cell.tables).collect();
        let mut held: usize = tables.iter().map(|table| table.memory_bytes()).sum();
        if held > most {
            // New tables need space too.
            let most = most / 4 * 3;
            tables.sort_by_key(|table| Reverse(table.filter_bytes()));
            // Nothing else refers to the tables yet.
            for table in tables.into_iter().filter_map(Arc::get_mut) {
                if held <= most {
                    break;
                }
                held -= table.filter_bytes();
                table.forget_filter();
            }
        }
        self.table_memory.held_bytes = held;
        self.fit_cache();
    }

    /// Chooses how a job must build its tables, so that they fit into the free memory, and reserves memory for their
    /// filters. `keys` is the most keys that all of them have together.
    pub(super) fn promise(&mut self, by: Builds, keys: u64, tables: usize) -> BuilderOptions {
        let free = self.table_memory_limit().saturating_sub(self.table_memory.all_bytes());
        let builder = self.settings.builder;
        let bits = (free as u64 / 2 * 8 / keys.max(1)).min(u64::from(builder.bloom_bits_per_key));
        self.table_memory.promised_bytes[by as usize] = (keys * bits / 8) as usize;
        self.fit_cache();
        BuilderOptions {
            bloom_bits_per_key: bits as u32,
            flat_index_bytes: builder.flat_index_bytes.min(free / 4 / tables.max(1)),
            sync_part: if self.pressure() == 0 { builder.sync_part } else { |file| file.sync() },
            ..builder
        }
    }
}
