//! A transaction that is too large for one atomic change, as several smaller transactions in its order.
//!
//! The comparisons of `WATCH` go with every piece up to the first one that writes. So of several clients that have watched
//! the same value and change it first, only one succeeds.

use super::{
    pieces::{PieceSize, in_part},
    task::Task,
};
use crate::{Change, ChangeResult, Fault, Flag, Step, StepOutcome, reply::error, resolve};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use bytes::Bytes;
use clockwise_wire::resp::Reply;

/// What is under way.
#[derive(Debug)]
enum Running {
    Nothing,
    /// So many commands as one change.
    Commands(usize),
    /// The comparisons alone, before a command with steps that cannot carry them.
    Guards(Task),
    /// A command that is too large by itself. The flag: its change carries the comparisons.
    Single(Task, bool),
}

/// A transaction with its progress.
#[derive(Debug)]
pub(super) struct Parts {
    /// The key of the requests.
    anchor: Bytes,
    guards: Vec<Change>,
    rest: VecDeque<Change>,
    replies: Vec<Reply>,
    /// The memory of commands and replies, in bytes.
    bytes: usize,
    size: PieceSize,
    running: Running,
    has_written: bool,
    wall_ms: u64,
}

impl Parts {
    pub(super) fn new(anchor: &Bytes, changes: Vec<Change>, wall_ms: u64) -> Parts {
        let bytes = changes.iter().map(|change| change.value_bytes() + size_of::<Change>()).sum();
        let is_guard = |change: &Change| matches!(placed(anchor, change).1, Change::IfUnchanged { .. });
        let (guards, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_guard);
        Parts {
            anchor: anchor.clone(),
            guards,
            size: PieceSize::below(rest.len()),
            rest: rest.into(),
            replies: Vec::new(),
            bytes,
            running: Running::Nothing,
            has_written: false,
            wall_ms,
        }
    }

    pub(super) fn task(&self) -> Option<&Task> {
        if let Running::Single(task, _) = &self.running { Some(task) } else { None }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.task().map_or(0, Task::memory_bytes)
    }

    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        let running = core::mem::replace(&mut self.running, Running::Nothing);
        let result = match (&running, outcome) {
            (
                Running::Commands(_) | Running::Guards(_) | Running::Single(_, true),
                StepOutcome::Changed(result),
            ) => result,
            (_, outcome) => {
                let Running::Single(task, _) = running else { return self.piece() };
                return self.single(task, outcome);
            }
        };
        match (running, result) {
            (_, ChangeResult::Conflict) => Step::Reply(Reply::NullArray),
            (Running::Single(task, _), ChangeResult::Transaction(mut results)) => {
                self.note_write();
                self.single(task, StepOutcome::Changed(results.pop().unwrap_or(Reply::Null.into())))
            }
            (Running::Single(task, _), result @ ChangeResult::TooLarge(_)) => {
                self.single(task, StepOutcome::Changed(result))
            }
            (Running::Guards(task), ChangeResult::Transaction(_)) => self.begin_single(task),
            (Running::Commands(count), ChangeResult::Transaction(results)) => {
                if self.rest.iter().take(count).any(|change| may_write(placed(&self.anchor, change).1)) {
                    self.note_write();
                }
                self.rest.drain(..count);
                self.bytes += results.iter().map(ChangeResult::value_bytes).sum::<usize>();
                self.replies.extend(results.into_iter().map(ChangeResult::into_reply));
                self.size.grow();
                self.piece()
            }
            (Running::Commands(count), ChangeResult::TooLarge(_)) if self.size.shrink(count) => self.piece(),
            (Running::Commands(_), ChangeResult::TooLarge(_)) => self.divide_first(),
            (_, result) => Step::Reply(match result.into_reply() {
                Reply::Error(text) if self.has_written => in_part(&text),
                reply => reply,
            }),
        }
    }

    fn note_write(&mut self) {
        self.has_written = true;
        self.guards.clear();
    }

    fn guarded(&self, changes: impl Iterator<Item = Change>) -> Step {
        Step::Change(
            self.anchor.clone(),
            Change::Transaction(self.guards.iter().cloned().chain(changes).collect()),
        )
    }

    /// The next piece, or the reply.
    fn piece(&mut self) -> Step {
        let count = self.size.items().min(self.rest.len());
        if count == 0 {
            return Step::Reply(Reply::Array(core::mem::take(&mut self.replies)));
        }
        self.running = Running::Commands(count);
        self.guarded(self.rest.iter().take(count).cloned())
    }

    /// The first command is too large by itself.
    fn divide_first(&mut self) -> Step {
        let change = self.rest.pop_front().expect("a piece has a command");
        let (key, change) = placed(&self.anchor, &change);
        match Task::instead_of(key, change.clone(), self.wall_ms) {
            Some(task @ Task::Pieces { .. }) => self.single(task, StepOutcome::Begun),
            Some(task @ Task::Search { .. }) if task.writes() => self.single(task, StepOutcome::Begun),
            Some(task) if self.guards.is_empty() => self.begin_single(task),
            Some(task) => {
                self.running = Running::Guards(task);
                self.guarded(core::iter::empty())
            }
            // A script must be atomic. It fails, as other commands of a transaction may.
            None if self.has_written => {
                self.replies.push(error(Fault::TooLarge.text()));
                self.piece()
            }
            None => Step::Reply(error(Fault::TooLarge.text())),
        }
    }

    fn begin_single(&mut self, task: Task) -> Step {
        if task.writes() {
            self.note_write();
        }
        self.single(task, StepOutcome::Begun)
    }

    fn single(&mut self, mut task: Task, outcome: StepOutcome) -> Step {
        let held_bytes = match &outcome {
            StepOutcome::Value(value) => value.as_ref().map_or(0, |value| value.bytes.len()),
            _ => 0,
        };
        match task.next(outcome) {
            Step::Reply(reply) => {
                self.has_written |= task.writes();
                self.bytes += held_bytes + task.memory_bytes();
                self.replies.push(reply);
                self.piece()
            }
            Step::Change(key, change) if !self.guards.is_empty() && task.writes() => {
                self.running = Running::Single(task, true);
                self.guarded([Change::On { key, change: Box::new(change) }].into_iter())
            }
            step => {
                self.running = Running::Single(task, false);
                step
            }
        }
    }
}

/// The key that a change of a transaction is for, and what it does there.
fn placed<'a>(anchor: &'a Bytes, change: &'a Change) -> (&'a Bytes, &'a Change) {
    match change {
        Change::On { key, change } => (key, change),
        change => (anchor, change),
    }
}

fn may_write(change: &Change) -> bool {
    match change {
        Change::Command(args) => !resolve(args).is_ok_and(|spec| spec.has_flag(Flag::ReadOnly)),
        change => !matches!(change, Change::Error { .. }),
    }
}
