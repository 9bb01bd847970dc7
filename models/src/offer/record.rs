//! Writes, and what an owner keeps of them.

use std::hash::{Hash, Hasher};

use crate::set::Set;

/// Only the order of times matters. Between steps they are even, so that a new one fits into each gap.
pub type Time = u8;

/// Each writer has a value of its own. The default is that of a key which does not exist.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Value(u8);

impl Value {
    pub fn of(writer: usize) -> Value {
        Value(writer as u8 + 1)
    }

    pub fn writer(self) -> Option<usize> {
        usize::from(self.0).checked_sub(1)
    }
}

/// The later write is the greater one. The default is no write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Write {
    /// A swap has the time of the write that it was computed from (R32).
    pub time: Time,
    /// 0 for a `SET`.
    pub ballot: u8,
    pub value: Value,
    /// Only the dots of offers are ever looked up, so other writes have none.
    pub dot: Set,
}

/// One word instead of four: states consist mostly of writes, and a search mostly of hashing.
impl Hash for Write {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let bytes = [self.time, self.ballot, self.value.0, self.dot.first() as u8];
        hasher.write_u64(u32::from_le_bytes(bytes).into());
    }
}

/// The key at one owner, in memory or on disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Record {
    pub latest: Write,
    /// The dots of the writes that have arrived, also of those that were replaced.
    pub seen: Set,
}

impl Record {
    pub fn has_seen(&self, write: Write) -> bool {
        self.seen.overlaps(write.dot)
    }

    /// Whether the owner would acknowledge the write without storing anything.
    pub fn covers(&self, write: Write) -> bool {
        self.latest >= write || self.has_seen(write)
    }

    pub fn join(&mut self, write: Write) {
        if !self.has_seen(write) {
            *self = Record { latest: self.latest.max(write), seen: self.seen.union(write.dot) };
        }
    }
}
