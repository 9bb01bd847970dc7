//! Everything between a buffer and a socket, for Redis clients and peer links.
//!
//! Only [`Transport`] holds the socket of a connection, handshakes included. Bytes pass one socket at a time, or for many
//! sockets in one system call ([`Ring`]). Nothing here blocks: what a socket does not accept stays in its [`Output`].
//!
//! After a TLS handshake ([`encryption`]) callers still see plain text. rustls works on buffers ([`records`]), so that
//! encrypted sockets take part in the same batches as the others.

mod encryption;
mod output;
mod records;
mod ring;
#[cfg(test)]
mod tests;

pub(crate) use encryption::TLS_FIRST_BYTE;
pub(crate) use output::{Output, WriteResult};
pub(crate) use ring::{Input, Ring};

use bytes::{BufMut, BytesMut};
use records::RecordLayer;
use std::{
    cell::{OnceCell, RefCell},
    future::poll_fn,
    io,
    net::{Shutdown, SocketAddr},
    os::fd::AsRawFd,
    rc::Rc,
    task::{Context, Poll, Waker},
};
use tokio::{io::Interest, net::TcpStream};

/// The socket of a connection. The task that reads and the [`Output`] each have a handle.
#[derive(Clone, Debug)]
pub(crate) struct Transport(Rc<Socket>);

#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    /// Set when a TLS handshake begins.
    tls: OnceCell<Box<RefCell<RecordLayer>>>,
}

impl Transport {
    pub(crate) fn new(stream: TcpStream) -> Transport {
        Transport(Rc::new(Socket { stream, tls: OnceCell::new() }))
    }

    /// Takes the socket out of this thread's runtime. There must be no other handle.
    pub(crate) fn detach(self) -> io::Result<Detached> {
        let Socket { stream, tls } =
            Rc::into_inner(self.0).expect("no task uses a connection that is handed over");
        Ok(Detached { stream: stream.into_std()?, tls })
    }

    /// Whether both are handles of the same socket.
    pub(crate) fn is(&self, other: &Transport) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn remote_address(&self) -> io::Result<SocketAddr> {
        self.0.stream.peer_addr()
    }

    pub(crate) fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.stream.local_addr()
    }

    /// The number of the file descriptor, to count and show it.
    pub(crate) fn file_number(&self) -> i32 {
        self.0.stream.as_raw_fd()
    }

    /// Ready when a read may return bytes, an error or the end of the stream.
    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.tls().is_some_and(|tls| tls.borrow().has_result()) {
            return Poll::Ready(Ok(()));
        }
        self.0.stream.poll_read_ready(cx)
    }

    /// Waits until [`Transport::poll_readable`] is ready.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_readable(cx)).await
    }

    /// Whether the other side has closed, even if unread bytes come before the end.
    pub(crate) fn has_ended(&self) -> bool {
        let ready = std::pin::pin!(tokio::task::unconstrained(self.0.stream.ready(Interest::READABLE)));
        matches!(ready.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(it)) if it.is_read_closed())
    }

    /// Waits until a full socket accepts more.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.0.stream.writable().await
    }

    /// Appends what has arrived to the buffer, without waiting. Returns 0 at the end of the connection. The read fills the
    /// spare capacity; with TLS the buffer grows if the last record does not fit.
    pub(crate) fn try_read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let space = buffer.chunk_mut().len();
        match self.tls() {
            None => self.try_read_socket(buffer, space),
            Some(tls) => self.try_read_records(&mut tls.borrow_mut(), buffer, space),
        }
    }

    /// Like [`Transport::try_read`], but takes at most `most` bytes from the socket.
    pub(crate) fn try_read_at_most(&self, buffer: &mut BytesMut, most: usize) -> io::Result<usize> {
        let space = buffer.chunk_mut().len().min(most);
        match self.tls() {
            None => self.try_read_socket(&mut buffer.limit(space), space),
            Some(tls) => self.try_read_records(&mut tls.borrow_mut(), buffer, space),
        }
    }

    /// `space` is the spare capacity of the buffer.
    fn try_read_socket(&self, buffer: &mut impl BufMut, space: usize) -> io::Result<usize> {
        self.0.stream.try_read_buf(buffer).inspect(|&bytes| self.after_read(bytes, space))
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

    /// Writes a short last message, if the socket accepts it at once, for a connection that has no [`Output`].
    pub(crate) fn write_and_finish(&self, bytes: &[u8]) {
        // A failure means that the other side has disconnected or does not read.
        match self.tls() {
            None => drop(socket2::SockRef::from(&self.0.stream).send(bytes)),
            Some(tls) => drop(tls.borrow_mut().queue(bytes)),
        }
        self.notify_close();
        self.shut_down(Shutdown::Write);
    }

    /// Drops what arrives, without opening TLS records, until the connection ends.
    pub(crate) async fn discard_input(&self) {
        // Unlike a wait for readiness, `async_io` lets other tasks run although the socket is always readable.
        let read = || self.0.stream.try_read(&mut [0; 4096]);
        while matches!(self.0.stream.async_io(Interest::READABLE, read).await, Ok(1..)) {}
    }

    /// Writes all bytes, for a connection that has no [`Output`] yet.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        if let Some(tls) = self.tls() {
            return self.write_records(tls, bytes).await;
        }
        while !bytes.is_empty() {
            self.writable().await?;
            match self.0.stream.try_write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(sent) => bytes = &bytes[sent..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn tls(&self) -> Option<&RefCell<RecordLayer>> {
        self.0.tls.get().map(|tls| &**tls)
    }

    /// A short read has drained the socket. The runtime then waits for the next event, which saves a system call.
    fn after_read(&self, bytes: usize, space: usize) {
        if 0 < bytes && bytes < space {
            // The runtime has not polled since the read, so no event is lost.
            let _would_block: io::Result<()> =
                self.0.stream.try_io(Interest::READABLE, || Err(io::ErrorKind::WouldBlock.into()));
        }
    }

    fn shut_down(&self, direction: Shutdown) {
        // The socket may be closed already.
        let _ = socket2::SockRef::from(&self.0.stream).shutdown(direction);
    }
}

/// A connection on its way to another thread.
#[derive(Debug)]
pub(crate) struct Detached {
    stream: std::net::TcpStream,
    tls: OnceCell<Box<RefCell<RecordLayer>>>,
}

impl Detached {
    /// Registers the socket with this thread's runtime.
    pub(crate) fn attach(self) -> io::Result<Transport> {
        Ok(Transport(Rc::new(Socket { stream: TcpStream::from_std(self.stream)?, tls: self.tls })))
    }
}
