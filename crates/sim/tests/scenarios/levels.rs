//! All pairs of R and W for N = 3, with none, one and two servers stopped; and two sites at different levels.

use super::{Lab, QUORUM, plain};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Need, Op},
    records::slot::Slot,
};
use clockwise_sim::{client::ClientAnswer, network::Cut, profile::RunPlan, server::Stop};

fn level(count: u8) -> Level {
    Level { need: Need::Count(count), strict: true }
}

/// Writes through s1 so that only as many servers have the value as the level demands. Then reads through s3, which
/// gets the value last. Returns whether the read returned the older value.
fn reads_stale(lab: &mut Lab, read: u8, write: u8) -> bool {
    lab.set(1, level(3));
    let unreached: Vec<usize> = [3, 2].into_iter().take(3 - usize::from(write)).collect();
    let cuts: Vec<u64> = unreached.iter().map(|to| lab.cut(1, *to)).collect();
    let number = lab.set(1, level(write));
    // Frames in flight are lost with their links.
    for (to, cut) in unreached.into_iter().zip(cuts) {
        lab.world.break_link(0, to - 1);
        lab.heal(1, to, cut);
    }
    lab.wait_ms(300);
    let stale = lab.values(3, level(read)) != [number];
    assert_eq!(lab.values(3, level(3)), [number], "R={read} W={write}: it is there in the end");
    stale
}

#[test]
fn reads_are_stale_only_where_the_levels_do_not_overlap() {
    for (read, write) in (1..=3).flat_map(|read| (1..=3).map(move |write| (read, write))) {
        let mut lab = Lab::new(3, Bug::None);
        let stale = reads_stale(&mut lab, read, write);
        if read + write > 3 {
            assert!(!stale, "R={read} W={write} overlap");
        } else if read == 1 {
            // With R=2 and W=1, the read may happen to ask the one server that has the value.
            assert!(stale, "R={read} W={write}: these levels allow a stale read, which must show here");
        }
    }
}

#[test]
fn two_readers_can_miss_what_one_server_has() {
    let mut lab = Lab::new(3, Bug::None);
    let old = lab.set(1, level(3));
    let cuts = [lab.cut(1, 2), lab.cut(1, 3)];
    let new = lab.set(1, level(1));
    // With R=2 through s3, the answers of s3 and s2 count, because the answer of s1 is still on its way.
    assert_eq!(lab.values(3, level(2)), [old]);
    lab.heal(1, 2, cuts[0]);
    lab.heal(1, 3, cuts[1]);
    lab.wait_ms(50);
    assert_eq!(lab.values(3, level(3)), [new]);
}

#[test]
fn a_level_is_met_exactly_while_enough_servers_run() {
    for stopped in 0..3u8 {
        let mut lab = Lab::new(3, Bug::None);
        lab.set(1, level(3));
        (0..stopped).for_each(|index| lab.stop(3 - usize::from(index), Stop::Kill));
        lab.wait_ms(100);
        for count in 1..=3 {
            let possible = count <= 3 - stopped;
            let wrote = matches!(lab.ask(1, plain(), level(count), None), Some(ClientAnswer::Written { .. }));
            assert_eq!(wrote, possible, "W={count}, {stopped} stopped");
            let read = matches!(lab.ask(1, Op::Get, level(count), None), Some(ClientAnswer::Read { .. }));
            assert_eq!(read, possible, "R={count}, {stopped} stopped");
        }
    }
}

#[test]
fn one_acknowledgement_is_enough_for_w_1() {
    let mut lab = Lab::new(3, Bug::None);
    let (_, _) = (lab.cut(1, 2), lab.cut(1, 3));
    let began_us = lab.world.queue.now_us();
    lab.set(1, level(1));
    assert!(lab.world.queue.now_us() - began_us < 3_000, "it waited for nobody");
}

/// Each owner in turn misses a write. Returns how often a server that is no owner then reads the older value.
fn stale_direct_reads(bug: Bug) -> usize {
    let is_stale = |behind: &usize| {
        let mut lab = Lab::new(5, bug);
        let (layout, slot) = (lab.world.record.layout(), Slot::of(&lab.world.history.keys[lab.key].name));
        let [behind, writer] = [*behind, (behind + 1) % 3].map(|at| layout.owners(slot)[at].0 as usize);
        let reader = layout.stand_ins(slot)[0].0 as usize;
        lab.wait_ms(5_000);
        lab.set(writer, level(3));
        lab.cut(writer, behind);
        let number = lab.set(writer, QUORUM);
        lab.values(reader, QUORUM) != [number]
    };
    (0..3).filter(is_stale).count()
}

#[test]
fn a_direct_read_finds_a_write_that_one_owner_has_missed() {
    assert_eq!([Bug::None, Bug::HeadsNotCompared].map(stale_direct_reads), [0, 1]);
}

#[test]
fn sites_that_were_apart_agree_on_the_later_write_and_lose_no_other() {
    const LOCAL: Level = Level { need: Need::LocalQuorum, strict: true };
    let mut lab =
        Lab::planned(RunPlan { places: 2, replicas: 5, anti_entropy: true, ..RunPlan::quiet(5, Bug::None) });
    let (large, small) = ([1, 3, 5], [2, 4]);
    let links = Vec::from_iter(large.iter().flat_map(|&a| small.iter().flat_map(move |&b| [(a, b), (b, a)])));
    lab.wait_ms(1_000);
    links.iter().for_each(|&(from, to)| _ = lab.world.network.cut(from - 1, to - 1, Cut::Stall));
    lab.wait_ms(5_000);
    // The small site has lowered its level, and the large one goes on at the default.
    let mut last = Vec::new();
    for (key, writers) in [("only-small", &[2][..]), ("small-last", &[1, 2]), ("large-last", &[2, 1])] {
        lab.use_key(key);
        let change = lab.ask(2, Op::Rmw { change: Default::default() }, LOCAL, None);
        assert!(matches!(change, Some(ClientAnswer::Rejected(_))), "only a majority decides: {change:?}");
        let mut value = 0;
        for &server in writers {
            let level = if small.contains(&server) { LOCAL } else { Level::DEFAULT };
            value = lab.set(server, level);
            assert_eq!(lab.values(server + 2, level), [value], "{key}: each site reads its own write");
            lab.wait_ms(20);
        }
        last.push((lab.key, value));
    }
    // What has waited on the links is lost.
    for server in small {
        lab.stop(server, Stop::Kill);
    }
    lab.world.network.calm(lab.world.queue.now_us());
    small.into_iter().for_each(|server| lab.start(server));
    lab.wait_ms(60_000);
    for (key, value) in last {
        lab.key = key;
        (1..=5).for_each(|server| assert_eq!(lab.values(server, level(1)), [value], "{key} at s{server}"));
    }
}
