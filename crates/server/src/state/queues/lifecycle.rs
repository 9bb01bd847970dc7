//! Whether the server is running, stopping or stopped, and why.
//!
//! Any thread may ask for a stop or report a failure. Only the first failure counts. One thread, the supervisor, waits
//! for either and then stops the other threads in order.

use crate::system::sync::Mutex;
use std::sync::{
    Condvar, PoisonError,
    atomic::{AtomicBool, AtomicU16, Ordering::Relaxed},
};

/// How a server ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Exit {
    /// A clean stop: everything that was acknowledged is on disk, and the folder says so.
    Clean,
    /// A fatal failure, with its reason.
    Failed(String),
    /// The data folder must never serve again, for this reason.
    Retired(String),
}

#[derive(Debug, Default)]
struct Phase {
    stop: bool,
    failure: Option<String>,
    is_retired: bool,
    exit: Option<Exit>,
}

/// The phase of the server, on which threads can wait.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    phase: Mutex<Phase>,
    changed: Condvar,
    stopping: AtomicBool,
    was_ready: AtomicBool,
    awaits_upgrade: AtomicBool,
    drained_shards: AtomicU16,
}

impl Lifecycle {
    /// Asks for a clean stop.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Relaxed);
        self.phase.lock().stop = true;
        self.changed.notify_all();
    }

    /// Whether the server takes no writes yet, because its data folder is that of an older release.
    pub(crate) fn awaits_upgrade(&self) -> bool {
        self.awaits_upgrade.load(Relaxed)
    }

    pub(crate) fn set_awaits_upgrade(&self, awaits: bool) {
        self.awaits_upgrade.store(awaits, Relaxed);
    }

    /// Reports that the server cannot go on.
    pub(crate) fn fail(&self, why: String) {
        self.stopping.store(true, Relaxed);
        let mut phase = self.phase.lock();
        if phase.failure.is_none() {
            tracing::error!(%why, "stopping: this server cannot go on");
            phase.failure = Some(why);
        }
        drop(phase);
        self.changed.notify_all();
    }

    /// Waits for so long, unless the server fails.
    pub(crate) fn wait_for_failure(&self, most: std::time::Duration) {
        drop(self.changed.wait_timeout_while(self.phase.lock(), most, |phase| phase.failure.is_none()));
    }

    /// Ends the server, because it has left the cluster.
    pub(crate) fn end_left(&self) {
        self.retire(
            "this server has left the cluster and serves nothing any more. Keep its data folder until `clockwise status` says \
             that the others are complete"
                .to_owned(),
        );
    }

    /// Stops the server, because a peer has met a later process of this server.
    pub(crate) fn end_outlived(&self) {
        self.retire(
            "another server has met a later process of this one: the data folder is a copy, or was set back to an \
             older state. Its data must not be served again: `clockwise rejoin` makes an empty folder that the others fill"
                .to_owned(),
        );
    }

    fn retire(&self, why: String) {
        self.phase.lock().is_retired = true;
        self.fail(why);
    }

    /// Whether the data folder must never serve again.
    pub(crate) fn is_retired(&self) -> bool {
        self.phase.lock().is_retired
    }

    /// Whether a stop was asked for.
    pub(crate) fn stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// Counts one more shard as drained: it has nothing in flight with other servers.
    pub(crate) fn note_drained(&self) {
        self.drained_shards.fetch_add(1, Relaxed);
    }

    pub(crate) fn drained_shards(&self) -> u16 {
        self.drained_shards.load(Relaxed)
    }

    /// Whether the server has reported before that it is ready.
    pub(crate) fn was_ready(&self) -> bool {
        self.was_ready.load(Relaxed)
    }

    pub(crate) fn note_ready(&self) {
        self.was_ready.store(true, Relaxed);
    }

    /// The first failure, if there was one.
    pub(crate) fn failure(&self) -> Option<String> {
        self.phase.lock().failure.clone()
    }

    /// Waits until somebody asks for a stop or reports a failure.
    pub(crate) fn wait_for_stop(&self) {
        drop(self.changed.wait_while(self.phase.lock(), |phase| !phase.stop && phase.failure.is_none()));
    }

    /// Reports how the server ended.
    pub(crate) fn end(&self, exit: Exit) {
        self.phase.lock().exit = Some(exit);
        self.changed.notify_all();
    }

    /// Waits for the end.
    pub(crate) fn wait_for_end(&self) -> Exit {
        let phase = self.changed.wait_while(self.phase.lock(), |phase| phase.exit.is_none());
        phase.unwrap_or_else(PoisonError::into_inner).exit.clone().expect("the wait has ended")
    }
}
