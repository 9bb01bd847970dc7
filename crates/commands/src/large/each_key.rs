//! `DEL`, `EXISTS`, `MGET` and `MSET` in a transaction, with more keys or bytes than one atomic change may have.

use crate::{
    Change, ChangeResult, Command, Step, StepOutcome,
    reply::{integer, ok},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::resp::Reply;

/// A command that takes one step for each key.
#[derive(Debug)]
pub(super) struct EachKey {
    command: Command,
    done: usize,
    /// How many keys existed.
    found: usize,
    values: Vec<Reply>,
    value_bytes: usize,
}

impl EachKey {
    /// `None`: it is another command.
    pub(super) fn of(command: Command) -> Option<EachKey> {
        use Command::{Delete, Exists, MultiGet, MultiSet};
        matches!(command, Delete { .. } | Exists { .. } | MultiGet { .. } | MultiSet { .. })
            .then_some(EachKey { command, done: 0, found: 0, values: Vec::new(), value_bytes: 0 })
    }

    pub(super) fn writes(&self) -> bool {
        matches!(self.command, Command::Delete { .. } | Command::MultiSet { .. })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.value_bytes
    }

    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        self.done += usize::from(outcome != StepOutcome::Begun);
        match outcome {
            StepOutcome::Changed(ChangeResult::Reply(failure @ Reply::Error(_))) => {
                return Step::Reply(failure);
            }
            StepOutcome::Changed(result) => self.found += usize::from(result == Reply::Integer(1).into()),
            StepOutcome::Value(value) if matches!(self.command, Command::MultiGet { .. }) => {
                let string = value.filter(|value| !value.typed).map(|value| value.bytes);
                self.value_bytes += size_of::<Reply>() + string.as_ref().map_or(0, Bytes::len);
                self.values.push(string.map_or(Reply::Null, Reply::Bulk));
            }
            StepOutcome::Value(value) => self.found += usize::from(value.is_some()),
            StepOutcome::Begun | StepOutcome::Observed(_) => {}
        }
        let step = match &self.command {
            Command::Delete { keys } => {
                keys.get(self.done).map(|key| Step::Change(key.clone(), Change::Delete))
            }
            Command::Exists { keys } | Command::MultiGet { keys } => {
                keys.get(self.done).cloned().map(Step::Read)
            }
            Command::MultiSet { pairs } => pairs
                .get(self.done)
                .map(|(key, value)| Step::Change(key.clone(), Change::set(value.clone(), None))),
            _ => None,
        };
        step.unwrap_or_else(|| {
            Step::Reply(match self.command {
                Command::MultiGet { .. } => Reply::Array(core::mem::take(&mut self.values)),
                Command::MultiSet { .. } => ok(),
                _ => integer(self.found),
            })
        })
    }
}
