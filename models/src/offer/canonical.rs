//! Makes states equal that differ only in what no later step can notice.

use super::record::{Time, Write};
use super::scope::{Bug, Scope};
use super::state::{OfferStage, Read, State, Swap};
use crate::set::Set;

impl State {
    pub fn make_canonical(&mut self, scope: &Scope) {
        // Without a restart to come, a late sync only delays answers, and that never causes a violation.
        for owner in self.owners.iter_mut().filter(|it| it.restarts_left == 0) {
            owner.disk = owner.memory;
        }
        self.forget_writes(scope);
        self.forget_coordinators(scope);
        self.renumber_times();
    }

    /// The times for a write that must be above `floor`: one in each gap, because its clock may be ahead by any amount.
    pub fn times_above(mut self, floor: Time) -> impl Iterator<Item = Time> {
        let mut top = 0;
        self.for_each_time(|time| top = top.max(*time));
        (floor + 1..=top + 1).step_by(2)
    }

    /// A dot matters while its offer can arrive, and a write while it can change a record.
    fn forget_writes(&mut self, scope: &Scope) {
        let mut dots = Set::default();
        for offer in &mut self.offers {
            if !offer.on_the_way.is_empty() {
                dots = dots.union(offer.write.dot);
            } else if offer.stage == OfferStage::Over {
                offer.write = Write::default();
            }
        }
        if scope.breaks(Bug::DotReused) {
            return;
        }
        for record in self.owners.iter_mut().flat_map(|it| [&mut it.memory, &mut it.disk]) {
            record.seen = record.seen.intersection(dots);
        }
        let lowest = self.owners.iter().map(|it| it.disk.latest).min().expect("there are owners");
        for write in self.spreading.as_flattened_mut() {
            if *write <= lowest && !dots.overlaps(write.dot) {
                *write = Write::default();
            }
        }
    }

    /// A clock and a pipeline matter only to a process that will mint again.
    fn forget_coordinators(&mut self, scope: &Scope) {
        for (at, owner) in self.owners.iter_mut().enumerate() {
            if scope.sets_at(at).all(|set| self.offers[set].stage != OfferStage::Waiting) {
                owner.pipeline = Set::default();
                if !scope.breaks(Bug::TwoOffersInFlight) {
                    owner.clock = 0;
                }
            }
        }
    }

    fn renumber_times(&mut self) {
        let mut used = 0u64;
        self.for_each_time(|time| used |= 1 << *time);
        let (mut renumbered, mut next) = ([0; 64], 0);
        used &= !1;
        while used != 0 {
            next += 2;
            renumbered[used.trailing_zeros() as usize] = next;
            used &= used - 1;
        }
        self.for_each_time(|time| *time = renumbered[usize::from(*time)]);
    }

    fn for_each_time(&mut self, mut visit: impl FnMut(&mut Time)) {
        for owner in &mut self.owners {
            visit(&mut owner.memory.latest.time);
            visit(&mut owner.disk.latest.time);
            visit(&mut owner.proposal.time);
            visit(&mut owner.clock);
        }
        for offer in &mut self.offers {
            visit(&mut offer.write.time);
            visit(&mut offer.mark);
        }
        for swap in &mut self.swaps {
            match swap {
                Swap::New => {}
                Swap::Preparing { record, proposal, .. } => {
                    visit(&mut record.time);
                    visit(&mut proposal.time);
                }
                Swap::Proposed { write, .. } => visit(&mut write.time),
            }
        }
        for read in &mut self.reads {
            if let Read::Asking { found, .. } | Read::Securing { found, .. } = read {
                visit(&mut found.time);
            }
        }
        self.spreading.as_flattened_mut().iter_mut().for_each(|write| visit(&mut write.time));
    }
}
