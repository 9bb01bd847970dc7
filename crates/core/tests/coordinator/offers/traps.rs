//! Each scene ends differently with its injected bug.

use super::*;
use clockwise_core::protocol::request::Request;

/// X and Y are concurrent. s1 accepts X, and s2 declines it for Y. X and Y are read before s3 hears of either verdict.
fn reads_around_one_refusal(bug: Bug) -> [String; 3] {
    let mut cluster = start(3, 3, bug);
    cluster.servers[0].skew_ms = 400;
    set(&mut cluster, 1, "Y");
    cluster.queue.retain(|(_, to, _)| to.0 == 2);
    let of_y = settle_without(&mut cluster, is_ack);
    // s1 must not have Y yet, even if it stores its offers.
    cluster.servers[0].store = crate::cluster::Memory::new();
    set(&mut cluster, 3, "X");
    let mut of_x = settle_without(&mut cluster, is_ack);
    cluster.cut = vec![(1, 2), (2, 1)];
    let first = read(&mut cluster, 1);
    cluster.cut.clear();
    deliver(&mut cluster, of_y);
    let second = read(&mut cluster, 1);
    of_x.sort_by_key(|(from, ..)| from.0 != 2);
    deliver(&mut cluster, of_x);
    [first, second, read(&mut cluster, 1)]
}

#[test]
fn a_write_that_may_have_been_read_is_not_minted_again() {
    assert_eq!(reads_around_one_refusal(Bug::None), ["X", "Y", "Y"]);
    assert_eq!(reads_around_one_refusal(Bug::MintedAgainAfterOneRefusal), ["X", "Y", "X"]);
    assert_eq!(reads_around_one_refusal(Bug::DeclinedOfferStored), ["X", "Y", "X"]);
}

/// A read has the answer of s1 from before "ahead", and asks s3 after that has offered a later write in vain. Then another read follows.
fn reads_beside_an_unchecked_write(bug: Bug, wait_ms: u64) -> [String; 2] {
    let mut cluster = start(3, 3, bug);
    let early = cluster.begin(1, "k", Op::Get, STRICT);
    let questions = cluster.hold(|body| matches!(body, Body::Read { .. }));
    write_ahead(&mut cluster);
    let request = Request { key: "k".into(), op: plain("later"), level: STRICT, timeout_ms: 100 };
    cluster.with(3, |shard, now, store, out| {
        shard.on_request((Ticket(100), Detail::Full), request.slot(), request, now, store, out);
    });
    cluster.lost = Some(|to, body| is_write(body) || to.0 == 2 && matches!(body, Body::Read { .. }));
    cluster.pass(wait_ms);
    deliver(&mut cluster, questions);
    cluster.lost = None;
    let Some(Outcome::Read(answer)) = cluster.replies.get(&early) else { panic!("{:?}", cluster.replies) };
    [values(&answer.record).join(" "), read(&mut cluster, 1)]
}

#[test]
fn no_read_finds_a_write_that_no_owner_has_accepted() {
    for (bug, wait_ms) in [(Bug::OfferStoredFirst, 0), (Bug::OfferStoredAtDeadline, 200)] {
        assert_eq!(reads_beside_an_unchecked_write(Bug::None, wait_ms), ["", "ahead"]);
        assert_eq!(reads_beside_an_unchecked_write(bug, wait_ms), ["later", "ahead"], "{bug:?}");
    }
}

#[test]
fn an_offer_is_above_a_change_that_exists_only_as_a_proposal() {
    let scene = |bug| {
        let mut cluster = start(3, 3, bug);
        let [first, second, third] = owners(&cluster, "k")[..] else { panic!("three owners") };
        cluster.link(third, first, LinkState::Down);
        cluster.cut = vec![(first, third), (third, first), (second, third)];
        // Only the proposer has the value that it changes, and its clock is ahead.
        cluster.servers[first as usize - 1].skew_ms = 400;
        cluster.begin(first, "k", plain("40"), level(1, false));
        cluster.queue.clear();
        let increment = cluster.begin(first, "k", change("+2"), STRICT);
        let commits =
            settle_without(&mut cluster, |body| is_write(body) || matches!(body, Body::Repair { .. }));
        assert!(matches!(cluster.replies[&increment], Outcome::Changed(_)));
        cluster.cut.pop();
        cluster.set(third, "k", "50", Basis::Plain, STRICT);
        deliver(&mut cluster, commits);
        read(&mut cluster, second)
    };
    assert_eq!([Bug::None, Bug::OfferIgnoresProposal].map(scene), ["50", "42"]);
}

#[test]
fn an_owner_gives_one_verdict_on_an_offer() {
    let scene = |bug| {
        let mut cluster = start(3, 3, bug);
        set(&mut cluster, 3, "X");
        // The network repeats each message.
        cluster.queue.extend(cluster.queue.clone());
        let mut verdicts = settle_without(&mut cluster, is_ack);
        let first = read(&mut cluster, 1);
        cluster.set(1, "k", "Y", Basis::Plain, STRICT);
        verdicts.reverse();
        deliver(&mut cluster, verdicts);
        [first, read(&mut cluster, 1)]
    };
    assert_eq!([Bug::None, Bug::KnownOfferDeclined].map(scene), [["X", "Y"], ["X", "X"]]);
}

#[test]
fn the_next_write_does_not_get_the_dot_of_a_dropped_offer() {
    let scene = |bug| {
        let mut cluster = start(3, 3, bug);
        set(&mut cluster, 3, "dropped");
        settle_without(&mut cluster, is_ack);
        cluster.pass(5_100);
        cluster.set(3, "k", "next", BLIND, STRICT);
        values(&cluster.get(1, "k", STRICT).record).join(" ")
    };
    assert_eq!(scene(Bug::None), "dropped next");
    assert_ne!(scene(Bug::OfferedDotReused), "dropped next");
}

#[test]
fn a_declined_write_stays_before_the_next_one() {
    let scene = |bug| {
        let mut cluster = with_write_ahead(bug);
        let tickets = ["1", "2"].map(|value| set(&mut cluster, 3, value));
        cluster.settle();
        assert!(tickets.iter().all(|ticket| is_done(&cluster, *ticket)));
        read(&mut cluster, 1)
    };
    assert_eq!([Bug::None, Bug::DeclinedWriteGoesLast].map(scene), ["2", "1"]);
}

#[test]
fn a_strict_write_waits_for_slow_verdicts() {
    let scene = |bug| {
        let mut cluster = with_write_ahead(bug);
        let ticket = set(&mut cluster, 3, "later");
        let verdicts = settle_without(&mut cluster, is_ack);
        cluster.pass(2 * HEDGE_MS);
        deliver(&mut cluster, verdicts);
        assert!(is_done(&cluster, ticket));
        read(&mut cluster, 1)
    };
    assert_eq!([Bug::None, Bug::StrictCheckWaived].map(scene), ["later", "ahead"]);
}

#[test]
fn a_strict_read_counts_no_copy_that_a_power_cut_could_take() {
    let scene = |bug| {
        let mut cluster = start(3, 3, bug);
        cluster.servers.iter_mut().for_each(|server| server.store.instant = false);
        set(&mut cluster, 3, "v");
        cluster.settle();
        let ticket = cluster.begin(1, "k", Op::Get, STRICT);
        cluster.cut = vec![(1, 3)];
        cluster.pass(100);
        is_done(&cluster, ticket)
    };
    assert_eq!([Bug::None, Bug::UnsyncedCopyCounts].map(scene), [false, true]);
}
