//! The bytes that wait for a socket. With TLS they are collected as plain text and sealed when they are written.

use super::Transport;
use crate::limits::{KEEP_BUFFER_BYTES, KEEP_CLIENT_BUFFER_BYTES};
use bytes::{Buf, Bytes};
use std::{collections::VecDeque, io, net::Shutdown};

/// The most plain text that is sealed ahead of the socket, so that a large output is not in memory twice.
const SEAL_BYTES: usize = 64 * 1024;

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
    /// What leaves before `bytes`. `None` if that is nothing.
    ahead: Option<Box<Segments>>,
    bytes: Vec<u8>,
    /// How many of `bytes` the socket has accepted; with TLS, how many are sealed.
    sent: usize,
    /// `None` without TLS.
    sealed: Option<Box<SealedBytes>>,
    /// Bytes that the socket has accepted, which the next [`Output::write`] includes in its count.
    unreported: usize,
    /// The largest capacity that an empty buffer keeps.
    keep: usize,
    /// A task waits for the socket.
    pub(crate) blocked: bool,
    /// The output is in the shard's list of outputs to write.
    pub(crate) dirty: bool,
    /// The connection goes on with another output.
    is_replaced: bool,
}

/// Parts of an output, each with whether other outputs share it. None is empty.
#[derive(Debug, Default)]
struct Segments {
    parts: VecDeque<(Bytes, bool)>,
    bytes: usize,
    own_bytes: usize,
}

/// TLS records that wait for the socket.
#[derive(Debug, Default)]
struct SealedBytes {
    bytes: Vec<u8>,
    /// How many of `bytes` the socket has accepted.
    sent: usize,
}

impl Output {
    /// A TLS handshake, if there is one, must be complete.
    pub(crate) fn new(transport: Transport) -> Output {
        Output {
            sealed: transport.is_encrypted().then(Box::default),
            transport,
            ahead: None,
            bytes: Vec::new(),
            sent: 0,
            unreported: 0,
            keep: KEEP_BUFFER_BYTES,
            blocked: false,
            dirty: false,
            is_replaced: false,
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

    /// Appends bytes without a copy. Their owner counts their memory.
    pub(crate) fn push_shared(&mut self, shared: Bytes) {
        let own = Bytes::copy_from_slice(&std::mem::take(&mut self.bytes)[std::mem::take(&mut self.sent)..]);
        for (part, is_shared) in
            [(own, false), (shared, true)].into_iter().filter(|(part, _)| !part.is_empty())
        {
            let ahead = self.ahead.get_or_insert_default();
            ahead.bytes += part.len();
            ahead.own_bytes += if is_shared { 0 } else { part.len() };
            ahead.parts.push_back((part, is_shared));
        }
    }

    /// Notes that so much plain text is sent or sealed.
    #[inline]
    fn advance(&mut self, bytes: usize) {
        let Some(ahead) = &mut self.ahead else {
            self.sent += bytes;
            return;
        };
        let (part, is_shared) = &mut ahead.parts[0];
        part.advance(bytes);
        ahead.bytes -= bytes;
        ahead.own_bytes -= if *is_shared { 0 } else { bytes };
        if part.is_empty() {
            ahead.parts.pop_front();
            self.ahead.take_if(|ahead| ahead.parts.is_empty());
        }
    }

    /// Bytes that the socket has not accepted yet.
    pub(crate) fn waiting(&self) -> usize {
        self.bytes.len() - self.sent
            + self.ahead.as_ref().map_or(0, |ahead| ahead.bytes)
            + self.sealed.as_ref().map_or(0, |sealed| sealed.bytes.len() - sealed.sent)
    }

    /// The memory of the buffers, with that of a TLS record that has arrived in part.
    pub(crate) fn held(&self) -> usize {
        let for_tls = |sealed: &SealedBytes| sealed.bytes.capacity() + self.transport.unopened_bytes();
        self.bytes.capacity()
            + self.ahead.as_ref().map_or(0, |ahead| ahead.own_bytes)
            + self.sealed.as_deref().map_or(0, for_tls)
    }

    pub(crate) fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Ends an output that has nothing to send, and leaves its socket open.
    pub(crate) fn into_transport(mut self) -> Transport {
        assert_eq!(self.waiting(), 0, "no byte is dropped");
        self.is_replaced = true;
        self.transport.clone()
    }

    /// Prepares the output for [`Ring::send`](super::Ring::send). False if it has nothing to send now.
    pub(crate) fn prepare_batch(&mut self) -> bool {
        // `write` follows, and reports a failure.
        !self.blocked && (self.sealed.is_none() || self.seal().is_ok()) && !self.unsent().is_empty()
    }

    /// What the socket gets next.
    pub(super) fn unsent(&self) -> &[u8] {
        match &self.sealed {
            None => self.ahead.as_ref().map_or(&self.bytes[self.sent..], |ahead| &ahead.parts[0].0),
            Some(sealed) => &sealed.bytes[sealed.sent..],
        }
    }

    /// Notes that the socket has accepted this many bytes.
    pub(crate) fn note_sent(&mut self, bytes: usize) {
        match &mut self.sealed {
            Some(sealed) => sealed.sent += bytes,
            None => self.advance(bytes),
        }
        self.unreported += bytes;
    }

    /// Seals more plain text if the socket has accepted all records.
    #[inline(never)]
    fn seal(&mut self) -> io::Result<()> {
        let (Some(sealed), Some(tls)) = (&mut self.sealed, self.transport.tls()) else { return Ok(()) };
        if sealed.sent < sealed.bytes.len() {
            return Ok(());
        }
        sealed.bytes.clear();
        sealed.sent = 0;
        let plain = self.ahead.as_ref().map_or(&self.bytes[self.sent..], |ahead| &ahead.parts[0].0);
        let length = plain.len().min(SEAL_BYTES);
        tls.borrow_mut().seal(&plain[..length], &mut sealed.bytes)?;
        // An encrypted connection has two buffers, so the second one is kept only if it is small.
        if sealed.bytes.is_empty() && sealed.bytes.capacity() > self.keep / 4 {
            sealed.bytes = Vec::new();
        }
        self.advance(length);
        Ok(())
    }

    /// Writes as much as the socket accepts. Returns how many bytes that was.
    pub(crate) fn write(&mut self) -> (WriteResult, usize) {
        let progress = loop {
            if self.sealed.is_some() && self.seal().is_err() {
                break WriteResult::Broken;
            }
            let unsent = self.unsent();
            if unsent.is_empty() {
                break WriteResult::Done;
            }
            match self.transport.0.stream.try_write(unsent) {
                Ok(0) => break WriteResult::Broken,
                Ok(taken) => self.note_sent(taken),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break WriteResult::Blocked,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break WriteResult::Broken,
            }
        };
        let taken = std::mem::take(&mut self.unreported);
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

    /// Drops the bytes that wait, because nobody is going to read them.
    pub(crate) fn discard(&mut self) {
        self.ahead = None;
        self.bytes = Vec::new();
        self.sent = 0;
        self.sealed.iter_mut().for_each(|sealed| **sealed = SealedBytes::default());
    }

    /// Closes the sending direction only: the other side learns that nothing more follows, and its input can still be
    /// read.
    pub(crate) fn finish(&self) {
        self.notify_close();
        self.transport.shut_down(Shutdown::Write);
    }

    /// Closes the socket in both directions. The task that reads from it sees the end.
    pub(crate) fn shut_down(&mut self) {
        self.notify_close();
        self.discard();
        self.unreported = 0;
        self.transport.shut_down(Shutdown::Both);
    }

    /// TLS's `close_notify` says that nothing is missing, so an output that is cut off ends without one.
    fn notify_close(&self) {
        if self.waiting() == 0 {
            self.transport.notify_close();
        }
    }
}

impl Drop for Output {
    /// Closes the sending direction, because the reading task may keep the socket open for longer.
    fn drop(&mut self) {
        if !self.is_replaced {
            self.finish();
        }
    }
}
