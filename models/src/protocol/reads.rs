//! Strict reads of one key (R36, R54), and reads of several keys beside batches (R80).

use super::require;
use crate::bug::Bug;
use crate::scope::Scope;
use crate::state::{Proposal, Run, Stage, State, is_attached, run_of};

impl State {
    /// Whether a held proposal writes the key, and the record lacks that write.
    pub(super) fn get_waits(&self, scope: &Scope, at: usize, key: usize) -> bool {
        let store = &self.owners[at].memory;
        let held = self.proposal(store.held[key]);
        let overlooked = scope.breaks(Bug::BatchNotAwaited);
        held.written.contains(key) && store.records[key].decided < held.number && !overlooked
    }

    /// A `GET` knows its answer, and gives it when a majority has that record.
    pub(super) fn await_read_repair(&mut self, run: usize, key: usize) {
        let record = self.runs[run].reports.joined[key];
        self.advance(run, Stage::Writes);
        self.runs[run].answer[key] = record.value;
        self.runs[run].reports.joined[key] = record;
    }

    /// The proposer takes its records, and notes which batch is undecided at this instant.
    pub(super) fn begin_read(&mut self, scope: &Scope, run: usize, at: usize) -> Option<()> {
        self.owners[at].proposes.insert(run);
        self.runs[run].stage = Stage::Confirms;
        self.runs[run].subject = self.undecided_batch(at);
        self.read_beside_batches(scope, run, at)?;
        self.runs[run].answer = self.runs[run].reports.joined.map(|record| record.value);
        Some(())
    }

    /// Another owner has equal records.
    pub(super) fn confirm_read(&mut self, scope: &Scope, run: usize, at: usize) -> Option<()> {
        self.read_beside_batches(scope, run, at)?;
        require(!self.runs[run].reports.differ || scope.breaks(Bug::ReadNotCompared))?;
        self.advance(run, Stage::Answered);
        Some(())
    }

    /// Reports an owner's records, if the read may ignore all that it holds on the keys.
    fn read_beside_batches(&mut self, scope: &Scope, run: usize, at: usize) -> Option<()> {
        let Run { keys, subject, .. } = self.runs[run];
        let store = &self.owners[at].memory;
        let is_ignored = |batch: &Proposal| match scope.bug {
            _ if batch.number == subject || store.has_entered(batch) => true,
            Some(Bug::ReadIgnoresAnyBatch) => true,
            Some(Bug::ReadIgnoresReproposal) => batch.origin == subject,
            Some(Bug::ReadIgnoresPartlyEntered) => {
                batch.written.iter().any(|key| store.records[key].decided >= batch.number)
            }
            _ => false,
        };
        require(self.held_on(scope, at, keys).all(is_ignored))?;
        let own_runs = self.owners.iter().find(|owner| owner.proposes.contains(run))?.proposes;
        self.await_sync(at, keys, |batch| {
            is_attached(batch.number) && own_runs.contains(run_of(batch.number))
        });
        self.note_report(scope, run, at);
        Some(())
    }
}
