//! A shard's part in eviction: it reports sizes, and starts deletes and merges. The eviction thread decides.

use super::{Driver, Requester};
use crate::shared::eviction::{EvictionRequest, ShardUsage};
use clockwise_core::request::Detail;

impl Driver {
    /// Carries out a request of the eviction thread, which may have given up waiting for the answer.
    pub(crate) fn on_eviction_request(&mut self, request: EvictionRequest) {
        let engine = &mut self.store.engine;
        match request {
            EvictionRequest::Usage { reply } => {
                let _ = reply.send(ShardUsage {
                    is_shrinking: engine.poll_shrink(),
                    cells: engine.cell_sizes().collect(),
                    engine: engine.stats(),
                    has_replaced_tables: engine.has_replaced_tables(),
                });
            }
            EvictionRequest::SlotBytes { of, reply } => drop(reply.send(engine.slot_bytes(of))),
            EvictionRequest::Shrink { of, merges } => engine.shrink(of, merges),
            EvictionRequest::Delete { request, reply } => {
                self.submit(Detail::Full, Requester::Eviction(reply), *request);
            }
        }
        self.store.touch();
        self.flush_later();
    }
}
