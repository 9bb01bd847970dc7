//! The rules for errors, which hold in every trial.

use crate::{
    apps::{Ending, history::Health},
    commands::history::{ABORTED, CLOSED, SentCommand, TrialHistory},
};
use std::collections::BTreeMap;

/// Parts of the errors that other clients can cause. The last two follow `UNKNOWN`: for a watched transaction in pieces, and for a
/// `RENAMENX` whose keys were both created meanwhile.
const OF_RACES: [&str; 7] = [
    ABORTED,
    "NOGROUP",
    "BUSYGROUP",
    "between two pieces",
    "ERR no such key",
    "has written a watched key",
    ":rename-conflict:",
];
/// The error of the commands that follow a failed piece of their transaction.
const SKIPPED: &str = "an earlier part of its transaction has failed";
/// The codes of the refusals that faults can cause. These runs damage at most one copy.
const OF_FAULTS: [&str; 5] = ["TRYAGAIN", "READTIMEOUT", "OVERLOADED", "CLUSTERDOWN", "DISKFULL"];

/// Finds a value that was read, although the reply to its write said "not applied".
pub fn applied_refusal(history: &TrialHistory) -> Option<String> {
    let refused = history.commands().filter(|command| command.ending() == Ending::Rejected);
    let writers: BTreeMap<_, _> =
        refused.flat_map(|write| write.values().map(move |it| (it, write))).collect();
    history.commands().chain(&history.last).find_map(|read| {
        let write = read.found().iter().find_map(|value| writers.get(value))?;
        Some(format!("{read} shows {write}"))
    })
}

/// Finds an error that neither other clients nor the faults of the run explain. A namespace also refuses what is too large.
pub fn needless_error(history: &TrialHistory, health: Health, is_namespace: bool) -> Option<String> {
    let is_race = |error: &String| OF_RACES.iter().any(|part| error.contains(part));
    let has_lost_race = |command: &SentCommand| {
        let visit = history.visits.iter().find(|visit| visit.iter().any(|it| std::ptr::eq(it, command)));
        let mut transaction =
            visit.into_iter().flatten().filter(|it| it.is_queued && it.began_us == command.began_us);
        transaction.any(|it| it.reply.as_ref().is_err_and(is_race))
    };
    let is_explained = |command: &SentCommand, error: &String| {
        let is_refusal = OF_FAULTS.iter().any(|code| error.starts_with(code));
        is_race(error)
            || error.contains(SKIPPED) && has_lost_race(command)
            || is_namespace && command.is_too_large()
            || match health {
                // The run checks that a memtable was full at that time. `RENAME` waits by itself.
                Health::Healthy => error.starts_with("OVERLOADED") && !command.is("RENAME"),
                Health::Restarts => is_refusal || error == CLOSED,
                Health::Faults => is_refusal || error.starts_with("UNKNOWN"),
            }
    };
    history
        .commands()
        .find(|it| it.reply.as_ref().is_err_and(|error| !is_explained(it, error)))
        .map(SentCommand::to_string)
}
