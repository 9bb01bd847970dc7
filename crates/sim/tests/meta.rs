//! Tests that runs are reproducible: the same seed gives the same bytes, another seed gives others.

use clockwise_core::{
    bug::Bug,
    limits::{EXCHANGE_KEYS, SCRUB_RECORDS},
};
use clockwise_sim::{Profile, RunOptions, knobs::KnobChoice, run};
use std::collections::BTreeSet;

fn hash(profile: Profile, seed: u64, trace: bool) -> u64 {
    run(RunOptions { profile, seed, bug: Bug::None, operations: 0, trace }).hash
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_the_same_seed_gives_the_same_bytes() {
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
#[ignore = "long: several seconds of CPU"]
fn gate_a_trace_changes_nothing() {
    assert_eq!(hash(Profile::Everything, 11, false), hash(Profile::Everything, 11, true));
}

#[test]
fn another_seed_gives_other_bytes() {
    let hashes: BTreeSet<u64> = (1..=8).map(|seed| hash(Profile::AppsThree, seed, false)).collect();
    assert_eq!(hashes.len(), 8);
}

#[test]
fn seeds_choose_the_knobs_of_their_own_run() {
    let values = |overrides: &str| {
        let value_of = |seed| {
            let _knobs = KnobChoice::of(seed).overridden(overrides).unwrap().apply();
            EXCHANGE_KEYS.get()
        };
        Vec::from_iter(BTreeSet::from_iter((0..200).map(value_of)))
    };
    let real = EXCHANGE_KEYS.real;
    assert_eq!(values(""), [1, 2, 3, 4, real]);
    assert_eq!(values("real,KEYS=7"), [real]);
    assert_eq!(values("EXCHANGE_KEYS=real"), [real]);
    assert_eq!(values("EXCHANGE_KEYS=8-9"), [8, 9, real]);
    assert_eq!(values("limits::EXCHANGE_KEYS=7"), [7]);
    assert_eq!((EXCHANGE_KEYS.get(), SCRUB_RECORDS.get()), (real, SCRUB_RECORDS.real));
    for wrong in ["A", "A=", "A=x", "A=2-1"] {
        assert!(KnobChoice::of(1).overridden(wrong).is_err(), "{wrong}");
    }
}
