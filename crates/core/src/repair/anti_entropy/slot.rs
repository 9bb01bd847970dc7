//! Compares the sums of one slot, and decides whether its keys must be listed.

use crate::{
    limits::{EXCHANGE_COMPARISONS, EXCHANGE_SUMS, SCRUB_RECORDS},
    local::replica::Context,
    protocol::message::Watermarks,
    records::{slot::Slot, tree::Sum},
    repair::fetch::{Fetch, FetchMode},
};

/// A slot that is being compared.
#[derive(Debug)]
pub(super) struct SlotComparison {
    pub(super) fetch: Fetch,
    /// How often the sums were compared.
    comparisons: u8,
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
        SlotComparison { fetch: Fetch::new(session, slot, FetchMode::BestEffort), comparisons: 0 }
    }

    /// Narrows the fetch to the sums that have differed in every comparison.
    pub(super) fn compare_sums(
        &mut self,
        slot: Slot,
        watermarks: Watermarks,
        theirs: Option<&[Sum]>,
        cx: &mut Context<'_>,
    ) -> SumsVerdict {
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
