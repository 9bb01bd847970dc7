//! Bytes for one socket: collected, then written with one system call per wake-up if possible.
//!
//! A shard never waits for a socket. Bytes that the socket does not accept stay in the buffer, and a task writes them
//! when the socket has room.

use super::{ShardRef, ShardState};
use crate::{
    limits::{KEEP_BUFFER_BYTES, KEEP_CLIENT_BUFFER_BYTES},
    shared::ConnectionId,
};
use clockwise_core::ids::MemberNumber;
use clockwise_kernel::{CALLS_AT_ONCE, SocketCalls};
use smallvec::SmallVec;
use std::{
    io,
    net::Shutdown,
    os::fd::{AsFd, BorrowedFd},
    rc::Rc,
};
use tokio::net::{TcpStream, tcp::OwnedWriteHalf};

/// How a write ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// Nothing is left.
    Done,
    /// The socket is full.
    Blocked,
    /// The socket is broken.
    Broken,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Output {
    socket: Rc<OwnedWriteHalf>,
    bytes: Vec<u8>,
    /// How many of `bytes` the socket has accepted.
    sent: usize,
    /// How many of them the next [`Output::write`] has to report.
    unreported: usize,
    /// The largest capacity that an empty buffer keeps.
    keep: usize,
    /// A task waits for the socket.
    pub(crate) blocked: bool,
    /// It is in the shard's list of outputs to write.
    pub(crate) dirty: bool,
}

impl Output {
    pub(crate) fn new(socket: OwnedWriteHalf) -> Output {
        let socket = Rc::new(socket);
        Output {
            socket,
            bytes: Vec::new(),
            sent: 0,
            unreported: 0,
            keep: KEEP_BUFFER_BYTES,
            blocked: false,
            dirty: false,
        }
    }

    /// An output to a client, which keeps a smaller buffer.
    pub(crate) fn to_client(socket: OwnedWriteHalf) -> Output {
        Output { keep: KEEP_CLIENT_BUFFER_BYTES, ..Output::new(socket) }
    }

    /// The buffer, to append to.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Bytes that the socket has not accepted yet.
    pub(crate) fn waiting(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// The memory of the buffer.
    pub(crate) fn held(&self) -> usize {
        self.bytes.capacity()
    }

    /// The socket, to wait for it.
    pub(crate) fn socket(&self) -> Rc<OwnedWriteHalf> {
        Rc::clone(&self.socket)
    }

    /// The socket, and the bytes that wait for it.
    pub(crate) fn unsent(&self) -> (BorrowedFd<'_>, &[u8]) {
        ((*self.socket).as_ref().as_fd(), &self.bytes[self.sent..])
    }

    /// Writes as much as the socket accepts. Returns how many bytes that was.
    pub(crate) fn write(&mut self) -> (Progress, usize) {
        let before = self.sent - std::mem::take(&mut self.unreported);
        let progress = loop {
            if self.sent == self.bytes.len() {
                break Progress::Done;
            }
            match self.socket.try_write(&self.bytes[self.sent..]) {
                Ok(0) => break Progress::Broken,
                Ok(taken) => self.sent += taken,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break Progress::Blocked,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break Progress::Broken,
            }
        };
        let taken = self.sent - before;
        if self.sent < self.bytes.len() {
            if self.sent > self.bytes.len() / 2 {
                self.bytes.drain(..self.sent);
                self.sent = 0;
            }
            return (progress, taken);
        }
        self.sent = 0;
        if self.bytes.capacity() > self.keep {
            self.bytes = Vec::new();
        } else {
            // Wiped, so that no value that is deleted later stays in memory.
            self.bytes.fill(0);
            self.bytes.clear();
        }
        (progress, taken)
    }

    /// Closes the sending direction only: the other side learns that nothing more follows, and its input can still be
    /// read.
    pub(crate) fn finish(&self) {
        let socket: &TcpStream = (*self.socket).as_ref();
        // It may be closed already.
        let _ = socket2::SockRef::from(socket).shutdown(Shutdown::Write);
    }

    /// Closes the socket in both directions. The task that reads from it sees the end.
    pub(crate) fn shut_down(&mut self) {
        self.bytes = Vec::new();
        (self.sent, self.unreported) = (0, 0);
        let socket: &TcpStream = (*self.socket).as_ref();
        // It may be closed already.
        let _ = socket2::SockRef::from(socket).shutdown(Shutdown::Both);
    }
}

/// The owner of an output.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Writer {
    Client(ConnectionId),
    Link(MemberNumber, u16),
}

/// Writes the rest of an output as soon as its full socket accepts more.
pub(super) async fn write_when_possible(shard: ShardRef, what: Writer) {
    loop {
        let Some(socket) = shard.borrow_mut().output_of(what).map(|output| output.socket()) else { return };
        let writable = socket.writable().await;
        let mut state = shard.borrow_mut();
        let Some(output) = state.output_of(what) else { return };
        if !Rc::ptr_eq(&socket, &output.socket()) {
            // Another connection has replaced this one and has its own task.
            return;
        }
        output.blocked = false;
        let progress = if writable.is_ok() { state.write_output(what) } else { Progress::Broken };
        match progress {
            Progress::Blocked => {}
            Progress::Done => return,
            Progress::Broken => return state.break_off(what),
        }
    }
}

/// The io_uring of a shard, if the system allows one. It takes an open file, which clients need more if there are few.
pub(super) fn socket_calls(shard: u16, many_files: bool) -> Option<SocketCalls> {
    let calls =
        if many_files { SocketCalls::new() } else { Err(io::Error::other("too few files may be open")) };
    if let Err(error) = &calls {
        tracing::info!(shard, %error, "io_uring is not available: each socket takes its own system calls");
    }
    calls.ok()
}

impl ShardState {
    /// Writes outputs in one system call, if that is possible. [`ShardState::write_output`] must follow for each: it handles
    /// what a socket has not accepted, and errors.
    pub(super) fn write_together(&mut self, mut writers: impl Iterator<Item = Writer>) {
        if self.socket_calls.take_if(|calls| calls.has_failed()).is_some() {
            tracing::warn!(shard = self.id, "io_uring has failed: each socket takes its own system calls");
        }
        while self.socket_calls.is_some() {
            let has_bytes =
                |what: &Writer| self.output_of(*what).is_some_and(|it| !it.blocked && it.waiting() > 0);
            let batch: SmallVec<[Writer; CALLS_AT_ONCE]> =
                writers.by_ref().filter(has_bytes).take(CALLS_AT_ONCE).collect();
            let Some(calls) = self.socket_calls.as_mut().filter(|_| batch.len() > 1) else { return };
            let results = calls.send(batch.iter().map_while(|what| match *what {
                Writer::Client(connection) => Some(self.connections.get(connection)?.output.unsent()),
                Writer::Link(peer, shard) => self.links.unsent(peer, shard),
            }));
            let sent: SmallVec<[usize; CALLS_AT_ONCE]> = results.map(|result| result.unwrap_or(0)).collect();
            for (&what, &bytes) in batch.iter().zip(&sent) {
                let Some(output) = self.output_of(what) else { continue };
                output.sent += bytes;
                output.unreported += bytes;
            }
        }
    }

    /// Marks a connection for the next flush, because it has something to write or may continue.
    pub(crate) fn touch_client(&mut self, connection: ConnectionId) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        if !client.output.dirty {
            client.output.dirty = true;
            self.dirty_clients.push(connection);
        }
        self.flush_later();
    }

    pub(super) fn output_of(&mut self, what: Writer) -> Option<&mut Output> {
        match what {
            Writer::Client(connection) => {
                self.connections.get_mut(connection).map(|client| &mut client.output)
            }
            Writer::Link(peer, shard) => self.links.output(peer, shard),
        }
    }

    /// Writes as much of an output as its socket accepts.
    pub(super) fn write_output(&mut self, what: Writer) -> Progress {
        let Some(output) = self.output_of(what) else { return Progress::Done };
        let (mut progress, mut bytes) = output.write();
        if let Writer::Link(peer, shard) = what {
            // One by one, so that new messages wait behind one large frame only.
            while progress != Progress::Broken
                && self.links.next_large(peer, shard)
                && progress == Progress::Done
            {
                let Some(output) = self.links.output(peer, shard) else { break };
                let (next, more) = output.write();
                (progress, bytes) = (next, bytes + more);
            }
        }
        let Some(output) = self.output_of(what) else { return Progress::Done };
        output.blocked = progress == Progress::Blocked;
        let metrics = &self.metrics;
        match what {
            Writer::Client(connection) => {
                metrics.client_bytes_out.add(bytes as u64);
                if let Some(client) = self.connections.get_mut(connection).filter(|_| bytes > 0) {
                    client.took_ms = self.reading.now.mono_ms;
                }
            }
            Writer::Link(..) => metrics.peer_bytes_out.add(bytes as u64),
        }
        self.look_after(what);
        progress
    }

    /// After a write to a client: wakes its task, or closes the connection if too many bytes wait.
    pub(super) fn look_after(&mut self, what: Writer) {
        let Writer::Client(connection) = what else { return };
        let Some(client) = self.connections.get_mut(connection) else { return };
        if client.is_over() {
            self.metrics.slow_clients.one();
            return self.break_off(what);
        }
        client.wake();
        // Further replies may have waited for room in the output.
        let next = client.next_reply();
        if next.is_some() {
            self.render(connection, next);
        }
        self.account(connection);
    }

    /// Closes a broken connection; its task sees the end and cleans up.
    pub(crate) fn break_off(&mut self, what: Writer) {
        match what {
            Writer::Client(connection) => {
                if let Some(client) = self.connections.get_mut(connection) {
                    client.broken = true;
                    client.output.shut_down();
                    client.wake();
                    if client.is_writing() {
                        // Replies may have waited for room in the output, and further commands for them.
                        self.touch_client(connection);
                    }
                }
            }
            Writer::Link(peer, shard) => {
                if let Some(output) = self.links.output(peer, shard) {
                    output.shut_down();
                }
            }
        }
    }
}
