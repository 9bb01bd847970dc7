//! One of three owners has a slow disk, or has missed writes. Commands with many keys or pages do not wait for it.

use clockwise_core::{
    bug::Bug,
    protocol::request::Level,
    records::{key::Namespace, slot::Slot},
};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::{Profile, RunPlan},
    server::Stop,
    world::World,
};
use fastrand::Rng;

const SMALL_BATCH_KEYS: usize = 16;

struct Owners {
    world: World,
    calls: Calls,
    /// The usual proposer comes first.
    servers: [usize; 3],
}

impl Owners {
    fn new(plan: RunPlan) -> Owners {
        let mut world = World::new(RunPlan { profile: Profile::NamespacesThree, ..plan }, false);
        world.run_for(4_000_000);
        let servers = [0, 1, 2].map(|at| world.record.layout().owners(Slot::of(b"k"))[at].0 as usize - 1);
        Owners { world, calls: Calls::new(Rng::with_seed(1)), servers }
    }

    /// Sends a command to the namespace through an owner. Returns its reply, and its time in milliseconds.
    fn time(&mut self, owner: usize, command: &str) -> (Vec<String>, u64) {
        let (slot, server) = (Slot::of(b"k"), self.servers[owner]);
        let namespace = Namespace::new(1, slot.number());
        let target = ProbeTarget { server, namespace, level: Level::MAJORITY, slots: (slot, slot) };
        let (began_us, call) = (self.world.queue.now_us(), self.calls.send(&mut self.world, target, command));
        while !self.calls.replies.contains_key(&call) {
            assert!(self.calls.step(&mut self.world), "{:?}", self.world.broken);
        }
        let reply = self.calls.replies[&call][0].reply.clone();
        (
            reply.unwrap_or_else(|error| panic!("{command:.20}: {error}")),
            (self.world.queue.now_us() - began_us) / 1_000,
        )
    }
}

#[test]
fn a_large_change_does_not_wait_for_a_slow_disk() {
    for slow in [1, 2] {
        let mut plan = RunPlan::quiet(3, Bug::None);
        plan.capacity.small_batch_keys = SMALL_BATCH_KEYS;
        let mut owners = Owners::new(plan);
        // A sync takes about a second.
        owners.world.servers[owners.servers[slow]].disk_slowness = 3_000;
        for round in 0..8 {
            let pairs = String::from_iter((0..2 * SMALL_BATCH_KEYS).map(|key| format!(" {key} {round}")));
            for command in [&format!("MSET{pairs}"), "INCR 0", "DBSIZE"] {
                let (_, took_ms) = owners.time(0, command);
                assert!(took_ms < 50, "{command:.8} in round {round}: {took_ms} ms");
            }
            owners.world.run_for(300_000);
        }
        owners.world.servers[owners.servers[slow]].disk_slowness = 1;
        owners.world.run_for(15_000_000);
        owners.world.stop_server(owners.servers[0], Stop::Kill);
        assert_eq!(owners.time(slow, "MGET 0 1").0, ["8", "7"]);
    }
}

/// The third owner stops, so that every majority needs the one that has returned.
#[test]
fn the_pages_that_an_owner_has_missed_are_repaired_together() {
    for (write, read) in [
        ("RPUSH c #", "LRANGE c 0 -1"),
        ("RPUSH c #", "LPOS c x"),
        ("SADD c #", "SUNIONSTORE d c"),
        ("ZADD c 1 #", "ZRANGE c 0 -1"),
        ("XADD c * f #", "XRANGE c - +"),
    ] {
        let mut owners = Owners::new(RunPlan::quiet(3, Bug::None));
        owners.world.stop_server(owners.servers[0], Stop::Kill);
        for item in 0..60 {
            owners.time(1, &write.replace('#', &format!("{item:03000}")));
        }
        let (items, _) = owners.time(1, read);
        owners.world.start_server(owners.servers[0]);
        owners.world.run_for(400_000);
        owners.world.stop_server(owners.servers[2], Stop::Kill);
        let (found, took_ms) = owners.time(0, read);
        assert!(found == items, "{read}");
        // A round for each page would take over a second.
        assert!(took_ms < 400, "{read}: {took_ms} ms");
    }
}
