//! One command in steps, which sees whole values.

use super::{
    each_key::EachKey,
    pieces::Pieces,
    scattered::is_lookup,
    search::{LongSearch, SearchProgress},
};
use crate::{
    Call, Change, ChangeResult, Command, Draft, Fault, KeyRead, Step, StepOutcome, Steps, reply::error,
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{change::Entry, key::StoredKey};
use clockwise_wire::resp::{Args, Reply};
use core::fmt::Debug;

/// Makes the reply of a command that needs a whole value. It may run on any thread.
pub trait WholeReply: Debug + Send {
    /// `value`: a string, or a collection with all its items. `None`: the key does not exist any more.
    fn reply(&self, value: Option<Entry>) -> Reply;

    /// The command, if it needs only the fields or members that follow its key. `value` may then lack the others.
    fn lookup(&self) -> Option<&Args> {
        None
    }
}

/// A read of one key, with its time in wall-clock milliseconds and the seed of its random picks.
impl WholeReply for (KeyRead, u64, u64) {
    fn reply(&self, value: Option<Entry>) -> Reply {
        let (read, wall_ms, seed) = self;
        read.reply(&Draft::new(value, *wall_ms).with_seed(*seed))
    }

    fn lookup(&self) -> Option<&Args> {
        Some(self.0.args()).filter(|args| is_lookup(args))
    }
}

#[derive(Debug)]
pub(super) enum Task {
    /// `changed`: the key of the last change.
    Steps {
        steps: Steps,
        changed: Bytes,
    },
    Read {
        key: Bytes,
        reply: Box<dyn WholeReply>,
    },
    /// One change that stores a collection.
    Put {
        key: Bytes,
        change: Change,
    },
    Pieces {
        key: Bytes,
        pieces: Box<Pieces>,
    },
    Search {
        key: Bytes,
        search: Box<LongSearch>,
        wall_ms: u64,
    },
    EachKey(Box<EachKey>),
}

impl Task {
    pub(super) fn steps(steps: Steps) -> Task {
        Task::Steps { steps, changed: Bytes::new() }
    }

    /// What takes the place of a change that was too large.
    pub(super) fn instead_of(key: &Bytes, change: Change, wall_ms: u64) -> Option<Task> {
        let key = key.clone();
        if let Some(search) = LongSearch::of(&change) {
            return Some(Task::Search { key, search: Box::new(search), wall_ms });
        }
        match change {
            Change::Put { .. } => Some(Task::Put { key, change }),
            Change::Command(args) => Task::of_command(key, &args, wall_ms),
            _ => None,
        }
    }

    fn of_command(key: Bytes, args: &Args, wall_ms: u64) -> Option<Task> {
        if let Some(pieces) = Pieces::of(args) {
            return Some(Task::Pieces { key, pieces: Box::new(pieces) });
        }
        let mut command = Call::parse(args).ok()?.command;
        if let StoredKey::Client(database, _) = StoredKey::parse(&key) {
            // The cluster has accepted the same keys in the change.
            let _is_hidden = command.enter(database);
        }
        match command {
            Command::Read { read, .. } => Some(Task::Read { key, reply: Box::new((*read, wall_ms, 0)) }),
            Command::Steps(steps) => Some(Task::steps(steps)),
            command => EachKey::of(command).map(|each| Task::EachKey(Box::new(each))),
        }
    }

    pub(super) fn writes(&self) -> bool {
        match self {
            Task::Steps { steps, .. } => steps.writes(),
            Task::Read { .. } => false,
            Task::Search { search, .. } => search.writes(),
            Task::EachKey(each) => each.writes(),
            Task::Put { .. } | Task::Pieces { .. } => true,
        }
    }

    /// See [`WholeReply::lookup`].
    pub(super) fn lookup(&self) -> Option<&Args> {
        if let Task::Read { reply, .. } = self { reply.lookup() } else { None }
    }

    /// Whether the command looks into the collections that it reads.
    pub(super) fn needs_items(&self) -> bool {
        match self {
            Task::Steps { steps, .. } => {
                !matches!(steps, Steps::SetNew(_) | Steps::Combine { .. } | Steps::Restore(_))
            }
            task => matches!(task, Task::Read { .. }),
        }
    }

    /// Whether the command may write under the condition that a key still has a value.
    pub(super) fn compares_values(&self) -> bool {
        matches!(self, Task::Steps { steps: steps @ (Steps::Rename(_) | Steps::Derive(_)), .. } if steps.writes())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Task::Steps { steps, .. } => steps.memory_bytes(),
            Task::Read { .. } => 0,
            Task::Search { search, .. } => search.memory_bytes(),
            Task::EachKey(each) => each.memory_bytes(),
            Task::Put { change, .. } => change.value_bytes(),
            Task::Pieces { pieces, .. } => pieces.memory_bytes(),
        }
    }

    fn go_on_as(&mut self, other: Option<Task>) -> Step {
        let Some(other) = other else { return Step::Reply(error(Fault::TooLarge.text())) };
        *self = other;
        self.next(StepOutcome::Begun)
    }

    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        match (&mut *self, outcome) {
            (Task::Search { key, search, wall_ms }, StepOutcome::Changed(result)) => {
                match search.on_result(result) {
                    SearchProgress::GoOn => Step::Change(key.clone(), search.change()),
                    SearchProgress::Done(reply) => Step::Reply(reply),
                    SearchProgress::TooManyMatches(args) => {
                        let read = Task::of_command(key.clone(), &args, *wall_ms);
                        self.go_on_as(read)
                    }
                }
            }
            (Task::Search { key, search, .. }, _) => Step::Change(key.clone(), search.change()),
            (Task::Pieces { key, pieces }, outcome) => {
                let reply = match outcome {
                    StepOutcome::Changed(result) => pieces.on_result(result),
                    _ => None,
                };
                reply.map_or_else(|| Step::Change(key.clone(), pieces.change()), Step::Reply)
            }
            (
                Task::Steps { steps: Steps::Pop(_), changed },
                StepOutcome::Changed(ChangeResult::TooLarge(echo)),
            ) => {
                let pop = Change::decode(&echo).and_then(|change| Task::instead_of(changed, change, 0));
                self.go_on_as(pop)
            }
            (_, StepOutcome::Changed(ChangeResult::TooLarge(_))) => {
                Step::Reply(error(Fault::TooLarge.text()))
            }
            (Task::Steps { steps, changed }, outcome) => {
                let step = steps.next(outcome);
                if let (Step::Change(key, _), Steps::Pop(_)) = (&step, steps) {
                    changed.clone_from(key);
                }
                step
            }
            (Task::EachKey(each), outcome) => each.next(outcome),
            (_, StepOutcome::Changed(result)) => Step::Reply(result.into_reply()),
            (Task::Read { reply, .. }, StepOutcome::Value(value)) => Step::Reply(reply.reply(value)),
            (Task::Read { key, .. }, _) => Step::Read(key.clone()),
            (Task::Put { key, change }, _) => Step::Change(key.clone(), change.clone()),
        }
    }
}
