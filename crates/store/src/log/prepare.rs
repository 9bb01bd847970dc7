//! Prepares the next segment on another thread, without locking the log. All other changes of the
//! log, and errors, are left to the log thread.

use super::{Log, NextSegment};
use crate::{
    disk::Disk,
    error::{LogError, is_full_or_read_only},
    shortage::Shortage,
};
use clockwise_core::{Knob, knob};
use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
};

/// After how many bytes of zeros a prepared segment is synced, so that no sync has much to do.
const BLANK_SYNC_BYTES: Knob<u64> = knob!(BLANK_SYNC_BYTES, 1 << 20, 4_096..=8_192);
/// The next segment is prepared this many times as fast as the second half of the current one fills. So it is ready in time,
/// and a write that needs it early waits only briefly.
const BLANK_PACE: u64 = 3;
/// At least this many bytes of the next segment are prepared at a time.
const BLANK_STEP_BYTES: Knob<u64> = knob!(BLANK_STEP_BYTES, 64 * 1024, 4_096..=4_096);

/// One step in preparing the next segment.
pub struct Preparing {
    disk: Arc<dyn Disk>,
    next: Arc<Mutex<NextSegment>>,
    shortage: Arc<Shortage>,
    length: u64,
    goal: u64,
}

impl Preparing {
    /// Creates the file if there is none yet. Otherwise fills it with zeros up to the goal, by at least one small step. A write
    /// that needs the next segment meanwhile waits for this step.
    pub fn run(&self) -> io::Result<()> {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let _no_loans = self.shortage.exclude_loans(&*self.disk);
        let Some(blank) = &mut next.blank else {
            // Creating the file is a whole step. Under bulk writes the preparation ends here.
            return next.make(&*self.disk, self.length);
        };
        let before = blank.ready;
        let filled = blank.fill(self.goal.max(before + BLANK_STEP_BYTES.get()));
        let sync = before / BLANK_SYNC_BYTES.get() != blank.ready / BLANK_SYNC_BYTES.get();
        let synced = if sync { blank.sync() } else { Ok(()) };
        filled.and(synced)
    }
}

impl Log {
    /// Declares that writes do not wait for syncs. New segments are then not filled with zeros where space can be reserved:
    /// zeros make syncs faster, but cost milliseconds of CPU and disk time.
    pub fn syncs_in_background(&mut self) {
        self.syncs_are_awaited = false;
    }

    /// The next step in preparing the next segment. The preparation starts when the current one is half full, and advances a little faster
    /// than the current segment fills. The caller must run the step and pass the result to [`Log::end_preparing`].
    pub fn begin_preparing(&mut self) -> Option<Preparing> {
        let (ready, goal) = self.prepared()?;
        if ready > goal {
            return None;
        }
        let (disk, next) = (Arc::clone(&self.disk), Arc::clone(&self.next));
        Some(Preparing { disk, next, shortage: Arc::clone(&self.shortage), length: self.next_length(), goal })
    }

    /// Whether it is time for [`Log::begin_preparing`]. Waits until there is enough to do, so that no thread is woken
    /// for little.
    pub fn wants_preparing(&self) -> bool {
        let slack = BLANK_SYNC_BYTES.get().min(self.current.length / 8);
        self.prepared().is_some_and(|(ready, goal)| ready + slack <= goal)
    }

    /// How far the next segment is prepared, and how far it should be; `None` if there is nothing to do.
    fn prepared(&self) -> Option<(u64, u64)> {
        let goal = self.current.end.checked_sub(self.current.length / 2)?.saturating_mul(BLANK_PACE);
        // If the lock is taken, a segment is being prepared.
        let next = self.next.try_lock().ok()?;
        let wants_zeros = self.syncs_are_awaited && !self.in_bulk;
        let ready = match &next.blank {
            Some(blank) if blank.ready >= blank.length || !wants_zeros && blank.is_whole() => return None,
            Some(blank) => blank.ready,
            None => 0,
        };
        self.failed.is_none().then_some((ready, goal))
    }

    /// Takes the result of a step of the preparation.
    pub fn end_preparing(&mut self, result: io::Result<()>) -> Result<(), LogError> {
        match result {
            // The segment is not needed yet, and there may be space by the time it is needed.
            Err(error) if is_full_or_read_only(error.kind()) => Ok(()),
            other => self.unless_failed(|_| other.map_err(LogError::of("preparing a segment"))),
        }
    }

    /// Runs the next step of the preparation, if it is due.
    pub fn prepare(&mut self) -> Result<(), LogError> {
        let Some(preparing) = self.begin_preparing() else { return Ok(()) };
        self.end_preparing(preparing.run())
    }
}
