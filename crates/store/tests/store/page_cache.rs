//! Lookups that read from the system's page cache, on the shard's thread.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{LoadError, Lookup, Storage},
};
use clockwise_store::{
    Disk, Options, SimDisk,
    limits::{BUSY_READS, EXPECTED_KEYS},
};
use fastrand::Rng;
use std::sync::Arc;

const KEYS: u32 = 12_000;

fn place(number: u32) -> (Slot, Vec<u8>) {
    (Slot::new(16 * (number % 40) as u16).expect("below 16384"), format!("key {number:05}").into_bytes())
}

fn record(number: u32) -> Vec<u8> {
    format!("record {number} {}", "x".repeat(60)).into_bytes()
}

/// A server with one table in cell 0. Its cache holds a tenth of the records at most.
fn server_on(disk: Arc<dyn Disk>) -> Server {
    let options = Options {
        memtable_bytes: 64 << 20,
        cache_bytes: 320 << 10,
        block_bytes: 1_024,
        log_bytes: 64 << 20,
        flat_index_bytes: 1_000,
        ..small(1)
    };
    let mut server = Server::open(disk, &options).expect("an empty disk opens");
    for number in 0..KEYS {
        let (slot, key) = place(number);
        server.apply(&Op { slot, changes: vec![Change::Put(key, record(number), 1)] });
    }
    server.flush();
    server
}

fn server() -> (Server, SimDisk) {
    let disk = SimDisk::new(1);
    disk.set_page_cache(100);
    (server_on(Arc::new(disk.clone())), disk)
}

/// Whether the fast path finds the record.
fn is_at_hand(server: &mut Server, number: u32) -> bool {
    let (slot, key) = place(number);
    let found = server.engines[0].get_from_memory(slot, &key);
    found.inspect(|(found, _)| assert_eq!(*found, record(number))).is_some()
}

/// Looks up keys, each in a step of its own. Returns how many of the lookups have read from a file.
fn cold_reads(server: &mut Server, numbers: impl Iterator<Item = u32>) -> u64 {
    let before = server.engines[0].stats().cold_reads;
    for number in numbers {
        assert!(is_at_hand(server, number));
        server.engines[0].end_step();
    }
    server.engines[0].stats().cold_reads - before
}

#[test]
fn one_request_reads_a_block_once_and_without_a_job() {
    let (mut server, _) = server();
    // Fills the cache, so that it admits few records.
    cold_reads(&mut server, 0..KEYS - 100);
    for number in KEYS - 100..KEYS {
        let (before, (slot, key)) = (server.engines[0].stats(), place(number));
        assert!(is_at_hand(&mut server, number));
        let blocks_read = server.engines[0].stats().blocks_read;
        assert!(is_at_hand(&mut server, number));
        assert!(matches!(server.engines[0].get(slot, &key), Lookup::Hit(_)));
        let after = server.engines[0].stats();
        assert_eq!((after.cold_reads, after.blocks_read), (before.cold_reads + 1, blocks_read));
        assert_eq!(after.page_cache_reads, after.cold_reads);
    }
    server.collect();
    assert!(server.jobs.is_empty());
}

#[test]
fn a_change_ends_the_result_of_the_last_search() {
    let (mut server, _) = server();
    let (slot, key) = place(7);
    assert!(is_at_hand(&mut server, 7));
    server.apply(&Op { slot, changes: vec![Change::DropSlot] });
    assert!(matches!(server.engines[0].get(slot, &key), Lookup::Miss(_)));
}

#[test]
fn the_answer_of_a_job_needs_no_second_job() {
    let (mut server, disk) = server();
    disk.set_page_cache(0);
    server.engines[0].set_cache_bytes(0);
    let (slot, key) = place(7);
    assert!(!is_at_hand(&mut server, 7));
    assert!(matches!(server.engines[0].get(slot, &key), Lookup::Job(_)));
    server.collect();
    let done = server.jobs.pop().expect("the lookup").run(&disk);
    server.engines[0].on_job_done(done, &mut Vec::new());
    assert!(is_at_hand(&mut server, 7));
    let stats = server.engines[0].stats();
    assert_eq!((stats.cold_reads, stats.page_cache_reads), (1, 0));
}

#[test]
fn a_step_reads_a_limited_number_of_blocks() {
    let (mut server, _) = server();
    let refused = (0..KEYS).find(|number| !is_at_hand(&mut server, *number)).expect("the budget ends");
    assert!((1_000..2_100).contains(&refused), "{refused}");
    server.engines[0].end_step();
    assert!(is_at_hand(&mut server, refused));
}

#[test]
fn keys_that_return_are_cached_and_stay_while_others_pass() {
    let (mut server, _) = server();
    let mut rng = Rng::with_seed(1);
    cold_reads(&mut server, 0..KEYS);
    (0..30).for_each(|_| _ = cold_reads(&mut server, 0..30));
    assert!(cold_reads(&mut server, 0..30) <= 3);
    assert!(cold_reads(&mut server, (0..5_000).map(|_| rng.u32(30..KEYS))) > 3_500);
    assert!(cold_reads(&mut server, 0..30) <= 3);
    // Each of these keys returns too late to be recognised.
    (0..100).for_each(|_| _ = cold_reads(&mut server, 1_000..1_400));
    assert!(cold_reads(&mut server, 1_000..1_400) < 100);
}

#[test]
fn damage_and_errors_are_left_to_a_job() {
    let (mut server, disk) = server();
    let (slot, key) = place(0);
    disk.fail_after(0);
    assert_eq!(server.get(slot, &key).expect("the error has passed").as_deref(), Some(&record(0)[..]));
    assert_eq!(server.engines[0].stats().page_cache_reads, 0);
    server.engines[0].set_cache_bytes(0);
    let table = disk.paths().into_iter().find(|path| path.ends_with(".sst")).expect("it was flushed");
    assert!(disk.bit_flip(&table, 100, 0));
    assert!(!is_at_hand(&mut server, 0));
    assert_eq!(server.get(slot, &key), Err(LoadError::Damaged));
    assert_eq!(server.engines[0].stats().damaged_tables, 1);
}

#[test]
fn a_busy_disk_does_not_delay_what_the_page_cache_has() {
    let (mut server, disk) = server();
    disk.set_page_cache(0);
    for (slot, key) in (0..BUSY_READS.real as u32 + 10).map(place) {
        assert!(matches!(server.engines[0].get(slot, &key), Lookup::Job(_)));
    }
    disk.set_page_cache(100);
    assert!(is_at_hand(&mut server, 1_000));
}

#[test]
fn after_a_miss_only_threads_start_the_disk() {
    let (mut server, disk) = server();
    disk.set_page_cache(0);
    let before = disk.reads_started();
    for (slot, key) in (0..20).map(place) {
        assert!(matches!(server.engines[0].get(slot, &key), Lookup::Job(_)));
    }
    assert!(disk.reads_started() <= before + 1, "{before} {}", disk.reads_started());
    disk.set_page_cache(100);
    assert!(is_at_hand(&mut server, 1_000));
}

#[test]
fn expected_keys_get_the_same_answers() {
    let (mut server, _) = server();
    let mut rng = Rng::with_seed(1);
    for _ in 0..50 {
        // Every other key is absent.
        let numbers: Vec<u32> =
            (0..rng.usize(..2 * EXPECTED_KEYS.real)).map(|_| rng.u32(..2 * KEYS)).collect();
        for (slot, key) in numbers.iter().copied().map(place) {
            server.engines[0].expect(slot, &key, rng.bool());
        }
        // The tables change between the announcement and the lookups.
        let (slot, key) = place(rng.u32(2 * KEYS..3 * KEYS));
        server.apply(&Op { slot, changes: vec![Change::Put(key, vec![7], 1)] });
        server.flush();
        for number in numbers {
            let (slot, key) = place(number);
            let (found, _) = server.engines[0].get_from_memory(slot, &key).expect("the page cache has it");
            assert_eq!(found, if number < KEYS { record(number) } else { Vec::new() });
        }
    }
}

#[test]
fn a_full_cache_takes_a_record_from_the_disk_without_its_block() {
    let (mut server, disk) = server();
    cold_reads(&mut server, 0..KEYS - 100);
    disk.set_page_cache(0);
    let before = server.engines[0].stats();
    for number in KEYS - 100..KEYS {
        let (slot, key) = place(number);
        assert_eq!(server.get(slot, &key).expect("no fault").as_deref(), Some(&record(number)[..]));
        assert!(is_at_hand(&mut server, number));
    }
    let after = server.engines[0].stats();
    assert_eq!(after.cold_reads, before.cold_reads + 100);
    assert!(after.blocks_read >= before.blocks_read + 100);
    assert!(after.cache_bytes - after.record_bytes < before.cache_bytes - before.record_bytes + 20_000);
}
