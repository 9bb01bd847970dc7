//! Limits the memory that all clients use together: for replies that they have not read, and for commands that they
//! sent meanwhile.
//!
//! Clients may send all their commands before they read the first reply, so a server keeps what waits, up to one limit
//! for all clients together.
//!
//! - Above half of the limit, each connection may have fewer bytes of waiting replies, and large replies over several
//!   keys are collected one after the other.
//!
//! - Above the limit, the connections that use most are closed with an error that says why, starting with clients that
//!   do not read. Small ones are not affected.
//!
//! Every shard counts its own connections after each write to a socket, and leaves out those that use very little.

use super::{Connection, Pending, PendingWork};
use crate::{
    limits::{
        CLIENT_MEMORY_EXCESS, CONNECTION_REPLY_BYTES, GATHER_PATIENCE_MS, OUTPUT_CROWDED_BYTES, SLOWED_MS,
        STALLED_MS, UNCOUNTED_BYTES,
    },
    shard::{ShardState, output::Writer},
    shared::{ConnectionId, Seq},
};
use clockwise_wire::{limits::COMMAND_BYTES, resp::ReplyWriter};
use std::sync::atomic::Ordering::Relaxed;

impl ShardState {
    /// Updates the counted memory of a connection.
    pub(crate) fn account(&mut self, connection: ConnectionId) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let held = client.held();
        let counted = if held < UNCOUNTED_BYTES { 0 } else { held };
        let is_news = counted.abs_diff(client.charged) >= UNCOUNTED_BYTES;
        if is_news || (counted == 0 && client.charged > 0) {
            self.shared.client_memory.change(client.charged, counted);
            client.charged = counted;
        }
    }

    /// Notes how many bytes of a client's input wait to be executed.
    pub(super) fn note_input(&mut self, connection: ConnectionId, bytes: usize) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let before = std::mem::replace(&mut client.input, bytes);
        if before.max(bytes) >= UNCOUNTED_BYTES {
            self.account(connection);
        }
    }

    /// Whether a connection may read more of a large command, of which `bytes` have arrived.
    pub(super) fn may_read_on(&mut self, connection: ConnectionId, bytes: usize, waited: bool) -> bool {
        self.note_input(connection, bytes);
        let now_ms = self.reading.now.mono_ms;
        let client = self.connections.get(connection).filter(|client| !client.broken);
        let to_come = COMMAND_BYTES.saturating_sub(bytes);
        client.is_none_or(|client| self.shared.client_memory.may_go_on(client.id, to_come, waited, now_ms))
    }

    /// A connection is closed, and its memory is free.
    pub(super) fn release(&self, client: &Connection) {
        self.shared.client_memory.change(client.charged, 0);
        self.shared.client_memory.gathered(client.id);
    }

    /// Continues with large replies that had to wait for others.
    pub(crate) fn gather_on(&mut self) {
        let now_ms = self.reading.now.mono_ms;
        let waiting = std::mem::take(&mut self.large_gathers);
        let before = waiting.len();
        for (connection, seq) in waiting {
            self.start_parts(connection, seq);
        }
        let held = self.shared.client_memory.held();
        if self.large_gathers.len() < before || before == 0 {
            (self.gathered_ms, self.clients_read_ms) = (now_ms, now_ms);
        } else if held < self.clients_held {
            self.clients_read_ms = now_ms;
        }
        self.clients_held = held;
    }

    /// Whether a large reply must wait for others. This is checked again with every answer and every tick.
    pub(super) fn must_wait(&mut self, connection: ConnectionId, seq: Seq) -> bool {
        let now_ms = self.reading.now.mono_ms;
        // As long as clients read their replies, memory will become free.
        let waited =
            self.clients_read_ms + GATHER_PATIENCE_MS < now_ms || self.gathered_ms + SLOWED_MS < now_ms;
        let Some(client) = self.connections.get(connection) else { return false };
        let Some(Pending { work: PendingWork::Many(gather), .. }) = client.replies.get(seq) else {
            return false;
        };
        if gather.held() <= OUTPUT_CROWDED_BYTES
            || self.shared.client_memory.may_go_on(client.id, gather.to_come(), waited, now_ms)
        {
            return false;
        }
        if gather.running() == 0 {
            self.large_gathers.push((connection, seq));
        }
        true
    }

    /// Closes the largest connections of this shard while the limit is exceeded. The shards compare their largest ones
    /// between two ticks.
    pub(crate) fn bound_client_memory(&mut self) {
        let memory = &self.shared.client_memory;
        let mine = &memory.largest[usize::from(self.id)];
        let mut excess = memory.excess();
        if excess == 0 {
            mine.store(0, Relaxed);
            return;
        }
        // A closed connection that finishes a command will free its memory: no other one is closed in its place.
        let all = self.connections.keys().into_iter().filter_map(|key| self.connections.get(key));
        excess = excess.saturating_sub(all.filter(|client| client.broken).map(|client| client.charged).sum());
        let keys = self.connections.keys().into_iter();
        // Clients that read come last. None of them is closed if the limit is only slightly exceeded, because they will
        // soon have read enough.
        let now_ms = self.reading.now.mono_ms;
        let is_little = excess <= memory.most / CLIENT_MEMORY_EXCESS;
        // A client without waiting replies has nothing to read.
        let is_stalled =
            |client: &Connection| client.output.waiting() > 0 && client.took_ms + STALLED_MS < now_ms;
        let rank = |client: &Connection| match is_stalled(client) {
            true => client.charged,
            false if is_little => 0,
            false => client.charged / 8,
        };
        let held = |key| self.connections.get(key).filter(|client| !client.broken).map_or(0, rank);
        let mut clients: Vec<(usize, ConnectionId)> = keys.map(|key| (held(key), key)).collect();
        clients.sort_unstable_by_key(|(held, _)| std::cmp::Reverse(*held));
        let before = mine.swap(clients.first().map_or(0, |(held, _)| *held), Relaxed);
        let largest = memory.largest.iter().map(|of| of.load(Relaxed)).max().unwrap_or(0);
        if before == 0 {
            // The other shards have not published their largest connections yet.
            return;
        }
        for (held, connection) in clients {
            if excess == 0 || held == 0 || held < largest / 2 {
                return;
            }
            excess = excess.saturating_sub(held);
            self.end_for_memory(connection);
        }
    }

    /// Closes a connection that uses too much memory. Replies that are not rendered yet are dropped.
    fn end_for_memory(&mut self, connection: ConnectionId) {
        let most = self.shared.client_memory.most;
        let Some(client) = self.connections.get_mut(connection) else { return };
        if !client.ended {
            tracing::warn!(
                remote = %client.remote,
                held = client.charged,
                "a client is disconnected: all clients together hold more than --client-memory, and this one most"
            );
            self.metrics.slow_clients.one();
        }
        let text = format!(
            "ERR client memory exceeded: all connections together may hold {most} bytes of unread replies and waiting \
             commands (--client-memory), and this one held most; the connection is closed. Commands without a reply may \
             or may not have been applied: read replies while you send, or send fewer commands at a time"
        );
        self.end_client(connection, &text);
    }

    /// Closes a connection with an error in place of its next reply. Replies that are not rendered yet are dropped. If
    /// much is already rendered, the socket is closed at once, without the error.
    pub(super) fn end_client(&mut self, connection: ConnectionId, text: &str) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        if client.ended || client.output.waiting() > CONNECTION_REPLY_BYTES {
            return self.break_off(Writer::Client(connection));
        }
        if client.is_writing() {
            // The command is finished without its client, whose later replies must not follow the error.
            ReplyWriter::new(client.output.buffer(), client.session.protocol).error(text);
            client.output.write();
            return self.break_off(Writer::Client(connection));
        }
        client.end();
        self.shared.client_memory.gathered(client.id);
        ReplyWriter::new(client.output.buffer(), client.session.protocol).error(text);
        client.wake();
        self.touch_client(connection);
        self.account(connection);
    }
}
