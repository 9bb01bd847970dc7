//! Sends requests to the shards that own their keys, and delivers their outcomes.

use super::{
    Driver, ReplySize, RequestPart, Requester,
    admission::awaited,
    in_flight::{LargeValue, Reach},
};
use crate::{
    limits::LARGE_BYTES,
    state::cluster::policy::PolicyEvent,
    state::queues::{CountTargets, ShardMessage},
    telemetry::cpu_time,
};
use bytes::Bytes;
use clockwise_core::{
    limits::OPERATIONS,
    protocol::request::{
        AttemptKind, Basis, Detail, FastOutcome, Level, ListRequest, Op, Outcome, ReadAnswer, Rejected,
        Request, Ticket,
    },
    records::slot::Slot,
    requests::snapshot::SnapshotQuery,
    shard::CheckedGets,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Driver {
    /// Sends a request to the shard that owns the key. The outcome goes to `requester`, which needs this much `detail`.
    /// Returns the expected size of the answer.
    pub(crate) fn submit(&mut self, detail: Detail, requester: Requester, request: Request) -> ReplySize {
        self.submit_in(request.slot(), detail, requester, request)
    }

    /// The same for a caller that knows the slot of the key.
    pub(crate) fn submit_in(
        &mut self,
        slot: Slot,
        detail: Detail,
        requester: Requester,
        request: Request,
    ) -> ReplySize {
        if matches!(request.op, Op::Set { basis: Basis::Causal(_), .. })
            && !self.shared.has_causal_writes.load(Ordering::Relaxed)
        {
            self.shared.has_causal_writes.store(true, Ordering::Relaxed);
        }
        let is_overloaded = self.in_flight.len() >= OPERATIONS;
        let large = match &request.op {
            Op::Set { value, .. } if value.len() >= LARGE_BYTES => {
                let need = awaited(&request.key, request.level.need, !request.op.is_decided());
                Some((Reach::of(need, self.core()), value.len() as u32))
            }
            // Admission lets a shard have one such change in flight, which bounds their memory.
            Op::Rmw { change } | Op::Once { change, .. }
                if change.len() > clockwise_core::limits::SMALL_CHANGE_BYTES =>
            {
                Some((Reach::Majority, change.len() as u32))
            }
            _ => None,
        };
        // A client's command that has begun may finish during a shutdown: `Handler::submit` decides that.
        let is_too_late = self.stopping
            && matches!(
                requester,
                Requester::External(_) | Requester::Policy | Requester::Eviction(_) | Requester::Task(_)
            );
        let attempt = match &requester {
            Requester::Client(part) => part.attempt,
            Requester::Shard(_, theirs) => theirs.attempt(),
            Requester::Probe(_) => AttemptKind::First,
            _ => AttemptKind::Only,
        };
        let mut ticket = self.open_ticket(requester, large).with_attempt(attempt);
        if request.timeout_ms != self.shared.run_time.requests().timeout_ms {
            ticket.0 |= Ticket::FIXED_DEADLINE;
        }
        let refusal = match () {
            () if is_overloaded => Rejected::Overloaded,
            () if self.core.is_none() || is_too_late => Rejected::NotReady,
            () => {
                let owner = self.owner_of(slot);
                // Answers to writes are small, but a read-modify-write may return a value.
                let is_small = request.op.is_write() && !request.op.is_decided();
                self.store.take_found();
                if owner == self.id {
                    cpu_time::work_for_key(&request.key);
                    let core = self.core.as_mut().expect("checked above");
                    core.on_request(
                        (ticket, detail),
                        slot,
                        request,
                        self.reading.now,
                        &mut self.store,
                        &mut self.outbox,
                    );
                } else {
                    let message = ShardMessage::Request { from: self.id, ticket, detail, request };
                    self.outgoing[usize::from(owner)].requests.push(message);
                }
                let found = self.store.take_found();
                return if is_small { ReplySize::Known(0) } else { found };
            }
        };
        self.outbox.replies.push((ticket, Outcome::Rejected(refusal)));
        ReplySize::Known(0)
    }

    /// Answers a read immediately if this shard can do so alone and without the disk. Such a read needs no ticket.
    pub(crate) fn read_from_memory(&mut self, key: &Bytes, level: Level) -> Option<ReadAnswer> {
        if self.stopping || self.owner_of(Slot::of(key)) != self.id {
            return None;
        }
        let now = self.reading.now;
        let answer =
            self.core.as_mut()?.read_from_memory(key, level, now, &mut self.store, &mut self.outbox)?;
        self.in_flight.note_instant_read(now.mono_ms);
        Some(answer)
    }

    /// Like [`Driver::read_from_memory`], for the value only. The inner `None` means that the key has no value.
    #[inline(always)]
    pub(crate) fn value_from_memory(&mut self, key: &[u8], level: Level) -> Option<Option<Bytes>> {
        let slot = Slot::of(key);
        if self.stopping || self.owner_of(slot) != self.id {
            return None;
        }
        let now = self.reading.now;
        let value = self.core.as_mut()?.value_from_memory(
            slot,
            key,
            level,
            now,
            &mut self.store,
            &mut self.outbox,
        )?;
        self.in_flight.note_instant_read(now.mono_ms);
        Some(value)
    }

    /// Whether this shard has a namespace, and its reads are local.
    #[inline]
    pub(crate) fn has_local_reads(&self, slot: Slot) -> bool {
        !self.stopping && self.core().is_some_and(|core| core.has_local_reads(slot))
    }

    /// Like [`Driver::value_from_memory`], in a namespace with local reads.
    #[inline]
    pub(crate) fn value_under_lease(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
    ) -> Option<Option<Bytes>> {
        let (core, now) = (self.core.as_mut()?, self.reading.now);
        let value = core.value_under_lease(slot, key, level, now, &mut self.store, &mut self.outbox)?;
        self.in_flight.note_instant_read(now.mono_ms);
        Some(value)
    }

    /// See [`Shard::on_checked_gets`](clockwise_core::shard::Shard::on_checked_gets). `None` too if another shard has the namespace.
    pub(crate) fn submit_checked_gets(
        &mut self,
        part: RequestPart,
        gets: CheckedGets<'_>,
    ) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        if self.stopping || self.owner_of(gets.slot) != self.id || self.in_flight.len() >= OPERATIONS {
            return None;
        }
        let (ticket, now) = (self.open_ticket(Requester::Client(part), None), self.reading.now);
        let found = self
            .core
            .as_mut()
            .and_then(|core| core.on_checked_gets(ticket, gets, now, &mut self.store, &mut self.outbox));
        if found.is_none() {
            self.in_flight.cancel(ticket);
        }
        found
    }

    /// Rejects a request that has not started.
    pub(crate) fn reject(&mut self, requester: Requester, why: Rejected) {
        let ticket = self.open_ticket(requester, None);
        self.outbox.replies.push((ticket, Outcome::Rejected(why)));
    }

    #[inline]
    pub(super) fn open_ticket(&mut self, requester: Requester, large: Option<LargeValue>) -> Ticket {
        self.flush.schedule();
        self.in_flight.open(requester, large, self.reading.now.mono_ms)
    }

    /// Queues another shard's outcome for a request of this shard.
    pub(crate) fn on_reply(&mut self, ticket: Ticket, outcome: Outcome) {
        self.outbox.replies.push((ticket, outcome));
        self.flush.schedule();
    }

    /// Like `on_reply`, for an outcome of the fast path.
    pub(crate) fn on_fast_reply(&mut self, ticket: Ticket, outcome: FastOutcome) {
        self.outbox.fast_replies.push((ticket, outcome));
        self.flush.schedule();
    }

    /// Passes each outcome to its requester. Outcomes for this shard's clients go to `deliver`, which may submit more.
    pub(crate) fn drain_outcomes(&mut self, mut deliver: impl FnMut(&mut Driver, RequestPart, Outcome)) {
        let mut replies = std::mem::take(&mut self.outbox.replies);
        for (ticket, outcome) in replies.drain(..) {
            match self.in_flight.close(ticket, self.reading.now.mono_ms, self.core.as_mut()) {
                Some(Requester::Client(request)) => deliver(self, request, outcome),
                Some(Requester::Shard(from, ticket)) => {
                    self.outgoing[usize::from(from)].answers.push(ShardMessage::Reply { ticket, outcome })
                }
                Some(Requester::External(reply_to)) => reply_to.answer(outcome, &self.metrics, &self.reading),
                Some(Requester::Probe(probe)) => self
                    .shared
                    .admin
                    .blocked
                    .update(&self.shared.mailboxes, |list| list.end_probe(*probe, &outcome)),
                Some(Requester::Policy) => self.shared.policy.send(PolicyEvent::Outcome(Box::new(outcome))),
                Some(Requester::Task(reply)) => drop(reply.send(outcome)),
                Some(Requester::Duty(duty, number)) => self.duties.on_outcome(duty, number, outcome),
                Some(Requester::Eviction(reply)) => drop(reply.send(outcome)),
                None => {}
            }
        }
        // The buffer is reused, unless `deliver` has queued new outcomes.
        if self.outbox.replies.is_empty() {
            self.outbox.replies = replies;
        }
    }

    /// As [`Driver::drain_outcomes`], for the fast path.
    pub(crate) fn drain_fast_outcomes(
        &mut self,
        mut deliver: impl FnMut(&mut Driver, RequestPart, FastOutcome),
    ) {
        let mut replies = std::mem::take(&mut self.outbox.fast_replies);
        for (ticket, outcome) in replies.drain(..) {
            match self.in_flight.close(ticket, self.reading.now.mono_ms, self.core.as_mut()) {
                Some(Requester::Client(request)) => deliver(self, request, outcome),
                Some(Requester::Shard(from, ticket)) => {
                    self.outgoing[usize::from(from)].answers.push(ShardMessage::FastReply { ticket, outcome })
                }
                Some(_) => unreachable!("only clients and shards ask for the short form"),
                None => {}
            }
        }
        if self.outbox.fast_replies.is_empty() {
            self.outbox.fast_replies = replies;
        }
    }

    /// Lists keys of a cell in the shard that owns it.
    pub(crate) fn submit_list(&mut self, requester: Requester, request: ListRequest) {
        // The connection decides whether a client's listing goes on during a shutdown.
        let is_too_late = self.stopping && !matches!(requester, Requester::Client(_) | Requester::Shard(..));
        let ticket = self.open_ticket(requester, None);
        let owner = self.owner_of(request.from.slot);
        match &mut self.core {
            Some(core) if owner == self.id && !is_too_late => {
                cpu_time::work_for(request.scope.databases.namespace());
                core.on_list(ticket, request, self.reading.now, &mut self.store, &mut self.outbox);
            }
            Some(_) if !is_too_late => {
                let message = ShardMessage::List { from: self.id, ticket, request };
                self.outgoing[usize::from(owner)].requests.push(message);
            }
            _ => self.outbox.replies.push((ticket, Outcome::Rejected(Rejected::NotReady))),
        }
    }

    /// Passes a question about a snapshot to the shard that owns the cell.
    pub(crate) fn submit_snapshot(&mut self, requester: Requester, query: Box<SnapshotQuery>) {
        let (ticket, owner) = (self.open_ticket(requester, None), self.owner_of(query.cell));
        let core = if self.stopping { None } else { self.core.as_mut() };
        match core {
            Some(core) if owner == self.id => {
                core.on_snapshot(ticket, *query, self.reading.now, &mut self.store, &mut self.outbox);
            }
            Some(_) => {
                let message = ShardMessage::Snapshot { from: self.id, ticket, query };
                self.outgoing[usize::from(owner)].requests.push(message);
            }
            None => self.outbox.replies.push((ticket, Outcome::Rejected(Rejected::NotReady))),
        }
    }

    /// Counts the live keys of a cell in the shard that owns it: either all of them, or those that expire in this
    /// server's own copies.
    pub(crate) fn submit_count(
        &mut self,
        requester: Requester,
        cell: u16,
        targets: &Arc<CountTargets>,
        expiring: bool,
    ) {
        let ticket = self.open_ticket(requester, None);
        let owner = cell % self.shared.shards;
        match &mut self.core {
            None => self.outbox.replies.push((ticket, Outcome::Rejected(Rejected::NotReady))),
            Some(core) if owner == self.id && expiring => {
                let layout = core.layout();
                let me = layout.by_node(self.shared.node).map(|member| member.number);
                let ranges = targets.iter().flat_map(|(_, ranges)| ranges);
                let slots = ranges.flat_map(|(first, last)| first.number()..=last.number());
                let own = slots.filter_map(Slot::new).filter(|slot| {
                    slot.cell() == cell && layout.owners(*slot).iter().any(|owner| Some(*owner) == me)
                });
                let keys = self.store.expiring(own);
                self.outbox.replies.push((ticket, Outcome::Counted(keys)));
            }
            Some(core) if owner == self.id => {
                core.on_count(ticket, cell, targets, self.reading.now, &mut self.store, &mut self.outbox);
            }
            Some(_) => {
                let targets = Arc::clone(targets);
                let message = ShardMessage::Count { from: self.id, ticket, cell, targets, expiring };
                self.outgoing[usize::from(owner)].requests.push(message);
            }
        }
    }
}
