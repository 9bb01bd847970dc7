//! The coordinator: takes a request for one key, asks the owners of its slot, and replies when enough of them have
//! answered.
//!
//! Every operation ends with exactly one outcome, at its deadline at the latest: done, rejected (certainly not applied)
//! or unknown (possibly applied). A server that owns no replica of the slot forwards the request to a healthy
//! owner, which coordinates it. Most reads are an exception: see `direct_read`.
//!
//! The coordinator does not use storage directly: this server's own replica is reached through [`crate::local::replica`].
//!
//! | file | owns |
//! |---|---|
//! | `operation`, `rmw` | the state of the operations in flight, and their table |
//! | `roles` | which server proposes, which ones vote, and which ones stand in |
//! | `fast` | the fast path of `GET` and `SET` |
//! | `read`, `read_repair` | quorum reads, and the repair of replicas that are behind |
//! | `speculative_read`, `coalesce` | reads that ask fewer owners, and reads of hot keys that share one operation |
//! | `direct_read` | reads for which a server that is no owner asks the owners itself |
//! | `line`, `mint`, `offer`, `write` | quorum writes: their order, their creation, their check, and their acknowledgements |
//! | `stand_in`, `relay`, `pending_relays` | sloppy quorums, and one copy of a write for each other data centre |
//! | `paxos` | read-modify-writes |
//! | `forward`, `order`, `queue` | forwarding, and the order of a client's writes |
//! | `deferred`, `resend` | requests that wait for peers; resending and hedging |
//! | `failover` | requests of namespaces whose proposer is silent |
//! | `queries`, `list` | counts, `explain`, and pages of keys |

mod coalesce;
mod deferred;
mod direct_read;
mod failover;
mod fast;
mod forward;
mod line;
mod list;
mod mint;
mod offer;
mod operation;
mod order;
mod paxos;
mod pending_relays;
mod queries;
mod queue;
mod read;
mod read_repair;
mod read_result;
mod relay;
mod resend;
mod rmw;
mod roles;
mod speculative_read;
mod stand_in;
mod write;

pub(crate) use fast::{ClientRequest, ShortAnswer};
pub(crate) use operation::{Again, Origin, OwnerAnswer};
pub(crate) use paxos::OwnCopy;
pub(crate) use paxos::{ActiveExpiry, FlushReclaimer, IntentFinder, PageSweep, is_proposer};
pub use paxos::{AttachedStats, CheckedGets, LeaseObstacle, SlotCheckStats};
pub(crate) use queries::count_live;
pub(crate) use roles::{is_ordered, proposer};

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{BUSY_OPERATIONS, MAX_TIMEOUT_MS, RETRY_AHEAD_MS, STORED_KEY_BYTES},
    local::replica::{Context, Offers, SlowCounts},
    protocol::request::{Op, Outcome, Rejected, Request},
    protocol::{message::OpId, task::Members},
    records::{slot::Slot, version::RetryToken},
};
use alloc::vec::Vec;
use coalesce::CoalescedReads;
use deferred::{DeferredRequests, may_mint_now};
use direct_read::{DirectReads, Fallback};
use forward::may_forward;
use line::Lines;
use operation::{OperationKind, Operations};
use paxos::Paxos;
use pending_relays::PendingRelays;
use queue::Queues;
use roles::needs_proposer;
use speculative_read::SpeculativeReads;
use stand_in::{StandIns, coordinates_as_stand_in};

/// All requests that a shard coordinates or has forwarded.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    operations: Operations,
    lines: Lines,
    deferred: DeferredRequests,
    coalesced: CoalescedReads,
    speculative: SpeculativeReads,
    direct: DirectReads,
    /// Reads forwarded to a single owner, with their send times in monotonic milliseconds, for hedging.
    forwarded_reads: Vec<(u64, OpId)>,
    queues: Queues,
    pending_relays: PendingRelays,
    paxos: Paxos,
    stand_ins: StandIns,
    pub(crate) failover: failover::Failover,
    /// When operations were last checked for hedging, in monotonic milliseconds.
    hedged_ms: u64,
    /// Counts hedged requests: sent or moved to another server because the first server was slow.
    hedged: u64,
    /// Messages to send again at the next tick, because the receiver was not ready.
    resends: Vec<(OpId, MemberNumber)>,
    /// How many list operations are in flight.
    lists: usize,
    late_listers: list::LateListers,
    /// Why requests of clients have taken the slow path.
    pub(crate) slow_path: SlowCounts,
}

/// Which server coordinates a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Here,
    Elsewhere,
    /// The request was forwarded to this server, which cannot coordinate it.
    Nowhere,
}

impl Coordinator {
    /// `starts`: how many processes have started on this server's data folder.
    pub(crate) fn new(starts: u32, capacity: usize) -> Coordinator {
        Coordinator { operations: Operations::new(starts, capacity), ..Coordinator::default() }
    }

    /// Time passed. Runs before the other state machines of the shard.
    pub(crate) fn begin_tick(&mut self, cx: &mut Context<'_>) {
        self.deferred.note_start(cx.now);
        for (op, member) in core::mem::take(&mut self.resends) {
            self.resend(op, member, cx);
        }
        self.advance_all(cx);
    }

    /// Time passed: starts waiting requests that can be served now, and handles slow ones and deadlines.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        for waiting in self.deferred.take_all() {
            match self.deferred.retry(&self.stand_ins, waiting, cx) {
                Some((origin, Ok(request))) => self.begin_now(origin, request, cx),
                Some((origin, Err(reason))) => origin.reply(Outcome::Rejected(reason), cx),
                None => {}
            }
        }
        self.speculative.tick(&mut self.operations, &mut self.hedged, cx);
        for op in self.direct.tick(&mut self.operations, &mut self.hedged, cx) {
            self.fall_back(op, Fallback::SlowPath, cx);
        }
        self.hedge_forwarded(cx);
        self.hedge(cx);
        self.failover.tick(&mut self.operations, cx);
        self.coalesced.tick(cx);
        self.pending_relays.tick(cx);
        self.proposer().tick(cx);
        self.batches().tick(cx);
        for op in self.operations.expired(cx.now.mono_ms) {
            self.timed_out(op, cx);
        }
    }

    /// The link to a peer went down.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        self.deferred.expects(cx.now);
        for op in self.waiting_for(peer) {
            self.member_failed(op, peer, cx);
        }
        self.batches().peer_lost(peer, cx);
        self.pending_relays.relay_lost(peer, cx);
    }

    /// A peer is shutting down, and may be back soon.
    pub(crate) fn peer_stops(&mut self, cx: &Context<'_>) {
        self.deferred.expects(cx.now);
    }

    /// The slot of an operation.
    pub(crate) fn slot_of(&self, op: OpId) -> Option<Slot> {
        self.operations.get(op).map(|operation| operation.slot)
    }

    /// The number of operations in flight.
    pub(crate) fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether so many operations are in flight that background work should wait.
    pub(crate) fn is_busy(&self) -> bool {
        self.operations.len() > BUSY_OPERATIONS.get()
    }

    /// Whether any request is under way or waits to be started.
    pub(crate) fn has_work(&self) -> bool {
        self.operations.len() > 0
            || self.deferred.waits()
            || !self.pending_relays.is_empty()
            || self.paxos.has_batches()
    }

    /// Whether writes wait only for the confirmation of this process by other members.
    pub(crate) fn wants_confirmation(&self) -> bool {
        self.deferred.wants_confirmation()
    }

    /// How many reads were coalesced, and how many requests were hedged.
    pub(crate) fn coalesced_and_hedged(&self) -> (u64, u64) {
        (self.coalesced.saved(), self.hedged)
    }

    /// Numbers about attached proposals.
    pub(crate) fn attached(&self) -> AttachedStats {
        self.paxos.attached
    }

    /// Numbers about slot checks.
    pub(crate) fn slot_checks(&self) -> SlotCheckStats {
        self.paxos.slot_checks()
    }

    /// How many batches this shard has decided as their proposer.
    pub(crate) fn decided_batches(&self) -> u64 {
        self.paxos.decided_batches()
    }

    /// Starts a request, defers it, or rejects it before anything is applied.
    pub(crate) fn begin(&mut self, origin: Origin, request: Request, cx: &mut Context<'_>) {
        // A request may come before the first tick, also from a peer whose link is up already.
        if matches!(origin, Origin::Client(_) | Origin::Peer(..)) {
            self.deferred.note_start(cx.now);
        }
        if let Err(reason) = self.admit(&origin, &request, cx) {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        if !self.deferred.must_wait(&self.stand_ins, &origin, &request, cx) {
            self.begin_now(origin, request, cx);
        } else if !self.deferred.push(origin, request, cx) {
            origin.reply(Outcome::Rejected(Rejected::Overloaded), cx);
        }
    }

    /// Starts a request without waiting for more servers to answer.
    fn begin_now(&mut self, origin: Origin, request: Request, cx: &mut Context<'_>) {
        let slot = request.slot();
        if cx.is_lost(slot) {
            return self.answer_origin(origin, Outcome::Rejected(Rejected::Damaged), cx);
        }
        if needs_proposer(&request, slot, cx) {
            return self.begin_rmw(origin, slot, request, cx);
        }
        let is_write = request.op.is_write();
        match place(&origin, slot, &request, cx) {
            Place::Nowhere => self.answer_origin(origin, Outcome::Rejected(Rejected::NotReady), cx),
            Place::Elsewhere if is_write => self.enqueue(origin, slot, request, cx),
            Place::Elsewhere => self.forward(origin, slot, request, cx),
            Place::Here if is_write && self.queues.has(&origin, slot, &request.key) => {
                self.enqueue(origin, slot, request, cx);
            }
            Place::Here if is_write => self.begin_write(origin, slot, request, cx),
            Place::Here if request.op == Op::Explain => self.begin_explain(origin, slot, request, cx),
            Place::Here => self.begin_read(origin, slot, request, cx),
        }
    }

    /// Admission: the checks that need no replica.
    fn admit(&self, origin: &Origin, request: &Request, cx: &Context<'_>) -> Result<(), Rejected> {
        if request.key.len() > STORED_KEY_BYTES {
            return Err(Rejected::BadRequest);
        }
        let replicas = cx.layout.replicas();
        let required = request.level.need.of(replicas);
        if required > replicas {
            return Err(Rejected::AboveReplicas { required: required as u8, replicas: replicas as u8 });
        }
        // Forwarded requests may use only half of the capacity, so that the rest stays free for this server's own clients. The senders
        // retry rejected requests.
        let handed_over = matches!(origin, Origin::Peer(..)) && !self.operations.admits_forwarded();
        if handed_over || !self.operations.has_capacity() {
            return Err(Rejected::Overloaded);
        }
        match &request.op {
            Op::Set { value, .. } if value.len() > crate::limits::STRING_BYTES => Err(Rejected::BadRequest),
            Op::Rmw { change } | Op::Once { change, .. } | Op::Await { change }
                if change.len() > crate::limits::CHANGE_BYTES =>
            {
                Err(Rejected::BadRequest)
            }
            // A token from the future would keep the record from being collected.
            Op::Once { token, .. } if RetryToken::made_ms(token.name) > cx.now.wall_ms + RETRY_AHEAD_MS => {
                Err(Rejected::BadRequest)
            }
            _ => Ok(()),
        }
    }

    /// Ends an operation and sends its outcome. Operations that depend on it end or continue too.
    pub(crate) fn finish(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        if matches!(outcome, Outcome::Unknown { .. }) {
            self.answer_decided(op, cx);
        }
        let Some(operation) = self.operations.remove(op) else { return };
        if let Outcome::Read(found) = &outcome {
            operation.note_expiry(&found.record, cx);
        }
        match operation.kind {
            OperationKind::Forward(ref forward) if forward.is_queued => {
                self.dequeue(&operation.queue(), op, &outcome, cx);
            }
            OperationKind::Write(write) => {
                self.write_ended(op, &operation.key, &write, &outcome, cx);
                if write.decided.is_some() {
                    self.proposer().ended_before_commit(&operation.key, &write.results, cx);
                }
                for (follower, _) in write.results.into_iter().filter(|(follower, _)| *follower != op) {
                    self.finish(follower, outcome.clone(), cx);
                }
            }
            OperationKind::List(list) => {
                self.lists -= 1;
                self.late_listers.note(&list, cx.now.mono_ms);
            }
            _ => {}
        }
        self.answer_origin(operation.origin, outcome, cx);
    }

    /// Sends an outcome to where the request came from.
    fn answer_origin(&mut self, origin: Origin, outcome: Outcome, cx: &mut Context<'_>) {
        match origin {
            Origin::Client(_) | Origin::Peer(..) | Origin::NoClient => origin.reply(outcome, cx),
            Origin::ReadPhase(op) => self.read_phase_ended(op, &outcome, cx),
            Origin::Coalesced(id) => {
                if let Some(next) = self.coalesced.answer(id, &outcome, cx) {
                    self.begin(origin, next, cx);
                }
            }
            Origin::Disputed(op, key) => self.disputed_key_read(op, key, &outcome, cx),
        }
    }

    /// The deadline passed.
    pub(crate) fn timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let required = operation.required.min(255) as u8;
        match &operation.kind {
            OperationKind::Write(_) => self.write_timed_out(op, cx),
            OperationKind::Read(_) => self.read_timed_out(op, cx),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Forward(forward) if forward.to.is_empty() => {
                self.finish(op, Outcome::Rejected(Rejected::Overloaded), cx);
            }
            OperationKind::Forward(forward) if forward.request.op.is_write() => {
                self.finish(op, Outcome::Unknown { required, acked: 0 }, cx);
            }
            OperationKind::Rmw(_) => self.proposer().timed_out(op, cx),
            OperationKind::Explain(_) => self.finish_explain(op, cx),
            OperationKind::Forward(_)
            | OperationKind::Direct(_)
            | OperationKind::Count(_)
            | OperationKind::List(_) => {
                self.finish(op, Outcome::Rejected(Rejected::ReadTimeout { required, acked: 0 }), cx);
            }
        }
    }

    /// A member will not answer this operation: its link went down or could not take the message.
    pub(crate) fn member_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else {
            return self.pending_relays.send_failed(op, member, cx);
        };
        match &operation.kind {
            OperationKind::Write(_) => self.write_failed(op, member, cx),
            OperationKind::Read(_) => self.read_failed(op, member, cx),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Forward(_) => self.forward_failed(op, member, cx),
            OperationKind::Direct(_) => self.fall_back(op, Fallback::SlowPath, cx),
            OperationKind::Rmw(_) => self.vote_lost(op, member, cx),
            OperationKind::Explain(_) => self.explained(op, member, None, Default::default(), cx),
            OperationKind::Count(_) => self.count_failed(op, member, cx),
            OperationKind::List(_) => self.listed(op, member, None, cx),
        }
    }

    /// Operations that wait for a member.
    pub(crate) fn waiting_for(&mut self, member: MemberNumber) -> Vec<OpId> {
        self.operations.ids().into_iter().filter(|&op| self.waits_for(op, member)).collect()
    }

    /// Whether an operation waits for a member.
    pub(crate) fn waits_for(&mut self, op: OpId, member: MemberNumber) -> bool {
        self.operations.expand_mut(op).is_some_and(|operation| operation.waits_for(member))
    }

    /// No queue waits for an operation that has ended, and the counts behind the limits are exact.
    pub(crate) fn check_invariants(&self, offers: &Offers) {
        let operations = &self.operations;
        operations.check_invariants();
        self.queues.check_invariants(operations);
        self.lines.check_invariants(operations, offers);
        self.paxos.check_invariants(operations);
        self.coalesced.check_invariants();
        self.pending_relays.check_invariants();
        let all = operations.ids().into_iter().filter_map(|op| operations.get(op));
        let lists = all.filter(|operation| matches!(operation.kind, OperationKind::List(_)));
        assert_eq!(self.lists, lists.count(), "lists in flight are counted");
    }
}

/// How many answers are enough to continue: `required`, unless a bug is injected.
fn enough(required: usize, cx: &Context<'_>) -> usize {
    if cx.config.bug.is(Bug::AckAtWMinusOne) { required.saturating_sub(1).max(1) } else { required }
}

fn deadline_ms(timeout_ms: u64, mono_ms: u64) -> u64 {
    mono_ms + timeout_ms.clamp(1, MAX_TIMEOUT_MS)
}

/// How much time an operation has left, for a message.
fn remaining_ms(deadline_ms: u64, mono_ms: u64) -> u32 {
    deadline_ms.saturating_sub(mono_ms).clamp(1, MAX_TIMEOUT_MS) as u32
}

/// Which server coordinates a request that needs no proposer.
fn place(origin: &Origin, slot: Slot, request: &Request, cx: &Context<'_>) -> Place {
    let need = request.level.need;
    if request.op.is_write() && !may_mint_now(cx) && may_forward(origin, slot, need, cx) {
        // Another owner may be able to mint the write without waiting.
        return Place::Elsewhere;
    }
    // Another owner coordinates while this server's copy is incomplete, or its clock is wrong or not yet compared.
    let takes =
        |&owner: &MemberNumber| cx.is_live_with_good_clock(owner) && cx.may_coordinate(slot, need, owner);
    let defers_to_peers = || {
        cx.clocks.defers_to_peers()
            && request.op != Op::Explain
            && matches!(origin, Origin::Client(_))
            && cx.layout.owners(slot).iter().any(takes)
    };
    let owner = cx.owns(slot) && !cx.withholds(slot) && !defers_to_peers();
    // Evaluated only if needed: the table of stand-ins is rarely in the CPU cache.
    let stands_in = || request.op != Op::Explain && coordinates_as_stand_in(request.level, slot, cx);
    match origin {
        _ if owner || stands_in() => Place::Here,
        Origin::Client(_) | Origin::Disputed(..) => Place::Elsewhere,
        // A forwarded request is not forwarded again. The two servers have different layouts, which the epochs in their messages will
        // reveal.
        Origin::Peer(..) | Origin::ReadPhase(_) | Origin::Coalesced(_) | Origin::NoClient => Place::Nowhere,
    }
}

/// Removes a member from a list. Returns whether it was there.
fn take(members: &mut Members, member: MemberNumber) -> bool {
    let Some(at) = members.iter().position(|&m| m == member) else { return false };
    members.swap_remove(at);
    true
}
