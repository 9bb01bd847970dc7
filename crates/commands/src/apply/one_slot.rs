//! Turns a command on the keys of one slot into one change.

use crate::{
    Call, Change, Command, ConnectionCommand, PopTimeout, Steps,
    limits::{ChangeLimits, ENCODING_BYTES},
    server::connection,
};
use bytes::Bytes;
use clockwise_core::{protocol::request::Level, records::slot::Slot};
use clockwise_wire::{error::WireError, resp::Args};

const NO_CAUSAL_COMMANDS: &str = "ERR a namespace has no causal commands, because a majority decides each write and there are no siblings: use GET, SET and WATCH";
const NO_WEAK_LEVELS: &str =
    "ERR a namespace has no level below quorum:strict, because all its commands have one order";

/// Whether keys are in more than one slot.
pub(crate) fn crosses_slots<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> bool {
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
        let writes = match &self.command {
            Command::Steps(Steps::Pop(pop)) => {
                pop.timeout == PopTimeout::NoWait && pop.keys.len() > 1 && pop.writes()
            }
            Command::Steps(steps) => steps.writes() && !matches!(steps, Steps::Restore(_)),
            _ => false,
        };
        let limits = ChangeLimits::get();
        // The change must fit into the result that sends it back to its steps.
        if !writes
            || args.iter().map(|arg| arg.len() + 4).sum::<usize>() + ENCODING_BYTES > limits.echo_bytes()
        {
            return;
        }
        let mut keys = self.command.stored_keys();
        if keys.len() < limits.batch_keys && !crosses_slots(&keys) {
            self.command =
                Command::Modify { key: keys.swap_remove(0), change: Change::Command(args.clone()) };
        }
    }

    /// Prepares a command with stored keys for a namespace (rule R62). One that names several keys becomes one change. Fails for one
    /// that would leave the order of the namespace.
    pub fn join_namespace(&mut self, args: &Args, replicas: usize) -> Result<(), WireError> {
        let is_weak = |level: Level| level != level.at_least_majority(replicas);
        let joins = match &self.command {
            Command::CausalGet { any_type: false, .. }
            | Command::CausalSet { .. }
            | Command::CausalDelete { .. } => {
                return Err(WireError::answer(NO_CAUSAL_COMMANDS));
            }
            Command::CausalGet { options, .. } if is_weak(options.level(Level::MAJORITY)) => {
                return Err(WireError::answer(NO_WEAK_LEVELS));
            }
            Command::Connection(ConnectionCommand::Session(change)) => {
                let (read, write) = change.levels(Level::MAJORITY, Level::MAJORITY);
                return if is_weak(read) || is_weak(write) {
                    Err(WireError::answer(NO_WEAK_LEVELS))
                } else {
                    Ok(())
                };
            }
            Command::Steps(Steps::Pop(pop)) => pop.timeout == PopTimeout::NoWait,
            Command::Lcs { .. } => true,
            command => command.key().is_none() && command.runs_in_changes(),
        };
        if joins {
            let key = self.command.stored_keys().swap_remove(0);
            self.command = Command::Modify { key, change: Change::Command(args.clone()) };
        }
        Ok(())
    }

    /// The call that runs a whole transaction as this change.
    pub(crate) fn of_transaction(key: Bytes, change: Change) -> Call {
        Call { spec: &connection::EXEC, command: Command::Modify { key, change } }
    }

    /// What a transaction queues in place of a command with wrong arguments: Redis reports such errors in the reply to `EXEC`.
    pub fn failed(error: &WireError) -> Call {
        Call { spec: &connection::EXEC, command: Command::Reply(error.into()) }
    }

    /// The key and the change of a command that is one request, and can be a part of a transaction.
    pub(crate) fn as_change(&self) -> Option<(&Bytes, Change)> {
        match &self.command {
            Command::Get { key } => Some((key, Change::get())),
            Command::Read { key, read } if !self.spec.reads_age => {
                Some((key, Change::Command(read.args.clone())))
            }
            command => command.as_write(),
        }
    }
}
