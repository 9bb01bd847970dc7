//! Admission control: backpressure on clients that write faster than the disks and the other servers can follow, before
//! any part of a write has begun.
//!
//! A write waits at its connection, which is not read meanwhile, while there are too many writes of its kind in flight.
//! Large values wait early, so that they hardly delay the small requests of other clients. Small values wait only when
//! they would otherwise be refused. Writes start in the order in which they were queued, one value at a time, so that
//! every connection gets its turn.
//!
//! A large value also waits while a link that its level needs is congested. Other links get a short grace, so that a server that is
//! nearly as fast as the others keeps up. Beyond that it falls behind, and anti-entropy brings what its link has had no room for.

use super::{
    Driver,
    in_flight::{ExternalReply, InFlight, Reach},
    store::Store,
};
use crate::{
    limits::{
        LARGE_BYTES, LARGE_PRESSURE, LARGE_WRITES_BYTES, LINK_GRACE_MS, LINK_GRACE_RETURN, LOG_LARGE_BYTES,
        SLOWED_MS, WRITE_PRESSURE,
    },
    state::Shared,
    state::queues::{ConnectionId, ExternalRequest},
};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::OPERATIONS,
    protocol::request::{Need, Op, Outcome, Rejected, Request},
    records::{key::is_namespaced, slot::Slot},
    shard::Shard,
};
use std::{collections::VecDeque, sync::Arc};

/// The admission state of a connection's next write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Admission {
    /// The connection has not asked.
    #[default]
    None,
    /// The write is in the queue.
    Queued,
    /// One write may start. It has waited this long, in milliseconds.
    Granted(u64),
    /// The write has waited for too long, and is refused.
    Expired,
}

/// A write that a connection wants to start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteIntent {
    /// The slot of the key, if the value is large.
    slot: Option<Slot>,
    bytes: usize,
    need: Need,
    /// How long it may wait, in milliseconds.
    max_wait_ms: u64,
}

impl WriteIntent {
    /// A write of this many bytes. `is_plain`: Paxos does not decide it. `deadline_ms`: the deadline that the client has set, if any.
    pub(crate) fn new(
        key: &[u8],
        bytes: usize,
        (need, is_plain): (Need, bool),
        deadline_ms: Option<u64>,
    ) -> WriteIntent {
        let slot = (bytes >= LARGE_BYTES).then(|| Slot::of(key));
        let need = awaited(key, need, is_plain);
        WriteIntent { slot, bytes, need, max_wait_ms: deadline_ms.unwrap_or(SLOWED_MS) }
    }

    /// `None`: the request is a read.
    pub(crate) fn of(request: &Request, deadline_ms: Option<u64>) -> Option<WriteIntent> {
        let bytes = match &request.op {
            Op::Set { value, .. }
            | Op::Rmw { change: value }
            | Op::Once { change: value, .. }
            | Op::Await { change: value } => value.len(),
            Op::Delete { .. } | Op::DeleteListed { .. } | Op::Sweep { .. } => 0,
            Op::Get | Op::Explain => return None,
        };
        Some(WriteIntent::new(
            &request.key,
            bytes,
            (request.level.need, !request.op.is_decided()),
            deadline_ms,
        ))
    }
}

/// The answers that a write at a level waits for. Paxos needs a majority at least.
pub(super) fn awaited(key: &[u8], need: Need, is_plain: bool) -> Need {
    let is_raised = matches!(need, Need::One | Need::Count(1) | Need::LocalQuorum);
    if is_raised && (!is_plain || is_namespaced(key)) { Need::Quorum } else { need }
}

/// What keeps a write from starting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Obstacle {
    /// Other writes, the disk, or a link that the write needs.
    Load,
    /// Only a congested link that the write does not need.
    SpareLink,
}

/// How long writes may still wait for links that they do not need.
#[derive(Debug, Default)]
struct Grace {
    /// The used part, in milliseconds times [`LINK_GRACE_RETURN`].
    used: u64,
    /// Whether a write has waited for such a link at `checked_ms`.
    is_in_use: bool,
    checked_ms: u64,
}

impl Grace {
    fn is_left(&self) -> bool {
        self.used < LINK_GRACE_MS * LINK_GRACE_RETURN
    }

    /// Counts the time since the last call. A link that stays congested gets no new grace.
    fn pass(&mut self, now_ms: u64, has_congested: bool) {
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.checked_ms, now_ms));
        if std::mem::take(&mut self.is_in_use) {
            self.used += passed_ms.min(LINK_GRACE_MS) * LINK_GRACE_RETURN;
        } else if !has_congested {
            self.used = self.used.saturating_sub(passed_ms);
        }
    }
}

/// Who wants to start a write.
#[derive(Debug)]
pub(super) enum Waiter {
    /// A connection, which starts the write itself when it is admitted.
    Connection(ConnectionId),
    /// A request of a thread that is not a shard. The driver starts the write when it is admitted.
    External(Box<ExternalRequest>),
}

#[derive(Debug)]
struct QueuedWrite {
    waiter: Waiter,
    write: WriteIntent,
    since_ms: u64,
}

/// What decides whether a write may start, besides the other waiting writes.
#[derive(Clone, Copy)]
pub(super) struct Load<'a> {
    pub(super) requests: &'a InFlight,
    pub(super) store: &'a Store,
    pub(super) core: Option<&'a Shard>,
    pub(super) now_ms: u64,
}

/// The writes that wait, in order. Small ones never wait behind large ones, nor large ones behind those of another [`Reach`].
pub(crate) struct AdmissionControl {
    id: u16,
    shared: Arc<Shared>,
    /// That of small writes, then those of large ones by their reach.
    queues: [VecDeque<QueuedWrite>; 3],
    /// The live peers to which this shard has a congested link, as last published.
    congested: Vec<MemberNumber>,
    grace: Grace,
}

impl AdmissionControl {
    pub(super) fn new(id: u16, shared: Arc<Shared>) -> AdmissionControl {
        AdmissionControl {
            id,
            shared,
            queues: Default::default(),
            congested: Vec::new(),
            grace: Grace::default(),
        }
    }

    /// Whether any write is waiting.
    pub(super) fn has_waiters(&self) -> bool {
        self.queues.iter().any(|queue| !queue.is_empty())
    }

    fn queue(&mut self, write: WriteIntent, load: Load<'_>) -> &mut VecDeque<QueuedWrite> {
        &mut self.queues[write.slot.map_or(0, |_| 1 + Reach::of(write.need, load.core) as usize)]
    }

    /// Whether a write of this many bytes may skip [`Driver::admit`]: it is small, no small write is queued, and no shard is overloaded.
    #[inline]
    pub(crate) fn admits_small_write(&self, bytes: usize) -> bool {
        bytes < LARGE_BYTES && self.queues[0].is_empty() && !self.shared.crowding.is_full()
    }

    /// Whether a write may start without queueing.
    pub(super) fn admits(&mut self, write: WriteIntent, load: Load<'_>) -> bool {
        self.queue(write, load).is_empty() && self.obstacle(write, 0, load).is_none()
    }

    /// Puts a write at the end of its queue.
    pub(super) fn enqueue(&mut self, waiter: Waiter, write: WriteIntent, load: Load<'_>) {
        self.queue(write, load).push_back(QueuedWrite { waiter, write, since_ms: load.now_ms });
        self.shared.metrics.shards[usize::from(self.id)].slowed_writes.one();
    }

    /// Why a write may not start now, given the writes in flight and the bytes just `promised` to other writes.
    fn obstacle(&self, write: WriteIntent, promised: usize, load: Load<'_>) -> Option<Obstacle> {
        let crowding = &self.shared.crowding;
        let Some(slot) = write.slot.filter(|_| !crowding.is_full()) else {
            return crowding.is_full().then_some(Obstacle::Load);
        };
        let large = load.requests.large_values(Reach::of(write.need, load.core));
        let in_flight = large.bytes + promised;
        let disk_keeps_up =
            self.shared.log.backlog_bytes() < LOG_LARGE_BYTES && load.store.pressure() < LARGE_PRESSURE;
        let most = if disk_keeps_up { LARGE_WRITES_BYTES } else { 0 };
        if load.now_ms < large.from_ms || in_flight > 0 && in_flight + write.bytes > most {
            return Some(Obstacle::Load);
        }
        match &crowding.congested(slot.cell() % self.shared.shards)[..] {
            [] => None,
            peers if load.core?.needs_any(peers, slot, write.need) => Some(Obstacle::Load),
            _ => self.grace.is_left().then_some(Obstacle::SpareLink),
        }
    }

    /// Publishes this shard's load to the other shards, and takes out the writes that may start or must be refused.
    fn decide(&mut self, all: bool, is_stopping: bool, load: Load<'_>) -> Vec<(Waiter, Admission)> {
        let full = load.store.pressure() >= WRITE_PRESSURE;
        self.shared.crowding.set_full(self.id, full);
        self.grace.pass(load.now_ms, self.shared.crowding.has_congested());
        if !self.has_waiters() {
            return Vec::new();
        }
        // Sentinel clients get no error for a stop. Their writes keep waiting while the server drains.
        let refuses_all = is_stopping && self.shared.settings.sentinel_socket.is_none();
        let mut decided = Vec::new();
        for index in 0..self.queues.len() {
            let mut queue = std::mem::take(&mut self.queues[index]);
            let (mut promised, mut at) = (0, 0);
            while let Some(&QueuedWrite { write, since_ms, ref waiter }) = queue.get(at) {
                let has_gone = matches!(waiter, Waiter::External(external) if external.reply.is_closed());
                let waited_ms = load.now_ms.saturating_sub(since_ms);
                let obstacle = self.obstacle(write, promised, load);
                self.grace.is_in_use |= obstacle == Some(Obstacle::SpareLink);
                let admission = match () {
                    () if has_gone => Admission::Expired,
                    () if obstacle.is_none() => Admission::Granted(waited_ms),
                    () if waited_ms >= write.max_wait_ms || refuses_all => Admission::Expired,
                    () if !all => break,
                    () => {
                        at += 1;
                        continue;
                    }
                };
                promised += if has_gone { 0 } else { write.bytes };
                decided.extend(queue.remove(at).map(|queued| (queued.waiter, admission)));
            }
            if !queue.is_empty() {
                self.queues[index] = queue;
            }
        }
        decided
    }
}

impl Driver {
    /// Whether a connection's write may start. `state` is the connection's admission state. A queued connection gets
    /// the decision from [`Driver::admit_waiters`], and then calls this again.
    pub(crate) fn admit(
        &mut self,
        connection: ConnectionId,
        state: &mut Admission,
        write: WriteIntent,
    ) -> Admission {
        let load = Load {
            requests: &self.in_flight,
            store: &self.store,
            core: self.core.as_ref(),
            now_ms: self.reading.now.mono_ms,
        };
        match *state {
            Admission::None if self.admission.admits(write, load) => Admission::Granted(0),
            Admission::None => {
                self.admission.enqueue(Waiter::Connection(connection), write, load);
                *state = Admission::Queued;
                Admission::Queued
            }
            Admission::Queued => Admission::Queued,
            Admission::Granted(_) | Admission::Expired => std::mem::take(state),
        }
    }

    /// Notes the peers to which this shard has a congested link, and tells the other shards.
    #[inline]
    pub(crate) fn note_congested(&mut self, mut peers: Vec<MemberNumber>) {
        peers.retain(|peer| self.core.as_ref().is_some_and(|core| core.is_live(*peer)));
        if peers != self.admission.congested {
            self.shared.crowding.set_congested(self.id, &peers);
            self.admission.congested = peers;
        }
    }

    /// Admits the queued writes that fit now. `all`: also checks the writes behind a write that must keep waiting, and
    /// adapts the limit on requests. Returns the decisions for connections.
    pub(crate) fn admit_waiters(&mut self, all: bool) -> Vec<(ConnectionId, Admission)> {
        let now_ms = self.reading.now.mono_ms;
        if all {
            // Half of the coordinators' capacity is reserved for requests that other servers forward.
            self.in_flight.adapt(OPERATIONS / 2 / usize::from(self.shared.shards), now_ms);
        }
        let load = Load { requests: &self.in_flight, store: &self.store, core: self.core.as_ref(), now_ms };
        let mut connections = Vec::new();
        for (waiter, admission) in self.admission.decide(all, self.stopping, load) {
            match (waiter, admission) {
                (Waiter::Connection(connection), admission) => connections.push((connection, admission)),
                (Waiter::External(external), Admission::Granted(waited_ms)) => {
                    self.start_external(*external, waited_ms)
                }
                (Waiter::External(external), _) => {
                    let why = if self.stopping { Rejected::NotReady } else { Rejected::Overloaded };
                    let reply_to = ExternalReply::new(&external.request.op, external.reply, &self.reading);
                    reply_to.answer(Outcome::Rejected(why), &self.metrics, &self.reading);
                }
            }
        }
        connections
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds of a period for which a write that always waits is held, if links are congested for so many of each 10.
    fn held_ms(grace: &mut Grace, period: std::ops::Range<u64>, congested_ms: u64) -> usize {
        let is_held = |now_ms: &u64| {
            let is_congested = now_ms % 10 < congested_ms;
            grace.pass(*now_ms, is_congested);
            grace.is_in_use = is_congested && grace.is_left();
            grace.is_in_use
        };
        period.filter(is_held).count()
    }

    #[test]
    fn a_link_that_no_write_needs_costs_a_small_share_of_the_time() {
        let mut grace = Grace::default();
        assert_eq!(held_ms(&mut grace, 0..10_000, 1), 1_000, "a server that nearly keeps up is awaited");
        assert!(held_ms(&mut grace, 10_000..20_000, 5) <= 1_200);
        assert!(held_ms(&mut grace, 20_000..30_000, 10) <= 1, "one that stays behind is not");
        held_ms(&mut grace, 30_000..31_000, 0);
        assert_eq!(held_ms(&mut grace, 31_000..40_000, 10) as u64, LINK_GRACE_MS);
    }
}
