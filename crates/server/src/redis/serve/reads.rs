//! Batches the reads of all client sockets that are ready in one wake-up: one system call with io_uring, otherwise one
//! call for each socket. Either way the shard then handles all the input without system calls in between.
//!
//! A connection's task that needs input leaves its buffer here and sleeps. Only then is its socket read, so TCP applies backpressure to a
//! connection that must wait. `GET`s that the shard can answer alone are answered here, without waking the task.

use crate::{
    driver::Driver,
    limits::{CLIENT_READ_BYTES, PREFETCH_INPUT_BYTES},
    redis::{
        clients::{Clients, ClientsRef},
        connection::{ReadRequest, Reader},
        dispatch::prefetch_keys,
        requests::Handler,
    },
    state::queues::ConnectionId,
    system::transport::{Input, Ring},
};
use bytes::{Buf, BytesMut};
use clockwise_core::records::key::Database;
use clockwise_kernel::BATCH_CALLS;
use std::{
    future::poll_fn,
    io,
    task::{Context, Poll},
};

/// The result of a read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Arrived {
    pub(super) bytes: usize,
    /// How many commands at the front of the buffer have had their keys prefetched.
    pub(super) prefetched: usize,
}

/// Waits until there is input for the connection's task, and appends it to the buffer. Memory is reserved only then, so
/// an idle client uses none. Must not be cancelled while the connection lasts.
pub(super) async fn read_batched(
    shard: &ClientsRef,
    connection: ConnectionId,
    buffer: &mut BytesMut,
    request: ReadRequest,
) -> io::Result<Arrived> {
    poll_fn(|cx| {
        let clients = &mut *shard.borrow_mut();
        let client = clients.connections.get_mut(connection).expect("only its own task removes a connection");
        let reader = client.reader.get_or_insert_with(|| {
            let on_ready = clients.reads.ready.waker(connection);
            let input =
                Input { transport: client.output.transport().clone(), buffer: BytesMut::new(), result: None };
            Box::new(Reader { input, on_ready, task: None, request, database: Database::ZERO, prefetched: 0 })
        });
        if let Some(result) = reader.input.result.take() {
            std::mem::swap(buffer, &mut reader.input.buffer);
            return Poll::Ready(result.map(|bytes| Arrived { bytes, prefetched: reader.prefetched }));
        }
        if reader.task.replace(cx.waker().clone()).is_none() {
            std::mem::swap(buffer, &mut reader.input.buffer);
            (reader.request, reader.database) = (request, client.session.database);
            reader.watch();
        }
        Poll::Pending
    })
    .await
}

impl Clients {
    /// Reads one batch of the sockets that are ready, and returns its size. `cx` is woken when there are more.
    pub(crate) fn read_ready(&mut self, cx: &Context<'_>, driver: &mut Driver, ring: &mut Ring) -> usize {
        let mut batch = std::mem::take(&mut self.reads.batch);
        let mut ready = self.reads.ready.lock();
        let count = ready.connections.len().min(BATCH_CALLS);
        batch.extend(ready.connections.drain(..count).filter_map(|connection| {
            let reader =
                self.connections.get_mut(connection)?.reader.take_if(|reader| reader.task.is_some())?;
            Some((connection, reader))
        }));
        if ready.connections.is_empty() {
            ready.task = Some(cx.waker().clone());
        } else {
            cx.waker().wake_by_ref();
        }
        drop(ready);

        batch.iter_mut().for_each(|(_, reader)| reader.input.buffer.reserve(reader.request.space));
        ring.receive(&mut batch, |(_, reader)| &mut reader.input);
        for (_, reader) in &mut batch {
            let are_few = reader.input.buffer.len() <= PREFETCH_INPUT_BYTES;
            reader.prefetched =
                if are_few { prefetch_keys(driver, reader.database, &reader.input.buffer) } else { 0 };
        }
        driver.begin();
        let sockets = batch.len();
        for (connection, mut reader) in batch.drain(..) {
            let mut handler =
                self.handler(driver, connection).expect("only its own task removes a connection");
            if reader.answer_gets(&mut handler) {
                reader.input.result = None;
                reader.watch();
            } else if let Some(task) = reader.task.take() {
                task.wake();
            }
            handler.client.reader = Some(reader);
        }
        self.reads.batch = batch;
        sockets
    }
}

impl Reader {
    /// Answers the `GET`s at the front of a short input. True if nothing is left for the connection's task.
    fn answer_gets(&mut self, handler: &mut Handler<'_>) -> bool {
        let Some(Ok(bytes @ 1..)) = self.input.result else {
            // A part of a TLS record may have arrived.
            handler.client.account(&handler.driver.shared.client_memory);
            return false;
        };
        handler.count_input(bytes);
        // Long input is left to the task, which adapts the size of reads and yields to other connections.
        if !self.request.at_command_start || self.prefetched == 0 || self.request.space > CLIENT_READ_BYTES {
            return false;
        }
        handler.follow_policy();
        let (buffer, mut at) = (&mut self.input.buffer, 0);
        while at < buffer.len() {
            let Some(length) = handler.try_get(&buffer[at..]) else {
                buffer.advance(at);
                return false;
            };
            at += length;
            self.prefetched = self.prefetched.saturating_sub(1);
        }
        buffer.clear();
        true
    }
}
