//! A transaction in pieces notices a write to what it has read.

use super::{
    Trial,
    composer::{Composer, multi, read_of},
};
use crate::{
    apps::Ending,
    commands::{
        history::{SentCommand, TrialHistory},
        proposer::{COMMANDS, ITEMS},
    },
};

/// Consumers read a list in one piece and delete it in another, while producers push. Each element must be taken once, or stay.
pub const DRAIN: Trial =
    Trial { name: "drain", visits: 20, needs_owners: false, next: push_or_take, check: lost_or_doubled };

fn push_or_take(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let list = with.key(0, "list");
    if !with.visit.is_multiple_of(3) {
        return Vec::from_iter((sent.len() < 3).then(|| format!("RPUSH {list} {}", with.values(ITEMS + 1))));
    }
    if !sent.is_empty() {
        return Vec::new();
    }
    // After a write, the transaction cannot start again.
    let filler = format!(
        "{} {}",
        if with.rng.bool() { "GET" } else { "INCR" },
        with.key(0, &format!("count{}", with.visit))
    );
    let mut lines = vec![filler; COMMANDS + with.rng.usize(..COMMANDS)];
    lines.insert(with.rng.usize(..COMMANDS), read_of(&list));
    lines.insert(with.rng.usize(COMMANDS..=lines.len()), format!("LTRIM {list} 1 0"));
    lines.extend(with.rng.bool().then(|| format!("INCR {}", with.key(1, "takes"))));
    multi(lines)
}

fn lost_or_doubled(history: &TrialHistory) -> Option<String> {
    let takes = history.visits.iter().filter(|visit| visit.iter().any(|it| it.is("LTRIM") && it.is_done()));
    let reads = takes.flatten().chain(&history.last).filter(|it| it.is("LRANGE"));
    let found: Vec<&String> = reads.flat_map(SentCommand::found).collect();
    let may_be_taken = history.commands().any(|it| it.is("LTRIM") && it.ending() == Ending::Unclear);
    history.commands().filter(|it| it.is("RPUSH")).find_map(|push| {
        push.values().find_map(|value| match found.iter().filter(|it| **it == value).count() {
            0 if push.is_done() && !may_be_taken => Some(format!("{value} of {push} is lost")),
            2.. => Some(format!("{value} of {push} is taken twice")),
            _ => None,
        })
    })
}
