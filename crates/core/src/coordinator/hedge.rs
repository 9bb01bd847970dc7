//! Works around slow servers: an operation that has waited for one for too long also uses others.
//!
//! A server whose disk hangs still answers pings, so it does not count as down. After [`HEDGE_MS`]
//!
//! - a sloppy write uses stand-ins for the owners that have not answered;
//! - a write goes directly to the owners to which another one should have passed it;
//! - a read that waits for this server's own disk asks the other owners;
//! - a list of keys asks other owners;
//! - a read that was forwarded to an owner is also sent to the next one;
//! - a write that is not created yet, because it waits for this server's own disk, is forwarded to another owner.
//!
//! Reads that have asked only some of the other owners ask the rest sooner; see `spare`. So does a read that was forwarded to
//! an owner from which nothing at all is heard.
//!
//! A late answer is ignored, or shows that its sender is behind.
//! A write that was forwarded to another owner stays there, because it may exist already.

use super::Coordinator;
use super::operation::OperationKind;
use crate::{
    limits::{FORWARD_SILENT_MS, HEDGE_MS},
    message::OpId,
    replica::Context,
    request::Op,
};

impl Coordinator {
    /// Notes a read that was forwarded to its first owner.
    pub(super) fn watch_forwarded(&mut self, op: OpId, cx: &Context<'_>) {
        if self.forwarded_reads.len() < cx.config.capacity.operations {
            self.forwarded_reads.push((cx.now.mono_ms, op));
        }
    }

    /// Time passed: reads that were forwarded to an owner that seems frozen go to other owners too.
    pub(crate) fn hedge_forwarded(&mut self, cx: &mut Context<'_>) {
        let mut reads = core::mem::take(&mut self.forwarded_reads);
        let crowded = self.operations.is_crowded();
        reads.retain(|&(asked_ms, op)| {
            let Some(operation) = self.operations.look(op) else { return false };
            let OperationKind::Forward(forward) = &operation.kind else { return false };
            let [owner] = forward.to[..] else { return false };
            let patience_ms = FORWARD_SILENT_MS + cx.liveness.fastest_ms(owner);
            let is_late = cx.now.mono_ms >= asked_ms + patience_ms;
            if crowded || !is_late || !cx.liveness.is_silent(owner, FORWARD_SILENT_MS, cx.now) {
                return true;
            }
            // Each owner asks `required - 1` others first, in turn after itself. So one of these does not ask the frozen one.
            let asked = (0..operation.required).take_while(|_| self.hand_over_too(op, cx)).count();
            self.hedged += u64::from(asked > 0);
            false
        });
        self.forwarded_reads = reads;
    }

    /// Time passed: finds operations that have waited for too long.
    pub(crate) fn hedge(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        if self.hedged_ms + HEDGE_MS / 4 > now_ms {
            return;
        }
        self.hedged_ms = now_ms;
        self.refusals.retain(|_, until_ms| *until_ms > now_ms);
        // With so many operations in flight everything is slow, and more messages would make it slower.
        let crowded = self.operations.is_crowded();
        for op in self.operations.ids() {
            if self.operations.look(op).is_none_or(|operation| operation.began_ms + HEDGE_MS > now_ms) {
                continue;
            }
            self.pass_late(op, cx);
            let Some(operation) = self.operations.get(op) else { continue };
            match &mut operation.kind {
                OperationKind::Write(write)
                    if !operation.level.strict && write.minted.is_some() && !write.hedged =>
                {
                    write.hedged = true;
                    self.reinforce(op, cx);
                }
                OperationKind::Write(write) if write.minted.is_none() && !crowded => {
                    self.forward_parked(op, cx)
                }
                OperationKind::Change(_) if !crowded => self.hedge_delete(op, cx),
                OperationKind::Read(read) if !read.asked && !crowded => {
                    self.hedged += 1;
                    self.ask_others(op, None, cx);
                }
                OperationKind::Forward(forward)
                    if forward.request.op == Op::Get && forward.to.len() == 1 && !crowded =>
                {
                    self.hedged += u64::from(self.hand_over_too(op, cx));
                }
                OperationKind::List(list) if !list.outstanding.is_empty() => {
                    list.slow.extend(core::mem::take(&mut list.outstanding));
                    self.list_on(op, cx);
                }
                _ => {}
            }
        }
    }
}
