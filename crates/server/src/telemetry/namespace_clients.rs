//! Counts the connections and commands of each namespace at this server, for its `INFO`.

use crate::sync::Mutex;
use clockwise_core::key::Namespace;
use clockwise_policy::Namespaces;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The counters of the namespaces that have had a client.
#[derive(Debug, Default)]
pub(crate) struct NamespaceClients(Mutex<BTreeMap<Namespace, Arc<ClientTotals>>>);

#[derive(Debug, Default)]
struct ClientTotals {
    connections: AtomicU64,
    commands: AtomicU64,
}

/// Counts as a connection of its namespace until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct NamespaceClient(Arc<ClientTotals>);

impl NamespaceClients {
    pub(crate) fn enter(&self, namespace: Namespace) -> NamespaceClient {
        let totals = Arc::clone(self.0.lock().entry(namespace).or_default());
        totals.connections.fetch_add(1, Relaxed);
        NamespaceClient(totals)
    }

    /// The open connections of a namespace.
    pub(crate) fn connected(&self, namespace: Namespace) -> usize {
        self.0.lock().get(&namespace).map_or(0, |totals| Arc::strong_count(totals) - 1)
    }

    /// The commands of each namespace.
    pub(crate) fn commands(&self) -> Vec<(Namespace, u64)> {
        self.0.lock().iter().map(|(namespace, totals)| (*namespace, totals.commands.load(Relaxed))).collect()
    }

    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.0.lock().retain(|namespace, _| namespaces.find(*namespace).is_some());
    }
}

impl NamespaceClient {
    pub(crate) fn count_command(&self) {
        self.0.commands.fetch_add(1, Relaxed);
    }

    /// The open connections of the namespace.
    pub(crate) fn connected(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    /// The connections and the commands since the start or [`Self::reset_totals`].
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.0.connections.load(Relaxed), self.0.commands.load(Relaxed))
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) fn reset_totals(&self) {
        self.0.connections.store(0, Relaxed);
        self.0.commands.store(0, Relaxed);
    }
}
