//! A shard's part in eviction: it reports sizes, and starts deletes and merges. The eviction thread decides.

use super::{Driver, Requester};
use crate::state::queues::eviction::{EvictionRequest, ShardUsage};
use clockwise_commands::Dispatch;
use clockwise_core::{
    protocol::request::Detail,
    records::{storage::Storage, version::Record},
};
use std::sync::atomic::Ordering;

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
            EvictionRequest::Uses { of, reply } => {
                let _ = reply
                    .send(self.core.as_ref().map(|core| core.uses_of_cell(of.cell())).unwrap_or_default());
            }
            EvictionRequest::Shrink { of, merges } => engine.shrink(of, merges),
            EvictionRequest::Scan { range, reply } => drop(reply.send(engine.scan(range))),
            EvictionRequest::Purge { dispatch, reply } => match dispatch {
                Dispatch::List(list) => self.submit_list(Requester::Task(reply), list),
                Dispatch::Request(request) | Dispatch::Unseen(request) => {
                    _ = self.submit(Detail::Full, Requester::Task(reply), request)
                }
                Dispatch::Count { .. } => unreachable!("a purge lists and deletes"),
            },
            EvictionRequest::Delete { request, sample, needless, reply } => {
                let record = engine.get_from_memory(request.slot(), &sample).map(|(record, _)| record);
                if record.is_some_and(|record| Record::decode(record).is_ok_and(|it| it.is_tombstone())) {
                    return needless.store(true, Ordering::Release);
                }
                self.submit(Detail::Full, Requester::Eviction(reply), *request);
            }
        }
        self.store.touch();
        self.flush.schedule();
    }
}
