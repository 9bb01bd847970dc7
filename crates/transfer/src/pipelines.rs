//! Pipelined connections to the coordinators of keys. They are opened when they are first needed.

use crate::{
    Cluster, Key, Result,
    cluster::{answer_time, require_strict_quorums},
    entry::Database,
    retry::Setback,
    slot_map::SlotMap,
};
use bytes::Bytes;
use clockwise_admin::client::Client;
use clockwise_wire::resp::{Reply, encode_command};
use std::sync::Arc;

/// Commands are sent when this many bytes have accumulated, or when a reply is awaited.
const SEND_BYTES: usize = 32 * 1024;

/// One connection. It stays in its database: after a refused `SELECT`, later commands of a pipeline would use the wrong one.
#[derive(Debug)]
pub(crate) struct Pipeline {
    client: Client,
    database: Database,
    /// False: the levels of the cluster or the user apply.
    pub(crate) is_strict: bool,
    unsent: Vec<u8>,
    unsent_commands: usize,
    /// Commands without a reply, sent or not.
    unanswered: usize,
}

impl Pipeline {
    pub(crate) fn address(&self) -> &str {
        self.client.address()
    }

    /// From here on, the server gets the time that commands with this many bytes of values take.
    pub(crate) fn allow_time_for(&mut self, bytes: usize) -> Result<(), Setback> {
        self.client.set_patience(answer_time(bytes)).map_err(|error| Setback::at(self.address(), error))
    }

    /// Queues a command.
    pub(crate) fn push(&mut self, arguments: &[&[u8]]) -> Result<(), Setback> {
        encode_command(&mut self.unsent, arguments);
        self.unanswered += 1;
        self.unsent_commands += 1;
        if self.unsent.len() >= SEND_BYTES { self.flush() } else { Ok(()) }
    }

    pub(crate) fn push_owned(&mut self, arguments: &[Bytes]) -> Result<(), Setback> {
        self.push(&Vec::from_iter(arguments.iter().map(|argument| &argument[..])))
    }

    /// Sends the queued commands.
    pub(crate) fn flush(&mut self) -> Result<(), Setback> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let sent = self.client.send(&self.unsent);
        self.unsent.clear();
        self.unsent_commands = 0;
        self.unsent.shrink_to(2 * SEND_BYTES);
        sent.map_err(|error| Setback::at(self.address(), error))
    }

    /// Waits for the reply to the oldest command.
    pub(crate) fn receive(&mut self) -> Result<Reply, Setback> {
        if self.unanswered <= self.unsent_commands {
            self.flush()?;
        }
        self.unanswered -= 1;
        self.client.receive().map_err(|error| Setback::at(self.address(), error))
    }

    /// Goes on waiting for the reply that [`Pipeline::receive`] has not got, as long as a value of this many bytes may take.
    pub(crate) fn wait_longer(&mut self, bytes: usize) -> Result<Reply, Setback> {
        self.allow_time_for(bytes)?;
        let reply = self.client.receive().map_err(|error| Setback::at(self.address(), error))?;
        self.allow_time_for(0).map(|()| reply)
    }

    /// Discards the replies to all commands that were sent, unless the connection breaks.
    pub(crate) fn drain(&mut self) {
        while self.has_unanswered() {
            if self.receive().is_err_and(|setback| setback.error.reply().is_none()) {
                self.unanswered += 1;
                return;
            }
        }
    }

    /// Whether a command that was sent has no reply.
    pub(crate) fn has_unanswered(&self) -> bool {
        self.unanswered > self.unsent_commands
    }
}

/// The connections for one version of the routing map. A key always takes the same one, so its commands keep their order.
#[derive(Debug)]
pub(crate) struct Pipelines {
    cluster: Cluster,
    map: Arc<SlotMap>,
    /// For each master of the map, for slots without one, and for each database: the index of the connection.
    chosen: Vec<[Option<usize>; Database::COUNT]>,
    pub(crate) open: Vec<Pipeline>,
}

impl Pipelines {
    pub(crate) fn new(cluster: &Cluster) -> Pipelines {
        let map = cluster.map();
        let chosen = vec![[None; Database::COUNT]; map.servers().len() + 1];
        Pipelines { cluster: cluster.clone(), map, chosen, open: Vec::new() }
    }

    /// Closes all connections, and takes the latest routing map.
    pub(crate) fn reset(&mut self) {
        *self = Pipelines::new(&self.cluster);
    }

    /// The index of the connection for a key, with `database` selected.
    pub(crate) fn choose(&mut self, key: &Key, database: Database) -> Result<usize> {
        let chosen = &mut self.chosen[self.map.server_of(key)][usize::from(database.number())];
        if let Some(index) = *chosen {
            return Ok(index);
        }
        let index = self.cluster.open_any(Some(key), |address| {
            let fits = |open: &Pipeline| open.address() == address && open.database == database;
            if let Some(index) = self.open.iter().position(fits) {
                return Ok(index);
            }
            let mut client = self.cluster.open(address, database.number())?;
            // A namespace is strict at any level.
            let is_strict = self.cluster.namespace().is_some() || require_strict_quorums(&mut client)?;
            self.open.push(Pipeline {
                client,
                database,
                is_strict,
                unsent: Vec::new(),
                unsent_commands: 0,
                unanswered: 0,
            });
            Ok(self.open.len() - 1)
        })?;
        Ok(*chosen.insert(index))
    }

    /// Sends the queued commands of all connections.
    pub(crate) fn flush(&mut self) -> Result<(), Setback> {
        self.open.iter_mut().try_for_each(Pipeline::flush)
    }
}
