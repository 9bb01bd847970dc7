//! Turns the commands of a transaction into one change of a key, as far as that is possible.

use crate::{
    Call, Change, ChangeResult, Command, ConnectionCommand, Metric, Watched,
    args::answer,
    limits::{CHANGES, ENCODING_BYTES, SCANS},
    server::connection,
};
use alloc::{format, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::slot::Slot;
use clockwise_wire::{error::WireError, limits::CHANGE_BYTES, resp::Reply};

/// Whether a transaction of `count` changes, made from these calls, is within the limits.
pub(super) fn fits<'a>(all: &Change, count: usize, calls: impl Iterator<Item = &'a Call>) -> bool {
    let scans = calls.filter(|call| matches!(call.spec.metric, Metric::Bitcount | Metric::Bitpos)).count();
    count <= CHANGES && scans <= SCANS && all.value_bytes() + count * ENCODING_BYTES <= CHANGE_BYTES
}

impl Call {
    /// Merges `calls` into one atomic call, which takes effect only if the watched value is unchanged. `None`: the calls
    /// use different keys, or one of them must run by itself. `has_command_code`: whether all members decode [commands as
    /// arguments](Change::needs_command_code). If the change would exceed a limit, it is planned again as for older
    /// members, where a read that needs this encoding must run by itself.
    pub fn atomic<'a>(
        calls: impl ExactSizeIterator<Item = &'a Call> + Clone,
        watched: &Watched,
        has_command_code: bool,
    ) -> Option<Result<Call, WireError>> {
        let count = calls.len() + watched.len();
        if count < 2 || calls.len() == 0 || watched.len() > 1 {
            return None;
        }
        let mut only_key = watched.keys().next();
        let mut changes = Vec::with_capacity(count);
        changes.extend(watched.values().map(|watch| Change::IfUnchanged { digest: watch.digest() }));
        for call in calls.clone() {
            if let Command::Reply(Reply::Error(error)) = &call.command {
                changes.push(Change::Error { error: error.clone() });
                continue;
            }
            let (key, change) = call.as_change(has_command_code)?;
            if *only_key.get_or_insert(key) != key {
                return None;
            }
            changes.push(change);
        }
        let (key, change) = (only_key?.clone(), Change::Transaction(changes));
        if fits(&change, count, calls.clone()) {
            return Some(Ok(Call::of_transaction(key, change)));
        }
        if has_command_code {
            return Call::atomic(calls, watched, false);
        }
        let most = CHANGE_BYTES / 1024 / 1024;
        Some(Err(answer(format!(
            "ERR a transaction on one key has at most {CHANGES} commands and {most} MiB; nothing was applied"
        ))))
    }

    /// What a transaction queues in place of a command with wrong arguments: Redis reports such errors in the reply to `EXEC`.
    pub fn failed(error: &WireError) -> Call {
        Call { spec: &connection::EXEC, command: Command::Reply(error.into()) }
    }

    /// The key and the change of a command that can be part of a transaction on one key.
    pub(super) fn as_change(&self, has_command_code: bool) -> Option<(&Bytes, Change)> {
        match &self.command {
            Command::Get { key } => Some((key, Change::get())),
            Command::Read { key, read } if !self.spec.reads_age => {
                let change = Change::Command(read.args.clone());
                (has_command_code || !change.needs_command_code()).then_some((key, change))
            }
            command => command.as_write(),
        }
    }
}

/// In a transaction on several keys, the commands on the watched key. They run first, as one read-modify-write that
/// compares the value. So of several clients that have watched the same value, only one succeeds. The other commands are
/// not part of that change, and may still fail individually.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Guarded {
    /// `None`: the change has [all keys](Guarded::in_slot) of its commands.
    pub(super) only_key: Option<Bytes>,
    /// The positions of the commands in the transaction.
    pub(super) positions: Vec<usize>,
}

impl Guarded {
    /// Collects the commands on `key`, up to the first one that may use the key and cannot be part of a change. `digest` is
    /// the digest of the watched value. Returns `None` if there are no such commands, or too many.
    pub fn plan(
        calls: &[Call],
        key: &Bytes,
        digest: Option<u128>,
        has_command_code: bool,
    ) -> Option<(Guarded, Change)> {
        let (mut positions, mut changes) = (Vec::new(), vec![Change::IfUnchanged { digest }]);
        // A change of several keys must not overtake a command in their slot, nor be overtaken.
        let is_in_slot = |key_of: Option<&Bytes>| key_of.is_none_or(|other| Slot::of(other) == Slot::of(key));
        let mut has_passed_slot = false;
        for (position, call) in calls.iter().enumerate() {
            let change = if let Command::MultiSet { pairs } = &call.command {
                pairs
                    .iter()
                    .rfind(|(other, _)| other == key)
                    .map(|(_, value)| Change::set(value.clone(), None))
            } else {
                call.as_change(has_command_code).filter(|(other, _)| *other == key).map(|(_, change)| change)
            };
            match change {
                Some(_) if has_passed_slot && call.uses_several_keys() => break,
                Some(change) => {
                    has_passed_slot |= matches!(call.command, Command::MultiSet { .. });
                    positions.push(position);
                    changes.push(change);
                }
                None if may_use(&call.command, key) => break,
                None if call.uses_several_keys() && is_in_slot(call.command.key()) => break,
                None => has_passed_slot |= !call.command.is_keyless() && is_in_slot(call.command.key()),
            }
        }
        let count = changes.len();
        let change = Change::Transaction(changes);
        if !fits(&change, count, positions.iter().map(|&position| &calls[position])) {
            return if has_command_code { Guarded::plan(calls, key, digest, false) } else { None };
        }
        (!positions.is_empty()).then(|| (Guarded { only_key: Some(key.clone()), positions }, change))
    }

    /// For a transaction without a watch that publishes, and whose other commands are several on one key: that key, and
    /// those commands as one change. So a `PUBLISH` does not cost a transaction its atomicity.
    pub fn before_publishing(calls: &[Call]) -> Option<(Bytes, Guarded, Change)> {
        let (mut only_key, mut positions, mut changes) = (None, Vec::new(), Vec::new());
        let has_failed = |call: &Call| matches!(call.command, Command::Reply(Reply::Error(_)));
        for (position, call) in
            calls.iter().enumerate().filter(|(_, call)| !call.command.publishes() && !has_failed(call))
        {
            let (_, change) =
                call.as_change(true).filter(|(key, _)| *only_key.get_or_insert(*key) == *key)?;
            positions.push(position);
            changes.push(change);
        }
        let (key, count, change) = (only_key?.clone(), changes.len(), Change::Transaction(changes));
        (count > 1 && fits(&change, count, calls.iter()))
            .then(|| (key.clone(), Guarded { only_key: Some(key), positions }, change))
    }

    /// After the change has taken effect, replaces its commands in `calls` with their replies.
    pub fn fill_in(self, calls: &mut [Call], results: Vec<ChangeResult>) {
        for (position, result) in self.positions.into_iter().zip(results) {
            match (&mut calls[position].command, &self.only_key) {
                (Command::MultiSet { pairs }, Some(only)) if pairs.iter().any(|(key, _)| key != only) => {
                    pairs.retain(|(key, _)| key != only);
                }
                (command, _) => *command = Command::of_result(result),
            }
        }
    }
}

fn may_use(command: &Command, key: &Bytes) -> bool {
    match command {
        Command::Get { key: other }
        | Command::Set { key: other, .. }
        | Command::Read { key: other, .. }
        | Command::Modify { key: other, .. }
        | Command::CausalGet { key: other, .. }
        | Command::CausalSet { key: other, .. }
        | Command::CausalDelete { key: other, .. }
        | Command::Dump { key: other, .. }
        | Command::Explain { key: other } => other == key,
        Command::Delete { keys }
        | Command::Exists { keys }
        | Command::MultiGet { keys }
        | Command::Lcs { keys, .. } => keys.contains(key),
        Command::MultiSet { pairs } => pairs.iter().any(|(other, _)| other == key),
        Command::Eval(eval) => eval.keys.contains(key),
        Command::Steps(steps) => steps.uses(key),
        // A session's settings apply to the commands after them.
        Command::Keyspace(_) | Command::Connection(ConnectionCommand::Session(_)) => true,
        Command::Reply(_)
        | Command::PubSub(_)
        | Command::Connection(_)
        | Command::Server(_)
        | Command::Admin(_) => false,
    }
}
