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
//! - Above the limit, or above the share of a namespace, large replies wait. The connections that use most are closed with an
//!   error that says why, unless their reading is going to free the memory. Small ones are not affected.
//!
//! Every shard counts its own connections after each write to a socket, and leaves out those that use very little.

use super::table::Clients;
use crate::{
    access::budgets::{ClientMemory, memory_accounts::MemoryUse},
    driver::Driver,
    limits::{CLIENT_MEMORY_EXCESS, CONNECTION_REPLY_BYTES, READER_GRACE_MS, SENDING_PART, STALLED_MS},
    redis::connection::Connection,
    state::queues::ConnectionId,
};
use clockwise_core::records::key::Namespace;
use std::sync::atomic::Ordering::Relaxed;

/// A limit that is exceeded (rule R92).
struct MemoryShortage {
    /// The namespace that exceeds its share. `None`: only the limit of all clients is exceeded.
    namespace: Option<Namespace>,
    used: MemoryUse,
    most: usize,
    /// The memory of the keyspace that holds most.
    largest_bytes: usize,
}

impl MemoryShortage {
    fn find(memory: &ClientMemory) -> Option<MemoryShortage> {
        let (total, share) = (memory.total(), memory.namespace_share());
        let (namespace, largest) = (total.all > share).then(|| memory.accounts.largest())?;
        let (namespace, used, most) = match namespace {
            Some(_)
                if share < memory.most
                    && largest.all > share
                    && total.all - largest.all < memory.most / 2 =>
            {
                (namespace, largest, share)
            }
            _ => (None, total, memory.most),
        };
        (used.all > most).then_some(MemoryShortage { namespace, used, most, largest_bytes: largest.all })
    }

    /// Whether a connection's keyspace has caused the shortage.
    fn concerns(&self, client: &Connection) -> bool {
        match self.namespace {
            Some(_) => client.memory.namespace == self.namespace,
            None => client.memory.of_keyspace().all >= self.largest_bytes / 2,
        }
    }

    fn is_slight(&self) -> bool {
        self.used.all <= self.most + self.most / CLIENT_MEMORY_EXCESS
    }

    /// Whether a client has replies to read, and does not.
    fn is_stalled(&self, client: &Connection, now_ms: u64) -> bool {
        let MemoryUse { all, kept, .. } = client.memory.charged();
        let grace_ms = if self.is_slight() && kept < all / 2 { READER_GRACE_MS } else { STALLED_MS };
        client.output.waiting() > 0 && client.last_sent_ms + grace_ms < now_ms
    }

    /// Connections are closed in descending order of this number, and never with 0. `may_close_any`: pacing has not bounded the memory.
    fn rank(&self, client: &Connection, may_close_any: bool, now_ms: u64) -> usize {
        let MemoryUse { all, kept, .. } = client.memory.charged();
        // Shared messages are not in the account of a connection.
        let all = all.max(client.output.waiting());
        // The payload of one `RESTORE` may be larger than the share of its namespace.
        let is_one_command =
            self.namespace.is_some() && !client.output.blocked && client.input > self.most / 2;
        match () {
            () if client.lifecycle.is_disconnected() => 0,
            () if may_close_any => all,
            // The readers of its keyspace wait for this client, whoever has caused the shortage.
            () if self.namespace.is_none()
                && self.is_stalled(client, now_ms)
                && client.memory.of_keyspace().sending >= self.most / SENDING_PART =>
            {
                all
            }
            () if !self.concerns(client) => 0,
            () if self.is_stalled(client, now_ms) => all,
            () if self.is_slight() || self.used.kept <= self.most || is_one_command => 0,
            () => kept / 8,
        }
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
        self.queues.large_gathers.note_tick(before, driver.shared.client_memory.held(), now_ms);
    }

    /// Closes the largest connections of this shard while the limit is exceeded. Each shard publishes the size of its
    /// largest connection with one tick, and compares it with those of the other shards at the next.
    fn close_largest(&mut self, driver: &mut Driver) {
        let memory = &driver.shared.client_memory;
        let mine = &memory.largest[usize::from(driver.id)];
        let now_ms = driver.reading.now.mono_ms;
        let is_doubled = memory.held() / 2 > memory.most;
        self.doubled_since_ms = if is_doubled { self.doubled_since_ms.or(Some(now_ms)) } else { None };
        let may_close_any = self.doubled_since_ms.is_some_and(|since_ms| since_ms + READER_GRACE_MS < now_ms);
        let Some(mut shortage) = MemoryShortage::find(memory) else { return mine.store(0, Relaxed) };
        // A closed connection that is still finishing a command will free its memory, so that memory is not part of the excess.
        let closed =
            self.iter().filter(|(_, client)| client.lifecycle.is_disconnected() && shortage.concerns(client));
        let closed_bytes = closed.map(|(_, client)| client.memory.charged().all).sum();
        shortage.used.all = shortage.used.all.saturating_sub(closed_bytes);
        let mut excess = shortage.used.all.saturating_sub(shortage.most);
        let keys = self.connections.keys().into_iter();
        let bytes_of =
            |key| self.connections.get(key).map_or(0, |it| shortage.rank(it, may_close_any, now_ms));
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
            excess = excess.saturating_sub(client.memory.charged().all.max(bytes));
            // Closing would free nothing before the write has ended, and would hide its outcome.
            if client.runs.has_write()
                && client.output.waiting() < CONNECTION_REPLY_BYTES
                && !shortage.is_stalled(client, now_ms)
            {
                continue;
            }
            self.end_for_memory(driver, connection, &shortage);
        }
    }

    /// Closes a connection that uses too much memory. Replies that are not rendered yet are dropped.
    fn end_for_memory(&mut self, driver: &mut Driver, connection: ConnectionId, shortage: &MemoryShortage) {
        let most = shortage.most;
        let (whose, limit) = match shortage.namespace {
            Some(_) => ("the connections of a namespace", "three quarters of --client-memory"),
            None => ("all connections together", "--client-memory"),
        };
        let client = self.connections.get(connection).expect("the caller has just listed it");
        if !client.lifecycle.is_draining() {
            tracing::warn!(
                remote = %client.remote,
                held = client.memory.charged().all,
                "a client is disconnected: {whose} hold more than {limit}, and this one most"
            );
            driver.metrics.slow_clients.one();
        }
        let text = format!(
            "ERR client memory exceeded: {whose} may hold {most} bytes of unread replies and waiting \
             commands ({limit}), and this one held most; the connection is closed. Commands without a reply may \
             or may not have been applied: read replies while you send, or send fewer commands at a time"
        );
        self.with(driver, connection, |handler| handler.close_with_error(&text));
    }
}
