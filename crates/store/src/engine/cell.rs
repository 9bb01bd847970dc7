//! One of the 16 cells of a data folder: its memtables, its tables, and the state of each slot. Lookups search the newest data
//! first: the active memtable, closed (frozen) ones, a retained one, then tables. A cell starts no work itself.

use super::{
    memtable::{self, HashOrders, KeyOrders, Memtable, MemtableEntry},
    ranges::KeyRanges,
    remembered::{Copied, Draft, Remembered},
    trees::Trees,
};
use crate::{
    damage::SlotRange,
    drops::Drops,
    limits::SLOT_META_BYTES,
    log::batch::{Applied, Change},
    manifest::Manifest,
    sum_log::SumLogEnd,
    table::{KeyRef, Table},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    limits::{CELLS, RECORD_BYTES, STORED_KEY_BYTES, STORED_SLOTS},
    records::{counts::HiddenCounts, key::is_hidden, slot::Slot, storage::Mutation, tree::Sum},
};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

/// The search for slots with live keys skips blocks of this many slots.
const LIVE_BLOCK: usize = 32;

pub(crate) struct Cell {
    pub(crate) number: u16,
    pub(crate) active: Memtable,
    /// Closed memtables, newest first. They are being flushed or wait for it.
    pub(crate) frozen: VecDeque<Arc<Frozen>>,
    /// The memtable that was flushed last, if it stays for lookups; see [`super::memtable_memory`].
    pub(crate) retained: Option<Arc<Frozen>>,
    /// The last position of the memtable that is to stay after its flush.
    pub(crate) to_retain: Option<Lsn>,
    /// By key range, and newest first in each.
    pub(crate) tables: Vec<Arc<Table>>,
    pub(crate) ranges: KeyRanges,
    /// How often the list of tables has changed.
    pub(crate) stage: u64,
    /// For each table, the stage at which the contents of this table or of an older one last changed: by a flush, or by
    /// a merge that left records out. An older table never has a higher stage than a newer one of its range. What was read from
    /// these tables at this stage or later is still what they contain.
    pub(crate) stages: Vec<u64>,
    /// The number of live keys, by the slot's index in the cell.
    pub(super) live: Vec<i64>,
    /// The hidden keys among them, for the slots that have any.
    hidden: BTreeMap<usize, HiddenCounts>,
    /// The sums, by the slot's index in the cell.
    pub(super) trees: Trees,
    /// Slot metadata, by the slot's index in the cell. Every write looks it up and most slots have none, so it has its own map.
    slot_meta: BTreeMap<usize, Bytes>,
    /// Dropped slots whose older entries may still exist, with the position of the drop. Usually empty.
    dropped: BTreeMap<usize, Lsn>,
    /// Earlier drops of slots that were dropped again, kept until the manifest contains the later drop. A merge that may not
    /// yet apply the later drop applies the earlier one. Otherwise the entries that the earlier drop hides would look as new as
    /// the entries that they are merged with.
    earlier: Vec<(usize, Lsn)>,
    /// Rises when a merge has left records out, or a drop is forgotten. If this count has changed since a lookup started,
    /// the lookup must search again.
    pub(crate) drops_over: u64,
    /// The per-slot state in the manifest on disk.
    pub(crate) flushed_slots: Arc<Remembered>,
    pub(crate) sum_log: SumLogEnd,
    /// The tables contain all changes up to this position.
    pub(crate) flushed: Lsn,
    /// The position of the last change that is not in the log.
    pub(crate) unlogged: Lsn,
    /// The newest position in any table that a merge has replaced. No entry that a merge has left out is newer.
    pub(crate) merged: Lsn,
    pub(crate) next_number: u64,
    /// The engine's [replay cost](super::Engine::replay_cost) when the active memtable got its first change.
    pub(crate) oldest_mark: u64,
    /// The bytes that the other shards had logged then.
    pub(crate) others_mark: u64,
    pub(crate) work: CellWork,
}

/// The work that is under way for a cell.
#[derive(Default)]
pub(crate) struct CellWork {
    /// A memtable is being flushed, or its table is not in the manifest yet.
    pub(crate) flushing: bool,
    /// Results that the manifest does not contain yet.
    pub(crate) edits: Vec<Edit>,
    /// What the manifest that is being written will contain.
    pub(crate) installing: Option<Installing>,
    /// A job of this cell has failed. It is tried again after the next tick.
    pub(crate) resting: bool,
    /// A drop has become durable, or the tables have changed, since they were last checked for dropped data.
    pub(crate) reclaim_due: bool,
}

/// A change of the set of tables.
pub(crate) enum Edit {
    /// The oldest closed memtable was written to these tables.
    Flushed { frozen: Arc<Frozen>, tables: Vec<Arc<Table>> },
    /// These tables replace the inputs. For `left_out` see [`Compaction`].
    Compacted { inputs: Vec<u64>, tables: Vec<Arc<Table>>, left_out: bool },
}

/// The state of a cell once its new manifest is durable.
pub(crate) struct Installing {
    pub(crate) tables: Vec<Arc<Table>>,
    pub(crate) gone: Vec<Arc<Table>>,
    pub(crate) flushed: Lsn,
    pub(crate) slots: Arc<Remembered>,
    /// Whether the manifest contains a flush, so that the oldest closed memtable can go.
    pub(crate) flush: bool,
    pub(crate) compaction: Option<Compaction>,
}

/// The result of the merges that one manifest contains.
#[derive(Default)]
pub(crate) struct Compaction {
    /// The numbers of the merged tables.
    pub(crate) merged: Vec<u64>,
    /// Whether the merge may have left out entries of dropped slots, or filtered ones. The merged table does not show that.
    pub(crate) left_out: bool,
}

/// A frozen (closed, immutable) memtable, with the state of each slot at the time it was closed.
pub(crate) struct Frozen {
    pub(crate) memtable: Memtable,
    pub(crate) by_hash: HashOrders,
    pub(crate) by_key: KeyOrders,
    /// The engine's replay cost at the memtable's first change. The oldest memtable is flushed first.
    pub(crate) oldest_mark: u64,
    pub(crate) slots: Arc<Remembered>,
}

/// The index of a slot among the slots of its cell.
pub(super) fn place(slot: Slot) -> usize {
    usize::from(slot.number() / CELLS)
}

impl Cell {
    /// A cell as its manifest describes it.
    pub(crate) fn new(number: u16, manifest: Manifest, tables: Vec<Arc<Table>>, sum_log: SumLogEnd) -> Cell {
        let mut live = vec![0; usize::from(STORED_SLOTS / CELLS)];
        let (mut hidden, mut slot_meta, mut dropped) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut trees = Trees::new();
        for info in &manifest.slots {
            live[place(info.slot)] = info.live;
            hidden.extend((!info.hidden.is_empty()).then(|| (place(info.slot), info.hidden.clone())));
            trees.set(place(info.slot), info.sums.as_deref());
            trees.set_ranges(place(info.slot), info.ranges.clone());
            slot_meta.extend(info.slot_meta.clone().map(|slot_meta| (place(info.slot), slot_meta)));
            if info.dropped.0 > 0 {
                dropped.insert(place(info.slot), info.dropped);
            }
        }
        Cell {
            number,
            active: Memtable::new(),
            frozen: VecDeque::new(),
            retained: None,
            to_retain: None,
            stage: 0,
            stages: vec![0; tables.len()],
            tables,
            ranges: KeyRanges::default(),
            earlier: Vec::new(),
            drops_over: 0,
            flushed_slots: Arc::new(Remembered::Listed(manifest.slots)),
            sum_log,
            live,
            hidden,
            trees,
            slot_meta,
            dropped,
            flushed: manifest.flushed,
            unlogged: Lsn(0),
            merged: Lsn(0),
            next_number: manifest.next_number,
            oldest_mark: 0,
            others_mark: 0,
            work: CellWork { reclaim_due: true, ..CellWork::default() },
        }
    }

    pub(crate) fn slot_meta(&self, slot: Slot) -> Option<Bytes> {
        self.slot_meta.get(&place(slot)).cloned()
    }

    pub(crate) fn live(&self, slot: Slot) -> u64 {
        match self.live[place(slot)] {
            // An older version may have stored this after a gap in the log. The slot must be read and counted again.
            ..0 if slot.keeps_hints() => u64::from(u32::MAX),
            live => live.max(0) as u64,
        }
    }

    pub(crate) fn hidden(&self, slot: Slot) -> &HiddenCounts {
        self.hidden.get(&place(slot)).unwrap_or(HiddenCounts::NONE)
    }

    #[inline(never)]
    fn change_hidden(&mut self, slot: Slot, change: impl FnOnce(&mut HiddenCounts)) {
        let counts = self.hidden.entry(place(slot)).or_default();
        change(counts);
        if counts.is_empty() {
            self.hidden.remove(&place(slot));
        }
    }

    /// See [`clockwise_core::records::storage::Storage::next_special`].
    pub(crate) fn next_special(&self, from: Slot) -> Option<Slot> {
        let place = self.trees.next_special(place(from))?;
        Slot::new(from.cell() + place as u16 * CELLS)
    }

    /// See [`clockwise_core::records::storage::Storage::next_summed`].
    pub(crate) fn next_summed(&self, from: Slot) -> Option<Slot> {
        let place = self.trees.next_summed(place(from))?;
        Slot::new(from.cell() + place as u16 * CELLS)
    }

    /// How many keys of clients have a live version.
    pub(crate) fn live_keys(&self) -> u64 {
        let all: u64 = self.live.iter().take(place(Slot::LAST) + 1).map(|&live| live.max(0) as u64).sum();
        all.saturating_sub(self.hidden.values().map(HiddenCounts::internal).sum())
    }

    /// About how many keys a merge of these tables leaves.
    pub(crate) fn merged_keys(&self, tables: Range<usize>) -> u64 {
        let is_bottom = self.ranges.is_bottom(&tables);
        let entries = self.tables[tables].iter().map(|table| table.info().entries);
        let (all, largest) = (entries.clone().sum(), entries.max().unwrap_or_default());
        // The oldest table has no deletion markers, so it has about the records that the cell has now.
        let of_slot = |at: usize| Some(self.trees.records(at)?.max(self.live[at].max(0) as u64));
        let records = is_bottom.then(|| (0..self.live.len()).map(of_slot).sum::<Option<u64>>());
        records.flatten().map_or(all, |records| records.clamp(largest, all))
    }

    /// See [`clockwise_core::records::storage::Storage::next_kept`].
    pub(crate) fn next_kept(&self, from: Slot) -> Option<Slot> {
        let from = place(from);
        // Most slots of a small folder hold nothing: the search skips whole blocks.
        let is_empty = |block: &&[i64; LIVE_BLOCK]| block.iter().fold(0, |all, live| all | live) == 0;
        let passed = from
            + LIVE_BLOCK * self.live[from..].as_chunks::<LIVE_BLOCK>().0.iter().take_while(is_empty).count();
        let live = self.live[passed..].iter().position(|&live| live != 0).map(|at| passed + at);
        let has_watermarks = self.slot_meta.range(from..).next().map(|(&at, _)| at);
        self.slot_at(live.into_iter().chain(has_watermarks).min()?)
    }

    /// Prefetches the entry of the key with this hash. False if no memtable can have the key.
    #[inline]
    pub(crate) fn prefetch_entry(&self, hash: u64) -> bool {
        self.active.prefetch_entry(hash) || self.older().any(|older| older.prefetch_entry(hash))
    }

    /// Prefetches the number of live keys of a slot.
    #[inline]
    pub(crate) fn prefetch_live(&self, slot: Slot) {
        clockwise_core::base::prefetch::prefetch(self.live.get(place(slot)));
    }

    /// Marks the sums of a slot as unknown, because they may be wrong.
    pub(crate) fn distrust(&mut self, slot: Slot) {
        if !slot.keeps_hints() {
            self.trees.set(place(slot), None);
        }
    }

    /// Marks the sums of these slots as unknown, because they may be wrong.
    pub(crate) fn distrust_all(&mut self, range: SlotRange) {
        // Slots for hints come after those for keys, and have no sums.
        self.trees.forget(place(range.first)..place(range.last.min(Slot::LAST)) + 1);
    }

    /// Applies a mutation to memory.
    #[inline]
    pub(crate) fn apply(&mut self, seed: u64, slot: Slot, mutation: &Mutation<'_>, lsn: Lsn) {
        match *mutation {
            Mutation::Put { key, live, sums, .. } | Mutation::Forget { key, live, sums } => {
                let record = if let Mutation::Put { record, .. } = *mutation { Some(record) } else { None };
                let record_bytes = record.map_or(0, <[u8]>::len);
                assert!(
                    key.len() <= STORED_KEY_BYTES && record_bytes <= RECORD_BYTES,
                    "core keeps these limits"
                );
                assert!((-1..=1).contains(&live));
                if is_hidden(key) && !slot.keeps_hints() {
                    self.change_hidden(slot, |counts| counts.add(key, live, sums));
                }
                let key = KeyRef { slot, key };
                let hash = memtable::hash(seed, key);
                // In a slot for hints every key with a record is live, and most keys are removed soon.
                match (record, if slot.keeps_hints() { live } else { 0 }) {
                    (Some(record), 1) => self.active.put_new(hash, key, record, lsn),
                    (None, -1) => self.active.remove(hash, key, lsn),
                    _ => self.active.put(hash, key, record, lsn),
                }
                if live != 0 {
                    self.live[place(slot)] += i64::from(live);
                }
                self.trees.add(place(slot), key.key, sums);
            }
            Mutation::Tree { live, hidden, sums } => {
                self.change_hidden(slot, |counts| counts.clone_from(hidden));
                self.live[place(slot)] = live as i64;
                self.trees.set_exact(place(slot), sums);
            }
            Mutation::Resize(database, bytes) => {
                self.change_hidden(slot, |counts| counts.resize(database, bytes));
            }
            Mutation::Ranges(ranges) => {
                self.trees.set_ranges(place(slot), ranges.cloned().map(Arc::new));
            }
            Mutation::SlotMeta(slot_meta) => {
                assert!(slot_meta.len() <= SLOT_META_BYTES, "the metadata of a slot is short");
                self.slot_meta.insert(place(slot), Bytes::copy_from_slice(slot_meta));
            }
            Mutation::DropSlot => {
                self.active.drop_slot(slot, lsn);
                let earlier = self.dropped.insert(place(slot), lsn);
                self.earlier.extend(earlier.map(|dropped| (place(slot), dropped)));
                self.live[place(slot)] = 0;
                self.hidden.remove(&place(slot));
                self.trees.set_ranges(place(slot), None);
                self.trees.set_exact(place(slot), &[]);
            }
        }
    }

    /// Whether a slot was dropped after the last change of a memtable or table, so that none of the slot's entries
    /// there count. `newest` is the position of that change.
    #[inline]
    pub(crate) fn hides(&self, slot: Slot, newest: Lsn) -> bool {
        !self.dropped.is_empty() && self.dropped.get(&place(slot)).is_some_and(|&dropped| newest < dropped)
    }

    /// The drops of slots that a merge may apply: those that are durable, in the log (up to `durable`) or in the
    /// manifest. If a drop could still be lost, the entries that it hides must stay. No table is newer than the
    /// manifest, so no drop that is left out here lies between two tables of a merge.
    pub(crate) fn durable_drops(&self, durable: Lsn) -> Drops {
        let durable = durable.max(self.flushed);
        // The last drop of a slot comes last, and wins.
        let earlier: BTreeMap<usize, Lsn> =
            self.earlier.iter().copied().filter(|&(_, dropped)| dropped <= durable).collect();
        let newest = |(at, dropped)| {
            let dropped = if dropped <= durable { dropped } else { *earlier.get(&at)? };
            Some((self.slot_at(at)?, dropped))
        };
        Drops::new(self.dropped.iter().filter_map(|(&at, &dropped)| newest((at, dropped))).collect())
    }

    /// How many drops are kept for slots that were dropped again.
    pub(crate) fn earlier_drops(&self) -> usize {
        self.earlier.len()
    }

    /// The dropped slots from `first` to `last`.
    pub(crate) fn drops_between(&self, first: Slot, last: Slot) -> Drops {
        let between = self.dropped.range(place(first)..=place(last));
        Drops::new(between.filter_map(|(&at, &dropped)| Some((self.slot_at(at)?, dropped))).collect())
    }

    /// Whether there are drops that may still hide something.
    pub(crate) fn has_drops(&self) -> bool {
        !self.dropped.is_empty()
    }

    pub(super) fn slot_at(&self, place: usize) -> Option<Slot> {
        Slot::stored(place as u16 * CELLS + self.number)
    }

    /// Forgets drops that no longer hide anything. `slots_of` names the slots that matter for a table that is older than a drop.
    pub(crate) fn forget_drops(&mut self, slots_of: impl Fn(&Table) -> Vec<Slot>) {
        self.forget_hidden(slots_of);
        let (dropped, flushed) = (&self.dropped, self.flushed);
        self.earlier.retain(|(at, _)| dropped.get(at).is_some_and(|&dropped| dropped > flushed));
    }

    fn forget_hidden(&mut self, slots_of: impl Fn(&Table) -> Vec<Slot>) {
        if self.dropped.is_empty() {
            return;
        }
        let dropped = self.dropped.iter().filter_map(|(&at, &dropped)| Some((self.slot_at(at)?, dropped)));
        let drops = Drops::new(dropped.collect());
        let mut hiding = vec![false; self.live.len()];
        for table in self.tables.iter().filter(|table| drops.can_hide(table.info().newest)) {
            let newest = table.info().newest;
            slots_of(table).into_iter().for_each(|slot| hiding[place(slot)] |= drops.hides(slot, newest));
        }
        let oldest = self.frozen.iter().map(|frozen| frozen.memtable.last()).min();
        let before = self.dropped.len();
        self.dropped.retain(|&at, &mut dropped| hiding[at] || oldest.is_some_and(|oldest| oldest < dropped));
        self.drops_over += (before - self.dropped.len()) as u64;
    }

    /// Applies changes from the log. Returns false if the tables contain them already.
    pub(crate) fn replay(&mut self, seed: u64, applied: &Applied, follows_gap: bool) -> bool {
        if applied.lsn <= self.flushed {
            return false;
        }
        for change in &applied.changes {
            if follows_gap && applied.slot.keeps_hints() {
                self.count_lost_hint(seed, applied.slot, change);
            }
            let mutation = match change {
                Change::Put { key, record, live, sums, is_in_pieces } => {
                    assert!(!is_in_pieces, "recovery decodes deltas first");
                    let sums = self.replayed_deltas(applied.slot, sums.as_deref());
                    Mutation::Put { key, record, live: *live, sums }
                }
                Change::Forget { key, live, sums } => {
                    let sums = self.replayed_deltas(applied.slot, sums.as_deref());
                    Mutation::Forget { key, live: *live, sums }
                }
                Change::Tree { live, hidden, sums } => Mutation::Tree { live: *live, hidden, sums },
                Change::SlotMeta(slot_meta) if slot_meta.len() > SLOT_META_BYTES => continue,
                Change::SlotMeta(slot_meta) => Mutation::SlotMeta(slot_meta),
                Change::Ranges(ranges) => Mutation::Ranges(ranges.as_ref()),
                Change::Resize(database, bytes) => Mutation::Resize(*database, *bytes),
                Change::DropSlot => Mutation::DropSlot,
            };
            self.apply(seed, applied.slot, &mutation, applied.lsn);
        }
        // An empty list of changes has a position too.
        self.active.touch(applied.lsn);
        true
    }

    /// Counts the hint or proposal that a change replaces, if its insertion may be lost. No rebuild corrects the count of a slot for
    /// hints, and a slot that counts as empty is not read at the start. So the count may be too high, but never too low.
    fn count_lost_hint(&mut self, seed: u64, slot: Slot, change: &Change) {
        if let Change::Put { key, live: 0, .. } | Change::Forget { key, live: -1, .. } = change
            && self.in_memory(seed, KeyRef { slot, key }).and_then(|entry| entry.record()).is_none()
        {
            self.live[place(slot)] += 1;
        }
    }

    /// The deltas of a replayed change. If the log has none for it, the slot's sums are unknown from now on.
    fn replayed_deltas<'a>(&mut self, slot: Slot, sums: Option<&'a [Sum]>) -> &'a [Sum] {
        if sums.is_none() {
            self.distrust(slot);
        }
        sums.unwrap_or_default()
    }

    /// The memtables besides the active one, newest first.
    #[inline]
    pub(crate) fn older(&self) -> impl Iterator<Item = &Memtable> {
        self.frozen.iter().chain(&self.retained).map(|frozen| &frozen.memtable)
    }

    /// The newest entry of a key in the memtables.
    #[inline]
    pub(crate) fn in_memory(&self, seed: u64, key: KeyRef<'_>) -> Option<MemtableEntry<'_>> {
        let hash = memtable::hash(seed, key);
        let shown = |older: &&Memtable| !self.hides(key.slot, older.last());
        self.active
            .get(hash, key)
            .or_else(|| self.older().filter(shown).find_map(|older| older.get(hash, key)))
    }

    /// Closes the active memtable. Returns its size in bytes.
    pub(crate) fn freeze(&mut self) -> usize {
        let memtable = std::mem::replace(&mut self.active, Memtable::new());
        let bytes = memtable.bytes();
        let slots = Arc::new(Remembered::Copied(Box::new(Copied {
            cell: self.number,
            live: self.live.clone(),
            hidden: self.hidden.clone(),
            trees: self.trees.as_kept(),
            slot_meta: self.slot_meta.clone(),
            dropped: self.dropped.clone(),
        })));
        let ((by_hash, by_key), oldest_mark) = (Default::default(), self.oldest_mark);
        self.frozen.push_front(Arc::new(Frozen { memtable, by_hash, by_key, oldest_mark, slots }));
        bytes
    }

    /// Replaces the list of tables and updates their stages. `compaction` is the merge that has changed the list, if there was one.
    pub(crate) fn show(&mut self, mut tables: Vec<Arc<Table>>, compaction: Option<&Compaction>) {
        self.stage += 1;
        let has_new_bounds = self.ranges.arrange(&mut tables);
        let stage_of = |number: u64| {
            let at = self.tables.iter().position(|table| table.info().number == number);
            at.map(|at| self.stages[at])
        };
        let stays = |of: &Table| tables.iter().any(|table| table.info().number == of.info().number);
        let gone = self.tables.iter().zip(&self.stages).filter(|(table, _)| !stays(table));
        let of_inputs = gone.map(|(_, &stage)| stage).max().unwrap_or(self.stage);
        let stage = |table: &Arc<Table>| match (stage_of(table.info().number), compaction) {
            // A cached record may be one that the merge left out, and any other table may seem to contain its key.
            (_, Some(Compaction { left_out: true, .. })) => self.stage,
            // The same holds for a record that a merge in another range has removed.
            _ if has_new_bounds => self.stage,
            (Some(stage), _) => stage,
            (None, Some(Compaction { merged, .. })) if merged.contains(&table.info().number) => of_inputs,
            _ => self.stage,
        };
        let mut stages: Vec<u64> = tables.iter().map(stage).collect();
        for at in self.ranges.iter().flat_map(|range| range.rev().skip(1)) {
            stages[at] = stages[at].max(stages[at + 1]);
        }
        (self.tables, self.stages) = (tables, stages);
    }

    /// Whether a manifest must be written: with new results, or because the last attempt failed.
    pub(crate) fn wants_install(&self) -> bool {
        if self.work.installing.is_some() { !self.work.resting } else { !self.work.edits.is_empty() }
    }

    /// Starts to install all edits, together with those of a manifest that could not be written. Returns the next
    /// manifest.
    pub(crate) fn begin_install(&mut self) -> Draft {
        let mut next = self.work.installing.take().unwrap_or_else(|| Installing {
            tables: self.tables.clone(),
            gone: Vec::new(),
            flushed: self.flushed,
            slots: Arc::clone(&self.flushed_slots),
            flush: false,
            compaction: None,
        });
        for edit in self.work.edits.drain(..) {
            match edit {
                Edit::Flushed { frozen, tables } => {
                    next.flush = true;
                    next.flushed = frozen.memtable.last();
                    next.slots = Arc::clone(&frozen.slots);
                    next.tables.splice(..0, tables);
                }
                Edit::Compacted { inputs, tables, left_out } => {
                    let compaction = next.compaction.get_or_insert_default();
                    compaction.merged.extend(tables.iter().map(|table| table.info().number));
                    compaction.left_out |= left_out;
                    let is_input = |table: &Arc<Table>| inputs.contains(&table.info().number);
                    let start =
                        next.tables.iter().position(is_input).expect("only compaction removes tables");
                    next.gone.extend(next.tables.extract_if(.., |table| is_input(table)));
                    next.tables.splice(start..start, tables);
                }
            }
        }
        let draft = Draft {
            flushed: next.flushed,
            next_number: self.next_number,
            tables: next.tables.clone(),
            slots: Arc::clone(&next.slots),
        };
        self.work.installing = Some(next);
        draft
    }
}
