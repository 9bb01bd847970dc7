//! Active expiry: its cost, and what could overtake it (rule R104).

use super::cluster::{Cluster, Notice, SECOND_US};
use clockwise_core::{bug::Bug, changes::events::EventFlags};
use clockwise_sim::{Profile, network::Cut, profile::RunPlan, server::Unit};

fn plan(bug: Bug) -> RunPlan {
    RunPlan { profile: Profile::NamespacesThree, gc: true, ..RunPlan::quiet(3, bug) }
}

impl Cluster {
    pub(super) fn without_events(plan: RunPlan) -> Cluster {
        let mut cluster = Cluster::new(plan);
        cluster.events = EventFlags::default();
        cluster.wait(SECOND_US);
        cluster
    }

    fn listen(&mut self) {
        self.events = EventFlags::parse(b"Ex").unwrap();
        self.subscribe(self.owners()[0]);
        self.wait(SECOND_US / 2);
    }

    pub(super) fn wait(&mut self, us: u64) {
        let until_us = self.now_us() + us;
        while self.now_us() < until_us {
            self.step().unwrap();
        }
    }

    fn fill(&mut self, prefix: &str, keys: usize, ttl_ms: u64) {
        let script = format!("for\tn=1,{keys}\tdo\tredis.call('SET','{prefix}'..n,'v','PX',{ttl_ms})end");
        self.ask(0, &format!("EVAL {script} 1 {prefix}1")).unwrap();
    }

    fn units(&mut self) -> impl Iterator<Item = &mut Unit> {
        self.world.servers.iter_mut().flat_map(|it| &mut it.process).flat_map(|it| &mut it.units)
    }

    pub(super) fn expired_events(&self) -> usize {
        self.notices
            .iter()
            .filter(|(_, it)| matches!(it, Notice::Message(it) if it.starts_with("expired")))
            .count()
    }

    fn take_expired(&mut self) -> u64 {
        self.units().flat_map(|it| it.shard.take_expired().into_values()).sum()
    }
}

#[test]
fn expiry_events_cost_what_expires() {
    let [few, many] = [1, 10].map(|hundreds| {
        let mut cluster = Cluster::without_events(RunPlan { gc: false, ..plan(Bug::None) });
        (0..hundreds).for_each(|part| cluster.fill(&format!("other{part}:"), 100, 30_000));
        cluster.listen();
        cluster.fill("e", 50, 1_000);
        cluster.wait(SECOND_US / 2);
        cluster.units().for_each(|it| it.store.loaded_bytes = 0);
        cluster.wait(3 * SECOND_US);
        assert_eq!(cluster.expired_events(), 50);
        cluster.units().map(|it| it.store.loaded_bytes).sum::<u64>()
    });
    assert!(few > 0 && many <= few + few / 4, "{few} and {many} bytes of records were read");
}

#[test]
fn gc_waits_for_keys_that_the_index_lacks() {
    for (bug, events) in [(Bug::None, 20), (Bug::GcOvertakesExpiry, 0)] {
        let mut cluster = Cluster::without_events(plan(bug));
        cluster.fill("e", 20, 1_000);
        cluster.units().for_each(|it| it.store.unreadable_pages = u32::MAX);
        cluster.listen();
        cluster.wait(28 * SECOND_US);
        cluster.units().for_each(|it| it.store.unreadable_pages = 0);
        cluster.wait(4 * SECOND_US);
        assert_eq!(cluster.expired_events(), events, "{bug:?}");
    }
}

#[test]
fn failed_scans_back_off_and_keep_the_index() {
    let mut cluster = Cluster::without_events(RunPlan { gc: false, ..plan(Bug::None) });
    cluster.units().for_each(|it| it.store.unreadable_pages = 100);
    cluster.listen();
    cluster.fill("e", 20, 4_000);
    cluster.wait(10 * SECOND_US);
    assert_eq!(cluster.expired_events(), 20);
    assert!(cluster.units().all(|it| it.store.unreadable_pages >= 94));
}

#[test]
#[ignore = "long: ten simulated minutes"]
fn a_gap_ends_the_wait_of_gc() {
    let mut cluster = Cluster::without_events(plan(Bug::None));
    cluster.fill("e", 20, 1_000);
    cluster.units().for_each(|it| it.store.unreadable_pages = u32::MAX);
    cluster.listen();
    cluster.world.idle = true;
    for (seconds, expected) in [(590, (false, 0)), (60, (true, 20))] {
        cluster.wait(seconds * SECOND_US);
        let has_gap = cluster.notices.iter().any(|(_, it)| matches!(it, Notice::Gap));
        assert_eq!((has_gap, cluster.take_expired()), expected);
    }
}

#[test]
fn each_expired_key_is_counted_once() {
    for is_observed in [false, true] {
        let mut cluster = Cluster::without_events(plan(Bug::None));
        if is_observed {
            cluster.listen();
        }
        cluster.fill("e", 20, 100);
        cluster.wait(SECOND_US / 2);
        for (server, command) in ["GET e1", "INCR e2", "SET e3 v"].into_iter().enumerate() {
            cluster.ask(server, command).unwrap();
        }
        let decided = cluster.take_expired();
        cluster.wait(28 * SECOND_US);
        assert_eq!([decided, cluster.take_expired()], if is_observed { [20, 0] } else { [3, 17] });
    }
}

#[test]
fn an_owner_that_has_missed_tombstones_does_not_hold_gc_back() {
    let mut cluster = Cluster::without_events(plan(Bug::None));
    cluster.listen();
    cluster.fill("e", 5, 1_000);
    cluster.wait(SECOND_US / 2);
    let owners = cluster.owners();
    cluster.world.network.cut(owners[0], owners[2], Cut::Swallow);
    cluster.wait(3 * SECOND_US);
    cluster.world.heal();
    cluster.wait(28 * SECOND_US);
    assert!(cluster.units().all(|it| it.shard.stats().collect.collected >= 5));
}

/// No owner gets the attached batch with the tombstones, so its proposer overtakes it with a seal.
#[test]
fn a_seal_loses_no_event() {
    let events = |seed, bug| {
        let mut cluster = Cluster::without_events(RunPlan { seed, ..plan(bug) });
        cluster.listen();
        cluster.wait(4 * SECOND_US);
        cluster.fill("e", 5, 100);
        cluster.wait(50_000);
        let owners = cluster.owners();
        owners[1..].iter().for_each(|to| _ = cluster.world.network.cut(owners[0], *to, Cut::Swallow));
        cluster.wait(100_000);
        cluster.world.heal();
        cluster.wait(4 * SECOND_US);
        cluster.expired_events()
    };
    // Whether it comes to a seal depends on when the links return.
    let seed = (0..30).find(|seed| events(*seed, Bug::SealExpiresSilently) == 4).expect("a seed has a seal");
    assert_eq!(events(seed, Bug::None), 5);
}
