//! A thread that prepares the next segment of the commit log before it is needed, and removes freed ones. Creating or removing a file
//! waits for the disk, and no write or sync of the log should wait for that.

use super::jobs::rest;
use crate::state::{Shared, queues::LogQueue};
use clockwise_store::{Log, LogError};
use std::{
    io,
    sync::{
        Arc,
        mpsc::{SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Instant,
};

/// The handle of the thread that prepares segments. Dropping this ends the thread and waits for its end.
pub(super) struct Preparer {
    wake: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Preparer {
    pub(super) fn start(shared: &Arc<Shared>) -> io::Result<Preparer> {
        let (wake, woken) = sync_channel(1);
        let shared = Arc::clone(shared);
        let thread = thread::Builder::new().name("log-next".to_owned()).spawn(move || {
            let _guard = shared.panic_guard("the thread that prepares the log");
            for () in woken {
                if let Err(error) = prepare_and_remove(&shared.log) {
                    shared.lifecycle.fail(error.to_string());
                }
            }
        })?;
        Ok(Preparer { wake: Some(wake), thread: Some(thread) })
    }

    /// Tells the thread to check whether a segment must be prepared or removed.
    pub(super) fn wake(&self) {
        if let Some(wake) = &self.wake {
            let _looks_again_if_it_is_awake = wake.try_send(());
        }
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            let _told_by_its_guard = thread.join();
        }
    }
}

/// Removes the files that wait for that. The next segment comes first, because writes may soon need it.
fn prepare_and_remove(queue: &LogQueue) -> Result<(), LogError> {
    loop {
        prepare(queue)?;
        let removal = queue.log().as_mut().and_then(Log::take_removal);
        let Some(remove) = removal else { return Ok(()) };
        let began = Instant::now();
        remove();
        rest(began);
    }
}

/// Prepares segments until enough of them are ready, or the disk is full.
fn prepare(queue: &LogQueue) -> Result<(), LogError> {
    loop {
        let begun = queue.log().as_mut().and_then(Log::begin_preparing);
        let Some(preparing) = begun else { return Ok(()) };
        let result = preparing.run();
        let failed = result.is_err();
        queue.log().as_mut().expect("this thread ends before the log is closed").end_preparing(result)?;
        if failed {
            return Ok(());
        }
    }
}
