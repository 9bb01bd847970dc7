//! Where the keyspaces of a backup are restored. A namespace is found by its name: id and slot differ between clusters.

use super::{
    error::Result,
    present::{PresentEntries, RestoreMode},
    replacement::Replacement,
};
use crate::{
    Cluster, Progress, Reader,
    entry::Namespace,
    namespaces::{self, EDIT_TIMEOUT, NamespaceDefinition},
    reader::ReadOptions,
    retry::Retry,
};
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
    /// Takes the keys instead of `found`.
    replacement: Option<Replacement>,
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
            saved.retain(|it| it.name == name);
            saved.iter_mut().for_each(|it| it.name = new_name.to_owned());
        }
        let destination = |wanted: NamespaceDefinition| {
            (wanted.place, NamespaceDestination { wanted, found: None, is_new: false, replacement: None })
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
        if keyspace.is_none() {
            return Some(self.cluster.clone());
        }
        self.target(keyspace).map(|it| self.cluster.within(&it.name, it.place))
    }

    /// The namespace that takes the keys of a keyspace.
    pub(super) fn target(&self, keyspace: SavedKeyspace) -> Option<&NamespaceDefinition> {
        let destination = &self.namespaces[&keyspace?];
        destination.replacement.as_ref().map(|it| &it.staged).or(destination.found.as_ref())
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &NamespaceDefinition> {
        self.keyspaces().filter_map(|it| self.target(it))
    }

    /// Begins to read what the destination of a keyspace holds, as far as `mode` depends on that, or in any case for a dry run.
    pub(super) fn present(
        &self,
        keyspace: SavedKeyspace,
        (mode, is_dry_run): (RestoreMode, bool),
        room_bytes: Option<i64>,
        mut reading: ReadOptions,
    ) -> PresentEntries {
        let pattern = reading.pattern.clone();
        if mode == RestoreMode::Fill {
            reading.pattern = None;
        }
        let is_read =
            mode != RestoreMode::Replace && (mode != RestoreMode::OnlyMissing || room_bytes.is_some());
        let entries = match self.cluster_of(keyspace) {
            Some(cluster) if is_read || is_dry_run => Some(Reader::new(&cluster, reading).entries()),
            _ => None,
        };
        let title = keyspace
            .map_or("the cluster".to_owned(), |it| format!("namespace {}", self.namespaces[&it].wanted.name));
        PresentEntries::new(Box::new(entries.into_iter().flatten()), title, mode)
            .with_room(room_bytes, pattern)
    }

    /// How many bytes a restore may add to a keyspace. `None`: any number.
    pub(super) fn room_bytes(
        &self,
        keyspace: SavedKeyspace,
        mode: RestoreMode,
        allows_eviction: bool,
    ) -> Result<Option<i64>> {
        let limited = self.target(keyspace).filter(|it| !(allows_eviction && it.limits.evicts()));
        let Some((max_bytes, cluster)) =
            limited.and_then(|it| it.limits.max_bytes).zip(self.cluster_of(keyspace))
        else {
            return Ok(None);
        };
        let used_bytes = match mode {
            RestoreMode::Replace => 0,
            _ => used_memory(&cluster)?,
        };
        Ok(Some(max_bytes.cast_signed().saturating_sub_unsigned(used_bytes)))
    }

    /// Whether a cache has more staged than its size allows. It evicts that only after the switch.
    pub(super) fn overfills_cache(&self) -> Result<bool> {
        for (place, destination) in &self.namespaces {
            let limits = match &destination.found {
                Some(found) if !destination.is_new => &found.limits,
                _ => &destination.wanted.limits,
            };
            if let Some(max_bytes) = limits.max_bytes
                && limits.evicts()
                && let Some(staged) = self.cluster_of(Some(*place))
                && used_memory(&staged)? > max_bytes
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// From now on the keys of the namespaces go into staging namespaces.
    pub(super) fn stage(&mut self, progress: &Progress) -> Result<()> {
        for destination in self.namespaces.values_mut() {
            destination.replacement =
                Some(Replacement::stage(self.cluster, &destination.wanted.name, progress)?);
        }
        Ok(())
    }

    /// Gives the namespaces the keys that were staged for them.
    pub(super) fn switch(&mut self) -> Result<()> {
        self.namespaces.values_mut().filter_map(|it| it.replacement.take()).try_for_each(Replacement::switch)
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

    /// Gives the namespaces their settings.
    pub(super) fn configure(&self, mode: RestoreMode, progress: &Progress) -> Result<()> {
        self.set_limits(mode, progress).and_then(|()| self.set_events(mode, progress))
    }

    /// A namespace that was there before keeps a limit that it has. It gets one only if it was empty.
    fn set_limits(&self, mode: RestoreMode, progress: &Progress) -> Result<()> {
        for NamespaceDestination { wanted, found, is_new, .. } in self.namespaces.values() {
            let Some(found) = found.as_ref().filter(|found| found.limits != wanted.limits) else { continue };
            if *is_new || mode == RestoreMode::Fill && found.limits.max_bytes.is_none() {
                namespaces::set_limits(&mut self.cluster.client()?.wait_up_to(EDIT_TIMEOUT)?, wanted)
                    .map_err(|error| format!("the limit of namespace {} is not set: {error}", wanted.name))?;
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

    /// Likewise for `notify-keyspace-events`.
    fn set_events(&self, mode: RestoreMode, progress: &Progress) -> Result<()> {
        for NamespaceDestination { wanted, found, is_new, .. } in self.namespaces.values() {
            let present = found.as_ref().and_then(|it| it.events.as_deref()).unwrap_or_default();
            let (Some(events), name) = (wanted.events.as_deref().filter(|it| *it != present), &wanted.name)
            else {
                continue;
            };
            if *is_new || mode == RestoreMode::Fill && present.is_empty() {
                let set = Retry::new(self.cluster, progress).call(|client| {
                    client.set_patience(EDIT_TIMEOUT)?;
                    client.call_words(&["CW.NAMESPACE", "USE", name])?;
                    client.call_words(&["CONFIG", "SET", "notify-keyspace-events", events])
                });
                set.map_err(|error| format!("the notifications of namespace {name} are not set: {error}"))?;
            } else {
                progress.warn(format!(
                    "namespace {name} keeps its notify-keyspace-events; the backup has {events:?}"
                ));
            }
        }
        Ok(())
    }
}

fn used_memory(cluster: &Cluster) -> crate::Result<u64> {
    let info = Retry::new(cluster, &Progress::default()).call(|client| client.text(&["INFO", "memory"]))?;
    Ok(crate::foreign::number(&info, "used_memory").unwrap_or(0))
}
