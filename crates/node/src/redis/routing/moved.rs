//! Tells cluster clients that a server is back, with `MOVED`.
//!
//! Any server accepts any key, so a client with an old map is served. But a server that came back would get no
//! requests, because most clients fetch a new map only when they are told that a slot has moved.
//!
//! For clients that do not know `MOVED` it is an error. So only connections that have asked for the map get it, and
//! only for keys whose master was not in the map that they got. Clients that fetch the map and send commands on the
//! same connection (redis-py, go-redis, redis-rs) then fetch the new map.

use super::{Port, cluster};
use crate::shard::{Key, ShardState};
use bytes::Bytes;
use clockwise_core::{ids::MemberNumber, slot::Slot};
use clockwise_wire::command::{ClusterCommand, Command};

/// The routing map that a connection was sent.
#[derive(Debug)]
pub(crate) struct Told {
    /// The number of the map on this server.
    pub(super) map: u64,
    /// The members that were in it.
    live: Vec<MemberNumber>,
}

/// The key of a plain command with a single key.
fn only_key(command: &Command) -> Option<&Bytes> {
    match command {
        Command::Get { key }
        | Command::Set { key, .. }
        | Command::TimeToLive { key, .. }
        | Command::Length { key }
        | Command::Slice { key, .. }
        | Command::Type { key }
        | Command::Modify { key, .. }
        | Command::Ask { key, .. } => Some(key),
        Command::Delete { keys } | Command::Exists { keys } if keys.len() == 1 => keys.first(),
        _ => None,
    }
}

impl ShardState {
    /// Notes which map a connection is sent, if the command is one whose answer clients use for routing.
    pub(super) fn tell_map(&mut self, connection: Key, command: ClusterCommand) {
        if !matches!(command, ClusterCommand::Slots | ClusterCommand::Shards) {
            return;
        }
        // The number is read before the map. So a newer map may be stored with an older number, which only costs
        // another check. The other way round a change would be missed.
        let map = self.shared.map_number();
        let live = self.shared.topology().map(|topology| topology.live.clone());
        if let Some(client) =
            self.connections.get_mut(connection).filter(|client| client.port == Port::Cluster)
        {
            client.told = live.map(|live| Told { map, live });
        }
    }

    /// The error to answer instead of executing a command, if its key has moved.
    pub(super) fn moved(&mut self, connection: Key, command: &Command) -> Option<String> {
        let told = self.connections.get_mut(connection)?.told.as_mut()?;
        let map = self.shared.map_number();
        if told.map == map {
            return None;
        }
        let topology = self.shared.topology()?;
        if topology.live.iter().all(|member| told.live.contains(member)) {
            told.map = map;
            return None;
        }
        let slot = Slot::of(only_key(command)?);
        let master = topology.map.row(slot).master;
        if told.live.contains(&master) {
            return None;
        }
        let (host, port) = cluster::address(&self.shared, &topology, master)?;
        Some(format!("MOVED {} {host}:{port}", slot.number()))
    }
}
