//! A disk that is filled to the last byte.

use crate::{
    faults::put,
    harness::{Server, key, small},
};
use clockwise_core::records::storage::{Refusal, Storage};
use clockwise_store::{
    Disk, Options, SimDisk,
    limits::{SPARE_AFTER_MANIFEST_BYTES, SPARE_BYTES},
    spare,
};
use std::sync::Arc;

/// Leaves no room for another byte.
fn fill(disk: &SimDisk) {
    let space = disk.space().expect("no fault");
    disk.set_space(space.total_bytes - space.available_bytes);
}

fn value(server: &mut Server, number: u32) -> Option<Vec<u8>> {
    let (slot, key) = key(number);
    server.get(slot, &key).expect("no damage").map(|value| value.to_vec())
}

fn options() -> Options {
    Options { reserve_bytes: 4096, ..small(2) }
}

#[test]
fn a_disk_filled_to_the_last_byte_and_emptied_again() {
    let disk = SimDisk::new(1);
    let open = |disk: &SimDisk| Server::open(Arc::new(disk.clone()), &options()).expect("it opens");
    let mut server = open(&disk);
    spare::keep(&disk).expect("there is room");
    for number in 0..200 {
        server.apply(&put(number, b"before"));
        server.commit().expect("there is room");
        server.settle();
    }
    // Loans have taken all that they may. The rest must do for starts and stops.
    disk.truncate(spare::NAME, SPARE_AFTER_MANIFEST_BYTES);
    fill(&disk);
    // Writes that were accepted before the engine noticed must wait, and are not lost.
    let mut waits = false;
    for number in 200..400 {
        server.apply(&put(number, &[b'm'; 300]));
        waits |= server.commit().is_err_and(|error| error.waits);
        server.settle();
    }
    assert!(waits && server.log.failure().is_none());
    for engine in &mut server.engines {
        engine.tick();
    }
    server.settle();
    assert!(server.engines.iter().all(|engine| engine.admits() == Err(Refusal::DiskFull)));
    assert_eq!(value(&mut server, 7).as_deref(), Some(&b"before"[..]), "reads go on");
    assert_eq!(value(&mut server, 399).as_deref(), Some(&[b'm'; 300][..]));
    let acknowledged = server.log.synced(0).max(server.log.synced(1));

    // The process is killed and started again several times.
    for _ in 0..4 {
        drop(server);
        disk.kill();
        fill(&disk);
        server = open(&disk);
        assert!(server.report.floor > acknowledged && server.report.damaged_slots.is_empty());
        assert_eq!(value(&mut server, 7).as_deref(), Some(&b"before"[..]));
        assert_eq!(server.engines[0].admits(), Err(Refusal::DiskFull));
    }
    // A stop is clean on a full disk.
    server.log.close().expect("the spare file has room");
    disk.kill();
    fill(&disk);
    let mut server = open(&disk);
    assert!(server.report.clean);

    // There is room again, so everything that waited goes on by itself.
    disk.set_space(1 << 30);
    for _ in 0..4 {
        server.engines.iter_mut().for_each(|engine| engine.tick());
        server.settle();
    }
    for number in 400..600 {
        assert!(server.engines.iter().all(|engine| engine.admits() == Ok(())));
        server.apply(&put(number, b"after"));
        server.commit().expect("there is room");
        server.settle();
    }
    assert_eq!(server.engines.iter().map(|engine| engine.stats().backlog).sum::<u64>(), 0);
    for (number, expected) in [(7, b"before".as_slice()), (599, b"after")] {
        assert_eq!(value(&mut server, number).as_deref(), Some(expected));
    }
}

#[test]
fn what_waits_for_room_in_the_log_is_written_once_there_is_some() {
    let disk = SimDisk::new(1);
    let mut server = Server::open(Arc::new(disk.clone()), &options()).expect("it opens");
    fill(&disk);
    let mut number = 0;
    let last = loop {
        let lsn = server.apply(&put(number, &[7; 300]));
        if server.commit().is_err_and(|error| error.waits) {
            break lsn;
        }
        number += 1;
    };
    assert!(server.log.synced(0).max(server.log.synced(1)) < last);
    disk.set_space(1 << 30);
    server.commit().expect("there is room");
    assert_eq!(server.log.synced(0).max(server.log.synced(1)), last);
    drop(server);
    disk.power_loss();
    let mut server = Server::open(Arc::new(disk.clone()), &options()).expect("it opens");
    assert!(server.report.damaged_slots.is_empty());
    for number in 0..=number {
        assert_eq!(value(&mut server, number), Some(vec![7; 300]));
    }
}

fn open_roomy(disk: &SimDisk) -> Server {
    let options = Options { memtable_bytes: 64 << 20, log_bytes: 64 << 20, ..options() };
    Server::open(Arc::new(disk.clone()), &options).expect("it opens")
}

/// A stalled log, whose segments are all kept by one value of an idle shard. `waiting`: how many further batches of 20 kB it cannot write.
fn stalled(disk: &SimDisk, idle_bytes: usize, waiting: usize) -> Server {
    let (mut server, mut rng) = (open_roomy(disk), fastrand::Rng::with_seed(1));
    spare::keep(disk).expect("there is room");
    server.apply(&put(1, &Vec::from_iter((0..idle_bytes).map(|_| rng.u8(..)))));
    let write = |server: &mut Server| {
        server.apply(&put(0, &[7; 20_000]));
        server.commit()
    };
    (0..60).for_each(|_| write(&mut server).expect("there is room"));
    fill(disk);
    while write(&mut server).is_ok() {}
    fill(disk);
    (0..waiting).for_each(|_| assert!(write(&mut server).is_err_and(|error| error.waits)));
    server
}

/// Lets some seconds pass. The log tries again after each step, so it takes whatever space it can get.
fn retry(server: &mut Server) {
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..8 {
        server.engines.iter_mut().for_each(|engine| engine.tick());
        while server.step(&mut rng) {
            assert!(server.commit().err().is_none_or(|error| error.waits));
        }
    }
}

fn spare_bytes(disk: &SimDisk) -> u64 {
    disk.bytes(spare::NAME).expect("it exists").len() as u64
}

#[test]
fn a_disk_that_the_log_has_filled_recovers_by_itself() {
    for restarts in [false, true] {
        let disk = SimDisk::new(1);
        let mut server = stalled(&disk, 100_000, 40);
        if restarts {
            drop(server);
            disk.kill();
            server = open_roomy(&disk);
        }
        retry(&mut server);
        server.commit().expect("the old segments are freed");
        assert!(server.engines.iter().all(|engine| engine.admits() == Ok(())));
        assert_eq!(spare_bytes(&disk), SPARE_BYTES);
        drop(server);
        disk.power_loss();
        let mut server = open_roomy(&disk);
        assert!(server.report.damaged_slots.is_empty());
        assert_eq!(
            [0, 1].map(|number| value(&mut server, number).map(|it| it.len())),
            [Some(20_000), Some(100_000)]
        );
    }
}

#[test]
fn a_flush_and_a_stop_that_do_not_fit_leave_room_for_a_start() {
    let disk = SimDisk::new(1);
    let mut server = stalled(&disk, 900_000, 80);
    retry(&mut server);
    assert!(spare_bytes(&disk) > SPARE_BYTES / 4 * 3, "the log got nothing of the loans");
    assert!(server.log.close().is_err_and(|error| error.waits));
    disk.kill();
    fill(&disk);
    assert_eq!(value(&mut open_roomy(&disk), 1).map(|it| it.len()), Some(900_000));
}
