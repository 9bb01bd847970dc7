//! What the connections of a shard share.

use crate::{
    driver::Driver,
    limits::{COLD_REPLY_BYTES, GATHER_WAIT_MS, REPLY_UNDERESTIMATE, SLOWED_MS},
    redis::pubsub::ShardPubSub,
    state::queues::{ConnectionId, Seq},
};
use clockwise_commands::Metric;

/// What the connections of a shard share: mostly lists of the connections that wait for the next flush or tick.
#[derive(Default)]
pub(crate) struct Queues {
    /// Connections with something to write.
    pub(crate) dirty: Vec<ConnectionId>,
    /// Connections whose output was held back since the last tick.
    pub(crate) corked: Vec<ConnectionId>,
    /// Commands whose replies are rendered: their label in the metrics, and when they started. The flush records how
    /// long they took.
    pub(crate) ended: Vec<(Metric, u64)>,
    /// Connections that wait in `WAIT`, with the places of their replies.
    pub(crate) waits: Vec<(ConnectionId, Seq)>,
    /// How many connections have a blocking pop.
    pub(crate) pops: usize,
    /// Runners that sleep until the next tick.
    pub(crate) retries: Vec<(ConnectionId, Seq)>,
    /// Connections whose command waits for the end of a pause, or for room among the published messages.
    pub(crate) paused: Vec<ConnectionId>,
    /// Connections that check again at the next tick: for the turn of a login, or for a master.
    pub(crate) next_tick: Vec<ConnectionId>,
    /// Connections whose command waits for the first routing map.
    pub(crate) map_waits: Vec<ConnectionId>,
    /// Connections that are to be closed once their last reply is sent.
    pub(crate) leaving: Vec<ConnectionId>,
    pub(crate) large_gathers: LargeGathers,
    pub(crate) pubsub: ShardPubSub,
    /// The estimate that the largest recent reply suggests for other connections, in bytes; halved every second.
    pub(crate) large_reply: usize,
    /// Up to this time, in monotonic microseconds, the commands of unauthenticated clients have used up their share of
    /// the shard's time. Further ones wait until then.
    pub(crate) unauthenticated_until_us: u64,
}

/// Notes a reply in [`Queues::large_reply`]. Only a long value, not a long collection, slows other pipelines down further than a disk does.
#[inline(always)]
pub(crate) fn raise_estimate(estimate: &mut usize, bytes: usize, is_one_value: impl FnOnce() -> bool) {
    if bytes > *estimate {
        let of_value = if is_one_value() { bytes / REPLY_UNDERESTIMATE } else { 0 };
        *estimate = bytes.min(COLD_REPLY_BYTES).max(of_value).max(*estimate);
    }
}

/// Commands over several keys with large replies, which wait until other such commands are done.
#[derive(Default)]
pub(crate) struct LargeGathers {
    pub(crate) waiting: Vec<(ConnectionId, Seq)>,
    /// When a waiting command last continued, in monotonic milliseconds.
    continued_ms: u64,
    /// When the memory of clients last shrank while commands were waiting, in monotonic milliseconds.
    clients_read_ms: u64,
    /// The memory of all clients at the last tick, in bytes.
    clients_bytes: usize,
}

impl LargeGathers {
    /// Whether a large reply, of which so many bytes are yet to come, need not wait for others. Checked with every answer and every tick.
    pub(crate) fn may_continue(&self, client: u64, rest_bytes: usize, driver: &Driver) -> bool {
        let now_ms = driver.reading.now.mono_ms;
        // As long as clients read their replies, memory will become free.
        let waited = self.clients_read_ms + GATHER_WAIT_MS < now_ms || self.continued_ms + SLOWED_MS < now_ms;

        driver.shared.client_memory.may_continue(client, rest_bytes, waited, now_ms)
    }

    /// Notes what a tick has changed. `waited`: how many commands waited before it. `clients_bytes`: the memory of all clients.
    pub(crate) fn note_tick(&mut self, waited: usize, clients_bytes: usize, now_ms: u64) {
        if self.waiting.len() < waited || waited == 0 {
            (self.continued_ms, self.clients_read_ms) = (now_ms, now_ms);
        } else if clients_bytes < self.clients_bytes {
            self.clients_read_ms = now_ms;
        }
        self.clients_bytes = clients_bytes;
    }
}
