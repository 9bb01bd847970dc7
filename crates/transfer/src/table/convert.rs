//! Makes the entry of a row.

use super::{
    header::Header,
    options::{ParseDuration, RowExpiry, TableOptions},
    rows::Row,
    template::Template,
};
use crate::{
    Entry, Key, Value,
    entry::{Database, now_ms},
    utc,
};
use clockwise_commands::{
    collection::{Collection, Item, ValueType},
    limits::ITEM_BYTES,
};
use clockwise_core::limits::KEY_BYTES;

/// The templates and fields of an import, with the positions of their columns.
pub(super) struct RowConverter {
    pub key: Template<usize>,
    value: Option<Template<usize>>,
    /// The fields of a hash. Empty for a string.
    pub fields: Vec<(String, usize)>,
    expiry: Option<(Template<usize>, RowExpiry)>,
    is_padded: bool,
    clock_offset_ms: i64,
}

impl RowConverter {
    pub(super) fn new(options: &TableOptions, header: &Header) -> Result<RowConverter, String> {
        let bind = |template: &Template| template.bind(|name| header.position(name));
        let names = if options.takes_all_columns() { &header.names } else { &options.fields };
        let mut fields: Vec<(String, usize)> = Vec::new();
        for name in names.iter().map(|name| name.trim()).filter(|name| !name.is_empty()) {
            let at = header.position(name)?;
            if fields.iter().any(|field| field.1 == at) {
                return Err(format!("--fields has {name:?} twice"));
            }
            fields.push((name.to_owned(), at));
        }
        Ok(RowConverter {
            key: bind(&options.key)?,
            value: options.value.as_ref().map(bind).transpose()?,
            fields,
            expiry: options
                .expiry
                .as_ref()
                .map(|(text, kind)| bind(text).map(|it| (it, *kind)))
                .transpose()?,
            is_padded: header.is_padded,
            clock_offset_ms: options.clock_offset_ms,
        })
    }

    /// The row must have a cell for each name of the header.
    pub(super) fn entry(&self, row: &Row, database: Database, string_bytes: usize) -> Result<Entry, String> {
        let trimmed = |at: &usize| row.cells[*at].trim();
        let cell = |at: &usize| if self.is_padded { trimmed(at) } else { &row.cells[*at] };
        let within = |what: &str, text: String, most: usize| match text.len() {
            bytes if bytes > most => Err(format!("the {what} has {bytes} bytes, and the limit is {most}")),
            _ => Ok(text.into()),
        };
        if let Some(at) = self.key.columns().find(|at| trimmed(at).is_empty()) {
            return Err(format!("cell {} is empty, but the key needs it", at + 1));
        }
        let key = Key::new(database, within("key", self.key.fill(trimmed), KEY_BYTES)?);
        let value = match &self.value {
            Some(value) => Value::String(within("value", value.fill(cell), string_bytes)?),
            None => {
                let items = self
                    .fields
                    .iter()
                    .map(|(name, at)| Item { key: name.as_bytes(), value: cell(at).as_bytes() });
                let too_long = |_| format!("a cell with its name exceeds the limit of {ITEM_BYTES} bytes");
                Value::Collection(Collection::pack(ValueType::Hash, items).map_err(too_long)?)
            }
        };
        let expires_ms = match &self.expiry {
            Some((text, _))
                if text.columns().next().is_some() && text.columns().all(|at| trimmed(at).is_empty()) =>
            {
                None
            }
            Some((text, RowExpiry::After(parse))) => Some(self.after(&text.fill(trimmed), *parse)?),
            Some((text, RowExpiry::At)) => Some(moment(&text.fill(trimmed))?),
            None => None,
        };
        Ok(Entry::single(key, value, expires_ms))
    }

    fn after(&self, text: &str, parse: ParseDuration) -> Result<u64, String> {
        // Redis counts seconds and the command line milliseconds, so a bare number could be either.
        let duration_ms =
            parse(text).ok().filter(|ms| *ms > 0 && !text.ends_with(|it: char| it.is_ascii_digit()));
        let at_ms =
            duration_ms.and_then(|ms| now_ms().saturating_add_signed(self.clock_offset_ms).checked_add(ms));
        at_ms.filter(|at_ms| i64::try_from(*at_ms).is_ok()).ok_or_else(|| {
            format!("the time to live is {:?}: give more than 0 with a unit, such as 7d, or for a column of seconds --ttl '{{COLUMN}}s'. An empty cell means no expiry", start(text))
        })
    }
}

fn start(text: &str) -> &str {
    &text[..text.floor_char_boundary(60)]
}

/// A time as text, or as seconds or milliseconds since 1970. The years 2001 to 5138 tell the units apart.
fn moment(text: &str) -> Result<u64, String> {
    match text.parse::<u64>() {
        Ok(seconds @ 1_000_000_000..100_000_000_000) => Ok(seconds * 1_000),
        Ok(ms @ 1_000_000_000_000..100_000_000_000_000) => Ok(ms),
        _ => utc::parse(text).map_err(|why| {
            format!("the expiry is {:?}: {why}, or seconds or milliseconds since 1970", start(text))
        }),
    }
}
