//! A flush of the sharded keyspace beside other clients, while a server is away or dies, or the layout changes.

use super::{ALL, ONE, QUORUM, STRICT, progress::succeed};
use clockwise_core::{bug::Bug, membership::layout_log::LayoutChange, records::slot::Slot};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::{Profile, RunPlan},
    server::Stop,
    world::World,
};
use fastrand::Rng;

const KEYS: usize = 300;
/// The keys that a transaction raises together during the flush.
const COUNTERS: &str = "MULTI; INCR left; INCR right; EXEC";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Trouble {
    None,
    Away,
    PowerLoss,
    NewLayout,
}

fn flush_with(trouble: Trouble, seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let (servers, replicas) = [(3, 3), (5, 3), (5, 5)][seed as usize % 3];
    let mut plan = RunPlan {
        seed,
        profile: Profile::NamespacesThree,
        replicas,
        shards: (0..servers).map(|_| rng.u16(1..=2)).collect(),
        anti_entropy: true,
        gc: true,
        skew_us: 200_000,
        ..RunPlan::quiet(servers, Bug::None)
    };
    (plan.style.delay_high_us, plan.style.double_per_mille) = (2_000, 50);
    let (mut world, mut calls) = (World::new(plan, false), Calls::new(rng.fork()));
    let at = |server, level| ProbeTarget { server, namespace: None, level, slots: (Slot::FIRST, Slot::LAST) };
    let (victim, level) = (servers - 1, if seed % 4 == 3 { QUORUM } else { STRICT });
    world.run_for(1_000_000);
    let sets: Vec<String> = (0..KEYS).map(|key| format!("SET old:{key} v EX {}", 600 + key)).collect();
    let fields: String = (0..300).map(|field| format!(" f{field} {}", "_".repeat(100))).collect();
    for command in sets.iter().cloned().chain([format!("HSET old:hash{fields}"), "INCR old:count".into()]) {
        succeed(&mut world, &mut calls, at(rng.usize(..servers), STRICT), &command);
    }
    if trouble == Trouble::Away {
        world.stop_server(victim, Stop::Clean);
        world.run_for(4_000_000);
    }

    let (trouble_us, began_us) = (world.queue.now_us() + rng.u64(..80_000), world.queue.now_us());
    let mut flush = calls.send(&mut world, at(0, level), "FLUSHALL");
    let (mut other, mut is_due, mut failures) = (calls.send(&mut world, at(1, STRICT), COUNTERS), true, 0);
    while calls.replies.get(&flush).is_none_or(|replies| replies[0].reply.is_err()) {
        assert!(calls.step(&mut world) && world.queue.now_us() < began_us + 10_000_000, "{:?}", world.broken);
        if calls.replies.get(&flush).is_some_and(|replies| replies[0].reply.is_err()) {
            assert!(matches!(trouble, Trouble::PowerLoss), "seed {seed}: {}", calls.replies[&flush][0]);
            (flush, failures) = (calls.send(&mut world, at(0, level), "FLUSHALL"), failures + 1);
        }
        if calls.replies.contains_key(&other) {
            other = calls.send(&mut world, at(1, STRICT), COUNTERS);
        }
        if world.queue.now_us() >= trouble_us && std::mem::take(&mut is_due) {
            let (on, mut wanted) = (world.record.epoch(), world.record.layout().spec().clone());
            wanted.members[0].weight *= 2;
            match trouble {
                Trouble::PowerLoss => world.stop_server(victim, Stop::Power),
                Trouble::NewLayout => {
                    world.change_layout(0, LayoutChange::Begin { on, wanted, dead: Vec::new() }).unwrap()
                }
                Trouble::None | Trouble::Away => {}
            }
        }
    }
    assert!(failures <= 2, "{trouble:?}, seed {seed}");

    // No tombstone of the flush may turn up later and beat these.
    let taken: Vec<String> = (0..KEYS).step_by(30).map(|key| format!("old:{key}")).collect();
    for key in &taken {
        let reply = succeed(&mut world, &mut calls, at(1, STRICT), &format!("SET {key} new NX"));
        assert_eq!(reply, ["OK"], "{trouble:?}, seed {seed}: {key}");
    }
    if world.servers[victim].process.is_none() {
        world.start_server(victim);
    }
    world.run_for(8_000_000);
    for target in [at(victim, ONE), at(0, ALL)] {
        let mut keys = succeed(&mut world, &mut calls, target, "KEYS old:*");
        keys.sort_by_key(|key| (key.len(), key.clone()));
        assert_eq!(keys, taken, "{trouble:?}, seed {seed}");
    }
}

fn flush_with_each_trouble(seed: u64) {
    for trouble in [Trouble::None, Trouble::Away, Trouble::PowerLoss, Trouble::NewLayout] {
        flush_with(trouble, seed);
    }
}

#[test]
fn a_flush_deletes_all_earlier_keys_and_no_later_one() {
    flush_with_each_trouble(1);
}

#[test]
#[ignore = "long: many seeds"]
fn a_flush_deletes_all_earlier_keys_and_no_later_one_with_many_seeds() {
    (2..26).for_each(flush_with_each_trouble);
}
