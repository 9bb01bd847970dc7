//! Whose turn it is: every server decides, and one acts.
//!
//! A decision must be stable for a while. Then the lowest-numbered member with scaling enabled acts. If that member
//! does nothing, the next member acts a while later. A member whose attempt has failed lets the others go first,
//! because its provider may be the only broken one. Only the first few members act at all, so that a provider that is
//! broken everywhere is not called by every server. If two members act concurrently, Paxos for the next layout picks
//! one, and the loser gives its servers back.

use super::{
    decision::{Decision, Direction},
    situation::ScaledServer,
};
use crate::{
    base::ids::MemberNumber,
    limits::{SCALE_ACTORS, SCALE_SURE_MS, SCALE_TURN_MS},
};
use alloc::vec::Vec;

/// Whether another server is carrying out a decision.
pub(super) fn another_acts(me: MemberNumber, servers: &[ScaledServer]) -> bool {
    servers.iter().any(|server| server.number != me && server.up && server.report.acts)
}

/// The servers that may act, in their order.
pub fn actors(servers: &[ScaledServer], leaves: Option<MemberNumber>) -> Vec<MemberNumber> {
    let can = |server: &&ScaledServer| server.report.scales && Some(server.number) != leaves;
    servers.iter().filter(can).map(|server| server.number).take(SCALE_ACTORS).collect()
}

/// The direction of the current decision, and since when it has been unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ActingTurn(Option<(Direction, u64)>);

impl ActingTurn {
    /// Whether this server carries out the decision now.
    pub(super) fn is_mine(
        &mut self,
        me: MemberNumber,
        decision: &Decision,
        servers: &[ScaledServer],
        failures: u32,
        now_ms: u64,
    ) -> bool {
        let (direction, leaves) = match decision {
            Decision::Grow { .. } => (Direction::Grow, None),
            Decision::Shrink { server, .. } => (Direction::Shrink, Some(*server)),
            Decision::Stay(_) => return self.over(),
        };
        if another_acts(me, servers) {
            return self.over();
        }
        let since_ms = match self.0 {
            Some((before, since_ms)) if before == direction => since_ms,
            _ => self.0.insert((direction, now_ms)).1,
        };
        // A server does not remove itself: it could not notify the provider afterwards.
        let actors = actors(servers, leaves);
        let Some(place) = actors.iter().position(|number| *number == me) else { return false };
        let turns = (place + actors.len() * failures as usize) as u64;
        now_ms >= since_ms + SCALE_SURE_MS + turns * SCALE_TURN_MS
    }

    /// Restarts the wait for this server's turn. Returns false, as the result for `is_mine`.
    pub(super) fn over(&mut self) -> bool {
        self.0 = None;
        false
    }
}
