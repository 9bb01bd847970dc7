//! Admission control: backpressure on clients that write faster than the disks and the other servers can follow, before
//! any part of a write has begun.
//!
//! A write waits at its connection, which is not read meanwhile, while there are too many writes of its kind in flight.
//! Large values wait early, so that they hardly delay the small requests of other clients. Small values wait only when
//! they would otherwise be refused. Writes start in the order in which they were queued, one value at a time, so that
//! every connection gets its turn.
//!
//! The number of requests in flight is divided among the connections as well ([`Pace`]): a single long pipeline may
//! have many, and each of twenty gets a share.

use super::{Driver, pace::Pace, round_pace::RoundPace};
use crate::{
    limits::{
        LARGE_BYTES, LARGE_PRESSURE, LARGE_REST, LARGE_REST_MS, LARGE_WRITES_BYTES, LOG_LARGE_BYTES,
        SLOWED_MS, WRITE_PRESSURE,
    },
    state::queues::{ConnectionId, ExternalRequest},
};
use clockwise_core::{base::ids::MemberNumber, limits::OPERATIONS, records::slot::Slot};
use std::{collections::VecDeque, sync::atomic::Ordering::Relaxed};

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

/// The writes that wait, in order. Small ones never wait behind large ones.
#[derive(Debug, Default)]
pub(crate) struct AdmissionControl {
    large: VecDeque<QueuedWrite>,
    small: VecDeque<QueuedWrite>,
    /// Bytes of large values that are being written.
    pub(super) large_bytes: usize,
    /// Bytes of large frames that wait for the slowest peer, as last measured.
    link_backlog: usize,
    /// No large value starts before this time, in monotonic milliseconds.
    large_from_ms: u64,
    /// When the last small request ended.
    small_ms: u64,
    pub(super) pace: Pace,
    rounds: RoundPace,
}

impl AdmissionControl {
    /// Notes that a request has ended. After a large value was written, the next large value is delayed if small
    /// requests are being served.
    pub(super) fn ended(&mut self, large: bool, took_ms: u64, now_ms: u64) {
        if !large {
            self.small_ms = now_ms;
        } else if self.small_ms + took_ms + LARGE_REST_MS > now_ms {
            self.large_from_ms = now_ms + (took_ms * LARGE_REST).min(LARGE_REST_MS);
        }
    }

    /// Whether any write is waiting.
    pub(super) fn has_waiters(&self) -> bool {
        !self.small.is_empty() || !self.large.is_empty()
    }

    fn queue(&mut self, write: WriteIntent) -> &mut VecDeque<QueuedWrite> {
        if write.slot.is_some() { &mut self.large } else { &mut self.small }
    }
}

impl Driver {
    /// Whether a connection with `own` requests in flight may start another one.
    #[inline]
    pub(crate) fn allows_request(&mut self, own: usize) -> bool {
        self.admission.pace.allows(own, self.requests.len())
    }

    /// The limit on pipelined commands of namespaces.
    pub(crate) fn round_pace(&mut self) -> &mut RoundPace {
        &mut self.admission.rounds
    }

    /// Whether a write of this many bytes may skip [`Driver::admit`]: it is small, no small write is queued, and no shard is overloaded.
    #[inline]
    pub(crate) fn admits_small_write(&self, bytes: usize) -> bool {
        bytes < LARGE_BYTES && self.admission.small.is_empty() && !self.shared.crowding.is_full()
    }

    /// Whether a connection's write may start. `state` is the connection's admission state. A queued connection gets
    /// the decision from [`Driver::admit_waiters`], and then calls this again.
    pub(crate) fn admit(
        &mut self,
        connection: ConnectionId,
        state: &mut Admission,
        write: WriteIntent,
    ) -> Admission {
        match *state {
            Admission::None if self.admits(write) => Admission::Granted(0),
            Admission::None => {
                self.enqueue(Waiter::Connection(connection), write);
                *state = Admission::Queued;
                Admission::Queued
            }
            Admission::Queued => Admission::Queued,
            Admission::Granted(_) | Admission::Expired => std::mem::take(state),
        }
    }

    /// Whether large values are being written, so that the link backlog may grow.
    pub(crate) fn writes_large_values(&self) -> bool {
        self.admission.large_bytes > 0
    }

    /// Notes the bytes of large frames that wait for the slowest peer. `measure` gets a predicate that selects the
    /// peers that answer in time. If a single server is slow, the others serve writes without it.
    pub(crate) fn note_link_backlog(&mut self, measure: impl FnOnce(&dyn Fn(MemberNumber) -> bool) -> usize) {
        let Some(core) = &self.core else { return };
        let now = self.reading.now;
        self.admission.link_backlog = measure(&|peer| core.is_live(peer) && !core.is_left_behind(peer, now));
    }

    /// Whether a write may start without queueing.
    pub(super) fn admits(&mut self, write: WriteIntent) -> bool {
        self.admission.queue(write).is_empty() && self.fits(write, 0)
    }

    /// Puts a write at the end of its queue.
    pub(super) fn enqueue(&mut self, waiter: Waiter, write: WriteIntent) {
        let since_ms = self.reading.now.mono_ms;
        self.admission.queue(write).push_back(QueuedWrite { waiter, write, since_ms });
        self.metrics.slowed_writes.one();
    }

    /// Whether a write may start now, given the writes in flight and the bytes just `promised` to other writes.
    fn fits(&self, write: WriteIntent, promised: usize) -> bool {
        let Some(slot) = write.slot else { return !self.shared.crowding.is_full() };
        let owner = self.owner_of(slot);
        let backlog = match owner == self.id {
            true => self.admission.link_backlog,
            false => self.shared.crowding.behind[usize::from(owner)].load(Relaxed),
        };
        let in_flight = self.admission.large_bytes + promised;
        let disk_keeps_up =
            self.shared.log.backlog_bytes() < LOG_LARGE_BYTES && self.store.pressure() < LARGE_PRESSURE;
        let most = if disk_keeps_up { LARGE_WRITES_BYTES } else { 0 };
        self.admission.large_from_ms <= self.reading.now.mono_ms
            && backlog < LARGE_WRITES_BYTES
            && (in_flight == 0 || in_flight + write.bytes <= most)
            && !self.shared.crowding.is_full()
    }

    /// Admits the queued writes that fit now, and publishes this shard's load to the other shards. `all`: also checks the writes
    /// behind a write that must keep waiting, and adapts the limit on requests. Returns the decisions for connections.
    pub(crate) fn admit_waiters(&mut self, all: bool) -> Vec<(ConnectionId, Admission)> {
        if all {
            // Half of the coordinators' capacity is reserved for requests that other servers forward.
            let most = OPERATIONS / 2 / usize::from(self.shared.shards);
            self.admission.pace.adapt(most, self.reading.now.mono_ms);
            self.admission.rounds.adapt(self.reading.now.mono_ms);
        }
        let full = self.store.pressure() >= WRITE_PRESSURE;
        self.shared.crowding.set_full(self.id, full);
        let published = &self.shared.crowding.behind[usize::from(self.id)];
        if published.load(Relaxed) != self.admission.link_backlog {
            published.store(self.admission.link_backlog, Relaxed);
        }
        if !self.admission.has_waiters() {
            return Vec::new();
        }
        // Sentinel clients get no error for a stop. Their writes keep waiting while the server drains.
        let refuses_all = self.stopping && self.shared.settings.sentinel_socket.is_none();
        let mut decided = Vec::new();
        for mut queue in
            [std::mem::take(&mut self.admission.small), std::mem::take(&mut self.admission.large)]
        {
            let (mut promised, mut at) = (0, 0);
            while let Some(&QueuedWrite { write, since_ms, ref waiter }) = queue.get(at) {
                let has_gone = matches!(waiter, Waiter::External(external) if external.reply.is_closed());
                let waited_ms = self.reading.now.mono_ms.saturating_sub(since_ms);
                let admission = match () {
                    () if has_gone => Admission::Expired,
                    () if self.fits(write, promised) => Admission::Granted(waited_ms),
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
                *self.admission.queue(write) = queue;
            }
        }
        let mut connections = Vec::new();
        for (waiter, admission) in decided {
            match (waiter, admission) {
                (Waiter::Connection(connection), admission) => connections.push((connection, admission)),
                (Waiter::External(external), Admission::Granted(waited_ms)) => {
                    self.start_external(*external, waited_ms)
                }
                (Waiter::External(external), _) => self.refuse_external(*external),
            }
        }
        connections
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_writes_pause_only_while_small_requests_are_served() {
        let mut admission = AdmissionControl::default();
        admission.ended(true, 20, 1_000);
        assert_eq!(admission.large_from_ms, 0, "there are no small requests");
        admission.ended(false, 1, 1_010);
        admission.ended(true, 20, 1_030);
        assert_eq!(admission.large_from_ms, 1_030 + 20 * LARGE_REST);
        admission.ended(true, 900, 1_950);
        assert_eq!(admission.large_from_ms, 1_950 + LARGE_REST_MS, "never longer");
        admission.ended(true, 20, 2_500);
        assert_eq!(admission.large_from_ms, 1_950 + LARGE_REST_MS, "there are no small requests any more");
    }
}
