//! `EXEC`: plans a transaction, and tells the connection what to do until every command has its reply.
//!
//! The commands with keys run first, in [`waves`], and are replaced by their results. Then the connection executes the list like a
//! pipeline. That writes the replies in their order, and runs the commands without keys, such as `PUBLISH`, after the data.

mod plan;
mod units;
mod waves;

#[cfg(test)]
mod tests;

use crate::{
    Call, ChangeResult, Command, ConnectionCommand, PubSubCommand, Watched, Weakening,
    reply::ok,
    runner::{Answer, CommandResult, Ending, Environment, Failure, Runner},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use plan::{ExecPlan, ExecStage};

/// What the connection does next for its transaction.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command of a transaction")]
pub enum ExecStep {
    /// When all earlier commands have ended, [start the waves](Execution::start_waves), and pass on their [ending](Execution::end_waves).
    Waves,
    /// Begin the reply: an array of so many replies. The transaction lacks these guarantees.
    Array(usize, Vec<Weakening>),
    /// Execute this command in the pipeline. Without an array, its reply is that of the transaction.
    Command(Call, Args),
    /// All commands have started.
    Done,
}

/// A transaction from `EXEC` on.
#[derive(Debug, Default)]
pub struct Execution {
    commands: VecDeque<(Call, Args)>,
    /// The position of the first of `commands` in the transaction.
    position: usize,
    stages: VecDeque<ExecStage>,
    /// Set until the array has begun.
    weakenings: Option<Vec<Weakening>>,
    /// For the position of a split command: the results of its keys.
    split: BTreeMap<usize, BTreeMap<usize, CommandResult>>,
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
        Ok(match plan::plan(&mut calls, &arguments, watched, env)? {
            ExecPlan::Atomic(call) => {
                Execution { commands: [(call, arguments.swap_remove(0))].into(), ..Execution::default() }
            }
            ExecPlan::Staged(stages, weakenings) => {
                let commands = calls.into_iter().zip(arguments).collect();
                Execution { commands, stages, weakenings: Some(weakenings), ..Execution::default() }
            }
        })
    }

    /// Whether the commands run as one change, and not each in its turn. Only before the first step.
    pub fn is_one_change(&self) -> bool {
        self.weakenings.is_none()
    }

    /// The next step. It stays [`ExecStep::Waves`] until the waves have ended.
    pub fn next_step(&mut self) -> ExecStep {
        if self.stages.front().is_some_and(|stage| stage.position == self.position) {
            return ExecStep::Waves;
        }
        if let Some(weakenings) = self.weakenings.take() {
            return ExecStep::Array(self.commands.len(), weakenings);
        }
        let Some((mut call, args)) = self.commands.pop_front() else { return ExecStep::Done };
        if let Some(results) = self.split.remove(&self.position) {
            call.command = Command::Reply(merge(&call, results));
        }
        self.position += 1;
        ExecStep::Command(call, args)
    }

    /// The runner of the waves that are due. `None`: they have started.
    pub fn start_waves(&mut self, mut env: Environment) -> Option<Runner> {
        let stage = self.stages.front_mut()?;
        let waves = stage.waves.take()?;
        // The watched slot runs ahead of the commands that set its levels.
        let ahead = stage.places.iter().map(|(position, _)| position - self.position).max().unwrap_or(0);
        for (call, _) in self.commands.range(..ahead) {
            if let Command::Connection(ConnectionCommand::Session(change)) = &call.command {
                let (read, write) = change.levels(env.read, env.write);
                env.read = core::cmp::max_by_key(env.read, read, |level| level.need.of(env.replicas));
                env.write = core::cmp::max_by_key(env.write, write, |level| level.need.of(env.replicas));
            }
        }
        Some(Runner::new(Box::new(waves), env))
    }

    /// Takes the ending of the waves. An error ends the transaction, and is its whole reply. `explain` makes the text of a failure.
    pub fn end_waves(&mut self, ending: Ending, explain: impl Fn(&Failure) -> String) -> Result<(), Failure> {
        let mut stage = self.stages.pop_front().expect("its waves have started");
        let results = match ending {
            Ok(Answer::Results(results)) => results,
            Ok(_) => unreachable!("waves end with results"),
            // The array has begun, so each command that is left gets an error.
            Err(failure) if self.position > 0 => {
                let mut results = alloc::vec![Err(failure); stage.places.len()];
                stage.places.extend(self.stages.drain(..).flat_map(|later| later.places));
                results.resize(stage.places.len(), Err(Failure::Skipped));
                let left =
                    (self.position..).zip(&self.commands).filter(|(_, (call, _))| !call.command.is_keyless());
                stage.followers = left.map(|(position, _)| position).collect();
                results
            }
            Err(failure) => {
                *self = Execution::default();
                return Err(failure);
            }
        };
        let refusal = |failure: &Failure| Command::Reply(Reply::Error(explain(failure).into()));
        if results.iter().any(Result::is_err) {
            let followers = stage.followers.iter().map(|position| position - self.position);
            let is_message = |at: &usize| {
                matches!(self.commands[*at].0.command, Command::PubSub(PubSubCommand::Publish(_)))
            };
            let skipped: Vec<usize> = (0..self.commands.len()).filter(is_message).chain(followers).collect();
            skipped.into_iter().for_each(|at| self.commands[at].0.command = refusal(&Failure::Skipped));
        }
        for ((position, index), result) in stage.places.into_iter().zip(results) {
            self.result_bytes += result.as_ref().map_or(0, ChangeResult::memory_bytes);
            match index {
                Some(index) => _ = self.split.entry(position).or_default().insert(index, result),
                None => {
                    self.commands[position - self.position].0.command =
                        result.map_or_else(|it| refusal(&it), Command::of_result)
                }
            }
        }
        Ok(())
    }

    /// The most replies that the connection has yet to begin for the transaction, with those of its waves and its array.
    pub fn steps_left(&self) -> usize {
        self.commands.len() + self.stages.len() + 1
    }

    /// The memory of the results, in bytes.
    pub fn result_bytes(&self) -> usize {
        self.result_bytes
    }
}

/// The reply of `MSET`, `DEL`, `EXISTS` or `MGET` from the results of its keys.
fn merge(call: &Call, results: BTreeMap<usize, CommandResult>) -> Reply {
    let has_applied = call.may_write()
        && results.values().any(|result| result.as_ref().err().is_none_or(Failure::may_be_applied));
    let mut merged = ok();
    for result in results.into_values() {
        match (&mut merged, result.map(ChangeResult::into_reply)) {
            (_, Err(failure)) => {
                return Reply::Error(if has_applied { failure.in_part() } else { failure }.text().into());
            }
            (Reply::Integer(sum), Ok(Reply::Integer(count))) => *sum += count,
            (Reply::Array(all), Ok(Reply::Array(values))) => all.extend(values),
            (_, Ok(reply)) => merged = reply,
        }
    }
    merged
}
