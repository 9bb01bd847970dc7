//! `WAIT`: returns how many other servers have the connection's writes.
//!
//! A write is answered once W servers have it, and later acknowledgements are not counted. So a connection remembers
//! the keys that it wrote, and `WAIT` reads them at a strict level from one owner more than the number of replicas in
//! its argument. Such a read is answered when that many owners hold what it found, and it repairs owners that are
//! behind. Reads that fail are repeated until the time is up. For a connection that wrote nothing, the answer is the
//! number of replicas, as in Redis.

use super::{Gather, GatherKind, KeysLeft, Pending, PendingWork, Ready, Requests, execute::Start};
use crate::{
    limits::{WAIT_AGAIN_MS, WRITTEN_CONNECTION_BYTES, WRITTEN_SHARD_BYTES},
    shard::ShardState,
    shared::{ConnectionId, Seq},
};
use bytes::Bytes;
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    request::{Level, Need, Outcome, Rejected},
    slot::Slot,
};
use clockwise_wire::{command::Keys, resp::ReplyWriter};
use std::collections::BTreeSet;

/// The writes of a connection that may not have reached all owners yet.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The keys, each after its length in two bytes.
    keys: Vec<u8>,
    /// The lowest number of copies that any of the writes is known to have. `None`: nothing was written.
    copies: Option<usize>,
}

const _: () = assert!(clockwise_core::limits::KEY_BYTES <= u16::MAX as usize);

impl Written {
    /// Notes a write that begins. Beyond `most_bytes` the older half of the keys is forgotten.
    fn note(&mut self, key: &[u8], most_bytes: usize) {
        if self.keys.len() + key.len() + 2 > most_bytes {
            let mut cut = 0;
            while cut < self.keys.len() / 2 {
                cut += 2 + self.length_at(cut);
            }
            self.keys.drain(..cut);
        }
        self.keys.extend_from_slice(&(key.len() as u16).to_le_bytes());
        self.keys.extend_from_slice(key);
    }

    /// Notes how a write ended.
    pub(crate) fn answered(&mut self, outcome: &Outcome) {
        let copies = match outcome {
            Outcome::Written(written) => written.receipt.acks.len(),
            Outcome::Unknown { acked, .. } => usize::from(*acked),
            _ => return,
        };
        self.acknowledged(copies);
    }

    /// Notes that a write has ended with this many copies.
    pub(crate) fn acknowledged(&mut self, copies: usize) {
        self.copies = Some(self.copies.map_or(copies, |least| least.min(copies)));
    }

    fn length_at(&self, at: usize) -> usize {
        usize::from(u16::from_le_bytes([self.keys[at], self.keys[at + 1]]))
    }

    /// The keys, each once.
    fn distinct(&self) -> Keys {
        let (mut found, mut at) = (BTreeSet::new(), 0);
        while at < self.keys.len() {
            let end = at + 2 + self.length_at(at);
            found.insert(&self.keys[at + 2..end]);
            at = end;
        }
        found.into_iter().map(Bytes::copy_from_slice).collect()
    }
}

/// A `WAIT` that has no answer yet.
#[derive(Debug)]
pub(crate) struct PendingWait {
    replicas: u64,
    /// In monotonic milliseconds. `None`: wait forever.
    deadline_ms: Option<u64>,
    /// The reads in flight, and how many copies they ask for.
    pub(super) reads: Option<(usize, Gather)>,
    /// The number of owners that answered the last read, if they were too few.
    alive: Option<usize>,
    /// When to read again after a failure, in monotonic milliseconds.
    again_ms: u64,
}

/// What to do about a `WAIT` now.
enum Now {
    Answer(usize),
    Read(usize),
    Nothing,
}

impl PendingWait {
    fn now(&self, copies: usize, owners: usize, now_ms: u64, stopping: bool) -> Now {
        let known = copies.saturating_sub(1);
        let over = stopping || self.deadline_ms.is_some_and(|deadline_ms| now_ms >= deadline_ms);
        if known as u64 >= self.replicas || over {
            return Now::Answer(known);
        }
        let wanted = usize::try_from(self.replicas.saturating_add(1)).unwrap_or(owners).min(owners);
        let wanted = self.alive.map_or(wanted, |alive| alive.min(wanted));
        if self.reads.is_some() || now_ms < self.again_ms || wanted <= copies {
            return Now::Nothing;
        }
        Now::Read(wanted)
    }
}

impl ShardState {
    /// Remembers a key that a connection is about to write.
    pub(super) fn note_written(&mut self, connection: ConnectionId, key: &[u8]) {
        let part = WRITTEN_SHARD_BYTES / self.connections.len().max(1);
        if let Some(client) = self.connections.get_mut(connection) {
            client.written.note(key, part.clamp(2 * key.len() + 4, WRITTEN_CONNECTION_BYTES));
        }
    }

    /// Starts a `WAIT`. All commands before it are finished.
    pub(super) fn wait(&mut self, start: Start, replicas: u64, timeout_ms: u64) {
        let now_ms = self.reading.now.mono_ms;
        let deadline_ms = (timeout_ms > 0).then(|| now_ms.saturating_add(timeout_ms));
        let waiter = PendingWait { replicas, deadline_ms, reads: None, alive: None, again_ms: 0 };
        let work = PendingWork::Wait(Box::new(waiter));
        let pending = Pending::new(start.kind, self.reading.mono_us, work);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        client.barrier = Some(seq);
        if !self.see_to_wait(start.connection, seq) {
            self.waits.push((start.connection, seq));
        }
        self.metrics.traffic.blocked.set(self.waits.len() as u64);
    }

    /// Checks every `WAIT`; called with each tick.
    pub(crate) fn see_to_waits(&mut self) {
        if self.waits.is_empty() {
            return;
        }
        let mut waits = std::mem::take(&mut self.waits);
        waits.retain(|&(connection, seq)| !self.see_to_wait(connection, seq));
        self.waits = waits;
        self.metrics.traffic.blocked.set(self.waits.len() as u64);
    }

    /// Answers a `WAIT`, or reads again. Returns whether it is answered.
    fn see_to_wait(&mut self, connection: ConnectionId, seq: Seq) -> bool {
        let (now_ms, stopping) = (self.reading.now.mono_ms, self.stopping);
        let (owners, live) = self.copies();
        let Some(client) = self.connections.get_mut(connection) else { return true };
        let copies = client.written.copies.unwrap_or(live);
        let wrote = client.written.copies.is_some();
        let Some(Pending { work: PendingWork::Wait(waiter), .. }) = client.replies.get_mut(seq) else {
            return true;
        };
        match waiter.now(copies, owners, now_ms, stopping) {
            Now::Answer(replicas) => {
                self.waited(connection, seq, replicas);
                return true;
            }
            Now::Read(copies) if wrote => {
                let left_ms = waiter.deadline_ms.map_or(DEFAULT_TIMEOUT_MS, |at_ms| at_ms - now_ms);
                let requests = Requests {
                    keys: KeysLeft::Get(client.written.distinct().into_iter()),
                    level: Level { need: Need::Count(copies.min(255) as u8), strict: true },
                    timeout_ms: left_ms.min(DEFAULT_TIMEOUT_MS),
                };
                waiter.reads = Some((copies, Gather::new(GatherKind::Done, requests)));
                self.start_parts(connection, seq);
            }
            Now::Read(_) | Now::Nothing => {}
        }
        false
    }

    /// The reads of a `WAIT` have ended.
    pub(crate) fn on_wait_read(&mut self, connection: ConnectionId, seq: Seq) {
        let now_ms = self.reading.now.mono_ms;
        let (owners, _) = self.copies();
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Wait(waiter), .. }) = client.replies.get_mut(seq) else {
            return;
        };
        let Some((copies, gather)) = waiter.reads.take() else { return };
        waiter.alive = None;
        match gather.failure() {
            None if copies >= owners => client.written = Written::default(),
            None => client.written.copies = Some(copies),
            Some(super::Failure::Rejected(Rejected::NoQuorum { alive, .. }))
                if Some(usize::from(alive)) > client.written.copies =>
            {
                waiter.alive = Some(usize::from(alive));
            }
            Some(_) => waiter.again_ms = now_ms + WAIT_AGAIN_MS,
        }
        self.see_to_wait(connection, seq);
    }

    /// The number of copies of a slot, and how many of them are on servers that answer: the lowest number for any slot.
    fn copies(&self) -> (usize, usize) {
        let Some(topology) = self.shared.topology() else { return (0, 0) };
        let owners = topology.layout.replicas();
        if topology.live.len() == topology.layout.spec().members.len() {
            return (owners, owners);
        }
        let live = Slot::all().map(|slot| {
            topology.layout.owners(slot).iter().filter(|&&owner| topology.is_live(owner)).count()
        });
        (owners, live.min().unwrap_or(0))
    }

    /// Ends the `WAIT` of a connection of this shard before its time. Returns the number of the connection if it waits.
    pub(super) fn end_wait(&mut self, id: u64, error: bool) -> Vec<u64> {
        let is_meant = |(connection, _): &&(ConnectionId, Seq)| {
            self.connections.get(*connection).is_some_and(|client| client.id == id && !client.broken)
        };
        let Some(&(connection, seq)) = self.waits.iter().find(is_meant) else { return Vec::new() };
        self.waits.retain(|&(waits, _)| waits != connection);
        self.metrics.traffic.blocked.set(self.waits.len() as u64);
        let (_, live) = self.copies();
        let client = self.connections.get(connection);
        let copies = client.and_then(|client| client.written.copies).unwrap_or(live);
        self.end_wait_with(connection, seq, |writer| match error {
            true => writer.error("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
            false => writer.integer(copies.saturating_sub(1) as i64),
        });
        vec![id]
    }

    fn waited(&mut self, connection: ConnectionId, seq: Seq, replicas: usize) {
        let replicas = i64::try_from(replicas).unwrap_or(i64::MAX);
        self.end_wait_with(connection, seq, |writer| writer.integer(replicas));
    }

    fn end_wait_with(
        &mut self,
        connection: ConnectionId,
        seq: Seq,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        if client.barrier == Some(seq) {
            client.barrier = None;
        }
        let mut bytes = Vec::new();
        write(&mut ReplyWriter::new(&mut bytes, client.session.protocol));
        let next = client.replies.finish(seq, client.takes_reply(0), bytes.len(), |pending| {
            self.metrics.commands[pending.command].done.one();
            Ready::Bytes(bytes)
        });
        self.render(connection, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_remembered_once_and_the_older_half_is_forgotten_first() {
        let mut written = Written::default();
        for key in [&b"a"[..], b"bb", b"a", b""] {
            written.note(key, 100);
        }
        assert_eq!(written.distinct()[..], [&b""[..], b"a", b"bb"]);
        (0..100).for_each(|number: u32| written.note(number.to_string().as_bytes(), 100));
        let left = written.distinct();
        assert!(written.keys.len() <= 100 && left.len() > 10, "{left:?}");
        assert!(left.contains(&Bytes::from("99")) && !left.contains(&Bytes::from("a")));
    }

    #[test]
    fn a_wait_asks_for_as_many_as_there_are_and_ends_with_its_time() {
        let waiter = |replicas| PendingWait {
            replicas,
            deadline_ms: Some(100),
            reads: None,
            alive: None,
            again_ms: 0,
        };
        assert!(matches!(waiter(1).now(2, 3, 0, false), Now::Answer(1)));
        assert!(matches!(waiter(2).now(2, 3, 0, false), Now::Read(3)));
        assert!(matches!(waiter(9).now(2, 3, 0, false), Now::Read(3)));
        assert!(matches!(waiter(9).now(3, 3, 99, false), Now::Nothing));
        assert!(matches!(waiter(9).now(3, 3, 100, false), Now::Answer(2)));
        assert!(matches!(PendingWait { alive: Some(2), ..waiter(2) }.now(1, 3, 0, false), Now::Read(2)));
    }
}
