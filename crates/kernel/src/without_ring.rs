//! Takes the place of `ring.rs` on systems and processors that the crate `io-uring` does not support. [`SocketCalls::new`] fails,
//! as it does where the kernel forbids io_uring, so each socket takes its own system calls.

use bytes::BytesMut;
use std::{
    convert::Infallible,
    io,
    marker::PhantomData,
    os::fd::{AsRawFd, BorrowedFd, RawFd},
};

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

/// An uninhabited type: `new` never returns a value.
pub struct FileReads<T>(Infallible, PhantomData<T>);

impl<T> FileReads<T> {
    /// Always fails.
    pub fn new(_most: usize) -> io::Result<FileReads<T>> {
        SocketCalls::new().map(|calls| match calls {})
    }

    /// Cannot be called.
    pub fn push(
        &mut self,
        _token: T,
        _part: impl FnOnce(&T) -> Option<(BorrowedFd<'_>, u64, usize)>,
    ) -> Result<(), T> {
        match self.0 {}
    }

    /// Cannot be called.
    pub fn submit(&mut self) -> Result<(), (io::Error, Vec<T>)> {
        match self.0 {}
    }

    /// Cannot be called.
    pub fn complete<R>(&mut self, _take: impl FnOnce(T, &[u8]) -> R) -> Option<R> {
        match self.0 {}
    }
}

impl<T> AsRawFd for FileReads<T> {
    fn as_raw_fd(&self) -> RawFd {
        match self.0 {}
    }
}
