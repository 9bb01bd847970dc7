//! Which record may follow which, and for which members a change waits.

use crate::cluster::{layout, member};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    bug::Bug,
    membership::layout_log::{
        AcceptedRecord, InvalidStep, LayoutChange, LayoutLog, LayoutRecord, ProposalNumber, Stage, Vote,
    },
    placement::layout::{LayoutSpec, Member},
    protocol::message::{BallotMessage, BallotStep, LayoutMessage},
};
use std::{collections::BTreeSet, sync::Arc};

pub fn members(numbers: impl IntoIterator<Item = u32>) -> Vec<Member> {
    numbers.into_iter().map(|number| member(number, 1, "dc", "")).collect()
}

pub fn first(numbers: std::ops::Range<u32>) -> LayoutRecord {
    LayoutRecord::first(Arc::new(layout(members(numbers), 3)))
}

fn wanted(record: &LayoutRecord, members: Vec<Member>) -> LayoutSpec {
    LayoutSpec { members, ..record.layout().spec().clone() }
}

pub fn begin(record: &LayoutRecord, members: Vec<Member>) -> LayoutRecord {
    record.begin(wanted(record, members), Vec::new()).unwrap()
}

fn nobody(_: MemberNumber) -> bool {
    false
}

fn everybody(_: MemberNumber) -> bool {
    true
}

/// The numbers of members, as the fixtures count them from 0.
fn numbers(all: &BTreeSet<MemberNumber>) -> Vec<u32> {
    all.iter().map(|number| number.0 - 1).collect()
}

#[test]
fn a_change_has_three_steps_and_waits_for_new_owners() {
    let stable = first(0..3);
    let copy = begin(&stable, members(0..4));
    assert_eq!(stable.may_be_followed_by(&copy, &nobody), Ok(()));
    assert_eq!((copy.epoch(), copy.stage()), (Epoch(2), Stage::Copy));
    assert_eq!(numbers(copy.awaited()), [3]);

    let joint = copy.advance().unwrap();
    let new = MemberNumber(4);
    assert_eq!(copy.may_be_followed_by(&joint, &nobody), Err(InvalidStep::Awaits(new)));
    assert_eq!(copy.may_be_followed_by(&joint, &|member| member == new), Ok(()));
    assert_eq!(stable.may_be_followed_by(&joint, &everybody), Err(InvalidStep::NotTheNext));

    let done = joint.advance().unwrap();
    assert_eq!(joint.may_be_followed_by(&done, &nobody), Err(InvalidStep::Awaits(new)));
    assert_eq!(joint.may_be_followed_by(&done, &everybody), Ok(()));
    assert_eq!((done.epoch(), done.stage()), (Epoch(4), Stage::Stable));
    assert_eq!(done.layout().spec().members.len(), 4);
    assert!(done.next().is_none() && done.awaited().is_empty() && done.advance().is_none());
}

#[test]
fn a_change_can_be_given_up_until_its_last_step() {
    let stable = first(0..3);
    let copy = begin(&stable, members(0..4));
    for step in [copy.clone(), copy.advance().unwrap()] {
        let given_up = step.give_up().unwrap();
        assert_eq!(step.may_be_followed_by(&given_up, &nobody), Ok(()));
        assert_eq!(given_up.layout().spec().members, stable.layout().spec().members);
        // The same server may try again, with a new number.
        let number_again = begin(&given_up, members(0..4));
        assert_eq!(given_up.may_be_followed_by(&number_again, &nobody), Err(InvalidStep::NumberUsed));
        let again = begin(&given_up, members([0, 1, 2, 4]));
        assert_eq!(given_up.may_be_followed_by(&again, &nobody), Ok(()));
    }
    assert!(stable.give_up().is_none());
}

#[test]
fn leaving_members_are_awaited_unless_they_are_dead() {
    let stable = first(0..5);
    let rest = members([0, 1, 2, 3]);
    let copy = begin(&stable, rest.clone());
    assert!(copy.awaited().contains(&MemberNumber(5)), "it hands over its hints");
    let without = stable.begin(wanted(&stable, rest), vec![MemberNumber(5)]).unwrap();
    assert_eq!(stable.may_be_followed_by(&without, &nobody), Ok(()));
    assert!(!without.awaited().contains(&MemberNumber(5)));
    assert!(!copy.advance().unwrap().awaited().contains(&MemberNumber(5)), "it has nothing to catch up");
    let stays = stable.begin(wanted(&stable, members(0..4)), vec![MemberNumber(1)]).unwrap();
    assert_eq!(stable.may_be_followed_by(&stays, &nobody), Err(InvalidStep::BadStep));
}

#[test]
fn all_owners_catch_up_if_a_slot_will_have_fewer() {
    let stable = first(0..3);
    let fewer = stable.begin(LayoutSpec { replicas: 2, ..stable.layout().spec().clone() }, Vec::new());
    let copy = fewer.unwrap();
    assert_eq!(stable.may_be_followed_by(&copy, &nobody), Ok(()));
    assert!(copy.awaited().is_empty(), "nobody gains a slot");
    assert_eq!(numbers(copy.advance().unwrap().awaited()), [0, 1, 2]);
}

#[test]
fn a_lost_disk_changes_one_node_id_under_any_record() {
    let stable = first(0..3);
    let copy = begin(&stable, members(0..4));
    for record in [stable, copy.clone(), copy.advance().unwrap()] {
        let (lost, node) = (MemberNumber(2), NodeId([9; 20]));
        let renamed = record.with_node(lost, node).unwrap();
        assert_eq!(record.may_be_followed_by(&renamed, &nobody), Ok(()));
        assert_eq!((renamed.stage(), renamed.layout().by_node(node).unwrap().number), (record.stage(), lost));
        let both = renamed.with_node(MemberNumber(1), NodeId([8; 20])).unwrap();
        assert_eq!(record.may_be_followed_by(&both, &nobody), Err(InvalidStep::NotTheNext));
        let taken = record.layout().spec().members[0].node;
        assert!(record.with_node(lost, taken).is_err(), "the node id of another member");
        // The members that must report ready still must do so.
        assert!(renamed.awaited().is_superset(record.awaited()));
    }
}

#[test]
fn foreign_records_are_refused() {
    let stable = first(0..3);
    let mut spec = wanted(&stable, members(0..4));
    spec.cluster = [8; 16];
    let foreign = stable.begin(spec, Vec::new()).unwrap();
    assert_eq!(stable.may_be_followed_by(&foreign, &everybody), Err(InvalidStep::BadStep));
    let other = first(0..4);
    let copy = begin(&other, members(0..5));
    assert_eq!(stable.may_be_followed_by(&copy, &everybody), Err(InvalidStep::NotTheNext));
}

#[test]
fn the_stored_form_is_read_back_and_malformed_bytes_are_refused() {
    let stable = first(0..2);
    let copy = stable.begin(wanted(&stable, members([0, 2])), vec![MemberNumber(2)]).unwrap();
    for record in [stable.clone(), copy.clone(), copy.advance().unwrap()] {
        let bytes = record.encode();
        let read = LayoutRecord::decode(bytes.clone().into()).unwrap();
        assert_eq!((read.encode(), read.digest()), (bytes.clone(), record.digest()));
        for cut in (0..bytes.len()).step_by(7) {
            assert!(LayoutRecord::decode(bytes[..cut].to_vec().into()).is_err());
        }
        assert!(LayoutRecord::decode([&bytes[..], &[0]].concat().into()).is_err());
    }
}

/// The forms in `docs/internals/formats/layout.md` and `docs/internals/formats/folder.md`, put together by hand.
#[test]
fn golden_bytes() {
    let prefixed = |bytes: Vec<u8>| {
        let length = [bytes.len() as u8 & 0x7f | 0x80, (bytes.len() >> 7) as u8];
        assert!((128..1 << 14).contains(&bytes.len()), "the length takes two bytes");
        [&length[..], &bytes].concat()
    };
    let stable = first(0..3);
    let begin = [&[1, 0][..], &[0; 16], &[3]].concat();
    let expected = [begin, prefixed(stable.layout().encode())].concat();
    assert_eq!(stable.encode(), expected);

    let copy = stable.begin(wanted(&stable, members([0, 1, 3])), vec![MemberNumber(3)]).unwrap();
    let begin = [&[1, 1][..], &stable.digest().to_le_bytes(), &[4]].concat();
    let layouts = [copy.layout(), &copy.next().unwrap().layout].map(|layout| prefixed(layout.encode()));
    assert_eq!(copy.encode(), [begin, layouts.concat(), vec![1, 3]].concat());

    let number = |round, proposer| ProposalNumber { round, proposer: MemberNumber(proposer) };
    let accepted = AcceptedRecord { number: number(2, 1), record: "ab".into() };
    let vote = Vote { epoch: Epoch(5), promised: number(300, 2), accepted: Some(accepted) };
    let bytes = vec![1, 5, 172, 2, 2, 1, 2, 1, 2, b'a', b'b'];
    assert_eq!(vote.encode(), bytes);
    assert_eq!(Vote::decode(bytes.into()), Ok(vote));
    assert_eq!(Vote::none(Epoch(2)).encode(), [1, 2, 0, 0, 0]);
}

/// A new member has reported that it has copied. Returns whether that counts for the record after it.
fn old_report_counts(bug: Bug) -> bool {
    let before = first(0..3);
    let copy = begin(&before, members(0..4));
    let joint = copy.advance().unwrap();
    let (me, newcomer) = (MemberNumber(1), MemberNumber(4));
    let mut chain = LayoutLog::new(me, Arc::new(copy.clone()), None, 1, bug);
    assert_eq!(chain.waits_for().collect::<Vec<_>>(), [newcomer]);
    chain.reported_ready(newcomer, copy.epoch());
    assert_eq!(chain.waits_for().count(), 0);
    let records = LayoutMessage::Records(vec![joint.encode().into()]);
    assert!(chain.on_message(MemberNumber(2), records, 0, &|_| None).enter.is_some());
    chain.entered();
    let counts = chain.waits_for().count() == 0;
    chain.reported_ready(newcomer, joint.epoch());
    assert_eq!(chain.waits_for().count(), 0);
    counts
}

/// Whether a change goes on although a new member has copied nothing.
fn goes_on_without_a_copy(bug: Bug) -> bool {
    let copy = begin(&first(0..3), members(0..4));
    LayoutLog::new(MemberNumber(1), Arc::new(copy), None, 1, bug).waits_for().count() == 0
}

#[test]
fn a_change_waits_for_the_copies() {
    assert!(!goes_on_without_a_copy(Bug::None));
    assert!(goes_on_without_a_copy(Bug::CopyNotAwaited), "the bug is caught");
}

/// A server gets the record after the next one. Returns whether it enters that.
fn skips_a_record(bug: Bug) -> bool {
    let before = first(0..3);
    let copy = begin(&before, members(0..4));
    let given_up = copy.give_up().unwrap();
    let mut chain = LayoutLog::new(MemberNumber(1), Arc::new(before), None, 1, bug);
    let records = LayoutMessage::Records(vec![given_up.encode().into()]);
    let out = chain.on_message(MemberNumber(2), records, 0, &|_| None);
    let fetch = LayoutMessage::Fetch { after: Epoch(1) };
    assert!(out.enter.is_some() || out.sends == [(MemberNumber(2), fetch)], "it asks for both");
    out.enter.is_some()
}

#[test]
fn no_record_is_skipped() {
    assert!(!skips_a_record(Bug::None));
    assert!(skips_a_record(Bug::RecordSkipped), "the bug is caught");
}

/// The members that had to be ready may have lost their disks since, and voters that have restarted do not know the reports.
/// If the voters refused the record then, it could neither be decided nor replaced by another one.
#[test]
fn a_voter_accepts_a_step_without_reports() {
    let copy = begin(&first(0..3), members(0..4));
    let joint = copy.advance().unwrap();
    let mut chain = LayoutLog::new(MemberNumber(1), Arc::new(copy.clone()), None, 1, Bug::None);
    let number = ProposalNumber { round: 1, proposer: MemberNumber(2) };
    let message = |step| LayoutMessage::Ballot(BallotMessage { epoch: joint.epoch(), number, step });
    let ask = message(BallotStep::Accept(joint.encode().into()));
    let out = chain.on_message(MemberNumber(2), ask, 0, &|_| None);
    assert_eq!(out.sends, [(MemberNumber(2), message(BallotStep::Accepted))]);
    let own = chain.change(LayoutChange::Advance { on: copy.epoch() }, 0);
    assert_eq!(
        own.map(drop),
        Err(InvalidStep::Awaits(MemberNumber(4))),
        "it does not propose the step itself"
    );
}

#[test]
fn a_report_counts_for_one_record() {
    assert!(!old_report_counts(Bug::None));
    assert!(old_report_counts(Bug::OldReportCounts), "the bug is caught");
}
