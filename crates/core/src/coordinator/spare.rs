//! Sloppy reads ask only as many owners as they need. The others are *spared*: they are asked
//!
//! - at once, if an owner that was asked fails or refuses, or if the answers differ;
//! - after [`SPARED_SILENT_MS`], if nothing is heard from an owner that was asked: it may be frozen;
//! - after [`SPARED_MS`] in any case. The owner may wait for its disk, so reads then spare nobody for [`SPARE_NONE_MS`].
//!
//! One of [`LONE_READS_A_CHECK`](crate::limits::LONE_READS_A_CHECK) reads spares nobody, to repair owners that are behind.

use super::Coordinator;
use super::{
    operation::{Operation, OperationKind},
    remaining_ms,
};
use crate::{
    ids::MemberNumber,
    limits::{SPARE_NONE_MS, SPARED_LAST_MS, SPARED_MS, SPARED_SILENT_MS},
    message::{Body, OpId},
    replica::Context,
    request::Need,
    task::Members,
};
use alloc::vec::Vec;

/// The reads that have spared owners.
#[derive(Debug, Default)]
pub(super) struct Spared {
    /// With the times at which they asked, in monotonic milliseconds. Those that have ended go with the next tick.
    reads: Vec<(u64, OpId)>,
    /// Nobody is spared before this time, in monotonic milliseconds.
    from_ms: u64,
    /// Whether the next tick comes soon. While a shard rests, ticks are too rare to notice a slow server in time.
    attended: bool,
}

impl Spared {
    /// Whether reads may spare owners at the moment.
    pub(super) fn allows(&self, cx: &Context<'_>) -> bool {
        self.attended && cx.now.mono_ms >= self.from_ms && self.reads.len() < cx.config.capacity.operations
    }

    /// Notes a read that has spared owners.
    pub(super) fn watch(&mut self, op: OpId, cx: &Context<'_>) {
        self.reads.push((cx.now.mono_ms, op));
    }
}

/// Owners with a lower rank are asked first. If possible these are always the same, so that many questions are sent together.
pub(super) fn rank(owner: MemberNumber, cx: &Context<'_>) -> (bool, bool, u32) {
    let is_doubtful = cx.liveness.is_silent(owner, SPARED_LAST_MS, cx.now) || cx.is_slow(owner);
    (is_doubtful, !cx.is_near(owner), owner.0.wrapping_sub(cx.config.me.0))
}

impl Coordinator {
    /// Removes those of the other owners that a read need not ask now, and returns them.
    pub(super) fn spare(
        &mut self,
        op: OpId,
        needed: usize,
        others: &mut Members,
        cx: &Context<'_>,
    ) -> Members {
        // While two layouts are valid, the level must be met in both; some levels need owners in each data centre.
        let any_will_do =
            |it: &Operation| cx.record.joint_owners(it.slot).is_none() && it.level.need != Need::EachQuorum;
        let may = self.spared.allows(cx) && self.operations.look(op).is_some_and(any_will_do);
        if needed == 0 || others.len() <= needed || !may {
            return Members::new();
        }
        if self.checks.count(cx.now.mono_ms) {
            return Members::new();
        }
        others.sort_unstable_by_key(|&other| rank(other, cx));
        self.spared.watch(op, cx);
        others.drain(needed..).collect()
    }

    /// Asks the owners that a read has spared.
    pub(super) fn ask_spared(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Read(read) = &mut operation.kind else { return };
        if read.spared.is_empty() {
            return;
        }
        let mut spared = core::mem::take(&mut read.spared);
        spared.retain(|member| cx.liveness.is_up(*member));
        read.outstanding.extend(spared.iter().copied());
        let (slot, key) = (operation.slot, operation.key.clone());
        let digest = read.own.as_ref().map(|own| cx.layout.spec().digest_key.digest(slot, &key, own));
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        cx.send_all(spared, Some(slot), left_ms, Body::Read { op, key, digest, durable: false });
    }

    /// Time passed: reads that still lack an answer ask the owners that they have spared.
    pub(super) fn ask_slow_spared(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.spared.attended = cx.load.serving;
        let mut reads = core::mem::take(&mut self.spared.reads);
        reads.retain(|&(asked_ms, op)| {
            if now_ms < asked_ms + SPARED_SILENT_MS {
                return self.operations.look(op).is_some();
            }
            let Some(read) = self.reading(op) else { return false };
            if read.answered || read.spared.is_empty() {
                return false;
            }
            let silent = read.outstanding.iter().any(|&member| is_silent(member, cx));
            if !silent && now_ms < asked_ms + SPARED_MS {
                return true;
            }
            if !silent {
                self.spared.from_ms = now_ms + SPARE_NONE_MS;
            }
            self.hedged += 1;
            self.ask_spared(op, cx);
            false
        });
        self.spared.reads = reads;
    }
}

fn is_silent(member: MemberNumber, cx: &Context<'_>) -> bool {
    cx.liveness.is_silent(member, SPARED_SILENT_MS, cx.now)
}
