//! Runs requests on the proposer's own records, and notes every key that they read or write (rules R49 and R51).

use super::super::accept::Draft;
use crate::{
    bug::Bug,
    change::{Changed, Effect, Entry, KeyHistory, Target, Unavailable, View},
    coordinator::{
        mint::residue,
        rmw::{
            Results, RmwResult,
            request::{RmwRequest, look_up_token, register},
        },
    },
    expiry::verdict,
    hlc::Hlc,
    key::StoredKey,
    limits::{
        BATCH_BYTES, BATCH_KEYS, BATCH_RUN_BYTES, BATCH_RUN_US, CHANGE_BYTES, LOADED_BYTES,
        SMALL_BATCH_BYTES, SMALL_BATCH_KEYS, SMALL_RUN_BYTES,
    },
    message::OpId,
    pages::{PageId, generation_of, names},
    replica::{
        Context,
        batch::{NotLoaded, load},
        quota::{Demand, Fit, RunUsage},
    },
    request::Rejected,
    sizes::Sizes,
    slot::Slot,
    version::{Kind, Payload, Record, Repeated, Retries, RetryStatus, RetryToken, Version, Write},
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
struct KeyState {
    record: Arc<Record>,
    /// The value after the requests so far.
    value: Option<Entry>,
    is_changed: bool,
    /// The key gets a write even if its value stays.
    is_pinned: bool,
    /// The write of a pinned key is the tombstone that decides its expiry (rule R76).
    is_overdue: bool,
    /// See [`View::overwrite`].
    is_overwritten: bool,
    /// What the last overwrite has stored.
    plain_value: Option<Entry>,
    retries: Option<Arc<Retries>>,
}

impl KeyState {
    /// Whether the latest write of the record was made without Paxos, so that a batch that reads the key must seal it.
    fn needs_seal(&self) -> bool {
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
struct Budget {
    keys: usize,
    written_bytes: usize,
    read_bytes: usize,
    /// What becomes of a request that needs more.
    beyond: NotRun,
}

impl Budget {
    fn of(is_large: bool, cx: &Context<'_>) -> Budget {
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
struct Source<'a, 'b> {
    slot: Slot,
    cx: &'a mut Context<'b>,
    budget: Budget,
    /// Bytes that were read or answered. They stand for the time that the run has taken.
    work: usize,
    /// See [`View::note_time`].
    spent_us: u64,
    /// The present request has exceeded the budget, and gets no further record.
    is_exhausted: bool,
    missing: Option<NotLoaded>,
}

impl Source<'_, '_> {
    fn load(&mut self, key: &Bytes) -> Result<Record, Unavailable> {
        self.is_exhausted |= self.work > self.budget.read_bytes;
        if self.is_exhausted {
            return Err(Unavailable);
        }
        let current = load(self.slot, key, self.cx).map_err(|why| {
            self.missing = self.missing.filter(|first| *first != NotLoaded::Pending).or(Some(why));
            Unavailable
        })?;
        self.work += current.encoded.len();
        Ok(current.record)
    }
}

/// The keys that the requests of a run have used so far.
struct Keys<'a, 'b> {
    source: Source<'a, 'b>,
    used: BTreeMap<Bytes, KeyState>,
    /// What the present request has replaced in `used`. `None` for the first request, which is never taken back.
    undo: Option<Vec<(Bytes, Option<KeyState>)>>,
    peeked: BTreeMap<Bytes, Arc<Record>>,
    usage: RunUsage,
}

impl<'a, 'b> Keys<'a, 'b> {
    fn new(slot: Slot, budget: Budget, cx: &'a mut Context<'b>) -> Keys<'a, 'b> {
        let source = Source { slot, cx, budget, work: 0, spent_us: 0, is_exhausted: false, missing: None };
        Keys {
            source,
            used: BTreeMap::new(),
            undo: None,
            peeked: BTreeMap::new(),
            usage: RunUsage::default(),
        }
    }

    /// Makes a key a part of the batch.
    fn state(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.enter(key, false)
    }

    /// Like [`Keys::state`], for a caller that changes the state.
    fn state_to_change(&mut self, key: &Bytes) -> Result<&mut KeyState, Unavailable> {
        self.enter(key, true)
    }

    fn enter(&mut self, key: &Bytes, changes: bool) -> Result<&mut KeyState, Unavailable> {
        let Keys { source, used, undo, peeked, .. } = self;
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
        let mut record = peeked.remove(key).map_or_else(|| source.load(key).map(Arc::new), Ok)?;
        let wall_ms = source.cx.now.wall_ms;
        if let Some((_, retries)) = &mut Arc::make_mut(&mut record).retries {
            Arc::make_mut(retries).prepare_next_write(false, wall_ms);
        }
        let value = record.plain(wall_ms).and_then(Version::entry);
        let retries = record.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
        let is_overdue = value.is_none() && source.cx.is_overdue(source.slot, key, &record);
        undo.iter_mut().for_each(|undo| undo.push((key.clone(), None)));
        Ok(vacant.insert(KeyState {
            record,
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

    fn put(&mut self, key: &Bytes, value: Option<Entry>) -> Result<RmwResult, Unavailable> {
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
    fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.as_mut().and_then(Vec::pop) {
            match before {
                Some(before) => self.used.insert(key, before),
                None => self.used.remove(&key),
            };
        }
    }

    /// How many bytes the present request has added to the batch. May be negative.
    fn added_bytes(&self) -> isize {
        let Some(undo) = &self.undo else {
            return self.used.iter().map(|(key, state)| state.bytes(key) as isize).sum();
        };
        let first: BTreeMap<_, _> = undo.iter().rev().map(|(key, before)| (key, before)).collect();
        let growth = |(key, before): (&Bytes, &Option<KeyState>)| {
            self.used[key].bytes(key) as isize - before.as_ref().map_or(0, |it| it.bytes(key)) as isize
        };
        first.into_iter().map(growth).sum()
    }

    /// Deletes pages of a generation, unless its header leads to a root that names the generation (rule R55).
    fn sweep(&mut self, generation: u64, pages: &[Bytes]) -> Result<(), Unavailable> {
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
        let record = match keys.peeked.entry(key.clone()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(vacant) => vacant.insert(Arc::new(keys.source.load(key)?)),
        };
        Ok(record.plain(keys.source.cx.now.wall_ms).and_then(Version::entry))
    }
}

/// Applies a change, unless its retry token shows that it has taken effect.
fn apply(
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

/// What the first requests of a queue have read and written.
#[derive(Debug)]
pub(super) struct Run {
    /// The requests that have run, with their results.
    pub(super) results: Results,
    /// The time that their changes have reported.
    pub(super) spent_us: u64,
    keys: BTreeMap<Bytes, KeyState>,
}

impl Run {
    /// Runs as many requests as fit into one batch, in order.
    pub(super) fn of(
        slot: Slot,
        requests: &[(OpId, Bytes, RmwRequest)],
        is_large: bool,
        cx: &mut Context<'_>,
    ) -> Result<Run, NotRun> {
        let budget = Budget::of(is_large, cx);
        let keys = RefCell::new(Keys::new(slot, budget, cx));
        let (mut results, mut bytes, mut tried) = (Results::new(), 0, 0);
        for (op, key, request) in requests {
            let result = match request {
                _ if request.is_large() && !is_large && tried == 0 => return Err(budget.beyond),
                _ if request.is_large() && !is_large => break,
                RmwRequest::Apply(change) => apply(&keys, key, (change, None)),
                RmwRequest::Once(token, change) => apply(&keys, key, (change, Some(*token))),
                RmwRequest::Put(value) => keys.borrow_mut().put(key, value.clone()),
                RmwRequest::Expire => {
                    keys.borrow_mut().state(key).map(|it| RmwResult::Reply(verdict(key, it.value.is_some())))
                }
                RmwRequest::Sweep { generation, pages } => {
                    keys.borrow_mut().sweep(*generation, pages).map(|()| RmwResult::Done)
                }
                RmwRequest::Replace(..) | RmwRequest::Delete { .. } => {
                    unreachable!("they stay with their key")
                }
            };
            let keys = &mut *keys.borrow_mut();
            bytes += keys.added_bytes();
            let Source { work, spent_us, is_exhausted, missing, .. } = keys.source;
            let most = if tried == 0 { budget.written_bytes } else { BATCH_RUN_BYTES };
            let is_exhausted =
                is_exhausted || work > budget.read_bytes + if is_large { CHANGE_BYTES } else { 0 };
            let fits = !is_exhausted && keys.used.len() <= budget.keys && bytes <= most as isize;
            match missing {
                _ if tried == 0 && is_exhausted => return Err(budget.beyond),
                Some(NotLoaded::Failed(error)) if tried == 0 => return Err(NotRun::Rejected(error.into())),
                Some(NotLoaded::Failed(_)) => return Err(NotRun::Loading(tried)),
                None if !fits && tried == 0 => return Err(budget.beyond),
                None if !fits => {
                    keys.roll_back();
                    break;
                }
                // The later requests run too, so that their records are loaded at the same time.
                Some(NotLoaded::Pending) | None => results.extend(result.ok().map(|result| (*op, result))),
            }
            keys.undo.get_or_insert_default().clear();
            tried += 1;
            if work > BATCH_RUN_BYTES || spent_us > BATCH_RUN_US || !fits {
                break;
            }
        }
        let Keys { used: mut keys, source: Source { missing, spent_us, cx, .. }, .. } = keys.into_inner();
        if missing.is_some() {
            return Err(NotRun::Loading(tried));
        }
        if keys.len() > 1 && !cx.config.bug.is(Bug::NoSeal) {
            keys.values_mut().for_each(|state| state.is_pinned |= state.needs_seal());
        }
        let mut run = Run { results, spent_us, keys };
        if cx.config.bug.is(Bug::ReadKeysFree) && run.writes() {
            run.keys.retain(|_, state| state.is_changed || state.is_pinned);
        }
        Ok(run)
    }

    /// A run without requests, which decides the value of a key again. `None`: its record is not loaded.
    pub(super) fn seal(slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> Option<Run> {
        let mut keys = Keys::new(slot, Budget::of(false, cx), cx);
        keys.state(key).ok()?.is_pinned = true;
        Some(Run { results: Results::new(), spent_us: 0, keys: keys.used })
    }

    pub(super) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Whether the run needs a proposal.
    pub(super) fn writes(&self) -> bool {
        self.keys.values().any(|state| state.is_changed || state.is_pinned)
    }

    /// The keys in order, each with its record.
    pub(super) fn records(&self) -> impl Iterator<Item = (&Bytes, &Record)> {
        self.keys.iter().map(|(key, state)| (key, &*state.record))
    }

    /// The keys that are only read, and the writes of a proposal with this number. All writes get the same time, at least `earliest`.
    pub(super) fn proposal(
        &self,
        number: u64,
        watermark: Hlc,
        earliest: Hlc,
        cx: &mut Context<'_>,
    ) -> (Vec<Bytes>, Vec<Arc<Write>>) {
        let overwritten = self.keys.iter().find(|(_, state)| state.is_overwritten);
        // No other owner may use the rank of an overwrite for a plain write (rule R45).
        let mut reserve = |time| {
            let time = residue(Slot::of(overwritten?.0), cx).round_up(time);
            cx.clock.observe(time, cx.now);
            Some(time)
        };
        let rank = reserve(earliest).unwrap_or(Hlc::ZERO);
        let earliest = earliest.max(rank.max(watermark).next());
        let time = self.records().map(|(_, record)| record.hi.next()).fold(earliest, Hlc::max);
        let time = reserve(time).unwrap_or(time);
        let (mut reads, mut writes) = (Vec::new(), Vec::new());
        for (key, state) in &self.keys {
            let KeyState { record, value, is_changed, is_pinned, is_overwritten, retries, .. } = state;
            if !is_changed && !is_pinned {
                reads.push(key.clone());
                continue;
            }
            let (ctx, payload) = match *is_changed || state.is_overdue {
                true => (record.seen.clone(), value.clone().map_or(Payload::Delete, Payload::from)),
                false => (record.seen_without_causal(), register(record, cx)),
            };
            // Clients that watch the key must not mistake a seal for a modification.
            let (mut retries, repeated) =
                (retries.clone(), (!is_changed).then(|| Repeated::of(record, cx.names_origins())));
            if repeated != retries.as_ref().and_then(|retries| retries.repeated) {
                let retries = Arc::make_mut(retries.get_or_insert_default());
                retries.by_use = true;
                retries.repeated = repeated;
            }
            let deletes_from = if *is_overwritten { rank } else { Hlc::ZERO };
            let draft = Draft { key: key.clone(), number, ctx, payload, retries, deletes_from };
            let mut write = draft.over((&record.seen, record.mark, record.hi), watermark, time, cx);
            if value.is_some() && *value == state.plain_value {
                // This tells `DEL` that no read-modify-write has made the value (rule R77).
                write.cmark = write.cmark.map(|(_, source)| (time, source));
            }
            writes.push(Arc::new(write));
        }
        (reads, writes)
    }
}
