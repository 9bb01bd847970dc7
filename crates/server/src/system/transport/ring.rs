//! Reads and writes of many sockets in one system call.

use super::{Output, Transport};
use bytes::BytesMut;
use clockwise_kernel::{BATCH_CALLS, SocketCalls};
use smallvec::SmallVec;
use std::{io, os::fd::AsFd};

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

    /// Sends what each socket accepts, after [`Output::prepare_batch`]. The caller passes each count to
    /// [`Output::note_sent`], and then calls [`Output::write`], which handles the rest and errors.
    pub(crate) fn send<'a>(
        &mut self,
        outputs: impl Iterator<Item = &'a Output>,
    ) -> SmallVec<usize, BATCH_CALLS> {
        let Some(calls) = &mut self.calls else { return SmallVec::new() };
        let sends = outputs.map(|output| (output.transport().0.stream.as_fd(), output.unsent()));
        calls.send(sends).map(|result| result.unwrap_or(0)).collect()
    }

    /// Does [`Transport::try_read`] for each input, with or without a ring, and sets its result.
    pub(crate) fn receive<T>(&mut self, batch: &mut [T], input_of: impl Fn(&mut T) -> &mut Input) {
        if batch.len() > 1
            && let Some(calls) = &mut self.calls
        {
            let receives = batch
                .iter_mut()
                .map(&input_of)
                .map(|input| (input.transport.0.stream.as_fd(), &mut input.buffer));
            for (result, input) in calls.receive(receives).zip(batch.iter_mut().map(&input_of)) {
                // An error may be that of the ring, so the read is repeated without the ring.
                let Ok(bytes) = result else { continue };
                let space = bytes + input.buffer.capacity() - input.buffer.len();
                input.transport.after_read(bytes, space);
                input.result = Some(match input.transport.tls() {
                    None => Ok(bytes),
                    Some(tls) => {
                        input.transport.open_tail(&mut tls.borrow_mut(), &mut input.buffer, bytes, space)
                    }
                });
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
