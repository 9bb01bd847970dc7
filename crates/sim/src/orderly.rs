//! Orderly stops: a server takes no more requests, finishes what is under way, and then closes its links.

use crate::{
    server::{ProcessState, Server, ShardInput, Stop},
    world::World,
};

/// How long a server that stops may take to finish its work, as in `node`, in microseconds.
const DRAIN_US: u64 = 2_000_000;
/// How long a server is down at least, and how long a rolling restart waits after a start, in microseconds.
const STEP_US: u64 = 300_000;

impl Server {
    /// Whether its process has begun to stop.
    pub fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.stops_by_us.is_some())
    }
}

impl World {
    /// Whether a rolling restart may go on to the next server.
    pub fn all_serve(&self) -> bool {
        self.servers.iter().all(|server| {
            let has_settled = server.clock.started_us + STEP_US <= self.queue.now_us();
            server.state == ProcessState::Running && !server.is_stopping() && has_settled
        })
    }

    /// Asks a server to stop.
    pub fn begin_stop(&mut self, server: usize) {
        let host = &mut self.servers[server];
        if host.state != ProcessState::Running || host.is_stopping() {
            return;
        }
        let Some(process) = &mut host.process else { return };
        process.stops_by_us = Some(self.queue.now_us() + DRAIN_US);
        self.drive_all(server, || ShardInput::Stop);
    }

    /// Ends the process of a server that stops, if its work is done or its time is up. Another one starts later.
    pub fn stop_if_drained(&mut self, server: usize) {
        let Some(process) = &self.servers[server].process else { return };
        let Some(by_us) = process.stops_by_us else { return };
        let is_drained = process.open.is_empty() && process.units.iter().all(|unit| unit.shard.is_drained());
        if is_drained || by_us <= self.queue.now_us() {
            let lasts = self.fault_rng.u64(STEP_US..2 * STEP_US);
            self.halt_for(server, Stop::Clean, lasts);
        }
    }
}
