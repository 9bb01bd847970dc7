//! Tests that runs are reproducible: the same seed gives the same bytes, another seed gives others.

use clockwise_core::bug::Bug;
use clockwise_sim::{Profile, RunOptions, run};
use std::collections::BTreeSet;

fn hash(profile: Profile, seed: u64, trace: bool) -> u64 {
    run(RunOptions { profile, seed, bug: Bug::None, operations: 0, trace }).hash
}

#[test]
fn the_same_seed_gives_the_same_bytes() {
    for profile in [Profile::Everything, Profile::AppsFive] {
        assert_eq!(hash(profile, 8, false), hash(profile, 8, false), "{profile:?}");
    }
}

#[test]
#[ignore = "long: runs every profile twice"]
fn the_same_seed_gives_the_same_bytes_in_every_profile() {
    for profile in Profile::ALL {
        assert_eq!(hash(profile, 7, false), hash(profile, 7, false), "{profile:?}");
    }
}

#[test]
fn a_trace_changes_nothing() {
    assert_eq!(hash(Profile::Everything, 11, false), hash(Profile::Everything, 11, true));
}

#[test]
fn another_seed_gives_other_bytes() {
    let hashes: BTreeSet<u64> = (1..=8).map(|seed| hash(Profile::AppsThree, seed, false)).collect();
    assert_eq!(hashes.len(), 8);
}
