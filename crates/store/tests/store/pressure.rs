//! How writers are slowed down when flushes or merges are behind: at first not at all, then more and more. Only at the
//! very end are writes refused.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{Refusal, Storage},
};
use clockwise_store::{
    JobKind, Lane, Options, SimDisk,
    limits::{SLOW_RUNS, STALL_RUNS},
};
use fastrand::Rng;
use std::{collections::BTreeMap, sync::Arc};

#[test]
fn a_backlog_is_felt_smoothly() {
    let options = Options { memtable_bytes: 1 << 20, ..small(1) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let (mut last, mut felt) = (0, 0);
    let mut number = 0u32;
    // No job runs.
    while server.engines[0].admits().is_ok() {
        number += 1;
        let slot = Slot::new((number % 16_384) as u16).expect("below 16384");
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 200], 1)];
        server.apply(&Op { slot, changes });
        server.append();
        let pressure = server.engines[0].pressure();
        assert!((last..last + 5).contains(&pressure), "{last} then {pressure} after {number} puts");
        felt += u32::from(pressure > 0);
        last = pressure;
    }
    assert_eq!(server.engines[0].admits(), Err(Refusal::Backlog));
    assert_eq!(server.engines[0].stats().refusals, 2);
    assert!(last > 990 && felt > number / 4, "{last}, felt by {felt} of {number}");
    server.commit_and_settle();
    assert_eq!(server.engines[0].pressure(), 0);
    assert_eq!(server.engines[0].admits(), Ok(()));
}

#[test]
fn tables_that_wait_for_merges_are_felt_one_by_one() {
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &small(1)).expect("an empty disk opens");
    let slot = Slot::new(3).expect("below 16384");
    let (mut jobs, mut merges, mut loaded) = (Vec::new(), Vec::new(), Vec::new());
    for number in 1..=STALL_RUNS + 2 {
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 60], 1)];
        server.apply(&Op { slot, changes });
        server.commit().expect("no fault");
        server.engines[0].freeze_all();
        // Everything runs except merges.
        loop {
            server.engines[0].take_jobs(&mut jobs);
            merges.extend(jobs.extract_if(.., |job| job.kind().lane() == Lane::Merge));
            let Some(job) = jobs.pop() else { break };
            server.engines[0].on_job_done(job.run(&*server.disk), &mut loaded);
        }
        let stats = server.engines[0].stats();
        assert_eq!(stats.tables as usize, number.min(STALL_RUNS), "then flushes wait");
        let step = 1_000 / (STALL_RUNS - SLOW_RUNS.real);
        assert_eq!(
            stats.pressure as usize,
            stats.tables.saturating_sub(SLOW_RUNS.real as u64) as usize * step
        );
        assert_eq!(server.engines[0].admits(), Ok(()), "memory decides about that");
    }
    server.jobs.append(&mut merges);
    server.settle();
    assert_eq!(server.engines[0].pressure(), 0);
    for number in 1..=STALL_RUNS + 2 {
        assert_eq!(server.get(slot, &number.to_be_bytes()).expect("no fault").as_deref(), Some(&[7; 60][..]));
    }
}

#[test]
fn memory_is_counted_until_it_is_given_back() {
    const ENTRIES: u32 = 5_000;
    let options = Options { memtable_bytes: 1 << 20, ..small(1) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let slot = Slot::new(3).expect("below 16384");
    for number in 0..ENTRIES {
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 60], 1)];
        server.apply(&Op { slot, changes });
        if number + 1 == ENTRIES / 2 {
            server.commit().expect("no fault");
            server.engines[0].freeze_all();
        }
    }
    server.commit().expect("no fault");
    server.engines[0].freeze_all();
    let closed = server.engines[0].stats().frozen_bytes;
    // Everything runs except the jobs that free memory.
    let (mut jobs, mut free, mut loaded) = (Vec::new(), Vec::new(), Vec::new());
    loop {
        server.engines[0].take_jobs(&mut jobs);
        free.extend(jobs.extract_if(.., |job| job.kind().lane() == Lane::Free));
        let Some(job) = jobs.pop() else { break };
        server.engines[0].on_job_done(job.run(&*server.disk), &mut loaded);
    }
    let stats = server.engines[0].stats();
    assert_eq!((stats.backlog, stats.frozen_bytes), (0, closed), "in tables, and still in memory");
    // Memory is freed a piece at a time, one memtable after the other, and each piece reduces the pressure at once.
    let (mut pieces, mut left) = (0, closed);
    while let Some(job) = free.pop() {
        assert!(free.is_empty(), "one at a time");
        let pressure = server.engines[0].pressure();
        server.engines[0].on_job_done(job.run(&*server.disk), &mut loaded);
        let now = server.engines[0].stats().frozen_bytes;
        assert!(now < left && left - now < 1_100 * 200, "{left} then {now}");
        assert!(server.engines[0].pressure() <= pressure);
        (pieces, left) = (pieces + 1, now);
        server.engines[0].take_jobs(&mut free);
    }
    assert!(pieces >= 6 && left == 0, "{pieces} pieces, {left} bytes left");
}

#[test]
fn new_tables_are_merged_while_a_long_merge_runs() {
    let options = Options { memtable_bytes: 64 << 20, log_bytes: 64 << 20, ..small(1) };
    let (_disk, mut server) = Server::on_empty_disk(&options);
    let (slot, mut rng, mut model) = (Slot::FIRST, Rng::with_seed(1), BTreeMap::new());
    let mut write = |server: &mut Server, keys: u32| {
        for _ in 0..keys {
            let (key, mut record) = (rng.u32(..4_000).to_be_bytes().to_vec(), vec![0; 100]);
            rng.fill(&mut record);
            model.insert(key.clone(), record.clone());
            server.apply(&Op { slot, changes: vec![Change::Put(key, record, 0)] });
        }
        server.commit().expect("no fault");
        server.engines[0].freeze_all();
    };
    let mut long = None;
    for round in 0..4 + 3 * STALL_RUNS {
        write(&mut server, if round < 4 { 2_000 } else { 5 });
        while server.step(&mut Rng::with_seed(round as u64)) {
            if long.is_none() {
                long = server.jobs.extract_if(.., |job| job.kind() == JobKind::Compact).next();
            }
        }
        let stats = server.engines[0].stats();
        assert_eq!((stats.pressure, stats.backlog), (0, 0), "{stats:?}");
    }
    assert!(server.engines[0].stats().compactions > 20);
    server.jobs.push(long.expect("the large tables are merged"));
    server.settle();
    for (key, record) in model {
        assert_eq!(server.get(slot, &key), Ok(Some(record.into())));
    }
}
