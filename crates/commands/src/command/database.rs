//! Places a parsed command in a database: the client's keys become [stored keys](clockwise_core::records::key).

use crate::{Command, ConnectionCommand};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::records::key::{self, Database};

impl Command {
    /// Replaces every key with its stored form in `database`. Call this exactly once, before the command is queued or
    /// started.
    #[inline]
    pub fn enter(&mut self, database: Database) {
        let is_unchanged = database == Database::ZERO
            && !matches!(self, Command::Dump { .. })
            && self.key().is_some_and(|key| !key::is_hidden(key));
        if !is_unchanged {
            self.store_keys(database);
        }
    }

    #[inline(never)]
    fn store_keys(&mut self, database: Database) {
        self.visit_keys(|key, named| {
            let database = named.unwrap_or(database).within(database.namespace());
            if database != Database::ZERO || key::is_hidden(key) {
                *key = key::stored(database, core::mem::take(key));
            }
        });
        match self {
            Command::Connection(ConnectionCommand::Select(selected)) => {
                *selected = selected.within(database.namespace());
            }
            Command::Eval(eval) => eval.database = database,
            _ => {}
        }
    }

    /// The keys that a command names before it has begun. The first is in the database of the connection. The destination
    /// of a move within a slot is not among them.
    pub(crate) fn stored_keys(&mut self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        self.visit_keys(|key, _| keys.push(key.clone()));
        keys
    }

    /// Visits each key with the database that the command names for it.
    pub(crate) fn visit_keys(&mut self, mut store: impl FnMut(&mut Bytes, Option<Database>)) {
        // No default arm: a new variant must say where its keys are.
        match self {
            Command::Get { key }
            | Command::Set { key, .. }
            | Command::Read { key, .. }
            | Command::Modify { key, .. }
            | Command::CausalGet { key, .. }
            | Command::CausalSet { key, .. }
            | Command::CausalDelete { key, .. }
            | Command::Explain { key } => store(key, None),
            Command::Dump { key, database, .. } => store(key, *database),
            Command::Delete { keys }
            | Command::Exists { keys }
            | Command::MultiGet { keys }
            | Command::Lcs { keys, .. } => keys.iter_mut().for_each(|key| store(key, None)),
            Command::MultiSet { pairs } => pairs.iter_mut().for_each(|(key, _)| store(key, None)),
            Command::Eval(eval) => eval.keys.iter_mut().for_each(|key| store(key, None)),
            Command::Steps(steps) => steps.for_each_key(store),
            Command::Reply(_)
            | Command::PubSub(_)
            | Command::Keyspace(_)
            | Command::Connection(_)
            | Command::Server(_)
            | Command::Admin(_) => {}
        }
    }
}
