//! The coordinator: takes a request for one key, asks the owners of its slot, and replies when enough of them have
//! answered.
//!
//! Every operation ends with exactly one outcome, at its deadline at the latest: done, rejected (certainly not applied)
//! or unknown (possibly applied). A server that owns no replica of the slot forwards the request to a healthy
//! owner, which coordinates it. Most reads are an exception: see `reads::direct`.
//!
//! Read-modify-writes go on to `consensus`, and listings to `listing`. The table of operations is shared with them.
//!
//! | module | owns |
//! |---|---|
//! | `fast` | the fast path of `GET` and `SET` |
//! | `reads` | quorum reads and read repair, also of a server that is no owner |
//! | `writes` | plain and causal writes: their order, their offer, and their acknowledgements |
//! | `changes` | the way of a read-modify-write to its proposer |
//! | `forward`, `order`, `queue` | forwarding, and the order of a client's writes |
//! | `deferred`, `resend` | requests that wait for peers; resending and hedging |
//! | [`snapshot`] | the slots of a cell at one moment, for backups |
//! | [`feed`] | the changes of a cell since a position, for change feeds |
//! | `drain` | the orderly stop of a server |

mod changes;
mod deferred;
pub(crate) mod drain;
mod fast;
pub mod feed;
mod forward;
mod order;
mod queue;
mod reads;
mod resend;
pub mod snapshot;
mod writes;

use crate::{
    base::ids::MemberNumber,
    consensus::failover::Failover,
    consensus::proposer::{Paxos, Proposer},
    limits::{BUSY_OPERATIONS, RETRY_AHEAD_MS, STORED_KEY_BYTES},
    listing::{ListState, Listings},
    local::replica::{Context, Offers, SlowCounts},
    operations::roles::needs_proposer,
    operations::stand_in::{StandIns, coordinates_as_stand_in},
    operations::{OperationKind, Operations, Origin},
    protocol::message::OpId,
    protocol::request::{Op, Outcome, Rejected, Request},
    records::version::RetryToken,
    records::{key::is_sharded_client_key, slot::Slot},
};
use deferred::{DeferredRequests, may_mint_now};
pub(crate) use fast::{ClientRequest, ShortAnswer};
use forward::may_forward;
use queue::Queues;
use reads::{QuorumReads, ReadState, direct::Fallback};
pub(crate) use writes::listed;
use writes::{line::Lines, pending_relays::PendingRelays};

use alloc::vec::Vec;

/// All requests that a shard coordinates or has forwarded.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    operations: Operations,
    lines: Lines,
    deferred: DeferredRequests,
    reading: ReadState,
    /// Reads forwarded to a single owner, with their send times in monotonic milliseconds, for hedging.
    forwarded_reads: Vec<(u64, OpId)>,
    queues: Queues,
    pending_relays: PendingRelays,
    pub(crate) paxos: Paxos,
    stand_ins: StandIns,
    pub(crate) failover: Failover,
    /// When operations were last checked for hedging, in monotonic milliseconds.
    hedged_ms: u64,
    /// Counts hedged requests: sent or moved to another server because the first server was slow.
    hedged: u64,
    /// Messages to send again at the next tick, because the receiver was not ready.
    resends: Vec<(OpId, MemberNumber)>,
    listing: ListState,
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

    /// The Paxos proposer of this shard.
    #[inline]
    pub(crate) fn proposer(&mut self) -> Proposer<'_> {
        Proposer { paxos: &mut self.paxos, operations: &mut self.operations }
    }

    #[inline]
    pub(crate) fn reads(&mut self) -> QuorumReads<'_> {
        QuorumReads { state: &mut self.reading, operations: &mut self.operations, stand_ins: &self.stand_ins }
    }

    pub(crate) fn listings(&mut self, cx: &Context<'_>) -> Listings<'_> {
        let is_starting = self.deferred.is_starting(cx.now);
        Listings { state: &mut self.listing, operations: &mut self.operations, is_starting }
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
        self.reading.speculative.tick(&mut self.operations, &mut self.hedged, cx);
        for op in self.reading.direct.tick(&mut self.operations, &mut self.hedged, cx) {
            self.fall_back(op, Fallback::SlowPath, cx);
        }
        self.hedge_forwarded(cx);
        self.hedge(cx);
        self.failover.tick(&mut self.operations, cx);
        self.reading.coalesced.tick(cx);
        self.pending_relays.tick(cx);
        self.proposer().tick(cx);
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
        self.proposer().peer_lost(peer, cx);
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
            || self.paxos.has_work()
    }

    /// Whether writes wait only for the confirmation of this process by other members.
    pub(crate) fn wants_confirmation(&self) -> bool {
        self.deferred.wants_confirmation()
    }

    /// How many reads were coalesced, and how many requests were hedged.
    pub(crate) fn coalesced_and_hedged(&self) -> (u64, u64) {
        (self.reading.coalesced.saved(), self.hedged)
    }

    /// Starts a request, defers it, or rejects it before anything is applied.
    pub(crate) fn begin(&mut self, origin: Origin, request: Request, cx: &mut Context<'_>) {
        // A request may come before the first tick, also from a peer whose link is up already.
        if matches!(origin, Origin::Client(_) | Origin::Peer(..)) {
            self.deferred.note_start(cx.now);
        }
        if let Err(reason) = self.admit(&origin, &request, cx) {
            return origin.reply(Outcome::Rejected(reason), cx);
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
            return origin.reply(Outcome::Rejected(Rejected::Damaged), cx);
        }
        if needs_proposer(&request, slot, cx) {
            return self.begin_rmw(origin, slot, request, cx);
        }
        let is_write = request.op.is_write();
        match place(&origin, slot, &request, cx) {
            Place::Nowhere => origin.reply(Outcome::Rejected(Rejected::NotReady), cx),
            Place::Elsewhere if is_write => self.enqueue(origin, slot, request, cx),
            Place::Elsewhere => self.forward(origin, slot, request, cx),
            Place::Here if is_write && self.queues.has(&origin, slot, &request.key) => {
                self.enqueue(origin, slot, request, cx);
            }
            Place::Here if is_write => self.begin_write(origin, slot, request, cx),
            Place::Here if request.op == Op::Explain => {
                self.listings(cx).begin_explain(origin, slot, request, cx)
            }
            Place::Here => self.reads().begin_read(origin, slot, request, cx),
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
            Op::DeleteListed { keys } => {
                let is_valid =
                    |key| is_sharded_client_key(key) && Slot::of(key).cell() == request.slot().cell();
                let are_valid = keys.first().is_some_and(|(first, _)| *first == request.key)
                    && keys.iter().all(|(key, _)| is_valid(key));
                if are_valid { Ok(()) } else { Err(Rejected::BadRequest) }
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
        let Some(operation) = self.operations.remove(op) else { return };
        if let Outcome::Read(found) = &outcome {
            operation.note_expiry(&found.record, cx);
        }
        match operation.kind {
            OperationKind::Forward(ref forward) if forward.is_queued => {
                self.dequeue(&operation.queue(), op, &outcome, cx);
            }
            OperationKind::Write(write) => self.write_ended(op, &operation.key, &write, &outcome, cx),
            _ => {}
        }
        operation.origin.reply(outcome, cx);
    }

    /// A coalesced read has ended: answers its clients, and begins the read for those that have arrived since.
    pub(crate) fn hot_key_read(&mut self, id: u64, outcome: &Outcome, cx: &mut Context<'_>) {
        if let Some(next) = self.reading.coalesced.answer(id, outcome, cx) {
            self.begin(Origin::Coalesced(id), next, cx);
        }
    }

    /// The deadline passed.
    pub(crate) fn timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let required = operation.required.min(255) as u8;
        match &operation.kind {
            OperationKind::Write(_) => self.write_timed_out(op, cx),
            OperationKind::Read(_) => self.reads().read_timed_out(op, cx),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::ListedDelete(page) if page.writes.is_empty() => {
                self.finish(op, Outcome::Rejected(Rejected::Overloaded), cx);
            }
            OperationKind::ListedDelete(_) => self.finish(op, Outcome::Unknown { required, acked: 0 }, cx),
            OperationKind::Forward(forward) if forward.to.is_empty() => {
                self.finish(op, Outcome::Rejected(Rejected::Overloaded), cx);
            }
            OperationKind::Forward(forward) if forward.request.op.is_write() => {
                self.finish(op, Outcome::Unknown { required, acked: 0 }, cx);
            }
            OperationKind::Rmw(_) => self.proposer().timed_out(op, cx),
            OperationKind::Explain(_) => self.listings(cx).finish_explain(op, cx),
            OperationKind::Count(_) | OperationKind::List(_) => {
                self.listings(cx).finish(
                    op,
                    Outcome::Rejected(Rejected::ReadTimeout { required, acked: 0 }),
                    cx,
                );
            }
            OperationKind::Forward(_) | OperationKind::Direct(_) => {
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
            OperationKind::Write(_) | OperationKind::ListedDelete(_) => self.write_failed(op, member, cx),
            OperationKind::Read(_) => self.reads().read_failed(op, member, cx),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Forward(_) => self.forward_failed(op, member, cx),
            OperationKind::Direct(_) => self.fall_back(op, Fallback::SlowPath, cx),
            // Rounds wait for members, and their requests do not.
            OperationKind::Rmw(_) => {}
            OperationKind::Explain(_) => {
                self.listings(cx).explained(op, member, None, Default::default(), cx)
            }
            OperationKind::Count(_) => self.listings(cx).count_failed(op, member, cx),
            OperationKind::List(_) => self.listings(cx).listed(op, member, None, cx),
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
        self.reading.coalesced.check_invariants();
        self.pending_relays.check_invariants();
        self.listing.check_invariants(operations);
    }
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
