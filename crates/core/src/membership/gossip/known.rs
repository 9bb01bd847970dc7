//! What this server knows of one member, and when it last saw the member's heartbeat increase.

use super::{Beat, GossipState, MemberProgress};
use crate::{
    base::ids::MemberNumber,
    limits::{GOSSIP_INTERVALS, GOSSIP_WINDOW_MS},
};
use alloc::boxed::Box;

/// The state of a member that is down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Down {
    /// The last known beat when the member was judged down.
    pub(super) at: Beat,
    /// How often the beat has increased since.
    pub(super) increases: u8,
    /// Since when the member answers again, in monotonic milliseconds.
    pub(super) answers_ms: Option<u64>,
}

/// What this server knows of one member.
#[derive(Debug)]
pub(super) struct KnownMember {
    pub(super) member: MemberNumber,
    pub(super) beat: Beat,
    /// The member's beat when it wrote `contents`; generation 0 if no contents have arrived.
    pub(super) written: Beat,
    /// In a box, so that the heartbeats of all members are close together in memory.
    pub(super) contents: Box<GossipState>,
    /// When this server last saw the heartbeat increase, in monotonic milliseconds.
    pub(super) increased_ms: u64,
    /// Mean milliseconds between two increases, times 16.
    mean_16ms: u64,
    /// A server that has confirmed the stale heartbeat.
    pub(super) agreed: Option<MemberNumber>,
    pub(super) down: Option<Down>,
}

impl KnownMember {
    pub(super) fn new(member: MemberNumber, interval_ms: u64, now_ms: u64) -> KnownMember {
        KnownMember {
            member,
            beat: Beat::default(),
            written: Beat::default(),
            contents: Box::default(),
            increased_ms: now_ms,
            mean_16ms: interval_ms * 16,
            agreed: None,
            down: None,
        }
    }

    pub(super) fn mark(&self) -> MemberProgress {
        let current = self.written.generation == self.beat.generation;
        MemberProgress {
            member: self.member,
            beat: self.beat,
            held: if current { self.written.heartbeat } else { 0 },
        }
    }

    /// Adopts a beat if it is higher than the known beat. Returns true if so.
    pub(super) fn advance(&mut self, beat: Beat, now_ms: u64) -> bool {
        if beat <= self.beat {
            return false;
        }
        if self.beat.generation == beat.generation {
            // Capped, or one long silence would delay the detection of the next.
            let sample_ms = now_ms.saturating_sub(self.increased_ms).min(GOSSIP_WINDOW_MS);
            self.mean_16ms = (self.mean_16ms * 7 + sample_ms * 16) / 8;
        }
        self.beat = beat;
        self.increased_ms = now_ms;
        self.agreed = None;
        if let Some(down) = &mut self.down {
            down.increases = down.increases.saturating_add(1);
        }
        true
    }

    /// The time limit: how long the heartbeat may stall, in milliseconds.
    pub(super) fn window_ms(&self, down_after_ms: u64) -> u64 {
        down_after_ms.max(GOSSIP_INTERVALS * self.mean_16ms / 16)
    }

    /// Whether the heartbeat has stalled for at least its time limit.
    pub(super) fn is_stale(&self, down_after_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.increased_ms) >= self.window_ms(down_after_ms)
    }

    /// Another server confirms the stale heartbeat. This counts only after the local time limit has run out.
    pub(super) fn agree(&mut self, witness: MemberNumber, down_after_ms: u64, now_ms: u64) {
        if self.is_stale(down_after_ms, now_ms) {
            self.agreed = Some(witness);
        }
    }

    /// This server itself was stalled, so the member's silence during the stall does not count.
    pub(super) fn restart_window(&mut self, now_ms: u64) {
        self.increased_ms = now_ms;
        self.agreed = None;
        if let Some(down) = &mut self.down {
            down.answers_ms = None;
        }
    }
}
