//! Large changes (rule R58). Here a change is large if it uses two keys.

use super::scene::{A, ALL, B, BatchScene, C, Step};
use crate::paxos::change;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Detail, Level, Outcome, Rejected, Request, Ticket},
    records::{slot::Slot, storage::Storage},
    shard::Capacity,
};

fn scene() -> BatchScene {
    BatchScene::with(Capacity { small_batch_keys: 1, ..Capacity::default() }, Bug::None)
}

/// The requests have 5 seconds. B would propose its own if the slot were not reserved.
#[test]
fn requests_of_the_slot_wait_behind_a_slow_large_change() {
    let mut scene = scene();
    let large = scene.begin(A, "1XY");
    scene.pass(50, &ALL, &[Step::Accept]);
    let small = scene.begin(B, "2X");
    scene.pass(20_000, &ALL, &[Step::Accept]);
    assert!(![large, small].iter().any(|ticket| scene.cluster.replies.contains_key(ticket)));
    assert_eq!([large, small].map(|ticket| scene.reply(ticket, &ALL)), [",", "1"]);
    assert_eq!(scene.end(), "12,1");
}

#[test]
fn a_shard_runs_one_large_change_at_a_time() {
    let mut scene = scene();
    let first = scene.begin(A, "1XY");
    let second = scene.cluster.begin(A, "another slot", change("&0^"), Level::SLOPPY);
    scene.pass(200, &ALL, &[Step::Accept]);
    assert_eq!(scene.cluster.servers[0].shard.stats().proposals, 1);
    assert_eq!([first, second].map(|ticket| scene.reply(ticket, &ALL)), [",", ""]);
}

#[test]
fn the_reservation_of_a_lost_proposer_ends() {
    let mut scene = scene();
    scene.begin(A, "1XY");
    scene.talk(&ALL, &[]);
    scene.cluster.stop(A);
    scene.tick(&[B, C]);
    assert_eq!(scene.run(&[B, C], "2XY"), ",");
}

#[test]
fn a_batch_in_parts_is_settled_after_all_owners_restart() {
    let (mut scene, long) = (scene(), "v".repeat(5_000));
    scene.cluster.set(A, "{k}x", &long, Basis::Plain, Level::SLOPPY);
    scene.begin(A, "1XY");
    scene.pass(50, &ALL, &[Step::Commit]);
    let stored = |scene: &BatchScene| scene.cluster.servers[1].store.live(Slot::of(b"k").hints());
    assert!(stored(&scene) >= 5);
    ALL.into_iter().for_each(|server| scene.cluster.restart(server));
    scene.pass(10_000, &[B, C], &[]);
    assert!(
        matches!(scene.cluster.run(B, "{k}y", change("="), Level::SLOPPY), Outcome::Changed(it) if it.reply == "1")
    );
    assert_eq!((scene.end(), stored(&scene)), (format!("{long}1,1"), 0));
}

#[test]
fn a_deadline_that_the_client_has_chosen_is_not_extended() {
    let mut scene = scene();
    scene.begin(A, "1XY");
    scene.pass(50, &ALL, &[Step::Accept]);
    let tickets = [A, B].map(|at| {
        let ticket = Ticket(Ticket::FIXED_DEADLINE + u64::from(at));
        let request =
            Request { key: "{k}x".into(), op: change("&2X"), level: Level::SLOPPY, timeout_ms: 1_000 };
        scene.cluster.with(at, |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), request.slot(), request, now, store, out)
        });
        ticket
    });
    scene.pass(1_050, &ALL, &[Step::Accept]);
    let outcomes = tickets.map(|ticket| scene.cluster.replies.get(&ticket));
    assert!(
        matches!(outcomes, [Some(Outcome::Rejected(Rejected::Overloaded)), Some(Outcome::Unknown { .. })]),
        "{outcomes:?}"
    );
}

/// C counts as healthy, and gets the commit and the release before the batch.
#[test]
fn a_late_owner_does_not_hold_up_a_large_change_and_still_gets_its_writes() {
    let mut scene = scene();
    let large = scene.begin(A, "1XY");
    scene.pass(20, &ALL, &[Step::Accept]);
    scene.resend(Step::Accept, &[B]);
    scene.pass(50, &ALL, &[]);
    assert!(matches!(scene.cluster.replies.get(&large), Some(Outcome::Changed(_))));
    scene.resend(Step::Accept, &[C]);
    scene.talk(&ALL, &[]);
    assert!(!scene.holds(C));
    assert_eq!(scene.cluster.servers[2].store.live(Slot::of(b"k")), 2);
    assert_eq!(scene.end(), "1,1");
}

/// The request has the deadline that a large change before it has left.
#[test]
fn an_extension_ends_when_the_disk_of_the_proposer_hangs() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.cluster.set(A, "{k}y", "on disk", Basis::Plain, Level::SLOPPY);
    scene.cluster.servers[0].store.flush();
    scene.cluster.set(A, "{k}x", "in memory", Basis::Plain, Level::SLOPPY);
    let ticket = Ticket(1 << 20);
    let request =
        Request { key: "{k}x".into(), op: change("&1XY"), level: Level::DEFAULT, timeout_ms: 30_000 };
    scene.cluster.with(A, |shard, now, store, out| {
        shard.on_request((ticket, Detail::Full), request.slot(), request, now, store, out)
    });
    scene.cluster.pass(12_000);
    assert_eq!(scene.cluster.replies.get(&ticket), Some(&Outcome::Rejected(Rejected::Overloaded)));
}
