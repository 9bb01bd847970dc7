//! Clients use keys without hash tags together, as they would on one Redis. Trials in different keyspaces have the same key names.

use super::{
    Trial,
    composer::{Composer, multi},
    serializable::{self, COUNTER, NAMES, READ_TWO, SET_AND_GET},
};
use crate::commands::{
    history::{SentCommand, TrialHistory, is_value},
    proposer::COMMANDS,
};
use std::collections::BTreeSet;

/// In a namespace, all commands and transactions are strictly serializable.
pub const SERIALIZABLE: Trial = Trial {
    name: "serializable",
    visits: 32,
    needs_owners: false,
    next: |with, sent| pipeline(with, sent, true),
    check: |history| foreign_value(history).or_else(|| serializable::check(history).err()),
};

/// The sharded keyspace promises no order for the same commands, but shows nothing of a namespace.
pub const ISOLATED: Trial = Trial {
    name: "isolated",
    next: |with, sent| pipeline(with, sent, false),
    check: foreign_value,
    ..SERIALIZABLE
};

/// One of so many visits may exceed the limits of a batch. With more, a trial would be too long for the checker.
const LONG_EVERY: usize = 8;

/// The keys of the trials with this number.
pub fn untagged_keys(number: usize) -> [String; NAMES.len()] {
    NAMES.map(|name| format!("any:{number}:{name}"))
}

/// A visit has at most one transaction.
fn pipeline(with: &mut Composer, sent: &[SentCommand], has_scripts: bool) -> Vec<String> {
    let most = if with.visit % LONG_EVERY == LONG_EVERY - 1 { COMMANDS + 3 } else { 3 };
    let commands = |with: &mut Composer, most: usize| -> Vec<String> {
        (0..with.rng.usize(1..=most)).map(|_| command(with, has_scripts)).collect()
    };
    match (sent, with.rng.u8(..12)) {
        ([], 0..3) => commands(with, 1),
        ([], 3..6) => commands(with, most),
        ([], 6 | 7) => (0..most).map(|_| format!("GET {}", some_keys(with)[0])).collect(),
        ([], 8) => multi(commands(with, most)),
        ([], 9) => [commands(with, 1), multi(commands(with, most)), commands(with, 1)].concat(),
        ([], _) => {
            let keys = some_keys(with).join(" ");
            vec![format!("WATCH {keys}"), format!("MGET {keys}")]
        }
        ([watch, read], _) if watch.is("WATCH") && watch.is_done() && read.is_done() => {
            multi(commands(with, most))
        }
        _ => Vec::new(),
    }
}

/// At least one key, but not the counter.
fn some_keys(with: &mut Composer) -> Vec<String> {
    let mut keys = untagged_keys(with.trial)[..COUNTER].to_vec();
    with.rng.shuffle(&mut keys);
    keys.truncate(with.rng.usize(1..=COUNTER));
    keys
}

fn command(with: &mut Composer, has_scripts: bool) -> String {
    let (keys, counter) = (some_keys(with), &untagged_keys(with.trial)[COUNTER]);
    let (key, other) = (&keys[0], &keys[keys.len() - 1]);
    match with.rng.u8(..if has_scripts { 20 } else { 17 }) {
        0..5 => format!("SET {key} {}", with.value()),
        5..8 => format!("GET {key}"),
        8 => format!("DEL {key}"),
        9 => format!("DEL {}", keys.join(" ")),
        10 | 11 => format!("MSET {}", with.pairs(&keys)),
        12 | 13 => format!("MGET {}", keys.join(" ")),
        14 | 15 => format!("INCR {counter}"),
        16 => format!("GET {counter}"),
        17 => format!("EVAL {READ_TWO} 2 {key} {other}"),
        _ => format!("EVAL {SET_AND_GET} 1 {key} {} {other}", with.value()),
    }
}

fn foreign_value(history: &TrialHistory) -> Option<String> {
    let own: BTreeSet<_> = history.commands().flat_map(SentCommand::values).collect();
    let is_foreign = |word: &String| is_value(word) && !own.contains(word);
    let read = history.commands().chain(&history.last).find(|read| read.found().iter().any(is_foreign))?;
    Some(format!("{read} shows a value of another keyspace"))
}
