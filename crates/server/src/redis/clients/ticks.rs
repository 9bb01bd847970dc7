//! What time brings to the connections of a shard: retries, timeouts, and the end of pauses.

use super::table::Clients;
use crate::{
    driver::Driver,
    redis::{connection::Queues, requests::blocking},
    state::queues::ConnectionId,
};

impl Clients {
    /// Resumes what waits for a tick: `WAIT`s, retries, closing connections, and commands that wait for a pause or a map.
    pub(crate) fn on_tick(&mut self, driver: &mut Driver) {
        self.poll_waits(driver);
        while let Some(connection) = self.queues.corked.pop() {
            self.with(driver, connection, |handler| {
                handler.client.cork = Default::default();
                handler.mark_dirty();
            });
        }
        if self.queues.pops > 0 {
            blocking::on_tick(driver);
        }
        for (connection, seq) in std::mem::take(&mut self.queues.retries) {
            self.with(driver, connection, |handler| handler.retry(seq));
        }
        for connection in std::mem::take(&mut self.queues.leaving) {
            self.with(driver, connection, |handler| match handler.client.owes_last_reply() {
                true => handler.queues.leaving.push(connection),
                // A closed socket answers further commands with a reset, at which clients drop the replies that they have not read.
                false if handler.driver.is_stopping() && !handler.client.is_executing() => {
                    handler.client.output.finish()
                }
                false if handler.driver.is_stopping() => handler.queues.leaving.push(connection),
                false => handler.disconnect(),
            });
        }
        let mut resumed = std::mem::take(&mut self.queues.next_tick);
        if !driver.shared.admin.pause.holds(true, driver.reading.now.mono_ms) {
            resumed.append(&mut self.queues.paused);
        }
        if !self.queues.map_waits.is_empty() && driver.shared.topology().is_some() {
            resumed.append(&mut self.queues.map_waits);
        }
        for connection in resumed {
            self.resume(driver, connection);
        }
    }

    /// Wakes the connections that wait for the policy or for the end of a pause. Each checks again.
    pub(crate) fn resume_paused(&mut self, driver: &mut Driver) {
        for connection in std::mem::take(&mut self.queues.paused) {
            self.resume(driver, connection);
        }
    }

    fn poll_waits(&mut self, driver: &mut Driver) {
        if self.queues.waits.is_empty() {
            return;
        }
        let mut waits = std::mem::take(&mut self.queues.waits);
        waits.retain(|&(connection, seq)| {
            self.handler(driver, connection).is_some_and(|mut handler| {
                let is_answered = handler.poll_wait(seq);
                handler.drive_runs();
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
        self.expire_spares(driver);
    }

    /// Whether no connection needs the next tick.
    pub(crate) fn rests(&self, driver: &Driver) -> bool {
        let Queues { waits, retries, paused, next_tick, map_waits, leaving, large_gathers, .. } =
            &self.queues;
        // Clients whose memory is counted are checked with every tick.
        [waits, retries].iter().all(|queue| queue.is_empty())
            && [paused, next_tick, map_waits, leaving].iter().all(|queue| queue.is_empty())
            && large_gathers.waiting.is_empty()
            && self.queues.corked.is_empty()
            && self.queues.pops == 0
            && driver.shared.client_memory.held() == 0
    }

    /// Lets a connection check again whether it may go on.
    fn resume(&mut self, driver: &mut Driver, connection: ConnectionId) {
        self.with(driver, connection, |handler| {
            handler.client.held.is_paused = false;
            handler.drive_runs();
            handler.client.wake();
        });
    }
}
