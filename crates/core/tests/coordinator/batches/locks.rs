//! The locks and records of transactions across slots, beside the other work of their owners.

use super::{renames::start, scene::ALL};
use crate::{
    cluster::{BLIND, Cluster, plain},
    paxos::{change, rmw_reply},
    values,
};
use clockwise_core::{
    bug::Bug,
    changes::pages::PageId,
    changes::transaction::{AttemptState, Duty, GROUPED, SEES_LOCKS},
    limits::NOTED_TRANSACTIONS,
    local::eviction::{Eviction, Order},
    protocol::request::{Basis, Level, ListRequest, Op, Outcome, Rejected, Ticket},
    records::key::Database,
    records::version::Record,
    records::{point::Point, slot::Slot},
    shard::Capacity,
};

/// A step of `cluster::locks`.
fn step(name: &str) -> Op {
    Op::Rmw { change: [&[SEES_LOCKS], name.as_bytes()].concat().into() }
}

fn run(cluster: &mut Cluster, name: &str) {
    let outcome = cluster.run(1, "k", step(name), Level::MAJORITY);
    assert!(matches!(&outcome, Outcome::Changed(it) if it.reply.is_empty()), "{name}: {outcome:?}");
}

fn stored(cluster: &Cluster, key: &[u8]) -> Record {
    Record::decode(cluster.servers[0].store.records()[&(Slot::of(b"k"), key.to_vec())].clone())
        .expect("a record")
}

/// A cluster in which `k` was 1 and is locked, with its record before the lock.
fn locked() -> (Cluster, Record) {
    let (mut cluster, _) = start();
    cluster.set(1, "k", "1", Basis::Plain, Level::MAJORITY);
    let before = stored(&cluster, b"k");
    run(&mut cluster, "lock");
    cluster.pass_with_disks(20);
    (cluster, before)
}

fn new_value() -> String {
    "new".repeat(1_000)
}

/// The servers that are told to finish an attempt in the next milliseconds, with the state of its record.
fn finishers(cluster: &mut Cluster, ms: u64) -> Vec<(u32, AttemptState)> {
    let finisher = |(at, duty)| match duty {
        Duty::Finish(_, record) if record.keys == ["k"] => (at, record.state),
        other => panic!("{other:?}"),
    };
    cluster.pass_with_duties(ms).into_iter().map(finisher).collect()
}

#[test]
fn a_record_is_finished_at_once_if_it_has_ended_or_is_found_after_a_start() {
    for (name, state, quiet_ms) in [
        ("pending", AttemptState::Pending, 2_400),
        ("committed", AttemptState::Committed, 0),
        ("aborted", AttemptState::Aborted, 0),
    ] {
        let (mut cluster, [first, ..]) = start();
        run(&mut cluster, name);
        for restarts in [false, true] {
            if restarts {
                cluster.servers.iter_mut().for_each(|server| server.store.flush());
                ALL.into_iter().for_each(|at| cluster.restart(at));
            }
            assert_eq!(finishers(&mut cluster, if restarts { 0 } else { quiet_ms }), [], "{name}");
            let found = finishers(&mut cluster, 200);
            assert!(!found.is_empty() && found.iter().all(|it| *it == (first, state)), "{name}: {found:?}");
        }
        finishers(&mut cluster, 6_000);
        run(&mut cluster, "forget");
        assert_eq!(finishers(&mut cluster, 10_000), [], "{name}");
    }
}

#[test]
fn owners_with_a_full_table_of_records_do_not_wait_for_their_turn() {
    let (mut cluster, _) = start();
    for number in 0..=NOTED_TRANSACTIONS.real / 128 {
        run(&mut cluster, &format!("backlog{}", char::from(number as u8)));
    }
    let busy: Vec<u32> = finishers(&mut cluster, 50).into_iter().map(|(at, _)| at).collect();
    assert!(ALL.iter().all(|owner| busy.contains(owner)));
}

#[test]
fn a_pending_record_does_not_wait_for_a_coordinator_that_is_down() {
    let (mut cluster, _) = start();
    run(&mut cluster, "pending");
    cluster.stop(2);
    assert_ne!(finishers(&mut cluster, 400), []);
}

#[test]
fn requests_wait_at_a_lock_and_have_its_record_read() {
    for at in ALL {
        let (mut cluster, _) = locked();
        let tickets =
            [change("+1"), change("+2"), Op::Get].map(|op| cluster.begin(at, "k", op, Level::MAJORITY));
        let duties = cluster.pass_with_duties(300);
        assert!(matches!(&duties[..], [(_, Duty::Inquire(_, keys)), ..] if *keys == ["k"]), "{duties:?}");
        assert!(tickets.iter().all(|ticket| !cluster.replies.contains_key(ticket)));
        run(&mut cluster, "abort");
        cluster.pass_with_disks(20);
        assert_eq!([0, 1].map(|at| rmw_reply(&cluster, tickets[at])), ["2", "4"]);
        assert!(matches!(&cluster.replies[&tickets[2]], Outcome::Read(it) if values(&it.record) == ["4"]));
    }
}

#[test]
fn waiting_requests_leave_room_for_the_end_of_the_transaction() {
    let grouped = Op::Rmw { change: vec![GROUPED].into() };
    for waiter in [change("+1"), grouped, plain("2")] {
        let (mut cluster, [proposer, other, _]) = start();
        cluster.shrink(Capacity { operations: 8, ..Capacity::default() }, Bug::None);
        cluster.pass_with_disks(5_000);
        run(&mut cluster, "lock");
        for _ in 0..16 {
            cluster.begin(proposer, "k", waiter.clone(), Level::MAJORITY);
        }
        cluster.pass_with_duties(200);
        let abort = cluster.begin(other, "k", step("abort"), Level::MAJORITY);
        cluster.pass_with_duties(100);
        assert!(matches!(cluster.replies.get(&abort), Some(Outcome::Changed(_))), "{waiter:?}");
    }
}

#[test]
fn a_sloppy_read_does_not_pass_a_lock_whose_outcome_a_majority_can_tell() {
    let (mut cluster, _) = locked();
    let ticket = cluster.begin(2, "k", Op::Get, Level::SLOPPY);
    cluster.pass_with_duties(15_000);
    assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::Locked));
}

#[test]
fn a_sloppy_read_without_stand_ins_does_not_pass_a_lock_when_the_majority_fails() {
    let ((mut cluster, _), [proposer, others @ ..]) = (locked(), start().1);
    let ticket = cluster.begin(proposer, "k", Op::Get, Level::SLOPPY);
    cluster.pass_with_duties(20);
    others.into_iter().for_each(|owner| cluster.stop(owner));
    cluster.pass_with_duties(15_000);
    assert!(matches!(cluster.replies[&ticket], Outcome::Rejected(_)), "{:?}", cluster.replies[&ticket]);
}

#[test]
fn a_set_waits_at_a_lock() {
    for at in ALL {
        let (mut cluster, _) = locked();
        let ticket = cluster.begin(at, "k", plain("2"), Level::MAJORITY);
        cluster.pass_with_disks(50);
        run(&mut cluster, "commit");
        cluster.pass_with_disks(200);
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
        assert_eq!(cluster.value(at, "k", Level::MAJORITY).as_deref(), Some("2"));
    }
}

#[test]
fn an_abort_does_not_undo_a_causal_delete_that_met_the_lock() {
    for at in ALL {
        let (mut cluster, before) = locked();
        let ticket =
            cluster.begin(at, "k", Op::Delete { basis: Basis::Causal(before.token()) }, Level::SLOPPY);
        cluster.pass_with_disks(50);
        run(&mut cluster, "abort");
        cluster.pass_with_disks(200);
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
        assert_eq!(cluster.value(at, "k", Level::MAJORITY), None);
    }
}

#[test]
fn only_a_commit_gives_the_key_a_new_revision() {
    for end in ["abort", "commit"] {
        let (mut cluster, before) = locked();
        run(&mut cluster, end);
        let after = cluster.get(2, "k", Level::MAJORITY).record;
        assert_eq!(values(&after), [if end == "abort" { "1".into() } else { new_value() }]);
        assert_eq!(after.revision().is_after(&before.revision()), end == "commit");
    }
}

#[test]
fn a_causal_write_beside_a_lock_survives_the_resolve() {
    for (end, value) in [("abort", "1".into()), ("commit", new_value())] {
        let (mut cluster, before) = locked();
        cluster.set(2, "k", "sibling", BLIND, Level::SLOPPY);
        run(&mut cluster, end);
        let after = cluster.get(3, "k", Level::MAJORITY).record;
        assert_eq!(values(&after), [value, "sibling".into()]);
        assert!(after.revision().is_after(&before.revision()), "a watch must notice the sibling");
    }
}

#[test]
fn a_transaction_can_end_and_delete_in_the_reserve_of_the_disk_but_not_add() {
    for (state, end) in [("aborted", "abort"), ("committed", "commit")] {
        let (mut cluster, _) = locked();
        run(&mut cluster, "pending");
        cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
        [state, end, "forget", "pending", "lock to delete", "commit"]
            .into_iter()
            .for_each(|name| run(&mut cluster, name));
        assert_eq!(cluster.run(1, "k", step("lock"), Level::MAJORITY), Outcome::Rejected(Rejected::DiskFull));
    }
}

#[test]
fn a_locked_key_is_not_evicted_and_does_not_expire() {
    let (mut cluster, _) = start();
    let set = Op::Set { basis: Basis::Plain, value: "1".into(), expires_ms: Some(1_010_000) };
    cluster.run(1, "k", set, Level::MAJORITY);
    let rank = |cluster: &Cluster| {
        Order::new(Eviction::All, 2_000_000, Bug::None).rank(b"k", &stored(cluster, b"k"))
    };
    assert!(rank(&cluster).is_some());
    run(&mut cluster, "lock");
    cluster.pass_with_disks(10_000);
    assert_eq!(rank(&cluster), None);
    run(&mut cluster, "commit");
    assert_eq!(cluster.value(1, "k", Level::MAJORITY), Some(new_value()));
}

#[test]
fn the_pages_of_a_locked_root_are_swept_only_after_a_commit() {
    for end in ["abort", "commit"] {
        let (mut cluster, _) = start();
        cluster.run(1, "k", change("&0^"), Level::MAJORITY);
        let page = PageId { generation: 1, number: 1 }.key(Slot::of(b"k"));
        run(&mut cluster, "lock");
        cluster.pass_with_disks(30_000);
        assert_eq!(values(&stored(&cluster, &page)), ["k"]);
        run(&mut cluster, end);
        cluster.pass_with_disks(30_000);
        assert_eq!(stored(&cluster, &page).is_tombstone(), end == "commit");
    }
}

#[test]
fn a_listing_does_not_miss_a_locked_key() {
    for (existed, end) in [(true, "abort"), (true, "commit"), (false, "abort"), (false, "commit")] {
        let (mut cluster, slot, ticket) = (start().0, Slot::of(b"k"), Ticket(1_000));
        if existed {
            cluster.set(1, "k", "1", Basis::Plain, Level::MAJORITY);
        }
        run(&mut cluster, "lock");
        let request = ListRequest {
            names: None,
            from: Point::first(slot),
            ranges: vec![(slot, slot)],
            scope: Some(Database::ZERO).into(),
            wanted: 10,
            level: Level::MAJORITY,
            timeout_ms: 1_000,
        };
        cluster.with(2, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
        cluster.pass_with_disks(200);
        run(&mut cluster, end);
        cluster.pass_with_disks(200);
        let Outcome::Listed(page) = &cluster.replies[&ticket] else { panic!("{:?}", cluster.replies) };
        assert_eq!(page.keys == ["k"], existed || end == "commit", "{existed}, {end}: {page:?}");
    }
}
