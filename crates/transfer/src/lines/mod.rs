//! Entries as JSON lines, for `export` and `import`. `docs/internals/formats/export.md` has the format.
//!
//! Each line is complete and carries the version, so files can be filtered, split and joined with the usual tools. Only the lines of one
//! very large collection must stay together.

mod collection;
mod decode;
mod encode;
mod export;
mod long;
mod output;
mod split;
mod stream;
mod utf8;

#[cfg(test)]
mod tests;

pub use encode::write_entry;
pub(crate) use encode::write_key;
pub use export::write_all;
pub use output::LineOutput;
pub(crate) use utf8::Utf8Reader;

use crate::{Entry, Result, Sibling, Value, entry::Database, err, parts::PartJoiner};
use base64::{
    alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use clockwise_core::limits::STRING_BYTES;
use split::LineSplitter;
use std::io::Read;

/// The version of the format.
const VERSION: u64 = clockwise_commands::line::VERSION as u64;
/// Reads base64 with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Most characters of a message of the JSON parser, which quotes its input.
const MESSAGE_CHARACTERS: usize = 300;
pub(crate) const ZERO_BYTES: &str =
    "it has zero bytes, as UTF-16 without a byte-order mark: save the file as UTF-8";

/// The message of the JSON parser without its position: the parser counts lines too, but has seen only one.
fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let why = text.rsplit_once(" at line ").map_or(&text[..], |(why, _)| why);
    why.chars().map(|c| if c.is_control() { '?' } else { c }).take(MESSAGE_CHARACTERS).collect()
}

/// Which of the lines of its key a line is, from 1.
#[derive(Clone, Copy, PartialEq, Eq)]
struct PartNumber {
    part: u64,
    parts: u64,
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
    pub(crate) fn place(&mut self, named: Option<Database>) -> Result<Database, String> {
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
    string_bytes: usize,
}

impl<R: Read> LineReader<R> {
    /// A reader at the first line.
    pub fn new(input: R, target: TargetDatabase) -> LineReader<R> {
        LineReader { lines: LineSplitter::new(input), target, string_bytes: STRING_BYTES }
    }

    /// Sets the longest string that a line may have.
    pub(crate) fn with_string_bytes(self, string_bytes: usize) -> LineReader<R> {
        LineReader { string_bytes, ..self }
    }

    fn read(&mut self) -> Result<Option<Entry>, String> {
        let Some((mut entry, PartNumber { part, parts })) = self.read_line()? else { return Ok(None) };
        let missing = |part, entry: &Entry| {
            format!(
                "part {part} of {parts} of key {} is missing: keep the parts together and in order",
                entry.key
            )
        };
        if part != 1 {
            return Err(missing(1, &entry));
        }
        let mut leading = PartJoiner::default();
        for part in 2..=parts {
            let [
                Sibling {
                    value: items @ (Value::Collection(_) | Value::Spooled(_)), expires_ms: None, ..
                },
            ] = &entry.siblings[..]
            else {
                return Err("a part before the last has one collection, and no expiry".to_owned());
            };
            leading.push_all(items).map_err(|error| error.message)?;
            entry = match self.read_line()? {
                Some((next, number)) if next.key == entry.key && number == (PartNumber { part, parts }) => {
                    next
                }
                _ => return Err(missing(part, &entry)),
            };
        }
        if !leading.prepend_to(&mut entry.siblings).map_err(|error| error.message)? {
            return Err("the parts have different types".to_owned());
        }
        Ok(Some(entry))
    }

    fn read_line(&mut self) -> Result<Option<(Entry, PartNumber)>, String> {
        let Some(line) = self.lines.next_line(self.string_bytes)? else { return Ok(None) };
        let (mut entry, number) = decode::parse_entry(line, &mut self.target, self.string_bytes)
            .map_err(|why| if line.contains('\0') { ZERO_BYTES.to_owned() } else { why })?;
        self.lines.take_moved().restore(&mut entry.siblings)?;
        Ok(Some((entry, number)))
    }
}

impl<R: Read> Iterator for LineReader<R> {
    type Item = Result<Entry>;

    fn next(&mut self) -> Option<Result<Entry>> {
        self.read().map_err(|why| err!(Invalid, "line {}: {why}", self.lines.number())).transpose()
    }
}
