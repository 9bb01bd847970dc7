//! Speculative reads: a read asks only as many owners as it needs, and keeps the others *in reserve*. They are asked
//!
//! - immediately, if an owner that was asked fails or refuses, or if the answers differ;
//! - after [`HEDGE_READ_SILENT_MS`], if an owner that was asked is silent: it may be stalled. The time grows with the load;
//! - after [`HEDGE_READ_MS`] in any case. The owner may wait for its disk, so reads then ask all owners for [`ASK_ALL_MS`].

use crate::{
    base::ids::MemberNumber,
    base::small_sort::SmallSort,
    bug::Bug,
    limits::{ASK_ALL_MS, ASK_LAST_MS, HEDGE_READ_MS, HEDGE_READ_SILENT_MS},
    local::replica::Context,
    operations::{Operation, OperationKind, Operations, remaining_ms},
    protocol::message::{Body, OpId},
    protocol::request::Need,
    protocol::task::Members,
    records::tree::Fingerprint,
};
use alloc::vec::Vec;

/// The reads that have owners in reserve.
#[derive(Debug, Default)]
pub(crate) struct SpeculativeReads {
    /// Each read with its send time, in monotonic milliseconds. Reads that have ended are removed at the next tick.
    reads: Vec<(u64, OpId)>,
    /// Reads ask all owners before this time, in monotonic milliseconds.
    from_ms: u64,
    /// Whether the next tick comes soon. While a shard is idle, ticks are too rare to notice a slow server in time.
    ticks_soon: bool,
}

impl SpeculativeReads {
    /// Whether reads may keep owners in reserve at the moment.
    pub(crate) fn allows(&self, cx: &Context<'_>) -> bool {
        self.ticks_soon && cx.now.mono_ms >= self.from_ms && self.reads.len() < cx.config.capacity.operations
    }

    /// Notes a read that has owners in reserve.
    pub(crate) fn watch(&mut self, op: OpId, cx: &Context<'_>) {
        self.reads.push((cx.now.mono_ms, op));
    }

    /// Removes the owners that a read need not ask now from `others`, and returns them.
    pub(super) fn take_reserve(
        &mut self,
        (op, operation): (OpId, &Operation),
        needed: usize,
        others: &mut Members,
        cx: &Context<'_>,
    ) -> Members {
        // While two layouts are valid, the level must be met in both; some levels need owners in each data centre.
        let any_owner_counts = cx.layout_record.joint_owners(operation.slot).is_none()
            && operation.level.need != Need::EachQuorum;
        if needed == 0 || others.len() <= needed || !self.allows(cx) || !any_owner_counts {
            return Members::new();
        }
        others.small_sort_by_key(|&other| rank(other, cx));
        self.watch(op, cx);
        others.drain(needed..).collect()
    }

    /// Time passed: reads that still lack an answer ask the owners that they have in reserve.
    pub(crate) fn tick(&mut self, operations: &mut Operations, hedged: &mut u64, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.ticks_soon = cx.load.serving;
        let silent_ms = HEDGE_READ_SILENT_MS + operations.queueing_ms();
        self.reads.retain(|&(asked_ms, op)| {
            let is_silent = |member: MemberNumber| cx.liveness.is_silent(member, silent_ms, cx.now);
            let is_late = now_ms >= asked_ms + HEDGE_READ_MS;
            let stays_fast = matches!(operations.get(op).map(|operation| &operation.kind),
                Some(OperationKind::Fast(fast)) if !is_late && !is_silent(fast.asked()));
            if now_ms < asked_ms + silent_ms || stays_fast {
                return operations.get(op).is_some();
            }
            let Some(operation) = operations.expand_mut(op) else { return false };
            let OperationKind::Read(read) = &operation.kind else { return false };
            if read.answered || read.reserve.is_empty() {
                return false;
            }
            let silent = read.outstanding.iter().any(|&member| is_silent(member));
            // A hedge would mostly end the read before that bug can show.
            if !silent && !is_late || cx.config.bug.is(Bug::OfferStoredAtDeadline) {
                return true;
            }
            if !silent {
                self.from_ms = now_ms + ASK_ALL_MS;
            }
            *hedged += 1;
            operation.ask_reserve(op, cx);
            false
        });
    }
}

impl Operation {
    /// Asks the owners that a read has in reserve.
    pub(super) fn ask_reserve(&mut self, op: OpId, cx: &mut Context<'_>) {
        let read = self.kind.read();
        if read.reserve.is_empty() {
            return;
        }
        let mut reserve = core::mem::take(&mut read.reserve);
        reserve.retain(|member| cx.liveness.is_up(*member));
        read.outstanding.extend(reserve.iter().copied());
        let (slot, key) = (self.slot, self.key.clone());
        let digest = read
            .own
            .as_ref()
            .map(|own| Fingerprint::Digest(cx.layout.spec().digest_key.digest(slot, &key, own)));
        let left_ms = remaining_ms(self.deadline_ms, cx.now.mono_ms);
        cx.send_all(reserve, Some(slot), left_ms, Body::Read { op, key, digest, durable: self.level.strict });
    }
}

/// Owners with a lower rank are asked first. The order is stable where possible, so that requests to one owner are batched.
///
/// The parts, by weight: whether the owner is avoided, is in another data centre, is a straggler; its distance in member numbers.
pub(crate) fn rank(owner: MemberNumber, cx: &Context<'_>) -> (bool, bool, bool, u32) {
    let is_straggling = cx.is_unfit(owner);
    // A straggler in this data centre may still be faster than an owner in another one.
    let is_avoided = cx.liveness.is_silent(owner, ASK_LAST_MS, cx.now)
        || cx.is_late(owner)
        || is_straggling && cx.layout.has_one_dc();
    (is_avoided, !cx.is_near(owner), is_straggling, owner.0.wrapping_sub(cx.config.me.0))
}
