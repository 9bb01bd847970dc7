//! `WAIT`: returns how many other servers have the connection's writes.
//!
//! A write is answered once W servers have it, and later acknowledgements are not counted. So a connection remembers
//! the keys that it wrote, and `WAIT n` reads them at a strict level from n + 1 owners. Such a read is answered when
//! that many owners have the record that it found, and it repairs owners that are behind. Reads that fail are repeated
//! until the timeout. For a connection that wrote nothing, the answer is the
//! number of replicas, as in Redis.
//!
//! With `durability = sync`, acknowledgements and strict reads both follow a sync, so `WAITAOF` counts the same copies.

use crate::{
    driver::Driver,
    limits::{WAIT_AGAIN_MS, WRITTEN_CONNECTION_BYTES, WRITTEN_SHARD_BYTES},
    state::Shared,
};
use bytes::Bytes;
use clockwise_commands::{Environment, Failure, Keys, Runner};
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Outcome, Rejected},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;
use std::collections::BTreeSet;

/// The writes of a connection that may not have reached all owners yet.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The keys, each after its length in two bytes.
    keys: Vec<u8>,
    /// The lowest number of copies that any of the writes is known to have. `None`: nothing was written.
    copies: Option<usize>,
    /// Keys were dropped from the list, so reads do not prove that all writes have their copies.
    has_forgotten: bool,
}

const _: () = assert!(clockwise_core::limits::STORED_KEY_BYTES <= u16::MAX as usize);

impl Written {
    /// Remembers a key that is about to be written. The `connections` of a shard share the memory for this.
    pub(crate) fn note_write(&mut self, key: &[u8], connections: usize) {
        let share = WRITTEN_SHARD_BYTES / connections;
        self.note(key, share.clamp(2 * key.len() + 4, WRITTEN_CONNECTION_BYTES));
    }

    /// Remembers the keys of a transaction across slots, which other servers write. A majority has their locks.
    pub(crate) fn committed(&mut self, keys: &[Bytes], connections: usize, shared: &Shared) {
        if let Some(topology) = keys.first().and_then(|_| shared.topology()) {
            keys.iter().for_each(|key| self.note_write(key, connections));
            self.acknowledged(topology.layout.replicas() / 2 + 1);
        }
    }

    /// How many other servers are known to have the writes.
    pub(crate) fn replicas(&self, shared: &Shared) -> usize {
        self.copies.unwrap_or_else(|| copies(shared).1).saturating_sub(1)
    }

    /// Notes a write that begins. Beyond `most_bytes` the older half of the keys is forgotten.
    fn note(&mut self, key: &[u8], most_bytes: usize) {
        if self.keys.len() + key.len() + 2 > most_bytes {
            let mut cut = 0;
            while cut < self.keys.len() / 2 {
                cut += 2 + self.length_at(cut);
            }
            self.keys.drain(..cut);
            self.has_forgotten = true;
        }
        self.keys.extend_from_slice(&(key.len() as u16).to_le_bytes());
        self.keys.extend_from_slice(key);
    }

    /// Notes how a write ended.
    pub(crate) fn answered(&mut self, outcome: &Outcome) {
        let copies = match outcome {
            Outcome::Written(written) => written.receipt.acks.len(),
            Outcome::Changed(changed) if !changed.receipt.acks.is_empty() => changed.receipt.acks.len(),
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
    /// For `WAITAOF`: whether it waits for the first copy.
    local: Option<bool>,
    replicas: u64,
    /// In monotonic milliseconds. `None`: wait forever.
    deadline_ms: Option<u64>,
    /// How many copies the reads in flight ask for.
    reads: Option<usize>,
    /// The number of owners that answered the last read, if they were too few.
    alive: Option<usize>,
    /// When to read again after a failure, in monotonic milliseconds.
    again_ms: u64,
}

/// What to do about a `WAIT` now.
pub(crate) enum WaitStep {
    Answer(usize),
    Read(usize),
    Nothing,
}

impl PendingWait {
    fn now(&self, copies: usize, owners: usize, now_ms: u64, stopping: bool) -> WaitStep {
        let known = copies.saturating_sub(1);
        let over = stopping || self.deadline_ms.is_some_and(|deadline_ms| now_ms >= deadline_ms);
        if known as u64 >= self.replicas && (copies > 0 || self.local != Some(true)) || over {
            return WaitStep::Answer(known);
        }
        let needed = usize::try_from(self.replicas.saturating_add(1)).unwrap_or(owners).min(owners);
        let needed = self.alive.map_or(needed, |alive| alive.min(needed));
        if self.reads.is_some() || now_ms < self.again_ms || needed <= copies {
            return WaitStep::Nothing;
        }
        // An attempt without an answer counts no copies, even if its retry has succeeded. A read from more owners than a majority
        // may wait for the same silent owner until the timeout, and then count none either.
        let majority = owners / 2 + 1;
        WaitStep::Read(if copies < majority { needed.min(majority) } else { needed })
    }

    pub(crate) fn new(local: Option<bool>, replicas: u64, timeout_ms: u64, now_ms: u64) -> PendingWait {
        let deadline_ms = (timeout_ms > 0).then(|| now_ms.saturating_add(timeout_ms));
        PendingWait { local, replicas, deadline_ms, reads: None, alive: None, again_ms: 0 }
    }

    /// The reply for [`WaitStep::Answer`].
    pub(crate) fn reply(&self, written: &Written, replicas: usize) -> Reply {
        let replicas = Reply::Integer(replicas as i64);
        match self.local {
            Some(_) => Reply::Array(vec![Reply::Integer((written.copies != Some(0)).into()), replicas]),
            None => replicas,
        }
    }

    /// Decides what to do now. `must_end`: the server stops, or the client has gone.
    pub(crate) fn poll(&self, written: &Written, driver: &Driver, must_end: bool) -> WaitStep {
        let (now_ms, (owners, live)) = (driver.reading.now.mono_ms, copies(&driver.shared));
        match self.now(written.copies.unwrap_or(live), owners, now_ms, must_end) {
            WaitStep::Read(_) if written.copies.is_none() => WaitStep::Nothing,
            step => step,
        }
    }

    /// The runner for [`WaitStep::Read`].
    pub(crate) fn read(&mut self, written: &Written, copies: usize, env: Environment, now_ms: u64) -> Runner {
        let timeout_ms = self.deadline_ms.map_or(u64::MAX, |at_ms| at_ms - now_ms).min(DEFAULT_TIMEOUT_MS);
        self.reads = Some(copies);
        Runner::of_copies(written.distinct(), copies.min(255) as u8, Environment { timeout_ms, ..env })
    }

    /// Learns from the finished reads how many copies the writes have.
    pub(crate) fn on_reads_ended(
        &mut self,
        written: &mut Written,
        driver: &Driver,
        failure: Option<Failure>,
    ) {
        let (owners, _) = copies(&driver.shared);
        let copies = self.reads.take().expect("the caller has seen them end");
        self.alive = None;
        match failure {
            None if written.has_forgotten && copies > current_copies(driver) => {
                self.again_ms = driver.reading.now.mono_ms + WAIT_AGAIN_MS
            }
            None if copies >= owners => *written = Written::default(),
            None => written.copies = Some(copies),
            Some(Failure::Rejected(Rejected::NoQuorum { alive, .. }))
                if Some(usize::from(alive)) > written.copies =>
            {
                self.alive = Some(usize::from(alive))
            }
            Some(_) => self.again_ms = driver.reading.now.mono_ms + WAIT_AGAIN_MS,
        }
    }
}

/// The number of copies of a slot, and how many of them are on servers that answer: the lowest number for any slot.
fn copies(shared: &Shared) -> (usize, usize) {
    let Some(topology) = shared.topology() else { return (0, 0) };
    let owners = topology.layout.replicas();
    if topology.live.len() == topology.layout.spec().members.len() {
        return (owners, owners);
    }
    let live = Slot::all()
        .map(|slot| topology.layout.owners(slot).iter().filter(|&&owner| topology.is_live(owner)).count());
    (owners, live.min().unwrap_or(0))
}

/// How many owners of every slot answer and have caught up.
fn current_copies(driver: &Driver) -> usize {
    let Some(core) = driver.core() else { return 0 };
    let is_current = |owner| core.fitness_of(owner).is_some_and(|report| report.backlog_slots == 0);
    let current =
        Slot::all().map(|slot| core.layout().owners(slot).iter().filter(|&&owner| is_current(owner)).count());
    current.min().unwrap_or(0)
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
        assert!(
            written.has_forgotten && left.contains(&Bytes::from("99")) && !left.contains(&Bytes::from("a"))
        );
    }

    #[test]
    fn wait_is_capped_by_the_replicas_and_ends_at_its_timeout() {
        let waiter = |replicas| PendingWait {
            local: None,
            replicas,
            deadline_ms: Some(100),
            reads: None,
            alive: None,
            again_ms: 0,
        };
        assert!(matches!(
            PendingWait { local: Some(true), ..waiter(0) }.now(0, 3, 0, false),
            WaitStep::Read(1)
        ));
        assert!(matches!(waiter(1).now(2, 3, 0, false), WaitStep::Answer(1)));
        assert!(matches!(waiter(2).now(2, 3, 0, false), WaitStep::Read(3)));
        assert!(matches!(waiter(2).now(0, 3, 0, false), WaitStep::Read(2)));
        assert!(matches!(waiter(9).now(2, 3, 0, false), WaitStep::Read(3)));
        assert!(matches!(waiter(9).now(3, 3, 99, false), WaitStep::Nothing));
        assert!(matches!(waiter(9).now(3, 3, 100, false), WaitStep::Answer(2)));
        assert!(matches!(PendingWait { alive: Some(2), ..waiter(2) }.now(1, 3, 0, false), WaitStep::Read(2)));
    }
}
