//! `MEMORY STATS`: the fields of Redis that are measured here, and those that are 0 in a Redis without followers and
//! scripts.

use super::execute::Start;
use crate::{process, shard::ShardState, status::snapshot};

impl ShardState {
    /// `MEMORY STATS`.
    pub(super) fn memory_stats(&mut self, start: Start) {
        let memory = process::memory();
        let metrics = snapshot(&self.shared);
        let clients = self.shared.client_memory.held() as u64;
        let fields = [
            ("peak.allocated", memory.peak),
            ("total.allocated", memory.resident),
            ("replication.backlog", 0),
            ("clients.slaves", 0),
            ("clients.normal", clients),
            ("aof.buffer", metrics.log_backlog_bytes),
            ("lua.caches", 0),
            ("functions.caches", 0),
        ];
        self.say(start, |writer| {
            writer.map(fields.len() + 1);
            for (name, value) in fields {
                writer.bulk(name.as_bytes());
                writer.integer(i64::try_from(value).unwrap_or(i64::MAX));
            }
            writer.bulk(b"peak.percentage");
            writer.double(memory.resident as f64 * 100.0 / memory.peak.max(1) as f64);
        });
    }
}
