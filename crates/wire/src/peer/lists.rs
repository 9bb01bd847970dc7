//! The scope of a list of keys, and the answer.

use super::{
    field::{Field, fields},
    parts::{Fixed, Key, List},
};
use crate::limits::{LIST_KEYS, LIST_SLOTS};
use alloc::{boxed::Box, vec::Vec};
use clockwise_core::{
    base::varint::{Malformed, Reader},
    protocol::message::{KeyCursor, KeyList, ListEnd},
    protocol::request::{ListKind, ListScope, NameFilter},
    records::counts::{DatabaseCounts, KeyTally},
    records::key::{Database, Databases},
    records::{point::Point, slot::Slot},
    time::hlc::Hlc,
};

/// The first byte has the kind above two bits for the form of the databases.
impl Field for ListScope {
    type Value = ListScope;

    fn put(scope: &ListScope, out: &mut Vec<u8>) {
        let (form, database) = match scope.databases {
            Databases::All(None) => (0, None),
            Databases::One(database) => (1, Some(database)),
            Databases::All(namespace) => (2, Some(Database::ZERO.within(namespace))),
        };
        out.push((scope.kind as u8) << 2 | form);
        database.iter().for_each(|database| Database::put(database, out));
    }

    fn get(reader: &mut Reader) -> Result<ListScope, Malformed> {
        let (first, kinds) = (reader.u8()?, [ListKind::Live, ListKind::Stored, ListKind::Tally]);
        let databases = match (first & 3, (first & 3 > 0).then(|| Database::get(reader)).transpose()?) {
            (0 | 1, database) => database.into(),
            (2, Some(it)) if it.number() == 0 && it.namespace().is_some() => Databases::All(it.namespace()),
            _ => return Err(Malformed),
        };
        Ok(ListScope { databases, kind: *kinds.get(usize::from(first >> 2)).ok_or(Malformed)? })
    }
}

fields! {
    KeyTally { keys: DatabaseCounts, expiring: DatabaseCounts, bytes: u64, digest: Option<u128>, open: Option<(Hlc, Hlc)> }
}

fields! { NameFilter { prefix: Key, infix: Key, after: Key } }

/// 0 for a refusal. Before a list 1, plus 1 if its tally follows, plus 2 if its last key does.
pub(super) struct ListAnswer;

type ListedKeys = List<(Key, Fixed<u64>), LIST_KEYS>;

impl Field for ListAnswer {
    type Value = Option<KeyList>;

    fn put(list: &Option<KeyList>, out: &mut Vec<u8>) {
        let Some(list @ KeyList { keys, lacking, tally, .. }) = list else { return out.push(0) };
        let last = list.last();
        out.push(1 + u8::from(tally.is_some()) + 2 * u8::from(last.is_some()));
        ListedKeys::put(keys, out);
        Option::<Point>::put(&list.upto(), out);
        List::<Slot, LIST_SLOTS>::put(lacking, out);
        tally.iter().for_each(|tally| KeyTally::put(tally, out));
        last.iter().for_each(|last| Key::put(last, out));
    }

    fn get(reader: &mut Reader) -> Result<Option<KeyList>, Malformed> {
        let form = match reader.u8()? {
            0 => return Ok(None),
            form @ 1..=4 => form,
            _ => return Err(Malformed),
        };
        let (keys, upto) = (ListedKeys::get(reader)?, Option::<Point>::get(reader)?);
        let lacking = List::<Slot, LIST_SLOTS>::get(reader)?;
        let tally = (form % 2 == 0).then(|| KeyTally::get(reader).map(Box::new)).transpose()?;
        let end = match (upto, form > 2) {
            (None, false) => ListEnd::Complete,
            (None, true) => ListEnd::More(KeyCursor::Last(Key::get(reader)?)),
            (Some(point), false) => ListEnd::More(KeyCursor::Before(point)),
            (Some(_), true) => return Err(Malformed),
        };
        Ok(Some(KeyList { keys, end, lacking, tally }))
    }
}
