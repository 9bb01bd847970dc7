//! Gives a batch all its records at one instant, although the disk returns them one by one.
//!
//! A record that the disk has returned is kept until it changes, or for a short time. A caller that lacks a record tries again when no load of
//! the slot is left.

use super::{
    placeholders::{Placeholders, ValueNeed},
    reservations::Reservations,
};
use crate::{
    limits::{BATCH_BYTES, BATCH_LOADS, LOADED_BYTES, LOADED_MS, SLOTS, SMALL_BATCH_KEYS, UNNEEDED_BYTES},
    local::replica::Parked,
    local::replica::{Context, Current, LookupResult},
    protocol::request::Rejected,
    protocol::task::{Step, Task},
    records::slot::Slot,
    records::storage::{Found, LoadError, Probe},
};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// Why a record cannot be used now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NotLoaded {
    /// The disk is being read. [`Step::SlotLoaded`] follows.
    Pending,
    Failed(Rejected),
}

impl From<LoadError> for NotLoaded {
    fn from(error: LoadError) -> NotLoaded {
        NotLoaded::Failed(error.into())
    }
}

/// The records that were read from the disk for batches.
#[derive(Debug, Default)]
pub(crate) struct LoadedRecords {
    /// Each with the time of its last use, in monotonic milliseconds.
    records: BTreeMap<Slot, BTreeMap<Bytes, (KeptRecord, u64)>>,
    bytes: usize,
    /// When old records and errors are dropped next, in monotonic milliseconds.
    expires_ms: u64,
    pending: BTreeMap<Slot, BTreeMap<Bytes, ValueNeed>>,
    pub(crate) placeholders: Placeholders,
    /// For each slot. Empty until one is asked for.
    versions: Vec<SlotVersion>,
}

/// Counts the changes of a slot's records. While it stays the same, what was read from them need not be read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SlotVersion(u32);

impl SlotVersion {
    #[inline]
    pub(crate) fn of(slot: Slot, cx: &mut Context<'_>) -> SlotVersion {
        let versions = &mut cx.replica.acceptor.loaded.versions;
        if versions.is_empty() {
            versions.resize(usize::from(SLOTS), SlotVersion(0));
        }
        versions[usize::from(slot.number())]
    }
}

/// A record that the disk has returned.
#[derive(Debug)]
pub(crate) enum KeptRecord {
    Whole(LookupResult),
    WithPlaceholder(Box<Current>),
}

fn size(key: &[u8], kept: &KeptRecord) -> usize {
    128 + key.len()
        + match kept {
            KeptRecord::Whole(Ok(Some(found))) => found.record.len(),
            KeptRecord::Whole(_) => 0,
            KeptRecord::WithPlaceholder(_) => 2 * size_of::<Current>(),
        }
}

impl Placeholders {
    #[inline]
    pub(crate) fn of<'a>(cx: &'a Context<'_>) -> &'a Placeholders {
        &cx.replica.acceptor.loaded.placeholders
    }
}

impl LoadedRecords {
    /// The record of a key changes.
    #[inline(always)]
    pub(crate) fn invalidate(&mut self, slot: Slot, key: &[u8]) {
        self.count_change(slot);
        if self.bytes > 0 {
            self.remove(slot, key);
        }
    }

    #[inline(always)]
    pub(super) fn count_change(&mut self, slot: Slot) {
        if let Some(SlotVersion(count)) = self.versions.get_mut(usize::from(slot.number())) {
            *count = count.wrapping_add(1);
        }
    }

    #[cold]
    fn remove(&mut self, slot: Slot, key: &[u8]) {
        if let Some((lookup, _)) = self.records.get_mut(&slot).and_then(|records| records.remove(key)) {
            self.bytes -= size(key, &lookup);
        }
    }

    /// Drops the records that `stays` refuses. It gets the slot, the result, and the time of the last use.
    pub(crate) fn retain(&mut self, stays: impl Fn(Slot, &KeptRecord, u64) -> bool) {
        self.records.retain(|slot, records| {
            records.retain(|key, (lookup, since_ms)| {
                let stays = stays(*slot, lookup, *since_ms);
                self.bytes -= if stays { 0 } else { size(key, lookup) };
                stays
            });
            !records.is_empty()
        });
    }

    /// Time passed. An error is kept only until the next tick, so that the next try reads again. The records of a slot stay
    /// while others are being loaded: a slow server would otherwise lose the first records of a batch before it has the last.
    pub(crate) fn expire(&mut self, now_ms: u64, reservations: &Reservations) {
        if now_ms < self.expires_ms {
            return;
        }
        self.expires_ms = now_ms + LOADED_MS / 4;
        let pending = core::mem::take(&mut self.pending);
        self.retain(|slot, lookup, since_ms| {
            !matches!(lookup, KeptRecord::Whole(Err(_)))
                && (now_ms < since_ms + LOADED_MS
                    || pending.contains_key(&slot)
                    || reservations.has_large(slot))
        });
        self.pending = pending;
    }

    fn keep(
        &mut self,
        slot: Slot,
        key: &[u8],
        (lookup, need): (LookupResult, ValueNeed),
        now_ms: u64,
        reservations: &Reservations,
    ) {
        let most = LOADED_BYTES.get() + if reservations.is_empty() { 0 } else { BATCH_BYTES };
        if self.bytes > most {
            self.retain(|other, _, _| other == slot || reservations.has_large(other));
        }
        if self.bytes > most {
            self.retain(|other, _, _| other == slot);
        }
        if self.bytes > most {
            self.retain(|_, _, _| false);
        }
        self.remove(slot, key);
        if lookup.is_err() {
            self.expires_ms = 0;
        }
        let drops_value =
            need == ValueNeed::Unwanted || need == ValueNeed::Optional && self.bytes > UNNEEDED_BYTES.get();
        let lookup = if drops_value
            && let Ok(mut current) = Current::new(lookup.clone(), Probe::default())
            && self.placeholders.replace(&mut current)
        {
            KeptRecord::WithPlaceholder(Box::new(current))
        } else {
            KeptRecord::Whole(lookup)
        };
        self.bytes += size(key, &lookup);
        // A copy: the key may be a part of a large message.
        self.records.entry(slot).or_default().insert(Bytes::copy_from_slice(key), (lookup, now_ms));
    }
}

/// Lets the cache misses for the records of these keys overlap.
pub(crate) fn prefetch<'k>(slot: Slot, keys: impl Iterator<Item = &'k Bytes>, cx: &mut Context<'_>) {
    keys.take(SMALL_BATCH_KEYS).for_each(|key| cx.store.prefetch(slot, key));
}

/// The present record of a key.
#[inline]
pub(crate) fn load(slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> Result<Current, NotLoaded> {
    load_for(ValueNeed::Required, slot, key, cx)
}

/// Like [`load`], perhaps with a placeholder for the value.
pub(crate) fn load_for(
    need: ValueNeed,
    slot: Slot,
    key: &Bytes,
    cx: &mut Context<'_>,
) -> Result<Current, NotLoaded> {
    let kept = cx.replica.acceptor.loaded.records.get_mut(&slot).and_then(|records| records.get_mut(key));
    let mut found = match kept {
        Some((KeptRecord::Whole(lookup), used_ms)) => {
            *used_ms = cx.now.mono_ms;
            Current::new(lookup.clone(), Probe::default()).map_err(NotLoaded::from)
        }
        Some((KeptRecord::WithPlaceholder(current), used_ms)) if need != ValueNeed::Required => {
            *used_ms = cx.now.mono_ms;
            Ok(Current::clone(current))
        }
        _ if cx.replica.acceptor.reservations.has_large(slot) => find_blocking(need, slot, key, cx),
        _ => find(need, slot, key, cx),
    };
    if need == ValueNeed::Unwanted
        && let Ok(current) = &mut found
    {
        cx.replica.acceptor.loaded.placeholders.replace(current);
    }
    found
}

/// Whether [`Step::SlotLoaded`] will follow, or the end of a search for keys to evict.
pub(crate) fn is_loading(slot: Slot, cx: &Context<'_>) -> bool {
    cx.replica.acceptor.loaded.pending.contains_key(&slot) || cx.quotas().blocks_queue(slot)
}

/// Waits for the disk, so that a large change need not run again for each of its records.
fn find_blocking(
    need: ValueNeed,
    slot: Slot,
    key: &Bytes,
    cx: &mut Context<'_>,
) -> Result<Current, NotLoaded> {
    let read = if cx.is_parked(slot, key) { None } else { cx.store.get_blocking(slot, key) };
    // A failed read is repeated as a job, which reports the damage.
    let Some(read) = read.filter(|it| it.result.is_ok()) else { return find(need, slot, key, cx) };
    if read.probe.tables_read > 0 {
        // A copy: the record may be a small part of its block.
        let copy = |found: Found| Found { record: Bytes::copy_from_slice(&found.record), ..found };
        let (acceptor, lookup) = (&mut cx.replica.acceptor, read.result.map(|found| found.map(copy)));
        acceptor.loaded.keep(slot, key, (lookup.clone(), need), cx.now.mono_ms, &acceptor.reservations);
        return Current::new(lookup, read.probe).map_err(NotLoaded::from);
    }
    Current::new(read.result, read.probe).map_err(NotLoaded::from)
}

/// Like [`load_for`], for a caller that changes the record. Tasks that wait for the disk must run before that.
pub(crate) fn load_to_change(
    need: ValueNeed,
    slot: Slot,
    key: &Bytes,
    cx: &mut Context<'_>,
) -> Result<Current, NotLoaded> {
    if cx.is_parked(slot, key) { find(need, slot, key, cx) } else { load_for(need, slot, key, cx) }
}

fn find(need: ValueNeed, slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> Result<Current, NotLoaded> {
    if let Some(keys) = cx.replica.acceptor.loaded.pending.get_mut(&slot) {
        if let Some(earlier) = keys.get_mut(key) {
            *earlier = need.max(*earlier);
            return Err(NotLoaded::Pending);
        }
        if keys.len() >= BATCH_LOADS.get() {
            return Err(NotLoaded::Pending);
        }
    }
    let mut task = Some(Task::Load(key.clone()));
    match (Parked::find(slot, key, &mut task, cx), task) {
        (Some((lookup, probe)), _) => Current::new(lookup, probe).map_err(NotLoaded::from),
        (None, None) => {
            cx.replica.acceptor.loaded.pending.entry(slot).or_default().insert(key.clone(), need);
            Err(NotLoaded::Pending)
        }
        // Too many tasks wait for the disk. If some are for this slot, the next try gets further.
        (None, Some(_)) if cx.replica.acceptor.loaded.pending.contains_key(&slot) => Err(NotLoaded::Pending),
        (None, Some(_)) => Err(LoadError::Io.into()),
    }
}

/// Calls `load` for all keys, so that the disk reads them at the same time.
pub(crate) fn load_all<K>(
    keys: impl Iterator<Item = K>,
    mut load: impl FnMut(K) -> Result<Current, NotLoaded>,
) -> Result<Vec<Current>, NotLoaded> {
    let (mut all, mut missing) = (Vec::with_capacity(keys.size_hint().0), None);
    for key in keys {
        match load(key) {
            Ok(current) => all.push(current),
            Err(NotLoaded::Pending) => missing = Some(NotLoaded::Pending),
            Err(failed) => return Err(failed),
        }
    }
    missing.map_or(Ok(all), Err)
}

/// Loads the records of one batch for an owner, which needs no old value to check, accept or enter a write.
#[derive(Default)]
pub(crate) struct BoundedLoader {
    held_bytes: usize,
}

impl BoundedLoader {
    #[inline]
    pub(crate) fn load(
        &mut self,
        key: &[u8],
        load: impl FnOnce(ValueNeed) -> Result<Current, NotLoaded>,
    ) -> Result<Current, NotLoaded> {
        let need = match self.held_bytes {
            _ if !crate::records::key::is_namespaced(key) => ValueNeed::Required,
            bytes if bytes < UNNEEDED_BYTES.get() => ValueNeed::Optional,
            _ => ValueNeed::Unwanted,
        };
        load(need).inspect(|current| self.held_bytes += current.encoded.len())
    }

    pub(crate) fn load_all<'k>(
        slot: Slot,
        keys: impl Iterator<Item = &'k Bytes>,
        cx: &mut Context<'_>,
    ) -> Result<Vec<Current>, NotLoaded> {
        let mut loader = BoundedLoader::default();
        load_all(keys, |key| loader.load(key, |need| load_for(need, slot, key, cx)))
    }
}

/// The disk has answered a [`Task::Load`].
pub(crate) fn loaded(slot: Slot, key: Bytes, lookup: LookupResult, cx: &mut Context<'_>) {
    let all = &mut cx.replica.acceptor.loaded;
    let need = all.pending.get_mut(&slot).and_then(|keys| keys.remove(&key)).unwrap_or(ValueNeed::Required);
    let is_last = all.pending.get(&slot).is_none_or(BTreeMap::is_empty);
    all.keep(slot, &key, (lookup, need), cx.now.mono_ms, &cx.replica.acceptor.reservations);
    if is_last {
        all.pending.remove(&slot);
        cx.queue_step(Step::SlotLoaded(slot));
    }
}
