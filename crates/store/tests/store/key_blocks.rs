//! A listing of keys with long values reads key blocks, and returns what the data blocks would.

use crate::harness::{Server, slot};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch},
    records::storage::{Mutation, PageEnd, PageKind, PageLimit, Storage, without_values},
    records::version::{Kind, Record, Value, Version},
};
use clockwise_store::{Options, SimDisk, check};
use fastrand::Rng;
use std::sync::Arc;

const SLOTS: [u16; 4] = [0, 16, 32, 64];

fn record(counter: u64, value: Bytes) -> Vec<u8> {
    let dot = Dot { actor: Actor::decider(Epoch(1)), counter };
    let (ctx, time, expires_ms, typed, is_found_alive) = Default::default();
    let (kind, value, cmark) = (Kind::Register, Value::Bytes(value), Some(None));
    let version = Version { dot, ctx, time, expires_ms, kind, cmark, value, typed, is_found_alive };
    let mut record = Record { versions: vec![version], mark: Some((time, dot)), ..Record::default() };
    record.seen.add(dot);
    let mut stored = Vec::new();
    record.encode(&mut stored);
    stored
}

/// Tables in which keys are overwritten and forgotten.
fn filled(tables: u64, value_bytes: usize) -> (SimDisk, Server) {
    let ((disk, mut server), mut rng) = (Server::on_empty_disk(&Options::default()), Rng::with_seed(1));
    for counter in 1..=tables {
        for _ in 0..400 {
            let (of, key) = (slot(SLOTS[rng.usize(..4)]), format!("key:{}", rng.u8(..)).into_bytes());
            let record = record(counter, (0..rng.usize(..2 * value_bytes)).map(|_| rng.u8(..)).collect());
            let change = match rng.u8(..8) {
                0 => Mutation::Forget { key: &key, live: 0, sums: &[] },
                _ => Mutation::Put { key: &key, record: &record, live: 0, sums: &[] },
            };
            server.engines[0].apply(of, &[change]);
        }
        server.flush();
    }
    (disk, server)
}

/// All keys with their records, less the values.
fn listed(server: &mut Server, only_keys: bool) -> Vec<(Bytes, Vec<u8>)> {
    let (mut all, limit) = (Vec::new(), PageLimit { records: 70, bytes: 1 << 20 });
    for of in (0..=80).step_by(16).map(slot) {
        let mut after = None;
        loop {
            let engine = &mut server.engines[0];
            _ = if only_keys {
                engine.page_for(PageKind::Keys, of, after, limit)
            } else {
                engine.page(of, after, limit)
            };
            server.settle();
            let page = server.take_pages().pop().expect("the job has run");
            for (key, record) in &page.records {
                let mut head = Vec::new();
                without_values(record, &mut head);
                all.push((key.clone(), head));
            }
            after = page.records.last().map(|(key, _)| key.clone());
            if page.result.expect("no fault") == PageEnd::Done {
                break;
            }
        }
    }
    all
}

#[test]
fn only_long_values_get_key_blocks_and_those_survive_a_restart() {
    for (value_bytes, has_key_blocks) in [(500, false), (8_000, true)] {
        let (disk, mut server) = filled(3, value_bytes);
        let expected = listed(&mut server, false);
        disk.power_loss();
        let mut server = Server::open(Arc::new(disk.clone()), &Options::default()).expect("recovers");
        let before = disk.traffic().read_bytes;
        assert!(expected.len() > 400 && listed(&mut server, true) == expected);
        let read = disk.traffic().read_bytes - before;
        assert_eq!(read < server.engines[0].stats().table_bytes / 50, has_key_blocks, "{read}");
    }
}

#[test]
fn damage_to_key_blocks_is_found_loses_nothing_and_is_repaired() {
    let (whole, mut server) = filled(1, 8_000);
    let expected = listed(&mut server, false);
    let path = whole.paths().into_iter().find(|path| path.ends_with(".sst")).expect("a table");
    let bytes = whole.bytes(&path).expect("it is listed");
    let footer = |at: usize| u64::from_le_bytes(*bytes[bytes.len() - 64 + at..].first_chunk().unwrap());
    let (start, end) = (footer(16) + footer(24), footer(32));
    let directory = footer(32) + footer(40) + 16;
    assert_eq!(bytes[directory as usize], 2);
    for offset in [start + 20, start.midpoint(end), directory + 5] {
        let disk = whole.fork(1);
        disk.kill();
        assert!(disk.bit_flip(&path, offset, 0) && !check::check(&disk).expect("no fault").is_good());
        let mut server = Server::open(Arc::new(disk.clone()), &Options::default()).expect("recovers");
        assert!(listed(&mut server, true) == expected);
        server.engines[0].tick();
        server.settle();
        let stats = server.engines[0].stats();
        assert_eq!((stats.compactions, stats.damaged_tables), (1, 0), "{offset}");
        let before = disk.traffic().read_bytes;
        assert!(listed(&mut server, true) == expected);
        assert!(disk.traffic().read_bytes - before < stats.table_bytes / 50);
    }
}
