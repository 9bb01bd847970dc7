//! Coalesces reads of hot keys: if reads of a key come faster than they can be answered one by one, one read at the
//! owners serves several clients.
//!
//! A [`HotKey`] has a queue. At most one read of the key is in flight for that queue. Client reads that arrive meanwhile wait.
//! When the read in flight ends, the next read starts and serves all waiting clients.
//!
//! A coalesced read starts after all reads that it serves have arrived. So each client gets a result that its own read could have
//! returned, at strict levels too. Each client read keeps its own deadline. The number of waiting reads is limited; beyond
//! the limit, reads are not coalesced.
//!
//! Writes are never coalesced, because each creates a version of its own. Nor are reads that need only one answer.

use crate::{
    limits::{COALESCED_KEYS, HOT_READS, OPERATIONS},
    local::replica::Context,
    operations::Origin,
    protocol::request::{Level, Op, Outcome, Rejected, Request},
    records::slot::Slot,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Reads are counted in this many groups of slots.
const BUCKETS: usize = 1024;

/// A read that is served by a coalesced read.
#[derive(Debug)]
struct WaitingRead {
    origin: Origin,
    deadline_ms: u64,
}

/// The queue of a hot key, for reads at one level.
#[derive(Debug)]
struct HotKey {
    id: u64,
    slot: Slot,
    key: Bytes,
    level: Level,
    /// Client reads that the read in flight will answer.
    served: Vec<WaitingRead>,
    /// Client reads that arrived after the read in flight started.
    waiting: Vec<WaitingRead>,
}

/// All hot keys of a shard.
#[derive(Debug)]
pub(crate) struct CoalescedReads {
    /// Reads since the last tick, by group of slots.
    recent_reads: Vec<u8>,
    keys: Vec<HotKey>,
    next_id: u64,
    /// The number of waiting reads of all keys.
    waiting: usize,
    saved: u64,
}

impl Default for CoalescedReads {
    fn default() -> CoalescedReads {
        CoalescedReads {
            recent_reads: alloc::vec![0; BUCKETS],
            keys: Vec::new(),
            next_id: 0,
            waiting: 0,
            saved: 0,
        }
    }
}

/// What to do with a read.
pub(crate) enum ReadPlace {
    /// The read is not coalesced.
    Alone,
    /// The read is the first of a new queue and starts now, with this origin.
    First(Origin),
    /// The read waits in a queue.
    Waits,
}

impl CoalescedReads {
    /// Reads that were answered by another read, since the start.
    pub(crate) fn saved(&self) -> u64 {
        self.saved
    }

    /// Whether the next read in this slot certainly will not be coalesced.
    pub(crate) fn is_uncoalesced(&self, slot: Slot) -> bool {
        self.recent_reads[usize::from(slot.number()) % BUCKETS] < HOT_READS.get() - 1
            && self.keys.iter().all(|hot| hot.slot != slot)
    }

    /// Counts a read. Returns the number of reads in its group of slots since the last tick.
    pub(crate) fn count(&mut self, slot: Slot) -> u8 {
        let recent_reads = &mut self.recent_reads[usize::from(slot.number()) % BUCKETS];
        *recent_reads = recent_reads.saturating_add(1);
        *recent_reads
    }

    /// Decides what to do with a read that arrives now.
    pub(crate) fn place(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: &Request,
        deadline_ms: u64,
    ) -> ReadPlace {
        if !matches!(origin, Origin::Client(_) | Origin::Peer(..)) {
            return ReadPlace::Alone;
        }
        let recent_reads = self.count(slot);
        if recent_reads < HOT_READS.get() && self.keys.is_empty() {
            return ReadPlace::Alone;
        }
        let waiter = WaitingRead { origin, deadline_ms };
        let here =
            |hot: &&mut HotKey| hot.slot == slot && hot.level == request.level && hot.key == request.key;
        if let Some(hot) = self.keys.iter_mut().find(here) {
            if self.waiting >= OPERATIONS {
                return ReadPlace::Alone;
            }
            (self.waiting, self.saved) = (self.waiting + 1, self.saved + 1);
            hot.waiting.push(waiter);
            return ReadPlace::Waits;
        }
        if recent_reads < HOT_READS.get() || self.keys.len() >= COALESCED_KEYS.get() {
            return ReadPlace::Alone;
        }
        self.next_id += 1;
        let id = self.next_id;
        let (key, level) = (request.key.clone(), request.level);
        self.keys.push(HotKey { id, slot, key, level, served: alloc::vec![waiter], waiting: Vec::new() });
        ReadPlace::First(Origin::Coalesced(id))
    }

    /// A coalesced read has ended: answers the reads that it served. Returns the next coalesced read, if any reads
    /// are waiting. Its deadline is the latest deadline of the waiting reads.
    pub(crate) fn answer(&mut self, id: u64, outcome: &Outcome, cx: &mut Context<'_>) -> Option<Request> {
        let at = self.keys.iter().position(|hot| hot.id == id)?;
        let hot = &mut self.keys[at];
        for waiter in core::mem::replace(&mut hot.served, core::mem::take(&mut hot.waiting)) {
            if let Outcome::Read(found) = outcome {
                waiter.origin.note_expiry(&found.record, (&hot.key, hot.level), waiter.deadline_ms, cx);
            }
            waiter.origin.reply(outcome.clone(), cx);
        }
        self.waiting -= hot.served.len();
        let Some(deadline_ms) = hot.served.iter().map(|waiter| waiter.deadline_ms).max() else {
            self.keys.swap_remove(at);
            return None;
        };
        let timeout_ms = deadline_ms.saturating_sub(cx.now.mono_ms).max(1);
        Some(Request { key: hot.key.clone(), op: Op::Get, level: hot.level, timeout_ms })
    }

    /// Rejects reads whose deadline has passed, and resets the read counters.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.recent_reads.fill(0);
        let now_ms = cx.now.mono_ms;
        let late = |waiter: &mut WaitingRead| waiter.deadline_ms <= now_ms;
        for hot in &mut self.keys {
            let before = hot.waiting.len();
            let required = cx.needed(hot.slot, hot.level.need).min(255) as u8;
            for waiter in hot.waiting.extract_if(.., late).chain(hot.served.extract_if(.., late)) {
                waiter.origin.reply(Outcome::Rejected(Rejected::ReadTimeout { required, acked: 0 }), cx);
            }
            self.waiting -= before - hot.waiting.len();
        }
    }

    pub(crate) fn check_invariants(&self) {
        let waiting: usize = self.keys.iter().map(|hot| hot.waiting.len()).sum();
        assert_eq!(self.waiting, waiting, "coalesced reads are counted");
    }
}
