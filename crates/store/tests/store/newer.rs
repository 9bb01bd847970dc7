//! Pages for transfers, in bulk or of the records that are newer than a time: what they contain, and what they cost.

use crate::harness::{Change, Op, Server, slot, small};
use clockwise_core::{
    records::storage::{PageEnd, PageKind, PageLimit, Storage},
    time::hlc::Hlc,
};
use clockwise_store::Options;
use fastrand::Rng;
use std::{collections::BTreeMap, sync::Arc};

fn time_of(record: &[u8]) -> Option<u64> {
    record.first_chunk().copied().map(u64::from_le_bytes)
}

fn timed(options: Options) -> Options {
    Options { record_time: |_, record| time_of(record), ..options }
}

fn put(server: &mut Server, key: u32, time: u64, length: usize) {
    let record = [&time.to_le_bytes()[..], &vec![7; length]].concat();
    server.apply(&Op { slot: slot(1), changes: vec![Change::Put(key.to_be_bytes().to_vec(), record, 0)] });
}

/// The keys with their times, and the number of pages.
fn newer(server: &mut Server, since: u64, records: usize) -> (BTreeMap<u32, u64>, usize) {
    let (mut found, mut after, mut pages) = (BTreeMap::new(), None, 0);
    loop {
        server.engine(slot(1)).page_for(
            PageKind::Newer(Hlc(since)),
            slot(1),
            after,
            PageLimit { records, bytes: 1 << 20 },
        );
        server.settle();
        let page = server.take_pages().pop().expect("it was asked for");
        pages += 1;
        for (key, record) in &page.records {
            let key = u32::from_be_bytes(key[..].try_into().expect("four bytes"));
            found.extend(time_of(record).filter(|time| *time > since).map(|time| (key, time)));
        }
        if page.result == Ok(PageEnd::Done) {
            return (found, pages);
        }
        after = Some(page.records.last().expect("a cursor").0.clone());
    }
}

#[test]
fn pages_have_the_current_form_of_each_newer_record() {
    let (_disk, mut server) = Server::on_empty_disk(&timed(small(1)));
    let (mut rng, mut model) = (Rng::with_seed(84), BTreeMap::<u32, u64>::new());
    for now in 100..3_000 {
        let key = rng.u32(..400);
        // Writes arrive late, but the time of a key never falls.
        let time = model.entry(key).or_default();
        *time = (now - rng.u64(..100)).max(*time + 1);
        put(&mut server, key, *time, rng.usize(..300));
        server.commit_and_settle();
        if now % 37 == 0 {
            let (since, mut expected) = (now.saturating_sub(rng.u64(..500)), model.clone());
            expected.retain(|_, time| *time > since);
            assert_eq!(newer(&mut server, since, rng.usize(1..40)).0, expected, "at {now}");
        }
    }
}

#[test]
fn older_tables_are_skipped_and_a_mixed_one_is_read_in_steps() {
    let (_disk, mut server) = Server::on_empty_disk(&timed(Options { shards: 1, ..Options::default() }));
    (0..40_000).for_each(|key| put(&mut server, key, 1 + u64::from(key == 39_000), 0));
    server.flush();
    (0..5_000).for_each(|key| put(&mut server, key, 1, 0));
    put(&mut server, 7, 3, 0);
    let flushes = server.engines[0].stats().flushes;
    assert_eq!(newer(&mut server, 2, 10), (BTreeMap::from([(7, 3)]), 1));
    assert_eq!(newer(&mut server, 1, 10), (BTreeMap::from([(7, 3), (39_000, 2)]), 3));
    assert_eq!(server.engines[0].stats().flushes, flushes, "a few newer records need no flush");
}

#[test]
fn recovery_finds_the_latest_time_in_tables_and_in_the_log() {
    for is_flushed in [false, true] {
        let options = timed(small(1));
        let (disk, mut server) = Server::on_empty_disk(&options);
        put(&mut server, 1, 9, 0);
        put(&mut server, 2, 8, 0);
        if is_flushed {
            server.flush()
        } else {
            server.commit_and_settle()
        }
        drop(server);
        let mut server = Server::open(Arc::new(disk), &options).unwrap();
        put(&mut server, 3, 20, 0);
        assert_eq!([1, 2].map(|cell| server.engines[0].recovered_time(slot(cell))), [Hlc(9), Hlc::ZERO]);
    }
}

#[test]
fn a_start_after_a_flush_and_a_clean_stop_reads_no_old_batches() {
    let options = timed(Options { shards: 1, ..Options::default() });
    let (disk, mut server) = Server::on_empty_disk(&options);
    for key in 0..200 {
        put(&mut server, key, 1, 10_000);
        server.commit_and_settle();
    }
    server.flush();
    server.log.close().unwrap();
    let mut server = Server::open(Arc::new(disk), &options).unwrap();
    assert!(server.report.clean && server.report.batches == 1, "{:?}", server.report);
    assert_eq!(newer(&mut server, 0, 50).0.len(), 200);
}

#[test]
fn a_merge_that_is_due_at_the_start_waits_a_little() {
    let options = Options { shards: 1, merge_delay_ticks: 2, ..Options::default() };
    let (disk, mut server) = Server::on_empty_disk(&options);
    for key in 0..clockwise_store::limits::COMPACT_RUNS.get() as u32 {
        put(&mut server, key, 1, 100);
        server.commit().unwrap();
        server.engines[0].freeze_all();
        // The server stops as soon as the last table is in the manifest.
        while server.engines[0].stats().tables <= u64::from(key) {
            assert!(server.step(&mut Rng::with_seed(1)));
        }
    }
    drop(server);
    let mut server = Server::open(Arc::new(disk), &options).unwrap();
    for compactions in [0, 1] {
        server.engines[0].tick();
        server.settle();
        assert_eq!(server.engines[0].stats().compactions, compactions);
    }
}

#[test]
fn bulk_pages_skip_nothing_where_they_take_a_part_of_the_memtable() {
    let (_disk, mut server) = Server::on_empty_disk(&Options { shards: 1, ..Options::default() });
    let (mut rng, mut model) = (Rng::with_seed(84), BTreeMap::new());
    for time in [1, 2] {
        server.engines[0].freeze_all();
        for _ in 0..2_000 {
            let (key, longest) = (rng.u32(..3_000), if rng.u8(..100) == 0 { 40_000 } else { 300 });
            let length = rng.usize(..longest);
            put(&mut server, key, time, length);
            model.insert(key.to_be_bytes().to_vec(), (Some(time), 8 + length));
        }
        server.commit_and_settle();
    }
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        server.engine(slot(1)).page_for(
            PageKind::Bulk,
            slot(1),
            after,
            PageLimit { records: 1_024, bytes: 1 << 20 },
        );
        server.settle();
        let page = server.take_pages().pop().unwrap();
        assert!(!found.is_empty() || page.records.len() < 1_024, "the first page ends early");
        found
            .extend(page.records.iter().map(|(key, record)| (key.to_vec(), (time_of(record), record.len()))));
        if page.result == Ok(PageEnd::Done) {
            break;
        }
        after = Some(page.records.last().unwrap().0.clone());
    }
    assert_eq!(found, Vec::from_iter(model));
}
