//! The keys that the requests of a run read and write, on the proposer's own records (rules R49 and R51).

use crate::{
    bug::Bug,
    change::{Changed, Effect, Entry, KeyHistory, Target, Unavailable, View},
    coordinator::rmw::{RmwResult, request::look_up_token},
    ids::Lsn,
    key::StoredKey,
    limits::{BATCH_BYTES, BATCH_KEYS, LOADED_BYTES, SMALL_BATCH_BYTES, SMALL_BATCH_KEYS, SMALL_RUN_BYTES},
    message::Batch,
    pages::{PageId, generation_of, names},
    replica::{
        Context,
        batch::{NotLoaded, load, prefetch},
        quota::{Demand, Fit, RunUsage},
    },
    request::Rejected,
    sizes::Sizes,
    slot::Slot,
    version::{Kind, Record, Retries, RetryStatus, RetryToken, Version},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, btree_map},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;
use core::cell::RefCell;

/// Why a run has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NotRun {
    /// Records are being loaded for the first so many requests.
    Loading(usize),
    /// The first request is large, and must wait for its turn.
    Large,
    /// The first request cannot run.
    Rejected(Rejected),
}

/// A key of a batch.
#[derive(Clone, Debug)]
pub(super) struct KeyState {
    pub(super) record: Arc<Record>,
    /// The log position of the record.
    pub(super) lsn: Lsn,
    /// What [`Keys::added_bytes`] has counted for the key.
    counted_bytes: usize,
    /// The value after the requests so far.
    pub(super) value: Option<Entry>,
    pub(super) is_changed: bool,
    /// The key gets a write even if its value stays.
    pub(super) is_pinned: bool,
    /// The write of a pinned key is the tombstone that decides its expiry (rule R76).
    pub(super) is_overdue: bool,
    /// See [`View::overwrite`].
    pub(super) is_overwritten: bool,
    /// What the last overwrite has stored.
    pub(super) plain_value: Option<Entry>,
    pub(super) retries: Option<Arc<Retries>>,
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

    /// About how many bytes the key adds to the batch.
    fn bytes(&self, key: &[u8]) -> usize {
        let value = match () {
            () if self.is_changed || self.is_overdue => {
                self.value.as_ref().map_or(0, |entry| entry.bytes.len())
            }
            () if self.is_pinned || self.needs_seal() => {
                let plain = self.record.versions.iter().find(|version| version.kind == Kind::Register);
                plain.and_then(Version::entry).map_or(0, |entry| entry.bytes.len())
            }
            () => return key.len(),
        };
        let tokens = self.retries.as_ref().map_or(0, |retries| retries.list.len());
        key.len() + value + 64 + 32 * self.record.seen.ranges().len() + 112 * tokens
    }
}

/// What the first request of a run may use.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) keys: usize,
    pub(super) written_bytes: usize,
    pub(super) read_bytes: usize,
    /// What becomes of a request that needs more.
    pub(super) beyond: NotRun,
}

impl Budget {
    pub(super) fn of(is_large: bool, cx: &Context<'_>) -> Budget {
        let refused = NotRun::Rejected(Rejected::RecordTooLarge);
        let (keys, written_bytes, read_bytes, beyond) = match is_large {
            // The owners must keep all records in memory at once.
            _ if cx.sizes() != Sizes::LARGE => {
                (SMALL_BATCH_KEYS, SMALL_BATCH_BYTES, LOADED_BYTES / 4 * 3, refused)
            }
            true => (BATCH_KEYS, BATCH_BYTES, BATCH_BYTES, refused),
            false => (cx.config.capacity.small_batch_keys, SMALL_BATCH_BYTES, SMALL_RUN_BYTES, NotRun::Large),
        };
        Budget { keys, written_bytes, read_bytes, beyond }
    }
}

/// Loads the records of a run.
pub(super) struct Source<'a, 'b> {
    pub(super) slot: Slot,
    pub(super) cx: &'a mut Context<'b>,
    /// The run assumes that this batch will be decided.
    pub(super) undecided: Option<&'a Batch>,
    pub(super) budget: Budget,
    /// Bytes that were read or answered. They stand for the time that the run has taken.
    pub(super) work: usize,
    /// See [`View::note_time`].
    pub(super) spent_us: u64,
    /// The present request has exceeded the budget, and gets no further record.
    pub(super) is_exhausted: bool,
    pub(super) missing: Option<NotLoaded>,
}

impl Source<'_, '_> {
    fn load(&mut self, key: &Bytes) -> Result<(Arc<Record>, Lsn), Unavailable> {
        self.is_exhausted |= self.work > self.budget.read_bytes;
        if self.is_exhausted {
            return Err(Unavailable);
        }
        let mut current = load(self.slot, key, self.cx).map_err(|why| {
            self.missing = self.missing.filter(|first| *first != NotLoaded::Pending).or(Some(why));
            Unavailable
        })?;
        self.work += current.encoded.len();
        if let Some(write) = self.undecided.and_then(|batch| batch.write_of(key)) {
            if self.cx.config.bug.is(crate::bug::Bug::EarlyRunOnOldValues) {
                let payload = crate::coordinator::rmw::request::register(&current.record, self.cx);
                current.record.join_write(&crate::version::Write { payload, ..(**write).clone() });
            } else {
                current.record.join_write(write);
            }
            self.work += write.value_bytes().saturating_sub(current.encoded.len());
        }
        Ok((Arc::new(current.record), current.lsn))
    }
}

/// The keys that the requests of a run have used so far.
pub(super) struct Keys<'a, 'b> {
    pub(super) source: Source<'a, 'b>,
    pub(super) used: BTreeMap<Bytes, KeyState>,
    /// What the present request has replaced in `used`. `None` for the first request, which is never taken back.
    pub(super) undo: Option<Vec<(Bytes, Option<KeyState>)>>,
    peeked: BTreeMap<Bytes, (Arc<Record>, Lsn)>,
    /// When the first value in `used` expires, in wall-clock milliseconds.
    pub(super) expires_ms: u64,
    pub(super) usage: RunUsage,
}

impl<'a, 'b> Keys<'a, 'b> {
    pub(super) fn new(slot: Slot, budget: Budget, cx: &'a mut Context<'b>) -> Keys<'a, 'b> {
        let source = Source {
            slot,
            cx,
            undecided: None,
            budget,
            work: 0,
            spent_us: 0,
            is_exhausted: false,
            missing: None,
        };
        Keys {
            source,
            used: BTreeMap::new(),
            undo: None,
            peeked: BTreeMap::new(),
            expires_ms: u64::MAX,
            usage: RunUsage::default(),
        }
    }

    /// Makes a key a part of the batch.
    pub(super) fn state(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.enter(key, false)
    }

    /// Like [`Keys::state`], for a caller that changes the state.
    fn state_to_change(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.enter(key, true)
    }

    fn enter(&mut self, key: &Bytes, changes: bool) -> Result<&mut KeyState, Unavailable> {
        let Keys { source, used, undo, peeked, expires_ms, .. } = self;
        source.is_exhausted |= used.len() > source.budget.keys;
        let vacant = match used.entry(key.clone()) {
            btree_map::Entry::Vacant(vacant) => vacant,
            btree_map::Entry::Occupied(known) => {
                if changes && let Some(undo) = undo {
                    undo.push((key.clone(), Some(known.get().clone())));
                }
                return Ok(known.into_mut());
            }
        };
        assert_eq!(Slot::of(key), source.slot, "a change stays in the slot of its key");
        let (mut record, lsn) = peeked.remove(key).map_or_else(|| source.load(key), Ok)?;
        let wall_ms = source.cx.now.wall_ms;
        if let Some((_, retries)) = &mut Arc::make_mut(&mut record).retries {
            Arc::make_mut(retries).prepare_next_write(false, wall_ms);
        }
        let value = record.plain(wall_ms).and_then(Version::entry);
        *expires_ms = expiry_ms(&value).min(*expires_ms);
        let retries = record.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
        let is_overdue = value.is_none() && source.cx.is_overdue(source.slot, key, &record);
        undo.iter_mut().for_each(|undo| undo.push((key.clone(), None)));
        Ok(vacant.insert(KeyState {
            record,
            lsn,
            counted_bytes: 0,
            value,
            is_changed: false,
            is_pinned: is_overdue,
            is_overdue,
            is_overwritten: false,
            plain_value: None,
            retries,
        }))
    }

    fn write(&mut self, key: &Bytes, effect: Effect) -> Result<(), Unavailable> {
        let value = match effect {
            Effect::None => return Ok(()),
            Effect::Set(entry) => Some(entry),
            Effect::Delete => None,
        };
        self.expires_ms = expiry_ms(&value).min(self.expires_ms);
        let state = self.state_to_change(key)?;
        // A key that a change has created and deleted gets a tombstone, for clients that watch it.
        state.is_changed |=
            state.value.is_some() || value.is_some() || StoredKey::parse(key) != StoredKey::Internal;
        state.value = value;
        Ok(())
    }

    /// Evicts keys so that the effects of a change fit into their namespace (rule R65). Returns the answer if they do not fit.
    fn make_room<'e>(
        &mut self,
        change: &Bytes,
        effects: impl Iterator<Item = (&'e Bytes, &'e Effect)>,
    ) -> Result<Option<Bytes>, Unavailable> {
        if !self.source.cx.quotas().limit_slot(self.source.slot) {
            return Ok(None);
        }
        let (mut demand, mut written) = (Demand::default(), BTreeSet::new());
        for (key, effect) in effects.filter(|(_, effect)| **effect != Effect::None) {
            let Ok(state) = self.state(key) else { continue };
            let new = if let Effect::Set(entry) = effect { Some(entry) } else { None };
            demand.add(key, (!state.is_changed).then_some(&state.record), state.value.as_ref(), new);
            written.insert(key);
        }
        let Keys { source, used, usage, undo, .. } = self;
        if source.undecided.is_some() {
            usage.count(&demand);
            return Ok(None);
        }
        let is_written = |key: &Bytes| written.contains(key) || used.get(key).is_some_and(|it| it.is_changed);
        match usage.admit(source.slot, (change, &demand, undo.is_none()), is_written, source.cx) {
            Fit::Without(victims) => {
                let evict =
                    |key| self.state_to_change(key).map(|it| (it.value, it.is_changed) = (None, true));
                return victims.iter().map(evict).fold(Ok(()), Result::and).map(|()| None);
            }
            Fit::Refused(reply) => return Ok(Some(reply)),
            Fit::NextBatch => source.is_exhausted = true,
            Fit::Later => source.missing = source.missing.or(Some(NotLoaded::Pending)),
        }
        Err(Unavailable)
    }

    pub(super) fn put(&mut self, key: &Bytes, value: Option<Entry>) -> Result<RmwResult, Unavailable> {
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
        self.write(key, effect).map(|()| RmwResult::Deleted(existed))
    }

    /// Takes back what the present request has done.
    pub(super) fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.as_mut().and_then(Vec::pop) {
            match before {
                Some(before) => self.used.insert(key, before),
                None => self.used.remove(&key),
            };
        }
    }

    /// How many bytes the present request has added to the batch. May be negative.
    pub(super) fn added_bytes(&mut self) -> isize {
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
    pub(super) fn sweep(&mut self, generation: u64, pages: &[Bytes]) -> Result<(), Unavailable> {
        let (slot, wall_ms, trusts_clock) =
            (self.source.slot, self.source.cx.now.wall_ms, self.source.cx.clocks.may_collect());
        // All loads begin at once.
        let missing = pages.iter().filter(|page| self.state(page).is_err()).count();
        let header = PageId::header(generation).key(slot);
        if let Some(root) = self.state(&header)?.value.clone().filter(|it| Slot::of(&it.bytes) == slot)
            && !self.source.cx.config.bug.is(Bug::SweepAlone)
        {
            let state = self.state_to_change(&root.bytes)?;
            let is_named = match state.is_changed {
                true => state.value.as_ref().and_then(generation_of) == Some(generation),
                false => names(&state.record, generation, wall_ms, trusts_clock),
            };
            if is_named {
                return Ok(());
            }
            // A server with a slower clock must not bring an expired root back.
            state.is_pinned |= state.record.versions.iter().any(|it| it.typed && it.expired(wall_ms));
        }
        (missing == 0).then_some(()).ok_or(Unavailable)?;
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

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        let keys = &mut *self.borrow_mut();
        let watermark = keys.source.cx.watermarks(keys.source.slot).watermark;
        let state = keys.state(key)?;
        Ok(if state.is_changed { KeyHistory::JustWritten } else { KeyHistory::of(&state.record, watermark) })
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        let source = &mut self.borrow_mut().source;
        source.is_exhausted |= source.budget.beyond == NotRun::Large;
        if source.is_exhausted { Err(Unavailable) } else { Ok(()) }
    }

    fn prefetch(&self, keys: &[Bytes]) {
        let source = &mut self.borrow_mut().source;
        prefetch(source.slot, keys.iter(), source.cx);
    }

    fn note_time(&self, us: u64) {
        self.borrow_mut().source.spent_us += us;
    }

    fn overwrite(&self, key: &Bytes, value: Option<Entry>) {
        if let Ok(state) = self.borrow_mut().state_to_change(key) {
            state.is_changed = true;
            state.is_overwritten = true;
            state.plain_value = value;
        }
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        let keys = &mut *self.borrow_mut();
        if let Some(state) = keys.used.get(key) {
            return Ok(state.value.clone());
        }
        let (record, _) = match keys.peeked.entry(key.clone()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(vacant) => vacant.insert(keys.source.load(key)?),
        };
        Ok(record.plain(keys.source.cx.now.wall_ms).and_then(Version::entry))
    }
}

/// Applies a change, unless its retry token shows that it has taken effect.
pub(super) fn apply(
    keys: &RefCell<Keys<'_, '_>>,
    key: &Bytes,
    (change, token): (&Bytes, Option<RetryToken>),
) -> Result<RmwResult, Unavailable> {
    let (function, conditions, watermark) = {
        let Source { cx, slot, .. } = &keys.borrow().source;
        (cx.config.apply, cx.conditions(), cx.watermarks(*slot).watermark)
    };
    let KeyState { value: old, retries, .. } = keys.borrow_mut().state(key)?.clone();
    match token.map_or(RetryStatus::New, |token| look_up_token(retries.as_deref(), token, watermark)) {
        RetryStatus::New => {}
        RetryStatus::Before(ended) => return Ok(ended.into()),
        RetryStatus::Forgotten => return Ok(RmwResult::Unclear),
    }
    let Changed { effect, others, reply, unstored_bytes } =
        function(change, Target { key, old: old.as_ref(), others: keys }, conditions);
    let keys = &mut *keys.borrow_mut();
    let effects = others.iter().map(|(key, effect)| (key, effect)).chain([(key, &effect)]);
    // The sharded keyspace has temporary keys in the same slot.
    let effects =
        effects.filter(|(other, _)| crate::key::is_namespaced(key) || !crate::key::is_temporary(other));
    if let Some(refusal) = keys.make_room(change, effects)? {
        return Ok(RmwResult::Reply(refusal));
    }
    let effects = others.into_iter().chain([(key.clone(), effect)]);
    effects.map(|(key, effect)| keys.write(&key, effect)).fold(Ok(()), Result::and)?;
    if let Some(token) = token {
        let state = keys.state_to_change(key)?;
        let retries = Arc::make_mut(state.retries.get_or_insert_default());
        retries.by_use = true;
        retries.note(token, &reply.slice(unstored_bytes..), conditions.wall_ms);
        state.is_pinned = true;
    }
    keys.source.work += reply.len();
    Ok(RmwResult::Reply(reply))
}
