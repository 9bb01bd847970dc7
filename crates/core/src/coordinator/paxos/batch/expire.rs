//! Active expiry: in an observed namespace, the proposer decides each expiry without waiting for a read (rule R104).

use super::{BatchProposer, reclaim::is_proposer};
use crate::{
    coordinator::rmw::request::RmwRequest,
    message::OpId,
    replica::{Context, ObservedSlots},
    slot::Slot,
};
use alloc::collections::BTreeMap;

/// The keys of one request. With ordinary values they fit into a small batch.
const KEYS: usize = 256;

/// The request of each slot that has one.
#[derive(Debug, Default)]
pub(crate) struct ActiveExpiry(BTreeMap<Slot, OpId>);

impl ActiveExpiry {
    /// Whether ticks should not be rare.
    pub(crate) fn has_work(&self) -> bool {
        !self.0.is_empty()
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, mut proposer: BatchProposer<'_>, cx: &mut Context<'_>) {
        self.0.retain(|_, op| proposer.operations.get(*op).is_some());
        for slot in ObservedSlots::tick(cx) {
            if is_proposer(slot, cx)
                && cx.clocks.may_collect()
                && !self.0.contains_key(&slot)
                && proposer.operations.has_capacity()
            {
                let keys = ObservedSlots::take_expired(
                    slot,
                    (cx.config.capacity.small_batch_keys - 1).clamp(1, KEYS),
                    cx,
                );
                if !keys.is_empty() {
                    // Any run writes the tombstones of the expired keys that it meets.
                    self.0.insert(
                        slot,
                        proposer.queue_own(
                            slot,
                            RmwRequest::Reclaim { flushed: keys.into(), finished: None },
                            cx,
                        ),
                    );
                }
            }
        }
    }
}
