//! What clients see of a collection: its elements, never its stored bytes. Of a large one they see type and length.

use clockwise_admin::view::{CollectionView, Element};
use clockwise_commands::{
    collection::{Collection, Score, ValueType},
    stream_form::StreamEntry,
};
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::resp::{Protocol, Reply, ReplyWriter};
use serde::Serialize;

/// The most bytes of the items that are shown, ...
const SHOWN_BYTES: usize = 1024 * 1024;
/// ... and the most items.
const SHOWN_ITEMS: usize = 250_000;

/// What JSON adds to an element in bytes: quotes, a comma and the padding of base64, ...
const JSON_ELEMENT_BYTES: usize = 8;
/// ... and with a score or an id also two names and the digits.
const JSON_SCORED_BYTES: usize = 48;

/// Whether a collection of this size is shown with its items.
pub(crate) fn is_shown(len: usize, item_bytes: usize) -> bool {
    len <= SHOWN_ITEMS && item_bytes <= SHOWN_BYTES
}

/// What is shown in place of the items.
#[derive(Serialize)]
pub(crate) struct CollectionSummary {
    pub(crate) r#type: &'static str,
    /// Null.
    value: (),
    pub(crate) length: usize,
    pub(crate) note: String,
}

impl CollectionSummary {
    pub(crate) fn new(kind: ValueType, length: usize, item_bytes: usize) -> CollectionSummary {
        let command = match kind {
            ValueType::Hash => "HSCAN",
            ValueType::Set => "SSCAN",
            ValueType::SortedSet => "ZRANGE",
            ValueType::Stream => "XRANGE",
            ValueType::List => "LRANGE",
            ValueType::String => "GET or GETRANGE",
        };
        let (name, most) = (kind.name(), SHOWN_BYTES >> 20);
        let note = match is_shown(length, item_bytes) {
            _ if kind == ValueType::String => format!(
                "the string has more than {} MiB, so it is not shown: read it with {command}",
                STRING_BYTES >> 20
            ),
            true => {
                format!("the items of the {name} are not shown beside a newer value, or without a quorum")
            }
            false => format!(
                "the {name} has more than {most} MiB or {SHOWN_ITEMS} items, so they are not shown: read them with {command}"
            ),
        };
        CollectionSummary { r#type: name, value: (), length, note }
    }
}

pub(crate) fn elements(collection: &Collection) -> impl Iterator<Item = Element<'_>> + Clone {
    let is_stream = collection.kind() == ValueType::Stream;
    let fields = entries(collection).take_while(move |_| is_stream).flat_map(|entry| {
        let (id, mut strings) = ((entry.id.ms, entry.id.sequence), entry.strings());
        std::iter::from_fn(move || Some(Element::EntryField(id, strings.next()?, strings.next()?)))
    });
    fields.chain(collection.iter().map_while(|item| match collection.kind() {
        ValueType::Hash => Some(Element::Field(item.key, item.value)),
        ValueType::SortedSet => Some(Element::Scored(item.key, item.score())),
        ValueType::Set | ValueType::List | ValueType::String => Some(Element::Member(item.key)),
        ValueType::Stream => None,
    }))
}

fn entries(stream: &Collection) -> impl Iterator<Item = StreamEntry<'_>> + Clone {
    stream.iter().map_while(StreamEntry::of)
}

/// The type and all elements, for JSON.
pub(crate) fn json(collection: &Collection) -> CollectionView<impl Iterator<Item = Element<'_>> + Clone> {
    CollectionView { type_name: collection.kind().name(), elements: elements(collection) }
}

/// About the most bytes that the JSON takes. An escape doubles a byte.
pub(crate) fn json_bytes(collection: &Collection) -> usize {
    let element_bytes = if matches!(collection.kind(), ValueType::SortedSet | ValueType::Stream) {
        JSON_SCORED_BYTES
    } else {
        JSON_ELEMENT_BYTES
    };
    2 * collection.stored_bytes() + element_bytes * collection.len()
}

/// Writes the reply of `HGETALL`, `SMEMBERS`, `LRANGE`, `XRANGE` or `ZRANGE … WITHSCORES` for the whole collection.
pub(crate) fn write(collection: &Collection, writer: &mut ReplyWriter<'_>) {
    let is_flat = writer.protocol() == Protocol::Resp2;
    match collection.kind() {
        ValueType::Stream => return write_entries(collection, writer),
        ValueType::Hash => writer.map(collection.len()),
        ValueType::Set => writer.set(collection.len()),
        ValueType::SortedSet if is_flat => writer.array(2 * collection.len()),
        ValueType::SortedSet | ValueType::List | ValueType::String => writer.array(collection.len()),
    }
    for element in elements(collection) {
        match element {
            Element::Field(name, value) | Element::EntryField(_, name, value) => {
                [name, value].into_iter().for_each(|part| writer.bulk(part))
            }
            Element::Member(member) => writer.bulk(member),
            Element::Scored(member, score) => {
                if !is_flat {
                    writer.array(2);
                }
                writer.bulk(member);
                writer.reply(&Reply::Double(Score::text(score).into()));
            }
        }
    }
}

fn write_entries(stream: &Collection, writer: &mut ReplyWriter<'_>) {
    writer.array(entries(stream).count());
    for entry in entries(stream) {
        writer.array(2);
        writer.bulk(entry.id.to_string().as_bytes());
        writer.array(entry.strings().len());
        entry.strings().for_each(|string| writer.bulk(string));
    }
}
