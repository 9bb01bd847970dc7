//! Large slots: which slots should have [range sums](RangeSums), and reading by hash. A recount creates, resizes and removes the sums.

use super::Context;
use crate::{
    records::slot::Slot,
    records::storage::{HashSelection, JobId, KeyScope, PageLimit},
    records::tree::{self, HashSpan, RangeSums},
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// Ranges are merged only if fewer would do for this many times the slot's records, so that the depth rarely changes.
const SHRINK_FACTOR: u64 = 4;

impl Context<'_> {
    /// The range sums of a large slot.
    pub(crate) fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.store.range_sums(slot)
    }

    /// How many records a slot has, deleted ones included.
    pub(crate) fn record_count(&self, slot: Slot) -> u64 {
        let counted = self.store.sums(slot).map_or(0, |sums| tree::total(&sums, Hlc::ZERO) as u32);
        self.store.live(slot).max(counted.into())
    }

    /// The depth that the slot's range sums should have. `None`: it should have none.
    pub(super) fn wanted_range_depth(&self, slot: Slot) -> Option<u8> {
        let depth = self.range_sums(slot).map(RangeSums::depth);
        let depth_for = |keys| RangeSums::depth_for(keys, self.config.capacity.large_slot_keys);
        depth.clamp(
            depth_for(self.store.live(slot)),
            depth_for(self.record_count(slot).saturating_mul(SHRINK_FACTOR)),
        )
    }

    /// Like [`Context::page_by_hash`], for a listing: records may lack their values.
    pub(crate) fn page_of_names(
        &mut self,
        slot: Slot,
        span: HashSpan,
        scope: KeyScope,
        limit: PageLimit,
    ) -> JobId {
        let digest_key = self.layout.spec().digest_key;
        self.store.page_of_names(slot, HashSelection { digest_key, spans: alloc::vec![span], scope }, limit)
    }

    /// Begins to read a page of a large slot in the order of hashes. The page arrives later.
    pub(crate) fn page_by_hash(
        &mut self,
        slot: Slot,
        spans: Vec<HashSpan>,
        scope: KeyScope,
        limit: PageLimit,
    ) -> JobId {
        let digest_key = self.layout.spec().digest_key;
        self.store.page_by_hash(slot, HashSelection { digest_key, spans, scope }, limit)
    }
}
