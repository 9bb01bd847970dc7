//! Reads from sockets with a time limit. The end of another test's child process can interrupt such a read.

use std::io::{self, Read};

/// Like [`Read::read`], but tries again after a signal.
pub fn read_some(stream: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match stream.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
