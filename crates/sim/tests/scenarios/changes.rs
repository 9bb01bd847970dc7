//! Changes of a value, while servers fail.

use super::{Lab, ONE, STRICT};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Op, Rejected},
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

pub fn append() -> Op {
    Op::Rmw { change: Bytes::new() }
}

/// The list in the value of the key, as a strict read sees it.
fn list(lab: &mut Lab) -> Vec<u64> {
    lab.get(3, STRICT).0.first().map(|seen| seen.list.clone()).unwrap_or_default()
}

#[test]
fn without_faults_no_change_is_lost() {
    let mut lab = Lab::planned(RunPlan::quiet(3, Bug::None));
    let mut sent = Vec::new();
    for _ in 0..10 {
        sent.extend([1, 2, 3].map(|server| lab.send(server, append(), ONE, None)));
        lab.wait_ms(1);
    }
    let done =
        sent.into_iter().filter(|number| matches!(lab.answer(*number), Some(ClientAnswer::Changed(_))));
    let done: Vec<u64> = done.collect();
    assert_eq!(done.len(), 30);
    lab.wait_ms(50);
    let list = list(&mut lab);
    assert!(done.iter().all(|number| list.contains(number)));
}

#[test]
fn a_change_without_a_majority_is_rejected() {
    let mut lab = Lab::planned(RunPlan::quiet(3, Bug::None));
    let first = lab.send(1, append(), ONE, None);
    assert!(matches!(lab.answer(first), Some(ClientAnswer::Changed(_))));
    lab.stop(2, Stop::Kill);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(5_000);
    let second = lab.send(1, append(), ONE, None);
    assert!(matches!(lab.answer(second), Some(ClientAnswer::Rejected(Rejected::NoQuorum { .. }))));
    lab.start(2);
    lab.start(3);
    lab.wait_ms(5_000);
    assert_eq!(list(&mut lab), [first]);
}
