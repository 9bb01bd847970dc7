//! Chooses how one slot is fetched: by time in a resync, and otherwise by a list of the sums that keep differing.

use crate::{
    base::ids::MemberNumber,
    limits::{EXCHANGE_COMPARISONS, SCRUB_RECORDS},
    local::replica::Context,
    protocol::message::{Asker, Declined, Filter},
    records::slot::Slot,
    repair::pull::{Fetch, Progress},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use core::ops::Range;

/// The spans of time that a resync fetches of a slot with many keys: how many milliseconds before the absence each begins, and how many sums
/// must still differ. Writes were in flight when the absence began, and a crash may have interrupted an earlier resync.
const SPANS: [(u64, usize); 4] = [(0, 16), (1_000, 8), (16_000, 128), (256_000, 512)];

/// A slot that is being compared.
#[derive(Debug)]
pub(super) struct SlotComparison {
    pub(super) fetch: Fetch,
    /// How often the sums were compared.
    comparisons: u8,
    /// The sums that have differed each time.
    names: Vec<u64>,
    pub(super) times: RequestedTimes,
    /// The fetched records that this server lacked, although the slot had left the backlog.
    pub(super) new_records: usize,
    pub(super) has_listed: bool,
}

/// What a resync has requested of a slot.
#[derive(Debug, Default)]
pub(super) struct RequestedTimes {
    /// How many of the [`SPANS`].
    pub(super) spans: usize,
    /// The records with a later time.
    after: Option<Hlc>,
}

impl RequestedTimes {
    /// `is_delivered`: another owner has sent the writes of the absence, so the difference is likely to be in later ones.
    fn next_span(&mut self, absence: Range<Hlc>, is_delivered: bool) -> Range<Hlc> {
        let since = if is_delivered && self.after.is_none() && !absence.is_empty() {
            absence.end
        } else {
            let (before_ms, _) = SPANS[self.spans];
            self.spans += 1;
            Hlc(absence.start.0.saturating_sub(Hlc::from_wall_ms(before_ms).0))
        };
        since..self.after.replace(since).unwrap_or(Hlc(u64::MAX))
    }
}

impl SlotComparison {
    pub(super) fn new(slot: Slot, peer: MemberNumber, cx: &mut Context<'_>) -> SlotComparison {
        let (fetch, times) = (Fetch::new(Asker::AntiEntropy, slot, peer, cx), RequestedTimes::default());
        SlotComparison { fetch, comparisons: 0, names: Vec::new(), times, new_records: 0, has_listed: false }
    }

    /// Never stops at [`Progress::Differs`].
    pub(super) fn advance(&mut self, absence: Option<Range<Hlc>>, cx: &mut Context<'_>) -> Progress {
        let slot = self.fetch.id.slot;
        if cx.withholds(slot) {
            return Progress::Failed(Declined::Incomplete);
        }
        let was_by_time = self.is_by_time();
        match self.fetch.advance(cx) {
            // The sums show what the time has left out.
            Progress::Complete | Progress::Failed(_) if was_by_time && !self.is_by_time() => {
                self.comparisons = 0
            }
            Progress::Differs => {
                // No names: an owner does not know its sums.
                let are_known = !self.fetch.names.is_empty();
                self.fetch
                    .names
                    .retain(|name| self.comparisons == 0 || self.names.binary_search(name).is_ok());
                self.names.clone_from(&self.fetch.names);
                self.comparisons += 1;
                if are_known && self.names.is_empty() {
                    return Progress::Complete;
                }
                // A short difference is a write in flight, and a list reads the whole slot.
                let is_large = cx.storage().live(slot) > SCRUB_RECORDS.get() as u64;
                if !(are_known && is_large && self.comparisons < EXCHANGE_COMPARISONS.get()) {
                    self.choose_filter(absence.clone(), is_large, cx);
                }
            }
            other => return other,
        }
        self.advance(absence, cx)
    }

    pub(super) fn is_by_time(&self) -> bool {
        matches!(self.fetch.filter(), Some(Filter::Times { .. }))
    }

    /// A resync asks for the next span of time, unless a list is likely to cost less.
    fn choose_filter(&mut self, absence: Option<Range<Hlc>>, is_large: bool, cx: &Context<'_>) {
        let (slot, is_first) = (self.fetch.id.slot, self.times.spans == 0);
        let is_behind = cx.replica.backlog.has(slot);
        let is_cheaper = SPANS.get(self.times.spans).is_some_and(|&(_, least_sums)| match is_large {
            true => is_first && is_behind || self.names.len() >= least_sums,
            false => is_first,
        });
        if let Some(absence) = absence.filter(|_| is_cheaper) {
            let span = self.times.next_span(absence, is_large && !is_behind);
            // This server has all that is older than its GC watermark.
            let since = span.start.max(cx.watermarks(slot).watermark);
            self.fetch.pull(Filter::Times { since, until: span.end });
        } else {
            self.has_listed = true;
            self.fetch.list(Hlc(u64::MAX), cx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_owner_is_asked_for_later_writes_first_and_no_time_is_skipped() {
        let ([before, left, returned], end) = ([9_000, 10_000, 70_000].map(Hlc::from_wall_ms), Hlc(u64::MAX));
        for (is_delivered, spans) in
            [(false, &[left..end, before..left][..]), (true, &[returned..end, left..returned, before..left])]
        {
            let mut times = RequestedTimes::default();
            for span in spans {
                assert_eq!(times.next_span(left..returned, is_delivered), *span);
            }
        }
    }
}
