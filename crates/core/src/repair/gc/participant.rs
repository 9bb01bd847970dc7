//! A participant in a GC round that another owner coordinates. On a pull it raises its watermarks and replies. On a
//! push it fetches the records that it lacks, and confirms when these records and its write fence are on disk.
//!
//! An owner takes part in one round of a slot at a time. It refuses another coordinator until the first round ends or
//! times out. Anything unexpected voids the round, above all a new incarnation of this server.

use super::{
    GarbageCollector,
    fetch::{FetchOutcome, FetchRound},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{ROUND_PARTICIPATIONS, ROUND_RENEW_MS, ROUND_TIMEOUT_MS},
    local::replica::Context,
    local::replica::proposals::Acceptor,
    protocol::message::{RoundStep, Watermarks},
    protocol::task::Waiter,
    records::slot::Slot,
    time::hlc::Hlc,
};

/// A round that this owner takes part in.
#[derive(Debug)]
pub(super) struct Participation {
    coordinator: MemberNumber,
    round: u64,
    /// The incarnation in which the coordinator takes part.
    coordinator_incarnation: u32,
    /// The incarnation in which this server takes part.
    own_incarnation: u32,
    upto: Hlc,
    /// When the round began here, or was last known to fetch.
    renewed_ms: u64,
    /// The coordinator has asked this server to fetch.
    has_push: bool,
}

impl Participation {
    fn is_of(&self, coordinator: MemberNumber, round: u64) -> bool {
        self.coordinator == coordinator && self.round == round
    }
}

impl GarbageCollector {
    /// Time passed: forgets rounds that have not ended in time.
    pub(super) fn expire_participations(&mut self, cx: &Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.participations.retain(|_, part| now_ms < part.renewed_ms + ROUND_TIMEOUT_MS);
    }

    /// Ends this server's part in a round that its coordinator has voided. Returns false if it has no such part.
    pub(super) fn leave_round(&mut self, coordinator: MemberNumber, slot: Slot, round: u64) -> bool {
        let has_part = self.participations.get(&slot).is_some_and(|part| part.is_of(coordinator, round));
        has_part && self.participations.remove(&slot).is_some()
    }

    /// A coordinator asks for the floor. If this server already takes part in that round, the coordinator still pulls.
    pub(super) fn floor_asked(
        &mut self,
        coordinator: MemberNumber,
        slot: Slot,
        round: u64,
        cx: &Context<'_>,
    ) {
        let part = self.participations.get_mut(&slot);
        if let Some(part) = part.filter(|part| part.is_of(coordinator, round)) {
            part.renewed_ms = cx.now.mono_ms;
        }
    }

    /// This server still fetches. It repeats its first answer, which renews the round at the coordinator.
    pub(super) fn renew_participation(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let part = self.participations.get_mut(&slot).expect("only a running round fetches");
        if cx.now.mono_ms >= part.renewed_ms + ROUND_RENEW_MS {
            part.renewed_ms = cx.now.mono_ms;
            let Participation { coordinator, round, own_incarnation: incarnation, .. } = *part;
            self.queue_step(coordinator, slot, RoundStep::Floor { round, incarnation, floor: None }, cx);
        }
    }

    fn refuse_round(&mut self, coordinator: MemberNumber, slot: Slot, round: u64, cx: &mut Context<'_>) {
        self.queue_step(coordinator, slot, RoundStep::Void { round }, cx);
    }

    /// Whether this server can take part in rounds of the slot, under the incarnation that the coordinator has listed.
    fn can_take_part(&self, slot: Slot, incarnation: u32, cx: &Context<'_>) -> bool {
        cx.is_complete(slot)
            && incarnation == cx.actor().incarnation
            && !cx.incarnations.is_changing()
            && cx.admits_cleanup()
            && !cx.replica.removals.is_running(slot)
    }

    pub(super) fn pull_asked(
        &mut self,
        coordinator: MemberNumber,
        slot: Slot,
        round: u64,
        (upto, watermark): (Hlc, Hlc),
        incarnations: &[(MemberNumber, u32)],
        cx: &mut Context<'_>,
    ) {
        let me = cx.config.me;
        let owners = cx.layout_record.holders(slot);
        let incarnation_of = |wanted| {
            incarnations.iter().find(|(member, _)| *member == wanted).map(|(_, incarnation)| *incarnation)
        };
        let Some(own_incarnation) = incarnation_of(me) else { return };
        let Some(coordinator_incarnation) = incarnation_of(coordinator) else { return };
        if !owners.contains(&me) || !owners.contains(&coordinator) {
            return;
        }
        let is_full = match self.participations.get(&slot) {
            Some(part) if part.coordinator != coordinator => {
                return self.refuse_round(coordinator, slot, round, cx);
            }
            // A duplicate or an old message.
            Some(part) if part.round >= round => return,
            Some(_) => false,
            None => self.participations.len() >= ROUND_PARTICIPATIONS.get(),
        };
        // A write fence ahead of this server's clock would refuse new writes.
        let is_ahead = upto.max(watermark) > cx.clock.read(cx.now);
        let is_listed = cx.incarnations.accept(coordinator, coordinator_incarnation)
            && self.can_take_part(slot, own_incarnation, cx);
        // An undecided proposal may still become a write below the round's fence.
        let has_older_proposal = Acceptor::oldest_proposal(slot, cx).is_some_and(|time| time <= upto);
        let is_fence_safe = !is_ahead && !cx.clocks.leapt && !has_older_proposal;
        // The round would fetch what the resync brings, at a far higher cost.
        let is_behind = cx.replica.backlog.is_resyncing(slot, cx.now.mono_ms);
        if !is_listed || !is_fence_safe || is_full || is_behind || self.has_round(slot) {
            return self.refuse_round(coordinator, slot, round, cx);
        }
        cx.raise_watermarks(slot, Watermarks { fence: upto.max(watermark), watermark });
        let renewed_ms = cx.now.mono_ms;
        let part = Participation {
            coordinator,
            round,
            coordinator_incarnation,
            own_incarnation,
            upto,
            renewed_ms,
            has_push: false,
        };
        self.participations.insert(slot, part);
        let (watermarks, root) = (cx.watermarks(slot), cx.known_root(slot));
        self.queue_step(
            coordinator,
            slot,
            RoundStep::Pulled { round, incarnation: own_incarnation, watermarks, root },
            cx,
        );
    }

    pub(super) fn push_asked(
        &mut self,
        coordinator: MemberNumber,
        slot: Slot,
        round: u64,
        watermarks: Watermarks,
        root: Option<u128>,
        cx: &mut Context<'_>,
    ) {
        let Some(part) = self.participations.get_mut(&slot).filter(|part| part.is_of(coordinator, round))
        else {
            return self.refuse_round(coordinator, slot, round, cx);
        };
        if part.has_push {
            return;
        }
        part.has_push = true;
        let Participation { own_incarnation, coordinator_incarnation, upto, .. } = *part;
        if !self.can_take_part(slot, own_incarnation, cx) {
            return self.push_ended(slot, coordinator, round, FetchOutcome::Failed, cx);
        }
        cx.raise_watermarks(slot, watermarks);
        if root.is_some() && root == cx.known_root(slot) {
            return self.push_ended(slot, coordinator, round, FetchOutcome::Complete, cx);
        }
        let round = FetchRound { id: round, is_own: false, incarnation: coordinator_incarnation, upto };
        self.begin_fetch(slot, coordinator, round, cx);
    }

    /// Whether this server still takes part in the round and was asked to fetch for it.
    pub(super) fn is_in_push(&self, slot: Slot, coordinator: MemberNumber, round: u64) -> bool {
        self.participations.get(&slot).is_some_and(|part| part.is_of(coordinator, round) && part.has_push)
    }

    /// The fetch from the coordinator has ended.
    pub(super) fn push_ended(
        &mut self,
        slot: Slot,
        coordinator: MemberNumber,
        round: u64,
        outcome: FetchOutcome,
        cx: &mut Context<'_>,
    ) {
        if !self.is_in_push(slot, coordinator, round) {
            return;
        }
        if outcome == FetchOutcome::Failed || !cx.admits_cleanup() {
            self.participations.remove(&slot);
            return self.refuse_round(coordinator, slot, round, cx);
        }
        // This log position covers the fetched records, all older records, and the write fence.
        let lsn = cx.mark_slot(slot, &cx.slot_meta(slot), false);
        if lsn <= cx.storage().durable() || cx.config.bug.is(Bug::ConfirmBeforeSync) {
            return self.confirm(slot, coordinator, round, cx);
        }
        cx.wait_for_sync(lsn, Waiter::Confirm(slot, coordinator, round));
    }

    /// Confirms the round, once its records and write fence are on disk.
    pub(crate) fn confirm(
        &mut self,
        slot: Slot,
        coordinator: MemberNumber,
        round: u64,
        cx: &mut Context<'_>,
    ) {
        if !self.is_in_push(slot, coordinator, round) {
            return;
        }
        let part = self.participations.remove(&slot).expect("a pushed round is known");
        if !self.can_take_part(slot, part.own_incarnation, cx) {
            return self.refuse_round(coordinator, slot, round, cx);
        }
        self.queue_step(
            coordinator,
            slot,
            RoundStep::Confirm { round, incarnation: part.own_incarnation },
            cx,
        );
    }
}
