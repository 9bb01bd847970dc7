//! Fetches a slot from all its other owners concurrently, page by page.
//!
//! A *source* is another owner. If its copy is complete, it sends its records. If it is rebuilding the slot itself, it
//! sends only its buffer, because it has already offered its older data to the other owners.
//!
//! Fetching ends when all reachable owners have sent everything under the same GC watermark. There must be at least N −
//! ⌊N/2⌋ of them (two of three, three of five), and one must be complete. While a layout change copies slots, a new
//! owner needs only a single complete source.

use super::{
    pending::{ItemOutcome, PendingRequests, WaitFor},
    throttle::{FetchBudget, is_moving_here},
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap, small_sort::SmallSort},
    bug::Bug,
    limits::{CELLS, REBUILD_AGAIN_MS},
    local::audit::PageReceipt,
    local::replica::{Context, report_receipt},
    protocol::message::{Body, Exchange, ListEnd, Stamp, Watermarks},
    records::slot::Slot,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Where the fetch from one source stands.
#[derive(PartialEq, Eq, Debug, Default)]
enum SourceState {
    /// The next page can be requested.
    #[default]
    Idle,
    Requested {
        session: u64,
    },
    /// A page is being stored. If one of its items fails, the page is requested again.
    Storing {
        end: ListEnd<Bytes>,
        open_items: usize,
        has_failed: bool,
    },
    /// The source is asked again after a pause.
    Failed,
    /// Everything that the source has is stored here.
    Done,
}

/// Progress in fetching from one source.
#[derive(Debug, Default)]
pub(super) struct SourceProgress {
    state: SourceState,
    /// The incarnation in which the source began to send records; `None` if it has sent none.
    pub(super) incarnation: Option<u32>,
    /// Everything up to this key is stored here.
    after: Option<Bytes>,
    pub(super) receipt: PageReceipt,
}

impl SourceProgress {
    /// Only a complete copy sends records. Any other sends its buffer.
    pub(super) fn has_sent_records(&self) -> bool {
        self.incarnation.is_some()
    }

    fn is_done(&self) -> bool {
        self.state == SourceState::Done
    }

    fn is_busy(&self) -> bool {
        matches!(self.state, SourceState::Requested { .. } | SourceState::Storing { .. })
    }

    fn request_page(
        &mut self,
        slot: Slot,
        owner: MemberNumber,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) {
        let session = cx.next_request_id();
        let meta = cx.stored_meta(slot);
        let watermarks = Watermarks { fence: meta.fence, watermark: meta.watermark };
        self.state = SourceState::Requested { session };
        self.receipt.note_request(self.after.as_ref());
        pending.fetches.insert(session, (slot, owner));
        let request = Exchange::Rebuild { session, watermarks, after: self.after.clone() };
        cx.send(owner, Some(slot), 0, Body::Exchange(request));
    }

    pub(super) fn request_failed(&mut self, session: u64) {
        if self.state == (SourceState::Requested { session }) {
            self.state = SourceState::Failed;
        }
    }

    /// One item more is counted, which the caller ends when all lookups have started.
    pub(super) fn begin_storing(&mut self, items: usize, end: ListEnd<Bytes>) {
        self.state = SourceState::Storing { end, open_items: items + 1, has_failed: false };
    }

    /// Returns whether that was the last item of its page.
    pub(super) fn item_ended(&mut self, outcome: ItemOutcome, bug: Bug) -> bool {
        let SourceState::Storing { end, open_items, has_failed } = &mut self.state else { return false };
        *open_items -= 1;
        *has_failed |= outcome == ItemOutcome::Failed;
        if *open_items > 0 {
            return false;
        }
        self.state = match end {
            _ if *has_failed => SourceState::Failed,
            _ if bug.is(Bug::CursorDropped) => SourceState::Done,
            ListEnd::More(last) => {
                self.after = Some(last.clone());
                SourceState::Idle
            }
            ListEnd::Complete => SourceState::Done,
        };
        true
    }
}

/// What happens to a page of records.
pub(super) enum PageVerdict {
    Join,
    Reject,
    /// All records fetched so far are dropped and fetched again, and this page too.
    StartOver,
}

/// Progress in fetching a slot.
#[derive(Debug)]
pub(super) struct Fetching {
    /// Identifies this attempt within the process.
    pub(super) attempt: u64,
    /// Whether the slot has the write fence and GC watermark of a complete owner.
    pub(super) has_watermarks: bool,
    pub(super) sources: SmallMap<MemberNumber, SourceProgress>,
    /// When sources that were not complete are asked again, in monotonic milliseconds.
    retry_ms: Option<u64>,
}

impl Fetching {
    pub(super) fn new(attempt: u64, has_watermarks: bool) -> Fetching {
        Fetching { attempt, has_watermarks, sources: SmallMap::new(), retry_ms: None }
    }

    /// Answers did not arrive in time. The sources are asked again. A page that is being stored stays, because its lookups will end.
    pub(super) fn time_out(&mut self) {
        for source in self.sources.values_mut() {
            if matches!(source.state, SourceState::Idle | SourceState::Requested { .. }) {
                source.state = SourceState::Failed;
            }
        }
    }

    /// Asks sources for their next pages. `Ok`: everything is here. `awaited` gets the owners that have not sent everything.
    pub(super) fn advance(
        &mut self,
        slot: Slot,
        awaited: &mut Vec<MemberNumber>,
        pending: &mut PendingRequests,
        budget: &FetchBudget,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        let (owners, is_move) = (cx.other_owners(slot), is_moving_here(slot, cx));
        let mut chosen = Vec::from_iter(owners.iter().copied().filter(|&owner| cx.liveness.is_live(owner)));
        self.check_receipts(slot, cx);
        if is_move {
            chosen = self.only_source(slot, chosen, cx).into_iter().collect();
        }
        let mut is_throttled = false;
        for &owner in &chosen {
            let source = self.sources.entry(owner).or_default();
            if source.state != SourceState::Idle {
                continue;
            }
            // The budget is checked for each page, because a slot may have thousands of them.
            if budget.allows(pending, cx) && (!is_move || budget.moves.allows()) && cx.may_fetch_from(owner) {
                source.request_page(slot, owner, pending, cx);
            } else {
                is_throttled = true;
            }
        }
        let is_done = |owner: &MemberNumber| self.sources.get(owner).is_some_and(SourceProgress::is_done);
        let (done, not_done): (Vec<_>, Vec<_>) = owners.into_iter().partition(is_done);
        *awaited = not_done;
        if self.sources.values().any(SourceProgress::is_busy) {
            return Err(WaitFor::Answer);
        }
        if is_throttled {
            return Err(if budget.allows(pending, cx) { WaitFor::RateLimit } else { WaitFor::Budget });
        }
        let has_complete_source =
            self.sources.values().any(|source| source.is_done() && source.has_sent_records());
        // This server may have been part of a write quorum and has lost its copy, so the sources must overlap every quorum.
        if has_complete_source && chosen.iter().all(is_done) && (is_move || cx.cover_quorums(slot, &done)) {
            return Ok(());
        }
        for source in self.sources.values_mut().filter(|source| source.state == SourceState::Failed) {
            source.state = SourceState::Idle;
        }
        if !has_complete_source {
            self.retry_incomplete_sources(cx.now.mono_ms);
        }
        Err(WaitFor::Backoff)
    }

    /// Judges a page of records with a valid stamp. `watermark` is the GC watermark of the records fetched so far.
    pub(super) fn judge_page(&mut self, stamp: Stamp, watermark: Hlc, bug: Bug) -> PageVerdict {
        let Some(source) = self.sources.get_mut(&stamp.sender) else { return PageVerdict::Reject };
        if !source.has_sent_records() && source.after.is_some() {
            // So far the source has sent its buffer, so this page only has records after the last buffered key. The
            // source must start again with its first record.
            source.after = None;
            return PageVerdict::Reject;
        }
        let has_new_incarnation = source.incarnation.is_some_and(|known| known != stamp.incarnation);
        let are_records_outdated = stamp.watermark > watermark
            && self.sources.values().any(SourceProgress::has_sent_records)
            && !bug.is(Bug::FillKeptAboveItsLine);
        if has_new_incarnation || are_records_outdated { PageVerdict::StartOver } else { PageVerdict::Join }
    }

    /// The single source of a slot that a layout change copies. A source that has begun to send stays. Otherwise the
    /// choice rotates by slot and by new owner, to spread the work. Owners in the same data centre come first.
    fn only_source(&self, slot: Slot, mut live: Vec<MemberNumber>, cx: &Context<'_>) -> Option<MemberNumber> {
        if !live.is_empty() {
            let holders = cx.layout_record.holders(slot).iter();
            let rank =
                holders.filter(|it| **it < cx.config.me && !cx.layout.owners(slot).contains(it)).count();
            let first = (usize::from(slot.number() / CELLS) + rank) % live.len();
            live.rotate_left(first);
            live.small_sort_by_key(|&owner| !cx.is_near(owner));
        }
        live.retain(|owner| self.sources.get(owner).is_none_or(|source| source.state != SourceState::Failed));
        let has_begun = |source: &SourceProgress| {
            source.has_sent_records()
                || matches!(source.state, SourceState::Requested { .. } | SourceState::Done)
        };
        let begun = live.iter().find(|owner| self.sources.get(owner).is_some_and(has_begun));
        begun.or(live.first()).copied()
    }

    /// Rule R105: a source is done only if its receipt agrees. Otherwise it is fetched again after a pause.
    fn check_receipts(&mut self, slot: Slot, cx: &mut Context<'_>) {
        for (&owner, source) in self.sources.iter_mut().filter(|(_, source)| source.is_done()) {
            report_receipt(slot, owner, source.receipt.is_complete(), cx);
            if !source.receipt.is_complete() {
                (source.state, source.after) = (SourceState::Failed, None);
                source.receipt = PageReceipt::default();
            }
        }
    }

    /// No source is complete: asks the sources again later, because an operator may declare a copy complete or restore it.
    fn retry_incomplete_sources(&mut self, now_ms: u64) {
        match self.retry_ms {
            Some(retry_ms) if now_ms < retry_ms => return,
            Some(_) => self.sources.retain(|_, source| !source.is_done()),
            None => {}
        }
        self.retry_ms = Some(now_ms + REBUILD_AGAIN_MS);
    }
}
