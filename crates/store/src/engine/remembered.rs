//! A snapshot of a cell's per-slot state (live keys, sums, slot metadata, drops), for the manifest. The shard's thread only
//! copies it, which takes some microseconds. The job that writes the manifest turns the copy into a list.

use super::trees::Trees;
use crate::{
    manifest::{Manifest, SlotInfo},
    table::Table,
};
use bytes::Bytes;
use clockwise_core::{
    base::{ids::Lsn, small_sort::SmallSort},
    limits::CELLS,
    records::{counts::HiddenCounts, slot::Slot},
};
use std::{collections::BTreeMap, sync::Arc};

/// The per-slot state of a cell.
pub(crate) enum Remembered {
    /// As a manifest lists it.
    Listed(Vec<SlotInfo>),
    Copied(Box<Copied>),
}

/// A copy of the cell's own data, by the slot's index in the cell.
pub(crate) struct Copied {
    pub(super) cell: u16,
    pub(super) live: Vec<i64>,
    pub(super) hidden: BTreeMap<usize, HiddenCounts>,
    pub(super) trees: Trees,
    pub(super) slot_meta: BTreeMap<usize, Bytes>,
    pub(super) dropped: BTreeMap<usize, Lsn>,
}

impl Remembered {
    /// All slots that have any state, in order.
    pub(crate) fn slots(&self) -> Vec<SlotInfo> {
        match self {
            Remembered::Listed(slots) => slots.clone(),
            Remembered::Copied(copied) => copied.slots(),
        }
    }
}

impl Copied {
    fn slots(&self) -> Vec<SlotInfo> {
        // The maps are walked along with the slots. Lookups for each slot would take longer than everything else
        // here.
        let (mut slot_meta, mut dropped) = (self.slot_meta.iter().peekable(), self.dropped.iter().peekable());
        let mut hidden = self.hidden.iter().peekable();
        let remembered = self.live.iter().enumerate().filter_map(|(at, &live)| {
            let slot = Slot::stored(at as u16 * CELLS + self.cell)?;
            let slot_meta =
                slot_meta.next_if(|(place, _)| **place == at).map(|(_, slot_meta)| slot_meta.clone());
            let dropped = dropped.next_if(|(place, _)| **place == at).map_or(Lsn(0), |(_, lsn)| *lsn);
            let hidden =
                hidden.next_if(|(place, _)| **place == at).map_or(HiddenCounts::NONE, |(_, counts)| counts);
            if live == 0
                && hidden.is_empty()
                && slot_meta.is_none()
                && dropped.0 == 0
                && !self.trees.is_summed(at)
            {
                return None;
            }
            Some(SlotInfo {
                slot,
                live,
                hidden: hidden.clone(),
                slot_meta,
                dropped,
                sums: self.trees.shared(at),
                ranges: self.trees.range_sums().get(&at).cloned(),
            })
        });
        remembered.collect()
    }
}

/// The contents of a cell's next manifest.
pub(crate) struct Draft {
    pub(crate) flushed: Lsn,
    pub(crate) next_number: u64,
    /// Newest first.
    pub(crate) tables: Vec<Arc<Table>>,
    pub(crate) slots: Arc<Remembered>,
}

impl Draft {
    /// The manifest with all its sums. This takes long, so only jobs may do it.
    pub(crate) fn manifest(&self) -> Manifest {
        let mut tables: Vec<_> = self.tables.iter().map(|table| table.info().clone()).collect();
        // The format knows no key ranges.
        tables.small_sort_by_key(|info| std::cmp::Reverse(info.newest));
        let (flushed, next_number) = (self.flushed, self.next_number);
        Manifest { flushed, next_number, tables, slots: self.slots.slots() }
    }
}
