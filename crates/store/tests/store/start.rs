//! The work of a start does not grow with the data in tables.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::records::slot::Slot;
use clockwise_store::{JobKind, Options, SimDisk};
use std::sync::Arc;

fn put(server: &mut Server, keys: std::ops::Range<u32>) {
    for number in keys {
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 100], 1)];
        server.apply(&Op { slot: Slot::FIRST, changes });
    }
    server.commit().expect("no fault");
}

#[test]
fn merges_that_are_due_wait_until_the_folder_is_open() {
    let disk = Arc::new(SimDisk::new(1));
    let roomy = Options { memtable_bytes: 1 << 20, log_bytes: 1 << 20, ..small(1) };
    let mut server = Server::open(disk.clone(), &roomy).expect("an empty disk opens");
    (0..10).for_each(|round| put(&mut server, round * 200..(round + 1) * 200));
    drop(server);

    // With less memory the log does not fit into the memtables, and each segment becomes a table.
    let mut server = Server::open(disk, &small(1)).expect("the disk is sound");
    let stats = server.engines[0].stats();
    assert!(stats.flushes >= 4 && stats.compactions == 0, "{stats:?}");
    server.collect();
    assert!(server.jobs.iter().any(|job| job.kind() == JobKind::Compact));
    server.settle();
    assert!(
        (0..2_000u32).all(|number| matches!(server.get(Slot::FIRST, &number.to_be_bytes()), Ok(Some(_))))
    );
}

#[test]
fn a_start_merges_if_its_flushes_would_wait_forever() {
    let disk = Arc::new(SimDisk::new(1));
    let roomy = Options { memtable_bytes: 8 << 20, log_bytes: 8 << 20, ..small(1) };
    let mut server = Server::open(disk.clone(), &roomy).expect("an empty disk opens");
    (0..60).for_each(|round| put(&mut server, round * 200..(round + 1) * 200));
    drop(server);

    let server = Server::open(disk, &small(1)).expect("the disk is sound");
    let stats = server.engines[0].stats();
    assert!(stats.compactions > 0 && stats.backlog == 0, "{stats:?}");
}

#[test]
fn an_idle_shard_does_not_keep_the_log_of_a_busy_one() {
    let options = small(2);
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    server.apply(&Op { slot: Slot::LAST, changes: vec![Change::Put(vec![1], vec![7], 1)] });
    for round in 0..40 {
        put(&mut server, round * 200..(round + 1) * 200);
        // No tick comes between such fast writes.
        server.engine(Slot::LAST).bound_log();
        server.settle();
        assert!(server.log.stats().kept_bytes < 3 * options.log_bytes, "round {round}");
    }
}
