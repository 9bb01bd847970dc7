//! `RENAME`, `RENAMENX` and `MOVE`, which is a `RENAMENX` into another database. Within a slot each is one change.

use super::{Step, StepOutcome, set_entry};
use crate::{
    Change,
    reply::{error, integer, ok},
};
use alloc::string::ToString;
use bytes::Bytes;
use clockwise_core::records::{
    key::{self, Database},
    slot::Slot,
};
use clockwise_wire::resp::{Args, Reply};

pub(crate) const NO_SUCH_KEY: &str = "ERR no such key";

/// `RENAME`, `RENAMENX` or `MOVE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rename {
    pub(crate) from: Bytes,
    pub(crate) to: Bytes,
    /// For `MOVE`: the database of the new key.
    pub(crate) database: Option<Database>,
    /// Only if the new key does not exist.
    pub(crate) only_new: bool,
    /// Across slots: the destination has the value.
    is_stored: bool,
}

impl Rename {
    pub(crate) fn new(from: Bytes, to: Bytes, only_new: bool) -> Rename {
        Rename { from, to, database: None, only_new, is_stored: false }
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

    pub(crate) fn no_such_key() -> Reply {
        error(NO_SUCH_KEY)
    }

    pub(crate) fn reply(&self, is_moved: bool) -> Reply {
        if self.only_new { integer(is_moved) } else { ok() }
    }

    pub(crate) fn without_source(&self) -> Reply {
        if self.database.is_some() { self.reply(false) } else { Rename::no_such_key() }
    }

    /// The next step in a transaction across slots. The source is deleted last, because that cannot fail.
    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        match outcome {
            StepOutcome::Begun => Step::Read(self.from.clone()),
            StepOutcome::Value(None) => Step::Reply(self.without_source()),
            StepOutcome::Value(Some(value)) => {
                Step::Change(self.to.clone(), set_entry(value, self.only_new.then_some(false)))
            }
            StepOutcome::Changed(result) if self.is_stored || result == integer(0).into() => {
                Step::Reply(self.reply(self.is_stored))
            }
            StepOutcome::Changed(_) => {
                self.is_stored = true;
                Step::Change(self.from.clone(), Change::Delete)
            }
        }
    }

    /// The command as a change of its old key.
    pub(crate) fn change(&self) -> Change {
        let (from, to) = (key::name(&self.from), key::name(&self.to));
        Change::Command(match self.database {
            Some(database) => Args::from_slices(&[b"move", from, database.number().to_string().as_bytes()]),
            None if self.only_new => Args::from_slices(&[b"renamenx", from, to]),
            None => Args::from_slices(&[b"rename", from, to]),
        })
    }
}
