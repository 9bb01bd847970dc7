//! What a batch builds on, and who waits for it (rules R49 to R51 and R54).

use super::scene::{A, ALL, B, BatchScene, C, Step};
use clockwise_core::{bug::Bug, protocol::request::Outcome};

#[test]
fn keys_that_are_only_read_belong_to_the_batch() {
    let crosswise = |bug| {
        let mut scene = BatchScene::new(3, bug);
        let tickets = [scene.begin(A, "1Yx"), scene.begin(B, "2Xy")];
        let mut replies = tickets.map(|ticket| scene.reply(ticket, &ALL));
        replies.sort();
        replies
    };
    assert_eq!(crosswise(Bug::None), [",", ",1"]);
    assert_eq!(crosswise(Bug::ReadKeysFree), [",", ","]);
}

#[test]
fn a_proposer_with_old_records_runs_again() {
    let read = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.run(&[B, C], "1XZ");
        scene.run(&ALL, "2xY")
    };
    assert_eq!([Bug::None, Bug::BaseNotAgreed].map(read), ["1,", ","]);
}

#[test]
fn a_read_of_several_keys_waits_for_a_held_batch() {
    let read = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.decide(&[A, B], "1XY");
        scene.run(&[C, B], "0xy")
    };
    assert_eq!([Bug::None, Bug::OpenProposalIgnored].map(read), ["1,1", ","]);
}

#[test]
fn a_get_waits_for_a_held_batch() {
    let read = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.decide(&[A, B], "1XY");
        scene.get(&[C, B], "{k}y")
    };
    assert_eq!([Bug::None, Bug::BatchNotAwaited].map(read), ["1", ""]);
}

#[test]
fn a_change_of_one_key_does_not_adopt_its_part_of_a_batch() {
    let mut scene = BatchScene::new(3, Bug::None);
    scene.leave_open(A, "1XY");
    scene.begin(C, "2X");
    for _ in 0..5 {
        scene.talk(&[A, C], &[Step::Settle]);
        scene.tick(&[C]);
    }
    assert!(["12,1", "2,"].contains(&&scene.end()[..]));
}

/// The batch has read x before the `SET`. After a read of the new x and the old y it must not write y.
#[test]
fn a_read_seals_a_plain_write() {
    let values = |bug| {
        let mut scene = BatchScene::new(3, bug);
        scene.leave_open(A, "1xY");
        scene.write(&[B, C], "{k}x", Some("9"));
        assert_eq!(scene.run(&[B, C], "0xy"), "9,");
        scene.end()
    };
    assert_eq!([Bug::None, Bug::NoSeal].map(values), ["9,", "9,1"]);
}

#[test]
fn a_proposer_in_doubt_does_not_run_its_requests_again() {
    let values = |bug| {
        let mut scene = BatchScene::new(3, bug);
        let ticket = scene.begin(A, "1XY");
        scene.talk(&ALL, &[Step::Accept]);
        scene.resend(Step::Accept, &ALL);
        scene.talk(&ALL, &[Step::Answer]);
        scene.reset_links(A);
        (scene.reply(ticket, &ALL), scene.end())
    };
    assert_eq!(values(Bug::None), (",".into(), "1,1".into()));
    assert_eq!(values(Bug::BatchOutcomeGuessed), ("1,1".into(), "11,11".into()));
}

/// The queue of the slot waits for the batch, and beside a large change its deadline is a minute away.
#[test]
fn a_proposer_does_not_wait_for_an_outcome_that_all_owners_have_forgotten() {
    let mut scene = BatchScene::new(3, Bug::None);
    let ticket = scene.begin(A, "1XY");
    scene.talk(&ALL, &[Step::Accept]);
    scene.late.clear();
    assert_eq!(scene.run(&[B, C], "2XY"), ",");
    scene.late.clear();
    [B, C].into_iter().for_each(|server| scene.cluster.restart_with_clock_floor(server));
    scene.reset_links(A);
    let next = scene.begin(A, "3XY");
    scene.pass(1_000, &ALL, &[]);
    let replies = &scene.cluster.replies;
    assert!(matches!(replies.get(&ticket), Some(Outcome::Unknown { .. })), "{replies:?}");
    assert!(matches!(replies.get(&next), Some(Outcome::Changed(_))), "{replies:?}");
    assert_eq!(scene.end(), "23,23");
}
