//! Sockets with a time limit.

use super::HANG_GUARD;
use std::{
    io::{self, Read},
    net::{SocketAddr, TcpStream},
};

/// Connects. Each read and write fails after [`HANG_GUARD`].
pub fn socket(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(HANG_GUARD))?;
    socket.set_write_timeout(Some(HANG_GUARD))?;
    Ok(socket)
}

/// Like [`Read::read`], but tries again after a signal: the end of another test's child process can interrupt a read
/// with a time limit.
pub fn read_some(stream: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match stream.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
