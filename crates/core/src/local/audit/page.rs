//! A page that storage reads for an audited transfer.

use crate::{Knob, knob, records::storage::JobId};
use alloc::vec::Vec;

/// After more writes to a slot during the read of one page, the page is requested again.
const CHANGES_PER_PAGE: Knob = knob!(CHANGES_PER_PAGE, 65_536, 4..=16);

/// Why a page must not be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AuditFailure {
    /// The records do not add up to the sums.
    Mismatch,
    /// The audit cannot tell, for example because a later request has replaced this one.
    Inconclusive,
}

/// A page has the records from when its read began. Whether a later change concerns the next page shows only when this one has ended.
#[derive(Debug)]
pub(super) struct OpenPage<Change> {
    pub(super) job: JobId,
    changes: Vec<Change>,
    has_overflowed: bool,
}

impl<Change> OpenPage<Change> {
    pub(super) fn new(job: JobId) -> OpenPage<Change> {
        OpenPage { job, changes: Vec::new(), has_overflowed: false }
    }

    pub(super) fn note(&mut self, change: Change) {
        if self.changes.len() < CHANGES_PER_PAGE.get() {
            self.changes.push(change);
        } else {
            self.has_overflowed = true;
        }
    }

    /// Ends the open page if it is this job's, and returns all changes since its read began.
    pub(super) fn close(open: &mut Option<Self>, job: JobId) -> Result<Vec<Change>, AuditFailure> {
        match open.take_if(|page| page.job == job) {
            Some(page) if !page.has_overflowed => Ok(page.changes),
            _ => Err(AuditFailure::Inconclusive),
        }
    }
}
