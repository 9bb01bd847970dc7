//! `EXEC`: plans a transaction, and tells the connection what to do until every command has its reply.
//!
//! The commands with keys take effect together, and are replaced by their results. Then the connection executes the list like a
//! pipeline. That writes the replies in their order, and runs the commands without keys, such as `PUBLISH`, after the data.

mod plan;

#[cfg(test)]
mod tests;

use crate::{
    Call, ChangeResult, Command, Watched,
    reply::ok,
    runner::{CommandResult, Environment, Failure, Procedure, Runner},
};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use plan::{ExecPlan, ResultPlace};

/// What the connection does next for its transaction.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command of a transaction")]
pub enum ExecStep {
    /// When all earlier commands have ended, [start the commit](Execution::start_commit), and pass on its [result](Execution::end_commit).
    Commit,
    /// Begin the reply: an array of so many replies.
    Array(usize),
    /// Execute this command in the pipeline. Without an array, its reply is that of the transaction.
    Command(Call, Args),
    /// All commands have started.
    Done,
}

/// A transaction from `EXEC` on.
#[derive(Debug, Default)]
pub struct Execution {
    commands: VecDeque<(Call, Args)>,
    /// Until the commit has started.
    procedure: Option<Box<dyn Procedure>>,
    /// Where its results belong, until it has ended.
    places: Option<Vec<ResultPlace>>,
    /// The array has not begun.
    needs_array: bool,
    result_bytes: usize,
}

impl Execution {
    /// Plans a transaction whose scripts with keys are changes already. The error is the reply to `EXEC`.
    pub fn plan(
        mut calls: Vec<Call>,
        mut arguments: Vec<Args>,
        watched: Watched,
        env: &Environment,
    ) -> Result<Execution, WireError> {
        let (procedure, places) = match plan::plan(&mut calls, &arguments, &watched, env)? {
            ExecPlan::OneChange(call) => {
                return Ok(Execution {
                    commands: [(call, arguments.swap_remove(0))].into(),
                    ..Execution::default()
                });
            }
            ExecPlan::Pipeline => (None, None),
            ExecPlan::Commit(procedure, places) => (Some(procedure), Some(places)),
        };
        let commands = calls.into_iter().zip(arguments).collect();
        Ok(Execution { commands, procedure, places, needs_array: true, result_bytes: 0 })
    }

    /// Whether the commands run as one change, and not each in its turn. Only before the first step.
    pub fn is_one_change(&self) -> bool {
        !self.needs_array
    }

    /// The next step. It stays [`ExecStep::Commit`] until the commit has ended.
    pub fn next_step(&mut self) -> ExecStep {
        if self.places.is_some() {
            ExecStep::Commit
        } else if core::mem::take(&mut self.needs_array) {
            ExecStep::Array(self.commands.len())
        } else {
            self.commands.pop_front().map_or(ExecStep::Done, |(call, args)| ExecStep::Command(call, args))
        }
    }

    /// The runner of the commands with keys. `None`: it has started.
    pub fn start_commit(&mut self, env: Environment) -> Option<Runner> {
        Some(Runner::new(self.procedure.take()?, env))
    }

    /// Takes the result of that runner. An error ends the transaction, and is its whole reply.
    pub fn end_commit(&mut self, result: CommandResult) -> Result<(), Failure> {
        let mut ended = core::mem::take(self);
        let places = ended.places.take().expect("its commit has started");
        let mut results = match result? {
            ChangeResult::Transaction(results)
                if results.len() == places.iter().map(|it| it.keys.max(1)).sum::<usize>() =>
            {
                results.into_iter()
            }
            ChangeResult::Conflict => return Err(Failure::Conflict),
            error => return Err(Failure::of_error(error)),
        };
        ended.result_bytes = results.as_slice().iter().map(ChangeResult::memory_bytes).sum();
        for ResultPlace { position, keys } in places {
            ended.commands[position].0.command = match keys {
                0 => Command::of_result(results.next().expect("they were counted")),
                _ => Command::Reply(merge(results.by_ref().take(keys))),
            };
        }
        *self = ended;
        Ok(())
    }

    /// The most replies that the connection has yet to begin for the transaction, with those of its commit and its array.
    pub fn steps_left(&self) -> usize {
        self.commands.len() + 2
    }

    /// The memory of the results, in bytes.
    pub fn result_bytes(&self) -> usize {
        self.result_bytes
    }
}

/// The reply of `MSET`, `DEL`, `EXISTS` or `MGET` from the results of its keys.
fn merge(results: impl Iterator<Item = ChangeResult>) -> Reply {
    results.map(ChangeResult::into_reply).fold(ok(), |mut merged, reply| {
        match (&mut merged, reply) {
            (Reply::Integer(sum), Reply::Integer(count)) => *sum += count,
            (Reply::Array(all), Reply::Array(values)) => all.extend(values),
            (_, reply) => merged = reply,
        }
        merged
    })
}
