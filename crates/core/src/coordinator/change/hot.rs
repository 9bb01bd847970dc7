//! Changes that begin with this server's record instead of a prepare.
//!
//! *Hot keys*: a proposer whose last write of a key was decided still holds the promises for it. So it proposes the next change
//! at once (rule R35). The owners check such a proposal like any other. If another server has got promises meanwhile, or a plain
//! write has come that this server does not know, they refuse it.
//!
//! *Deletes*: at a sloppy level, a value that no change has made is deleted by a plain write (rule R38).

use super::{Base, Stage, proposer::candidates, wanted::Wanted};
use crate::{
    bug::Bug,
    coordinator::{
        Coordinator,
        operation::{OperationKind, Origin, WriteOp},
    },
    ids::{Actor, Dot},
    limits::{CHANGE_TRIES, HELD_MS},
    message::OpId,
    replica::{Context, Current, Fate, UNDER_ONE_PROMISE},
    request::{Basis, Outcome, Rejected},
    slot::Slot,
    storage::{LoadError, SpaceUse},
    task::Task,
    version::{Payload, Record},
};
use alloc::{boxed::Box, collections::BTreeMap, sync::Arc};
use bytes::Bytes;

/// Keys for which this server holds the promises of a majority, as far as it knows.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The last write that was decided, and when, in monotonic milliseconds.
    keys: BTreeMap<Bytes, (Dot, u64)>,
    /// When old entries were last removed, in monotonic milliseconds.
    swept_ms: u64,
}

impl Held {
    /// A write was decided under promises that this server holds, and is in its record.
    pub(super) fn insert(&mut self, key: &Bytes, decided: Dot, cx: &Context<'_>) {
        let (now_ms, most) = (cx.now.mono_ms, cx.config.capacity.held_keys);
        if self.keys.len() >= most && self.swept_ms + HELD_MS / 10 <= now_ms {
            self.keys.retain(|_, (_, since_ms)| *since_ms + HELD_MS > now_ms);
            self.swept_ms = now_ms;
        }
        // The next change must have enough numbers for all its tries.
        let left = UNDER_ONE_PROMISE - 1 - decided.counter % UNDER_ONE_PROMISE;
        if self.keys.len() < most && left > u64::from(CHANGE_TRIES) {
            self.keys.insert(key.clone(), (decided, now_ms));
        }
    }
}

impl Coordinator {
    /// Begins a round of the first change in the line of its key.
    pub(super) fn start_change(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, key) = (operation.slot, operation.key.clone());
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let may_be_plain = matches!(change.wanted, Wanted::Delete { strict: false, .. });
        let is_hot = may_be_plain || self.changes.held.keys.contains_key(&key);
        if !is_hot || change.riders.is_some() || !cx.owns(slot) {
            return self.send_prepare(op, cx);
        }
        change.stage = Stage::Hot;
        cx.look_up(slot, key, Task::ChangeHot(op));
    }

    /// This server's record was looked up for the first change of a key.
    pub(crate) fn change_hot(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(change) = self.change(op).filter(|change| matches!(change.stage, Stage::Hot)) else {
            return;
        };
        let may_be_plain = matches!(change.wanted, Wanted::Delete { strict: false, .. });
        // It is held again when this change is decided. So after any failure the next one begins with a prepare.
        let held = self.changes.held.keys.remove(key);
        let Ok(current) = current else { return self.send_prepare(op, cx) };
        if may_be_plain && is_plain_value(key, &current.record, cx) {
            return self.delete_plainly(op, slot, key, current, cx);
        }
        let mut record = current.record;
        let last = held.filter(|&(last, since_ms)| {
            let is_last =
                last.actor == Actor::decider(cx.layout.epoch()) && record.last_decided() == Some(last);
            is_last && since_ms + HELD_MS > cx.now.mono_ms && cx.holds_promise(key, last.counter)
        });
        let Some((last, _)) = last else { return self.send_prepare(op, cx) };
        if let Some((_, retries)) = &mut record.retries {
            Arc::make_mut(retries).carry_on(false, cx.now.wall_ms);
        }
        let number = last.counter + u64::from(!cx.config.bug.is(Bug::NumberUsedTwice));
        let base = Base { record, lines: cx.shared_lines(slot), is_current: false, tries: 1 };
        self.propose(op, number, base, None, cx);
    }

    /// Turns a delete into a plain write at the level of its client.
    fn delete_plainly(&mut self, op: OpId, slot: Slot, key: &Bytes, current: Current, cx: &mut Context<'_>) {
        self.leave_line(key, op);
        let Some(level) = self.change(op).map(|change| change.asked) else { return };
        match (self.required_to_write(level, slot, SpaceUse::Delete, cx), self.operations.get(op)) {
            (Err(reason), _) => self.finish(op, Outcome::Rejected(reason), cx),
            (Ok(required), Some(operation)) => {
                (operation.level, operation.required) = (level, required);
                self.writes += 1;
                let write = WriteOp { arrival: self.writes, ..WriteOp::new(Basis::Plain, Payload::Delete) };
                operation.kind = OperationKind::Write(Box::new(write));
                cx.observe(key, current.record.mark, &current.record.seen, Fate::Latest);
                self.mint_over_record(op, slot, key, current, cx);
            }
            (Ok(_), None) => {}
        }
        self.next_change(key, cx);
    }

    /// A change has waited for long. If it is a delete that waits for this server's disk, the next owner gets it. That one
    /// waits for its own disk, however long it takes.
    pub(in crate::coordinator) fn hedge_delete(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.look(op) else { return };
        let OperationKind::Change(change) = &operation.kind else { return };
        let (slot, me) = (operation.slot, cx.config.me);
        let waits = matches!((&change.stage, &change.wanted), (Stage::Hot, Wanted::Delete { .. }));
        if !waits || candidates(slot, cx).next() != Some(me) || cx.live_owners(slot) < 2 {
            return;
        }
        self.hedged += 1;
        self.begin_elsewhere(op, cx, |coordinator, origin, request, cx| match origin {
            Origin::Client(_) => coordinator.forward_past_self(origin, slot, request, cx),
            _ => coordinator.answer_origin(origin, Outcome::Rejected(Rejected::NotReady), cx),
        });
    }
}

/// Whether a key has a value, and no change has made that value or may be about to replace it.
fn is_plain_value(key: &Bytes, record: &Record, cx: &Context<'_>) -> bool {
    let mut live = record.versions.iter().filter(|version| !version.expired(cx.now.wall_ms)).peekable();
    let is_plain = live.peek().is_some() && live.all(|version| !version.dot.actor.decides());
    is_plain && cx.open_proposal(key).is_none() || cx.config.bug.is(Bug::DecidedValueDeletedPlainly)
}
