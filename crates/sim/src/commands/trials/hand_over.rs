//! Whoever pops a job or gets a lock sees the data that was written before the push or the release.

use super::{
    Trial,
    composer::{Composer, TAGS, multi, read_of},
};
use crate::commands::{
    history::{SentCommand, TrialHistory},
    proposer::COMMANDS,
};

/// A job is written and pushed in a pipeline or in a transaction, on any slots.
pub const JOBS: Trial =
    Trial { name: "jobs", visits: 30, needs_owners: true, next: use_queue, check: unfinished_job };

/// The holder of a lock writes and releases it in one transaction.
pub const LOCK: Trial =
    Trial { name: "lock", visits: 20, needs_owners: true, next: use_lock, check: missed_holder };

/// How often a visit asks for a job or for the lock.
const POLLS: usize = 4;

/// Writes a hash and a string beside it.
fn write_data(with: &mut Composer, hash: &str) -> Vec<String> {
    let fields = 0..with.rng.usize(1..=COMMANDS + 2);
    let mut lines: Vec<_> = fields.map(|_| format!("HSET {hash} {0} {0}", with.value())).collect();
    if with.rng.bool() {
        lines.push(format!("SET {} {}", string_beside(hash), with.value()));
    }
    lines
}

fn string_beside(hash: &str) -> String {
    hash.replace(":hash", ":state")
}

fn use_queue(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let queue = with.key(0, "list");
    match sent.last() {
        None if with.visit.is_multiple_of(3) => {
            let tag = if with.rng.bool() { 0 } else { with.rng.usize(..TAGS) };
            let job = with.key(tag, &format!("hash{}", with.visit));
            let mut lines = write_data(with, &job);
            lines.push(format!("RPUSH {queue} {job}"));
            lines.extend(with.rng.bool().then(|| "PUBLISH news job".to_owned()));
            if with.rng.u8(..4) > u8::from(tag > 0) { lines } else { multi(lines) }
        }
        Some(last) if !last.is("LPOP") => Vec::new(),
        last => match last.map(SentCommand::found) {
            Some([job]) => vec![read_of(job), read_of(&string_beside(job))],
            _ => Vec::from_iter((sent.len() < POLLS).then(|| format!("LPOP {queue}"))),
        },
    }
}

/// A transaction hands nothing over after a failure, so only a write of a pipeline must have been acknowledged.
fn missed_write<'a>(read: &SentCommand, writes: impl Iterator<Item = &'a SentCommand>) -> Option<String> {
    let mut due =
        writes.filter(|it| read.is_done() && it.key() == read.key() && (it.is_queued || it.is_done()));
    let missed = due.find(|write| write.values().any(|value| !read.found().contains(value)))?;
    Some(format!("{read} misses {missed}"))
}

fn unfinished_job(history: &TrialHistory) -> Option<String> {
    let early_message = history.visits.iter().find_map(|visit| {
        let message = visit.last().filter(|it| it.is("PUBLISH") && it.is_queued && it.is_done())?;
        Some(format!("{message} follows {}", visit.iter().find(|it| !it.is_done())?))
    });
    let mut reads = history.commands().filter(|it| it.is("HVALS") || it.is("GET"));
    early_message.or_else(|| reads.find_map(|read| missed_write(read, history.commands())))
}

fn use_lock(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let (lock, data) = (with.key(0, "lock"), with.key(1, "hash"));
    match sent.last() {
        Some(last) if last.is("DEL") => Vec::new(),
        Some(last) if last.is("HVALS") => {
            multi([write_data(with, &data), vec![format!("DEL {lock}")]].concat())
        }
        Some(last) if last.is_done() => vec![read_of(&data)],
        _ => Vec::from_iter((sent.len() < POLLS).then(|| format!("SETNX {lock} {}", with.value()))),
    }
}

fn missed_holder(history: &TrialHistory) -> Option<String> {
    let mut reads = history.commands().filter(|it| it.is("HVALS"));
    reads.find_map(|read| {
        missed_write(read, history.commands().filter(|write| write.began_us < read.began_us))
    })
}
