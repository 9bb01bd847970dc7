//! Paxos for read-modify-writes: one server computes the new value of a key from the old one, and a majority of the owners decides on the
//! result (rules R30 to R38). This is CASPaxos (Rystsov, 2018) with a rule that makes it safe beside plain writes.
//!
//! 1. *Prepare*: the proposer asks the owners for a promise and for their records.
//! 2. *Accept*: it applies the request, and proposes the result as a write that nobody reads yet.
//! 3. *Commit*: once a majority has accepted it, the write is decided, and all owners get it like any other write. The
//!    client is answered when the write meets its level, or usually earlier (rule R36).
//!
//! The requests of one key wait in a queue, and are applied in order as one *group*, in one proposal. The first request *leads* the group,
//! and the others are its *followers*. A group stays together until it has an outcome.
//!
//! [`Paxos`] is the state and [`Proposer`] the protocol. The acceptor is in `replica::paxos`.
//!
//! | file | owns |
//! |---|---|
//! | `entry` | how requests reach the proposer or leave it |
//! | `queues` | the requests of each key, in order |
//! | `prepare`, `accept`, `commit` | the three phases |
//! | `attach` | prepare and accept in one round trip |
//! | `fast` | the fast path of an attached proposal |
//! | `hot` | requests that need no prepare, and deletes that need no vote |
//! | `retry` | what follows a failed round, a new layout, or the deadline |
//! | `batch` | requests that use several keys of a slot |
//! | `wake` | the servers whose clients wait for a value |

mod accept;
mod attach;
mod batch;
mod commit;
mod entry;
mod fast;
mod hot;
mod prepare;
mod queues;
mod retry;
mod wake;

pub use attach::AttachedStats;
pub(crate) use batch::OwnCopy;
pub(crate) use batch::{ActiveExpiry, FlushReclaimer, IntentFinder, PageSweep, is_proposer};
pub use batch::{CheckedGets, LeaseObstacle, SlotCheckStats};
pub(crate) use commit::GroupReply;

use super::{
    deferred::DeferredRequests,
    operation::{IN_FLIGHT, Operation, OperationKind, Operations, Origin},
    rmw::{Phase, Results, RmwOp, RmwResult, request::RmwRequest},
    roles::{self, is_ordered},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::ATTACHING_OWNERS,
    local::replica::{Context, PROPOSALS_PER_PROMISE},
    protocol::message::{OpId, Vote},
    protocol::request::{Level, Op, Request},
    protocol::task::Step,
    records::{slot::Slot, version::Write},
};
use alloc::vec::Vec;
use attach::DeferredVotes;
use bytes::Bytes;
use hot::HotKeys;
use queues::RmwQueues;
use wake::WakeNotes;

/// The proposer's state in one shard.
#[derive(Debug, Default)]
pub(crate) struct Paxos {
    queues: RmwQueues,
    batches: batch::Batches,
    /// Requests that have set [`RmwOp::retry_ms`].
    timers: Vec<OpId>,
    /// The highest ballot that this server has used, without the part that counts proposals.
    highest: u64,
    /// How many requests have arrived.
    arrivals: u64,
    hot: HotKeys,
    deferred_votes: DeferredVotes,
    wake_notes: WakeNotes,
    pub(super) attached: AttachedStats,
}

/// The number of the proposal that follows a ballot or proposal under the same promise. The first numbers are those of attached proposals.
fn next_number(number: u64) -> u64 {
    (number + 1).max(number - number % PROPOSALS_PER_PROMISE + 1 + ATTACHING_OWNERS as u64)
}

impl Paxos {
    /// A ballot above this number, and above all that this server has used.
    fn next_ballot(&mut self, above: u64, cx: &Context<'_>) -> u64 {
        let now = cx.clock.read(cx.now).0 / PROPOSALS_PER_PROMISE;
        self.highest = now.max(self.highest.max(above / PROPOSALS_PER_PROMISE) + 1);
        self.highest.saturating_mul(PROPOSALS_PER_PROMISE)
    }

    /// Whether a batch is in progress.
    pub(super) fn has_batches(&self) -> bool {
        self.batches.has_work()
    }

    /// How many batches this server has decided as their proposer.
    pub(super) fn decided_batches(&self) -> u64 {
        self.batches.decided
    }

    pub(super) fn slot_checks(&self) -> SlotCheckStats {
        self.batches.checks.stats
    }

    /// Removes a request from the queue of its key.
    fn dequeue(&mut self, key: &Bytes, op: OpId) {
        self.queues.remove(key, op);
    }

    pub(super) fn check_invariants(&self, operations: &Operations) {
        self.queues.check_invariants(operations);
    }
}

impl OperationKind {
    /// The state of an operation that is known to be a read-modify-write.
    fn rmw(&mut self) -> &mut RmwOp {
        self.as_rmw().expect(IN_FLIGHT)
    }

    /// The request of an operation that is known to be a read-modify-write.
    fn request(&self) -> &RmwRequest {
        let OperationKind::Rmw(rmw) = self else { unreachable!("{IN_FLIGHT}") };
        &rmw.request
    }

    /// The state of a read-modify-write, in its general form.
    fn as_rmw(&mut self) -> Option<&mut RmwOp> {
        let OperationKind::Rmw(rmw) = self else { return None };
        if let Phase::Fast(_) = rmw.phase {
            rmw.expand();
        }
        Some(rmw)
    }
}

/// The Paxos proposer. It borrows its own state, the operations, and the deferred requests, which know whether missing peers are expected.
pub(crate) struct Proposer<'a> {
    paxos: &'a mut Paxos,
    operations: &'a mut Operations,
    deferred: &'a DeferredRequests,
}

impl Proposer<'_> {
    /// Queues a request behind the others of its key, or of its slot if that has a queue.
    fn begin(
        &mut self,
        origin: Origin,
        (slot, key): (Slot, Bytes),
        (request, client_level): (RmwRequest, Level),
        timeout_ms: u64,
        cx: &mut Context<'_>,
    ) {
        self.paxos.arrivals += 1;
        let joins_slot = request.may_join_batch()
            && (is_ordered(&key, cx)
                || self.paxos.batches.has_queue(slot)
                    && self.paxos.queues.first(&key).is_none()
                    && key != crate::records::key::POLICY);
        let is_read = joins_slot && request.is_read_only() && is_ordered(&key, cx);
        let phase = if joins_slot { Phase::InSlotQueue { is_proposed: false } } else { Phase::Queued };
        let kind = OperationKind::Rmw(RmwOp::new(request, client_level, self.paxos.arrivals, phase));
        let level = roles::level(client_level, slot, cx);
        let op =
            self.operations.insert(Operation::new(origin, (slot, key.clone()), level, timeout_ms, kind, cx));
        if is_read {
            self.paxos.batches.reads.push(slot, op, cx);
        } else if joins_slot {
            self.paxos.batches.push(slot, op, cx);
        } else if origin == Origin::NoClient && !self.is_in_progress(&key) {
            // The requests of the key may wait for a batch that waits for this recovery.
            self.paxos.queues.push_front(key, op);
            self.begin_round(op, cx);
        } else if self.paxos.queues.push(key, op) {
            self.begin_first_round(op, cx);
        }
    }

    /// Runs a client's change here if it only reads, which saves the round trip to the proposer (rule R80). False: it must be forwarded.
    fn try_read_without_proposer(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: &Request,
        cx: &mut Context<'_>,
    ) -> bool {
        let Op::Rmw { change } = &request.op else { return false };
        let read = RmwRequest::Apply(change.clone());
        if !(read.is_read_only()
            && is_ordered(&request.key, cx)
            && self.paxos.batches.reads.may_spare_proposer(slot, cx))
        {
            return false;
        }
        self.paxos.arrivals += 1;
        let mut rmw =
            RmwOp::new(read, request.level, self.paxos.arrivals, Phase::InSlotQueue { is_proposed: false });
        rmw.spares_proposer = true;
        let (level, kind) = (roles::level(request.level, slot, cx), OperationKind::Rmw(rmw));
        let operation =
            Operation::new(origin, (slot, request.key.clone()), level, request.timeout_ms, kind, cx);
        self.paxos.batches.reads.push(slot, self.operations.insert(operation), cx);
        true
    }

    /// Begins the request at the front of its key's queue, unless it must wait for the queue of its slot.
    #[inline]
    fn begin_first_round(&mut self, op: OpId, cx: &mut Context<'_>) {
        if !self.paxos.batches.defers(op, self.operations, cx) {
            self.begin_round(op, cx);
        }
    }

    /// The group that request `op` leads needs other keys, and none of its proposals can take effect. It moves to the queue of its slot,
    /// together with the changes behind it.
    #[cold]
    fn move_to_slot(&mut self, op: OpId, cx: &mut Context<'_>) {
        let (slot, key) = (self.get(op).0.slot, self.get(op).0.key.clone());
        for next in self.paxos.queues.iter(&key).collect::<Vec<_>>() {
            let Some(rmw) = self.rmw(next) else { continue };
            if !matches!(rmw.request, RmwRequest::Apply(_) | RmwRequest::Once(..)) {
                break;
            }
            rmw.phase = Phase::Queued;
            rmw.followers = None;
            rmw.retry_ms = None;
            // A recovery stays with its key: the batch may wait for it.
            if rmw.request.may_join_batch() {
                rmw.phase = Phase::InSlotQueue { is_proposed: false };
                self.paxos.dequeue(&key, next);
                self.paxos.batches.push(slot, next, cx);
            } else {
                rmw.is_left_behind = true;
            }
        }
        cx.queue_step(Step::NextRmw(key));
    }

    /// An acceptor has answered the round with this number.
    fn voted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        vote: Vote,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        if matches!(vote, Vote::Accepted) && self.fast_accepted(op, from, number, cx) {
            return None;
        }
        let rmw = self.rmw(op)?;
        if !matches!(vote, Vote::Accepted) && !cx.config.bug.is(Bug::RefusalLeavesDoubt) {
            rmw.attempts.refused(number, from);
        }
        let (current_number, _) = rmw.round()?;
        if current_number != number {
            return None;
        }
        self.round_answered(op, from, Some(vote), cx)
    }

    /// Counts an answer in the current round. `None`: the acceptor may have received the message, but no answer will come.
    fn round_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Option<Vote>,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        match (&self.rmw(op).filter(|rmw| rmw.waits_for(from))?.phase, vote) {
            (Phase::Prepare(_), vote) => self.prepare_answered(op, from, vote.unwrap_or(Vote::Refused), cx),
            (Phase::Accept(accept), Some(promise @ Vote::Promised { .. }))
                if accept.lacks_own_vote() && accept.accepted.is_empty() && !accept.needs_prepare =>
            {
                self.declined(op, from, promise, cx)
            }
            (_, vote) => {
                self.accept_answered(op, from, vote, cx);
                None
            }
        }
    }

    /// A read-modify-write that is known to be in flight.
    fn get(&self, op: OpId) -> (&Operation, &RmwOp) {
        let operation = self.operations.get(op).expect(IN_FLIGHT);
        let OperationKind::Rmw(rmw) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        (operation, rmw)
    }

    /// Notes a write of another server. If Paxos produced that write, it may be computed from a proposal of this server.
    pub(crate) fn saw_proposal(&mut self, write: &Write) {
        if !write.dot.actor.decides() {
            return;
        }
        let leader = self.paxos.queues.first(&write.key);
        if let Some(rmw) = leader.and_then(|op| self.rmw(op)).filter(|rmw| rmw.followers.is_some()) {
            rmw.attempts.note(write.dot, &write.ctx, write.cmark);
        }
    }

    /// The read-modify-write of an operation. `None` for a late answer or timer.
    fn rmw(&mut self, op: OpId) -> Option<&mut RmwOp> {
        self.operations.get_mut(op)?.kind.as_rmw()
    }

    /// Whether a request of a key has begun its rounds.
    fn is_in_progress(&mut self, key: &[u8]) -> bool {
        let first = self.paxos.queues.first(key);
        first.is_some_and(|op| self.rmw(op).is_none_or(|rmw| !matches!(rmw.phase, Phase::Queued)))
    }

    /// Begins the next request of a key.
    pub(crate) fn begin_next(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        if let Some(next) = self.paxos.queues.first(key)
            && self.rmw(next).is_some_and(|rmw| matches!(rmw.phase, Phase::Queued))
        {
            self.begin_first_round(next, cx);
        }
        self.paxos.batches.key_freed(key, cx);
    }

    /// A decided write has ended before it entered this server's record: the next request of the key begins.
    pub(crate) fn ended_before_commit(
        &mut self,
        key: &Bytes,
        results: &[(OpId, RmwResult)],
        cx: &mut Context<'_>,
    ) {
        results.iter().for_each(|(op, _)| self.paxos.dequeue(key, *op));
        self.begin_next(key, cx);
    }
}
