//! `DEL` of locks and of one-time tokens.

use super::*;
use clockwise_core::{
    protocol::outbox::Event,
    records::storage::{Refusal, Storage},
    records::{slot::Slot, version::SlotMeta},
    time::hlc::Hlc,
};

#[test]
fn of_those_who_delete_a_value_at_once_one_finds_it() {
    let winners = |bug| {
        let (mut cluster, owners, _) = start(3, bug);
        run(&mut cluster, 1, plain("token"));
        let tickets = owners.map(|at| begin(&mut cluster, at, DELETE));
        tickets.into_iter().filter(|ticket| end(&mut cluster, *ticket) == "replaced").count()
    };
    assert_eq!([Bug::None, Bug::DeleteAnywhere].map(winners), [1, 2]);
}

#[test]
fn without_a_majority_a_plain_value_is_deleted_and_a_lock_is_not() {
    let scene = |(op, bug)| {
        let (mut cluster, [first, second, _], others) = start(5, bug);
        run(&mut cluster, others[0], op);
        [first, second].into_iter().for_each(|owner| cluster.stop(owner));
        cluster.pass(4_000);
        run(&mut cluster, others[0], DELETE)
    };
    let cases = [
        (plain("v"), Bug::None),
        (change("?me"), Bug::None),
        (change("?me"), Bug::DecidedValueDeletedPlainly),
    ];
    assert_eq!(cases.map(scene), ["replaced", "NoQuorum", "replaced"]);
}

/// Stand-ins acknowledge a `SET` that reaches the owners only after `op`. Returns the value, and how many owners have counted
/// undone changes.
fn a_late_write_meets(op: Op) -> (Option<String>, usize) {
    let (mut cluster, owners, others) = start(5, Bug::None);
    link(&mut cluster, &others, &owners, LinkState::Down);
    cluster.pass(4_000);
    assert_eq!(run(&mut cluster, others[0], plain("late")), "new");
    cluster.pass(500);
    run(&mut cluster, owners[0], op);
    link(&mut cluster, &others, &owners, LinkState::Up);
    cluster.pass_with_disks(3_000);
    let counted = cluster.events.iter().filter(|(_, event)| *event == Event::ChangesUndone).count();
    (value(&mut cluster, owners[0]), counted)
}

#[test]
fn a_delete_wins_over_an_earlier_write_that_only_stand_ins_have() {
    assert_eq!(a_late_write_meets(DELETE), (None, 0));
}

#[test]
fn a_late_write_that_undoes_changes_is_counted() {
    let (value, counted) = a_late_write_meets(change("+1"));
    assert_eq!(value.as_deref(), Some("late"));
    assert!(counted > 0);
}

fn collecting(bug: Bug) -> (Cluster, [u32; 3]) {
    let (mut cluster, owners, _) = start(3, bug);
    cluster.collect(bug);
    cluster.pass_with_disks(100);
    run(&mut cluster, owners[0], plain("41"));
    (cluster, owners)
}

#[test]
fn a_deleted_value_does_not_come_back_with_a_proposal() {
    let (mut cluster, [first, second, third]) = collecting(Bug::None);
    link(&mut cluster, &[third], &[first, second], LinkState::Down);
    cluster.run(third, "k", DELETE, level(1, false));
    cluster.pass_with_disks(20_000);
    // Only the second owner accepts, and for a long time nobody can have the key decided.
    begin(&mut cluster, first, change("+1"));
    settle_without(&mut cluster, is_acceptance);
    cluster.lost = Some(|_, body| is_prepare(body) || is_proposal(body));
    cluster.pass_with_disks(6_000);
    link(&mut cluster, &[third], &[first, second], LinkState::Up);
    cluster.pass_with_disks(25_000);
    cluster.lost = None;
    cluster.pass_with_disks(4_000);
    assert_eq!(value(&mut cluster, first), None);
}

#[test]
fn a_change_after_a_collection_wins_over_the_delete_that_one_owner_still_has() {
    let scene = |bug| {
        let (mut cluster, [first, second, third]) = collecting(bug);
        run(&mut cluster, first, DELETE);
        let watermark = |cluster: &Cluster| {
            let meta = cluster.servers[third as usize - 1].store.slot_meta(Slot::of(b"k"));
            meta.map(|meta| SlotMeta::decode(meta).unwrap().watermark).unwrap_or_default()
        };
        while watermark(&cluster) == Hlc::ZERO {
            cluster.pass_with_disks(10);
        }
        // An owner collects nothing while its disk is full.
        cluster.servers[third as usize - 1].store.refusal = Some(Refusal::DiskFull);
        cluster.pass_with_disks(100);
        let held = [first, second, third].map(|at| cluster.servers[at as usize - 1].store.records().len());
        assert_eq!(held, [0, 0, 1]);
        cluster.servers[third as usize - 1].store.refusal = None;
        cluster.cut = vec![(third, first)];
        assert_eq!(run(&mut cluster, first, change("?me")), "me");
        cluster.cut.clear();
        value(&mut cluster, first)
    };
    assert_eq!([Bug::None, Bug::CollectedMarkForgotten].map(scene), [Some("me".to_owned()), None]);
}
