//! The slots for which a proposer has a large change (rule R58).
//!
//! A reservation only steers requests and extends waits. Safety does not depend on it.

use crate::{
    base::ids::MemberNumber,
    limits::{BATCH_KEYS, RESERVATION_MS},
    local::replica::Context,
    protocol::outbox::Action,
    records::slot::Slot,
};
use alloc::collections::BTreeMap;

/// What shows that a slot has a large change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ReservedBy {
    /// This owner has received a large request.
    Request,
    Proposer(MemberNumber),
}

/// When each reservation ends, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Reservations(BTreeMap<(Slot, ReservedBy), u64>);

impl Reservations {
    #[inline]
    pub(crate) fn of<'a>(cx: &'a Context<'_>) -> &'a Reservations {
        &cx.replica.acceptor.reservations
    }

    /// The proposer that gets the requests of a slot: the lowest one that has reserved it.
    #[inline]
    pub(crate) fn holder(&self, slot: Slot) -> Option<MemberNumber> {
        if self.0.is_empty() {
            return None;
        }
        match self.first_from(slot, ReservedBy::Proposer(MemberNumber(0)))? {
            ReservedBy::Proposer(proposer) => Some(proposer),
            ReservedBy::Request => None,
        }
    }

    #[cold]
    fn first_from(&self, slot: Slot, from: ReservedBy) -> Option<ReservedBy> {
        self.0.range((slot, from)..).next().filter(|(entry, _)| entry.0 == slot).map(|(entry, _)| entry.1)
    }

    pub(super) fn is_held_by(&self, slot: Slot, proposer: MemberNumber) -> bool {
        self.0.contains_key(&(slot, ReservedBy::Proposer(proposer)))
    }

    /// Whether a large batch of the slot may be in progress, also one that is being settled.
    #[inline]
    pub(crate) fn has_large(&self, slot: Slot) -> bool {
        !self.0.is_empty() && self.first_from(slot, ReservedBy::Request).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Begins or renews an entry.
    pub(crate) fn renew(slot: Slot, by: ReservedBy, cx: &mut Context<'_>) {
        cx.replica.acceptor.reservations.0.insert((slot, by), cx.now.mono_ms + RESERVATION_MS);
        cx.replica.acceptor.delays_until_ms = cx.now.mono_ms + RESERVATION_MS;
        cx.replica.acceptor.promises.extra_keys = 3 * BATCH_KEYS;
        cx.out.actions.push(Action::LongSteps(slot));
    }

    /// A proposer has no large change for the slot any more.
    pub(crate) fn end(&mut self, slot: Slot, proposer: MemberNumber) {
        self.0.remove(&(slot, ReservedBy::Proposer(proposer)));
        self.0.remove(&(slot, ReservedBy::Request));
    }

    /// Time passed: drops the entries that are over, and those of proposers that are down.
    pub(crate) fn expire(cx: &mut Context<'_>) {
        let is_valid = |by| match by {
            ReservedBy::Request => true,
            ReservedBy::Proposer(it) => {
                it == cx.config.me || cx.liveness.is_up(it) && !cx.liveness.is_down(it)
            }
        };
        let all = &mut cx.replica.acceptor.reservations.0;
        all.retain(|(_, by), until_ms| cx.now.mono_ms < *until_ms && is_valid(*by));
        if all.is_empty() {
            cx.replica.acceptor.promises.extra_keys = 0;
        }
    }
}
