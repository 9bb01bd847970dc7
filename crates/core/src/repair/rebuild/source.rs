//! Fetches a slot from its other owners. One sends all its records, and the others what differs.
//!
//! A *source* is another owner. If its copy is complete, it sends its records. If it is rebuilding the slot itself, it
//! sends only its buffer, because it has already offered its older data to the other owners.
//!
//! Fetching ends when all reachable owners have sent everything under the same GC watermark. There must be at least N −
//! ⌊N/2⌋ of them (two of three, three of five), and one must be complete. While a layout change copies slots, a new
//! owner needs only a single complete source.

use super::{pending::WaitFor, presizing::Presizing};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap, small_sort::SmallSort},
    limits::{CELLS, REBUILD_AGAIN_MS},
    local::replica::{Context, Throttle, is_moving_here},
    protocol::message::{Asker, Declined, Filter},
    records::{slot::Slot, version::Record},
    repair::pull::{Fetch, Progress},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Writes that are this much older than a fetch have usually reached all owners.
const SETTLED_MS: u64 = 3_000;
/// After so many failures in a row, another source sends all its records too.
const SOURCE_TRIES: u64 = 8;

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

/// What a source is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    All,
    /// Its sums, which may show that nothing is missing.
    Sums,
    /// Its records that have changed during the fetch, and the sum of the others.
    Newer,
    /// The digests in the sums that differ, and then those records.
    Differences,
    Buffer,
}

/// The fetch from one source.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) fetch: Fetch,
    pub(super) part: Part,
    /// The incarnation in which the source began to send records; `None` if it has sent none.
    pub(super) incarnation: Option<u32>,
    progress: Progress,
    /// Failures since the last answer that was taken.
    pub(super) failures: u64,
}

impl Source {
    fn new(slot: Slot, owner: MemberNumber, part: Part, cx: &mut Context<'_>) -> Source {
        let mut fetch = Fetch::new(Asker::Rebuild, slot, owner, cx);
        match part {
            Part::All => fetch.pull(Filter::All),
            Part::Buffer => fetch.pull(Filter::Buffer),
            _ => {}
        }
        Source { fetch, part, incarnation: None, progress: Progress::Waiting, failures: 0 }
    }

    fn is_done(&self) -> bool {
        self.progress == Progress::Complete
    }

    fn has_failed(&self) -> bool {
        matches!(self.progress, Progress::Failed(_))
    }

    /// `full_pages`: how many pages the source has sent that has sent all its records.
    fn advance(&mut self, full_pages: Option<u64>, older: &OlderRecords, cx: &mut Context<'_>) {
        let (slot, owner) = (self.fetch.id.slot, self.fetch.id.peer);
        self.progress = self.fetch.advance(cx);
        match (self.progress, self.part, full_pages) {
            (Progress::Differs, _, None) => {
                self.part = Part::All;
                self.fetch.pull(Filter::All);
            }
            // Writes go to the buffer meanwhile, so after a long copy most sums differ.
            (Progress::Differs, Part::Sums, Some(2..)) => {
                self.part = Part::Newer;
                self.fetch.pull(Filter::Times { since: older.since, until: Hlc(u64::MAX) });
            }
            (Progress::Differs, ..) => {
                self.part = Part::Differences;
                self.fetch.list(Hlc::ZERO, cx);
            }
            (Progress::Complete, Part::Newer, _) if self.fetch.omitted != older.sum => {
                self.part = Part::Differences
            }
            // A layout change copies only from a complete source.
            (Progress::Failed(Declined::Rebuilding), ..) if !is_moving_here(slot, cx) => {
                *self = Source::new(slot, owner, Part::Buffer, cx);
            }
            _ => return,
        }
        self.advance(full_pages, older, cx);
    }

    /// A pause is about to begin. Afterwards a copy goes on at its last page, and anything else begins again.
    fn retry(&mut self, cx: &mut Context<'_>) {
        let Source { incarnation, failures, .. } = *self;
        if self.fetch.filter() != Some(&Filter::All) {
            let part = if self.part == Part::All { Part::All } else { Part::Sums };
            *self = Source { incarnation, ..Source::new(self.fetch.id.slot, self.fetch.id.peer, part, cx) };
        }
        (self.progress, self.failures) = (Progress::Waiting, failures + 1);
    }
}

/// Progress in fetching a slot.
#[derive(Debug)]
pub(super) struct Fetching {
    /// Whether the slot has the write fence and GC watermark of a complete owner.
    pub(super) has_watermarks: bool,
    pub(super) sources: SmallMap<MemberNumber, Source>,
    /// The highest key that any source has sent. The slot has no record above it.
    pub(super) last_key: Option<Bytes>,
    pub(super) older: OlderRecords,
    pub(super) presizing: Presizing,
    /// When sources that were not complete are asked again, in monotonic milliseconds.
    retry_ms: Option<u64>,
}

impl Fetching {
    pub(super) fn new(has_watermarks: bool, cx: &Context<'_>) -> Fetching {
        let since = Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(SETTLED_MS));
        let older = OlderRecords { since, sum: 0 };
        let (sources, presizing) = (SmallMap::new(), Presizing::default());
        Fetching { has_watermarks, sources, last_key: None, older, presizing, retry_ms: None }
    }

    /// Asks sources for their next pages. `Ok`: everything is here. `awaited` gets the owners that have not sent everything.
    pub(super) fn advance(
        &mut self,
        slot: Slot,
        awaited: &mut Vec<MemberNumber>,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        let (owners, is_move) = (cx.other_owners(slot), is_moving_here(slot, cx));
        let mut chosen = by_preference(slot, &owners, cx);
        if is_move {
            chosen = self.only_source(chosen).into_iter().collect();
        }
        self.presizing.advance(slot, cx);
        if self.presizing == Presizing::Counting {
            return Err(WaitFor::Answer);
        }
        let throttle = self.advance_sources(slot, &chosen, cx);
        let is_done = |owner: &MemberNumber| self.sources.get(owner).is_some_and(Source::is_done);
        let (done, not_done): (Vec<_>, Vec<_>) = owners.into_iter().partition(is_done);
        *awaited = not_done;
        if self.sources.values().any(|source| source.fetch.is_waiting()) {
            return Err(WaitFor::Answer);
        }
        if let Some(throttle) = throttle {
            return Err(WaitFor::Throttle(throttle));
        }
        let has_complete_source = self.sources.values().any(|it| it.is_done() && it.incarnation.is_some());
        // This server may have been part of a write quorum and has lost its copy, so the sources must overlap every quorum.
        if has_complete_source && chosen.iter().all(is_done) && (is_move || cx.cover_quorums(slot, &done)) {
            return Ok(());
        }
        self.sources.values_mut().filter(|source| source.has_failed()).for_each(|source| source.retry(cx));
        if !has_complete_source {
            self.retry_incomplete_sources(cx.now.mono_ms);
        }
        Err(WaitFor::Backoff)
    }

    /// Returns what holds a source back, if anything.
    fn advance_sources(
        &mut self,
        slot: Slot,
        chosen: &[MemberNumber],
        cx: &mut Context<'_>,
    ) -> Option<Throttle> {
        let mut throttle = None;
        // The source that sends all comes first, because the others wait for its end.
        let first =
            self.full_source(chosen).map(|source| source.fetch.id.peer).filter(|it| chosen.contains(it));
        for owner in first.into_iter().chain(chosen.iter().copied().filter(|owner| Some(*owner) != first)) {
            let full = self.full_source(chosen).filter(|_| !is_moving_here(slot, cx));
            let full_pages = full.filter(|source| source.is_done()).map(|source| source.fetch.pages);
            let (part, is_sending) =
                (if full.is_some() { Part::Sums } else { Part::All }, full.is_some() && full_pages.is_none());
            // The newer records of one source would change the sum with which another is compared.
            let is_summing = self
                .sources
                .values()
                .any(|it| it.part == Part::Newer && !it.is_done() && it.fetch.is_waiting());
            let source = self.sources.entry(owner).or_insert_with(|| Source::new(slot, owner, part, cx));
            let must_wait = source.fetch.has_sums() && (is_sending || is_summing);
            if !source.is_done() && !source.has_failed() && !must_wait {
                source.advance(full_pages, &self.older, cx);
                if let Progress::Throttled(why) = source.progress {
                    throttle = Some(why);
                }
            }
        }
        throttle
    }

    /// The source that has sent all its records, or else one that can be expected to.
    fn full_source(&self, live: &[MemberNumber]) -> Option<&Source> {
        let will_end =
            |source: &Source| live.contains(&source.fetch.id.peer) && source.failures < SOURCE_TRIES;
        let full = self.sources.values().filter(|it| it.part == Part::All && (it.is_done() || will_end(it)));
        full.max_by_key(|source| source.is_done())
    }

    /// The single source of a slot that a layout change copies. A source that has begun to send stays until it keeps failing.
    fn only_source(&self, live: Vec<MemberNumber>) -> Option<MemberNumber> {
        let goes_on = |source: &Source| {
            source.fetch.is_waiting() || source.incarnation.is_some() && source.failures < SOURCE_TRIES
        };
        let begun = live.iter().find(|owner| self.sources.get(owner).is_some_and(goes_on));
        let failures = |owner: &&MemberNumber| self.sources.get(owner).map_or(0, |source| source.failures);
        begun.or(live.iter().min_by_key(failures)).copied()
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
