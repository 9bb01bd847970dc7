//! Deferred requests: requests that this server cannot serve yet, but probably can soon. Either too few peers have answered this server, or
//! it may not create writes yet.
//!
//! After its own start or the loss of a peer, a server expects the missing peers for [`AWAIT_MS`]. During that time it defers requests that
//! it would otherwise reject, and starts each as soon as it can be served. A request that is still deferred at its deadline is rejected
//! with the reason for the wait. Nothing was applied.
//!
//! Requests for the same key start in the order in which they came. Once missing peers are no longer expected, a
//! request that too few servers can answer is refused immediately.

use super::forward::{forward_target, may_forward};
use crate::{
    base::ids::MemberNumber,
    limits::{AWAIT_MS, STARTING_MS},
    local::replica::Context,
    operations::stand_in::{StandIns, coordinates_as_stand_in},
    operations::{Origin, deadline_ms, remaining_ms},
    protocol::request::{Op, Rejected, Request},
    protocol::task::Members,
    time::hlc::Now,
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

/// A request that has not started yet.
#[derive(Debug)]
pub(super) struct WaitingRequest {
    origin: Origin,
    request: Request,
    /// Monotonic milliseconds.
    deadline_ms: u64,
}

/// All requests that wait to be started.
#[derive(Debug, Default)]
pub(crate) struct DeferredRequests {
    waiting: Vec<WaitingRequest>,
    /// The keys of the waiting requests.
    keys: BTreeSet<Bytes>,
    /// When the first input arrived, in monotonic milliseconds.
    started_ms: Option<u64>,
    /// Until when missing servers are expected, in monotonic milliseconds.
    expects_until_ms: u64,
    /// Some requests wait only because this process may not create writes yet.
    unconfirmed: bool,
}

impl DeferredRequests {
    /// Notes when this process got its first input.
    pub(crate) fn note_start(&mut self, now: Now) {
        if self.started_ms.is_none() {
            self.started_ms = Some(now.mono_ms);
            self.expects(now);
        }
    }

    /// Notes that a server is missing and may be back soon.
    pub(crate) fn expects(&mut self, now: Now) {
        self.expects_until_ms = now.mono_ms + AWAIT_MS;
    }

    /// Whether a missing server may be back soon.
    pub(super) fn is_expecting(&self, now: Now) -> bool {
        now.mono_ms < self.expects_until_ms
    }

    pub(crate) fn waits(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether no request is deferred and no missing peer is expected. Writes may still have to wait until this process is confirmed.
    pub(super) fn is_over(&self, now: Now) -> bool {
        self.started_ms.is_some() && now.mono_ms >= self.expects_until_ms && self.waiting.is_empty()
    }

    /// Whether the process started less than `ms` milliseconds ago.
    fn is_younger(&self, ms: u64, now: Now) -> bool {
        self.started_ms.is_none_or(|started_ms| now.mono_ms < started_ms + ms)
    }

    /// Whether members that this process has not met yet may well be up.
    pub(super) fn is_starting(&self, now: Now) -> bool {
        self.is_younger(STARTING_MS, now)
    }

    /// Whether writes wait only for the confirmation of this process by other members.
    pub(super) fn wants_confirmation(&self) -> bool {
        self.unconfirmed
    }

    /// Defers a request until it can be served. Returns false if too many requests are deferred already.
    pub(super) fn push(&mut self, origin: Origin, request: Request, cx: &Context<'_>) -> bool {
        if self.waiting.len() >= cx.config.capacity.operations {
            return false;
        }
        let deadline_ms = deadline_ms(request.timeout_ms, cx.now.mono_ms);
        self.keys.insert(request.key.clone());
        self.waiting.push(WaitingRequest { origin, request, deadline_ms });
        true
    }

    /// Removes all requests. Each must be passed to [`Self::retry`], in order.
    pub(super) fn take_all(&mut self) -> Vec<WaitingRequest> {
        self.unconfirmed = false;
        self.keys.clear();
        core::mem::take(&mut self.waiting)
    }

    /// Returns a request that can be served now, or its rejection after the deadline. `None`: the request stays deferred.
    pub(super) fn retry(
        &mut self,
        stand_ins: &StandIns,
        WaitingRequest { origin, mut request, deadline_ms }: WaitingRequest,
        cx: &Context<'_>,
    ) -> Option<(Origin, Result<Request, Rejected>)> {
        let is_behind_same_key = self.keys.contains(&request.key);
        let mut obstacle = self.obstacle(stand_ins, &origin, &request, cx);
        if obstacle.is_none() && is_behind_same_key {
            obstacle = Some(Rejected::NotReady);
        }
        match obstacle {
            None => {
                request.timeout_ms = u64::from(remaining_ms(deadline_ms, cx.now.mono_ms));
                Some((origin, Ok(request)))
            }
            Some(reason) if deadline_ms <= cx.now.mono_ms => Some((origin, Err(reason))),
            Some(reason) => {
                self.unconfirmed |= reason == Rejected::NotReady && !is_behind_same_key;
                self.keys.insert(request.key.clone());
                self.waiting.push(WaitingRequest { origin, request, deadline_ms });
                None
            }
        }
    }

    /// Whether a request must wait. That is only possible for a short time after the start or the loss of a server, or
    /// until this process is confirmed.
    pub(super) fn must_wait(
        &self,
        stand_ins: &StandIns,
        origin: &Origin,
        request: &Request,
        cx: &Context<'_>,
    ) -> bool {
        let expects = self.is_expecting(cx.now) || !cx.config.confirmed;
        if !expects && self.waiting.is_empty() {
            return false;
        }
        matches!(origin, Origin::Client(_) | Origin::Peer(..))
            && (self.keys.contains(&request.key)
                || expects && self.obstacle(stand_ins, origin, request, cx).is_some())
    }

    /// Why a request would be rejected now, if waiting can help. Waiting cannot help if the level needs more owners than the slot has.
    pub(super) fn obstacle(
        &self,
        stand_ins: &StandIns,
        origin: &Origin,
        request: &Request,
        cx: &Context<'_>,
    ) -> Option<Rejected> {
        let (slot, level, writes) = (request.slot(), request.level, request.op.is_write());
        let owners = cx.layout.owners(slot);
        let required = cx.needed(slot, level.need);
        if required > owners.len() || request.op == Op::Explain || cx.is_lost(slot) {
            return None;
        }
        let live = cx.live_owners(slot);
        // Stand-ins replace owners that are down, not owners that this process has not met yet.
        let unmet = |owner: &&MemberNumber| **owner != cx.config.me && !cx.liveness.was_met(**owner);
        let starting = self.is_starting(cx.now) && owners.iter().any(|owner| unmet(&owner));
        let is_owner = owners.contains(&cx.config.me) && !cx.withholds(slot);
        let alive = match is_owner || coordinates_as_stand_in(level, slot, cx) && !starting {
            true if starting && !level.need.is_by_dc() => live,
            true => stand_ins.candidates(level, slot, writes, cx),
            false if starting && live == 0 => 0,
            false => {
                return forward_target(slot, level, &Members::new(), cx)
                    .is_none()
                    .then(|| no_quorum(required, 0));
            }
        };
        // Waiting does not help against a full disk.
        if alive < required && stand_ins.required(level, slot, writes, cx) != Err(Rejected::DiskFull) {
            return Some(no_quorum(required, alive));
        }
        if writes && !may_mint_now(cx) && !may_forward(origin, slot, level.need, cx) {
            return Some(Rejected::NotReady);
        }
        None
    }
}

/// Whether this process may create writes, and its clock can give out a timestamp.
pub(super) fn may_mint_now(cx: &Context<'_>) -> bool {
    cx.config.confirmed && !cx.incarnations.is_changing() && cx.clock.may_mint(cx.now)
}

fn no_quorum(required: usize, alive: usize) -> Rejected {
    Rejected::NoQuorum { required: required.min(255) as u8, alive: alive.min(255) as u8 }
}
