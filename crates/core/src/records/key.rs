//! Stored keys: the keys of clients in their databases, and the keys that the cluster uses for itself.
//!
//! A key of database 0 is stored as it is. Every other key is a *hidden key*: [`MAGIC`], a kind, a database, and a name.
//! A key of database 0 that begins with [`MAGIC`] is hidden too, so no client can name a key outside its database. The
//! slot of a hidden key is the slot of its name, so a key has the same slot in all databases.
//!
//! The keys of a [`Namespace`] are hidden keys of another kind, whose prefix names their slot.

use crate::{
    base::varint::{Malformed, Reader},
    limits::SLOTS,
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::{fmt, num::NonZeroU32};

/// The first bytes of every hidden key. They are random, and the first one occurs in no UTF-8 text.
const MAGIC: [u8; 8] = [0xFF, 0xEE, 0x90, 0x7A, 0x8D, 0x12, 0x94, 0xBE];

/// The most bytes of a hidden key before its name.
pub const PREFIX_BYTES: usize = MAGIC.len() + 8;

/// The kind of a client's key.
const CLIENT: u8 = 0;

/// The key whose value is the policy: the users and settings of the cluster. Its kind is 1.
pub const POLICY: &[u8] = b"\xFF\xEE\x90\x7A\x8D\x12\x94\xBE\x01\x00policy";

/// The key whose value has the acknowledged positions of a change feed. It has the kind of [`POLICY`].
pub fn feed_positions(id: u64) -> Bytes {
    [&POLICY[..MAGIC.len() + 2], b"feed", &id.to_be_bytes()].concat().into()
}

/// Whether a stored key has the kind of [`POLICY`]. Such keys are written even on a full disk.
#[inline]
pub fn is_of_cluster(key: &[u8]) -> bool {
    key.starts_with(&POLICY[..=MAGIC.len()])
}

/// The kind of a [page](crate::changes::pages). Two bytes with the number of its slot take the place of the database and the name.
pub(crate) const PAGE: u8 = 2;

/// The kind of a temporary key, which no client can name. Its slot follows as for a page.
const TEMPORARY: u8 = 3;

/// The kind of a client's key in a namespace. The slot (2 bytes), the id (4) and the database (1) follow, big-endian.
const NAMESPACED: u8 = 4;

/// Sorts behind all internal keys, and before those of namespaces.
pub(crate) fn after_internal() -> Bytes {
    [&MAGIC[..], &[NAMESPACED]].concat().into()
}

/// A keyspace that lies in one slot. Namespaces sort like their stored keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Namespace {
    slot_number: u16,
    id: NonZeroU32,
}

impl Namespace {
    /// `None`: the id is 0, or there is no such slot.
    #[inline]
    pub fn new(id: u32, slot_number: u16) -> Option<Namespace> {
        let id = NonZeroU32::new(id)?;
        (slot_number < SLOTS).then_some(Namespace { slot_number, id })
    }

    /// No other namespace of the cluster ever has this id.
    pub fn id(self) -> u32 {
        self.id.get()
    }

    /// The number of the slot of all its keys.
    pub fn slot_number(self) -> u16 {
        self.slot_number
    }

    /// All its stored keys begin with these bytes, and are longer.
    pub(crate) fn key_prefix(self) -> Bytes {
        hidden(Database::ZERO.within(Some(self)), b"").slice(..PREFIX_BYTES - 1)
    }
}

/// One of the numbered key spaces that `SELECT` chooses from, in the sharded keyspace or in a namespace.
///
/// Slot, id and number share one word, because every request compares its database with [`Database::ZERO`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Database(u64);

impl Database {
    /// How many databases the sharded keyspace and each namespace have.
    pub const COUNT: usize = 16;
    /// The database of a client of the sharded keyspace that has not chosen one.
    pub const ZERO: Database = Database(0);

    /// The database of the sharded keyspace with this number, if there is one.
    pub fn new(number: impl TryInto<u8>) -> Option<Database> {
        let number = number.try_into().ok()?;
        (usize::from(number) < Database::COUNT).then_some(Database(number.into()))
    }

    /// Its number. Databases of different namespaces have the same numbers.
    #[inline]
    pub fn number(self) -> u8 {
        self.0 as u8
    }

    /// `None`: the sharded keyspace.
    #[inline]
    pub fn namespace(self) -> Option<Namespace> {
        NonZeroU32::new((self.0 >> 8) as u32).map(|id| Namespace { slot_number: (self.0 >> 40) as u16, id })
    }

    /// The database with the same number in a namespace, or in the sharded keyspace.
    #[inline]
    #[must_use]
    pub fn within(self, namespace: Option<Namespace>) -> Database {
        let place = namespace.map_or(0, |it| u64::from(it.slot_number) << 40 | u64::from(it.id()) << 8);
        Database(place | u64::from(self.number()))
    }

    /// All databases of the sharded keyspace in order.
    pub fn all() -> impl Iterator<Item = Database> {
        (0..Database::COUNT as u64).map(Database)
    }

    /// Appends the form in files and messages: the number, and in a namespace a mark, the slot and the id before it.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self.namespace() {
            Some(_) => out.extend((u64::from(IN_NAMESPACE) << 56 | self.0).to_be_bytes()),
            None => out.push(self.number()),
        }
    }

    /// Reads what [`Database::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<Database, Malformed> {
        Database::decode_optional(reader)?.ok_or(Malformed)
    }

    /// Like [`Database::encode`]. `None` stands for the internal keys.
    pub fn encode_optional(database: Option<Database>, out: &mut Vec<u8>) {
        match database {
            Some(database) => database.encode(out),
            None => out.push(NO_DATABASE),
        }
    }

    /// Reads what [`Database::encode_optional`] has written.
    pub fn decode_optional(reader: &mut Reader) -> Result<Option<Database>, Malformed> {
        let (namespace, number) = match reader.u8()? {
            NO_DATABASE => return Ok(None),
            IN_NAMESPACE => {
                let (slot_number, id) =
                    (u16::from_be_bytes(reader.array()?), u32::from_be_bytes(reader.array()?));
                (Some(Namespace::new(id, slot_number).ok_or(Malformed)?), reader.u8()?)
            }
            number => (None, number),
        };
        Ok(Some(Database::new(number).ok_or(Malformed)?.within(namespace)))
    }
}

/// First bytes of an encoded database that are no number.
const IN_NAMESPACE: u8 = 254;
const NO_DATABASE: u8 = 255;

/// Some databases of one keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Databases {
    /// Only this one.
    One(Database),
    /// All of a namespace, or of the sharded keyspace.
    All(Option<Namespace>),
}

impl Databases {
    /// `None`: the sharded keyspace.
    pub fn namespace(self) -> Option<Namespace> {
        match self {
            Databases::One(database) => database.namespace(),
            Databases::All(namespace) => namespace,
        }
    }

    /// Whether a database is among them.
    pub fn include(self, database: Database) -> bool {
        self == Databases::One(database) || self == Databases::All(database.namespace())
    }
}

/// `None`: all databases of the sharded keyspace.
impl From<Option<Database>> for Databases {
    fn from(database: Option<Database>) -> Databases {
        database.map_or(Databases::All(None), Databases::One)
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// What a stored key stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoredKey<'a> {
    /// A key of a client, as the client names it.
    Client(Database, &'a [u8]),
    /// A key that no client can name, such as [`POLICY`].
    Internal,
}

impl StoredKey<'_> {
    /// The database of a client's key.
    pub fn database(self) -> Option<Database> {
        if let StoredKey::Client(database, _) = self { Some(database) } else { None }
    }

    /// The reverse of [`stored`].
    #[inline]
    pub fn parse(key: &[u8]) -> StoredKey<'_> {
        if !is_hidden(key) {
            return StoredKey::Client(Database::ZERO, key);
        }
        let (database, name) = match key[MAGIC.len()..] {
            [CLIENT, number, ref name @ ..] => (Database::new(number), name),
            [NAMESPACED, high, low, a, b, c, d, number, ref name @ ..] => {
                let namespace =
                    Namespace::new(u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([high, low]));
                (namespace.and(Database::new(number)).map(|database| database.within(namespace)), name)
            }
            _ => return StoredKey::Internal,
        };
        database.map_or(StoredKey::Internal, |database| StoredKey::Client(database, name))
    }
}

/// Whether a stored key is a client's key in a namespace.
#[inline]
pub fn is_namespaced(key: &[u8]) -> bool {
    is_hidden(key) && key.get(MAGIC.len()) == Some(&NAMESPACED)
}

/// The namespace of a client's stored key.
pub fn namespace_of(key: &[u8]) -> Option<Namespace> {
    StoredKey::parse(key).database()?.namespace()
}

/// Whether the key begins with the reserved bytes.
#[inline]
pub fn is_hidden(key: &[u8]) -> bool {
    key.first_chunk() == Some(&MAGIC)
}

/// The stored key for a client's key.
#[inline]
pub fn stored(database: Database, key: Bytes) -> Bytes {
    if database == Database::ZERO && !is_hidden(&key) { key } else { hidden(database, &key) }
}

/// A key just below this one, after which a scan can begin. Few keys lie between the two.
pub(crate) fn before(key: &[u8]) -> Bytes {
    match key {
        [front @ .., last @ 1..=u8::MAX] => [front, &[last - 1], &[u8::MAX; 8]].concat().into(),
        _ => Bytes::copy_from_slice(&key[..key.len().saturating_sub(1)]),
    }
}

/// The lowest hidden key, and the lowest key behind all hidden ones.
pub fn hidden_range() -> ([u8; 8], [u8; 8]) {
    (MAGIC, (u64::from_be_bytes(MAGIC) + 1).to_be_bytes())
}

/// The stored key of a name in another database than [`Database::ZERO`].
pub fn hidden(database: Database, name: &[u8]) -> Bytes {
    let place = (u64::from(NAMESPACED) << 56 | database.0).to_be_bytes();
    let place = if database.namespace().is_some() { &place[..] } else { &[CLIENT, database.number()] };
    [&MAGIC, place, name].concat().into()
}

/// The first bytes of the keys of a kind that name their slot by its number.
pub(crate) fn slot_prefix(kind: u8, slot_number: u16) -> [u8; MAGIC.len() + 3] {
    let mut prefix = [kind; MAGIC.len() + 3];
    prefix[..MAGIC.len()].copy_from_slice(&MAGIC);
    prefix[MAGIC.len() + 1..].copy_from_slice(&slot_number.to_be_bytes());
    prefix
}

/// A key in the slot with this number that holds a value while the value is being built. The value should expire.
pub fn temporary(slot_number: u16, id: u128) -> Bytes {
    [&slot_prefix(TEMPORARY, slot_number)[..], &id.to_be_bytes()].concat().into()
}

/// Whether a stored key is [temporary].
pub fn is_temporary(key: &[u8]) -> bool {
    is_hidden(key) && key.get(MAGIC.len()) == Some(&TEMPORARY)
}

/// What follows the slot in the key of a flush marker. No other temporary key has this length.
const FLUSH_MARKER: &[u8] = b"flush";

/// The key of the [flush marker](crate::changes::flush) of the namespace in the slot with this number.
pub fn flush_marker(slot_number: u16) -> Bytes {
    [&slot_prefix(TEMPORARY, slot_number)[..], FLUSH_MARKER].concat().into()
}

/// Whether a stored key is that of a flush marker.
#[inline]
pub fn is_flush_marker(key: &[u8]) -> bool {
    is_hidden(key) && key.len() == MAGIC.len() + 3 + FLUSH_MARKER.len() && key[MAGIC.len()] == TEMPORARY
}

/// A temporary key of a transaction across slots, or of the `RENAME` across slots of a release up to 0.6.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionKey {
    /// In the destination's slot: whether the value was stored.
    RenameReceipt = 1,
    /// In the source's slot: the value on its way.
    RenameValue = 2,
    /// In the source's slot: where the value must go.
    RenameIntent = 3,
    /// A [`TransactionRecord`](crate::changes::transaction::TransactionRecord).
    Record = 4,
}

impl TransactionKey {
    /// The stored key. `id` names the command, and has its wall-clock milliseconds in the upper half.
    pub fn key(self, slot_number: u16, id: u128) -> Bytes {
        [&temporary(slot_number, u128::MAX)[..], &[self as u8], &id.to_be_bytes()].concat().into()
    }

    /// Whether a stored key is a record or an intent. These exist until their work is done, and sort behind all other temporary keys.
    #[inline]
    pub fn needs_finishing(key: &[u8]) -> bool {
        is_temporary(key) && TransactionKey::Record.id(key).or(TransactionKey::RenameIntent.id(key)).is_some()
    }

    /// The id in a stored key of this kind.
    pub fn id(self, key: &[u8]) -> Option<u128> {
        let [TEMPORARY, _, _, rest @ ..] = key.strip_prefix(&MAGIC)? else { return None };
        let id = rest.strip_prefix(&[u8::MAX; 16])?.strip_prefix(&[self as u8])?;
        id.try_into().ok().map(u128::from_be_bytes)
    }
}

/// The number of the slot, for a hidden key that names it.
#[inline]
pub(crate) fn slot_number(hidden: &[u8]) -> Option<u16> {
    match hidden[MAGIC.len()..] {
        [PAGE | TEMPORARY | NAMESPACED, high, low, ..] => Some(u16::from_be_bytes([high, low])),
        _ => None,
    }
}

/// A stored key without its prefix, if it has one.
#[inline]
pub fn name(key: &[u8]) -> &[u8] {
    if !is_hidden(key) {
        return key;
    }
    key.get(if is_namespaced(key) { PREFIX_BYTES } else { MAGIC.len() + 2 }..).unwrap_or_default()
}

/// Whether it is the key of a client, in the sharded keyspace.
pub(crate) fn is_sharded_client_key(key: &[u8]) -> bool {
    matches!(StoredKey::parse(key), StoredKey::Client(database, _) if database.namespace().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::slot::Slot;

    #[test]
    fn hidden_keys_keep_their_bytes() {
        let key = stored(Database(3), Bytes::from_static(b"a"));
        assert_eq!(&key[..], b"\xFF\xEE\x90\x7A\x8D\x12\x94\xBE\x00\x03a");
        assert_eq!(stored(Database::ZERO, Bytes::from_static(b"\xFFa")), &b"\xFFa"[..]);
        assert_eq!((StoredKey::parse(POLICY), name(POLICY)), (StoredKey::Internal, &b"policy"[..]));
    }

    #[test]
    fn keys_of_a_namespace_keep_their_bytes_and_ignore_hash_tags() {
        let namespace = Namespace::new(0x0304_0506, 0x0102);
        let database = Database(7).within(namespace);
        let key = stored(database, Bytes::from_static(b"{a}"));
        assert_eq!(&key[8..], b"\x04\x01\x02\x03\x04\x05\x06\x07{a}");
        assert_eq!((StoredKey::parse(&key), name(&key)), (StoredKey::Client(database, b"{a}"), &b"{a}"[..]));
        assert_eq!((Slot::of(&key).number(), namespace_of(&key)), (0x0102, namespace));
        assert_eq!((database.within(None), namespace_of(&stored(Database::ZERO, key))), (Database(7), None));
        assert_eq!([Namespace::new(0, 1), Namespace::new(1, SLOTS)], [None; 2]);
    }

    #[test]
    fn every_name_stays_in_its_database_and_in_its_slot() {
        let other = stored(Database(1), Bytes::from_static(b"{tag}a"));
        for name in [&b""[..], b"a", b"x{tag}", &MAGIC, &MAGIC[..7], POLICY, &other] {
            for database in Database::all() {
                let key = stored(database, Bytes::copy_from_slice(name));
                assert_eq!(StoredKey::parse(&key), StoredKey::Client(database, name));
                assert_eq!(Slot::of(&key), Slot::of_client(name));
            }
        }
        assert_eq!([Database::new(-1), Database::new(16), Database::new(256)], [None; 3]);
    }
}
