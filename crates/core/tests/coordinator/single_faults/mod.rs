//! Fault injection at every step. A scene moves, drops or acknowledges the data of one slot. It is played once for each of its messages,
//! reads and syncs, and for each fault that can meet that step. Every run must end with the right values at all owners.
//!
//! Random seeds seldom put a fault between two particular steps. Scenes of transfers run without anti-entropy where they can, because it
//! would hide a loss.

mod run;
mod scenes;

use run::{Fault, Run};
use scenes::Scene;

/// Plays every `stride`-th pair of a step and a fault.
fn inject_faults(scene: fn() -> Scene, stride: usize) {
    let plain = scene();
    let faults = Vec::from_iter(Fault::ALL.into_iter().filter(|fault| !plain.spared.contains(fault)));
    let steps = Run::new(plain).play(None).expect("the scene ends well without a fault");
    assert!(steps.len() > 3, "{steps:?}");
    let cases = (0..steps.len()).flat_map(|step| faults.iter().map(move |fault| (step, *fault)));
    for (step, fault) in cases.step_by(stride) {
        // The last line of a failed test names the case, also after a panic in a shard.
        println!("{fault:?} at step {step}: {:.120}", steps[step]);
        if let Err(why) = Run::new(scene()).play(Some((step, fault))) {
            panic!("{why}");
        }
    }
}

macro_rules! test_scenes {
    ($($scene:ident),*) => {$(
        mod $scene {
            #[test]
            fn survives_some_faults() {
                super::inject_faults(super::scenes::$scene, 97);
            }

            #[test]
            #[ignore = "long: hundreds of runs"]
            fn survives_each_fault() {
                super::inject_faults(super::scenes::$scene, 1);
            }
        }
    )*};
}

test_scenes!(anti_entropy, gc_round, handoff, salvage, buffered_writes, old_copy, catch_up);
test_scenes!(two_rebuilds, gc_round_with_periodic_syncs, requests_beside_a_rebuild);
test_scenes!(plain_requests, decided_requests, chained_batches, requests_at_stand_ins);
