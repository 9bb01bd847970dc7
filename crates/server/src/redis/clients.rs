//! The client connections of one shard, and the events that the shard passes to them: outcomes, ticks, and sockets that
//! become writable.
//!
//! An event names its connection, which may have closed meanwhile. The connection is looked up here, once; all further
//! code gets a [`Handler`].

use super::{connection::Connection, handler::Handler, memory::LargeGathers, reads::ReadBatcher};
use crate::{
    driver::{Arena, Driver, DriverRef},
    shared::{ConnectionId, RequestDefaults, Seq},
    transport::{Output, WriteResult},
};
use clockwise_commands::Metric;
use std::{
    cell::{RefCell, RefMut},
    rc::Rc,
};

/// The clients of a shard, as its tasks share them, with the driver that executes their requests.
#[derive(Clone)]
pub(crate) struct ClientsRef {
    pub(super) driver: DriverRef,
    clients: Rc<RefCell<Clients>>,
}

impl ClientsRef {
    pub(crate) fn new(driver: &DriverRef) -> ClientsRef {
        let clients = Clients {
            connections: Arena::new(),
            queues: Queues::default(),
            reads: ReadBatcher::default(),
            refusals_seen: 0,
        };
        ClientsRef { driver: Rc::clone(driver), clients: Rc::new(RefCell::new(clients)) }
    }

    pub(crate) fn borrow_mut(&self) -> RefMut<'_, Clients> {
        self.clients.borrow_mut()
    }
}

/// All Redis connections of a shard.
pub(crate) struct Clients {
    pub(super) connections: Arena<ConnectionId, Connection>,
    pub(super) queues: Queues,
    pub(super) reads: ReadBatcher,
    /// The number of refused clients when this shard last checked.
    pub(super) refusals_seen: u64,
}

/// What the connections of a shard share: mostly lists of the connections that wait for the next flush or tick.
#[derive(Default)]
pub(super) struct Queues {
    /// Connections with something to write.
    pub(super) dirty: Vec<ConnectionId>,
    /// Commands whose replies are rendered: their label in the metrics, and when they started. The flush records how
    /// long they took.
    pub(super) ended: Vec<(Metric, u64)>,
    /// Connections that wait in `WAIT`, with the places of their replies.
    pub(super) waits: Vec<(ConnectionId, Seq)>,
    /// How many connections have a blocking pop.
    pub(super) pops: usize,
    /// Runners that sleep until the next tick.
    pub(super) retries: Vec<(ConnectionId, Seq)>,
    /// Connections whose command waits for the end of a pause, or for room among the published messages.
    pub(super) paused: Vec<ConnectionId>,
    /// Connections whose login waits for its turn.
    pub(super) logins: Vec<ConnectionId>,
    /// Connections whose command waits for the first routing map.
    pub(super) map_waits: Vec<ConnectionId>,
    /// Connections that are to be closed once their last reply is sent.
    pub(super) leaving: Vec<ConnectionId>,
    pub(super) large_gathers: LargeGathers,
    pub(super) pubsub: super::pubsub::ShardPubSub,
    /// The largest recent reply, in bytes; halved every second.
    pub(super) large_reply: usize,
    /// Up to this time, in monotonic microseconds, the commands of unauthenticated clients have used up their share of
    /// the shard's time. Further ones wait until then.
    pub(super) unauthenticated_until_us: u64,
}

/// Lets a connection check again whether it may go on.
fn resume(handler: &mut Handler<'_>) {
    handler.client.held.is_paused = false;
    handler.go_on();
    handler.client.wake();
}

impl Clients {
    /// `None` if the connection has closed.
    #[inline]
    pub(super) fn handler<'a>(
        &'a mut self,
        driver: &'a mut Driver,
        connection: ConnectionId,
    ) -> Option<Handler<'a>> {
        let connections = self.connections.len();
        let client = self.connections.get_mut(connection)?;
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
        if bytes > 0 {
            handler.client.took_ms = handler.driver.reading.now.mono_ms;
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

    /// Resumes what waits for a tick: `WAIT`s, retries, closing connections, and commands that wait for a pause or a map.
    pub(crate) fn on_tick(&mut self, driver: &mut Driver) {
        self.poll_waits(driver);
        if self.queues.pops > 0 {
            super::blocking::on_tick(driver);
        }
        for (connection, seq) in std::mem::take(&mut self.queues.retries) {
            self.with(driver, connection, |handler| handler.retry(seq));
        }
        for connection in std::mem::take(&mut self.queues.leaving) {
            self.with(driver, connection, |handler| match handler.client.owes_last_reply() {
                true => handler.queues.leaving.push(connection),
                false => handler.disconnect(),
            });
        }
        let mut resumed = std::mem::take(&mut self.queues.logins);
        if !driver.shared.admin.pause.holds(true, driver.reading.now.mono_ms) {
            resumed.append(&mut self.queues.paused);
        }
        if !self.queues.map_waits.is_empty() && driver.shared.topology().is_some() {
            resumed.append(&mut self.queues.map_waits);
        }
        for connection in resumed {
            self.with(driver, connection, resume);
        }
    }

    /// Wakes the connections that wait for the policy or for the end of a pause. Each checks again.
    pub(crate) fn resume_paused(&mut self, driver: &mut Driver) {
        for connection in std::mem::take(&mut self.queues.paused) {
            self.with(driver, connection, resume);
        }
    }

    fn poll_waits(&mut self, driver: &mut Driver) {
        if self.queues.waits.is_empty() {
            return;
        }
        let mut waits = std::mem::take(&mut self.queues.waits);
        waits.retain(|&(connection, seq)| {
            self.handler(driver, connection).is_some_and(|mut handler| {
                let is_answered = super::wait::poll(&mut handler, seq);
                handler.go_on();
                !is_answered
            })
        });
        driver.metrics.traffic.blocked.set(waits.len() as u64);
        self.queues.waits = waits;
    }

    /// Called once a second.
    pub(crate) fn on_second(&mut self, driver: &mut Driver) {
        self.queues.large_reply /= 2;
        self.shed_connections(driver);
        self.evict_unauthenticated(driver);
        super::spare::expire(self, driver);
    }

    /// Whether no connection needs the next tick.
    pub(crate) fn rests(&self, driver: &Driver) -> bool {
        let Queues { waits, retries, paused, logins, map_waits, leaving, large_gathers, .. } = &self.queues;
        // Clients whose memory is counted are checked with every tick.
        [waits, retries].iter().all(|queue| queue.is_empty())
            && [paused, logins, map_waits, leaving].iter().all(|queue| queue.is_empty())
            && large_gathers.is_empty()
            && self.queues.pops == 0
            && driver.shared.client_memory.held() == 0
    }

    /// The server stops: only commands that have begun may still start requests.
    pub(crate) fn stop(&mut self) {
        for connection in self.connections.keys() {
            let client = self.connections.get_mut(connection).expect("it was just listed");
            client.begun_before_stop = client.last_begun();
            client.wake();
        }
    }

    /// Whether no command is in flight and every reply is written.
    pub(crate) fn is_drained(&self) -> bool {
        self.iter().all(|(_, client)| client.is_idle() && !client.is_writing())
    }
}
