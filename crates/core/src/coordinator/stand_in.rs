//! Sloppy quorums: chooses stand-ins for owners that do not answer.
//!
//! Stand-ins count only at sloppy levels, and only if fewer owners than needed answer in time. Each keeps the write as
//! a hint for one owner that has missed it.
//!
//! When a write is done, other healthy stand-ins get hints for owners that are down and have none yet, at strict levels
//! too. The client does not wait for that.

use super::operation::{Operation, OperationKind, WriteOp};
use super::{Coordinator, remaining_ms};
use crate::{
    bug::Bug,
    ids::MemberNumber,
    limits::REFUSAL_MS,
    message::{Body, OpId},
    replica::Context,
    request::Level,
    slot::Slot,
    task::Members,
    version::Write,
};
use alloc::sync::Arc;
use smallvec::{SmallVec, smallvec};

impl Coordinator {
    /// How many servers can answer at a level.
    pub(super) fn candidates(&self, level: Level, slot: Slot, writes: bool, cx: &Context<'_>) -> usize {
        let takes = |member: MemberNumber| cx.is_live(member) && !(writes && cx.is_full(member));
        let owners = cx.counted_owners(slot).iter().copied().filter(|&owner| takes(owner));
        if self.owners_only(level, cx) {
            return cx.tally(slot, level, owners);
        }
        let willing =
            |stand_in: &MemberNumber| !writes || takes(*stand_in) && self.would_hold(*stand_in, slot, cx);
        let stand_ins: Members = healthy_stand_ins(slot, cx).filter(willing).collect();
        cx.tally(slot, level, owners.chain(stand_ins.iter().copied()))
    }

    /// Whether a stand-in may have room for a hint: there is an owner that is down for which it has not refused one
    /// lately.
    fn would_hold(&self, stand_in: MemberNumber, slot: Slot, cx: &Context<'_>) -> bool {
        let mut down =
            cx.counted_owners(slot).iter().filter(|&&owner| !cx.is_live(owner) || cx.is_full(owner));
        self.refusals.is_empty() || down.any(|&owner| !self.refusals.contains_key(&(stand_in, owner)))
    }

    /// A stand-in has no room for hints. For [`REFUSAL_MS`], writes that would need it are rejected before anything is
    /// applied. After that it is tried again.
    pub(super) fn note_refusal(&mut self, op: OpId, from: MemberNumber, cx: &Context<'_>) {
        let Some(operation) = self.operations.look(op) else { return };
        let slot = operation.slot;
        if !cx.record.stand_ins(slot).contains(&from) {
            return;
        }
        let until_ms = cx.now.mono_ms + REFUSAL_MS;
        let down = cx.counted_owners(slot).iter().filter(|&&owner| !cx.is_live(owner));
        let pairs: Members = down.copied().collect();
        self.refusals.extend(pairs.into_iter().map(|owner| ((from, owner), until_ms)));
    }

    /// Whether only owners count.
    fn owners_only(&self, level: Level, cx: &Context<'_>) -> bool {
        level.is_owners_only() && !cx.config.bug.is(Bug::StandInsCountAtStrictLevels)
    }

    /// Whether this server coordinates as a stand-in: it is one, and no owner answers.
    pub(super) fn coordinates_as_stand_in(&self, level: Level, slot: Slot, cx: &Context<'_>) -> bool {
        !level.is_owners_only() && cx.stands_in(slot) && cx.live_owners(slot) == 0
    }

    /// Asks stand-ins to keep a write for owners that miss it, if too few owners have it or are expected to take it.
    pub(super) fn reinforce(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.look(op) else { return };
        let (slot, required, level) = (operation.slot, operation.required, operation.level);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let OperationKind::Write(write) = &operation.kind else { return };
        let owners_only = self.owners_only(level, cx);
        let Some(minted) = write.minted.as_ref().filter(|_| !owners_only) else { return };
        let owners = cx.counted_owners(slot);
        let (missing, expected): (Members, Members) =
            owners.iter().copied().partition(|&owner| !self.counts_on(write, owner, cx));
        if cx.tally(slot, level, expected.iter().copied()) >= required {
            return;
        }
        let body_write = minted.write.clone();
        let mut free: Members =
            healthy_stand_ins(slot, cx).filter(|member| !is_used(write, *member)).collect();
        free.retain(|member| *member != cx.config.me);
        let held = |owner: &MemberNumber| write.hinted.iter().any(|(_, of)| of == owner);
        let unheld: Members = missing.into_iter().filter(|owner| !held(owner)).collect();
        for (stand_in, owner) in pairs(free, &unheld, cx) {
            let Some(Operation { kind: OperationKind::Write(write), .. }) = self.operations.get(op) else {
                return;
            };
            write.hinted.push((stand_in, owner));
            write.outstanding.push(stand_in);
            let body = Body::Hint { op: Some(op), targets: smallvec![owner], write: body_write.clone() };
            cx.send(stand_in, Some(slot), left_ms, body);
        }
    }

    /// Whether an owner has the write, or is expected to take it soon.
    fn counts_on(&self, write: &WriteOp, owner: MemberNumber, cx: &Context<'_>) -> bool {
        let acked = write.acks.iter().any(|ack| ack.member == owner);
        let waits = !write.hedged && write.outstanding.contains(&owner) && cx.is_live(owner);
        acked || waits
    }

    /// A write is done: asks stand-ins to keep it for owners that are down and for which no stand-in keeps it yet. No
    /// answer is awaited.
    pub(super) fn hint_the_rest(&mut self, slot: Slot, write: &WriteOp, cx: &mut Context<'_>) {
        let Some(minted) = &write.minted else { return };
        let owners = cx.counted_owners(slot);
        let lacks = |owner: &MemberNumber| {
            !cx.is_live(*owner)
                && !write.acks.iter().any(|ack| ack.member == *owner)
                && !write.hinted.iter().any(|(_, of)| of == owner)
        };
        let down: Members = owners.iter().copied().filter(lacks).collect();
        hint(slot, &minted.write, &down, |member| is_used(write, member), cx);
    }
}

/// Asks stand-ins that are not used yet to keep a write for owners that are down. No answer is awaited.
pub(super) fn hint(
    slot: Slot,
    write: &Arc<Write>,
    down: &[MemberNumber],
    is_used: impl Fn(MemberNumber) -> bool,
    cx: &mut Context<'_>,
) {
    if down.is_empty() {
        return;
    }
    let free = healthy_stand_ins(slot, cx).filter(|&member| member != cx.config.me && !is_used(member));
    for (stand_in, owner) in pairs(free.collect(), down, cx) {
        let body = Body::Hint { op: None, targets: smallvec![owner], write: write.clone() };
        cx.send(stand_in, Some(slot), 0, body);
    }
}

/// Which stand-in keeps a write for which owner: (stand-in, owner). One in the same data centre is the first choice, so that
/// the hint does not cross to another one, and later back.
fn pairs(
    mut stand_ins: Members,
    owners: &[MemberNumber],
    cx: &Context<'_>,
) -> SmallVec<[(MemberNumber, MemberNumber); 4]> {
    let mut pairs = SmallVec::new();
    for &owner in owners.iter().take(stand_ins.len()) {
        let near = stand_ins.iter().position(|&stand_in| cx.has_one_dc() || cx.is_same_dc(stand_in, owner));
        pairs.push((stand_ins.remove(near.unwrap_or(0)), owner));
    }
    pairs
}

/// Whether a stand-in has already been asked to keep this write.
fn is_used(write: &WriteOp, member: MemberNumber) -> bool {
    write.unwilling.contains(&member) || write.hinted.iter().any(|(stand_in, _)| *stand_in == member)
}

/// The healthy stand-ins of a slot, clockwise.
pub(super) fn healthy_stand_ins<'a>(
    slot: Slot,
    cx: &'a Context<'_>,
) -> impl Iterator<Item = MemberNumber> + 'a {
    cx.record.stand_ins(slot).iter().copied().filter(|&member| cx.is_live(member))
}
