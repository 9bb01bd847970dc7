//! Counts the memory that clients use together. Each protocol enforces the limit on its own connections.

use super::{
    input_turn::InputTurn,
    memory_accounts::{MemoryAccount, MemoryAccounts, MemoryUse},
};
use crate::limits::{CLIENT_MEMORY_EXCESS, GATHER_FIRST, GATHER_WAIT_MS, SHARDS};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

/// What is reserved for a value of unknown size. Few are longer.
const ASSUMED_VALUE_BYTES: usize = 1024 * 1024;

/// The memory budget of all clients.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    pub(crate) most: usize,
    namespace_share: AtomicUsize,
    pub(crate) accounts: MemoryAccounts,
    /// The memory of the largest connection of each shard, while the limit is exceeded.
    pub(crate) largest: [AtomicUsize; SHARDS],
    /// The number of values that are being read while their sizes are not known.
    aside: Arc<AtomicUsize>,
    /// The connection that may go on with a large command or reply while memory is short; 0 is none.
    turn: AtomicU64,
    /// When that connection got its turn, in monotonic milliseconds.
    turn_ms: AtomicU64,
    pub(crate) input_turn: InputTurn,
}

impl ClientMemory {
    pub(crate) fn new(most: usize) -> ClientMemory {
        ClientMemory { most, namespace_share: AtomicUsize::new(most), ..ClientMemory::default() }
    }

    /// The memory of all connections, in bytes.
    pub(crate) fn held(&self) -> usize {
        self.accounts.total.all()
    }

    /// The same by kind.
    pub(crate) fn total(&self) -> MemoryUse {
        self.accounts.total.get()
    }

    /// The limit of one namespace.
    pub(crate) fn namespace_share(&self) -> usize {
        self.namespace_share.load(Relaxed)
    }

    /// Sets whether a namespace must leave a quarter of the limit to the others.
    pub(crate) fn set_reserve(&self, is_kept: bool) {
        self.namespace_share.store(if is_kept { self.most - self.most / 4 } else { self.most }, Relaxed);
    }

    /// Whether a connection may get a large reply now (rule R91). The last reply may exceed the limit: only then are the clients
    /// closed that do not read, for which the others would wait forever. A keyspace that sends little never waits.
    pub(crate) fn has_room_for_reply(&self, account: &MemoryAccount) -> bool {
        !self.is_exceeded(account) || account.of_keyspace().sending < self.most / crate::limits::SENDING_PART
    }

    /// Whether so much memory is in use that each connection may have fewer bytes of waiting replies.
    pub(crate) fn is_crowded(&self) -> bool {
        self.held() > self.most / 2
    }

    /// Whether a connection may go on with a large command or reply over several keys. While much memory is in use,
    /// connections take turns, or else all would run out of memory and none would finish. A connection gets the turn if
    /// its remaining bytes fit or it has `waited` for long. A slow connection keeps the turn only for a while.
    pub(crate) fn may_continue(&self, client: u64, to_come: usize, waited: bool, now_ms: u64) -> bool {
        if !self.is_crowded() {
            return true;
        }
        let holder = self.turn.load(Relaxed);
        if holder == client {
            return true;
        }
        let is_free = holder == 0 || self.turn_ms.load(Relaxed) + GATHER_WAIT_MS < now_ms;
        let has_room = waited || self.held() + to_come <= self.most;
        let takes =
            is_free && has_room && self.turn.compare_exchange(holder, client, Relaxed, Relaxed).is_ok();
        if takes {
            self.turn_ms.store(now_ms, Relaxed);
        }
        takes
    }

    /// Whether a connection may read more of a large command or transaction. Turns begin at a quarter of the limit, because the rest is
    /// needed for the largest transaction, its encoding and its reply.
    pub(crate) fn may_keep_reading(&self, client: u64, account: &MemoryAccount, now_ms: u64) -> bool {
        // A keyspace that holds little does not queue behind the slow clients of another.
        let holds_little = account.of_keyspace().all <= self.most / 16 && !self.is_nearly_full(account);
        self.held() <= self.most / 4
            || holds_little
            || self.input_turn.take(client, !self.is_crowded(), now_ms)
    }

    /// Whether large transactions must not grow, so that no connection has to be closed for them.
    pub(crate) fn is_nearly_full(&self, account: &MemoryAccount) -> bool {
        self.held() > self.most - self.most / CLIENT_MEMORY_EXCESS || self.is_exceeded(account)
    }

    /// Ends the turn of a connection: its reply is complete or no longer needed.
    pub(crate) fn gathered(&self, client: u64) {
        let _another_has_it = self.turn.compare_exchange(client, 0, Relaxed, Relaxed);
    }

    /// Reserves memory for the first values of a reply, whose sizes are not known yet: for all of them, unless many
    /// replies wait for their first values.
    pub(crate) fn set_aside(&self, values: usize) -> SetAside {
        let taken = self.held() + self.aside.load(Relaxed) * ASSUMED_VALUE_BYTES;
        // Only a part of the free memory, so that something is left for the next replies.
        let free = (self.most / 2).saturating_sub(taken) / ASSUMED_VALUE_BYTES / 8;
        let values = values.min(free.max(GATHER_FIRST));
        self.aside.fetch_add(values, Relaxed);
        SetAside { values, all: Arc::clone(&self.aside) }
    }

    /// Whether all clients use more than the limit, or those of the connection's namespace more than its share.
    pub(crate) fn is_exceeded(&self, account: &MemoryAccount) -> bool {
        self.held() > self.most
            || account.namespace.is_some() && account.of_keyspace().all > self.namespace_share()
    }

    /// Updates the total when the memory of an HTTP connection changes from `before` to `after`.
    pub(crate) fn change(&self, before: usize, after: usize) {
        let [before, after] = [before, after].map(|all| MemoryUse { all, sending: 0, kept: all });
        self.accounts.total.change(before, after);
    }
}

/// Memory that is reserved for values of unknown size, until this is dropped.
#[derive(Debug)]
pub(crate) struct SetAside {
    values: usize,
    all: Arc<AtomicUsize>,
}

impl SetAside {
    /// The number of values.
    pub(crate) fn values(&self) -> usize {
        self.values
    }
}

impl Drop for SetAside {
    fn drop(&mut self) {
        self.all.fetch_sub(self.values, Relaxed);
    }
}
