//! `RENAME`, `RENAMENX` and `MOVE`, which is a `RENAMENX` into another database. Within a slot each is one change.

use crate::Change;
use alloc::string::ToString;
use bytes::Bytes;
use clockwise_core::records::{
    key::{self, Database},
    slot::Slot,
};
use clockwise_wire::resp::Args;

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
}

impl Rename {
    pub(crate) fn new(from: Bytes, to: Bytes, only_new: bool) -> Rename {
        Rename { from, to, database: None, only_new }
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
