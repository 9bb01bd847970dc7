//! Sends requests to the shards that own their keys, remembers who made each request, and delivers the outcome.

use super::{Expected, ShardState, arena::Arena, ask::Asked};
use crate::{
    limits::LARGE_BYTES,
    redis::{PendingWork, Ready, outcome_bytes},
    shared::{ConnectionId, CountTargets, Seq, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    limits::OPERATIONS,
    request::{
        BareKind, Detail, FastOutcome, Level, ListRequest, Op, Outcome, ReadAnswer, Rejected, Request, Ticket,
    },
    slot::Slot,
};
use std::sync::Arc;

/// Where an outcome goes.
#[derive(Debug)]
pub(crate) enum Requester {
    /// A command of a client connection of this shard.
    Client {
        /// The connection.
        connection: ConnectionId,
        /// The command's place among its replies.
        seq: Seq,
        /// Which of the command's keys.
        part: u32,
    },
    /// Another shard, with its ticket for the request.
    Shard(u16, Ticket),
    /// A thread that is not a shard.
    Thread(Asked),
}

/// A request without an outcome.
#[derive(Debug)]
struct Open {
    waiting: Requester,
    large_bytes: usize,
    /// When the request started, in monotonic milliseconds.
    since_ms: u64,
}

/// The requests of a shard that have no outcome yet.
#[derive(Debug)]
pub(crate) struct Tickets {
    open: Arena<u64, Open>,
    /// Bytes of large values that are being written.
    large_bytes: usize,
}

impl Tickets {
    pub(crate) fn new() -> Tickets {
        Tickets { open: Arena::new(), large_bytes: 0 }
    }

    /// Requests without an outcome.
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Large values that are being written, in bytes.
    pub(crate) fn large_bytes(&self) -> usize {
        self.large_bytes
    }
}

impl ShardState {
    /// Sends a request to the shard that owns the key. The outcome goes to `waiting`. Returns the expected size of the
    /// answer.
    pub(crate) fn submit(&mut self, waiting: Requester, request: Request) -> Expected {
        self.submit_for(Detail::Whole, waiting, request)
    }

    /// The same for a requester that may need less than the whole outcome.
    pub(crate) fn submit_for(&mut self, detail: Detail, waiting: Requester, request: Request) -> Expected {
        let crowded = self.tickets.len() >= OPERATIONS;
        let large_bytes = match &request.op {
            Op::Set { value, .. } if value.len() >= LARGE_BYTES => value.len(),
            _ => 0,
        };
        let is_too_late = self.stopping && !self.has_begun(&waiting);
        let open = Open { waiting, large_bytes, since_ms: self.reading.now.mono_ms };
        let ticket = Ticket(self.tickets.open.insert(open));
        self.tickets.large_bytes += large_bytes;
        self.flush_later();
        let refusal = match () {
            () if crowded => Rejected::Overloaded,
            () if self.core.is_none() || is_too_late => Rejected::NotReady,
            () => {
                let slot = request.slot();
                let owner = self.owner_of(slot);
                // Answers to writes are small, except those to changes that return a value.
                let is_small = request.op.is_write() && !request.op.is_decided();
                self.store.take_found();
                if owner == self.id {
                    if let Some(core) = &mut self.core {
                        core.on_routed(
                            (ticket, detail),
                            slot,
                            request,
                            self.reading.now,
                            &mut self.store,
                            &mut self.outbox,
                        );
                    }
                } else {
                    let message = ShardMessage::Request { from: self.id, ticket, detail, request };
                    self.outgoing[usize::from(owner)].requests.push(message);
                }
                let found = self.store.take_found();
                return if is_small { Expected::Known(0) } else { found };
            }
        };
        self.outbox.replies.push((ticket, Outcome::Rejected(refusal)));
        Expected::Known(0)
    }

    /// Whether a request belongs to a command that has begun before the server was told to stop. Half of a command on several
    /// keys would be an unknown outcome.
    fn has_begun(&self, waiting: &Requester) -> bool {
        match waiting {
            Requester::Client { connection, seq, .. } => {
                self.connections.get(*connection).is_some_and(|client| client.begun_before_stop >= Some(*seq))
            }
            // The shard of its connection has asked the same.
            Requester::Shard(..) => true,
            Requester::Thread(_) => false,
        }
    }

    /// Answers a read at once if this shard can do so alone and without the disk. Such a read needs no ticket.
    pub(crate) fn read_at_once(&mut self, key: &Bytes, level: Level) -> Option<ReadAnswer> {
        if self.stopping || self.owner_of(Slot::of(key)) != self.id {
            return None;
        }
        let now = self.reading.now;
        let answer = self.core.as_mut()?.read_at_once(key, level, now, &mut self.store, &mut self.outbox)?;
        self.room.ended(false, 0, now.mono_ms);
        self.room.pace.ended(0);
        Some(answer)
    }

    /// The same for a read that only wants the value. The inner `None` means that there is none.
    pub(crate) fn value_at_once(&mut self, key: &[u8], level: Level) -> Option<Option<Bytes>> {
        let slot = Slot::of(key);
        if self.stopping || self.owner_of(slot) != self.id {
            return None;
        }
        let now = self.reading.now;
        let value =
            self.core.as_mut()?.value_at_once(slot, key, level, now, &mut self.store, &mut self.outbox)?;
        self.room.ended(false, 0, now.mono_ms);
        self.room.pace.ended(0);
        Some(value)
    }

    /// Rejects a request that has not started.
    pub(crate) fn reject(&mut self, waiting: Requester, why: Rejected) {
        let open = Open { waiting, large_bytes: 0, since_ms: self.reading.now.mono_ms };
        let ticket = Ticket(self.tickets.open.insert(open));
        self.outbox.replies.push((ticket, Outcome::Rejected(why)));
        self.flush_later();
    }

    /// Notes that a request has ended, and returns who waits for it.
    #[inline]
    fn close_ticket(&mut self, ticket: Ticket) -> Option<Requester> {
        let Open { waiting, large_bytes, since_ms } = self.tickets.open.remove(ticket.0)?;
        self.tickets.large_bytes -= large_bytes;
        let now_ms = self.reading.now.mono_ms;
        let took_ms = now_ms.saturating_sub(since_ms);
        self.room.ended(large_bytes > 0, took_ms, now_ms);
        if matches!(waiting, Requester::Client { .. }) {
            self.room.pace.ended(took_ms);
        }
        Some(waiting)
    }

    /// Passes the outcome of a `GET` or `SET` to the requester.
    pub(super) fn deliver_bare(&mut self, ticket: Ticket, outcome: FastOutcome) {
        let (connection, seq) = match self.close_ticket(ticket) {
            None => return,
            Some(Requester::Client { connection, seq, .. }) => (connection, seq),
            Some(Requester::Shard(from, ticket)) => {
                let answers = &mut self.outgoing[usize::from(from)].answers;
                return answers.push(ShardMessage::BareReply { ticket, outcome });
            }
            Some(Requester::Thread(_)) => unreachable!("threads ask for whole outcomes"),
        };
        let Some(client) = self.connections.get_mut(connection) else { return };
        let (bytes, read) = match &outcome.kind {
            BareKind::Read(value) => {
                self.metrics.traffic.looked_up(value.is_some());
                (outcome.record.len(), Some(outcome))
            }
            BareKind::Written => {
                client.written.acknowledged(outcome.acks.len());
                (0, None)
            }
        };
        let next = client.finish(seq, bytes, |pending| match read {
            Some(read) => Ready::Value(pending, read.into_value()),
            None => Ready::Done(pending),
        });
        self.render(connection, next);
    }

    /// Passes an outcome to the requester.
    pub(super) fn deliver(&mut self, ticket: Ticket, outcome: Outcome) {
        let Some(waiting) = self.close_ticket(ticket) else { return };
        let (connection, seq, part) = match waiting {
            Requester::Client { connection, seq, part } => (connection, seq, part),
            Requester::Shard(from, ticket) => {
                let answers = &mut self.outgoing[usize::from(from)].answers;
                return answers.push(ShardMessage::Reply { ticket, outcome });
            }
            Requester::Thread(asked) => return self.answer_asked(asked, outcome),
        };
        let wall_ms = self.reading.now.wall_ms;
        let Some(client) = self.connections.get_mut(connection) else { return };
        let work = client.replies.get_mut(seq).map(|pending| &mut pending.work);
        if !matches!(work, Some(PendingWork::Wait(_))) {
            client.written.answered(&outcome);
            if let Outcome::Read(read) = &outcome {
                self.metrics.traffic.looked_up(read.record.plain(wall_ms).is_some());
            }
        }
        match work {
            // A page that was asked for ahead may arrive after its command has ended.
            None => return,
            Some(PendingWork::Walk(_)) if crate::redis::is_page(part) => {
                return self.on_listed(connection, seq, part, outcome);
            }
            Some(PendingWork::Steps(_)) => return self.on_step(connection, seq, outcome),
            _ => {}
        }
        let work = client.replies.get_mut(seq).map(|pending| &mut pending.work);
        if let Some(gather) = work.and_then(PendingWork::gather) {
            gather.answer(part, outcome, wall_ms);
            if gather.is_finished() {
                return self.gathered(connection, seq);
            }
            if gather.waits_for_tick() {
                self.resting.push((connection, seq));
            }
            self.start_parts(connection, seq);
            return self.account(connection);
        }
        let bytes = outcome_bytes(&outcome);
        let next = client.finish(seq, bytes, |pending| Ready::One(pending, Box::new(outcome)));
        self.render(connection, next);
    }

    /// All requests of a command are answered.
    pub(crate) fn gathered(&mut self, connection: ConnectionId, seq: Seq) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        self.shared.client_memory.gathered(client.id);
        let bytes = match client.replies.get_mut(seq).map(|pending| &mut pending.work) {
            Some(PendingWork::Wait(_)) => return self.on_wait_read(connection, seq),
            Some(PendingWork::Walk(_)) => return self.on_deleted(connection, seq),
            Some(PendingWork::Many(gather)) => {
                if let Some(report) = gather.report.take() {
                    let keys = gather.failure().is_none().then(|| (gather.count(), gather.expiring()));
                    return self.finish_info(connection, seq, &report, keys);
                }
                gather.value_bytes()
            }
            _ => return,
        };
        if client.barrier == Some(seq) {
            client.barrier = None;
        }
        let next = client.finish(seq, bytes, Ready::Many);
        self.render(connection, next);
    }

    /// Lists keys of a cell in the shard that owns it.
    pub(crate) fn submit_list(&mut self, waiting: Requester, request: ListRequest) {
        let open = Open { waiting, large_bytes: 0, since_ms: self.reading.now.mono_ms };
        let ticket = Ticket(self.tickets.open.insert(open));
        self.flush_later();
        let owner = self.owner_of(request.from.slot);
        match &mut self.core {
            Some(core) if owner == self.id && !self.stopping => {
                core.on_list(ticket, request, self.reading.now, &mut self.store, &mut self.outbox);
            }
            Some(_) if !self.stopping => {
                let message = ShardMessage::List { from: self.id, ticket, request };
                self.outgoing[usize::from(owner)].requests.push(message);
            }
            _ => self.outbox.replies.push((ticket, Outcome::Rejected(Rejected::NotReady))),
        }
    }

    /// Counts the live keys of a cell in the shard that owns it: either all of them, or those that expire in this
    /// server's own copies.
    pub(crate) fn submit_count(
        &mut self,
        waiting: Requester,
        cell: u16,
        targets: &Arc<CountTargets>,
        expiring: bool,
    ) {
        let open = Open { waiting, large_bytes: 0, since_ms: self.reading.now.mono_ms };
        let ticket = Ticket(self.tickets.open.insert(open));
        self.flush_later();
        let owner = cell % self.shared.shards;
        match &mut self.core {
            None => self.outbox.replies.push((ticket, Outcome::Rejected(Rejected::NotReady))),
            Some(core) if owner == self.id && expiring => {
                let (layout, me) = (core.layout(), self.shared.node);
                let me = layout.by_node(me).map(|member| member.number);
                let ranges = targets.iter().flat_map(|(_, ranges)| ranges);
                let slots = ranges.flat_map(|(first, last)| first.number()..=last.number());
                let own = slots.filter_map(Slot::new).filter(|slot| {
                    slot.cell() == cell && layout.owners(*slot).iter().any(|owner| Some(*owner) == me)
                });
                let keys = own.map(|slot| self.store.expiring(slot)).sum();
                self.outbox.replies.push((ticket, Outcome::Counted(keys)));
            }
            Some(core) if owner == self.id => {
                core.on_count(ticket, cell, targets, self.reading.now, &mut self.store, &mut self.outbox);
            }
            Some(_) => {
                let message = ShardMessage::Count {
                    from: self.id,
                    ticket,
                    cell,
                    targets: Arc::clone(targets),
                    expiring,
                };
                self.outgoing[usize::from(owner)].requests.push(message);
            }
        }
    }
}
