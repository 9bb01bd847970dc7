//! Expired values leave while GC waits for an owner or for the clocks, and nothing else does (rules R140 and R141).

use super::*;
use clockwise_core::records::{key, slot::Slot, storage::Storage, version::Record};

const HOUR_MS: i64 = 3_600_000;
/// Longer than a short time to live, its bucket, and the wait for a GC round.
const FREED_MS: u64 = 32_000;
/// Longer than the sweeps take to find what no list has.
const SWEPT_MS: u64 = 70_000;

fn race(servers: usize, is_namespace: bool, bug: Bug) -> Race {
    Race::planned(RunPlan { anti_entropy: true, gc: true, ..RunPlan::quiet(servers, bug) }, is_namespace)
}

impl Race {
    fn idle(&mut self, span_ms: u64) {
        self.lab.world.idle = true;
        self.lab.wait_ms(span_ms);
        self.lab.world.idle = false;
        assert_eq!(self.lab.world.broken, None);
    }

    /// The number of a server's records in the slot of `{k}`, and how many of them have a value. Temporary keys do not count.
    fn holds(&mut self, server: usize, is_namespace: bool) -> (usize, usize) {
        let slot = if is_namespace { Slot::new(7).unwrap() } else { Slot::of(b"k") };
        let at_us = self.lab.world.queue.now_us();
        let server = &mut self.lab.world.servers[server - 1];
        let mut records = server.records_of(slot, at_us).unwrap();
        let has_value = |(_, stored): &&(Bytes, Bytes)| Record::decode(stored.clone()).unwrap().has_value();
        let counted = server.process.as_ref().unwrap().units[0].store.live(slot);
        assert_eq!(counted, records.iter().filter(has_value).count() as u64, "only values are counted");
        records.retain(|(key, _)| !key::is_temporary(key));
        (records.len(), records.iter().filter(has_value).count())
    }

    /// `CW.SET k … PX ttl_ms` through the first server.
    fn add_sibling(&mut self, ttl_ms: u64) {
        self.lab.use_key("k");
        let op =
            Op::Set { basis: Basis::Causal(Token::EMPTY), value: Bytes::new(), expires_ms: Some(ttl_ms) };
        assert!(self.lab.ask(1, op, QUORUM, None).is_some());
        self.lab.wait_ms(100);
    }

    fn set_clocks(&mut self, servers: &[usize], ahead_ms: i64) {
        let at_us = self.lab.world.queue.now_us();
        servers.iter().for_each(|it| self.lab.world.servers[it - 1].clock.jump(ahead_ms * 1_000, at_us));
        self.lab.wait_ms(2_000);
    }

    fn restart(&mut self, servers: &[usize], ahead_ms: i64) {
        servers.iter().for_each(|server| self.lab.stop(*server, Stop::Clean));
        self.set_clocks(servers, ahead_ms);
        servers.iter().for_each(|server| self.lab.start(*server));
        self.lab.wait_ms(3_500);
    }

    /// The sums of a number of GC over the running servers.
    fn total(&self, number: fn(clockwise_core::repair::gc::GcStats) -> u64) -> u64 {
        self.lab.world.servers.iter().flat_map(|it| it.stats()).map(|stats| number(stats.collect)).sum()
    }
}

#[test]
fn strings_and_pages_leave_without_the_third_owner_and_do_not_return_with_it() {
    let fields = String::from_iter((0..400).map(|field| format!(" field-{field} {field:040}")));
    for (is_namespace, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut race = race(3, is_namespace, Bug::None);
        assert_eq!(race.send(1, "SET {k}a old, SET {k}h old, SET {k}stays 1 EX 3000"), "OK, OK, OK");
        race.lab.stop_all(&[3], Stop::Kill);
        let written =
            race.send(1, &format!("SET {{k}}a new EX 9, DEL {{k}}h, HSET {{k}}h{fields}, EXPIRE {{k}}h 9"));
        assert_eq!(written, "OK, 1, 400, 1");
        race.idle(1_000);
        assert!(race.holds(1, is_namespace).1 > 5, "the hash has pages");
        if restarts {
            race.restart(&[1, 2], 0);
        }
        race.idle(if restarts { SWEPT_MS } else { FREED_MS + 10_000 });
        let case = format!("namespace: {is_namespace}, restarts: {restarts}");
        assert_eq!([1, 2].map(|it| race.holds(it, is_namespace).1), [1, 1], "{case}");
        assert_eq!(race.total(|it| it.collected), 0, "{case}");
        race.lab.start(3);
        race.idle(SWEPT_MS);
        assert_eq!([1, 2, 3].map(|it| race.holds(it, is_namespace)), [(1, 1); 3], "{case}");
        assert_eq!(race.send(3, "GET {k}a, EXISTS {k}h, GET {k}stays"), "nil, 0, 1", "{case}");
    }
}

#[test]
fn full_disks_free_themselves() {
    let mut race = race(3, false, Bug::None);
    race.lab.stop_all(&[3], Stop::Kill);
    assert_eq!(race.send(1, "SET {k}expires 1 EX 5, SET {k}stays 1"), "OK, OK");
    race.lab.world.servers.iter().for_each(|server| server.disk.files.fill(true));
    race.lab.wait_ms(3_000);
    assert_eq!(race.send(1, "SET {k}refused 1"), "DISKFULL");
    race.idle(FREED_MS);
    assert_eq!([1, 2].map(|it| race.holds(it, false)), [(2, 1); 2]);
}

#[test]
fn siblings_get_a_tombstone_from_the_majority() {
    let mut race = race(3, false, Bug::None);
    race.lab.stop_all(&[3], Stop::Kill);
    race.add_sibling(3_000);
    race.add_sibling(4_000);
    assert_eq!(race.holds(1, false), (1, 1));
    race.idle(FREED_MS);
    assert_eq!([1, 2].map(|it| race.holds(it, false)), [(1, 0); 2]);
}

#[test]
fn an_owner_that_has_missed_a_renewal_keeps_the_sibling() {
    let is_kept = |bug| {
        // In the end only two of five owners run, and both have missed the renewal.
        let mut race = Race::planned(RunPlan { gc: true, replicas: 5, ..RunPlan::quiet(5, bug) }, false);
        race.add_sibling(20_000);
        race.lab.stop_all(&[3, 4], Stop::Clean);
        assert_eq!(race.send(1, "PERSIST k"), "1");
        race.idle(5_000);
        race.lab.stop_all(&[1, 2], Stop::Clean);
        race.lab.start(3);
        race.lab.start(4);
        race.lab.stop_all(&[5], Stop::Clean);
        race.idle(SWEPT_MS);
        race.holds(3, false) == (1, 1)
    };
    assert_eq!([Bug::None, Bug::SiblingFreed].map(is_kept), [true, false]);
}

#[test]
fn one_wrong_clock_frees_nothing() {
    let survives = |bug| {
        let mut race = race(3, false, bug);
        assert_eq!(race.send(1, "SET k 1 EX 1000"), "OK");
        race.lab.stop_all(&[1, 2], Stop::Clean);
        race.restart(&[3], HOUR_MS);
        race.idle(FREED_MS);
        race.holds(3, false) == (1, 1)
    };
    assert_eq!([Bug::None, Bug::FreedByOwnClock].map(survives), [true, false]);
}

#[test]
fn a_leap_frees_only_what_expires_without_it_and_its_correction_ends_the_rest() {
    let values = |bug| {
        let mut race = race(3, false, bug);
        assert_eq!(race.send(1, "SET {k}long 1 EX 1000, SET {k}short 1 EX 5"), "OK, OK");
        race.set_clocks(&[1, 2, 3], HOUR_MS);
        race.idle(SWEPT_MS);
        assert!(race.total(|it| it.leap_ms) > 3 * HOUR_MS as u64 - 100);
        let during = race.holds(1, false);
        race.set_clocks(&[1, 2, 3], 0);
        race.idle(FREED_MS);
        assert_eq!(race.total(|it| it.leap_ms), 0);
        (during, race.holds(1, false), race.send(1, "GET {k}long"))
    };
    assert_eq!(values(Bug::None), ((2, 1), (1, 1), "1".into()));
    assert_eq!(values(Bug::FreedByOwnClock).2, "nil");
}

#[test]
fn a_server_that_restarts_after_a_leap_hears_of_it() {
    let mut race = race(3, false, Bug::None);
    assert_eq!(race.send(1, "SET k 1 EX 1000"), "OK");
    race.set_clocks(&[1, 2, 3], HOUR_MS);
    race.restart(&[1], HOUR_MS);
    race.idle(SWEPT_MS);
    race.set_clocks(&[1, 2, 3], 0);
    race.idle(FREED_MS);
    assert_eq!(race.send(1, "GET k"), "1");
}

#[test]
fn values_that_are_written_after_a_leap_leave_when_they_expire() {
    let fields = String::from_iter((0..400).map(|field| format!(" field-{field} {field:040}")));
    for is_namespace in [false, true] {
        let mut race = race(3, is_namespace, Bug::None);
        race.set_clocks(&[1, 2, 3], 8 * HOUR_MS);
        let written = race.send(1, &format!("SET {{k}}a 1 EX 5, HSET {{k}}h{fields}, EXPIRE {{k}}h 5"));
        assert_eq!(written, "OK, 400, 1");
        race.idle(SWEPT_MS);
        assert_eq!([1, 2, 3].map(|it| race.holds(it, is_namespace).1), [0; 3], "namespace: {is_namespace}");
    }
}

#[test]
fn half_of_the_servers_with_wrong_clocks_free_nothing() {
    let mut race = Race::planned(RunPlan { gc: true, replicas: 4, ..RunPlan::quiet(4, Bug::None) }, false);
    assert_eq!(race.send(1, "SET k 1 EX 1000"), "OK");
    race.lab.wait_ms(100);
    race.lab.stop_all(&[1, 2], Stop::Clean);
    race.restart(&[3, 4], HOUR_MS);
    race.idle(SWEPT_MS);
    assert_eq!(race.holds(3, false), (1, 1));
}

#[test]
fn owners_agree_again_if_two_wrong_clocks_have_freed_a_value() {
    let agree = |bug| {
        let mut race = race(3, false, bug);
        assert_eq!(race.send(1, "SET k 1 EX 1000"), "OK");
        race.lab.stop_all(&[3], Stop::Clean);
        race.restart(&[1, 2], HOUR_MS);
        race.idle(FREED_MS);
        assert_eq!(race.holds(1, false), (1, 0));
        race.set_clocks(&[1, 2], 0);
        race.lab.start(3);
        race.idle(FREED_MS);
        race.holds(3, false).1 == 0
    };
    assert_eq!([Bug::None, Bug::FreedValueNotDecided].map(agree), [true, false]);
}

#[test]
fn after_a_correction_later_records_are_collected_and_those_from_before_lose_their_values() {
    for (is_namespace, restarts) in [(false, false), (false, true), (true, false)] {
        let mut race = race(3, is_namespace, Bug::None);
        race.restart(&[1, 2, 3], 8 * HOUR_MS);
        assert_eq!(race.send(1, "SET {k}ahead 1"), "OK");
        if restarts {
            race.restart(&[1, 2, 3], 0)
        } else {
            race.set_clocks(&[1, 2, 3], 0)
        }
        assert_eq!(race.send(2, "SET {k}later 1 EX 2, SET {k}deleted 1, DEL {k}deleted"), "OK, OK, 1");
        assert_eq!(race.send(3, "SET {k}ahead 2 EX 5, GET {k}ahead"), "OK, 2");
        race.idle(FREED_MS);
        let case = format!("namespace: {is_namespace}, restarts: {restarts}");
        assert_eq!([1, 2, 3].map(|it| race.holds(it, is_namespace)), [(1, 0); 3], "{case}");
        assert!(
            race.total(|it| it.ahead) >= 3 && race.total(|it| it.ahead_ms) > 23 * HOUR_MS as u64,
            "{case}"
        );
        assert_eq!(race.send(1, "GET {k}ahead, SET {k}ahead 3, GET {k}ahead"), "nil, OK, 3", "{case}");
    }
}

#[test]
fn a_hint_loses_its_expired_value_and_still_replaces_the_old_one() {
    // Without anti-entropy, and without rounds, only the hint tells the owner.
    let mut race = Race::planned(RunPlan::quiet(4, Bug::None), false);
    let slot = Slot::of(b"k");
    let (owners, stand_in): (Vec<usize>, Vec<usize>) =
        (1..=4).partition(|it| race.lab.world.servers[it - 1].owns(slot));
    assert_eq!(race.send(owners[0], "SET k old"), "OK");
    race.lab.stop_all(&owners[2..], Stop::Kill);
    assert_eq!(race.send(owners[0], &format!("SET k {} EX 2", "v".repeat(1_000))), "OK");
    race.lab.wait_ms(100);
    let hinted =
        |race: &Race| race.lab.world.servers[stand_in[0] - 1].stats().map(|it| it.hints.bytes).sum::<u64>();
    assert!(hinted(&race) > 1_000);
    race.idle(6_000);
    assert!((1..100).contains(&hinted(&race)), "{}", hinted(&race));
    race.restart(&stand_in, 0);
    race.lab.start(owners[2]);
    race.idle(3_000);
    assert_eq!((hinted(&race), race.holds(owners[2], false)), (0, (1, 0)));
}
