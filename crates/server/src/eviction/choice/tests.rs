//! Tests of the order of keys, and of how much a turn deletes.

use super::*;
use bytes::Bytes;
use clockwise_core::{
    ids::{Actor, Dot, MemberNumber},
    key::{Database, POLICY, stored},
    version::{DotSet, Kind, Value, Version},
};

const NOW_MS: u64 = 1_000_000_000;
/// With its key and slot, each record has 100 bytes.
const RECORD_BYTES: usize = 97;

fn order(eviction: Eviction) -> Order {
    Order { eviction, began_ms: NOW_MS, now_ms: NOW_MS + 10 }
}

/// A record with a version for each expiry.
fn record(written_ms: u64, expiries: &[Option<u64>]) -> Record {
    let (hi, actor) = (Hlc::from_wall_ms(written_ms), Actor { member: MemberNumber(1), incarnation: 1 });
    let mut record = Record { hi, ..Record::default() };
    record.seen.add_range(actor, 1, 9);
    for (counter, &expires_ms) in (1..).zip(expiries) {
        record.versions.push(Version {
            dot: Dot { actor, counter },
            ctx: DotSet::default(),
            time: hi,
            expires_ms,
            kind: Kind::Causal,
            cmark: None,
            value: Value::Bytes(Bytes::new()),
            typed: false,
        });
    }
    record
}

/// A cell whose tables have room for `stored` records, with keys that were written at 1, 2, … and tombstones.
fn census(eviction: Eviction, stored: u64, keys: u64, (tombstones, deleted_ms): (u64, u64)) -> Census {
    let mut census = Census::new(order(eviction), stored * 100);
    let mut times: Vec<u64> = (1..=keys).collect();
    fastrand::Rng::with_seed(1).shuffle(&mut times);
    times.into_iter().for_each(|ms| census.add(b"k", &record(ms, &[None]), RECORD_BYTES, NOW_MS));
    (0..tombstones).for_each(|_| census.add(b"k", &record(deleted_ms, &[]), RECORD_BYTES, NOW_MS));
    census
}

/// How many keys are evicted from a cell of 800 bytes on the disk.
fn evicted(census: Census, free_bytes: u64) -> Result<u64, Blocked> {
    Ok(census.choose(800, free_bytes)?.cutoff.map_or(0, |(_, written)| written.wall_ms()))
}

#[test]
fn expired_keys_go_first_and_then_the_nearest_expiry_or_the_oldest_write() {
    let (soon, late) = (Some(NOW_MS + 5), Some(NOW_MS + 9));
    let records =
        [record(4, &[Some(7)]), record(3, &[soon]), record(2, &[soon, late]), record(1, &[soon, None])];
    let written = |eviction| {
        let mut ranks: Vec<Rank> = records.iter().filter_map(|it| order(eviction).rank(b"k", it)).collect();
        ranks.sort_unstable();
        ranks.into_iter().map(|(_, written)| written.wall_ms()).collect::<Vec<_>>()
    };
    assert_eq!(written(Eviction::Volatile), [4, 3, 2]);
    assert_eq!(written(Eviction::All), [4, 1, 2, 3]);
    assert_eq!(written(Eviction::None), [0; 0]);
}

#[test]
fn keys_of_the_cluster_and_keys_written_during_the_turn_have_no_rank() {
    let has_rank = |key: &[u8], ms| order(Eviction::All).rank(key, &record(ms, &[None])).is_some();
    assert!(has_rank(&stored(Database::new(7).unwrap(), Bytes::from_static(b"policy")), 1));
    assert!(!has_rank(POLICY, 1) && !has_rank(b"k", NOW_MS + 1));
    assert!(has_rank(b"k", NOW_MS + 3_600_000), "the clocks were set back");
}

#[test]
fn space_that_will_come_back_is_not_freed_twice() {
    let all = |keys, tombstones| evicted(census(Eviction::All, 800, keys, tombstones), 10_000);
    assert_eq!(all(800, (0, 0)), Ok(100));
    assert_eq!(all(740, (0, 0)), Ok(40), "another owner has evicted, or values were replaced");
    assert_eq!(all(700, (0, 0)), Ok(0));
    assert_eq!(all(700, (100, NOW_MS - 1_000)), Ok(0), "garbage collection will remove them");
    assert_eq!(all(700, (100, 1)), Ok(100), "an owner is down");
    assert_eq!(all(399, (401, 1)), Err(Blocked::Tombstones));
    let only_tombstones = census(Eviction::All, 800, 700, (100, NOW_MS)).choose(800, 10_000).unwrap();
    assert!(only_tombstones.least_deleted_bytes > 0, "a merge would free nothing yet");
}

#[test]
fn on_a_full_disk_a_turn_keeps_what_its_merge_has_space_for() {
    let with_free = |bytes| evicted(census(Eviction::All, 800, 800, (0, 0)), bytes);
    assert_eq!([with_free(800), with_free(400)], [Ok(200), Ok(500)]);
    assert_eq!(with_free(200), Err(Blocked::NoSpaceToMerge));
}

#[test]
fn volatile_finds_nothing_among_keys_without_an_expiry() {
    assert_eq!(evicted(census(Eviction::Volatile, 800, 800, (0, 0)), 10_000), Err(Blocked::NoExpiringKeys));
    assert_eq!(evicted(census(Eviction::Volatile, 800, 700, (0, 0)), 10_000), Ok(0));
}

#[test]
fn a_large_cell_needs_bounded_memory_and_gets_nearly_the_exact_cutoff() {
    let census = census(Eviction::All, 80_000, 80_000, (0, 0));
    assert!(census.ranks.len() < 4 * STEPS);
    let keys = evicted(census, 10_000).unwrap();
    assert!((9_900..10_100).contains(&keys), "{keys}");
}
