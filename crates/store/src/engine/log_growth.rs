//! How much the other shards have logged. All shards share one log, so a single old change of an idle shard keeps all later segments.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

pub(super) struct LogGrowth {
    /// Bytes of all shards.
    total: Arc<AtomicU64>,
    own: u64,
    others: u64,
}

impl LogGrowth {
    pub(super) fn new(total: Arc<AtomicU64>) -> LogGrowth {
        LogGrowth { total, own: 0, others: 0 }
    }

    /// Publishes how many bytes this shard has logged, and reads those of the others.
    pub(super) fn exchange(&mut self, own: u64) {
        self.others = self.total.fetch_add(own - self.own, Relaxed) - self.own;
        self.own = own;
    }

    /// The bytes of the other shards at the last exchange.
    pub(super) fn others(&self) -> u64 {
        self.others
    }
}
