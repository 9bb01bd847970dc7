//! The commit log, and the queue between the shards and its thread.

use super::message::LogMessage;
use crate::system::sync::Mutex;
use clockwise_core::base::ids::Lsn;
use clockwise_store::{Log, LogBatch, TryWrite};
use std::{
    sync::{
        Condvar, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

#[derive(Debug, Default)]
struct WaitingMessages {
    messages: Vec<LogMessage>,
    closed: bool,
    /// The thread waits for a message. The flag saves a notification, which costs a system call even if nobody waits.
    sleeps: bool,
}

/// The commit log, and the queue of its thread.
pub(crate) struct LogQueue {
    /// `None` before it is opened and after it was closed.
    pub(crate) log: Mutex<Option<Log>>,
    /// Shards have written to the log since its last sync began.
    pub(crate) unsynced: AtomicBool,
    /// The disk accepts no writes.
    stalled: AtomicBool,
    waiting: Mutex<WaitingMessages>,
    arrived: Condvar,
    /// Bytes that are waiting to be written.
    backlog_bytes: AtomicUsize,
    /// Above this backlog no write is admitted, and above half of it writers are slowed down.
    most_bytes: usize,
}

impl LogQueue {
    pub(crate) fn new(most_bytes: usize) -> LogQueue {
        LogQueue {
            log: Mutex::default(),
            unsynced: AtomicBool::default(),
            stalled: AtomicBool::default(),
            waiting: Mutex::default(),
            arrived: Condvar::default(),
            backlog_bytes: AtomicUsize::default(),
            most_bytes,
        }
    }

    /// Whether so many bytes are waiting that no write may be admitted.
    pub(crate) fn is_behind(&self) -> bool {
        self.backlog_bytes() > self.most_bytes
    }

    /// How far the log is behind, from 0 (not worth slowing down for) to 1,000 (no write is admitted).
    pub(crate) fn pressure(&self) -> u32 {
        let half = self.most_bytes / 2;
        (self.backlog_bytes().saturating_sub(half) * 1_000 / half).min(1_000) as u32
    }

    /// Bytes that are waiting to be written.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.backlog_bytes.load(Relaxed)
    }

    /// Whether the disk accepts no writes, so that none may be admitted.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled.load(Relaxed)
    }

    pub(crate) fn set_stalled(&self, stalled: bool) {
        self.stalled.store(stalled, Relaxed);
    }

    /// Locks the log for its thread, which must not hold the lock while it waits for the disk.
    pub(crate) fn log(&self) -> MutexGuard<'_, Option<Log>> {
        self.log.lock()
    }

    /// Writes a batch to the operating system now. Returns the position up to which this shard's changes are written,
    /// and the batch. `None` means that the log thread will write the batch and then report it in a message.
    pub(crate) fn try_write(&self, shard: usize, batch: LogBatch) -> Option<(Lsn, LogBatch)> {
        // Batches that this shard has left for the thread come first. They count in the backlog until they are written.
        let free = if self.backlog_bytes() == 0 { self.log.try_lock() } else { None };
        let Some(mut guard) = free else {
            self.post(LogMessage::Batch(batch));
            return None;
        };
        let log = guard.as_mut()?;
        let needed_sync = log.wants_sync();
        let message = match log.try_write(batch) {
            TryWrite::Written(batch) => {
                let (written, look) =
                    (log.written(shard), log.wants_preparing() || !needed_sync && log.wants_sync());
                drop(guard);
                if !self.unsynced.swap(true, Relaxed) || look {
                    self.post(LogMessage::Touched);
                }
                return Some((written, batch));
            }
            TryWrite::Kept => LogMessage::Touched,
            TryWrite::Refused(batch) => LogMessage::Batch(batch),
        };
        drop(guard);
        self.post(message);
        None
    }

    /// A written batch for its buffer, if the log has one and is not locked.
    pub(crate) fn take_spent(&self) -> Option<LogBatch> {
        self.log.try_lock()?.as_mut()?.take_spent()
    }

    /// Queues a message for the log thread.
    pub(crate) fn post(&self, message: LogMessage) {
        if let LogMessage::Batch(batch) = &message {
            self.backlog_bytes.fetch_add(batch.bytes(), Relaxed);
        }
        let mut waiting = self.waiting.lock();
        let sleeping = std::mem::take(&mut waiting.sleeps);
        waiting.messages.push(message);
        drop(waiting);
        if sleeping {
            self.arrived.notify_one();
        }
    }

    /// Removes written bytes from the backlog.
    pub(crate) fn written(&self, bytes: usize) {
        self.backlog_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Swaps all waiting messages with the empty `messages`. Waits for a message until the deadline. Returns false if
    /// the queue is closed and empty.
    pub(crate) fn take(&self, messages: &mut Vec<LogMessage>, deadline: Option<Instant>) -> bool {
        let mut waiting = self.waiting.lock();
        while waiting.messages.is_empty() && !waiting.closed {
            waiting.sleeps = true;
            waiting = match deadline {
                None => self.arrived.wait(waiting).unwrap_or_else(PoisonError::into_inner),
                Some(deadline) => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    if left.is_zero() {
                        return true;
                    }
                    let left = left.max(Duration::from_millis(1));
                    self.arrived.wait_timeout(waiting, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
        std::mem::swap(&mut waiting.messages, messages);
        !messages.is_empty() || !waiting.closed
    }

    /// Closes the queue: no more messages will come.
    pub(crate) fn close(&self) {
        self.waiting.lock().closed = true;
        self.arrived.notify_all();
    }
}
