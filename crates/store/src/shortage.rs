//! What the log and the engines share to recover from a disk without free space. Only flushes free the log, and they need space themselves.
//! So those that free the oldest segment borrow it from the [`spare`] file.

use crate::{disk::Disk, error::is_full_or_read_only, spare};
use std::{
    io,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU16, Ordering::Relaxed},
    },
};

#[derive(Default)]
pub(crate) struct Shortage {
    /// The cells with unflushed changes in the oldest closed segment, one bit each.
    blocking_cells: AtomicU16,
    is_reported: AtomicBool,
    /// Whether the spare file lacks space that was borrowed. Locked during a loan.
    is_owed: Mutex<bool>,
}

impl Shortage {
    pub(crate) fn set_blocking_cells(&self, cells: u16) {
        self.blocking_cells.store(cells, Relaxed);
    }

    /// Whether the oldest segment waits for a flush of this cell.
    pub(crate) fn is_blocking(&self, cell: u16) -> bool {
        (self.blocking_cells.load(Relaxed) >> cell) & 1 == 1
    }

    /// Asks the log to remove the files that it keeps for reuse.
    pub(crate) fn report(&self) {
        self.is_reported.store(true, Relaxed);
    }

    pub(crate) fn take_report(&self) -> bool {
        self.is_reported.swap(false, Relaxed)
    }

    /// Runs `act`. If it lacks space, it runs again with all but `floor_bytes` of the spare file. When it fails, it must free what it took.
    pub(crate) fn with_loan<T>(
        &self,
        disk: &dyn Disk,
        floor_bytes: u64,
        mut act: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = act();
        if result.as_ref().is_err_and(|error| is_full_or_read_only(error.kind())) {
            let mut is_owed = self.lock();
            if spare::give_back(disk, u64::MAX, floor_bytes) {
                result = act();
                *is_owed = spare::keep(disk).is_err();
            }
        }
        result
    }

    /// The log holds this guard while it allocates, so it gets neither borrowed space nor space that the spare file is owed.
    pub(crate) fn exclude_loans(&self, disk: &dyn Disk) -> MutexGuard<'_, bool> {
        let mut is_owed = self.lock();
        *is_owed = *is_owed && spare::keep(disk).is_err();
        is_owed
    }

    /// Refills the spare file after a loan, as far as there is space. Does not wait for the log.
    pub(crate) fn repay(&self, disk: &dyn Disk) {
        if let Ok(mut is_owed) = self.is_owed.try_lock() {
            *is_owed = *is_owed && spare::keep(disk).is_err();
        }
    }

    /// Leaves the refill to the next start.
    pub(crate) fn defer_repayment(&self) {
        *self.lock() = false;
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        self.is_owed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
