//! Writes values as JSON, for the lines of exports and change feeds. `docs/internals/formats/export.md` describes them.

use crate::{
    collection::{Collection, Item, Score, ValueType},
    stream_form::{GroupState, StreamEntry, StreamState},
};
use alloc::{format, string::String, string::ToString, vec::Vec};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_core::records::{key::Database, version::Kind};
use serde::{Deserialize, Serialize};

/// The version of the format.
pub const VERSION: u8 = 1;

/// How the strings of a value are written. All are in base64 if one of them is no text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Coding {
    is_text: bool,
}

impl Coding {
    fn of(bytes: &[u8]) -> Coding {
        Coding { is_text: clockwise_wire::text::is_text(bytes) }
    }

    fn and<'a>(self, mut strings: impl Iterator<Item = &'a [u8]>) -> Coding {
        Coding { is_text: self.is_text && strings.all(|it| Coding::of(it).is_text) }
    }

    /// For the names in a stream's groups. `None` for other types.
    pub fn of_state(state: Option<&StreamState>) -> Coding {
        let groups = state.iter().flat_map(|state| &state.groups);
        Coding { is_text: true }
            .and(groups.flat_map(|(name, group)| group.consumers.keys().chain([name])).map(|it| &it[..]))
    }

    /// The coding that also suits these items.
    #[must_use]
    pub fn and_items(self, items: &Collection) -> Coding {
        match items.kind() {
            ValueType::Stream => {
                self.and(items.iter().map_while(StreamEntry::of).flat_map(StreamEntry::strings))
            }
            ValueType::Hash => self.and(items.iter().flat_map(|item| [item.key, item.value])),
            _ => self.and(items.iter().map(|item| item.key)),
        }
    }

    fn string(self, bytes: &[u8]) -> alloc::borrow::Cow<'_, str> {
        match core::str::from_utf8(bytes) {
            Ok(text) if self.is_text => text.into(),
            _ => STANDARD.encode(bytes).into(),
        }
    }

    fn put_name(self, out: &mut Vec<u8>, name: &str) {
        ["\"", name, if self.is_text { "\":" } else { "_base64\":" }]
            .into_iter()
            .for_each(|it| out.extend(it.as_bytes()));
    }

    fn put_string(self, out: &mut Vec<u8>, bytes: &[u8]) {
        // Without an early end, the compiler tests many bytes at a time.
        let needs_escapes =
            || bytes.iter().fold(false, |found, it| found | matches!(it, ..b' ' | b'"' | b'\\'));
        match self.is_text && !needs_escapes() {
            true => [b"\"", bytes, b"\""].into_iter().for_each(|it| out.extend_from_slice(it)),
            false => put_json(out, &self.string(bytes)),
        }
    }
}

pub(crate) fn put_json(out: &mut Vec<u8>, value: &impl serde::Serialize) {
    serde_json::to_writer(out, value).expect("a vector takes all bytes");
}

/// Begins a line, up to the comma after the database.
pub fn put_start(out: &mut Vec<u8>, database: Database) {
    out.extend(b"{\"v\":");
    put_json(out, &VERSION);
    out.extend(b",\"db\":");
    put_json(out, &database.number());
    out.push(b',');
}

/// Writes `"name":"text"`, or `"name_base64":"…"` for other bytes.
pub fn put_field(out: &mut Vec<u8>, name: &str, bytes: &[u8]) {
    let coding = Coding::of(bytes);
    coding.put_name(out, name);
    coding.put_string(out, bytes);
}

/// Writes the fields of the only value, or the array `siblings`, after a comma.
pub fn put_siblings<T, E>(
    out: &mut Vec<u8>,
    siblings: &[T],
    mut put: impl FnMut(&mut Vec<u8>, &T) -> Result<(), E>,
) -> Result<(), E> {
    if let [only] = siblings {
        out.push(b',');
        return put(out, only);
    }
    for (at, sibling) in siblings.iter().enumerate() {
        out.extend(if at == 0 { &b",\"siblings\":[{"[..] } else { b"},{" });
        put(out, sibling)?;
    }
    out.extend(b"}]");
    Ok(())
}

/// Writes the field before a value, with its comma.
pub fn put_type(out: &mut Vec<u8>, kind: ValueType) {
    ["\"type\":\"", kind.name(), "\","].into_iter().for_each(|it| out.extend(it.as_bytes()));
}

/// Writes the fields after a value.
pub fn put_attributes(out: &mut Vec<u8>, kind: Kind, expires_ms: Option<u64>) {
    if kind == Kind::Causal {
        out.extend(b",\"kind\":\"causal\"");
    }
    if let Some(at_ms) = expires_ms {
        out.extend(b",\"expires_at_ms\":");
        put_json(out, &at_ms);
    }
}

/// Writes the value of a collection, whose items may come in several parts.
#[derive(Debug)]
pub struct ItemWriter {
    kind: ValueType,
    coding: Coding,
    is_empty: bool,
}

impl ItemWriter {
    /// Writes the name of the field.
    pub fn begin(out: &mut Vec<u8>, kind: ValueType, coding: Coding) -> ItemWriter {
        coding.put_name(out, "value");
        out.push(if kind == ValueType::Hash { b'{' } else { b'[' });
        ItemWriter { kind, coding, is_empty: true }
    }

    /// Writes further items. Of a stream, only the entries.
    pub fn put(&mut self, out: &mut Vec<u8>, items: &Collection) {
        for item in
            items.iter().take_while(|it| self.kind != ValueType::Stream || StreamEntry::of(*it).is_some())
        {
            out.extend((!core::mem::take(&mut self.is_empty)).then_some(b','));
            put_item(out, self.kind, item, self.coding);
        }
    }

    /// Ends the value. The state of a stream follows as the field `stream`.
    pub fn end(self, out: &mut Vec<u8>, state: Option<&StreamState>) {
        out.push(if self.kind == ValueType::Hash { b'}' } else { b']' });
        let Some(StreamState { head, groups }) = state else { return };
        let groups = groups.iter().map(|(name, group)| GroupFields::of(name, group, self.coding)).collect();
        let (last_id, max_deleted_id) =
            (Some(head.last_id.to_string()), Some(head.max_deleted_id.to_string()));
        out.extend(b",\"stream\":");
        put_json(out, &StreamFields { last_id, max_deleted_id, entries_added: head.entries_added, groups });
    }
}

fn put_item(out: &mut Vec<u8>, kind: ValueType, item: Item<'_>, coding: Coding) {
    match (kind, (kind == ValueType::Stream).then(|| StreamEntry::of(item)).flatten()) {
        (_, Some(entry)) => {
            out.extend(format!("{{\"id\":\"{}\",\"fields\":", entry.id).as_bytes());
            put_json(out, &Vec::from_iter(entry.strings().map(|it| coding.string(it))));
            out.push(b'}');
        }
        (ValueType::Hash, _) => {
            coding.put_string(out, item.key);
            out.push(b':');
            coding.put_string(out, item.value);
        }
        (ValueType::SortedSet, _) => {
            out.extend(b"{\"member\":");
            coding.put_string(out, item.key);
            // JSON has no infinite numbers.
            let (quote, score): (_, String) =
                (if item.score().is_finite() { "" } else { "\"" }, Score::text(item.score()));
            [",\"score\":", quote, &score, quote, "}"].into_iter().for_each(|it| out.extend(it.as_bytes()));
        }
        _ => coding.put_string(out, item.key),
    }
}

/// The field `stream`.
#[allow(missing_docs, reason = "the format describes the fields")]
#[derive(Debug, Serialize, Deserialize, Default, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct StreamFields {
    pub last_id: Option<String>,
    pub max_deleted_id: Option<String>,
    pub entries_added: u64,
    pub groups: Vec<GroupFields>,
}

#[allow(missing_docs, reason = "the format describes the fields")]
#[derive(Debug, Serialize, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct GroupFields {
    pub name: String,
    pub last_id: String,
    pub entries_read: Option<u64>,
    #[serde(default)]
    pub consumers: Vec<ConsumerFields>,
    #[serde(default)]
    pub pending: Vec<PendingFields>,
}

#[allow(missing_docs, reason = "the format describes the fields")]
#[derive(Debug, Serialize, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct ConsumerFields {
    pub name: String,
    pub seen_ms: u64,
    pub active_ms: Option<u64>,
}

#[allow(missing_docs, reason = "the format describes the fields")]
#[derive(Debug, Serialize, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct PendingFields {
    pub id: String,
    pub consumer: String,
    pub delivered_ms: u64,
    pub deliveries: u64,
}

impl GroupFields {
    fn of(name: &[u8], group: &GroupState, coding: Coding) -> GroupFields {
        let string = |bytes: &[u8]| coding.string(bytes).into_owned();
        let consumers = group.consumers.iter().map(|(name, it)| ConsumerFields {
            name: string(name),
            seen_ms: it.seen_ms,
            active_ms: it.active_ms,
        });
        let pending = group.pending.iter().map(|(id, it)| PendingFields {
            id: id.to_string(),
            consumer: string(&it.consumer),
            delivered_ms: it.delivered_ms,
            deliveries: it.deliveries,
        });
        GroupFields {
            name: string(name),
            last_id: group.position.last_id.to_string(),
            entries_read: group.position.entries_read,
            consumers: consumers.collect(),
            pending: pending.collect(),
        }
    }
}
