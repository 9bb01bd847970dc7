//! The grace period that the rounds for a long value get before a recovery preempts them (rule R33).
//!
//! Each promise and each proposal carries the value. If recoveries come faster than it travels, they preempt each other and slow the
//! links further: a livelock. Safety does not depend on this wait.

use crate::{base::ids::MemberNumber, membership::liveness::Liveness};

/// The usual waits are enough for shorter values.
const LONG_BYTES: usize = 64 << 10;
/// What a busy server sends and stores in a millisecond.
const BYTES_PER_MS: usize = 2 << 10;
/// The time doubles with each prepare, up to this many transfers.
const MOST_TRANSFERS: u32 = 6;

/// How much longer a round with a value of this size may take, in milliseconds.
#[inline]
pub(crate) fn transfer_ms(bytes: usize) -> u32 {
    if bytes < LONG_BYTES { 0 } else { (bytes / BYTES_PER_MS) as u32 }
}

/// The last proposer of a key, and its grace period.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grace {
    proposer: MemberNumber,
    ms: u32,
}

impl Grace {
    pub(super) const NONE: Grace = Grace { proposer: MemberNumber(0), ms: 0 };

    /// After a vote for a value of this size.
    #[inline]
    pub(super) fn accepted(self, proposer: MemberNumber, bytes: usize) -> Grace {
        Grace { proposer, ms: self.ms.max(transfer_ms(bytes)) }
    }

    /// After a promise with a value of this size. The last round has not finished, so this one gets more time.
    pub(super) fn promised(self, proposer: MemberNumber, bytes: usize) -> Grace {
        let least_ms = transfer_ms(bytes);
        Grace { proposer, ms: (2 * self.ms).clamp(least_ms, MOST_TRANSFERS * least_ms) }
    }

    pub(super) fn ms(self) -> u64 {
        self.ms.into()
    }

    /// Only a peer that answers is awaited. This server's own rounds delay its recoveries anyway.
    pub(super) fn wait_ms(self, liveness: &Liveness) -> u64 {
        if self.ms > 0 && liveness.is_live(self.proposer) { self.ms() } else { 0 }
    }
}
