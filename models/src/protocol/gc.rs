//! One GC round (R7), and the collection of tombstones (R8).

use super::require;
use crate::bug::Bug;
use crate::operation::{KEYS, MISSING};
use crate::scope::Scope;
use crate::state::{NONE, Record, Reports, Run, Stage, State};
use crate::step::Number;

impl State {
    /// R33, R54, R73: the proposals that hold GC back.
    fn kept_from_gc(&self, scope: &Scope, at: usize) -> impl Iterator<Item = Number> {
        let mut store = self.owners[at].memory;
        if scope.breaks(Bug::CollectedUnderPredecessor) {
            store.predecessor = NONE;
        }
        store.kept()
    }

    /// Pull, push and fact in one step, after each owner has raised its fence.
    pub(super) fn raise_watermark(&mut self, scope: &Scope) -> Option<()> {
        for (at, owner) in self.owners[..scope.owners].iter().enumerate() {
            require(!owner.rebuilds && owner.fence == scope.gc_instant)?;
            require(self.kept_from_gc(scope, at).all(|number| number > scope.gc_instant))?;
        }
        let records = self.joined((0..scope.owners).collect());
        for at in 0..scope.owners {
            self.enter_all(scope, at, (0..KEYS).collect(), &records);
            self.owners[at].sync();
        }
        self.watermark = scope.gc_instant;
        // R31: records that were reported under the old watermark are not joined with later ones.
        for run in 0..self.runs.len() {
            let Run { stage, reports, .. } = self.runs[run];
            if matches!(stage, Stage::Asks | Stage::Fetches) && reports != Reports::default() {
                self.stop(run);
            }
        }
        Some(())
    }

    pub(super) fn collect(&mut self, scope: &Scope, at: usize) {
        for key in 0..KEYS {
            let held = self.kept_from_gc(scope, at).any(|number| self.proposal(number).keys.contains(key));
            let record = &mut self.owners[at].memory.records[key];
            if !held && record.value == MISSING && record.decided <= self.watermark {
                *record = Record::default();
            }
        }
    }
}
