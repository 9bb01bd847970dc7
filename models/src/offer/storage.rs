//! Unconditional writes, syncs and restarts.

use super::record::Write;
use super::scope::Bug;
use super::state::{OfferStage, Successors};
use super::step::Step;
use crate::set::Set;

/// What can happen to an owner at any time.
pub fn add_steps(next: &mut Successors<'_>, at: usize) {
    let (state, owner) = (next.state, next.state.owners[at]);
    // One step stands for the coordinator's sends, write-backs, commits, hints and repairs.
    for &write in state.spreading.as_flattened().iter().filter(|&&write| write != Write::default()) {
        let is_offered = |dot| state.offers.iter().any(|it| it.write.dot == dot && !it.on_the_way.is_empty());
        if !owner.memory.has_seen(write) && (write > owner.memory.latest || is_offered(write.dot)) {
            next.add(Step::Receive { at, value: write.value }, |it| it.owners[at].memory.join(write));
        }
    }
    if owner.disk != owner.memory {
        next.add(Step::Sync { at }, |it| it.owners[at].disk = owner.memory);
    }
    if owner.restarts_left > 0 {
        add_restart(next, at);
    }
}

/// The new process has only the disk. Its clock may be behind that of the last one, and its clients are new.
fn add_restart(next: &mut Successors<'_>, at: usize) {
    let (scope, before) = (next.scope, next.state.owners[at]);
    next.add(Step::Restart { at, loses_write: before.disk.latest != before.memory.latest }, |it| {
        let owner = &mut it.owners[at];
        (owner.memory, owner.clock, owner.pipeline) = (owner.disk, 0, Set::default());
        owner.restarts_left -= 1;
        for set in scope.sets_at(at) {
            let offer = &mut it.offers[set];
            if offer.stage == OfferStage::InFlight && scope.breaks(Bug::DotReused) {
                owner.forgotten_dot = offer.write.dot;
            }
            if offer.stage != OfferStage::Waiting {
                offer.end();
            }
        }
    });
}
