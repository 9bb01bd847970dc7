//! When an owner may drop a batch, and when it may propose one again (rules R52 and R53).

use super::scene::{A, ALL, B, BatchScene, C, D, E, Step};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, Op, Outcome},
    records::slot::Slot,
    shard::Capacity,
};

/// B and C decide a batch. A `GET` begins, and A answers it from its old record. Then A and B enter the batch and drop it, and `meanwhile`
/// happens. Only then does the `GET` reach C, which has never had the commit.
fn slow_get(bug: Bug, meanwhile: fn(&mut BatchScene)) -> String {
    let mut scene = BatchScene::new(3, bug);
    scene.decide(&[B, C], "1XY");
    let (get, requests) = scene.begin_get(A, "{k}y", &[B]);
    scene.resend(Step::Commit, &[A]);
    scene.talk(&[A, B], &[]);
    assert!(!scene.holds(B) && scene.holds(C));
    meanwhile(&mut scene);
    scene.cluster.queue.extend(requests);
    scene.reply(get, &[A, C])
}

#[test]
fn nothing_replaces_a_held_batch() {
    let later_batch = |scene: &mut BatchScene| {
        scene.run(&[B, A], "2XZ");
        scene.resend(Step::Accept, &[C]);
        scene.talk(&ALL, &[]);
    };
    assert_eq!([Bug::None, Bug::BatchReplaced].map(|bug| slow_get(bug, later_batch)), ["1", ""]);
}

#[test]
fn an_owner_that_lacks_the_writes_keeps_a_released_batch() {
    let release = |scene: &mut BatchScene| {
        scene.resend(Step::Release, &[C]);
        scene.talk(&ALL, &[]);
    };
    assert_eq!([Bug::None, Bug::ReleasedWhileBehind].map(|bug| slow_get(bug, release)), ["1", ""]);
}

#[test]
fn an_owner_that_has_missed_a_release_gets_it_again_with_the_next_batch() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.begin(A, "1XY");
    scene.talk(&ALL, &[Step::Release]);
    scene.resend(Step::Release, &[C]);
    scene.talk(&ALL, &[]);
    assert!(scene.holds(B) && !scene.holds(A));
    let ticket = scene.begin(A, "2XY");
    scene.pass(200, &[A, B], &[Step::Settle]);
    assert!(matches!(scene.cluster.replies.get(&ticket), Some(Outcome::Changed(_))));
}

/// The clock of B is far ahead. B alone enters its repeat of a batch, and then C, which has not seen that one, repeats the batch too.
/// With a lower time in the second repeat, B would keep a record that differs from the others for good.
#[test]
fn different_repeats_of_a_batch_have_rising_times() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.begin(A, "1XY");
    scene.talk(&ALL, &[Step::Commit]);
    scene.cluster.servers[B as usize - 1].skew_ms = 60_000;
    scene.await_settling(B);
    scene.cluster.mono_ms += 5;
    scene.talk(&[A, B], &[Step::Commit]);
    scene.late.clear();
    for _ in 0..400 {
        scene.tick(&[C]);
        scene.talk(&[A, C], &[]);
    }
    assert!(!scene.holds(A) && !scene.holds(C));
    let [first, second] =
        [B, C].map(|owner| scene.cluster.get(owner, "{k}x", crate::cluster::level(1, false)).record);
    assert!(second.mark > first.mark && second.hi > first.hi, "{first:?}\n{second:?}");
}

#[test]
fn an_overtaken_batch_is_dropped_after_a_fetch() {
    let settle = |scene: &mut BatchScene| {
        scene.run(&[B, A], "2XZ");
        scene.await_settling(C);
        scene.talk(&ALL, &[]);
        assert!(!scene.holds(C));
    };
    assert_eq!([Bug::None, Bug::DroppedWithoutFetch].map(|bug| slow_get(bug, settle)), ["1", ""]);
}

/// E settles a batch that it lacks. C promises before it has the writes, and D after a later change of x has reached it, but not y.
#[test]
fn the_answers_to_the_promise_are_no_fetch() {
    let read = |bug| {
        let mut scene = BatchScene::new(5, bug);
        scene.begin(A, "1XY");
        scene.talk(&[A, B, E], &[Step::Commit]);
        assert_eq!(scene.get(&[A, C, D], "{k}x"), "1");
        // The later change begins just before E settles, so it has the lower ballot.
        scene.cluster.mono_ms += 4_900;
        let later = scene.begin(D, "2X");
        scene.await_settling(E);
        scene.talk(&[C, E], &[]);
        let (get, requests) = scene.begin_get(C, "{k}y", &[A, B]);
        scene.cluster.queue.extend(requests);
        scene.talk(&[C, D], &[]);
        let requests = scene.late.pop();
        scene.resend(Step::Commit, &[B, C]);
        scene.talk(&[A, B, C], &[]);
        scene.resend(Step::Prepare, &[A, B]);
        assert_eq!(scene.reply(later, &[A, B, D]), "1");
        scene.resend(Step::Settle, &[D]);
        scene.talk(&[C, D, E], &[]);
        assert!(!scene.holds(E));
        scene.cluster.queue.extend(requests);
        scene.reply(get, &[C, D, E])
    };
    assert_eq!([Bug::None, Bug::FetchFromPromises].map(read), ["1", ""]);
}

/// Only B enters the batch. A later change of x must not overtake it while A and C lack y.
#[test]
fn an_owner_keeps_a_batch_until_a_majority_has_its_writes() {
    let read = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.decide(&[B, C], "1XY");
        scene.begin(A, "2XZ");
        for _ in 0..100 {
            scene.talk(&[A, B], &[]);
            scene.tick(&[A]);
        }
        scene.get(&[C, A], "{k}y")
    };
    assert_eq!([Bug::None, Bug::DroppedWhenEntered].map(read), ["1", ""]);
}

/// B settles its old batch while C holds a decided one. B's accept arrives after that one is released.
#[test]
fn a_batch_below_another_proposal_is_not_proposed_again() {
    let values = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.leave_open(B, "1XY");
        scene.decide(&[A, C], "2XY");
        scene.late.retain(|(_, to, _)| to.0 == C);
        scene.await_settling(B);
        scene.talk(&[B, C], &[Step::Accept]);
        scene.resend(Step::Commit, &[C]);
        scene.talk(&[A, C], &[]);
        scene.resend(Step::Accept, &[C]);
        scene.talk(&[B, C], &[]);
        scene.end()
    };
    assert_eq!([Bug::None, Bug::LowerBatchAdopted].map(values), ["2,2", "1,1"]);
}

#[test]
fn a_batch_below_a_decision_is_not_proposed_again() {
    let values = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.leave_open(C, "1XY");
        scene.run(&[A, B], "2X");
        scene.end()
    };
    assert_eq!([Bug::None, Bug::ObsoleteBatchAdopted].map(values), ["2,", "1,1"]);
}

#[test]
fn a_batch_that_fills_the_table_of_proposals_is_settled() {
    let mut scene =
        BatchScene::with(Capacity { proposals: 1, attached_keys: 0, ..Capacity::default() }, Bug::None);
    let ticket = scene.begin(A, "1XYZ");
    scene.talk(&ALL, &[Step::Accept]);
    scene.resend(Step::Accept, &ALL);
    scene.talk(&ALL, &[Step::Answer]);
    scene.reset_links(A);
    assert_eq!(scene.reply(ticket, &ALL), ",,");
    assert_eq!(scene.end(), "1,1");
}

#[test]
fn an_owner_that_may_have_lost_proposals_settles_its_batch_without_its_own_vote() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.leave_open(C, "1XY");
    scene.cluster.servers[C as usize - 1].store.damage(Slot::of(b"k").hints(), b"another proposal");
    scene.cluster.start_again(C, Bug::None);
    scene.pass(10_000, &[A, C], &[]);
    assert!(scene.holds(C), "A and C are no majority");
    assert_eq!(scene.end(), "1,1");
}

/// Rule R68.
#[test]
fn a_context_still_covers_a_value_that_a_batch_has_sealed_or_proposed_again() {
    let left = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.write(&ALL, "{k}x", Some("9"));
        let read = |scene: &mut BatchScene, key| scene.cluster.get(B, key, Level::MAJORITY).record.token();
        let x = read(&mut scene, "{k}x");
        scene.begin(A, "1xY");
        scene.pass(100, &ALL, &[Step::Release]);
        let y = read(&mut scene, "{k}y");
        assert_eq!(scene.end(), "9,1");
        assert!(read(&mut scene, "{k}y").mark > y.mark, "the batch has a new number");
        for (key, context) in [("{k}x", x), ("{k}y", y)] {
            scene.request(&ALL, key, Op::Delete { basis: Basis::Causal(context) });
        }
        scene.end()
    };
    assert_eq!([Bug::None, Bug::OriginNotNamed].map(left), [",", "9,1"]);
}
