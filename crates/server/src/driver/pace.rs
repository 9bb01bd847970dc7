//! Limits how many requests of its clients a shard has in flight.
//!
//! Requests in flight queue behind one another, in this server and in others. If their latency rises because there are
//! too many, the limit falls. Further requests wait at their connections, where no timeout runs. While answers are fast
//! and connections reach the limit, the limit rises.

use crate::limits::{PACE_FIRST, PACE_LEAST, PACE_MS};

/// An adaptive limit on the requests in flight.
#[derive(Debug)]
pub(crate) struct Pace {
    limit: usize,
    least: usize,
    /// Above this mean latency the limit falls, in milliseconds.
    slow_ms: u64,
    /// A connection was held back since the last tick.
    was_limited: bool,
    /// Requests that ended since the last tick, and how long they took together, in milliseconds.
    ended: u64,
    took_ms: u64,
    /// The limit is not lowered again before this time, in monotonic milliseconds.
    lowered_until_ms: u64,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace::with(PACE_FIRST, PACE_LEAST, PACE_MS)
    }
}

impl Pace {
    pub(super) fn with(limit: usize, least: usize, slow_ms: u64) -> Pace {
        Pace { limit, least, slow_ms, was_limited: false, ended: 0, took_ms: 0, lowered_until_ms: 0 }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// A connection was held back.
    pub(super) fn note_limited(&mut self) {
        self.was_limited = true;
    }

    /// Whether a connection with `own` requests in flight may start another one. `in_flight` counts those of all
    /// connections. A connection may use half of the free capacity, so that some is left for the next connection.
    pub(crate) fn allows(&mut self, own: usize, in_flight: usize) -> bool {
        let share = self.limit.saturating_sub(in_flight) / 2;
        let allowed = own == 0 || own < share;
        self.was_limited |= !allowed;
        allowed
    }

    /// A request ended.
    pub(crate) fn ended(&mut self, took_ms: u64) {
        self.ended += 1;
        self.took_ms += took_ms;
    }

    /// Adapts the limit; called with every tick.
    pub(crate) fn adapt(&mut self, most: usize, now_ms: u64) {
        let Some(mean_ms) = self.took_ms.checked_div(self.ended) else { return };
        if mean_ms > self.slow_ms && now_ms >= self.lowered_until_ms {
            self.limit = (self.limit * 3 / 4).max(self.least);
            // A lowered limit needs time to show in the latency.
            self.lowered_until_ms = now_ms + 2 * self.slow_ms;
        } else if mean_ms < self.slow_ms / 2 && self.was_limited {
            self.limit = (self.limit + self.limit / 16 + 1).min(most);
        }
        (self.was_limited, self.ended, self.took_ms) = (false, 0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Serves this many requests per second to 20 connections that always want more. Returns how many are in flight at
    /// the end, and how long the last one took, in milliseconds.
    fn serve(rate: usize) -> (usize, u64) {
        let (mut pace, mut in_flight) = (Pace::default(), std::collections::VecDeque::new());
        let mut own = [0; 20];
        let mut took_ms = 0;
        for now_ms in (0..20_000).step_by(10) {
            for _ in 0..rate / 100 {
                let Some((client, since_ms)) = in_flight.pop_front() else { break };
                took_ms = now_ms - since_ms;
                pace.ended(took_ms);
                own[client] -= 1;
            }
            for (client, own) in own.iter_mut().enumerate() {
                while *own < 1_024 && pace.allows(*own, in_flight.len()) {
                    in_flight.push_back((client, now_ms));
                    *own += 1;
                }
                assert!(*own > 0, "every connection gets a share");
            }
            pace.adapt(8_192, now_ms);
        }
        (in_flight.len(), took_ms)
    }

    #[test]
    fn requests_wait_at_their_connections_if_they_are_served_slowly() {
        for rate in [1_000, 10_000] {
            let (in_flight, took_ms) = serve(rate);
            assert!(took_ms <= 2 * PACE_MS, "{rate} a second: {took_ms} ms for {in_flight} at a time");
        }
        let (in_flight, took_ms) = serve(200_000);
        assert!(in_flight > 2_000 && took_ms < PACE_MS, "{in_flight} at a time, {took_ms} ms");
    }
}
