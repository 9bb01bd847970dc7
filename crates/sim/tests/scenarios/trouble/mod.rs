//! Lasting trouble of one server or site stays where it is, and transfers take what their link needs.

mod health;
mod transfers;

use super::Lab;
use bytes::Bytes;
use clockwise_core::protocol::request::{Basis, Level, Op, Request};
use clockwise_sim::history::{End, Operation, What};

impl Lab {
    /// Sends a request for a key, with the default level and timeout.
    fn send_for(&mut self, server: usize, key: &str, op: Op) -> u64 {
        self.use_key(key);
        let (level, key) = (Level::DEFAULT, Bytes::copy_from_slice(key.as_bytes()));
        let number = self.world.begin(Operation {
            client: usize::MAX,
            key: self.key,
            what: What::Read,
            level,
            server: server - 1,
            process_number: 0,
            owner: false,
            invoked_us: self.world.queue.now_us(),
            ended_us: u64::MAX,
            end: End::Open,
        });
        self.world.send_request(server - 1, number, Request { key, op, level, timeout_ms: 1_500 }, None);
        number
    }

    /// Whether no server has hints, incomplete slots or a backlog, and all have compared their copies since this time.
    fn is_repaired(&self, since_ms: u64) -> bool {
        let age_ms = self.now_ms() - since_ms;
        let mut units = self.world.servers.iter().flat_map(|server| &server.process.as_ref().unwrap().units);
        units.all(|unit| {
            let is_complete = unit.shard.incomplete_slots().is_some_and(|slots| slots.len() == 0);
            let is_compared = unit.shard.stats().exchange.oldest_lack_ms <= age_ms;
            is_complete
                && is_compared
                && !unit.shard.awaits_resync()
                && unit.shard.hints_held().next().is_none()
        })
    }

    /// For the message of a failed check.
    fn repair_figures(&self) -> Vec<String> {
        let shards = self.world.servers.iter().flat_map(|server| server.stats());
        shards.map(|it| format!("{:?} {:?} {:?}", it.exchange, it.hints, it.collect)).collect()
    }

    fn now_ms(&self) -> u64 {
        self.world.queue.now_us() / 1_000
    }
}

/// A `SET` of bytes that do not compress.
fn set_noise(bytes: usize, expires_ms: Option<u64>, rng: &mut fastrand::Rng) -> Op {
    let mut value = vec![0; bytes];
    rng.fill(&mut value);
    Op::Set { basis: Basis::Plain, value: value.into(), expires_ms }
}
