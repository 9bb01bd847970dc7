//! Requests that begin with this server's record instead of a prepare.
//!
//! *Hot keys*: a proposer whose last write of a key was decided still holds the promises for that key. So it proposes the next request
//! without a prepare (rule R35). The owners check such a proposal like any other. If another server has got promises meanwhile, or an owner
//! has a plain write that this server lacks, the proposal is refused.
//!
//! *Deletes*: at a sloppy level, a value that no read-modify-write has made is deleted by a plain write (rules R38 and R77).

use super::{Proposer, attach::may_attach, next_number};
use crate::{
    base::ids::{Actor, Dot},
    base::key_map::KeyMap,
    bug::Bug,
    limits::{PAXOS_PATIENCE_MS, PREPARED_MS, RMW_TRIES},
    local::replica::{Context, Current, PROPOSALS_PER_PROMISE},
    protocol::{message::OpId, request::Level, task::Task},
    records::version::{Record, Write},
    records::{slot::Slot, storage::LoadError},
    requests::coordinator::{
        rmw::{Base, Phase, request::RmwRequest},
        roles::{is_replaced, reaches_majority},
    },
};
use alloc::sync::Arc;
use bytes::Bytes;

/// Keys for which this server holds the promises of a majority, as far as it knows.
#[derive(Debug, Default)]
pub(super) struct HotKeys {
    /// The last write that was decided, and when, in monotonic milliseconds.
    keys: KeyMap<(Dot, u64)>,
    /// When old entries were last removed, in monotonic milliseconds.
    swept_ms: u64,
    /// Accepts have whole values before this time, in monotonic milliseconds.
    pub(super) deltas_from_ms: u64,
}

impl HotKeys {
    /// A write was decided under promises that this server holds, and is in its record.
    pub(super) fn insert(&mut self, key: &Bytes, decided: Dot, cx: &Context<'_>) {
        let (now_ms, most) = (cx.now.mono_ms, cx.config.capacity.prepared_keys);
        if self.keys.len() >= most && self.swept_ms + PREPARED_MS / 10 <= now_ms {
            self.keys.retain(|(_, since_ms)| *since_ms + PREPARED_MS > now_ms);
            self.swept_ms = now_ms;
        }
        // The promise must have enough proposal numbers left for all tries of the next request.
        let left = PROPOSALS_PER_PROMISE - 1 - decided.counter % PROPOSALS_PER_PROMISE;
        if self.keys.len() < most && left > u64::from(RMW_TRIES) {
            self.keys.insert(key.clone(), (decided, now_ms));
        }
    }
}

impl Proposer<'_> {
    /// An owner has missed a decided write. It would lack the base of every further delta of a busy key.
    pub(crate) fn pause_deltas(&mut self, cx: &Context<'_>) {
        self.paxos.hot.deltas_from_ms = cx.now.mono_ms + PAXOS_PATIENCE_MS;
    }

    /// Begins a round of the first request in the queue of its key.
    pub(super) fn begin_round(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (may_attach, is_hot) =
            (may_attach(operation, cx), self.paxos.hot.keys.get(&operation.key).is_some());
        let (slot, rmw) = (operation.slot, operation.kind.rmw());
        let may_be_plain = matches!(rmw.request, RmwRequest::Delete { strict: false, .. });
        if !(may_attach || is_hot || may_be_plain) || rmw.followers.is_some() || !cx.owns(slot) {
            return self.send_prepare(op, cx);
        }
        rmw.phase = Phase::Lookup;
        let may_pass_on = may_be_plain && is_replaced(slot, cx);
        if !may_attach || is_hot || may_pass_on || rmw.failures > 0 || !self.try_fast(op, cx) {
            cx.look_up(slot, self.get(op).0.key.clone(), Task::SkipPrepare(op));
        }
    }

    /// A write is in this server's record, and its requests are answered. `is_busy`: it held several requests, or this server has voted on it.
    /// `queued`: how many more requests of the key wait.
    pub(super) fn committed(
        &mut self,
        key: &Bytes,
        decided: Dot,
        is_busy: bool,
        queued: usize,
        cx: &mut Context<'_>,
    ) {
        // For requests that come one by one, an attached proposal that both other owners accept costs less than rule R35.
        if is_busy || queued > 1 {
            self.paxos.hot.insert(key, decided, cx);
        }
        if queued > 0 {
            self.begin_next(key, cx);
        } else {
            self.paxos.batches.key_freed(key, cx);
        }
    }

    /// Proposes over this server's record if it still holds the promises or may attach, and otherwise sends a prepare. Returns the record
    /// instead if the request is a delete that needs no vote.
    pub(super) fn skip_prepare(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) -> Option<Current> {
        let rmw = self.rmw(op).filter(|rmw| matches!(rmw.phase, Phase::Lookup))?;
        let may_be_plain = matches!(rmw.request, RmwRequest::Delete { strict: false, .. });
        let has_failed = rmw.failures > 0;
        // The key is hot again once this request is decided. So after any failure, the next request starts with a prepare.
        let promised = self.paxos.hot.keys.remove(key);
        let Ok(current) = current else {
            self.send_prepare(op, cx);
            return None;
        };
        if may_be_plain && is_plain_value(key, &current.record, cx) {
            return Some(current);
        }
        let promised = promised.filter(|&(last, since_ms)| {
            let is_last = last.actor == Actor::decider(cx.layout.epoch())
                && current.record.last_decided() == Some(last);
            is_last && since_ms + PREPARED_MS > cx.now.mono_ms && cx.holds_promise(key, last.counter)
        });
        let Some((last, _)) = promised else {
            if has_failed {
                self.send_prepare(op, cx)
            } else {
                self.attach(op, current, cx)
            }
            return None;
        };
        let mut record = current.record;
        if let Some((_, retries)) = &mut record.retries {
            Arc::make_mut(retries).prepare_next_write(false, cx.now.wall_ms);
        }
        let number =
            if cx.config.bug.is(Bug::NumberUsedTwice) { last.counter } else { next_number(last.counter) };
        let base = Base { record, watermarks: cx.watermarks(slot), is_current: false, tries: 1 };
        self.propose_again(op, number, base, cx);
        None
    }
}

/// Whether a key has a value that no read-modify-write has written, and that no open proposal may replace.
fn is_plain_value(key: &Bytes, record: &Record, cx: &Context<'_>) -> bool {
    // While a majority answers, the value of an overwrite gets a decided delete, whose count is exact.
    let lacks_majority = || reaches_majority(Slot::of(key), Level::MAJORITY, cx).is_err();
    let is_plain = |record: &Record| {
        let mut live = record.versions.iter().filter(|version| !version.expired(cx.now.wall_ms)).peekable();
        live.peek().is_some()
            && live.all(|it| {
                !record.origin(it).dot.actor.decides() || record.is_set_blindly(it) && lacks_majority()
            })
    };
    // The seal of a read stays open if the majority is lost just then.
    let is_harmless = |proposal: &Write| lacks_majority() && is_plain(&proposal.delta());
    is_plain(record) && cx.acceptor().open_proposal(key).is_none_or(is_harmless)
        || cx.config.bug.is(Bug::DecidedValueDeletedPlainly)
}
