//! A cell as it was at one moment, for any number of lookups and scans on other threads. Its tables stay on disk until it is dropped.

use super::{
    Engine,
    job::Work,
    memtable::{Memtable, MemtableEntry},
    replaced::PinnedTables,
    times::has_newer,
};
use crate::{
    drops::Drops,
    table::{self, Entries, KeyRef, Merge, Stream, Table, TableValue},
};
use bytes::Bytes;
use clockwise_core::{
    base::{copies::Copies, ids::Lsn},
    records::slot::Slot,
    records::storage::{JobId, LoadError, PinnedCell, PinnedRecords, PinnedWork},
    time::hlc::Hlc,
};
use std::sync::{Arc, LazyLock};

/// An entry of a memtable: slot, key, and the record unless it is forgotten.
type CopiedEntry = (Slot, Bytes, Option<Bytes>);
/// The sorted entries of a memtable. The first reader makes them, and lets go of the memtable.
type SortedEntries = LazyLock<Vec<CopiedEntry>, Box<dyn FnOnce() -> Vec<CopiedEntry> + Send>>;

/// Memtables and layers are in the order of their age, the newest first.
struct CellPin {
    /// Each with the position of its last change.
    memtables: Vec<(Lsn, SortedEntries)>,
    /// A layer has one table of each key range, in the order of their keys.
    layers: Vec<Vec<Arc<Table>>>,
    tables: PinnedTables,
    drops: Drops,
}

/// Pins the cell whose first slot is `first`.
pub fn pin_cell(first: Slot, engine: &mut Engine) -> Box<dyn PinnedCell> {
    let at = engine.place(first);
    engine.memtables.freeze_if_large(&mut engine.cells[at], None);
    let cell = &engine.cells[at];
    let active = sorted(&cell.active);
    let mut memtables = vec![(cell.active.last(), SortedEntries::new(Box::new(|| active)))];
    memtables.extend(cell.frozen.iter().map(Arc::clone).map(|frozen| {
        (frozen.memtable.last(), SortedEntries::new(Box::new(move || sorted(&frozen.memtable))))
    }));
    let drops = cell.drops_between(first, Slot::of_cell(first.cell()).last().unwrap_or(first));
    let mut layers: Vec<Vec<Arc<Table>>> = Vec::new();
    for range in cell.ranges.iter() {
        for (layer, table) in cell.tables[range].iter().enumerate() {
            layers.resize_with(layers.len().max(layer + 1), Vec::new);
            layers[layer].push(Arc::clone(table));
        }
    }
    Box::new(CellPin { memtables, layers, tables: engine.replaced.pin(&cell.tables), drops })
}

/// See [`Pinning::run`](clockwise_core::records::storage::Pinning::run).
pub fn run_on_pin(slot: Slot, work: PinnedWork, engine: &mut Engine) -> JobId {
    engine.jobs.start(|id| Work::Pinned(id, slot, work))
}

/// Whether the disk is nearly full, and the pin keeps a table that a merge has replaced.
pub fn pin_wastes_space(pinned: &dyn PinnedCell, engine: &Engine) -> bool {
    engine.space.nearly_full && engine.replaced.pinned().iter().any(|table| pinned.keeps_table(table.owner()))
}

fn sorted(memtable: &Memtable) -> Vec<CopiedEntry> {
    let (mut copies, mut entries) = (Copies::default(), Vec::with_capacity(memtable.len()));
    let copy = |it: MemtableEntry<'_>| (it.key().slot, copies.of(it.key().key), it.owned_record(&mut copies));
    entries.extend(memtable.sorted().filter(|entry| !entry.key().slot.keeps_hints()).map(copy));
    entries
}

impl CellPin {
    /// The entries of each memtable from this key on.
    fn in_memory(&self, from: KeyRef<'_>) -> impl Iterator<Item = &[CopiedEntry]> {
        let visible = self.memtables.iter().filter(move |(newest, _)| !self.drops.hides(from.slot, *newest));
        visible.map(move |(_, all)| {
            &all[all.partition_point(|(slot, key, _)| (*slot, &key[..]) < (from.slot, from.key))..]
        })
    }

    /// The tables of a layer that may have this key, or a later one of its slot.
    fn on_disk<'a>(
        &'a self,
        layer: &'a [Arc<Table>],
        from: KeyRef<'_>,
    ) -> Box<dyn Iterator<Item = &'a Arc<Table>> + 'a> {
        let (slot, start) =
            (from.slot, layer.partition_point(|table| from.cmp_stored(&table.info().last).is_gt()));
        let reached = layer[start..].iter().take_while(move |table| table.slots().first <= slot);
        Box::new(
            reached
                .filter(move |table| !table.lacks_slot(slot) && !self.drops.hides(slot, table.info().newest)),
        )
    }
}

impl PinnedCell for CellPin {
    fn get(&self, slot: Slot, key: &[u8]) -> Result<Option<Bytes>, LoadError> {
        let key = KeyRef { slot, key };
        if let Some(entry) =
            self.in_memory(key).filter_map(<[_]>::first).find(|it| it.0 == slot && it.1 == key.key)
        {
            return Ok(entry.2.clone());
        }
        let hash = table::hash(key);
        for table in self.layers.iter().filter_map(|layer| self.on_disk(layer, key).next()) {
            match table.find(key, hash)? {
                Some(TableValue::Record(record)) => return Ok(Some(record)),
                Some(TableValue::Forgotten) => break,
                None => {}
            }
        }
        Ok(None)
    }

    fn scan(&self, slot: Slot, from: &[u8]) -> PinnedRecords<'_> {
        self.newer(slot, from, Hlc::ZERO)
    }

    fn newer(&self, slot: Slot, from: &[u8], since: Hlc) -> PinnedRecords<'_> {
        let from = KeyRef { slot, key: from };
        let tables = self.layers.iter().filter_map(|layer| {
            let is_needed = move |table: &&Arc<Table>| since == Hlc::ZERO || has_newer(table, since);
            let mut later = Box::new(self.on_disk(layer, from).filter(is_needed));
            let stream = later.next()?.stream_past(&Drops::default(), Some(from), Some(slot));
            Some(PinInput::Table(Box::new(stream), slot, later))
        });
        let mut merge =
            Merge::new(self.in_memory(from).map(|rest| PinInput::Memory(rest, None)).chain(tables));
        let mut next = move || {
            while let Some(entry) = merge.next_entry().map_err(|stopped| stopped.error)?
                && let Some(key) = KeyRef::parse(entry.key).filter(|key| key.slot == slot)
            {
                if let Some(record) = entry.record {
                    return Ok(Some((Bytes::copy_from_slice(key.key), Bytes::copy_from_slice(record))));
                }
            }
            Ok(None)
        };
        Box::new(std::iter::from_fn(move || next().transpose()))
    }

    fn keeps_table(&self, id: u64) -> bool {
        self.tables.has(id)
    }
}

enum PinInput<'a> {
    /// The entries to come, and the record of the current one.
    Memory(&'a [CopiedEntry], Option<&'a [u8]>),
    /// The later tables of the layer are opened when the scan reaches them.
    Table(Box<Stream>, Slot, Box<dyn Iterator<Item = &'a Arc<Table>> + 'a>),
}

impl Entries for PinInput<'_> {
    fn advance(&mut self, stored: &mut Vec<u8>) -> Result<bool, LoadError> {
        match self {
            PinInput::Table(stream, slot, later) => {
                while !stream.advance(stored)? {
                    let Some(table) = later.next() else { return Ok(false) };
                    **stream = table.stream_past(&Drops::default(), None, Some(*slot));
                }
                Ok(true)
            }
            PinInput::Memory(rest, current) => {
                let Some((slot, key, record)) = rest.split_off_first() else { return Ok(false) };
                stored.clear();
                KeyRef { slot: *slot, key }.store(stored);
                *current = record.as_deref();
                Ok(true)
            }
        }
    }

    fn record(&self) -> Option<&[u8]> {
        match self {
            PinInput::Table(stream, ..) => stream.record(),
            PinInput::Memory(_, current) => *current,
        }
    }

    fn skip_damage(&mut self) -> Result<Vec<u8>, LoadError> {
        Err(LoadError::Damaged)
    }
}
