//! The servers that are settling a proposal. Retries in the same slot wait for them (rule R53).
//!
//! To settle takes two round trips. The requests that the proposal blocks retry sooner, so their prepares would preempt each attempt:
//! a livelock. Safety does not depend on this wait.

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{PAXOS_BACKOFF_MS, PAXOS_PATIENCE_MS},
    local::replica::Context,
    protocol::message::{BatchRequest, Purpose},
    records::slot::Slot,
};
use alloc::collections::BTreeMap;

/// Retries wait for so many attempts in a row. The outcome of a proposal may depend on a later decision.
const ATTEMPTS: u64 = 3;

/// In monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
struct GracePeriod {
    since_ms: u64,
    until_ms: u64,
}

impl GracePeriod {
    /// Whether the retries have had a tick to begin since its end.
    fn is_past(self, now_ms: u64) -> bool {
        self.until_ms + 2 * PAXOS_BACKOFF_MS < now_ms
    }
}

/// At most one entry for each slot and owner.
#[derive(Debug, Default)]
pub(crate) struct Settlers(BTreeMap<(Slot, MemberNumber), GracePeriod>);

impl Settlers {
    /// Notes a request of a proposer, which may be this server.
    #[inline]
    pub(crate) fn note(from: MemberNumber, slot: Slot, request: &BatchRequest, cx: &mut Context<'_>) {
        match request {
            BatchRequest::Ask(it) if matches!(it.purpose, Purpose::Settle { .. }) => {
                Settlers::renew(from, slot, cx)
            }
            BatchRequest::Ask(it) if it.purpose.checks_run() => {}
            // No ballot can preempt a fetch or a commit.
            BatchRequest::Ask(_) | BatchRequest::Commit { .. } => {
                _ = cx.replica.acceptor.settlers.0.remove(&(slot, from))
            }
            _ => {}
        }
    }

    #[cold]
    fn renew(from: MemberNumber, slot: Slot, cx: &mut Context<'_>) {
        let (now_ms, owners) = (cx.now.mono_ms, cx.layout.owners(slot));
        let trips = cx.liveness.round_trips().filter(|(peer, _)| owners.contains(peer));
        // The last ping of a peer that has stalled says nothing about the link.
        let trip_ms = trips
            .map(|(peer, ms)| ms.min(cx.liveness.fastest_ms(peer) + PAXOS_PATIENCE_MS))
            .max()
            .unwrap_or(0);
        let attempt_ms = PAXOS_PATIENCE_MS + 2 * trip_ms;
        let periods = &mut cx.replica.acceptor.settlers.0;
        let since_ms =
            periods.get(&(slot, from)).filter(|it| !it.is_past(now_ms)).map_or(now_ms, |it| it.since_ms);
        let until_ms = (now_ms + attempt_ms).min(since_ms + ATTEMPTS * attempt_ms);
        periods.insert((slot, from), GracePeriod { since_ms, until_ms });
    }

    /// The servers for which the retries of a slot wait.
    pub(crate) fn active<'a>(slot: Slot, cx: &'a Context<'_>) -> impl Iterator<Item = MemberNumber> + 'a {
        let periods =
            cx.replica.acceptor.settlers.0.range((slot, MemberNumber(0))..=(slot, MemberNumber(u32::MAX)));
        periods
            .filter(|(_, it)| cx.now.mono_ms < it.until_ms && !cx.config.bug.is(Bug::SettleOutbid))
            .map(|((_, server), _)| *server)
    }

    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, it| !it.is_past(now_ms));
    }
}
