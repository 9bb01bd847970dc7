//! Reads the lengths and strings of a file, and can keep a limited piece of what it passes for a decoder.

use bytes::Bytes;
use clockwise_commands::rdb::{PayloadError, bare_string, extend_checksum};
use std::io::{self, BufRead, BufReader, Read};

/// The longest piece, with its strings decompressed.
pub(super) const PIECE_BYTES: usize = 32 * 1024 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;
/// Three bytes of LZF stand for at most 264.
const LZF_GROWTH: u64 = 88;

/// The error says why the rest of the file cannot be read.
pub(super) type Parsed<T = ()> = Result<T, String>;

pub(super) fn damaged(why: &str) -> String {
    format!("the file is damaged: {why}")
}

pub(super) struct RdbInput<'a> {
    reader: BufReader<Box<dyn Read + 'a>>,
    position: u64,
    checksum: u64,
    /// `None`: no piece is kept, or it has grown too long.
    piece: Option<Vec<u8>>,
    piece_bytes: u64,
    most_piece_bytes: usize,
}

impl<'a> RdbInput<'a> {
    pub(super) fn new(input: Box<dyn Read + 'a>) -> RdbInput<'a> {
        let reader = BufReader::with_capacity(BUFFER_BYTES, input);
        RdbInput {
            reader,
            position: 0,
            checksum: 0,
            piece: None,
            piece_bytes: 0,
            most_piece_bytes: PIECE_BYTES,
        }
    }

    /// How many bytes were read.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// The checksum of those bytes.
    pub(super) fn checksum(&self) -> u64 {
        self.checksum
    }

    pub(super) fn begin_piece(&mut self, is_kept: bool) {
        (self.piece, self.piece_bytes, self.most_piece_bytes) = (is_kept.then(Vec::new), 0, PIECE_BYTES);
    }

    /// The length of the piece so far, with its strings decompressed.
    pub(super) fn piece_bytes(&self) -> u64 {
        self.piece_bytes
    }

    pub(super) fn take_piece(&mut self) -> Option<Vec<u8>> {
        self.piece.take()
    }

    fn grow_piece(&mut self, bytes: u64) {
        self.piece_bytes = self.piece_bytes.saturating_add(bytes);
        if self.piece_bytes > self.most_piece_bytes as u64 {
            self.piece = None;
        }
    }

    /// Visits up to `count` bytes. Returns false if the file has fewer.
    pub(super) fn visit(&mut self, mut count: u64, mut visit: impl FnMut(&[u8])) -> Parsed<bool> {
        self.grow_piece(count);
        while count > 0 {
            let bytes = match self.reader.fill_buf() {
                Ok([]) => return Ok(false),
                Ok(buffer) => &buffer[..count.min(buffer.len() as u64) as usize],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.to_string()),
            };
            visit(bytes);
            self.checksum = extend_checksum(self.checksum, bytes);
            if let Some(piece) = &mut self.piece {
                piece.extend_from_slice(bytes);
            }
            let taken = bytes.len();
            self.reader.consume(taken);
            self.position += taken as u64;
            count -= taken as u64;
        }
        Ok(true)
    }

    fn require(&mut self, count: u64, visit: impl FnMut(&[u8])) -> Parsed {
        if self.visit(count, visit)? {
            Ok(())
        } else {
            Err("the file is cut off, or a length in it is damaged".to_owned())
        }
    }

    pub(super) fn pass(&mut self, count: u64) -> Parsed {
        self.require(count, |_| {})
    }

    pub(super) fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        let (mut array, mut filled) = ([0; N], 0);
        self.require(N as u64, |bytes| {
            array[filled..][..bytes.len()].copy_from_slice(bytes);
            filled += bytes.len();
        })?;
        Ok(array)
    }

    pub(super) fn byte(&mut self) -> Parsed<u8> {
        self.array().map(|[byte]| byte)
    }

    /// A length, a count or another number.
    pub(super) fn number(&mut self) -> Parsed<u64> {
        let first = self.byte()?;
        self.number_after(first)
    }

    fn number_after(&mut self, first: u8) -> Parsed<u64> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(damaged("a length has an unknown form")),
        })
    }

    pub(super) fn pass_numbers(&mut self, count: u64) -> Parsed {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// Reads a count, and calls `pass` that often.
    pub(super) fn pass_counted(&mut self, mut pass: impl FnMut(&mut Self) -> Parsed) -> Parsed {
        (0..self.number()?).try_for_each(|_| pass(self))
    }

    /// Returns the length that the string has when it is decompressed.
    pub(super) fn pass_string(&mut self) -> Parsed<u64> {
        let (stored, full) = match self.byte()? {
            integer @ 0xc0..=0xc2 => (1 << (integer - 0xc0), None),
            0xc3 => (self.number()?, Some(self.number()?)),
            first => (self.number_after(first)?, None),
        };
        let full = full.unwrap_or(stored);
        if full / LZF_GROWTH > stored {
            return Err(damaged("a compressed string has an impossible length"));
        }
        self.grow_piece(full.saturating_sub(stored));
        self.pass(stored).map(|()| full)
    }

    pub(super) fn pass_strings(&mut self, count: u64) -> Parsed {
        (0..count).try_for_each(|_| self.pass_string().map(drop))
    }

    /// A string outside any piece. The inner error is the length of one that is too long for a value.
    pub(super) fn string(&mut self) -> Parsed<Result<Bytes, u64>> {
        self.string_up_to(clockwise_core::limits::VALUE_BYTES)
    }

    /// The same with another limit.
    pub(super) fn string_up_to(&mut self, most_bytes: usize) -> Parsed<Result<Bytes, u64>> {
        self.begin_piece(true);
        // With room for the header, and for a compression that has made the string longer.
        self.most_piece_bytes = most_bytes + most_bytes / 8;
        let length = self.pass_string()?;
        match self
            .take_piece()
            .map(|piece| bare_string(&piece, most_bytes).map(|it| Bytes::copy_from_slice(&it)))
        {
            Some(Ok(string)) => Ok(Ok(string)),
            None | Some(Err(PayloadError::StringTooLong)) => Ok(Err(length)),
            Some(_) => Err(damaged("a string cannot be decompressed")),
        }
    }
}
