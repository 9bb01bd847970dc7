//! A connection's commands take effect in their order, and a refused one takes no effect.

use super::{
    Trial,
    composer::{Composer, TAGS, multi},
};
use crate::{
    apps::Ending,
    commands::{
        history::{SentCommand, TrialHistory},
        proposer::{COMMANDS, ITEMS},
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// One connection has the keys to itself, so a map predicts every reply.
pub const ORDER: Trial =
    Trial { name: "order", visits: 1, needs_owners: true, next: pipeline, check: wrong_read };

fn pipeline(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    if !sent.is_empty() {
        return Vec::new();
    }
    let (count, tags) = (with.rng.usize(1..=ITEMS + 2), with.rng.usize(1..TAGS));
    let mut keys: Vec<_> = (0..count).map(|at| with.key(at % tags, &format!("own{at}"))).collect();
    let part = |_| {
        let lines = (0..with.rng.usize(1..=COMMANDS + 3)).map(|_| command(with, &mut keys)).collect();
        if with.rng.u8(..3) == 0 { multi(lines) } else { lines }
    };
    (0..3).flat_map(part).collect()
}

fn command(with: &mut Composer, keys: &mut [String]) -> String {
    with.rng.shuffle(keys);
    let (key, some) = (&keys[0], &keys[..with.rng.usize(1..=keys.len())]);
    match with.rng.u8(..17) {
        0..4 => format!("SET {key} {}", with.value()),
        4..7 => format!("APPEND {key} {}", with.value()),
        7..9 => format!("DEL {key}"),
        9..13 => format!("GET {key}"),
        13 | 14 => format!("MSET {}", with.pairs(some)),
        15 => format!("DEL {}", some.join(" ")),
        _ => format!("MGET {}", some.join(" ")),
    }
}

fn wrong_read(history: &TrialHistory) -> Option<String> {
    let mut model: BTreeMap<&String, String> = BTreeMap::new();
    // A write with an unknown outcome may take effect at any later time.
    let mut unknown = BTreeSet::new();
    for command in history.commands().chain(&history.last) {
        let arguments = &command.words[1..];
        match (command.ending(), command.words[0].as_str()) {
            (Ending::Rejected, _) | (Ending::Unclear, "GET" | "MGET") => {}
            (Ending::Unclear, _) => unknown.extend(arguments),
            (_, "SET" | "MSET") => model.extend(arguments.chunks(2).map(|pair| (&pair[0], pair[1].clone()))),
            (_, "APPEND") => model.entry(&arguments[0]).or_default().push_str(&arguments[1]),
            (_, "DEL") => model.retain(|key, _| !arguments.contains(key)),
            _ if arguments.iter().any(|key| unknown.contains(key)) => {}
            _ if arguments.iter().filter_map(|key| model.get(key)).eq(command.found()) => {}
            _ => return Some(format!("{command}, but the keys are {model:?}")),
        }
    }
    let lost = model.keys().find(|key| !unknown.contains(**key) && history.last_of(key).is_empty())?;
    Some(format!("{lost} is lost"))
}

/// The same for pushes, moves and pops, which share rounds although a move has two keys.
pub const QUEUES: Trial = Trial { next: queue_pipeline, check: wrong_element, ..ORDER };

fn queue_pipeline(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    if !sent.is_empty() {
        return Vec::new();
    }
    let mut lists = ["list0", "list1"].map(|name| with.key(0, name));
    (0..with.rng.usize(3..=3 * COMMANDS))
        .map(|_| {
            with.rng.shuffle(&mut lists);
            let [list, other] = &lists;
            match with.rng.u8(..7) {
                0..3 => format!("RPUSH {list} {}", with.value()),
                3 | 4 => format!("LMOVE {list} {other} RIGHT RIGHT"),
                5 => format!("RPOP {list}"),
                _ => format!("LRANGE {list} 0 -1"),
            }
        })
        .collect()
}

fn wrong_element(history: &TrialHistory) -> Option<String> {
    let mut model: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for command in history.commands().chain(&history.last) {
        let list = model.entry(command.key()).or_default();
        let expected = match (command.ending(), command.words[0].as_str()) {
            (Ending::Rejected, _) | (Ending::Unclear, "LRANGE") => continue,
            (Ending::Unclear, _) => return None,
            (_, "LRANGE") => list.clone(),
            (_, "RPUSH") => {
                list.push(command.words[2].clone());
                vec![list.len().to_string()]
            }
            _ => Vec::from_iter(list.pop()),
        };
        if command.found() != expected {
            return Some(format!("{command}, but the reply should be {expected:?}"));
        }
        if command.is("LMOVE") {
            model.entry(&command.words[2]).or_default().extend(expected);
        }
    }
    None
}
