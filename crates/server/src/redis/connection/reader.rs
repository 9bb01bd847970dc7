//! The reading side of a connection, and the list of the sockets that are ready.

use crate::{state::queues::ConnectionId, system::transport::Input};
use clockwise_core::records::key::Database;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Wake, Waker},
};

/// The read that a connection's task waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRequest {
    /// The least free space in the buffer.
    pub(crate) space: usize,
    /// The client is authenticated, and its next byte begins a command.
    pub(crate) at_command_start: bool,
}

/// The reading side of a connection.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) input: Input,
    /// Wakes an [`OnReady`].
    pub(crate) on_ready: Waker,
    /// The task, while it waits for input.
    pub(crate) task: Option<Waker>,
    pub(crate) request: ReadRequest,
    /// The database of the connection, for prefetching.
    pub(crate) database: Database,
    pub(crate) prefetched: usize,
}

/// Collects the sockets of a shard that are read together.
#[derive(Default)]
pub(crate) struct ReadBatcher {
    pub(crate) ready: ReadySockets,
    /// A buffer, which is empty between two batches.
    pub(crate) batch: Vec<(ConnectionId, Box<Reader>)>,
}

/// The connections whose sockets are ready. Only the shard's thread uses it, but wakers must be thread-safe.
#[derive(Clone, Default)]
pub(crate) struct ReadySockets(Arc<Mutex<ReadyQueue>>);

#[derive(Default)]
pub(crate) struct ReadyQueue {
    /// A connection is added once for each call of `Reader::watch`.
    pub(crate) connections: VecDeque<ConnectionId>,
    /// The task that calls `Clients::read_ready`, while it sleeps.
    pub(crate) task: Option<Waker>,
}

impl ReadySockets {
    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, ReadyQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The waker for the socket of a connection.
    pub(crate) fn waker(&self, connection: ConnectionId) -> Waker {
        Waker::from(Arc::new(OnReady(self.clone(), connection)))
    }
}

impl Reader {
    /// Queues the socket for the next batch as soon as it is readable.
    pub(crate) fn watch(&self) {
        if self.input.transport.poll_readable(&mut Context::from_waker(&self.on_ready)).is_ready() {
            self.on_ready.wake_by_ref();
        }
    }
}

/// What the runtime wakes when a connection's socket is ready.
struct OnReady(ReadySockets, ConnectionId);

impl Wake for OnReady {
    fn wake(self: Arc<Self>) {
        let mut ready = self.0.lock();
        ready.connections.push_back(self.1);
        let task = ready.task.take();
        drop(ready);
        task.into_iter().for_each(Waker::wake);
    }
}
