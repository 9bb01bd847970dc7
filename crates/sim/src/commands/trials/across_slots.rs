//! Transactions and commands across slots, beside plain reads and writes, have one serial order that follows real time.
//!
//! The check runs the commands on a model, and searches for an order that gives all their replies. A write with an unknown outcome takes
//! effect at any later time, or never.

use super::{
    Trial,
    composer::{Composer, multi},
};
use crate::{
    apps::Ending,
    commands::history::{SentCommand, TrialHistory, is_value},
    serial_order::{Placing, search, set_of},
};
use std::collections::{BTreeMap, BTreeSet};

/// In half of the trials two of the keys share a slot.
pub const ACROSS_SLOTS: Trial = Trial {
    name: "across-slots",
    visits: 20,
    needs_owners: true,
    next: pipeline,
    check: |history| check(history).err(),
};

/// Stands for all values that nobody has read, so that the orders of their writes do not multiply.
const UNSEEN: &str = "#";

/// The values of the keys, and the counter.
type State<'a> = (BTreeMap<&'a str, &'a str>, u64);

/// Some of the keys that hold values, in any order.
fn some_keys(with: &mut Composer, least: usize) -> Vec<String> {
    let mut keys = vec![with.key(0, "a"), with.key(1, "b"), with.key(2 * (with.trial % 2), "c")];
    with.rng.shuffle(&mut keys);
    keys.truncate(with.rng.usize(least..=3));
    keys
}

/// A command that is atomic by itself.
fn command(with: &mut Composer) -> String {
    let (keys, counter) = (some_keys(with, 2), with.key(3, "count"));
    let (key, other) = (&keys[0], &keys[1]);
    match with.rng.u8(..16) {
        0..5 => format!("SET {key} {}", with.value()),
        5..10 => format!("GET {key}"),
        10 => format!("DEL {key}"),
        11 => format!("INCR {counter}"),
        12 => format!("GET {counter}"),
        13 => format!("RENAME {key} {other}"),
        14 => format!("COPY {key} {other} REPLACE"),
        _ => format!("MSETNX {}", with.pairs(&keys)),
    }
}

fn transaction(with: &mut Composer) -> Vec<String> {
    let line = |with: &mut Composer| {
        let keys = some_keys(with, 1);
        match with.rng.u8(..8) {
            0 | 1 => format!("MSET {}", with.pairs(&keys)),
            2 | 3 => format!("MGET {}", keys.join(" ")),
            _ => command(with),
        }
    };
    multi((0..with.rng.usize(1..=3)).map(|_| line(with)).collect())
}

/// The commands of a pipeline have no order across keys, so each is sent alone.
fn pipeline(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let has_watched = sent.first().is_some_and(|it| it.is("WATCH"));
    match (sent.last(), with.rng.u8(..8)) {
        (Some(last), _)
            if has_watched && last.is("GET") && !last.is_queued && sent.iter().all(SentCommand::is_done) =>
        {
            transaction(with)
        }
        (Some(_), _) if has_watched || sent.len() > 2 => Vec::new(),
        (None, 0) => {
            let keys = some_keys(with, 1);
            [format!("WATCH {}", keys.join(" "))]
                .into_iter()
                .chain(keys.iter().map(|key| format!("GET {key}")))
                .collect()
        }
        (_, 1) => multi(vec![format!("MGET {}", some_keys(with, 2).join(" "))]),
        (_, 2..5) => transaction(with),
        _ => vec![command(with)],
    }
}

/// Runs a command on the model. Returns its reply, without nulls.
fn run<'a>(
    command: &'a SentCommand,
    (values, count): &mut State<'a>,
    seen: &BTreeSet<&String>,
) -> Result<Vec<String>, String> {
    let words = &command.words[1..];
    let pairs = words.chunks(2).map(|it| (&*it[0], if seen.contains(&it[1]) { &*it[1] } else { UNSEEN }));
    let number = |number: u64| Ok(vec![number.to_string()]);
    match &*command.words[0] {
        "INCR" => {
            *count += 1;
            return number(*count);
        }
        "GET" if words[0].ends_with("count") => {
            return if *count > 0 { number(*count) } else { Ok(Vec::new()) };
        }
        "GET" | "MGET" => {
            return Ok(words.iter().filter_map(|key| Some(values.get(&**key)?.to_string())).collect());
        }
        "DEL" => return number(values.remove(&*words[0]).is_some().into()),
        "MSETNX" if pairs.clone().any(|(key, _)| values.contains_key(key)) => return number(0),
        "SET" | "MSET" | "MSETNX" => values.extend(pairs),
        "RENAME" => {
            let value = values.remove(&*words[0]).ok_or("ERR no such key")?;
            values.insert(&words[1], value);
        }
        "COPY" => match values.get(&*words[0]) {
            Some(value) => _ = values.insert(&words[1], *value),
            None => return number(0),
        },
        other => unreachable!("no client sends {other}"),
    }
    if command.is("MSETNX") || command.is("COPY") { number(1) } else { Ok(vec!["OK".to_owned()]) }
}

/// A transaction or a single command that may have taken effect.
struct Step<'a> {
    /// The reads under `WATCH`, which must still hold.
    watched: &'a [SentCommand],
    commands: &'a [SentCommand],
    is_certain: bool,
}

fn steps_of(history: &TrialHistory) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    for visit in history.visits.iter().map(Vec::as_slice).chain(history.last.chunks(1)) {
        let mut pipelines = visit
            .chunk_by(|a, b| (a.began_us, a.ended_us, a.is_queued) == (b.began_us, b.ended_us, b.is_queued))
            .peekable();
        let watched = pipelines.next_if(|it| it[0].is("WATCH")).map_or(&[][..], |it| &it[1..]);
        // Commands that are answered from memory take no time.
        for commands in pipelines.flat_map(|it| it.chunks(if it[0].is_queued { it.len() } else { 1 })) {
            let is_certain = commands[0].reply.as_ref().err().is_none_or(|error| error == "ERR no such key");
            if is_certain || commands[0].ending() == Ending::Unclear && !commands.iter().all(only_reads) {
                steps.push(Step { watched, commands, is_certain });
            }
        }
    }
    steps.sort_by_key(|step| step.commands[0].ended_us);
    steps
}

fn only_reads(command: &SentCommand) -> bool {
    command.words[0].ends_with("GET")
}

fn check(history: &TrialHistory) -> Result<(), String> {
    let (steps, replies) =
        (steps_of(history), history.commands().chain(&history.last).flat_map(SentCommand::found));
    let seen = BTreeSet::from_iter(replies.filter(|it| is_value(it)));
    let placing = |step: &Step<'_>| Placing {
        after: set_of(&steps, |it| {
            it.is_certain
                && it.commands[0].ended_us <= step.commands[0].began_us
                && it.commands[0].began_us < step.commands[0].ended_us
        }),
        is_certain: step.is_certain,
        writes: !step.commands.iter().all(only_reads),
        is_blind: !step.commands.iter().any(only_reads),
    };
    let apply = |at: usize, _, mut state| {
        let Step { watched, commands, is_certain } = steps[at];
        let mut fits =
            |command, is_known: bool| run(command, &mut state, &seen) == command.reply || !is_known;
        (watched.iter().all(|it| fits(it, true)) && commands.iter().all(|it| fits(it, is_certain)))
            .then_some(state)
    };
    let describe =
        |at: usize| steps[at].commands.iter().map(SentCommand::to_string).collect::<Vec<_>>().join(", ");
    search(&Vec::from_iter(steps.iter().map(placing)), &apply, describe)
}
