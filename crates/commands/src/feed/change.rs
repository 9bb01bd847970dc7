//! One change of a feed, and its line of JSON. `docs/internals/formats/feed.md` describes the lines.

use crate::{
    collection::{Collection, PageContent, Root, ValueType, segments},
    limits::SEGMENT_BYTES,
    line::{self, Coding},
    stream_form::StreamState,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Dot,
    changes::{change::Entry, pages::PageId},
    records::key::{self, Database, StoredKey},
    records::slot::Slot,
    records::version::{Kind, Record},
};

/// Orders the states of one key. A record that includes another has no lower version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct FeedVersion(pub u128);

impl FeedVersion {
    /// Paxos orders all writes of a namespace, and a flush deletes by that order.
    pub(super) fn of(record: &Record, is_namespaced: bool) -> FeedVersion {
        let ranges = record.seen.ranges().iter().filter(|range| !(is_namespaced && range.actor.decides()));
        let dots = ranges.fold(0, |sum: u64, range| sum.saturating_add(range.hi - range.lo + 1));
        FeedVersion(match is_namespaced {
            true => {
                record.last_decided().map_or(0, |dot| FeedVersion::of_dot(dot).0)
                    | u128::from(dots.min(u32::MAX.into()))
            }
            false => u128::from(record.hi.0) << 64 | u128::from(dots),
        })
    }

    pub(super) fn of_dot(dot: Dot) -> FeedVersion {
        FeedVersion(u128::from(dot.actor.incarnation) << 96 | u128::from(dot.counter) << 32)
    }
}

/// What a consumer applies. Keys are stored keys.
#[derive(Clone, Debug)]
pub enum FeedChange {
    /// A key with its values, the oldest first. It has none if it is deleted.
    Key(Bytes, FeedVersion, Vec<(Entry, Kind)>),
    /// The keys of a database with lower versions are deleted.
    Flush(Database, FeedVersion),
    /// A page of the large value of this key and type. `None`: the page is deleted.
    Page(Bytes, ValueType, PageId, FeedVersion, Option<PageContent>),
    /// No key of the feed has the pages of this generation.
    TreeGone(Slot, u64),
}

impl FeedChange {
    /// The line, without a line feed. `None`: a value is damaged.
    pub fn to_line(&self) -> Option<Vec<u8>> {
        let out = &mut Vec::new();
        let version = match self {
            FeedChange::Key(key, version, values) => {
                put_key(out, "key", key)?;
                match &values[..] {
                    [] => out.extend(DELETED),
                    values => line::put_siblings(out, values, |out, (value, kind)| {
                        put_value(out, Slot::of(key), value).ok_or(())?;
                        line::put_attributes(out, *kind, value.expires_ms);
                        Ok::<(), ()>(())
                    })
                    .ok()?,
                }
                Some(version)
            }
            FeedChange::Flush(database, version) => {
                line::put_start(out, *database);
                out.extend(b"\"flushed\":true");
                Some(version)
            }
            FeedChange::Page(key, kind, page, version, content) => {
                // Another name than `key`, so that no consumer takes a page for the whole value.
                put_key(out, "owner", key)?;
                out.push(b',');
                put_tree(out, Slot::of(key), page.generation);
                out.extend(format!(",\"page\":{}", page.number).as_bytes());
                put_page(out, *kind, content.as_ref());
                Some(version)
            }
            FeedChange::TreeGone(slot, generation) => {
                out.extend(format!("{{\"v\":{},", line::VERSION).as_bytes());
                put_tree(out, *slot, *generation);
                out.extend(DELETED);
                None
            }
        };
        if let Some(version) = version {
            let mut digits = [0; 32];
            hex::encode_to_slice(version.0.to_be_bytes(), &mut digits).expect("two digits for each byte");
            [&b",\"version\":\""[..], &digits, b"\""].into_iter().for_each(|part| out.extend(part));
        }
        out.push(b'}');
        Some(core::mem::take(out))
    }
}

const DELETED: &[u8] = b",\"deleted\":true";

fn put_key(out: &mut Vec<u8>, field: &str, stored: &[u8]) -> Option<()> {
    out.reserve(stored.len() + 384);
    line::put_start(out, StoredKey::parse(stored).database()?);
    line::put_field(out, field, key::name(stored));
    Some(())
}

fn put_tree(out: &mut Vec<u8>, slot: Slot, generation: u64) {
    out.extend(format!("\"tree\":\"{}-{generation}\"", slot.number()).as_bytes());
}

fn put_pages(out: &mut Vec<u8>, numbers: &[u64]) {
    out.extend(b"\"pages\":");
    line::put_json(out, &numbers);
}

fn put_items(out: &mut Vec<u8>, items: &Collection, state: Option<&StreamState>) {
    let coding = Coding::of_state(state).and_items(items);
    let mut writer = line::ItemWriter::begin(out, items.kind(), coding);
    writer.put(out, items);
    writer.end(out, state);
}

fn put_value(out: &mut Vec<u8>, slot: Slot, value: &Entry) -> Option<()> {
    line::put_type(out, ValueType::of(value));
    if let Some(root) = Root::of(value) {
        put_tree(out, slot, root.generation());
        if root.kind() == ValueType::String {
            out.extend(format!(",\"length\":{}", root.shown_len()).as_bytes());
        }
        out.push(b',');
        put_pages(out, &PageContent::below(&root)?);
    } else if value.typed {
        let items = Collection::of(value)?;
        let state = if items.kind() == ValueType::Stream { Some(StreamState::of(&items)?) } else { None };
        put_items(out, &items, state.as_ref());
    } else {
        line::put_field(out, "value", &value.bytes);
    }
    Some(())
}

fn put_page(out: &mut Vec<u8>, kind: ValueType, content: Option<&PageContent>) {
    let Some(content) = content else { return out.extend(DELETED) };
    out.push(b',');
    line::put_type(out, kind);
    match content {
        PageContent::Pages(numbers) => put_pages(out, numbers),
        PageContent::Items(items) if kind == ValueType::String => {
            let mut bytes = segments::join(items);
            bytes.resize(items.len() * SEGMENT_BYTES, 0);
            line::put_field(out, "value", &bytes);
        }
        PageContent::Items(items) => put_items(out, items, None),
    }
}
