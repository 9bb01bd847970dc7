//! Memtables, cache, indexes and filters stay within one budget, however many keys there are. When memory is short,
//! filters exclude fewer absent keys, but lookups still return the right records.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::{
    records::storage::{Mutation, Storage},
    records::{slot::Slot, tree::Sum},
};
use clockwise_store::{Options, SimDisk};
use std::sync::Arc;

const MEMORY_BYTES: usize = 400 << 10;
/// With ten bits for each key, the filters alone would take more than all memory for tables.
const KEYS: u32 = 160_000;

/// Two cells, so that few tables hold many keys.
fn place(number: u32) -> (Slot, [u8; 4]) {
    (Slot::new((number % 2) as u16).expect("below 16384"), number.to_be_bytes())
}

fn options(memory_bytes: usize) -> Options {
    let Options { memtable_bytes, cache_bytes, .. } = Options::with_memory(memory_bytes);
    Options { memtable_bytes, cache_bytes, block_bytes: 1_024, flat_index_bytes: 1 << 20, ..small(1) }
}

/// Fails if the engine takes more memory than this. Returns how much indexes and filters take.
fn within(server: &Server, memory_bytes: usize) -> usize {
    let stats = server.engines[0].stats();
    let all = stats.active_bytes + stats.frozen_bytes + stats.cache_bytes + stats.index_bytes;
    assert!(all <= memory_bytes as u64, "{stats:?}");
    stats.index_bytes as usize
}

/// Reads some keys that exist and as many that do not. Returns how many of the latter no filter has excluded.
fn read(server: &mut Server, memory_bytes: usize) -> u64 {
    let before = server.engines[0].stats().bloom_false;
    for number in (0..KEYS).step_by(97) {
        let (slot, key) = place(number);
        assert_eq!(server.get(slot, &key).expect("no fault").as_deref(), Some(&key[..]));
        let absent = [&key[..], b"?"].concat();
        assert_eq!(server.get(slot, &absent), Ok(None));
        within(server, memory_bytes);
    }
    server.engines[0].stats().bloom_false - before
}

#[test]
fn many_keys_stay_within_a_small_budget() {
    let disk = Arc::new(SimDisk::new(1));
    let mut server = Server::open(disk.clone(), &options(MEMORY_BYTES)).expect("an empty disk opens");
    let mut most = 0;
    for number in 0..KEYS {
        // In this order every table spans all keys.
        let (slot, key) = place(number.wrapping_mul(7_919) % KEYS);
        server.apply(&Op { slot, changes: vec![Change::Put(key.to_vec(), key.to_vec(), 1)] });
        if number % 64 == 0 {
            server.commit_and_settle();
            most = most.max(within(&server, MEMORY_BYTES));
        }
    }
    server.flush();
    let part = options(MEMORY_BYTES).cache_bytes;
    assert!(
        (part / 4..part).contains(&most),
        "{most} bytes of {part}: filters feel their bound, and keep it"
    );
    let asked = u64::from(KEYS.div_ceil(97));
    let passed = read(&mut server, MEMORY_BYTES);
    assert!(passed < asked, "{passed} of {asked}: filters have fewer bits and still exclude");

    // If a process has less memory than the one before, the largest filters are not kept.
    drop(server);
    let less = MEMORY_BYTES / 4;
    let mut server = Server::open(disk, &options(less)).expect("the disk is sound");
    within(&server, less);
    read(&mut server, less);
}

#[test]
fn the_filter_of_a_merged_cell_takes_no_memory_for_replaced_entries() {
    const FEW_KEYS: u32 = 4_000;
    let options = Options { block_bytes: 4_096, log_bytes: 64 << 20, ..options(20 << 20) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let mut bytes = Vec::new();
    for round in 0..4 {
        for key in (0..FEW_KEYS).map(u32::to_be_bytes) {
            // As in a server, the sums count each key once.
            let sums = [Sum { name: 4, value: 1 << 32 | u128::from(round == 0) }];
            let put = Mutation::Put { key: &key, record: &key, live: i8::from(round == 0), sums: &sums };
            server.engines[0].apply(Slot::FIRST, &[put]);
        }
        server.flush();
        bytes.push(server.engines[0].stats().index_bytes);
    }
    assert!(bytes[2] > 2 * bytes[0] && bytes[3] < bytes[0] * 11 / 10, "{bytes:?}");
}
