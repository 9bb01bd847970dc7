//! The scope of a list of keys, and the answer.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Boxed, Fixed, Key, List},
};
use crate::limits::{LIST_KEYS, LIST_SLOTS};
use alloc::vec::Vec;
use clockwise_core::{
    base::varint::{Malformed, Reader},
    protocol::message::{KeyCursor, KeyList, ListEnd, Listed},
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

fields! {
    KeyList {
        keys: List<(Key, Listed), LIST_KEYS>,
        end: ListEnd<KeyCursor>,
        lacking: List<Slot, LIST_SLOTS>,
        tally: Option<Boxed<KeyTally>>,
    }
}

variants! {
    Listed {
        0 => String(digest: Fixed<u64>),
        1 => Typed(digest: Fixed<u64>),
        2 => Undecided,
        3 => Overdue,
    }
}

variants! {
    KeyCursor {
        0 => Before(point: Point),
        1 => Last(key: Key),
    }
}
