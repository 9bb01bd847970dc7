//! Where a read-modify-write enters and leaves the proposer: routing, and requests that become a plain write or a read.
//!
//! With `rmw = available` there is no Paxos: the first owner that is up applies the request to its own record, and writes
//! the result like a plain write. Nothing keeps another server from writing the key at the same time.

use super::{
    Proposer,
    batch::{BatchProposer, PageSweep},
    commit::final_write,
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    changes::{change::READ_ONLY, pages::swept},
    limits::PAXOS_BACKOFF_MS,
    local::config::Rmw,
    local::replica::{Context, Current, Fate, Leases, use_of_change},
    protocol::message::{OpId, Vote},
    protocol::request::{AttemptKind, Basis, Detail, Level, Op, Outcome, Rejected, Request, RmwAnswer},
    protocol::sizes::Sizes,
    protocol::task::{Members, Task},
    records::slot::Slot,
    records::storage::{LoadError, SpaceUse},
    records::version::{self, Entry, Intent, MintInput, Payload, Token},
    requests::coordinator::{
        ClientRequest, Coordinator,
        failover::responsive_proposer,
        mint::{residue, time_of_write},
        operation::{Minted, Operation, OperationKind, Origin, WriteOp},
        rmw::{
            Phase, Results, RmwOp, RmwResult,
            request::{Applied, RmwRequest, apply},
        },
        roles::{self, candidates, proposer, reaches_majority},
    },
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc};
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
        (origin, detail): (Origin, Detail),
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
        if is_causal || cx.config.rmw == Rmw::Available {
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
            && value.len() > Sizes::SMALL.string_bytes
        {
            request.extend_timeout(ticket);
        }
        if request.op.is_write()
            || !self.try_fast(ClientRequest { origin, slot, request: &request, detail }, cx)
        {
            self.begin(origin, request, cx);
        }
    }

    /// Starts a read-modify-write here, or forwards it to the proposer of its key.
    pub(crate) fn begin_rmw(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        if roles::is_ordered(&request.key, cx) {
            self.failover.watch();
        }
        let is_from_client = matches!(origin, Origin::Client(_));
        let proposes_anywhere = cx.config.bug.is(Bug::ChangedAnywhere) && cx.owns(slot);
        if is_from_client
            && !proposes_anywhere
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
        // Two versions of the policy under one number would give servers different users.
        let needs_majority = matches!(origin, Origin::NoClient) || request.key == crate::records::key::POLICY;
        if cx.config.rmw == Rmw::Available && !needs_majority {
            return self.begin_without_paxos(origin, slot, request, cx);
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
                if let Some(pages) = swept(slot, &request.key, &pages)
                    && cx.conditions().allows_batches
                {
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
        if let Some(current) = self.proposer().skip_prepare(op, slot, key, current, cx) {
            self.delete_plainly(op, slot, key, current, cx);
        }
    }

    /// Turns a delete into a plain write at the level of its client.
    fn delete_plainly(&mut self, op: OpId, slot: Slot, key: &Bytes, current: Current, cx: &mut Context<'_>) {
        self.paxos.dequeue(key, op);
        let operation = self.operations.in_flight(op);
        let level = operation.kind.rmw().client_level;
        match self.stand_ins.required_to_write(level, slot, SpaceUse::Delete, cx) {
            Err(reason) => self.finish(op, Outcome::Rejected(reason), cx),
            Ok(required) => {
                operation.level = level;
                operation.required = required;
                self.writes += 1;
                let write = WriteOp { arrival: self.writes, ..WriteOp::new(Basis::Plain, Payload::Delete) };
                operation.kind = OperationKind::Write(Box::new(write));
                cx.observe(key, current.record.mark, &current.record.seen, Fate::Latest);
                self.mint_over_record(op, slot, key, current, cx);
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

    /// Begins a request without Paxos, at the owner that applies it.
    fn begin_without_paxos(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        if let Err(reason) = self.stand_ins.required_to_write(request.level, slot, SpaceUse::Shrink, cx) {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        let Some(rmw @ RmwRequest::Apply(_)) = RmwRequest::of(request.op) else {
            // Without Paxos, nobody can check that a client has seen all existing values.
            return self.answer_origin(origin, Outcome::Rejected(Rejected::BadRequest), cx);
        };
        let (key, level, timeout_ms) = (request.key.clone(), request.level, request.timeout_ms);
        let kind = OperationKind::Rmw(RmwOp::new(rmw, level, 0, Phase::WithoutPaxos));
        let op = self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx));
        cx.look_up(slot, request.key, Task::RmwWithoutPaxos(op));
    }

    /// This server's record was looked up: applies the request to it. Nobody else uses the record meanwhile.
    pub(crate) fn rmw_without_paxos(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Rmw(rmw) = &operation.kind else { return };
        let current = match current {
            Ok(current) => current,
            Err(error) => return self.finish(op, Outcome::Rejected(error.into()), cx),
        };
        let requests = [(op, rmw.request.clone())];
        let Some(Applied { mut results, payload, .. }) =
            apply(&requests, (key, &current.record), Hlc::ZERO, cx)
        else {
            // There are no batches without Paxos.
            return self.finish(op, Outcome::Rejected(Rejected::BadRequest), cx);
        };
        if let Some(payload) = payload {
            return self.write_without_paxos(op, slot, key, current, (payload, results), cx);
        }
        let receipt = operation.receipt(Default::default());
        if let Some((_, RmwResult::Reply(reply))) = results.pop() {
            self.finish(op, Outcome::Changed(RmwAnswer { reply, receipt }), cx);
        }
    }

    /// Creates the write with the new value, and sends it to the other owners.
    fn write_without_paxos(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        mut current: Current,
        (payload, results): (Payload, Results),
        cx: &mut Context<'_>,
    ) {
        let may_write = cx.owns(slot) && cx.config.confirmed;
        if may_write && cx.incarnations.is_changing() {
            self.operations.in_flight(op).kind.rmw().retry_ms = Some(cx.now.mono_ms + PAXOS_BACKOFF_MS);
            return self.paxos.timers.push(op);
        }
        let clock = if may_write {
            let (usage, level) =
                (use_of_change(key, &current.record, &payload), self.operations.in_flight(op).level);
            self.stand_ins.required_to_write(level, slot, usage, cx).and_then(|_| time_of_write(usage, cx))
        } else {
            Err(Rejected::NotReady)
        };
        let clock = match clock {
            Ok(clock) => clock,
            Err(reason) => return self.finish(op, Outcome::Rejected(reason), cx),
        };
        let (before, meta, epoch) = (cx.before(slot, key, &current), cx.slot_meta(slot), cx.layout.epoch());
        let existed = current.record.plain(cx.now.wall_ms).is_some();
        let intent = Intent::Plain { learned: &Token::EMPTY };
        let (me, write) = (cx.actor(), payload.clone());
        cx.incarnations.note_use();
        let residue = residue(slot, cx);
        let input = MintInput { key, me, meta: &meta, clock, residue, intent, payload: write, epoch };
        let kept =
            version::mint(&mut current.record, input).or(Err(Rejected::BadRequest)).and_then(|write| {
                let lsn = cx.keep(slot, key, &before, &current.record)?;
                Ok(Minted { write: Arc::new(write), lsn, is_hint: false })
            });
        let minted = match kept {
            Ok(minted) => minted,
            Err(reason) => return self.finish(op, Outcome::Rejected(reason), cx),
        };
        cx.clock.observe(minted.write.time, cx.now);
        self.paxos.wake_notes.written(&minted.write, cx);
        self.operations.in_flight(op).kind =
            OperationKind::Write(Box::new(final_write(payload, epoch, results)));
        self.offer(op, minted, existed, None, cx);
    }
}
