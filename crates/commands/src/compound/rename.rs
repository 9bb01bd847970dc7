//! The steps of `RENAME`, `RENAMENX` and `MOVE`, which is a `RENAMENX` into another database.
//!
//! These steps run only if the keys share a slot, but the command cannot be one change. The value is copied to the new
//! key, and the old key is deleted if it still has that value. The copy is never taken back, because another client that renames the
//! same key may rely on it. So a race ends with `UNKNOWN`, and loses nothing.

use crate::{
    Change, ChangeResult, Step, StepOutcome,
    compound::{SAME_KEY, set_entry},
    reply::ok,
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    records::{key::Database, slot::Slot},
};
use clockwise_wire::resp::Reply;

pub(crate) const NO_SUCH_KEY: &str = "ERR no such key";

/// The maximum number of attempts to move the value while other clients keep overwriting the old key.
const MOVES: usize = 16;

/// `RENAME`, `RENAMENX` or `MOVE` with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rename {
    pub(crate) from: Bytes,
    pub(crate) to: Bytes,
    /// For `MOVE`: the database of the new key.
    pub(crate) database: Option<Database>,
    /// Only if the new key does not exist.
    pub(crate) only_new: bool,
    /// The last step.
    last: Last,
    pub(crate) bug: Bug,
    /// The digest of the value written to the new key.
    moved: Option<u128>,
    moves: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Last {
    /// Reads the old key.
    Source,

    /// Writes the new key.
    Write,
    /// Writes the new key again, if nobody else has.
    WriteAgain,
    /// Deletes the old key, if nobody has written it.
    Delete,
    /// Reads the old key again, because another client has changed it.
    SourceAgain,
}

impl Rename {
    pub(crate) fn new(from: Bytes, to: Bytes, only_new: bool) -> Rename {
        Rename {
            from,
            to,
            database: None,
            only_new,
            last: Last::Source,
            bug: Bug::None,
            moved: None,
            moves: 0,
        }
    }

    /// `MOVE`.
    pub(crate) fn to_database(key: Bytes, database: Database) -> Rename {
        Rename { database: Some(database), ..Rename::new(key.clone(), key, true) }
    }

    pub(crate) fn for_each_key(&mut self, mut visit: impl FnMut(&mut Bytes, Option<Database>)) {
        visit(&mut self.from, None);
        visit(&mut self.to, self.database);
    }

    pub(crate) fn crosses_slots(&self) -> bool {
        Slot::of(&self.from) != Slot::of(&self.to)
    }

    pub(crate) fn next(&mut self, answer: StepOutcome) -> Step {
        let is_move = self.database.is_some();
        let missing =
            || if is_move { Step::Reply(Reply::Integer(0)) } else { error_step(NO_SUCH_KEY.as_bytes()) };
        match (self.last, answer) {
            (_, StepOutcome::Begun) if is_move && self.from == self.to => error_step(SAME_KEY.as_bytes()),
            (_, StepOutcome::Begun) => Step::Read(self.from.clone()),
            (Last::Source, StepOutcome::Value(None)) => missing(),
            (Last::Source, StepOutcome::Value(Some(_))) if self.from == self.to => self.done(false),
            (Last::Source, StepOutcome::Value(Some(value))) => {
                self.moved = Some(value.digest());
                self.write(set_entry(value, self.only_new.then_some(false)), Last::Write)
            }
            (Last::Write, StepOutcome::Changed(ChangeResult::Reply(Reply::Integer(0)))) => self.done(false),
            (Last::WriteAgain, StepOutcome::Changed(ChangeResult::Conflict)) => {
                error_step(b"other clients write both keys; both exist now")
            }
            (Last::Write | Last::WriteAgain, _) => {
                self.last = Last::Delete;
                Step::Change(self.from.clone(), self.unless_changed(Change::Delete))
            }
            (Last::Delete, StepOutcome::Changed(ChangeResult::Conflict)) => {
                self.last = Last::SourceAgain;
                Step::Read(self.from.clone())
            }
            (Last::Delete, _) => self.done(true),
            (Last::SourceAgain, StepOutcome::Value(Some(value))) => {
                self.moves += 1;
                if self.moves == MOVES {
                    return error_step(b"other clients write the key all the time; both keys exist now");
                }
                let digest = value.digest();
                let change = self.unless_changed(set_entry(value, None));
                self.moved = Some(digest);
                self.write(change, Last::WriteAgain)
            }
            (Last::SourceAgain, _) if self.bug.is(Bug::RenameRolledBack) => {
                self.write(self.unless_changed(Change::Delete), Last::Source)
            }
            (Last::SourceAgain, _) => {
                error_step(b"another client has removed the old key; the new key has a copy")
            }
            (Last::Source, _) => missing(),
        }
    }

    fn write(&mut self, change: Change, last: Last) -> Step {
        self.last = last;
        Step::Change(self.to.clone(), change)
    }

    /// Makes `change` conditional on the key still having the moved value.
    fn unless_changed(&self, change: Change) -> Change {
        let changes: Vec<Change> = vec![Change::IfUnchanged { digest: self.moved }, change];
        Change::Transaction(changes)
    }

    fn done(&self, moved: bool) -> Step {
        Step::Reply(if self.only_new { Reply::Integer(moved.into()) } else { ok() })
    }
}

fn error_step(text: &'static [u8]) -> Step {
    Step::Reply(Reply::Error(Bytes::from_static(text)))
}
