//! Everything between a buffer and a socket, for Redis clients and peer links.
//!
//! Only [`Transport`] holds the socket of a connection, handshakes included. Bytes pass one socket at a time, or for many
//! sockets in one system call ([`Ring`]). Nothing here blocks: what a socket does not accept stays in its [`Output`].

use crate::limits::{KEEP_BUFFER_BYTES, KEEP_CLIENT_BUFFER_BYTES};
use bytes::{BufMut, BytesMut};
use clockwise_kernel::{BATCH_CALLS, SocketCalls};
use smallvec::SmallVec;
use std::{
    future::poll_fn,
    io,
    net::{Shutdown, SocketAddr},
    os::fd::{AsFd, AsRawFd},
    rc::Rc,
    task::{Context, Poll},
};
use tokio::{io::Interest, net::TcpStream};

/// The socket of a connection. The task that reads and the [`Output`] each have a handle.
#[derive(Clone, Debug)]
pub(crate) struct Transport(Rc<TcpStream>);

impl Transport {
    pub(crate) fn new(stream: TcpStream) -> Transport {
        Transport(Rc::new(stream))
    }

    /// Takes the socket out of this thread's runtime. There must be no other handle.
    pub(crate) fn detach(self) -> io::Result<Detached> {
        Rc::into_inner(self.0)
            .expect("no task uses a connection that is handed over")
            .into_std()
            .map(Detached)
    }

    /// Whether both are handles of the same socket.
    pub(crate) fn is(&self, other: &Transport) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn remote_address(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }

    pub(crate) fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// The number of the file descriptor, to count and show it.
    pub(crate) fn file_number(&self) -> i32 {
        self.0.as_raw_fd()
    }

    /// Ready when a read may return bytes, an error or the end of the stream.
    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_read_ready(cx)
    }

    /// Waits until [`Transport::poll_readable`] is ready.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_readable(cx)).await
    }

    /// Waits until a full socket accepts more.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    /// Appends what has arrived to the buffer, without waiting. Returns 0 at the end of the connection.
    pub(crate) fn try_read(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let space = buffer.chunk_mut().len();
        self.0.try_read_buf(buffer).inspect(|&bytes| self.after_read(bytes, space))
    }

    /// Waits for bytes and appends them to the buffer. Returns 0 at the end of the connection. May be cancelled.
    pub(crate) async fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        loop {
            self.readable().await?;
            match self.try_read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }

    /// Writes as much as the socket accepts, without waiting.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    /// Writes all bytes, for a connection that has no [`Output`] yet.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.writable().await?;
            match self.try_write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(sent) => bytes = &bytes[sent..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// A short read has drained the socket. The runtime then waits for the next event, which saves a system call.
    fn after_read(&self, bytes: usize, space: usize) {
        if 0 < bytes && bytes < space {
            // The runtime has not polled since the read, so no event is lost.
            let _would_block: io::Result<()> =
                self.0.try_io(Interest::READABLE, || Err(io::ErrorKind::WouldBlock.into()));
        }
    }

    fn shut_down(&self, direction: Shutdown) {
        // The socket may be closed already.
        let _ = socket2::SockRef::from(&*self.0).shutdown(direction);
    }
}

/// A connection on its way to another thread.
#[derive(Debug)]
pub(crate) struct Detached(std::net::TcpStream);

impl Detached {
    /// Registers the socket with this thread's runtime.
    pub(crate) fn attach(self) -> io::Result<Transport> {
        TcpStream::from_std(self.0).map(Transport::new)
    }
}

/// How a write ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteResult {
    /// Nothing is left.
    Done,
    /// The socket is full.
    Blocked,
    /// The socket is broken.
    Broken,
}

/// Bytes for one socket: collected, then written with one system call per wake-up if possible.
#[derive(Debug)]
pub(crate) struct Output {
    transport: Transport,
    bytes: Vec<u8>,
    /// How many of `bytes` the socket has accepted.
    sent: usize,
    /// Bytes that `Ring::send` has sent, which the next [`Output::write`] includes in its count.
    unreported: usize,
    /// The largest capacity that an empty buffer keeps.
    keep: usize,
    /// A task waits for the socket.
    pub(crate) blocked: bool,
    /// The output is in the shard's list of outputs to write.
    pub(crate) dirty: bool,
}

impl Output {
    pub(crate) fn new(transport: Transport) -> Output {
        Output {
            transport,
            bytes: Vec::new(),
            sent: 0,
            unreported: 0,
            keep: KEEP_BUFFER_BYTES,
            blocked: false,
            dirty: false,
        }
    }

    /// An output to a client, which keeps a smaller buffer.
    pub(crate) fn to_client(transport: Transport) -> Output {
        let mut output = Output::new(transport);
        output.keep = KEEP_CLIENT_BUFFER_BYTES;
        output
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

    pub(crate) fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Notes that [`Ring::send`] has sent this many bytes.
    pub(crate) fn note_sent(&mut self, bytes: usize) {
        self.sent += bytes;
        self.unreported += bytes;
    }

    /// Writes as much as the socket accepts. Returns how many bytes that was.
    pub(crate) fn write(&mut self) -> (WriteResult, usize) {
        let before = self.sent - std::mem::take(&mut self.unreported);
        let progress = loop {
            if self.sent == self.bytes.len() {
                break WriteResult::Done;
            }
            match self.transport.try_write(&self.bytes[self.sent..]) {
                Ok(0) => break WriteResult::Broken,
                Ok(taken) => self.sent += taken,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break WriteResult::Blocked,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break WriteResult::Broken,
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
        self.transport.shut_down(Shutdown::Write);
    }

    /// Closes the socket in both directions. The task that reads from it sees the end.
    pub(crate) fn shut_down(&mut self) {
        self.bytes = Vec::new();
        (self.sent, self.unreported) = (0, 0);
        self.transport.shut_down(Shutdown::Both);
    }
}

impl Drop for Output {
    /// Closes the sending direction, because the reading task may keep the socket open for longer.
    fn drop(&mut self) {
        self.finish();
    }
}

/// The io_uring of a shard: reads or writes up to [`BATCH_CALLS`] sockets in one system call.
pub(crate) struct Ring {
    shard: u16,
    /// `None` without io_uring.
    calls: Option<SocketCalls>,
}

impl Ring {
    /// A ring uses a file descriptor, so none is opened unless there are `many_files`: clients need the descriptors more.
    pub(crate) fn new(shard: u16, enabled: bool, many_files: bool) -> Ring {
        let open = || {
            if many_files { SocketCalls::new() } else { Err(io::Error::other("too few files may be open")) }
        };
        let calls = enabled.then(open);
        if let Some(Err(error)) = &calls {
            tracing::info!(shard, %error, "io_uring is not available: each socket takes its own system calls");
        }
        Ring { shard, calls: calls.and_then(Result::ok) }
    }

    /// Whether there is a ring that works.
    pub(crate) fn is_available(&mut self) -> bool {
        if self.calls.take_if(|calls| calls.has_failed()).is_some() {
            tracing::warn!(shard = self.shard, "io_uring has failed: each socket takes its own system calls");
        }
        self.calls.is_some()
    }

    /// Sends what each socket accepts. The caller passes each count to [`Output::note_sent`], and then calls
    /// [`Output::write`], which handles the rest and errors.
    pub(crate) fn send<'a>(
        &mut self,
        outputs: impl Iterator<Item = &'a Output>,
    ) -> SmallVec<[usize; BATCH_CALLS]> {
        let Some(calls) = &mut self.calls else { return SmallVec::new() };
        let sends = outputs.map(|output| (output.transport.0.as_fd(), &output.bytes[output.sent..]));
        calls.send(sends).map(|result| result.unwrap_or(0)).collect()
    }

    /// Does [`Transport::try_read`] for each input, with or without a ring, and sets its result.
    pub(crate) fn receive<T>(&mut self, batch: &mut [T], input_of: impl Fn(&mut T) -> &mut Input) {
        if let Some(calls) = self.calls.as_mut().filter(|_| batch.len() > 1) {
            let receives =
                batch.iter_mut().map(&input_of).map(|input| (input.transport.0.as_fd(), &mut input.buffer));
            for (result, input) in calls.receive(receives).zip(batch.iter_mut().map(&input_of)) {
                // An error may be that of the ring, so the read is repeated without the ring.
                let Ok(bytes) = result else { continue };
                input.transport.after_read(bytes, bytes + input.buffer.capacity() - input.buffer.len());
                input.result = Some(Ok(bytes));
            }
        }
        for input in batch.iter_mut().map(&input_of) {
            input.result.get_or_insert_with(|| input.transport.try_read(&mut input.buffer));
        }
    }
}

/// One read of a batch.
#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) transport: Transport,
    /// The read fills its spare capacity.
    pub(crate) buffer: BytesMut,
    /// `None` before the read.
    pub(crate) result: Option<io::Result<usize>>,
}
