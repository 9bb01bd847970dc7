//! The clients of all shards that wait in blocking pops. They share one list, so that the client that has waited longest pops first
//! whatever its shard.

use crate::{
    state::queues::{ReplyTo, ShardMessage, mailbox::Mailbox},
    system::sync::Mutex,
};
use clockwise_commands::WaitList;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// See [`BlockedClients::grace`], in milliseconds.
const WORKER_GRACE_MS: u64 = 1_000;

/// The wait list of the server.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients {
    list: Mutex<WaitList<ReplyTo>>,
    /// Until when workers may be registering their jobs, in monotonic milliseconds.
    busy_until_ms: AtomicU64,
}

impl BlockedClients {
    /// A client of a namespace may get elements now.
    pub(crate) fn note_turn(&self, now_ms: u64) {
        self.busy_until_ms.store(now_ms + WORKER_GRACE_MS, Relaxed);
    }

    /// How long a stop keeps the connections open after it has ended the pops of namespaces. A worker such as Celery's registers a
    /// popped job with a further command, and loses the job if that fails.
    pub(crate) fn grace(&self, now_ms: u64) -> Duration {
        Duration::from_millis(self.busy_until_ms.load(Relaxed).saturating_sub(now_ms))
    }

    /// Passes an input to the list, and posts the resulting notices to the shards of their clients.
    pub(crate) fn update<T>(
        &self,
        mailboxes: &[Mailbox<ShardMessage>],
        input: impl FnOnce(&mut WaitList<ReplyTo>) -> T,
    ) -> T {
        let mut list = self.list.lock();
        let result = input(&mut list);
        // Under the lock, so that the notices for a client keep their order.
        for (ReplyTo { shard, connection, seq }, notice) in list.take_notices() {
            mailboxes[usize::from(shard)].post(ShardMessage::PopNotice { connection, seq, notice });
        }
        result
    }
}
