//! Resync: after an absence a server fetches what it missed by time, and nobody lists keys.

use super::{Lab, ONE, QUORUM, anti_entropy::lab};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Op},
    records::slot::Slot,
};
use clockwise_sim::server::Stop;
use std::ops::Range;

fn write(lab: &mut Lab, keys: Range<u32>) {
    for key in keys {
        lab.use_key(&format!("{{tag}}{key}"));
        match key % 7 {
            0 => _ = lab.ask(1, Op::Delete { basis: Basis::Plain }, QUORUM, None),
            _ => _ = lab.set(1 + key as usize % 2, QUORUM),
        }
    }
}

fn filled(keys: u32) -> Lab {
    let mut lab = lab(Bug::None);
    write(&mut lab, 0..keys);
    lab.wait_ms(3_000);
    lab
}

/// The keys that these servers had listed, and the records that they fetched.
fn cost(lab: &Lab, servers: usize) -> (u64, u64) {
    let stats = lab.world.servers[..servers].iter().flat_map(|server| server.stats());
    stats.fold((0, 0), |sum, it| (sum.0 + it.exchange.keys_listed, sum.1 + it.exchange.records_fetched))
}

fn assert_equal_copies(lab: &mut Lab) {
    let now_us = lab.world.queue.now_us();
    let mut records = |server: usize| lab.world.servers[server].records_of(Slot::of(b"tag"), now_us);
    assert!(records(0).is_some_and(|records| !records.is_empty()));
    assert!(records(0) == records(2) && records(1) == records(2));
}

#[test]
fn a_restart_costs_the_missed_writes_whatever_is_stored() {
    for keys in [150, 1_500] {
        let mut lab = filled(keys);
        lab.stop(3, Stop::Kill);
        lab.wait_ms(100);
        write(&mut lab, keys - 35..keys + 35);
        let before = cost(&lab, 2);
        lab.start(3);
        lab.wait_ms(1_500);
        assert_equal_copies(&mut lab);
        let after = cost(&lab, 3);
        assert!(after.0 == before.0 && (60..=70).contains(&(after.1 - before.1)), "{before:?} {after:?}");
    }
}

#[test]
fn a_healed_partition_costs_the_missed_writes() {
    let mut lab = filled(1_500);
    let links = [(1, 3), (3, 1), (2, 3), (3, 2)].map(|(from, to)| (from, to, lab.cut(from, to)));
    write(&mut lab, 1_150..1_850);
    lab.wait_ms(20_000);
    let before = cost(&lab, 3);
    links.into_iter().for_each(|(from, to, cut)| lab.heal(from, to, cut));
    lab.wait_ms(4_000);
    assert_equal_copies(&mut lab);
    let after = cost(&lab, 3);
    assert!(after.0 == before.0 && after.1 - before.1 <= 700, "{before:?} {after:?}");
}

/// Server 3 has fetched a part of what it missed.
fn resyncing() -> Lab {
    let mut lab = filled(50);
    lab.stop(3, Stop::Kill);
    write(&mut lab, 25..1_000);
    lab.world.start_server(2);
    let fetched = |lab: &Lab| cost(lab, 3).1 - cost(lab, 2).1;
    for _ in 0..3_000 {
        if fetched(&lab) == 0 {
            lab.wait_ms(1);
        }
    }
    assert!((1..800).contains(&fetched(&lab)), "under way: {}", fetched(&lab));
    lab
}

fn awaits_resync(lab: &Lab) -> bool {
    lab.world.servers[2].process.as_ref().unwrap().units[0].shard.awaits_resync()
}

#[test]
fn an_interrupted_resync_goes_on() {
    for crashed in [1, 2, 3] {
        let mut lab = resyncing();
        lab.stop(crashed, Stop::Kill);
        lab.start(crashed);
        lab.wait_ms(3_000);
        assert_equal_copies(&mut lab);
    }
}

#[test]
fn a_resync_that_meets_a_full_disk_goes_on() {
    let mut lab = filled(50);
    lab.stop(3, Stop::Kill);
    write(&mut lab, 25..1_000);
    lab.world.servers[2].disk.files.fill(true);
    lab.start(3);
    lab.wait_ms(10_000);
    let backlog = |lab: &Lab| {
        lab.world.servers[2].process.as_ref().unwrap().units[0].shard.shard_fitness().backlog_slots
    };
    assert!(backlog(&lab) > 0);
    lab.world.servers[2].disk.files.fill(false);
    lab.wait_ms(10_000);
    assert_equal_copies(&mut lab);
    assert_eq!(backlog(&lab), 0);
}

#[test]
fn a_resync_ends_although_its_first_source_stays_down() {
    // Both runs are the same until the stop, so one of them stops the source.
    for (down, other) in [(1, 2), (2, 1)] {
        let mut lab = resyncing();
        lab.stop(down, Stop::Kill);
        lab.wait_ms(5_000);
        let now_us = lab.world.queue.now_us();
        let [theirs, own] =
            [other, 3].map(|it| lab.world.servers[it - 1].records_of(Slot::of(b"tag"), now_us).unwrap());
        assert!(theirs == own && !awaits_resync(&lab), "without s{down}");
    }
}

#[test]
fn a_slot_returns_to_the_backlog_only_if_much_is_new() {
    for (unshared, returns) in [(1, false), (200, true)] {
        let mut lab = filled(50);
        lab.stop(3, Stop::Kill);
        write(&mut lab, 50..450);
        lab.cut(1, 2);
        lab.cut(2, 1);
        for key in 0..2 * unshared {
            lab.use_key(&format!("{{tag}}unshared{key}"));
            lab.set(1 + key % 2, ONE);
        }
        lab.world.start_server(2);
        let (until_us, mut states) = (lab.world.queue.now_us() + 3_000_000, vec![true]);
        while lab.world.queue.now_us() < until_us && lab.world.step() {
            states.push(lab.world.servers[2].process.is_none() || awaits_resync(&lab));
        }
        states.dedup();
        assert_eq!(states, [true, false].repeat(1 + usize::from(returns)), "{unshared}");
    }
}
