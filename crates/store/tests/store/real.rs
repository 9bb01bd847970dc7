//! The real disk. Each test has its own folder, which is removed when the test ends.

use crate::{
    checkpoints::{States, write},
    harness::{Change, Op, Server, dump, key, small, visible},
};
use clockwise_core::{
    limits::CELLS,
    records::{slot::Slot, storage::Storage},
};
use clockwise_store::{
    Disk, Engine, Job, JobDone, JobKind, Log, LogBatch, Options, RealDisk, ScanRange, checkpoint,
    limits::OPEN_TABLES, meta,
};
use fastrand::Rng;
use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
        mpsc,
    },
    thread,
};

struct Folder(PathBuf);

impl Folder {
    fn new() -> Folder {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("clockwise-store-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        Folder(std::env::temp_dir().join(name))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _leftover = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn a_folder_has_one_owner() {
    let folder = Folder::new();
    let disk = RealDisk::open(&folder.0).expect("a new folder");
    let error = RealDisk::open(&folder.0).expect_err("it is held");
    assert_eq!(error.kind(), std::io::ErrorKind::ResourceBusy);
    assert!(error.to_string().contains("in use by another server"));
    drop(disk);
    RealDisk::open(&folder.0).expect("free again");
}

#[test]
fn keeps_records_through_restarts() {
    let folder = Folder::new();
    for process in 0..4 {
        let disk = Arc::new(RealDisk::open(&folder.0).expect("free"));
        let mut server = Server::open(disk, &small(1 + process as usize)).expect("opens");
        assert_eq!(server.report.created, process == 0);
        assert_eq!(server.report.clean, process > 1, "the first process is not closed");
        for number in 0..48 {
            let (slot, key) = key(number);
            let expected =
                (process > 0).then(|| format!("process {} {}", process - 1, "v".repeat(600)).into_bytes());
            assert_eq!(server.get(slot, &key).expect("readable").map(|bytes| bytes.to_vec()), expected);
            let record = format!("process {process} {}", "v".repeat(600)).into_bytes();
            server.apply(&Op { slot, changes: vec![Change::Put(key, record, 0)] });
            server.commit_and_settle();
        }
        assert!(server.engines.iter().any(|engine| engine.stats().flushes > 0));
        if process > 0 {
            server.log.close().expect("no fault");
        }
    }
}

#[test]
fn answers_like_the_trait_says() {
    let folder = Folder::new();
    let disk = RealDisk::open(&folder.0).expect("a new folder");
    disk.create_dir("d").expect("new");
    disk.create_dir("d").expect("fine if it is there");
    let file = disk.create("d/a").expect("new");
    assert_eq!(disk.create("d/a").err().map(|error| error.kind()), Some(std::io::ErrorKind::AlreadyExists));
    assert_eq!(disk.open("d/b").err().map(|error| error.kind()), Some(std::io::ErrorKind::NotFound));
    file.write_at(b"hello", 3).expect("writes");
    file.sync().expect("syncs");
    let mut buffer = [9; 10];
    assert_eq!(file.read_at(&mut buffer, 2).expect("reads"), 6);
    assert_eq!(&buffer[..6], b"\0hello");
    file.set_len(4).expect("cuts");
    assert_eq!(file.len().expect("asks"), 4);
    disk.rename("d/a", "d/c").expect("renames");
    disk.sync_dir("d").expect("syncs");
    assert_eq!(disk.list("d").expect("lists"), ["c"]);
    disk.remove("d/c").expect("removes");
    assert_eq!(disk.list("").expect("lists"), ["d"], "the lock is nobody's business");
    let space = disk.space().expect("asks");
    assert!(space.total_bytes > 1 << 20 && space.available_bytes <= space.total_bytes);
    meta::save(&disk, "identity", b"one").expect("saves");
    meta::save(&disk, "identity", b"two").expect("saves again");
    assert_eq!(meta::load(&disk, "identity").expect("reads").as_deref(), Some(&b"two"[..]));
    assert!(meta::load(&disk, "other").expect("reads").is_none());
}

/// Threads that run a server's jobs.
struct Workers {
    to_workers: mpsc::Sender<Job>,
    results: mpsc::Receiver<JobDone>,
    running: u32,
}

impl Workers {
    fn start(disk: &Arc<dyn Disk>) -> Workers {
        let (to_workers, jobs) = mpsc::channel::<Job>();
        let (to_engine, results) = mpsc::channel();
        let jobs = Arc::new(Mutex::new(jobs));
        for _ in 0..3 {
            let (disk, jobs, to_engine) = (Arc::clone(disk), Arc::clone(&jobs), to_engine.clone());
            thread::spawn(move || {
                loop {
                    let job = jobs.lock().expect("nobody panics").recv();
                    let Ok(job) = job else { return };
                    if to_engine.send(job.run(&*disk)).is_err() {
                        return;
                    }
                }
            });
        }
        Workers { to_workers, results, running: 0 }
    }

    /// Gives the threads the jobs that are due, and takes the results of others.
    fn turn(&mut self, server: &mut Server) {
        while let Ok(done) = self.results.try_recv() {
            self.take(server, done);
        }
        server.collect();
        for job in server.jobs.drain(..) {
            self.running += 1;
            self.to_workers.send(job).expect("workers listen");
        }
    }

    fn take(&mut self, server: &mut Server, done: JobDone) {
        self.running -= 1;
        server.engines[done.shard()].on_job_done(done, &mut server.loaded);
    }

    fn finish(&mut self, server: &mut Server) {
        self.turn(server);
        while self.running > 0 {
            let done = self.results.recv().expect("workers answer");
            self.take(server, done);
            self.turn(server);
        }
    }
}

#[test]
fn jobs_run_on_other_threads() {
    fn is_send<T: Send>() {}
    is_send::<(Engine, Log, Job, JobDone, LogBatch)>();

    let folder = Folder::new();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&folder.0).expect("a new folder"));
    let mut server = Server::open(Arc::clone(&disk), &small(2)).expect("opens");
    let mut workers = Workers::start(&disk);
    for round in 0..2000u32 {
        let (slot, key) = key(round % 48);
        let record = format!("{round} {}", "v".repeat(300)).into_bytes();
        server.apply(&Op { slot, changes: vec![Change::Put(key, record, 0)] });
        if round % 64 == 63 {
            server.commit().expect("no fault");
        }
        workers.turn(&mut server);
    }
    workers.finish(&mut server);
    assert!(
        server.engines.iter().all(|engine| engine.stats().compactions > 0 && engine.stats().failed_jobs == 0)
    );
    for number in 0..48 {
        let (slot, key) = key(number);
        let newest = (0..2000).rev().find(|round| round % 48 == number).expect("each key was written");
        let found = server.get(slot, &key).expect("readable").expect("written");
        assert!(found.starts_with(format!("{newest} ").as_bytes()));
    }
}

#[test]
fn a_checkpoint_opens_as_a_folder_of_its_own() {
    let folder = Folder::new();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&folder.0).expect("a new folder"));
    let options = small(2);
    let mut server = Server::open(Arc::clone(&disk), &options).expect("opens");
    let mut workers = Workers::start(&disk);
    let (mut rng, mut states, mut serial) = (Rng::with_seed(1), States::new(), 0);
    let mut made = Vec::new();
    let merges =
        |server: &Server| server.engines.iter().map(|engine| engine.stats().compactions).sum::<u64>();
    for round in 0..4 {
        let mut go_on = |server: &mut Server, states: &mut States| {
            if server.engines.iter().all(|engine| engine.admits().is_ok()) {
                serial += 1;
                write(server, &mut rng, states, serial);
            }
            workers.turn(server);
        };
        let before = merges(&server);
        while merges(&server) < before + 3 {
            go_on(&mut server, &mut states);
        }
        let dir = format!("checkpoint-{round}");
        assert!(server.engines.iter_mut().all(|engine| engine.checkpoint(&dir)));
        let instant = states.clone();
        let mut parts = Vec::new();
        while parts.len() < server.engines.len() {
            go_on(&mut server, &mut states);
            let done = server.engines.iter_mut().filter_map(|engine| engine.take_checkpoint());
            parts.extend(done.map(|part| part.expect("no fault")));
        }
        checkpoint::seal(&*disk, &dir, &parts, &options).expect("no fault");
        made.push((dir, instant));
    }
    workers.finish(&mut server);
    for (dir, instant) in made {
        let own = RealDisk::open(&folder.0.join(&dir)).expect("a folder like any other");
        let mut copy = Server::open(Arc::new(own), &small(3)).expect("opens");
        let found = dump(&mut copy).expect("readable");
        for (cell, state) in instant {
            assert_eq!(found[&cell], visible(&state), "cell {cell} of {dir}");
        }
    }
}

#[test]
fn open_files_are_bounded_whatever_scans_hold() {
    let folder = Folder::new();
    let disk = Arc::new(RealDisk::open(&folder.0).expect("a new folder"));
    // Each cell has its own shard, and only one shard is in use. Its share of the limit is far below the number of
    // files that a process may open.
    let mut server = Server::open(disk, &small(CELLS.into())).expect("opens");
    let slot = Slot::new(0).expect("a slot");
    let open_tables = || {
        let open = fs::read_dir("/proc/self/fd")
            .expect("Linux")
            .filter_map(|entry| entry.ok()?.path().read_link().ok());
        open.filter(|path| path.starts_with(folder.0.join("cells"))).count()
    };
    let mut scans = Vec::new();
    while server.engines[0].admits().is_ok() {
        let number = scans.len() as u32;
        let changes = vec![Change::Put(number.to_be_bytes().to_vec(), vec![7; 60], 1)];
        server.apply(&Op { slot, changes });
        server.flush();
        scans.push(server.engines[0].scan(ScanRange::slot(slot)));
        let open = open_tables();
        assert!(open <= OPEN_TABLES / usize::from(CELLS), "{open} files are open for {number} scans");
    }
    let merges = server.engines[0].stats().compactions;
    assert!(merges > 3 && server.engines[0].stats().most_tables > 30, "{:?}", server.engines[0].stats());
    // Each scan still shows what was there when it started.
    for (number, mut scan) in scans.into_iter().enumerate() {
        let mut found = Vec::new();
        while scan.next_page(1 << 20, &mut found).expect("no fault") {}
        assert_eq!(found.len(), number + 1);
    }
    server.settle();
    let stats = server.engines[0].stats();
    assert!(stats.compactions > merges && stats.most_tables < 10, "merges go on: {stats:?}");
    assert_eq!((open_tables() as u64, server.engines[0].admits()), (stats.tables, Ok(())));
}

/// Whether a read from the page cache succeeds depends on the file system. `/dev/shm` may refuse all of them.
#[test]
fn a_read_from_the_page_cache_is_whole_or_fails() {
    let in_memory = PathBuf::from(format!("/dev/shm/clockwise-store-{}", std::process::id()));
    let bytes: Vec<u8> = (0..20_000u32).map(|at| (at % 251) as u8).collect();
    for folder in [Folder::new(), Folder(in_memory)] {
        let disk = RealDisk::open(&folder.0).expect("a new folder");
        let file = disk.create("table").expect("a new file");
        file.write_at(&bytes, 0).expect("there is space");
        let plain = fs::File::open(folder.0.join("table")).expect("it was created");
        let (mut buffer, flags) = ([0; 5_000], rustix::io::ReadWriteFlags::NOWAIT);
        let is_supported =
            rustix::io::preadv2(&plain, &mut [std::io::IoSliceMut::new(&mut [0])], 0, flags).is_ok();
        assert!(!file.read_cached(&mut buffer, 16_000), "the file ends earlier");
        assert_eq!(file.read_cached(&mut buffer, 3_000), is_supported);
        if !is_supported {
            assert_eq!(file.read_at(&mut buffer, 3_000).expect("the disk works"), buffer.len());
        }
        assert_eq!(buffer, bytes[3_000..8_000]);
    }
}

#[test]
fn replaced_tables_shrink_in_slices_unless_they_have_another_name() {
    let folder = Folder::new();
    let disk = Arc::new(RealDisk::open(&folder.0).expect("free"));
    let options = Options { memtable_bytes: 64 << 20, log_bytes: 64 << 20, ..small(1) };
    let mut server = Server::open(disk.clone(), &options).expect("opens");
    let (mut record, mut slices) = (vec![0; 1 << 20], 0);
    Rng::with_seed(1).fill(&mut record);
    for table in 0..4 {
        for key in 0..5 {
            server.apply(&Op { slot: Slot::FIRST, changes: vec![Change::Put(vec![key], record.clone(), 0)] });
        }
        server.commit().expect("no fault");
        server.engines[0].freeze_all();
        server.collect();
        while let Some(job) = server.jobs.pop() {
            slices += usize::from(job.kind() == JobKind::Truncate);
            server.engines[0].on_job_done(job.run(&*disk), &mut Vec::new());
            server.collect();
        }
        if table == 0 {
            disk.link("cells/00-000000000001.sst", "kept").expect("a new name");
        }
    }
    assert!(!server.engines[0].has_replaced_tables());
    assert_eq!(slices, 3 * 3, "three tables of 5 MiB");
    assert_eq!(fs::metadata(folder.0.join("kept")).expect("it is kept").len() >> 20, 5);
}

#[test]
fn freed_segments_wait_for_another_thread_and_do_no_harm_after_a_crash() {
    let folder = Folder::new();
    let disk = Arc::new(RealDisk::open(&folder.0).expect("free"));
    let files = || disk.list("log").expect("readable").len();
    let mut server = Server::open(disk.clone(), &small(1)).expect("opens");
    server.log.removes_in_background();
    for round in 0..40 {
        server.apply(&Op { slot: Slot::FIRST, changes: vec![Change::Put(vec![1], vec![round], 0)] });
        server.commit().expect("no fault");
        server.log.turn_over().expect("no fault");
        server.engines[0].freeze_all();
        server.settle();
    }
    assert_eq!(files(), 32 + 1, "the limit, and the current segment");
    server.log.take_removal().expect("files wait")();
    assert_eq!(files(), 32);
    drop(server);
    let mut server = Server::open(disk.clone(), &small(1)).expect("opens");
    assert_eq!(server.get(Slot::FIRST, &[1]), Ok(Some(vec![39].into())));
    assert_eq!(files(), 2, "the current segment, and one for reuse");
}
