//! Takes the place of `page_cache.rs` and `policy.rs` on other systems. Every call fails, as it does where Linux refuses it.

use std::{io, os::fd::BorrowedFd};

/// Always fails.
pub fn is_in_page_cache(_file: BorrowedFd<'_>, _offset: u64, _length: usize) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The scheduling policies of Linux.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// `SCHED_OTHER`.
    Normal,
    /// `SCHED_BATCH`.
    Batch,
}

impl Policy {
    /// Always `None`.
    pub fn of_thread() -> Option<Policy> {
        None
    }

    /// Always fails.
    pub fn apply(self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
