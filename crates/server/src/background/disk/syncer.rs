//! A thread that syncs the commit log under periodic durability. In that mode writes are acknowledged before their
//! sync, so the log thread must stay free to write them. At most one sync is under way.

use crate::state::{Shared, queues::LogMessage};
use clockwise_store::Syncing;
use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

/// A sync that has ended.
pub(super) struct Synced {
    pub(super) syncing: Syncing,
    pub(super) result: io::Result<()>,
    pub(super) took: Duration,
}

/// Syncs on the calling thread.
pub(super) fn sync(syncing: Syncing) -> Synced {
    let began = Instant::now();
    let result = syncing.file.as_ref().map_or(Ok(()), |file| file.sync());
    Synced { syncing, result, took: began.elapsed() }
}

/// The handle of the sync thread. The thread ends when this is dropped.
pub(super) struct Syncer {
    begun: SyncSender<Syncing>,
    ended: Receiver<Synced>,
    is_busy: bool,
}

impl Drop for Syncer {
    /// Waits for a running sync, so that no log file stays open after an error.
    fn drop(&mut self) {
        if self.is_busy {
            let _counts_no_more = self.ended.recv();
        }
    }
}

impl Syncer {
    pub(super) fn start(shared: &Arc<Shared>) -> io::Result<Syncer> {
        let ((begun, to_do), (done, ended)) = (sync_channel(1), sync_channel(1));
        let shared = Arc::clone(shared);
        thread::Builder::new().name("log-sync".to_owned()).spawn(move || {
            let _guard = shared.panic_guard("the thread that syncs the log");
            for syncing in to_do {
                if done.send(sync(syncing)).is_ok() {
                    shared.log.post(LogMessage::Touched);
                }
            }
        })?;
        Ok(Syncer { begun, ended, is_busy: false })
    }

    /// Whether a sync has begun whose result has not been taken yet.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Begins a sync. The log thread is woken when it ends.
    pub(super) fn begin(&mut self, syncing: Syncing) {
        self.is_busy = true;
        self.begun.send(syncing).expect("the thread runs until this is dropped");
    }

    /// The result of the sync that has begun, once it has ended.
    pub(super) fn take(&mut self, waits: bool) -> Option<Synced> {
        let synced = match self.is_busy && waits {
            true => self.ended.recv().expect("the thread runs until this is dropped"),
            false => self.ended.try_recv().ok()?,
        };
        self.is_busy = false;
        Some(synced)
    }
}
