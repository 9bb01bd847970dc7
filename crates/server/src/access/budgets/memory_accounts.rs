//! Counts the memory of clients for each keyspace, and for all together (rule R92).

use crate::system::sync::Mutex;
use bytes::Bytes;
use clockwise_core::{base::small_map::SmallMap, records::key::Namespace};
use std::sync::{
    Arc, Weak,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Memory of clients, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MemoryUse {
    pub(crate) all: usize,
    /// The part that becomes free without further memory: replies in an output, or on their way to it.
    pub(crate) sending: usize,
    /// The part that is no reply, such as input and subscriptions.
    pub(crate) kept: usize,
}

/// A sum of [`MemoryUse`]s.
#[derive(Debug, Default)]
pub(super) struct MemorySum([AtomicUsize; 3]);

impl MemorySum {
    #[inline]
    pub(super) fn all(&self) -> usize {
        self.0[0].load(Relaxed)
    }

    pub(super) fn get(&self) -> MemoryUse {
        let [all, sending, kept] = self.0.each_ref().map(|sum| sum.load(Relaxed));
        MemoryUse { all, sending, kept }
    }

    pub(super) fn change(&self, old: MemoryUse, new: MemoryUse) {
        for (sum, (old, new)) in
            self.0.iter().zip([(old.all, new.all), (old.sending, new.sending), (old.kept, new.kept)])
        {
            sum.fetch_add(new.wrapping_sub(old), Relaxed);
        }
    }
}

/// The sums of a server.
#[derive(Debug, Default)]
pub(crate) struct MemoryAccounts {
    pub(super) total: Arc<MemorySum>,
    keyspaces: Mutex<SmallMap<Option<Namespace>, Weak<MemorySum>>>,
}

impl MemoryAccounts {
    pub(crate) fn open(&self, namespace: Option<Namespace>) -> MemoryAccount {
        let mut keyspaces = self.keyspaces.lock();
        let keyspace = keyspaces.get(&namespace).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::default();
            keyspaces.retain(|_, sum| sum.strong_count() > 0);
            keyspaces.insert(namespace, Arc::downgrade(&new));
            new
        });
        MemoryAccount { namespace, keyspace, total: Arc::clone(&self.total), charged: MemoryUse::default() }
    }

    /// The keyspace that holds most.
    pub(crate) fn largest(&self) -> (Option<Namespace>, MemoryUse) {
        let keyspaces = self.keyspaces.lock();
        let uses = keyspaces.iter().filter_map(|(namespace, sum)| Some((*namespace, sum.upgrade()?.get())));
        uses.max_by_key(|(_, used)| used.all).unwrap_or_default()
    }
}

/// What a connection or a message adds to the sums, until this is dropped.
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    pub(crate) namespace: Option<Namespace>,
    keyspace: Arc<MemorySum>,
    total: Arc<MemorySum>,
    charged: MemoryUse,
}

impl MemoryAccount {
    #[inline]
    pub(crate) fn charged(&self) -> MemoryUse {
        self.charged
    }

    pub(crate) fn of_keyspace(&self) -> MemoryUse {
        self.keyspace.get()
    }

    pub(crate) fn charge(&mut self, new: MemoryUse) {
        let old = std::mem::replace(&mut self.charged, new);
        self.keyspace.change(old, new);
        self.total.change(old, new);
    }

    /// Counts bytes until the last clone of the result is dropped.
    pub(crate) fn attach(mut self, bytes: Bytes) -> Bytes {
        self.charge(MemoryUse { all: bytes.len(), ..MemoryUse::default() });
        Bytes::from_owner(ChargedBytes { bytes, _account: self })
    }
}

impl Drop for MemoryAccount {
    fn drop(&mut self) {
        self.charge(MemoryUse::default());
    }
}

struct ChargedBytes {
    bytes: Bytes,
    _account: MemoryAccount,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
