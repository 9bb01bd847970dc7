//! A stream in a line: its entries are the value, and the field `stream` has its last id and its groups.

use super::{BASE64, cause};
use crate::{Value, parts::PartJoiner};
use base64::Engine;
use bytes::Bytes;
use clockwise_commands::{
    collection::Collection,
    limits::WHOLE_BYTES,
    line::{ConsumerFields, GroupFields, PendingFields, StreamFields},
    stream_form::{
        ConsumerTimes, GroupPosition, GroupState, PendingEntry, StreamBuilder, StreamEntry, StreamHead,
        StreamId, StreamState,
    },
};
use serde::Deserialize;
use std::{collections::BTreeMap, fmt::Display};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = r#"an object such as {"id":"1-0","fields":["field","value"]}"#)]
struct EntryFields {
    id: String,
    fields: Vec<String>,
}

fn entries(items: &Collection) -> impl Iterator<Item = StreamEntry<'_>> {
    items.iter().map_while(StreamEntry::of)
}

fn parse_group(group: GroupFields, is_base64: bool) -> Result<(Bytes, GroupState), String> {
    let consumers = unique(group.consumers, |ConsumerFields { name, seen_ms, active_ms }| {
        Ok((parse_string(name, is_base64)?, ConsumerTimes { seen_ms, active_ms }))
    })?;
    let pending = unique(group.pending, |PendingFields { id, consumer, delivered_ms, deliveries }| {
        Ok((
            parse_id(&id)?,
            PendingEntry { consumer: parse_string(consumer, is_base64)?, delivered_ms, deliveries },
        ))
    })?;
    let position = GroupPosition { last_id: parse_id(&group.last_id)?, entries_read: group.entries_read };
    Ok((parse_string(group.name, is_base64)?, GroupState { position, consumers, pending }))
}

/// Makes a stream of the arrays in which its entries come.
pub(super) struct StreamParser {
    builder: StreamBuilder,
    /// The head, as far as the entries tell it.
    head: StreamHead,
    parts: PartJoiner,
}

impl StreamParser {
    pub(super) fn new() -> StreamParser {
        StreamParser {
            builder: StreamBuilder::new(WHOLE_BYTES),
            head: StreamHead::default(),
            parts: PartJoiner::default(),
        }
    }

    /// Takes the JSON text of an array of entries.
    pub(super) fn push_json(&mut self, json: &str, is_base64: bool) -> Result<(), String> {
        let all: Vec<EntryFields> = serde_json::from_str(json).map_err(|error| invalid(cause(&error)))?;
        for EntryFields { id, fields } in all {
            let strings: Vec<_> =
                fields.into_iter().map(|it| parse_string(it, is_base64)).collect::<Result<_, _>>()?;
            self.push(parse_id(&id)?, strings.iter().map(|it| &it[..]))?;
        }
        self.parts.push(self.builder.take_part());
        Ok(())
    }

    fn push<'s>(&mut self, id: StreamId, strings: impl Iterator<Item = &'s [u8]>) -> Result<(), String> {
        (self.head.last_id, self.head.entries_added) = (id, self.head.entries_added + 1);
        self.builder.push(id, strings).map_err(invalid)
    }

    /// Ends with the field `stream`.
    pub(super) fn finish(self, fields: StreamFields, is_base64: bool) -> Result<Value, String> {
        let id_or = |text: Option<String>, default| text.as_deref().map_or(Ok(default), parse_id);
        let head = StreamHead {
            last_id: id_or(fields.last_id, self.head.last_id)?,
            max_deleted_id: id_or(fields.max_deleted_id, StreamId::default())?,
            entries_added: fields.entries_added,
        };
        self.finish_with(StreamState {
            head,
            groups: unique(fields.groups, |it| parse_group(it, is_base64))?,
        })
    }

    /// Ends with the stream in the rest of a long line.
    pub(super) fn prepend_to(mut self, rest: &Value) -> Result<Value, String> {
        for block in rest.blocks() {
            entries(&block.map_err(invalid)?).try_for_each(|entry| self.push(entry.id, entry.strings()))?;
        }
        self.finish_with(rest.stream_state().map_err(invalid)?.expect("the rest is a stream"))
    }

    fn finish_with(mut self, mut state: StreamState) -> Result<Value, String> {
        state.head.entries_added = state.head.entries_added.max(self.head.entries_added);
        self.parts.push(self.builder.finish(&state).map_err(invalid)?);
        Ok(self.parts.finish().expect("the parts have one type"))
    }
}

fn unique<T, K: Ord, V>(
    all: Vec<T>,
    parse: impl Fn(T) -> Result<(K, V), String>,
) -> Result<BTreeMap<K, V>, String> {
    let (count, parsed) = (all.len(), all.into_iter().map(parse).collect::<Result<BTreeMap<K, V>, _>>()?);
    if parsed.len() == count {
        Ok(parsed)
    } else {
        Err(invalid("a group, consumer or pending entry is there twice"))
    }
}

fn parse_id(text: &str) -> Result<StreamId, String> {
    StreamId::parse(text.as_bytes()).ok_or_else(|| invalid(r#"an id must look like "1700000000000-0""#))
}

fn parse_string(text: String, is_base64: bool) -> Result<Bytes, String> {
    let bytes = if is_base64 { BASE64.decode(text) } else { Ok(text.into_bytes()) };
    bytes.map(Bytes::from).map_err(|error| invalid(format_args!("a string is not base64: {error}")))
}

fn invalid(why: impl Display) -> String {
    format!("in the stream: {why}")
}
