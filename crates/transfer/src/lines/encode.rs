//! Writes an entry as one line, or as several if no reader takes its collection in one.

use super::{PartNumber, VERSION, stream::write_stream};
use crate::{
    Entry, Kind, Sibling, Value,
    parts::{divide, first_collection},
    spooled::{regroup, sorted},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_admin::view::is_text;
use clockwise_commands::{
    collection::{Item, ItemOrder, Score, ValueType},
    limits::{UNDIVIDED_BYTES, WHOLE_BYTES},
};
use std::io::{self, Write};

/// Writes the lines of an entry, with their line feeds.
pub fn write_entry(out: &mut impl Write, entry: &Entry) -> io::Result<()> {
    if entry.siblings.iter().all(|it| !it.value.is_collection()) {
        return write_line(out, entry, None);
    }
    let mut entry = entry.clone();
    if let Some(Value::Spooled(set)) =
        first_collection(&mut entry.siblings).filter(|it| it.kind() == ValueType::Set)
    {
        *set = sorted(set, ItemOrder::Member).map_err(io::Error::other)?;
    }
    let is_stream = first_collection(&mut entry.siblings).is_some_and(|it| it.kind() == ValueType::Stream);
    if entry.bytes() > WHOLE_BYTES && !is_stream {
        write_parts(out, entry, UNDIVIDED_BYTES)
    } else {
        write_line(out, &entry, None)
    }
}

pub(super) fn write_parts(out: &mut impl Write, mut entry: Entry, part_bytes: usize) -> io::Result<()> {
    let parts =
        first_collection(&mut entry.siblings).map_or(1, |all| regroup(all.blocks(), part_bytes).count());
    let mut number = PartNumber { part: 1, parts: parts as u64 };
    let written = divide(&mut entry.siblings, part_bytes, |items| {
        write_line(out, &Entry::single(entry.key.clone(), Value::Collection(items), None), Some(number))?;
        number.part += 1;
        Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
    });
    written.map_err(|error| error.downcast().map_or_else(io::Error::other, |error| *error))?;
    write_line(out, &entry, Some(number))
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
    write_texts(out, &["\"type\":\"", sibling.value.type_name(), "\","])?;
    match &sibling.value {
        Value::String(bytes) => write_bytes(out, "value", bytes)?,
        collection => write_collection(out, collection)?,
    }
    if sibling.kind == Kind::Causal {
        out.write_all(b",\"kind\":\"causal\"")?;
    }
    sibling.expires_ms.map_or(Ok(()), |at_ms| write!(out, ",\"expires_at_ms\":{at_ms}"))
}

/// Writes `"value":…`, or `"value_base64":…` with all strings in base64 if one of them is no text.
fn write_collection(out: &mut impl Write, collection: &Value) -> io::Result<()> {
    if let Some(state) = collection.stream_state().map_err(io::Error::other)? {
        return write_stream(out, collection, &state);
    }
    let kind = collection.kind();
    let is_hash = kind == ValueType::Hash;
    let blocks = || collection.blocks().map(|block| block.map_err(io::Error::other));
    let (mut as_text, mut separator) = (true, "");
    for block in blocks() {
        as_text = as_text && block?.iter().all(|item| is_text(item.key) && (!is_hash || is_text(item.value)));
    }
    write!(out, "\"value{}\":{}", if as_text { "" } else { "_base64" }, if is_hash { '{' } else { '[' })?;
    for block in blocks() {
        for item in &block? {
            out.write_all(std::mem::replace(&mut separator, ",").as_bytes())?;
            write_item(out, kind, item, as_text)?;
        }
    }
    out.write_all(if is_hash { b"}" } else { b"]" })
}

fn write_item(out: &mut impl Write, kind: ValueType, item: Item<'_>, as_text: bool) -> io::Result<()> {
    if kind == ValueType::SortedSet {
        out.write_all(b"{\"member\":")?;
    }
    write_string(out, item.key, as_text)?;
    if kind == ValueType::Hash {
        out.write_all(b":")?;
        write_string(out, item.value, as_text)?;
    } else if kind == ValueType::SortedSet {
        // JSON has no infinite numbers.
        let quote = if item.score().is_finite() { "" } else { "\"" };
        write!(out, ",\"score\":{quote}{}{quote}}}", Score::text(item.score()))?;
    }
    Ok(())
}

/// Writes `"name":"text"`, or `"name_base64":"…"` for other bytes.
pub(crate) fn write_bytes(out: &mut impl Write, name: &str, bytes: &[u8]) -> io::Result<()> {
    let as_text = is_text(bytes);
    write_texts(out, &["\"", name, if as_text { "\":" } else { "_base64\":" }])?;
    write_string(out, bytes, as_text)
}

/// Writes a JSON string: the text itself, or base64.
fn write_string(out: &mut impl Write, bytes: &[u8], as_text: bool) -> io::Result<()> {
    // Without an early end, the compiler tests many bytes at a time.
    let needs_escapes = || bytes.iter().fold(false, |found, it| found | matches!(it, ..b' ' | b'"' | b'\\'));
    match as_text {
        true if !needs_escapes() => [b"\"", bytes, b"\""].into_iter().try_for_each(|it| out.write_all(it)),
        true => Ok(serde_json::to_writer(out, std::str::from_utf8(bytes).map_err(io::Error::other)?)?),
        false => write!(out, "\"{}\"", STANDARD.encode(bytes)),
    }
}

/// Like `write!`, which takes several times as long.
fn write_texts(out: &mut impl Write, texts: &[&str]) -> io::Result<()> {
    texts.iter().try_for_each(|text| out.write_all(text.as_bytes()))
}
