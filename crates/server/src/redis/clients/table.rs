//! The client connections of one shard.
//!
//! An event names its connection, which may have closed meanwhile. The connection is looked up here, once.

use crate::{
    driver::{Arena, Driver, DriverRef},
    redis::{
        connection::{Connection, Queues, ReadBatcher},
        requests::{Handler, blocking},
    },
    state::{RequestDefaults, queues::ConnectionId},
    system::transport::{Output, WriteResult},
    telemetry::{cpu_time, namespace_clients::Total},
};
use clockwise_commands::Metric;
use clockwise_wire::resp::Reply;
use std::{
    cell::{RefCell, RefMut},
    rc::Rc,
};

/// How long after its last reply a stopping server waits for a client of a namespace to close, in milliseconds.
const LAST_READ_MS: u64 = 1_000;

/// The clients of a shard, as its tasks share them, with the driver that executes their requests.
#[derive(Clone)]
pub(crate) struct ClientsRef {
    pub(crate) driver: DriverRef,
    clients: Rc<RefCell<Clients>>,
}

impl ClientsRef {
    pub(crate) fn new(driver: &DriverRef) -> ClientsRef {
        let clients = Clients {
            connections: Arena::new(),
            queues: Queues::default(),
            reads: ReadBatcher::default(),
            queries: 0,
            refusals_seen: 0,
            doubled_since_ms: None,
        };
        ClientsRef { driver: Rc::clone(driver), clients: Rc::new(RefCell::new(clients)) }
    }

    pub(crate) fn borrow_mut(&self) -> RefMut<'_, Clients> {
        self.clients.borrow_mut()
    }
}

/// All Redis connections of a shard.
pub(crate) struct Clients {
    pub(crate) connections: Arena<ConnectionId, Connection>,
    pub(crate) queues: Queues,
    pub(crate) reads: ReadBatcher,
    /// How many queries of `CLIENT LIST` and its relatives this shard has run.
    pub(crate) queries: u64,
    /// The number of refused clients when this shard last checked.
    pub(super) refusals_seen: u64,
    /// Since when clients hold twice their memory limit, in monotonic milliseconds.
    pub(super) doubled_since_ms: Option<u64>,
}

impl Clients {
    /// `None` if the connection has closed.
    #[inline]
    pub(crate) fn handler<'a>(
        &'a mut self,
        driver: &'a mut Driver,
        connection: ConnectionId,
    ) -> Option<Handler<'a>> {
        let connections = self.connections.len();
        let client = self.connections.get_mut(connection)?;
        cpu_time::work_for(client.session.database.namespace());
        Some(Handler {
            connection,
            client,
            driver,
            queues: &mut self.queues,
            connections,
            metric: Metric::Unparsable,
        })
    }

    /// Passes an input to a connection. Inputs for a closed connection are dropped.
    #[inline]
    pub(crate) fn with(
        &mut self,
        driver: &mut Driver,
        connection: ConnectionId,
        input: impl FnOnce(&mut Handler<'_>),
    ) {
        if let Some(mut handler) = self.handler(driver, connection) {
            input(&mut handler);
        }
    }

    /// Passes an input to the connections that `concerns` selects before the first one gets it.
    pub(super) fn with_each(
        &mut self,
        driver: &mut Driver,
        concerns: impl Fn(&Connection) -> bool,
        mut input: impl FnMut(&mut Handler<'_>),
    ) {
        for connection in Vec::from_iter(self.iter().filter(|(_, it)| concerns(it)).map(|(key, _)| key)) {
            self.with(driver, connection, &mut input);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.connections
            .keys()
            .into_iter()
            .filter_map(|connection| Some((connection, self.connections.get(connection)?)))
    }

    /// Gives every connection the levels and the deadline that it has not chosen itself.
    pub(crate) fn follow_defaults(&mut self, defaults: RequestDefaults) {
        for connection in self.connections.keys() {
            self.connections.get_mut(connection).expect("it was just listed").session.follow(defaults);
        }
    }

    /// Swaps the list of connections with something to write for an empty one.
    pub(crate) fn swap_dirty(&mut self, empty: &mut Vec<ConnectionId>) {
        std::mem::swap(&mut self.queues.dirty, empty);
        empty.retain(|&connection| {
            let Some(client) = self.connections.get_mut(connection) else { return false };
            let waits = client.replies.first().is_some_and(|next| {
                !client.lifecycle.is_disconnected() && client.cork.holds(next, client.output.waiting())
            });
            if waits {
                client.output.dirty = false;
                if client.cork.enlist() {
                    self.queues.corked.push(connection);
                }
            }
            !waits
        });
    }

    pub(crate) fn output(&self, connection: ConnectionId) -> Option<&Output> {
        self.connections.get(connection).map(|client| &client.output)
    }

    pub(crate) fn output_mut(&mut self, connection: ConnectionId) -> Option<&mut Output> {
        self.connections.get_mut(connection).map(|client| &mut client.output)
    }

    /// Writes as much of an open connection's output as its socket accepts.
    pub(crate) fn write(&mut self, driver: &mut Driver, connection: ConnectionId) -> WriteResult {
        let mut handler = self.handler(driver, connection).expect("the caller has seen its output");
        let (result, bytes) = handler.client.output.write();
        handler.client.output.blocked = result == WriteResult::Blocked;
        handler.driver.metrics.client_bytes_out.add(bytes as u64);
        if let Some(counters) = handler.client.session.login.counters() {
            counters.add(Total::OutputBytes, bytes);
        }
        if bytes > 0 {
            handler.client.last_sent_ms = handler.driver.reading.now.mono_ms;
        }
        handler.after_write();
        result
    }

    /// Records the latency of the commands whose replies are about to be sent.
    pub(crate) fn record_times(&mut self, driver: &Driver) {
        for (metric, started_us) in self.queues.ended.drain(..) {
            driver.metrics.record_time(metric, driver.reading.mono_us.saturating_sub(started_us));
        }
    }

    /// The server stops: only commands that have begun may still start requests. Blocked clients must go to another server.
    pub(crate) fn stop(&mut self, driver: &mut Driver) {
        self.with_each(driver, |_| true, blocking::on_stop);
    }

    /// Whether no command is in flight and every reply is written. A draining connection also gets the time to read its replies.
    pub(crate) fn is_drained(&self, now_ms: u64) -> bool {
        let may_read = |client: &Connection| {
            client.lifecycle.is_draining() && now_ms < client.last_sent_ms + LAST_READ_MS
        };
        self.iter().all(|(_, client)| client.is_idle() && !client.is_writing() && !may_read(client))
    }

    /// Applies a new policy to all connections, so that idle ones of a deleted user are closed too.
    pub(crate) fn follow_policy(&mut self, driver: &mut Driver) {
        for connection in self.connections.keys() {
            self.with(driver, connection, |handler| {
                handler.follow_policy();
                // An element may arrive before the next tick closes the connection.
                if handler.client.session.login.is_revoked() && handler.client.blocking_pop().is_some() {
                    return blocking::send_away(handler);
                }
                // Other clients get the error with their next command.
                let Some(text) = handler.client.session.login.namespace_error() else { return };
                if !blocking::interrupt(handler, Reply::Error(text.clone().into()))
                    && handler.client.is_subscribed()
                {
                    handler.close_with_error(&text);
                }
            });
        }
    }
}
