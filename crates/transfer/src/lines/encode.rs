//! Writes an entry as one line, or as several if no reader takes its collection in one.

use super::{PartNumber, VERSION};
use crate::{Entry, Kind, Sibling, Value, entry::take_leading_parts};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_admin::view::is_text;
use clockwise_commands::{
    collection::{Collection, Score, ValueType},
    limits::{UNDIVIDED_BYTES, WHOLE_BYTES},
};
use std::io::{self, Write};

/// Writes the lines of an entry, with their line feeds.
pub fn write_entry(out: &mut impl Write, entry: &Entry) -> io::Result<()> {
    if entry.bytes() > WHOLE_BYTES {
        write_parts(out, entry.clone(), UNDIVIDED_BYTES)
    } else {
        write_line(out, entry, None)
    }
}

pub(super) fn write_parts(out: &mut impl Write, mut entry: Entry, part_bytes: usize) -> io::Result<()> {
    let leading = take_leading_parts(&mut entry.siblings, part_bytes);
    let (parts, key) = (leading.len() as u64 + 1, entry.key.clone());
    let lines = leading.into_iter().map(|items| Entry::single(key.clone(), Value::Collection(items), None));
    (1..)
        .zip(lines.chain([entry]))
        .try_for_each(|(part, line)| write_line(out, &line, Some(PartNumber { part, parts })))
}

fn write_line(out: &mut impl Write, entry: &Entry, number: Option<PartNumber>) -> io::Result<()> {
    write!(out, "{{\"v\":{VERSION},\"db\":{},", entry.key.database())?;
    write_bytes(out, "key", entry.key.name())?;
    if let Some(PartNumber { part, parts }) = number {
        write!(out, ",\"part\":{part},\"parts\":{parts}")?;
    }
    if let [only] = &entry.siblings[..] {
        out.write_all(b",")?;
        write_sibling(out, only)?;
    } else {
        out.write_all(b",\"siblings\":[")?;
        for (at, sibling) in entry.siblings.iter().enumerate() {
            out.write_all(if at == 0 { b"{" } else { b",{" })?;
            write_sibling(out, sibling)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"]")?;
    }
    out.write_all(b"}\n")
}

fn write_sibling(out: &mut impl Write, sibling: &Sibling) -> io::Result<()> {
    write!(out, "\"type\":\"{}\",", sibling.value.type_name())?;
    match &sibling.value {
        Value::String(bytes) => write_bytes(out, "value", bytes)?,
        Value::Collection(collection) => write_collection(out, collection)?,
    }
    if sibling.kind == Kind::Causal {
        out.write_all(b",\"kind\":\"causal\"")?;
    }
    sibling.expires_ms.map_or(Ok(()), |at_ms| write!(out, ",\"expires_at_ms\":{at_ms}"))
}

/// Writes `"value":…`, or `"value_base64":…` with all strings in base64 if one of them is no text.
fn write_collection(out: &mut impl Write, collection: &Collection) -> io::Result<()> {
    let kind = collection.kind();
    let is_hash = kind == ValueType::Hash;
    let as_text = collection.iter().all(|item| is_text(item.key) && (!is_hash || is_text(item.value)));
    write!(out, "\"value{}\":{}", if as_text { "" } else { "_base64" }, if is_hash { '{' } else { '[' })?;
    for (at, item) in collection.iter().enumerate() {
        if at > 0 {
            out.write_all(b",")?;
        }
        if kind == ValueType::SortedSet {
            out.write_all(b"{\"member\":")?;
        }
        write_string(out, item.key, as_text)?;
        if is_hash {
            out.write_all(b":")?;
            write_string(out, item.value, as_text)?;
        } else if kind == ValueType::SortedSet {
            // JSON has no infinite numbers.
            let quote = if item.score().is_finite() { "" } else { "\"" };
            write!(out, ",\"score\":{quote}{}{quote}}}", Score::text(item.score()))?;
        }
    }
    out.write_all(if is_hash { b"}" } else { b"]" })
}

/// Writes `"name":"text"`, or `"name_base64":"…"` for other bytes.
pub(crate) fn write_bytes(out: &mut impl Write, name: &str, bytes: &[u8]) -> io::Result<()> {
    let as_text = is_text(bytes);
    write!(out, "\"{name}{}\":", if as_text { "" } else { "_base64" })?;
    write_string(out, bytes, as_text)
}

/// Writes a JSON string: the text itself, or base64.
fn write_string(out: &mut impl Write, bytes: &[u8], as_text: bool) -> io::Result<()> {
    match as_text {
        true => Ok(serde_json::to_writer(out, std::str::from_utf8(bytes).map_err(io::Error::other)?)?),
        false => write!(out, "\"{}\"", STANDARD.encode(bytes)),
    }
}
