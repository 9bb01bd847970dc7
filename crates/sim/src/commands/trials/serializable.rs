//! Checks that the commands and transactions of a namespace have one serial order that gives their replies. The order follows real
//! time across all keys, and the order of each connection. A write with an unknown outcome takes effect at any later time, or never.

use crate::{
    apps::Ending,
    commands::{
        history::{SentCommand, TrialHistory},
        proposer::COMMANDS,
    },
    serial_order::{Placing, Set, search, set_of},
};
use std::collections::BTreeMap;

/// The ends of the keys of a trial.
pub const NAMES: [&str; 4] = ["a", "b", "c", "count"];
/// Only `INCR` writes this key.
pub const COUNTER: usize = NAMES.len() - 1;

/// A script that only reads.
pub const READ_TWO: &str = "return(redis.call('mget',KEYS[1],KEYS[2]))";
/// A script that reads a key which it does not declare.
pub const SET_AND_GET: &str = "redis.call('set',KEYS[1],ARGV[1]);return(redis.call('get',ARGV[2]))";

/// The number in the value of each key.
type Values = [u64; NAMES.len()];
const ABSENT: u64 = 0;
/// Stands for all values that nobody has read.
const UNSEEN: u64 = u64::MAX;

/// A part of a transaction. Keys are positions in [`NAMES`].
enum KeyUse {
    Read(usize, u64),
    Write(usize, u64),
    Increment,
    /// So many of the keys exist.
    Count(Vec<usize>, u64),
}

/// A transaction or a single command that was not refused.
struct AtomicStep<'a> {
    commands: &'a [SentCommand],
    /// Its connection, and its position there. Each last read has a connection of its own.
    origin: (usize, usize),
    uses: Vec<KeyUse>,
}

impl AtomicStep<'_> {
    fn is_done(&self) -> bool {
        self.commands[0].is_done()
    }

    fn precedes(&self, other: &AtomicStep<'_>) -> bool {
        let is_sent_before = self.origin.0 == other.origin.0 && self.origin.1 < other.origin.1;
        self.is_done() && (is_sent_before || self.commands[0].ended_us < other.commands[0].began_us)
    }

    fn writes(&self, is_wanted: impl Fn(usize, u64) -> bool) -> bool {
        self.uses.iter().any(|it| match *it {
            KeyUse::Write(key, value) => is_wanted(key, value),
            KeyUse::Increment => is_wanted(COUNTER, UNSEEN),
            KeyUse::Read(..) | KeyUse::Count(..) => false,
        })
    }

    fn reads(&self) -> impl Iterator<Item = (usize, u64)> {
        self.uses
            .iter()
            .filter_map(|it| if let KeyUse::Read(key, value) = *it { Some((key, value)) } else { None })
    }
}

pub fn check(history: &TrialHistory) -> Result<(), String> {
    let steps = steps_of(history)?;
    // A key has each of these values at most once.
    let unique =
        steps.iter().flat_map(AtomicStep::reads).filter(|(key, value)| *value != ABSENT || *key == COUNTER);
    let readers: BTreeMap<(usize, u64), Set> = unique
        .map(|read| (read, set_of(&steps, |it| it.is_done() && it.reads().any(|other| other == read))))
        .collect();
    let placing = |step: &AtomicStep<'_>| Placing {
        after: set_of(&steps, |other| other.precedes(step)),
        is_certain: step.is_done() || step.writes(|key, value| readers.contains_key(&(key, value))),
        writes: step.writes(|_, _| true),
        is_blind: step.reads().next().is_none(),
    };
    let placings: Vec<Placing> = steps.iter().map(placing).collect();
    // Unknown writes that nobody has read would multiply the orders, and only the reply of `DEL` can depend on them. So they are left
    // out, and `DEL` may count a key that one of them could have written.
    let is_left_out = |at: &usize| {
        !placings[*at].is_certain && !steps[*at].writes(|key, value| value == ABSENT || key == COUNTER)
    };
    let left_out: Vec<usize> = (0..steps.len()).filter(is_left_out).collect();
    let may_exist = |key: usize, done: Set| {
        left_out
            .iter()
            .any(|at| placings[*at].after & !done == 0 && steps[*at].writes(|other, _| other == key))
    };
    let apply = |at: usize, done: Set, mut values: Values| {
        if left_out.contains(&at) {
            return None;
        }
        for part in &steps[at].uses {
            let (key, value) = match *part {
                KeyUse::Read(key, value) if values[key] == value => continue,
                KeyUse::Read(..) => return None,
                KeyUse::Count(ref keys, count) => {
                    let least = keys.iter().filter(|key| values[**key] != ABSENT).count();
                    let most =
                        keys.iter().filter(|key| values[**key] != ABSENT || may_exist(**key, done)).count();
                    (least..=most).contains(&(count as usize)).then_some(())?;
                    continue;
                }
                KeyUse::Write(key, value) if value == ABSENT || readers.contains_key(&(key, value)) => {
                    (key, value)
                }
                KeyUse::Write(key, _) => (key, UNSEEN),
                KeyUse::Increment => (COUNTER, values[COUNTER] + 1),
            };
            // The old value never comes back, so all its readers come first.
            if readers.get(&(key, values[key])).is_some_and(|all| all & !(done | 1 << at) != 0) {
                return None;
            }
            values[key] = value;
        }
        Some(values)
    };
    search(&placings, &apply, |at| describe(steps[at].commands))
}

fn describe(commands: &[SentCommand]) -> String {
    commands.iter().map(SentCommand::to_string).collect::<Vec<_>>().join(", ")
}

fn steps_of(history: &TrialHistory) -> Result<Vec<AtomicStep<'_>>, String> {
    // In every command, a value follows its key.
    let keys: BTreeMap<&str, &str> =
        history.commands().flat_map(|it| it.words.windows(2)).map(|pair| (&*pair[1], &*pair[0])).collect();
    let mut steps = Vec::new();
    for (connection, visit) in
        history.visits.iter().map(Vec::as_slice).chain(history.last.chunks(1)).enumerate()
    {
        for (at, commands) in visit.chunk_by(|a, b| a.is_queued && b.is_queued).enumerate() {
            let first = &commands[0];
            if commands.iter().any(|it| it.ending() != first.ending()) {
                return Err(format!("a part of a transaction has failed: {}", describe(commands)));
            }
            if first.is_too_large() && commands.len() <= COMMANDS {
                return Err(format!("this fits into a batch: {}", describe(commands)));
            }
            if first.ending() == Ending::Rejected || first.is("WATCH") {
                continue;
            }
            // A watched transaction takes effect only while the keys are as its client has read them.
            let watched = (first.is_queued && visit[0].is("WATCH")).then(|| &visit[1]);
            let mut uses = Vec::new();
            for command in watched.into_iter().chain(commands) {
                uses.extend(uses_of(command, &keys).ok_or_else(|| format!("no state explains {command}"))?);
            }
            steps.push(AtomicStep { commands, origin: (connection, at), uses });
        }
    }
    steps.sort_by_key(|step| step.commands[0].ended_us);
    Ok(steps)
}

/// `keys` has the key of each value. `None`: the reply does not fit the command.
fn uses_of(command: &SentCommand, keys: &BTreeMap<&str, &str>) -> Option<Vec<KeyUse>> {
    let index = |key: &String| NAMES.iter().position(|name| key.ends_with(name)).expect("a key of the trial");
    let number = |word: &String| word.trim_start_matches('#').parse::<u64>().ok();
    let write = |pair: &[String]| Some(KeyUse::Write(index(&pair[0]), number(&pair[1])?));
    let (arguments, mut found) = (&command.words[1..], command.found().iter().peekable());
    let (mut uses, read) = match command.words[0].as_str() {
        "SET" | "MSET" => return arguments.chunks(2).map(write).collect(),
        "DEL" => {
            let count = found
                .next()
                .and_then(number)
                .map(|it| KeyUse::Count(arguments.iter().map(index).collect(), it));
            return Some(
                count
                    .into_iter()
                    .chain(arguments.iter().map(|key| KeyUse::Write(index(key), ABSENT)))
                    .collect(),
            );
        }
        "INCR" if command.is_done() => {
            return Some(vec![
                KeyUse::Read(COUNTER, number(found.next()?)?.checked_sub(1)?),
                KeyUse::Increment,
            ]);
        }
        "INCR" => return Some(vec![KeyUse::Increment]),
        "EVAL" if arguments[0] == SET_AND_GET => (vec![write(&arguments[2..4])?], &arguments[4..]),
        "EVAL" => (Vec::new(), &arguments[2..]),
        _ => (Vec::new(), arguments),
    };
    for key in read.iter().filter(|_| command.is_done()) {
        // The history leaves out nulls.
        let value =
            found.next_if(|value| index(key) == COUNTER || keys.get(value.as_str()) == Some(&key.as_str()));
        uses.push(KeyUse::Read(index(key), value.map_or(Some(ABSENT), number)?));
    }
    found.next().is_none().then_some(uses)
}
