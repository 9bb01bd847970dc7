//! Requests with which another thread reads this server's copies of slots, and the limit on such threads.

use bytes::Bytes;
use clockwise_admin::verify::protocol::Unreadable;
use clockwise_core::{
    records::storage::{Page, PageLimit},
    records::{key::Database, slot::Slot},
    time::hlc::Hlc,
};
use std::sync::{Arc, mpsc::Sender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most reports about keys, and parts of other servers' reports, that a server makes at a time.
pub(crate) const KEY_REPORTS: usize = 16;

/// A request to the shard that owns the slots. A shard that cannot answer drops `reply`.
#[derive(Debug)]
pub(crate) enum CopyRead {
    /// What this server has of each slot. `database`: `None` means all.
    States { slots: Vec<Slot>, database: Option<Database>, reply: Sender<Vec<(Slot, CopyState)>> },
    /// The records of a slot after a key.
    Page { slot: Slot, after: Option<Bytes>, reply: Sender<Page> },
    /// Records for `CW.VERIFY`. `facts` is answered first, and `reply` only if the slot can be read.
    Stored { slot: Slot, part: StoredPart, facts: Sender<Result<SlotFacts, Unreadable>>, reply: Sender<Page> },
}

/// Some records of a slot.
#[derive(Debug)]
pub(crate) enum StoredPart {
    Page {
        after: Option<Bytes>,
        limit: PageLimit,
    },
    /// The answer is a page with at most one record, without its key.
    Key(Bytes),
}

/// What an owner knows of a slot beside its records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotFacts {
    pub(crate) live: u64,
    pub(crate) watermark: Hlc,
}

/// What a server has of a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyState {
    /// The server does not own the slot, or its copy is not complete.
    Lacking,
    Empty,
    MayHaveKeys,
}

/// Counts the reports that are being made.
#[derive(Debug)]
pub(crate) struct ReportPermits(Arc<Semaphore>);

impl Default for ReportPermits {
    fn default() -> ReportPermits {
        ReportPermits(Arc::new(Semaphore::new(KEY_REPORTS)))
    }
}

impl ReportPermits {
    /// `None`: too many reports are being made.
    pub(crate) fn take(&self) -> Option<OwnedSemaphorePermit> {
        let permit = self.take_for_part()?;
        // Otherwise servers that are full of their own reports would refuse each other's parts, and no scan would move on.
        (self.0.available_permits() >= KEY_REPORTS / 2).then_some(permit)
    }

    /// Like [`Self::take`], for a part of another server's report. Half of the permits are only for parts.
    pub(crate) fn take_for_part(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_owned().ok()
    }
}
