//! A participant in a GC round that another owner coordinates. On a pull it raises its watermarks and replies. On a
//! push it fetches the records that it lacks, and confirms when these records and its write fence are on disk.
//!
//! An owner takes part in one round of a slot at a time. It refuses another coordinator until the first round ends or
//! times out. Anything unexpected voids the round, above all a new incarnation of this server.

use super::{
    GarbageCollector,
    fetch::{FetchPurpose, FetchSpec},
};
use crate::{
    bug::Bug,
    gossip::ProtocolLevel,
    hlc::Hlc,
    ids::MemberNumber,
    limits::{ROUND_PARTICIPATIONS, ROUND_RENEW_MS, ROUND_TIMEOUT_MS},
    message::{RoundStep, Watermarks},
    replica::Context,
    slot::Slot,
    task::Waiter,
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
    pushed: bool,
}

impl GarbageCollector {
    /// Time passed: forgets rounds that have not ended in time.
    pub(super) fn expire_participations(&mut self, cx: &Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.participations.retain(|_, part| now_ms < part.renewed_ms + ROUND_TIMEOUT_MS);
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
        if let Some(part) = part.filter(|part| part.coordinator == coordinator && part.round == round) {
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
    fn takes_part(&self, slot: Slot, incarnation: u32, cx: &Context<'_>) -> bool {
        cx.is_complete(slot)
            && incarnation == cx.actor().incarnation
            && !cx.incarnations.is_changing()
            && cx.admits_cleanup()
            && !awaits_upgrade(cx)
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
        let incarnation_of =
            |of| incarnations.iter().find(|(member, _)| *member == of).map(|(_, incarnation)| *incarnation);
        let (Some(own_incarnation), Some(coordinator_incarnation), true) = (
            incarnation_of(me),
            incarnation_of(coordinator),
            owners.contains(&me) && owners.contains(&coordinator),
        ) else {
            return;
        };
        if let Some(part) = self.participations.get(&slot) {
            if part.coordinator == coordinator && part.round >= round {
                // A duplicate or an old message.
                return;
            }
            if part.coordinator != coordinator {
                return self.refuse_round(coordinator, slot, round, cx);
            }
        }
        // A write fence ahead of this server's clock would refuse new writes.
        let ahead = upto.max(watermark) > cx.clock.read(cx.now);
        let full = self.participations.len() >= ROUND_PARTICIPATIONS.get()
            && !self.participations.contains_key(&slot);
        let is_listed = cx.incarnations.accept(coordinator, coordinator_incarnation)
            && self.takes_part(slot, own_incarnation, cx);
        // An undecided proposal may still become a write below the round's fence.
        let undecided = cx.oldest_proposal(slot).is_some_and(|time| time <= upto);
        if ahead || full || cx.clocks.leapt || !is_listed || self.has_round(slot) || undecided {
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
            pushed: false,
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
        let mine = |part: &&mut Participation| part.coordinator == coordinator && part.round == round;
        let Some(part) = self.participations.get_mut(&slot).filter(mine) else {
            return self.refuse_round(coordinator, slot, round, cx);
        };
        if core::mem::replace(&mut part.pushed, true) {
            return;
        }
        let (own_incarnation, coordinator_incarnation, upto) =
            (part.own_incarnation, part.coordinator_incarnation, part.upto);
        if !self.takes_part(slot, own_incarnation, cx) {
            return self.pushed(slot, coordinator, round, false, cx);
        }
        cx.raise_watermarks(slot, watermarks);
        if root.is_some() && root == cx.known_root(slot) {
            return self.pushed(slot, coordinator, round, true, cx);
        }
        let purpose = FetchPurpose::Push;
        self.fetch(
            FetchSpec {
                slot,
                peer: coordinator,
                incarnation: Some(coordinator_incarnation),
                upto,
                round,
                purpose,
            },
            cx,
        );
    }

    /// Whether this server still takes part in the round and was asked to fetch for it.
    pub(super) fn is_pushed(&self, slot: Slot, coordinator: MemberNumber, round: u64) -> bool {
        self.participations
            .get(&slot)
            .is_some_and(|part| part.coordinator == coordinator && part.round == round && part.pushed)
    }

    /// The fetch from the coordinator has ended. `ok`: this server has all of the coordinator's records.
    pub(super) fn pushed(
        &mut self,
        slot: Slot,
        coordinator: MemberNumber,
        round: u64,
        ok: bool,
        cx: &mut Context<'_>,
    ) {
        if !self.is_pushed(slot, coordinator, round) {
            return;
        }
        if !ok || !cx.admits_cleanup() {
            self.participations.remove(&slot);
            return self.refuse_round(coordinator, slot, round, cx);
        }
        // This log position covers the fetched records, all older records, and the write fence.
        let lsn = cx.mark_slot(slot, &cx.slot_meta(slot), false);
        if lsn <= cx.durable() || cx.config.bug.is(Bug::ConfirmBeforeSync) {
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
        if !self.is_pushed(slot, coordinator, round) {
            return;
        }
        let part = self.participations.remove(&slot).expect("a pushed round is known");
        if !self.takes_part(slot, part.own_incarnation, cx) {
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

/// Whether a member runs a release up to 0.5. One such owner may skip keys of another, and confirm the round all the same.
pub(super) fn awaits_upgrade(cx: &Context<'_>) -> bool {
    cx.protocol.at_most < ProtocolLevel::V12
}
