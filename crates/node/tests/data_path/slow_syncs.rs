//! With periodic durability no write waits for a long sync of the commit log.

use super::harness::{Cluster, wait_until};
use clockwise::{folder::Folder, server::Server};
use clockwise_core::shard::Durability;
use clockwise_store::{Disk, DiskFile, Space};
use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

#[derive(Default)]
struct Syncs {
    /// No sync of frames ends while this is set.
    are_held: AtomicBool,
    under_way: AtomicUsize,
    ended: AtomicUsize,
    /// The bytes of frames in each sync for which the thread that writes the log has waited.
    awaited: Mutex<Vec<usize>>,
}

struct Watched(Arc<dyn Disk>, Arc<Syncs>);

/// A file, with its bytes of frames that are not synced.
struct WatchedFile(Box<dyn DiskFile>, Arc<Syncs>, AtomicUsize);

impl Disk for Watched {
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(WatchedFile(self.0.create(path)?, Arc::clone(&self.1), AtomicUsize::new(0))))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(WatchedFile(self.0.open(path)?, Arc::clone(&self.1), AtomicUsize::new(0))))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.link(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn space(&self) -> io::Result<Space> {
        self.0.space()
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if bytes.starts_with(b"\x01CWB") {
            self.2.fetch_add(bytes.len(), SeqCst);
            // So long that another shard finds the log locked.
            thread::sleep(Duration::from_millis(1));
        }
        self.0.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        let (syncs, bytes @ 1..) = (&self.1, self.2.swap(0, SeqCst)) else { return Ok(()) };
        if thread::current().name() == Some("log") {
            syncs.awaited.lock().unwrap().push(bytes);
        }
        syncs.under_way.fetch_add(1, SeqCst);
        while syncs.are_held.load(SeqCst) {
            thread::sleep(Duration::from_millis(5));
        }
        syncs.under_way.fetch_sub(1, SeqCst);
        syncs.ended.fetch_add(1, SeqCst);
        Ok(())
    }
}

/// A cluster whose first server has two shards and a disk that is watched.
fn start(sync_every_ms: u64) -> (Cluster, Arc<Syncs>) {
    let mut cluster = Cluster::start_with(&[2, 1, 1], |settings| {
        (settings.durability, settings.sync_every_ms) = (Durability::Periodic, sync_every_ms);
        settings.memory_bytes = 320 << 20;
        settings.own.set("timeout-ms", "5s").unwrap();
    });
    wait_until("the server takes writes", || cluster.servers[0].plain_client().text("SET a a") == "OK");
    let (server, syncs) = (&mut cluster.servers[0], Arc::new(Syncs::default()));
    server.stop();
    let mut folder = Folder::open(&server.settings).unwrap();
    folder.disk = Arc::new(Watched(Arc::clone(&folder.disk), Arc::clone(&syncs)));
    server.handle = Some(Server::start(server.settings.clone(), folder).unwrap());
    cluster.wait_ready();
    wait_until("the server takes writes", || cluster.servers[0].plain_client().text("SET a b") == "OK");
    (cluster, syncs)
}

#[test]
#[ignore = "long: requests must meet their deadline while a sync is held"]
fn shards_that_find_the_log_locked_do_not_wait_for_its_sync() {
    let (cluster, syncs) = start(10);
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(client.text("CW.SESSION W 3"), "OK");
    syncs.are_held.store(true, SeqCst);
    let mut replies = (0..50).map(|_| client.text("MSET a 1 b 1 c 1 d 1 e 1 f 1"));
    let (failed, under_way) = (replies.find(|reply| reply != "OK"), syncs.under_way.load(SeqCst));
    syncs.are_held.store(false, SeqCst);
    assert_eq!((failed, under_way), (None, 1));
}

#[test]
#[ignore = "long: depends on the timers of the commit log"]
fn little_is_left_to_sync_at_the_end_of_a_segment() {
    let (cluster, syncs) = start(60_000);
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(client.text("CW.SESSION W 3"), "OK");
    let command = format!("SET a {}", "v".repeat(10_000));
    (0..800).for_each(|_| assert_eq!(client.text(&command), "OK"));
    let awaited = syncs.awaited.lock().unwrap().clone();
    assert!(!awaited.is_empty() && awaited.iter().all(|bytes| *bytes < 512 << 10), "{awaited:?}");
}

#[test]
#[ignore = "long: depends on the timers of the commit log"]
fn little_is_left_to_sync_when_deleted_keys_leave_the_log() {
    // Five seconds after a start the log removes its old segments, which may hold such keys.
    let (cluster, syncs) = start(8_000);
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(client.text(&format!("SET a {}", "v".repeat(300_000))), "OK");
    wait_until("the log is synced", || syncs.ended.load(SeqCst) > 0);
    let awaited = syncs.awaited.lock().unwrap().clone();
    assert!(awaited.iter().all(|bytes| *bytes < 100_000), "{awaited:?}");
}
