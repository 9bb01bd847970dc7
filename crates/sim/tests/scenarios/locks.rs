//! Transactions across slots make progress beside busy keys, and after the death of a coordinator (rules R127 and R128).

use super::*;
use clockwise_commands::Environment;
use clockwise_core::{
    changes::transaction::AttemptId,
    records::{slot::Slot, version::Record},
};
use clockwise_sim::{
    Profile,
    commands::{RequestId, SimConnection},
    event::FaultEnd,
    server::ProcessState,
};
use clockwise_wire::resp::Reply;
use std::collections::BTreeMap;

/// Sends its pipeline again as soon as it has the replies.
struct Client {
    connection: SimConnection,
    server: usize,
    pipeline: &'static str,
    since_ms: u64,
    done: usize,
    errors: usize,
    longest_ms: u64,
}

struct Scene {
    lab: Lab,
    bug: Bug,
    clients: Vec<Client>,
    requests: BTreeMap<u64, (usize, RequestId)>,
    tickets: u64,
    now_ms: u64,
}

impl Scene {
    fn new(bug: Bug) -> Scene {
        let mut lab = Lab::planned(RunPlan { profile: Profile::CommandsThree, ..RunPlan::quiet(3, bug) });
        lab.wait_ms(5_000);
        Scene { lab, bug, clients: Vec::new(), requests: BTreeMap::new(), tickets: 0, now_ms: 0 }
    }

    fn connect(&mut self, server: usize, pipeline: &'static str) {
        let defaults =
            Environment::with_defaults(fastrand::Rng::with_seed(self.clients.len() as u64).u64(..));
        let env =
            Environment { bug: self.bug, server: self.lab.world.servers[server - 1].number, ..defaults };
        let mut connection = SimConnection::new(env);
        pipeline.split(", ").for_each(|line| connection.send(line));
        let since_ms = self.now_ms;
        self.clients.push(Client {
            connection,
            server,
            pipeline,
            since_ms,
            done: 0,
            errors: 0,
            longest_ms: 0,
        });
    }

    fn run(&mut self, for_ms: u64) {
        for _ in 0..for_ms {
            (0..self.clients.len()).for_each(|client| self.drive(client));
            self.lab.wait_ms(1);
            self.now_ms += 1;
            for (ticket, answer) in std::mem::take(&mut self.lab.world.inbox) {
                if let (Some((client, id)), ClientAnswer::Outcome { outcome, .. }) =
                    (self.requests.remove(&ticket), answer)
                {
                    self.clients[client].connection.on_outcome(id, *outcome);
                }
            }
        }
        assert_eq!(self.lab.world.broken, None);
    }

    fn drive(&mut self, index: usize) {
        let (client, world) = (&mut self.clients[index], &mut self.lab.world);
        let host = &mut world.servers[client.server - 1];
        if host.process.is_none() {
            return;
        }
        if self.now_ms.is_multiple_of(10) {
            client.connection.tick();
        }
        for (id, request) in client.connection.advance(host.clock.steady_ms(world.queue.now_us())) {
            self.tickets += 1;
            self.requests.insert(self.tickets, (index, id));
            world.request_arrives(client.server - 1, self.tickets, request, None);
        }
        client.longest_ms = client.longest_ms.max(self.now_ms - client.since_ms);
        if let Some(replies) = client.connection.take_replies() {
            client.errors += replies.iter().filter(|it| matches!(it, Reply::Error(_))).count();
            (client.done, client.since_ms) = (client.done + 1, self.now_ms);
            client.pipeline.split(", ").for_each(|line| client.connection.send(line));
        }
    }

    fn is_locked(&mut self, key: &str, server: usize) -> bool {
        assert!(self.now_ms < 10_000, "{key} is never locked");
        let at_us = self.lab.world.queue.now_us();
        let records = self.lab.world.servers[server - 1].records_of(Slot::of(key.as_bytes()), at_us).unwrap();
        let is_lock = |stored: &Bytes| AttemptId::holding(&Record::decode(stored.clone()).unwrap()).is_some();
        records.iter().any(|(name, stored)| name == key && is_lock(stored))
    }

    /// The clients that have got an error or waited for a second.
    fn starved(&self) -> Vec<(&str, u64)> {
        let starved =
            self.clients.iter().filter(|it| it.errors > 0 || it.done == 0 || it.longest_ms >= 1_000);
        starved.map(|it| (it.pipeline, it.longest_ms)).collect()
    }
}

#[test]
fn no_transaction_starves_beside_writes_of_its_keys() {
    let rivals = [
        ["INCR a", "INCR b"],
        ["SET a 1", "SET b 1"],
        ["MULTI, INCR a, DECR b, EXEC", "MULTI, INCR b, DECR a, EXEC"],
    ];
    let transactions =
        ["MULTI, GET a, GET b, INCR c, INCR d, EXEC", "MULTI, GET a, GET b, EXEC", "COPY a b REPLACE"];
    let run = |bug, rivals: [&'static str; 2]| {
        let mut scene = Scene::new(bug);
        (0..6).for_each(|client| scene.connect(1 + client % 3, rivals[client % 2]));
        (1..).zip(transactions).for_each(|(server, pipeline)| scene.connect(server, pipeline));
        scene.run(2_000);
        scene
    };
    for rivals in rivals {
        assert_eq!(run(Bug::None, rivals).starved(), [], "beside {rivals:?}");
    }
    assert_ne!(run(Bug::RetryLocksNoReads, rivals[0]).starved(), []);
}

#[test]
fn a_busy_key_is_free_within_a_second_of_the_death_of_its_clients_server() {
    for victim in 1..=3 {
        let mut scene = Scene::new(Bug::None);
        (0..30).for_each(|_| scene.connect(victim, "COPY a b REPLACE, COPY b a REPLACE"));
        scene.connect(victim, "SET a 1");
        scene.run(300);
        scene.lab.stop(victim, Stop::Kill);
        scene.requests.clear();
        scene.clients.clear();
        // A request that is forwarded before the broken link is noticed has an unknown outcome.
        scene.run(20);
        scene.connect(victim % 3 + 1, "MULTI, INCR a, INCR b, EXEC");
        scene.run(1_500);
        assert_eq!(scene.starved(), [], "without s{victim}");
    }
}

#[test]
fn a_request_that_waits_at_a_lock_does_not_wait_for_a_frozen_proposer() {
    for (holder, frozen, asker) in [(1, 2, 3), (2, 3, 1), (3, 1, 2)] {
        let mut scene = Scene::new(Bug::None);
        // `WATCH` keeps the transaction at its client's server.
        scene.connect(holder, "WATCH a, MULTI, INCR a, INCR b, INCR c, INCR d, EXEC");
        scene.run(100);
        while !["a", "b", "c", "d"].iter().all(|key| scene.is_locked(key, frozen)) {
            scene.run(1);
        }
        scene.lab.world.servers[holder - 1].state = ProcessState::Paused;
        for pipeline in ["INCR a", "INCR b", "INCR c", "INCR d"] {
            scene.connect(asker, pipeline);
        }
        scene.run(500);
        scene.lab.world.servers[frozen - 1].state = ProcessState::Paused;
        let process_number = scene.lab.world.servers[holder - 1].process_number;
        scene.lab.world.end_fault(FaultEnd::Resume { server: holder - 1, process_number });
        scene.run(4_000);
        let longest_ms = scene.clients[1..].iter().map(|client| client.longest_ms).max();
        assert!(longest_ms < Some(3_500), "s{frozen} is frozen: {longest_ms:?}");
    }
}
