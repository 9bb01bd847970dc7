//! Runs the requests of one batch, and turns what they have written into a proposal (rules R49 and R51).

mod apply;
pub(crate) mod draft;
mod flush;
pub(crate) mod free_list;
mod keys;
pub(crate) mod pace;
pub(crate) mod source;

use crate::{
    base::ids::Lsn,
    bug::Bug,
    changes::transaction::{Lock, SEES_LOCKS},
    limits::{BATCH_RUN_BYTES, BATCH_RUN_US, CHANGE_BYTES},
    local::replica::proposals::loaded::{NotLoaded, SlotVersion},
    local::replica::proposals::placeholders::Placeholders,
    local::replica::quota::RunUsage,
    local::replica::{Context, ObservedSlots, UNCHANGED, uses},
    operations::rmw::{Results, RmwRequest},
    operations::roles::residue,
    operations::{Operation, OperationKind},
    protocol::message::{Batch, CompressedBatch, KeysQuestion, OpId, Purpose},
    records::key::POLICY,
    records::slot::Slot,
    records::version::{DotSet, Entry, Kind, Payload, Record, Repeated, Retries, Revision, Version, Write},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use apply::run_request;
use bytes::Bytes;
use core::cell::RefCell;
use draft::{Draft, register};
use flush::RunFlushes;
use keys::{KeyState, Keys};
use source::{Budget, NotRun, Source};

/// How requests run.
#[derive(Clone, Copy)]
pub(crate) enum RunMode<'a> {
    /// On the records, as a small batch.
    Small,
    /// On the records, as a large change (rule R58).
    Large,
    /// On the records and the writes of this batch, while the owners vote on it (rule R86).
    After(&'a Batch),
}

/// What the first requests of a queue have read and written.
#[derive(Debug)]
pub(crate) struct Run {
    slot: Slot,
    /// The requests that have run, with their results.
    pub(crate) results: Results,
    /// The time that their changes have reported.
    pub(crate) spent_us: u64,
    /// The state of the records on which they have run, and the GC watermark.
    pub(crate) version: SlotVersion,
    watermark: Hlc,
    keys: BTreeMap<Bytes, KeyState>,
    expires_ms: u64,
    usage: RunUsage,
    flushes: Option<RunFlushes>,
    work: usize,
    written_bytes: isize,
    /// No further request fits.
    is_full: bool,
}

impl Run {
    /// A run without requests.
    pub(crate) fn new(slot: Slot, cx: &mut Context<'_>) -> Run {
        Run {
            slot,
            results: Results::new(),
            spent_us: 0,
            version: SlotVersion::of(slot, cx),
            watermark: cx.watermarks(slot).watermark,
            keys: BTreeMap::new(),
            expires_ms: u64::MAX,
            usage: RunUsage::default(),
            flushes: None,
            work: 0,
            written_bytes: 0,
            is_full: false,
        }
    }

    /// Whether the requests would find the same values, and the same room in their namespace, if they ran now.
    pub(crate) fn is_current(&self, cx: &mut Context<'_>) -> bool {
        self.version == SlotVersion::of(self.slot, cx)
            && self.watermark == cx.watermarks(self.slot).watermark
            && cx.now.wall_ms < self.expires_ms
            && self.usage.has_room(self.slot, cx)
    }

    /// Runs as many further requests as fit into the batch, in order.
    pub(crate) fn extend<'o>(
        mut self,
        requests: impl Iterator<Item = (OpId, &'o Operation)>,
        mode: RunMode<'_>,
        cx: &mut Context<'_>,
    ) -> Result<Run, NotRun> {
        if self.is_full {
            return Ok(self);
        }
        let Run { mut results, written_bytes: mut bytes, mut is_full, .. } = self;
        let (is_large, mut tried) = (matches!(mode, RunMode::Large), results.len());
        let budget = Budget::of(is_large, cx);
        let mut keys = Keys::new(self.slot, budget.clone(), cx);
        keys.used = self.keys;
        (keys.usage, keys.flushes, keys.expires_ms) = (self.usage, self.flushes, self.expires_ms);
        keys.undo = (tried > 0).then(Vec::new);
        (keys.source.work, keys.source.spent_us) = (self.work, self.spent_us);
        keys.source.undecided = if let RunMode::After(batch) = mode { Some(batch) } else { None };
        let keys = RefCell::new(keys);
        for (op, Operation { key, kind, .. }) in requests {
            let request = kind.request();
            keys.borrow_mut().is_strict = matches!(kind, OperationKind::Rmw(it) if it.client_level.strict);
            keys.borrow_mut().sees_locks = request.begins_with(SEES_LOCKS);
            // The client of a checked write must learn exactly what it has replaced, and the policy has disk space of its own.
            let runs_alone = matches!(request, RmwRequest::Replace(..)) || *key == POLICY;
            let result = match request {
                _ if runs_alone && tried > 0 => {
                    is_full = true;
                    break;
                }
                _ if request.is_large() && !is_large && tried == 0 => return Err(budget.on_excess),
                _ if request.is_large() && !is_large => break,
                _ => run_request(request, key, &keys),
            };
            let keys = &mut *keys.borrow_mut();
            let result = if keys.has_events() { keys.with_messages(result, key) } else { result };
            bytes += keys.added_bytes();
            let Source { work, spent_us, is_over_budget, missing, .. } = keys.source;
            let most = if tried == 0 { budget.written_bytes } else { BATCH_RUN_BYTES.get() };
            let is_over_budget =
                is_over_budget || work > budget.read_bytes + if is_large { CHANGE_BYTES } else { 0 };
            let fits = !is_over_budget && keys.used.len() <= budget.keys && bytes <= most as isize;
            match missing {
                _ if tried == 0
                    && let Some((key, holder)) = keys.locked.take() =>
                {
                    return Err(NotRun::Locked(key, holder));
                }
                _ if tried == 0 && is_over_budget => return Err(budget.on_excess),
                Some(NotLoaded::Failed(error)) if tried == 0 => return Err(NotRun::Rejected(error)),
                Some(NotLoaded::Failed(_)) => return Err(NotRun::Loading(tried)),
                None if !fits && tried == 0 => return Err(budget.on_excess),
                None if !fits => {
                    keys.roll_back();
                    is_full = true;
                    break;
                }
                // The later requests run too, so that their records are loaded at the same time.
                Some(NotLoaded::Pending) | None => results.extend(result.ok().map(|result| (op, result))),
            }
            keys.undo.get_or_insert_default().clear();
            tried += 1;
            is_full = work > BATCH_RUN_BYTES.get() || spent_us > BATCH_RUN_US || !fits || runs_alone;
            if is_full {
                break;
            }
        }
        let Keys { used, usage, flushes, expires_ms, source, .. } = keys.into_inner();
        (self.keys, self.usage, self.flushes, self.expires_ms) = (used, usage, flushes, expires_ms);
        let Source { missing: None, spent_us, work, .. } = source else { return Err(NotRun::Loading(tried)) };
        Ok(Run { results, spent_us, work, written_bytes: bytes, is_full, ..self })
    }

    /// No further request follows: adds the flush marker and the seals.
    pub(crate) fn finish(mut self, bug: Bug) -> Run {
        if let Some(flushes) = self.flushes.take() {
            let (key, is_flush) = (flushes.key.clone(), flushes.is_changed);
            let written = self.keys.iter().filter(|(_, it)| it.is_changed || it.is_pinned && it.is_overdue);
            if (is_flush || self.writes())
                && let value @ Some(_) =
                    flushes.after(written.map(|(key, it)| (key, &*it.record, it.value.as_ref())), bug)
                && let Some(state) = self.keys.get_mut(&key).filter(|it| it.value != value || is_flush)
            {
                (state.value, state.is_changed) = (value, true);
            } else if bug.is(Bug::MarkerNotConfirmed) {
                self.keys.remove(&key);
            }
        }
        if self.keys.len() > 1 && !bug.is(Bug::NoSeal) {
            self.keys.values_mut().for_each(|state| state.is_pinned |= state.needs_seal());
        }
        if bug.is(Bug::ReadKeysFree) && self.writes() {
            self.keys.retain(|_, state| state.is_changed || state.is_pinned);
        }
        self
    }

    /// The record of the run's key, if it has exactly one.
    pub(super) fn only_record(&self) -> Option<(&Bytes, &Record)> {
        self.records().next().filter(|_| self.keys.len() == 1)
    }

    /// The run writes its keys, even those whose values stay.
    pub(crate) fn pin(&mut self) {
        self.keys.values_mut().for_each(|state| state.is_pinned = true);
    }

    /// A run without requests, which decides the value of a key again. `None`: its record is not loaded.
    pub(crate) fn seal(slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> Option<Run> {
        let mut keys = Keys::new(slot, Budget::of(false, cx), cx);
        keys.sees_locks = true;
        keys.state(key).ok()?.is_pinned = true;
        if keys.messages.bytes() > 0 && !keys.source.cx.config.bug.is(Bug::SealExpiresSilently) {
            // Only a request can publish `expired`. So the expired value stays, for active expiry.
            let state = keys.state(key).ok()?;
            state.value = state.record.plain(0).and_then(Version::entry);
        }
        let keys = keys.used;
        Some(Run { keys, ..Run::new(slot, cx) })
    }

    /// If clients track keys: the connection that has written each key.
    pub(crate) fn writers(&self, cx: &Context<'_>) -> Vec<(Bytes, u64)> {
        if !ObservedSlots::of(self.slot, cx).is_some_and(|it| it.tracks) {
            return Vec::new();
        }
        self.keys
            .iter()
            .map(|(key, it)| (key.clone(), if it.changes_for_clients() { it.writer } else { UNCHANGED }))
            .collect()
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Counts the keys as used (rule R95), except those that the run creates or deletes.
    pub(super) fn note_uses(&self, cx: &mut Context<'_>) {
        if uses::are_tracked(cx) {
            let is_used = |it: &KeyState| {
                !it.is_changed && !it.is_overdue || it.value.is_some() && !it.record.versions.is_empty()
            };
            for (key, state) in self.keys.iter().filter(|(_, state)| is_used(state)) {
                uses::note(self.slot, key, state.is_changed, cx);
            }
        }
    }

    /// Whether the run needs a proposal.
    pub(crate) fn writes(&self) -> bool {
        self.keys.values().any(|state| state.is_changed || state.is_pinned)
    }

    /// The keys in order, each with its record.
    pub(crate) fn records(&self) -> impl Iterator<Item = (&Bytes, &Record)> {
        self.keys.iter().map(|(key, state)| (key, &*state.record))
    }

    /// The records with their log positions.
    pub(super) fn logged_records(&self) -> impl Iterator<Item = (&Record, Lsn)> + Clone {
        self.keys.values().map(|state| (&*state.record, state.lsn))
    }

    /// What the owners are asked about the run.
    pub(crate) fn question(&self, purpose: Purpose, cx: &Context<'_>) -> Arc<KeysQuestion> {
        let digest_key = &cx.layout.spec().digest_key;
        let keys =
            self.records().map(|(key, record)| (key.clone(), digest_key.digest(self.slot, key, record)));
        Arc::new(KeysQuestion { purpose, watermarks: cx.watermarks(self.slot), keys: keys.collect() })
    }

    /// The batch of this run, for owners that have its records.
    pub(super) fn compress(&self, batch: &Arc<Batch>) -> CompressedBatch {
        let mut compressed = CompressedBatch::from(batch);
        for (at, write) in batch.writes.iter().enumerate().filter(|(_, write)| write.has_long_value()) {
            let base = &self.keys[&write.key];
            if !base.has_placeholder
                && let Some(write) = write.compressed(&base.record)
            {
                Arc::make_mut(&mut compressed.outline).writes[at] = Arc::new(write);
                compressed.deltas.push(at as u32);
            }
        }
        compressed
    }

    /// The keys that are only read, and the writes of a proposal with this number. All writes get the same time, at least `earliest`.
    pub(crate) fn proposal(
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
            let KeyState { record, value, is_changed, is_pinned, is_overwritten, .. } = state;
            if !is_changed && !is_pinned {
                reads.push(key.clone());
                continue;
            }
            let (ctx, payload, retries) = contents(state, time, cx);
            assert!(
                !state.has_placeholder
                    || !matches!(&payload, Payload::Value { bytes, .. } if Placeholders::of(cx).is(bytes)),
                "R89: no placeholder is proposed"
            );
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

/// The context, payload and retry tokens of the write that a key gets at this time.
fn contents(state: &KeyState, time: Hlc, cx: &Context<'_>) -> (DotSet, Payload, Option<Arc<Retries>>) {
    let KeyState { record, value, is_changed, .. } = state;
    let (mut retries, wall_ms) = (state.retries.clone(), state.read_ms);
    // Clients that watch the key must not mistake a seal for a modification.
    let mut repeated =
        (!is_changed || state.is_reorganized).then(|| cx.config.bug.spoil_repeated(Repeated::of(record)));
    let lock = Lock::within(record).filter(|_| *is_changed);
    let (ctx, payload) = match value {
        // A lock leaves the causal versions in place, and its commit replaces only those that the prepare has seen.
        _ if lock.is_some() || *is_changed && value.as_ref().is_some_and(Entry::is_lock) => {
            let mut ctx = record.seen_without_causal();
            match lock.map(|it| it.old_record()) {
                _ if value.as_ref().is_some_and(Entry::is_lock) => {}
                Some(old) if state.is_restored => repeated = Some(Repeated::of(&old)),
                old => old.iter().for_each(|old| ctx.union(&old.seen)),
            }
            (ctx, value.clone().map_or(Payload::Delete, Payload::from))
        }
        Some(new) if repeated.is_none() && !state.is_overwritten && record.is_renewed_by(new, wall_ms) => {
            let (renewal, ctx) = record.renew(new.expires_ms, wall_ms);
            let plain = record.live(wall_ms).find(|it| it.kind == Kind::Register).and_then(Version::entry);
            let payload =
                plain.map_or(Payload::Delete, |it| Entry { expires_ms: new.expires_ms, ..it }.into());
            Retries::to_change(&mut retries).renewal = Some(renewal);
            // The plain value keeps its origin, but the key gets a new revision.
            let revision = Revision { hi: time, mark: record.mark };
            repeated = Some(Repeated { revision, ..cx.config.bug.spoil_repeated(Repeated::of(record)) });
            (ctx, payload)
        }
        _ if *is_changed || state.is_overdue => {
            (record.seen.clone(), value.clone().map_or(Payload::Delete, Payload::from))
        }
        _ if cx.config.bug.is(Bug::SiblingsDecidedAway) => {
            (record.seen.clone(), value.clone().map_or(Payload::Delete, Payload::from))
        }
        _ => (record.seen_without_causal(), register(record, cx)),
    };
    if repeated != retries.as_ref().and_then(|retries| retries.repeated) {
        Retries::to_change(&mut retries).repeated = repeated;
    }
    (ctx, payload, retries)
}
