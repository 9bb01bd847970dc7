//! Where a read-modify-write enters and leaves the proposer: routing, and requests that become a plain write or a read.

use super::Coordinator;
use crate::{
    bug::Bug,
    changes::change::READ_ONLY,
    changes::pages::swept,
    consensus::duties::PageSweep,
    consensus::failover::responsive_proposer,
    local::replica::{Context, Leases},
    operations::rmw::{RmwOp, RmwRequest},
    operations::roles::{self, proposer, reaches_majority},
    operations::{Operation, OperationKind, Origin},
    protocol::message::OpId,
    protocol::request::{AttemptKind, Basis, Level, Op, Outcome, Rejected, Request},
    protocol::task::{Members, Task},
    records::slot::Slot,
    records::version::{Entry, Record, Write},
};

impl Coordinator {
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
            return origin.reply(Outcome::Rejected(Rejected::BadRequest), cx);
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
            return origin.reply(Outcome::Rejected(Rejected::NotReady), cx);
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
                    origin.reply(Outcome::Rejected(Rejected::BadRequest), cx);
                }
                return;
            }
            op => RmwRequest::of(op).expect("only read-modify-writes have a proposer"),
        };
        let (at, level) = ((slot, request.key), roles::level(request.level, slot, cx));
        let may_be_plain = matches!(rmw, RmwRequest::Delete) && !request.level.strict;
        let majority = reaches_majority(slot, level, cx);
        if let (Err(reason), false) = (majority, may_be_plain) {
            return origin.reply(Outcome::Rejected(reason), cx);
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
            self.reads().begin_read(
                operation.origin,
                operation.slot,
                operation.read_request(operation.level, cx),
                cx,
            );
        }
    }
}
