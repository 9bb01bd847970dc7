//! A namespace on real shards, and the counts of what its commands cost.

use bytes::Bytes;
use clockwise_commands::{ConnectionIds, Environment};
use clockwise_core::{
    bug::Bug,
    limits::LOADED_MS,
    protocol::request::Ticket,
    records::key::{Database, Namespace},
    records::slot::Slot,
};
use clockwise_sim::{
    Profile,
    commands::{PROBED_DATABASE, SimConnection, runs},
    profile::RunPlan,
    server::{ShardInput, Stop},
    world::{FIRST_PROBE_TICKET, World},
};
use clockwise_wire::resp::{Args, Reply};
use std::{collections::BTreeMap, mem::take};

const TICK_US: u64 = 10_000;
/// Work in the background makes no longer pause while it lasts.
const QUIET_US: u64 = 3 * TICK_US;

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Counted {
    /// Requests and listings that the client's server sends to shards.
    Rounds,
    /// Runs of a change, with its reruns.
    Runs,
    /// Bytes of records that all servers load.
    Read,
    /// Bytes in the logs of all servers.
    Logged,
}

pub const COUNTED: [Counted; 4] = [Counted::Rounds, Counted::Runs, Counted::Read, Counted::Logged];

/// In the order of [`COUNTED`].
pub type Counts = [u64; 4];

pub fn words(line: &str) -> Vec<Bytes> {
    line.split_whitespace().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

pub fn args(words: &[Bytes]) -> Args {
    Args::from_slices(&Vec::from_iter(words.iter().map(|word| &word[..])))
}

pub struct MeteredNamespace {
    pub world: World,
    pub slot: Slot,
    /// The client's server.
    pub server: usize,
    pub database: Database,
    rounds: u64,
}

impl MeteredNamespace {
    /// `cold`: every record comes from the disk, so changes run again.
    pub fn new(replicas: u8, cold: bool) -> MeteredNamespace {
        MeteredNamespace::planned(RunPlan { cold, replicas, ..RunPlan::quiet(replicas.into(), Bug::None) })
    }

    pub fn planned(plan: RunPlan) -> MeteredNamespace {
        let mut world = World::new(RunPlan { profile: Profile::NamespacesThree, ..plan }, false);
        for server in 0..world.servers.len() {
            world.stop_server(server, Stop::Kill);
            world.servers[server].disk.files.has_real_sizes = true;
            world.start_server(server);
        }
        world.run_for(6_000_000);
        let slot = Slot::of(b"k");
        let server = world.record.layout().owners(slot)[0].0 as usize - 1;
        let database = Database::new(PROBED_DATABASE).unwrap().within(Namespace::new(1, slot.number()));
        MeteredNamespace { world, slot, server, database, rounds: 0 }
    }

    /// Sends a pipeline on a new connection, and returns the last reply. None may be an error.
    pub fn send(&mut self, pipeline: &[Vec<Bytes>]) -> Reply {
        let env =
            Environment { replicas: self.world.servers.len(), ..Environment::with_defaults(self.rounds) };
        let mut connection = SimConnection::new(env.within(self.database));
        connection.number = ConnectionIds::default().next(|| fastrand::Rng::with_seed(self.rounds).u128(..));
        pipeline.iter().for_each(|command| connection.send_args(args(command)));
        let mut replies = self.drive(&mut connection);
        for (command, reply) in pipeline.iter().zip(&replies) {
            assert!(!matches!(reply, Reply::Error(_)), "{:.200}: {reply:?}", format!("{command:?}"));
        }
        replies.pop().unwrap_or(Reply::Null)
    }

    fn drive(&mut self, connection: &mut SimConnection) -> Vec<Reply> {
        let (MeteredNamespace { world, server, rounds, .. }, mut open) = (self, BTreeMap::new());
        let mut next_ticket = || {
            *rounds += 1;
            Ticket(FIRST_PROBE_TICKET + *rounds)
        };
        loop {
            let now_us = world.queue.now_us();
            let wall_ms = world.servers[*server].clock.steady_ms(now_us);
            for (name, request) in connection.advance(wall_ms) {
                let ticket = next_ticket().with_attempt(connection.attempt_of(name));
                open.insert(ticket.0, name);
                world.drive(*server, 0, ShardInput::Request(ticket, request));
            }
            for (name, list) in connection.take_lists() {
                let ticket = next_ticket();
                open.insert(ticket.0, name);
                world.drive(*server, 0, ShardInput::List(ticket, list));
            }
            if let Some(replies) = connection.take_replies() {
                return replies;
            }
            while world.probed.is_empty() && world.queue.now_us() < now_us + TICK_US {
                assert!(world.step(), "{:?}", world.broken);
            }
            if world.probed.is_empty() {
                connection.tick();
            }
            for (ticket, outcome) in take(&mut world.probed) {
                if let Some(name) = open.remove(&ticket) {
                    connection.on_outcome(name, outcome);
                }
            }
        }
    }

    fn totals(&self) -> Counts {
        let units = || self.world.servers.iter().flat_map(|it| &it.process).flat_map(|it| &it.units);
        let logged = units().map(|unit| unit.store.engine.stats().logged_bytes).sum();
        [self.rounds, runs(), units().map(|unit| unit.store.loaded_bytes).sum(), logged]
    }

    fn stays_quiet(&mut self) -> bool {
        let before = self.totals();
        self.world.run_for(QUIET_US);
        self.totals() == before
    }

    /// The costs of a pipeline, and whether they are certainly without work of the background.
    pub fn measure(&mut self, pipeline: &[Vec<Bytes>]) -> (Counts, bool) {
        if self.world.plan.cold {
            // Until the shard has dropped the records that it loaded for earlier commands.
            self.world.run_for(LOADED_MS * 1_300);
        }
        assert!((0..10_000).any(|_| self.stays_quiet()), "the work in the background does not end");
        let before = self.totals();
        self.send(pipeline);
        // The commit follows the reply.
        self.world.run_for(QUIET_US);
        let after = self.totals();
        (std::array::from_fn(|at| after[at] - before[at]), self.stays_quiet())
    }
}
