//! Finds the delimiter and the header in the start of a file, and the columns in the header.

use super::{
    options::TableOptions,
    rows::{Dialect, Row, RowReader},
};
use std::cmp::Reverse;

/// The header is looked for in this many bytes, ...
pub(super) const SAMPLE_BYTES: u64 = 1024 * 1024;
/// ... and in this many rows.
const SAMPLE_ROWS: usize = 100;
const DELIMITERS: &[u8] = b",;\t|";
/// As many as a spreadsheet has.
const COLUMNS: usize = 16_384;
/// Most characters of a row in a message.
const SHOWN_CHARACTERS: usize = 400;

/// A name without what may stand around it. Joined files have a byte-order mark before each header.
pub(super) fn bare(name: &str) -> &str {
    name.trim_matches(|it: char| it.is_whitespace() || it == '\u{feff}' || it == '"')
}

/// The one spelling of a name: ` Unit Price` is `unit_price`.
fn plain(name: &str) -> String {
    Vec::from_iter(bare(name).split_whitespace()).join("_").to_lowercase()
}

/// The filled cells of a row, for a message.
pub(super) fn shown(row: &Row) -> String {
    let all = Vec::from_iter(row.filled().take(SHOWN_CHARACTERS).map(|cell| format!("{cell:?}"))).join(", ");
    let end = all.floor_char_boundary(SHOWN_CHARACTERS);
    format!("{}{}", &all[..end], if end < all.len() { "..." } else { "" })
}

/// The first rows of a file, if it had this dialect.
struct Sample {
    dialect: Dialect,
    rows: Vec<Row>,
    error: Option<String>,
}

fn samples(text: &[u8], delimiter: Option<u8>, dialect: Dialect) -> Vec<Sample> {
    let delimiter = match text {
        [b's', b'e', b'p', b'=', declared, b'\r' | b'\n', ..] => delimiter.or(Some(*declared)),
        _ => delimiter,
    };
    let sample = |&delimiter: &u8| {
        let mut sample = Sample { dialect: Dialect { delimiter, ..dialect }, rows: Vec::new(), error: None };
        let (mut reader, mut row) = (RowReader::new(text, sample.dialect), Row::default());
        while sample.rows.len() < SAMPLE_ROWS && sample.error.is_none() {
            match reader.read(&mut row) {
                Ok(true) => sample.rows.push(row.clone()),
                Ok(false) => break,
                Err(why) => sample.error = Some(format!("line {}: {why}", row.line)),
            }
        }
        sample
    };
    delimiter.as_ref().map_or(DELIMITERS, std::slice::from_ref).iter().map(sample).collect()
}

/// The row that looks most like a header: the first full one of the most usual length.
fn likely_header(samples: &[Sample]) -> Option<(Dialect, &Row)> {
    let rank = |(sample, row): &(&Sample, &Row)| {
        let alike = sample.rows.iter().filter(|it| it.cells.len() == row.cells.len()).count();
        let is_full = row.filled().count() > (row.cells.len() / 2).max(1);
        Reverse((is_full, row.filled().count() > 1, alike, row.cells.len()))
    };
    let rows = samples.iter().flat_map(|sample| sample.rows.iter().map(move |row| (sample, row)));
    rows.min_by_key(rank).map(|(sample, row)| (sample.dialect, row))
}

/// What to add, if a file that begins with this text is a table.
pub(super) fn advice(text: &[u8]) -> Option<String> {
    let samples = samples(text, None, Dialect { delimiter: b',', has_quotes: true, row_bytes: text.len() });
    let (_, row) = likely_header(&samples).filter(|(_, row)| row.cells.len() > 1 && !text.contains(&0))?;
    let first = plain(row.filled().next()?);
    let example = if first.chars().all(|it| it.is_alphanumeric() || it == '_') { &first } else { "COLUMN" };
    Some(format!(
        "this is a CSV file with the columns {}. Say how its keys are named, such as --key-template 'item:{{{example:.40}}}'. Each row then becomes a hash, or with --value COLUMN a string",
        shown(row)
    ))
}

/// The names of the columns.
pub(super) struct Header {
    /// Its line is 0 if the names are not from the file.
    pub row: Row,
    /// The [plain] names, up to the last column that has one.
    pub names: Vec<String>,
    /// A space follows each delimiter, so spaces around cells are layout.
    pub is_padded: bool,
}

impl Header {
    pub(super) fn new(row: Row) -> Header {
        let mut names = Vec::from_iter(row.cells.iter().take(COLUMNS + 1).map(plain));
        while names.pop_if(|name| name.is_empty()).is_some() {}
        let is_padded = names.len() > 1 && (1..names.len()).all(|at| row.cells[at].starts_with(' '));
        Header { row, names, is_padded }
    }

    /// The first row that has all columns that the options name.
    pub(super) fn find(
        text: &[u8],
        options: &TableOptions,
        row_bytes: usize,
    ) -> Result<(Dialect, Header), String> {
        let dialect = Dialect { delimiter: b',', has_quotes: options.has_quotes, row_bytes };
        let samples = samples(text, options.delimiter, dialect);
        let likely = likely_header(&samples);
        let has_all = |header: &Header| options.named().all(|name| header.names.contains(&plain(name)));
        let first = |it: &Sample| Some((it.dialect, it.rows.iter().cloned().map(Header::new).find(has_all)?));
        let found = match &options.columns[..] {
            [] => {
                samples.iter().filter_map(first).min_by_key(|(_, it)| (it.row.line, Reverse(it.names.len())))
            }
            names => {
                let row = Row { cells: names.iter().map(|name| name.trim()).collect(), ..Row::default() };
                let fits =
                    |it: &&Sample| it.rows.first().is_some_and(|first| first.cells.len() == names.len());
                let mut fitting = samples.iter().filter(fits);
                let sample = fitting.next().unwrap_or(&samples[0]);
                if names.len() > 1 && fitting.next().is_some() {
                    return Err("several delimiters fit its first row: give --delimiter".to_owned());
                }
                Some((sample.dialect, Header::new(row)))
            }
        };
        let error = samples.iter().filter_map(|it| it.error.clone()).next_back();
        match (found, likely, error) {
            (Some((_, it)), ..) if it.names.len() > COLUMNS => {
                Err(format!("it has more than {COLUMNS} columns"))
            }
            (Some(found), ..) => Ok(found),
            _ if text.contains(&0) => Err(crate::lines::ZERO_BYTES.to_owned()),
            (_, likely, Some(error)) if likely.is_none_or(|(_, row)| row.filled().count() < 2) => Err(error),
            (_, None, _) => Err("it is empty: check that the command that made it has succeeded".to_owned()),
            (_, Some((_, row)), _) => {
                let header = Header::new(row.clone());
                let missing =
                    options.named().find_map(|name| header.position(name).err()).unwrap_or_default();
                Err(format!("{missing}. If that is no header, give --columns or --delimiter"))
            }
        }
    }

    /// The position of the only column with this name.
    pub(super) fn position(&self, name: &str) -> Result<usize, String> {
        let wanted = plain(name);
        let mut found = (0..self.names.len()).filter(|at| self.names[*at] == wanted);
        let place =
            || if self.row.line == 0 { "--columns".to_owned() } else { format!("line {}", self.row.line) };
        match (found.next(), found.next()) {
            (Some(at), None) => Ok(at),
            (Some(a), Some(b)) => Err(format!(
                "{} names the columns {} and {} both {wanted:?}: rename one",
                place(),
                a + 1,
                b + 1
            )),
            _ => Err(format!("there is no column {name:?}: {} has {}", place(), shown(&self.row))),
        }
    }
}
