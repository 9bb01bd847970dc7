//! Converts UTF-16 to UTF-8 while reading. Windows PowerShell saves the output of a program as UTF-16.

use std::io::{self, BufReader, Read};

/// Stands for a broken UTF-16 character. No UTF-8 text has this byte, so the error is reported with its line.
const BROKEN: u8 = 0xFF;

#[derive(Clone, Copy)]
enum TextEncoding {
    Undetected,
    Utf8,
    /// With the function that makes a unit of two bytes.
    Utf16(fn([u8; 2]) -> u16),
}

/// Passes UTF-8 on, and converts input that begins like UTF-16.
pub(super) struct Utf8Reader<R> {
    input: BufReader<R>,
    encoding: TextEncoding,
    /// Converted bytes that were not returned yet.
    pending: Vec<u8>,
}

impl<R: Read> Utf8Reader<R> {
    pub(super) fn new(input: R) -> Utf8Reader<R> {
        Utf8Reader { input: BufReader::new(input), encoding: TextEncoding::Undetected, pending: Vec::new() }
    }

    /// The next two bytes. Only the end of the input makes them fewer.
    fn pair(&mut self) -> io::Result<([u8; 2], usize)> {
        let (mut pair, mut count) = ([0; 2], 0);
        while count < pair.len() {
            match self.input.read(&mut pair[count..]) {
                Ok(0) => break,
                Ok(more) => count += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok((pair, count))
    }

    /// A byte-order mark tells UTF-16. So does a zero byte, because JSON begins with ASCII.
    fn detect(&mut self) -> io::Result<()> {
        let (pair, count) = self.pair()?;
        self.encoding = match pair[..count] {
            [0xFF, 0xFE] | [1..0x80, 0] => TextEncoding::Utf16(u16::from_le_bytes),
            [0xFE, 0xFF] | [0, 1..0x80] => TextEncoding::Utf16(u16::from_be_bytes),
            _ => TextEncoding::Utf8,
        };
        match self.encoding {
            TextEncoding::Utf16(unit) => self.push(&[unit(pair)]),
            _ => self.pending.extend_from_slice(&pair[..count]),
        }
        Ok(())
    }

    /// Converts characters until about `bytes` are pending.
    fn convert(&mut self, unit: fn([u8; 2]) -> u16, bytes: usize) -> io::Result<()> {
        while self.pending.len() < bytes {
            let first = match self.pair()? {
                (_, 0) => break,
                (pair, 2) => unit(pair),
                _ => {
                    self.pending.push(BROKEN);
                    break;
                }
            };
            if (0xD800..0xDC00).contains(&first) {
                let second = unit(self.pair()?.0);
                self.push(&[first, second]);
            } else {
                self.push(&[first]);
            }
        }
        Ok(())
    }

    fn push(&mut self, units: &[u16]) {
        for character in char::decode_utf16(units.iter().copied()) {
            match character {
                Ok(character) => {
                    self.pending.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes())
                }
                Err(_) => self.pending.push(BROKEN),
            }
        }
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let TextEncoding::Undetected = self.encoding {
            self.detect()?;
        }
        match self.encoding {
            TextEncoding::Utf16(unit) => self.convert(unit, buffer.len())?,
            _ if self.pending.is_empty() => return self.input.read(buffer),
            _ => {}
        }
        let count = self.pending.len().min(buffer.len());
        buffer[..count].copy_from_slice(&self.pending[..count]);
        self.pending.drain(..count);
        Ok(count)
    }
}
