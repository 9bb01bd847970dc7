//! The connection below the client: TCP, with or without TLS.

use clockwise_tls::client::{Connector, Stream, channel_binding};
use std::{
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    time::Duration,
};

#[derive(Debug)]
pub(super) enum Socket {
    Plain(TcpStream),
    Tls(Box<Stream>),
}

impl Socket {
    /// Connects. Each step takes up to `timeout`, as does each later read and write.
    pub(super) fn open(address: &str, tls: Option<&Connector>, timeout: Duration) -> io::Result<Socket> {
        let stream = open_tcp(address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let Some(connector) = tls else { return Ok(Socket::Plain(stream)) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let silent = |what| {
            io::Error::other(format!("{what} in the TLS handshake: it is busy, or this port has no TLS"))
        };
        match connector.connect(host, stream) {
            Ok(stream) => Ok(Socket::Tls(Box::new(stream))),
            Err(error) => Err(match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => silent("the server gave no answer"),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => silent("the server hung up"),
                _ => error,
            }),
        }
    }

    pub(super) fn tcp(&self) -> &TcpStream {
        match self {
            Socket::Plain(stream) => stream,
            Socket::Tls(stream) => &stream.sock,
        }
    }

    /// The TLS exporter; `None` in plain text.
    pub(super) fn binding(&self) -> Option<[u8; 32]> {
        match self {
            Socket::Plain(_) => None,
            Socket::Tls(stream) => Some(channel_binding(stream)),
        }
    }

    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Socket::Plain(stream) => stream.write_all(bytes),
            Socket::Tls(stream) => stream.write_all(bytes).and_then(|()| stream.flush()).map_err(|error| {
                // In TLS 1.3 a server refuses a client certificate after the client's handshake is done, and closes. Its alert
                // says more than the failed write.
                let alert = stream
                    .conn
                    .read_tls(&mut stream.sock)
                    .ok()
                    .and_then(|_| stream.conn.process_new_packets().err());
                alert.map_or(error, io::Error::other)
            }),
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.read(buffer),
            // Replies carry their length, so an end without `close_notify` cannot cut one short unnoticed.
            Socket::Tls(stream) => match stream.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => read,
            },
        }
    }
}

/// Tries every address of a host name.
fn open_tcp(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none() || address.contains('/') {
        let why = "write HOST:PORT, such as 127.0.0.1:7001";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for candidate in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&candidate, timeout) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}
