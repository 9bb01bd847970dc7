//! A client connection: the batch that it sends, and how many replies are missing.
//!
//! A connection sends a new batch only after the last reply to the previous one. It does not measure: the caller knows
//! when a batch was due and when it was done.

use super::{
    reply::{Faults, Received, text},
    request::{Batch, Dialect, Encoder},
    socket::Socket,
};
use anyhow::{Result, bail};
use std::{
    io::{ErrorKind, Read, Write},
    time::Instant,
};

/// The most received bytes that a connection holds. One reply must fit.
const BUFFER_BYTES: usize = 2 * 1_048_576;
/// The size of the receive buffer while replies are small.
const SMALL_BUFFER_BYTES: usize = 16 * 1024;

/// A connection of the load generator.
pub struct Connection {
    /// The socket, in non-blocking mode.
    pub stream: Socket,
    /// When the current batch was due.
    pub due: Instant,
    batch: Batch,
    sent: usize,
    awaited: usize,
    is_cql: bool,
    received: Vec<u8>,
    filled: usize,
}

impl Connection {
    /// Wraps a connected, non-blocking stream.
    pub fn new(stream: Socket, dialect: &Dialect) -> Self {
        let (received, is_cql) = (vec![0; SMALL_BUFFER_BYTES], matches!(dialect, Dialect::Cql(_)));
        let batch = Batch::default();
        Self { stream, due: Instant::now(), batch, sent: 0, awaited: 0, is_cql, received, filled: 0 }
    }

    /// Whether replies are missing.
    pub fn is_busy(&self) -> bool {
        self.awaited > 0
    }

    /// Whether a part of the batch is not sent yet.
    pub fn is_unsent(&self) -> bool {
        self.is_busy() && (self.sent < self.batch.bytes.len() || self.stream.has_unsent())
    }

    /// Operations in a batch.
    pub fn operations(&self) -> u32 {
        self.batch.operations
    }

    /// Whether the last request needs its follower, as a lock must be released.
    pub fn has_follower(&self) -> bool {
        self.batch.follower.is_some()
    }

    /// Sends the next batch of the connection with this index, which was due at `due`.
    pub fn start(&mut self, encoder: &mut Encoder, index: usize, due: Instant) -> Result<()> {
        encoder.next_batch(&mut self.batch, index);
        self.due = due;
        self.sent = 0;
        self.awaited = self.batch.expected.len();
        self.send()
    }

    /// Sends as much as the socket accepts.
    pub fn send(&mut self) -> Result<()> {
        while self.sent < self.batch.bytes.len() {
            match self.stream.write(&self.batch.bytes[self.sent..]) {
                Ok(0) => bail!("the server closed a connection"),
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.stream.flush()?)
    }

    /// Reads what has arrived. True if the last reply to the batch is among it.
    pub fn receive(&mut self, faults: &mut Faults) -> Result<bool> {
        let mut is_answered = self.read(faults)?;
        while self.stream.has_unread() {
            is_answered |= self.read(faults)?;
        }
        Ok(is_answered)
    }

    fn read(&mut self, faults: &mut Faults) -> Result<bool> {
        if self.filled == self.received.len() {
            if self.filled == BUFFER_BYTES {
                bail!("a reply is longer than {BUFFER_BYTES} bytes");
            }
            self.received.resize((self.filled * 2).min(BUFFER_BYTES), 0);
        }
        match self.stream.read(&mut self.received[self.filled..]) {
            Ok(0) => bail!("the server closed a connection"),
            Ok(count) => self.filled += count,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        let was_busy = self.is_busy();
        self.take_replies(faults)?;
        Ok(was_busy && !self.is_busy())
    }

    fn take_replies(&mut self, faults: &mut Faults) -> Result<()> {
        let mut at = 0;
        while at < self.filled {
            let rest = &self.received[at..self.filled];
            let reply = if self.is_cql { Received::cql(rest)? } else { Received::resp(rest)? };
            let Some(reply) = reply else { break };
            let request = reply.stream.unwrap_or(self.batch.expected.len() - self.awaited);
            let Some(expected) = self.batch.expected.get_mut(request).and_then(Option::take) else {
                bail!("a reply that nothing asked for: {}", text(rest));
            };
            faults.check(&reply, expected, rest);
            self.awaited -= 1;
            at += reply.length;
        }
        self.received.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }
}
