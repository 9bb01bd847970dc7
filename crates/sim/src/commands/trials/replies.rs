//! The rules for errors, which hold in every trial.

use crate::{
    apps::{Ending, history::Health},
    commands::history::{ABORTED, CLOSED, SentCommand, TrialHistory},
};
use std::collections::BTreeMap;

/// Parts of the errors that other clients can cause.
const OF_RACES: [&str; 4] = [ABORTED, "NOGROUP", "BUSYGROUP", "ERR no such key"];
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

/// Finds an error that neither other clients nor the faults of the run explain, such as that of a transaction which has starved. A namespace also refuses what is too large.
pub fn needless_error(history: &TrialHistory, health: Health, is_namespace: bool) -> Option<String> {
    let is_race = |error: &String| OF_RACES.iter().any(|part| error.contains(part));
    let is_explained = |command: &SentCommand, error: &String| {
        let is_refusal = OF_FAULTS.iter().any(|code| error.starts_with(code));
        is_race(error)
            || is_namespace && command.is_too_large()
            || match health {
                // The run checks that a memtable was full at that time.
                Health::Healthy => error.starts_with("OVERLOADED"),
                Health::Restarts => is_refusal || error == CLOSED,
                Health::Faults => is_refusal || error.starts_with("UNKNOWN"),
            }
    };
    history
        .commands()
        .find(|it| it.reply.as_ref().is_err_and(|error| !is_explained(it, error)))
        .map(SentCommand::to_string)
}
