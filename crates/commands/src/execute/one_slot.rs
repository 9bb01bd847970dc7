//! Turns a command or a transaction on several keys of one slot into one change.

use super::transaction::{Guarded, fits};
use crate::{
    Call, Change, Command, ConnectionCommand, Steps, Watched,
    items::moves::Move,
    limits::{ECHO_BYTES, ENCODING_BYTES},
    server::connection,
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;
use clockwise_core::{limits::BATCH_KEYS, slot::Slot};
use clockwise_wire::resp::{Args, Reply};

/// Whether keys are in more than one slot.
fn crosses_slots<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> bool {
    let mut slots = keys.into_iter().map(|key| Slot::of(key));
    slots.next().is_some_and(|first| slots.any(|slot| slot != first))
}

impl Command {
    /// Whether the command neither reads nor writes keys. A script that declares no key may still use some.
    pub fn is_keyless(&self) -> bool {
        match self {
            Command::Eval(eval) => eval.keys.is_empty(),
            Command::Reply(_)
            | Command::PubSub(_)
            | Command::Connection(_)
            | Command::Server(_)
            | Command::Admin(_) => true,
            _ => false,
        }
    }
}

impl Call {
    /// Makes a command that writes in steps one change, if all its keys are in one slot. Its keys must be stored keys.
    pub fn join_steps(&mut self, args: &Args) {
        let writes = matches!(&self.command, Command::Steps(steps) if steps.writes() && !matches!(steps, Steps::Pop(_) | Steps::Restore(_)));
        // The change must fit into the result that sends it back to its steps.
        if !writes || args.iter().map(|arg| arg.len() + 4).sum::<usize>() + ENCODING_BYTES > ECHO_BYTES {
            return;
        }
        let mut keys = self.command.stored_keys();
        if keys.len() < BATCH_KEYS && !crosses_slots(&keys) {
            self.command =
                Command::Modify { key: keys.swap_remove(0), change: Change::Command(args.clone()) };
        }
    }

    /// Whether the command moves an element or a member to another key.
    pub fn moves_between_keys(&self, args: &Args) -> bool {
        Move::between_keys(self.spec.name, args).is_some()
    }

    /// The call that runs a whole transaction as this change.
    pub fn of_transaction(key: Bytes, change: Change) -> Call {
        Call { spec: &connection::EXEC, command: Command::Modify { key, change } }
    }

    /// Whether a transaction is atomic even if its commands run one after another.
    pub fn is_atomic_alone(calls: &[Call], watched: &Watched) -> bool {
        let mut keyed = calls.iter().map(|call| &call.command).filter(|command| !command.is_keyless());
        let is_one_request = |command: &Command| command.key().is_some() || command.as_write().is_some();
        keyed.next().is_none_or(|only| watched.is_empty() && is_one_request(only) && keyed.next().is_none())
    }

    /// Whether the keys that a transaction names and watches are in more than one slot.
    pub fn crosses_slots(calls: &mut [Call], watched: &Watched) -> bool {
        let keys: Vec<Bytes> = calls.iter_mut().flat_map(|call| call.command.stored_keys()).collect();
        crosses_slots(keys.iter().chain(watched.keys()))
    }
}

impl Guarded {
    /// All commands with keys as one change that compares every watched key, and the key for its request. `None`: the keys
    /// are in several slots, a command must run by itself, or the change would exceed a limit.
    pub fn in_slot(
        calls: &mut [Call],
        arguments: &[Args],
        watched: &Watched,
    ) -> Option<(Bytes, Guarded, Change)> {
        let on = |key: &Bytes, change: Change| Change::On { key: key.clone(), change: change.into() };
        let mut changes: Vec<Change> = watched
            .iter()
            .map(|(key, watch)| on(key, Change::IfUnchanged { digest: watch.digest() }))
            .collect();
        let (mut keys, mut positions) = (watched.keys().cloned().collect::<BTreeSet<_>>(), Vec::new());
        let mut first = None;
        for (position, (call, args)) in calls.iter_mut().zip(arguments).enumerate() {
            let change = match &call.command {
                Command::Reply(Reply::Error(error)) => Change::Error { error: error.clone() },
                // A session's settings apply to the commands after them.
                Command::Connection(ConnectionCommand::Session(_)) => return None,
                command if command.is_keyless() => continue,
                command if !command.runs_in_changes() || call.spec.reads_age => return None,
                _ => {
                    let named = call.command.stored_keys();
                    let key = first.get_or_insert(named.first()?.clone());
                    if named.iter().any(|other| Slot::of(other) != Slot::of(key)) {
                        return None;
                    }
                    let change = call
                        .as_change(true)
                        .map_or_else(|| Change::Command(args.clone()), |(_, change)| change);
                    let change = on(&named[0], change);
                    keys.extend(named);
                    change
                }
            };
            positions.push(position);
            changes.push(change);
        }
        let (count, change) = (changes.len(), Change::Transaction(changes));
        // A result may have to repeat the change.
        let is_short = change.value_bytes() + count * ENCODING_BYTES <= ECHO_BYTES;
        let joins = keys.len() < BATCH_KEYS
            && !crosses_slots(&keys)
            && is_short
            && fits(&change, count, calls.iter());
        first.filter(|_| joins).map(|key| (key, Guarded { only_key: None, positions }, change))
    }

    /// Whether the change has the whole of every command with keys.
    pub fn covers(&self, calls: &[Call]) -> bool {
        let is_whole = |call: &Call| self.only_key.is_none() || call.as_change(true).is_some();
        let keyed = calls.iter().enumerate().filter(|(_, call)| !call.command.is_keyless());
        keyed
            .into_iter()
            .all(|(position, call)| self.positions.binary_search(&position).is_ok() && is_whole(call))
    }

    /// How many commands the change has.
    pub fn commands(&self) -> usize {
        self.positions.len()
    }
}
