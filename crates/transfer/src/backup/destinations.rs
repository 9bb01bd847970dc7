//! Where the keyspaces of a backup are restored. A namespace is found by its name: id and slot differ between clusters.

use super::{error::Result, present::PresentEntries};
use crate::{
    Cluster, Progress, Reader,
    entry::Namespace,
    namespaces::{self, EDIT_TIMEOUT, NamespaceDefinition},
    reader::{self, ReadOptions},
};
use bytes::Bytes;
use std::collections::BTreeMap;

/// A keyspace as the backup has it. `None` is the sharded one.
pub(super) type SavedKeyspace = Option<Namespace>;

/// A namespace that is restored.
struct NamespaceDestination {
    /// The limits of the backup, with the name in the cluster.
    wanted: NamespaceDefinition,
    /// What the cluster has of that name.
    found: Option<NamespaceDefinition>,
    is_new: bool,
}

/// The keyspaces that are restored.
pub(super) struct Destinations<'a> {
    cluster: &'a Cluster,
    has_sharded: bool,
    /// By their places in the backup.
    namespaces: BTreeMap<Namespace, NamespaceDestination>,
}

impl<'a> Destinations<'a> {
    /// All keyspaces, or `only` the namespace with the first name, under the second name.
    pub(super) fn new(
        cluster: &'a Cluster,
        mut saved: Vec<NamespaceDefinition>,
        only: Option<(&str, &str)>,
    ) -> Result<Destinations<'a>> {
        if cluster.is_confined() {
            return Err("this login is of a namespace: restore as an administrator, with --namespace"
                .to_owned()
                .into());
        }
        if let Some((name, new_name)) = only {
            let Some(at) = saved.iter().position(|it| it.name == name) else {
                let names =
                    Vec::from_iter(saved.iter().map(|it| it.name.escape_debug().to_string())).join(", ");
                let names = if saved.is_empty() { "none" } else { &names };
                return Err(format!("the backup has no namespace {name}; it has {names}").into());
            };
            saved = vec![saved.swap_remove(at)];
            saved[0].name = new_name.to_owned();
        }
        let destination = |wanted: NamespaceDefinition| {
            (wanted.place, NamespaceDestination { wanted, found: None, is_new: false })
        };
        let namespaces = saved.into_iter().map(destination).collect();
        let mut all = Destinations { cluster, has_sharded: only.is_none(), namespaces };
        all.look_up().map(|()| all)
    }

    fn look_up(&mut self) -> Result<()> {
        if self.namespaces.is_empty() {
            return Ok(());
        }
        let listed = namespaces::list(&mut self.cluster.client()?).map_err(|error| {
            format!("the backup has namespaces, and those of the cluster cannot be listed: {error}")
        })?;
        for destination in self.namespaces.values_mut() {
            destination.found = listed.iter().find(|it| it.name == destination.wanted.name).cloned();
        }
        Ok(())
    }

    pub(super) fn keyspaces(&self) -> impl Iterator<Item = SavedKeyspace> {
        self.has_sharded.then_some(None).into_iter().chain(self.namespaces.keys().copied().map(Some))
    }

    /// The names of the namespaces in the cluster, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.namespaces.values().map(|it| it.wanted.name.clone()));
        names.sort();
        names
    }

    /// The connections for one of the [keyspaces](Self::keyspaces). `None`: the cluster lacks the namespace.
    pub(super) fn cluster_of(&self, keyspace: SavedKeyspace) -> Option<Cluster> {
        let Some(namespace) = keyspace else { return Some(self.cluster.clone()) };
        self.namespaces[&namespace].found.as_ref().map(|found| self.cluster.within(&found.name, found.place))
    }

    /// Begins to read what the destination of a keyspace holds. A merge looks only at the keys that match `pattern`.
    pub(super) fn present(
        &self,
        keyspace: SavedKeyspace,
        merges: bool,
        pattern: Option<Bytes>,
    ) -> PresentEntries {
        let reading = ReadOptions { pattern: pattern.filter(|_| merges), ..ReadOptions::default() };
        let entries = self.cluster_of(keyspace).map(|it| Reader::new(&it, reading).entries(reader::ALL));
        let title = keyspace
            .map_or("the cluster".to_owned(), |it| format!("namespace {}", self.namespaces[&it].wanted.name));
        PresentEntries::new(Box::new(entries.into_iter().flatten()), title, merges)
    }

    /// Adds the namespaces that the cluster lacks. They get their limits last, so that no key is evicted or refused meanwhile.
    pub(super) fn create(&mut self) -> Result<()> {
        for missing in self.namespaces.values_mut().filter(|it| it.found.is_none()) {
            let name = &missing.wanted.name;
            let added = namespaces::add(&mut self.cluster.client()?.wait_up_to(EDIT_TIMEOUT)?, name);
            missing.found =
                Some(added.map_err(|error| format!("namespace {name} cannot be added: {error}"))?);
            missing.is_new = true;
        }
        Ok(())
    }

    /// A namespace that was there before keeps a limit that it has. After a `merge` it gets none, because it may have further keys.
    pub(super) fn set_limits(&self, merge: bool, progress: &Progress) -> Result<()> {
        for NamespaceDestination { wanted, found, is_new } in self.namespaces.values() {
            let Some(found) = found.as_ref().filter(|found| found.limits != wanted.limits) else { continue };
            if *is_new || !merge && found.limits.max_bytes.is_none() {
                namespaces::set_limits(&mut self.cluster.client()?.wait_up_to(EDIT_TIMEOUT)?, wanted)
                    .map_err(|error| format!("the limit of namespace {} is not: {error}", wanted.name))?;
            } else {
                let (name, eviction) = (&wanted.name, &wanted.limits.eviction);
                let size = wanted.limits.max_bytes.map_or("none".to_owned(), |bytes| bytes.to_string());
                progress.warn(format!(
                    "namespace {name} does not have the limit of the backup: \
                     `clockwise namespace set {name} --max-size {size} --eviction {eviction}` sets it"
                ));
            }
        }
        Ok(())
    }
}
