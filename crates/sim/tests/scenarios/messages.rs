//! Proposers publish the messages of decided changes: once, and never those of a change that was not applied (rule R101).

use crate::progress::succeed;
use clockwise_commands::Publication;
use clockwise_core::{bug::Bug, key::Namespace, request::Level, slot::Slot, varint::Reader};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::RunPlan,
    server::Stop,
    world::World,
};
use fastrand::Rng;
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Faults {
    None,
    SlowLinks,
    Crashes,
}

/// Each change appends its number to a list, and publishes it. Returns the list, the messages, and whether a gap was reported.
fn run(seed: u64, faults: Faults) -> (Vec<String>, Vec<String>, bool) {
    let mut world = World::new(RunPlan { seed, ..RunPlan::quiet(3, Bug::None) }, false);
    let (mut calls, mut rng) = (Calls::new(Rng::with_seed(seed)), Rng::with_seed(seed));
    let at = |server| ProbeTarget {
        server,
        namespace: Namespace::new(1, 77),
        level: Level::DEFAULT,
        slots: (Slot::FIRST, Slot::LAST),
    };
    let pass = |world: &mut World, calls: &mut Calls, us: u64| {
        let until_us = world.queue.now_us() + us;
        while world.queue.now_us() < until_us {
            assert!(calls.step(world), "{:?}", world.broken);
        }
    };
    world.run_for(1_000_000);
    for number in 0..60 {
        let (server, other) = (rng.usize(..3), rng.usize(..3));
        let script =
            format!("EVAL redis.call('RPUSH','log',{number})redis.call('PUBLISH','c',{number}) 1 log");
        calls.send(
            &mut world,
            at(server),
            &if rng.bool() { script } else { format!("MULTI; RPUSH log {number}; PUBLISH c {number}; EXEC") },
        );
        world.run_for(rng.u64(..1_500));
        match (faults, rng.u8(..6)) {
            (_, 0 | 1) => pass(&mut world, &mut calls, rng.u64(..600_000)),
            (Faults::SlowLinks, 2) if server != other => {
                world.network.slow(server, other, [1, 1_000, 10_000][rng.usize(..3)])
            }
            (Faults::Crashes, 2) => {
                world.stop_server(other, Stop::Power);
                world.start_server(other);
            }
            _ => {}
        }
    }
    (0..9).filter(|link| link % 4 > 0).for_each(|link| world.network.slow(link / 3, link % 3, 1));
    pass(&mut world, &mut calls, 15_000_000);
    let applied = succeed(&mut world, &mut calls, at(0), "LRANGE log 0 -1");
    let messages = world.published.iter().filter_map(|it| Publication::decode(&mut Reader::new(it.clone())));
    (
        applied,
        messages.map(|it| String::from_utf8_lossy(&it.message).into()).collect(),
        world.published.iter().any(|it| it.is_empty()),
    )
}

#[test]
fn messages_belong_to_applied_changes_and_only_a_crash_loses_one_unreported() {
    for (seed, faults) in (0..30).zip([Faults::None, Faults::SlowLinks, Faults::Crashes].into_iter().cycle())
    {
        let (applied, published, has_gap) = run(seed, faults);
        let case = format!("seed {seed} with {faults:?}: {published:?} of {applied:?}");
        assert!(!published.is_empty() && BTreeSet::from_iter(&published).len() == published.len(), "{case}");
        assert!(published.iter().all(|it| applied.contains(it)), "{case}");
        assert!(faults == Faults::Crashes || has_gap || published.len() == applied.len(), "{case}");
        assert!(faults != Faults::None || published == applied && applied.len() == 60, "{case}");
    }
}
