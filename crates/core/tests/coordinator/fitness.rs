//! Proposals go to the owner with the best verdict, and clients stay with a server that is only slow (rules R106 and R107).

use super::{
    cluster::{Cluster, layout, level},
    dcs::in_two_dcs,
    paxos::change,
};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{LOG_STALL_MS, PING_MS},
    placement::layout::Layout,
    protocol::message::{Body, Fitness, FitnessReport},
    protocol::request::{Basis, Level},
    records::{slot::Slot, storage::Refusal},
};
use std::sync::Arc;

const SERVERS: [u32; 5] = [1, 2, 3, 4, 5];

struct Scene {
    cluster: Cluster,
    /// Of the key `k`, in the order in which they propose.
    owners: Vec<u32>,
    /// A server that is no owner.
    other: u32,
}

impl Scene {
    fn under(layout: Arc<Layout>) -> Scene {
        let owners: Vec<u32> = layout.owners(Slot::of(b"k")).iter().map(|it| it.0).collect();
        let other = SERVERS.into_iter().find(|it| !owners.contains(it)).expect("one server is no owner");
        let mut cluster = Cluster::under(&layout, 5, Bug::None);
        cluster.pass(2 * PING_MS);
        Scene { cluster, owners, other }
    }

    fn new() -> Scene {
        Scene::under(layout(1, &SERVERS, 3))
    }

    /// Another shard of each owner comes to a verdict. One tick passes.
    fn judge(&mut self, verdicts: [Fitness; 3]) {
        for (owner, fitness) in self.owners.iter().zip(verdicts) {
            let shard = &mut self.cluster.servers[*owner as usize - 1].shard;
            shard.set_fitness_of_other_shards(FitnessReport { fitness, backlog_slots: 0 });
        }
        self.cluster.pass(10);
    }

    /// The position of the owner that gets the next change.
    fn proposer(&mut self) -> usize {
        self.cluster.begin(self.other, "k", change("+1"), Level::MAJORITY);
        let sent = self.cluster.hold(|body| matches!(body, Body::Forward { .. }));
        let position =
            self.owners.iter().position(|owner| *owner == sent[0].1.0).expect("only owners are asked");
        self.cluster.queue.extend(sent);
        self.cluster.settle_with_disks();
        position
    }

    /// The verdict on the first owner by which the servers direct their clients.
    fn for_clients(&self) -> Vec<Fitness> {
        let first = MemberNumber(self.owners[0]);
        self.cluster
            .servers
            .iter()
            .map(|it| it.shard.fitness_of(first).expect("it is a member").fitness)
            .collect()
    }
}

#[test]
fn the_first_owner_with_the_best_verdict_proposes_at_once() {
    let mut scene = Scene::new();
    for first in Fitness::ALL {
        for others in Fitness::ALL {
            scene.judge([first, others, others]);
            assert_eq!(scene.proposer(), usize::from(others < first), "{first:?}, {others:?}");
        }
    }
}

#[test]
fn only_an_unfit_server_loses_its_clients() {
    let mut scene = Scene::new();
    for fitness in Fitness::ALL {
        scene.judge([fitness, Fitness::Fit, Fitness::Fit]);
        let is_mild = matches!(fitness, Fitness::Slow | Fitness::Blocked);
        assert_eq!(scene.for_clients(), [if is_mild { Fitness::Fit } else { fitness }; 5]);
    }
}

#[test]
fn with_several_data_centres_a_slow_owner_keeps_its_proposals() {
    let mut scene = Scene::under(in_two_dcs(&SERVERS, 2));
    for (fitness, proposer) in [(Fitness::Slow, 0), (Fitness::Blocked, 1)] {
        scene.judge([fitness, Fitness::Fit, Fitness::Fit]);
        assert_eq!(scene.proposer(), proposer, "{fitness:?}");
    }
}

#[test]
fn a_full_owner_ranks_below_a_blocked_one() {
    let mut scene = Scene::new();
    let store = &mut scene.cluster.servers[scene.owners[0] as usize - 1].store;
    (store.refusal, store.is_in_reserve) = (Some(Refusal::DiskFull), true);
    scene.cluster.pass(PING_MS);
    scene.judge([Fitness::Fit, Fitness::Blocked, Fitness::Blocked]);
    assert_eq!(scene.proposer(), 1);
}

#[test]
fn an_owner_whose_log_stalls_loses_its_proposals_for_a_hold() {
    let mut scene = Scene::new();
    let first = scene.owners[0];
    scene.cluster.servers[first as usize - 1].store.instant = false;
    scene.cluster.set(scene.owners[1], "k", "0", Basis::Plain, level(2, false));
    scene.cluster.pass(LOG_STALL_MS - 10);
    assert_eq!(scene.cluster.servers[first as usize - 1].shard.shard_fitness().fitness, Fitness::Fit);
    scene.cluster.pass(10);
    assert_eq!((scene.proposer(), scene.for_clients()), (1, vec![Fitness::Fit; 5]));
    scene.cluster.with(first, |shard, now, store, out| {
        (store.instant, store.durable) = (true, store.last);
        shard.on_durable(now, store, out);
    });
    scene.cluster.pass(4_900);
    assert_eq!(scene.proposer(), 1);
    scene.cluster.pass(100);
    assert_eq!(scene.proposer(), 0);
}
