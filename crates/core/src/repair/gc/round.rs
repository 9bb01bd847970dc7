//! The coordinator of GC rounds: asks for floors, pulls, pushes, and raises the GC watermark when every owner has
//! confirmed.
//!
//! What always holds: The owners and their incarnations are listed before the first pull. Each owner is pulled once in
//! a round. Nothing is pushed before all have answered. The GC watermark rises only when all listed owners have
//! confirmed in their listed incarnations and this server's own log is synced. Anything else voids the round.

use super::{
    GarbageCollector,
    fetch::{FetchOutcome, FetchRound},
};
use crate::{
    base::ids::{Epoch, Lsn, MemberNumber},
    bug::Bug,
    limits::{ROUND_BACKOFF_MS, ROUND_MARGIN_MS, ROUND_RENEW_MS, ROUND_TIMEOUT_MS, ROUND_TURN_MS},
    local::replica::proposals::Acceptor,
    local::{hints::Hints, replica::Arrivals, replica::Context},
    protocol::message::{RoundStep, Watermarks},
    protocol::task::Members,
    records::slot::Slot,
    time::hlc::Hlc,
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
    id: u64,
    /// When the round began here, or was last known to fetch.
    renewed_ms: u64,
    phase: RoundPhase,
    /// The end of the first bucket to collect. A round is useless unless it raises the GC watermark this far.
    target: Hlc,
    /// The lowest floor so far, and the members whose floor is not above `target`.
    floor: Hlc,
    blockers: Members,
    /// The time to which the round raises the GC watermark.
    upto: Hlc,
    /// The owners, and the incarnations in which they take part.
    incarnations: Vec<(MemberNumber, u32)>,
    /// Members that have not answered in this phase.
    awaited: Members,
    /// Owners that have answered the pull. A second answer is ignored.
    answered: Members,
    /// This server's own log must be synced up to here before the round ends.
    lsn: Lsn,
}

impl Round {
    fn owners(&self) -> impl Iterator<Item = MemberNumber> {
        self.incarnations.iter().map(|(owner, _)| *owner)
    }

    /// Enters a phase in which all other owners must answer.
    fn enter(&mut self, phase: RoundPhase, me: MemberNumber) {
        self.phase = phase;
        self.awaited = self.owners().filter(|&owner| owner != me).collect();
    }

    /// Whether this server still has the incarnation in which it began the round.
    fn has_same_incarnation(&self, cx: &Context<'_>) -> bool {
        self.incarnations.contains(&(cx.config.me, cx.actor().incarnation)) && !cx.incarnations.is_changing()
    }
}

impl GarbageCollector {
    /// Whether this server coordinates a round of the slot.
    pub(super) fn has_round(&self, slot: Slot) -> bool {
        self.rounds.contains_key(&slot)
    }

    fn round(&mut self, slot: Slot, round: u64, phase: RoundPhase) -> Option<&mut Round> {
        self.rounds.get_mut(&slot).filter(|state| state.id == round && state.phase == phase)
    }

    /// Begins a round that must raise the GC watermark of the slot to at least `target`.
    pub(super) fn begin_round(&mut self, slot: Slot, target: Hlc, hints: &mut Hints, cx: &mut Context<'_>) {
        if Arrivals::hold(slot, cx) < target {
            return self.back_off(slot, cx);
        }
        let asked = asked_for_floors(slot, cx);
        let down: Members = asked.iter().copied().filter(|&member| !cx.liveness.is_live(member)).collect();
        if !down.is_empty() {
            return self.note_blocked(slot, down, cx);
        }
        let me = cx.config.me;
        let Some(floor) = hints.floor(slot, cx) else {
            return self.note_blocked(slot, Members::from(&[me]), cx);
        };
        let round = Round {
            id: cx.next_request_id(),
            renewed_ms: cx.now.mono_ms,
            phase: RoundPhase::Asking,
            target,
            floor,
            blockers: if floor <= target { Members::from(&[me]) } else { Members::new() },
            upto: Hlc::ZERO,
            incarnations: alloc::vec![(me, cx.actor().incarnation)],
            awaited: asked.clone(),
            answered: Members::new(),
            lsn: Lsn(0),
        };
        let id = round.id;
        self.rounds.insert(slot, round);
        self.counters.rounds_begun += 1;
        for member in asked {
            self.queue_step(member, slot, RoundStep::Ask { round: id }, cx);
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
        if let Some(state) = self.round(slot, round, RoundPhase::Pushing) {
            // An owner that still fetches repeats this answer.
            state.renewed_ms = cx.now.mono_ms;
        }
        let is_holder = cx.layout_record.holders(slot).contains(&from);
        let Some(state) = self.round(slot, round, RoundPhase::Asking) else { return };
        let Some(at) = state.awaited.iter().position(|&member| member == from) else { return };
        state.awaited.swap_remove(at);
        // A member that has not counted its hints yet may hold writes of any age.
        let floor = floor.unwrap_or(Hlc::ZERO);
        state.floor = state.floor.min(floor);
        if floor <= state.target {
            state.blockers.push(from);
        }
        if is_holder {
            state.incarnations.push((from, incarnation));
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
        let Some(state) = self.round(slot, round, RoundPhase::Pulling) else { return };
        if state.answered.contains(&from) || !state.awaited.contains(&from) {
            return;
        }
        state.answered.push(from);
        let upto = state.upto;
        if !state.incarnations.contains(&(from, incarnation)) || !cx.incarnations.accept(from, incarnation) {
            return self.void_round(slot, cx);
        }
        cx.raise_watermarks(slot, watermarks);
        if root.is_some() && root == cx.known_root(slot) {
            return self.pull_ended(slot, from, round, FetchOutcome::Complete, cx);
        }
        self.begin_fetch(slot, from, FetchRound { id: round, is_own: true, incarnation, upto }, cx);
    }

    /// This server still pulls. It repeats its first step, which renews the round at the other owners.
    pub(super) fn renew_round(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let state = self.rounds.get_mut(&slot).expect("only a running round fetches");
        if cx.now.mono_ms >= state.renewed_ms + ROUND_RENEW_MS {
            state.renewed_ms = cx.now.mono_ms;
            let round = state.id;
            for member in state.answered.clone() {
                self.queue_step(member, slot, RoundStep::Ask { round }, cx);
            }
        }
    }

    /// Whether the round is still in its pull phase.
    pub(super) fn is_pulling(&self, slot: Slot, round: u64) -> bool {
        let state = self.rounds.get(&slot);
        state.is_some_and(|state| state.id == round && state.phase == RoundPhase::Pulling)
    }

    /// The fetch from an owner has ended.
    pub(super) fn pull_ended(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        round: u64,
        outcome: FetchOutcome,
        cx: &mut Context<'_>,
    ) {
        let Some(state) = self.round(slot, round, RoundPhase::Pulling) else { return };
        state.awaited.retain(|member| *member != from);
        match outcome {
            FetchOutcome::Complete => self.advance_round(slot, cx),
            FetchOutcome::Failed => self.void_round(slot, cx),
        }
    }

    pub(super) fn confirmed(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        round: u64,
        incarnation: u32,
        cx: &mut Context<'_>,
    ) {
        let Some(state) = self.round(slot, round, RoundPhase::Pushing) else { return };
        if !state.incarnations.contains(&(from, incarnation)) {
            return self.void_round(slot, cx);
        }
        state.awaited.retain(|member| *member != from);
        self.advance_round(slot, cx);
    }

    /// An owner refuses to take part, so the round is void.
    pub(super) fn round_refused(&mut self, from: MemberNumber, slot: Slot, round: u64, cx: &mut Context<'_>) {
        let state = self.rounds.get(&slot);
        if state.is_some_and(|state| state.id == round && state.owners().any(|owner| owner == from)) {
            self.void_round(slot, cx);
            self.note_blocked(slot, Members::from(&[from]), cx);
        }
    }

    /// Time passed: voids rounds that take too long, and advances rounds that may have waited for a sync of the log.
    pub(super) fn rounds_tick(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        let slots: Vec<Slot> = self.rounds.keys().copied().collect();
        for slot in slots {
            let state = self.rounds.get(&slot).expect("each round ends only itself");
            let is_late = now_ms >= state.renewed_ms + ROUND_TIMEOUT_MS;
            if is_late || !state.has_same_incarnation(cx) {
                let awaited = state.awaited.clone();
                self.void_round(slot, cx);
                self.note_blocked(slot, awaited, cx);
            } else if state.phase == RoundPhase::Pushing {
                self.advance_round(slot, cx);
            }
        }
    }

    /// Ends a round without a result, and backs off.
    pub(super) fn void_round(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let Some(state) = self.rounds.remove(&slot) else { return };
        self.counters.rounds_void += 1;
        self.back_off(slot, cx);
        // An owner that still takes part refuses other coordinators. Two of them could each keep one owner for ever.
        let me = cx.config.me;
        for member in state.owners().filter(|owner| *owner != me && state.phase != RoundPhase::Asking) {
            self.queue_step(member, slot, RoundStep::Void { round: state.id }, cx);
        }
    }

    /// Delays the next round of the slot. Later owners in the preference list back off longer: otherwise two owners
    /// that both take over an overdue slot would void each other's rounds for ever.
    fn back_off(&mut self, slot: Slot, cx: &Context<'_>) {
        let place = cx.layout_record.holders(slot).iter().position(|owner| *owner == cx.config.me);
        let backoff_ms = ROUND_BACKOFF_MS + ROUND_TURN_MS * place.unwrap_or(0) as u64;
        self.backoffs.insert(slot, cx.now.mono_ms + backoff_ms);
    }

    /// The link to a peer is down, so the peer may never answer.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let rounds = self.rounds.iter();
        let affected = rounds
            .filter(|(_, state)| state.awaited.contains(&peer) || state.owners().any(|owner| owner == peer));
        let slots: Vec<Slot> = affected.map(|(&slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| self.void_round(slot, cx));
    }

    /// Backs off, and notes which members block the rounds of a slot: they do not answer, refuse, or hold older writes.
    fn note_blocked(&mut self, slot: Slot, blockers: Members, cx: &Context<'_>) {
        self.back_off(slot, cx);
        if !blockers.is_empty() {
            self.blockers.insert(slot, blockers);
        }
    }

    /// Begins the next phase if all members have answered.
    fn advance_round(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let state = self.rounds.get(&slot).expect("only a running round advances");
        let skips_one = cx.config.bug.is(Bug::RoundWithoutAll) && state.phase == RoundPhase::Pushing;
        if state.awaited.len() > usize::from(skips_one) {
            return;
        }
        match state.phase {
            RoundPhase::Asking => self.begin_pull(slot, cx),
            RoundPhase::Pulling => self.begin_push(slot, cx),
            RoundPhase::Pushing if state.lsn <= cx.storage().durable() => self.round_done(slot, cx),
            RoundPhase::Pushing => {}
        }
    }

    fn begin_pull(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let state = self.rounds.get_mut(&slot).expect("only a running round advances");
        let horizon = Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(ROUND_MARGIN_MS));
        let upto = horizon.min(Hlc(state.floor.0.saturating_sub(1))).min(Arrivals::hold(slot, cx));
        if upto < state.target {
            let blockers = state.blockers.clone();
            self.void_round(slot, cx);
            return self.note_blocked(slot, blockers, cx);
        }
        state.upto = upto;
        state.enter(RoundPhase::Pulling, cx.config.me);
        let (round, incarnations, awaited) = (state.id, state.incarnations.clone(), state.awaited.clone());
        let all_take_part = cx.layout_record.holders(slot).len() == incarnations.len();
        let has_older_proposal = Acceptor::oldest_proposal(slot, cx).is_some_and(|time| time <= upto);
        if has_older_proposal || !all_take_part || !cx.admits_cleanup() || !cx.is_complete(slot) {
            return self.void_round(slot, cx);
        }
        let watermark = cx.slot_meta(slot).watermark;
        cx.raise_watermarks(slot, Watermarks { fence: upto.max(watermark), watermark });
        for member in awaited {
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
        let state = self.rounds.get_mut(&slot).expect("only a running round advances");
        state.lsn = lsn;
        state.enter(RoundPhase::Pushing, cx.config.me);
        let (round, awaited) = (state.id, state.awaited.clone());
        for member in awaited {
            self.queue_step(member, slot, RoundStep::Push { round, watermarks, root }, cx);
        }
        self.advance_round(slot, cx);
    }

    fn round_done(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let state = self.rounds.get(&slot).expect("only a running round advances");
        if !state.has_same_incarnation(cx) || !cx.admits_cleanup() {
            return self.void_round(slot, cx);
        }
        let state = self.rounds.remove(&slot).expect("only a running round advances");
        let watermarks = Watermarks { fence: state.upto, watermark: state.upto };
        cx.raise_watermarks(slot, watermarks);
        self.counters.rounds_done += 1;
        self.blockers.remove(&slot);
        self.backoffs.remove(&slot);
        let me = cx.config.me;
        for member in state.owners().filter(|&owner| owner != me) {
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
        let has_no_old_hints = |member: &MemberNumber| {
            cx.layout_record.next().is_none() && cx.reports.get(member) == Some(&cx.layout.epoch())
        };
        let members = cx.layout_record.everyone().into_iter().map(|member| member.number);
        let others = members.filter(|it| *it != me && !asked.contains(it) && !has_no_old_hints(it));
        let others: Members = others.collect();
        asked.extend(others);
    }
    asked
}
