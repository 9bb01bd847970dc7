//! Compares a memtable with an ordered map.

use super::*;
use std::collections::BTreeMap;

type Change = ((Slot, Vec<u8>), (Option<Vec<u8>>, Lsn));

fn change(entry: MemtableEntry<'_>) -> Change {
    ((entry.key().slot, entry.key().key.to_vec()), (entry.record().map(<[u8]>::to_vec), entry.lsn()))
}

/// Random puts and drops. Hashes keep the bits of `mask` only.
fn compare(keys: usize, mask: u64) {
    let mut rng = fastrand::Rng::with_seed(mask);
    let (mut memtable, mut map) = (Memtable::new(), BTreeMap::new());
    let slot_of = |number: usize| Slot::new(number as u16 % 20 * 16).expect("a slot");
    for step in 1..=8 * keys as u64 {
        let number = rng.usize(..keys);
        let name = number.to_string().repeat(if number.is_multiple_of(100) { number % 1_000 } else { 1 });
        let key = KeyRef { slot: slot_of(number), key: name.as_bytes() };
        let (hash, named) = (hash(1, key) & mask, (key.slot, key.key.to_vec()));
        assert_eq!(memtable.get(hash, key).map(|entry| change(entry).1).as_ref(), map.get(&named));
        if rng.usize(..keys) < 2 {
            memtable.drop_slot(key.slot, Lsn(step));
            map.retain(|(slot, _), _| *slot != key.slot);
            continue;
        }
        let length = [0, 100, 100, INLINE_BYTES.real as usize - 8, 9_000][rng.usize(..5)] + rng.usize(..17);
        let record = (rng.u8(..10) > 0).then(|| vec![step as u8; length]);
        memtable.put(hash, key, record.as_deref(), Lsn(step));
        map.insert(named, (record, Lsn(step)));
    }
    let all: Vec<Change> = map.into_iter().collect();
    assert!(memtable.len() == all.len() && memtable.sorted().map(change).eq(all.iter().cloned()));
    let mut by_slot: Vec<Change> = (0..20).flat_map(|at| memtable.of_slot(slot_of(at))).map(change).collect();
    by_slot.sort_unstable();
    assert!(by_slot == all);
    let counted = memtable.bytes();
    let freed: usize = memtable.into_freeing().map(|(_, bytes)| bytes).sum();
    assert!((counted / 2..=counted).contains(&freed), "{freed} of {counted} bytes");
}

#[test]
fn it_holds_what_a_map_holds() {
    compare(9_000, u64::MAX);
}

#[test]
fn keys_with_equal_hashes_stay_apart() {
    for mask in [0, 0xff, 0xf << 60, u64::MAX << 56 | 1] {
        compare(400, mask);
    }
}

#[test]
fn overwrites_take_no_more_memory_and_leave_nothing_of_the_old_record() {
    let (mut memtable, key) = (Memtable::new(), KeyRef { slot: Slot::FIRST, key: b"key" });
    let mut round = || {
        for length in [100, 300, 2_000, 12] {
            memtable.put(1, key, Some(&vec![0xee; length]), Lsn(1));
        }
        memtable.bytes()
    };
    assert_eq!(round(), round());
    let read = memtable.get(1, key).and_then(|entry| entry.owned_record(&mut Copies::default()));
    memtable.put(1, key, Some(b"new"), Lsn(2));
    assert_eq!(read.as_deref(), Some(&[0xee; 12][..]));
    assert!(!memtable.arena.into_blocks().concat().contains(&0xee));
}

#[test]
fn a_key_that_came_and_went_leaves_a_marker_only_if_it_may_hide_a_record() {
    let (mut memtable, slot) = (Memtable::new(), Slot::FIRST.hints());
    let [new, old, twin] = [&b"new"[..], b"old", b"twin"].map(|key| KeyRef { slot, key });
    let marker = |memtable: &Memtable, hash, key| memtable.get(hash, key).map(|it| it.record().is_none());
    memtable.put_new(1 << 40, new, &[0xee; 40], Lsn(1));
    memtable.put(1 << 40, new, Some(&[0xee; 90]), Lsn(2));
    assert_eq!((memtable.count_of(slot), memtable.of_slot(slot).count()), (1, 1));
    memtable.remove(1 << 40, new, Lsn(3));
    assert_eq!((memtable.len(), memtable.count_of(slot), memtable.last()), (0, 0, Lsn(3)));
    // The first marker hides an older record, and must outlast the next record of its key.
    memtable.remove(2 << 40, old, Lsn(4));
    memtable.put_new(2 << 40, old, b"again", Lsn(5));
    memtable.put_new(2 << 40, twin, b"same hash", Lsn(6));
    memtable.remove(2 << 40, old, Lsn(7));
    assert_eq!(
        (marker(&memtable, 2 << 40, old), marker(&memtable, 2 << 40, twin)),
        (Some(true), Some(false))
    );
    memtable.drop_slot(slot, Lsn(8));
    assert_eq!((memtable.len(), memtable.count_of(slot)), (0, 0));
    assert!(!memtable.arena.into_blocks().concat().contains(&0xee));
}
