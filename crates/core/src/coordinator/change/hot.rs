//! Hot keys: a proposer whose last write of a key was decided still holds the promises for it. So it proposes the next change
//! at once, over its own record, and leaves out the first step (rule R35).
//!
//! The owners check such a proposal like any other. If another server has got promises meanwhile, or a plain write has come that
//! this server does not know, they refuse it.

use super::{ChangeOp, Stage, Tries, ask::voters, wanted::apply};
use crate::{
    bug::Bug,
    coordinator::{Coordinator, operation::OperationKind},
    ids::{Actor, Dot},
    limits::{CHANGE_TRIES, HELD_MS},
    message::OpId,
    replica::{Context, Current, UNDER_ONE_PROMISE},
    slot::Slot,
    storage::LoadError,
    task::Task,
};
use alloc::{collections::BTreeMap, sync::Arc};
use bytes::Bytes;

/// Keys for which this server holds the promises of a majority, as far as it knows: the last write that was decided, and
/// when, in monotonic milliseconds.
pub(super) type Held = BTreeMap<Bytes, (Dot, u64)>;

impl Coordinator {
    /// Begins the first change in the line of its key.
    pub(super) fn start_change(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, key) = (operation.slot, operation.key.clone());
        let OperationKind::Change(change) = &mut operation.kind else { return };
        if !self.changes.held.contains_key(&key) {
            return self.ask_for_promises(op, cx);
        }
        change.stage = Stage::Hot;
        cx.look_up(slot, key, Task::ChangeHot(op));
    }

    /// A write was decided under promises that this server holds, and is in its record.
    pub(super) fn hold_promises(&mut self, key: &Bytes, decided: Dot, cx: &Context<'_>) {
        let held = &mut self.changes.held;
        let now_ms = cx.now.mono_ms;
        if held.len() >= cx.config.capacity.held_keys {
            held.retain(|_, (_, since_ms)| *since_ms + HELD_MS > now_ms);
        }
        // The next change must have enough numbers for all its tries.
        let left = UNDER_ONE_PROMISE - 1 - decided.counter % UNDER_ONE_PROMISE;
        if held.len() < cx.config.capacity.held_keys && left > u64::from(CHANGE_TRIES) {
            held.insert(key.clone(), (decided, now_ms));
        }
    }

    /// This server's record was looked up for a hot key: proposes what becomes of it.
    pub(crate) fn change_hot(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let is_hot = |change: &ChangeOp| matches!(change.stage, Stage::Hot);
        if !matches!(self.operations.look(op).map(|it| &it.kind), Some(OperationKind::Change(it)) if is_hot(it))
        {
            return;
        }
        // It is held again when this change is decided. So after any failure the next one begins with the first step.
        let held = self.changes.held.remove(key);
        let (Some((last, since_ms)), Ok(Current { record: mut base, .. })) = (held, current) else {
            return self.ask_for_promises(op, cx);
        };
        let Some(operation) = self.operations.look(op) else { return };
        let (level, required) = (operation.level, operation.required);
        // A proposal that cannot reach the client's level would only leave its outcome open.
        let reaches = cx.tally(slot, level, voters(slot, cx).iter().copied()) >= required;
        let is_last = last.actor == Actor::decider(cx.layout.epoch()) && base.last_decided() == Some(last);
        let holds = since_ms + HELD_MS > cx.now.mono_ms && cx.holds_promise(key, last.counter);
        if !is_last || !holds || !reaches {
            return self.ask_for_promises(op, cx);
        }
        if let Some((_, retries)) = &mut base.retries {
            Arc::make_mut(retries).carry_on(false, cx.now.wall_ms);
        }
        let lines = cx.shared_lines(slot);
        let changes = self.line_of(key, cx);
        let applied = apply(&changes, &base, lines.watermark, cx);
        if applied.changes_nothing() {
            // What a majority has can be found out without a write.
            return self.ask_for_promises(op, cx);
        }
        let number = last.counter + u64::from(!cx.config.bug.is(Bug::NumberUsedTwice));
        self.send_proposal(op, number, lines, base, applied, Tries::FIRST, cx);
    }
}
