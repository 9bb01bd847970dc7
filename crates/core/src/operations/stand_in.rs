//! Sloppy quorums: chooses stand-ins for owners that do not answer.
//!
//! Stand-ins count only at sloppy levels. For a read they count if the client's server reaches too few owners, and for a write if too
//! few owners answer in time. Each keeps the write as a hint for one owner that has missed it.
//!
//! When a write is done, other healthy stand-ins get hints for owners that are down and have none yet, at strict levels
//! too. The client does not wait for that.

use super::{Operation, WriteOp, remaining_ms, roles::healthy_stand_ins};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::REFUSAL_MS,
    local::replica::Context,
    protocol::message::{Body, OpId},
    protocol::request::{Level, Rejected},
    protocol::task::Members,
    records::slot::Slot,
    records::storage::SpaceUse,
    records::version::Write,
};
use alloc::{collections::BTreeMap, sync::Arc};
use smallvec::SmallVec;

/// What this server knows about the stand-ins of its slots.
#[derive(Debug, Default)]
pub(crate) struct StandIns {
    /// (stand-in, owner) for each stand-in that has refused a hint, and when the refusal expires, in monotonic milliseconds.
    refusals: BTreeMap<(MemberNumber, MemberNumber), u64>,
}

impl StandIns {
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.refusals.retain(|_, until_ms| *until_ms > now_ms);
    }

    /// How many servers can answer at a level.
    pub(crate) fn candidates(&self, level: Level, slot: Slot, writes: bool, cx: &Context<'_>) -> usize {
        let takes = |member: MemberNumber| cx.is_live(member) && !(writes && cx.is_full(member));
        let owners = cx.counted_owners(slot).iter().copied().filter(|&owner| takes(owner));
        if owners_only(level, cx) {
            return cx.tally(slot, level, owners);
        }
        let willing =
            |stand_in: &MemberNumber| !writes || takes(*stand_in) && self.would_hold(*stand_in, slot, cx);
        let stand_ins: Members = healthy_stand_ins(slot, cx).filter(willing).collect();
        cx.tally(slot, level, owners.chain(stand_ins.iter().copied()))
    }

    /// Whether a stand-in may accept a hint: it has not recently refused hints for at least one owner that is down or full.
    fn would_hold(&self, stand_in: MemberNumber, slot: Slot, cx: &Context<'_>) -> bool {
        let mut down =
            cx.counted_owners(slot).iter().filter(|&&owner| !cx.is_live(owner) || cx.is_full(owner));
        self.refusals.is_empty() || down.any(|&owner| !self.refusals.contains_key(&(stand_in, owner)))
    }

    /// A stand-in has no space for hints. For [`REFUSAL_MS`], writes that need this stand-in are rejected before anything is applied. Then
    /// the stand-in is tried again.
    pub(crate) fn note_refusal(&mut self, slot: Slot, from: MemberNumber, cx: &Context<'_>) {
        if !cx.layout_record.stand_ins(slot).contains(&from) {
            return;
        }
        let until_ms = cx.now.mono_ms + REFUSAL_MS;
        let down = cx.counted_owners(slot).iter().filter(|&&owner| !cx.is_live(owner));
        let pairs: Members = down.copied().collect();
        self.refusals.extend(pairs.into_iter().map(|owner| ((from, owner), until_ms)));
    }

    /// How many answers a level needs, or the reason why too few servers can answer now.
    pub(crate) fn required(
        &self,
        level: Level,
        slot: Slot,
        writes: bool,
        cx: &Context<'_>,
    ) -> Result<usize, Rejected> {
        let required = cx.needed(slot, level.need);
        let live = cx.counted_owners(slot).iter().copied().filter(|&owner| cx.is_live(owner));
        if required <= cx.tally(slot, level, live.clone().filter(|&owner| !writes || !cx.is_full(owner))) {
            return Ok(required);
        }
        match self.candidates(level, slot, writes, cx) {
            alive if alive >= required => Ok(required),
            _ if required <= cx.tally(slot, level, live) => Err(Rejected::DiskFull),
            alive => Err(Rejected::NoQuorum { required: required.min(255) as u8, alive: alive as u8 }),
        }
    }

    /// Like [`Self::required`], for a write. A delete counts on owners with a full disk, while they have reserved space left.
    pub(crate) fn required_to_write(
        &self,
        level: Level,
        slot: Slot,
        usage: SpaceUse,
        cx: &Context<'_>,
    ) -> Result<usize, Rejected> {
        self.required(level, slot, true, cx).or_else(|reason| {
            let takes = |owner: &MemberNumber| cx.is_live(*owner) && !cx.lacks_space(*owner, usage);
            let owners = cx.counted_owners(slot).iter().copied().filter(takes);
            let required = cx.needed(slot, level.need);
            if cx.tally(slot, level, owners) >= required { Ok(required) } else { Err(reason) }
        })
    }
}

impl Operation {
    /// Sends hints to stand-ins if too few owners have the write or are expected to acknowledge it.
    pub(crate) fn hint_if_needed(&mut self, op: OpId, cx: &mut Context<'_>) {
        let (slot, required, level) = (self.slot, self.required, self.level);
        let left_ms = remaining_ms(self.deadline_ms, cx.now.mono_ms);
        let write = self.kind.write();

        let Some(minted) = write.minted() else { return };
        if owners_only(level, cx) {
            return;
        }
        let owners = cx.counted_owners(slot);
        let (missing, expected): (Members, Members) =
            owners.iter().copied().partition(|&owner| !counts_on(write, owner, cx));
        if cx.tally(slot, level, expected.iter().copied()) >= required {
            return;
        }
        let body_write = minted.write.clone();
        let mut free: Members =
            healthy_stand_ins(slot, cx).filter(|member| !is_used(write, *member)).collect();
        free.retain(|member| *member != cx.config.me);
        let has_hint = |owner: &MemberNumber| write.hinted.iter().any(|(_, of)| of == owner);
        let without_hint: Members = missing.into_iter().filter(|owner| !has_hint(owner)).collect();
        for (stand_in, owner) in pairs(free, &without_hint, cx) {
            write.hinted.push((stand_in, owner));
            write.outstanding.push(stand_in);
            let body =
                Body::Hint { op: Some(op), targets: SmallVec::from([owner]), write: body_write.clone() };
            cx.send(stand_in, Some(slot), left_ms, body);
        }
    }
}

impl WriteOp {
    /// The write is done: asks stand-ins to keep it for owners that are down and have no hint yet. No answer is awaited.
    pub(crate) fn hint_down_owners(&self, slot: Slot, cx: &mut Context<'_>) {
        let Some(minted) = self.minted() else { return };
        let lacks = |owner: &MemberNumber| {
            !cx.is_live(*owner)
                && !self.acks.iter().any(|ack| ack.member == *owner)
                && !self.hinted.iter().any(|(_, of)| of == owner)
        };
        let down: Members = cx.counted_owners(slot).iter().copied().filter(lacks).collect();
        hint(slot, &minted.write, &down, |member| is_used(self, member), cx);
    }
}

fn owners_only(level: Level, cx: &Context<'_>) -> bool {
    level.is_owners_only() && !cx.config.bug.is(Bug::StandInsCountAtStrictLevels)
}

/// Whether this server coordinates as a stand-in: it is one, and no owner answers.
pub(crate) fn coordinates_as_stand_in(level: Level, slot: Slot, cx: &Context<'_>) -> bool {
    !level.is_owners_only() && cx.stands_in(slot) && cx.live_owners(slot) == 0
}

/// Whether an owner has the write, or is expected to take it soon.
fn counts_on(write: &WriteOp, owner: MemberNumber, cx: &Context<'_>) -> bool {
    let acked = write.acks.iter().any(|ack| ack.member == owner);
    let waits = !write.hedged && write.outstanding.contains(&owner) && cx.is_live(owner);
    acked || waits
}

/// Asks stand-ins that are not used yet to keep a write for owners that are down. No answer is awaited.
pub(crate) fn hint(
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
        let body = Body::Hint { op: None, targets: SmallVec::from([owner]), write: write.clone() };
        cx.send(stand_in, Some(slot), 0, body);
    }
}

/// Assigns stand-ins to owners: (stand-in, owner). A stand-in in the owner's data centre is preferred, so that the hint does not cross
/// between data centres twice.
fn pairs(
    mut stand_ins: Members,
    owners: &[MemberNumber],
    cx: &Context<'_>,
) -> SmallVec<(MemberNumber, MemberNumber), 4> {
    let mut pairs = SmallVec::new();
    for &owner in owners.iter().take(stand_ins.len()) {
        let near = stand_ins.iter().position(|&stand_in| cx.has_one_dc() || cx.is_same_dc(stand_in, owner));
        pairs.push((stand_ins.remove(near.unwrap_or(0)), owner));
    }
    pairs
}

/// Whether a stand-in has already been asked to keep this write.
fn is_used(write: &WriteOp, member: MemberNumber) -> bool {
    write.refused_stand_ins.contains(&member) || write.hinted.iter().any(|(stand_in, _)| *stand_in == member)
}
