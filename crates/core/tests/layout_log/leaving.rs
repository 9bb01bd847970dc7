//! A server that has left stays as long as the others may need it.

use crate::records::{begin, first, members};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    membership::layout_log::{LayoutLog, LayoutRecord},
    protocol::message::LayoutMessage,
};
use std::sync::Arc;

fn chain(record: &LayoutRecord) -> LayoutLog {
    LayoutLog::new(MemberNumber(4), Arc::new(record.clone()), None, 1, Bug::None)
}

#[test]
fn a_server_that_has_left_stays_until_most_members_know() {
    let before = first(0..4);
    assert!(!chain(&before).has_left() && !chain(&before).may_stop());
    let joint = begin(&before, members(0..3)).advance().unwrap();
    assert!(!chain(&joint).has_left(), "it serves until the last record");
    let last = joint.advance().unwrap();
    let mut left = chain(&last);
    assert!(left.has_left() && !left.may_stop());

    let asked = left.on_tick(0).sends;
    let fetch = |member| (MemberNumber(member), LayoutMessage::Fetch { after: Epoch(3) });
    assert_eq!(asked, [fetch(1), fetch(2), fetch(3)]);
    assert!(left.on_tick(1).sends.is_empty(), "it waits for answers");
    let records = || LayoutMessage::Records(vec![last.encode().into()]);
    assert!(left.on_message(MemberNumber(2), records(), 2, &|_| None).enter.is_none());
    assert!(!left.may_stop(), "one of three");
    assert_eq!(left.on_tick(1_000).sends, [fetch(1), fetch(3)]);
    left.on_message(MemberNumber(2), records(), 3, &|_| None);
    assert!(!left.may_stop(), "the same one again");
    left.informed(MemberNumber(3));
    assert!(left.may_stop());
}

#[test]
fn a_member_without_the_record_does_not_answer() {
    let before = first(0..4);
    let joint = begin(&before, members(0..3)).advance().unwrap();
    let mut behind = LayoutLog::new(MemberNumber(1), Arc::new(joint), None, 1, Bug::None);
    let fetch = LayoutMessage::Fetch { after: Epoch(3) };
    assert!(behind.on_message(MemberNumber(4), fetch, 0, &|_| None).sends.is_empty());
}
