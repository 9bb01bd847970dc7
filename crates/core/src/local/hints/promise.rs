//! The promise of a stand-in (rule R6): once it has reported a floor to a GC round, it neither accepts nor mints writes
//! of the slot below that floor.
//!
//! A promise must survive a restart, although it is not stored. So no promise is later than the time at which the
//! durable clock reservation was made, and a new process treats everything up to that time as promised.

use super::Hints;
use crate::{
    bug::Bug,
    local::replica::proposals::Acceptor,
    local::replica::{Arrivals, Context, ObservedSlots},
    records::slot::Slot,
    time::hlc::Hlc,
};

impl Hints {
    /// Below this time, this server neither accepts nor mints writes for the slot as a stand-in.
    pub(super) fn promised(&self, slot: Slot, cx: &Context<'_>) -> Hlc {
        let at_start = crate::time::clock::promisable(cx.config.clock_floor);
        let promised = self.promised.get(&slot).map_or(at_start, |promised| at_start.max(*promised));
        promised.max(Arrivals::fence(slot, cx).next())
    }

    /// No hint of this shard is older. 0 until all are counted.
    pub(crate) fn oldest(&self) -> Hlc {
        if self.ledger.has_counted_all() {
            self.ledger.stats().oldest.unwrap_or(Hlc(u64::MAX))
        } else {
            Hlc::ZERO
        }
    }

    /// The floor of this server for a GC round: it will not send or create a write below it. If this server is a
    /// stand-in of the slot, that is a promise. `None`: the hints of the slot are not all counted yet.
    pub(crate) fn floor(&mut self, slot: Slot, cx: &Context<'_>) -> Option<Hlc> {
        if !self.ledger.has_counted(slot) {
            return None;
        }
        // An accepted proposal may still take effect, like a hint.
        let mut oldest =
            self.ledger.oldest_time(slot).into_iter().chain(Acceptor::oldest_proposal(slot, cx)).min();
        if cx.config.bug.is(Bug::FloorIgnoresHints) {
            oldest = None;
        }
        let hold = Hlc(Arrivals::hold(slot, cx).0.saturating_add(1));
        let held = oldest.into_iter().chain(ObservedSlots::gc_floor(slot, cx)).fold(hold, Hlc::min);
        if !cx.stands_in(slot) {
            // No promise is needed: an owner mints and accepts nothing below its write fence. Hints from an earlier layout count.
            return Some(held);
        }
        let floor = held.min(cx.clock.promisable(cx.now));
        let promised = self.promised.entry(slot).or_default();
        *promised = floor.max(*promised);
        Some(floor)
    }
}
