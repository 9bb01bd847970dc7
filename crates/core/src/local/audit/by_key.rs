//! The sender's audit of pages in key order.

use super::page::{AuditFailure, OpenPage};
use crate::{
    records::tree::{self, Item, Sum},
    records::{list_end::ListEnd, storage::JobId},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::num::Wrapping;

/// The item of a record, with the [hash of its key](tree::key_hash).
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashedItem {
    pub(crate) hash: u64,
    pub(crate) item: Item,
}

/// What the records after a cursor must add up to at this moment.
#[derive(Clone, Debug)]
struct Remainder {
    /// `None`: the start of the slot.
    after: Option<Bytes>,
    sum: Wrapping<u128>,
}

impl Remainder {
    fn includes(&self, key: &[u8]) -> bool {
        self.after.as_ref().is_none_or(|after| key > &after[..])
    }

    fn note(&mut self, key: &[u8], change: Wrapping<u128>) {
        if self.includes(key) {
            self.sum += change;
        }
    }
}

/// Follows one pass over a slot. A record that is left out stays in the remainder until the end.
#[derive(Debug)]
pub(super) struct KeyAudit {
    /// The sums whose records must all be sent; empty: all sums.
    names: Vec<u64>,
    /// At the cursor of the last request, which the peer may repeat.
    requested: Remainder,
    /// At the end of the last page.
    reached: Remainder,
    /// The sum of `reached` when the read of the open page began.
    unsent: Wrapping<u128>,
    page: Option<OpenPage<(Bytes, Wrapping<u128>)>>,
}

impl KeyAudit {
    /// Begins at the start of a slot with these sums. `None`: its tree has become too shallow for the names.
    pub(super) fn new(sums: &[Sum], names: &[u64]) -> Option<KeyAudit> {
        let sum = if names.is_empty() { tree::total(sums, Hlc::ZERO) } else { tree::total_of(sums, names)? };
        let start = Remainder { after: None, sum: Wrapping(sum) };
        Some(KeyAudit {
            names: names.to_vec(),
            requested: start.clone(),
            unsent: start.sum,
            reached: start,
            page: None,
        })
    }

    /// Goes on at the cursor of a request. False: the remainder at this cursor is not known.
    pub(super) fn resume(&mut self, after: &Bytes) -> bool {
        self.page = None;
        if self.reached.after.as_ref() == Some(after) {
            self.requested = self.reached.clone();
        }
        self.reached = self.requested.clone();
        self.reached.after.as_ref() == Some(after)
    }

    /// Like [`KeyAudit::resume`], if this job reads the page at the cursor already.
    pub(super) fn adopt_page(&mut self, after: &Bytes, job: JobId) -> bool {
        let fits = self.reached.after.as_ref() == Some(after)
            && self.page.as_ref().is_some_and(|page| page.job == job);
        if fits {
            self.requested = self.reached.clone();
        }
        fits
    }

    /// Whether the last request was for the start of the slot.
    pub(super) fn is_first_request(&self) -> bool {
        self.requested.after.is_none()
    }

    pub(super) fn begin_page(&mut self, job: JobId) {
        (self.unsent, self.page) = (self.reached.sum, Some(OpenPage::new(job)));
    }

    pub(super) fn record_changed(&mut self, key: &[u8], old: HashedItem, new: HashedItem) {
        let change = self.value(new) - self.value(old);
        self.requested.note(key, change);
        self.reached.note(key, change);
        if let Some(page) = &mut self.page
            && change.0 != 0
            && self.reached.includes(key)
        {
            page.note((Bytes::copy_from_slice(key), change));
        }
    }

    /// Returns the sum of the records that were not sent.
    pub(super) fn end_page(
        &mut self,
        job: JobId,
        sent: &[HashedItem],
        end: &ListEnd<Bytes>,
    ) -> Result<u128, AuditFailure> {
        let changes = OpenPage::close(&mut self.page, job)?;
        let sum = sent.iter().fold(self.unsent, |sum, item| sum - self.value(*item));
        match end {
            ListEnd::Complete => {}
            ListEnd::More(last) => {
                // A copy, so that the values of the page are freed.
                self.reached = Remainder { after: Some(Bytes::copy_from_slice(last)), sum };
                changes.into_iter().for_each(|(key, change)| self.reached.note(&key, change));
            }
        }
        Ok(sum.0)
    }

    fn value(&self, HashedItem { hash, item }: HashedItem) -> Wrapping<u128> {
        Wrapping(if self.names.is_empty() || tree::holds(&self.names, item, hash) { item.digest } else { 0 })
    }
}
