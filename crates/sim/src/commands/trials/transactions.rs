//! `WATCH` is exact, and the commands of a transaction are atomic.

use super::{
    Trial,
    composer::{Composer, TAGS, multi, read_of},
};
use crate::commands::{
    history::{SentCommand, TrialHistory},
    proposer::{COMMANDS, ITEMS},
};
use std::collections::BTreeMap;

/// Clients watch one or two keys, read them and replace one. Each state must be replaced at most once.
pub const WATCH: Trial =
    Trial { name: "watch", visits: 60, needs_owners: false, next: watch, check: second_commit };

/// Transactions across slots push to two lists of one slot. The lists must always be equal.
pub const ATOMIC_SLOT: Trial =
    Trial { name: "atomic-slot", visits: 30, needs_owners: false, next: push_twice, check: unequal_lists };

const PUSH_TWICE: &str = "redis.call('rpush',KEYS[1],ARGV[1]);return(redis.call('rpush',KEYS[2],ARGV[1]))";

fn watch(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let keys = &[with.key(0, "x"), with.key(with.trial % 4 / 2, "y")][..1 + with.trial % 2];
    let key = &keys[with.rng.usize(..keys.len())];
    if sent.is_empty() && with.rng.u8(..10) == 0 {
        return vec![format!("GETSET {key} {}", with.value())];
    }
    if sent.is_empty() {
        return [format!("WATCH {}", keys.join(" "))]
            .into_iter()
            .chain(keys.iter().map(|key| read_of(key)))
            .collect();
    }
    // The client overlooks an error of `WATCH`.
    if sent.len() != 1 + keys.len() || !sent[1..].iter().all(SentCommand::is_done) {
        return Vec::new();
    }
    let list = with.key(0, "list");
    let mut lines = match with.rng.u8(..8) {
        0 => Vec::new(),
        1 | 2 => vec!["PUBLISH news changed".to_owned()],
        3 => vec![format!("RPUSH {} {}", with.key(1, "list"), with.value())],
        4 => {
            let keys: Vec<_> = (0..TAGS).map(|tag| with.key(tag, "copy")).collect();
            vec![format!("MSET {}", with.pairs(&keys))]
        }
        5 => vec![format!("EVAL {PUSH_TWICE} 2 {list} {list}2 {}", with.value())],
        6 => vec![format!("RPUSH {list} {}", with.values(3 * ITEMS))],
        _ => (0..COMMANDS).map(|_| format!("RPUSH {list} {}", with.value())).collect(),
    };
    lines.insert(with.rng.usize(..=lines.len()), format!("SET {key} {}", with.value()));
    multi(lines)
}

fn second_commit(history: &TrialHistory) -> Option<String> {
    let mut replaced = BTreeMap::new();
    for visit in &history.visits {
        let Some(write) = visit.iter().find(|it| (it.is("SET") || it.is("GETSET")) && it.is_done()) else {
            continue;
        };
        let reads = visit.iter().filter(|it| it.is("GET") || it.is("GETSET"));
        let all: Vec<_> = reads.map(|read| (read.key(), read.found())).collect();
        let own: Vec<_> = all.iter().copied().filter(|(key, _)| *key == write.key()).collect();
        if own.iter().any(|(key, value)| history.last_of(key) == *value) {
            return Some(format!("{write} is lost"));
        }
        if let Some(other) = replaced.get(&all).or(replaced.get(&own)) {
            return Some(format!("{write} and {other} have both replaced {all:?}"));
        }
        replaced.extend([(all, write), (own, write)]);
    }
    None
}

fn push_twice(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    if !sent.is_empty() {
        return Vec::new();
    }
    let (left, right, value) = (with.key(0, "list-left"), with.key(0, "list-right"), with.value());
    let mut lines = match with.rng.u8(..5) {
        0 | 1 => vec![read_of(&left), format!("INCR {}", with.key(0, "reads")), read_of(&right)],
        2 => vec![format!("EVAL {PUSH_TWICE} 2 {left} {right} {value}")],
        _ => vec![format!("RPUSH {left} {value}"), format!("RPUSH {right} {value}")],
    };
    for _ in 0..with.rng.usize(..3) {
        let other = format!("SET {} {}", with.own_key("other"), with.value());
        lines.insert(with.rng.usize(..=lines.len()), other);
    }
    multi(lines)
}

fn unequal_lists(history: &TrialHistory) -> Option<String> {
    history.visits.iter().chain([&history.last]).find_map(|visit| {
        let mut reads = visit.iter().filter(|it| it.is("LRANGE"));
        let (first, second) = (reads.next()?, reads.next().map_or(&[][..], SentCommand::found));
        (first.found() != second).then(|| format!("{first}, but the other list has {second:?}"))
    })
}
