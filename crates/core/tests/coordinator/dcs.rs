//! Levels by data centre: servers 4 and 5 are in one, all others in another.

use super::{
    cluster::{Cluster, layout, plain},
    hints::{all_held, back},
    paxos::settle_without,
};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::RELAY_MS,
    placement::layout::Layout,
    protocol::message::Body,
    protocol::request::{Basis, Level, Need, Op, Outcome, Rejected},
    records::slot::Slot,
};
use std::sync::Arc;

const LOCAL: Level = Level { need: Need::LocalQuorum, strict: false };
const STRICT_LOCAL: Level = Level { need: Need::LocalQuorum, strict: true };
const EACH: Level = Level { need: Need::EachQuorum, strict: false };
const PLAIN: Basis = Basis::Plain;

/// All servers with these numbers are members.
pub fn in_two_dcs(numbers: &[u32], replicas: u8) -> Arc<Layout> {
    let mut spec = layout(1, numbers, replicas).spec().clone();
    for member in &mut spec.members {
        member.dc = if matches!(member.number.0, 4 | 5) { "east" } else { "west" }.into();
    }
    Arc::new(Layout::new(spec).expect("valid"))
}

/// Every server has every key.
fn cluster(bug: Bug) -> Cluster {
    let mut cluster = Cluster::under(&in_two_dcs(&[1, 2, 3, 4, 5], 5), 5, bug);
    cluster.pass(2_000);
    cluster
}

/// All links between two groups of servers lose their messages.
fn cut(cluster: &mut Cluster, some: &[u32], others: &[u32]) {
    let pairs = some.iter().flat_map(|a| others.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
    cluster.cut = pairs.collect();
}

fn writes(cluster: &mut Cluster, at: u32, key: &str, level: Level) -> Outcome {
    cluster.run(at, key, plain("v"), level)
}

#[test]
fn a_local_quorum_works_in_both_data_centres_while_they_are_cut_off_from_each_other() {
    let mut cluster = cluster(Bug::None);
    cut(&mut cluster, &[1, 2, 3], &[4, 5]);
    for (at, other, key) in [(1, 3, "west"), (4, 5, "east")] {
        let written = cluster.set(at, key, "v", PLAIN, STRICT_LOCAL);
        assert_eq!(written.receipt.required, 2);
        assert_eq!(cluster.value(other, key, STRICT_LOCAL).as_deref(), Some("v"));
    }
    assert!(matches!(writes(&mut cluster, 1, "each", EACH), Outcome::Rejected(_)));
}

#[test]
fn each_quorum_refuses_while_a_data_centre_is_down_and_local_quorum_goes_on() {
    let mut cluster = cluster(Bug::None);
    (4..=5).for_each(|server| cluster.stop(server));
    cluster.pass(10_000);
    let refused = Outcome::Rejected(Rejected::NoQuorum { required: 4, alive: 2 });
    assert_eq!(writes(&mut cluster, 1, "key", EACH), refused);
    assert_eq!(cluster.run(1, "key", Op::Get, EACH), refused);
    assert!(matches!(writes(&mut cluster, 1, "key", LOCAL), Outcome::Written(_)));
}

#[test]
fn every_data_centre_has_what_each_quorum_has_written() {
    let mut cluster = cluster(Bug::None);
    cluster.cut = vec![(1, 3), (1, 4)];
    assert!(matches!(writes(&mut cluster, 1, "lacks one in the east", EACH), Outcome::Rejected(_)));
    cluster.cut = vec![(1, 3)];
    cluster.set(1, "key", "v", PLAIN, EACH);
    cut(&mut cluster, &[1, 2, 3], &[4, 5]);
    assert_eq!(cluster.value(5, "key", LOCAL).as_deref(), Some("v"));
}

/// A server reaches only the other data centre. Returns whether a local quorum acknowledges its write.
fn write_with_far_answers(bug: Bug) -> bool {
    let mut cluster = cluster(bug);
    cut(&mut cluster, &[1], &[2, 3]);
    matches!(writes(&mut cluster, 1, "key", LOCAL), Outcome::Written(_))
}

#[test]
fn answers_of_another_data_centre_do_not_count_as_local() {
    assert!(!write_with_far_answers(Bug::None));
    assert!(write_with_far_answers(Bug::AllCountAsLocal), "the bug is caught");
}

#[test]
fn a_local_write_needs_the_next_local_owners_too() {
    let mut cluster = Cluster::under(&in_two_dcs(&[1], 1), 2, Bug::None);
    cluster.pass(2_000);
    let next = in_two_dcs(&[2], 1).spec().clone();
    cluster.enter(cluster.record(1).begin(next, Vec::new()).expect("a valid layout"));
    cluster.pass_with_disks(10_000);
    cluster.enter(cluster.record(1).advance().expect("a change is under way"));
    cluster.pass_with_disks(10_000);
    cluster.cut = vec![(1, 2)];
    assert!(!matches!(writes(&mut cluster, 1, "key", LOCAL), Outcome::Written(_)));
    cluster.cut = vec![];
    assert!(matches!(writes(&mut cluster, 1, "key", LOCAL), Outcome::Written(_)));
}

#[test]
fn a_local_read_asks_no_other_data_centre() {
    let mut cluster = cluster(Bug::None);
    cluster.set(1, "key", "v", PLAIN, EACH);
    for level in [LOCAL, STRICT_LOCAL] {
        cluster.begin(2, "key", Op::Get, level);
        let reads = cluster.hold(|body| matches!(body, Body::Read { .. }));
        assert!(!reads.is_empty() && reads.iter().all(|(_, to, _)| to.0 <= 3), "{reads:?}");
    }
}

#[test]
fn a_later_local_write_wins_though_the_clock_of_its_server_is_behind() {
    let mut cluster = cluster(Bug::None);
    cluster.servers[1].skew_ms = -400;
    for level in [LOCAL, STRICT_LOCAL] {
        cut(&mut cluster, &[1], &[2]);
        cluster.set(1, "key", "first", PLAIN, level);
        cluster.cut = vec![];
        cluster.set(2, "key", "second", PLAIN, level);
        assert_eq!(cluster.value(3, "key", STRICT_LOCAL).as_deref(), Some("second"), "{level:?}");
    }
}

#[test]
fn the_only_local_owner_keeps_requests_that_nobody_else_may_take() {
    // Every key has one replica in the east.
    let mut cluster = Cluster::under(&in_two_dcs(&[1, 2, 3, 4], 3), 4, Bug::None);
    cluster.pass(2_000);
    cluster.restart_unconfirmed(4);
    let ticket = cluster.begin(4, "key", plain("v"), LOCAL);
    cluster.pass(100);
    assert!(!cluster.replies.contains_key(&ticket), "it waits until its server may create writes");
    cluster.with(4, |shard, _, _, _| shard.on_confirmed());
    cluster.pass(100);
    assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Written(_))));
}

#[test]
fn requests_go_to_a_near_owner_and_without_one_all_use_the_same_data_centre() {
    // One replica in each data centre: server 2 or 3 often has none.
    let layout = in_two_dcs(&[1, 2, 3, 4, 5], 2);
    let mut cluster = Cluster::under(&layout, 5, Bug::None);
    cluster.pass(2_000);
    let is_elsewhere =
        |key: &String| layout.owners(Slot::of(key.as_bytes())).iter().all(|it| it.0 != 2 && it.0 != 4);
    let key = (0..1_000).map(|number| format!("key-{number}")).find(is_elsewhere).expect("there is one");
    for (at, near) in [(2, 1..=3), (4, 4..=5)] {
        cluster.begin(at, &key, Op::Get, LOCAL);
        let sent = cluster.hold(|body| matches!(body, Body::Forward { .. }));
        assert!(sent.len() == 1 && near.contains(&sent[0].1.0), "{at}: {sent:?}");
    }
    // All replicas are in the west: clients in the east use that.
    let mut cluster = Cluster::under(&in_two_dcs(&[1, 2, 3], 3), 3, Bug::None);
    cluster.set(1, "key", "v", PLAIN, LOCAL);
    assert_eq!(cluster.value(3, "key", LOCAL).as_deref(), Some("v"));
}

/// Writes at `each_quorum` while all members are able to pass writes on.
fn each_quorum_write(prepare: fn(&mut Cluster)) -> Cluster {
    let mut cluster = cluster(Bug::None);
    prepare(&mut cluster);
    cluster.set(1, "key", "v", PLAIN, EACH);
    cut(&mut cluster, &[1, 2, 3], &[4, 5]);
    cluster
}

#[test]
fn one_copy_of_a_write_crosses_to_another_data_centre() {
    fn crosses(to: MemberNumber, body: &Body) -> bool {
        to.0 > 3 && matches!(body, Body::Write { .. })
    }
    let mut cluster = each_quorum_write(|cluster| cluster.lost = Some(crosses));
    assert_eq!(cluster.value(4, "key", LOCAL).as_deref(), Some("v"));
    assert_eq!(cluster.value(5, "key", LOCAL).as_deref(), Some("v"));
}

#[test]
fn a_write_that_is_not_passed_on_is_sent_directly() {
    each_quorum_write(|cluster| cut(cluster, &[4], &[5]));
}

#[test]
fn a_write_goes_on_when_the_owner_that_passes_it_on_fails() {
    for fails in [4, 5] {
        let mut cluster = cluster(Bug::None);
        cut(&mut cluster, &[1], &[fails]);
        let written = cluster.set(1, "key", "v", PLAIN, Level { need: Need::Count(4), strict: true });
        assert_eq!(written.receipt.acks.len(), 4, "all but server {fails}");
    }
}

/// Writes at [`LOCAL`] through server 1. The owner that should pass the write on within the east does not get it. Returns that
/// owner and the other one in the east.
fn acknowledged_but_not_passed_on(cluster: &mut Cluster) -> (u32, u32) {
    let ticket = cluster.begin(1, "key", plain("v"), LOCAL);
    let mut passing = settle_without(cluster, |body| matches!(body, Body::SharedWrite { .. }));
    assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Written(_))));
    let (_, to, _) = passing.pop().expect("one copy crosses");
    assert!(passing.is_empty());
    (to.0, 9 - to.0)
}

fn has_key(cluster: &Cluster, server: u32) -> bool {
    !cluster.servers[server as usize - 1].store.records().is_empty()
}

#[test]
fn an_acknowledged_write_arrives_though_the_owner_that_should_pass_it_on_dies() {
    let mut cluster = cluster(Bug::None);
    let (passes, other) = acknowledged_but_not_passed_on(&mut cluster);
    cluster.pass(100);
    assert!(!has_key(&cluster, other), "it may still be passed on");
    cluster.stop(passes);
    cluster.pass(10);
    assert!(has_key(&cluster, other));
}

#[test]
fn an_acknowledged_write_arrives_though_nobody_passes_it_on() {
    let mut cluster = cluster(Bug::None);
    let (_, other) = acknowledged_but_not_passed_on(&mut cluster);
    cluster.pass(RELAY_MS + 10);
    assert!(has_key(&cluster, other));
}

#[test]
fn a_write_that_was_passed_on_is_not_sent_again() {
    let mut cluster = cluster(Bug::None);
    cluster.set(1, "key", "v", PLAIN, LOCAL);
    cluster.lost = Some(|to, body| {
        assert!(to.0 <= 3 || !matches!(body, Body::Write { .. }), "sent again");
        false
    });
    cluster.pass(2 * RELAY_MS);
    cluster.stop(4);
    cluster.stop(5);
    cluster.pass(100);
}

#[test]
fn a_stand_in_keeps_an_acknowledged_write_for_the_owner_that_died_with_it() {
    // Four of five servers own the key. Both in the east are among them.
    let layout = in_two_dcs(&[1, 2, 3, 4, 5], 4);
    let mut cluster = Cluster::under(&layout, 5, Bug::None);
    cluster.pass(2_000);
    let owners = layout.owners(Slot::of(b"key"));
    assert!([1, 4, 5].iter().all(|owner| owners.contains(&MemberNumber(*owner))), "{owners:?}");
    let (passes, other) = acknowledged_but_not_passed_on(&mut cluster);
    cluster.stop(passes);
    cluster.pass(10);
    let held = cluster.servers.iter().flat_map(|server| server.shard.hints_held());
    assert_eq!(held.map(|held| (held.target.0, held.hints)).collect::<Vec<_>>(), [(passes, 1)]);
    assert!(has_key(&cluster, other));
}

#[test]
fn repairs_between_data_centres_have_their_own_limit() {
    // Both other servers lack the write; one of them is in the same data centre.
    let repaired = |limit| {
        let mut cluster = Cluster::under(&in_two_dcs(&[1, 2, 4], 3), 4, Bug::None);
        cluster.pass(2_000);
        cluster.cut = vec![(1, 2), (1, 4)];
        let one = Level { need: Need::One, strict: true };
        cluster.set(1, "key", "v", PLAIN, one);
        cluster.cut.clear();
        cluster.exchange_with_limit(limit);
        cluster.pass_with_disks(20_000);
        cluster.cut = vec![(1, 2), (2, 1), (1, 4), (4, 1), (2, 4), (4, 2)];
        [2, 4].map(|server| cluster.value(server, "key", one).is_some())
    };
    assert_eq!(repaired(None), [true, true]);
    assert_eq!(repaired(Some(0)), [true, false], "only the near one");
}

#[test]
fn hints_from_another_data_centre_count_towards_the_limit_for_repairs() {
    // Both owners in the east have a copy, so a server in the west stands in for one of them.
    let layout = in_two_dcs(&[1, 2, 3, 4, 5], 3);
    let both = |key: &String| {
        let owners = layout.owners(Slot::of(key.as_bytes()));
        [4, 5].iter().all(|owner| owners.contains(&MemberNumber(*owner)))
    };
    let key = (0..).map(|at| format!("key {at}")).find(both).expect("there is such a key");
    let held_after = |limit| {
        let mut cluster = Cluster::under(&layout, 5, Bug::None);
        cluster.pass(2_000);
        cluster.stop(4);
        cluster.pass(10_000);
        cluster.set(1, &key, "v", PLAIN, Level { need: Need::Quorum, strict: false });
        assert_eq!(all_held(&cluster), 1);
        cluster.exchange_with_limit(limit);
        back(&mut cluster, 4);
        cluster.pass_with_disks(20_000);
        all_held(&cluster)
    };
    assert_eq!((held_after(None), held_after(Some(0))), (0, 1));
}

#[test]
fn a_stand_in_in_the_same_data_centre_keeps_the_write_of_an_owner_that_is_down() {
    let layout = in_two_dcs(&[1, 2, 3, 4, 5], 3);
    let mut cluster = Cluster::under(&layout, 5, Bug::None);
    cluster.pass(2_000);
    cluster.stop(4);
    cluster.pass(10_000);
    let quorum = Level { need: Need::Quorum, strict: false };
    let near = |key: &&String| {
        let owners = layout.owners(Slot::of(key.as_bytes()));
        owners.contains(&MemberNumber(4)) && !owners.contains(&MemberNumber(5))
    };
    let keys: Vec<String> = (0..60).map(|at| format!("key {at}")).collect();
    let keys: Vec<&String> = keys.iter().filter(near).collect();
    for key in &keys {
        cluster.set(1, key, "v", PLAIN, quorum);
    }
    let held = cluster.servers[4].shard.hints_held().map(|held| held.hints).sum::<u64>();
    assert!(!keys.is_empty());
    assert_eq!(held, keys.len() as u64);
}
