//! What the eviction thread shares with other threads: its requests to the shards, and what keeps it from freeing space.

use crate::{
    settings::Eviction,
    system::sync::{Mutex, Published},
};
use bytes::Bytes;
use clockwise_core::{
    local::eviction::Blocked,
    protocol::request::{Outcome, Request},
    records::slot::Slot,
    shard::CellUses,
};
use clockwise_store::{CellSize, EngineStats, Scan, ScanRange, SlotBytes};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::Sender,
    },
    thread::Thread,
};

/// A request of the eviction thread. `of` is any slot of a cell. A shard that cannot answer drops `reply`.
#[derive(Debug)]
pub(crate) enum EvictionRequest {
    /// What the shard has on the disk.
    Usage { reply: Sender<ShardUsage> },
    /// See [`Engine::slot_bytes`](clockwise_store::Engine::slot_bytes).
    SlotBytes { of: Slot, reply: Sender<SlotBytes> },
    /// What LRU and LFU know about the cell.
    Uses { of: Slot, reply: Sender<CellUses> },
    /// See [`Engine::shrink`](clockwise_store::Engine::shrink).
    Shrink { of: Slot, merges: bool },
    /// See [`Engine::scan`](clockwise_store::Engine::scan).
    Scan { range: ScanRange, reply: Sender<Scan> },
    /// A request of the purge of a namespace.
    Purge { dispatch: clockwise_commands::Dispatch, reply: tokio::sync::oneshot::Sender<Outcome> },
    /// A delete. It skips admission, where it would wait with the writes that need its space. `needless` is set, and nothing is
    /// sent, if another owner has already deleted the key `sample`.
    Delete { request: Box<Request>, sample: Bytes, needless: Arc<AtomicBool>, reply: Sender<Outcome> },
}

/// The answer to [`EvictionRequest::Usage`].
#[derive(Debug)]
pub(crate) struct ShardUsage {
    pub(crate) cells: Vec<CellSize>,
    pub(crate) engine: EngineStats,
    pub(crate) is_shrinking: bool,
    pub(crate) has_replaced_tables: bool,
}

/// The state of the eviction thread, as other threads see it.
#[derive(Debug, Default)]
pub(crate) struct EvictionBoard {
    thread: OnceLock<Thread>,
    blocked: Mutex<Option<Blocked>>,
    /// How much can be written before eviction may begin. `None`: it is off, or the disk is not measured yet.
    pub(crate) room_bytes: Published<Option<u64>>,
    is_too_slow: AtomicBool,
    /// Since when writes wait for the eviction of another member, in monotonic milliseconds.
    held_since_ms: Mutex<Option<u64>>,
}

/// Writes wait for another member for at most this long at a time. Admission refuses a write that has waited for 10 seconds.
const LONGEST_HOLD_MS: u64 = 3_000;

impl EvictionBoard {
    /// The eviction thread calls this before it first reads the settings.
    pub(crate) fn register(&self) {
        self.thread.get_or_init(std::thread::current);
    }

    /// Ends a pause of the thread, because the settings have changed or the server stops.
    pub(crate) fn wake(&self) {
        self.thread.get().into_iter().for_each(Thread::unpark);
    }

    /// Whether this server asks the others to slow their clients down.
    pub(crate) fn is_too_slow(&self) -> bool {
        self.is_too_slow.load(Relaxed)
    }

    pub(crate) fn set_too_slow(&self, is_too_slow: bool) {
        self.is_too_slow.store(is_too_slow, Relaxed);
    }

    /// Whether the writes of this server's clients must wait, given whether another member evicts too slowly.
    pub(crate) fn holds_for_peer(&self, is_asked: bool, now_ms: u64) -> bool {
        let mut since_ms = self.held_since_ms.lock();
        let holds = is_asked && since_ms.is_none_or(|since_ms| now_ms < since_ms + LONGEST_HOLD_MS);
        *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
        holds
    }

    pub(crate) fn blocked(&self) -> Option<Blocked> {
        *self.blocked.lock()
    }

    /// Returns the previous value.
    pub(crate) fn set_blocked(&self, blocked: Option<Blocked>) -> Option<Blocked> {
        std::mem::replace(&mut self.blocked.lock(), blocked)
    }

    /// Why a disk is full although eviction is on. The disk may be that of another server, whose reason is not known here.
    pub(crate) fn explain_full_disk(&self, eviction: Eviction) -> Option<&'static str> {
        match (eviction, self.blocked()) {
            (Eviction::None, _) => None,
            (_, Some(blocked)) => Some(blocked.text()),
            (Eviction::Volatile | Eviction::VolatileBy(_), None) => {
                Some("eviction is volatile, so only keys with an expiry make room")
            }
            (Eviction::All | Eviction::AllBy(_), None) => Some("eviction has not made room yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_wait_for_another_member_but_get_a_turn() {
        let board = EvictionBoard::default();
        let holds = [(false, 0), (true, 10), (true, 3_009), (true, 3_010), (true, 3_020), (false, 3_030)]
            .map(|(is_asked, now_ms)| board.holds_for_peer(is_asked, now_ms));
        assert_eq!(holds, [false, true, true, false, true, false]);
    }
}
