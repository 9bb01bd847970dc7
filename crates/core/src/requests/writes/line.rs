//! The *line* of a key: the writes that this server will mint, in their order (rule R41).
//!
//! The first write of a line begins when the one before it is stored. So a key has one offer at a time, and its writes take effect in order
//! even if one must be minted again. Plain writes that have waited together share the next offer or read phase.
//!
//! The *read phase* asks a majority for its marks where no offer can, as with more than three owners. With the read repair of strict reads,
//! that is the multi-writer register of Attiya, Bar-Noy and Dolev ("Sharing memory robustly in message-passing systems", 1995; two rounds
//! for writers as in Lynch and Shvartsman, 1997).

use super::offer::{Plan, majority};
use crate::{
    base::key_map::KeyMap,
    local::replica::{Context, Offers},
    operations::{Check, Operation, OperationKind, Operations, Origin, WriteStage},
    protocol::message::OpId,
    protocol::request::{Basis, Outcome, Rejected},
    protocol::task::{Step, Task},
    records::version::Payload,
    requests::Coordinator,
};
use alloc::{collections::VecDeque, vec::Vec};
use bytes::Bytes;

/// The lines of a shard. The limit on operations bounds them.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    /// No line is empty.
    lines: KeyMap<VecDeque<OpId>>,
}

impl Lines {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.lines.len() == 0
    }

    #[inline]
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.lines.get(key).is_some()
    }

    pub(crate) fn iter(&self, key: &[u8]) -> impl Iterator<Item = OpId> {
        self.lines.get(key).into_iter().flatten().copied()
    }

    pub(crate) fn push(&mut self, key: &Bytes, op: OpId) {
        match self.lines.get_mut(key) {
            Some(line) => line.push_back(op),
            None => self.lines.insert_new(key.clone(), [op].into()),
        }
    }

    pub(crate) fn push_front(&mut self, key: &Bytes, op: OpId) {
        match self.lines.get_mut(key) {
            Some(line) => line.push_front(op),
            None => self.push(key, op),
        }
    }

    /// Takes a write out of its line, and lets the next one go on.
    pub(crate) fn remove(
        &mut self,
        key: &Bytes,
        op: OpId,
        operations: &mut Operations,
        cx: &mut Context<'_>,
    ) {
        let Some(line) = self.lines.get_mut(key) else { return };
        let Some(at) = line.iter().position(|other| *other == op) else { return };
        line.remove(at);
        if line.is_empty() {
            self.lines.remove(key);
        } else if at == 0 {
            // The first write has asked for those that share its read phase.
            for op in line {
                match operations.write(*op) {
                    Some(write) if matches!(write.stage, WriteStage::Reading) => {
                        write.stage = WriteStage::Waiting
                    }
                    _ => break,
                }
            }
            cx.queue_step(Step::NextWrite(key.clone()));
        }
    }

    /// The offer of a key is closed.
    #[inline]
    pub(crate) fn resume(&self, key: &Bytes, cx: &mut Context<'_>) {
        if self.has(key) {
            cx.queue_step(Step::NextWrite(key.clone()));
        }
    }

    /// The first write of a line, and the plain values behind it that can share its check.
    pub(crate) fn group(&self, key: &[u8], operations: &Operations) -> Vec<OpId> {
        let terms = |op: OpId| match operations.get(op)? {
            Operation { level, kind: OperationKind::Write(write), .. } => (write.basis == Basis::Plain
                && write.payload != Payload::Delete)
                .then_some((*level, &write.check)),
            _ => None,
        };
        let mut line = self.iter(key);
        let Some(first) = line.next() else { return Vec::new() };
        let shares = |op: &OpId| terms(*op).is_some_and(|it| Some(it) == terms(first));
        core::iter::once(first).chain(line.take_while(shares)).collect()
    }

    /// A write that stayed in its line after its end would block the key for ever.
    pub(crate) fn check_invariants(&self, operations: &Operations, offers: &Offers) {
        for (key, line) in self.lines.iter() {
            let write = |op: &OpId| match operations.get(*op) {
                Some(Operation { key: own, kind: OperationKind::Write(write), .. }) if own == key => write,
                _ => panic!("a write leaves its line when it ends"),
            };
            assert!(
                line.iter().all(|op| write(op).is_in_line()),
                "a write leaves its line when it is minted"
            );
            let has_begun = !matches!(write(&line[0]).stage, WriteStage::Waiting);
            assert!(has_begun != offers.keys().any(|it| it == key), "a line waits exactly for an open offer");
        }
    }
}

impl Coordinator {
    /// Begins the first write of a line, unless it has begun or the key has an open offer.
    pub(crate) fn advance_line(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        let Some(op) = self.lines.iter(key).next().filter(|_| !Offers::is_open(key, cx)) else { return };
        let operation = self.operations.in_flight(op);
        if !matches!(operation.kind.write().stage, WriteStage::Waiting) {
            return;
        }
        let slot = operation.slot;
        if let Plan::ReadPhase = operation.plan(cx) {
            let read = operation.read_request(majority(operation.level), cx);
            for op in self.lines.group(key, &self.operations) {
                self.operations.in_flight(op).kind.write().stage = WriteStage::Reading;
            }
            return self.reads().begin_read(Origin::ReadPhase(op), slot, read, cx);
        }
        operation.kind.write().stage = WriteStage::Minting;
        let task = if cx.owns(slot) { Task::Mint(op) } else { Task::MintAsStandIn(op) };
        cx.look_up(slot, key.clone(), task);
    }

    /// The read phase of a write has ended.
    pub(crate) fn read_phase_ended(&mut self, op: OpId, outcome: &Outcome, cx: &mut Context<'_>) {
        if !self.operations.write(op).is_some_and(|write| matches!(write.stage, WriteStage::Reading)) {
            return;
        }
        let operation = self.operations.in_flight(op);
        let reason = match outcome {
            Outcome::Read(answer) => {
                return self.end_read_phase(
                    op,
                    &Check::Passed(answer.receipt.epoch, answer.record.token()),
                    cx,
                );
            }
            Outcome::Rejected(Rejected::NoQuorum { .. }) if operation.may_waive(cx) => {
                return self.end_read_phase(op, &Check::Waived, cx);
            }
            // Not "no quorum": a client that retries immediately would wait for just as long again.
            Outcome::Rejected(Rejected::ReadTimeout { .. }) => Rejected::Overloaded,
            Outcome::Rejected(reason) => *reason,
            _ => Rejected::NotReady,
        };
        self.write_rejected(op, reason, cx);
    }

    /// Lets the writes that share a read phase go on. It began after all of them had arrived.
    pub(crate) fn end_read_phase(&mut self, op: OpId, check: &Check, cx: &mut Context<'_>) {
        let key = self.operations.in_flight(op).key.clone();
        for op in self.lines.iter(&key) {
            let write = self.operations.in_flight(op).kind.write();
            if matches!(write.stage, WriteStage::Reading) {
                (write.stage, write.check) = (WriteStage::Waiting, check.clone());
            }
        }
        cx.queue_step(Step::NextWrite(key));
    }
}
