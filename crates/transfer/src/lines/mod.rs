//! Entries as JSON lines, for `export` and `import`. `docs/formats/export.md` has the format.
//!
//! Each line is complete and carries the version, so files can be filtered, split and joined with the usual tools.

mod collection;
mod decode;
mod encode;
mod split;
mod utf16;

#[cfg(test)]
mod tests;

pub(crate) use encode::write_bytes;
pub use encode::write_entry;

use crate::{Entry, Error, ErrorKind, Result, entry::Database};
use base64::{
    alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use split::LineSplitter;
use std::io::Read;

/// The version of the format.
const VERSION: u64 = 1;
/// Reads base64 with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Most characters of a message of the JSON parser, which quotes its input.
const MESSAGE_CHARACTERS: usize = 300;

/// The message of the JSON parser without its position: the parser counts lines too, but has seen only one.
fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let why = text.rsplit_once(" at line ").map_or(&text[..], |(why, _)| why);
    why.chars().map(|c| if c.is_control() { '?' } else { c }).take(MESSAGE_CHARACTERS).collect()
}

/// The database into which lines go.
#[derive(Clone, Copy, Debug)]
pub enum TargetDatabase {
    /// The one that the line names, else 0.
    AsNamed,
    /// This one. A line that names another one is an error.
    Only(Database),
    /// All lines of one database go into another one. Lines of several databases are an error, because their keys could collide.
    Moved {
        /// The database that the lines name. `None` until a line names one.
        from: Option<Database>,
        /// Where they go.
        to: Database,
    },
}

impl TargetDatabase {
    fn place(&mut self, named: Option<Database>) -> Result<Database, String> {
        match (self, named) {
            (TargetDatabase::AsNamed, _) => Ok(named.unwrap_or_default()),
            (TargetDatabase::Only(only), Some(named)) if named != *only => Err(format!(
                "`db` is {named}, but --server names database {only}: leave that out, or move the keys with --db {only}"
            )),
            (TargetDatabase::Only(only), _) => Ok(*only),
            (TargetDatabase::Moved { from: Some(from), .. }, Some(named)) if named != *from => {
                Err(format!("`db` is {named} after {from}, but --db takes the lines of one database only"))
            }
            (TargetDatabase::Moved { from, to }, _) => {
                *from = from.or(named);
                Ok(*to)
            }
        }
    }
}

/// The entries of a file. An error names its line.
pub struct LineReader<R> {
    lines: LineSplitter<R>,
    target: TargetDatabase,
}

impl<R: Read> LineReader<R> {
    /// A reader at the first line.
    pub fn new(input: R, target: TargetDatabase) -> LineReader<R> {
        LineReader { lines: LineSplitter::new(input), target }
    }

    /// The number of the last line that was read, from 1.
    pub fn line_number(&self) -> u64 {
        self.lines.number()
    }

    fn read(&mut self) -> Result<Option<Entry>, String> {
        self.lines.next_line()?.map(|line| decode::parse_entry(line, &mut self.target)).transpose()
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
