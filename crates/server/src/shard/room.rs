//! Slows down clients that write faster than the disks and the other servers can follow, before any part of a write has
//! begun.
//!
//! A write waits at its connection, which is not read meanwhile, while there are too many writes of its kind in flight.
//! Large values wait early, so that they hardly delay small requests of others. Small values wait only when they would
//! otherwise be refused. Writes start in the order in which they asked, one value at a time, so that every connection
//! gets its turn.
//!
//! The number of requests in flight is divided among the connections as well ([`Pace`]): a single long pipeline may
//! have many, and each of twenty gets a share.

use super::{ShardState, pace::Pace};
use crate::{
    limits::{
        LARGE_BYTES, LARGE_PRESSURE, LARGE_REST, LARGE_REST_MS, LARGE_WRITES_BYTES, LOG_LARGE_BYTES,
        SLOWED_MS, WRITE_PRESSURE,
    },
    shared::{Ask, ConnectionId},
};
use clockwise_core::{limits::OPERATIONS, slot::Slot};
use std::{collections::VecDeque, sync::atomic::Ordering::Relaxed};

/// Whether a connection may start the write that it wants to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Turn {
    /// It has not asked.
    #[default]
    None,
    /// It waits for room.
    Waits,
    /// It may start one write. It has waited this long, in milliseconds.
    Comes(u64),
    /// It has waited for too long.
    Late,
}

/// A write that a connection wants to start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedWrite {
    /// Its slot, if the value is large.
    slot: Option<Slot>,
    bytes: usize,
    /// How long it may wait, in milliseconds.
    patience_ms: u64,
}

impl WantedWrite {
    /// A write of this many bytes. `deadline_ms`: the deadline that the client has set, if any.
    pub(crate) fn new(key: &[u8], bytes: usize, deadline_ms: Option<u64>) -> WantedWrite {
        let slot = (bytes >= LARGE_BYTES).then(|| Slot::of(key));
        WantedWrite { slot, bytes, patience_ms: deadline_ms.unwrap_or(SLOWED_MS) }
    }
}

/// Who wants to start a write.
#[derive(Debug)]
pub(super) enum Waiter {
    /// A connection, which is told when it may.
    Connection(ConnectionId),
    /// A thread that is not a shard. The write is started for it.
    Thread(Box<Ask>),
}

#[derive(Debug)]
struct WaitingWrite {
    waiter: Waiter,
    wanted: WantedWrite,
    since_ms: u64,
}

/// The writes that wait, in order. Small ones never wait behind large ones.
#[derive(Debug)]
pub(crate) struct Room {
    large: VecDeque<WaitingWrite>,
    small: VecDeque<WaitingWrite>,
    /// Bytes of large frames that this shard last published in [`Crowding`].
    told: usize,
    /// No large value starts before this time, in monotonic milliseconds.
    large_from_ms: u64,
    /// When the last small request ended.
    small_ms: u64,
    pub(crate) pace: Pace,
}

impl Room {
    pub(super) fn new() -> Room {
        Room {
            large: VecDeque::new(),
            small: VecDeque::new(),
            told: 0,
            large_from_ms: 0,
            small_ms: 0,
            pace: Pace::new(),
        }
    }

    /// Notes that a request ended. After a large value was written, the next one waits for a while if small requests
    /// are being served.
    pub(super) fn ended(&mut self, large: bool, took_ms: u64, now_ms: u64) {
        if !large {
            self.small_ms = now_ms;
        } else if self.small_ms + took_ms + LARGE_REST_MS > now_ms {
            self.large_from_ms = now_ms + (took_ms * LARGE_REST).min(LARGE_REST_MS);
        }
    }

    /// Whether any write is waiting.
    pub(super) fn waits(&self) -> bool {
        !self.small.is_empty() || !self.large.is_empty()
    }

    fn queue(&mut self, wanted: WantedWrite) -> &mut VecDeque<WaitingWrite> {
        if wanted.slot.is_some() { &mut self.large } else { &mut self.small }
    }
}

impl ShardState {
    /// Whether a write of this many bytes may start without asking for its turn: it is small, and no other one waits.
    pub(crate) fn may_write_at_once(&self, connection: ConnectionId, bytes: usize) -> bool {
        bytes < LARGE_BYTES
            && self.room.small.is_empty()
            && !self.shared.crowding.is_full()
            && self.connections.get(connection).is_some_and(|client| client.turn == Turn::None)
    }

    /// Whether a write may start. If not, the connection is woken when it may, or when it has waited for too long.
    pub(crate) fn turn(&mut self, connection: ConnectionId, wanted: WantedWrite) -> Turn {
        let Some(client) = self.connections.get_mut(connection) else { return Turn::Late };
        match client.turn {
            Turn::None => {}
            Turn::Waits => return Turn::Waits,
            turn => {
                client.turn = Turn::None;
                return turn;
            }
        }
        if self.has_room_for(wanted) {
            return Turn::Comes(0);
        }
        self.wait_for_room(Waiter::Connection(connection), wanted);
        if let Some(client) = self.connections.get_mut(connection) {
            client.turn = Turn::Waits;
        }
        Turn::Waits
    }

    /// Whether a write may start at once.
    pub(super) fn has_room_for(&mut self, wanted: WantedWrite) -> bool {
        self.room.queue(wanted).is_empty() && self.fits(wanted, 0)
    }

    /// Puts a write behind those that wait already.
    pub(super) fn wait_for_room(&mut self, waiter: Waiter, wanted: WantedWrite) {
        let since_ms = self.reading.now.mono_ms;
        self.room.queue(wanted).push_back(WaitingWrite { waiter, wanted, since_ms });
        self.metrics.slowed_writes.one();
    }

    /// Whether a write may start now, given those in flight and the bytes just `promised` to others.
    fn fits(&self, wanted: WantedWrite, promised: usize) -> bool {
        let Some(slot) = wanted.slot else { return !self.shared.crowding.is_full() };
        let owner = self.owner_of(slot);
        let behind = match owner == self.id {
            true => self.links_behind(),
            false => self.shared.crowding.behind[usize::from(owner)].load(Relaxed),
        };
        let under_way = self.tickets.large_bytes() + promised;
        let at_ease =
            self.shared.log.backlog_bytes() < LOG_LARGE_BYTES && self.store.pressure() < LARGE_PRESSURE;
        let most = if at_ease { LARGE_WRITES_BYTES } else { 0 };
        self.room.large_from_ms <= self.reading.now.mono_ms
            && behind < LARGE_WRITES_BYTES
            && (under_way == 0 || under_way + wanted.bytes <= most)
            && !self.shared.crowding.is_full()
    }

    /// Bytes of large frames that wait for the slowest of the peers that answer in time. If a single server is slow, the
    /// others serve writes without it.
    fn links_behind(&self) -> usize {
        let Some(core) = &self.core else { return 0 };
        self.links.large_bytes(|peer| core.is_live(peer) && !core.is_left_behind(peer, self.reading.now))
    }

    /// Starts waiting writes for which there is room now, and tells other shards how busy this one is. `all`: also
    /// checks the writes behind one that must keep waiting.
    pub(super) fn make_room(&mut self, all: bool) {
        if all {
            // Half of the coordinators' capacity is reserved for requests that other servers forward.
            let most = OPERATIONS / 2 / usize::from(self.shared.shards);
            self.room.pace.adapt(most, self.reading.now.mono_ms);
        }
        let full = self.store.pressure() >= WRITE_PRESSURE;
        self.shared.crowding.set_full(self.id, full);
        let behind = self.links_behind();
        if behind != self.room.told {
            self.room.told = behind;
            self.shared.crowding.behind[usize::from(self.id)].store(behind, Relaxed);
        }
        if self.room.small.is_empty() && self.room.large.is_empty() {
            return;
        }
        let mut turns = Vec::new();
        for mut queue in [std::mem::take(&mut self.room.small), std::mem::take(&mut self.room.large)] {
            let (mut promised, mut at) = (0, 0);
            while let Some(&WaitingWrite { wanted, since_ms, ref waiter }) = queue.get(at) {
                let has_gone = matches!(waiter, Waiter::Thread(ask) if ask.reply.is_closed());
                let waited_ms = self.reading.now.mono_ms.saturating_sub(since_ms);
                let turn = match () {
                    () if has_gone => Turn::Late,
                    () if self.fits(wanted, promised) => Turn::Comes(waited_ms),
                    () if waited_ms >= wanted.patience_ms || self.stopping => Turn::Late,
                    () if !all => break,
                    () => {
                        at += 1;
                        continue;
                    }
                };
                promised += if has_gone { 0 } else { wanted.bytes };
                turns.extend(queue.remove(at).map(|write| (write.waiter, turn)));
            }
            if let Some(wanted) = queue.front().map(|first| first.wanted) {
                *self.room.queue(wanted) = queue;
            }
        }
        for (waiter, turn) in turns {
            match (waiter, turn) {
                (Waiter::Connection(connection), turn) => self.give_turn(connection, turn),
                (Waiter::Thread(ask), Turn::Comes(waited_ms)) => self.start_asked(*ask, waited_ms),
                (Waiter::Thread(ask), _) => self.refuse_asked(*ask),
            }
        }
    }

    fn give_turn(&mut self, connection: ConnectionId, turn: Turn) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        client.turn = turn;
        let gathers = client.barrier.filter(|&seq| {
            client.replies.get_mut(seq).is_some_and(|pending| pending.work.gather().is_some())
        });
        match gathers {
            Some(seq) => self.start_parts(connection, seq),
            None => client.wake(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_values_rest_only_while_small_requests_are_served() {
        let mut room = Room::new();
        room.ended(true, 20, 1_000);
        assert_eq!(room.large_from_ms, 0, "there are no small requests");
        room.ended(false, 1, 1_010);
        room.ended(true, 20, 1_030);
        assert_eq!(room.large_from_ms, 1_030 + 20 * LARGE_REST);
        room.ended(true, 900, 1_950);
        assert_eq!(room.large_from_ms, 1_950 + LARGE_REST_MS, "never longer");
        room.ended(true, 20, 2_500);
        assert_eq!(room.large_from_ms, 1_950 + LARGE_REST_MS, "there are no small requests any more");
    }
}
