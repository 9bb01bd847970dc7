//! How much background transfers ask for, read and send at a time.

use crate::{
    cluster::{Cluster, Sent},
    commits::without_commit,
    exchanges::{answer_in, asking, asks_roots, pull, question_in},
    gc::{COLLECTED_MS, away, back, delete, set},
    hints::{self, Five, SLOPPY, five_with},
    layout_changes::Change,
    paxos::{change, owners},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    limits::{EXCHANGE_BYTES, ROUNDS},
    protocol::message::{Answer, Asker, Body, Filter, ListEnd, Message, Question, RoundStep, Watermarks},
    protocol::request::Basis,
    records::{slot::Slot, version::Record},
    time::hlc::Hlc,
};
use std::collections::BTreeSet;

/// Lets time pass, and returns all messages in the order of their delivery.
fn observe(cluster: &mut Cluster, ms: u64) -> Vec<Sent> {
    let (mut seen, servers) = (Vec::new(), 1..=cluster.servers.len() as u32);
    for _ in 0..ms / 10 {
        cluster.mono_ms += 10;
        for at in servers.clone() {
            cluster.with(at, |shard, now, store, out| shard.on_tick(now, store, out));
        }
        while !cluster.queue.is_empty() || servers.clone().any(|at| cluster.load(at)) {
            seen.extend(cluster.queue.front().cloned());
            cluster.deliver();
        }
    }
    seen
}

/// Sends a message about the slot of `k`, and returns the answer.
fn ask(cluster: &mut Cluster, from: u32, to: u32, body: Body) -> Body {
    let kind = std::mem::discriminant(&body);
    let message =
        Message { epoch: Epoch(1), deadline_ms: 0, time: Hlc::ZERO, slot: Some(Slot::of(b"k")), body };
    cluster.queue.push_back((MemberNumber(from), MemberNumber(to), message));
    let mut answers = observe(cluster, 20).into_iter().filter(|it| it.0.0 == to).map(|it| it.2.body);
    answers
        .find(|body| {
            std::mem::discriminant(body) == kind
                && question_in(body).is_none()
                && !matches!(answer_in(body), Some(Answer::Groups(_)))
        })
        .expect("an answer")
}

fn list(cluster: &mut Cluster, repairs: u64, names: Vec<u64>) -> (usize, ListEnd<Bytes>) {
    let question = pull(Filter::Sums { names, above: Hlc(u64::MAX), repairs }, None);
    match answer_in(&ask(cluster, 2, 1, asking(Asker::Round, question))) {
        Some(Answer::Page(page)) => (page.digests.len(), page.end.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_list_of_long_keys_ends_at_its_limit_of_bytes() {
    let (mut cluster, fitting) = (Cluster::new(3, 3, Bug::None), EXCHANGE_BYTES.real / 1_024);
    // With its digest, a key takes 1 KiB.
    let key = |number: usize| format!("{{k}}{number:01013}");
    (0..fitting + 9).for_each(|number| set(&mut cluster, 1, &key(number), "v"));
    assert_eq!(list(&mut cluster, 1, Vec::new()), (fitting, ListEnd::More(key(fitting - 1).into())));
}

#[test]
fn a_gc_round_lists_only_the_named_sums_unless_a_repair_came_between() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    (0..40).for_each(|number| set(&mut cluster, 1, &format!("{{k}}{number}"), "v"));
    let answer = ask(&mut cluster, 2, 1, asking(Asker::Round, Question::Sums(Watermarks::default())));
    let Some(Answer::Sums { sums: Some(sums), repairs, .. }) = answer_in(&answer) else {
        panic!("{answer:?}")
    };
    assert!((1..30).contains(&list(&mut cluster, *repairs, vec![sums[0].name]).0));
    away(&mut cluster, 1);
    set(&mut cluster, 2, "{k}0", "later");
    back(&mut cluster, 1);
    cluster.exchange(Bug::None);
    cluster.pass_with_disks(10_000);
    assert_eq!(list(&mut cluster, *repairs, vec![sums[0].name]), (40, ListEnd::Complete));
}

#[test]
fn a_near_peer_is_asked_for_one_group_of_slots_at_a_time() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.exchange(Bug::None);
    away(&mut cluster, 3);
    (0..200).for_each(|number| set(&mut cluster, 1, &number.to_string(), "v"));
    back(&mut cluster, 3);
    cluster.lost = Some(|_, body| matches!(body, Body::Behind));
    let (mut open, mut most) = (0, 0);
    for (from, to, message) in observe(&mut cluster, 1_500) {
        open += i32::from(from.0 == 3 && matches!(question_in(&message.body), Some(Question::Slots(_))));
        open -= i32::from(to.0 == 3 && matches!(answer_in(&message.body), Some(Answer::Roots { .. })));
        most = most.max(open);
    }
    assert_eq!(most, 1);
}

#[test]
fn anti_entropy_asks_no_future_owner() {
    let Change { mut cluster, next } = Change::begin(&[1, 2], &[1, 2, 3], (2, 3), Bug::None);
    cluster.exchange(Bug::None);
    cluster.enter(cluster.record(1).begin(next.spec().clone(), Vec::new()).expect("a valid layout"));
    let mut sent = observe(&mut cluster, 4_000);
    sent.retain(|(.., message)| asks_roots(&message.body));
    assert_eq!(BTreeSet::from_iter(sent.iter().map(|(_, to, _)| to.0)), BTreeSet::from([1, 2]));
}

#[test]
fn an_idle_shard_runs_as_many_gc_rounds_as_it_may() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.collect(Bug::None);
    cluster.pass_with_disks(20);
    let keys = (0..).map(|number: u32| number.to_string()).filter(|key| owners(&cluster, key)[0] == 1);
    for key in Vec::from_iter(keys.take(ROUNDS.real + 40)) {
        set(&mut cluster, 1, &key, "v");
        delete(&mut cluster, 1, &key);
    }
    cluster.mono_ms += COLLECTED_MS;
    cluster.lost = Some(|_, body| matches!(body, Body::Rounds(_)));
    let mut asked = BTreeSet::new();
    for (from, _, message) in observe(&mut cluster, 3_000) {
        if let (1, Body::Rounds(steps)) = (from.0, message.body) {
            asked.extend(steps.into_iter().map(|(slot, _)| slot));
        }
    }
    assert_eq!(asked.len(), ROUNDS.real);
}

#[test]
fn a_gc_round_ends_below_an_open_proposal() {
    let (mut cluster, [first, second, _]) = crate::commits::start(Bug::None);
    without_commit(&mut cluster, first, change("+1"));
    let stored = cluster.servers[first as usize - 1].store.records().remove(&(Slot::of(b"k"), b"k".to_vec()));
    let proposed = Record::decode(stored.expect("the proposer has committed")).expect("a record").hi;
    for (round, upto, is_refused) in [(1, proposed, true), (2, Hlc(proposed.0 - 1), false)] {
        let incarnations = (1..=3).map(|number| (MemberNumber(number), 1)).collect();
        let pull = RoundStep::Pull { round, upto, watermark: Hlc::ZERO, incarnations };
        let answer = ask(&mut cluster, first, second, Body::Rounds(vec![(Slot::of(b"k"), pull)]));
        let Body::Rounds(steps) = answer else { panic!("{answer:?}") };
        assert_eq!(steps[0].1 == RoundStep::Void { round }, is_refused, "{steps:?}");
    }
}

#[test]
fn hints_are_read_ahead_only_within_the_credit() {
    for (value_bytes, read) in [(10, 3), (100_000, 1)] {
        let Five { mut cluster, owners, others } = five_with(Bug::None);
        cluster.pass_with_disks(50);
        cluster.stop(owners[2]);
        for key in ["{k}a", "{k}b", "{k}c"] {
            cluster.set(owners[0], key, &"v".repeat(value_bytes), Basis::Plain, SLOPPY);
        }
        cluster.pass_with_disks(300);
        let stand_in =
            others.into_iter().find(|other| hints::held(&cluster, *other) == 3).expect("one has all");
        hints::back(&mut cluster, owners[2]);
        cluster.with(stand_in, |shard, now, store, out| {
            (store.most_page_records, store.paged_records) = (Some(1), 0);
            shard.on_tick(now, store, out);
        });
        while cluster.load(stand_in) {}
        assert_eq!(cluster.servers[stand_in as usize - 1].store.paged_records, read);
    }
}
