//! Decides between two servers that dial each other at the same time.
//!
//! If both handshakes succeeded, the second connection would replace the first, and the requests in flight on the first would
//! lose their answers. So a server claims the link before it sends its last step of a handshake, and refuses a handshake in
//! the other direction while the claim holds. If both servers refuse, they dial again after a random pause.

use crate::{limits::HANDSHAKE_MS, system::sync::Mutex};
use clockwise_core::{base::ids::MemberNumber, membership::witness::Process};
use std::collections::BTreeMap;

/// A link: the peer, the shard of this server, and the shard of the peer.
pub(crate) type LinkEnds = (MemberNumber, u16, u16);

/// A connection that is about to become a link, or has just become one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkClaim {
    pub(crate) is_dialled: bool,
    /// The peer's process. The connections of an earlier process are dead, even if no packet has told so.
    pub(crate) process: Process,
    pub(crate) session: u64,
}

/// The claims of the last [`HANDSHAKE_MS`], each with its time. A handshake that crossed an older claim has ended.
#[derive(Debug, Default)]
pub(crate) struct LinkClaims(Mutex<BTreeMap<LinkEnds, (LinkClaim, u64)>>);

impl LinkClaims {
    /// Whether the handshake may go on.
    pub(crate) fn claim(&self, ends: LinkEnds, claim: LinkClaim, now_ms: u64) -> bool {
        let mut claims = self.0.lock();
        claims.retain(|_, (_, at_ms)| now_ms < *at_ms + HANDSHAKE_MS);
        let crosses =
            |other: &LinkClaim| other.is_dialled != claim.is_dialled && other.process == claim.process;
        let is_free = !claims.get(&ends).is_some_and(|(other, _)| crosses(other));
        if is_free {
            claims.insert(ends, (claim, now_ms));
        }
        is_free
    }

    /// Notes that a connection has failed or ended.
    pub(crate) fn release(&self, ends: LinkEnds, session: u64) {
        let mut claims = self.0.lock();
        if claims.get(&ends).is_some_and(|(claim, _)| claim.session == session) {
            claims.remove(&ends);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_of_two_crossing_handshakes_goes_on() {
        let (claims, ends) = (LinkClaims::default(), (MemberNumber(2), 0, 1));
        let dialled = LinkClaim { is_dialled: true, process: Process { starts: 1, run: 7 }, session: 5 };
        let accepted = LinkClaim { is_dialled: false, session: 9, ..dialled };
        assert!(claims.claim(ends, dialled, 0) && !claims.claim(ends, accepted, HANDSHAKE_MS - 1));
        assert!(claims.claim((MemberNumber(2), 1, 1), accepted, 1), "another link");
        claims.release(ends, accepted.session);
        assert!(!claims.claim(ends, accepted, 1), "the end of the refused connection frees nothing");
        claims.release(ends, dialled.session);
        assert!(
            claims.claim(ends, accepted, 1) && claims.claim(ends, accepted, 2),
            "the same side may dial again"
        );
        assert!(claims.claim(ends, dialled, 2 + HANDSHAKE_MS), "a link that has gone silent can be replaced");
        let restarted = LinkClaim { process: Process { starts: 2, run: 8 }, ..accepted };
        assert!(claims.claim(ends, restarted, 2 + HANDSHAKE_MS));
    }
}
