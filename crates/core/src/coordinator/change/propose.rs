//! The second step of a change: applies it to what a majority has, and proposes the result.

use super::{
    Proposes, Said, Stage, Tries,
    ask::{own, voters},
    wanted::{Applied, apply, present, register},
};
use crate::{
    bug::Bug,
    coordinator::{Coordinator, operation::OperationKind, remaining_ms},
    hlc::Hlc,
    ids::{Actor, Dot, MemberNumber},
    limits::CHANGE_TRIES,
    message::{Body, Lines, OpId, Vote},
    replica::Context,
    request::{Level, Need, Op, Outcome, Receipt, Rejected, Request, WriteAnswer},
    task::{Members, Proposal, Task},
    version::{Kind, Record, Token, Write},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

/// The changes in a proposal, with their answers.
type Answers = Vec<(OpId, Said)>;

impl Coordinator {
    /// A majority has promised: proposes the change, together with those that wait for it.
    pub(super) fn propose(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let key = operation.key.clone();
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let Stage::Asks(asks) = core::mem::replace(&mut change.stage, Stage::Waits) else { return };
        let mut base = asks.base;
        // A proposal that nobody has in a record may have been decided. It is the present value, unless a later decision
        // or plain write is known.
        let decided = base.last_decided();
        let is_open = asks.accepted.as_ref().is_some_and(|write| Some(write.dot) > decided);
        let last = asks.accepted.filter(|write| Some(write.dot) >= decided);
        let is_unclear = last.is_some_and(|write| adopt(&write, is_open, &mut base, cx));
        if let Some((_, retries)) = &mut base.retries {
            Arc::make_mut(retries).carry_on(is_unclear, cx.now.wall_ms);
        }
        let changes = self.line_of(&key, cx);
        let applied = apply(&changes, &base, asks.lines.watermark, cx);
        // If all who have promised have the same, that is what a majority has now. The client of a write that is outdated
        // gets the answer of a strict read, which sees to that.
        let agreed = asks.same.is_some() || matches!(applied.said[..], [(_, Said::Outdated)]);
        if applied.changes_nothing() && !is_open && agreed {
            return self.said(applied.said, cx);
        }
        self.send_proposal(op, asks.number + 1, asks.lines, base, applied, Tries::FIRST, cx);
    }

    /// Proposes what has become of a key.
    pub(super) fn send_proposal(
        &mut self,
        op: OpId,
        number: u64,
        lines: Lines,
        base: Record,
        Applied { said, payload, retries, .. }: Applied,
        tries: Tries,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, key, deadline_ms) = (operation.slot, operation.key.clone(), operation.deadline_ms);
        let Some(clock) = cx.clock.mint(cx.now) else {
            // An earlier proposal may still be decided.
            let required = operation.required.min(255) as u8;
            let outcome = match tries.left_open {
                true => Outcome::Unknown { required, acked: 0 },
                false => Outcome::Rejected(Rejected::NotReady),
            };
            return self.end_proposed(op, &said, &outcome, cx);
        };
        let actor = Actor::decider(cx.layout.epoch());
        let floor = cx.lines(slot);
        let repeats = payload.is_none() && !cx.config.bug.is(Bug::SiblingsDecidedAway);
        let (ctx, payload) = match payload {
            Some(payload) => (base.seen.clone(), payload),
            None if repeats => (base.seen_beside_causal(), register(&base, cx)),
            None => (base.seen.clone(), present(&base, cx)),
        };
        let write = Arc::new(Write {
            key: key.clone(),
            dot: Dot { actor, counter: number },
            lo: (base.seen.top(actor) + 1).min(number),
            ctx,
            cmark: base.mark,
            time: clock.max(base.hi.next()).max(floor.fence.next()).max(floor.time_floor.next()),
            kind: Kind::Register,
            payload,
            epoch: cx.layout.epoch(),
            retries,
        });
        for (rider, _) in said.iter().skip(1) {
            if let Some(OperationKind::Change(change)) = self.operations.get(*rider).map(|it| &mut it.kind) {
                change.stage = Stage::Rides;
            }
        }
        let outstanding = voters(slot, cx);
        let OperationKind::Change(change) = &mut operation_of(self, op).kind else { return };
        change.stage = Stage::Proposes(Box::new(Proposes {
            write: write.clone(),
            lines,
            base,
            outstanding: outstanding.clone(),
            asked: outstanding.clone(),
            accepted: Members::new(),
            refused: Members::new(),
            said,
            tries,
            is_outdated: false,
        }));
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        let others = outstanding.into_iter().filter(|member| *member != cx.config.me).collect();
        let watermark = lines.watermark;
        cx.send_all(
            others,
            Some(slot),
            left_ms,
            Body::Propose { op, watermark, repeats, write: write.clone() },
        );
        cx.look_up(slot, key, Task::Propose(own(op, cx), Box::new(Proposal { watermark, repeats, write })));
    }

    pub(super) fn proposal_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Vote,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, level, required) = (operation.slot, operation.level, operation.required);
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let Stage::Proposes(proposes) = &mut change.stage else { return };
        proposes.outstanding.retain(|member| *member != from);
        match vote {
            Vote::Accepted => proposes.accepted.push(from),
            Vote::Uncovered(stamped) => {
                proposes.refused.push(from);
                let stamp = stamped.stamp;
                if stamp.watermark == proposes.lines.watermark
                    && let Ok(record) = Record::decode(stamped.record)
                {
                    proposes.base.join(&record);
                } else {
                    proposes.is_outdated = true;
                }
                cx.raise_lines(slot, Lines { fence: stamp.fence, watermark: stamp.watermark });
            }
            Vote::Behind { number } => {
                self.changes.highest = self.changes.highest.max(number / crate::replica::UNDER_ONE_PROMISE);
                proposes.tries.count = CHANGE_TRIES;
            }
            Vote::Promised { .. } | Vote::Refused => {}
        }
        if cx.tally(slot, level, proposes.accepted.iter().copied()) >= required {
            return self.decided(op, cx);
        }
        let expected = proposes.accepted.iter().chain(&proposes.outstanding).copied();
        if cx.tally(slot, level, expected) >= required {
            return;
        }
        // All who may have accepted: not only those that have said so. Whoever has accepted it may bring it into a later
        // decision.
        let may_have = proposes.asked.iter().copied().filter(|it| !proposes.refused.contains(it));
        proposes.tries.left_open |= may_have.clone().next().is_some();
        // A majority decides, whatever level the client wants.
        let majority = Level { need: Need::Quorum, strict: true };
        let never_decided = cx.tally(slot, majority, may_have) < cx.needed(slot, majority.need);
        if never_decided && proposes.is_outdated && !proposes.tries.left_open {
            return self.ask_again(op, cx);
        }
        if never_decided && !proposes.is_outdated && proposes.tries.count < CHANGE_TRIES {
            return self.propose_again(op, cx);
        }
        let required = required.min(255) as u8;
        let outcome = match proposes.tries.left_open {
            true => Outcome::Unknown { required, acked: 0 },
            false => Outcome::Rejected(Rejected::Overloaded),
        };
        self.end_change(op, outcome, cx);
    }

    /// Begins with the first step again, for a proposal that can never be decided.
    fn ask_again(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let Stage::Proposes(proposes) = core::mem::replace(&mut change.stage, Stage::Waits) else { return };
        for (rider, _) in proposes.said {
            if let Some(OperationKind::Change(change)) = self.operations.get(rider).map(|it| &mut it.kind) {
                change.stage = Stage::Waits;
            }
        }
        self.ask_for_promises(op, cx);
    }

    /// So many owners know a write which the proposal does not know that it can never be decided: computes it again with
    /// that write, under the same promise.
    fn propose_again(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let Stage::Proposes(proposes) = core::mem::replace(&mut change.stage, Stage::Waits) else { return };
        let Proposes { write, lines, base, said, tries, .. } = *proposes;
        let mut changes = Vec::new();
        for (rider, _) in said {
            if let Some(OperationKind::Change(change)) = self.operations.look(rider).map(|it| &it.kind) {
                changes.push((rider, change.wanted.clone()));
            }
        }
        let applied = apply(&changes, &base, lines.watermark, cx);
        let tries = Tries { count: tries.count + 1, ..tries };
        self.send_proposal(op, write.dot.counter + 1, lines, base, applied, tries, cx);
    }

    /// Answers changes that have changed nothing.
    fn said(&mut self, said: Answers, cx: &mut Context<'_>) {
        let key = said.first().and_then(|(op, _)| self.operations.look(*op)).map(|it| it.key.clone());
        for (op, said) in said {
            self.leave_line(op);
            let Some(operation) = self.operations.remove(op) else { continue };
            let required = operation.required.min(255) as u8;
            let receipt = Receipt { epoch: operation.epoch, required, ..Default::default() };
            // Nothing was written, so nobody reads the rest.
            let answer = WriteAnswer { reply: Token::EMPTY.into(), time: Hlc::ZERO, existed: false, receipt };
            let timeout_ms = u64::from(remaining_ms(operation.deadline_ms, cx.now.mono_ms));
            let read = Request { key: operation.key, op: Op::Get, level: operation.level, timeout_ms };
            self.tell(operation.origin, said, answer, read, cx);
        }
        if let Some(key) = key {
            self.next_change(&key, cx);
        }
    }
}

/// The operation, which exists: its caller has just looked it up.
fn operation_of(coordinator: &mut Coordinator, op: OpId) -> &mut crate::coordinator::operation::Operation {
    coordinator.operations.get(op).expect("it was there a moment ago")
}

/// Takes in the proposal that an owner has accepted last. `is_open`: no record has it, so it may have been decided or not.
/// Otherwise it was decided, and its names of changes may be missing in the records. Returns whether the answers to its changes
/// are unclear, because it does not know a write that may have come before them.
fn adopt(write: &Write, is_open: bool, base: &mut Record, cx: &Context<'_>) -> bool {
    let knows_all = base.seen.is_subset(&write.delta().seen) || cx.config.bug.is(Bug::AnswersStay);
    let before = base.retries.clone();
    match is_open {
        true => base.join_write(write),
        false => base.join_retries(write.named_retries().as_ref()),
    }
    if cx.config.bug.is(Bug::RetriesNotAdopted) {
        base.retries = before;
    }
    is_open && !knows_all && base.retries.as_ref().is_some_and(|(by, _)| *by == write.dot)
}
