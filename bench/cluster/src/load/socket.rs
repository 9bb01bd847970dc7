//! The socket of a connection, with or without TLS.

use clockwise_tls::client::Stream;
use std::{
    io::{self, ErrorKind, Read, Write},
    net::TcpStream,
};

/// A connected socket whose handshake is done.
pub enum Socket {
    /// Without TLS.
    Plain(TcpStream),
    /// With TLS.
    Tls(Box<Stream>),
}

impl Socket {
    /// The TCP connection.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Socket::Plain(stream) => stream,
            Socket::Tls(stream) => &stream.sock,
        }
    }

    /// Whether encrypted bytes wait for room in the socket. [`Write::flush`] sends them.
    pub fn has_unsent(&self) -> bool {
        matches!(self, Socket::Tls(stream) if stream.conn.wants_write())
    }

    /// Whether decrypted bytes wait, for which the socket will report no event.
    pub fn has_unread(&self) -> bool {
        matches!(self, Socket::Tls(stream) if !stream.conn.wants_read())
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.read(buffer),
            Socket::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.write(bytes),
            Socket::Tls(stream) => stream.write(bytes),
        }
    }

    /// Sends as much as the socket accepts.
    fn flush(&mut self) -> io::Result<()> {
        let Socket::Tls(stream) = self else { return Ok(()) };
        stream
            .flush()
            .or_else(|error| if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) })
    }
}
