//! Receives from many sockets, or sends to them, in one system call of io_uring.
//!
//! No call waits for its socket, and all calls have completed when a function returns. So buffers are only borrowed, nothing is ever
//! cancelled, and the caller learns by other means when a socket is ready.
#![expect(unsafe_code, reason = "the kernel gets the addresses of buffers")]

use bytes::BytesMut;
use io_uring::{IoUring, opcode, squeue::Entry, types::Fd};
use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
};

/// The most calls in one batch.
pub const BATCH_CALLS: usize = 64;

/// An io_uring that submits the calls for many sockets with one system call.
pub struct SocketCalls {
    /// `None` after the kernel has refused a batch. Both queues of the ring are empty between two batches.
    ring: Option<IoUring>,
    /// The next batch. It goes into the ring as a whole, so that a panic of the caller leaves no address there.
    calls: Vec<Entry>,
    /// The result of each call that was made: a number of bytes, or a negated error number.
    results: Vec<i32>,
}

impl SocketCalls {
    /// Fails before Linux 5.18, and where io_uring is forbidden.
    pub fn new() -> io::Result<SocketCalls> {
        let ring = IoUring::builder().setup_submit_all().dontfork().build(BATCH_CALLS as u32)?;
        Ok(SocketCalls { ring: Some(ring), calls: Vec::new(), results: Vec::new() })
    }

    /// Whether the kernel has refused a batch. No more calls are made then.
    pub fn has_failed(&self) -> bool {
        self.ring.is_none()
    }

    /// Sends as much as each socket accepts. Returns the results in order. Calls without a result were not made: those after
    /// the first [`BATCH_CALLS`], and those that the kernel has refused.
    pub fn send<'a, I>(&mut self, sends: I) -> Results<'_>
    where
        I: IntoIterator<Item = (BorrowedFd<'a>, &'a [u8])>,
    {
        self.calls.clear();
        for (socket, bytes) in sends.into_iter().take(BATCH_CALLS) {
            let call = opcode::Send::new(Fd(socket.as_raw_fd()), bytes.as_ptr(), length(bytes.len()));
            self.calls.push(call.flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).build());
        }
        // SAFETY: sockets and bytes are borrowed for longer than this function runs.
        unsafe { self.run() };
        Results(self.results.iter())
    }

    /// Appends what has arrived at each socket to its buffer, up to the buffer's capacity. Returns results like [`SocketCalls::send`].
    pub fn receive<'a, I>(&mut self, receives: I) -> Results<'_>
    where
        I: IntoIterator<Item = (BorrowedFd<'a>, &'a mut BytesMut)>,
    {
        self.calls.clear();
        let mut buffers = [const { None }; BATCH_CALLS];
        for (kept, (socket, buffer)) in buffers.iter_mut().zip(receives) {
            let room = kept.insert(buffer).spare_capacity_mut();
            let call =
                opcode::Recv::new(Fd(socket.as_raw_fd()), room.as_mut_ptr().cast(), length(room.len()));
            self.calls.push(call.flags(libc::MSG_DONTWAIT).build());
        }
        // SAFETY: the sockets are borrowed for longer than this function runs, and only `buffers` can reach the buffers.
        unsafe { self.run() };
        for (&result, buffer) in self.results.iter().zip(buffers.iter_mut().flatten()) {
            let end = buffer.len() + usize::try_from(result).unwrap_or(0);
            assert!(end <= buffer.capacity(), "the kernel keeps to the length");
            // SAFETY: the kernel has written `result` bytes to the beginning of the spare capacity.
            unsafe { buffer.set_len(end) };
        }
        Results(self.results.iter())
    }

    /// Makes the calls.
    ///
    /// # Safety
    ///
    /// The sockets and buffers of the calls must be valid until this returns. The kernel does not use them afterwards.
    unsafe fn run(&mut self) {
        self.results.clear();
        let all = self.calls.len();
        let Some(ring) = self.ring.as_mut().filter(|_| all > 0) else { return };
        self.results.resize(all, 0);
        self.calls.iter_mut().zip(0..).for_each(|(call, at)| call.set_user_data(at));
        // SAFETY: each call completes below, or is dropped with the ring before the kernel has seen it.
        unsafe { ring.submission().push_multiple(&self.calls) }
            .expect("the queue is empty, and a batch fits");
        let mut ended = 0;
        while ended < all {
            let entered = ring.submit_and_wait(all - ended);
            for completion in ring.completion() {
                self.results[completion.user_data() as usize] = completion.result();
                ended += 1;
            }
            let is_refused = entered.is_err_and(|error| error.kind() != io::ErrorKind::Interrupted);
            if is_refused && ended + ring.submission().len() == all {
                self.results.truncate(ended);
                self.ring = None;
                return;
            }
        }
    }
}

fn length(bytes: usize) -> u32 {
    bytes.min(i32::MAX as usize) as u32
}

/// How many bytes each call of a batch has moved.
#[derive(Debug)]
pub struct Results<'a>(std::slice::Iter<'a, i32>);

impl Iterator for Results<'_> {
    type Item = io::Result<usize>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.0
            .next()
            .map(|&result| usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{ErrorKind, Write},
        os::{fd::AsFd, unix::net::UnixStream},
    };

    fn calls() -> Option<SocketCalls> {
        SocketCalls::new().inspect_err(|error| drop(writeln!(io::stderr(), "SKIPPED io_uring: {error}"))).ok()
    }

    fn pairs(count: usize) -> (Vec<UnixStream>, Vec<UnixStream>) {
        (0..count).map(|_| UnixStream::pair().expect("there are files left")).unzip()
    }

    fn kinds(results: Results<'_>) -> Vec<Result<usize, ErrorKind>> {
        results.map(|result| result.map_err(|error| error.kind())).collect()
    }

    #[test]
    fn each_socket_gets_its_bytes_and_a_batch_has_a_limit() {
        let Some(mut calls) = calls() else { return };
        let (near, far) = pairs(BATCH_CALLS + 1);
        let texts: Vec<_> = (1..=near.len()).map(|length| vec![length as u8; length]).collect();
        let sent = calls.send(near.iter().map(AsFd::as_fd).zip(texts.iter().map(Vec::as_slice)));
        assert_eq!(kinds(sent), (1..=BATCH_CALLS).map(Ok).collect::<Vec<_>>());
        let mut buffers: Vec<_> = far.iter().map(|_| BytesMut::with_capacity(40)).collect();
        buffers.iter_mut().for_each(|buffer| buffer.extend_from_slice(b"old"));
        let received = calls.receive(far.iter().map(AsFd::as_fd).zip(&mut buffers));
        assert_eq!(kinds(received), (1..=BATCH_CALLS).map(|it| Ok(it.min(37))).collect::<Vec<_>>());
        assert_eq!(buffers.pop().as_deref(), Some(&b"old"[..]));
        for (buffer, text) in buffers.iter().zip(texts) {
            assert_eq!(buffer[..], [b"old", &text[..text.len().min(37)]].concat());
        }
    }

    #[test]
    fn no_call_waits_and_an_error_concerns_one_socket() {
        let Some(mut calls) = calls() else { return };
        let (near, mut far) = pairs(2);
        far.remove(0);
        let mut buffers = [BytesMut::with_capacity(8), BytesMut::with_capacity(8)];
        let received = calls.receive(near.iter().map(AsFd::as_fd).zip(&mut buffers));
        assert_eq!(kinds(received), [Ok(0), Err(ErrorKind::WouldBlock)]);
        let much = vec![0; 32 << 20];
        let mut send = || kinds(calls.send(near.iter().map(|socket| (socket.as_fd(), &much[..]))));
        assert!(matches!(send()[..], [Err(ErrorKind::BrokenPipe), Ok(part)] if part < much.len()));
        assert_eq!(send(), [Err(ErrorKind::BrokenPipe), Err(ErrorKind::WouldBlock)]);
    }
}
