//! A cell that is one large slot is merged in key ranges.

use crate::harness::{Change, Op, Server, small};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{SpaceUse, Storage},
};
use clockwise_store::{Disk, Options, ScanRange, SimDisk, limits::HELD_TABLES, pinned::pin_cell};
use fastrand::Rng;
use std::{collections::BTreeMap, sync::Arc};

const SLOT: Slot = Slot::FIRST;

fn write(server: &mut Server, number: u32, record: Option<Vec<u8>>) {
    let key = number.to_be_bytes().to_vec();
    let change = record.map_or(Change::Forget(key.clone(), 0), |record| Change::Put(key, record, 0));
    server.apply(&Op { slot: SLOT, changes: vec![change] });
    server.commit().expect("the log has space");
}

fn noise(rng: &mut Rng, length: usize) -> Vec<u8> {
    let mut record = vec![0; length];
    rng.fill(&mut record);
    record
}

#[test]
fn space_comes_back_with_far_less_free_than_the_slot_takes() {
    let (disk, mut rng) = (SimDisk::new(1), Rng::with_seed(1));
    disk.set_space(20 << 20);
    let options = Options {
        memtable_bytes: 1 << 20,
        log_bytes: 1 << 20,
        reserve_percent: 15,
        flat_index_bytes: 1 << 20,
        cache_bytes: 4 << 20,
        ..small(1)
    };
    let mut server = Server::open(Arc::new(disk.clone()), &options).expect("an empty disk opens");
    let mut keys = 0u32;
    while server.engines[0].admits().is_ok() {
        write(&mut server, keys.reverse_bits(), Some(noise(&mut rng, 16_000)));
        server.settle();
        keys += 1;
    }
    disk.kill();
    server = Server::open(Arc::new(disk.clone()), &options).expect("recovers");
    let size = server.engines[0].cell_sizes().next().unwrap();
    assert!(size.table_bytes > 14 << 20 && size.merge_bytes < 2 << 20, "{size:?}");
    for key in 0..keys / 3 {
        assert_eq!(server.engines[0].admits_for(SpaceUse::Shrink), Ok(()));
        write(&mut server, key.reverse_bits(), None);
    }
    server.engines[0].freeze_all();
    server.settle();
    server.engines[0].tick();
    server.settle();
    assert!(disk.space().unwrap().available_bytes > 7 << 20, "{:?}", disk.space());
    assert_eq!(server.engines[0].stats().failed_jobs, 0);
}

#[test]
fn a_cell_is_divided_only_once_that_is_allowed() {
    let options =
        Options { allows_key_ranges: false, range_bytes: 4 << 10, flat_index_bytes: 1 << 20, ..small(1) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let mut rng = Rng::with_seed(1);
    (0..400).for_each(|number| write(&mut server, number, Some(noise(&mut rng, 100))));
    for is_divided in [false, true] {
        server.engines[0].freeze_all();
        server.engines[0].tick();
        server.settle();
        let size = server.engines[0].cell_sizes().next().unwrap();
        assert_eq!(size.merge_bytes < size.table_bytes, is_divided, "{size:?}");
        server.engines[0].allow_key_ranges();
    }
}

#[test]
fn ranges_that_split_and_join_behave_like_a_map_through_power_losses() {
    for seed in 0..4 {
        let (disk, mut rng) = (SimDisk::new(seed), Rng::with_seed(seed));
        // Weak filters let lookups reach cached records.
        let options = Options { range_bytes: 4 << 10, bloom_bits_per_key: 1 + seed as u32, ..small(1) };
        let mut server = Server::open(Arc::new(disk.clone()), &options).expect("an empty disk opens");
        let (mut model, mut most_ranges) = (BTreeMap::new(), 0);
        for serial in 0..4_000 {
            let number = rng.u32(..400);
            // Each quarter of the keys is emptied in turn.
            let record = (number / 100 != serial / 1_000).then(|| noise(&mut rng, 100));
            write(&mut server, number, record.clone());
            model.insert(number, record);
            (0..rng.u32(..5)).for_each(|_| _ = server.step(&mut rng));
            match rng.u32(..2_000) {
                0..40 => server.engines[0].freeze_all(),
                40..50 => server.engines[0].tick(),
                50..55 => server.engines[0].shrink(SLOT, true),
                55 => {
                    server.apply(&Op { slot: SLOT, changes: vec![Change::DropSlot] });
                    model.clear();
                }
                56..66 => {
                    server.engines[0].freeze_all();
                    disk.halt_after(rng.u64(..100));
                    server.settle();
                    disk.power_loss();
                    server = Server::open(Arc::new(disk.clone()), &options).expect("recovers");
                }
                66..90 => {
                    let (after, mut page) = (Some(number.to_be_bytes().to_vec().into()), Vec::new());
                    let mut scan = server.engines[0].scan(ScanRange { after, ..ScanRange::slot(SLOT) });
                    assert_eq!(scan.next_page(usize::MAX, &mut page), Ok(false));
                    let expected = model.range(number + 1..).filter_map(|(_, record)| record.as_deref());
                    assert!(page.iter().map(|it| &it.record[..]).eq(expected), "seed {seed}, at {serial}");
                }
                _ => {}
            }
            let number = rng.u32(..400);
            let found = server.get(SLOT, &number.to_be_bytes()).expect("no damage");
            assert_eq!(
                found.as_deref(),
                model.get(&number).and_then(Option::as_deref),
                "seed {seed}, at {serial}"
            );
            let size = server.engines[0].cell_sizes().next().unwrap();
            most_ranges = most_ranges.max(size.table_bytes / size.merge_bytes.max(1));
        }
        assert!(most_ranges >= 6, "{most_ranges}");
    }
}

#[test]
fn a_pin_reads_all_ranges_as_they_were() {
    let options = Options { range_bytes: 4 << 10, flat_index_bytes: 1 << 20, ..small(1) };
    let mut server = Server::open(Arc::new(SimDisk::new(1)), &options).expect("an empty disk opens");
    let (mut rng, mut model, mut pins) = (Rng::with_seed(1), BTreeMap::new(), Vec::new());
    for _ in 0..8 {
        for _ in 0..rng.usize(50..400) {
            let (number, length) = (rng.u32(..600), rng.usize(..200));
            let record = if length < 40 { None } else { Some(noise(&mut rng, length)) };
            model.insert(number.to_be_bytes(), record.clone());
            write(&mut server, number, record);
        }
        pins.push((pin_cell(SLOT, &mut server.engines[0]), model.clone()));
        server.engines[0].freeze_all();
        server.engines[0].tick();
        server.settle();
    }
    let size = server.engines[0].cell_sizes().next().unwrap();
    assert!(size.merge_bytes < size.table_bytes / 2, "the cell is divided: {size:?}");
    for (pin, model) in pins {
        for from in [0, rng.u32(..600)].map(u32::to_be_bytes) {
            let found = pin.scan(SLOT, &from).flatten().map(|(key, record)| (key.to_vec(), record.to_vec()));
            let expected =
                model.range(from..).filter_map(|(key, record)| Some((key.to_vec(), record.clone()?)));
            assert!(found.eq(expected), "from {from:?}");
        }
        for (key, record) in model {
            assert_eq!(pin.get(SLOT, &key), Ok(record.map(Into::into)));
        }
    }
}

#[test]
fn merges_go_on_while_a_pin_holds_the_tables_of_many_ranges() {
    let options = Options { range_bytes: 4 << 10, memtable_bytes: 1 << 20, ..small(16) };
    let (disk, mut server) = Server::on_empty_disk(&options);
    let mut rng = Rng::with_seed(1);
    let mut overwrite = |server: &mut Server| {
        (0..100).for_each(|_| write(server, rng.u32(..2_000), Some(noise(&mut rng, 100))));
        server.flush();
        server.engines[0].stats()
    };
    let enough = (0..200).any(|_| overwrite(&mut server).tables > HELD_TABLES.real as u64 + 10);
    assert!(enough, "{:?}", server.engines[0].stats());
    let pin = pin_cell(SLOT, &mut server.engines[0]);
    for _ in 0..100 {
        let stats = overwrite(&mut server);
        assert_eq!((stats.pressure, stats.backlog), (0, 0), "{stats:?}");
    }
    assert!(server.engines[0].has_replaced_tables());
    drop(pin);
    server.settle();
    let files = disk.paths().into_iter().filter(|path| path.ends_with(".sst")).count();
    assert_eq!(files as u64, server.engines[0].stats().tables);
}
