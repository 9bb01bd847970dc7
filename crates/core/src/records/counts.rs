//! Numbers of keys by database, so that `DBSIZE` and `INFO` read no data, and a scan skips the slots without keys of its database.
//!
//! A slot counts all its live keys. Beside that it counts its [hidden keys](crate::records::key), by database. The rest is database 0. So a
//! cluster that uses only database 0 stores nothing here. The databases of a namespace also count their bytes.

use crate::{
    base::varint::{Malformed, Reader, put_i64, put_u64},
    records::key::{Database, Databases, Namespace, StoredKey, is_hidden},
    records::tree::{Sum, lasting_change},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use core::ops::{AddAssign, Index};

/// The hidden keys of one database in one slot. A number is below zero only if damage has lost changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Row {
    /// `None`: the internal keys.
    database: Option<Database>,
    live: i64,
    /// Live keys without an expiry.
    lasting: i64,
    /// Only in a namespace.
    bytes: i64,
}

impl Row {
    /// The internal keys come last.
    fn place(&self) -> (bool, Option<Database>) {
        (self.database.is_none(), self.database)
    }
}

/// What some keys of one database of a namespace amount to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DatabaseUsage {
    pub(crate) keys: u64,
    pub(crate) expiring: u64,
    pub(crate) bytes: u64,
}

impl DatabaseUsage {
    /// Of one key with this size, which is 0 if it has no value.
    pub(crate) fn of_key(bytes: i64, expires: bool) -> DatabaseUsage {
        DatabaseUsage { keys: (bytes > 0).into(), expiring: expires.into(), bytes: bytes as u64 }
    }

    pub(crate) fn replace(&mut self, old: DatabaseUsage, new: DatabaseUsage) {
        self.keys = (self.keys + new.keys).saturating_sub(old.keys);
        self.expiring = (self.expiring + new.expiring).saturating_sub(old.expiring);
        self.bytes = (self.bytes + new.bytes).saturating_sub(old.bytes);
    }
}

/// The hidden keys of one slot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HiddenCounts {
    /// In the order of the databases. No row has only zeros.
    rows: Vec<Row>,
}

impl HiddenCounts {
    /// No hidden keys.
    pub const NONE: &'static HiddenCounts = &HiddenCounts { rows: Vec::new() };

    /// Whether nothing is counted.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Counts the change of a record, as a [`Mutation`](crate::records::storage::Mutation) describes it. Ignores keys that are not hidden.
    pub fn add(&mut self, key: &[u8], live: i8, sums: &[Sum]) {
        if !is_hidden(key) {
            return;
        }
        let database = StoredKey::parse(key).database();
        self.add_row(Row { database, live: live.into(), lasting: lasting_change(sums), bytes: 0 });
    }

    /// Counts a change of the size of a database. Ignores the sharded keyspace.
    pub fn resize(&mut self, database: Database, bytes: i64) {
        if database.namespace().is_some() {
            self.add_row(Row { database: Some(database), live: 0, lasting: 0, bytes });
        }
    }

    fn add_row(&mut self, change: Row) {
        let is_zero = |row: &Row| (row.live, row.lasting, row.bytes) == (0, 0, 0);
        if is_zero(&change) {
            return;
        }
        match self.rows.binary_search_by_key(&change.place(), Row::place) {
            Ok(at) => {
                let row = &mut self.rows[at];
                row.live = row.live.saturating_add(change.live);
                row.lasting = row.lasting.saturating_add(change.lasting);
                row.bytes = row.bytes.saturating_add(change.bytes);
                if is_zero(row) {
                    self.rows.remove(at);
                }
            }
            Err(at) => self.rows.insert(at, change),
        }
    }

    /// A removed namespace may have left keys in the slot of a later one.
    pub(crate) fn newest_namespace(&self) -> Option<crate::records::key::Namespace> {
        self.rows.iter().filter_map(|row| row.database?.namespace()).max_by_key(|it| it.id())
    }

    /// Whether a key that no client can name has a value.
    pub(crate) fn has_internal_keys(&self) -> bool {
        self.rows.iter().any(|row| row.database.is_none() && row.live != 0)
    }

    fn rows_of(&self, databases: Databases) -> impl Iterator<Item = (Database, &Row)> {
        self.rows.iter().filter_map(move |row| Some((row.database.filter(|it| databases.include(*it))?, row)))
    }

    /// The same counts, lowered to the usage that `most` gives for a database.
    pub(crate) fn capped(&self, most: impl Fn(Database) -> Option<DatabaseUsage>) -> HiddenCounts {
        let cap = |row: &Row| {
            let Some(most) = row.database.and_then(&most) else { return *row };
            let (live, expiring) =
                (row.live.min(most.keys as i64), (row.live - row.lasting).min(most.expiring as i64));
            Row { live, lasting: live - expiring, bytes: row.bytes.min(most.bytes as i64), ..*row }
        };
        HiddenCounts { rows: self.rows.iter().map(cap).collect() }
    }

    /// Whether the slot has keys of a namespace.
    pub(crate) fn has_namespace(&self) -> bool {
        self.rows.iter().any(|row| row.database.and_then(Database::namespace).is_some())
    }

    /// The size of all namespaces in the slot.
    pub(crate) fn namespace_bytes(&self) -> u64 {
        self.rows.iter().map(|row| row.bytes.max(0) as u64).fold(0, u64::saturating_add)
    }

    /// The size of a namespace.
    pub fn bytes_of(&self, namespace: Namespace) -> u64 {
        self.rows_of(Databases::All(Some(namespace)))
            .map(|(_, row)| row.bytes.max(0) as u64)
            .fold(0, u64::saturating_add)
    }

    /// The numbers of a namespace.
    pub fn tally(&self, namespace: Namespace) -> KeyTally {
        let mut tally = KeyTally { bytes: self.bytes_of(namespace), ..KeyTally::default() };
        for (database, row) in self.rows_of(Databases::All(Some(namespace))) {
            tally.keys.add(database, row.live.max(0) as u64);
            tally.expiring.add(database, row.live.saturating_sub(row.lasting).max(0) as u64);
        }
        tally
    }

    /// The live keys that are in no database.
    pub fn internal(&self) -> u64 {
        self.rows.last().filter(|row| row.database.is_none()).map_or(0, |row| row.live.max(0) as u64)
    }

    /// Whether any of those keys has no expiry.
    pub(crate) fn has_lasting_internal(&self) -> bool {
        self.rows.last().is_some_and(|row| row.database.is_none() && row.lasting > 0)
    }

    /// Adds the slot's live keys of the sharded keyspace to `counts`. `all` is their number, hidden or not.
    pub fn count_live(&self, all: u64, counts: &mut DatabaseCounts) {
        self.divide(all, |row| row.live, counts);
    }

    /// Adds the slot's keys with an expiry to `counts`. `all` is their number, hidden or not.
    pub fn count_expiring(&self, all: u64, counts: &mut DatabaseCounts) {
        self.divide(all, |row| row.live.saturating_sub(row.lasting), counts);
    }

    fn divide(&self, mut rest: u64, number: impl Fn(&Row) -> i64, counts: &mut DatabaseCounts) {
        for row in &self.rows {
            let keys = number(row).max(0) as u64;
            rest = rest.saturating_sub(keys);
            if let Some(database) = row.database.filter(|it| it.namespace().is_none()) {
                counts.add(database, keys);
            }
        }
        counts.add(Database::ZERO, rest);
    }

    /// How many of `all` live keys of the slot are in some databases.
    pub fn keys_in(&self, all: u64, databases: Databases) -> u64 {
        let live = |row: &Row| row.live.max(0) as u64;
        let rest = self.rows.iter().map(live).fold(all, u64::saturating_sub);
        let rest = if databases.include(Database::ZERO) { rest } else { 0 };
        self.rows_of(databases).map(|(_, row)| live(row)).fold(rest, u64::saturating_add)
    }

    /// Whether some databases have keys among `all` live keys of the slot.
    pub fn has_keys(&self, all: u64, databases: impl Into<Databases>) -> bool {
        self.keys_in(all, databases.into()) > 0
    }

    /// Appends the form in the commit log and in manifests.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.rows.len() as u64);
        for row in &self.rows {
            Database::encode_optional(row.database, out);
            put_i64(out, row.live);
            put_i64(out, row.lasting);
            if row.database.and_then(Database::namespace).is_some() {
                put_i64(out, row.bytes);
            }
        }
    }

    /// Reads what [`HiddenCounts::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<HiddenCounts, Malformed> {
        let mut rows: Vec<Row> = Vec::new();
        for _ in 0..reader.u64()? {
            let (database, live, lasting) =
                (Database::decode_optional(reader)?, reader.i64()?, reader.i64()?);
            let bytes = if database.and_then(Database::namespace).is_some() { reader.i64()? } else { 0 };
            let row = Row { database, live, lasting, bytes };
            if rows.last().is_some_and(|last| last.place() >= row.place()) {
                return Err(Malformed);
            }
            rows.push(row);
        }
        Ok(HiddenCounts { rows })
    }
}

/// What one owner has counted of a namespace (rule R64). Expired keys count until they are collected.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyTally {
    /// The live keys.
    pub keys: DatabaseCounts,
    /// Those with an expiry.
    pub expiring: DatabaseCounts,
    /// Their size.
    pub bytes: u64,
    /// The sum of the slot's records. `None`: it is unknown, and the numbers may be wrong.
    pub digest: Option<u128>,
    /// The earliest and the latest time of the proposals whose writes the numbers may lack.
    pub open: Option<(Hlc, Hlc)>,
}

/// A number of keys for each database of one keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DatabaseCounts(Vec<u64>);

impl DatabaseCounts {
    /// From the numbers of the databases in order. Numbers beyond the last database are ignored.
    pub fn new(numbers: &[u64]) -> DatabaseCounts {
        let mut counts = DatabaseCounts::default();
        Database::all().zip(numbers).for_each(|(database, keys)| counts.add(database, *keys));
        counts
    }

    /// The numbers in order, up to the last database that has keys.
    pub fn numbers(&self) -> &[u64] {
        &self.0
    }

    /// The keys of all databases.
    pub fn total(&self) -> u64 {
        self.0.iter().copied().fold(0, u64::saturating_add)
    }

    /// Combines the numbers of each database.
    #[must_use]
    pub fn combined(&self, other: &DatabaseCounts, combine: fn(u64, u64) -> u64) -> DatabaseCounts {
        DatabaseCounts::new(&Database::all().map(|it| combine(self[it], other[it])).collect::<Vec<_>>())
    }

    /// Counts keys of a database.
    pub fn add(&mut self, database: Database, keys: u64) {
        let at = usize::from(database.number());
        if keys > 0 {
            self.0.resize(self.0.len().max(at + 1), 0);
            self.0[at] = self.0[at].saturating_add(keys);
        }
    }
}

impl Index<Database> for DatabaseCounts {
    type Output = u64;

    fn index(&self, database: Database) -> &u64 {
        self.0.get(usize::from(database.number())).unwrap_or(&0)
    }
}

impl AddAssign<&DatabaseCounts> for DatabaseCounts {
    fn add_assign(&mut self, other: &DatabaseCounts) {
        Database::all().zip(&other.0).for_each(|(database, keys)| self.add(database, *keys));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::key::{POLICY, stored};
    use bytes::Bytes;

    #[test]
    fn namespaces_are_counted_apart_and_keep_their_bytes() {
        let namespace = Namespace::new(7, 0x0102).unwrap();
        let (database, mut hidden) = (Database::ZERO.within(Some(namespace)), HiddenCounts::default());
        hidden.add(&stored(database, "k".into()), 1, &[]);
        hidden.resize(database, 5);
        let scopes = [None, Some(namespace), Namespace::new(8, 0x0102)].map(Databases::All);
        assert_eq!(scopes.map(|it| hidden.keys_in(3, it)), [2, 1, 0]);
        let (mut sharded, mut bytes) = Default::default();
        hidden.count_live(3, &mut sharded);
        hidden.encode(&mut bytes);
        assert_eq!((sharded.total(), &bytes[..]), (2, &[1, 254, 1, 2, 0, 0, 0, 7, 0, 2, 0, 10][..]));
        assert_eq!(HiddenCounts::decode(&mut Reader::new(bytes.into())), Ok(hidden));
    }

    #[test]
    fn hidden_keys_are_taken_out_of_database_0_and_keep_their_bytes() {
        let key = |database| stored(Database::new(database).unwrap(), Bytes::from_static(b"k"));
        let (lasts, ends) = ([Sum { name: 1, value: 1 }], [Sum { name: 1, value: 1u128.wrapping_neg() }]);
        let mut hidden = HiddenCounts::default();
        for (key, live, sums) in [
            (Bytes::from_static(POLICY), 1, &lasts[..]),
            (key(0), 1, &lasts),
            (key(2), 1, &lasts),
            (key(2), 1, &[]),
            (key(5), 1, &lasts),
            (key(5), -1, &ends),
        ] {
            hidden.add(&key, live, sums);
        }
        let (mut live, mut expiring) = Default::default();
        hidden.count_live(4, &mut live);
        hidden.count_expiring(1, &mut expiring);
        assert_eq!(
            (live.numbers(), expiring.numbers(), hidden.internal()),
            (&[1, 0, 2][..], &[0, 0, 1][..], 1)
        );
        assert_eq!([0, 2, 5].map(|number| hidden.has_keys(3, Database::new(number))), [false, true, false]);

        let mut bytes = Vec::new();
        hidden.encode(&mut bytes);
        assert_eq!(bytes, [2, 2, 4, 2, 255, 2, 2]);
        let decode = |bytes: &[u8]| HiddenCounts::decode(&mut Reader::new(Bytes::copy_from_slice(bytes)));
        assert_eq!(decode(&bytes), Ok(hidden));
        assert!(decode(&[1, 16, 2, 2]).is_err() && decode(&[2, 1, 2, 2, 1, 2, 2]).is_err());
    }
}
