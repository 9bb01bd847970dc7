//! Sends operations again: to a member that was not ready, to all owners under a new layout, or as a hedged request to
//! another server. Writes that were minted are never minted again.
//!
//! A server whose disk hangs still answers pings, so it does not count as down. After [`HEDGE_MS`]
//!
//! - a sloppy write stops waiting for its check, and uses stand-ins for the owners that have not answered;
//! - a write goes directly to the owners that a relay should have reached;
//! - a read that waits for this server's own disk asks the other owners;
//! - a list of keys asks other owners;
//! - a read that was forwarded to an owner is also sent to the next one, and so is the decision of an expiry;
//! - a write that is not created yet, because it waits for this server's own disk, is forwarded to another owner.
//!
//! Reads that have asked only some owners ask the rest sooner; see `speculative_read`. A read that was forwarded to a completely silent
//! owner is hedged sooner too.
//!
//! A late answer is ignored, or shows that its sender is behind. A write that was forwarded to another owner is never hedged, because that
//! owner may have minted it already.

use super::{Coordinator, listed::ListedDeletes, reads::direct::Fallback, reads::repair::answers_of_others};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{FORWARD_SILENT_MS, HEDGE_MS},
    local::replica::Context,
    operations::roles::is_ordered,
    operations::{Again, Check, IN_FLIGHT, LocalCopy, Operation, OperationKind, OwnerAnswer, WriteStage},
    protocol::message::{Body, OpId, Terms, WriteVerdict},
    protocol::message::{ReadVerdict, StampedRecord},
    protocol::request::{Op, Outcome, Rejected, Request},
};

impl Coordinator {
    /// A new layout has taken effect: restarts the operations in flight under it.
    pub(crate) fn restart_all(&mut self, cx: &mut Context<'_>) {
        self.pending_relays.flush(cx);
        for op in self.operations.ids() {
            self.restart(op, cx);
        }
        self.advance_all(cx);
    }

    /// Another server has answered a read, which may be on the fast path or a direct one.
    #[inline]
    pub(crate) fn read_acked(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: ReadVerdict,
        cx: &mut Context<'_>,
    ) {
        if let ReadVerdict::Same { stamp } = &verdict
            && self.operations.fast_agreed(op, from, stamp, cx)
        {
            return;
        }
        if self.operations.is_direct(op) {
            // The owner has taken its slow path.
            let ReadVerdict::Record(StampedRecord { stamp, record }) = verdict else {
                return self.fall_back(op, Fallback::SlowPath, cx);
            };
            return self.direct_answered(
                op,
                OwnerAnswer { from, watermark: stamp.watermark, is_whole: true, record },
                cx,
            );
        }
        self.reads().read_answered(op, from, verdict, cx);
    }

    /// An owner has answered a direct read. If the owners differ, the read starts again.
    pub(crate) fn direct_answered(&mut self, op: OpId, answer: OwnerAnswer, cx: &mut Context<'_>) {
        if let Err(fallback) = self.operations.count_direct(op, answer, cx) {
            self.fall_back(op, fallback, cx);
        }
    }

    /// Starts a direct read again, with the time that is left.
    #[cold]
    pub(super) fn fall_back(&mut self, op: OpId, fallback: Fallback, cx: &mut Context<'_>) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let request = operation.read_request(operation.level, cx);
        match fallback {
            Fallback::Repair => self.reads().begin_read(operation.origin, operation.slot, request, cx),
            Fallback::SlowPath => self.begin(operation.origin, request, cx),
        }
    }

    /// A member has applied nothing of an operation, because it has another layout or its link is full. `is_due`: the same
    /// message may succeed with the next tick. Otherwise the operation starts again under the member's newer layout.
    pub(crate) fn resend_later(&mut self, op: OpId, to: MemberNumber, is_due: bool, cx: &mut Context<'_>) {
        match self.operations.write(op) {
            Some(write) if matches!(write.stage, WriteStage::Offered(_)) => {
                return self.write_answered(op, to, WriteVerdict::Declined(None), cx);
            }
            Some(write) => _ = crate::operations::take(&mut write.offered_to, to),
            None => {}
        }
        if !self.hand_back(op, to, Again::Soon, cx) && is_due {
            self.resends.push((op, to));
        }
    }

    /// Sends an operation again to a member that was not ready. Its id and the write stay the same.
    pub(super) fn resend(&mut self, op: OpId, to: MemberNumber, cx: &mut Context<'_>) {
        self.bypass_relay(op, to, cx);
        let Some(operation) = self.operations.expand_mut(op) else {
            return self.pending_relays.send_failed(op, to, cx);
        };
        if operation.deadline_ms <= cx.now.mono_ms {
            // The operation ends with this tick or the next one.
            return;
        }
        let (slot, key, durable) = (operation.slot, operation.key.clone(), operation.level.strict);
        let left_ms = operation.deadline_ms.saturating_sub(cx.now.mono_ms).max(1) as u32;
        let body = match &operation.kind {
            OperationKind::Write(write) if write.outstanding.contains(&to) => match write.minted() {
                Some(minted) => Body::Write { op, terms: Terms::Store, write: minted.write.clone() },
                None => return,
            },
            OperationKind::Read(read) if read.outstanding.contains(&to) => {
                Body::Read { op, key, digest: None, durable }
            }
            OperationKind::Read(read) if read.repairing.contains(&to) => {
                Body::Repair { op: Some(op), key, records: answers_of_others(read, to) }
            }
            OperationKind::Forward(forward) if forward.to.is_empty() => return self.forward_next(op, cx),
            OperationKind::Direct(_) => return self.fall_back(op, Fallback::SlowPath, cx),
            OperationKind::Explain(explain) if explain.outstanding.contains(&to) => Body::Probe { op, key },
            OperationKind::ListedDelete(page) if page.outstanding.contains(&to) => page.message(op, to, cx),
            OperationKind::List(list) => match list.request_for(op, to) {
                Some(question) => question,
                None => return,
            },
            _ => return,
        };
        cx.send(to, Some(slot), left_ms, body);
    }

    fn restart(&mut self, op: OpId, cx: &mut Context<'_>) {
        let epoch = cx.layout.epoch();
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let required = cx.needed(operation.slot, operation.level.need);
        operation.epoch = epoch;
        let may_create = operation.may_mint(cx);
        match &mut operation.kind {
            // This server may no longer mint the write, so a current owner does.
            OperationKind::Write(write) if write.is_in_line() && !may_create => {
                self.requeue(op, Again::Soon, cx);
            }
            OperationKind::Write(write) => {
                operation.required = required;
                // An offer keeps its id, because its verdicts hold under any layout. Other writes will be sent under the new one.
                if write.minted().is_some() {
                    self.send_again(op, cx);
                }
            }
            OperationKind::Read(read) if read.answered => {
                self.operations.remove(op);
            }
            OperationKind::Read(read) => {
                operation.required = required;
                **read = Default::default();
                let op = self.operations.rename(op);
                self.reads().ask(op, cx);
            }
            OperationKind::Forward(forward) if forward.is_queued && forward.to.is_empty() => {
                forward.refused.clear()
            }
            OperationKind::Forward(forward) if forward.to.is_empty() || !forward.request.op.is_write() => {
                let (origin, request) = self.take_forward(op, cx);
                self.begin(origin, request, cx);
            }
            OperationKind::Direct(_) => self.fall_back(op, Fallback::SlowPath, cx),
            // An owner coordinates the write, and its answer will be right under any layout.
            OperationKind::Forward(_) | OperationKind::Explain(_) => {}
            OperationKind::List(list) => {
                list.forget();
                let op = self.operations.rename(op);
                self.listings(cx).advance_list(op, cx);
            }
            OperationKind::Rmw(_) => self.restart_rmw(op, cx),
            OperationKind::ListedDelete(page) => {
                operation.required = required;
                if page.looking == 0 {
                    let op = self.operations.rename(op);
                    ListedDeletes::of(self).send(op, cx);
                }
            }
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Count(_) => {
                self.listings(cx).finish(op, Outcome::Rejected(Rejected::NotReady), cx);
            }
        }
    }

    /// Sends a write to all owners of a new layout. Earlier acknowledgements do not count.
    fn send_again(&mut self, op: OpId, cx: &mut Context<'_>) {
        let op = self.operations.rename(op);
        let operation = self.operations.in_flight(op);
        let write = operation.kind.write();
        if !cx.config.bug.is(Bug::OldAcksCount) {
            write.acks.clear();
        }
        write.hinted.clear();
        write.offered_to.clear();
        write.refused_stand_ins.clear();
        let WriteStage::Sent(mut minted) = core::mem::replace(&mut write.stage, WriteStage::Waiting) else {
            unreachable!("the caller has checked the stage")
        };
        if cx.config.bug.is(Bug::WriteCreatedAgain) && write.followers.is_empty() {
            write.outstanding.clear();
            self.lines.push(&operation.key, op);
            self.requeue(op, Again::Soon, cx);
            return;
        }
        // The lookup reports to the old id.
        if minted.copy == LocalCopy::Storing {
            minted.copy = LocalCopy::Missing;
        }
        self.send_write(op, minted, None, cx);
    }

    /// Starts a change again under a new layout, unless it may have taken effect. It keeps its start time: the margin of
    /// [`Operation::is_late`] would else shrink with each layout.
    fn restart_rmw(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (began_ms, is_late) = (operation.began_ms, operation.is_late(cx.now.mono_ms));
        let Some((origin, request)) = self.proposer().release_request(op, cx) else { return };
        if is_late {
            return origin.reply(Outcome::Rejected(Rejected::Overloaded), cx);
        }
        self.begin(origin, request, cx);
        // A forwarded request counts its proposer's silence from its own start.
        if let Some(next) = self.operations.successor(op)
            && next.origin == origin
            && matches!(next.kind, OperationKind::Rmw(_))
        {
            next.began_ms = began_ms;
        }
    }

    /// Sends a write directly to the targets of a relay that has failed.
    pub(super) fn bypass_relay(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let OperationKind::Write(write) = &mut operation.kind else { return };
        for owner in write.relays.take_targets(member) {
            self.resend(op, owner, cx);
        }
    }

    /// Sends a write directly to the targets of relays that take too long.
    fn bypass_slow_relays(&mut self, op: OpId, cx: &mut Context<'_>) {
        let OperationKind::Write(write) = &mut self.operations.in_flight(op).kind else { return };
        if write.sent_ms + HEDGE_MS > cx.now.mono_ms {
            return;
        }
        for owner in write.relays.take_prompt(cx) {
            self.resend(op, owner, cx);
        }
    }

    /// Notes a read that was forwarded to its first owner.
    pub(super) fn watch_forwarded(&mut self, op: OpId, cx: &Context<'_>) {
        if self.forwarded_reads.len() < cx.config.capacity.operations {
            self.forwarded_reads.push((cx.now.mono_ms, op));
        }
    }

    /// Time passed: reads that were forwarded to a silent owner go to other owners too.
    pub(super) fn hedge_forwarded(&mut self, cx: &mut Context<'_>) {
        let mut reads = core::mem::take(&mut self.forwarded_reads);
        let crowded = self.operations.is_crowded();
        reads.retain(|&(asked_ms, op)| {
            let Some(operation) = self.operations.get(op) else { return false };
            let OperationKind::Forward(forward) = &operation.kind else { return false };
            let [owner] = forward.to[..] else { return false };
            let patience_ms = FORWARD_SILENT_MS + cx.liveness.fastest_ms(owner);
            let is_late = cx.now.mono_ms >= asked_ms + patience_ms;
            if crowded || !is_late || !cx.liveness.is_silent(owner, FORWARD_SILENT_MS, cx.now) {
                return true;
            }
            // Each owner first asks the `required - 1` owners after itself. So at least one of these owners does not ask the silent owner.
            let asked = (0..operation.required).take_while(|_| self.forward_to_next(op, cx)).count();
            self.hedged += u64::from(asked > 0);
            false
        });
        self.forwarded_reads = reads;
    }

    /// Time passed: hedges operations that have waited too long.
    pub(super) fn hedge(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        if self.hedged_ms + HEDGE_MS / 4 > now_ms {
            return;
        }
        self.hedged_ms = now_ms;
        self.stand_ins.expire(now_ms);
        // With so many operations in flight everything is slow, and more messages would make it slower.
        let crowded = self.operations.is_crowded();
        for op in self.operations.ids() {
            if self.operations.get(op).is_none_or(|operation| operation.began_ms + HEDGE_MS > now_ms) {
                continue;
            }
            self.bypass_slow_relays(op, cx);
            let operation = self.operations.in_flight(op);
            if is_extended_in_vain(operation, cx) {
                self.timed_out(op, cx);
                continue;
            }
            let waives = operation.waives_when_slow(cx);
            match &mut operation.kind {
                OperationKind::Write(write) => match write.stage {
                    WriteStage::Sent(_) if !operation.level.strict && !write.hedged => {
                        write.hedged = true;
                        operation.hint_if_needed(op, cx);
                    }
                    WriteStage::Offered(_) => self.hedge_offer(op, cx),
                    WriteStage::Reading if waives => {
                        self.end_read_phase(op, &Check::Waived, cx);
                    }
                    WriteStage::Minting if !crowded => self.forward_parked(op, cx),
                    _ => {}
                },
                OperationKind::Read(read) if !read.asked && !crowded => {
                    self.hedged += 1;
                    self.reads().ask_others(op, None, cx);
                }
                // The owners that the read waits for may have fallen silent.
                OperationKind::Read(read) if read.asked && read.joined.is_none() && read.has_stand_in() => {
                    self.reads().advance_read(op, cx);
                }
                OperationKind::Forward(forward)
                    if is_hedged(&forward.request, cx) && forward.to.len() == 1 && !crowded =>
                {
                    self.hedged += u64::from(self.forward_to_next(op, cx));
                }
                OperationKind::List(list) => {
                    list.hedge();
                    self.listings(cx).advance_list(op, cx);
                }
                _ => {}
            }
        }
    }
}

/// Whether a forwarded change is past its own deadline, and waits only because of an extension by a proposer that is now suspected.
/// A large change may keep its proposer silent, and a namespace has its own failover.
fn is_extended_in_vain(operation: &Operation, cx: &Context<'_>) -> bool {
    let OperationKind::Forward(forward) = &operation.kind else { return false };
    let now_ms = cx.now.mono_ms;
    (operation.began_ms + forward.request.timeout_ms..operation.deadline_ms).contains(&now_ms)
        && matches!(forward.to[..], [proposer] if !cx.liveness.is_live(proposer))
        && !cx.acceptor().expects_delays(now_ms)
        && !is_ordered(&operation.key, cx)
}

/// Whether a forwarded request may go to two owners: a read, or the empty change by which a read has an expiry decided (rule R76).
/// A namespace has its own [failover](crate::consensus::failover).
fn is_hedged(request: &Request, cx: &Context<'_>) -> bool {
    match &request.op {
        Op::Rmw { change } => change.is_empty() && !is_ordered(&request.key, cx),
        op => *op == Op::Get,
    }
}
