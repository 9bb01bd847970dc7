//! Writes an entry as one line, or as several if no reader takes its collection in one.

use super::PartNumber;
use crate::{
    Entry, Sibling, Value,
    parts::{divide, first_collection},
    spooled::{regroup, sorted},
};
use clockwise_commands::{
    collection::{ItemOrder, ValueType},
    limits::{UNDIVIDED_BYTES, WHOLE_BYTES},
    line::{self, Coding, ItemWriter},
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

fn write_line(output: &mut impl Write, entry: &Entry, number: Option<PartNumber>) -> io::Result<()> {
    let out = &mut Vec::with_capacity(entry.bytes().min(UNDIVIDED_BYTES) + 128);
    line::put_start(out, entry.key.database());
    line::put_field(out, "key", entry.key.name());
    if let Some(PartNumber { part, parts }) = number {
        write!(out, ",\"part\":{part},\"parts\":{parts}")?;
    }
    line::put_siblings(out, &entry.siblings, |out, Sibling { value, kind, expires_ms }| {
        line::put_type(out, value.kind());
        match value {
            Value::String(bytes) => line::put_field(out, "value", bytes),
            collection => write_collection(out, output, collection)?,
        }
        line::put_attributes(out, *kind, *expires_ms);
        io::Result::Ok(())
    })?;
    out.extend(b"}\n");
    output.write_all(out)
}

/// The line so far goes to `output` after each block, because a collection may be larger than the memory.
fn write_collection(out: &mut Vec<u8>, output: &mut impl Write, collection: &Value) -> io::Result<()> {
    let state = collection.stream_state().map_err(io::Error::other)?;
    let mut blocks = collection.blocks();
    let coding =
        blocks.try_fold(Coding::of_state(state.as_ref()), |all, block| block.map(|it| all.and_items(&it)));
    let mut items = ItemWriter::begin(out, collection.kind(), coding.map_err(io::Error::other)?);
    for block in collection.blocks() {
        items.put(out, &block.map_err(io::Error::other)?);
        output.write_all(out.drain(..).as_slice())?;
    }
    items.end(out, state.as_ref());
    Ok(())
}

/// Begins a JSON object with the database and the name of a key.
pub(crate) fn write_key(
    out: &mut impl Write,
    database: impl std::fmt::Display,
    name: &[u8],
) -> io::Result<()> {
    let mut start = format!("{{\"db\":{database},").into_bytes();
    line::put_field(&mut start, "key", name);
    out.write_all(&start)
}
