//! A key that a client has seen as expired stays gone.

use super::*;

/// What makes the key, a command that looks at it, and its reply without the key.
const LOOKS: [(&str, &str, &str); 10] = [
    ("SET k 1", "GET k", "nil"),
    ("SET k 1", "EXISTS k", "0"),
    ("SET k 1", "PTTL k", "-2"),
    ("SET k 1", "TYPE k", "none"),
    ("SET k 1", "MGET other k", "[nil nil]"),
    ("SET k 1", "GET other, GET k", "nil, nil"),
    ("SET k 1", "SET k 2 XX KEEPTTL", "nil"),
    ("SET k 1", "EVAL return(redis.call('exists','k')) 1 other", "0"),
    ("HSET k a 1", "HGET k a", "nil"),
    ("RPUSH k a", "LLEN k", "0"),
];

/// Makes a key that has expired only by the clock of the server that is ahead, if that is 400 ms.
fn expire(race: &mut Race, make: &str, ahead: usize) {
    let world = &mut race.lab.world;
    let at_ms = world.servers[ahead - 1].clock.steady_ms(world.queue.now_us()) + 30;
    assert!(race.send(ahead, &format!("DEL k, {make}, PEXPIREAT k {at_ms}")).ends_with('1'));
    race.lab.wait_ms(35);
}

/// How often a key was missed, and how often it was then found through another server.
fn misses_and_returns(is_namespace: bool, bug: Bug) -> (usize, usize) {
    let (mut misses, mut returns) = (0, 0);
    for ahead in 1..=4 {
        let mut race = Race::new(4, is_namespace, bug);
        race.lab.skew_ms(ahead, 400);
        race.lab.wait_ms(1_000);
        for (make, look, absent) in LOOKS {
            let look = &look.replace("other", "{k}other");
            expire(&mut race, make, ahead);
            if race.send(ahead, look) == absent {
                misses += 1;
                returns +=
                    usize::from(["EXISTS k", "PERSIST k"].map(|it| race.send(ahead % 4 + 1, it)) != ["0"; 2]);
            }
        }
    }
    (misses, returns)
}

#[test]
fn only_the_clock_of_the_proposer_ends_a_key() {
    assert_eq!(misses_and_returns(true, Bug::None), (LOOKS.len(), 0));
    assert!(misses_and_returns(true, Bug::ExpiryUndecided).1 > LOOKS.len());
}

#[test]
fn a_new_proposer_with_a_slower_clock_brings_no_key_back() {
    let returns = |bug, ahead| {
        let mut race = Race::new(3, true, bug);
        race.lab.skew_ms(ahead, 400);
        race.lab.wait_ms(1_000);
        expire(&mut race, "SET k 1", ahead);
        let is_missed = race.send(ahead, "EXISTS k other") == "0";
        race.lab.stop(ahead, Stop::Kill);
        is_missed && race.send(ahead % 3 + 1, "PERSIST k") == "1"
    };
    assert_eq!(
        [Bug::None, Bug::ExpiryUndecided].map(|bug| (1..=3).any(|ahead| returns(bug, ahead))),
        [false, true]
    );
}

#[test]
fn a_read_of_an_expired_key_survives_the_loss_of_any_other_server() {
    for (lost, is_namespace) in (1..=3).flat_map(|lost| [(lost, true), (lost, false)]) {
        let (mut race, via) = (Race::new(3, is_namespace, Bug::None), lost % 3 + 1);
        expire(&mut race, "SET k 1", via);
        race.lab.stop(lost, Stop::Kill);
        assert_eq!(race.send(via, "GET k"), "nil");
    }
}

#[test]
fn an_expired_key_of_the_sharded_keyspace_stays_gone() {
    let (misses, returns) = misses_and_returns(false, Bug::None);
    assert!(misses > 3 * LOOKS.len() && returns == 0, "{misses} {returns}");
    assert!(misses_and_returns(false, Bug::ExpiryUndecided).1 > LOOKS.len());
}

#[test]
fn a_read_does_not_miss_a_sharded_key_whose_extension_is_under_way() {
    let returns = |bug, proposer: usize| {
        let (mut race, via) = (Race::new(3, false, bug), proposer % 3 + 1);
        race.send(via, "SET k 1, PEXPIRE k 30");
        race.lab.wait_ms(5);
        let cuts = [via, via % 3 + 1].map(|to| (to, race.lab.cut(proposer, to)));
        let change = clockwise_commands::Change::Expire { ms: 9_000, from_now: true, only_if: None }.encode();
        let request = Request { key: "k".into(), op: Op::Rmw { change }, level: QUORUM, timeout_ms: 1_000 };
        race.lab.world.request_arrives(proposer - 1, 1_000, request, None);
        for (to, cut) in cuts {
            let end = clockwise_sim::event::FaultEnd::Link { from: proposer - 1, to: to - 1, cut };
            race.lab.world.queue.after(90_000, Event::FaultEnds(end));
        }
        race.lab.wait_ms(30);
        let first = race.send(via, "GET k");
        race.lab.wait_ms(200);
        first != race.send(via, "GET k")
    };
    assert_eq!(
        [Bug::None, Bug::ExpiryUndecided].map(|bug| (1..=3).any(|at| returns(bug, at))),
        [false, true]
    );
}

#[test]
fn a_sloppy_read_finds_a_key_expired_without_a_majority_of_its_owners() {
    let mut race = Race::new(5, false, Bug::None);
    let slot = clockwise_core::records::slot::Slot::of(b"k");
    let owners = Vec::from_iter((1..=5).filter(|it| race.lab.world.servers[it - 1].owns(slot)));
    race.send(owners[0], "SET k 1, PEXPIRE k 4000");
    race.connections[owners[0] - 1] = SimConnection::new(sloppy(0));
    owners[1..].iter().for_each(|owner| race.lab.stop(*owner, Stop::Kill));
    race.lab.wait_ms(3_900);
    assert_eq!(race.send(owners[0], "GET k"), "1");
    race.lab.wait_ms(200);
    assert_eq!(race.send(owners[0], "GET k"), "nil");
}

fn set_all_clocks(race: &mut Race, ahead_ms: i64) {
    let world = &mut race.lab.world;
    world.servers.iter_mut().for_each(|server| server.clock.jump(ahead_ms * 1_000, world.queue.now_us()));
    race.lab.wait_ms(2_000);
}

#[test]
fn a_sharded_key_that_was_found_expired_stays_gone_when_all_clocks_go_back() {
    let more = [("SET k 1", "DEL k", "0"), ("SET k 1", "DEL k other", "0"), ("SET k 1", "PERSIST k", "0")];
    // The keys expire by the passing of time, or by a leap of the clocks.
    for (ttl_ms, leap_ms) in [(30, 0), (30_000, 60_000)] {
        let mut race = Race::new(3, false, Bug::None);
        let looks = || LOOKS.into_iter().chain(more).enumerate();
        let named = |line: &str, at: usize| line.replace("other", "{k}other").replace('k', &format!("k{at}"));
        for (at, (make, ..)) in looks() {
            race.send(1, &named(&format!("{make}, PEXPIRE k {ttl_ms}"), at));
        }
        race.send(1, &format!("SET unread 1, PEXPIRE unread {ttl_ms}"));
        set_all_clocks(&mut race, leap_ms);
        race.lab.wait_ms(2_000);
        for (at, (_, look, absent)) in looks() {
            assert_eq!(race.send(at % 3 + 1, &named(look, at)), absent, "{look}");
        }
        set_all_clocks(&mut race, -60_000);
        for (at, (_, look, _)) in looks() {
            assert_eq!(race.send(2, &named("EXISTS k", at)), "0", "{look}");
        }
        assert_eq!(race.send(2, "EXISTS unread"), "1", "no command has found it expired");
    }
}
