//! The coordinator of GC rounds: asks for floors, pulls, pushes, and raises the GC watermark when every owner has
//! confirmed.
//!
//! What always holds: The owners and their incarnations are listed before the first pull. Each owner is pulled once in
//! a round. Nothing is pushed before all have answered. The GC watermark rises only when all listed owners have
//! confirmed in their listed incarnations and this server's own log is synced. Anything else voids the round.

use super::{
    GarbageCollector,
    fetch::{FetchPurpose, FetchSpec},
    stats::Wait,
};
use crate::{
    bug::Bug,
    hints::Hints,
    hlc::Hlc,
    ids::{Epoch, Lsn, MemberNumber},
    limits::{ROUND_BACKOFF_MS, ROUND_MARGIN_MS, ROUND_RENEW_MS, ROUND_TIMEOUT_MS, ROUND_TURN_MS},
    message::{RoundStep, Watermarks},
    replica::Context,
    slot::Slot,
    task::Members,
};
use alloc::vec::Vec;

/// The phase of a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RoundPhase {
    /// The coordinator has asked for floors and incarnations.
    Asking,
    /// Owners answer, and the coordinator fetches what they have.
    Pulling,
    /// Owners fetch from the coordinator, and confirm.
    Pushing,
}

/// A GC round that this server coordinates.
#[derive(Debug)]
pub(super) struct Round {
    round: u64,
    /// When the round began here, or was last known to fetch.
    renewed_ms: u64,
    phase: RoundPhase,
    /// The end of the first bucket to collect. A round is useless unless it raises the GC watermark this far.
    target: Hlc,
    /// The lowest floor so far, and the members whose floor is not above `target`.
    floor: Hlc,
    low: Members,
    /// The time to which the round raises the GC watermark.
    upto: Hlc,
    /// The owners, and the incarnations in which they take part.
    incarnations: Vec<(MemberNumber, u32)>,
    /// Members that have not answered in this phase.
    left: Members,
    /// Owners that have answered the pull. A second answer is ignored.
    answered: Members,
    /// This server's own log must be synced up to here before the round ends.
    lsn: Lsn,
}

impl GarbageCollector {
    /// Whether this server coordinates a round of the slot.
    pub(super) fn has_round(&self, slot: Slot) -> bool {
        self.rounds.contains_key(&slot)
    }

    fn round(&mut self, slot: Slot, round: u64, phase: RoundPhase) -> Option<&mut Round> {
        self.rounds.get_mut(&slot).filter(|it| it.round == round && it.phase == phase)
    }

    /// Begins a round that must raise the GC watermark of the slot to at least `target`.
    pub(super) fn begin_round(&mut self, slot: Slot, target: Hlc, hints: &mut Hints, cx: &mut Context<'_>) {
        let asked = asked_for_floors(slot, cx);
        let away: Members = asked.iter().copied().filter(|&member| !cx.liveness.is_live(member)).collect();
        if !away.is_empty() {
            return self.round_waits(slot, away, cx);
        }
        let me = cx.config.me;
        let Some(floor) = hints.floor(slot, cx) else {
            return self.round_waits(slot, Members::from_slice(&[me]), cx);
        };
        let round = Round {
            round: cx.next_request_id(),
            renewed_ms: cx.now.mono_ms,
            phase: RoundPhase::Asking,
            target,
            floor,
            low: if floor <= target { Members::from_slice(&[me]) } else { Members::new() },
            upto: Hlc::ZERO,
            incarnations: alloc::vec![(me, cx.actor().incarnation)],
            left: asked.clone(),
            answered: Members::new(),
            lsn: Lsn(0),
        };
        let name = round.round;
        self.rounds.insert(slot, round);
        self.counters.begun += 1;
        for member in asked {
            self.queue_step(member, slot, RoundStep::Ask { round: name }, cx);
        }
        self.advance_round(slot, cx);
    }

    pub(super) fn floor_answered(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        round: u64,
        incarnation: u32,
        floor: Option<Hlc>,
        cx: &mut Context<'_>,
    ) {
        if let Some(it) = self.round(slot, round, RoundPhase::Pushing) {
            it.renewed_ms = cx.now.mono_ms;
        }
        let owner = cx.layout_record.holders(slot).contains(&from);
        let Some(it) = self.round(slot, round, RoundPhase::Asking) else { return };
        let Some(at) = it.left.iter().position(|&member| member == from) else { return };
        it.left.swap_remove(at);
        let floor = floor.unwrap_or(Hlc::ZERO);
        it.floor = it.floor.min(floor);
        if floor <= it.target {
            it.low.push(from);
        }
        if owner {
            it.incarnations.push((from, incarnation));
        }
        self.advance_round(slot, cx);
    }

    pub(super) fn pull_answered(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        round: u64,
        incarnation: u32,
        watermarks: Watermarks,
        root: Option<u128>,
        cx: &mut Context<'_>,
    ) {
        let Some(it) = self.round(slot, round, RoundPhase::Pulling) else { return };
        if it.answered.contains(&from) || !it.left.contains(&from) {
            return;
        }
        it.answered.push(from);
        let upto = it.upto;
        if !it.incarnations.contains(&(from, incarnation)) || !cx.incarnations.accept(from, incarnation) {
            return self.void_round(slot, cx);
        }
        cx.raise_watermarks(slot, watermarks);
        if root.is_some() && root == cx.known_root(slot) {
            return self.pulled(slot, from, round, true, cx);
        }
        let purpose = FetchPurpose::Pull;
        self.fetch(FetchSpec { slot, peer: from, incarnation: Some(incarnation), upto, round, purpose }, cx);
    }

    /// This server still pulls. It repeats its first step, which renews the round at the other owners.
    pub(super) fn renew_round(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let it = self.rounds.get_mut(&slot).expect("only a running round fetches");
        if cx.now.mono_ms >= it.renewed_ms + ROUND_RENEW_MS {
            it.renewed_ms = cx.now.mono_ms;
            let round = it.round;
            for member in it.answered.clone() {
                self.queue_step(member, slot, RoundStep::Ask { round }, cx);
            }
        }
    }

    /// Whether the round is still in its pull phase.
    pub(super) fn pulls(&self, slot: Slot, round: u64) -> bool {
        let it = self.rounds.get(&slot);
        it.is_some_and(|it| it.round == round && it.phase == RoundPhase::Pulling)
    }

    /// The fetch from an owner has ended. `ok`: this server has all of that owner's records.
    pub(super) fn pulled(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        round: u64,
        ok: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(it) = self.round(slot, round, RoundPhase::Pulling) else { return };
        it.left.retain(|member| *member != from);
        if ok { self.advance_round(slot, cx) } else { self.void_round(slot, cx) }
    }

    pub(super) fn confirmed(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        round: u64,
        incarnation: u32,
        cx: &mut Context<'_>,
    ) {
        let Some(it) = self.round(slot, round, RoundPhase::Pushing) else { return };
        if !it.incarnations.contains(&(from, incarnation)) {
            return self.void_round(slot, cx);
        }
        it.left.retain(|member| *member != from);
        self.advance_round(slot, cx);
    }

    /// An owner refuses to take part, so the round is void.
    pub(super) fn round_refused(&mut self, from: MemberNumber, slot: Slot, round: u64, cx: &mut Context<'_>) {
        let it = self.rounds.get(&slot);
        if it.is_some_and(|it| it.round == round && it.incarnations.iter().any(|(member, _)| *member == from))
        {
            self.void_round(slot, cx);
            self.round_waits(slot, Members::from_slice(&[from]), cx);
        }
    }

    /// Time passed: voids rounds that take too long, and advances rounds that may have waited for a sync of the log.
    pub(super) fn rounds_tick(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        let slots: Vec<Slot> = self.rounds.keys().copied().collect();
        let incarnation = (cx.config.me, cx.actor().incarnation);
        for slot in slots {
            let it = self.rounds.get(&slot).expect("each round ends only itself");
            let late = now_ms >= it.renewed_ms + ROUND_TIMEOUT_MS;
            if late || !it.incarnations.contains(&incarnation) || cx.incarnations.is_changing() {
                let left = it.left.clone();
                self.void_round(slot, cx);
                self.round_waits(slot, left, cx);
            } else if it.phase == RoundPhase::Pushing {
                self.advance_round(slot, cx);
            }
        }
    }

    /// Ends a round without a result, and backs off.
    pub(super) fn void_round(&mut self, slot: Slot, cx: &Context<'_>) {
        if self.rounds.remove(&slot).is_some() {
            self.counters.void += 1;
            self.back_off(slot, cx);
        }
    }

    /// Delays the next round of the slot. Later owners in the preference list back off longer: otherwise two owners
    /// that both take over an overdue slot would void each other's rounds for ever.
    fn back_off(&mut self, slot: Slot, cx: &Context<'_>) {
        let place = cx.layout_record.holders(slot).iter().position(|owner| *owner == cx.config.me);
        let backoff_ms = ROUND_BACKOFF_MS + ROUND_TURN_MS * place.unwrap_or(0) as u64;
        self.backoffs.insert(slot, cx.now.mono_ms + backoff_ms);
    }

    pub(super) fn void_rounds_with(&mut self, peer: MemberNumber, cx: &Context<'_>) {
        let rounds = self.rounds.iter();
        let with =
            rounds.filter(|(_, it)| it.left.contains(&peer) || it.incarnations.iter().any(|l| l.0 == peer));
        let slots: Vec<Slot> = with.map(|(&slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| self.void_round(slot, cx));
    }

    /// Backs off, and notes which members block the rounds of a slot: they do not answer, refuse, or hold older writes.
    fn round_waits(&mut self, slot: Slot, on: Members, cx: &Context<'_>) {
        self.back_off(slot, cx);
        let wait = self.waits.entry(slot).or_insert(Wait { on: Members::new() });
        if !on.is_empty() {
            wait.on = on;
        }
    }

    /// Begins the next phase if all members have answered.
    fn advance_round(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let few = usize::from(cx.config.bug.is(Bug::RoundWithoutAll));
        let it = self.rounds.get(&slot).expect("only a running round advances");
        let lacking = it.left.len().saturating_sub(if it.phase == RoundPhase::Pushing { few } else { 0 });
        if lacking > 0 {
            return;
        }
        match it.phase {
            RoundPhase::Asking => self.begin_pull(slot, cx),
            RoundPhase::Pulling => self.begin_push(slot, cx),
            RoundPhase::Pushing if it.lsn <= cx.durable() => self.round_done(slot, cx),
            RoundPhase::Pushing => {}
        }
    }

    fn begin_pull(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let it = self.rounds.get_mut(&slot).expect("only a running round advances");
        let past = Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(ROUND_MARGIN_MS));
        let upto = past.min(Hlc(it.floor.0.saturating_sub(1)));
        if upto < it.target {
            let low = it.low.clone();
            self.void_round(slot, cx);
            return self.round_waits(slot, low, cx);
        }
        let me = cx.config.me;
        (it.upto, it.phase) = (upto, RoundPhase::Pulling);
        it.left = it.incarnations.iter().map(|(member, _)| *member).filter(|&member| member != me).collect();
        let (round, incarnations, left) = (it.round, it.incarnations.clone(), it.left.clone());
        let all_take_part = cx.layout_record.holders(slot).len() == incarnations.len();
        let undecided = cx.oldest_proposal(slot).is_some_and(|time| time <= upto);
        if undecided || !all_take_part || !cx.admits_cleanup() || !cx.is_complete(slot) {
            return self.void_round(slot, cx);
        }
        let watermark = cx.slot_meta(slot).watermark;
        cx.raise_watermarks(slot, Watermarks { fence: upto.max(watermark), watermark });
        for member in left {
            self.queue_step(
                member,
                slot,
                RoundStep::Pull { round, upto, watermark, incarnations: incarnations.clone() },
                cx,
            );
        }
        self.advance_round(slot, cx);
    }

    fn begin_push(&mut self, slot: Slot, cx: &mut Context<'_>) {
        // This log position covers the write fence and all local records, fetched or not.
        let lsn = cx.mark_slot(slot, &cx.slot_meta(slot), false);
        let (watermarks, root) = (cx.watermarks(slot), cx.known_root(slot));
        let me = cx.config.me;
        let it = self.rounds.get_mut(&slot).expect("only a running round advances");
        (it.lsn, it.phase) = (lsn, RoundPhase::Pushing);
        it.left = it.incarnations.iter().map(|(member, _)| *member).filter(|&member| member != me).collect();
        let (round, left) = (it.round, it.left.clone());
        for member in left {
            self.queue_step(member, slot, RoundStep::Push { round, watermarks, root }, cx);
        }
        self.advance_round(slot, cx);
    }

    fn round_done(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let incarnation = (cx.config.me, cx.actor().incarnation);
        let it = self.rounds.get(&slot).expect("only a running round advances");
        if !it.incarnations.contains(&incarnation) || cx.incarnations.is_changing() || !cx.admits_cleanup() {
            return self.void_round(slot, cx);
        }
        let it = self.rounds.remove(&slot).expect("only a running round advances");
        let watermarks = Watermarks { fence: it.upto, watermark: it.upto };
        cx.raise_watermarks(slot, watermarks);
        self.counters.done += 1;
        self.waits.remove(&slot);
        self.backoffs.remove(&slot);
        for (member, _) in it.incarnations.into_iter().filter(|(member, _)| *member != incarnation.0) {
            self.queue_step(member, slot, RoundStep::Fact { watermarks }, cx);
        }
    }
}

/// The members that a round asks for floors: the other holders and the stand-ins. Any other member may still have hints
/// from an earlier layout, so it is asked too, until it reports that it has none. After that report it accepts none.
fn asked_for_floors(slot: Slot, cx: &Context<'_>) -> Members {
    let me = cx.config.me;
    let (holders, stand_ins) = (cx.layout_record.holders(slot), cx.layout_record.stand_ins(slot));
    let mut asked: Members = holders.iter().chain(stand_ins).copied().filter(|&it| it != me).collect();
    if cx.layout.epoch() > Epoch(1) {
        let in_place = |member: &MemberNumber| {
            cx.layout_record.next().is_none() && cx.reports.get(member) == Some(&cx.layout.epoch())
        };
        let members = cx.layout_record.everyone().into_iter().map(|member| member.number);
        let others = members.filter(|it| *it != me && !asked.contains(it) && !in_place(it));
        let others: Members = others.collect();
        asked.extend(others);
    }
    asked
}
