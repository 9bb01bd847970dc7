//! What the user says about a table.

use super::template::Template;
use encoding_rs::Encoding;

/// Reads a duration, and returns its milliseconds.
pub type ParseDuration = fn(&str) -> Result<u64, String>;

/// What the template of an expiry gives.
#[derive(Clone, Copy, Debug)]
pub enum RowExpiry {
    /// A time to live, from when the row is read.
    After(ParseDuration),
    /// A point in time.
    At,
}

/// What becomes of a row that begins with a word such as "Total".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Totals {
    /// It is an error.
    Refuse,
    /// It is left out, and named.
    Skip,
    /// It is data.
    Keep,
}

/// How a table is read, and what its rows become.
#[derive(Clone, Debug)]
pub struct TableOptions {
    /// Must name a column.
    pub key: Template,
    /// `None`: each row is a hash.
    pub value: Option<Template>,
    /// The columns of a hash, spelt as its fields. Empty: all columns.
    pub fields: Vec<String>,
    /// `None`: the keys do not expire.
    pub expiry: Option<(Template, RowExpiry)>,
    /// How far the cluster's clock is ahead of this machine's.
    pub clock_offset_ms: i64,
    /// The names of the columns. Empty: the file has a header.
    pub columns: Vec<String>,
    /// `None`: the one that gives a header.
    pub delimiter: Option<u8>,
    /// Whether a quote at the start of a cell encloses it.
    pub has_quotes: bool,
    /// The label of the encoding. A byte-order mark overrides it.
    pub encoding: String,
    /// Whether two rows may have the same key.
    pub allows_repeats: bool,
    /// See [`Totals`].
    pub totals: Totals,
}

impl TableOptions {
    /// The names that the header must have.
    pub(super) fn named(&self) -> impl Iterator<Item = &String> {
        let templates = [Some(&self.key), self.value.as_ref(), self.expiry.as_ref().map(|it| &it.0)];
        templates.into_iter().flatten().flat_map(Template::columns).chain(&self.fields)
    }

    pub(super) fn takes_all_columns(&self) -> bool {
        self.value.is_none() && self.fields.is_empty()
    }

    pub(super) fn encoding(&self) -> Result<&'static Encoding, String> {
        Encoding::for_label_no_replacement(self.encoding.as_bytes()).ok_or_else(|| {
            format!("{:?} is no known encoding, such as windows-1252 or shift_jis", self.encoding)
        })
    }
}
