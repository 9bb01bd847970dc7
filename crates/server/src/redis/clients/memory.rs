//! Limits the memory that all clients use together: for replies that they have not read, and for commands that they
//! sent meanwhile.
//!
//! Clients may send all their commands before they read the first reply, so a server keeps what waits, up to one limit
//! for all clients together.
//!
//! - Above a quarter of the limit, large commands and transactions are read one after the other.
//!
//! - Above half of the limit, each connection may have fewer bytes of waiting replies, and large replies over several
//!   keys are collected one after the other.
//!
//! - Above the limit, the connections that use most are closed with an error that says why, starting with clients that
//!   do not read. Small ones are not affected.
//!
//! Every shard counts its own connections after each write to a socket, and leaves out those that use very little.

use super::table::Clients;
use crate::{
    driver::Driver,
    limits::{CLIENT_MEMORY_EXCESS, CONNECTION_REPLY_BYTES, STALLED_MS},
    redis::connection::Connection,
    shared::ConnectionId,
};
use std::sync::atomic::Ordering::Relaxed;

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
        self.queues.large_gathers.note_tick(before, driver.shared.client_memory.held(), now_ms);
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
            let client = self.connections.get(connection).expect("it was just listed");
            excess = excess.saturating_sub(client.charged);
            // Closing would free nothing before the write has ended, and would hide its outcome.
            if client.runs.has_write()
                && client.output.waiting() < CONNECTION_REPLY_BYTES
                && !is_stalled(client)
            {
                continue;
            }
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
