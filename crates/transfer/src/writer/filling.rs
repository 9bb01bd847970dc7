//! What a writer keeps while it fills a keyspace from a backup.

use crate::{Entry, Key};
use clockwise_core::changes::pages::name_hash;
use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

/// The limits of the entries whose causal values are added together. The requests of their reads and the replies to their writes fit into
/// the buffers of a socket, and a client's write that one of them hides shows again soon.
const HELD_KEYS: usize = 128;
const HELD_NAME_BYTES: usize = 64 * 1024;
const HELD_BYTES: usize = 4 * 1024 * 1024;
const HELD_TIME: Duration = Duration::from_millis(200);
/// Most refused keys that are told apart from the others.
const REFUSED_KEYS: usize = 200_000;

/// Entries that one command cannot write.
#[derive(Default, Debug)]
pub(super) struct HeldEntries {
    pub(super) entries: Vec<Entry>,
    bytes: usize,
    name_bytes: usize,
    since: Option<Instant>,
}

impl HeldEntries {
    pub(super) fn push(&mut self, entry: Entry) {
        self.since.get_or_insert_with(Instant::now);
        self.bytes += entry.bytes();
        self.name_bytes += entry.key.name().len();
        self.entries.push(entry);
    }

    pub(super) fn is_due(&self) -> bool {
        self.entries.len() >= HELD_KEYS
            || self.bytes >= HELD_BYTES
            || self.name_bytes >= HELD_NAME_BYTES
            || self.since.is_some_and(|it| it.elapsed() > HELD_TIME)
    }
}

/// Keys that existed when they were to be written: from a client, an interrupted run, or an attempt whose reply was lost.
#[derive(Default, Debug)]
pub(crate) struct RefusedKeys {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    hashes: HashSet<u64>,
}

impl RefusedKeys {
    pub(super) fn insert(&mut self, entry: &Entry) {
        self.keys += 1;
        self.bytes += entry.bytes() as u64;
        self.remember(hash(&entry.key));
    }

    pub(crate) fn append(&mut self, more: RefusedKeys) {
        self.keys += more.keys;
        self.bytes += more.bytes;
        more.hashes.into_iter().for_each(|it| self.remember(it));
    }

    fn remember(&mut self, hash: u64) {
        if self.hashes.len() < REFUSED_KEYS {
            self.hashes.insert(hash);
        }
    }

    pub(crate) fn may_contain(&self, key: &Key) -> bool {
        self.hashes.len() == REFUSED_KEYS || self.hashes.contains(&hash(key))
    }
}

/// Without the namespace, whose id differs between the backup and the cluster.
fn hash(key: &Key) -> u64 {
    name_hash(key.name()) ^ u64::from(key.database().number())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Database;

    #[test]
    fn long_values_share_a_batch_and_long_names_end_it() {
        for (name_bytes, value_bytes, is_due) in [(8, 65_536, false), (4_096, 8, true), (8, 262_144, true)] {
            let key = Key::new(Database::ZERO, vec![b'k'; name_bytes].into());
            let mut held = HeldEntries::default();
            for _ in 0..16 {
                held.push(Entry::plain(key.clone(), vec![b'v'; value_bytes].into(), None));
            }
            held.since = None;
            assert_eq!(held.is_due(), is_due, "{name_bytes}, {value_bytes}");
        }
    }
}
