//! Places a parsed command in a database: the client's keys become [stored keys](clockwise_core::key).

use crate::{Command, ConnectionCommand, Script};
use bytes::Bytes;
use clockwise_core::key::{self, Database, StoredKey};

impl Command {
    /// Replaces every key with its stored form in `database`. Call this exactly once, before the command is queued or
    /// started. Returns whether the command needs a cluster that allows hidden keys.
    #[inline]
    #[must_use]
    pub fn enter(&mut self, database: Database) -> bool {
        let is_unchanged = database == Database::ZERO
            && !matches!(self, Command::Dump { .. })
            && self.key().is_some_and(|key| !key::is_hidden(key));
        !is_unchanged && self.store_keys(database)
    }

    #[inline(never)]
    fn store_keys(&mut self, database: Database) -> bool {
        let mut has_hidden_key = false;
        let mut store = |key: &mut Bytes, named: Option<Database>| {
            let database = named.unwrap_or(database);
            if database != Database::ZERO || key::is_hidden(key) {
                *key = key::stored(database, core::mem::take(key));
                has_hidden_key = true;
            }
        };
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
            Command::Connection(ConnectionCommand::Select(selected)) => return *selected != Database::ZERO,
            Command::Reply(_)
            | Command::PubSub(_)
            | Command::Keyspace(_)
            | Command::Connection(_)
            | Command::Server(_)
            | Command::Admin(_) => {}
        }
        has_hidden_key
    }
}

impl Script {
    /// The database and the key as the client names it. `None`: the script has no key.
    pub fn client_key(&self) -> Option<(Database, Bytes)> {
        match StoredKey::parse(&self.key) {
            StoredKey::Client(database, name) if self.keys > 0 => Some((database, self.key.slice_ref(name))),
            StoredKey::Client(..) | StoredKey::Internal => None,
        }
    }
}
