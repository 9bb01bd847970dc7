//! A *trial* is a few keys that clients use in one way, with the rule that must hold for them. A *visit* is one connection to a trial.

mod across_slots;
mod any_keys;
mod composer;
mod derived;
mod hand_over;
mod order;
mod renames;
mod replies;
mod serializable;
mod streams;
mod transactions;

pub use across_slots::ACROSS_SLOTS;
pub use any_keys::{ISOLATED, SERIALIZABLE, untagged_keys};
pub use composer::Composer;
pub(super) use composer::{read_of, trial_of};

use super::history::{SentCommand, TrialHistory};
use crate::{apps::history::Health, profile::Profile};
use fastrand::Rng;

/// All kinds of trials.
const TRIALS: [&Trial; 14] = [
    &ACROSS_SLOTS,
    &transactions::WATCH,
    &transactions::ATOMIC_SLOT,
    &derived::DERIVED,
    &derived::SET_NEW,
    &renames::MOVES,
    &renames::RACE,
    &renames::BUSY,
    &renames::CHASE,
    &hand_over::JOBS,
    &hand_over::LOCK,
    &order::ORDER,
    &order::QUEUES,
    &streams::STREAMS,
];

/// A kind of trial.
#[derive(Debug)]
pub struct Trial {
    /// The name of its checker.
    pub name: &'static str,
    /// After so many visits, a trial with new keys takes its place.
    pub visits: usize,
    /// The rule depends on plain reads or writes, so connections use strict levels where stand-ins may answer.
    pub(super) needs_owners: bool,
    /// The next pipeline of a visit that has sent these commands. An empty one ends the visit.
    next: fn(&mut Composer, &[SentCommand]) -> Vec<String>,
    /// Describes a violation of the rule.
    check: fn(&TrialHistory) -> Option<String>,
}

impl Trial {
    /// A random kind. Some profiles favour the kind whose races are rare in them.
    pub(super) fn any(profile: Profile, rng: &mut Rng) -> &'static Trial {
        match (rng.u8(..4), profile) {
            (0, Profile::CommandsHealthy) => &hand_over::JOBS,
            (2, Profile::CommandsHealthy) if rng.u8(..4) == 0 => &renames::CHASE,
            (0, Profile::CommandsThree) => &transactions::WATCH,
            (0, Profile::CommandsFive) => &derived::DERIVED,
            (3, _) | (_, Profile::CommandsAcross) => &ACROSS_SLOTS,
            _ => TRIALS[rng.usize(..TRIALS.len())],
        }
    }

    /// The checkers that find a violation, each with a description.
    pub fn judge(
        &self,
        history: &TrialHistory,
        health: Health,
    ) -> impl Iterator<Item = (&'static str, String)> {
        let findings = [
            (self.name, (self.check)(history)),
            ("not-applied", replies::applied_refusal(history)),
            ("errors", replies::needless_error(history, health, self.name == SERIALIZABLE.name)),
        ];
        findings.into_iter().filter_map(|(checker, what)| Some((checker, what?)))
    }
}

impl Composer {
    /// The next pipeline of a visit that has sent these commands.
    pub fn pipeline(
        &mut self,
        kind: &Trial,
        (trial, visit): (usize, usize),
        sent: &[SentCommand],
    ) -> Vec<String> {
        (self.trial, self.visit) = (trial, visit);
        (kind.next)(self, sent)
    }
}
