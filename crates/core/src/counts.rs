//! Numbers of keys by database, so that `DBSIZE` and `INFO` read no data, and a scan skips the slots without keys of its database.
//!
//! A slot counts all its live keys. Beside that it counts its [hidden keys](crate::key), by database. The rest is database 0. So a
//! cluster that uses only database 0 stores nothing here.

use crate::{
    key::{Database, StoredKey, is_hidden},
    tree::{Sum, lasting_change},
    varint::{Malformed, Reader, put_i64, put_u64},
};
use alloc::vec::Vec;
use core::ops::{AddAssign, Index};

/// The number under which keys are counted that are in no database.
const INTERNAL: u8 = 255;

/// The hidden keys of one database in one slot. A number is below zero only if damage has lost changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Row {
    /// The number of the database, or [`INTERNAL`].
    database: u8,
    live: i64,
    /// Live keys without an expiry.
    lasting: i64,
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

    /// Counts the change of a record, as a [`Mutation`](crate::storage::Mutation) describes it. Ignores keys that are not hidden.
    pub fn add(&mut self, key: &[u8], live: i8, sums: &[Sum]) {
        if !is_hidden(key) {
            return;
        }
        let database = match StoredKey::parse(key) {
            StoredKey::Client(database, _) => database.number(),
            StoredKey::Internal => INTERNAL,
        };
        let (live, lasting) = (i64::from(live), lasting_change(sums));
        match self.rows.binary_search_by_key(&database, |row| row.database) {
            Ok(at) => {
                let row = &mut self.rows[at];
                (row.live, row.lasting) =
                    (row.live.saturating_add(live), row.lasting.saturating_add(lasting));
                if (row.live, row.lasting) == (0, 0) {
                    self.rows.remove(at);
                }
            }
            Err(at) if (live, lasting) != (0, 0) => self.rows.insert(at, Row { database, live, lasting }),
            Err(_) => {}
        }
    }

    /// The live keys that are in no database.
    pub fn internal(&self) -> u64 {
        self.rows.last().filter(|row| row.database == INTERNAL).map_or(0, |row| row.live.max(0) as u64)
    }

    /// Whether any of those keys has no expiry.
    pub(crate) fn has_lasting_internal(&self) -> bool {
        self.rows.last().is_some_and(|row| row.database == INTERNAL && row.lasting > 0)
    }

    /// Adds the slot's live keys to `counts`. `all` is their number, hidden or not.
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
            if let Some(database) = Database::new(row.database) {
                counts.add(database, keys);
            }
        }
        counts.add(Database::ZERO, rest);
    }

    /// Whether a database, or with `None` any database, has keys among `all` live keys of the slot.
    pub fn has_keys(&self, all: u64, database: Option<Database>) -> bool {
        let mut counts = DatabaseCounts::default();
        self.count_live(all, &mut counts);
        database.map_or(!counts.0.is_empty(), |database| counts[database] > 0)
    }

    /// Appends the form in the commit log and in manifests.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.rows.len() as u64);
        for row in &self.rows {
            out.push(row.database);
            put_i64(out, row.live);
            put_i64(out, row.lasting);
        }
    }

    /// Reads what [`HiddenCounts::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<HiddenCounts, Malformed> {
        let mut rows: Vec<Row> = Vec::new();
        for _ in 0..reader.u64()? {
            let row = Row { database: reader.u8()?, live: reader.i64()?, lasting: reader.i64()? };
            let is_known = row.database == INTERNAL || Database::new(row.database).is_some();
            if !is_known || rows.last().is_some_and(|last| last.database >= row.database) {
                return Err(Malformed);
            }
            rows.push(row);
        }
        Ok(HiddenCounts { rows })
    }
}

/// A number of keys for each database.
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

    fn add(&mut self, database: Database, keys: u64) {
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
    use crate::key::{POLICY, stored};
    use bytes::Bytes;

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
