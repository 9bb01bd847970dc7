//! What steers the [scheduler of background transfers](crate::base::transfers) from outside.

use super::Shard;
use crate::base::rate_limit::RateLimit;

impl Shard {
    /// A request of a client has ended after this long. Background transfers slow down when that rises.
    #[inline]
    pub fn note_latency(&mut self, took_ms: u64) {
        self.env.replica.transfers.note_latency(took_ms);
    }

    /// Limits how many bytes per second this shard sends and receives in all background transfers.
    pub fn limit_transfers(&mut self, bytes_per_s: Option<u64>) {
        self.env.replica.transfers.set_limit(bytes_per_s);
    }

    /// The recent rate of this shard's background transfers.
    pub fn transfer_bytes_per_s(&self) -> u64 {
        self.env.replica.transfers.bytes_per_s()
    }

    /// Limits how many bytes per second this shard fetches for layout changes. 0 pauses the copying.
    pub fn limit_copies(&mut self, bytes_per_s: Option<u64>) {
        self.env.replica.questions.moves = RateLimit::new(bytes_per_s);
    }
}
