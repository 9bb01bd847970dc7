//! Splits text into rows. The `csv` crate accepts any quotes, has no limit, and counts only LF, so each row is also seen as it was written.

use csv::{ReaderBuilder, StringRecord};
use std::io::{self, Read};

/// How the rows of a file are written.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub delimiter: u8,
    pub has_quotes: bool,
    pub row_bytes: usize,
}

/// A row with at least one filled cell.
#[derive(Clone, Default)]
pub(super) struct Row {
    /// Where it begins, from 1.
    pub line: u64,
    pub cells: StringRecord,
    /// It has several lines, and each has the delimiters of a whole row.
    pub may_be_several: bool,
}

impl Row {
    pub(super) fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(str::trim).filter(|cell| !cell.is_empty())
    }
}

/// Keeps what it has read since the end of the last row.
struct RecordedInput<R> {
    input: R,
    bytes: Vec<u8>,
    /// The leading bytes, which belong to finished rows.
    finished: usize,
    row_bytes: usize,
}

impl<R: Read> Read for RecordedInput<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.bytes.drain(..std::mem::take(&mut self.finished));
        if self.bytes.len() > self.row_bytes {
            let why = format!("the row has more than {} bytes, or a quote is not closed", self.row_bytes);
            return Err(io::Error::other(why));
        }
        let count = self.input.read(buffer)?;
        self.bytes.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

/// Counts line ends: LF, CRLF and CR.
#[derive(Default)]
struct LineCounter {
    ends: u64,
    follows_return: bool,
}

impl LineCounter {
    /// The number of the line behind these further bytes.
    fn pass(&mut self, bytes: &[u8]) -> u64 {
        for at in memchr::memchr2_iter(b'\r', b'\n', bytes) {
            let follows_return = if at == 0 { self.follows_return } else { bytes[at - 1] == b'\r' };
            self.ends += u64::from(bytes[at] == b'\r' || !follows_return);
        }
        self.follows_return = bytes.last().map_or(self.follows_return, |last| *last == b'\r');
        self.ends + 1
    }
}

/// The rows of UTF-8 text.
pub(super) struct RowReader<R> {
    csv: csv::Reader<RecordedInput<R>>,
    dialect: Dialect,
    lines: LineCounter,
}

impl<R: Read> RowReader<R> {
    pub(super) fn new(input: R, dialect: Dialect) -> RowReader<R> {
        let input = RecordedInput { input, bytes: Vec::new(), finished: 0, row_bytes: dialect.row_bytes };
        let mut csv = ReaderBuilder::new();
        csv.delimiter(dialect.delimiter).quoting(dialect.has_quotes).has_headers(false).flexible(true);
        RowReader { csv: csv.from_reader(input), dialect, lines: LineCounter::default() }
    }

    /// Returns false at the end of the input. After an error, `row` has its line.
    pub(super) fn read(&mut self, row: &mut Row) -> Result<bool, String> {
        while self.read_any(row)? {
            if row.filled().next().is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read_any(&mut self, row: &mut Row) -> Result<bool, String> {
        let start = self.csv.position().byte();
        let result = self.csv.read_record(&mut row.cells);
        let (length, input) = ((self.csv.position().byte() - start) as usize, self.csv.get_mut());
        let bytes = &input.bytes[input.finished..][..length];
        input.finished += length;
        let (blank, bytes) =
            bytes.split_at(bytes.iter().take_while(|it| matches!(it, b'\r' | b'\n')).count());
        row.line = self.lines.pass(blank);
        let text = match str::from_utf8(bytes) {
            Err(error) if !result.as_ref().is_err_and(csv::Error::is_io_error) => {
                row.line = self.lines.pass(&bytes[..error.valid_up_to()]);
                return Err("the text is not UTF-8: save the file as UTF-8, or give its encoding, such as --encoding windows-1252".to_owned());
            }
            text => text.unwrap_or_default(),
        };
        let has_row = result.map_err(|error| error.to_string())?;
        if self.dialect.has_quotes && text.contains('"') && !has_proper_quotes(text, &row.cells) {
            return Err("a cell begins with a quote, but does not end with it: close the quote and double those within, or give --no-quotes".to_owned());
        }
        let is_whole = |line: &str| line.split(char::from(self.dialect.delimiter)).count() == row.cells.len();
        row.may_be_several = self.lines.pass(bytes) > row.line + 1
            && row.cells.len() > 1
            && text.split(['\r', '\n']).filter(|line| !line.is_empty()).all(is_whole);
        Ok(has_row)
    }
}

/// Whether each cell that begins with a quote in `text` ends with its closing quote.
fn has_proper_quotes(text: &str, cells: &StringRecord) -> bool {
    let pass = |rest: &str, cell: &str| -> Option<usize> {
        let Some(quoted) = rest.strip_prefix('"') else { return Some(cell.len()) };
        let mut pieces = cell.split('"');
        let first = quoted.strip_prefix(pieces.next()?)?;
        let last = pieces.try_fold(first, |rest, piece| rest.strip_prefix("\"\"")?.strip_prefix(piece))?;
        Some(rest.len() - last.strip_prefix('"')?.len())
    };
    cells.iter().try_fold(0, |at, cell| Some(at + pass(text.get(at..)?, cell)? + 1)).is_some()
}
