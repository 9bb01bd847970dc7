//! Batches that are attached to their prepare (rule R57).

use super::scene::{A, ALL, B, BatchScene, C, Step};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::message::{Body, RoundStep, Watermarks},
    protocol::request::Outcome,
    records::slot::Slot,
    shard::Capacity,
    time::hlc::Hlc,
};

fn scene(bug: Bug) -> BatchScene {
    BatchScene::with(Capacity::default(), bug)
}

#[test]
fn each_batch_is_answered_after_one_round_trip() {
    let mut scene = scene(Bug::None);
    for text in ["1XY", "2XZ", "3Yz"] {
        let ticket = scene.begin(A, text);
        for _ in 0..2 {
            (0..scene.cluster.queue.len()).for_each(|_| scene.cluster.deliver());
        }
        assert!(scene.cluster.replies.contains_key(&ticket), "{text}");
        scene.talk(&ALL, &[]);
    }
    assert_eq!(scene.end(), "12,13");
}

#[test]
fn the_proposer_and_one_other_owner_decide() {
    let mut scene = scene(Bug::None);
    assert_eq!(scene.run(&[A, B], "1XY"), ",");
    assert_eq!(scene.run(&[C, B], "2XY"), "1,1");
    assert_eq!(scene.end(), "12,12");
}

#[test]
fn owners_decline_a_batch_from_old_records() {
    let read = |bug| {
        let mut scene = scene(bug);
        scene.run(&[B, C], "1XZ");
        scene.run(&ALL, "2xY")
    };
    assert_eq!([Bug::None, Bug::AttachedBatchUnchecked].map(read), ["1,", ","]);
}

/// C declines, and B is silent. So B may hold the batch for all that A knows.
#[test]
fn an_unchecked_batch_is_ruled_out_and_runs_again() {
    let values = |bug| {
        let mut scene = scene(bug);
        scene.run(&[B, C], "1XZ");
        (scene.run(&[A, C], "2xY"), scene.end())
    };
    assert_eq!(values(Bug::None), ("1,".into(), "1,2".into()));
    assert_eq!(values(Bug::UncheckedBatchAdopted).0, ",");
}

#[test]
fn a_batch_that_a_silent_owner_holds_takes_effect_once() {
    for reached in [&[A, B], &[A, C]] {
        let mut scene = scene(Bug::None);
        let ticket = scene.begin(A, "1XY");
        scene.talk(&[A, B], &[Step::Answer]);
        assert!(scene.holds(B));
        scene.reset_links(A);
        assert_eq!(scene.reply(ticket, reached), ",");
        assert_eq!(scene.end(), "1,1");
    }
}

/// B and C decline, because they hold another batch. Then that batch is released, and a duplicate arrives.
#[test]
fn an_owner_judges_an_attached_batch_once() {
    let is_accepted = |bug| {
        let mut scene = scene(bug);
        scene.begin(A, "1XY");
        scene.talk(&ALL, &[Step::Release]);
        scene.begin(A, "2XY");
        let duplicates = scene.cluster.queue.clone();
        scene.talk(&ALL, &[Step::Answer]);
        scene.resend(Step::Release, &ALL);
        scene.cluster.queue.extend(duplicates);
        scene.talk(&ALL, &[Step::Answer]);
        scene.holds(B)
    };
    assert_eq!([Bug::None, Bug::DeclinedBatchAccepted].map(is_accepted), [false, true]);
}

#[test]
fn no_batch_is_attached_right_after_an_owner_has_restarted() {
    prepares_after_restarts(&[B]);
}

#[test]
fn a_proposer_that_has_restarted_may_have_missed_the_restarts_of_owners() {
    prepares_after_restarts(&[B, C, A]);
}

fn prepares_after_restarts(servers: &[u32]) {
    let mut scene = scene(Bug::None);
    for &server in servers {
        scene.cluster.stop(server);
        scene.cluster.start_again(server, Bug::None);
    }
    scene.let_all_propose();
    scene.cluster.pass_with_disks(if servers.contains(&A) { 3_000 } else { 0 });
    let ticket = scene.begin(A, "1XY");
    assert!(
        scene
            .cluster
            .hold(|body| matches!(body, Body::Batch { request, .. } if request.batch().is_some()))
            .is_empty()
    );
    assert_eq!(scene.reply(ticket, &ALL), ",");
}

const FENCE: Hlc = Hlc(1);

/// A step of a GC round overtakes the messages that are under way.
fn raise_watermarks(scene: &mut BatchScene, at: u32, watermark: Hlc) {
    let mut message = scene.cluster.queue[0].2.clone();
    let watermarks = Watermarks { fence: FENCE, watermark };
    message.body = Body::Rounds(vec![(Slot::of(b"k"), RoundStep::Fact { watermarks })]);
    scene.cluster.queue.push_front((MemberNumber(at % 3 + 1), MemberNumber(at), message));
    scene.cluster.deliver();
}

/// The end of a GC round reaches one owner before the batch, so only the other one accepts. A learns the new watermark from the answer,
/// and cannot vote for its own batch any more.
#[test]
fn a_gc_round_that_ends_beside_a_batch_does_not_block_the_slot() {
    for (ahead, holder) in [(B, C), (C, B)] {
        for reached in [&ALL[..], &[A, holder], &[A, ahead]] {
            let mut scene = scene(Bug::None);
            let first = scene.begin(A, "1XY");
            for owner in ALL {
                raise_watermarks(&mut scene, owner, Hlc::ZERO);
            }
            raise_watermarks(&mut scene, ahead, FENCE);
            scene.cluster.queue.make_contiguous().sort_by_key(|sent| sent.1.0 == holder);
            scene.talk(&ALL, &[]);
            assert_eq!([A, ahead, holder].map(|server| scene.holds(server)), [false, false, true]);

            let second = scene.begin(A, "2XY");
            scene.pass(200, reached, &[]);
            let is_prompt = scene.cluster.replies.contains_key(&second);
            scene.pass(6_000, reached, &[]);
            let outcomes = [first, second].map(|ticket| &scene.cluster.replies[&ticket]);
            assert!(
                is_prompt && outcomes.iter().all(|it| matches!(it, Outcome::Changed(_))),
                "s{holder} holds, {reached:?} talk: {outcomes:?}"
            );
            assert_eq!(scene.end(), "12,12");
        }
    }
}
