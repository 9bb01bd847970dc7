//! How an owner answers prepares, reads and fetches.

use super::require;
use crate::bug::Bug;
use crate::operation::Operation;
use crate::scope::Scope;
use crate::set::Set;
use crate::state::{NONE, Proposal, Reports, Stage, State, ballot};
use crate::step::Number;

impl State {
    /// R30: promises all keys, or none.
    pub(super) fn promise(&mut self, run: usize, at: usize, keys: Set) -> Option<()> {
        let (owner, ballot) = (&mut self.owners[at], ballot(run));
        require(
            keys.iter()
                .all(|key| owner.promised[key] <= ballot && owner.memory.records[key].decided < ballot),
        )?;
        keys.iter().for_each(|key| owner.promised[key] = ballot);
        Some(())
    }

    /// The proposals that count as held for some of the keys. R73: a predecessor does.
    pub(super) fn held_on(&self, scope: &Scope, at: usize, keys: Set) -> impl Iterator<Item = &Proposal> {
        let mut store = self.owners[at].memory;
        if scope.breaks(Bug::PredecessorKeysFree) {
            store.predecessor = NONE;
        }
        store.kept().map(|number| self.proposal(number)).filter(move |held| held.keys.overlaps(keys))
    }

    /// Waits for a sync, unless each record is on disk or exactly the write of an exempt proposal.
    pub(super) fn await_sync(&mut self, at: usize, keys: Set, exempt: impl Fn(&Proposal) -> bool) {
        let owner = &self.owners[at];
        let is_safe = |key: usize| {
            let record = owner.memory.records[key];
            let writer = self.proposal(record.writer);
            record == owner.disk.records[key]
                || writer.number != NONE && record == writer.writes[key] && exempt(writer)
        };
        if !keys.iter().all(is_safe) {
            self.owners[at].sync();
        }
    }

    /// R73, R74: a check does not wait for the writes of the predecessor or of a released batch.
    pub(super) fn await_sync_for_check(&mut self, at: usize, keys: Set, predecessor: Number) {
        self.await_sync(at, keys, |batch| batch.number == predecessor || batch.released);
    }

    /// Adds an owner's records and its highest held proposal.
    pub fn with_report(&self, scope: &Scope, mut reports: Reports, at: usize, keys: Set) -> Reports {
        if keys.len() == 1 {
            let record = self.owners[at].memory.records[keys.first()];
            if reports.count == 0 || record.decided < reports.lowest_decided {
                reports.lowest_decided = record.decided;
            }
            if self.held_on(scope, at, keys).next().is_some() {
                reports.of_holders = reports.of_holders.join(record);
            }
        }
        for key in keys.iter() {
            let record = self.owners[at].memory.records[key];
            reports.differ |= reports.count > 0 && reports.joined[key] != record;
            reports.joined[key] = reports.joined[key].join(record);
        }
        reports.highest =
            self.held_on(scope, at, keys).map(|held| held.number).fold(reports.highest, Number::max);
        reports.count += 1;
        reports
    }

    /// A run takes in the report of an owner, once.
    pub(super) fn note_report(&mut self, scope: &Scope, run: usize, at: usize) {
        if !self.owners[at].answered.contains(run) {
            self.owners[at].answered.insert(run);
            self.runs[run].reports = self.with_report(scope, self.runs[run].reports, at, self.runs[run].keys);
        }
    }

    /// An owner reports durable records. With a majority the run goes on.
    pub(super) fn report(&mut self, scope: &Scope, run: usize, at: usize) {
        self.await_sync(at, self.runs[run].keys, |_| false);
        self.note_report(scope, run, at);
        if self.majority(scope, |owner| owner.answered.contains(run)) {
            self.act_on_reports(scope, run);
        }
    }

    pub(super) fn ask(&mut self, scope: &Scope, run: usize, at: usize) -> Option<()> {
        let asking = self.runs[run];
        match scope.operation(run) {
            Operation::Get(key) => require(!self.get_waits(scope, at, key))?,
            Operation::Read(..) if asking.stage == Stage::Confirms => {
                return self.confirm_read(scope, run, at);
            }
            Operation::Read(..) => {}
            Operation::Settle if asking.stage == Stage::Fetches => {}
            // The commits and releases that the settler sends instead can arrive at any time anyway.
            Operation::Settle if self.answers_decided(scope, at, asking.subject) => return None,
            Operation::Derive(_, to) if scope.breaks(Bug::ReadKeysFree) => {
                self.promise(run, at, Set::of(to))?
            }
            _ => self.promise(run, at, asking.keys)?,
        }
        self.report(scope, run, at);
        Some(())
    }
}
