//! The part of an owner in the rounds of other coordinators. At a pull it raises its slot lines and answers. At a push
//! it fetches what it lacks, and confirms when that and its write fence are on disk.
//!
//! An owner takes part in one round of a slot at a time. It refuses another coordinator until the first round ends or
//! times out. Anything unexpected voids the round, above all a new incarnation of this server.

use super::{
    Collector,
    fetch::{Fetching, Purpose},
};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::MemberNumber,
    limits::{ROUND_NOTES, ROUND_TIMEOUT_MS},
    message::{Lines, RoundStep},
    replica::Context,
    slot::Slot,
    task::Waiter,
};

/// A round that this owner takes part in.
#[derive(Debug)]
pub(super) struct Note {
    coordinator: MemberNumber,
    round: u64,
    /// The incarnation in which the coordinator takes part.
    its_incarnation: u32,
    /// The incarnation in which this server takes part.
    own_incarnation: u32,
    upto: Hlc,
    noted_ms: u64,
    pushed: bool,
}

impl Collector {
    /// Time passed: forgets rounds that have not ended in time.
    pub(super) fn notes_tick(&mut self, cx: &Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.notes.retain(|_, note| now_ms < note.noted_ms + ROUND_TIMEOUT_MS);
    }

    fn refuse_round(&mut self, coordinator: MemberNumber, slot: Slot, round: u64, cx: &mut Context<'_>) {
        self.say(coordinator, slot, RoundStep::Void { round }, cx);
    }

    /// Whether this server can take part in rounds of the slot, under the incarnation that the coordinator has listed.
    fn takes_part(&self, slot: Slot, incarnation: u32, cx: &Context<'_>) -> bool {
        cx.is_complete(slot)
            && incarnation == cx.actor().incarnation
            && !cx.incarnations.is_changing()
            && cx.admits_cleanup()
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
        let owners = cx.record.holders(slot);
        let incarnation_of =
            |of| incarnations.iter().find(|(member, _)| *member == of).map(|(_, incarnation)| *incarnation);
        let (Some(own_incarnation), Some(its_incarnation), true) = (
            incarnation_of(me),
            incarnation_of(coordinator),
            owners.contains(&me) && owners.contains(&coordinator),
        ) else {
            return;
        };
        if let Some(note) = self.notes.get(&slot) {
            if note.coordinator == coordinator && note.round >= round {
                // A duplicate or an old message.
                return;
            }
            if note.coordinator != coordinator {
                return self.refuse_round(coordinator, slot, round, cx);
            }
        }
        // A write fence ahead of this server's clock would refuse present writes.
        let ahead = upto.max(watermark) > cx.clock.read(cx.now);
        let full = self.notes.len() >= ROUND_NOTES && !self.notes.contains_key(&slot);
        let listed = cx.incarnations.accept(coordinator, its_incarnation)
            && self.takes_part(slot, own_incarnation, cx);
        // What is decided about such a proposal belongs to the time that the round closes.
        let undecided = cx.oldest_proposal(slot).is_some_and(|time| time <= upto);
        if ahead || full || cx.clocks.leapt || !listed || self.has_round(slot) || undecided {
            return self.refuse_round(coordinator, slot, round, cx);
        }
        cx.raise_lines(slot, Lines { fence: upto.max(watermark), watermark });
        let noted_ms = cx.now.mono_ms;
        let note =
            Note { coordinator, round, its_incarnation, own_incarnation, upto, noted_ms, pushed: false };
        self.notes.insert(slot, note);
        let (lines, root) = (cx.shared_lines(slot), cx.known_root(slot));
        self.say(
            coordinator,
            slot,
            RoundStep::Pulled { round, incarnation: own_incarnation, lines, root },
            cx,
        );
    }

    pub(super) fn push_asked(
        &mut self,
        coordinator: MemberNumber,
        slot: Slot,
        round: u64,
        lines: Lines,
        root: Option<u128>,
        cx: &mut Context<'_>,
    ) {
        let mine = |note: &&mut Note| note.coordinator == coordinator && note.round == round;
        let Some(note) = self.notes.get_mut(&slot).filter(mine) else {
            return self.refuse_round(coordinator, slot, round, cx);
        };
        if core::mem::replace(&mut note.pushed, true) {
            return;
        }
        let (own_incarnation, its_incarnation, upto) =
            (note.own_incarnation, note.its_incarnation, note.upto);
        if !self.takes_part(slot, own_incarnation, cx) {
            return self.pushed(slot, coordinator, round, false, cx);
        }
        cx.raise_lines(slot, lines);
        if root.is_some() && root == cx.known_root(slot) {
            return self.pushed(slot, coordinator, round, true, cx);
        }
        let purpose = Purpose::Push;
        self.fetch(
            Fetching { slot, peer: coordinator, incarnation: Some(its_incarnation), upto, round, purpose },
            cx,
        );
    }

    /// Whether this server still takes part in the round and was asked to fetch for it.
    pub(super) fn is_pushed(&self, slot: Slot, coordinator: MemberNumber, round: u64) -> bool {
        self.notes
            .get(&slot)
            .is_some_and(|note| note.coordinator == coordinator && note.round == round && note.pushed)
    }

    /// The fetch from the coordinator has ended. `well`: this server now has all that the coordinator has.
    pub(super) fn pushed(
        &mut self,
        slot: Slot,
        coordinator: MemberNumber,
        round: u64,
        well: bool,
        cx: &mut Context<'_>,
    ) {
        if !self.is_pushed(slot, coordinator, round) {
            return;
        }
        if !well || !cx.admits_cleanup() {
            self.notes.remove(&slot);
            return self.refuse_round(coordinator, slot, round, cx);
        }
        // When the log is on disk up to this position, so are the fetched records, the older ones, and g.
        let lsn = cx.mark_slot(slot, &cx.lines(slot), false);
        if lsn <= cx.durable() || cx.config.bug.is(Bug::ConfirmBeforeSync) {
            return self.confirm(slot, coordinator, round, cx);
        }
        cx.wait_for_sync(lsn, Waiter::Confirm(slot, coordinator, round));
    }

    /// All that the round needs from this server is on disk: confirms it.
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
        let Some(note) = self.notes.remove(&slot) else { return };
        if !self.takes_part(slot, note.own_incarnation, cx) {
            return self.refuse_round(coordinator, slot, round, cx);
        }
        self.say(coordinator, slot, RoundStep::Confirm { round, incarnation: note.own_incarnation }, cx);
    }
}
