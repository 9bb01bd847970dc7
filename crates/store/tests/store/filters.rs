//! Compaction filters drop records, bring no older ones back, and leave no wrong sums on the disk.

use crate::harness::{Change, Op, Server, slot};
use clockwise_core::records::storage::{Mutation, Storage};
use clockwise_store::{Options, SimDisk};
use fastrand::Rng;
use std::sync::Arc;

fn put(server: &mut Server, of: u16, numbers: std::ops::Range<u32>, record: &str) {
    for number in numbers {
        let record = format!("{record} {:x}", number.wrapping_mul(2_654_435_761)).into_bytes();
        server.apply(&Op {
            slot: slot(of),
            changes: vec![Change::Put(number.to_be_bytes().into(), record, 1)],
        });
    }
}

fn start_filter(server: &mut Server) {
    server.engines[0].start_filter(slot(0), Arc::new(|_, record| record.starts_with(b"old")));
}

fn has(server: &mut Server, of: u16, number: u32) -> bool {
    server.get(slot(of), &number.to_be_bytes()).expect("no fault").is_some()
}

fn filled() -> (SimDisk, Server) {
    let (disk, mut server) = Server::on_empty_disk(&Options::default());
    put(&mut server, 0, 0..1_000, "old");
    put(&mut server, 16, 0..10, "old");
    server.flush();
    put(&mut server, 0, 1_000..2_000, "old");
    put(&mut server, 0, 0..10, "new");
    server.commit().expect("no fault");
    (disk, server)
}

#[test]
fn only_the_selected_records_of_the_slot_go_also_from_memory() {
    let (_, mut server) = filled();
    assert!(has(&mut server, 0, 500) && has(&mut server, 0, 500));
    start_filter(&mut server);
    server.commit_and_settle();
    assert!(!server.engines[0].is_filtering(slot(0)));
    let found = [(0, 5), (16, 5), (0, 500), (0, 1_500)].map(|(of, number)| has(&mut server, of, number));
    assert_eq!(found, [true, true, false, false]);
    assert_eq!(server.engines[0].stats().table_entries, 20);
}

#[test]
fn a_table_of_other_slots_stays_and_shows_no_replaced_record() {
    let (_, mut server) = Server::on_empty_disk(&Options::default());
    put(&mut server, 16, 0..1_000, "other");
    put(&mut server, 0, 0..1, "replaced");
    put(&mut server, 0, 1..2, "old");
    server.flush();
    put(&mut server, 0, 0..1, "old");
    start_filter(&mut server);
    assert!((0..100).any(|_| !server.step(&mut Rng::with_seed(1)) || !has(&mut server, 0, 0)));
    server.commit_and_settle();
    assert_eq!([has(&mut server, 0, 0), has(&mut server, 0, 1)], [false, true]);
}

#[test]
fn a_drop_of_the_slot_ends_its_filter() {
    let (_, mut server) = filled();
    start_filter(&mut server);
    server.engines[0].apply(slot(0), &[Mutation::DropSlot]);
    assert!(!server.engines[0].is_filtering(slot(0)));
    for _ in 0..8 {
        put(&mut server, 0, 0..10, "old");
        server.flush();
    }
    assert!(has(&mut server, 0, 5));
}

#[test]
fn after_a_crash_at_any_write_the_sums_are_unknown_or_no_record_is_missing() {
    let mut outcomes = std::collections::BTreeSet::new();
    for writes in 0.. {
        let (disk, mut server) = filled();
        let before = disk.mutation_count();
        disk.halt_after(writes);
        start_filter(&mut server);
        server.settle();
        let is_last = disk.mutation_count() < before + writes;
        disk.power_loss();
        let mut server = Server::open(Arc::new(disk), &Options::default()).expect("recovers");
        assert!(has(&mut server, 0, 5) && has(&mut server, 16, 5));
        let is_whole = has(&mut server, 0, 500) && has(&mut server, 0, 1_500);
        outcomes.insert((is_whole, server.engines[0].sums(slot(0)).is_some()));
        if is_last {
            break;
        }
    }
    assert_eq!(Vec::from_iter(outcomes), [(false, false), (true, false), (true, true)]);
}

#[test]
fn a_recount_makes_the_sums_durable_again() {
    let (disk, mut server) = filled();
    start_filter(&mut server);
    server.commit_and_settle();
    server.engines[0].apply(slot(0), &[Mutation::Tree { live: 10, hidden: &Default::default(), sums: &[] }]);
    server.flush();
    disk.power_loss();
    let server = Server::open(Arc::new(disk), &Options::default()).expect("recovers");
    assert!(server.engines[0].sums(slot(0)).is_some());
}
