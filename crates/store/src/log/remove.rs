//! Removes the files of freed segments. Many become free together, and each removal may wait for the disk. So another thread can do
//! that, without locking the log. Errors are ignored, because the next recovery frees the file again.

use super::{Log, segment};
use clockwise_core::{Knob, knob};
use std::sync::Arc;

/// Most files that wait for the other thread: as many as the longest log has with segments of the full length.
const WAITING_FILES: Knob = knob!(WAITING_FILES, 32, 1..=2);

impl Log {
    /// Declares that the caller runs [`Log::take_removal`] whenever [`Log::wants_removing`] says so.
    pub fn removes_in_background(&mut self) {
        self.most_unused = WAITING_FILES.get();
    }

    /// Whether files wait for [`Log::take_removal`].
    pub fn wants_removing(&self) -> bool {
        !self.unused.is_empty()
    }

    /// The removal of the oldest unused file, which the caller must run.
    pub fn take_removal(&mut self) -> Option<impl FnOnce() + use<>> {
        let (number, disk) = (self.unused.pop_front()?, Arc::clone(&self.disk));
        Some(move || drop(disk.remove(&segment::path(number))))
    }

    /// Removes the file of a segment, or leaves that to the other thread.
    pub(super) fn remove(&mut self, number: u64) {
        self.unused.push_back(number);
        self.remove_unused(self.most_unused);
    }

    /// Removes unused files now, until at most this many are left.
    pub(super) fn remove_unused(&mut self, most: usize) {
        while self.unused.len() > most
            && let Some(remove) = self.take_removal()
        {
            remove();
        }
    }
}
