//! The input of a client: read in pieces, and read ahead while the client does not read its replies.
//!
//! A client that sends all its commands before it reads a reply would wait forever if the server stopped reading. So
//! the commands are buffered unparsed, because most commands take less memory than their replies. An idle client needs
//! no buffer.

use super::reads::{Arrived, read_batched};
use crate::{
    limits::{CLIENT_READ_BYTES, CLIENT_READ_MOST_BYTES},
    redis::{clients::ClientsRef, connection::ReadRequest},
    state::queues::ConnectionId,
    system::transport::Transport,
};
use bytes::BytesMut;
use std::{collections::VecDeque, io};

/// The bytes that a client has sent and that are not executed yet.
#[derive(Debug)]
pub(super) struct ClientInput {
    reader: Transport,
    /// The bytes that are being parsed.
    pub(super) buffer: BytesMut,
    /// The bytes after [`ClientInput::buffer`].
    ahead: VecDeque<BytesMut>,
    ahead_bytes: usize,
    /// Size of the next read.
    space: usize,
    /// The client has closed its side.
    ended: bool,
}

impl ClientInput {
    /// `buffer`: what another shard has read.
    pub(super) fn new(reader: Transport, buffer: BytesMut) -> ClientInput {
        ClientInput {
            reader,
            buffer,
            ahead: VecDeque::new(),
            ahead_bytes: 0,
            space: CLIENT_READ_BYTES,
            ended: false,
        }
    }

    /// Bytes that are not executed yet.
    pub(super) fn waiting(&self) -> usize {
        self.buffer.len() + self.ahead_bytes
    }

    /// Whether the buffer and the socket have all remaining input.
    pub(super) fn is_portable(&self) -> bool {
        self.ahead_bytes == 0 && !self.ended
    }

    /// Gives up the socket.
    pub(super) fn into_buffer(self) -> BytesMut {
        self.buffer
    }

    /// Whether the client has closed its side.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Appends bytes to the buffer: input that was read ahead, or else new input, at most `most` bytes. Returns how
    /// many new bytes arrived, or `None` at the end of the input. `at_command_start`: see [`ReadRequest`].
    pub(super) async fn next(
        &mut self,
        shard: &ClientsRef,
        connection: ConnectionId,
        most: usize,
        at_command_start: bool,
    ) -> io::Result<Option<Arrived>> {
        if let Some(piece) = self.ahead.pop_front() {
            self.ahead_bytes -= piece.len();
            if self.buffer.is_empty() {
                self.buffer = piece;
            } else {
                self.buffer.extend_from_slice(&piece);
            }
            return Ok(Some(Arrived::default()));
        }
        if self.ended {
            return Ok(None);
        }
        let space = self.space.min(most);
        let arrived @ Arrived { bytes, .. } = loop {
            match read_batched(shard, connection, &mut self.buffer, ReadRequest { space, at_command_start })
                .await
            {
                Ok(arrived) => break arrived,
                Err(error) => try_again(error, &mut self.buffer)?,
            }
        };
        if bytes >= space {
            self.space = (self.space * 2).min(CLIENT_READ_MOST_BYTES);
        } else if bytes < space / 4 {
            self.space = (self.space / 2).max(CLIENT_READ_BYTES);
        }
        self.ended = bytes == 0;
        Ok((!self.ended).then_some(arrived))
    }

    /// Reads ahead while the commands that are already there must wait. Once the client has closed its side, this never
    /// returns.
    pub(super) async fn read_ahead(&mut self) -> io::Result<usize> {
        if self.ended {
            std::future::pending::<()>().await;
        }
        let has_space = |piece: &BytesMut| piece.capacity() - piece.len() >= CLIENT_READ_BYTES;
        if !self.ahead.back().is_some_and(has_space) {
            self.ahead.push_back(BytesMut::new());
        }
        let Some(piece) = self.ahead.back_mut() else { return Ok(0) };
        let space = if piece.is_empty() { CLIENT_READ_MOST_BYTES } else { CLIENT_READ_BYTES };
        let bytes = read(&self.reader, piece, space).await?;
        self.ahead_bytes += bytes;
        self.ended = bytes == 0;
        Ok(bytes)
    }

    /// Drops what has been read.
    pub(super) fn forget(&mut self) {
        (self.buffer, self.ahead, self.ahead_bytes) = (BytesMut::new(), VecDeque::new(), 0);
    }

    /// Reads and drops input until the client closes its side.
    pub(super) async fn drop_all(&mut self) {
        while !self.ended {
            self.buffer = BytesMut::new();
            self.ended =
                !matches!(read(&self.reader, &mut self.buffer, CLIENT_READ_MOST_BYTES).await, Ok(1..));
        }
    }
}

/// Returns the error, unless it is `WouldBlock` or `Interrupted`. Frees the buffer if it is empty.
fn try_again(error: io::Error, buffer: &mut BytesMut) -> io::Result<()> {
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
        Ok(())
    } else {
        Err(error)
    }
}

/// Reads what has arrived. This may be cancelled.
async fn read(reader: &Transport, buffer: &mut BytesMut, space: usize) -> io::Result<usize> {
    loop {
        reader.readable().await?;
        buffer.reserve(space);
        match reader.try_read(buffer) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => try_again(error, buffer)?,
        }
    }
}
