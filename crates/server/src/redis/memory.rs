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

use super::{Clients, connection::Connection};
use crate::{
    driver::Driver,
    limits::{CLIENT_MEMORY_EXCESS, GATHER_PATIENCE_MS, SLOWED_MS, STALLED_MS, UNCOUNTED_BYTES},
    shared::{ClientMemory, ConnectionId, Seq},
};
use clockwise_wire::limits::COMMAND_BYTES;
use std::sync::atomic::Ordering::Relaxed;

impl Connection {
    /// Updates the counted memory of the connection.
    pub(super) fn account(&mut self, memory: &ClientMemory) {
        let bytes = self.memory_bytes();
        let counted = if bytes < UNCOUNTED_BYTES { 0 } else { bytes };
        if counted.abs_diff(self.charged) >= UNCOUNTED_BYTES || (counted == 0 && self.charged > 0) {
            memory.change(self.charged, counted);
            self.charged = counted;
        }
    }

    /// Notes how many bytes of the client's input wait to be executed.
    pub(super) fn note_input(&mut self, memory: &ClientMemory, bytes: usize) {
        if std::mem::replace(&mut self.input, bytes).max(bytes) >= UNCOUNTED_BYTES {
            self.account(memory);
        }
    }

    /// Whether the connection may read more of a large command, of which `bytes` have arrived.
    pub(super) fn may_keep_reading(&mut self, driver: &Driver, bytes: usize, waited: bool) -> bool {
        let memory = &driver.shared.client_memory;
        self.note_input(memory, bytes);
        self.broken
            || memory.may_go_on(
                self.id,
                COMMAND_BYTES.saturating_sub(bytes),
                waited,
                driver.reading.now.mono_ms,
            )
    }

    /// The connection is closed, and its memory is free.
    pub(super) fn release(&self, memory: &ClientMemory) {
        memory.change(self.charged, 0);
        memory.gathered(self.id);
    }
}

/// Commands over several keys with large replies, which wait until other such commands are done.
#[derive(Default)]
pub(super) struct LargeGathers {
    pub(super) waiting: Vec<(ConnectionId, Seq)>,
    /// When a waiting command last continued, in monotonic milliseconds.
    continued_ms: u64,
    /// When the memory of clients last shrank while commands were waiting, in monotonic milliseconds.
    clients_read_ms: u64,
    /// The memory of all clients at the last tick, in bytes.
    clients_bytes: usize,
}

impl LargeGathers {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a large reply, of which so many bytes are yet to come, need not wait for others. Checked with every answer and every tick.
    pub(super) fn may_go_on(&self, client: u64, rest_bytes: usize, driver: &Driver) -> bool {
        let now_ms = driver.reading.now.mono_ms;
        // As long as clients read their replies, memory will become free.
        let waited =
            self.clients_read_ms + GATHER_PATIENCE_MS < now_ms || self.continued_ms + SLOWED_MS < now_ms;

        driver.shared.client_memory.may_go_on(client, rest_bytes, waited, now_ms)
    }
}

impl Clients {
    /// Called with each tick: closes the largest connections if the limit is exceeded, and continues large replies.
    pub(crate) fn limit_memory(&mut self, driver: &mut Driver) {
        self.close_largest(driver);
        let now_ms = driver.reading.now.mono_ms;
        let waiting = std::mem::take(&mut self.queues.large_gathers.waiting);
        let before = waiting.len();
        for (connection, seq) in waiting {
            self.with(driver, connection, |handler| handler.advance_run(seq));
        }
        let (gathers, bytes) = (&mut self.queues.large_gathers, driver.shared.client_memory.held());
        if gathers.waiting.len() < before || before == 0 {
            (gathers.continued_ms, gathers.clients_read_ms) = (now_ms, now_ms);
        } else if bytes < gathers.clients_bytes {
            gathers.clients_read_ms = now_ms;
        }
        gathers.clients_bytes = bytes;
    }

    /// Closes the largest connections of this shard while the limit is exceeded. Each shard publishes the size of its
    /// largest connection with one tick, and compares it with those of the other shards at the next.
    fn close_largest(&mut self, driver: &mut Driver) {
        let memory = &driver.shared.client_memory;
        let mine = &memory.largest[usize::from(driver.id)];
        let mut excess = memory.excess();
        if excess == 0 {
            mine.store(0, Relaxed);
            return;
        }
        // A closed connection that is still finishing a command will free its memory, so that memory is not part of the excess.
        let all = self.iter().map(|(_, client)| client);
        excess = excess.saturating_sub(all.filter(|client| client.broken).map(|client| client.charged).sum());
        let keys = self.connections.keys().into_iter();
        // Clients that read their replies are closed last. If the limit is only slightly exceeded they are spared,
        // because their reading will soon free enough memory.
        let now_ms = driver.reading.now.mono_ms;
        let is_little = excess <= memory.most / CLIENT_MEMORY_EXCESS;
        // A client without waiting replies has nothing to read.
        let is_stalled =
            |client: &Connection| client.output.waiting() > 0 && client.took_ms + STALLED_MS < now_ms;
        let rank = |client: &Connection| match is_stalled(client) {
            true => client.charged,
            false if is_little => 0,
            false => client.charged / 8,
        };
        let bytes_of = |key| self.connections.get(key).filter(|client| !client.broken).map_or(0, rank);
        let mut clients: Vec<(usize, ConnectionId)> = keys.map(|key| (bytes_of(key), key)).collect();
        clients.sort_unstable_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        let before = mine.swap(clients.first().map_or(0, |(bytes, _)| *bytes), Relaxed);
        let largest = memory.largest.iter().map(|of| of.load(Relaxed)).max().unwrap_or(0);
        if before == 0 {
            // The other shards have not published their largest connections yet.
            return;
        }
        for (bytes, connection) in clients {
            if excess == 0 || bytes == 0 || bytes < largest / 2 {
                return;
            }
            excess = excess.saturating_sub(bytes);
            self.end_for_memory(driver, connection);
        }
    }

    /// Closes a connection that uses too much memory. Replies that are not rendered yet are dropped.
    fn end_for_memory(&mut self, driver: &mut Driver, connection: ConnectionId) {
        let most = driver.shared.client_memory.most;
        let client = self.connections.get(connection).expect("the caller has just listed it");
        if !client.ended {
            tracing::warn!(
                remote = %client.remote,
                held = client.charged,
                "a client is disconnected: all clients together hold more than --client-memory, and this one most"
            );
            driver.metrics.slow_clients.one();
        }
        let text = format!(
            "ERR client memory exceeded: all connections together may hold {most} bytes of unread replies and waiting \
             commands (--client-memory), and this one held most; the connection is closed. Commands without a reply may \
             or may not have been applied: read replies while you send, or send fewer commands at a time"
        );
        self.with(driver, connection, |handler| handler.close_with_error(&text));
    }
}
