//! Changes of a value that need no vote (`rmw = available`), while servers fail.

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

fn lab(rmw: Rmw, bug: Bug) -> Lab {
    Lab::planned(RunPlan { rmw, ..RunPlan::quiet(3, bug) })
}

/// The list in the value of the key, as a strict read sees it.
fn list(lab: &mut Lab) -> Vec<u64> {
    lab.get(3, STRICT).0.first().map(|seen| seen.list.clone()).unwrap_or_default()
}

/// Appends through two servers without waiting for answers. Returns how many of the appends are missing in the end.
fn lost_appends(rmw: Rmw, bug: Bug) -> usize {
    let mut lab = lab(rmw, bug);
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
    done.iter().filter(|number| !list.contains(number)).count()
}

#[test]
fn without_faults_no_change_is_lost() {
    assert_eq!(lost_appends(Rmw::Linearizable, Bug::None), 0);
    assert_eq!(lost_appends(Rmw::Available, Bug::None), 0);
    assert!(lost_appends(Rmw::Available, Bug::ChangedAnywhere) > 0, "the bug shows");
}

#[test]
fn only_changes_without_a_vote_go_on_without_a_majority() {
    for rmw in [Rmw::Linearizable, Rmw::Available] {
        let mut lab = lab(rmw, Bug::None);
        let first = lab.send(1, append(), ONE, None);
        assert!(matches!(lab.answer(first), Some(ClientAnswer::Changed(_))));
        lab.stop(2, Stop::Kill);
        lab.stop(3, Stop::Kill);
        lab.wait_ms(5_000);
        let second = lab.send(1, append(), ONE, None);
        match (rmw, lab.answer(second)) {
            (Rmw::Available, Some(ClientAnswer::Changed(list))) => assert_eq!(list, [first, second]),
            (Rmw::Linearizable, Some(ClientAnswer::Rejected(Rejected::NoQuorum { .. }))) => {}
            (_, other) => panic!("{rmw:?}: {other:?}"),
        }
        lab.start(2);
        lab.start(3);
        lab.wait_ms(5_000);
        let expected = if rmw == Rmw::Available { vec![first, second] } else { vec![first] };
        assert_eq!(list(&mut lab), expected);
    }
}
