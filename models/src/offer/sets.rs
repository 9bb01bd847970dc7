//! A `SET`: its offer, the answers of the recipients, and what the coordinator makes of them.

use std::mem;

use super::record::{Time, Value, Write};
use super::scope::{Bug, OWNERS, Scope};
use super::state::{Offer, OfferStage, State, Successors};
use super::step::Step;
use crate::set::Set;

/// What can happen to a `SET`, apart from its answer.
pub fn add_steps(next: &mut Successors<'_>, set: usize) {
    let offer = next.state.offers[set];
    match offer.stage {
        OfferStage::Waiting => add_offers(next, set),
        OfferStage::InFlight => add_conclusions(next, set),
        OfferStage::Stored | OfferStage::Over => {}
    }
    offer.on_the_way.iter().for_each(|at| add_arrivals(next, set, at));
}

/// The answer to all `SET`s of an offer, if it is due.
pub fn add_answer(next: &mut Successors<'_>, set: usize) {
    let offer = next.state.offers[set];
    if offer.stage == OfferStage::Stored
        && next.state.is_at_majority(offer.write, next.scope.breaks(Bug::AcknowledgedBeforeSync))
    {
        next.add(Step::AnswerSet { set }, |it| {
            offer.sets.iter().for_each(|set| it.history.confirm(set));
            it.offers[set].end();
        });
    }
}

/// An offer for this `SET` and those that wait ahead of it. They begin only now: an earlier arrival would allow more orders.
fn add_offers(next: &mut Successors<'_>, set: usize) {
    let (state, scope, at) = (next.state, next.scope, next.scope.sets[set]);
    let in_stage = |stage| scope.sets_at(at).filter(move |&other| state.offers[other].stage == stage);
    if in_stage(OfferStage::InFlight).next().is_some() && !scope.breaks(Bug::TwoOffersInFlight) {
        return;
    }
    let sets: Set = in_stage(OfferStage::Waiting).filter(|&other| other <= set).collect();
    let owner = state.owners[at];
    let floor = owner.mark(scope.breaks(Bug::CoordinatorIgnoresProposal)).max(owner.clock);
    let [one, other] = [1, 2].map(|distance| (at + distance) % OWNERS);
    for time in state.times_above(floor) {
        for only in [None, Some(one), Some(other)] {
            let recipients = only.map_or(Set::of(one).with(other), Set::of);
            next.add(Step::Offer { at, set, shared_by: sets.len(), only }, |it| {
                let write = mint(it, scope, set, sets, time);
                it.offers[set] = Offer {
                    stage: OfferStage::InFlight,
                    write,
                    sets,
                    on_the_way: recipients,
                    undecided: recipients,
                    ..Offer::default()
                };
                if scope.breaks(Bug::CoordinatorStoresFirst) || scope.breaks(Bug::StoredEverywhere) {
                    it.store(at, write);
                }
            });
        }
    }
}

/// Begins the `SET`s that share the offer of `last`, and creates their write.
fn mint(state: &mut State, scope: &Scope, last: usize, sets: Set, time: Time) -> Write {
    let owner = &mut state.owners[scope.sets[last]];
    for set in sets.iter() {
        state.history.begin(set, owner.pipeline);
        state.offers[set].end();
        owner.pipeline.insert(set);
    }
    if !scope.breaks(Bug::ClockForgetsOffer) {
        owner.clock = time;
    }
    let forgotten = mem::take(&mut owner.forgotten_dot);
    let dot = if forgotten.is_empty() { Set::of(last) } else { forgotten };
    let value = Value::of(if scope.breaks(Bug::FirstValueShared) { sets.first() } else { last });
    Write { time, ballot: 0, value, dot }
}

/// The offer reaches a recipient. A refusal counts at once, because the coordinator may act on it as late as it likes.
fn add_arrivals(next: &mut Successors<'_>, set: usize, at: usize) {
    let (scope, owner, offer) = (next.scope, next.state.owners[at], next.state.offers[set]);
    let is_awaited = offer.stage == OfferStage::InFlight;
    let mark = owner.mark(scope.breaks(Bug::RecipientIgnoresProposal));
    let is_known = match scope.bug {
        Some(Bug::SeenDotRefused) => false,
        // A seen dot proves nothing if those who refuse store the write too.
        Some(Bug::StoredEverywhere) => owner.memory.latest == offer.write,
        _ => owner.memory.has_seen(offer.write),
    };
    let turn_down = |it: &mut State| {
        it.offers[set].on_the_way.remove(at);
        it.offers[set].undecided.remove(at);
    };
    if offer.write.time > mark || is_known {
        // The acceptance leaves before the sync.
        next.add(Step::Accept { at, set }, |it| {
            it.store(at, offer.write);
            it.offers[set].is_accepted = is_awaited;
            if !scope.resends {
                it.offers[set].on_the_way.remove(at);
            }
        });
    } else if is_awaited {
        next.add(Step::Refuse { at, set }, |it| {
            turn_down(it);
            it.offers[set].mark = offer.mark.max(mark);
            if scope.breaks(Bug::StoredEverywhere) {
                it.store(at, offer.write);
            }
        });
    }
    if scope.declines && is_awaited {
        next.add(Step::Decline { at, set }, turn_down);
    }
}

/// The three ends of an offer in flight: the write is stored as it is, stored with a new time, or dropped.
fn add_conclusions(next: &mut Successors<'_>, set: usize) {
    let (state, scope, at) = (next.state, next.scope, next.scope.sets[set]);
    let offer = state.offers[set];
    // Copies of the offer that are still on their way can do nothing that the spreading write cannot.
    let store = |it: &mut State, write| {
        it.store(at, write);
        it.offers[set] = Offer { stage: OfferStage::Stored, write, sets: offer.sets, ..Offer::default() };
    };
    if offer.is_accepted {
        next.add(Step::Store { at, set }, |it| store(it, offer.write));
    }
    let is_nowhere = offer.undecided.is_empty() || scope.breaks(Bug::OneRefusalIsEnough);
    if is_nowhere && (offer.mark > 0 || scope.breaks(Bug::DeclinesAreEnough)) {
        // The first time stands for the coordinator's own mark. Its present one may be higher, but is not needed.
        for time in state.times_above(offer.mark.max(offer.write.time).max(state.owners[at].clock)) {
            next.add(Step::MintAgain { at, set }, |it| {
                it.owners[at].clock = time;
                store(it, Write { time, dot: Set::default(), ..offer.write });
            });
        }
    }
    // If no `SET` follows, dropping is the same as waiting for ever.
    if scope.sets_at(at).any(|other| other > set) || scope.breaks(Bug::StoredAtDeadline) {
        next.add(Step::Drop { at, set }, |it| {
            it.offers[set].end();
            if scope.breaks(Bug::StoredAtDeadline) {
                it.store(at, offer.write);
            }
        });
    }
}
