//! What the default levels promise beside open proposals, equal times, expiries and full disks.

use super::{
    cluster::{BLIND, Cluster, Sent, kinds::*, plain},
    commits::{start, start_of, without_commit},
    lists::page,
    offers::decline_all,
    paxos::{UNATTACHED, change, rmw_reply, settle_without},
    values,
};
use clockwise_core::{
    bug::Bug,
    limits::FULL_GRACE_MS,
    protocol::message::Body,
    protocol::request::{Basis, Level, Op, Outcome, Rejected, Ticket, WriteAnswer},
    records::storage::{Mutation, Storage},
    records::{point::Point, slot::Slot, version::SlotMeta},
    time::{
        hlc::Hlc,
        timekeeper::{Judgement, Standing},
    },
};

const DELETE: Op = Op::Delete { basis: Basis::Plain };

fn written(cluster: &Cluster, ticket: Ticket) -> &WriteAnswer {
    let Some(Outcome::Written(answer)) = cluster.replies.get(&ticket) else {
        panic!("{:?}", cluster.replies)
    };
    answer
}

/// Writes `k` at all owners, and lets it expire four seconds ago.
fn expire(cluster: &mut Cluster, basis: Basis) {
    let expires_ms = Some(1_000_000 + cluster.mono_ms + 1_000);
    cluster.run(1, "k", Op::Set { basis, value: "1".into(), expires_ms }, Level::DEFAULT);
    cluster.pass(5_000);
}

#[test]
fn reads_never_pass_a_proposal_that_may_be_answered() {
    let (mut cluster, [first, second, third]) = start(Bug::None);
    cluster.cut = vec![(first, third)];
    without_commit(&mut cluster, first, change("+1"));
    cluster.stop(first);
    cluster.lost = Some(|_, body| is_prepare(body));
    cluster.pass(12_000);
    for at in [second, third] {
        let outcome = cluster.run(at, "k", Op::Get, Level::DEFAULT);
        assert!(matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    cluster.lost = None;
    cluster.pass(5_000);
    assert_eq!(cluster.value(third, "k", Level::DEFAULT).as_deref(), Some("1"));
}

#[test]
fn no_stand_in_answers_a_read_phase() {
    let (mut cluster, [first, second, third]) = start_of(5, Bug::None);
    cluster.run(first, "k", plain("old"), Level::DEFAULT);
    cluster.servers[first as usize - 1].store.flush();
    // The other owners go while the coordinator reads its own record.
    let ticket = cluster.begin(first, "k", plain("new"), Level::DEFAULT);
    cluster.stop(second);
    cluster.stop(third);
    cluster.settle_with_disks();
    assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }));
}

/// `SET 100` is done and was read. `SET 5` has the same time and wins, but only its coordinator has it, which the proposer does not reach.
/// Returns the proposer and the two coordinators, the writes, and the messages of the second one.
fn with_tied_writes(bug: Bug) -> (Cluster, [u32; 3], [Ticket; 2], Vec<Sent>) {
    let (mut cluster, [first, second, third]) = start(bug);
    let (low, high) = (second.min(third), second.max(third));
    let sets =
        [(low, "100"), (high, "5")].map(|(at, value)| cluster.begin(at, "k", plain(value), Level::DEFAULT));
    decline_all(&mut cluster);
    let (late, early): (Vec<_>, Vec<_>) =
        settle_without(&mut cluster, is_write).into_iter().partition(|sent| sent.0.0 == high);
    cluster.cut = vec![(low, high), (first, high)];
    cluster.queue.extend(early);
    cluster.settle();
    assert_eq!(cluster.value(first, "k", Level::DEFAULT).as_deref(), Some("100"));
    cluster.cut = vec![(first, high), (high, first)];
    (cluster, [first, low, high], sets, late)
}

/// Lets the read get as far as it can, and then delivers the late messages. Returns its value: 5 would lie between 100 and its increment.
fn end_read(cluster: &mut Cluster, read: Ticket, sets: [Ticket; 2], late: Vec<Sent>) -> String {
    cluster.settle();
    cluster.cut.clear();
    cluster.queue.extend(late);
    cluster.pass(100);
    assert_eq!(written(cluster, sets[0]).time, written(cluster, sets[1]).time);
    let Outcome::Read(found) = &cluster.replies[&read] else { panic!("{:?}", cluster.replies[&read]) };
    values(&found.record).concat()
}

#[test]
fn no_read_returns_a_write_that_a_change_of_another_write_with_its_time_will_undo() {
    let scene = |bug| {
        let (mut cluster, [first, low, high], sets, mut late) = with_tied_writes(bug);
        // An owner answers the read, accepts the change, and then gets the read's repair.
        let read = cluster.begin(high, "k", Op::Get, Level::DEFAULT);
        let repairs = settle_without(&mut cluster, |body| matches!(body, Body::Repair { .. }));
        assert!(repairs.iter().any(|sent| sent.1.0 == low));
        late.extend(without_commit(&mut cluster, first, change("+1")));
        cluster.queue.extend(repairs);
        end_read(&mut cluster, read, sets, late)
    };
    assert_eq!([Bug::TimesShared, Bug::TiesIgnored].map(scene), ["101", "5"]);
}

#[test]
fn a_proposer_holds_back_a_write_that_its_change_will_undo() {
    let (mut cluster, [first, low, high], sets, late) = with_tied_writes(Bug::TimesShared);
    // Without an attached proposal, the proposer votes first.
    cluster.begin(first, "k", change("+1"), UNATTACHED);
    let votes = settle_without(&mut cluster, is_acceptance);
    cluster.cut = vec![(low, high), (high, low)];
    cluster.queue.extend(late);
    cluster.settle();
    let read = cluster.begin(high, "k", Op::Get, Level::DEFAULT);
    assert_eq!(end_read(&mut cluster, read, sets, votes), "101");
}

#[test]
fn a_delete_that_finds_nothing_leaves_a_concurrent_set() {
    let (mut cluster, [first, _, third]) = start(Bug::None);
    expire(&mut cluster, Basis::Plain);
    let set = cluster.begin(third, "k", plain("5"), Level::DEFAULT);
    let late = settle_without(&mut cluster, is_write);
    cluster.pass(10);
    cluster.cut = vec![(first, third), (third, first)];
    let delete = cluster.begin(first, "k", DELETE, Level::DEFAULT);
    cluster.pass(50);
    assert!(!written(&cluster, delete).existed);
    cluster.cut.clear();
    cluster.queue.extend(late);
    cluster.settle();
    written(&cluster, set);
    assert_eq!(cluster.value(first, "k", Level::DEFAULT).as_deref(), Some("5"));
}

#[test]
fn what_a_read_or_a_listing_has_found_expired_is_deleted_also_on_full_disks() {
    for (basis, lists) in [(Basis::Plain, false), (Basis::Plain, true), (BLIND, false), (BLIND, true)] {
        let (mut cluster, [first, _, third]) = start(Bug::None);
        expire(&mut cluster, basis);
        cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
        cluster.pass(2 * FULL_GRACE_MS);
        if lists {
            let listed = page(&mut cluster, third, Point::first(Slot::of(b"k")), 10, Level::DEFAULT);
            assert!(matches!(&listed, Outcome::Listed(it) if it.keys.is_empty()), "{listed:?}");
        } else {
            cluster.get(third, "k", Level::DEFAULT);
        }
        cluster.servers.iter_mut().for_each(|server| server.skew_ms = -60_000);
        assert!(cluster.get(first, "k", Level::DEFAULT).record.is_tombstone());
    }
}

#[test]
fn a_time_that_no_majority_has_confirmed_deletes_nothing() {
    let (mut cluster, [first, ..]) = start(Bug::None);
    let expires_ms = Some(1_000_000 + cluster.mono_ms + 30_000);
    cluster.run(1, "{k}x", Op::Set { basis: Basis::Plain, value: "1".into(), expires_ms }, Level::DEFAULT);
    let set_clocks = |cluster: &mut Cluster, skew_ms, standing, doubt_ms| {
        for server in &mut cluster.servers {
            server.skew_ms = skew_ms;
            server.shard.on_clocks(Judgement { standing, doubt_ms, ..Judgement::default() });
        }
    };
    set_clocks(&mut cluster, 60_000, Standing::Apart, 65_536);
    for (key, op) in [("{k}x", Op::Get), ("{k}x", change("+1")), ("{k}y", change("&1YX"))] {
        let outcome = cluster.run(first, key, op, Level::DEFAULT);
        assert!(matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    assert!(matches!(cluster.run(first, "k", change("+1"), Level::DEFAULT), Outcome::Changed(_)));
    set_clocks(&mut cluster, 0, Standing::Right, 0);
    assert!(cluster.get(first, "{k}x", Level::DEFAULT).record.plain(0).is_some());
}

#[test]
fn what_gc_may_collect_stays_gone_when_the_clocks_go_back() {
    for (basis, text, reply) in [(Basis::Plain, "+1", "1"), (BLIND, "+1", "1"), (Basis::Plain, "&1X", "")] {
        let (mut cluster, [first, _, third]) = start(Bug::None);
        let (slot, expires_ms) = (Slot::of(b"k"), Some(1_000_000 + cluster.mono_ms + 1_000));
        for key in ["{k}", "{k}x"] {
            cluster.run(
                1,
                key,
                Op::Set { basis: basis.clone(), value: "1".into(), expires_ms },
                Level::DEFAULT,
            );
        }
        cluster.pass(40_000);
        let watermark = Hlc::from_wall_ms(1_000_000 + cluster.mono_ms - 2_000);
        let mut meta = Vec::new();
        SlotMeta { fence: watermark, watermark, ..SlotMeta::default() }.encode(&mut meta);
        for number in 1..=3 {
            cluster.servers[number as usize - 1].store.apply(slot, &[Mutation::SlotMeta(&meta)]);
            cluster.restart(number);
        }
        cluster.pass_with_disks(4_000);
        assert!(cluster.get(third, "{k}", Level::DEFAULT).record.is_empty());
        cluster.servers.iter_mut().for_each(|server| server.skew_ms = -60_000);
        let listed = page(&mut cluster, third, Point::first(slot), 10, Level::DEFAULT);
        assert!(matches!(&listed, Outcome::Listed(it) if it.keys.is_empty()), "{listed:?}");
        let changed = cluster.begin(first, "{k}", change(text), Level::DEFAULT);
        cluster.pass_with_disks(200);
        assert_eq!(rmw_reply(&cluster, changed), reply, "{text}");
    }
}

#[test]
fn a_strict_read_fails_if_the_expiry_that_it_finds_cannot_be_decided() {
    let (mut cluster, [first, ..]) = start(Bug::None);
    expire(&mut cluster, Basis::Plain);
    cluster.lost = Some(|_, body| is_prepare(body));
    assert!(matches!(cluster.run(first, "k", Op::Get, Level::DEFAULT), Outcome::Rejected(_)));
    assert!(matches!(cluster.run(first, "k", Op::Get, Level::SLOPPY), Outcome::Read(_)));
}

#[test]
fn a_read_repairs_a_full_disk_only_if_it_needs_that_owner() {
    for (is_coordinator_stale, is_needed) in [(true, true), (false, true), (true, false), (false, false)] {
        let (mut cluster, [first, second, stale]) = start(Bug::None);
        cluster.cut = vec![(first, stale)];
        cluster.run(first, "k", plain("v"), Level::DEFAULT);
        cluster.cut.clear();
        cluster.servers[stale as usize - 1].store.is_in_reserve = true;
        if is_needed {
            cluster.stop(second);
        }
        cluster.pass(2 * FULL_GRACE_MS);
        let at = if is_coordinator_stale { stale } else { first };
        assert_eq!(cluster.value(at, "k", Level::DEFAULT).as_deref(), Some("v"));
        assert_eq!(cluster.servers[stale as usize - 1].store.is_empty(), !is_needed);
    }
}
