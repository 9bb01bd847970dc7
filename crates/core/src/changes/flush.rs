//! The flush marker: one record that deletes all older keys of some databases of a namespace, like a range tombstone (rule R88).
//!
//! Every batch of a namespace has the marker among its keys. So Paxos orders all these batches, and their dots tell which values are older
//! than a flush.

use crate::{
    base::ids::{Actor, Dot, Epoch},
    base::varint::{Malformed, Reader, put_u64},
    changes::change::Entry,
    records::counts::{DatabaseUsage, HiddenCounts},
    records::key::{Database, Databases, Namespace, StoredKey},
    records::version::Record,
};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;

const VERSION: u8 = 1;
/// Flags of a database: the cutoff follows, ...
const HAS_CUTOFF: u8 = 1;
/// ... and the usage follows.
const HAS_USAGE: u8 = 2;

/// Databases of one namespace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseSet(u16);

impl DatabaseSet {
    /// The set with these databases too.
    #[must_use]
    pub fn union(self, other: DatabaseSet) -> DatabaseSet {
        DatabaseSet(self.0 | other.0)
    }

    /// Whether the set has no database.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set has the database with this number.
    pub fn contains(self, database: Database) -> bool {
        self.0 >> database.number() & 1 == 1
    }

    /// Whether a stored key is a client's key in one of the databases.
    #[inline]
    pub fn has_key(self, key: &[u8]) -> bool {
        !self.is_empty()
            && StoredKey::parse(key)
                .database()
                .is_some_and(|it| it.namespace().is_some() && self.contains(it))
    }

    /// A change flushes the databases by writing this value to [the marker's key](crate::records::key::flush_marker). Its other writes follow the flush.
    pub fn to_request(self) -> Entry {
        Entry::string(Bytes::copy_from_slice(&self.0.to_le_bytes()), None)
    }

    pub(crate) fn of_request(entry: &Entry) -> DatabaseSet {
        DatabaseSet(entry.bytes.first_chunk().map_or(0, |bytes| u16::from_le_bytes(*bytes)))
    }
}

impl From<Databases> for DatabaseSet {
    fn from(databases: Databases) -> DatabaseSet {
        DatabaseSet(if let Databases::One(database) = databases { 1 << database.number() } else { u16::MAX })
    }
}

/// The last flush of one database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct DatabaseFlush {
    /// Values with a lower origin are deleted. `None`: the flush is a part of the batch that is being made.
    cutoff: Option<Dot>,
    /// What was written since, for as long as the owners' counters include flushed keys.
    usage: Option<DatabaseUsage>,
}

/// The flushes of a namespace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FlushMarker {
    pub(crate) namespace: Namespace,
    databases: BTreeMap<Database, DatabaseFlush>,
}

impl FlushMarker {
    pub(crate) fn new(namespace: Namespace) -> FlushMarker {
        FlushMarker { namespace, databases: BTreeMap::new() }
    }

    /// `None`: no namespace of the slot was ever flushed.
    pub fn of(record: &Record) -> Result<Option<FlushMarker>, Malformed> {
        let Some(version) = record.plain(0) else { return Ok(None) };
        let input = &mut Reader::new(version.entry().ok_or(Malformed)?.bytes);
        if input.u8()? != VERSION {
            return Err(Malformed);
        }
        let mut marker = FlushMarker::new(Database::decode(input)?.namespace().ok_or(Malformed)?);
        while input.remaining() > 0 {
            let [number, flags] = input.array()?;
            let cutoff = match flags & HAS_CUTOFF {
                0 => record.origin(version).dot,
                _ => Dot { actor: Actor::decider(Epoch(input.u32()?.into())), counter: input.u64()? },
            };
            let usage = match flags & HAS_USAGE {
                0 => None,
                _ => Some(DatabaseUsage { keys: input.u64()?, expiring: input.u64()?, bytes: input.u64()? }),
            };
            let database = Database::new(number).ok_or(Malformed)?.within(Some(marker.namespace));
            marker.databases.insert(database, DatabaseFlush { cutoff: Some(cutoff), usage });
        }
        Ok(Some(marker))
    }

    pub(crate) fn to_entry(&self) -> Entry {
        let mut out: Vec<u8> = vec![VERSION];
        Database::ZERO.within(Some(self.namespace)).encode(&mut out);
        for (database, DatabaseFlush { cutoff, usage }) in &self.databases {
            out.extend([
                database.number(),
                cutoff.map_or(0, |_| HAS_CUTOFF) | usage.map_or(0, |_| HAS_USAGE),
            ]);
            let cutoff = cutoff.iter().flat_map(|dot| [dot.actor.incarnation.into(), dot.counter]);
            let usage = usage.iter().flat_map(|it| [it.keys, it.expiring, it.bytes]);
            cutoff.chain(usage).for_each(|number| put_u64(&mut out, number));
        }
        Entry::string(out.into(), None)
    }

    /// Whether a value of this key with this origin is deleted. `None` stands for the oldest origin.
    pub(crate) fn deletes_origin(&self, key: &[u8], origin: Option<Dot>) -> bool {
        let flush = StoredKey::parse(key).database().and_then(|it| self.databases.get(&it));
        flush.is_some_and(|flush| flush.cutoff.is_none() || origin < flush.cutoff)
    }

    /// Whether a record has a value, and that value is deleted.
    pub fn deletes(&self, key: &[u8], record: &Record) -> bool {
        !record.versions.is_empty() && self.deletes_origin(key, latest_origin(record))
    }

    /// The flushed databases, each with the dot below which its values are deleted.
    pub fn cutoffs(&self) -> impl Iterator<Item = (Database, Dot)> {
        self.databases.iter().filter_map(|(database, flush)| Some((*database, flush.cutoff?)))
    }

    /// Names the last flush.
    pub(crate) fn last_cutoff(&self) -> Option<Dot> {
        self.databases.values().filter_map(|flush| flush.cutoff).max()
    }

    pub(crate) fn flush(&mut self, flushed: DatabaseSet) {
        let flush = DatabaseFlush { cutoff: None, usage: Some(DatabaseUsage::default()) };
        let flushed = Database::all().filter(|it| flushed.contains(*it));
        self.databases.extend(flushed.map(|it| (it.within(Some(self.namespace)), flush)));
    }

    /// The databases in which flushed keys may still have records with values.
    pub(crate) fn unreclaimed(&self) -> impl Iterator<Item = Database> {
        self.databases.iter().filter(|(_, flush)| flush.usage.is_some()).map(|(database, _)| *database)
    }

    /// All flushed keys have tombstones.
    pub(crate) fn note_reclaimed(&mut self) {
        self.databases.values_mut().for_each(|flush| flush.usage = None);
    }

    /// The usage in which a key counts, if the marker keeps one.
    pub(crate) fn usage_mut(&mut self, key: &[u8]) -> Option<&mut DatabaseUsage> {
        self.databases.get_mut(&StoredKey::parse(key).database()?)?.usage.as_mut()
    }

    /// An owner's counters without the flushed keys.
    pub(crate) fn discount(&self, counts: &HiddenCounts) -> HiddenCounts {
        counts.capped(|database| self.databases.get(&database)?.usage)
    }
}

/// The write that has set the value of a record, even if the value has expired.
pub(crate) fn latest_origin(record: &Record) -> Option<Dot> {
    record.versions.iter().map(|version| record.origin(version).dot).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        records::key,
        records::version::{Kind, Value, Version},
    };

    fn dot(counter: u64) -> Dot {
        Dot { actor: Actor::decider(Epoch(3)), counter }
    }

    fn decided(bytes: Bytes, counter: u64) -> Record {
        let (ctx, time, expires_ms, cmark, typed, is_found_alive) = Default::default();
        let (dot, kind, value) = (dot(counter), Kind::Register, Value::Bytes(bytes));
        Record {
            versions: vec![Version { dot, ctx, time, expires_ms, kind, cmark, value, typed, is_found_alive }],
            ..Record::default()
        }
    }

    #[test]
    fn a_marker_keeps_its_bytes_and_takes_its_cutoff_from_its_decision() {
        let namespace = Namespace::new(7, 0x0102).unwrap();
        let [kept, flushed] = [0, 2].map(|it| Database::new(it).unwrap().within(Some(namespace)));
        let mut marker = FlushMarker::new(namespace);
        marker.flush(Databases::One(flushed).into());
        *marker.usage_mut(&key::stored(flushed, "k".into())).unwrap() =
            DatabaseUsage { keys: 4, expiring: 5, bytes: 6 };
        let bytes = marker.to_entry().bytes;
        assert_eq!(bytes[..], [1, 254, 1, 2, 0, 0, 0, 7, 0, 2, 2, 4, 5, 6]);
        assert!(FlushMarker::of(&decided(bytes.slice(..12), 9)).is_err());

        let mut marker = FlushMarker::of(&decided(bytes, 9)).unwrap().unwrap();
        marker.note_reclaimed();
        assert_eq!(marker.to_entry().bytes[9..], [2, 1, 3, 9]);
        let marker = FlushMarker::of(&decided(marker.to_entry().bytes, 20)).unwrap().unwrap();
        let cases = [
            (flushed, 8),
            (flushed, 9),
            (kept, 8),
            (flushed.within(None), 8),
            (flushed.within(Namespace::new(8, 0x0102)), 8),
        ];
        let deletes = |(database, counter)| {
            marker.deletes(&key::stored(database, "k".into()), &decided("v".into(), counter))
        };
        assert_eq!(cases.map(deletes), [true, false, false, false, false]);
    }
}
