//! Resync: after an absence a server fetches what it missed by time, and nobody lists keys (rule R108).

use super::{Lab, QUORUM, anti_entropy::lab};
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

#[test]
fn an_interrupted_resync_goes_on() {
    for crashed in [1, 2, 3] {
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
        lab.stop(crashed, Stop::Kill);
        lab.start(crashed);
        lab.wait_ms(3_000);
        assert_equal_copies(&mut lab);
    }
}
