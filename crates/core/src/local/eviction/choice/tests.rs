//! Tests of the order of keys, and of how much a turn deletes.

use super::*;
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    records::key::{Database, Namespace, POLICY, stored},
    records::version::{DotSet, Kind, Value, Version},
    time::hlc::Hlc,
};

const NOW_MS: u64 = 1_000_000_000;
/// With its key and slot, each record has 100 bytes.
const RECORD_BYTES: usize = 97;

fn order(eviction: Eviction) -> Order {
    Order { now_ms: NOW_MS + 10, ..Order::new(eviction, NOW_MS, Bug::None) }
}

/// A record with a version for each expiry.
fn record(written_ms: u64, expiries: &[Option<u64>]) -> Record {
    let (hi, actor) = (Hlc::from_wall_ms(written_ms), Actor { member: MemberNumber(1), incarnation: 1 });
    let mut record = Record { hi, ..Record::default() };
    record.seen.add_range(actor, 1, 9);
    for (counter, &expires_ms) in (1..).zip(expiries) {
        record.versions.push(Version {
            is_found_alive: false,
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
fn a_namespace_loses_only_the_keys_that_its_own_policy_gives_up() {
    let key = stored(Database::ZERO.within(Namespace::new(1, 1)), Bytes::from_static(b"k"));
    let ranked = |in_namespace| {
        let order = Order { in_namespace, ..order(Eviction::All) };
        [None, Some(NOW_MS + 5)].map(|expiry| order.rank(&key, &record(1, &[expiry])).is_some())
    };
    assert_eq!(
        [Eviction::None, Eviction::Volatile, Eviction::All].map(ranked),
        [[false; 2], [false, true], [true; 2]]
    );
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

/// A cell of 800 records: `keys` small keys that were written at 1, 2, …, and pages whose root was written at `root_ms`.
fn with_pages(keys: u64, root_ms: Option<u64>, reached_ms: Option<u64>) -> Census {
    let reached = reached_ms.map(|ms| (u64::MAX, Hlc::from_wall_ms(ms)));
    let (mut census, slot) = (census(Eviction::All, 800, keys, (0, 0)).sparing(reached), Slot::of(b"q"));
    for number in 1..800 - keys {
        let key = PageId { generation: 7, number }.key(slot);
        assert_eq!(order(Eviction::All).rank(&key, &record(1, &[None])), None);
        census.add(&key, &record(1, &[None]), RECORD_BYTES + 1 - key.len(), NOW_MS);
    }
    if let Some(ms) = root_ms {
        let mut root = record(ms, &[None]);
        let bytes = [&[crate::changes::pages::ROOT_BIT | 4][..], &7u64.to_le_bytes()].concat();
        (root.versions[0].value, root.versions[0].typed) = (Value::Bytes(bytes.into()), true);
        census.add(b"q", &root, RECORD_BYTES, NOW_MS);
    }
    census.end_slot(slot);
    census
}

#[test]
fn pages_count_as_bytes_of_their_root() {
    assert_eq!(evicted(with_pages(740, Some(10), None), 10_000), Ok(40), "the collection frees 60 of 100");
    assert_eq!(evicted(with_pages(740, Some(5_000), None), 10_000), Ok(100));
    assert_eq!(evicted(with_pages(0, Some(5_000), None), 10_000), Ok(5_000), "nothing else is there");
    let without_root = with_pages(400, None, None).choose(800, 10_000).unwrap();
    assert_eq!(without_root.cutoff, None, "the sweep will free enough");
    assert!(without_root.least_deleted_bytes > 0, "a merge would free nothing yet");
}

#[test]
fn a_turn_sweeps_the_pages_that_have_no_root_or_lose_it() {
    let swept = |root_ms, cutoff_ms: Option<u64>| -> Vec<usize> {
        let cutoff = cutoff_ms.map(|ms| (u64::MAX, Hlc::from_wall_ms(ms)));
        let count = |request: Request| {
            let Op::Sweep { pages } = &request.op else { panic!("{request:?}") };
            let (generation, keys) =
                crate::changes::pages::swept(request.slot(), &request.key, pages).unwrap();
            assert_eq!((generation, &crate::changes::pages::numbers_of(&keys)), (7, pages));
            keys.len()
        };
        with_pages(600, root_ms, None)
            .take_sweeps()
            .up_to(cutoff)
            .map(PageGroup::into_request)
            .map(count)
            .collect()
    };
    assert_eq!([swept(None, None), swept(Some(10), Some(10))], [[128, 71]; 2]);
    assert!(swept(Some(10), Some(9)).is_empty() && swept(Some(NOW_MS + 1), Some(NOW_MS)).is_empty());
}

#[test]
fn fast_writes_cost_half_of_a_cell_or_a_quarter_of_all_data() {
    for (server_bytes, keys) in [(12_800, 400), (800, 200)] {
        let mut census = census(Eviction::All, 800, 800, (0, 0));
        census.hurry(800, server_bytes);
        assert_eq!(evicted(census, 10_000), Ok(keys));
    }
}

#[test]
fn a_very_large_collection_goes_when_it_is_old_and_not_because_it_is_large() {
    assert_eq!(evicted(with_pages(160, Some(5_000), Some(30)), 10_000), Ok(20), "an eighth of the others");
    assert_eq!(evicted(with_pages(160, Some(NOW_MS + 1), Some(30)), 10_000), Ok(20), "it is being written");
    assert_eq!(evicted(with_pages(8, Some(5_000), Some(30)), 10_000), Err(Blocked::NoKeys));
    assert_eq!(evicted(with_pages(8, Some(5_000), Some(6_000)), 10_000), Ok(5_000));
}
