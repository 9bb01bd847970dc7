//! A cell shrinks on request, and with `serial_full_merges` only one shard at a time merges a whole cell.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{Mutation, Storage},
};
use clockwise_store::{Compression, Lane, Options, SimDisk};
use std::sync::Arc;

const KEYS: u32 = 50;

fn slots() -> [Slot; 2] {
    [0, 1].map(|number| Slot::new(number).expect("below 16384"))
}

fn write(server: &mut Server, length: usize) {
    let mut random = fastrand::Rng::with_seed(1);
    for (slot, number) in slots().into_iter().flat_map(|slot| (0..KEYS).map(move |number| (slot, number))) {
        let record = std::iter::repeat_with(|| random.u8(..)).take(length).collect();
        server.apply(&Op { slot, changes: vec![Change::Put(number.to_be_bytes().to_vec(), record, 0)] });
    }
    server.commit().expect("no fault");
    for slot in slots() {
        server.engine(slot).shrink(slot, false);
        assert!(server.engine(slot).poll_shrink());
    }
    server.settle();
    assert!(server.engines.iter_mut().all(|engine| !engine.poll_shrink()));
}

/// Two shards, each with a cell in which short records have replaced long ones.
fn with_garbage(serial_full_merges: bool) -> Server {
    let options = Options { serial_full_merges, memtable_bytes: 4 << 20, ..small(2) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    write(&mut server, 200);
    write(&mut server, 10);
    server
}

#[test]
fn replaced_records_leave_the_disk_on_request() {
    let (mut server, [slot, other]) = (with_garbage(false), slots());
    let raw_bytes =
        |server: &mut Server, slot| server.engine(slot).slot_bytes(slot).kept[&slot] / u64::from(KEYS);
    assert_eq!(raw_bytes(&mut server, slot), (6 + 200) + (6 + 10));
    let before = server.engine(slot).cell_sizes().next().unwrap();
    server.engine(slot).shrink(slot, true);
    server.settle();
    assert!(!server.engine(slot).poll_shrink() && !server.engine(slot).has_replaced_tables());
    assert_eq!((raw_bytes(&mut server, slot), raw_bytes(&mut server, other)), (16, 222));
    let after = server.engine(slot).cell_sizes().next().unwrap();
    assert!(before.oldest_bytes < before.table_bytes && after.oldest_bytes == after.table_bytes);
    assert!(after.table_bytes < before.table_bytes / 4, "{before:?} {after:?}");
    assert_eq!(server.get(slot, &7u32.to_be_bytes()).unwrap().map(|record| record.len()), Some(10));
}

#[test]
fn serial_full_merges_wait_for_each_other() {
    for (is_serial, at_once) in [(false, 2), (true, 1)] {
        let mut server = with_garbage(is_serial);
        slots().into_iter().for_each(|slot| server.engine(slot).shrink(slot, true));
        server.collect();
        assert_eq!(server.jobs.iter().filter(|job| job.kind().lane() == Lane::Merge).count(), at_once);
        for _ in 0..2 {
            server.settle();
            server.engines.iter_mut().for_each(|engine| _ = engine.poll_shrink());
        }
        for slot in slots() {
            assert_eq!(server.engine(slot).slot_bytes(slot).kept[&slot], u64::from(KEYS) * 16);
        }
    }
}

#[test]
fn a_dropped_slot_counts_as_space_that_a_merge_frees() {
    let (mut server, [slot, _]) = (with_garbage(false), slots());
    server.engine(slot).apply(slot, &[Mutation::DropSlot]);
    server.commit().expect("no fault");
    let bytes = server.engine(slot).slot_bytes(slot);
    assert_eq!((bytes.kept.len(), bytes.dropped), (0, u64::from(KEYS) * 222));
}

#[test]
fn only_the_oldest_tables_of_much_data_get_the_cold_compression() {
    let zstd = |disk: &SimDisk| {
        let tables = clockwise_store::manifest::load(disk, 0).expect("sound").tables.into_iter();
        let opened = tables.map(|info| clockwise_store::table::open(disk, 0, info).expect("sound"));
        Vec::from_iter(opened.map(|table| table.properties().expect("sound").kinds & 4 != 0))
    };
    for (compression, cold_above_bytes, is_cold) in [
        (Compression::Lz4, 1_000, true),
        (Compression::Lz4, 1 << 30, false),
        (Compression::None, 1_000, false),
    ] {
        let (disk, mut server) =
            Server::on_empty_disk(&Options { compression, cold_above_bytes, ..Options::default() });
        for (round, keys) in (0u32..).zip([200u32, 200, 200, 200, 5, 5, 5, 5]) {
            for key in 0..keys {
                let changes =
                    vec![Change::Put((1_000 * round + key).to_be_bytes().into(), b"text ".repeat(50), 1)];
                server.apply(&Op { slot: Slot::FIRST, changes });
            }
            server.flush();
        }
        assert_eq!(zstd(&disk), [false, is_cold && cfg!(feature = "zstd")]);
    }
}
