//! The use of namespaces, as the shards publish it once a second.

use crate::sync::Mutex;
use clockwise_admin::view::NamespaceUsage;
use clockwise_core::key::Namespace;
use std::collections::BTreeMap;

/// One entry for each namespace of which this server has seen keys or commands.
#[derive(Debug, Default)]
pub(crate) struct UsageBoard(Mutex<BTreeMap<Namespace, NamespaceUsage>>);

impl UsageBoard {
    pub(crate) fn of_server(&self) -> Vec<NamespaceUsage> {
        self.0.lock().values().cloned().collect()
    }
}
