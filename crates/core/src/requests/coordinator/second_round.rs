//! The second round of sloppy plain writes that an owner reports as beaten by a plain write with a later timestamp (rule R40).
//!
//! The winner may have completed before the beaten write began, on a clock that is ahead. Then the beaten write must be minted again, above
//! the winner. But no write may take effect twice. So there is a second round only if no read-modify-write can have been computed from the
//! first round, and no later write of this server has replaced the first round.

use super::{
    Coordinator,
    operation::{OperationKind, Origin, WriteOp},
};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    bug::Bug,
    limits::CONTESTED_MS,
    local::replica::{Context, Fate},
    protocol::request::{Basis, Level, Need, Outcome},
    protocol::{message::OpId, outbox::Event, task::Members},
    records::slot::Slot,
    records::version::{Kind, Mark, Payload, Record, Token, Version, Write},
};
use alloc::vec::Vec;

/// The status of the first round, according to the owners' answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FirstRound {
    /// The write was the latest at a majority. Any write that beats it is concurrent, so the write is done.
    Stands,
    /// The write is beaten at so many owners that no read-modify-write over it can be decided.
    Beaten,
    /// Too few owners have answered to tell.
    Open,
}

/// What a beaten write does about the owners that have not answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MissingAnswers {
    Await,
    Ignore,
}

/// The write that has replaced a first round at this server.
enum ReplacedBy {
    /// The latest write of this server.
    Own(Dot),
    Other,
}

/// The majorities that count at a level.
fn majority(level: Level) -> Level {
    if level.need.is_by_dc() { level } else { Level::MAJORITY }
}

fn first_round(write: &WriteOp, slot: Slot, level: Level, cx: &Context<'_>) -> FirstRound {
    let (level, owners) = (majority(level), cx.counted_owners(slot));
    let needed = cx.needed(slot, level.need);
    let unbeaten = owners.iter().copied().filter(|owner| !write.beaten.contains(owner));
    let has_it = |owner: &MemberNumber| {
        !write.uncompared.contains(owner)
            && write.acks.iter().chain(&write.first_acks).any(|ack| ack.member == *owner)
    };
    if cx.tally(slot, level, unbeaten.clone().filter(has_it)) >= needed {
        FirstRound::Stands
    } else if cx.tally(slot, level, unbeaten) < needed {
        FirstRound::Beaten
    } else {
        FirstRound::Open
    }
}

/// A write has enough acknowledgements, some of them from owners that rebuild the slot. Returns whether it waits for another owner,
/// because too few have compared it with their marks. If none will answer in time, the owners that rebuild count as stand-ins.
pub(super) fn awaits_marks(write: &mut WriteOp, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
    let owners = cx.counted_owners(slot);
    let has_compared = |member: &MemberNumber| owners.contains(member) && !write.uncompared.contains(member);
    // A second round is only above the marks that the first one has found.
    let first_acks = if write.second_round { &write.first_acks } else { &write.acks };
    let compared: Members = first_acks.iter().map(|ack| ack.member).filter(has_compared).collect();
    let are_enough = match level.need.is_by_dc() || cx.layout_record.next().is_some() {
        true => {
            cx.tally(slot, majority(level), compared.iter().copied()) >= cx.needed(slot, majority(level).need)
        }
        false => cx.cover_quorums(slot, &compared),
    };
    if are_enough || level.strict || !cx.overlaps(slot, level.need) {
        return false;
    }
    let may_answer = |member: &MemberNumber| owners.contains(member) && cx.is_live(*member);
    if !write.hedged && !write.second_round && write.outstanding.iter().any(may_answer) {
        return true;
    }
    write.acks.iter_mut().for_each(|ack| ack.owner &= !write.uncompared.contains(&ack.member));
    false
}

impl Coordinator {
    /// A write has enough acknowledgements, but some owners report it as beaten.
    pub(super) fn first_round_beaten(&mut self, op: OpId, missing: MissingAnswers, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (slot, level, me) = (operation.slot, operation.level, cx.config.me);
        let write = operation.kind.write();
        if write.second_round {
            return;
        }
        let Some(first) = write.minted.as_ref().map(|it| &it.write) else { return };
        let is_checked = !cx.config.bug.is(Bug::SecondRoundUnchecked);
        let fate = cx.fate_of(first);
        let answers = |owner: &MemberNumber| cx.is_live(*owner) && cx.counted_owners(slot).contains(owner);
        match first_round(write, slot, level, cx) {
            _ if !is_checked => {}
            _ if write.is_superseded => return self.write_done(op, cx),
            FirstRound::Stands => return self.write_done(op, cx),
            FirstRound::Beaten => {}
            FirstRound::Open if fate == Some(Fate::Decided) => return self.write_done(op, cx),
            FirstRound::Open
                if fate == Some(Fate::Proposed)
                    || missing == MissingAnswers::Await && write.outstanding.iter().any(answers) =>
            {
                if write.contested_ms.is_none() {
                    write.contested_ms = Some(cx.now.mono_ms);
                    self.contested.push((slot, op));
                }
                return;
            }
            FirstRound::Open => {
                // This server and the owners that reported the write as beaten accept no proposal over it. Other owners may have.
                // A stand-in does not vote, and its hint may be the result of such a proposal.
                let beaten = write.beaten.iter().copied().filter(|it| cx.counted_owners(slot).contains(it));
                let owners = beaten.chain(if cx.owns(slot) { Some(me) } else { None });
                let is_fenced =
                    cx.tally(slot, majority(level), owners) >= cx.needed(slot, majority(level).need);
                let has_decided = |token: &Token| token.seen.last_decided().is_some();
                if !is_fenced && write.learned.as_ref().is_some_and(has_decided) {
                    if write.acks.iter().any(|ack| !ack.owner) {
                        // The quorum includes stand-ins, so the later timestamp simply wins.
                        return self.write_done(op, cx);
                    }
                    let unknown = operation.unknown(0);
                    return self.finish(op, unknown, cx);
                }
            }
        }
        write.second_round = true;
        write.first_acks = core::mem::take(&mut write.acks);
        write.outstanding.clear();
        write.hinted.clear();
        write.hedged = false;
        let key = operation.key.clone();
        // A new id, so that late answers to the first round do not count for the second.
        let op = self.operations.rename(op);
        self.contested.push((slot, op));
        cx.out.events.push(Event::SecondRound);
        self.look_up_for_mint(op, slot, key, cx);
    }

    /// Time passed: writes that have waited long enough for the other owners go on without them.
    pub(super) fn contested_tick(&mut self, cx: &mut Context<'_>) {
        for (slot, op) in core::mem::take(&mut self.contested) {
            let Some(OperationKind::Write(write)) = self.operations.get(op).map(|it| &it.kind) else {
                continue;
            };
            if write.contested_ms.is_some_and(|since_ms| cx.now.mono_ms >= since_ms + CONTESTED_MS) {
                self.first_round_beaten(op, MissingAnswers::Ignore, cx);
            }
            self.contested.push((slot, op));
        }
    }

    /// Whether the end of a write may end a beaten write too. The fast path cannot do that.
    #[inline]
    pub(super) fn may_end_beaten(&self, op: OpId) -> bool {
        !(self.contested.is_empty() && self.resent.is_empty()) && self.is_beside_beaten(op)
    }

    #[cold]
    #[inline(never)]
    fn is_beside_beaten(&self, op: OpId) -> bool {
        self.operations.get(op).is_some_and(|operation| {
            self.resent.has_key(&operation.key)
                || self.contested.iter().any(|(slot, _)| *slot == operation.slot)
        })
    }

    /// A write is about to complete. The beaten writes that it has replaced here become its followers, as in [`Self::write_overtaken`].
    /// Afterwards nothing would show that they may be ordered before a write that is done.
    pub(super) fn end_beaten_with(&mut self, leader: OpId, cx: &Context<'_>) {
        let operation = self.operations.in_flight(leader);
        let (slot, key, need) = (operation.slot, operation.key.clone(), operation.level.need);
        let write = operation.kind.write();
        let may_lead = write.basis == Basis::Plain && write.results.is_empty() && cx.overlaps(slot, need);
        let by = match &write.minted {
            Some(minted) if may_lead => minted.write.dot,
            _ => return,
        };
        let is_replaced = |write: &WriteOp, level: Level| {
            let dot = write.minted.as_ref().map(|minted| minted.write.dot);
            covers(need, level.need) && dot.is_some_and(|dot| dot.actor == by.actor && dot < by)
        };
        // These still need their own acknowledgements, and may turn out to be beaten.
        self.resent.retain(&key, |op| {
            let Some(operation) = self.operations.get_mut(*op) else { return false };
            let OperationKind::Write(write) = &mut operation.kind else { return false };
            write.is_superseded |= is_replaced(write, operation.level);
            !write.is_superseded
        });
        let follows = |&mut (other, op): &mut (Slot, OpId)| {
            if other != slot {
                return false;
            }
            let Some(operation) = self.operations.get_mut(op) else { return false };
            let OperationKind::Write(write) = &mut operation.kind else { return false };
            let follows = operation.key == key && is_replaced(write, operation.level);
            if follows && !write.second_round {
                (write.second_round, write.first_acks) = (true, core::mem::take(&mut write.acks));
            }
            follows
        };
        let followers: Vec<OpId> = self.contested.extract_if(.., follows).map(|(_, op)| op).collect();
        self.operations.in_flight(leader).kind.write().followers.extend(followers);
    }

    /// Checks this server's record just before a write is minted. Returns true if the write had a first round and must not be minted again.
    pub(super) fn skips_second_round(&mut self, op: OpId, record: &Record, cx: &mut Context<'_>) -> bool {
        let Some(operation) = self.operations.get(op) else { return false };
        let OperationKind::Write(write) = &operation.kind else { return false };
        let Some(first) = write.minted.as_ref().map(|minted| minted.write.clone()) else { return false };
        let is_open = first_round(write, operation.slot, operation.level, cx) == FirstRound::Open
            && !cx.config.bug.is(Bug::SecondRoundUnchecked);
        match (cx.fate_of(&first), replaced_by(&first, record, cx.actor(), write.has_read)) {
            (Some(Fate::Decided), _) if is_open => self.write_followed(op, cx),
            (Some(Fate::Proposed), _) if is_open => self.finish(op, operation.unknown(0), cx),
            (_, Some(ReplacedBy::Own(dot))) => self.write_overtaken(op, Some(dot), cx),
            (_, Some(ReplacedBy::Other)) => self.write_overtaken(op, None, cx),
            (_, None) => {
                cx.observe_beaten(&first);
                return false;
            }
        }
        true
    }

    /// Before its second round, the plain write `op` was replaced here by a write that had seen it. A second round would bring an
    /// overwritten value back. If this server coordinates the replacing write `by` at a majority or more, `by` will end above everything
    /// that beat `op`, so `op` completes with `by`. Otherwise a majority read checks whether `op` was replaced there.
    pub(crate) fn write_overtaken(&mut self, op: OpId, by: Option<Dot>, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let (slot, level) = (operation.slot, Level { need: operation.level.need, strict: true });
        let request = operation.read_request(level, cx);
        let leader = by
            .and_then(|dot| self.operations.minting(&request.key, dot))
            .filter(|leader| covers(leader.level.need, level.need) && cx.overlaps(slot, leader.level.need));
        if let Some(OperationKind::Write(leader)) = leader.map(|leader| &mut leader.kind)
            && leader.basis == Basis::Plain
        {
            return leader.followers.push(op);
        }

        self.begin_read(Origin::Overtaken(op), slot, request, cx);
    }

    /// The majority read for the replaced write `op` has ended. `op` is done if the write found has seen `op`, is later than all writes
    /// that beat `op`, or comes from a later write of this server. Otherwise `op` may have lost to an earlier write. Then `op` gets a
    /// second round after all, or ends as unknown if no second round may follow the write that replaced it.
    pub(super) fn overtaker_read(&mut self, op: OpId, outcome: &Outcome, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let (slot, key, unknown) = (operation.slot, operation.key.clone(), operation.unknown(0));
        let write = operation.kind.write();
        let Some(dot) = write.minted.as_ref().map(|minted| minted.write.dot) else { return };
        let time = |mark: Mark| mark.map(|(time, _)| time);
        let beaten_at = write.learned.as_ref().map(|learned| learned.mark).unwrap_or_default();
        // A later write of this server began after `op`, so `op` may be ordered before it.
        let is_successor = |mark: Mark| {
            time(mark) >= time(beaten_at) && mark.is_some_and(|(_, by)| by.actor == dot.actor && by > dot)
        };
        let is_replaced = |record: &Record| {
            let sources = record.versions.iter().map(|version| version.cmark.flatten());
            record.versions.iter().any(|version| !version.dot.actor.decides() && version.ctx.contains(dot))
                || time(record.mark) > time(beaten_at)
                || time(record.mark) == time(beaten_at) && sources.chain([beaten_at]).any(is_successor)
        };
        match outcome {
            Outcome::Read(answer) if is_replaced(&answer.record) => self.write_followed(op, cx),
            Outcome::Read(_) if !write.has_read => {
                write.has_read = true;
                self.look_up_for_mint(op, slot, key, cx);
            }
            _ => self.finish(op, unknown, cx),
        }
    }

    /// Completes a write whose replacement is done, with the acknowledgements of its first round.
    pub(super) fn write_followed(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        if let OperationKind::Write(write) = &mut operation.kind {
            write.acks = core::mem::take(&mut write.first_acks);
        }
        self.write_done(op, cx);
    }
}

/// Whether a write that had seen the plain write `first` has replaced it here and rules out a second round. That holds for a later write of
/// this server, which may be the client's next command, and for a causal write. A plain write of another server counts until a majority was
/// read (`has_read`). A read-modify-write does not count: it may have seen `first` without using its value.
fn replaced_by(first: &Write, record: &Record, me: Actor, has_read: bool) -> Option<ReplacedBy> {
    let own = Dot { actor: me, counter: record.seen.top(me) };
    // A connection holds a causal write back until its `SET` is answered (rule R41), so such siblings are concurrent with `first`.
    let is_sibling = |counter| {
        record
            .version(Dot { counter, ..first.dot })
            .is_some_and(|it| it.kind == Kind::Causal && !it.ctx.contains(first.dot))
    };
    let has_successor = !(first.dot.counter + 1..=record.seen.top(first.dot.actor)).all(is_sibling);
    let has_own = if first.dot.actor == me { has_successor } else { own.counter > 0 };
    if has_own {
        return Some(ReplacedBy::Own(own));
    }
    let counts = |it: &Version| it.kind == Kind::Causal || !has_read && !it.dot.actor.decides();
    let is_replaced = record.versions.iter().any(|it| counts(it) && it.ctx.contains(first.dot));
    // The write is still the mark, but its value is gone: a causal write has deleted it, or has deleted what had
    // replaced it.
    let is_deleted = record.mark == Some((first.time, first.dot))
        && record.version(first.dot).is_none()
        && first.payload != Payload::Delete;
    (is_replaced || is_deleted || has_successor).then_some(ReplacedBy::Other)
}

/// Whether a read at `level` can rely on a write at the level `leader`, as far as data centres are concerned.
fn covers(leader: Need, level: Need) -> bool {
    match level {
        Need::LocalQuorum => matches!(leader, Need::LocalQuorum | Need::EachQuorum),
        Need::EachQuorum => leader == Need::EachQuorum,
        _ => leader != Need::LocalQuorum,
    }
}
