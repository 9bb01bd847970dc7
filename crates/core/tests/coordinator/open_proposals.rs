//! Reads and rebuilds of a slot in which an owner holds an open proposal (rule R36).

use super::{
    cluster::{
        Cluster,
        kinds::{is_acceptance, is_commit, is_prepare, is_proposal},
        layout, level,
    },
    commits::{start, without_commit},
    paxos::{change, owners, rmw_reply, settle_without},
};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, Op, Outcome},
    records::slot::Slot,
    shard::LinkState,
};

/// The record of `k` at an owner becomes unreadable.
fn damage(cluster: &mut Cluster, at: u32) {
    let slot = Slot::of(b"k");
    cluster.servers[at as usize - 1].store.damage(slot, b"k");
    cluster.with(at, |shard, now, store, out| shard.on_slots_damaged([slot].into_iter(), now, store, out));
}

fn is_rebuilt(cluster: &Cluster, at: u32) -> bool {
    cluster.servers[at as usize - 1].shard.stats().rebuild.slots_rebuilt == 1
}

/// Cuts the link between two servers, and no other.
fn part(cluster: &mut Cluster, one: u32, other: u32) {
    cluster.cut = vec![(one, other), (other, one)];
    cluster.link(one, other, LinkState::Down);
    cluster.link(other, one, LinkState::Down);
}

fn heal(cluster: &mut Cluster) {
    for (from, to) in std::mem::take(&mut cluster.cut) {
        cluster.link(from, to, LinkState::Up);
    }
}

/// The first increment of `k` is answered. The first owner has it in its record, the second as a proposal, and the third not at all.
fn answered_without_commit(bug: Bug) -> (Cluster, [u32; 3]) {
    let (mut cluster, [first, second, third]) = start(bug);
    part(&mut cluster, first, third);
    without_commit(&mut cluster, first, change("+1"));
    heal(&mut cluster);
    (cluster, [first, second, third])
}

/// The reply to an increment.
fn increment(cluster: &mut Cluster, at: u32) -> String {
    let ticket = cluster.begin(at, "k", change("+1"), Level::SLOPPY);
    cluster.pass_with_disks(100);
    rmw_reply(cluster, ticket)
}

/// The proposer loses its record, while the other owners cannot decide the key again for this long. Returns the reply to the next
/// increment, which the holder of the proposal does not see.
fn count_after_a_rebuild(bug: Bug, apart_ms: u64) -> String {
    let (mut cluster, [first, second, third]) = answered_without_commit(bug);
    part(&mut cluster, second, third);
    damage(&mut cluster, first);
    let until_ms = cluster.mono_ms + apart_ms;
    while cluster.mono_ms < until_ms && !is_rebuilt(&cluster, first) {
        cluster.pass_with_disks(10);
    }
    if !is_rebuilt(&cluster, first) {
        heal(&mut cluster);
        cluster.pass_with_disks(4_000);
        assert!(is_rebuilt(&cluster, first));
    }
    cluster.stop(second);
    increment(&mut cluster, first)
}

#[test]
fn an_answered_change_survives_the_rebuild_of_its_proposer() {
    for apart_ms in [100, 12_000] {
        assert_eq!(count_after_a_rebuild(Bug::None, apart_ms), "2");
        assert_eq!(count_after_a_rebuild(Bug::RebuildIgnoresProposals, apart_ms), "1", "the bug shows");
    }
}

#[test]
fn a_rebuild_waits_for_an_open_proposal_without_a_limit() {
    for restarts in [false, true] {
        let (mut cluster, [first, second, third]) = answered_without_commit(Bug::None);
        if restarts {
            cluster.restart(second);
        }
        part(&mut cluster, second, third);
        cluster.pass_with_disks(300);
        damage(&mut cluster, first);
        cluster.pass_with_disks(12_000);
        assert!(!is_rebuilt(&cluster, first));
    }
}

#[test]
fn an_owner_that_may_not_vote_settles_a_proposal_that_only_it_has() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    assert_eq!(increment(&mut cluster, first), "1");
    cluster.cut = vec![(first, third)];
    cluster.lost = Some(|_, body| is_acceptance(body));
    cluster.begin(first, "k", change("+1"), Level::SLOPPY);
    cluster.pass_with_disks(20);
    cluster.servers[second as usize - 1].store.damage(Slot::of(b"k").hints(), b"another proposal");
    cluster.restart(first);
    cluster.restart(second);
    cluster.cut.clear();
    cluster.pass_with_disks(20);
    let open = |cluster: &Cluster| {
        [first, second, third].map(|at| cluster.servers[at as usize - 1].shard.stats().proposals)
    };
    assert_eq!(open(&cluster), [0, 1, 0]);
    cluster.lost = None;
    cluster.pass_with_disks(5_000);
    assert_eq!((open(&cluster), increment(&mut cluster, third)), ([0; 3], "3".to_owned()));
}

#[test]
fn an_owner_whose_promise_comes_after_a_majority_gets_rid_of_its_proposal() {
    let mut cluster = Cluster::new(5, 5, Bug::None);
    cluster.pass_with_disks(4_000);
    let [first, .., last] = owners(&cluster, "k")[..] else { panic!("five owners") };
    assert_eq!(increment(&mut cluster, first), "1");
    cluster.begin(first, "k", change("+1"), Level::SLOPPY);
    let commits = settle_without(&mut cluster, is_commit);
    cluster.queue.extend(commits.into_iter().filter(|(_, to, _)| to.0 != last));
    cluster.settle();
    let open = |cluster: &Cluster| cluster.servers[last as usize - 1].shard.stats().proposals;
    assert_eq!(open(&cluster), 1);
    for _ in 0..600 {
        // Its own promise waits for the disk, while the other owners answer from memory.
        cluster.servers[last as usize - 1].store.flush();
        cluster.pass_with_disks(10);
    }
    assert_eq!((open(&cluster), increment(&mut cluster, last)), (0, "3".to_owned()));
}

#[test]
fn a_key_that_always_has_a_proposal_holds_up_no_rebuild() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    damage(&mut cluster, third);
    let mut commits = Vec::new();
    for round in 0..10 {
        cluster.queue.extend(commits);
        cluster.settle();
        cluster.begin(first, "k", change("+1"), Level::SLOPPY);
        commits = settle_without(&mut cluster, is_commit);
        assert_eq!(cluster.servers[second as usize - 1].shard.stats().proposals, 1, "round {round}");
        cluster.pass_with_disks(10);
    }
    assert!(is_rebuilt(&cluster, third));
}

#[test]
fn a_rebuild_waits_for_an_answered_batch_that_is_proposed_again() {
    let (mut cluster, [first, second, _]) = answered_without_commit(Bug::None);
    cluster.lost = Some(|_, body| is_acceptance(body));
    cluster.begin(second, "k", Op::Get, Level::MAJORITY);
    damage(&mut cluster, first);
    cluster.pass_with_disks(3_000);
    assert!(!is_rebuilt(&cluster, first));
    cluster.lost = None;
    cluster.pass_with_disks(5_000);
    assert!(is_rebuilt(&cluster, first));
    assert_eq!(increment(&mut cluster, first), "2");
}

#[test]
fn of_two_owners_that_rebuild_one_waits_for_the_decision() {
    for (restarts, has_new_layout) in [(true, false), (true, true), (false, false)] {
        let (mut cluster, [first, second, third]) = answered_without_commit(Bug::None);
        if restarts {
            cluster.restart(second);
        }
        if has_new_layout {
            (1..=3).for_each(|at| cluster.install(at, layout(2, &[1, 2, 3], 3)));
        }
        [first, third].into_iter().for_each(|at| damage(&mut cluster, at));
        cluster.lost = Some(|_, body| is_prepare(body));
        cluster.pass_with_disks(3_000);
        assert_eq!([first.min(third), first.max(third)].map(|at| is_rebuilt(&cluster, at)), [true, false]);
        cluster.lost = None;
        cluster.pass_with_disks(5_000);
        assert!(is_rebuilt(&cluster, first) && is_rebuilt(&cluster, third));
        cluster.stop(second);
        assert_eq!(increment(&mut cluster, first), "2");
    }
}

#[test]
fn with_two_owners_a_rebuild_does_not_wait_for_its_own_vote() {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    cluster.pass(4_000);
    let [first, second] = owners(&cluster, "k")[..] else { panic!("two owners") };
    cluster.begin(first, "k", change("+1"), level(2, false));
    assert_eq!(settle_without(&mut cluster, is_commit).len(), 1);
    [second, first].into_iter().for_each(|at| cluster.restart(at));
    cluster.pass_with_disks(20);
    damage(&mut cluster, first);
    cluster.pass_with_disks(4_000);
    assert!(is_rebuilt(&cluster, first));
    assert_eq!(increment(&mut cluster, first), "2");
}

#[test]
fn a_sloppy_read_of_two_owners_finds_an_answered_change_when_their_link_fails() {
    let (mut cluster, [first, second, third]) = answered_without_commit(Bug::None);
    cluster.stop(first);
    cluster.lost = Some(|_, body| is_prepare(body));
    let read = cluster.begin(second, "k", Op::Get, Level::SLOPPY);
    cluster.pass(800);
    part(&mut cluster, second, third);
    cluster.pass(12_000);
    assert!(matches!(cluster.replies[&read], Outcome::Rejected(_)), "{:?}", cluster.replies[&read]);
    cluster.lost = None;
    heal(&mut cluster);
    assert_eq!(cluster.value(third, "k", Level::SLOPPY).as_deref(), Some("1"));
}

/// The holder of the only proposal restarts after `fault`, and the proposer is gone. Returns the outcome of the next increment.
fn increment_after_a_restart(fault: fn(&mut crate::cluster::Memory)) -> Outcome {
    let (mut cluster, [first, second, third]) = answered_without_commit(Bug::None);
    cluster.stop(first);
    fault(&mut cluster.servers[second as usize - 1].store);
    cluster.restart(second);
    cluster.pass_with_disks(1_000);
    cluster.run(third, "k", change("+1"), Level::SLOPPY)
}

#[test]
fn an_owner_votes_again_after_a_read_error_at_its_start() {
    let outcome = increment_after_a_restart(|store| store.failing_pages = 1);
    assert!(matches!(&outcome, Outcome::Changed(answer) if answer.reply == "2"), "{outcome:?}");
}

#[test]
fn an_owner_with_a_malformed_proposal_does_not_vote() {
    use clockwise_core::records::storage::{Mutation, Storage};
    let outcome = increment_after_a_restart(|store| {
        let stored = store.records().into_iter().find(|((slot, _), _)| slot.keeps_hints());
        let ((slot, key), record) = stored.expect("the proposal");
        store.apply(slot, &[Mutation::Put { key: &key, record: &record[..2], live: 0, sums: &[] }]);
    });
    assert!(matches!(outcome, Outcome::Rejected(_) | Outcome::Unknown { .. }), "{outcome:?}");
}

#[test]
fn a_proposal_goes_with_its_slot() {
    let (mut cluster, [first, second, third]) = answered_without_commit(Bug::None);
    let next = layout(2, &[first.min(third), first.max(third)], 2);
    (1..=3).for_each(|number| cluster.install(number, next.clone()));
    cluster.pass_with_disks(100);
    assert!(cluster.servers[second as usize - 1].store.is_empty());
    assert_eq!(increment(&mut cluster, third), "2");
}

#[test]
fn a_repeated_proposal_is_accepted_again_and_applied_once() {
    let mut cluster = Cluster::new(5, 5, Bug::None);
    cluster.pass_with_disks(4_000);
    let proposer = owners(&cluster, "k")[0];
    let ticket = cluster.begin(proposer, "k", change("+1"), Level::SLOPPY);
    let proposals = settle_without(&mut cluster, is_proposal);
    cluster.queue.extend(proposals.clone());
    proposals.iter().for_each(|_| cluster.deliver());
    assert!(cluster.hold(|_| true).len() >= 2, "the first votes are lost");
    // A running process would ignore the duplicate.
    proposals.iter().for_each(|(_, voter, _)| cluster.restart(voter.0));
    cluster.pass_with_disks(10);
    cluster.queue.extend(proposals);
    cluster.settle();
    assert_eq!([rmw_reply(&cluster, ticket), increment(&mut cluster, proposer)], ["1", "2"]);
}

#[test]
fn a_delete_that_another_owner_has_finished_is_answered_with_its_time_and_context() {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    cluster.pass_with_disks(4_000);
    let [first, second] = owners(&cluster, "k")[..] else { panic!("two owners") };
    let set = cluster.set(first, "k", "v", Basis::Plain, Level::MAJORITY);
    let ticket = cluster.begin(first, "k", Op::Delete { basis: Basis::Plain }, Level::MAJORITY);
    assert_eq!(settle_without(&mut cluster, is_acceptance).len(), 1);
    // Only the second owner notices that time passes.
    while cluster.servers[second as usize - 1].shard.stats().proposals > 0 {
        assert!(cluster.mono_ms < 9_000, "the second owner recovers the proposal");
        cluster.mono_ms += 10;
        cluster.with(second, |shard, now, store, out| shard.on_tick(now, store, out));
        cluster.settle();
    }
    part(&mut cluster, first, second);
    heal(&mut cluster);
    cluster.pass_with_disks(200);
    let Some(Outcome::Written(answer)) = cluster.replies.get(&ticket) else {
        panic!("{:?}", cluster.replies)
    };
    assert!(answer.existed && answer.time > set.time, "{answer:?}");
    assert!(answer.reply.token().mark > set.reply.token().mark);
}
