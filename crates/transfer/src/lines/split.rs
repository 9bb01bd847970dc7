//! Splits a text file into lines, as editors and shells of any system save it.

use super::{long::MovedItems, utf16::Utf8Reader};
use clockwise_commands::limits::WHOLE_BYTES;
use std::io::{self, BufRead, BufReader, Read};

/// Longest line, in bytes, without the items that were moved out of it.
pub(super) const LINE_BYTES: usize = if cfg!(test) { 32 * 1024 * 1024 } else { 5 * WHOLE_BYTES };
/// Longest line that does not begin like an object. It ends the reading of a wrong file early.
const STRANGE_LINE_BYTES: usize = 32 * 1024 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;
/// The first bytes of compressed files, with the program that unpacks them.
const PACKED: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "zcat"),
    (b"\x28\xb5\x2f\xfd", "zstdcat"),
    (b"\xfd7zXZ", "xzcat"),
    (b"PK\x03\x04", "unzip -p"),
];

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
    pub(super) fn next_line(&mut self) -> Result<Option<&str>, String> {
        loop {
            if !self.read_line()? {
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
        // Files that were joined have byte-order marks in the middle, and DOS ends a file with Ctrl-Z.
        let is_blank = |c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{1a}');
        std::str::from_utf8(&self.line).map(|text| text.trim_matches(is_blank)).map_err(|error| {
            match PACKED.iter().find(|(start, _)| self.number == 1 && self.line.starts_with(start)) {
                Some((_, program)) => format!("the file is compressed: use `{program} FILE | clockwise import -`"),
                None => format!(
                    "byte {} is not UTF-8: save the file as UTF-8, and give other bytes as `value_base64` or `key_base64`",
                    error.valid_up_to() + 1
                ),
            }
        })
    }

    /// Reads a line without its end. Returns false at the end of the input.
    fn read_line(&mut self) -> Result<bool, String> {
        self.line.clear();
        self.take_moved();
        self.line.shrink_to(STRANGE_LINE_BYTES);
        self.number += 1;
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
            self.line.extend_from_slice(part);
            self.moved.shorten(&mut self.line);
            self.follows_return = end.is_some_and(|end| buffer[end] == b'\r');
            let taken = part.len() + usize::from(end.is_some());
            self.input.consume(taken);
            if end.is_some() {
                return Ok(true);
            }
        }
    }
}
