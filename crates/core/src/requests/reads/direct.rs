//! Direct reads: a server that does not own the slot asks one or two owners itself. That takes one round trip, and forwarding takes two.
//!
//! The first owner sends its record. The second sends only the head of its record: all that precedes the value. Equal heads imply equal
//! records. If an answer is late, one more owner is asked. A read has no effect, so in any other case it simply starts again: see
//! [`Fallback`].

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{FORWARD_SILENT_MS, HEDGE_MS, HEDGE_READ_MS},
    local::replica::Context,
    operations::{DirectRead, Operation, OperationKind, Operations, Origin, OwnerAnswer, remaining_ms},
    protocol::message::{Body, OpId},
    protocol::request::{Ack, Detail, FastKind, FastOutcome, Outcome, ReadAnswer, Request},
    records::slot::Slot,
    records::tree,
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// How a direct read starts again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fallback {
    /// The owners differ. This server reads from all owners, and repairs them.
    Repair,
    /// An owner has refused or does not answer. Another owner may reach more servers, so the read takes the slow path, which forwards it.
    SlowPath,
}

/// The direct reads of a shard.
#[derive(Debug, Default)]
pub(crate) struct DirectReads {
    /// Reads that have ended are removed at the next tick.
    watched: Vec<OpId>,
}

impl DirectReads {
    /// Asks as many of the owners as the level needs.
    #[inline]
    pub(crate) fn begin(
        &mut self,
        operations: &mut Operations,
        (origin, detail): (Origin, Detail),
        (slot, request): (Slot, &Request),
        owners: [MemberNumber; 3],
        cx: &mut Context<'_>,
    ) {
        if self.watched.len() >= 4 * cx.config.capacity.operations {
            self.watched.retain(|op| operations.get(*op).is_some());
        }
        let (key, required) = (&request.key, request.level.need.of(owners.len()));
        let kind = OperationKind::Direct(DirectRead { detail, owners, asked: required as u8, first: None });
        let operation =
            Operation::new(origin, (slot, key.clone()), request.level, request.timeout_ms, kind, cx);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let op = operations.insert(operation);
        self.watched.push(op);
        for (&owner, is_whole) in owners[..required].iter().zip([true, false]) {
            let body = Body::DirectRead { op, key: key.clone(), is_whole, durable: request.level.strict };
            cx.send(owner, Some(slot), left_ms, body);
        }
    }

    /// Time passed: asks one more owner where an answer is late. Returns the reads that have waited too long even so.
    pub(crate) fn tick(
        &mut self,
        operations: &mut Operations,
        hedged: &mut u64,
        cx: &mut Context<'_>,
    ) -> Vec<OpId> {
        let (mut overdue, is_crowded) = (Vec::new(), operations.is_crowded());
        self.watched.retain(|&op| {
            let Some(operation) = operations.get_mut(op) else { return false };
            let OperationKind::Direct(read) = &mut operation.kind else { return false };
            let waited_ms = cx.now.mono_ms - operation.began_ms;
            if waited_ms < FORWARD_SILENT_MS {
                return true;
            }
            let is_silent = |&owner: &MemberNumber| {
                read.waits_for(owner) && cx.liveness.is_silent(owner, FORWARD_SILENT_MS, cx.now)
            };
            let has_silent = read.owners.iter().any(is_silent);
            // With so many operations in flight everything is slow, and more messages would make it slower.
            let is_late = has_silent || waited_ms >= HEDGE_READ_MS && !is_crowded;
            match read.owners.get(usize::from(read.asked)) {
                Some(&next) if is_late => {
                    (read.asked, *hedged) = (read.asked + 1, *hedged + 1);
                    let key = operation.key.clone();
                    let body = Body::DirectRead { op, key, is_whole: true, durable: operation.level.strict };
                    cx.send(
                        next,
                        Some(operation.slot),
                        remaining_ms(operation.deadline_ms, cx.now.mono_ms),
                        body,
                    );
                }
                None if is_late && waited_ms >= HEDGE_MS => overdue.push(op),
                _ => {}
            }
            true
        });
        overdue
    }
}

impl Operations {
    pub(crate) fn is_direct(&self, op: OpId) -> bool {
        self.get(op).is_some_and(|operation| matches!(operation.kind, OperationKind::Direct(_)))
    }

    /// Counts an answer, and replies once there are enough.
    #[inline]
    pub(crate) fn count_direct(
        &mut self,
        op: OpId,
        answer: OwnerAnswer,
        cx: &mut Context<'_>,
    ) -> Result<(), Fallback> {
        let Some(operation) = self.get_mut(op) else { return Ok(()) };
        let OperationKind::Direct(read) = &mut operation.kind else { return Ok(()) };
        if !read.waits_for(answer.from) {
            return Ok(());
        }
        let (whole, other) = match read.first.take() {
            None if operation.required > 1 => {
                read.first = Some(answer);
                return Ok(());
            }
            Some(first) if first.is_whole => (first, Some(answer)),
            first => (answer, first),
        };
        let watermark = other.iter().map(|other| other.watermark).fold(whole.watermark, Hlc::max);
        let agrees = |other: &OwnerAnswer| {
            // A head ends with the length of the value, so no head begins with another one, except with that of a missing record.
            whole.record.starts_with(&other.record) && whole.record.is_empty() == other.record.is_empty()
        };
        if !whole.is_whole || !other.as_ref().is_none_or(agrees) && !cx.config.bug.is(Bug::HeadsNotCompared) {
            return Err(Fallback::Repair);
        }
        let durable = operation.level.strict;
        let ack = |answer: &OwnerAnswer| Ack { member: answer.from, owner: true, durable };
        if let (Origin::Client(ticket), Detail::ValueOnly, Some(other)) =
            (operation.origin, read.detail, &other)
            && let Some(view) = Record::value_at(&whole.record, cx.now.wall_ms, || watermark)
        {
            let (acks, kind) = ([ack(&whole), ack(other)], FastKind::of_read(view));
            cx.out.fast_replies.push((ticket, FastOutcome { record: whole.record, acks, kind }));
        } else {
            let receipt = operation.receipt([&whole].into_iter().chain(&other).map(ack).collect());
            let mut record = Record::decode(whole.record).or(Err(Fallback::SlowPath))?;
            if tree::collectable_from(&record).is_some_and(|from| from <= watermark) {
                record = Record::default();
            }
            operation.note_expiry(&record, cx);
            operation.origin.reply(Outcome::Read(ReadAnswer::new(record, receipt)), cx);
        }
        self.remove(op);
        Ok(())
    }
}
