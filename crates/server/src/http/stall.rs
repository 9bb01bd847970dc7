//! A socket on which a write fails if the client reads nothing for too long. Counts the bytes in both directions.

use super::readers::ClientProgress;
use crate::limits::HTTP_STALLED_MS;
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Sleep, sleep},
};

/// A socket with a time limit for blocked writes.
#[derive(Debug)]
pub(super) struct StallLimit {
    stream: TcpStream,
    reader: Arc<ClientProgress>,
    /// Runs while the socket accepts nothing.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl StallLimit {
    pub(super) fn new(stream: TcpStream, reader: Arc<ClientProgress>) -> StallLimit {
        StallLimit { stream, reader, stalled: None }
    }

    fn limit(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.stalled = None;
            if let Poll::Ready(Ok(bytes)) = written {
                self.reader.took(bytes);
            }
            return written;
        }
        let limit = || Box::pin(sleep(Duration::from_millis(HTTP_STALLED_MS)));
        ready!(self.stalled.get_or_insert_with(limit).as_mut().poll(cx));
        self.reader.evict();
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not read its answer")))
    }
}

impl AsyncRead for StallLimit {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.reader.sent(buffer.filled().len() - before);
        if read.is_pending() {
            // rustls decrypts inside this buffer, and no value that is deleted later may stay there.
            buffer.initialized_mut()[before..].fill(0);
        }
        read
    }
}

impl AsyncWrite for StallLimit {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.limit(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
