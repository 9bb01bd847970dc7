//! Where a read-modify-write enters and leaves the proposer: routing, and requests that become a plain write or a read.

use super::{Proposer, batch::PageSweep};
use crate::{
    bug::Bug,
    changes::{change::READ_ONLY, pages::swept},
    local::replica::{Context, Leases},
    protocol::message::OpId,
    protocol::request::{AttemptKind, Basis, Level, Op, Outcome, Rejected, Request},
    protocol::task::{Members, Task},
    records::slot::Slot,
    records::version::{Entry, Record, Write},
    requests::coordinator::{
        Coordinator,
        failover::responsive_proposer,
        operation::{IN_FLIGHT, Operation, OperationKind, Origin},
        remaining_ms,
        rmw::{RmwOp, request::RmwRequest},
        roles::{self, is_ordered, proposer, reaches_majority},
    },
};

impl Coordinator {
    /// The Paxos proposer of this shard.
    pub(crate) fn proposer(&mut self) -> Proposer<'_> {
        Proposer { paxos: &mut self.paxos, operations: &mut self.operations }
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
        // A request that queues behind this server's own large change is no rival. The other owners may know only that reservation.
        let is_rival = roles::reserved_for(slot, cx).is_some_and(|holder| holder != cx.config.me)
            && !self.paxos.has_large_change(slot);
        if is_rival || !cx.owns(slot) || !roles::may_propose(slot, cx) {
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

    /// Begins a request with this owner as its proposer.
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
        let rmw = match request.op {
            Op::Set { basis: Basis::Plain, value, expires_ms } => {
                RmwRequest::Put(Some(Entry::string(value, expires_ms)))
            }
            Op::Delete { basis: Basis::Plain } if roles::is_ordered(&request.key, cx) => {
                RmwRequest::Put(None)
            }
            Op::Delete { basis: Basis::Plain } => RmwRequest::Delete,
            Op::Sweep { pages } => {
                if let Some(pages) = swept(slot, &request.key, &pages) {
                    PageSweep::delete((origin, request.timeout_ms), slot, pages, &mut self.proposer(), cx);
                } else {
                    self.answer_origin(origin, Outcome::Rejected(Rejected::BadRequest), cx);
                }
                return;
            }
            op => RmwRequest::of(op).expect("only read-modify-writes have a proposer"),
        };
        let (at, level) = ((slot, request.key), roles::level(request.level, slot, cx));
        let may_be_plain = matches!(rmw, RmwRequest::Delete) && !request.level.strict;
        let majority = reaches_majority(slot, level, cx);
        if let (Err(reason), false) = (majority, may_be_plain) {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        let kind = OperationKind::Rmw(RmwOp::new(rmw, request.level));
        let op = self.operations.insert(Operation::new(origin, at, level, request.timeout_ms, kind, cx));
        match majority {
            Ok(()) => self.proposer().begin(op, cx),
            Err(_) => cx.look_up(slot, self.operations.in_flight(op).key.clone(), Task::DeletePlainly(op)),
        }
    }

    /// A sloppy delete has no majority. It becomes a plain write, unless a read-modify-write has made the value: the hints of that write
    /// could delete a lock that somebody takes later (rules R38 and R77).
    pub(crate) fn delete_plainly(&mut self, op: OpId, record: &Record, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let is_plain = |record: &Record| {
            let mut live = record.live(cx.now.wall_ms).peekable();
            live.peek().is_some()
                && live.all(|it| !record.origin(it).dot.actor.decides() || record.is_set_blindly(it))
        };
        // The seal of a read stays open if the majority is lost just then.
        let is_harmless = |proposal: &Write| is_plain(&proposal.delta());
        let may_delete =
            is_plain(record) && cx.acceptor().open_proposal(&operation.key).is_none_or(is_harmless);
        match reaches_majority(operation.slot, operation.level, cx) {
            Ok(()) => self.proposer().begin(op, cx),
            Err(_) if may_delete || cx.config.bug.is(Bug::DecidedValueDeletedPlainly) => {
                let (origin, request) = self.proposer().withdraw(op, cx);
                self.begin_write(origin, request.slot(), request, cx);
            }
            Err(reason) => self.finish(op, Outcome::Rejected(reason), cx),
        }
    }

    /// A checked write is outdated: its client gets the present values.
    pub(crate) fn read_instead(&mut self, op: OpId, cx: &mut Context<'_>) {
        if let Some(operation) = self.operations.remove(op) {
            self.begin_read(
                operation.origin,
                operation.slot,
                operation.read_request(operation.level, cx),
                cx,
            );
        }
    }
}

impl Proposer<'_> {
    /// Proposes a new request, or queues it behind the others of its slot.
    #[inline]
    fn begin(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Operation { slot, key, kind, .. } = self.operations.get(op).expect(IN_FLIGHT);
        let (slot, is_ordered) = (*slot, is_ordered(key, cx));
        if is_ordered && kind.request().is_read_only() {
            self.paxos.reads.push(slot, op, cx);
        } else if is_ordered || !self.try_alone(op, cx) {
            self.paxos.push(slot, op, cx);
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
        let is_read = change.first() == Some(&READ_ONLY) && is_ordered(&request.key, cx);
        if !is_read || !self.paxos.reads.may_spare_proposer(slot, cx) {
            return false;
        }
        let mut rmw = RmwOp::new(RmwRequest::Apply(change.clone()), request.level);
        rmw.spares_proposer = true;
        let (level, kind) = (roles::level(request.level, slot, cx), OperationKind::Rmw(rmw));
        let operation =
            Operation::new(origin, (slot, request.key.clone()), level, request.timeout_ms, kind, cx);
        self.paxos.reads.push(slot, self.operations.insert(operation), cx);
        true
    }

    /// The deadline of a request has passed.
    pub(crate) fn timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
        let is_proposed = operation.kind.rmw().is_proposed;
        operation.origin.reply(
            if is_proposed { operation.unknown(0) } else { Outcome::Rejected(Rejected::Overloaded) },
            cx,
        );
    }

    /// A new layout is valid. A request that may have taken effect stays here until its outcome is known. Any other one is returned,
    /// because it may have another proposer now.
    pub(crate) fn release_request(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<(Origin, Request)> {
        let operation = self.operations.in_flight(op);
        let (slot, rmw) = (operation.slot, operation.kind.rmw());
        if rmw.is_proposed {
            operation.level = roles::level(rmw.client_level, slot, cx);
            operation.required = cx.needed(slot, operation.level.need);
            return None;
        }
        // The next pass of a background task finds its records again.
        Some(self.withdraw(op, cx)).filter(|(origin, _)| *origin != Origin::NoClient)
    }

    /// Removes a request that was never proposed, and returns it with the time that is left.
    fn withdraw(&mut self, op: OpId, cx: &Context<'_>) -> (Origin, Request) {
        let Operation { origin, key, deadline_ms, kind, .. } = self.operations.remove(op).expect(IN_FLIGHT);
        let OperationKind::Rmw(rmw) = kind else { unreachable!("{IN_FLIGHT}") };
        assert!(!rmw.is_proposed, "a request takes effect once");
        let timeout_ms = u64::from(remaining_ms(deadline_ms, cx.now.mono_ms));
        (origin, Request { key, op: rmw.request.into_op(), level: rmw.client_level, timeout_ms })
    }
}
