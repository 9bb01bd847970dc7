//! The ballots of this server, and the numbers of the proposals under them (rule R30).

use crate::{limits::ATTACHING_OWNERS, local::replica::Context, protocol::message::PROPOSALS_PER_BALLOT};

/// Gives out rising ballots.
#[derive(Debug, Default)]
pub(super) struct Ballots {
    /// The highest one so far, without the part that counts proposals.
    highest: u64,
}

impl Ballots {
    /// A ballot above this number, and above all that this server has used.
    pub(super) fn next(&mut self, above: u64, cx: &Context<'_>) -> u64 {
        let now = cx.clock.read(cx.now).0 / PROPOSALS_PER_BALLOT;
        self.highest = now.max(self.highest.max(above / PROPOSALS_PER_BALLOT) + 1);
        self.highest.saturating_mul(PROPOSALS_PER_BALLOT)
    }
}

/// The number of the proposal that follows a prepare. The first numbers under a ballot are those of attached proposals.
pub(super) fn prepared_number(ballot: u64) -> u64 {
    ballot + 1 + ATTACHING_OWNERS as u64
}

/// How far a ballot goes beyond the number that has preempted its last round: nothing at first, then up to a millisecond.
///
/// While ballots are ahead of the clock, as after a restart, they rise only by counting. The ballots of other keys may then raise an
/// owner's floor during each back-off, and the next higher ballot would be preempted again and again.
pub(super) fn ballot_margin(failures: u8) -> u64 {
    if failures < 4 { 0 } else { PROPOSALS_PER_BALLOT << failures.min(8) }
}
