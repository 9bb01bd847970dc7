//! Applies changes as a server does, with Lua, but in a namespace with limits so low that short commands are refused.

use bytes::Bytes;
use clockwise_commands::{Change, Exceeded, without_envelope};
use clockwise_core::{
    changes::change::{Apply, Changed, Conditions, Target},
    records::key::StoredKey,
};
use clockwise_wire::decimal::parse_i64;
use std::cell::Cell;

/// The most commands in one change, without the comparisons of `WATCH`.
pub const COMMANDS: usize = 6;
/// The most items or keys of one command.
pub const ITEMS: usize = 4;

/// The database of [probes](crate::probes), which no other client uses.
pub const PROBED_DATABASE: u8 = 9;

thread_local! {
    static RUNS: Cell<u64> = const { Cell::new(0) };
}

/// How often the servers of this thread have run a change of Redis commands.
pub fn runs() -> u64 {
    RUNS.get()
}

/// Applies a change with `other`. In every profile, the changes of probes are Redis commands with the real limits.
pub fn unless_probed(other: Apply, change: &Bytes, target: Target<'_>, conditions: Conditions) -> Changed {
    match StoredKey::parse(target.key).database() {
        Some(database) if database.number() == PROBED_DATABASE => with_lua(change, target, conditions),
        _ => other(change, target, conditions),
    }
}

/// Applies an encoded change.
pub fn apply(change: &Bytes, target: Target<'_>, conditions: Conditions) -> Changed {
    let contents = without_envelope(change);
    if clockwise_core::records::key::is_namespaced(target.key)
        && Change::decode(&contents).is_some_and(|change| is_too_large(&change))
    {
        // The envelope stays, so that a repeat is answered as one.
        let refusal = Change::Error { error: Exceeded::Items(ITEMS).text().into() }.encode();
        let change = [&change[..change.len() - contents.len()], &refusal].concat();
        return with_lua(&change.into(), target, conditions);
    }
    with_lua(change, target, conditions)
}

/// Applies an encoded change within the real limits.
pub fn with_lua(change: &Bytes, target: Target<'_>, conditions: Conditions) -> Changed {
    RUNS.set(RUNS.get() + 1);
    // The budget is real CPU time, but no script of a run comes near it.
    clockwise_script::begin();
    clockwise_commands::apply(change, target, conditions, clockwise_script::run)
}

fn is_too_large(change: &Change) -> bool {
    match change.target().1 {
        Change::Transaction(changes) => {
            let commands = changes.iter().filter(|it| !it.is_condition());
            commands.count() > COMMANDS || changes.iter().any(is_too_large)
        }
        Change::Command(args) => match &args.get(0).unwrap_or_default().to_ascii_uppercase()[..] {
            b"RPUSH" | b"SADD" => args.len() - 2 > ITEMS,
            b"MSET" | b"MSETNX" => args.len() / 2 > ITEMS,
            b"DEL" => args.len() - 1 > ITEMS,
            b"LPOP" => args.get(2).and_then(parse_i64) > Some(ITEMS as i64),
            _ => false,
        },
        _ => false,
    }
}
