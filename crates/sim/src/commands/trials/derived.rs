//! Writes that depend on reads of other keys.

use super::{
    Trial,
    composer::{Composer, TAGS},
};
use crate::commands::{
    history::{SentCommand, TrialHistory},
    proposer::ITEMS,
};

/// Sets only grow. What is made from them must have every member that was acknowledged before.
pub const DERIVED: Trial =
    Trial { name: "derived", visits: 60, needs_owners: false, next: derive, check: stale_source };

/// Clients create overlapping keys, which nobody changes. Whoever gets 1 must keep all its keys, without an expiry.
pub const SET_NEW: Trial =
    Trial { name: "set-new", visits: 5, needs_owners: true, next: set_new, check: lost_key };

fn derive(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let mut sources = [with.key(0, "set"), with.key(1, "set")];
    with.rng.shuffle(&mut sources);
    vec![match with.rng.u8(..4) {
        _ if !sent.is_empty() => return Vec::new(),
        0 => format!("SUNIONSTORE {} {}", with.own_key("set"), sources.join(" ")),
        1 => format!("COPY {} {}", sources[0], with.own_key("set")),
        _ => format!("SADD {} {}", sources[0], with.values(ITEMS + 1)),
    }]
}

fn stale_source(history: &TrialHistory) -> Option<String> {
    let done = history.commands().filter(|it| it.is_done());
    done.clone().filter(|it| !it.is("SADD")).find_map(|store| {
        let stored = history.last_of(&store.words[if store.is("COPY") { 2 } else { 1 }]);
        let mut earlier =
            done.clone().filter(|add| add.ended_us < store.began_us && store.words.contains(&add.words[1]));
        let missed = earlier.find(|add| add.values().any(|value| !stored.contains(value)))?;
        Some(format!("{store} misses {missed}"))
    })
}

fn set_new(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let tags = 1 + with.trial % TAGS;
    let mut keys: Vec<_> = (0..3 * ITEMS).map(|at| with.key(at % tags, &format!("new{at}"))).collect();
    with.rng.shuffle(&mut keys);
    keys.truncate(with.rng.usize(1..=ITEMS + 1));
    match sent {
        [] => vec![format!("{} {}", if keys.len() == 1 { "SETNX" } else { "MSETNX" }, with.pairs(&keys))],
        [write] if write.is_done() => vec![format!("PTTL {}", write.key())],
        _ => Vec::new(),
    }
}

fn lost_key(history: &TrialHistory) -> Option<String> {
    let is_wrong = |command: &&SentCommand| match command.is("PTTL") {
        true => command.found() != ["-1"],
        false => command.words[1..].chunks(2).any(|pair| history.last_of(&pair[0]) != &pair[1..]),
    };
    history.commands().filter(|it| it.is_done()).find(is_wrong).map(|it| format!("a key does not stay: {it}"))
}
