//! Splits a text file into lines, as editors and shells of any system save it.

use super::{
    decode::{JSON_ARRAY, check_start},
    long::MovedItems,
    utf8::Utf8Reader,
};
use clockwise_commands::limits::WHOLE_BYTES;
use std::io::{self, BufRead, BufReader, Read};

/// Longest line, in bytes, without the items that were moved out of it.
pub(super) const LINE_BYTES: usize = if cfg!(test) { 32 * 1024 * 1024 } else { 5 * WHOLE_BYTES };
/// Longest line that does not begin like an object. It ends the reading of a wrong file early.
const STRANGE_LINE_BYTES: usize = 32 * 1024 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;
/// A line that grows beyond this length is parsed as far as it goes, to find a wrong one before it fills the memory.
const PREVIEW_BYTES: usize = 16 * 1024 * 1024;

/// Returns the lines that are not blank. A line ends with LF, CRLF or CR.
pub(super) struct LineSplitter<R> {
    input: BufReader<Utf8Reader<R>>,
    line: Vec<u8>,
    moved: MovedItems,
    number: u64,
    /// Whether the last line has ended with CR, so that an LF belongs to it.
    follows_return: bool,
}

impl<R: Read> LineSplitter<R> {
    pub(super) fn new(input: R) -> LineSplitter<R> {
        let input = BufReader::with_capacity(BUFFER_BYTES, Utf8Reader::new(input));
        LineSplitter {
            input,
            line: Vec::new(),
            moved: MovedItems::default(),
            number: 0,
            follows_return: false,
        }
    }

    /// The number of the last line, from 1.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// The next line that is not blank, without the blanks around it.
    pub(super) fn next_line(&mut self, string_bytes: usize) -> Result<Option<&str>, String> {
        loop {
            if !self.read_line(string_bytes)? {
                return Ok(None);
            }
            // The first byte of a usual line saves a second check of the encoding.
            if self.line.first() == Some(&b'{') || !self.text()?.is_empty() {
                return self.text().map(Some);
            }
        }
    }

    /// The items that the last line lacks.
    pub(super) fn take_moved(&mut self) -> MovedItems {
        std::mem::take(&mut self.moved)
    }

    fn text(&self) -> Result<&str, String> {
        std::str::from_utf8(&self.line).map(str::trim).map_err(|error| {
format!(
                    "byte {} is not UTF-8: save the file as UTF-8, and give other bytes as `value_base64` or `key_base64`",
                    error.valid_up_to() + 1
)
        })
    }

    /// Reads a line without its end. Returns false at the end of the input.
    fn read_line(&mut self, string_bytes: usize) -> Result<bool, String> {
        self.line.clear();
        self.take_moved();
        self.line.shrink_to(STRANGE_LINE_BYTES);
        self.number += 1;
        let mut preview_bytes = PREVIEW_BYTES;
        loop {
            let buffer = match self.input.fill_buf() {
                Ok([]) => return Ok(!self.line.is_empty()),
                Ok(buffer) => buffer,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.to_string()),
            };
            if std::mem::take(&mut self.follows_return) && buffer[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = memchr::memchr2(b'\n', b'\r', buffer);
            let part = &buffer[..end.unwrap_or(buffer.len())];
            let is_object = self.line.iter().take(16).any(|byte| *byte == b'{');
            let most = if is_object { LINE_BYTES } else { STRANGE_LINE_BYTES };
            if self.line.len() + part.len() > most {
                return Err(format!("the line is longer than {most} bytes"));
            }
            if self.line.is_empty() && part.starts_with(b"[") {
                return Err(JSON_ARRAY.to_owned());
            }
            self.line
                .try_reserve(part.len())
                .map_err(|_| "the line is too long for the memory of this process")?;
            self.line.extend_from_slice(part);
            self.moved.shorten(&mut self.line, string_bytes)?;
            if self.line.len() > preview_bytes {
                preview_bytes *= 4;
                let valid = self.line.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                check_start(valid.trim_start())?;
            }
            self.follows_return = end.is_some_and(|end| buffer[end] == b'\r');
            let taken = part.len() + usize::from(end.is_some());
            self.input.consume(taken);
            if end.is_some() {
                return Ok(true);
            }
        }
    }
}
