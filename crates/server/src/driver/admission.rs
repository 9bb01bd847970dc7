//! Admission control: backpressure on clients that write faster than the disks and the other servers can follow, before
//! any part of a write has begun.
//!
//! A write waits at its connection, which is not read meanwhile, while there are too many writes of its kind in flight.
//! Large values wait early, so that they hardly delay the small requests of other clients. Small values wait only when
//! they would otherwise be refused. Writes start in the order in which they were queued, one value at a time, so that
//! every connection gets its turn.

use super::{
    Driver,
    in_flight::{ExternalReply, InFlight},
    store::Store,
};
use crate::{
    limits::{LARGE_BYTES, LARGE_PRESSURE, LARGE_WRITES_BYTES, LOG_LARGE_BYTES, SLOWED_MS, WRITE_PRESSURE},
    state::Shared,
    state::queues::{ConnectionId, ExternalRequest},
};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::OPERATIONS,
    protocol::request::{Outcome, Rejected},
    records::slot::Slot,
};
use std::{collections::VecDeque, sync::Arc, sync::atomic::Ordering::Relaxed};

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
    /// How long it may wait, in milliseconds.
    max_wait_ms: u64,
}

impl WriteIntent {
    /// A write of this many bytes. `deadline_ms`: the deadline that the client has set, if any.
    pub(crate) fn new(key: &[u8], bytes: usize, deadline_ms: Option<u64>) -> WriteIntent {
        let slot = (bytes >= LARGE_BYTES).then(|| Slot::of(key));
        WriteIntent { slot, bytes, max_wait_ms: deadline_ms.unwrap_or(SLOWED_MS) }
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
    pub(super) now_ms: u64,
}

/// The writes that wait, in order. Small ones never wait behind large ones.
pub(crate) struct AdmissionControl {
    id: u16,
    shared: Arc<Shared>,
    large: VecDeque<QueuedWrite>,
    small: VecDeque<QueuedWrite>,
    /// Bytes of large frames that wait for the slowest peer, as last measured.
    link_backlog: usize,
}

impl AdmissionControl {
    pub(super) fn new(id: u16, shared: Arc<Shared>) -> AdmissionControl {
        AdmissionControl { id, shared, large: VecDeque::new(), small: VecDeque::new(), link_backlog: 0 }
    }

    /// Whether any write is waiting.
    pub(super) fn has_waiters(&self) -> bool {
        !self.small.is_empty() || !self.large.is_empty()
    }

    fn queue(&mut self, write: WriteIntent) -> &mut VecDeque<QueuedWrite> {
        if write.slot.is_some() { &mut self.large } else { &mut self.small }
    }

    /// Whether a write of this many bytes may skip [`Driver::admit`]: it is small, no small write is queued, and no shard is overloaded.
    #[inline]
    pub(crate) fn admits_small_write(&self, bytes: usize) -> bool {
        bytes < LARGE_BYTES && self.small.is_empty() && !self.shared.crowding.is_full()
    }

    /// Whether a write may start without queueing.
    pub(super) fn admits(&mut self, write: WriteIntent, load: Load<'_>) -> bool {
        self.queue(write).is_empty() && self.fits(write, 0, load)
    }

    /// Puts a write at the end of its queue.
    pub(super) fn enqueue(&mut self, waiter: Waiter, write: WriteIntent, since_ms: u64) {
        self.queue(write).push_back(QueuedWrite { waiter, write, since_ms });
        self.shared.metrics.shards[usize::from(self.id)].slowed_writes.one();
    }

    /// Whether a write may start now, given the writes in flight and the bytes just `promised` to other writes.
    fn fits(&self, write: WriteIntent, promised: usize, load: Load<'_>) -> bool {
        let Some(slot) = write.slot else { return !self.shared.crowding.is_full() };
        let owner = slot.cell() % self.shared.shards;
        let backlog = match owner == self.id {
            true => self.link_backlog,
            false => self.shared.crowding.behind[usize::from(owner)].load(Relaxed),
        };
        let in_flight = load.requests.large_bytes() + promised;
        let disk_keeps_up =
            self.shared.log.backlog_bytes() < LOG_LARGE_BYTES && load.store.pressure() < LARGE_PRESSURE;
        let most = if disk_keeps_up { LARGE_WRITES_BYTES } else { 0 };
        !load.requests.delays_large_values(load.now_ms)
            && backlog < LARGE_WRITES_BYTES
            && (in_flight == 0 || in_flight + write.bytes <= most)
            && !self.shared.crowding.is_full()
    }

    /// Publishes this shard's load to the other shards, and takes out the writes that may start or must be refused.
    fn decide(&mut self, all: bool, is_stopping: bool, load: Load<'_>) -> Vec<(Waiter, Admission)> {
        let full = load.store.pressure() >= WRITE_PRESSURE;
        self.shared.crowding.set_full(self.id, full);
        let published = &self.shared.crowding.behind[usize::from(self.id)];
        if published.load(Relaxed) != self.link_backlog {
            published.store(self.link_backlog, Relaxed);
        }
        if !self.has_waiters() {
            return Vec::new();
        }
        // Sentinel clients get no error for a stop. Their writes keep waiting while the server drains.
        let refuses_all = is_stopping && self.shared.settings.sentinel_socket.is_none();
        let mut decided = Vec::new();
        for mut queue in [std::mem::take(&mut self.small), std::mem::take(&mut self.large)] {
            let (mut promised, mut at) = (0, 0);
            while let Some(&QueuedWrite { write, since_ms, ref waiter }) = queue.get(at) {
                let has_gone = matches!(waiter, Waiter::External(external) if external.reply.is_closed());
                let waited_ms = load.now_ms.saturating_sub(since_ms);
                let admission = match () {
                    () if has_gone => Admission::Expired,
                    () if self.fits(write, promised, load) => Admission::Granted(waited_ms),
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
            if let Some(write) = queue.front().map(|first| first.write) {
                *self.queue(write) = queue;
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
        let load = Load { requests: &self.in_flight, store: &self.store, now_ms: self.reading.now.mono_ms };
        match *state {
            Admission::None if self.admission.admits(write, load) => Admission::Granted(0),
            Admission::None => {
                self.admission.enqueue(Waiter::Connection(connection), write, load.now_ms);
                *state = Admission::Queued;
                Admission::Queued
            }
            Admission::Queued => Admission::Queued,
            Admission::Granted(_) | Admission::Expired => std::mem::take(state),
        }
    }

    /// Notes the bytes of large frames that wait for the slowest peer. `measure` gets a predicate that selects the
    /// peers that answer in time. If a single server is slow, the others serve writes without it.
    pub(crate) fn note_link_backlog(&mut self, measure: impl FnOnce(&dyn Fn(MemberNumber) -> bool) -> usize) {
        let Some(core) = &self.core else { return };
        let now = self.reading.now;
        self.admission.link_backlog = measure(&|peer| core.is_live(peer) && !core.is_left_behind(peer, now));
    }

    /// Admits the queued writes that fit now. `all`: also checks the writes behind a write that must keep waiting, and
    /// adapts the limit on requests. Returns the decisions for connections.
    pub(crate) fn admit_waiters(&mut self, all: bool) -> Vec<(ConnectionId, Admission)> {
        let now_ms = self.reading.now.mono_ms;
        if all {
            // Half of the coordinators' capacity is reserved for requests that other servers forward.
            self.in_flight.adapt(OPERATIONS / 2 / usize::from(self.shared.shards), now_ms);
        }
        let load = Load { requests: &self.in_flight, store: &self.store, now_ms };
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
