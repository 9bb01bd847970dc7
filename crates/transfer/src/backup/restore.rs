//! Writes a backup into a running cluster. The chain is read to check it, to write it, and to compare it with the result.

use super::{
    catalog::{Catalog, Choice},
    contents::lacks_namespace,
    destinations::{Destinations, SavedKeyspace},
    error::{BackupError, Result},
    flushes::{self, LastBefore},
    manifest::{MANIFEST, Manifest, POLICY, Summary},
    object::Location,
    present::{PresentEntries, RestoreMode, are_among},
    record::Content,
    stream::{Merge, Part},
    users::{Applied, Policy, namespaces_in},
    verify::check_objects,
    watch::RestoreWatch,
};
use crate::{
    Cluster, Entry, Pace, Progress, Writer,
    evictions::EvictionWatch,
    later_siblings::is_surely_live,
    reader::ReadOptions,
    writer::{RefusedKeys, WriteOptions, Written},
};
use bytes::Bytes;
use clockwise_wire::glob::Pattern;
use std::{cell::Cell, collections::BTreeSet};

/// What to restore, and how.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The backup.
    pub choice: Choice,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// Only this namespace, and of the users only its own.
    pub namespace: Option<String>,
    /// Another name for that namespace.
    pub new_name: Option<String>,
    /// What becomes of the keys that are there.
    pub mode: RestoreMode,
    /// Goes on although keys are evicted to make room.
    pub allow_eviction: bool,
    /// Also restores the users and the settings.
    pub with_users: bool,
    /// Limits the reading of the backup, and so the writing, and the reading of the cluster.
    pub pace: Pace,
    /// Gets the keys that were checked, and then those that were written.
    pub progress: Progress,
}

impl RestoreOptions {
    fn reading(&self) -> ReadOptions {
        ReadOptions { pattern: self.pattern.clone(), pace: self.pace.clone(), ..ReadOptions::default() }
    }
}

/// What was restored.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The backup.
    pub summary: Summary,
    /// The keys.
    pub written: Written,
    /// Keys were evicted meanwhile, perhaps restored ones.
    pub has_evicted: bool,
    /// The names of the namespaces in the cluster.
    pub namespaces: Vec<String>,
    /// The number of users.
    pub users: usize,
    /// The number of settings.
    pub settings: usize,
    /// The settings and users' levels that do not fit the cluster. Each has a warning.
    pub unfit: usize,
    /// The numbers of users and settings that were not asked for.
    pub left_out: (usize, usize),
    /// The keys that had other values before the writing began. `None`: they were not read.
    pub overwritten: Option<u64>,
    /// The last backups before losses of keys.
    pub last_before: Vec<LastBefore>,
}

/// Restores a backup. Nothing is written unless all its objects are good. `announce` gets the backup as soon as it is chosen.
pub fn restore(
    location: &Location,
    cluster: &Cluster,
    options: &RestoreOptions,
    announce: impl FnOnce(&Summary, &[LastBefore]),
) -> Result<Restored> {
    let (progress, mode) = (&options.progress, options.mode);
    assert!(mode != RestoreMode::Replace || options.namespace.is_some(), "only a namespace can be replaced");
    // The users would leave the namespace that is copied, if the cluster has it.
    if options.with_users && options.new_name.is_some() {
        return Err("users keep their namespace, so --with-users cannot go with --into".to_owned().into());
    }
    let backup = Restorable { pace: options.pace.clone(), ..Restorable::open(location, &options.choice)? };
    let summary = &backup.last().summary;
    let (json, only) = (backup.policy()?, options.namespace.as_deref());
    let saved = namespaces_in(&json)?;
    if let Some(name) = only.filter(|name| saved.iter().all(|it| it.name != *name)) {
        return Err(lacks_namespace(location, &backup.catalog, summary, name).into());
    }
    let asked = if cluster.id() == summary.cluster { flushes::ask(cluster, &saved) } else { Vec::new() };
    let last_before = flushes::last_before_losses(&backup.catalog, summary, asked, &saved, only);
    announce(summary, &last_before);
    let policy = options.with_users.then(|| Policy::decode(&json)).transpose()?;
    let names = only.map(|name| (name, options.new_name.as_deref().unwrap_or(name)));
    let mut destinations = Destinations::new(cluster, saved, names)?;
    policy.iter().try_for_each(|it| it.check_names(cluster, only, progress))?;
    let resumes = Cell::new(false);
    let present = |keyspace| {
        let room_bytes = destinations.room_bytes(keyspace, mode, options.allow_eviction)?;
        let mut present = destinations.present(keyspace, mode, room_bytes, options.reading());
        resumes.set(resumes.get() || keyspace.is_none() && present.has_keys());
        Ok(present)
    };
    let differing = backup.check(destinations.keyspaces().collect(), present, progress)?;
    let overwritten = match mode {
        RestoreMode::Fill | RestoreMode::Merge => differing,
        RestoreMode::OnlyMissing => Some(0),
        RestoreMode::Replace => None,
    };

    progress.begin("writing");
    destinations.create()?;
    let state = if mode == RestoreMode::Replace {
        // The staging namespace has no limit, and a repeat would not know that the namespace is new.
        destinations.configure(mode, progress)?;
        destinations.stage(progress)?;
        "The namespace is unchanged"
    } else {
        "The restore is incomplete"
    };
    // Without the id, a repeat could choose a newer backup, even one of the half-filled cluster.
    let repeat = |error| format!("{error}. {state}: run it again with --id {}", summary.id);
    let written = backup.write(cluster, &destinations, options, resumes.get()).map_err(repeat)?;
    if mode == RestoreMode::Replace && written.trimmed + written.damaged > 0 {
        return Err(format!("not all keys can be restored. {state}: --into NAME restores the others").into());
    }
    let has_evicted = written.has_evicted
        || mode == RestoreMode::Replace && destinations.overfills_cache().map_err(repeat)?;
    let configured = match mode {
        RestoreMode::Replace => destinations.switch().map(Ok)?,
        _ => destinations.configure(mode, progress),
    };
    let applied =
        configured.and_then(|()| policy.map(|policy| policy.apply(cluster, only, progress)).transpose());
    let Applied { users, settings, unfit } =
        applied.map_err(|why| format!("the keys are restored, but {why}"))?.unwrap_or_default();
    Ok(Restored {
        summary: summary.clone(),
        written,
        has_evicted,
        namespaces: destinations.names(),
        users,
        settings,
        unfit,
        left_out: left_out(&json, options),
        overwritten,
        last_before,
    })
}

/// The numbers of users and settings that `--with-users` would have restored.
fn left_out(policy: &[u8], options: &RestoreOptions) -> (usize, usize) {
    match Policy::decode(policy) {
        Ok(policy) if !options.with_users && options.new_name.is_none() => {
            policy.counts(options.namespace.as_deref())
        }
        _ => Default::default(),
    }
}

/// A backup with the manifests of its chain.
pub(super) struct Restorable<'a> {
    location: &'a Location,
    chain: Vec<Manifest>,
    catalog: Catalog,
    pace: Pace,
}

impl<'a> Restorable<'a> {
    pub(super) fn open(location: &'a Location, choice: &Choice) -> Result<Restorable<'a>> {
        let catalog = Catalog::read(&*location.storage)?;
        let id = catalog.choose(choice)?.to_owned();
        let backup = Restorable {
            location,
            chain: Manifest::open_chain(location, &id)?,
            catalog,
            pace: Pace::default(),
        };
        // Whoever can write to the storage could have put this backup there.
        if location.key.is_some() && backup.last().summary.key_id.is_none() {
            return Err(BackupError::Key(format!(
                "backup {id} is not encrypted: if that is right, leave out --key-file"
            )));
        }
        Ok(backup)
    }

    fn last(&self) -> &Manifest {
        self.chain.last().expect("a chain ends with the chosen backup")
    }

    fn policy(&self) -> Result<Vec<u8>> {
        self.last().objects(self.location).read(POLICY, &self.last().policy)
    }

    /// Visits the entries in the order of their keys.
    pub(super) fn each(&self, progress: &Progress, mut visit: impl FnMut(Entry) -> Result<()>) -> Result<()> {
        let (mut data, mut keys) = (Merge::new(self.location, &self.chain, Part::Data)?, 0);
        while let Some((key, Content::Siblings(siblings))) = data.next_record()? {
            let entry = Entry { key, siblings };
            self.pace.take(entry.bytes());
            visit(entry)?;
            keys += 1;
            progress.set_share(keys, self.last().summary.keys);
        }
        match keys == self.last().summary.keys {
            true => Ok(()),
            false => Err(self
                .last()
                .objects(self.location)
                .damaged(MANIFEST, "names another number of keys than its chain has")),
        }
    }

    /// Visits the entries with the state of their keyspace, or with `None` if that is not `wanted`. Each wanted keyspace is opened and
    /// closed once. A slot has at most one namespace, so only one is open at a time. The sharded keyspace stays open, and
    /// gets a `pause` before each namespace.
    fn each_by_keyspace<T>(
        &self,
        mut wanted: BTreeSet<SavedKeyspace>,
        progress: &Progress,
        open: impl Fn(SavedKeyspace) -> Result<T>,
        mut visit: impl FnMut(Option<&mut T>, Entry) -> Result<()>,
        pause: impl Fn(&mut T) -> Result<()>,
        mut close: impl FnMut(T) -> Result<()>,
    ) -> Result<()> {
        let mut unseen: BTreeSet<_> = namespaces_in(&self.policy()?)?.iter().map(|it| it.place).collect();
        let (mut sharded, mut current, mut state) = (wanted.take(&None).map(&open).transpose()?, None, None);
        self.each(progress, |entry| {
            let Some(namespace) = entry.key.namespace() else { return visit(sharded.as_mut(), entry) };
            if current.replace(namespace) != Some(namespace) {
                if !unseen.remove(&namespace) {
                    return Err(self
                        .last()
                        .objects(self.location)
                        .damaged(POLICY, "lacks the namespace of a key"));
                }
                state.take().map(&mut close).transpose()?;
                sharded.iter_mut().try_for_each(&pause)?;
                state = wanted.take(&current).map(&open).transpose()?;
            }
            visit(state.as_mut(), entry)
        })?;
        state.into_iter().chain(sharded).try_for_each(&mut close)?;
        wanted.into_iter().try_for_each(|empty| close(open(empty)?))
    }

    /// `resumes`: the sharded keyspace has keys of an interrupted run.
    fn write(
        &self,
        cluster: &Cluster,
        destinations: &Destinations<'_>,
        options: &RestoreOptions,
        resumes: bool,
    ) -> Result<Written> {
        let (pattern, mut written) = (options.pattern.clone().map(Pattern::new), Written::default());
        let writing = WriteOptions { progress: options.progress.clone(), ..WriteOptions::default() };
        let (mut watch, mut refused) = (RestoreWatch::begin(cluster, destinations), RefusedKeys::default());
        let is_wanted = |entry: &Entry| pattern.as_ref().is_none_or(|it| it.matches(entry.key.name()));
        let caches =
            destinations.targets().filter(|it| it.limits.evicts()).map(|it| it.name.clone()).collect();
        let has_sharded = destinations.keyspaces().any(|it| it.is_none());
        let evictions = EvictionWatch::of_restore(
            cluster,
            &options.progress,
            caches,
            has_sharded,
            options.allow_eviction,
        );
        let open = |keyspace| {
            let cluster = destinations.cluster_of(keyspace).expect("the namespaces were created");
            let writer = Writer::new(&cluster, writing.clone());
            let writer = match options.mode {
                RestoreMode::Fill => writer.filling(resumes),
                mode => writer.only_missing(mode == RestoreMode::OnlyMissing),
            };
            Ok(writer
                .share_watch(&evictions, destinations.target(keyspace).is_some_and(|it| it.limits.evicts())))
        };
        let write = |writer: Option<&mut Writer>, entry: Entry| {
            if let Some(writer) = writer
                && is_wanted(&entry)
            {
                watch.note(&entry);
                writer.write(entry)?;
            }
            Ok(())
        };
        let finish = |mut writer: Writer| {
            refused.append(writer.take_refused()?);
            Ok(writer.finish().map(|more| written += more)?)
        };
        // Queued entries would be missing when the next writer measures the disks.
        let pause = |writer: &mut Writer| Ok(writer.flush()?);
        self.each_by_keyspace(
            destinations.keyspaces().collect(),
            &options.progress,
            open,
            write,
            pause,
            finish,
        )?;
        written.has_evicted |= evictions.end()?;
        if matches!(options.mode, RestoreMode::Fill | RestoreMode::OnlyMissing) {
            self.review(cluster, destinations, options, &refused, &mut written)?;
        }
        watch.finish(&options.progress, options.mode == RestoreMode::OnlyMissing, written.has_evicted)?;
        Ok(written)
    }

    /// Compares the cluster with the backup after conditional writes. A refused key counts as restored if it has the backup's value,
    /// from an interrupted run or a write whose reply was lost. A client's write that has become an older sibling is named.
    fn review(
        &self,
        cluster: &Cluster,
        destinations: &Destinations<'_>,
        options: &RestoreOptions,
        refused: &RefusedKeys,
        written: &mut Written,
    ) -> Result<()> {
        // A namespace has no siblings.
        let is_reviewed = |it: &SavedKeyspace| refused.keys > 0 || it.is_none() && written.keys > 0;
        let reviewed = BTreeSet::from_iter(destinations.keyspaces().filter(is_reviewed));
        if reviewed.is_empty() {
            return Ok(());
        }
        options.progress.begin("checking");
        let (mut keys, mut bytes, offset_ms) = (refused.keys, refused.bytes, cluster.clock_offset_ms());
        let pattern = options.pattern.clone().map(Pattern::new);
        let open = |it| Ok(destinations.present(it, RestoreMode::Merge, None, options.reading()));
        let compare = |present: Option<&mut PresentEntries>, entry: Entry| {
            options.progress.add(1, entry.bytes() as u64);
            let is_wanted = pattern.as_ref().is_none_or(|it| it.matches(entry.key.name()));
            let Some(present) = present.filter(|_| is_wanted) else { return Ok(()) };
            let (found, Entry { key, siblings }) = (present.siblings_of(&entry)?, &entry);
            if refused.may_contain(key)
                && siblings.iter().any(|it| is_surely_live(it, offset_ms))
                && (found.is_empty() || !are_among(&found, siblings)?)
            {
                (keys, bytes) = (keys.saturating_sub(1), bytes.saturating_sub(entry.bytes() as u64));
            }
            let (older, newest) = found.split_at(found.len().saturating_sub(1));
            if !are_among(older, siblings)? && are_among(newest, siblings)? {
                options.progress.warn(format!(
                    "key {key} has a client's write behind the restored value: CW.GET shows both"
                ));
                written.may_hide_writes = true;
            }
            Ok(())
        };
        self.each_by_keyspace(reviewed, &options.progress, open, compare, |_| Ok(()), |_| Ok(()))?;
        *written += Written { keys, bytes, ..Written::default() };
        written.kept -= keys;
        Ok(())
    }

    /// Checks all objects, and compares the `compared` keyspaces with their destinations. Returns the sum of [`PresentEntries::finish`].
    pub(super) fn check(
        &self,
        compared: BTreeSet<SavedKeyspace>,
        present: impl Fn(SavedKeyspace) -> Result<PresentEntries>,
        progress: &Progress,
    ) -> Result<Option<u64>> {
        progress.begin("checking");
        let mut overwritten = Vec::new();
        let finish = |present: PresentEntries| present.finish().map(|keys| overwritten.push(keys));
        let compare = |present: Option<&mut PresentEntries>, entry: Entry| {
            progress.add(1, entry.bytes() as u64);
            present.map_or(Ok(()), |present| present.compare(entry))
        };
        self.each_by_keyspace(compared, progress, present, compare, |_| Ok(()), finish)?;
        for manifest in &self.chain {
            if let Some(damage) =
                check_objects(self.location, manifest, &[Part::Index], &mut |_, _| ())?.pop()
            {
                return Err(damage);
            }
        }
        Ok(overwritten.into_iter().sum())
    }
}
