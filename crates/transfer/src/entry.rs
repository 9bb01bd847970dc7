//! A key with all its values, independent of any cluster, and the order in which keys are read.

use crate::{err, spooled::SpooledCollection};
use bytes::Bytes;
use clockwise_commands::{
    collection::{Collection, ValueType, segments},
    rdb,
    stream_form::StreamState,
};
use clockwise_core::{
    changes::pages::name_hash,
    limits::{CELLS, RECORD_BYTES, SIBLINGS, SLOTS, VALUE_BYTES},
    records::slot::Slot,
};
use std::{
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

pub use clockwise_core::{
    records::key::{Database, Namespace},
    records::version::Kind,
};

/// Slots in each cell.
pub(crate) const CELL_SLOTS: u16 = SLOTS / CELLS;
/// Upper estimate of the bytes that a sibling takes in a record besides its value.
const SIBLING_OVERHEAD_BYTES: usize = 128;
/// Most bytes of a key in a message.
const SHOWN_BYTES: usize = 200;

/// A key in its database. Keys are ordered by [rank](Key::rank), name and database: the same order in every cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key {
    rank: u16,
    name: Bytes,
    database: Database,
}

impl Key {
    /// The key with this name, as clients write it.
    pub fn new(database: Database, name: Bytes) -> Key {
        let fixed = database.namespace().and_then(|it| Slot::new(it.slot_number()));
        let slot = fixed.unwrap_or_else(|| Slot::of_client(&name));
        Key { rank: slot.cell() * CELL_SLOTS + slot.number() / CELLS, name, database }
    }

    /// The key of the same name and database number in a namespace, or in the sharded keyspace.
    #[must_use]
    pub fn within(self, namespace: Option<Namespace>) -> Key {
        if self.namespace() == namespace {
            self
        } else {
            Key::new(self.database.within(namespace), self.name)
        }
    }

    /// `None`: the sharded keyspace.
    pub fn namespace(&self) -> Option<Namespace> {
        self.database.namespace()
    }

    /// The name, as clients write it.
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// The database.
    pub fn database(&self) -> Database {
        self.database
    }

    /// The position of the key's slot, from 0 to 16,383. Slots are ordered by cell, because servers list keys cell by cell.
    pub fn rank(&self) -> u16 {
        self.rank
    }

    /// The number of the key's slot.
    pub fn slot(&self) -> u16 {
        self.rank % CELL_SLOTS * CELLS + self.rank / CELL_SLOTS
    }
}

/// The [rank](Key::rank) of all keys of a namespace.
pub(crate) fn rank_of(namespace: Namespace) -> u16 {
    Key::new(Database::ZERO.within(Some(namespace)), Bytes::new()).rank
}

/// Shows the start of the name in quotes, with escapes, and the database unless it is 0.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shown, rest) = self.name.split_at(self.name.len().min(SHOWN_BYTES));
        write!(f, "{}{}", Quoted(shown), if rest.is_empty() { "" } else { "..." })?;
        if self.database.number() == 0 { Ok(()) } else { write!(f, " of database {}", self.database) }
    }
}

/// Shows bytes in quotes on one line. Control characters and bytes that are not UTF-8 are escaped.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a [u8]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match std::str::from_utf8(self.0) {
            Ok(text) => write!(f, "{text:?}"),
            Err(_) => write!(f, "\"{}\"", self.0.escape_ascii()),
        }
    }
}

/// The content of a sibling.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// A string of bytes.
    String(Bytes),
    /// A hash, set, sorted set, list or stream. Its sibling is never causal.
    Collection(Collection),
    /// A large collection. Unless it is a list or a stream, its items may be in any order.
    Spooled(SpooledCollection),
}

impl Value {
    /// The value in a payload of `DUMP`.
    pub(crate) fn from_payload(payload: &[u8]) -> Result<Value, rdb::PayloadError> {
        rdb::decode(payload).map(Value::of)
    }

    /// A string, or a collection in one piece.
    pub(crate) fn of(entry: clockwise_core::changes::change::Entry) -> Value {
        Collection::of(&entry).map_or(Value::String(entry.bytes), Value::of_items)
    }

    /// The value that all these items make up.
    pub(crate) fn of_items(all: Collection) -> Value {
        match all.kind() {
            ValueType::String => Value::String(segments::join(&all).into()),
            _ => Value::Collection(all),
        }
    }

    /// Whether the content is the same. The order of a hash's fields depends on how a cluster stores the hash.
    pub(crate) fn equals(&self, other: &Value) -> crate::Result<bool> {
        let is_alike = self.is_collection() && (self.kind(), self.items()) == (other.kind(), other.items());
        Ok(self == other
            || is_alike
                && self.fingerprint()? == other.fingerprint()?
                && self.stream_state()? == other.stream_state()?)
    }

    /// All of a stream but its entries. `None` for other types.
    pub(crate) fn stream_state(&self) -> crate::Result<Option<StreamState>> {
        if self.kind() != ValueType::Stream {
            return Ok(None);
        }
        let behind_entries =
            self.blocks().skip_while(|block| block.as_ref().is_ok_and(|it| it.shown_len() == it.len()));
        let state = StreamState::of(behind_entries.collect::<crate::Result<Vec<_>>>()?.iter().flatten());
        state.map(Some).ok_or_else(|| err!(Invalid, "a stream is damaged"))
    }

    /// A hash of the items. Only that of a list depends on their order.
    pub(crate) fn fingerprint(&self) -> crate::Result<u64> {
        let mut sum = 0_u64;
        for block in self.blocks() {
            // Equal groups of a stream may have different items.
            let block = block?;
            for item in block.iter().take(block.shown_len()) {
                let before = if self.kind() == ValueType::List { sum } else { 0 };
                let words = [before, name_hash(item.key), name_hash(item.value)].map(u64::to_le_bytes);
                sum = sum.wrapping_add(name_hash(words.as_flattened()));
            }
        }
        Ok(sum)
    }

    /// The items of a collection, some at a time.
    pub(crate) fn blocks(&self) -> Box<dyn Iterator<Item = crate::Result<Collection>> + '_> {
        match self {
            Value::String(_) => Box::new(std::iter::empty()),
            Value::Collection(collection) => Box::new(std::iter::once(Ok(collection.clone()))),
            Value::Spooled(collection) => Box::new(collection.blocks()),
        }
    }

    /// The number of items of a collection.
    pub(crate) fn items(&self) -> usize {
        match self {
            Value::String(_) => 0,
            Value::Collection(collection) => collection.len(),
            Value::Spooled(collection) => collection.len(),
        }
    }

    pub(crate) fn is_collection(&self) -> bool {
        !matches!(self, Value::String(_))
    }

    pub(crate) fn kind(&self) -> ValueType {
        match self {
            Value::String(_) => ValueType::String,
            Value::Collection(collection) => collection.kind(),
            Value::Spooled(collection) => collection.kind(),
        }
    }

    /// The name of the type, as `TYPE` answers it.
    pub fn type_name(&self) -> &'static str {
        self.kind().name()
    }

    /// The size of the content.
    pub fn bytes(&self) -> usize {
        match self {
            Value::String(bytes) => bytes.len(),
            Value::Collection(collection) => collection.stored_bytes(),
            // As in memory, with the type and the count.
            Value::Spooled(all) => all.item_bytes() + 2 + all.len().max(1).ilog2() as usize / 7,
        }
    }
}

/// One of the concurrent values of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sibling {
    /// The content.
    pub value: Value,
    /// Whether a plain or a causal write created the value.
    pub kind: Kind,
    /// When the value expires, in milliseconds since 1970. `None`: never.
    pub expires_ms: Option<u64>,
}

/// A key and its values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The key.
    pub key: Key,
    /// At least one, the oldest first. `GET` answers the last one.
    pub siblings: Vec<Sibling>,
}

impl Entry {
    /// A key with one string, as `SET` writes it.
    pub fn plain(key: Key, value: Bytes, expires_ms: Option<u64>) -> Entry {
        Entry::single(key, Value::String(value), expires_ms)
    }

    /// A key with one plain value of any type.
    pub fn single(key: Key, value: Value, expires_ms: Option<u64>) -> Entry {
        Entry { key, siblings: vec![Sibling { value, kind: Kind::Register, expires_ms }] }
    }

    /// How many of the oldest siblings must go so that the others can be written. Replicas that have taken writes apart from each
    /// other can hold more together than a write may leave. They can also hold a collection beside older siblings, which the
    /// write of a collection replaces. A namespace has no siblings.
    pub fn excess_siblings(&self) -> usize {
        if self.key.namespace().is_some() {
            return self.siblings.len().saturating_sub(1);
        }
        let mut bytes = self.key.name.len();
        let fits = |sibling: &&Sibling| {
            // The record of a larger collection has only its root.
            let most = if sibling.value.is_collection() {
                clockwise_commands::limits::UNPAGED_BYTES
            } else {
                VALUE_BYTES
            };
            bytes += sibling.value.bytes().min(most) + SIBLING_OVERHEAD_BYTES;
            bytes <= RECORD_BYTES
        };
        let kept = self.siblings.iter().rev().take(SIBLINGS).take_while(fits).count().max(1);
        let before_collection = self.siblings.iter().rposition(|sibling| sibling.value.is_collection());
        self.siblings.len().saturating_sub(kept).max(before_collection.unwrap_or(0))
    }

    /// The size of the name and all values.
    pub fn bytes(&self) -> usize {
        self.key.name.len() + self.siblings.iter().map(|sibling| sibling.value.bytes()).sum::<usize>()
    }
}

/// Identifies the writes that made a key's values. If two digests of a key are equal, so are its values and expiries. The
/// reverse does not hold: writing the same value again changes the digest.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Digest(pub [u8; 16]);

/// The time of this machine, in milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
