//! Changes without a vote (`rmw = available`): the first owner that is up applies a change to its own record, and writes
//! the result like a plain write, at the level of the request.
//!
//! Nothing makes sure that no other server changes the key at the same time.

use super::{
    ChangeOp, Said, Stage,
    decided::final_write,
    wanted::{Applied, Wanted, apply},
};
use crate::{
    coordinator::{
        Coordinator, deadline_ms,
        mint::time_of_write,
        operation::{Minted, Operation, OperationKind, Origin},
    },
    hlc::Hlc,
    limits::CHANGE_AGAIN_MS,
    message::OpId,
    replica::{Context, Current, NotKept},
    request::{ChangeAnswer, Outcome, Receipt, Rejected, Request},
    slot::Slot,
    storage::{LoadError, SpaceUse},
    task::Task,
    version::{self, Intent, MintInput, Payload, Token},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

impl Coordinator {
    /// Begins a change at the owner that applies it.
    pub(super) fn begin_alone(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let required = match self.required(request.level, slot, true, cx) {
            Ok(required) => required,
            Err(reason) => return self.answer_origin(origin, Outcome::Rejected(reason), cx),
        };
        let Some(wanted @ Wanted::Change(_)) = Wanted::of(request.op) else {
            // Without a vote nobody can tell whether a client has seen all that is there.
            return self.answer_origin(origin, Outcome::Rejected(Rejected::BadRequest), cx);
        };
        let key = request.key.clone();
        let op = self.operations.insert(Operation {
            origin,
            key: request.key,
            slot,
            level: request.level,
            required,
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            deadline_ms: deadline_ms(request.timeout_ms, cx.now.mono_ms),
            kind: OperationKind::Change(ChangeOp::new(wanted, request.level, 0, Stage::Alone)),
        });
        cx.look_up(slot, key, Task::ChangeAlone(op));
    }

    /// This server's record was looked up: applies the change to it. Nobody else uses the record meanwhile.
    pub(crate) fn change_alone(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.look(op) else { return };
        let OperationKind::Change(change) = &operation.kind else { return };
        let current = match current {
            Ok(current) => current,
            Err(LoadError::Damaged) => return self.finish(op, Outcome::Rejected(Rejected::Damaged), cx),
            Err(LoadError::Io) => return self.finish(op, Outcome::Rejected(Rejected::Overloaded), cx),
        };
        let changes = [(op, change.wanted.clone())];
        let Applied { mut said, payload, .. } = apply(&changes, &current.record, Hlc::ZERO, cx);
        if let Some(payload) = payload {
            return self.write_alone(op, slot, key, current, (payload, said), cx);
        }
        let required = operation.required.min(255) as u8;
        let receipt = Receipt { epoch: operation.epoch, required, ..Default::default() };
        if let Some((_, Said::Text(said))) = said.pop() {
            self.finish(op, Outcome::Changed(ChangeAnswer { said, receipt }), cx);
        }
    }

    /// Creates the write with the new value, and sends it to the other owners.
    fn write_alone(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        mut current: Current,
        (payload, said): (Payload, Vec<(OpId, Said)>),
        cx: &mut Context<'_>,
    ) {
        let may_write = cx.owns(slot) && cx.config.confirmed;
        if may_write && cx.incarnations.is_changing() {
            self.change(op)
                .into_iter()
                .for_each(|change| change.retry_ms = Some(cx.now.mono_ms + CHANGE_AGAIN_MS));
            return self.changes.timers.push(op);
        }
        let clock = if may_write {
            time_of_write(SpaceUse::of_write(payload != Payload::Delete), cx)
        } else {
            Err(Rejected::NotReady)
        };
        let clock = match clock {
            Ok(clock) => clock,
            Err(reason) => return self.finish(op, Outcome::Rejected(reason), cx),
        };
        let (before, lines, epoch) = (cx.before(slot, key, &current), cx.lines(slot), cx.layout.epoch());
        let existed = current.record.plain(cx.now.wall_ms).is_some();
        let intent = Intent::Plain { learned: &Token::EMPTY };
        let (me, write) = (cx.actor(), payload.clone());
        cx.incarnations.note_use();
        let input = MintInput { key, me, lines: &lines, clock, intent, payload: write, epoch };
        let kept = match version::mint(&mut current.record, input) {
            Err(_) => Err(Rejected::BadRequest),
            Ok(write) => match cx.keep(slot, key, &before, &current.record) {
                Ok(lsn) => Ok(Minted { write: Arc::new(write), lsn, held: false }),
                Err(NotKept::TooLarge) => Err(Rejected::RecordTooLarge),
                Err(NotKept::Unsound) => Err(Rejected::Damaged),
            },
        };
        let minted = match kept {
            Ok(minted) => minted,
            Err(reason) => return self.finish(op, Outcome::Rejected(reason), cx),
        };
        if let Some(operation) = self.operations.get(op) {
            operation.kind = OperationKind::Write(Box::new(final_write(payload, epoch, said)));
        }
        self.offer(op, minted, existed, None, cx);
    }
}
