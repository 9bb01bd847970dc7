//! Tables that merges have replaced. New lookups do not use them, and each is removed when nothing reads it any more.
//!
//! Merges wait while too many of them are open. Tables that a pin holds do not count: their number is fixed when the pin is
//! made, and a backup keeps its pin for hours.

use crate::table::Table;
use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

/// The [`Table::owner`] of each table that a snapshot or a checkpoint holds.
pub(crate) struct PinnedTables(Arc<BTreeSet<u64>>);

impl PinnedTables {
    pub(super) fn has(&self, owner: u64) -> bool {
        self.0.contains(&owner)
    }
}

/// The replaced tables of an engine.
#[derive(Default)]
pub(super) struct ReplacedTables {
    /// Held by jobs and scans, if at all.
    waiting: Vec<Arc<Table>>,
    pinned: Vec<Arc<Table>>,
    pins: Vec<Weak<BTreeSet<u64>>>,
    /// Tables whose files are being removed.
    removing: usize,
}

impl ReplacedTables {
    /// These tables do not count as [held](ReplacedTables::held) until the result is dropped.
    pub(super) fn pin(&mut self, tables: &[Arc<Table>]) -> PinnedTables {
        self.release_dropped_pins();
        let owners = Arc::new(tables.iter().map(|table| table.owner()).collect());
        self.pins.push(Arc::downgrade(&owners));
        PinnedTables(owners)
    }

    pub(super) fn add(&mut self, tables: Vec<Arc<Table>>) {
        for table in tables {
            let mut pins = self.pins.iter().filter_map(Weak::upgrade);
            match pins.any(|owners| owners.contains(&table.owner())) {
                true => self.pinned.push(table),
                false => self.waiting.push(table),
            }
        }
    }

    fn release_dropped_pins(&mut self) {
        let before = self.pins.len();
        self.pins.retain(|pin| pin.strong_count() > 0);
        if self.pins.len() < before {
            let pinned = std::mem::take(&mut self.pinned);
            self.add(pinned);
        }
    }

    /// Returns the tables that nothing uses. Each needs a call of [`ReplacedTables::removed`].
    pub(super) fn take_unused(&mut self) -> Vec<Arc<Table>> {
        self.release_dropped_pins();
        // If only this list refers to a table, nothing can get another reference to it.
        let unused = Vec::from_iter(self.waiting.extract_if(.., |table| Arc::strong_count(table) == 1));
        self.removing += unused.len();
        unused
    }

    pub(super) fn removed(&mut self) {
        self.removing -= 1;
    }

    /// How many are open, apart from pinned ones.
    pub(super) fn held(&self) -> usize {
        self.waiting.len() + self.removing
    }

    /// Whether the removal of a table has not begun.
    #[inline]
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.pinned.is_empty()
    }

    /// Whether no replaced table is on the disk.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_waiting() && self.removing == 0
    }

    pub(super) fn pinned(&self) -> &[Arc<Table>] {
        &self.pinned
    }
}
