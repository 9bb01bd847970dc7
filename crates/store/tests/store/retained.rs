//! Memtables that are flushed only because the log is long stay in memory for lookups.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::records::{slot::Slot, storage::Storage};
use clockwise_store::SimDisk;
use std::sync::Arc;

const SLOT: Slot = Slot::FIRST;

fn apply(server: &mut Server, slot: Slot, change: Change) {
    server.apply(&Op { slot, changes: vec![change] });
    server.commit_and_settle();
}

fn put(server: &mut Server, slot: Slot, key: &str, byte: u8) {
    apply(server, slot, Change::Put(key.into(), vec![byte; 400], 0));
}

/// Writes one key until its memtable is flushed.
fn fill_log(server: &mut Server) {
    put(server, SLOT, "hot", 0);
    while server.engines[0].stats().active_bytes > 0 {
        put(server, SLOT, "hot", 0);
    }
}

fn server() -> Server {
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &small(1)).expect("an empty disk opens");
    put(&mut server, SLOT, "key", 1);
    fill_log(&mut server);
    assert_eq!(
        server.engines[0].get_from_memory(SLOT, b"key").map(|(record, _)| record),
        Some(vec![1; 400].into()),
        "it needs no disk"
    );
    assert!(server.engines[0].stats().retained_bytes > 0);
    server
}

#[test]
fn later_changes_hide_what_is_retained() {
    for (change, left) in [
        (Change::Put("key".into(), vec![2], 0), Some(vec![2].into())),
        (Change::Forget("key".into(), 0), None),
        (Change::DropSlot, None),
    ] {
        let mut server = server();
        apply(&mut server, SLOT, change);
        for _ in 0..3 {
            assert_eq!(server.get(SLOT, b"key").as_ref(), Ok(&left));
            fill_log(&mut server);
        }
    }
}

#[test]
fn the_memory_goes_to_new_keys() {
    let mut server = server();
    for number in 0..100 {
        put(&mut server, Slot::LAST, &number.to_string(), 0);
        let stats = server.engines[0].stats();
        assert!(stats.active_bytes + stats.retained_bytes <= small(1).memtable_bytes as u64);
    }
    assert_eq!(server.engines[0].stats().retained_bytes, 0);
}

#[test]
fn nothing_is_retained_when_flushes_are_so_far_behind_that_writes_are_refused() {
    let mut server = server();
    while server.engines[0].admits().is_ok() {
        server.apply(&Op { slot: SLOT, changes: vec![Change::Put("hot".into(), vec![0; 2_000], 0)] });
        server.commit().expect("no fault");
    }
    assert_eq!(server.engines[0].stats().retained_bytes, 0);
}

#[test]
fn nothing_stays_after_a_flush_of_everything() {
    let mut server = server();
    server.engines[0].freeze_all();
    server.settle();
    let stats = server.engines[0].stats();
    assert_eq!((stats.retained_bytes, stats.frozen_bytes), (0, 0));
}
