//! The command that reads a page of each type of collection, and its reply as JSON.

use super::preview::beginning;
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_commands::collection::ValueType;
use clockwise_wire::{decimal, resp::Reply};
use serde_json::{Value, json};
use std::slice;

/// The most bytes of all strings of a page, ...
pub(super) const SHOWN_BYTES: usize = 256 * 1024;
/// ... of one string, ...
const STRING_BYTES: usize = 64 * 1024;
/// ... and of the name of a consumer group.
const GROUP_NAME_BYTES: usize = 256;
/// The most fields and values that are shown of a stream's entry.
const ENTRY_STRINGS: usize = 200;

/// Where a page begins: the id of a stream's entry, or else the cursor of a scan and an index.
#[derive(Clone, Copy, Default)]
pub(super) struct PageCursor(u64, u64);

impl PageCursor {
    pub(super) fn text(self) -> String {
        format!("{:016x}{:016x}", self.0, self.1)
    }

    pub(super) fn parse(text: &[u8]) -> Option<PageCursor> {
        let both = u128::from_str_radix(str::from_utf8(text).ok()?, 16).ok()?;
        Some(PageCursor((both >> 64) as u64, both as u64)).filter(|cursor| cursor.text().as_bytes() == text)
    }
}

#[derive(Clone, Copy)]
pub(super) struct PageQuery {
    pub(super) kind: ValueType,
    /// The number of all elements.
    pub(super) length: usize,
    /// A scan of such a collection ignores its count, and answers all elements.
    pub(super) is_inline: bool,
    pub(super) from: PageCursor,
    pub(super) count: usize,
}

#[derive(Default)]
pub(super) struct ElementPage {
    pub(super) elements: Vec<Value>,
    pub(super) next: Option<PageCursor>,
}

/// The index, score or id of an element, and its strings.
type PageRow<'a> = (Option<String>, &'a [Reply]);

impl PageQuery {
    fn index(&self) -> usize {
        self.from.1.min(self.length as u64) as usize
    }

    /// The name of the command, and the words after the key.
    pub(super) fn command(&self) -> (&'static str, String) {
        let (PageCursor(major, minor), count) = (self.from, self.count);
        let (first, last) = (self.index(), self.index() + count - 1);
        match self.kind {
            ValueType::Hash => ("hscan", format!("{major} count {count}")),
            ValueType::Set => ("sscan", format!("{major} count {count}")),
            ValueType::SortedSet => ("zrange", format!("{first} {last} withscores")),
            // The further entry is the beginning of the next page.
            ValueType::Stream => ("xrange", format!("{major}-{minor} + count {}", count + 1)),
            ValueType::List | ValueType::String => ("lrange", format!("{first} {last}")),
        }
    }

    /// `None`: the reply is not one of the command.
    pub(super) fn page(&self, reply: &Reply) -> Option<ElementPage> {
        let end = self.index() + self.count;
        let mut next = (end < self.length).then_some(PageCursor(0, end as u64));
        let rows: Vec<PageRow<'_>> = match (self.kind, reply) {
            (ValueType::Hash | ValueType::Set, _) => {
                let [cursor, strings] = reply.as_elements()? else { return None };
                let width = if self.kind == ValueType::Hash { 2 } else { 1 };
                let rows = strings.as_elements()?.chunks(width).map(|strings| (None, strings));
                let cursor = decimal::parse_u64(cursor.as_bytes()?)?;
                if self.is_inline && cursor == 0 {
                    rows.skip(self.index()).take(self.count).collect()
                } else {
                    next = (cursor != 0).then_some(PageCursor(cursor, 0));
                    rows.collect()
                }
            }
            (ValueType::Stream, _) => {
                let mut rows: Vec<_> = reply.as_elements()?.iter().map(entry).collect::<Option<_>>()?;
                next = rows.get(self.count).and_then(|(id, _)| {
                    let (ms, sequence) = id.as_ref()?.split_once('-')?;
                    Some(PageCursor(ms.parse().ok()?, sequence.parse().ok()?))
                });
                rows.truncate(self.count);
                rows
            }
            (_, Reply::Pairs(pairs)) => {
                pairs.iter().map(|(member, score)| (text(score), slice::from_ref(member))).collect()
            }
            _ => {
                (self.index()..).map(|at| Some(at.to_string())).zip(reply.as_elements()?.chunks(1)).collect()
            }
        };
        Some(ElementPage { elements: elements(&rows), next })
    }
}

fn entry(reply: &Reply) -> Option<PageRow<'_>> {
    let [id, strings] = reply.as_elements()? else { return None };
    Some((text(id), strings.as_elements()?))
}

fn text(reply: &Reply) -> Option<String> {
    let bytes = if let Reply::Double(digits) = reply { digits } else { reply.as_bytes()? };
    Some(String::from_utf8_lossy(bytes).into_owned())
}

/// Cuts the longest strings until all fit.
fn elements(rows: &[PageRow<'_>]) -> Vec<Value> {
    fn shown(strings: &[Reply]) -> impl Iterator<Item = &[u8]> {
        strings.iter().take(ENTRY_STRINGS).filter_map(Reply::as_bytes)
    }
    let mut limit = STRING_BYTES;
    while rows.iter().flat_map(|row| shown(row.1)).map(|it| it.len().min(limit)).sum::<usize>() > SHOWN_BYTES
    {
        limit /= 2;
    }
    let element = |(position, all): &PageRow<'_>| {
        let strings: Value = shown(all).map(|it| string(it, limit)).collect();
        json!({ "position": position, "strings": strings, "cut": all.len() > ENTRY_STRINGS })
    };
    rows.iter().map(element).collect()
}

fn string(whole: &[u8], limit: usize) -> Value {
    let (value, bytes) = beginning(whole, limit);
    json!({ "value": value, "base64": STANDARD.encode(bytes), "cut": bytes.len() < whole.len() })
}

/// A group of `XINFO GROUPS`.
pub(super) fn group(reply: &Reply) -> Value {
    let number =
        |name: &[u8]| if let Some(Reply::Integer(it)) = reply.field(name) { Some(*it) } else { None };
    json!({
        "name": string(reply.field(b"name").and_then(Reply::as_bytes).unwrap_or_default(), GROUP_NAME_BYTES),
        "consumers": number(b"consumers"),
        "pending": number(b"pending"),
        "lag": number(b"lag"),
        "last_delivered_id": reply.field(b"last-delivered-id").and_then(text),
    })
}
