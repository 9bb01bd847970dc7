//! An input that can be read only once, kept so that it can be read again.

use super::Spool;
use crate::{Error, ErrorKind, Result};
use bytes::{Buf, Bytes};
use std::io::{self, Read};

const BLOCK_BYTES: usize = 1024 * 1024;
/// Most blocks that are kept in memory if the temporary file fails.
const BLOCKS_IN_MEMORY: usize = 256;

/// All bytes of an input.
#[derive(Debug)]
pub struct SpooledInput {
    blocks: Spool,
    /// Their number.
    pub bytes: u64,
}

impl SpooledInput {
    /// Reads the input to its end. `on_bytes` gets the length of each block.
    pub fn read(mut input: impl Read, on_bytes: impl Fn(u64)) -> Result<SpooledInput> {
        let failed = |message| Error { kind: ErrorKind::Local, message };
        let (mut spooled, mut block) = (SpooledInput { blocks: Spool::default(), bytes: 0 }, Vec::new());
        loop {
            block.clear();
            let read = input.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block);
            let count = read.map_err(|error| failed(error.to_string()))? as u64;
            if count == 0 {
                return Ok(spooled);
            }
            spooled.blocks.push(&block);
            spooled.bytes += count;
            on_bytes(count);
            if spooled.blocks.len_in_memory() > BLOCKS_IN_MEMORY {
                let why =
                    "no temporary file can hold it until it is checked: set TMPDIR, or save it as a file";
                return Err(failed(why.to_owned()));
            }
        }
    }

    /// Reads it from the start.
    pub fn reader(&self) -> impl Read + '_ {
        BlockReader { blocks: &self.blocks, next: 0, rest: Bytes::new() }
    }
}

struct BlockReader<'a> {
    blocks: &'a Spool,
    next: usize,
    rest: Bytes,
}

impl Read for BlockReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && self.next < self.blocks.len() {
            self.rest = self.blocks.get(self.next).map_err(|error| io::Error::other(error.message))?;
            self.next += 1;
        }
        (&mut self.rest).reader().read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_of_several_blocks_can_be_read_twice() {
        let bytes = Vec::from_iter((0..2 * BLOCK_BYTES + 7).map(|at| (at % 251) as u8));
        let spooled = SpooledInput::read(&bytes[..], |_| {}).unwrap();
        for _ in 0..2 {
            let mut read = Vec::new();
            spooled.reader().read_to_end(&mut read).unwrap();
            assert!(read == bytes && spooled.bytes == bytes.len() as u64);
        }
    }
}
