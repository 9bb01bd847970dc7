//! The use of namespaces, as the shards publish it once a second.

use crate::sync::Mutex;
use clockwise_admin::view::NamespaceUsage;
use clockwise_core::key::Namespace;
use clockwise_policy::Namespaces;
use std::collections::BTreeMap;

/// One entry for each namespace of which this server has keys, or has seen commands.
#[derive(Debug, Default)]
pub(crate) struct UsageBoard(Mutex<BTreeMap<Namespace, NamespaceUsage>>);

impl UsageBoard {
    /// The entries with their names and limits.
    pub(crate) fn of_server(&self, namespaces: &Namespaces) -> Vec<NamespaceUsage> {
        let named = |(namespace, usage): (&Namespace, &NamespaceUsage)| {
            let entry = namespaces.find(*namespace)?;
            Some(NamespaceUsage {
                name: entry.name.to_string(),
                slot: namespace.slot_number(),
                max_bytes: entry.max_bytes,
                ..*usage
            })
        };
        self.0.lock().iter().filter_map(named).collect()
    }

    /// The numbers of a namespace.
    pub(crate) fn of(&self, namespace: Namespace) -> NamespaceUsage {
        self.0.lock().get(&namespace).cloned().unwrap_or_default()
    }

    pub(crate) fn update(&self, namespace: Namespace, change: impl FnOnce(&mut NamespaceUsage)) {
        let mut all = self.0.lock();
        let usage = all.entry(namespace).or_default();
        change(usage);
        if *usage == NamespaceUsage::default() {
            all.remove(&namespace);
        }
    }

    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.0.lock().retain(|namespace, _| namespaces.find(*namespace).is_some());
    }
}
