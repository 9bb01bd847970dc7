//! Runs the buses of a keyspace under faults (rules R47 and R98 to R100). `CLOCKWISE_PUBSUB_SEEDS=FIRST..END` chooses other seeds.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod history;
mod world;

use clockwise_pubsub::{Bug, limits};
use history::{End, require};
use world::{OWNERS, SERVERS, STEP_MS, World, member};

/// All profiles have lost frames, and servers that disagree on the proposer.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Profile {
    Handovers,
    OrderlyStops,
    Crashes,
    /// Broken links, pauses, slow subscribers and dropped backlogs.
    Partitions,
}

fn inject_fault(world: &mut World, profile: Profile) {
    let (at, other, is_on) = (world.rng.usize(..SERVERS), world.rng.usize(..SERVERS), world.rng.u8(..3) == 0);
    match (profile, world.rng.u8(..8)) {
        _ if world.servers[at].bus.is_none() => world.start(at),
        (_, 0) => world.servers[at].proposer = other % OWNERS,
        (_, 1) => world.servers.iter_mut().for_each(|it| it.proposer = other % OWNERS),
        (Profile::OrderlyStops, 2 | 3) if (0..SERVERS).all(|it| world.serves(it)) => {
            world.servers[at].is_stopping = true
        }
        (Profile::Crashes, 2 | 3) if (0..SERVERS).all(|it| world.serves(it)) => world.crash(at),
        (Profile::Partitions, 2) => world.servers[at].is_deaf[other] ^= true,
        (Profile::Partitions, 3) => {
            (world.servers[at].is_deaf[other], world.servers[other].is_deaf[at]) = (true, true)
        }
        (Profile::Partitions, 4) => (0..SERVERS).for_each(|it| cut(world, at, it, is_on)),
        (Profile::Partitions, 5) => world.servers[at].is_paused = is_on,
        (Profile::Partitions, 6) => world.servers[at].is_backlogged = is_on,
        (Profile::Partitions, 7) if is_on => world.bus(at).drop_backlog(member(other)),
        _ => {}
    }
}

fn cut(world: &mut World, a: usize, b: usize, is_cut: bool) {
    (world.servers[a].is_deaf[b], world.servers[b].is_deaf[a]) = (is_cut, is_cut);
}

fn use_clients(world: &mut World) {
    let (at, channel, id) = (world.rng.usize(..SERVERS), world.rng.u8(..12), world.rng.usize(..40));
    match world.rng.u8(..40) {
        _ if !world.serves(at) => {}
        0 | 1 => world.subscribe(at, Some(channel).filter(|it| *it < 10).map(|it| it % 4)),
        2 if id < world.history.subscriptions.len() => world.end(id, End::Unsubscribed),
        3..20 => world.publish(at, channel % 4, 0),
        _ => {}
    }
    world.run_ms(STEP_MS);
}

fn run(seed: u64, profile: Profile, is_sharded: bool, bug: Option<Bug>) -> Result<(), String> {
    let world = &mut World::new(seed, bug);
    world.loss_percent = world.rng.u8(..3) * 4;
    (world.history.is_sharded, world.closes_when_cut_off) = (is_sharded, !is_sharded && seed % 2 == 1);
    let steps_per_fault = world.rng.u8(5..60);
    for _ in 0..world.rng.u16(100..600) {
        if world.rng.u8(..steps_per_fault) == 0 {
            inject_fault(world, profile);
        }
        use_clients(world);
    }
    for server in &mut world.servers {
        (server.is_deaf, server.is_paused, server.is_backlogged, server.proposer) =
            ([false; SERVERS], false, false, 1);
    }
    world.loss_percent = 0;
    for _ in 0..2 {
        (0..SERVERS).for_each(|at| {
            if world.servers[at].bus.is_none() {
                world.start(at)
            }
        });
        world.run_ms(4_000);
    }
    require(world.is_done() && (0..SERVERS).all(|it| world.serves(it)), || "progress".into())?;
    world.history.check_open_subscriptions()?;
    let (healed, gaps) = (world.step, world.history.gaps());
    require(gaps == 0 || matches!(profile, Profile::Crashes | Profile::Partitions), || {
        "gap: no server has failed".into()
    })?;
    (0..50).for_each(|_| use_clients(world));
    world.run_ms(1_000);
    require(world.is_done(), || "progress after the faults".into())?;
    world.history.check_publishers()?;
    world.history.check_open_subscriptions()?;
    world.history.check_counts(if profile == Profile::Handovers { 0 } else { healed }, 75)
}

fn check(profile: Profile) {
    let seeds = std::env::var("CLOCKWISE_PUBSUB_SEEDS").unwrap_or("0..60".into());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let runs = seeds.flat_map(|seed| [(seed, false), (seed, true)]);
    let failures = Vec::from_iter(runs.filter_map(|(seed, is_sharded)| {
        Some(format!("seed {seed}, sharded {is_sharded}: {}", run(seed, profile, is_sharded, None).err()?))
    }));
    assert!(failures.is_empty(), "{} failures: {:#?}", failures.len(), &failures[..failures.len().min(8)]);
}

#[test]
fn handovers_keep_one_order_and_true_counts() {
    check(Profile::Handovers);
}

#[test]
fn orderly_stops_have_no_gap() {
    check(Profile::OrderlyStops);
}

#[test]
fn crashes_leave_no_silent_gap() {
    check(Profile::Crashes);
}

#[test]
fn partitions_leave_no_silent_gap() {
    check(Profile::Partitions);
}

#[test]
fn injected_bugs_are_found() {
    for (bug, profile, violation) in [
        (Bug::NoRelay, Profile::Handovers, "loss"),
        (Bug::SilentTakeover, Profile::Crashes, "loss"),
        (Bug::SilentLoss, Profile::Crashes, "loss"),
        (Bug::ConfirmedEarly, Profile::Handovers, "gap"),
        (Bug::DuplicatesDelivered, Profile::Crashes, "repeat"),
    ] {
        assert!(
            (0..300).any(|seed| run(seed, profile, bug == Bug::SilentLoss, Some(bug))
                .is_err_and(|it| it.starts_with(violation))),
            "{bug:?}"
        );
    }
}

/// Server 0 is the sequencer, and server 4 has a subscriber.
fn with_subscriber() -> World {
    with_subscriber_in(false, true)
}

fn with_subscriber_in(is_sharded: bool, closes_when_cut_off: bool) -> World {
    let mut world = World::new(1, None);
    (world.history.is_sharded, world.closes_when_cut_off) = (is_sharded, closes_when_cut_off);
    world.subscribe(4, Some(1));
    world.run_ms(1_000);
    world
}

fn publish_for(world: &mut World, seconds: u64, padding: usize) {
    for _ in 0..2 * seconds {
        world.publish(0, 1, padding);
        world.run_ms(500);
    }
}

fn received_and_gaps(world: &World) -> (usize, usize) {
    (world.history.subscriptions[0].received.len(), world.history.gaps())
}

#[test]
fn messages_wait_for_a_broken_link_or_go_with_the_next_sequencer() {
    for is_healed in [true, false] {
        let world = &mut with_subscriber();
        cut(world, 0, 4, true);
        publish_for(world, 12, 0);
        cut(world, 0, 4, !is_healed);
        world.servers.iter_mut().for_each(|it| it.proposer = usize::from(!is_healed));
        publish_for(world, 2, 0);
        assert_eq!(received_and_gaps(world), (28, 0));
    }
}

#[test]
fn a_full_backlog_and_a_long_silence_are_gaps() {
    for (seconds, padding) in [(20, 1 << 20), (35, 0)] {
        let world = &mut with_subscriber();
        cut(world, 0, 4, true);
        publish_for(world, seconds, padding);
        assert!(world.bus(0).backlogs().all(|(bytes, _)| bytes <= limits::BACKLOG_BYTES));
        cut(world, 0, 4, padding == 0);
        world.run_ms(1_000);
        assert_eq!(received_and_gaps(world), (0, 1));
    }
}

#[test]
fn only_the_crash_of_the_sequencer_is_a_gap_also_without_further_messages() {
    for (crashed, gaps) in [(0, 1), (1, 0), (3, 0)] {
        let world = &mut with_subscriber();
        publish_for(world, 1, 0);
        world.crash(crashed);
        world.run_ms(3_000);
        assert_eq!(received_and_gaps(world), (2, gaps));
    }
}

#[test]
fn servers_without_a_subscriber_get_nothing_and_an_idle_bus_is_silent() {
    let world = &mut with_subscriber();
    let bytes = |world: &World| world.servers.each_ref().map(|it| it.received_bytes);
    let before = bytes(world);
    publish_for(world, 2, 100);
    let after = bytes(world);
    world.run_ms(5_000);
    assert_eq!((&after[1..4], bytes(world), received_and_gaps(world)), (&before[1..4], after, (4, 0)));
}

#[test]
fn caches_are_dropped_while_the_sequencer_is_unreachable_and_when_an_owner_fails_or_returns() {
    let world = &mut with_subscriber();
    let is_dropped = |world: &mut World| {
        let before = world.step;
        world.run_ms(1_500);
        world.servers[4].stale_step >= before
    };
    assert!(!is_dropped(world));
    world.crash(1);
    assert_eq!([is_dropped(world), is_dropped(world)], [true, false]);
    world.start(1);
    assert_eq!([is_dropped(world), is_dropped(world)], [true, false]);
    cut(world, 0, 4, true);
    assert_eq!([is_dropped(world), is_dropped(world), is_dropped(world)], [true; 3]);
}

#[test]
fn a_loss_after_a_forwarded_gap_is_another_gap() {
    let world = &mut with_subscriber();
    // The publisher does not hear that its first gap has been put in order.
    world.servers[1].is_deaf[0] = true;
    for gaps in 1..=2 {
        (0..1_000).for_each(|_| world.bus(1).publish_gap());
        world.run_ms(200);
        assert_eq!(world.history.gaps(), gaps);
        world.subscribe(4, Some(1));
        world.run_ms(300);
    }
}

#[test]
fn caches_are_dropped_while_an_owner_works_out_of_reach() {
    let world = &mut with_subscriber();
    cut(world, 1, 4, true);
    world.run_ms(2_000);
    world.servers[..4].iter_mut().for_each(|it| it.proposer = 1);
    for _ in 0..4 {
        let before = world.step;
        world.run_ms(1_500);
        assert!(world.servers[4].stale_step >= before);
    }
}

#[test]
fn a_server_that_ends_while_it_is_cut_off_loses_no_answered_message_silently() {
    // The publisher is the sequencer, another owner or no owner. It misses all servers, or only that of the subscriber.
    for (publisher, missed) in
        [(0, 0..SERVERS), (2, 0..SERVERS), (3, 0..SERVERS), (0, 4..SERVERS), (2, 4..SERVERS)]
    {
        for (is_orderly, (is_sharded, closes_when_cut_off)) in [true, false]
            .into_iter()
            .flat_map(|it| [(false, true), (false, false), (true, false)].map(|mode| (it, mode)))
        {
            let world = &mut with_subscriber_in(is_sharded, closes_when_cut_off);
            missed.clone().for_each(|other| cut(world, publisher, other, true));
            world.servers[publisher].proposer = publisher;
            for _ in 0..50 {
                world.publish(publisher, 1, 0);
                world.run_ms(100);
                // A subscriber that has had a gap comes back.
                if world.history.subscriptions.iter().all(|it| it.end.is_some()) {
                    world.subscribe(4, Some(1));
                }
            }
            if is_orderly {
                world.servers[publisher].is_stopping = true;
            } else {
                world.crash(publisher);
            }
            world.run_ms(1_000);
            assert!(world.servers[publisher].bus.is_none(), "the stop does not wait for the network");
            missed.clone().for_each(|other| cut(world, publisher, other, false));
            world.start(publisher);
            world.run_ms(4_000);
            assert_eq!(
                world.history.check_open_subscriptions(),
                Ok(()),
                "{publisher} {missed:?} {is_orderly} {is_sharded} {closes_when_cut_off}"
            );
        }
    }
}

#[test]
fn the_last_messages_of_a_server_that_never_returns_are_one_gap() {
    for (is_sharded, is_orderly) in [(true, true), (true, false), (false, true), (false, false)] {
        let world = &mut with_subscriber_in(is_sharded, false);
        (0..SERVERS).for_each(|other| cut(world, 3, other, true));
        world.publish(3, 1, 0);
        world.run_ms(4_000);
        assert!(world.history.messages[0].answered.is_some());
        match is_orderly {
            true => world.servers[3].is_stopping = true,
            false => world.crash(3),
        }
        world.run_ms(limits::LOST_MS);
        assert_eq!(received_and_gaps(world), (0, 1));
        world.subscribe(4, Some(1));
        world.run_ms(limits::BACKLOG_MS + 2 * limits::LOST_MS);
        assert_eq!(world.history.gaps(), 1);
    }
}

#[test]
fn a_short_outage_delays_sharded_messages_which_count_as_delivered() {
    let world = &mut with_subscriber_in(true, false);
    cut(world, 0, 4, true);
    publish_for(world, 8, 0);
    cut(world, 0, 4, false);
    world.run_ms(1_000);
    assert_eq!(received_and_gaps(world), (16, 0));
    assert!(world.history.messages.iter().all(|it| it.count == 1));
}
