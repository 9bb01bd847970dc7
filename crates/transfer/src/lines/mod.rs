//! Entries as JSON lines, for `export` and `import`. `docs/formats/export.md` has the format.
//!
//! Each line is complete and carries the version, so files can be filtered, split and joined with the usual tools.

mod decode;
mod encode;
mod split;
mod utf16;

#[cfg(test)]
mod tests;

pub(crate) use encode::write_bytes;
pub use encode::write_entry;

use crate::{Entry, Error, ErrorKind, Result, entry::Database};
use split::LineSplitter;
use std::io::Read;

/// The version of the format.
const VERSION: u64 = 1;

/// The entries of a file. An error names its line.
pub struct LineReader<R> {
    lines: LineSplitter<R>,
    database: Database,
}

impl<R: Read> LineReader<R> {
    /// `database` is that of lines which name none.
    pub fn new(input: R, database: Database) -> LineReader<R> {
        LineReader { lines: LineSplitter::new(input), database }
    }

    /// The number of the last line that was read, from 1.
    pub fn line_number(&self) -> u64 {
        self.lines.number()
    }

    fn read(&mut self) -> Result<Option<Entry>, String> {
        self.lines.next_line()?.map(|line| decode::parse_entry(line, self.database)).transpose()
    }
}

impl<R: Read> Iterator for LineReader<R> {
    type Item = Result<Entry>;

    fn next(&mut self) -> Option<Result<Entry>> {
        let read = self.read();
        let named =
            |why| Error { kind: ErrorKind::Invalid, message: format!("line {}: {why}", self.line_number()) };
        read.map_err(named).transpose()
    }
}
