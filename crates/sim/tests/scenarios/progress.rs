//! Commands end in time: after a restart, beside small tables, as listings of many keys, and if a flush fits into neither one batch nor
//! the cache.

use clockwise_core::{
    bug::Bug,
    protocol::request::Level,
    records::{key::Namespace, slot::Slot},
    shard::Capacity,
};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::{Profile, RunPlan},
    run::run_plan,
    server::Stop,
    world::World,
};
use fastrand::Rng;

/// Sends a command until it succeeds, for at most a minute.
pub fn succeed(world: &mut World, calls: &mut Calls, target: ProbeTarget, command: &str) -> Vec<String> {
    let (until_us, mut error) = (world.queue.now_us() + 60_000_000, String::new());
    loop {
        let call = calls.send(world, target, command);
        while !calls.replies.contains_key(&call) {
            assert!(calls.step(world), "{:?}", world.broken);
            assert!(world.queue.now_us() < until_us, "{command:.20} at {target:?}: {error}");
        }
        match calls.replies[&call][0].reply.clone() {
            Ok(reply) => return reply,
            Err(text) => error = text,
        }
        world.run_for(100_000);
    }
}

#[test]
#[ignore = "long: values of 8 MiB"]
fn a_flush_of_many_keys_and_a_long_value_ends() {
    for seed in [1, 6, 8, 9] {
        // `FLUSHALL` is a change of database 0, which holds Redis commands only in such a profile.
        let plan = RunPlan { seed, profile: Profile::NamespacesThree, ..RunPlan::quiet(3, Bug::None) };
        let mut world = World::new(plan, false);
        let mut calls = Calls::new(Rng::with_seed(seed));
        world.run_for(1_000_000);
        let namespace = Namespace::new(1, 77).filter(|_| seed % 4 > 0);
        let target = ProbeTarget {
            server: seed as usize % 3,
            namespace,
            level: Level::SLOPPY,
            slots: (Slot::FIRST, Slot::LAST),
        };
        for part in 0..11 {
            let pairs: String = (0..100).map(|key| format!(" {part}:{key} v")).collect();
            succeed(&mut world, &mut calls, target, &format!("MSET{pairs}"));
        }
        succeed(&mut world, &mut calls, target, &format!("SET long {}", "_".repeat(8 << 20)));
        for server in 0..3 {
            world.servers[server].disk_slowness = [1, 30, 200][seed as usize / 4];
            world.network.busy(server, [0, 200, 2_000][seed as usize / 4]);
        }
        succeed(&mut world, &mut calls, target, "FLUSHALL");
        assert_eq!(succeed(&mut world, &mut calls, target, "KEYS *"), [""; 0], "seed {seed}");
    }
}

/// The seeds give listings more time if limits are tiny, so this test holds their cost with the real ones. One server is down, and the
/// others have just restarted.
#[test]
fn concurrent_listings_of_many_keys_end_within_200_ms() {
    const KEYS: usize = 5_000;
    for namespace in [None, Namespace::new(1, 77)] {
        let plan = RunPlan { profile: Profile::NamespacesThree, ..RunPlan::quiet(3, Bug::None) };
        let (mut world, mut calls) = (World::new(plan, false), Calls::new(Rng::with_seed(1)));
        let slot = namespace.map_or(Slot::of(b"k"), Slot::from);
        let at = |server| ProbeTarget { server, namespace, level: Level::DEFAULT, slots: (slot, slot) };
        world.run_for(1_000_000);
        for part in 0..KEYS / 500 {
            let pairs: String = (0..500).map(|key| format!(" {{k}}{part}:{key} v")).collect();
            succeed(&mut world, &mut calls, at(0), &format!("MSET{pairs}"));
        }
        world.run_for(1_000_000);
        (0..3).for_each(|server| world.stop_server(server, Stop::Kill));
        (0..2).for_each(|server| world.start_server(server));
        succeed(&mut world, &mut calls, at(0), "INCR {k}count");

        let (began_us, count) = (world.queue.now_us(), vec![(KEYS + 1).to_string()]);
        let commands = ["KEYS *", if namespace.is_some() { "DBSIZE" } else { "KEYS *" }];
        let open = [0, 1].map(|server| commands.map(|it| calls.send(&mut world, at(server), it)));
        for call in open.into_iter().flatten() {
            while !calls.replies.contains_key(&call) {
                assert!(calls.step(&mut world), "{:?}", world.broken);
                assert!(world.queue.now_us() < began_us + 200_000, "{namespace:?}");
            }
            let reply = calls.replies[&call][0].reply.as_ref().unwrap();
            assert!(reply.len() == KEYS + 1 || *reply == count, "{} words in {namespace:?}", reply.len());
        }
    }
}

/// Rule R30. The retries of different keys could push each other out of a small table of promises.
#[test]
fn retries_do_not_end_in_congestion_collapse() {
    let rejected_requests = |plan| {
        let capacity = Capacity { promises: 2, ..Capacity::default() };
        let report = run_plan(RunPlan { level: Level::SLOPPY, capacity, ..plan }, false);
        assert!(report.violations.is_empty(), "seed {}: {:#?}", report.seed, report.violations.first());
        // Without faults, only the full table makes a request fail.
        let [done, rejected, _] = report.outcomes;
        assert!(done > 3 * rejected, "seed {}: {done} done, {rejected} rejected", report.seed);
        rejected
    };
    let plans =
        (1_798_594_832_575..).take(2_000).map(|seed| RunPlan::new(Profile::AppsHealthy, seed, Bug::None));
    let crowded = plans.filter(|plan| plan.shards == [1; 3] && plan.clients >= 20);
    assert!(crowded.take(10).map(rejected_requests).sum::<u64>() > 0, "no seed fills the table");
}

/// One server is down. The others lose power at some moment of a batch. Returns the longest time that the next batch takes.
fn longest_wait_after_restart_us(bug: Bug) -> u64 {
    const BATCH: &str = "MULTI; INCR {k}a; INCR {k}b; EXEC";
    let mut world = World::new(RunPlan::quiet(3, bug), false);
    let mut calls = Calls::new(Rng::with_seed(1));
    let target =
        ProbeTarget { server: 0, namespace: None, level: Level::SLOPPY, slots: (Slot::FIRST, Slot::LAST) };
    world.stop_server(2, Stop::Kill);
    succeed(&mut world, &mut calls, target, BATCH);
    let wait_us = |cut_us| {
        // Batches are attached again after this time.
        world.run_for(5_000_000);
        calls.send(&mut world, target, BATCH);
        world.run_for(cut_us);
        (0..2).for_each(|server| world.stop_server(server, Stop::Power));
        (0..2).for_each(|server| world.start_server(server));
        let began_us = world.queue.now_us();
        succeed(&mut world, &mut calls, target, BATCH);
        world.queue.now_us() - began_us
    };
    (500..1_500).step_by(150).map(wait_us).max().unwrap()
}

/// Rule R53.
#[test]
fn a_blocked_request_does_not_keep_an_owner_from_settling_after_a_restart() {
    let [right, wrong] = [Bug::None, Bug::SettleOutbid].map(longest_wait_after_restart_us);
    assert!(right < 1_000_000 && wrong > 1_000_000, "{right} us, and {wrong} us with the bug");
}

/// Rule R53. The proposer dies at some moment of a batch. A round trip between the others is longer than a back-off.
#[test]
fn blocked_requests_do_not_keep_a_distant_owner_from_settling() {
    const BATCH: &str = "MULTI; INCR {k}a; INCR {k}b; EXEC";
    let wait_us = |bug, case: usize| {
        let mut plan = RunPlan::quiet(3, bug);
        (plan.style.delay_low_us, plan.style.delay_high_us) = (20_000, 30_000);
        let (mut world, mut calls) = (World::new(plan, false), Calls::new(Rng::with_seed(1)));
        let at = |server| ProbeTarget {
            server,
            namespace: None,
            level: Level::SLOPPY,
            slots: (Slot::FIRST, Slot::LAST),
        };
        let (dying, unreached) = (case % 3, (case + 1 + case / 3 % 2) % 3);
        world.run_for(2_000_000);
        succeed(&mut world, &mut calls, at(dying), BATCH);
        world.run_for(1_000_000);
        world.network.slow(dying, unreached, 1_000);
        calls.send(&mut world, at(dying), BATCH);
        world.run_for([35_000, 95_000][case / 6]);
        world.stop_server(dying, Stop::Kill);
        let began_us = world.queue.now_us();
        for command in ["INCR {k}a", "INCR {k}b"] {
            calls.send(&mut world, at(unreached), command);
        }
        succeed(&mut world, &mut calls, at(unreached), BATCH);
        world.queue.now_us() - began_us
    };
    let [right, wrong] =
        [Bug::None, Bug::SettleOutbid].map(|bug| Vec::from_iter((0..12).map(|case| wait_us(bug, case))));
    let is_in_time = |waits: &[u64]| waits.iter().all(|us| *us < 1_000_000);
    assert!(is_in_time(&right) && !is_in_time(&wrong), "{right:?} us, and {wrong:?} us with the bug");
}
