//! Servers that arrive although their order has failed, as when a cloud starts the machine but its reply is lost.
//!
//! The provider has not named such a server, so timing identifies it: it began to wait within [`SCALE_LATE_MS`] after a failed
//! order. No more servers count as late than the failed orders requested. All other waiting servers belong to an operator.
//!
//! Orders of several members may have failed, and all these members see the same late servers. The members take turns,
//! so that each server settles the order of only one member.

use super::decision::Direction;
use crate::limits::{SCALE_HELD, SCALE_LATE_KEEP_MS, SCALE_LATE_MS, SCALE_TURN_MS};
use alloc::{string::String, vec::Vec};

/// Tracks the servers that failed orders may still produce.
#[derive(Clone, Debug, Default)]
pub(super) struct Late {
    /// Servers of failed orders that have not been added or given back.
    owed: usize,
    /// When to stop expecting the missing servers.
    until_ms: u64,
    /// Servers that were waiting before the first failed order, and so are not late.
    earlier: Vec<String>,
    /// Late servers that wait, and since when.
    came: Vec<(String, u64)>,
    /// Since when this member could add late servers, or give them back.
    ready: Option<(Direction, u64)>,
}

impl Late {
    /// Notes an order, with the servers that were waiting before it.
    pub(super) fn ordered(&mut self, waiting: &[String]) {
        if !self.is_expected() {
            self.earlier = waiting.to_vec();
        }
    }

    /// Notes that this many ordered servers were not named, or did not arrive in time.
    pub(super) fn missed(&mut self, servers: usize, now_ms: u64) {
        self.owed = (self.owed + servers).min(SCALE_HELD);
        self.until_ms = now_ms + SCALE_LATE_MS;
    }

    /// Observes the waiting servers that no order accounts for.
    pub(super) fn see(&mut self, waiting: &[&String], now_ms: u64) {
        self.came.retain(|(name, _)| waiting.contains(&name));
        if now_ms >= self.until_ms {
            self.owed = self.came.len();
        }
        for name in waiting {
            if self.came.len() < self.owed && !self.has(name) && !self.earlier.contains(name) {
                self.came.push(((*name).clone(), now_ms));
            }
        }
    }

    /// Whether late servers are waiting or may still arrive.
    pub(super) fn is_expected(&self) -> bool {
        self.owed > 0
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.came.iter().map(|(name, _)| name)
    }

    /// Takes up to `servers` late servers to add them, after the members before `place` have had their turn. Even the
    /// first member waits: gossip may yet show that another member has ordered these servers.
    pub(super) fn take_needed(&mut self, servers: usize, place: u64, now_ms: u64) -> Vec<String> {
        self.take(servers.min(self.came.len()), Direction::Grow, (place + 1) * SCALE_TURN_MS / 2, now_ms)
    }

    /// Takes the late servers to give back to the provider: an operator has had enough time to add them. A turn is
    /// longer here, because a stopped server is still listed as waiting for a while.
    pub(super) fn take_overdue(&mut self, place: u64, now_ms: u64) -> Vec<String> {
        let overdue = self.came.iter().take_while(|(_, since_ms)| now_ms >= since_ms + SCALE_LATE_KEEP_MS);
        self.take(overdue.count(), Direction::Shrink, place * SCALE_TURN_MS * 2, now_ms)
    }

    /// No server can be taken now, so the wait for this member's turn restarts.
    pub(super) fn wait(&mut self) {
        self.ready = None;
    }

    fn take(&mut self, servers: usize, direction: Direction, wait_ms: u64, now_ms: u64) -> Vec<String> {
        self.ready.take_if(|(before, _)| servers == 0 || *before != direction);
        if servers == 0 || now_ms < self.ready.get_or_insert((direction, now_ms)).1 + wait_ms {
            return Vec::new();
        }
        self.ready = None;
        self.owed -= servers;
        self.came.drain(..servers).map(|(name, _)| name).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.names().any(|known| known == name)
    }
}
