//! What one connection does to others: `CLIENT KILL`, `CLIENT UNBLOCK` and `CLIENT PAUSE`.

use super::{Connection, execute::Start};
use crate::{
    shard::{ShardState, output::Writer},
    shared::{ConnectionId, metrics::is_write},
};
use clockwise_wire::command::{ClientKill, Command};

impl ShardState {
    /// Closes the connections of this shard that `CLIENT KILL` means, and returns their numbers. The one that has sent
    /// the command (`by`) stays open for the reply.
    pub(super) fn kill(&mut self, kill: &ClientKill, by: u64) -> Vec<u64> {
        let is_meant = |client: &Connection| {
            let remote = client.remote.to_string();
            let local = || client.output.socket().local_addr().map(|local| local.to_string());
            !client.broken
                && !client.ended
                && !kill.nobody
                && kill.id.is_none_or(|id| id == client.id)
                && kill.address.as_ref().is_none_or(|address| **address == *remote.as_bytes())
                && kill.local.as_ref().is_none_or(|wanted| local().is_ok_and(|it| **wanted == *it.as_bytes()))
                && !(kill.spare_me && client.id == by)
        };
        let mut closed = Vec::new();
        for key in self.connections.keys() {
            let Some(client) = self.connections.get(key).filter(|client| is_meant(client)) else { continue };
            closed.push(client.id);
            if client.id != by {
                self.break_off(Writer::Client(key));
            }
        }
        closed
    }

    /// Closes a connection that has killed itself, once its reply is sent.
    pub(super) fn leave_after_reply(&mut self, connection: ConnectionId) {
        if let Some(client) = self.connections.get_mut(connection) {
            client.ended = true;
            self.leaving.push(connection);
        }
    }

    /// Handles a tick: closes connections whose last reply is sent, and wakes those that have waited for the end of a
    /// pause.
    pub(crate) fn see_to_others(&mut self) {
        for connection in std::mem::take(&mut self.leaving) {
            let owes = |client: &Connection| !client.broken && client.output.waiting() > 0;
            match self.connections.get(connection).is_some_and(owes) {
                true => self.leaving.push(connection),
                false => self.break_off(Writer::Client(connection)),
            }
        }
        if self.paused.is_empty() || self.shared.admin.pause.holds(true, self.reading.now.mono_ms) {
            return;
        }
        for connection in std::mem::take(&mut self.paused) {
            if let Some(client) = self.connections.get_mut(connection) {
                client.wake();
            }
        }
    }

    /// Whether a command must wait for the end of a pause. `CLIENT` itself never does, so that a pause can be ended.
    pub(super) fn is_paused(&mut self, start: Start, command: &Command) -> bool {
        // After `WATCH`, `EXEC` itself may change the watched key.
        let watches =
            || self.connections.get(start.connection).is_some_and(|it| !it.session.watched.is_empty());
        let is_write = is_write(start.kind) == Some(true) || matches!(command, Command::Exec) && watches();
        let holds = !matches!(command, Command::Client(_))
            && self.shared.admin.pause.holds(is_write, self.reading.now.mono_ms);
        if holds {
            self.paused.push(start.connection);
        }
        holds
    }
}
