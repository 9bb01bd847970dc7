//! The slots for which a proposer has a large change (rule R58).
//!
//! A reservation only steers requests and extends waits. Safety does not depend on it.

use crate::{
    ids::MemberNumber,
    limits::{BATCH_KEYS, RESERVATION_MS},
    outbox::Action,
    replica::Context,
    slot::Slot,
};
use alloc::collections::BTreeMap;

/// When each reservation ends, in monotonic milliseconds. An entry without a proposer stands for a large request that this owner has got.
#[derive(Debug, Default)]
pub(crate) struct Reservations(BTreeMap<(Slot, Option<MemberNumber>), u64>);

impl Reservations {
    #[inline]
    pub(crate) fn of<'a>(cx: &'a Context<'_>) -> &'a Reservations {
        &cx.replica.acceptor.batches.reservations
    }

    /// The proposer that gets the requests of a slot: the lowest one that has reserved it.
    #[inline]
    pub(crate) fn holder(&self, slot: Slot) -> Option<MemberNumber> {
        if self.0.is_empty() { None } else { self.first_from(slot, Some(MemberNumber(0)))? }
    }

    #[cold]
    fn first_from(&self, slot: Slot, from: Option<MemberNumber>) -> Option<Option<MemberNumber>> {
        self.0.range((slot, from)..).next().filter(|(entry, _)| entry.0 == slot).map(|(entry, _)| entry.1)
    }

    pub(super) fn is_held_by(&self, slot: Slot, proposer: MemberNumber) -> bool {
        self.0.contains_key(&(slot, Some(proposer)))
    }

    /// Whether a large batch of the slot may be in progress, also one that is being settled.
    #[inline]
    pub(super) fn has_large(&self, slot: Slot) -> bool {
        !self.0.is_empty() && self.first_from(slot, None).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Begins or renews an entry.
    pub(super) fn renew(slot: Slot, proposer: Option<MemberNumber>, cx: &mut Context<'_>) {
        cx.replica.acceptor.batches.reservations.0.insert((slot, proposer), cx.now.mono_ms + RESERVATION_MS);
        cx.replica.acceptor.batches.delays_until_ms = cx.now.mono_ms + RESERVATION_MS;
        cx.replica.acceptor.promises.extra_keys = 3 * BATCH_KEYS;
        cx.out.actions.push(Action::LongSteps(slot));
    }

    /// A proposer has no large change for the slot any more.
    pub(super) fn end(&mut self, slot: Slot, proposer: MemberNumber) {
        self.0.remove(&(slot, Some(proposer)));
        self.0.remove(&(slot, None));
    }

    /// Time passed: drops the entries that are over, and those of proposers that are down.
    pub(super) fn expire(cx: &mut Context<'_>) {
        let is_up = |it| it == cx.config.me || cx.liveness.is_up(it) && !cx.liveness.is_down(it);
        let all = &mut cx.replica.acceptor.batches.reservations.0;
        all.retain(|(_, proposer), until_ms| cx.now.mono_ms < *until_ms && proposer.is_none_or(is_up));
        if all.is_empty() {
            cx.replica.acceptor.promises.extra_keys = 0;
        }
    }
}
