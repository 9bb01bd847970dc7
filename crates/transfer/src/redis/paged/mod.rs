//! Reads a value in pages, because the source has no room for it in one reply.
//!
//! Pages are of different moments, so a second pass confirms the first. `WATCH` would need another right, and a later check would
//! take it for a command of the application.

mod pager;
mod stream;

pub(super) use pager::{FRAME_BYTES, Unread};

use super::{plain, server::RedisServer};
use crate::{
    Value,
    paging::NextPage,
    parts::{PartJoiner, without_repeats},
    skipped::SkipReason,
};
use clockwise_commands::{
    collection::{Collection, ValueType},
    rdb::ItemsError,
};
use clockwise_wire::resp::Reply;
use pager::{Pager, digits, number_in, strings_in};

/// Attempts to read a string or list while it does not change.
const ATTEMPTS: usize = 3;

/// A key that is read in pages.
pub(super) struct PagedKey<'a> {
    pub(super) server: &'a mut RedisServer,
    pub(super) name: &'a [u8],
    pub(super) kind: ValueType,
    /// The longest string that is copied.
    pub(super) string_bytes: usize,
}

impl PagedKey<'_> {
    /// Fails if even the smallest pages of a collection with this memory are too large.
    pub(super) fn require_room(&mut self, bytes: u64, items: u64) -> Result<(), Unread> {
        // A scan answers a packed collection whole.
        let is_packed = matches!(self.kind, ValueType::Hash | ValueType::Set | ValueType::SortedSet)
            && matches!(
                &self.server.optional_text(&[b"OBJECT", b"ENCODING", self.name])?[..],
                "listpack" | "listpackex" | "ziplist" | "intset"
            );
        let page_bytes = if is_packed { bytes } else { bytes.checked_div(items).unwrap_or(0) };
        match self.server.headroom()?.takes_undivided(page_bytes) {
            true => Ok(()),
            false => Err(Unread::Skipped(SkipReason::NoHeadroom)),
        }
    }

    /// Reads the value, and tells whether a second pass has found the same. If not, the value still has each item that was there
    /// throughout. That does not hold for a string or list, whose positions shift.
    pub(super) fn read_confirmed(&mut self) -> Result<(Value, bool), Unread> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let value = self.read()?;
            let again = match self.kind {
                // Elements that were appended since do not matter.
                ValueType::List => list(&mut Pager::new(self.server, self.name), value.items() as u64)?,
                _ => self.read()?,
            };
            let is_same = value.equals(&again)?;
            if is_same || attempts == ATTEMPTS || !matches!(self.kind, ValueType::String | ValueType::List) {
                return Ok((value, is_same));
            }
        }
    }

    /// One pass.
    pub(super) fn read(&mut self) -> Result<Value, Unread> {
        let pager = &mut Pager::new(self.server, self.name);
        match self.kind {
            ValueType::String => string(pager, self.string_bytes),
            ValueType::List => list(pager, u64::MAX),
            ValueType::Hash => scan(pager, self.kind, "HSCAN"),
            ValueType::Set => scan(pager, self.kind, "SSCAN"),
            ValueType::SortedSet => scan(pager, self.kind, "ZSCAN"),
            ValueType::Stream => stream::read(pager),
        }
    }
}

fn string(pager: &mut Pager<'_>, most_bytes: usize) -> Result<Value, Unread> {
    let mut all = Vec::new();
    loop {
        let (start, count) = (all.len() as u64, pager.page_bytes()?);
        let reply = pager.call("GETRANGE", &[&digits(start), &digits(start + count - 1)])?;
        let page = reply.as_bytes().ok_or_else(|| pager.strange("GETRANGE"))?;
        all.extend_from_slice(page);
        if all.is_empty() || all.len() > most_bytes {
            return Err(Unread::Replaced);
        }
        if (page.len() as u64) < count {
            return Ok(Value::String(all.into()));
        }
    }
}

fn list(pager: &mut Pager<'_>, most_items: u64) -> Result<Value, Unread> {
    let length = number_in(&pager.call("LLEN", &[])?).ok_or_else(|| pager.strange("LLEN"))?.min(most_items);
    let (mut parts, mut start) = (PartJoiner::default(), 0);
    while start < length {
        let end = length.min(start + pager.next_count_in_order()?);
        let page = pager.array("LRANGE", &[&digits(start), &digits(end - 1)])?;
        if page.is_empty() {
            break;
        }
        parts.push(items(pager, ValueType::List, &page, "LRANGE")?);
        start += page.len() as u64;
    }
    parts.finish().ok_or(Unread::Replaced)
}

fn scan(pager: &mut Pager<'_>, kind: ValueType, command: &str) -> Result<Value, Unread> {
    let (mut parts, mut cursor) = (PartJoiner::default(), digits(0));
    loop {
        let count = digits(pager.next_count()?);
        let [Reply::Bulk(next), Reply::Array(page)] =
            &pager.array(command, &[&cursor, b"COUNT", &count])?[..]
        else {
            return Err(pager.strange(command));
        };
        if !page.is_empty() {
            parts.push(items(pager, kind, page, command)?);
        }
        match NextPage::of_scan(next) {
            NextPage::At(next) => cursor = next.to_vec(),
            // A scan repeats items when the table shrinks.
            NextPage::Complete => return Ok(without_repeats(parts.finish().ok_or(Unread::Replaced)?)?),
        }
    }
}

fn items(
    pager: &mut Pager<'_>,
    kind: ValueType,
    page: &[Reply],
    command: &str,
) -> Result<Collection, Unread> {
    pager.note(page, if matches!(kind, ValueType::Hash | ValueType::SortedSet) { 2 } else { 1 });
    let strings = strings_in(page).ok_or_else(|| pager.strange(command))?;
    if kind == ValueType::Hash && plain::has_expiring_fields(pager.server, pager.name, &strings)? {
        return Err(Unread::Skipped(SkipReason::FieldExpiry));
    }
    plain::collect(kind, &strings).map_err(|error| match error {
        ItemsError::StringTooLong => Unread::Skipped(SkipReason::ItemTooLong),
        ItemsError::TooLarge => Unread::Skipped(SkipReason::NoHeadroom),
        _ => pager.strange(command),
    })
}
