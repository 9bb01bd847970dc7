//! The flags of `import` for CSV and TSV files.

use clap::{
    Args,
    builder::{PathBufValueParser, TypedValueParser},
};
use clockwise::settings::parse_ms;
use clockwise_transfer::{
    Cluster,
    table::{RowExpiry, TableOptions, Template, Totals},
};
use std::path::PathBuf;

/// How a table is read, and what its rows become.
#[derive(Args)]
#[group(requires = "key_template", conflicts_with = "from")]
pub(super) struct TableFlags {
    /// Read CSV or TSV, and name the key of each row so, such as 'product:{id}'. A row becomes a hash
    #[arg(long, value_name = "TEMPLATE", value_parser = key_template)]
    key_template: Option<Template>,
    /// Store a string instead: a column, or a template such as '{price} {currency}'
    #[arg(long, value_name = "TEMPLATE")]
    value: Option<Template>,
    /// Only these columns, spelt as the fields of the hash [default: all, in lower case]
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "value")]
    fields: Vec<String>,
    /// Time to live with a unit, such as 7d, or from a column, such as '{ttl}s'
    #[arg(long, value_name = "TEMPLATE")]
    ttl: Option<Template>,
    /// When the keys expire, or a column with that: 2031-05-17T08:00Z, or seconds or milliseconds since 1970
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "ttl")]
    expires_at: Option<Template>,
    /// The names of the columns, for a file without a header
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    columns: Vec<String>,
    /// The character between cells, or tab [default: comma, semicolon, tab or |, as the header has it]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// Quotes are ordinary characters, as in many TSV files
    #[arg(long)]
    no_quotes: bool,
    /// The encoding of a file without a byte-order mark, such as windows-1252 [default: utf-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Of rows with the same key, store the last [default: they are an error]
    #[arg(long, conflicts_with = "only_missing")]
    last_wins: bool,
    /// What to do with rows that begin with "Total" or "Sum" [default: they are an error]
    #[arg(long, value_name = "WHAT", value_parser = ["skip", "keep"])]
    totals: Option<String>,
}

impl TableFlags {
    pub(super) fn is_given(&self) -> bool {
        self.key_template.is_some()
    }

    /// `None`: the input is no table. `is_validated`: an earlier pass has looked for repeated keys.
    pub(super) fn options(&self, cluster: Option<&Cluster>, is_validated: bool) -> Option<TableOptions> {
        let after = self.ttl.clone().map(|text| (text, RowExpiry::After(parse_ms)));
        Some(TableOptions {
            key: self.key_template.clone()?,
            value: self.value.clone(),
            fields: self.fields.clone(),
            clock_offset_ms: cluster.filter(|_| after.is_some()).map_or(0, Cluster::clock_offset_ms),
            expiry: after.or(self.expires_at.clone().map(|text| (text, RowExpiry::At))),
            columns: self.columns.clone(),
            delimiter: self.delimiter,
            has_quotes: !self.no_quotes,
            encoding: self.encoding.as_deref().unwrap_or("utf-8").to_owned(),
            allows_repeats: self.last_wins || is_validated,
            totals: match self.totals.as_deref() {
                None => Totals::Refuse,
                Some("skip") => Totals::Skip,
                Some(_) => Totals::Keep,
            },
        })
    }
}

fn key_template(text: &str) -> Result<Template, &'static str> {
    let template: Template = text.parse()?;
    let has_column = template.columns().next().is_some();
    has_column
        .then_some(template)
        .ok_or("name a column, as in 'product:{id}' or, as a hash tag, 'cart:{{{id}}}'")
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | br"\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("give one ASCII character, or tab"),
    }
}

/// The parser of `--key`, which every command has for TLS, and which is easily taken for the template.
pub(super) fn tls_key() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match path.to_string_lossy().contains('{') && !path.exists() {
        true => Err("--key is the file of a TLS key. The keys of a CSV file are named by --key-template"),
        false => Ok(path),
    })
}
