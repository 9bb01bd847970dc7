//! The comparison of pages, and the verdicts about keys, without servers.

use super::{
    pages::SlotCursors,
    protocol::{HashedPage, HashedRecord, HashedValue, PageReach, PageRequest, RawKey},
    report::Difference,
    suspects::Suspects,
};
use crate::fixtures::spec;
use clockwise_core::{base::ids::MemberNumber, placement::layout::Layout, records::slot::Slot};

fn key(number: u8) -> RawKey {
    RawKey(vec![number].into())
}

fn by_owner<T>(copies: impl IntoIterator<Item = T>) -> Vec<(MemberNumber, T)> {
    (1..).map(MemberNumber).zip(copies).collect()
}

/// A page as a server makes it. A key with the hash 0 is a tombstone.
fn page(stored: &[(RawKey, u64)], request: &PageRequest, limit: usize) -> HashedPage {
    let later = stored.iter().filter(|(key, _)| Some(key) > request.after.as_ref());
    let mut listed: Vec<_> = later.take(limit).cloned().collect();
    let end = listed.get(limit - 1).map_or(PageReach::Complete, |(key, _)| PageReach::More(key.clone()));
    listed.retain(|(_, hash)| *hash != 0);
    let (sum, live) = (listed.iter().map(|(_, hash)| hash).sum(), listed.len() as u64);
    if !request.list {
        listed.clear();
    }
    HashedPage { end, sum, listed, live, keys: live, slot_live: 0, bytes: 0 }
}

#[test]
fn each_difference_is_found_once_wherever_the_pages_end() {
    let layout = Layout::new(spec(3, 3)).unwrap();
    for seed in 0..500 {
        let (mut rng, mut expected, mut live) = (fastrand::Rng::with_seed(seed), Vec::new(), 0);
        let (limit, mut owners) = (rng.usize(1..6), [const { Vec::new() }; 3]);
        for number in 0..rng.u8(..16) {
            let mut hashes = [rng.u64(..2) << (2 * number); 3];
            if rng.u8(..4) == 0 {
                hashes[rng.usize(..3)] = rng.u64(..3) << (2 * number);
            }
            if hashes != [hashes[0]; 3] {
                expected.push(key(number));
            }
            live += u64::from(hashes != [0; 3]);
            for (stored, hash) in owners.iter_mut().zip(hashes) {
                if hash != 0 || rng.bool() {
                    stored.push((key(number), hash));
                }
            }
        }
        let (mut cursors, mut found) = (SlotCursors::new(&[Slot::FIRST].into()), Vec::new());
        while let Some(request) = cursors.take(1, &layout).pop() {
            let copies = by_owner(owners.iter().map(|stored| page(stored, &request.1, limit)));
            found.extend(cursors.compare(request, &copies));
        }
        assert_eq!((found, cursors.keys()), (expected, live), "seed {seed}");
    }
}

/// `a5` is the value `a` of the write at time 5, and `a5+b6` are siblings. `-5` is a tombstone, and `_5` no record under that watermark.
fn records(text: &str) -> Vec<(MemberNumber, HashedRecord)> {
    by_owner(text.split(' ').map(|word| {
        let mut record = HashedRecord::default();
        for part in word.split('+') {
            match (part.as_bytes()[0], part[1..].parse().unwrap()) {
                (b'_', time) => record.watermark = time,
                (b'-', time) => record.time = Some(time),
                (value, time) => {
                    let (hash, dot) = (value.into(), [1, 1, time]);
                    record.time = Some(time);
                    record.values.push(HashedValue { hash, expires_ms: None, typed: false, dot });
                }
            }
        }
        record
    }))
}

#[test]
fn only_a_difference_that_lasts_is_reported() {
    for (first, last, expected) in [
        ("a1 b2 b2", "b2 b2 b2", ""),
        ("a1 b2 b2", "c7 d8 e9", ""),
        ("a1 b2 b2", "a7 b8 b8", ""),
        ("a1 -2 -2", "-7 a8 -9", ""),
        ("a1 -2 -2", "-2 _3 _3", ""),
        ("a1 b2 b2", "b2 b3 b2", ""),
        ("a1 b2 b2", "a1 c8 d9", "Changed s1 s2"),
        ("a1 b5 b5", "c2 d9 d9", "Changed s1"),
        ("a1+b2 b2 a1+b2", "a1+c9 c9 a1+c9", "Changed s2"),
        ("a1 a1 b1", "a1 a1 b1", "Changed s3"),
        ("a1 b1", "a1 b1", "Changed s1 s2"),
        ("_0 b2 b2", "_0 c8 d9", "Missing s1"),
        ("a1 _5 a1", "a1 _5 a1", "Missing s2"),
        ("a6 _5 -4", "a6 _5 -4", "Missing s2 s3"),
        ("a1 _5 _5", "a1 _5 _5", "Returned s1"),
        ("a1 a1 -2", "a1 a1 -2", "Returned s1 s2"),
    ] {
        let mut suspects = Suspects::new(1_000);
        suspects.add(key(0));
        let mut look = |text, times_ms: (u64, u64)| {
            let suspect = suspects.take_due(1, times_ms.0).pop().unwrap();
            let key = suspects.judge(suspect, &records(text), times_ms)?;
            let Difference { kind, servers, .. } = Difference::new(&key, &records(text), &[]);
            Some(format!("{kind:?} {}", servers.join(" ")))
        };
        assert_eq!([look(first, (0, 5_000)), look(first, (5_999, 6_000))], [None, None], "{first}");
        assert_eq!(look(last, (6_000, 6_001)).unwrap_or_default(), expected, "{first}, then {last}");
        assert_eq!(suspects.len(), 0);
    }
}

/// Otherwise the time that an answer takes would decide which differences fit into `--limit`.
#[test]
fn without_a_time_to_settle_the_first_look_counts_however_long_it_takes() {
    for answered_ms in [0, 1, 5_000] {
        let mut suspects = Suspects::new(0);
        suspects.add(key(0));
        let suspect = suspects.take_due(1, 0).pop().unwrap();
        assert_eq!(suspects.judge(suspect, &records("a1 a1 b1"), (0, answered_ms)), Some(key(0)));
    }
}
