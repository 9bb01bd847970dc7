//! Takes the place of `sockets.rs` on systems and processors that the crate `io-uring` does not support. [`SocketCalls::new`] fails,
//! as it does where the kernel forbids io_uring, so each socket takes its own system calls.

use bytes::BytesMut;
use std::{io, os::fd::BorrowedFd};

/// The most calls in one batch.
pub const BATCH_CALLS: usize = 64;

/// How many bytes each call of a batch has moved.
pub type Results<'a> = std::iter::Empty<io::Result<usize>>;

/// An uninhabited type: `new` never returns a value.
pub enum SocketCalls {}

impl SocketCalls {
    /// Always fails.
    pub fn new() -> io::Result<SocketCalls> {
        Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "this build has no io_uring for this system or processor",
        ))
    }

    /// Cannot be called.
    pub fn has_failed(&self) -> bool {
        match *self {}
    }

    /// Cannot be called.
    pub fn send<'a, I>(&mut self, _sends: I) -> Results<'_>
    where
        I: IntoIterator<Item = (BorrowedFd<'a>, &'a [u8])>,
    {
        match *self {}
    }

    /// Cannot be called.
    pub fn receive<'a, I>(&mut self, _receives: I) -> Results<'_>
    where
        I: IntoIterator<Item = (BorrowedFd<'a>, &'a mut BytesMut)>,
    {
        match *self {}
    }
}
