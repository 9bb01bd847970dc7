//! Reads all client sockets that one wake-up has found ready together: in one system call if there is io_uring, otherwise
//! one after the other. Either way the shard's own code then runs for all of them without the kernel in between.
//!
//! A connection's task that needs input leaves its buffer here and sleeps. Only then is its socket read, so a connection
//! that must wait is slowed down by TCP. `GET`s that the shard can answer alone are answered here, and the task sleeps on.

use crate::{
    limits::{CLIENT_READ_BYTES, EXPECTED_FEW_BYTES},
    shard::{ShardRef, ShardState},
    shared::ConnectionId,
};
use bytes::{Buf, BytesMut};
use clockwise_kernel::CALLS_AT_ONCE;
use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    os::fd::AsFd,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Wake, Waker},
};
use tokio::{
    io::Interest,
    net::{TcpStream, tcp::OwnedReadHalf},
};

/// What a task says about the read that it waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// The least free space in the buffer.
    pub(super) room: usize,
    /// The client is authenticated, and its next byte begins a command.
    pub(super) begins: bool,
}

/// What a read has brought.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Arrived {
    pub(super) bytes: usize,
    /// How many commands at the front of the buffer were announced to the engine.
    pub(super) expected: usize,
}

/// The reading side of a connection.
#[derive(Debug)]
pub(super) struct Reader {
    socket: Rc<OwnedReadHalf>,
    /// Wakes an [`OnReady`].
    on_ready: Waker,
    /// The task, while it waits for input.
    task: Option<Waker>,
    wanted: Wanted,
    buffer: BytesMut,
    expected: usize,
    result: Option<io::Result<usize>>,
}

/// The connections whose sockets are ready. Only the shard's thread uses it, but wakers must be thread-safe.
#[derive(Clone, Default)]
pub(crate) struct ReadySockets(Arc<Mutex<ReadyQueue>>);

#[derive(Default)]
struct ReadyQueue {
    /// A connection is added once each time that it is watched.
    connections: VecDeque<ConnectionId>,
    /// The task of [`read_loop`], while it sleeps.
    task: Option<Waker>,
}

impl ReadySockets {
    fn lock(&self) -> MutexGuard<'_, ReadyQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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

impl Reader {
    fn stream(&self) -> &TcpStream {
        (*self.socket).as_ref()
    }

    /// Has the socket read as soon as it is ready.
    fn watch(&self) {
        if self.stream().poll_read_ready(&mut Context::from_waker(&self.on_ready)).is_ready() {
            self.on_ready.wake_by_ref();
        }
    }

    /// Reads, unless io_uring has done so. If nothing is left in the socket, tells the runtime to wait for its next event.
    fn complete(&mut self) {
        let is_drained = match self.result.get_or_insert_with(|| self.socket.try_read_buf(&mut self.buffer)) {
            Ok(bytes) => *bytes > 0 && self.buffer.len() < self.buffer.capacity(),
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        };
        if is_drained {
            // The runtime has not polled since the read, so no event is lost.
            let _would_block: io::Result<()> =
                self.stream().try_io(Interest::READABLE, || Err(io::ErrorKind::WouldBlock.into()));
        }
    }
}

/// Waits until there is input for the connection's task, and appends it to the buffer. Memory is reserved only then, so a
/// silent client takes none. Must not be cancelled while the connection lasts.
pub(super) async fn read_together(
    shard: &ShardRef,
    connection: ConnectionId,
    socket: &Rc<OwnedReadHalf>,
    buffer: &mut BytesMut,
    wanted: Wanted,
) -> io::Result<Arrived> {
    poll_fn(|cx| {
        let state = &mut *shard.borrow_mut();
        let client = state.connections.get_mut(connection).ok_or(io::ErrorKind::NotConnected)?;
        let reader = client.reader.get_or_insert_with(|| {
            let on_ready = Waker::from(Arc::new(OnReady(state.ready_sockets.clone(), connection)));
            let (socket, buffer) = (Rc::clone(socket), BytesMut::new());
            Box::new(Reader { socket, on_ready, task: None, wanted, buffer, expected: 0, result: None })
        });
        if let Some(result) = reader.result.take() {
            std::mem::swap(buffer, &mut reader.buffer);
            return Poll::Ready(result.map(|bytes| Arrived { bytes, expected: reader.expected }));
        }
        if reader.task.replace(cx.waker().clone()).is_none() {
            std::mem::swap(buffer, &mut reader.buffer);
            reader.wanted = wanted;
            reader.watch();
        }
        Poll::Pending
    })
    .await
}

/// Reads the sockets that are ready, a batch at a time. Other tasks run between two batches.
pub(crate) async fn read_loop(shard: ShardRef) {
    let sockets = shard.borrow().ready_sockets.clone();
    let mut batch = Vec::new();
    poll_fn(|cx| {
        let (mut state, mut ready) = (shard.borrow_mut(), sockets.lock());
        let count = ready.connections.len().min(CALLS_AT_ONCE);
        batch.extend(ready.connections.drain(..count).filter_map(|connection| {
            let reader =
                state.connections.get_mut(connection)?.reader.take_if(|reader| reader.task.is_some())?;
            Some((connection, reader))
        }));
        if ready.connections.is_empty() {
            ready.task = Some(cx.waker().clone());
        } else {
            cx.waker().wake_by_ref();
        }
        drop(ready);
        state.read_batch(&mut batch);
        Poll::Pending
    })
    .await
}

impl ShardState {
    /// Reads sockets, and gives the readers back to their connections.
    fn read_batch(&mut self, batch: &mut Vec<(ConnectionId, Box<Reader>)>) {
        batch.iter_mut().for_each(|(_, reader)| reader.buffer.reserve(reader.wanted.room));
        if let Some(calls) = self.socket_calls.as_mut().filter(|_| batch.len() > 1) {
            let receives =
                batch.iter_mut().map(|(_, reader)| ((*reader.socket).as_ref().as_fd(), &mut reader.buffer));
            // An error may be that of the ring, so the read is repeated without it.
            calls
                .receive(receives)
                .zip(&mut *batch)
                .for_each(|(result, (_, reader))| reader.result = result.ok().map(Ok));
        }
        batch.iter_mut().for_each(|(_, reader)| reader.complete());
        for (_, reader) in &mut *batch {
            let are_few = reader.buffer.len() <= EXPECTED_FEW_BYTES;
            reader.expected = if are_few { self.expect_commands(&reader.buffer) } else { 0 };
        }
        self.begin();
        self.policy.note_batch(batch.len(), self.reading.now.mono_ms);
        for (connection, mut reader) in batch.drain(..) {
            if self.answer_all(connection, &mut reader) {
                reader.result = None;
                reader.watch();
            } else if let Some(task) = reader.task.take() {
                task.wake();
            }
            if let Some(client) = self.connections.get_mut(connection) {
                client.reader = Some(reader);
            }
        }
    }

    /// Answers the `GET`s at the front of a short input. True if nothing is left for the connection's task.
    fn answer_all(&mut self, connection: ConnectionId, reader: &mut Reader) -> bool {
        let Some(Ok(bytes @ 1..)) = reader.result else { return false };
        self.metrics.client_bytes_in.add(bytes as u64);
        // The task adapts the size of reads, and takes turns with others during a long input.
        if !reader.wanted.begins || reader.expected == 0 || reader.wanted.room > CLIENT_READ_BYTES {
            return false;
        }
        let mut at = 0;
        while at < reader.buffer.len() {
            let Some(length) = self.answer_get(connection, &reader.buffer[at..]) else {
                reader.buffer.advance(at);
                return false;
            };
            at += length;
            reader.expected = reader.expected.saturating_sub(1);
        }
        reader.buffer.clear();
        true
    }
}
