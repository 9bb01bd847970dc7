//! The keys that the requests of a run read and write, on the proposer's own records (rules R49 and R51).

use super::{
    flush::RunFlushes,
    source::{Budget, NotRun, Source},
};
use crate::{
    base::ids::{Dot, Lsn},
    bug::Bug,
    changes::change::{Channel, Effect, Entry, KeyHistory, Unavailable, View},
    changes::events::{EventClass, EventFlags, Messages},
    changes::flush::{DatabaseSet, FlushMarker},
    changes::pages::{PageId, generation_of, names},
    changes::transaction::{AttemptId, Lock},
    local::replica::proposals::loaded::{NotLoaded, prefetch},
    local::replica::proposals::placeholders::{Placeholders, ValueNeed},
    local::replica::quota::{Demand, Fit, RunUsage},
    local::replica::{Context, FlushMarkers, ObservedSlots},
    operations::rmw::{PublishingResult, RmwResult},
    records::key::{self, StoredKey},
    records::slot::Slot,
    records::storage::LoadError,
    records::version::{Kind, Record, Retries, Version},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, btree_map},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;
use core::cell::RefCell;

/// A key of a batch.
#[derive(Clone, Debug)]
pub(crate) struct KeyState {
    pub(crate) record: Arc<Record>,
    /// The log position of the record.
    pub(crate) lsn: Lsn,
    /// When the record was read, in wall-clock milliseconds. A sibling may expire before the proposal.
    pub(crate) read_ms: u64,
    /// What [`Keys::added_bytes`] has counted for the key.
    counted_bytes: usize,
    /// The value after the requests so far.
    pub(crate) value: Option<Entry>,
    pub(crate) is_changed: bool,
    /// The change has left the value the same for clients, so the key keeps its revision (rule R93).
    pub(crate) is_reorganized: bool,
    /// See [`View::restore`].
    pub(crate) is_restored: bool,
    /// The key gets a write even if its value stays.
    pub(crate) is_pinned: bool,
    /// The write of a pinned key is the tombstone that decides its expiry (rule R76).
    pub(crate) is_overdue: bool,
    /// A flush has deleted the value in the record. Then the key is overdue too (rule R88).
    is_flushed: bool,
    /// The record has a placeholder for its value, and so has `value` until it is changed (rule R89).
    pub(crate) has_placeholder: bool,
    /// See [`View::overwrite`].
    pub(crate) is_overwritten: bool,
    /// What the last overwrite has stored.
    pub(crate) plain_value: Option<Entry>,
    pub(crate) retries: Option<Arc<Retries>>,
    /// See [`Changed::writer`](crate::changes::change::Changed::writer). 0 if several connections have written the key.
    pub(crate) writer: u64,
}

impl KeyState {
    /// Whether the latest write of the record was made without Paxos, so that a batch that reads the key must seal it.
    pub(super) fn needs_seal(&self) -> bool {
        let record = &self.record;
        let is_plain = record.mark.is_some_and(|(_, dot)| !dot.actor.decides());
        let has_causal = record.versions.iter().any(|version| version.kind == Kind::Causal);
        let repeated = record.retries.as_ref().and_then(|(_, retries)| retries.repeated);
        is_plain || has_causal && repeated.is_none_or(|it| !it.knows(record))
    }

    /// Whether the key is written or expires. A flush has its own invalidation.
    pub(super) fn changes_for_clients(&self) -> bool {
        self.is_changed && !self.is_reorganized || self.is_overdue && !self.is_flushed
    }

    fn holds_placeholder(&self) -> bool {
        self.has_placeholder && !self.is_changed && self.value.is_some()
    }

    /// About how many bytes the key adds to the batch.
    fn bytes(&self, key: &[u8]) -> usize {
        let keeps_siblings = self.value.as_ref().is_some_and(|entry| entry.has_siblings);
        let value = if self.is_changed && !keeps_siblings || self.is_overdue {
            self.value.as_ref().map_or(0, |entry| entry.bytes.len())
        } else if self.is_changed || self.is_pinned || self.needs_seal() {
            let plain = self.record.versions.iter().find(|version| version.kind == Kind::Register);
            plain.and_then(Version::entry).map_or(0, |entry| entry.bytes.len())
        } else {
            return key.len();
        };
        let tokens = self.retries.as_ref().map_or(0, |retries| retries.list.len());
        key.len() + value + 64 + 32 * self.record.seen.ranges().len() + 112 * tokens
    }
}

/// What a request does with the state of a key. A change needs an entry in the undo log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StateAccess {
    Read,
    Change,
}

/// The keys that the requests of a run have used so far.
pub(crate) struct Keys<'a, 'b> {
    pub(crate) source: Source<'a, 'b>,
    pub(crate) used: BTreeMap<Bytes, KeyState>,
    /// What the present request has replaced in `used`. `None` for the first request, which is never rolled back.
    pub(crate) undo: Option<Vec<(Bytes, Option<KeyState>)>>,
    peeked: BTreeMap<Bytes, (Arc<Record>, Lsn)>,
    /// When the first value in `used` expires, in wall-clock milliseconds.
    pub(crate) expires_ms: u64,
    pub(crate) usage: RunUsage,
    pub(crate) flushes: Option<RunFlushes>,
    pub(crate) events: EventFlags,
    /// Of the present request.
    pub(crate) messages: Messages,
    /// How many keys of clients it has found expired.
    expired: usize,
    /// Whether its client's level is strict.
    pub(crate) is_strict: bool,
    /// Whether it gets locks as values.
    pub(crate) sees_locks: bool,
    /// The key at which it must wait, and who holds that.
    pub(crate) locked: Option<(Bytes, AttemptId)>,
}

impl<'a, 'b> Keys<'a, 'b> {
    pub(crate) fn new(slot: Slot, budget: Budget, cx: &'a mut Context<'b>) -> Keys<'a, 'b> {
        let events = ObservedSlots::of(slot, cx).map(|it| it.events).unwrap_or_default();
        let source = Source {
            slot,
            cx,
            undecided: None,
            budget,
            work: 0,
            spent_us: 0,
            is_over_budget: false,
            missing: None,
        };
        Keys {
            source,
            used: BTreeMap::new(),
            undo: None,
            peeked: BTreeMap::new(),
            expires_ms: u64::MAX,
            usage: RunUsage::default(),
            flushes: None,
            events,
            messages: Messages::default(),
            expired: 0,
            is_strict: false,
            sees_locks: false,
            locked: None,
        }
    }

    /// Makes a key a part of the batch.
    pub(crate) fn state(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.include(key, StateAccess::Read, ValueNeed::Required)
    }

    /// Like [`Keys::state`], for a caller that changes the state.
    pub(super) fn state_to_change(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.include(key, StateAccess::Change, ValueNeed::Required)
    }

    /// Makes the flush marker a part of the batch. It stays if the present request is rolled back.
    fn include_marker(&mut self) -> Result<&mut RunFlushes, Unavailable> {
        if self.flushes.is_none() {
            let (key, undo) = (FlushMarkers::key(self.source.slot, self.source.cx), self.undo.take());
            let marker = self.state(&key).map(|state| FlushMarker::of(&state.record));
            self.undo = undo;
            match marker? {
                Ok(marker) => self.flushes = Some(RunFlushes { key, marker, is_changed: false }),
                Err(_) => self.source.missing = Some(LoadError::Damaged.into()),
            }
        }
        self.flushes.as_mut().ok_or(Unavailable)
    }

    fn include(
        &mut self,
        key: &Bytes,
        access: StateAccess,
        need: ValueNeed,
    ) -> Result<&mut KeyState, Unavailable> {
        // Without the marker the run is repeated. It continues anyway, so that its other records are loaded meanwhile.
        if self.flushes.is_none() && key::is_namespaced(key) {
            let _is_noted = self.include_marker();
        }
        let Keys { source, used, undo, peeked, expires_ms, flushes, sees_locks, locked, .. } = self;
        // A key is free only in the batch after its resolve, so that no request overtakes those that have waited. A later request of a
        // batch ends the run instead of waiting.
        let mut pass = |record: &Record, value: &Option<Entry>, source: &mut Source<'_, '_>| {
            let holder = value.as_ref().and_then(AttemptId::of_lock).or_else(|| AttemptId::holding(record));
            let Some(holder) = holder.filter(|_| !*sees_locks) else { return Ok(()) };
            locked.get_or_insert_with(|| (key.clone(), holder));
            source.is_over_budget = true;
            Err(Unavailable)
        };
        source.is_over_budget |= used.len() > source.budget.keys;
        let vacant = match used.entry(key.clone()) {
            btree_map::Entry::Vacant(vacant) => vacant,
            btree_map::Entry::Occupied(known) => {
                let state = known.into_mut();
                pass(&state.record, &state.value, source)?;
                if need == ValueNeed::Required && state.holds_placeholder() {
                    state.record = source.load(key, ValueNeed::Required)?.0;
                    state.value = state.record.plain(0).and_then(Version::entry);
                    state.has_placeholder = false;
                }
                if access == StateAccess::Change
                    && let Some(undo) = undo
                {
                    undo.push((key.clone(), Some(state.clone())));
                }
                return Ok(state);
            }
        };
        assert_eq!(Slot::of(key), source.slot, "a change stays in the slot of its key");
        let (mut record, lsn) = peeked.remove(key).map_or_else(|| source.load(key, need), Ok)?;
        let wall_ms = source.cx.now.wall_ms;
        if let Some((_, retries)) = &mut Arc::make_mut(&mut record).retries {
            Arc::make_mut(retries).prepare_next_write(wall_ms);
        }
        let is_flushed = flushes.as_ref().is_some_and(|it| it.deletes(key, &record));
        let value = if is_flushed { None } else { source.value(&record) };
        pass(&record, &value, source)?;
        if value.is_some() {
            *expires_ms = record.live(wall_ms).filter_map(|it| it.expires_ms).fold(*expires_ms, u64::min);
        }
        let retries = record.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
        let is_overdue = value.is_none() && !is_flushed && source.cx.is_overdue(source.slot, key, &record);
        if is_overdue {
            self.messages.notify(self.events, EventClass::Expired, "expired", key);
            self.expired += usize::from(matches!(StoredKey::parse(key), StoredKey::Client(..)));
        }
        let is_pinned = is_overdue || value.is_none() && source.needs_tombstone(key, &record);
        if let Some(undo) = undo {
            undo.push((key.clone(), None));
        }
        Ok(vacant.insert(KeyState {
            has_placeholder: need != ValueNeed::Required && Placeholders::of(source.cx).is_in(&record),
            is_flushed,
            record,
            lsn,
            read_ms: wall_ms,
            counted_bytes: 0,
            value,
            is_changed: false,
            is_reorganized: false,
            is_restored: false,
            is_pinned,
            is_overdue: is_pinned || is_flushed,
            is_overwritten: false,
            plain_value: None,
            writer: 0,
            retries,
        }))
    }

    /// Whether the present request has messages or expired keys.
    pub(super) fn has_events(&self) -> bool {
        self.messages.bytes() | self.expired != 0
    }

    /// Ends a request of this key that has events.
    #[cold]
    pub(super) fn with_messages(
        &mut self,
        result: Result<RmwResult, Unavailable>,
        key: &Bytes,
    ) -> Result<RmwResult, Unavailable> {
        self.source.work += self.messages.bytes();
        let messages =
            (self.messages.bytes() > 0).then(|| core::mem::take(&mut self.messages).into_payload());
        let expired = core::mem::take(&mut self.expired);
        let observed = ObservedSlots::of(self.source.slot, self.source.cx).map(|it| it.namespace);
        let used = || self.used.keys().find_map(|it| key::namespace_of(it));
        let Some(namespace) = key::namespace_of(key).or(observed).or_else(used) else { return result };
        Ok(RmwResult::Publishing(PublishingResult { result: result?, namespace, messages, expired }.into()))
    }

    pub(crate) fn write(&mut self, key: &Bytes, effect: Effect) -> Result<(), Unavailable> {
        self.write_as(0, key, effect)
    }

    pub(super) fn write_as(&mut self, writer: u64, key: &Bytes, effect: Effect) -> Result<(), Unavailable> {
        let value = match effect {
            Effect::None => return Ok(()),
            Effect::Set(entry) => Some(entry),
            Effect::Delete => None,
        };
        self.expires_ms = expiry_ms(&value).min(self.expires_ms);
        let state = self.include(key, StateAccess::Change, ValueNeed::Optional)?;
        state.writer = if state.is_changed && state.writer != writer { 0 } else { writer };
        // A key that a change has created and deleted gets a tombstone, for clients that watch it.
        state.is_changed |=
            state.value.is_some() || value.is_some() || StoredKey::parse(key) != StoredKey::Internal;
        (state.value, state.is_reorganized) = (value, false);
        Ok(())
    }

    /// Evicts keys so that the effects of a change fit into their namespace (rule R65). Returns the answer if they do not fit.
    pub(super) fn make_room<'e>(
        &mut self,
        change: &Bytes,
        effects: impl Iterator<Item = (&'e Bytes, &'e Effect)>,
    ) -> Result<Option<Bytes>, Unavailable> {
        if !self.source.cx.quotas().has_limit(self.source.slot) {
            return Ok(None);
        }
        let (mut demand, mut written) = (Demand::default(), BTreeSet::new());
        for (key, effect) in effects.filter(|(_, effect)| **effect != Effect::None) {
            let Ok(state) = self.include(key, StateAccess::Read, ValueNeed::Optional) else { continue };
            let new = if let Effect::Set(entry) = effect { Some(entry) } else { None };
            let counted = if state.is_changed || state.is_flushed { None } else { Some(&*state.record) };
            demand.add(key, counted, state.value.as_ref(), new);
            written.insert(key);
        }
        let Keys { source, used, usage, undo, flushes, .. } = self;
        usage.flushed_bytes = flushes.as_ref().map_or(0, |it| it.flushed_bytes(source.cx));
        if source.undecided.is_some() {
            usage.count(&demand);
            return Ok(None);
        }
        let is_written = |key: &Bytes| written.contains(key) || used.get(key).is_some_and(|it| it.is_changed);
        let is_read = |key: &Bytes| used.contains_key(key);
        match usage.admit(source.slot, (change, &demand, undo.is_none()), (is_written, is_read), source.cx) {
            Fit::Without(victims) => {
                let evict = |key: &Bytes| {
                    self.messages.notify(self.events, EventClass::Evicted, "evicted", key);
                    self.state_to_change(key).map(|it| {
                        (it.value, it.is_changed, it.is_reorganized, it.writer) = (None, true, false, 0)
                    })
                };
                return victims.iter().map(evict).fold(Ok(()), Result::and).map(|()| None);
            }
            Fit::Refused(reply) => return Ok(Some(reply)),
            Fit::NextBatch => source.is_over_budget = true,
            Fit::Later => source.missing = source.missing.or(Some(NotLoaded::Pending)),
        }
        Err(Unavailable)
    }

    pub(crate) fn put(&mut self, key: &Bytes, value: Option<Entry>) -> Result<RmwResult, Unavailable> {
        let existed = self.state(key)?.value.is_some();
        let wall_ms = self.source.cx.now.wall_ms;
        let effect = match value {
            Some(entry) if entry.expires_ms.is_none_or(|at_ms| at_ms > wall_ms) => Effect::Set(entry),
            None if !existed => Effect::None,
            _ => Effect::Delete,
        };
        if let Some(refusal) = self.make_room(&Bytes::new(), [(key, &effect)].into_iter())? {
            return Ok(RmwResult::Reply(refusal));
        }
        if self.events.is_on() {
            self.messages.notify_set(
                self.events,
                key,
                existed,
                if let Effect::Set(it) = &effect { Some(it.expires_ms.is_some()) } else { None },
            );
        }
        self.write(key, effect).map(|()| RmwResult::written(existed))
    }

    /// Begins the flush that a change of `anchor` requests. Returns the marker as it was.
    #[cold]
    pub(super) fn begin_flush(
        &mut self,
        anchor: &Bytes,
        request: &Effect,
    ) -> Result<RunFlushes, Unavailable> {
        // Only the first request of a run is never rolled back.
        self.source.is_over_budget |= self.undo.is_some();
        if self.source.is_over_budget {
            return Err(Unavailable);
        }
        let flushes = self.include_marker()?;
        let before = flushes.clone();
        if let (Some(namespace), Effect::Set(request)) = (key::namespace_of(anchor), request) {
            flushes.flush(namespace, DatabaseSet::of_request(request));
        }
        self.apply_marker();
        Ok(before)
    }

    /// The marker has changed before the first write of the run.
    pub(super) fn apply_marker(&mut self) {
        let Keys { used, flushes: Some(flushes), source, .. } = self else { return };
        for (key, state) in used {
            state.is_flushed = flushes.deletes(key, &state.record);
            state.is_overdue = state.is_flushed || state.is_pinned;
            state.value = if state.is_flushed { None } else { source.value(&state.record) };
        }
    }

    /// Writes tombstones for the flushed ones among some keys. `finished`: the cutoff of a flush that has no keys left.
    pub(crate) fn reclaim(&mut self, keys: &[Bytes], finished: Option<Dot>) -> Result<(), Unavailable> {
        let flushes = self.include_marker()?;
        if let Some(marker) =
            flushes.marker.as_mut().filter(|it| it.last_cutoff() == finished && !flushes.is_changed)
        {
            marker.note_reclaimed();
            flushes.is_changed = true;
        }
        let pin = |key| {
            self.include(key, StateAccess::Change, ValueNeed::Optional)
                .map(|state| state.is_pinned |= state.is_flushed)
        };
        keys.iter().map(pin).fold(Ok(()), Result::and)
    }

    /// Rolls back what the present request has done.
    pub(super) fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.as_mut().and_then(Vec::pop) {
            match before {
                Some(before) => self.used.insert(key, before),
                None => self.used.remove(&key),
            };
        }
    }

    /// How many bytes the present request has added to the batch. May be negative.
    pub(crate) fn added_bytes(&mut self) -> isize {
        let growth = |key: &Bytes, state: &mut KeyState| {
            let bytes = state.bytes(key);
            bytes as isize - core::mem::replace(&mut state.counted_bytes, bytes) as isize
        };
        match &self.undo {
            Some(undo) => undo.iter().filter_map(|(key, _)| Some(growth(key, self.used.get_mut(key)?))).sum(),
            None => self.used.iter_mut().map(|(key, state)| growth(key, state)).sum(),
        }
    }

    /// Deletes pages of a generation, unless its header leads to a root that names the generation (rule R55).
    pub(crate) fn sweep(&mut self, generation: u64, pages: &[Bytes]) -> Result<(), Unavailable> {
        let (slot, wall_ms, trusts_clock) =
            (self.source.slot, self.source.cx.now.wall_ms, self.source.cx.clocks.may_collect());
        // All loads begin at once.
        let missing = pages.iter().filter(|page| self.state(page).is_err()).count();
        let header = PageId::header(generation).key(slot);
        if let Some(root) = self.state(&header)?.value.clone().filter(|it| Slot::of(&it.bytes) == slot)
            && !self.source.cx.config.bug.is(Bug::SweepAlone)
        {
            let is_used = self.used.contains_key(&root.bytes);
            let state = self.state_to_change(&root.bytes)?;
            let is_named = match state.is_changed {
                true => state.value.as_ref().and_then(generation_of) == Some(generation),
                false => names(&state.record, generation, wall_ms, trusts_clock),
            };
            if is_named {
                // After a leap of the clocks, a sharded key is kept until a client finds it expired.
                state.is_pinned &= is_used || key::is_namespaced(&root.bytes);
                return Ok(());
            }
            // A server with a slower clock must not bring an expired root back.
            state.is_pinned |= state.record.versions.iter().any(|it| it.typed && it.expired(wall_ms));
        }
        if missing > 0 {
            return Err(Unavailable);
        }
        pages.iter().chain([&header]).try_for_each(|page| self.write(page, Effect::Delete))
    }
}

fn expiry_ms(value: &Option<Entry>) -> u64 {
    value.as_ref().and_then(|entry| entry.expires_ms).unwrap_or(u64::MAX)
}

impl View for RefCell<Keys<'_, '_>> {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        Ok(self.borrow_mut().state(key)?.value.clone())
    }

    fn exists(&self, key: &Bytes) -> Result<bool, Unavailable> {
        Ok(self.borrow_mut().include(key, StateAccess::Read, ValueNeed::Optional)?.value.is_some())
    }

    fn preload(&self, keys: &[&Bytes]) -> Result<(), Unavailable> {
        let Keys { source, used, peeked, .. } = &mut *self.borrow_mut();
        let preload = |key: &&Bytes| {
            if let btree_map::Entry::Vacant(vacant) = peeked.entry(Bytes::clone(key))
                && let (record, lsn) = source.load(key, ValueNeed::Optional)?
                && !Placeholders::of(source.cx).is_in(&record)
            {
                vacant.insert((record, lsn));
            }
            Ok(())
        };
        keys.iter().filter(|key| !used.contains_key(**key)).map(preload).fold(Ok(()), Result::and)
    }

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        let keys = &mut *self.borrow_mut();
        let watermark = keys.source.cx.watermarks(keys.source.slot).watermark;
        let state = keys.state(key)?;
        Ok(if state.is_changed && !state.is_reorganized {
            KeyHistory::JustWritten
        } else {
            KeyHistory::of(&state.record, watermark)
        })
    }

    fn before_lock(&self, key: &Bytes) -> Result<Bytes, Unavailable> {
        let keys = &mut *self.borrow_mut();
        let state = keys.state(key)?;
        let kept = (!state.is_changed).then(|| Lock::keep(&state.record, state.value.is_some()));
        keys.source.is_over_budget |= kept.is_none();
        kept.ok_or(Unavailable)
    }

    fn wait_at_lock(&self, key: &Bytes) {
        let keys = &mut *self.borrow_mut();
        keys.sees_locks = false;
        let _is_noted = keys.state(key);
    }

    fn restore(&self, key: &Bytes) {
        if let Ok(state) = self.borrow_mut().state_to_change(key) {
            state.is_restored = true;
        }
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        let source = &mut self.borrow_mut().source;
        source.is_over_budget |= source.budget.on_excess == NotRun::Large;
        if source.is_over_budget { Err(Unavailable) } else { Ok(()) }
    }

    fn prefetch(&self, keys: &[Bytes]) {
        let source = &mut self.borrow_mut().source;
        prefetch(source.slot, keys.iter(), source.cx);
    }

    fn note_time(&self, us: u64) {
        self.borrow_mut().source.spent_us += us;
    }

    fn subscribers(&self, channel: &Channel) -> Result<u32, Unavailable> {
        Ok(self.borrow().source.cx.subscribers(channel))
    }

    fn overwrite(&self, key: &Bytes, value: Option<Entry>) {
        // A strict delete must not report that it found nothing, and still remove a concurrent `SET` (rule R38).
        let ranks_by_time = value.is_some() || !self.borrow().is_strict;
        if let Ok(state) = self.borrow_mut().include(key, StateAccess::Change, ValueNeed::Optional) {
            // The effect of the change replaces a placeholder, unless the change is refused.
            state.is_changed |= !state.holds_placeholder();
            state.is_overwritten |= ranks_by_time;
            state.plain_value = value;
        }
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        let keys = &mut *self.borrow_mut();
        if let Some(state) = keys.used.get(key) {
            return Ok(if state.holds_placeholder() {
                keys.state(key)?.value.clone()
            } else {
                state.value.clone()
            });
        }
        let (record, _) = match keys.peeked.entry(key.clone()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(vacant) => vacant.insert(keys.source.load(key, ValueNeed::Required)?),
        };
        Ok(keys.source.value(record))
    }
}
