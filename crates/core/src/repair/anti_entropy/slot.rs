//! Compares the sums of one slot, and decides whether its keys must be listed.

use crate::{
    limits::{EXCHANGE_COMPARISONS, EXCHANGE_SUMS, SCRUB_RECORDS},
    local::replica::Context,
    protocol::message::{Exchange, ProtocolLevel, Watermarks},
    records::{slot::Slot, tree::Sum},
    repair::fetch::{Fetch, FetchMode},
    time::hlc::Hlc,
};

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
            is_by_time: false,
            awaits_sums: false,
        }
    }

    pub(super) fn ask_sums(&mut self, cx: &Context<'_>) -> Exchange {
        self.awaits_sums = true;
        self.fetch.ask_sums(cx)
    }

    /// The sums differ in a resync: asks for the next span of time, unless listing the keys is likely to cost less.
    pub(super) fn ask_newer(&mut self, slot: Slot, since: Hlc, cx: &Context<'_>) -> Option<Exchange> {
        let &(before_ms, least_sums) = SPANS.get(self.spans)?;
        let is_first = self.spans == 0;
        let is_cheaper = match cx.live(slot) > SCRUB_RECORDS.get() as u64 {
            true => is_first && cx.backlog().has(slot) || self.fetch.names.len() >= least_sums,
            false => is_first,
        };
        if !is_cheaper || !cx.all_speak(ProtocolLevel::V12) {
            return None;
        }
        let earlier = |ms| Hlc(since.0.saturating_sub(Hlc::from_wall_ms(ms).0));
        let until = if is_first { Hlc(u64::MAX) } else { earlier(SPANS[self.spans - 1].0) };
        (self.spans, self.is_by_time) = (self.spans + 1, true);
        Some(self.fetch.ask_newer(earlier(before_ms), until, cx))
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
        } else if cx.live(slot) > SCRUB_RECORDS.get() as u64 && self.comparisons < EXCHANGE_COMPARISONS.get()
        {
            SumsVerdict::CompareAgain
        } else {
            SumsVerdict::Different
        }
    }
}
