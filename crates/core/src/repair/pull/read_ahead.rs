//! A source reads the next page of a large slot while the receiver stores the last one.

use super::page::PageFill;
use crate::{
    Knob, knob,
    local::{audit::Transfer, replica::Context},
    protocol::message::{ListEnd, Stamp},
    records::storage::{JobId, Page},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Pages that a shard reads ahead at a time. Many slots keep the receiver busy without that.
const AHEAD_PAGES: Knob = knob!(AHEAD_PAGES, 4, 1..=2);
/// After a smaller page nothing is read ahead: its read is short.
const AHEAD_BYTES: Knob = knob!(AHEAD_BYTES, 32 * 1024, 0..=16);
/// A page that nobody asks for is dropped after this long.
const KEPT_MS: u64 = 1_000;

#[derive(Debug)]
struct EarlyPage {
    transfer: Transfer,
    job: JobId,
    /// From before the read.
    stamp: Stamp,
    began_ms: u64,
    /// `None` during the read.
    page: Option<Page>,
}

/// The pages that are not requested yet.
#[derive(Debug, Default)]
pub(super) struct ReadAhead(Vec<EarlyPage>);

impl ReadAhead {
    /// Reads on after a page that is about to be sent. The caller has checked that a request would be served now.
    pub(super) fn begin(&mut self, fill: &PageFill, cx: &mut Context<'_>) {
        if let ListEnd::More(last) = &fill.page.end
            && fill.bytes >= AHEAD_BYTES.get()
            && self.0.len() < AHEAD_PAGES.get()
        {
            let (transfer, began_ms) = (fill.transfer, cx.now.mono_ms);
            let (stamp, job) = (cx.stamp(transfer.slot), fill.read(Some(last.clone()), cx));
            self.0.push(EarlyPage { transfer, job, stamp, began_ms, page: None });
        }
    }

    /// Returns false if the page was not read ahead.
    pub(super) fn keep(&mut self, page: &Page) -> bool {
        let Some(early) = self.0.iter_mut().find(|early| early.job == page.job) else { return false };
        early.page = Some(page.clone());
        true
    }

    /// The read that answers a request, with its page if it has ended.
    pub(super) fn take(
        &mut self,
        transfer: Transfer,
        after: Option<&Bytes>,
        cx: &mut Context<'_>,
    ) -> Option<(JobId, Option<Page>)> {
        let early = self.0.remove(self.0.iter().position(|early| early.transfer == transfer)?);
        let fits = early.stamp == cx.stamp(transfer.slot) && transfer.adopt_page(after?, early.job, cx);
        fits.then_some((early.job, early.page))
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|early| now_ms < early.began_ms + KEPT_MS);
    }
}
