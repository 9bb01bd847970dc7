//! How damage ends: when the affected slots have been dropped. Until then a damaged table is kept, reported and never
//! merged. Lookups of keys that it may contain return "damaged".

use crate::{
    damage::{reported, wide_table},
    harness::{Change, Op, Server, small},
    tap::{self, Tap, Tapped},
};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{LoadError, PageEnd, PageLimit, Storage},
};
use clockwise_store::{
    Disk, DiskFile, JobKind, OpenError, Options, ScanRange, SimDisk,
    check::{What, check},
};
use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// A slot of cell 0.
fn slot(place: u16) -> Slot {
    Slot::new(place * 16).expect("below 16384")
}

fn put(slot: Slot, key: &[u8], record: Vec<u8>) -> Op {
    Op { slot, changes: vec![Change::Put(key.to_vec(), record, 1)] }
}

fn drop_slots(server: &mut Server, slots: impl IntoIterator<Item = Slot>) {
    for slot in slots {
        server.apply(&Op { slot, changes: vec![Change::DropSlot] });
    }
    server.commit().expect("no fault");
    server.engines[0].tick();
    server.settle();
}

/// Writes four tables, each larger than a wide one, so that all tables should be merged.
fn outgrow(server: &mut Server) {
    let mut rng = fastrand::Rng::with_seed(1);
    for round in 0..8 {
        let record = (0..6_000).map(|_| rng.u8(..)).collect();
        server.apply(&put(slot(0), format!("more-{round}").as_bytes(), record));
        server.flush();
        server.engines[0].tick();
        server.settle();
    }
}

/// Makes one file unreadable.
#[derive(Default)]
struct Bad {
    path: String,
    errno: i32,
    /// Whether it cannot be opened either.
    closed: bool,
    /// While this is set, reads of all files return wrong bytes.
    wrong: Arc<AtomicBool>,
}

struct BadFile {
    file: Box<dyn DiskFile>,
    errno: Option<i32>,
    wrong: Arc<AtomicBool>,
}

fn bad_disk(disk: &SimDisk, path: &str, errno: i32, closed: bool) -> Arc<Tapped> {
    let bad = Bad { path: path.to_owned(), errno, closed, wrong: Arc::default() };
    Arc::new(Tapped::new(disk.clone(), Arc::new(bad)))
}

impl Tap for Bad {
    fn file(&self, op: tap::Op, path: &str, file: Box<dyn DiskFile>) -> io::Result<Box<dyn DiskFile>> {
        let is_bad = op == tap::Op::Open && path == self.path;
        if is_bad && self.closed {
            return Err(io::Error::from_raw_os_error(self.errno));
        }
        Ok(Box::new(BadFile { file, errno: is_bad.then_some(self.errno), wrong: Arc::clone(&self.wrong) }))
    }
}

impl DiskFile for BadFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if let Some(errno) = self.errno {
            return Err(io::Error::from_raw_os_error(errno));
        }
        let read = self.file.read_at(buffer, offset)?;
        if self.wrong.load(Relaxed) {
            buffer[read / 2] ^= 1;
        }
        Ok(read)
    }
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

const EIO: i32 = 5;
const EMFILE: i32 = 24;

#[test]
fn an_unreadable_table_is_damage_and_no_reason_to_stay_closed() {
    for closed in [false, true] {
        let (disk, path) = wide_table();
        let bad = |errno| bad_disk(&disk, &path, errno, closed);
        let report = check(&*bad(EIO)).expect("the disk answers for the rest");
        assert_eq!((&*report.damage[0].path, report.damage[0].what), (&*path, What::TableUnreadable));
        let all: Vec<Slot> = (0..60).map(slot).collect();
        let mut server = Server::open(bad(EIO), &small(1)).expect("the other tables are sound");
        assert_eq!(server.report.damaged_tables, std::slice::from_ref(&path));
        assert!(!server.report.clean && server.report.damaged_slots == all);
        assert_eq!(reported(&mut server), all);
        assert_eq!(server.engines[0].stats().damaged_tables, 1);
        // Merges leave the table out, and newer data is there.
        outgrow(&mut server);
        assert!(disk.bytes(&path).is_some(), "an operator may want to look");
        assert!(server.engines[0].stats().compactions > 0);
        assert_eq!(server.engines[0].stats().failed_jobs, 0, "it is never an input");
        assert!(server.get(slot(0), b"more-3").expect("newer").is_some());
        for (damaged, absent) in [(0, "other"), (7, "other"), (59, "a")] {
            assert_eq!(server.get(slot(damaged), b"key"), Err(LoadError::Damaged));
            assert_eq!(
                server.get(slot(damaged), absent.as_bytes()),
                Err(LoadError::Damaged),
                "never absence"
            );
        }
        assert_eq!(server.get(slot(60), b"key"), Ok(None), "beyond its keys");
        let mut scan = server.engines[0].scan(ScanRange::slot(slot(7)));
        assert_eq!(scan.next_page(1 << 20, &mut Vec::new()), Err(LoadError::Damaged));
        // The next start sees the table as it is by then.
        drop(server);
        let mut server = Server::open(Arc::new(disk.clone()), &small(1)).expect("opens");
        assert!(server.report.damaged_tables.is_empty());
        assert!(server.get(slot(7), b"key").expect("readable again").is_some());
        // An error that says nothing about the table keeps the folder closed.
        let refused = Server::open(bad(EMFILE), &small(1)).err();
        assert!(matches!(refused, Some(OpenError::Io(_))), "{refused:?}");
    }
}

#[test]
fn a_broken_table_goes_when_all_its_slots_were_dropped() {
    for cut in [false, true] {
        let (disk, path) = wide_table();
        let bad: Arc<dyn Disk> = if cut {
            disk.truncate(&path, 100);
            Arc::new(disk.clone())
        } else {
            bad_disk(&disk, &path, EIO, false)
        };
        let mut server = Server::open(Arc::clone(&bad), &small(1)).expect("opens");
        drop_slots(&mut server, (0..60).filter(|&place| place != 30).map(slot));
        assert!(disk.bytes(&path).is_some(), "one slot may still be in it");
        assert_eq!(server.get(slot(30), b"key"), Err(LoadError::Damaged));
        assert_eq!(server.get(slot(31), b"key"), Ok(None), "dropped");
        let mut scan = server.engines[0].scan(ScanRange::slot(slot(31)));
        assert_eq!(
            scan.next_page(1, &mut Vec::new()),
            Ok(false),
            "a scan of what was dropped needs it no more"
        );
        // A restart changes nothing of this.
        drop(server);
        let mut server = Server::open(bad, &small(1)).expect("opens");
        assert!(disk.bytes(&path).is_some());
        server.apply(&put(slot(31), b"key", b"from a replica".to_vec()));
        drop_slots(&mut server, [slot(30)]);
        assert_eq!(disk.bytes(&path), None);
        let stats = server.engines[0].stats();
        assert_eq!((stats.damaged_tables, stats.failed_jobs), (0, 0));
        assert_eq!(server.get(slot(30), b"key"), Ok(None));
        assert!(server.get(slot(31), b"key").expect("newer than the drop").is_some());
        assert!(check(&disk).expect("the disk answers").is_good());
    }
}

/// A wide table with a bad block, and the slots that an engine reports for it.
fn with_bad_block(options: &Options) -> (SimDisk, String, Vec<Slot>) {
    let (disk, path) = wide_table();
    let length = disk.bytes(&path).expect("it is there").len() as u64;
    disk.bit_flip(&path, length / 4, 1);
    let mut server = Server::open(Arc::new(disk.clone()), options).expect("blocks are not read at opening");
    let bad: Vec<Slot> = (0..60).map(slot).filter(|slot| server.get(*slot, b"key").is_err()).collect();
    let slots = reported(&mut server);
    assert!(!bad.is_empty() && slots.len() < 20 && bad.iter().all(|slot| slots.contains(slot)));
    (disk, path, slots)
}

#[test]
fn a_damaged_block_is_left_behind_with_its_slots() {
    // A flat index, and one in partitions.
    for flat_index_bytes in [256, 1 << 20] {
        let options = Options { flat_index_bytes, ..small(1) };
        let (disk, path, bad) = with_bad_block(&options);
        let mut server = Server::open(Arc::new(disk.clone()), &options).expect("opens");
        assert_eq!(server.get(bad[1], b"key"), Err(LoadError::Damaged));
        assert_eq!((reported(&mut server), server.engines[0].stats().damaged_tables), (bad.clone(), 1));
        let whole = ScanRange { first: slot(0), last: slot(100), after: None };
        let scanned = |server: &mut Server| {
            let mut page = Vec::new();
            server.engines[0].scan(whole.clone()).next_page(1 << 20, &mut page).map(|_| page.len())
        };
        assert_eq!(scanned(&mut server), Err(LoadError::Damaged));
        drop_slots(&mut server, bad[1..].iter().copied());
        assert!(disk.bytes(&path).is_some(), "one slot of it was not dropped");
        assert_eq!(server.engines[0].stats().damaged_tables, 1);
        server.apply(&put(bad[1], b"key", b"from a replica".to_vec()));
        drop_slots(&mut server, [bad[0]]);
        assert_eq!(disk.bytes(&path), None, "rewritten");
        let stats = server.engines[0].stats();
        assert_eq!((stats.damaged_tables, stats.failed_jobs, stats.compactions), (0, 0, 1));
        assert_eq!(reported(&mut server), []);
        for place in (0..60).map(slot) {
            let there = server.get(place, b"key").expect("nothing is damaged any more").is_some();
            assert_eq!(there, place == bad[1] || !bad.contains(&place), "{place:?}");
        }
        assert_eq!(scanned(&mut server), Ok(61 - bad.len()));
        assert!(check(&disk).expect("the disk answers").is_good());
    }
}

#[test]
fn merges_go_on_across_a_table_whose_damage_was_dropped() {
    let (disk, path, bad) = with_bad_block(&small(1));
    let mut server = Server::open(Arc::new(disk.clone()), &small(1)).expect("opens");
    outgrow(&mut server);
    let stats = server.engines[0].stats();
    assert!(stats.failed_jobs == 1 && stats.tables > 1 && disk.bytes(&path).is_some(), "{stats:?}");
    assert_eq!(reported(&mut server), bad);
    drop_slots(&mut server, bad);
    outgrow(&mut server);
    let stats = server.engines[0].stats();
    assert!(stats.failed_jobs == 1 && stats.damaged_tables == 0 && disk.bytes(&path).is_none(), "{stats:?}");
}

#[test]
fn an_unsynced_drop_heals_nothing() {
    let (disk, path, bad) = with_bad_block(&small(1));
    let mut server = Server::open(Arc::new(disk.clone()), &small(1)).expect("opens");
    assert!(server.get(bad[0], b"key").is_err());
    for &slot in &bad {
        server.apply(&Op { slot, changes: vec![Change::DropSlot] });
    }
    server.engines[0].tick();
    server.settle();
    assert!(disk.bytes(&path).is_some());
    assert_eq!(server.get(bad[0], b"key"), Ok(None));
    disk.power_loss();
    let mut server = Server::open(Arc::new(disk.clone()), &small(1)).expect("opens");
    assert_eq!(server.get(bad[0], b"key"), Err(LoadError::Damaged), "the drop was lost");
}

#[test]
fn a_table_that_only_a_merge_finds_damaged_is_left_alone() {
    let bad = Arc::new(Bad::default());
    let disk = Arc::new(Tapped::new(SimDisk::new(1), bad.clone()));
    let mut server = Server::open(disk.clone(), &small(1)).expect("an empty disk opens");
    let (mut merges, mut surveys) = (0, 0);
    for round in 0..6u8 {
        server.apply(&put(slot(0), &[round], vec![round; 1_000]));
        server.commit().expect("no fault");
        server.engines[0].freeze_all();
        let (mut jobs, mut loaded) = (Vec::new(), Vec::new());
        loop {
            server.engines[0].take_jobs(&mut jobs);
            let Some(job) = jobs.pop() else { break };
            merges += u32::from(job.kind() == JobKind::Compact);
            surveys += u32::from(job.kind() == JobKind::Survey);
            bad.wrong.store(job.kind() == JobKind::Compact, Relaxed);
            let done = job.run(&*disk);
            bad.wrong.store(false, Relaxed);
            server.engines[0].on_job_done(done, &mut loaded);
        }
    }
    let stats = server.engines[0].stats();
    assert_eq!((merges, surveys, stats.failed_jobs, stats.damaged_tables), (1, 1, 1, 1), "{stats:?}");
    assert_eq!(reported(&mut server), [], "every block is sound");
    for round in 0..6 {
        assert!(server.get(slot(0), &[round]).expect("sound").is_some());
    }
    drop_slots(&mut server, [slot(0)]);
    assert_eq!((server.engines[0].stats().tables, server.engines[0].stats().damaged_tables), (0, 0));
}

#[test]
fn a_scan_of_a_slot_minds_only_the_blocks_of_that_slot() {
    for flat_index_bytes in [256, 1 << 20] {
        let options = Options { flat_index_bytes, ..small(1) };
        let (disk, _, bad) = with_bad_block(&options);
        let mut server = Server::open(Arc::new(disk), &options).expect("opens");
        let mut stopped = Vec::new();
        for place in (0..60).map(slot) {
            let mut page = Vec::new();
            match server.engines[0].scan(ScanRange::slot(place)).next_page(1 << 20, &mut page) {
                Ok(_) => assert_eq!(page.len(), 1, "{place:?}"),
                Err(error) => {
                    assert_eq!(error, LoadError::Damaged);
                    stopped.push(place);
                }
            }
        }
        assert!(!stopped.is_empty() && stopped.iter().all(|slot| bad.contains(slot)), "{stopped:?}, {bad:?}");
        assert!(
            server.get(slot(59), b"key").is_ok() && reported(&mut server).is_empty(),
            "nobody has told yet"
        );
        // A scan of the whole cell stops at the damage.
        let mut page = Vec::new();
        let whole = ScanRange { first: slot(0), last: slot(100), after: None };
        let mut scan = server.engines[0].scan(whole);
        assert_eq!(scan.next_page(1 << 20, &mut page), Err(LoadError::Damaged));
        let before = (0..60).map(slot).filter(|place| *place < stopped[0]).count();
        assert_eq!(page.len(), before);
        // If a page that a job reads meets damage, the damage is reported.
        let limit = PageLimit { records: 10, bytes: 1_000 };
        server.engines[0].page(stopped[0], None, limit);
        server.settle();
        assert_eq!(server.take_pages().pop().map(|page| page.result), Some(Err(LoadError::Damaged)));
        assert_eq!(reported(&mut server), bad);
    }
}

/// Found by the simulator: a damaged block lay around a slot of which the table had no entries. The slot could not be
/// read. So its deletes were never collected, and rebuilding the slot did not help.
#[test]
fn a_slot_without_entries_does_not_suffer_from_a_bad_block_of_its_neighbours() {
    let (disk, mut server) = Server::on_empty_disk(&small(1));
    for place in (0..60).step_by(2) {
        server.apply(&put(slot(place), b"key", vec![b'v'; 100]));
    }
    server.flush();
    let table = disk.paths().into_iter().find(|path| path.ends_with(".sst")).expect("flushed");
    assert!(disk.bit_flip(&table, disk.bytes(&table).expect("it is there").len() as u64 / 3, 1));
    let mut server = Server::open(Arc::new(disk), &small(1)).expect("blocks are not read at opening");
    let mut read = |place| {
        server.engines[0].page(slot(place), None, PageLimit { records: 10, bytes: 1_000 });
        server.settle();
        server.take_pages().pop().expect("it ends").result
    };
    let damaged = (0..60).step_by(2).filter(|place| read(*place) == Err(LoadError::Damaged)).count();
    assert!(damaged > 1, "the block has several slots");
    assert_eq!((1..60).step_by(2).filter(|place| read(*place).is_err()).count(), 0);
    // Lookups of absent keys do not fail either, although the filter does not exclude all of them. Otherwise a hint
    // that could be read but not looked up would be delivered for ever.
    for (place, number) in (1..60).step_by(2).flat_map(|place| (0..1_000).map(move |number| (place, number)))
    {
        assert_eq!(server.get(slot(place), format!("absent-{number}").as_bytes()), Ok(None));
    }
    assert!(server.engines[0].stats().bloom_false > 0, "some have passed");
}

/// Reads all pages of a slot, each behind the last key of the one before. Also returns whether one of them met damage.
fn read_past_damage(server: &mut Server, slot: Slot) -> (BTreeMap<Vec<u8>, Vec<u8>>, bool) {
    let (mut found, mut after, mut damaged) = (BTreeMap::new(), None, false);
    loop {
        server.engine(slot).page(slot, after.take(), PageLimit { records: 50, bytes: 1 << 20 });
        server.settle();
        let page = server.take_pages().pop().expect("it ends");
        damaged |= page.result == Err(LoadError::Damaged);
        after = page.records.last().map(|(key, _)| key.clone());
        found.extend(page.records.into_iter().map(|(key, record)| (key.to_vec(), record.to_vec())));
        if page.result == Ok(PageEnd::Done) || after.is_none() {
            return (found, damaged);
        }
    }
}

#[test]
fn pages_go_on_behind_damage_and_show_nothing_that_is_out_of_date() {
    const KEYS: usize = 600;
    let key = |number: usize| format!("{number:04}").into_bytes();
    for (flat_index_bytes, newer) in [(256, false), (256, true), (1 << 20, false), (1 << 20, true)] {
        let options = Options { flat_index_bytes, ..small(1) };
        let (disk, mut server) = Server::on_empty_disk(&options);
        for (step, value) in [(1, b'a'), (3, b'b')] {
            for number in (0..KEYS).step_by(step) {
                server.apply(&put(slot(16), &key(number), vec![value; 300]));
            }
            server.flush();
        }
        drop(server);
        let mut tables: Vec<String> =
            disk.paths().into_iter().filter(|path| path.ends_with(".sst")).collect();
        tables.sort_unstable();
        assert!(tables.len() > 1);
        let path = if newer { &tables[tables.len() - 1] } else { &tables[0] };
        let length = disk.bytes(path).expect("it is there").len() as u64;
        let mut went_on = 0;
        for part in 0..12 {
            let at = 20 + part * (length - 20) / 12;
            assert!(disk.bit_flip(path, at, 1));
            let mut server = Server::open(Arc::new(disk.clone()), &options).expect("opens");
            let broken = !server.report.damaged_tables.is_empty();
            let (found, damaged) = read_past_damage(&mut server, slot(16));
            let mut lost = Vec::new();
            for number in 0..KEYS {
                match (found.get(&key(number)), server.get(slot(16), &key(number))) {
                    (Some(record), there) => {
                        assert_eq!(there.expect("readable").as_deref(), Some(&record[..]), "{number}");
                    }
                    (None, there) => {
                        assert_ne!(there, Ok(None), "{number} is there, or damaged");
                        lost.push(number);
                    }
                }
            }
            assert!(damaged || lost.is_empty(), "{path} at {at}: {lost:?}");
            went_on += usize::from(
                damaged && !broken && lost.len() < KEYS / 3 && found.contains_key(&key(KEYS - 1)),
            );
            assert!(disk.bit_flip(path, at, 1), "it is sound again");
        }
        assert!(went_on > 0, "{path}");
    }
}

#[test]
fn a_damaged_table_on_top_of_many_does_not_stop_the_flushes() {
    let (disk, mut server) = Server::on_empty_disk(&Options::default());
    let flush_without_merges = |server: &mut Server, round: usize| {
        server.apply(&put(slot(0), &round.to_be_bytes(), vec![7; 100]));
        server.commit().unwrap();
        server.engines[0].freeze_all();
        server.collect();
        while let Some(at) = server.jobs.iter().position(|job| job.kind() != JobKind::Compact) {
            let done = server.jobs.remove(at).run(&disk);
            server.engines[0].on_job_done(done, &mut server.loaded);
            server.collect();
        }
    };
    let rounds = clockwise_store::limits::STALL_RUNS;
    (0..rounds).for_each(|round| flush_without_merges(&mut server, round));
    let newest = disk.paths().into_iter().filter(|path| path.ends_with(".sst")).max().unwrap();
    assert!(disk.bit_flip(&newest, 24, 0));
    disk.kill();
    // The merge at the start meets the damage.
    let mut server = Server::open(Arc::new(disk.clone()), &Options::default()).unwrap();
    assert_eq!(server.get(slot(0), &(rounds - 1).to_be_bytes()), Err(LoadError::Damaged));
    server.apply(&put(slot(1), b"later", vec![7; 100]));
    server.engines[0].tick();
    server.flush();
    assert_eq!((server.engines[0].stats().backlog, server.engines[0].pressure()), (0, 0));
}
