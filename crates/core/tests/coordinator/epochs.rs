//! What must not go wrong between one record of a layout and the next: for each rule a run in which breaking it loses or
//! brings back a write.

use super::{
    cluster::{Cluster, Memory, level, plain},
    layout_changes::{Change, MOVES_MS, SLOPPY, STRICT},
    offers::decline_all,
    paxos::settle_without,
};
use crate::cluster::kinds::is_write;
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Op, Outcome},
    records::slot::Slot,
    shard::LinkState,
};

/// Two of three owners have a write, and one of them will lose the slot. The other one fails while two layouts are valid.
/// Returns whether a read finds the write.
fn old_owner_still_has_it(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 4], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 4]);
    change.copy();
    change.cluster.cut = vec![(1, 2), (3, 2)];
    assert!(change.writes(1, &key, "v"));
    change.cluster.cut = [1, 3].into_iter().flat_map(|old| [(old, 4), (4, old)]).collect();
    change.catch_up();
    change.cluster.stop(1);
    change.cluster.value(2, &key, STRICT).is_some()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_an_old_owner_keeps_its_copy_while_two_layouts_are_valid() {
    assert!(old_owner_still_has_it(Bug::None));
    assert!(!old_owner_still_has_it(Bug::OldOwnerForgetsEarly), "the bug is caught");
}

/// A server has acknowledged a write under the record before, and does not get it under the present one. Returns whether
/// the write is acknowledged as soon as the coordinator has it on its disk.
fn old_acknowledgement_counts(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 3], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 3]);
    change.cluster.servers[0].store.instant = false;
    change.cluster.cut = vec![(1, 3)];
    let ticket = change.cluster.begin(1, &key, plain("v"), SLOPPY);
    change.cluster.settle();
    assert!(!change.cluster.replies.contains_key(&ticket), "one of two");
    change.cluster.lost = Some(|_, body| is_write(body));
    let next = change.next.spec().clone();
    let copy = change.cluster.record(1).begin(next, Vec::new()).expect("a valid layout");
    change.cluster.enter(copy);
    let store = &mut change.cluster.servers[0].store;
    store.durable = store.last;
    change.cluster.with(1, |shard, now, store, out| shard.on_durable(now, store, out));
    change.cluster.settle();
    matches!(change.cluster.replies.get(&ticket), Some(Outcome::Written(_)))
}

#[test]
fn an_acknowledgement_counts_for_one_record() {
    assert!(!old_acknowledgement_counts(Bug::None));
    assert!(old_acknowledgement_counts(Bug::OldAcksCount), "the bug is caught");
}

/// A write is under way and has been read, a later one is acknowledged, and then the next record is valid. Returns which one
/// is left.
fn last_write(bug: Bug) -> Option<String> {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 3], (3, 3), bug);
    let key = change.key(&[1, 2, 3], &[1, 2, 3]);
    let ticket = change.cluster.begin(1, &key, plain("first"), SLOPPY);
    decline_all(&mut change.cluster);
    change.cluster.lost = Some(|_, body| is_write(body));
    change.cluster.settle();
    assert_eq!(
        change.cluster.value(1, &key, STRICT).as_deref(),
        Some("first"),
        "the read repairs the others"
    );
    change.cluster.lost = None;
    assert!(change.writes(2, &key, "second"));
    assert!(!change.cluster.replies.contains_key(&ticket), "the first one is still under way");
    let next = change.next.spec().clone();
    let copy = change.cluster.record(1).begin(next, Vec::new()).expect("a valid layout");
    change.cluster.enter(copy);
    change.cluster.pass(100);
    change.cluster.value(3, &key, STRICT)
}

#[test]
fn a_write_that_begins_again_stays_the_same_write() {
    assert_eq!(last_write(Bug::None).as_deref(), Some("second"));
    assert_eq!(last_write(Bug::WriteCreatedAgain).as_deref(), Some("first"), "the bug is caught");
}

/// A single owner takes a write after the new one has its copy, and cannot be reached when two layouts are valid. Returns
/// whether the new owner says that it has caught up.
fn caught_up_before_the_write(bug: Bug) -> bool {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    change.copy();
    assert!(change.writes(1, &key, "v"));
    change.cluster.cut = vec![(1, 2), (2, 1)];
    change.catch_up();
    change.is_ready()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_catching_up_begins_when_two_layouts_are_valid() {
    assert!(!caught_up_before_the_write(Bug::None));
    assert!(caught_up_before_the_write(Bug::CaughtUpEarly), "the bug is caught");
}

/// Only one of two old owners has a write of level 1, and the new owner gets no answer from it. Returns whether it says
/// that it has caught up.
fn caught_up_without_the_only_copy(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2], &[1, 3], (2, 2), bug);
    let key = change.key(&[1, 2], &[1, 3]);
    change.copy();
    change.cluster.cut = vec![(2, 1)];
    assert!(matches!(change.cluster.run(2, &key, plain("v"), level(1, false)), Outcome::Written(_)));
    change.cluster.cut = vec![];
    change.cluster.lost = Some(|to, body| matches!(body, Body::Exchange(_)) && to.0 == 2);
    change.catch_up();
    change.is_ready()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_new_owner_catches_up_with_all_that_answer() {
    assert!(!caught_up_without_the_only_copy(Bug::None));
    assert!(caught_up_without_the_only_copy(Bug::CaughtUpFromEnough), "the bug is caught");
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_new_owner_waits_a_while_for_a_leaving_owner_that_is_out_of_reach() {
    for is_healed in [true, false] {
        let mut change = Change::begin(&[1, 2], &[1, 3], (2, 2), Bug::None);
        let key = change.key(&[1, 2], &[1, 3]);
        change.copy();
        change.cluster.cut = vec![(2, 1), (2, 3), (3, 2)];
        assert!(matches!(change.cluster.run(2, &key, plain("v"), level(1, false)), Outcome::Written(_)));
        change.catch_up();
        assert!(!change.is_ready());
        change.cluster.cut.retain(|link| !is_healed || *link == (2, 1));
        change.cluster.pass_with_disks(MOVES_MS);
        assert!(change.is_ready());
        change.complete();
        assert_eq!(change.cluster.value(3, &key, STRICT).is_some(), is_healed);
    }
}

/// Two of three owners have a write, and the slot loses one of them. Returns whether the one that lacks the write gets it.
fn the_rest_has_it(bug: Bug) -> bool {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 3], (3, 2), bug);
    let key = change.key(&[1, 2, 3], &[1, 2]);
    change.cluster.cut = vec![(1, 2), (3, 2)];
    assert!(change.writes(1, &key, "v"));
    change.cluster.cut = vec![];
    change.copy();
    change.catch_up();
    assert!(change.is_ready());
    change.complete();
    change.cluster.value(2, &key, level(1, false)).is_some()
}

#[test]
fn owners_that_remain_catch_up_when_there_are_fewer() {
    assert!(the_rest_has_it(Bug::None));
    assert!(!the_rest_has_it(Bug::RestNotCaughtUp), "the bug is caught");
}

/// A change is complete, and the old owner starts again with what is on its disk. Returns whether a write that it
/// acknowledges then is there for the new owner.
fn write_after_a_restart(bug: Bug) -> bool {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    let first = change.cluster.record(1);
    change.copy();
    change.catch_up();
    change.complete();
    let kept = if bug == Bug::RecordNotKept { first } else { change.cluster.record(1) };
    change.cluster.cut = vec![(2, 1)];
    change.cluster.restart_under(1, kept);
    let written = change.writes(1, &key, "v");
    change.cluster.cut = vec![];
    !written || change.cluster.value(2, &key, STRICT).is_some()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_record_is_on_disk_before_a_server_works_under_it() {
    assert!(write_after_a_restart(Bug::None));
    assert!(!write_after_a_restart(Bug::RecordNotKept), "the bug is caught");
}

/// While two layouts are valid, only the old owner has a write, which was not acknowledged. Returns whether a strict read
/// returns the write although the new owner has not got it.
fn read_before_repair(bug: Bug) -> bool {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    change.copy();
    change.catch_up();
    change.cluster.lost = Some(|_, body| is_write(body) || matches!(body, Body::Repair { .. }));
    assert!(!change.writes(1, &key, "v"));
    let read = change.cluster.run(1, &key, Op::Get, STRICT);
    change.cluster.lost = None;
    change.complete();
    matches!(read, Outcome::Read(_)) && change.cluster.value(2, &key, STRICT).is_none()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_read_repairs_the_owners_of_both_layouts() {
    assert!(!read_before_repair(Bug::None));
    assert!(read_before_repair(Bug::NextOwnersNotRepaired), "the bug is caught");
}

/// The only owner has acknowledged a write that is not on its disk yet, as it may with periodic syncs. Returns whether the
/// new owner gets the write.
fn gets_what_is_not_synced(bug: Bug) -> bool {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    change.copy();
    change.cluster.sync_periodically(1, bug);
    change.cluster.servers[0].store.instant = false;
    assert!(change.writes(1, &key, "v"));
    change.catch_up();
    let store = &mut change.cluster.servers[0].store;
    (store.durable, store.instant) = (store.last, true);
    change.cluster.with(1, |shard, now, store, out| shard.on_durable(now, store, out));
    change.cluster.pass_with_disks(1_000);
    assert!(change.is_ready());
    change.complete();
    change.cluster.value(2, &key, STRICT).is_some()
}

#[test]
fn a_new_owner_gets_what_is_not_on_disk_yet() {
    assert!(gets_what_is_not_synced(Bug::None));
    assert!(!gets_what_is_not_synced(Bug::AnsweredFromDisk), "the bug is caught");
}

/// A new owner reports that it has caught up, and loses its disk. Returns whether its slots are complete after the change.
fn complete_after_a_lost_disk(bug: Bug) -> bool {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    let key = change.key(&[1], &[2]);
    assert!(change.writes(1, &key, "v"));
    change.copy();
    change.catch_up();
    assert!(change.is_ready());
    change.cluster.servers[1].store = Memory::new();
    change.cluster.restart(2);
    if bug != Bug::LostDiskKeepsName {
        let renamed = change.cluster.record(1).with_node(MemberNumber(2), NodeId([9; 20]));
        change.cluster.enter(renamed.expect("nobody has this node id"));
        assert!(!change.is_ready(), "the report was for the record before");
        change.cluster.pass_with_disks(MOVES_MS);
    }
    assert!(change.is_ready());
    change.complete();
    change.cluster.value(2, &key, STRICT).is_some()
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_lost_disk_makes_reports_void() {
    assert!(complete_after_a_lost_disk(Bug::None));
    assert!(!complete_after_a_lost_disk(Bug::LostDiskKeepsName), "the bug is caught");
}

/// One of five owners acknowledges a write, loses its disk, and copies the slot from the three that have not got the write
/// yet. Then a third one acknowledges it. Returns what a majority without the coordinator and the third one knows, if the
/// write was acknowledged to the client.
fn read_after_a_lost_disk(bug: Bug) -> Option<Option<String>> {
    let mut cluster = Cluster::new(5, 5, bug);
    cluster.pass_with_disks(100);
    let ticket = cluster.begin(1, "k", plain("v"), level(3, false));
    let (to_second, rest): (Vec<_>, Vec<_>) =
        settle_without(&mut cluster, is_write).into_iter().partition(|(_, to, _)| *to == MemberNumber(2));
    cluster.queue.extend(to_second);
    cluster.settle();
    cluster.cut = vec![(1, 4), (1, 5)];
    cluster.servers[1].store = Memory::new();
    cluster.restart(2);
    if bug == Bug::LostDiskKeepsName {
        cluster.cut.extend([(1, 2), (2, 1)]);
        cluster.link(2, 1, LinkState::Down);
    } else {
        let renamed = cluster.record(1).with_node(MemberNumber(2), NodeId([9; 20]));
        cluster.enter(renamed.expect("nobody has this node id"));
    }
    cluster.with(2, |shard, now, store, out| {
        shard.on_slots_damaged([Slot::of(b"k")].into_iter(), now, store, out);
    });
    cluster.pass_with_disks(1_000);
    cluster.queue.extend(rest.into_iter().filter(|(_, to, _)| *to == MemberNumber(3)));
    cluster.pass_with_disks(1_000);
    let Some(Outcome::Written(_)) = cluster.replies.get(&ticket) else { return None };
    cluster.cut.clear();
    cluster.stop(1);
    cluster.stop(3);
    Some(cluster.value(4, "k", level(3, true)))
}

#[test]
fn what_a_server_acknowledged_before_it_lost_its_disk_does_not_count() {
    assert_eq!(read_after_a_lost_disk(Bug::None), Some(Some("v".into())));
    assert_eq!(read_after_a_lost_disk(Bug::LostDiskKeepsName), Some(None), "the bug is caught");
}
