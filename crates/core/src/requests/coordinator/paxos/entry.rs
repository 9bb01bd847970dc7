//! Where a read-modify-write enters and leaves the proposer: routing, and requests that become a plain write or a read.

use super::{
    Proposer,
    batch::{BatchProposer, PageSweep},
};
use crate::{
    base::ids::MemberNumber,
    changes::{change::READ_ONLY, pages::swept},
    local::replica::{Context, Current, Leases},
    protocol::message::{OpId, Vote},
    protocol::request::{AttemptKind, Basis, Level, Op, Outcome, Rejected, Request},
    protocol::task::Members,
    records::slot::Slot,
    records::storage::{LoadError, SpaceUse},
    records::version::{Entry, Payload},
    requests::coordinator::{
        Coordinator,
        failover::responsive_proposer,
        mint::residue,
        operation::{OperationKind, Origin, WriteOp},
        rmw::{Phase, request::RmwRequest},
        roles::{self, candidates, proposer, reaches_majority},
    },
};
use alloc::boxed::Box;
use bytes::Bytes;

impl Coordinator {
    /// The Paxos proposer of this shard.
    pub(crate) fn proposer(&mut self) -> Proposer<'_> {
        Proposer { paxos: &mut self.paxos, operations: &mut self.operations, deferred: &self.deferred }
    }

    /// The proposer of batches of this shard.
    pub(crate) fn batches(&mut self) -> BatchProposer<'_> {
        BatchProposer { paxos: &mut self.paxos, operations: &mut self.operations }
    }

    /// Starts a client's request for a key of a namespace, which needs a majority of the owners whatever its level is (rule R62).
    #[inline(never)]
    pub(crate) fn begin_ordered(
        &mut self,
        origin: Origin,
        slot: Slot,
        mut request: Request,
        cx: &mut Context<'_>,
    ) {
        // Eviction needs checked deletes (rule R48), which a majority decides too.
        let is_causal = matches!(
            &request.op,
            Op::Set { basis: Basis::Causal(_) | Basis::Checked(_), .. }
                | Op::Delete { basis: Basis::Causal(_) }
        );
        if is_causal {
            return self.answer_origin(origin, Outcome::Rejected(Rejected::BadRequest), cx);
        }
        // Paxos is strict anyway. A change that only reads keeps the flag, which says whether a lease may answer it (rule R115).
        let accepts_lease = !request.level.strict
            && Leases::of(cx).is_enabled(slot)
            && matches!(&request.op, Op::Rmw { change } if change.first() == Some(&READ_ONLY));
        request.level = Level { strict: !accepts_lease, ..roles::level(request.level, slot, cx) };
        self.failover.watch();
        let attempt = if let Origin::Client(ticket) = origin { ticket.attempt() } else { AttemptKind::Only };
        if attempt == AttemptKind::LateAnswer {
            return origin.reply(self.failover.late_answer(&request, cx), cx);
        }
        // Such a request waits at its caller, which knows whether the client is still there (rule R72).
        if attempt != AttemptKind::Only
            && !self.deferred.is_starting(cx.now)
            && request.level.need.of(cx.layout.replicas()) <= cx.layout.replicas()
            && let Err(reason) = responsive_proposer(&request, slot, cx)
        {
            return origin.reply(Outcome::Rejected(reason), cx);
        }
        if let (Op::Set { value, .. }, Origin::Client(ticket)) = (&request.op, origin)
            && value.len() > crate::limits::SMALL_VALUE_BYTES
        {
            request.extend_timeout(ticket);
        }
        self.begin(origin, request, cx);
    }

    /// Starts a read-modify-write here, or forwards it to the proposer of its key.
    pub(crate) fn begin_rmw(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        if roles::is_ordered(&request.key, cx) {
            self.failover.watch();
        }
        if matches!(origin, Origin::Client(_))
            && proposer(&request, slot, &Members::new(), cx) != Some(cx.config.me)
        {
            if !self.proposer().try_read_without_proposer(origin, slot, &request, cx) {
                self.forward(origin, slot, request, cx);
            }
            return;
        }
        // A recovery is no rival: the large change may wait for it, and its proposer may not hold the open proposal.
        // Nor is a request that queues behind this server's own large change. The other owners may know only that reservation.
        let is_rival = origin != Origin::NoClient
            && roles::reserved_for(slot, cx).is_some_and(|holder| holder != cx.config.me)
            && !(roles::is_ordered(&request.key, cx) && self.paxos.batches.has_large_change(slot));
        // The recovery of one key needs no batch, so an owner that may not vote can still get rid of its open proposal.
        let is_recovery = origin == Origin::NoClient && !roles::is_ordered(&request.key, cx);
        let may_propose =
            if is_recovery { !cx.withholds(slot) } else { roles::may_propose(&request, slot, cx) };
        if is_rival || !cx.owns(slot) || !may_propose {
            return self.answer_origin(origin, Outcome::Rejected(Rejected::NotReady), cx);
        }
        self.propose_here(origin, slot, request, cx);
    }

    /// A change that only reads has failed at this owner: the proposer gets it.
    pub(crate) fn forward_read(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(slot) = self.slot_of(op) else { return };
        let (origin, request) = self.proposer().withdraw(op, cx);
        self.forward(origin, slot, request, cx);
    }

    /// Begins a request with this server as its proposer, which need not be an owner.
    pub(crate) fn propose_here(
        &mut self,
        origin: Origin,
        slot: Slot,
        mut request: Request,
        cx: &mut Context<'_>,
    ) {
        if let Op::Await { change } = &mut request.op {
            self.paxos.wake_notes.note(origin, &request.key, cx);
            if let Some((keys, inner)) = crate::changes::awaited::open(change) {
                keys.iter().for_each(|key| self.paxos.wake_notes.note(origin, key, cx));
                *change = inner;
            }
        }
        let level = roles::level(request.level, slot, cx);
        let rmw = match request.op {
            Op::Set { basis: Basis::Plain, value, expires_ms } => {
                RmwRequest::Put(Some(Entry::string(value, expires_ms)))
            }
            Op::Delete { basis: Basis::Plain } if roles::is_ordered(&request.key, cx) => {
                RmwRequest::Put(None)
            }
            Op::Delete { basis: Basis::Plain } => {
                // A decided delete ranks among plain writes by this time, so no other owner may use it (rule R45).
                let at = residue(slot, cx).round_up(cx.clock.read(cx.now));
                cx.clock.observe(at, cx.now);
                RmwRequest::Delete { at, strict: request.level.strict }
            }
            Op::Rmw { change }
                if change.is_empty() && origin != Origin::NoClient && roles::is_ordered(&request.key, cx) =>
            {
                RmwRequest::Expire
            }
            Op::Sweep { pages } => {
                if let Some(pages) = swept(slot, &request.key, &pages) {
                    PageSweep::delete((origin, request.timeout_ms), slot, pages, &mut self.batches(), cx);
                } else {
                    self.answer_origin(origin, Outcome::Rejected(Rejected::BadRequest), cx);
                }
                return;
            }
            op => RmwRequest::of(op).expect("only read-modify-writes have a proposer"),
        };
        // A sloppy delete may need no majority. That depends on the record, which is not loaded yet.
        if !matches!(rmw, RmwRequest::Delete { strict: false, .. })
            && let Err(reason) = reaches_majority(slot, level, cx)
        {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        self.proposer().begin(origin, (slot, request.key), (rmw, request.level), request.timeout_ms, cx);
    }

    /// Completes an accepted proposal whose proposer is gone, with a Paxos round that changes nothing.
    pub(crate) fn recover(&mut self, slot: Slot, key: Bytes, cx: &mut Context<'_>) {
        // This runs even if the operation table is full, because requests may wait for the proposal. Their number bounds recoveries.
        if !self.proposer().is_in_progress(&key) && cx.owns(slot) && self.operations.has_extra_capacity() {
            let op = Op::Rmw { change: Bytes::new() };
            let timeout_ms = cx.acceptor().recovery_ms(slot, &key);
            let request = Request { key, op, level: Level::MAJORITY, timeout_ms };
            self.begin_rmw(Origin::NoClient, slot, request, cx);
        }
    }

    /// An acceptor has answered, or certainly has not received the message, which counts as [`Vote::Refused`].
    pub(crate) fn voted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        vote: Vote,
        cx: &mut Context<'_>,
    ) {
        if let Some(results) = self.proposer().voted(op, from, number, vote, cx) {
            self.answer_unchanged(results, cx);
        }
    }

    /// An acceptor may have received the message of the current round, but no answer will come.
    pub(crate) fn vote_lost(&mut self, op: OpId, from: MemberNumber, cx: &mut Context<'_>) {
        if let Some(results) = self.proposer().round_answered(op, from, None, cx) {
            self.answer_unchanged(results, cx);
        }
    }

    /// This server's record was looked up for the first request of a key.
    pub(crate) fn rmw_record_loaded(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        // A straggler would lose every round against the owner that proposes in its place.
        let is_decided = |it: &Current| it.record.mark.is_some_and(|(_, dot)| dot.actor.decides());
        if roles::is_replaced(slot, cx)
            && (current.as_ref().is_ok_and(is_decided) || cx.acceptor().open_proposal(key).is_some())
            && self.hedge_delete(op, cx)
        {
            return;
        }
        if self.proposer().skip_prepare(op, slot, key, current, cx).is_some() {
            self.delete_plainly(op, slot, key, cx);
        }
    }

    /// Turns a delete into a plain write at the level of its client.
    fn delete_plainly(&mut self, op: OpId, slot: Slot, key: &Bytes, cx: &mut Context<'_>) {
        self.paxos.dequeue(key, op);
        let operation = self.operations.in_flight(op);
        let level = operation.kind.rmw().client_level;
        match self.stand_ins.required_to_write(level, slot, SpaceUse::Delete, cx) {
            Err(reason) => self.finish(op, Outcome::Rejected(reason), cx),
            Ok(required) => {
                operation.level = level;
                operation.required = required;
                operation.kind = OperationKind::Write(Box::new(WriteOp::new(Basis::Plain, Payload::Delete)));
                self.lines.push(key, op);
                self.advance_line(key, cx);
            }
        }
        self.proposer().begin_next(key, cx);
    }

    /// Hedges a delete for which this server is too slow: the next owner gets the delete, and does not hedge it again. False: the
    /// operation stays here.
    pub(crate) fn hedge_delete(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let Some(operation) = self.operations.get_mut(op) else { return false };
        let (slot, me) = (operation.slot, cx.config.me);
        let Some(rmw) = operation.kind.as_rmw() else { return false };
        let waits = matches!((&rmw.phase, &rmw.request), (Phase::Lookup, RmwRequest::Delete { .. }));
        if !waits || candidates(slot, cx).next() != Some(me) || cx.live_owners(slot) < 2 {
            return false;
        }
        self.hedged += 1;
        match self.proposer().withdraw(op, cx) {
            (origin @ Origin::Client(_), request) => self.forward_past_self(origin, slot, request, cx),
            (origin, _) => origin.reply(Outcome::Rejected(Rejected::NotReady), cx),
        }
        true
    }
}
