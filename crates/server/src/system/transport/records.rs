//! The TLS records of one connection: seals plain text and opens what has arrived, from buffer to buffer.
//!
//! Between two calls rustls holds no plain text, only a record that has arrived in part.

use bytes::BytesMut;
use clockwise_tls::peer::FRAGMENT_BYTES;
use rustls::Connection;
use std::{
    fmt,
    io::{self, BufRead, Read, Write},
};

/// The most plain text in one record.
pub(super) const RECORD_BYTES: usize = 16 * 1024;
/// The most that a cipher suite adds to a record.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 29;
/// The most that rustls keeps of an incomplete message.
const UNOPENED_BYTES: usize = 64 * 1024;

/// The TLS state of a connection.
pub(super) struct RecordLayer {
    pub(super) connection: Connection,
    /// Plain text that arrived together with the end of the handshake.
    pub(super) early: BytesMut,
    /// How the input has ended. It is reported after the last plain text.
    end: Option<Result<(), rustls::Error>>,
    /// Bytes that have arrived since the last whole record with plain text.
    unopened: usize,
    /// The output has records that the socket may not have accepted yet. No later record may overtake them.
    output_is_ahead: bool,
}

impl fmt::Debug for RecordLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordLayer").field("end", &self.end).finish_non_exhaustive()
    }
}

impl RecordLayer {
    pub(super) fn new(mut connection: Connection) -> RecordLayer {
        // Callers limit what they seal at a time. rustls itself adds at most an alert and one key update.
        connection.set_buffer_limit(None);
        RecordLayer { connection, early: BytesMut::new(), end: None, unopened: 0, output_is_ahead: false }
    }

    /// Whether a read has something to return without the socket.
    pub(super) fn has_result(&self) -> bool {
        !self.early.is_empty() || self.end.is_some()
    }

    /// About how much of an incomplete record is in memory.
    pub(super) fn unopened_bytes(&self) -> usize {
        self.unopened
    }

    /// The socket has reached its end. Many clients close without `close_notify`, and the protocols above notice a
    /// message that is cut off, so this is no error.
    pub(super) fn end_input(&mut self) {
        self.end.get_or_insert(Ok(()));
    }

    /// Appends the plain text of all whole records.
    pub(super) fn open(&mut self, mut sealed: &[u8], plain: &mut BytesMut) {
        if !self.early.is_empty() {
            plain.extend_from_slice(&std::mem::take(&mut self.early));
        }
        let before = plain.len();
        while !sealed.is_empty() && self.end.is_none() {
            let mut chunk = &sealed[..self.next_chunk(sealed)];
            let state = match self.connection.read_tls(&mut chunk) {
                Ok(taken) => {
                    sealed = &sealed[taken..];
                    self.unopened = UNOPENED_BYTES.min(self.unopened + taken);
                    self.connection.process_new_packets()
                }
                Err(error) => Err(rustls::Error::General(error.to_string())),
            };
            let mut reader = self.connection.reader();
            while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
                let length = chunk.len();
                plain.extend_from_slice(chunk);
                reader.consume(length);
                self.unopened = 0;
            }
            self.end = state.map(|state| state.peer_has_closed().then_some(())).transpose();
        }
        if plain.len() > before {
            // rustls decrypts inside its input buffer, and no value that is deleted later may stay there.
            let _would_block = self.connection.read_tls(&mut Eraser);
        }
    }

    /// How many bytes rustls gets next: up to the end of a record, so that it need not move the beginning of the next one
    /// and enlarge its buffer. Any other length is only slower.
    fn next_chunk(&self, sealed: &[u8]) -> usize {
        match sealed {
            [_, _, _, high, low, ..] if self.unopened == 0 => {
                sealed.len().min(5 + usize::from(u16::from_be_bytes([*high, *low])))
            }
            _ => sealed.len(),
        }
    }

    /// The result of a read that has opened this many bytes.
    pub(super) fn read_result(&self, opened: usize) -> io::Result<usize> {
        match &self.end {
            _ if opened > 0 => Ok(opened),
            None => Err(io::ErrorKind::WouldBlock.into()),
            Some(Ok(())) => Ok(0),
            Some(Err(error)) => Err(io::Error::new(io::ErrorKind::InvalidData, error.clone())),
        }
    }

    /// Seals plain text. The records stay here until they are written.
    pub(super) fn queue(&mut self, plain: &[u8]) -> io::Result<()> {
        self.connection.writer().write_all(plain)
    }

    /// Appends the records of `plain` to an empty buffer, after those of TLS itself. The socket must have accepted all
    /// records of earlier calls.
    pub(super) fn seal(&mut self, plain: &[u8], sealed: &mut Vec<u8>) -> io::Result<()> {
        self.output_is_ahead = false;
        self.queue(plain)?;
        sealed.reserve(plain.len() + plain.len().div_ceil(FRAGMENT_BYTES) * RECORD_OVERHEAD_BYTES);
        while self.connection.wants_write() {
            self.connection.write_tls(sealed)?;
            self.output_is_ahead = true;
        }
        Ok(())
    }

    /// Writes the records that wait here, unless the output is ahead: then its next [`RecordLayer::seal`] takes them.
    pub(super) fn write_queued(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while !self.output_is_ahead && self.connection.wants_write() {
            if self.connection.write_tls(socket)? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

/// A source without bytes that overwrites the space that it is offered.
struct Eraser;

impl Read for Eraser {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        space.fill(0);
        Err(io::ErrorKind::WouldBlock.into())
    }
}
