//! What the log writes to its files, seen as blocks of the file system.

use crate::{
    harness::{Change, Op, Server, small},
    tap::{Tap, Tapped},
};
use clockwise_core::records::slot::Slot;
use clockwise_store::{SimDisk, TryWrite};
use std::{
    ops::Range,
    sync::{Arc, Mutex},
};

const BLOCK: u64 = 4_096;

/// The places of all writes that begin with a frame.
#[derive(Default)]
struct Frames(Mutex<Vec<Range<u64>>>);

impl Tap for Frames {
    fn writes(&self, bytes: &[u8], offset: u64) {
        if bytes.starts_with(b"\x01CWB") {
            self.0.lock().expect("no panic").push(offset..offset + bytes.len() as u64);
        }
    }
}

fn put(number: usize) -> Op {
    let record = vec![number as u8; number * 37 % 6_000];
    Op { slot: Slot::FIRST, changes: vec![Change::Put(vec![number as u8 % 4], record, 0)] }
}

/// Otherwise the system reads the block from the disk, unless it is cached, and the shard waits for that.
#[test]
fn the_first_write_to_a_block_covers_all_of_it() {
    let frames = Arc::new(Frames::default());
    let disk = Tapped::new(SimDisk::new(1), frames.clone());
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("an empty disk opens");
    for number in 0..300 {
        server.apply(&put(number));
        server.commit_and_settle();
    }
    assert!(server.log.stats().segments_recycled > 0);
    let (mut covered, mut small) = (0, 0);
    for write in frames.0.lock().expect("no panic").iter() {
        // Frames of a new segment begin after the block of its header.
        covered = if write.start == BLOCK { BLOCK } else { covered };
        assert!(write.end <= covered || write.end.is_multiple_of(BLOCK), "{write:?} after {covered}");
        small += usize::from(write.end < covered);
        covered = covered.max(write.end);
    }
    assert!(small > 0, "later writes to a block are not padded");
}

#[test]
fn batches_in_reused_buffers_are_recovered() {
    let (disk, mut server) = Server::on_empty_disk(&small(1));
    for number in (1..=12).rev() {
        server.apply(&put(number));
        let batch = server.engines[0].take_batch().expect("there is a change");
        let TryWrite::Written(batch) = server.log.try_write(batch) else { panic!("there is room") };
        server.engines[0].reuse(batch);
    }
    drop(server);
    disk.kill();
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("it recovers");
    for number in 1..=4 {
        assert_eq!(
            server.get(Slot::FIRST, &[number % 4]),
            Ok(Some(vec![number; usize::from(number) * 37].into()))
        );
    }
}
