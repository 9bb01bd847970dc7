//! `RENAME` and `RENAMENX` do not lose, double or hide a value.

use super::{
    Trial,
    composer::{Composer, multi},
};
use crate::{
    apps::Ending,
    commands::{
        history::{SentCommand, TrialHistory, is_value},
        proposer::ITEMS,
    },
};
use std::collections::BTreeMap;

/// Lists are renamed beside pushes and pops. No command replaces a list, so each element must end in one place.
pub const MOVES: Trial =
    Trial { name: "moves", visits: 60, needs_owners: false, next: move_lists, check: misplaced };

/// All clients rename one list to the same destination.
pub const RACE: Trial =
    Trial { name: "rename-race", visits: 5, needs_owners: false, next: race, check: misplaced };

/// Strings are renamed under a stream of plain writes of the source and the destination.
pub const BUSY: Trial =
    Trial { name: "busy-rename", visits: 30, needs_owners: true, next: rename_busy, check: missed_source };

/// One client renames a value along a chain of keys. The others follow it, and must never get ahead of it.
pub const CHASE: Trial =
    Trial { name: "chased-rename", visits: 12, needs_owners: true, next: chase, check: hidden_value };

/// The number of the last key in that chain.
const LINKS: usize = 6;

/// An element of this length gives its list pages.
const PAGED_BYTES: usize = 9_000;

fn push(with: &mut Composer, key: &str, most: usize) -> String {
    let padding = if with.rng.u8(..40) == 0 { PAGED_BYTES } else { 0 };
    format!("RPUSH {key} {}{}", with.values(most), "_".repeat(padding))
}

fn move_lists(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let mut keys = [with.key(0, "list"), with.key(0, "list2"), with.key(1, "list"), with.key(2, "list")];
    with.rng.shuffle(&mut keys);
    let [key, other, ..] = &keys;
    let line = match with.rng.u8(..13) {
        _ if !sent.is_empty() => return Vec::new(),
        0..4 => push(with, key, ITEMS + 2),
        4 => format!("LPOP {key} {}", with.rng.usize(1..=ITEMS + 2)),
        5 => format!("LMPOP 2 {key} {other} LEFT COUNT 1"),
        6 => format!("LMOVE {key} {other} LEFT RIGHT"),
        7..10 => format!("RENAMENX {key} {other}"),
        _ => format!("RENAME {key} {}", with.own_key("list")),
    };
    if with.rng.u8(..6) == 0 { multi(vec![push(with, key, ITEMS + 2), line]) } else { vec![line] }
}

fn race(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let (from, to) = (with.key(0, "list-new"), with.key(1, "list-live"));
    match sent.len() {
        0 if with.visit == 0 => vec![push(with, &from, ITEMS)],
        0..3 => vec![format!("RENAME {from} {to}")],
        _ => Vec::new(),
    }
}

fn rename_busy(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let keys = [with.key(0, "new"), with.key(1, "live")];
    match (with.visit % 3, sent.len()) {
        (0, 0) => {
            let to = if with.rng.bool() { with.own_key("kept") } else { keys[1].clone() };
            vec![format!("SET {} {}", keys[0], with.value()), format!("RENAME {} {to}", keys[0])]
        }
        (key @ 1.., 0..8) => vec![format!("SET {} {}", keys[key - 1], with.value())],
        _ => Vec::new(),
    }
}

fn chase(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let keys = Vec::from_iter((0..=LINKS).map(|at| with.key(at, &format!("link{at}"))));
    let misses = sent.iter().filter(|it| is_miss(it)).count();
    match (with.visit, sent.len()) {
        (0, 0) => vec![format!("SET {} {}", keys[0], with.value())],
        (0, at @ 1..=LINKS) if sent[at - 1].is_done() => {
            vec![format!("RENAME {} {}", keys[at - 1], keys[at])]
        }
        (1.., 0..16) if misses <= LINKS => vec![format!("GET {}", keys[misses])],
        _ => Vec::new(),
    }
}

fn is_miss(read: &SentCommand) -> bool {
    read.is("GET") && read.reply.as_ref().is_ok_and(Vec::is_empty)
}

/// A reader that began after the value was set cannot miss it under all its names.
fn hidden_value(history: &TrialHistory) -> Option<String> {
    let set = history.commands().find(|it| it.is("SET") && it.is_done())?;
    let mut readers =
        history.visits.iter().filter(|visit| visit.first().is_some_and(|it| it.began_us > set.ended_us));
    let overtaken = readers.find_map(|visit| visit.iter().filter(|it| is_miss(it)).nth(LINKS));
    if let Some(last) = overtaken {
        return Some(format!("the value of {set} had no name, up to {last}"));
    }
    let names = history.last.iter().filter(|read| !read.found().is_empty()).count();
    (names != 1).then(|| format!("the value of {set} ends with {names} names"))
}

fn misplaced(history: &TrialHistory) -> Option<String> {
    let pops = history.commands().filter(|it| it.is("LPOP") || it.is("LMPOP"));
    let mut places = BTreeMap::new();
    for read in pops.clone().chain(&history.last) {
        if let Some(other) =
            read.found().iter().filter(|it| is_value(it)).find_map(|it| places.insert(it, read))
        {
            return Some(format!("a value is doubled: {other} and {read}"));
        }
    }
    let count = |pop: &SentCommand| pop.words.last()?.parse::<usize>().ok();
    let maybe_popped = pops.filter(|pop| pop.ending() == Ending::Unclear).filter_map(count).sum();
    let pushed = history.commands().filter(|it| it.is("RPUSH") && it.is_done()).flat_map(SentCommand::values);
    let lost: Vec<_> =
        pushed.filter(|it| !places.contains_key(it)).map(|it| it.trim_end_matches('_')).collect();
    if lost.len() > maybe_popped {
        return Some(format!("{lost:?} are lost, and unanswered pops explain {maybe_popped}"));
    }
    wrong_destination(history)
}

/// Nothing takes a value from the destination of a `RENAME`.
fn wrong_destination(history: &TrialHistory) -> Option<String> {
    let effective = history.commands().filter(|it| it.ending() != Ending::Rejected);
    let is_wrong = |rename: &&SentCommand| match history.last_of(&rename.words[2]) {
        [] => rename.is_done(),
        _ => !effective.clone().any(|it| it.words.contains(&rename.words[2])),
    };
    history
        .commands()
        .filter(|it| it.is("RENAME"))
        .find(is_wrong)
        .map(|it| format!("the destination contradicts {it}"))
}

/// A client that has set the source finds it, unless another `RENAME` may have taken it.
fn missed_source(history: &TrialHistory) -> Option<String> {
    let missed = history.visits.iter().find_map(|visit| {
        let [set, rename] = &visit[..] else { return None };
        let may_take = |other: &SentCommand| match other.ending() {
            Ending::Unclear => true,
            _ => !std::ptr::eq(other, rename) && other.ended_us >= set.began_us,
        };
        let mut others = history.commands().filter(|it| it.is("RENAME") && it.began_us <= rename.ended_us);
        let is_missed = set.is_done() && rename.reply.as_ref().is_err_and(|error| error == "ERR no such key");
        (is_missed && !others.any(may_take)).then(|| format!("{rename} misses {set}"))
    });
    missed.or_else(|| misplaced(history))
}
