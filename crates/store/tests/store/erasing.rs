//! Forgotten keys leave the disk: their entries and the notes about them in tables, and the commit log.

use crate::harness::{Change, Op, Server, slot, small};
use clockwise_core::records::storage::{Lookup, Mutation, PageKind, PageLimit, Storage};
use clockwise_store::{Compression, Options, SimDisk};
use fastrand::Rng;
use std::sync::Arc;

const SLOTS: [u16; 3] = [0, 1, 16];
const KEYS: u32 = 200;

fn name(kind: &str, number: u32) -> Vec<u8> {
    format!("{kind}{number:05}").into_bytes()
}

fn put(server: &mut Server, kind: &str, number: u32, text: &str) {
    for of in SLOTS {
        let record = format!("{text}{:08x}", number.wrapping_mul(2_654_435_761));
        server
            .apply(&Op { slot: slot(of), changes: vec![Change::Put(name(kind, number), record.into(), 1)] });
    }
}

/// Files that contain any of these texts.
fn files_with(disk: &SimDisk, texts: &[&str]) -> Vec<String> {
    let holds = |path: &String| {
        let bytes = disk.bytes(path).expect("it is listed");
        texts.iter().any(|text| bytes.windows(text.len()).any(|at| at == text.as_bytes()))
    };
    disk.paths().into_iter().filter(holds).collect()
}

fn turn_over(server: &mut Server) {
    server.append();
    assert!(server.log.turn_over().expect("no fault"));
    server.engines.iter_mut().for_each(clockwise_store::Engine::freeze_all);
    server.commit_and_settle();
    server.engines.iter_mut().for_each(clockwise_store::Engine::tick);
    server.commit_and_settle();
}

#[test]
fn no_file_holds_what_was_forgotten_once_the_log_is_turned_over() {
    let (disk, mut server) = Server::on_empty_disk(&small(2));
    for number in 0..KEYS {
        put(&mut server, "gone", number, "secret");
        put(&mut server, "live", number, "public");
        if number % 50 == 0 {
            server.commit_and_settle();
        }
    }
    for number in 0..KEYS {
        for of in SLOTS {
            let changes = vec![Change::Forget(name("gone", number), -1)];
            server.apply(&Op { slot: slot(of), changes });
        }
    }
    server.commit_and_settle();
    assert!(!files_with(&disk, &["secret", "gone"]).is_empty(), "the log at least has it");
    turn_over(&mut server);
    assert_eq!(files_with(&disk, &["secret", "gone"]), [""; 0]);
    // Later data goes to files that have no old contents.
    put(&mut server, "more", 1, "later");
    server.commit_and_settle();
    disk.power_loss();
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("recovers");
    assert!(server.report.damaged_slots.is_empty() && server.report.replayed > 0, "{:?}", server.report);
    for number in 0..KEYS {
        for of in SLOTS {
            assert_eq!(server.get(slot(of), &name("gone", number)), Ok(None));
            assert!(server.get(slot(of), &name("live", number)).expect("no fault").is_some());
        }
    }
}

#[test]
fn what_tombstones_replace_is_erased_only_while_gc_is_held_up() {
    const TOMBSTONE: [u8; 14] = [1, 9, 7, 6, 5, 4, 3, 2, 1, 1, 4, 1, 0, 0];
    for is_held in [false, true] {
        let options = Options { memtable_bytes: 1 << 20, compression: Compression::None, ..small(1) };
        let (disk, mut server) = Server::on_empty_disk(&options);
        let mut write = |record: &[u8], live| {
            for number in 0..20 {
                let changes = vec![Change::Put(name("gone", number), record.to_vec(), live)];
                server.apply(&Op { slot: slot(0), changes });
            }
            if is_held {
                server.engine(slot(0)).erase_replaced(slot(0));
            }
            turn_over(&mut server);
        };
        write("secret".repeat(100).as_bytes(), 1);
        write(&TOMBSTONE, -1);
        assert_eq!(files_with(&disk, &["secret"]).is_empty(), is_held);
        assert!(server.get(slot(0), &name("gone", 0)).expect("no fault").is_some());
    }
}

#[test]
fn asking_for_an_erasure_does_not_keep_the_log() {
    let options = Options { memtable_bytes: 1 << 20, ..small(1) };
    let (disk, mut server) = Server::on_empty_disk(&options);
    for (text, live) in [("secret", 1), ("public", 0)] {
        server.apply(&Op { slot: slot(0), changes: vec![Change::Put(name("key", 0), text.into(), live)] });
    }
    server.engine(slot(0)).erase_replaced(slot(0));
    turn_over(&mut server);
    assert_eq!(files_with(&disk, &["secret"]), [""; 0]);
}

#[test]
fn a_table_without_forgotten_keys_stays_as_it_is() {
    let disk = SimDisk::new(1);
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("an empty disk opens");
    put(&mut server, "live", 1, "public");
    turn_over(&mut server);
    turn_over(&mut server);
    let stats = server.engine(slot(0)).stats();
    assert_eq!((stats.tables, stats.compactions), (2, 0), "{stats:?}");
    server.apply(&Op { slot: slot(0), changes: vec![Change::Forget(name("live", 1), -1)] });
    turn_over(&mut server);
    let stats = server.engine(slot(0)).stats();
    assert_eq!((stats.tables, stats.compactions, stats.table_entries), (2, 1, 2), "{stats:?}");
}

#[test]
fn an_idle_engine_soon_caches_nothing_of_removed_tables() {
    const MANY: u32 = 20_000;
    let options = clockwise_store::Options { memtable_bytes: 64 << 20, cache_bytes: 16 << 20, ..small(1) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let change = |server: &mut Server, change: &dyn Fn(Vec<u8>) -> Change| {
        for number in 0..MANY {
            server.apply(&Op { slot: slot(0), changes: vec![change(name("gone", number))] });
        }
        turn_over(server);
    };
    change(&mut server, &|key| Change::Put(key, vec![7; 80], 1));
    for number in 0..MANY {
        assert!(server.get(slot(0), &name("gone", number)).expect("no fault").is_some());
    }
    let before = server.engines[0].stats();
    assert!(before.cache_bytes > 1 << 20, "{before:?}");
    change(&mut server, &|key| Change::Forget(key, -1));
    let engine = &mut server.engines[0];
    (0..3).for_each(|_| engine.tick());
    let after = engine.stats();
    assert!(after.tables == 0 && after.cache_bytes < before.cache_bytes / 20, "{before:?}\n{after:?}");
}

#[test]
fn a_committed_proposal_leaves_no_marker_and_asks_for_no_erasure() {
    let (disk, mut server) = Server::on_empty_disk(&small(1));
    let hints = slot(0).hints();
    let propose = |server: &mut Server, key: &[u8]| {
        server.apply(&Op { slot: hints, changes: vec![Change::Put(key.into(), b"proposal".into(), 1)] });
    };
    let commit = |server: &mut Server, key| {
        server.engine(hints).apply_decided(hints, &[Mutation::Forget { key, live: -1, sums: &[] }]);
    };
    propose(&mut server, b"flushed");
    propose(&mut server, b"brief");
    commit(&mut server, b"brief");
    turn_over(&mut server);
    assert_eq!((server.engine(hints).stats().table_entries, server.log.take_forgotten()), (1, false));
    commit(&mut server, b"flushed");
    server.commit_and_settle();
    disk.power_loss();
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("recovers");
    assert_eq!([b"flushed", &b"brief"[..]].map(|key| server.get(hints, key)), [Ok(None), Ok(None)]);
}

/// A cell with 6 MB in one table, which is more than the budget at the start. The values of `long` keys have 100 KB.
fn large_cell(erase_ticks: Option<u64>, long: u32) -> (SimDisk, Server, Options) {
    let options = Options { erase_ticks, compression: Compression::None, ..Options::default() };
    let (disk, mut server) = Server::on_empty_disk(&options);
    for number in 0..6_000 - 100 * long {
        let mut record = format!("<{number}>").into_bytes();
        record.resize(if number < long { 100_000 } else { 1_000 }, b'.');
        server.apply(&Op { slot: slot(0), changes: vec![Change::Put(name("key ", number), record, 1)] });
    }
    server.flush();
    (disk, server, options)
}

fn forget(server: &mut Server, numbers: impl IntoIterator<Item = u32>) {
    for number in numbers {
        server.apply(&Op { slot: slot(0), changes: vec![Change::Forget(name("key ", number), -1)] });
    }
    turn_over(server);
}

#[test]
fn a_trickle_of_deletes_rewrites_nothing_large_until_a_deadline_is_near() {
    for (erase_ticks, rewrites) in [(None, 0..=0), (Some(20), 2..=3)] {
        let (disk, mut server, _) = large_cell(erase_ticks, 0);
        (0..30).for_each(|number| forget(&mut server, [number]));
        assert!(rewrites.contains(&(server.engines[0].stats().compacted_out_bytes / 6_000_000)));
        assert_eq!(files_with(&disk, &["<19>"]).is_empty(), erase_ticks.is_some());
    }
}

#[test]
fn the_deadline_covers_a_replaced_record() {
    for erase_ticks in [None, Some(20)] {
        let (disk, mut server, _) = large_cell(erase_ticks, 0);
        server.apply(&Op { slot: slot(0), changes: vec![Change::Put(name("key ", 7), b"new".into(), 0)] });
        (0..12).for_each(|_| turn_over(&mut server));
        assert_eq!(files_with(&disk, &["<7>"]).is_empty(), erase_ticks.is_some());
        let rewritten_bytes = server.engines[0].stats().compacted_out_bytes;
        (0..30).for_each(|_| turn_over(&mut server));
        assert_eq!(
            server.engines[0].stats().compacted_out_bytes,
            rewritten_bytes,
            "nothing is left to erase"
        );
    }
}

#[test]
fn a_restart_does_not_extend_the_deadline() {
    let (disk, mut server, options) = large_cell(Some(1_000), 0);
    forget(&mut server, [7]);
    assert!(!files_with(&disk, &["<7>"]).is_empty());
    disk.kill();
    turn_over(&mut Server::open(Arc::new(disk.clone()), &options).expect("recovers"));
    assert_eq!(files_with(&disk, &["<7>"]), [""; 0]);
}

#[test]
fn space_returns_after_mass_deletes_and_after_few_deletes_of_long_values() {
    for (long, batches) in [(20, &[20][..]), (0, &[3_000, 100])] {
        let (_disk, mut server, _) = large_cell(None, long);
        // A transfer keeps the budget of the start from paying for the first merge.
        server.engines[0].page_for(PageKind::Bulk, slot(1), None, PageLimit { records: 1, bytes: 1 });
        let (mut first, mut live_bytes) = (0, 6_000_000);
        for count in batches {
            forget(&mut server, first..first + count);
            live_bytes -= u64::from(*count) * if long > 0 { 100_000 } else { 1_000 };
            first += count;
            let stats = server.engines[0].stats();
            assert!(stats.tables == 1 && stats.table_bytes < live_bytes / 10 * 11, "{long}: {stats:?}");
            (0..3).for_each(|_| server.engines[0].tick());
        }
    }
}

#[test]
fn a_short_lived_key_leaves_no_marker_above_a_large_table() {
    let (_disk, mut server, _) = large_cell(None, 0);
    let mut rng = Rng::with_seed(1);
    for _ in 0..20 {
        let numbers = Vec::from_iter((0..20).map(|_| rng.u32(10_000..)));
        for number in &numbers {
            server.apply(&Op {
                slot: slot(0),
                changes: vec![Change::Put(name("key ", *number), vec![7; 50], 1)],
            });
        }
        if rng.bool() {
            server.flush();
        }
        forget(&mut server, numbers);
    }
    let stats = server.engines[0].stats();
    assert!(stats.table_entries < 6_100 && stats.compacted_out_bytes < 100_000, "{stats:?}");
}

#[test]
fn a_lookup_that_ends_after_a_key_was_forgotten_caches_nothing() {
    let (disk, mut server, _) = large_cell(None, 0);
    disk.set_page_cache(0);
    let key = name("key ", 7);
    assert!(matches!(server.engines[0].get(slot(0), &key), Lookup::Job(_)));
    server.apply(&Op { slot: slot(0), changes: vec![Change::Forget(key, -1)] });
    server.commit_and_settle();
    assert_eq!(server.engines[0].stats().records, 0);
}
