//! When the cluster changed last, and how long it waits before it shrinks.
//!
//! The wait is one cool-down. It grows each time the cluster had to grow soon after shrinking, so that an oscillating
//! load does not keep moving data. A new process knows nothing of earlier layout changes, and counts its start as a
//! change.

use crate::{
    base::ids::Epoch,
    limits::{SCALE_LONGER, SCALE_LONGEST, SCALE_SOON},
};

/// The times of the last layout changes, and the resulting wait before the cluster shrinks.
#[derive(Clone, Debug)]
pub struct History {
    cool_down_ms: u64,
    /// When the last change was under way.
    changed_ms: u64,
    servers: Option<usize>,
    epoch: Option<Epoch>,
    /// When the cluster shrank last, if it has not grown since.
    shrunk_ms: Option<u64>,
    shrink_after_ms: u64,
}

impl History {
    /// The process has just started.
    pub fn new(cool_down_ms: u64, now_ms: u64) -> History {
        History {
            cool_down_ms,
            changed_ms: now_ms,
            servers: None,
            epoch: None,
            shrunk_ms: None,
            shrink_after_ms: cool_down_ms,
        }
    }

    /// Changes the cool-down. A wait that oscillation has prolonged starts again at one cool-down.
    pub fn set_cool_down(&mut self, cool_down_ms: u64) {
        if cool_down_ms != self.cool_down_ms {
            (self.cool_down_ms, self.shrink_after_ms) = (cool_down_ms, cool_down_ms);
        }
    }

    /// Observes whether a layout change is under way, and how many members there are.
    pub fn see(&mut self, changing: bool, servers: usize, now_ms: u64) {
        let before = self.servers.replace(servers).unwrap_or(servers);
        if changing || servers != before {
            self.changed_ms = now_ms;
        }
        if servers < before {
            self.shrunk_ms = Some(now_ms);
        }
        if servers > before
            && let Some(shrunk_ms) = self.shrunk_ms.take()
        {
            let soon = now_ms.saturating_sub(shrunk_ms) < self.cool_down_ms * SCALE_SOON;
            let longer_ms = (self.shrink_after_ms * SCALE_LONGER).min(self.cool_down_ms * SCALE_LONGEST);
            self.shrink_after_ms = if soon { longer_ms } else { self.cool_down_ms };
        }
    }

    /// Notices a change that began and ended between two observations, as the move of a small namespace may.
    pub(super) fn see_epoch(&mut self, epoch: Epoch, now_ms: u64) {
        if self.epoch.replace(epoch).is_some_and(|before| before != epoch) {
            self.changed_ms = now_ms;
        }
    }

    /// The time since the last change.
    pub fn calm_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.changed_ms)
    }

    /// How long the layout must be unchanged before the cluster shrinks. One cool-down if it has not grown since its last shrink.
    pub fn shrink_after_ms(&self) -> u64 {
        if self.shrunk_ms.is_some() { self.cool_down_ms } else { self.shrink_after_ms }
    }
}
