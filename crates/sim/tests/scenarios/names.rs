//! Late answers must not count as answers to another operation. Seeds found both failures.

use super::{Lab, QUORUM, STRICT, causal};
use clockwise_core::bug::Bug;
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

/// Returns the outcome of a write that reaches no other server, while an answer to the coordinator's earlier process
/// arrives.
fn answered_too_late(bug: Bug) -> Option<ClientAnswer> {
    let mut lab = Lab::new(3, bug);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(50);
    // The first write of s1's process waits for the disk of s2, and s1 is killed.
    lab.world.servers[1].disk_slowness = 1_500;
    lab.send(1, causal(), QUORUM, None);
    lab.wait_ms(20);
    lab.stop(1, Stop::Kill);
    lab.start(1);
    // The first write of the next process does not reach s2. But the answer of s2 to the earlier process reaches s1.
    lab.cut(1, 2);
    lab.use_key("another");
    let number = lab.send(1, causal(), QUORUM, None);
    lab.answer(number)
}

#[test]
fn a_late_answer_to_an_earlier_process_acknowledges_nothing() {
    let end = answered_too_late(Bug::None);
    assert!(matches!(end, Some(ClientAnswer::Unknown | ClientAnswer::Rejected(_))), "{end:?}");
}

#[test]
fn if_it_counted_a_write_that_no_other_server_has_would_be_acknowledged() {
    let end = answered_too_late(Bug::OldSessionAccepted);
    assert!(matches!(end, Some(ClientAnswer::Written { .. })), "the bug is caught: {end:?}");
}

#[test]
fn a_server_without_a_replica_forwards_from_any_of_its_shards() {
    let mut plan = RunPlan::quiet(4, Bug::None);
    plan.shards = vec![3; 4];
    let mut lab = Lab::planned(plan);
    for turn in 0..24 {
        lab.use_key(&format!("key-{turn}"));
        let (number, _) = lab.put(turn % 4 + 1, None);
        for server in 1..=4 {
            assert_eq!(lab.values(server, STRICT), [number], "key-{turn} through s{server}");
        }
    }
}
