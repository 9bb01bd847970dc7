//! Read-modify-writes that clients send again (rule R34).

use super::{
    cluster::{BLIND, Cluster, Sent, level, plain},
    paxos::{change, owners, settle_without},
    values,
};
use crate::cluster::kinds::{is_acceptance, is_proposal};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    limits::{RETRIES, RETRIES_IN_USE, RETRY_MS},
    protocol::request::{Basis, Op, Outcome, Ticket},
    records::slot::Slot,
    records::storage::{Mutation, Storage},
    records::version::{Retries, Retry, RetryOutcome, RetryToken, Revision},
};

/// A change whose name was made this long after the start, in milliseconds.
fn named(made_ms: u64, text: &str) -> Op {
    numbered(made_ms, 0, text)
}

fn numbered(made_ms: u64, number: u64, text: &str) -> Op {
    let name = u128::from(1_000_000 + made_ms) << 80 | 1;
    Op::Once { token: RetryToken { name, number }, change: Bytes::copy_from_slice(text.as_bytes()) }
}

/// The answer of a change; `None` if its outcome is unknown.
fn answer(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Changed(answer) => Some(String::from_utf8_lossy(&answer.reply).into_owned()),
        Outcome::Unknown { .. } => None,
        other => panic!("{other:?}"),
    }
}

fn run(cluster: &mut Cluster, at: u32, made_ms: u64, text: &str) -> Option<String> {
    answer(&cluster.run(at, "k", named(made_ms, text), level(2, false)))
}

/// The value, as a strict read of all owners sees it.
fn value(cluster: &mut Cluster) -> Vec<String> {
    values(&cluster.get(2, "k", level(3, true)).record)
}

#[test]
fn only_the_first_answer_has_the_part_that_is_not_stored() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    cluster.pass(100);
    let answers: Vec<_> = (1..=5).filter_map(|at| run(&mut cluster, at, 1, "!x")).collect();
    assert_eq!(answers, ["!x", "x", "x", "x", "x"]);
}

#[test]
fn a_repeated_change_takes_effect_once() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    cluster.pass(100);
    for at in 1..=5 {
        assert_eq!(run(&mut cluster, at, 1, "+1").as_deref(), Some("1"));
    }
    assert_eq!(run(&mut cluster, 1, 2, "+1").as_deref(), Some("2"));
    cluster.set(3, "k", "50", Basis::Plain, level(2, false));
    assert_eq!(
        run(&mut cluster, 2, 1, "+1").as_deref(),
        Some("1"),
        "a plain write does not remove the names"
    );
    assert_eq!(run(&mut cluster, 2, 3, "+1").as_deref(), Some("51"));
    cluster.run(4, "k", Op::Delete { basis: Basis::Plain }, level(2, false));
    assert_eq!(run(&mut cluster, 5, 3, "+1").as_deref(), Some("51"), "nor does a delete");
    assert_eq!(value(&mut cluster), [""; 0]);
    let twice = [(); 2].map(|()| cluster.begin(1, "k", named(4, "+1"), level(2, false)));
    cluster.settle();
    cluster.pass(50);
    assert_eq!(twice.map(|ticket| answer(&cluster.replies[&ticket])), [Some("1".into()), Some("1".into())]);
}

#[test]
fn a_condition_that_was_false_stays_false() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(100);
    assert_eq!(run(&mut cluster, 1, 1, "?a").as_deref(), Some("a"));
    assert_eq!(run(&mut cluster, 2, 2, "?b").as_deref(), Some("a"));
    cluster.run(3, "k", Op::Delete { basis: Basis::Plain }, level(2, false));
    assert_eq!(run(&mut cluster, 1, 2, "?b").as_deref(), Some("a"), "it was answered like that before");
    assert_eq!(value(&mut cluster), [""; 0]);
}

/// The proposer stops when the others have accepted its change. The client sends the change again, to another server.
fn repeated_elsewhere() -> (Option<String>, Vec<String>) {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(100);
    let owners = owners(&cluster, "k");
    cluster.begin(owners[0], "k", named(1, "+1"), level(2, false));
    let votes: Vec<Sent> = settle_without(&mut cluster, is_acceptance);
    assert_eq!(votes.len(), 2);
    cluster.stop(owners[0]);
    let answer = run(&mut cluster, owners[1], 1, "+1");
    (answer, values(&cluster.get(owners[1], "k", level(2, true)).record))
}

#[test]
fn another_server_knows_the_change_of_one_that_has_stopped() {
    assert_eq!(repeated_elsewhere(), (Some("1".into()), vec!["1".into()]));
}

/// Only the proposer has accepted a change when a plain write completes at the two others. Then the proposer starts again,
/// and the client sends the change again.
fn repeated_after_a_plain_write() -> Option<String> {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(100);
    let owners = owners(&cluster, "k");
    cluster.set(owners[0], "k", "1", Basis::Plain, level(3, false));
    // At this level the proposal is not attached, so its proposer accepts it first.
    let _lost: Ticket = cluster.begin(owners[0], "k", named(1, "+1"), level(3, false));
    let lost = settle_without(&mut cluster, is_proposal);
    assert_eq!(lost.len(), 2);
    cluster.stop(owners[0]);
    cluster.set(owners[1], "k", "5", Basis::Plain, level(2, true));
    cluster.start_again(owners[0], Bug::None);
    cluster.pass_with_disks(300);
    let answer = run(&mut cluster, owners[0], 1, "+1");
    assert_eq!(value(&mut cluster), ["5"], "it may have come before the plain write, and is not done again");
    answer
}

#[test]
fn a_change_that_is_settled_behind_a_plain_write_keeps_its_answer() {
    assert_eq!(repeated_after_a_plain_write().as_deref(), Some("2"));
}

/// Makes a key forget its first change, and sends that change again.
fn repeated_after_many(bug: Bug) -> Option<String> {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.pass(100);
    for made_ms in 0..=RETRIES_IN_USE as u64 {
        assert_eq!(run(&mut cluster, 1, made_ms, "+1"), Some((made_ms + 1).to_string()));
    }
    run(&mut cluster, 1, 0, "+1")
}

#[test]
fn what_is_forgotten_is_not_done_again() {
    assert_eq!(repeated_after_many(Bug::None), None);
    assert_eq!(
        repeated_after_many(Bug::RetryFloorStays),
        Some((RETRIES_IN_USE + 2).to_string()),
        "the bug shows"
    );
}

fn start() -> Cluster {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    cluster.pass(100);
    cluster
}

fn count(cluster: &mut Cluster, made_ms: u64, number: u64) -> Option<String> {
    answer(&cluster.run(1, "k", numbered(made_ms, number, "+1"), level(2, false)))
}

#[test]
fn a_token_in_use_outlasts_any_number_of_others() {
    let mut cluster = start();
    let mut sum = 0;
    for number in 1..=RETRIES_IN_USE as u64 / 100 + 2 {
        sum += 1;
        assert_eq!(count(&mut cluster, 0, number), Some(sum.to_string()));
        for _ in 0..100 {
            sum += 1;
            assert_eq!(count(&mut cluster, sum, 0), Some(sum.to_string()));
        }
    }
    assert_eq!(count(&mut cluster, 2, 0), None, "it is forgotten, and not done again");
    assert_eq!(value(&mut cluster), [sum.to_string()]);
}

#[test]
fn many_clients_count_on_one_key_in_any_order() {
    let (mut cluster, clients) = (start(), 3 * RETRIES as u64);
    for number in 0..2 {
        assert!((0..clients).rev().all(|made_ms| count(&mut cluster, made_ms, number).is_some()));
    }
    assert_eq!(value(&mut cluster), [(2 * clients).to_string()]);
}

#[test]
fn a_token_in_use_outlasts_its_first_hour() {
    let mut cluster = start();
    cluster.collect(Bug::None);
    cluster.pass_with_disks(300);
    assert_eq!(count(&mut cluster, 1, 1).as_deref(), Some("1"));
    for number in 1..=4 {
        assert_eq!(count(&mut cluster, 0, number), Some((number + 1).to_string()));
        // The GC watermark of the slot rises only if there is something to collect.
        cluster.run(1, "{k}other", Op::Delete { basis: Basis::Plain }, level(3, false));
        cluster.mono_ms += RETRY_MS / 2;
        cluster.pass_with_disks(10_000);
        assert!(cluster.get(1, "{k}other", level(3, false)).record.is_empty());
    }
    assert_eq!(count(&mut cluster, 0, 4).as_deref(), Some("5"));
    assert_eq!(count(&mut cluster, 1, 1), None, "a token that has rested for two hours");
}

#[test]
fn stored_tokens_of_the_first_form_count_and_then_get_the_second() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(100);
    let token = RetryToken { name: 1_000_000 << 80 | 1, number: 1 };
    let ended = RetryOutcome::Replied("7".into());
    let list =
        vec![Retry { name: token.name, number: token.number, ended, is_new: true, used_ms: 1_000_000 }];
    assert_eq!(count(&mut cluster, 0, 0).as_deref(), Some("1"));
    let mut record = cluster.get(2, "k", level(3, true)).record;
    record.retries.as_mut().expect("it has a name").1 =
        Retries { list, is_first_form: true, ..Retries::default() }.into();
    let mut encoded = Vec::new();
    record.encode(&mut encoded);
    let put = Mutation::Put { key: b"k", record: &encoded, live: 0, sums: &[] };
    cluster.servers.iter_mut().for_each(|server| _ = server.store.apply(Slot::of(b"k"), &[put]));
    assert_eq!(count(&mut cluster, 0, 1).as_deref(), Some("7"));
    assert_eq!(count(&mut cluster, 1, 1).as_deref(), Some("2"));
    let (_, retries) = cluster.get(2, "k", level(3, true)).record.retries.expect("it has names");
    assert_eq!((retries.is_first_form, retries.list.len()), (false, 2));
    assert_eq!(count(&mut cluster, 0, 1).as_deref(), Some("7"));
}

#[test]
fn only_writes_that_clients_can_notice_raise_the_revision() {
    let mut cluster = start();
    let writes: [(&str, &[Op]); 6] = [
        ("an absent key", &[]),
        ("a plain value", &[plain("1")]),
        ("there and back", &[change("+1"), change("+-1")]),
        ("a plain delete", &[Op::Delete { basis: Basis::Plain }]),
        ("a causal value", &[Op::Set { basis: BLIND, value: "1".into(), expires_ms: None }]),
        ("a sibling", &[Op::Set { basis: BLIND, value: "1".into(), expires_ms: None }]),
    ];
    let mut before = Revision::default();
    for (number, (what, ops)) in (1..).zip(writes) {
        for op in ops {
            cluster.run(1, "k", op.clone(), level(3, false));
        }
        let written = cluster.get(2, "k", level(3, true)).record;
        assert_eq!(written.revision().is_after(&before), !ops.is_empty(), "{what}");
        before = written.revision();
        for made_ms in 0..2 {
            cluster.run(1, "k", numbered(made_ms, number, "="), level(2, false));
            let repeated = cluster.get(2, "k", level(3, true)).record;
            assert!(repeated.hi > written.hi && repeated.revision() == before, "{what}");
        }
    }
}
