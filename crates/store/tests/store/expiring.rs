//! Pages of the records with one expiry, compared with a model. A record's first byte is its expiry, or 0 for none.

use crate::harness::{Change, Op, Server, slot, small};
use bytes::Bytes;
use clockwise_core::records::{
    slot::Slot,
    storage::{PageEnd, PageLimit, Storage},
};
use clockwise_store::{
    Compression, Options, SimDisk, check, manifest, meta,
    table::{self, Builder, BuilderOptions, TableValue},
};
use fastrand::Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub fn expiring(options: Options) -> Options {
    Options {
        record_expiry: |_, record| record.first().filter(|it| **it > 0).map(|it| u64::from(*it)),
        ..options
    }
}

/// The keys of all pages, and the number of pages. `between` runs after each page.
pub fn sweep(
    server: &mut Server,
    slot: Slot,
    second: u8,
    limit: PageLimit,
    mut between: impl FnMut(&mut Server),
) -> (BTreeSet<Bytes>, usize) {
    let (mut keys, mut from, mut pages) = (BTreeSet::new(), None, 0);
    loop {
        server.engine(slot).page_expiring(slot, second.into(), from, limit);
        server.settle();
        let page = server.take_pages().pop().expect("the job has run");
        assert!(page.records.iter().all(|(_, record)| record[0] == second));
        keys.extend(page.records.into_iter().map(|(key, _)| key));
        pages += 1;
        let PageEnd::Resume(cursor) = page.result.expect("no data is damaged") else { return (keys, pages) };
        from = Some(cursor);
        between(server);
    }
}

fn put(server: &mut Server, slot: Slot, key: u32, second: u8, rng: &mut Rng) -> Bytes {
    let mut record = vec![0; rng.usize(1..200)];
    rng.fill(&mut record);
    record[0] = second;
    server.apply(&Op { slot, changes: vec![Change::Put(key.to_be_bytes().into(), record, 0)] });
    Bytes::copy_from_slice(&key.to_be_bytes())
}

#[test]
fn a_sweep_finds_every_record_in_tables_while_they_are_merged() {
    let options = expiring(Options { range_bytes: 32 << 10, ..small(1) });
    let (disk, mut server) = Server::on_empty_disk(&options);
    let (mut rng, mut model) = (Rng::with_seed(1), BTreeMap::new());
    for round in 0..12 {
        for _ in 0..400 {
            let (slot, key, second) = (slot(16 * rng.u16(..3)), rng.u32(..1_500), rng.u8(..4));
            model.insert((slot, put(&mut server, slot, key, second, &mut rng)), second);
            server.commit_and_settle();
        }
        server.flush();
        if round % 4 == 3 {
            disk.kill();
            server = Server::open(Arc::new(disk.clone()), &options).expect("recovers");
        }
        let (swept, second) = (slot(16 * rng.u16(..3)), rng.u8(1..4));
        let limit = PageLimit { records: rng.usize(1..30), bytes: rng.usize(1..4_000) };
        let (found, _) = sweep(&mut server, swept, second, limit, |server| {
            (0..20).for_each(|_| _ = put(server, slot(48), rng.u32(..500), 1, &mut rng));
            server.flush();
        });
        let due = model.iter().filter(|((slot, _), of)| (*slot, **of) == (swept, second));
        assert!(
            due.clone().count() > 5 && due.into_iter().all(|((_, key), _)| found.contains(key)),
            "round {round}"
        );
    }
}

#[test]
fn the_first_page_has_the_records_of_memtables() {
    let (_disk, mut server) = Server::on_empty_disk(&expiring(Options::default()));
    let mut rng = Rng::with_seed(1);
    let closed = put(&mut server, Slot::FIRST, 1, 7, &mut rng);
    server.engines[0].freeze_all();
    let [active, ..] =
        [(2, 7), (3, 0), (4, 8)].map(|(key, second)| put(&mut server, Slot::FIRST, key, second, &mut rng));
    let limit = PageLimit { records: 10, bytes: 10_000 };
    assert_eq!(sweep(&mut server, Slot::FIRST, 7, limit, |_| {}), ([closed, active].into(), 1));
}

/// Writes the only table of a folder again as releases up to 0.5 did.
fn remove_index(disk: &SimDisk) {
    let mut listed = manifest::load(disk, 0).expect("no fault");
    let (old, mut key) =
        (Arc::new(table::open(&disk.fork(1), 0, listed.tables[0].clone()).expect("no fault")), Vec::new());
    let options = BuilderOptions { block_bytes: 4_096, ..crate::table::options(Compression::None, 256) };
    let (mut stream, mut builder) =
        (old.stream(), Builder::new(disk, 0, old.info().number, 6_000, options).expect("no fault"));
    while let Some(TableValue::Record(record)) = stream.next(&mut key).expect("no fault") {
        builder.add(&key, Some(&record)).expect("no fault");
    }
    listed.tables[0] = builder.finish(old.span()).expect("no fault").info().clone();
    meta::save(disk, &manifest::name(0), &listed.encode()).expect("no fault");
}

#[test]
fn a_table_without_a_usable_index_is_read_through_and_rewritten() {
    let options = expiring(Options { flat_index_bytes: 256, ..Options::default() });
    let (whole, mut server) = Server::on_empty_disk(&options);
    let mut rng = Rng::with_seed(1);
    for (number, key) in [0, 16, 32].into_iter().flat_map(|number| (0..2_000).map(move |key| (number, key))) {
        put(&mut server, slot(number), key, u8::from(key % 900 == 1), &mut rng);
    }
    server.flush();
    let due = BTreeSet::from([1u32, 901, 1_801].map(|key| Bytes::copy_from_slice(&key.to_be_bytes())));
    let path = whole.paths().into_iter().find(|path| path.ends_with(".sst")).expect("a table");
    let bytes = whole.bytes(&path).expect("it is listed");
    let properties = u64::from_le_bytes(*bytes[bytes.len() - 32..].first_chunk().unwrap());
    let (chunk, directory) = (properties - 1, bytes.len() as u64 - 65);
    for flipped in [None, Some(chunk), Some(directory)] {
        let disk = whole.fork(1);
        disk.kill();
        match flipped {
            Some(offset) => assert!(disk.bit_flip(&path, offset, 0)),
            None => remove_index(&disk),
        }
        assert_eq!(check::check(&disk).expect("no fault").is_good(), flipped.is_none());
        let mut server = Server::open(Arc::new(disk), &options).expect("recovers");
        let limit = PageLimit { records: 100, bytes: 16 << 10 };
        let (found, pages) = sweep(&mut server, slot(16), 1, limit, |_| {});
        assert!(found == due && pages > 1, "{flipped:?}: {pages} pages");
        server.engines[0].tick();
        server.settle();
        let stats = server.engines[0].stats();
        assert_eq!((stats.compactions, stats.damaged_tables), (1, 0), "{flipped:?}");
        assert_eq!(sweep(&mut server, slot(16), 1, limit, |_| {}), (due.clone(), 1));
    }
}
