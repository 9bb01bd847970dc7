//! Flushes and merges leave the processor to others, unless writers wait for them.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::records::slot::Slot;
use clockwise_store::{JobKind, Options, SimDisk, limits::PAUSE_BYTES};
use std::sync::Arc;

const MEMTABLE_BYTES: usize = 1 << 20;

/// Writes and flushes this many bytes, and runs all jobs. Returns the kind of the job in each pause.
fn pauses(server: &mut Server, bytes: usize) -> Vec<JobKind> {
    for number in 0..bytes / 1_000 {
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 1_000], 0)];
        server.apply(&Op { slot: Slot::FIRST, changes });
    }
    server.commit().expect("no fault");
    server.engines[0].freeze_all();
    let mut pauses = Vec::new();
    loop {
        server.collect();
        let Some(job) = server.jobs.pop() else { return pauses };
        let kind = job.kind();
        let done = job.run_with_pauses(&*server.disk, &mut || pauses.push(kind));
        server.engines[0].on_job_done(done, &mut server.loaded);
    }
}

fn server() -> Server {
    let options = Options { memtable_bytes: MEMTABLE_BYTES, log_bytes: 64 << 20, ..small(1) };
    Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens")
}

#[test]
fn flushes_and_merges_pause_after_little_work() {
    let mut server = server();
    assert_eq!(pauses(&mut server, 21 * PAUSE_BYTES.real / 2), [JobKind::Flush; 10]);
    let mut later = (0..8).flat_map(|_| pauses(&mut server, 2 * PAUSE_BYTES.real));
    assert!(later.any(|kind| kind == JobKind::Compact));
}

#[test]
fn a_flush_that_writers_wait_for_does_not_pause() {
    let bytes = MEMTABLE_BYTES * 5 / 4;
    // The memtable that was closed first is most of it. After its flush nobody waits.
    assert!(pauses(&mut server(), bytes).len() < bytes / PAUSE_BYTES.real / 2);
}
