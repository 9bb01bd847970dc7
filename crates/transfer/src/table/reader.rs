//! Tells the rows with data from titles, further headers, totals and damaged rows.

use super::{
    convert::RowConverter,
    header::{self, Header, SAMPLE_BYTES, bare, shown},
    options::{TableOptions, Totals},
    repeats::SeenKeys,
    rows::{Row, RowReader},
};
use crate::{Result, entry::Database, err, lines::Utf8Reader, rdb::FileRecord};
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::glob::Pattern;
use encoding_rs::{Encoding, UTF_8};
use std::io::{BufReader, Cursor, Read};

/// What spreadsheets and people write before a row of sums.
const TOTALS: [&str; 9] =
    ["total", "totals", "subtotal", "grand total", "sum", "summe", "gesamt", "totale", "totaal"];

/// The start of an input as UTF-8, and the rest.
fn sample(input: impl Read, encoding: &'static Encoding) -> Result<(Vec<u8>, impl Read), String> {
    let (mut start, mut rest) = (Vec::new(), BufReader::new(Utf8Reader::with_encoding(input, encoding)));
    rest.by_ref().take(SAMPLE_BYTES).read_to_end(&mut start).map_err(|error| error.to_string())?;
    Ok((start, rest))
}

/// What to add to the command, if the input is a table. `start` gets the bytes that were read.
pub(crate) fn advice(start: &mut Vec<u8>, rest: impl Read) -> Result<Option<String>, String> {
    rest.take(SAMPLE_BYTES).read_to_end(start).map_err(|error| error.to_string())?;
    Ok(header::advice(String::from_utf8_lossy(&sample(&start[..], UTF_8)?.0).as_bytes()))
}

/// The records of a table. An error names its line.
pub(crate) struct TableReader<'a> {
    rows: RowReader<Box<dyn Read + 'a>>,
    row: Row,
    header: Header,
    converter: RowConverter,
    options: TableOptions,
    database: Database,
    pattern: Option<Pattern>,
    string_bytes: usize,
    /// The line and the length of the first row below the last header.
    first_row: Option<(u64, usize)>,
    seen: Option<SeenKeys>,
    named_doubts: Vec<&'static str>,
    /// Comes before the next row.
    queued: Option<FileRecord>,
}

impl<'a> TableReader<'a> {
    /// Finds the header.
    pub(crate) fn new(
        input: impl Read + 'a,
        options: TableOptions,
        database: Database,
        pattern: Option<Pattern>,
        string_bytes: usize,
    ) -> Result<TableReader<'a>, String> {
        let (start, rest) = sample(input, options.encoding()?)?;
        let (dialect, header) = Header::find(&start, &options, string_bytes + STRING_BYTES)?;
        Ok(TableReader {
            rows: RowReader::new(Box::new(Cursor::new(start).chain(rest)), dialect),
            row: Row::default(),
            converter: RowConverter::new(&options, &header)?,
            seen: (!options.allows_repeats).then(SeenKeys::default),
            header,
            options,
            database,
            pattern,
            string_bytes,
            first_row: None,
            named_doubts: Vec::new(),
            queued: None,
        })
    }

    /// `None`: there is nothing to say about the row.
    fn record(&mut self) -> Result<Option<FileRecord>, String> {
        let (row, line) = (&self.row, self.row.line);
        let left_out =
            |why: &str| Ok(Some(FileRecord::Warning(format!("line {line} {why}, and is left out"))));
        let first = row.filled().next().unwrap_or_default();
        if line == 1 && first.starts_with("sep=") {
            return Ok(None);
        }
        if line <= self.header.row.line {
            return Ok(self.leading_record());
        }
        if self.is_header()? {
            self.first_row = None;
            return left_out("repeats the header");
        }
        if TOTALS.iter().any(|word| word.eq_ignore_ascii_case(first.strip_suffix(':').unwrap_or(first))) {
            match self.options.totals {
                Totals::Refuse => {
                    return Err(format!(
                        "the row looks like totals ({}): give --totals skip, or --totals keep if it is data",
                        shown(row)
                    ));
                }
                Totals::Skip => return left_out("has totals"),
                Totals::Keep => {}
            }
        }
        self.check_cells()?;
        self.first_row.get_or_insert((line, row.cells.len()));
        let entry = self.converter.entry(row, self.database, self.string_bytes)?;
        if let Some(doubt) = self.doubts().find(|doubt| !self.named_doubts.contains(doubt)) {
            self.queued = Some(FileRecord::Warning(format!("line {line} is the first that {doubt}")));
            self.named_doubts.push(doubt);
        }
        if self.pattern.as_ref().is_some_and(|pattern| !pattern.matches(entry.key.name())) {
            return Ok(None);
        }
        self.seen.iter_mut().for_each(|seen| seen.add(entry.key.name().clone(), line));
        Ok(Some(FileRecord::Entry(entry)))
    }

    /// What is odd about a row that may still be right.
    fn doubts(&self) -> impl Iterator<Item = &'static str> + use<> {
        let is_float =
            |cell: &str| (cell.ends_with(".0") || cell.contains("E+")) && cell.parse::<f64>().is_ok();
        [
            (self.row.may_be_several, "has lines like rows within a cell: check its quotes"),
            (
                self.converter.key.columns().any(|at| is_float(&self.row.cells[*at])),
                "has a number such as 12.0 or 1.2E+11 in its key: check that no program has reformatted the column",
            ),
            (
                self.header.names.len() > 1 && self.row.filled().nth(1).is_none(),
                "has only one filled cell, and becomes a key: check that it is no title or note",
            ),
        ]
        .into_iter()
        .filter_map(|(applies, doubt)| applies.then_some(doubt))
    }

    /// What to say about the header, or a row above it.
    fn leading_record(&self) -> Option<FileRecord> {
        let (row, fields) = (&self.row, &self.converter.fields);
        if row.line == self.header.row.line {
            let (name, at) = fields.iter().find(|(name, at)| name != bare(&row.cells[*at]))?;
            let column = bare(&row.cells[*at]);
            let warning = format!(
                "fields are in lower case and without spaces, such as {name:?} for {column:?}: --fields gives another spelling"
            );
            return self.options.takes_all_columns().then_some(FileRecord::Warning(warning));
        }
        let what = format!("line {}, which is above the header: {}", row.line, shown(row));
        let may_be_data = row.filled().count() >= self.header.names.len().max(2);
        Some(if may_be_data {
            FileRecord::Omission(what)
        } else {
            FileRecord::Warning(format!("left out {what}"))
        })
    }

    /// Whether the row repeats the header, as in joined files. A header with other columns is an error.
    fn is_header(&self) -> Result<bool, String> {
        let (cells, names) = (&self.row.cells, &self.header.names);
        let key = self.converter.key.columns().next().map_or("", |at| bare(&self.header.row.cells[*at]));
        if !cells.iter().any(|cell| cell.len() >= key.len() && bare(cell).eq_ignore_ascii_case(key)) {
            return Ok(false);
        }
        let other = Header::new(self.row.clone()).names;
        let known = names.iter().filter(|name| !name.is_empty() && other.contains(name)).count();
        if other != *names && known > (names.len() / 2).max(1) {
            return Err(format!(
                "this is a header with other columns ({}): import each table by itself",
                shown(&self.row)
            ));
        }
        Ok(other == *names)
    }

    /// Fails unless the cells of the row line up with the header.
    fn check_cells(&self) -> Result<(), String> {
        let (cells, names) = (&self.row.cells, &self.header.names);
        if self.header.is_padded && self.options.has_quotes && cells.iter().any(|it| it.starts_with(" \"")) {
            return Err("a space stands before a quote: remove the spaces after the delimiters".to_owned());
        }
        let unequal = |other: String, length: usize| {
            let advice =
                if cells.len() > length { ": put a cell that has the delimiter into quotes" } else { "" };
            Err(format!("the number of cells is {}, but {length} in {other}{advice}", cells.len()))
        };
        let is_filled = |at: &usize| !cells[*at].trim().is_empty();
        if cells.len() < names.len() || (self.header.row.cells.len()..cells.len()).any(|at| is_filled(&at)) {
            return unequal("the header".to_owned(), names.len());
        }
        // A stray delimiter can push an empty cell off the end.
        if let Some((line, length)) = self.first_row.filter(|first| first.1 != cells.len()) {
            return unequal(format!("line {line}"), length);
        }
        let is_lost = |at: &usize| names.get(*at).is_none_or(String::is_empty) && is_filled(at);
        match (0..cells.len()).find(is_lost).filter(|_| self.options.takes_all_columns()) {
            Some(at) => Err(format!(
                "column {} has a value but no name: name it, or choose columns with --fields",
                at + 1
            )),
            None => Ok(()),
        }
    }
}

impl Iterator for TableReader<'_> {
    type Item = Result<FileRecord>;

    fn next(&mut self) -> Option<Result<FileRecord>> {
        while self.queued.is_none() {
            let record = match self.rows.read(&mut self.row) {
                Ok(false) => return self.seen.take()?.check().err().map(Err),
                read => read.and_then(|_| self.record()),
            };
            if let Some(record) = record.transpose() {
                return Some(record.map_err(|why| err!(Invalid, "line {}: {why}", self.row.line)));
            }
        }
        self.queued.take().map(Ok)
    }
}
