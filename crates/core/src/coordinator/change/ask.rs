//! The first step of a change: a majority promises to accept no proposal with a lower number, and says what it has of the
//! key.

use super::{Asks, Said, Stage, wanted::Wanted};
use crate::ids::MemberNumber;
use crate::{
    coordinator::{Coordinator, operation::OperationKind, remaining_ms},
    limits::CHANGE_AGAIN_MS,
    message::{Body, Lines, OpId, Vote},
    replica::{Context, UNDER_ONE_PROMISE},
    request::Outcome,
    slot::Slot,
    task::{Asker, Members},
    version::Record,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

impl Coordinator {
    /// Asks all owners for a promise.
    pub(super) fn ask_for_promises(&mut self, op: OpId, cx: &mut Context<'_>) {
        let now = cx.clock.read(cx.now).0 / UNDER_ONE_PROMISE;
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, key, deadline_ms) = (operation.slot, operation.key.clone(), operation.deadline_ms);
        let OperationKind::Change(change) = &mut operation.kind else { return };
        self.changes.highest = now.max(self.changes.highest + 1);
        let number = self.changes.highest.saturating_mul(UNDER_ONE_PROMISE);
        let lines = cx.shared_lines(slot);
        let outstanding = voters(slot, cx);
        change.stage = Stage::Asks(Box::new(Asks {
            number,
            lines,
            outstanding: outstanding.clone(),
            promised: Members::new(),
            base: Record::default(),
            same: None,
            accepted: None,
        }));
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        let others = outstanding.into_iter().filter(|member| *member != cx.config.me).collect();
        cx.send_all(others, Some(slot), left_ms, Body::Promise { op, number, lines, key: key.clone() });
        cx.promise(own(op, cx), slot, key, number, lines);
    }

    pub(super) fn promise_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Vote,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, level, required) = (operation.slot, operation.level, operation.required);
        let key = operation.key.clone();
        let OperationKind::Change(change) = &mut operation.kind else { return };
        let Stage::Asks(asks) = &mut change.stage else { return };
        asks.outstanding.retain(|member| *member != from);
        match vote {
            Vote::Promised { record, accepted } => {
                let stamp = record.stamp;
                let valid = stamp.epoch == cx.layout.epoch()
                    && cx.incarnations.accept(stamp.sender, stamp.incarnation)
                    && stamp.watermark >= asks.lines.watermark;
                match Record::decode(record.record) {
                    Ok(theirs) if valid => {
                        if stamp.watermark > asks.lines.watermark {
                            // What the others have sent may have been collected here. All are asked again.
                            cx.raise_lines(slot, Lines { fence: stamp.fence, watermark: stamp.watermark });
                            return self.ask_for_promises(op, cx);
                        }
                        let digest = cx.layout.spec().digest_key.digest(slot, &key, &theirs);
                        let first = asks.promised.is_empty();
                        asks.same =
                            if first { Some(digest) } else { asks.same.filter(|same| *same == digest) };
                        asks.base.join(&theirs);
                        asks.promised.push(from);
                        let number = |write: &crate::version::Write| write.dot;
                        if accepted.as_deref().map(number) > asks.accepted.as_deref().map(number) {
                            asks.accepted = accepted;
                        }
                    }
                    _ => {}
                }
            }
            Vote::Behind { number } => {
                self.changes.highest = self.changes.highest.max(number / UNDER_ONE_PROMISE);
            }
            Vote::Accepted | Vote::Uncovered(_) | Vote::Refused => {}
        }
        if cx.tally(slot, level, asks.promised.iter().copied()) >= required {
            return self.propose(op, cx);
        }
        let expected = asks.promised.iter().chain(&asks.outstanding).copied();
        if cx.tally(slot, level, expected) < required {
            // Another server may be proposing. The pause depends on the server, so that two do not go on in step.
            let pause_ms = CHANGE_AGAIN_MS * (1 + u64::from(cx.config.me.0) % 4);
            self.changes.again.push((cx.now.mono_ms + pause_ms, op, asks.number));
        }
    }

    /// The changes that the next proposal of a key contains, in order.
    pub(super) fn line_of(&self, key: &Bytes, cx: &Context<'_>) -> Vec<(OpId, Wanted)> {
        let line = self.changes.keys.get(key).into_iter().flatten().take(cx.config.capacity.riders);
        let (mut taken, mut level) = (Vec::new(), None);
        for op in line.copied() {
            let Some(operation) = self.operations.look(op) else { continue };
            let OperationKind::Change(change) = &operation.kind else { continue };
            let alone = matches!(change.wanted, Wanted::Replace(..));
            // All of them are answered when as many owners have the result as the first one asks for.
            if *level.get_or_insert(operation.level) != operation.level || alone && !taken.is_empty() {
                break;
            }
            taken.push((op, change.wanted.clone()));
            if alone {
                break;
            }
        }
        taken
    }

    /// Ends a change that was not proposed, or whose proposal nobody can be sure of. The next one of the key begins.
    pub(super) fn end_change(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.look(op) else { return };
        let key = operation.key.clone();
        let OperationKind::Change(change) = &operation.kind else { return };
        let led = matches!(change.stage, Stage::Hot | Stage::Asks(_) | Stage::Proposes(_));
        let riders: Vec<OpId> = match &change.stage {
            Stage::Proposes(proposes) => proposes.said.iter().map(|(rider, _)| *rider).collect(),
            _ => Vec::new(),
        };
        self.leave_line(op);
        self.finish(op, outcome.clone(), cx);
        for rider in riders.into_iter().filter(|rider| *rider != op) {
            self.leave_line(rider);
            self.finish(rider, outcome.clone(), cx);
        }
        if led {
            self.next_change(&key, cx);
        }
    }

    /// Ends all changes of a proposal in the same way.
    pub(super) fn end_proposed(
        &mut self,
        op: OpId,
        said: &[(OpId, Said)],
        outcome: &Outcome,
        cx: &mut Context<'_>,
    ) {
        let Some(key) = self.operations.look(op).map(|operation| operation.key.clone()) else { return };
        for (op, _) in said {
            self.leave_line(*op);
            self.finish(*op, outcome.clone(), cx);
        }
        self.next_change(&key, cx);
    }

    /// Begins the next change of a key.
    pub(super) fn next_change(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        if let Some(&next) = self.changes.keys.get(key).and_then(|line| line.front()) {
            self.start_change(next, cx);
        }
    }
}

/// The owners that can vote now.
pub(super) fn voters(slot: Slot, cx: &Context<'_>) -> Members {
    let up = |owner: &MemberNumber| *owner == cx.config.me || cx.liveness.is_up(*owner);
    cx.counted_owners(slot).iter().copied().filter(up).collect()
}

/// This server, as one that asks itself.
pub(super) fn own(op: OpId, cx: &Context<'_>) -> Asker {
    Asker { from: cx.config.me, op, until_ms: u64::MAX }
}
