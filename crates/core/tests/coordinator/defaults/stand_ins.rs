//! A read or a list counts stand-ins only if the client's server cannot reach enough owners.

use super::{Cluster, begin, change, link, plain, run, start};
use crate::{lists::scan, values};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{DEFAULT_TIMEOUT_MS, HEDGE_MS},
    membership::gossip::Verdict,
    protocol::message::Body,
    protocol::request::{Level, ListRequest, Op, Outcome, Ticket},
    records::{point::Point, slot::Slot},
    shard::LinkState,
};

const BUGS: [Bug; 2] = [Bug::None, Bug::StandInsCountBesideOwners];

/// Five servers. The first owner of `k` is cut off from the other two, and has missed that they have counted to 1. No hint has that write.
fn split_owners(bug: Bug) -> (Cluster, [u32; 3], Vec<u32>) {
    let (mut cluster, owners, others) = start(5, bug);
    cluster.lost = Some(|_, body| matches!(body, Body::Hint { .. }));
    link(&mut cluster, &owners[..1], &owners[1..], LinkState::Down);
    cluster.pass(4_000);
    assert_eq!(run(&mut cluster, owners[1], change("+1")), "1");
    cluster.lost = None;
    (cluster, owners, others)
}

fn read(cluster: &mut Cluster, at: u32) -> String {
    cluster.value(at, "k", Level::SLOPPY).unwrap_or_default()
}

/// Begins to list the slot of `k`.
fn begin_list(cluster: &mut Cluster, at: u32) -> Ticket {
    let (ticket, slot) = (Ticket(u64::MAX), Slot::of(b"k"));
    let (from, ranges) = (Point::first(slot), vec![(slot, slot)]);
    let request = ListRequest {
        names: None,
        from,
        ranges,
        scope: None.into(),
        wanted: 10,
        level: Level::SLOPPY,
        timeout_ms: DEFAULT_TIMEOUT_MS,
    };
    cluster.with(at, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
    ticket
}

/// How many keys or values a request finds within the default deadline.
fn found(cluster: &mut Cluster, ticket: Ticket) -> usize {
    cluster.pass_with_disks(DEFAULT_TIMEOUT_MS);
    match &cluster.replies[&ticket] {
        Outcome::Listed(page) => page.keys.len(),
        Outcome::Read(read) => values(&read.record).len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_forwarded_read_gets_past_an_owner_that_is_cut_off() {
    let seen = |bug| {
        let (mut cluster, owners, others) = split_owners(bug);
        assert_eq!(read(&mut cluster, owners[0]), "", "the minority side stays available");
        let before = read(&mut cluster, others[0]);
        (cluster, ..) = split_owners(bug);
        before + &read(&mut cluster, others[1])
    };
    assert_eq!(BUGS.map(seen), ["11", ""]);
}

#[test]
fn a_read_from_the_owners_keeps_a_write_that_stand_ins_have_acknowledged() {
    let (mut cluster, owners, others) = split_owners(Bug::None);
    cluster.pass(10);
    assert_eq!(run(&mut cluster, others[0], plain("later")), "new");
    let ticket = begin(&mut cluster, others[0], Op::Get);
    cluster.deliver();
    // The first owner answers the forwarded read, but not the repeated one.
    while let Some((_, to, message)) = cluster.queue.front() {
        match to.0 == owners[0] && matches!(message.body, Body::Read { .. }) {
            true => _ = cluster.queue.pop_front(),
            false => cluster.deliver(),
        }
    }
    let Outcome::Read(answer) = &cluster.replies[&ticket] else { panic!("two owners have answered") };
    assert_eq!(values(&answer.record), ["later"]);
}

#[test]
fn a_server_that_reads_without_a_copy_does_not_count_itself() {
    let seen = |bug| {
        let (mut cluster, [a, b, c], others) = split_owners(bug);
        link(&mut cluster, &[b], &[c], LinkState::Down);
        // No owner finds a quorum, because each takes both stand-ins for down.
        link(&mut cluster, &[a, b, c], &others[1..], LinkState::Down);
        [a, b, c].into_iter().for_each(|owner| {
            cluster.servers[owner as usize - 1].shard.on_verdict(MemberNumber(others[0]), Verdict::Down)
        });
        cluster.pass(4_000);
        read(&mut cluster, others[0])
    };
    assert_eq!(BUGS.map(seen), ["1", ""]);
}

#[test]
fn stand_ins_count_once_the_awaited_owners_are_out_of_reach() {
    for begin_request in [begin_list, |cluster: &mut Cluster, at| begin(cluster, at, Op::Get)] {
        let (mut cluster, [_, b, c], others) = split_owners(Bug::None);
        // Only one direction fails, so the two owners are still heard.
        cluster.cut.extend([(others[0], b), (others[0], c)]);
        let ticket = begin_request(&mut cluster, others[0]);
        assert_eq!(found(&mut cluster, ticket), 0);
    }
}

#[test]
fn a_scan_does_not_count_the_owners_of_other_slots() {
    let listed = |bug| {
        let (mut cluster, [a, b, c], _) = split_owners(bug);
        link(&mut cluster, &[a], &[b, c], LinkState::Up);
        scan(&mut cluster, a, 1_000, |_| {}).len()
    };
    assert_eq!(BUGS.map(listed), [1, 0]);
}

#[test]
fn a_list_waits_for_slow_owners() {
    let listed = |bug| {
        let (mut cluster, _, others) = split_owners(bug);
        let ticket = begin_list(&mut cluster, others[0]);
        // The owners that have the key wait for their disks.
        cluster.pass(3 * HEDGE_MS);
        found(&mut cluster, ticket)
    };
    assert_eq!(BUGS.map(listed), [1, 0]);
}

#[test]
fn a_list_waits_for_owners_that_a_new_process_has_not_met() {
    let (mut cluster, [a, b, c], _) = split_owners(Bug::None);
    let set_up = |cluster: &mut Cluster, up| [b, c].map(|owner| cluster.servers[owner as usize - 1].up = up);
    set_up(&mut cluster, false);
    cluster.restart(a);
    set_up(&mut cluster, true);
    let ticket = begin_list(&mut cluster, a);
    cluster.pass_with_disks(100);
    link(&mut cluster, &[a], &[b, c], LinkState::Up);
    assert_eq!(found(&mut cluster, ticket), 1);
}
