//! The clients' own record of their keys.

use bytes::Bytes;
use clockwise_commands::collection::ValueType;
use std::collections::BTreeMap;

/// An expiry is either seconds ahead or after this instant, in the year 2100. The first kind counts as a delete, so no verdict depends
/// on a clock.
pub const DISTANT_MS: u64 = 4_102_444_800_000;
/// The keys with this in their name are written only by transfers, so their sum is zero at every moment.
pub const ACCOUNT: &str = "account:";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    pub namespace: Option<&'static str>,
    pub name: String,
}

/// A field with its value, or a member with its score as text. Otherwise the second part is empty.
pub type Item = (Bytes, Bytes);

#[derive(Clone, PartialEq, Eq)]
pub struct Content {
    pub kind: ValueType,
    /// Sorted, except in a list. A string is one item.
    pub items: Vec<Item>,
    pub expires_ms: Option<u64>,
}

impl Content {
    pub fn new(kind: ValueType, mut items: Vec<Item>, expires_ms: Option<u64>) -> Content {
        if kind != ValueType::List {
            items.sort();
        }
        Content { kind, items, expires_ms }
    }

    pub fn string(value: Bytes, expires_ms: Option<u64>) -> Content {
        Content::new(ValueType::String, vec![(value, Bytes::new())], expires_ms)
    }

    pub fn balance(&self) -> i64 {
        str::from_utf8(&self.items[0].0).unwrap().parse().unwrap()
    }

    pub fn bytes(&self) -> usize {
        self.items.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (kind, items, bytes) = (self.kind.name(), self.items.len(), self.bytes());
        write!(out, "{kind} of {items} items and {bytes} bytes, expiry {:?}", self.expires_ms)
    }
}

#[derive(Clone, Default)]
pub struct Ledger {
    /// The acknowledged content of each key, and then those that it may have instead. `None`: the key is absent.
    pub keys: BTreeMap<Key, Vec<Option<Content>>>,
    /// Replies that contradicted the ledger.
    pub wrong_replies: Vec<String>,
}

impl Ledger {
    pub fn acknowledged(&self, key: &Key) -> Option<&Content> {
        self.keys.get(key)?[0].as_ref()
    }

    pub fn require(&mut self, key: Key, content: Option<Content>) {
        self.keys.insert(key, vec![content]);
    }

    pub fn allow(&mut self, key: Key, content: Option<Content>) {
        self.keys.entry(key).or_insert_with(|| vec![None]).push(content);
    }

    /// Joins ledgers that have no key in common.
    pub fn join(ledgers: impl Iterator<Item = Ledger>) -> Ledger {
        let mut all = Ledger::default();
        for mut ledger in ledgers {
            all.keys.append(&mut ledger.keys);
            all.wrong_replies.append(&mut ledger.wrong_replies);
        }
        all
    }
}
