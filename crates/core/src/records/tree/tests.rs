//! Compares sums that are updated with every change with sums that are computed from all records.

use super::{name, *};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    limits::TREE_DEPTH_LEAST,
    records::slot::Slot,
    records::version::{DigestKey, DotSet, Kind, Record, Value, Version},
    time::hlc::Hlc,
};
use bytes::Bytes;
use proptest::prelude::*;
use std::{collections::BTreeMap, format, string::String, vec, vec::Vec};

const KEY: DigestKey = DigestKey([7; 16]);

fn slot() -> Slot {
    Slot::new(77).expect("a slot")
}

/// A record of one write. `kind` 0: a delete; 2: a value that expires after `expires_s`; else: a value that does not
/// expire.
fn record(counter: u64, at_s: u64, kind: u8, expires_s: u64) -> Record {
    let actor = Actor { member: MemberNumber(1), incarnation: 1 };
    let dot = Dot { actor, counter };
    let time = Hlc::from_wall_ms(at_s * 1_000 + 7);
    let mut seen = DotSet::default();
    seen.add_range(actor, 1, counter);
    let version = Version {
        is_found_alive: false,
        typed: false,
        dot,
        ctx: seen.without(dot),
        time,
        expires_ms: (kind == 2).then_some((at_s + expires_s) * 1_000),
        kind: Kind::Causal,
        cmark: None,
        value: Value::Bytes(Bytes::from_static(b"v")),
    };
    let versions = if kind == 0 { vec![] } else { vec![version] };
    Record { seen, mark: None, hi: time, versions, retries: None }
}

type Held = BTreeMap<String, Record>;

fn rebuilt(held: &Held, depth: u8) -> Vec<Sum> {
    let mut sums = Sums::default();
    for (key, record) in held {
        let item = Item::new(&KEY, slot(), key.as_bytes(), record);
        for sum in delta(Item::default(), item, key_hash(&KEY, key.as_bytes()), depth) {
            sums.add(sum);
        }
    }
    sums.list().to_vec()
}

/// Writes to a few keys: key, kind, time and time to live in seconds. Kind 3 removes the record.
fn writes() -> impl Strategy<Value = Vec<(u8, u8, u64, u64)>> {
    prop::collection::vec((0u8..40, 0u8..4, 1_000u64..5_000, 0u64..100_000), 0..120)
}

fn play(writes: &[(u8, u8, u64, u64)], depth: u8) -> (Held, Vec<Sum>) {
    let (mut held, mut sums) = (Held::new(), Sums::default());
    for (at, &(key, kind, at_s, expires_s)) in writes.iter().enumerate() {
        let key = format!("key-{key}");
        let hash = key_hash(&KEY, key.as_bytes());
        let item = |held: &Held| {
            held.get(&key).map_or(Item::default(), |it| Item::new(&KEY, slot(), key.as_bytes(), it))
        };
        let old = item(&held);
        if kind == 3 {
            held.remove(&key);
        } else {
            held.insert(key.clone(), record(at as u64 + 1, at_s, kind, expires_s));
        }
        for sum in delta(old, item(&held), hash, depth) {
            sums.add(sum);
        }
        assert!(is_sound(sums.list()));
    }
    (held, sums.list().to_vec())
}

proptest! {
    #[test]
    fn updated_sums_equal_those_computed_from_all_records(writes in writes(), depth in TREE_DEPTH_LEAST..9) {
        let (held, sums) = play(&writes, depth);
        prop_assert_eq!(&sums, &rebuilt(&held, depth));
        let lasting = held.values().filter(|record| die(record).is_none()).count();
        prop_assert_eq!(super::lasting(&sums), lasting as u64);
        prop_assert_eq!(super::depth(&sums), if sums.iter().any(|sum| sum.name < 1 << 20) { depth } else { TREE_DEPTH_LEAST });
    }

    #[test]
    fn trees_of_different_depths_can_be_compared(writes in writes(), one in TREE_DEPTH_LEAST..9, other in TREE_DEPTH_LEAST..9) {
        let held = play(&writes, 4).0;
        let (one, other) = (rebuilt(&held, one), rebuilt(&held, other));
        prop_assert_eq!(differing(&one, &other, Hlc::ZERO), vec![]);
        prop_assert_eq!(total(&one, Hlc::ZERO), total(&other, Hlc::ZERO));
    }

    #[test]
    fn a_missing_record_is_in_the_sum_that_differs(writes in writes(), lost in 0u8..40, one in TREE_DEPTH_LEAST..7, other in TREE_DEPTH_LEAST..7) {
        let held = play(&writes, 4).0;
        let key = format!("key-{lost}");
        let mut less = held.clone();
        let gone = less.remove(&key);
        let names = differing(&rebuilt(&held, one), &rebuilt(&less, other), Hlc::ZERO);
        prop_assert_eq!(names.len(), usize::from(gone.is_some()));
        if let Some(gone) = gone {
            let item = Item::new(&KEY, slot(), key.as_bytes(), &gone);
            prop_assert!(holds(&names, item, key_hash(&KEY, key.as_bytes())));
        }
    }

    #[test]
    fn replicas_compare_equal_whether_or_not_they_have_collected(writes in writes(), theta_s in 0u64..110_000) {
        let held = play(&writes, 4).0;
        let watermark = Hlc::from_wall_ms(theta_s * 1_000);
        let mut collected = held.clone();
        collected.retain(|key, record| {
            let ends = Item::new(&KEY, slot(), key.as_bytes(), record).ends();
            ends.is_none_or(|end| end > watermark)
        });
        let (all, less) = (rebuilt(&held, 4), rebuilt(&collected, 4));
        prop_assert_eq!(differing(&all, &less, watermark), vec![]);
        prop_assert_eq!(total(&all, watermark), total(&less, watermark));
        if held.len() > collected.len() {
            prop_assert!(!differing(&all, &less, Hlc::ZERO).is_empty(), "they count above the GC watermark");
        }
    }

    #[test]
    fn a_bucket_ends_soon_after_its_records_are_dead(at_s in 0u64..1 << 36, expires_s in 0u64..1 << 50) {
        let record = record(1, at_s, 2, expires_s);
        let ends = Item::new(&KEY, slot(), b"k", &record).ends().expect("it expires");
        let die_ms = die(&record).expect("it expires");
        prop_assert!(ends > Hlc::from_wall_ms(die_ms) || ends.wall_ms() == (1 << 48) - 1);
        let late_ms = ends.wall_ms().saturating_sub(die_ms);
        prop_assert!(late_ms <= 16_000.max((die_ms - record.hi.wall_ms()) / 16), "and not much later");
    }

    #[test]
    fn any_name_has_an_end(name in any::<u64>()) {
        let _ = name::end(name);
        let _ = is_sound(&[Sum { name, value: 1 }]);
        let _ = differing(&[Sum { name, value: 1 }], &[], Hlc::ZERO);
    }
}

#[test]
fn leaves_are_split_and_merged_at_limits_that_are_far_apart() {
    assert_eq!((depth_for(2_000, 4), depth_for(2_001, 4), depth_for(5_000, 4)), (4, 5, 6));
    assert_eq!((depth_for(1_000, 5), depth_for(999, 5)), (5, 4));
    assert_eq!((depth_for(0, 10), depth_for(u64::MAX >> 20, 4)), (TREE_DEPTH_LEAST, 10));
}
