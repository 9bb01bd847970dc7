//! The sums of large slots survive restarts, and a flush writes only their changes.

use crate::harness::{Server, slot};
use clockwise_core::records::{
    storage::{Mutation, Storage},
    tree::{RangeSums, Sum},
    version::DigestKey,
};
use clockwise_store::{Disk, Options, SimDisk};
use fastrand::Rng;
use std::sync::Arc;

const SLOTS: [u16; 3] = [0, 16, 32];

/// A cell whose slots have 2^`depth` leaves, and as many ranges.
fn with_sums(server: &mut Server, depth: u8) {
    let sums = Vec::from_iter((1 << depth..2 << depth).map(|name| Sum { name, value: 1 << 100 }));
    for number in SLOTS {
        let tree = Mutation::Tree { live: 0, hidden: &Default::default(), sums: &sums };
        let ranges = RangeSums::new(DigestKey([3; 16]), depth);
        server.engines[0].apply(slot(number), &[tree, Mutation::Ranges(Some(&ranges))]);
    }
    server.flush();
}

fn change(server: &mut Server, depth: u8, rng: &mut Rng) {
    for _ in 0..30 {
        let name =
            if rng.u8(..10) == 0 { (1 << 20) + rng.u64(..50) } else { rng.u64(1 << depth..2 << depth) };
        let sums = [Sum { name, value: rng.u128(1..) }];
        let put = Mutation::Put { key: &rng.u32(..).to_be_bytes(), record: b"r", live: 1, sums: &sums };
        server.engines[0].apply(slot(SLOTS[rng.usize(..3)]), &[put]);
    }
}

fn state(server: &Server) -> [(Option<Vec<Sum>>, Option<RangeSums>); 3] {
    let engine = &server.engines[0];
    SLOTS
        .map(|it| (engine.sums(slot(it)).map(|sums| sums.into_owned()), engine.range_sums(slot(it)).cloned()))
}

fn open(disk: &SimDisk) -> Server {
    Server::open(Arc::new(disk.clone()), &Options::default()).expect("recovers")
}

fn logs(disk: &SimDisk) -> Vec<(String, usize)> {
    let paths = disk.paths().into_iter().filter(|path| path.ends_with(".sums"));
    paths.map(|path| (path.clone(), disk.bytes(&path).expect("it is listed").len())).collect()
}

#[test]
fn a_flush_appends_what_has_changed_and_the_log_stays_short() {
    let ((disk, mut server), mut rng) = (Server::on_empty_disk(&Options::default()), Rng::with_seed(1));
    with_sums(&mut server, 8);
    let (first_bytes, mut switches) = (logs(&disk)[0].1, 0);
    for round in 0..100 {
        let (path, bytes) = logs(&disk).remove(0);
        change(&mut server, 8, &mut rng);
        server.flush();
        let [(next_path, next_bytes)] = &logs(&disk)[..] else { panic!("{:?}", logs(&disk)) };
        switches += usize::from(*next_path != path);
        assert!(*next_path != path || next_bytes - bytes < first_bytes / 5, "{bytes}, then {next_bytes}");
        assert!(
            *next_bytes < 4 * first_bytes
                && disk.bytes("cells/00.manifest").expect("it exists").len() < 1_000
        );
        if round % 9 == 0 {
            let before = state(&server);
            disk.power_loss();
            server = open(&disk);
            assert!(state(&server) == before, "round {round}");
        }
    }
    assert!((2..6).contains(&switches), "{switches}");
}

#[test]
fn a_power_loss_at_any_write_of_a_flush_keeps_the_sums() {
    let ((disk, mut server), mut rng) = (Server::on_empty_disk(&Options::default()), Rng::with_seed(1));
    with_sums(&mut server, 5);
    let mut paths = std::collections::BTreeSet::new();
    while paths.len() < 2 {
        change(&mut server, 5, &mut rng);
        server.commit().expect("no fault");
        for writes in 0.. {
            let copy = disk.snapshot(writes);
            let mut doomed = open(&copy);
            copy.halt_after(writes);
            doomed.engines[0].freeze_all();
            doomed.settle();
            let is_complete = doomed.engines[0].stats().backlog == 0;
            copy.power_loss();
            assert!(state(&open(&copy)) == state(&server), "after {writes} writes");
            if is_complete {
                break;
            }
        }
        server.flush();
        paths.extend(logs(&disk).into_iter().map(|(path, _)| path));
    }
}

#[test]
fn sums_are_unknown_after_damage_and_beside_a_log_that_is_outdated_or_missing() {
    let ((disk, mut server), mut rng) = (Server::on_empty_disk(&Options::default()), Rng::with_seed(1));
    with_sums(&mut server, 5);
    let (path, first_bytes) = logs(&disk).remove(0);
    change(&mut server, 5, &mut rng);
    server.flush();
    let bytes = logs(&disk)[0].1 as u64;
    for offset in (0..bytes).step_by(37).chain([bytes, bytes + 1]) {
        let copy = disk.snapshot(1);
        match offset.checked_sub(bytes) {
            None => assert!(copy.bit_flip(&path, offset, 1)),
            Some(0) => copy.truncate(&path, first_bytes as u64),
            Some(_) => copy.remove(&path).expect("it exists"),
        }
        let mut damaged = open(&copy);
        assert!(state(&damaged) == [const { (None, None) }; 3] && logs(&copy).is_empty(), "byte {offset}");
        with_sums(&mut damaged, 4);
        copy.power_loss();
        assert!(state(&open(&copy)) == state(&damaged));
    }
}
