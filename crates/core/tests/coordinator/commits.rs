//! The commit of a batch of one key (rule R122), and what held proposals mean for other keys and for lists of keys. Each of their
//! injected bugs has a scene here or in `open_proposals` that ends differently with it.

use super::{
    cluster::{BLIND, Cluster, Sent, level},
    lists::scan,
    paxos::{UNATTACHED, change, owners, rmw_reply, settle_without},
    values,
};
use crate::cluster::kinds::{is_commit, is_proposal, is_short_commit};
use crate::exchanges::{answer_in, asking, pull};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    protocol::message::{Answer, Asker, BatchRequest, Body, Declined, Filter, Message},
    protocol::request::{Basis, Level, Op, Outcome},
    records::{slot::Slot, storage::Storage, version::Record},
    shard::LinkState,
    time::hlc::Hlc,
};

const DELETE: Op = Op::Delete { basis: Basis::Plain };

/// A cluster with the owners of the key `k`, the proposer first.
pub(super) fn start_of(servers: u32, bug: Bug) -> (Cluster, [u32; 3]) {
    let mut cluster = Cluster::attaching(servers, 3, bug);
    cluster.pass(5_000);
    let owners: [u32; 3] = owners(&cluster, "k").try_into().expect("three owners");
    // Only a proposer that serves clients waits for both other owners.
    cluster.get(owners[0], "k", level(1, false));
    cluster.pass(10);
    (cluster, owners)
}

pub(super) fn start(bug: Bug) -> (Cluster, [u32; 3]) {
    start_of(3, bug)
}

/// Runs a request for `k` until it is answered, and returns its commits, which are not delivered.
pub(super) fn without_commit(cluster: &mut Cluster, at: u32, op: Op) -> Vec<Sent> {
    let ticket = cluster.begin(at, "k", op, Level::SLOPPY);
    let mut commits = settle_without(cluster, is_commit);
    if !cluster.replies.contains_key(&ticket) {
        // The proposer stops waiting for the third owner.
        cluster.tick_alone(at);
        commits.extend(settle_without(cluster, is_commit));
    }
    let outcome = cluster.replies.get(&ticket);
    assert!(matches!(outcome, Some(Outcome::Changed(_) | Outcome::Written(_))), "{outcome:?}");
    commits
}

fn deliver(cluster: &mut Cluster, messages: Vec<Sent>) {
    cluster.queue.extend(messages);
    cluster.settle();
}

fn stored(cluster: &Cluster, at: u32) -> Bytes {
    let mut records = cluster.servers[at as usize - 1].store.records();
    records.remove(&(Slot::of(b"k"), b"k".to_vec())).unwrap_or_default()
}

fn stored_values(cluster: &Cluster, at: u32) -> Vec<String> {
    values(&Record::decode(stored(cluster, at)).expect("a record"))
}

/// All owners have the same record and sums, and no proposal.
fn assert_settled(cluster: &Cluster, owners: [u32; 3], expected: &[&str]) {
    let slot = Slot::of(b"k");
    let states = owners.map(|at| {
        let server = &cluster.servers[at as usize - 1];
        assert_eq!((server.shard.stats().proposals, server.store.live(slot.hints())), (0, 0), "at s{at}");
        (stored(cluster, at), server.store.sums(slot).map(|sums| sums.to_vec()), server.store.live(slot))
    });
    assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
    assert_eq!(stored_values(cluster, owners[0]), expected);
    assert_eq!(states[0].2, expected.len().min(1) as u64);
}

#[test]
fn a_commit_has_no_value_no_answer_and_no_operation() {
    let (mut cluster, owners) = start(Bug::None);
    let steps = [(change("+1"), &["1"][..]), (change("+1"), &["2"])];
    for (op, expected) in steps {
        let commits = without_commit(&mut cluster, owners[0], op);
        assert_eq!((commits.len(), cluster.servers[owners[0] as usize - 1].shard.stats().operations), (2, 0));
        assert!(commits.iter().all(|sent| is_short_commit(&sent.2.body)));
        cluster.queue.extend(commits);
        (0..2).for_each(|_| cluster.deliver());
        assert_eq!(cluster.queue, []);
        assert_settled(&cluster, owners, expected);
    }
}

#[test]
fn the_level_all_waits_for_the_commit() {
    let (mut cluster, owners) = start(Bug::None);
    let ticket = cluster.begin(owners[0], "k", change("+1"), level(3, false));
    let held = settle_without(&mut cluster, is_commit);
    assert!(held.len() == 2 && held.iter().all(|sent| !is_short_commit(&sent.2.body)));
    assert!(!cluster.replies.contains_key(&ticket), "it is not answered early");
    deliver(&mut cluster, held);
    assert_eq!(rmw_reply(&cluster, ticket), "1");
    assert_settled(&cluster, owners, &["1"]);
}

#[test]
fn a_commit_does_not_read_a_record_that_has_left_the_memory() {
    let (mut cluster, owners) = start(Bug::None);
    cluster.set(owners[0], "k", "1", Basis::Plain, level(3, false));
    let commits = without_commit(&mut cluster, owners[0], change("+1"));
    cluster.servers.iter_mut().for_each(|server| server.store.flush());
    deliver(&mut cluster, commits);
    assert!(cluster.servers.iter().all(|server| server.store.jobs.is_empty()));
    assert_settled(&cluster, owners, &["2"]);
}

#[test]
fn a_commit_waits_behind_a_vote_that_waits_for_the_disk() {
    let (mut cluster, owners) = start(Bug::None);
    cluster.set(owners[0], "k", "1", Basis::Plain, level(3, false));
    cluster.servers[owners[2] as usize - 1].store.flush();
    let commits = without_commit(&mut cluster, owners[0], change("+1"));
    deliver(&mut cluster, commits);
    assert_eq!(stored_values(&cluster, owners[2]), ["1"]);
    cluster.settle_with_disk(owners[2]);
    assert_settled(&cluster, owners, &["2"]);
}

/// What the third owner has after it got only the commit of a request.
fn after_a_missed_proposal(op: Op) -> Vec<String> {
    let (mut cluster, owners) = start(Bug::None);
    cluster.run(owners[0], "k", change("+1"), Level::SLOPPY);
    cluster.cut = vec![(owners[0], owners[2])];
    let commits = without_commit(&mut cluster, owners[0], op);
    cluster.cut.clear();
    deliver(&mut cluster, commits);
    assert_eq!(stored(&cluster, owners[2]), stored(&cluster, owners[0]));
    stored_values(&cluster, owners[2])
}

#[test]
fn an_owner_without_the_proposal_gets_the_write() {
    assert_eq!(after_a_missed_proposal(change("+1")), ["2"]);
    assert_eq!(after_a_missed_proposal(DELETE), [""; 0]);
}

#[test]
fn an_owner_that_is_down_gets_a_hint() {
    let (mut cluster, owners) = start_of(5, Bug::None);
    cluster.stop(owners[2]);
    cluster.run(owners[0], "k", change("+1"), Level::SLOPPY);
    cluster.start_again(owners[2], Bug::None);
    cluster.pass_with_disks(500);
    assert_settled(&cluster, owners, &["1"]);
}

#[test]
fn a_lost_commit_is_made_up_for() {
    let (mut cluster, owners) = start(Bug::None);
    assert_eq!(without_commit(&mut cluster, owners[0], change("+1")).len(), 2);
    cluster.pass(4_000);
    assert_settled(&cluster, owners, &["1"]);
}

/// A repeated commit meets a later proposal that only the third owner has got.
#[test]
fn only_the_named_proposal_is_committed() {
    let (mut cluster, owners) = start(Bug::None);
    let commits = without_commit(&mut cluster, owners[0], change("+1"));
    deliver(&mut cluster, commits.clone());
    cluster.cut = vec![(owners[0], owners[1]), (owners[2], owners[0])];
    cluster.begin(owners[0], "k", change("+1"), Level::SLOPPY);
    cluster.settle();
    assert_eq!(cluster.servers[owners[2] as usize - 1].shard.stats().proposals, 1);
    deliver(&mut cluster, commits);
    assert_eq!(stored_values(&cluster, owners[2]), ["1"]);
}

/// What the second owner has after it got another write between its vote and the commit.
fn after_a_write_before_the_commit(bug: Bug) -> Vec<String> {
    let (mut cluster, owners) = start(bug);
    let commits = without_commit(&mut cluster, owners[0], change("+1"));
    cluster.set(owners[1], "k", "beside", BLIND, level(3, false));
    deliver(&mut cluster, commits);
    stored_values(&cluster, owners[1])
}

#[test]
fn a_write_between_vote_and_commit_is_kept() {
    assert_eq!(after_a_write_before_the_commit(Bug::None), ["1", "beside"]);
    assert_eq!(after_a_write_before_the_commit(Bug::CommitOverChangedRecord), ["1"], "the bug shows");
}

/// The keys that the other owners list after a request was answered, when its proposer is gone.
fn listed_without_the_proposer(bug: Bug, op: Op) -> Vec<Bytes> {
    let (mut cluster, owners) = start(bug);
    if op == DELETE {
        cluster.run(owners[0], "k", change("?lock"), Level::SLOPPY);
    }
    assert_eq!(without_commit(&mut cluster, owners[0], op).len(), 2);
    cluster.stop(owners[0]);
    scan(&mut cluster, owners[1], 10, |_| {})
}

#[test]
fn a_list_shows_a_create_or_delete_that_was_answered() {
    assert_eq!(listed_without_the_proposer(Bug::None, change("?lock")), ["k"]);
    assert_eq!(listed_without_the_proposer(Bug::None, DELETE), [""; 0]);
    assert_eq!(
        listed_without_the_proposer(Bug::ProposalsNotListed, change("?lock")),
        [""; 0],
        "the bug shows"
    );
    assert_eq!(listed_without_the_proposer(Bug::ProposalsNotListed, DELETE), ["k"], "the bug shows");
}

#[test]
fn a_proposal_takes_only_its_own_key_off_the_fast_path() {
    let (mut cluster, owners) = start(Bug::None);
    // Both keys are in one slot.
    for key in ["k", "{k}other"] {
        cluster.set(owners[1], key, "1", Basis::Plain, level(3, false));
    }
    assert_eq!(without_commit(&mut cluster, owners[0], change("+1")).len(), 2);
    let slowed = |cluster: &Cluster| -> u64 {
        let counts = cluster.servers.iter().flat_map(|server| server.shard.stats().slow_path.iter());
        counts.filter(|(_, reason, _)| *reason == "proposal").map(|(.., count)| count).sum()
    };
    cluster.set(owners[1], "{k}other", "2", Basis::Plain, Level::SLOPPY);
    assert_eq!(slowed(&cluster), 0);
    cluster.set(owners[1], "k", "5", Basis::Plain, Level::SLOPPY);
    assert_eq!(slowed(&cluster), 2, "at the coordinator and at the third owner");
}

#[test]
fn a_commit_is_acknowledged_if_an_owner_may_lack_its_proposal() {
    let (mut cluster, owners) = start(Bug::None);
    cluster.run(owners[0], "k", change("?lock"), Level::SLOPPY);
    cluster.cut = vec![(owners[0], owners[2])];
    let commits = without_commit(&mut cluster, owners[0], DELETE);
    assert!(commits.len() == 2 && commits.iter().all(|sent| !is_short_commit(&sent.2.body)));
    cluster.cut.clear();
    deliver(&mut cluster, commits);
    assert_settled(&cluster, owners, &[]);
}

#[test]
fn a_read_waits_at_an_owner_that_has_promised_the_same_ballot_to_itself() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    cluster.set(first, "k", "1", Basis::Plain, level(3, false));
    cluster.link(second, first, LinkState::Down);
    cluster.pass(10);
    let ballot = |cluster: &Cluster| {
        let number = |sent: &Sent| match &sent.2.body {
            Body::Batch { request, .. } => match &**request {
                BatchRequest::Ask(question) => Some(question.purpose),
                _ => None,
            },
            _ => None,
        };
        cluster.queue.iter().find_map(number).expect("it prepares")
    };
    cluster.begin(second, "k", change("+10"), UNATTACHED);
    let own_ballot = ballot(&cluster);
    cluster.queue.clear();
    let ticket = cluster.begin(first, "k", change("+1"), UNATTACHED);
    assert_eq!(ballot(&cluster), own_ballot);
    let accepts = settle_without(&mut cluster, is_proposal);
    cluster.cut = vec![(first, third)];
    cluster.queue.extend(accepts);
    let commits = settle_without(&mut cluster, is_commit);
    let read = cluster.begin(third, "k", Op::Get, level(2, true));
    cluster.settle();
    assert_eq!(cluster.replies.get(&read), None);
    deliver(&mut cluster, commits);
    cluster.pass(100);
    assert_eq!(rmw_reply(&cluster, ticket), "2");
    assert!(matches!(&cluster.replies[&read], Outcome::Read(answer) if values(&answer.record) == ["2"]));
}

#[test]
fn a_plain_write_wins_over_an_answered_delete_that_only_its_coordinator_holds() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    cluster.run(first, "k", change("?lock"), Level::SLOPPY);
    cluster.servers[first as usize - 1].skew_ms = 2_000;
    cluster.cut = vec![(first, third)];
    let commits = without_commit(&mut cluster, first, DELETE);
    cluster.cut = vec![(second, first)];
    cluster.set(second, "k", "later", Basis::Plain, Level::SLOPPY);
    cluster.cut.clear();
    deliver(&mut cluster, commits);
    assert_eq!([second, third].map(|at| stored_values(&cluster, at)), [["later"], ["later"]]);
}

#[test]
fn an_owner_that_misses_a_commit_serves_no_rebuild() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    let is_busy = |cluster: &mut Cluster| {
        let (slot, body) = (Some(Slot::of(b"k")), asking(Asker::Rebuild, pull(Filter::All, None)));
        let message = Message { epoch: Epoch(1), deadline_ms: 0, time: Hlc(1), slot, body };
        cluster.with(third, |shard, now, store, out| {
            shard.on_message(MemberNumber(second), message, now, store, out);
            shard.on_tick(now, store, out);
        });
        !cluster.hold(|body| answer_in(body) == Some(&Answer::Declined(Declined::Busy))).is_empty()
    };
    assert_eq!(without_commit(&mut cluster, first, change("+1")).len(), 2);
    cluster.pass(300);
    assert!(is_busy(&mut cluster));
    cluster.pass(4_000);
    assert!(!is_busy(&mut cluster));
}

#[test]
fn a_delete_is_decided_and_committed_on_full_disks() {
    let (mut cluster, owners) = start(Bug::None);
    cluster.run(owners[0], "k", change("?lock"), Level::SLOPPY);
    cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
    let commits = without_commit(&mut cluster, owners[0], DELETE);
    deliver(&mut cluster, commits);
    assert_settled(&cluster, owners, &[]);
}
