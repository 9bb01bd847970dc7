//! Compares the sums of one slot, and decides whether its keys must be listed.

use crate::{
    limits::{EXCHANGE_COMPARISONS, EXCHANGE_SUMS, SCRUB_RECORDS},
    local::replica::Context,
    protocol::message::{Exchange, Watermarks},
    records::{slot::Slot, tree::Sum},
    repair::fetch::{Fetch, FetchMode},
    time::hlc::Hlc,
};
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
    /// How many of the [`SPANS`] were requested.
    spans: usize,
    /// The records with a later time were requested.
    requested_after: Option<Hlc>,
    /// The fetched records that this server lacked, although the slot had left the backlog.
    pub(super) new_records: usize,
    /// The fetch is by time, so the sums are compared again at its end.
    is_by_time: bool,
    pub(super) awaits_sums: bool,
}

/// What the sums of two copies show.
pub(super) enum SumsVerdict {
    /// Each sum was equal at least once.
    Equal,
    /// The difference may only be writes in flight, and listing the keys may read the whole slot.
    CompareAgain,
    Different,
    /// An owner does not know its sums, or has too many to send.
    Unknown,
}

impl SlotComparison {
    pub(super) fn new(session: u64, slot: Slot) -> SlotComparison {
        SlotComparison {
            fetch: Fetch::new(session, slot, FetchMode::BestEffort),
            comparisons: 0,
            spans: 0,
            requested_after: None,
            new_records: 0,
            is_by_time: false,
            awaits_sums: false,
        }
    }

    pub(super) fn ask_sums(&mut self, cx: &Context<'_>) -> Exchange {
        self.awaits_sums = true;
        self.fetch.ask_sums(cx)
    }

    /// The sums differ in a resync: asks for the next span of time, unless listing the keys is likely to cost less.
    pub(super) fn ask_newer(
        &mut self,
        slot: Slot,
        absence: Range<Hlc>,
        cx: &Context<'_>,
    ) -> Option<Exchange> {
        let &(_, least_sums) = SPANS.get(self.spans)?;
        let is_first = self.spans == 0;
        let is_large = cx.storage().live(slot) > SCRUB_RECORDS.get() as u64;
        let is_cheaper = match is_large {
            true => is_first && cx.replica.backlog.has(slot) || self.fetch.names.len() >= least_sums,
            false => is_first,
        };
        if !is_cheaper {
            return None;
        }
        let span = self.next_span(absence, is_large && !cx.replica.backlog.has(slot));
        self.is_by_time = true;
        Some(self.fetch.ask_newer(span.start, span.end, cx))
    }

    /// `is_delivered`: another owner has sent the writes of the absence, so the difference is likely to be in later ones.
    fn next_span(&mut self, absence: Range<Hlc>, is_delivered: bool) -> Range<Hlc> {
        let since = if is_delivered && self.requested_after.is_none() && !absence.is_empty() {
            absence.end
        } else {
            let (before_ms, _) = SPANS[self.spans];
            self.spans += 1;
            Hlc(absence.start.0.saturating_sub(Hlc::from_wall_ms(before_ms).0))
        };
        since..self.requested_after.replace(since).unwrap_or(Hlc(u64::MAX))
    }

    /// Whether the fetch is for one of the [`SPANS`].
    pub(super) fn fetches_absence(&self) -> bool {
        self.is_by_time && self.spans > 0
    }

    /// The next request of an idle fetch; `None` at its end.
    pub(super) fn ask_next(&mut self, cx: &Context<'_>) -> Option<Exchange> {
        let request = self.fetch.ask_next(cx);
        if request.is_some() || !core::mem::take(&mut self.is_by_time) {
            return request;
        }
        (self.comparisons, self.fetch.has_missed_records) = (0, false);
        self.fetch.names.clear();
        Some(self.ask_sums(cx))
    }

    /// Narrows the fetch to the sums that have differed in every comparison.
    pub(super) fn compare_sums(
        &mut self,
        slot: Slot,
        watermarks: Watermarks,
        theirs: Option<&[Sum]>,
        cx: &mut Context<'_>,
    ) -> SumsVerdict {
        self.awaits_sums = false;
        let Some(names) = self.fetch.differing(watermarks, theirs, cx) else { return SumsVerdict::Unknown };
        if names.len() > EXCHANGE_SUMS.get() {
            return SumsVerdict::Different;
        }
        self.comparisons += 1;
        match self.comparisons {
            1 => self.fetch.names = names,
            _ => self.fetch.names.retain(|name| names.binary_search(name).is_ok()),
        }
        if self.fetch.names.is_empty() {
            SumsVerdict::Equal
        } else if cx.storage().live(slot) > SCRUB_RECORDS.get() as u64
            && self.comparisons < EXCHANGE_COMPARISONS.get()
        {
            SumsVerdict::CompareAgain
        } else {
            SumsVerdict::Different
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
            let mut comparison = SlotComparison::new(1, Slot::of(b"key"));
            for span in spans {
                assert_eq!(comparison.next_span(left..returned, is_delivered), *span);
            }
        }
    }
}
