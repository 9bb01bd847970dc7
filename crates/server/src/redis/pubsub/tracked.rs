//! Which connections of a shard cache which keys (rule R103). As in Redis, a name stands for its key in all databases.

use bytes::Bytes;
use clockwise_core::{
    base::small_map::SmallMap,
    changes::events::invalidated_keys,
    records::key::{self, Namespace},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
};

/// The buckets of [`NamespaceKeys::written`].
const BUCKETS: u64 = 1_024;

/// What the table needs to know of a connection.
pub(super) struct TrackingClient {
    /// With `NOLOOP`: the writer whose invalidations it does not get.
    pub(super) own_writer: Option<u64>,
    /// None begins with another.
    pub(super) prefixes: BTreeSet<Bytes>,
}

#[derive(Default)]
struct NamespaceKeys {
    clients: BTreeMap<u64, TrackingClient>,
    /// The clients with prefixes.
    broadcast: BTreeSet<u64>,
    /// The hash of a name, and a connection, which may have ended.
    read: BTreeSet<(u64, u64)>,
    /// The version of the last invalidation in each bucket of hashes, and of all keys.
    written: BTreeMap<u64, u64>,
    cleared: u64,
}

#[derive(Default)]
pub(crate) struct TrackedKeys {
    namespaces: SmallMap<Namespace, NamespaceKeys>,
    hasher: RandomState,
    /// At least the entries of all namespaces.
    entries: usize,
    /// Counts the messages of invalidations.
    pub(super) version: u64,
}

impl TrackedKeys {
    pub(super) fn set_client(
        &mut self,
        namespace: Namespace,
        connection: u64,
        client: Option<TrackingClient>,
    ) {
        let keys = self.namespaces.entry(namespace).or_default();
        keys.clients.remove(&connection);
        keys.broadcast.remove(&connection);
        if let Some(client) = client {
            if !client.prefixes.is_empty() {
                keys.broadcast.insert(connection);
            }
            keys.clients.insert(connection, client);
        } else if keys.clients.is_empty() {
            self.namespaces.remove(&namespace);
        }
    }

    /// Notes a read. Beyond `most` entries, returns the namespace whose clients must drop their caches.
    pub(super) fn add(
        &mut self,
        namespace: Namespace,
        connection: u64,
        name: &[u8],
        most: usize,
    ) -> Option<Namespace> {
        self.entries += usize::from(
            self.namespaces.get_mut(&namespace)?.read.insert((self.hasher.hash_one(name), connection)),
        );
        if self.entries <= most {
            return None;
        }
        self.entries = self.namespaces.values().map(|it| it.read.len()).sum();
        if self.entries <= most / 8 * 7 {
            return None;
        }
        let (largest, keys) = self.namespaces.iter_mut().max_by_key(|(_, it)| it.read.len())?;
        self.entries -= std::mem::take(&mut keys.read).len();
        Some(*largest)
    }

    /// Returns whether the connection has tracked the name.
    pub(super) fn remove(&mut self, namespace: Namespace, connection: u64, name: &[u8]) -> bool {
        self.namespaces
            .get_mut(&namespace)
            .is_some_and(|it| it.read.remove(&(self.hasher.hash_one(name), connection)))
    }

    /// Whether a name may have been invalidated after this version.
    pub(super) fn is_written_since(&self, namespace: Namespace, name: &[u8], version: u64) -> bool {
        let bucket = self.hasher.hash_one(name) % BUCKETS;
        self.namespaces
            .get(&namespace)
            .is_some_and(|it| it.cleared > version || it.written.get(&bucket) > Some(&version))
    }

    /// The connections that a message of invalidations concerns, each with its stored keys. No keys stand for all.
    pub(crate) fn take(&mut self, namespace: Namespace, message: &Bytes) -> BTreeMap<u64, Vec<Bytes>> {
        let mut found = BTreeMap::<u64, Vec<Bytes>>::new();
        let Some(NamespaceKeys { clients, broadcast, read, written, cleared }) =
            self.namespaces.get_mut(&namespace)
        else {
            return found;
        };
        self.version += 1;
        if message.is_empty() {
            *cleared = self.version;
            read.clear();
            return clients.keys().map(|it| (*it, Vec::new())).collect();
        }
        for (writer, key) in invalidated_keys(message) {
            let name = key.slice_ref(key::name(&key));
            let hash = self.hasher.hash_one(&name[..]);
            written.insert(hash % BUCKETS, self.version);
            let has_prefix = |it: &u64| {
                clients[it]
                    .prefixes
                    .range::<Bytes, _>(..=&name)
                    .next_back()
                    .is_some_and(|it| name.starts_with(it))
            };
            let readers = read.range((hash, 0)..=(hash, u64::MAX)).map(|(_, connection)| *connection);
            for connection in Vec::from_iter(readers.chain(broadcast.iter().copied().filter(has_prefix))) {
                // After its own write the client keeps the value, so the entry stays too.
                if clients.get(&connection).is_none_or(|it| it.own_writer != Some(writer)) {
                    read.remove(&(hash, connection));
                    if clients.contains_key(&connection) {
                        found.entry(connection).or_default().push(key.clone());
                    }
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_drops_the_caches_of_its_largest_namespace() {
        let ([small, large], mut table) =
            ([1, 2].map(|id| Namespace::new(id, 1).unwrap()), TrackedKeys::default());
        for namespace in [small, large] {
            table.set_client(
                namespace,
                7,
                Some(TrackingClient { own_writer: None, prefixes: BTreeSet::new() }),
            );
        }
        assert!((0..100).all(|key| table.add(large, 7, &[key], 100).is_none()));
        assert_eq!(table.add(small, 7, b"k", 100), Some(large));
        assert_eq!((table.entries, table.remove(small, 7, b"k")), (1, true));
    }
}
