//! Fetches a slot from its other owners, page by page. One sends all its records, and the others prove that they have no more (rule R110).
//!
//! A *source* is another owner. If its copy is complete, it sends its records. If it is rebuilding the slot itself, it
//! sends only its buffer, because it has already offered its older data to the other owners.
//!
//! Fetching ends when all reachable owners have sent everything under the same GC watermark. There must be at least N −
//! ⌊N/2⌋ of them (two of three, three of five), and one must be complete. While a layout change copies slots, a new
//! owner needs only a single complete source.

use super::{
    pending::{PendingRequests, WaitFor},
    presizing::Presizing,
    progress::{FetchScope, SourceProgress, SourceState},
    throttle::{FetchBudget, is_moving_here},
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap, small_sort::SmallSort},
    bug::Bug,
    limits::{CELLS, REBUILD_AGAIN_MS},
    local::replica::{Context, report_receipt},
    protocol::message::Stamp,
    records::{slot::Slot, version::Record},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Writes that are this much older than a fetch have usually reached all owners.
const SETTLED_MS: u64 = 3_000;

/// The sum of the fetched records that have not changed after `since`.
#[derive(Debug)]
pub(super) struct OlderRecords {
    pub(super) since: Hlc,
    pub(super) sum: u128,
}

impl OlderRecords {
    /// What a record adds to the sum.
    pub(super) fn digest(&self, slot: Slot, key: &[u8], record: &Record, cx: &Context<'_>) -> u128 {
        if record.hi <= self.since { cx.item(slot, key, record).digest } else { 0 }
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
    /// The highest key that any source has sent. The slot has no record above it.
    pub(super) last_key: Option<Bytes>,
    pub(super) older: OlderRecords,
    pub(super) presizing: Presizing,
    /// When sources that were not complete are asked again, in monotonic milliseconds.
    retry_ms: Option<u64>,
}

impl Fetching {
    pub(super) fn new(attempt: u64, has_watermarks: bool, cx: &Context<'_>) -> Fetching {
        let since = Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(SETTLED_MS));
        let older = OlderRecords { since, sum: 0 };
        let (sources, presizing) = (SmallMap::new(), Presizing::default());
        Fetching { attempt, has_watermarks, sources, last_key: None, older, presizing, retry_ms: None }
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
        let mut chosen = by_preference(slot, &owners, cx);
        self.check_receipts(slot, cx);
        if is_move {
            chosen = self.only_source(chosen).into_iter().collect();
        }
        self.compare_sums(slot, &chosen, cx);
        self.presizing.advance(slot, cx);
        if self.presizing == Presizing::Counting {
            return Err(WaitFor::Answer);
        }
        let mut is_throttled = false;
        for &owner in &chosen {
            let full = self.full_source(&chosen).filter(|_| !is_move).map(SourceProgress::is_done);
            let is_new = !self.sources.contains_key(&owner);
            let source = self.sources.entry(owner).or_default();
            if is_new && full.is_some() {
                source.scope = FetchScope::Root;
            }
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
            source.retry();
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

    /// The source that has sent all its records, or else one that is doing so.
    fn full_source(&self, live: &[MemberNumber]) -> Option<&SourceProgress> {
        let full = self
            .sources
            .iter()
            .filter(|(owner, it)| it.sends_all() && (it.is_done() || live.contains(owner)));
        full.map(|(_, source)| source).max_by_key(|source| source.is_done())
    }

    /// Rule R110: a source is done if what it has left out is here. Otherwise it is asked for more.
    fn compare_sums(&mut self, slot: Slot, live: &[MemberNumber], cx: &Context<'_>) {
        for owner in live {
            let full = self.full_source(live);
            if full.is_some_and(|source| !source.is_done()) {
                return;
            }
            let has_many_pages = full.is_some_and(|source| source.after.is_some());
            let Some(source) = self.sources.get_mut(owner) else { continue };
            if source.state == SourceState::Summed {
                let is_root = source.scope == FetchScope::Root;
                let own = if is_root { cx.known_root(slot) } else { Some(self.older.sum) };
                if own == Some(source.omitted) {
                    source.state = SourceState::Done;
                } else if is_root && has_many_pages {
                    source.restart(FetchScope::Newer(self.older.since));
                } else {
                    source.restart(FetchScope::All);
                }
            }
            // The newer records of the next source would change the sum with which this one is compared.
            if matches!(source.scope, FetchScope::Newer(_))
                && !matches!(source.state, SourceState::Done | SourceState::Failed)
            {
                return;
            }
        }
    }

    /// The single source of a slot that a layout change copies. A source that has begun to send stays.
    fn only_source(&self, mut live: Vec<MemberNumber>) -> Option<MemberNumber> {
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
        for (&owner, source) in self
            .sources
            .iter_mut()
            .filter(|(_, it)| matches!(it.state, SourceState::Done | SourceState::Summed))
        {
            report_receipt(slot, owner, source.receipt.is_complete(), cx);
            if !source.receipt.is_complete() {
                source.restart(source.scope);
                source.state = SourceState::Failed;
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

/// The owners that answer. The order rotates by slot and by new owner, to spread the work. Those in the same data centre come first.
fn by_preference(slot: Slot, owners: &[MemberNumber], cx: &Context<'_>) -> Vec<MemberNumber> {
    let mut live = Vec::from_iter(owners.iter().copied().filter(|&owner| cx.liveness.is_live(owner)));
    if !live.is_empty() {
        let holders = cx.layout_record.holders(slot).iter();
        let rank = holders.filter(|it| **it < cx.config.me && !cx.layout.owners(slot).contains(it)).count();
        let first = (usize::from(slot.number() / CELLS) + rank) % live.len();
        live.rotate_left(first);
        live.small_sort_by_key(|&owner| (!cx.is_near(owner), cx.is_unfit(owner)));
    }
    live
}
