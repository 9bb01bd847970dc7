//! Reads of a namespace that one check of the whole slot confirms (rule R114), and reads at the other owners (rule R80).
//! Each bug of [`Bug::OF_SLOT_CHECKS`] has a scene that ends differently with it.

use super::{
    scene::{A, ALL, B, BatchScene, C, Step},
    sizes::namespace,
};
use crate::{cluster::plain, paxos::change};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    changes::change::READ_ONLY,
    placement::layout::{MapRow, RoutingMap},
    protocol::message::{BatchRequest, Body},
    protocol::request::{Basis, Detail, Level, Op, Outcome, Request, Ticket},
    records::key::{self, Database},
    records::slot::Slot,
    shard::{Capacity, CheckedGets, LinkState, SlotCheckStats},
};
use std::sync::Arc;

pub fn key(name: char) -> Bytes {
    key::stored(Database::ZERO.within(Some(namespace())), name.to_string().into())
}

fn is_check(body: &Body) -> bool {
    matches!(body, Body::Batch { request, .. } if matches!(**request, BatchRequest::Check(_)))
}

/// All owners have `old` in x.
fn scene(bug: Bug) -> BatchScene {
    let mut scene = BatchScene::new(3, bug);
    scene.request(&ALL, key('x'), plain("old"));
    scene.pass(50, &ALL, &[]);
    scene
}

fn ticket(scene: &mut BatchScene) -> Ticket {
    scene.cluster.next += 1;
    Ticket(scene.cluster.next)
}

pub fn begin(scene: &mut BatchScene, at: u32, name: char, op: Op) -> Ticket {
    let (ticket, request) =
        (ticket(scene), Request { key: key(name), op, level: Level::SLOPPY, timeout_ms: 5_000 });
    scene.cluster.with(at, |shard, now, store, out| {
        shard.on_request((ticket, Detail::Full), request.slot(), request, now, store, out)
    });
    ticket
}

/// Begins a read at A, which can ask only C.
fn begin_without_b(scene: &mut BatchScene) -> Ticket {
    scene.cluster.link(A, B, LinkState::Down);
    begin(scene, A, 'x', Op::Get)
}

/// Runs groups of `GET`s at A before its outbox is emptied. Returns the ticket and the values of each group that is accepted.
fn begin_gets(scene: &mut BatchScene, groups: &[&str]) -> Vec<(Ticket, String)> {
    let tickets = Vec::from_iter(groups.iter().map(|_| ticket(scene)));
    scene.cluster.with(A, |shard, now, store, out| {
        let begun = groups.iter().zip(tickets).filter_map(|(names, ticket)| {
            let (slot, keys) = (namespace().into(), &mut names.chars().map(key));
            let gets = CheckedGets { slot, keys, level: Level::SLOPPY, timeout_ms: 5_000, most_bytes: 9 };
            let found = shard.on_checked_gets(ticket, gets, now, store, out)?;
            let text =
                |value: Option<Bytes>| String::from_utf8_lossy(&value.unwrap_or("-".into())).into_owned();
            Some((ticket, Vec::from_iter(found.into_iter().map(|(_, value)| text(value))).join(",")))
        });
        begun.collect()
    })
}

/// B has `new` decided together with one other owner, which does not hear of the decision.
fn decide_at_b(scene: &mut BatchScene, voter: u32) {
    let write = begin(scene, B, 'x', plain("new"));
    while !scene.cluster.replies.contains_key(&write) {
        scene.pass(10, &[B, voter], &[Step::Commit]);
    }
    assert!(matches!(scene.cluster.replies[&write], Outcome::Written(_)));
    scene.late.clear();
}

fn stats(scene: &BatchScene) -> SlotCheckStats {
    scene.cluster.servers[0].shard.stats().slot_checks
}

fn assert_stale_only_with(bug: Bug, read: impl Fn(&mut BatchScene) -> String) {
    assert_eq!([Bug::None, bug].map(|bug| read(&mut scene(bug))), ["new", "old"]);
}

#[test]
fn a_proposer_that_has_missed_a_write_has_another_root() {
    assert_stale_only_with(Bug::RootNotCompared, |scene| {
        scene.request(&[B, C], key('x'), plain("new"));
        let read = begin_without_b(scene);
        scene.reply(read, &[A, C])
    });
}

#[test]
fn an_owner_that_holds_a_rivals_batch_does_not_confirm() {
    assert_stale_only_with(Bug::HeldBatchConfirmed, |scene| {
        decide_at_b(scene, C);
        let read = begin_without_b(scene);
        scene.reply(read, &[A, C])
    });
}

#[test]
fn a_proposer_that_holds_a_rivals_batch_sends_no_check() {
    assert_stale_only_with(Bug::OwnHeldBatchIgnored, |scene| {
        decide_at_b(scene, A);
        let read = begin_without_b(scene);
        scene.reply(read, &[A, C])
    });
}

#[test]
fn a_check_that_has_left_confirms_no_later_read() {
    assert_stale_only_with(Bug::LateReadSharesCheck, |scene| {
        let first = begin_without_b(scene);
        scene.talk(&[A, C], &[Step::Answer]);
        let answers = std::mem::take(&mut scene.late);
        scene.request(&[B, C], key('x'), plain("new"));
        let second = begin(scene, A, 'x', Op::Get);
        scene.cluster.queue.extend(answers);
        assert_eq!(scene.reply(first, &[A, C]), "old");
        scene.reply(second, &[A, C])
    });
}

#[test]
fn the_reads_of_one_wake_up_share_one_message() {
    let mut scene = scene(Bug::None);
    let begun = begin_gets(&mut scene, &["xyx", "y", "x"]);
    assert_eq!(Vec::from_iter(begun.iter().map(|it| &*it.1)), ["old,-,old", "-", "old"]);
    assert!(scene.cluster.queue.len() == 1 && is_check(&scene.cluster.queue[0].2.body));
    assert!(begun.iter().all(|(ticket, _)| !scene.cluster.replies.contains_key(ticket)));
    scene.talk(&ALL, &[]);
    assert!(begun.iter().all(|(ticket, _)| matches!(scene.cluster.replies[ticket], Outcome::Changed(_))));
}

#[test]
fn values_that_need_more_than_a_check_take_another_path() {
    let mut scene = scene(Bug::None);
    let expires_ms = Some(1_000_000 + scene.cluster.mono_ms + 20);
    scene.request(&ALL, key('e'), Op::Set { basis: Basis::Plain, value: "v".into(), expires_ms });
    scene.request(&ALL, key('t'), change("#typed"));
    assert_eq!(begin_gets(&mut scene, &["xe"])[0].1, "old,v");
    scene.pass(50, &ALL, &[]);
    assert_eq!(begin_gets(&mut scene, &["xe", "xt", "xxxx"]), []);
    scene.request(&ALL, key('x'), change("~flush"));
    scene.request(&ALL, key('y'), plain("new"));
    assert_eq!(begin_gets(&mut scene, &["xy"])[0].1, "-,new");
}

#[test]
fn values_of_a_failed_check_are_refused_and_a_probe_ends_the_pause() {
    let mut scene = scene(Bug::None);
    scene.request(&[B, C], key('x'), plain("new"));
    let (stale, _) = begin_gets(&mut scene, &["x"]).remove(0);
    scene.talk(&ALL, &[]);
    assert!(matches!(scene.cluster.replies[&stale], Outcome::Rejected(_)));
    assert_eq!(scene.get(&ALL, key('x')), "new");
    scene.pass(30, &ALL, &[]);
    assert_eq!(begin_gets(&mut scene, &["x"]), []);
    scene.talk(&ALL, &[]);
    assert_eq!(begin_gets(&mut scene, &["x"])[0].1, "new");
}

#[test]
fn roots_that_differ_for_a_second_ask_for_a_repair() {
    let mut scene = scene(Bug::None);
    scene.request(&[B, C], key('y'), plain("never read"));
    let (began_ms, mut reports_ms) = (scene.cluster.mono_ms, Vec::new());
    while scene.cluster.mono_ms < began_ms + 5_000 {
        let read = begin(&mut scene, A, 'x', Op::Get);
        while let Some((.., message)) = scene.cluster.queue.front() {
            reports_ms.extend((message.body == Body::Behind).then_some(scene.cluster.mono_ms - began_ms));
            scene.cluster.deliver();
        }
        assert_eq!(scene.reply(read, &ALL), "old");
        scene.pass(100, &ALL, &[]);
    }
    assert_eq!(reports_ms, [1_000, 2_000, 4_000]);
}

#[test]
fn a_silent_owner_delays_one_read_by_a_tick() {
    let mut scene = scene(Bug::None);
    let read = begin(&mut scene, A, 'x', Op::Get);
    let silent = scene.cluster.queue[0].1.0;
    let others = [A, B + C - silent];
    scene.talk(&others, &[]);
    scene.pass(10, &others, &[]);
    assert!(scene.cluster.replies.contains_key(&read));
    let next = begin(&mut scene, A, 'x', Op::Get);
    scene.talk(&others, &[]);
    assert!(scene.cluster.replies.contains_key(&next));
    assert_eq!(stats(&scene), SlotCheckStats { confirmed: 2, failed: 0 });
}

#[test]
fn checks_succeed_at_every_step_of_a_chain() {
    let (mut scene, mut rng) =
        (BatchScene::with(Capacity::default(), Bug::None), fastrand::Rng::with_seed(1));
    scene.request(&ALL, key('x'), change("+1"));
    let (mut writes, mut reads) = (Vec::new(), Vec::new());
    for _ in 0..600 {
        match rng.u8(..8) {
            0 => writes.push(begin(&mut scene, A, 'x', change("+1"))),
            1 => {
                let answered = writes.iter().filter(|it| scene.cluster.replies.contains_key(it)).count();
                reads.push((begin(&mut scene, A, 'x', Op::Get), 1 + answered));
            }
            _ => scene.cluster.deliver(),
        }
    }
    for &(read, least) in &reads {
        assert!(scene.reply(read, &ALL).parse::<usize>().unwrap() >= least);
    }
    assert_eq!(stats(&scene), SlotCheckStats { confirmed: reads.len() as u64, failed: 0 });
}

#[test]
fn five_owners_get_no_check() {
    let mut scene = BatchScene::new(5, Bug::None);
    let read = begin(&mut scene, A, 'x', Op::Get);
    assert!(scene.cluster.hold(is_check).is_empty());
    assert_eq!(scene.reply(read, &ALL), "");
}

/// B is the proposer for all servers, and y has a value too.
fn with_proposer_b() -> BatchScene {
    let mut scene = scene(Bug::None);
    let rows = vec![MapRow { first: Slot::FIRST, last: Slot::LAST, master: MemberNumber(B) }];
    let map = Arc::new(RoutingMap { rows, owned_slots: 0 });
    scene.cluster.servers.iter_mut().for_each(|it| it.shard.set_routing_map(Some(Arc::clone(&map))));
    scene.request(&[B, A, C], key('y'), plain("other"));
    scene
}

pub fn read() -> Op {
    Op::Rmw { change: vec![READ_ONLY].into() }
}

fn is_forwarded(scene: &BatchScene) -> bool {
    scene.cluster.queue.iter().any(|it| matches!(it.2.body, Body::Forward { .. }))
}

#[test]
fn another_owner_forwards_the_reads_that_wait_for_its_disk() {
    let mut scene = with_proposer_b();
    scene.cluster.servers[0].store.flush();
    let tickets = ['x', 'y'].map(|name| begin(&mut scene, A, name, read()));
    assert!(!is_forwarded(&scene));
    for _ in 0..5 {
        scene.cluster.mono_ms += 10;
        scene.cluster.with(A, |shard, now, store, out| shard.on_tick(now, store, out));
        scene.talk(&ALL, &[]);
    }
    assert!(tickets.iter().all(|it| matches!(scene.cluster.replies.get(it), Some(Outcome::Changed(_)))));
}

#[test]
fn another_owner_stops_trying_reads_that_keep_failing() {
    let mut scene = with_proposer_b();
    decide_at_b(&mut scene, A);
    for _ in 0..3 {
        begin(&mut scene, A, 'x', read());
        scene.cluster.queue.clear();
        scene.tick(&[A]);
    }
    scene.cluster.queue.clear();
    begin(&mut scene, A, 'y', read());
    assert!(is_forwarded(&scene));
}

#[test]
fn another_owner_reads_without_the_proposer_unless_a_batch_writes_its_key() {
    let mut scene = with_proposer_b();
    decide_at_b(&mut scene, A);
    let unwritten = begin(&mut scene, A, 'y', read());
    assert!(!is_forwarded(&scene));
    scene.cluster.deliver();
    scene.cluster.deliver();
    assert!(matches!(&scene.cluster.replies[&unwritten], Outcome::Changed(it) if it.reply == "other"));
    let written = begin(&mut scene, A, 'x', read());
    assert!(is_forwarded(&scene));
    assert_eq!(scene.reply(written, &ALL), "new");
}
