//! Owners that answer late delay a batch, but leave no doubt about it.

use super::scene::{A, ALL, B, BatchScene, C, Step};
use crate::paxos::change;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Op, Outcome, Rejected, Ticket},
};

/// Lets the answers of all owners arrive only every `gap_ms`, until a request ends.
fn answer_slowly(scene: &mut BatchScene, ticket: Ticket, gap_ms: u64) -> Outcome {
    while !scene.cluster.replies.contains_key(&ticket) {
        scene.pass(gap_ms, &ALL, &[Step::Answer]);
        scene.resend(Step::Answer, &ALL);
        (0..scene.cluster.queue.len()).for_each(|_| scene.cluster.deliver());
    }
    scene.cluster.replies[&ticket].clone()
}

#[test]
fn late_votes_decide_a_batch() {
    let outcome = |bug| {
        let mut scene = BatchScene::new(3, bug);
        let ticket = scene.begin(A, "1XY");
        scene.talk(&ALL, &[Step::Accept]);
        scene.resend(Step::Accept, &ALL);
        let outcome = answer_slowly(&mut scene, ticket, 2_000);
        assert_eq!(scene.end(), "1,1");
        outcome
    };
    assert!(matches!(outcome(Bug::None), Outcome::Changed(_)));
    assert!(matches!(outcome(Bug::SlowRoundsAbandoned), Outcome::Unknown { .. }));
}

/// B takes A for slow and proposes too. Whenever A asks, C holds a batch of B that is above all decisions.
#[test]
fn a_busy_rival_keeps_no_batch_in_doubt() {
    let mut scene = BatchScene::new(3, Bug::None);
    let ticket = scene.begin(A, "1XY");
    scene.talk(&ALL, &[Step::Accept]);
    scene.run(&[B, C], "2XY");
    scene.decide(&[B, C], "3XY");
    while !scene.cluster.replies.contains_key(&ticket) {
        scene.tick(&[A]);
        scene.talk(&[A, C], &[]);
    }
    assert_eq!(scene.cluster.replies[&ticket], Outcome::Rejected(Rejected::Overloaded));
    assert_eq!(scene.end(), "23,23");
}

#[test]
fn a_batch_that_would_miss_its_deadline_is_not_proposed() {
    let mut scene = BatchScene::new(3, Bug::None);
    let ticket = scene.begin(A, "1XY");
    assert_eq!(answer_slowly(&mut scene, ticket, 2_600), Outcome::Rejected(Rejected::Overloaded));
    assert_eq!(scene.end(), ",");
}

#[test]
fn a_sloppy_read_waits_while_a_majority_settles_slowly() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.decide(&[A, B], "1XY");
    scene.cluster.stop(A);
    let get = scene.cluster.begin(C, "{k}y", Op::Get, Level::SLOPPY);
    scene.pass(1_200, &[B, C], &[Step::Settle]);
    assert_eq!(scene.reply(get, &[B, C]), "1");
}

/// A strict read that finds an open proposal asks for a recovery: a change that is empty.
#[test]
fn transactions_that_keep_coming_do_not_starve_the_recovery_of_a_read() {
    let mut scene = BatchScene::new(3, Bug::None);
    let mut writers = [(); 4].map(|()| scene.begin(A, "1XY"));
    let recovery = scene.cluster.begin(A, "{k}x", change(""), Level::MAJORITY);
    let mut answered = 0;
    while !scene.cluster.replies.contains_key(&recovery) {
        assert!(answered <= 3 * writers.len(), "{answered} transactions have overtaken the recovery");
        if scene.cluster.queue.is_empty() {
            scene.tick(&ALL);
        } else {
            scene.cluster.deliver();
        }
        for writer in &mut writers {
            if scene.cluster.replies.contains_key(writer) {
                *writer = scene.begin(A, "1XY");
                answered += 1;
            }
        }
    }
    assert!(matches!(scene.cluster.replies[&recovery], Outcome::Changed(_)));
}
