//! Writes a backup into a running cluster. The chain is read to check it, to write it, and to compare it with the result.

use super::{
    catalog::Choice,
    destinations::{Destinations, SavedKeyspace},
    error::Result,
    flushes::{self, LastBefore},
    manifest::{POLICY, Summary},
    object::Location,
    present::{Comparison, Differences, PresentEntries, RestoreMode, are_among},
    record_spool::RecordSpool,
    saved::SavedCluster,
    stream::Part,
    users::{Applied, Policy, namespaces_in},
    verify::check_objects,
    watch::RestoreWatch,
};
use crate::{
    Cluster, Entry, Pace, Progress, Writer,
    evictions::EvictionWatch,
    later_siblings::{is_surely_live, may_have_causal_writes},
    reader::ReadOptions,
    writer::{RefusedKeys, WriteOptions, Written},
};
use bytes::Bytes;
use clockwise_wire::glob::Pattern;
use std::{cell::Cell, collections::BTreeSet, time::Instant};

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
    /// With [`RestoreMode::Merge`]: also deletes the matching keys that the backup lacks.
    pub delete_extra: bool,
    /// Only checks the backup, and compares it with the cluster.
    pub dry_run: bool,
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
#[derive(Clone, Debug, Default)]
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
    /// How the cluster differed before the writing began. `None`: it was not read.
    pub differences: Option<Differences>,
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
    let backup = Restorable {
        saved: SavedCluster::open(location, &options.choice)?,
        pace: options.pace.clone(),
        began: Instant::now(),
    };
    let (summary, json, only) =
        (backup.saved.summary(), backup.saved.policy()?, options.namespace.as_deref());
    let saved = namespaces_in(&json)?;
    only.map(|name| backup.saved.namespace(name)).transpose()?;
    let asked = if cluster.id() == summary.cluster { flushes::ask(cluster, &saved) } else { Vec::new() };
    let last_before = flushes::last_before_losses(&backup.saved.catalog, summary, asked, &saved, only);
    announce(summary, &last_before);
    let policy = options.with_users.then(|| Policy::decode(&json)).transpose()?;
    let names = only.map(|name| (name, options.new_name.as_deref().unwrap_or(name)));
    let mut destinations = Destinations::new(cluster, saved, names)?;
    policy.iter().try_for_each(|it| it.check_names(cluster, only, progress))?;
    let Survey { differences, extra, resumes } = backup.survey(&destinations, options)?;
    let (summary, namespaces) = (summary.clone(), destinations.names());
    let planned = Restored { summary, namespaces, differences, last_before, ..Restored::default() };
    if options.dry_run {
        return Ok(planned);
    }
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
    let repeat = |error| format!("{error}. {state}: run it again with --id {}", planned.summary.id);
    let written = backup.write(cluster, &destinations, options, resumes).map_err(repeat)?;
    extra.iter().try_for_each(|(keyspace, keys)| delete(&destinations, *keyspace, keys)).map_err(repeat)?;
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
        written,
        has_evicted,
        users,
        settings,
        unfit,
        left_out: left_out(&json, options),
        ..planned
    })
}

fn delete(destinations: &Destinations<'_>, keyspace: SavedKeyspace, keys: &RecordSpool) -> Result<()> {
    let cluster = destinations.cluster_of(keyspace).expect("the namespaces were created");
    let mut writer = Writer::new(&cluster, WriteOptions::default());
    keys.iter().try_for_each(|record| Result::Ok(writer.delete(record?.0)?))?;
    Ok(writer.finish().map(drop)?)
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

/// What the cluster holds before a restore writes.
struct Survey {
    differences: Option<Differences>,
    /// The keys to delete.
    extra: Vec<(SavedKeyspace, RecordSpool)>,
    /// The sharded keyspace has keys, as after an interrupted run.
    resumes: bool,
}

/// A backup that is read at a limited speed.
pub(super) struct Restorable<'a> {
    pub(super) saved: SavedCluster<'a>,
    pub(super) pace: Pace,
    pub(super) began: Instant,
}

impl Restorable<'_> {
    /// Checks all objects, and compares the backup with its destinations.
    fn survey(&self, destinations: &Destinations<'_>, options: &RestoreOptions) -> Result<Survey> {
        let RestoreOptions { mode, delete_extra, dry_run, .. } = *options;
        if delete_extra && self.saved.summary().may_lack_writes() {
            return Err(
                "the backup may lack writes, so --delete-extra could delete good keys: choose another one"
                    .to_owned()
                    .into(),
            );
        }
        let resumes = Cell::new(false);
        let present = |keyspace| {
            let room_bytes = destinations.room_bytes(keyspace, mode, options.allow_eviction)?;
            let mut present = destinations.present(keyspace, (mode, dry_run), room_bytes, options.reading());
            resumes.set(resumes.get() || keyspace.is_none() && present.has_keys());
            Ok(present.keeping_extra(delete_extra && !dry_run))
        };
        let is_read = dry_run || matches!(mode, RestoreMode::Fill | RestoreMode::Merge);
        let (mut differences, mut extra) = (is_read.then(Differences::default), Vec::new());
        for (keyspace, compared) in
            self.check(destinations.keyspaces().collect(), present, &options.progress)?
        {
            match (compared, &mut differences) {
                (Err(error), _) if delete_extra || dry_run => return Err(error.into()),
                (Ok(found), Some(all)) => {
                    *all += found.differences;
                    extra.extend(found.extra.map(|keys| (keyspace, keys)));
                }
                _ => differences = None,
            }
        }
        Ok(Survey { differences, extra, resumes: resumes.get() })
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
        let mut unseen: BTreeSet<_> =
            namespaces_in(&self.saved.policy()?)?.iter().map(|it| it.place).collect();
        let (mut sharded, mut current, mut state) = (wanted.take(&None).map(&open).transpose()?, None, None);
        self.saved.entries(progress)?.try_for_each(|entry| {
            let entry = entry.inspect(|it| self.pace.take(it.bytes()))?;
            let Some(namespace) = entry.key.namespace() else { return visit(sharded.as_mut(), entry) };
            if current.replace(namespace) != Some(namespace) {
                if !unseen.remove(&namespace) {
                    return Err(self
                        .saved
                        .last()
                        .objects(self.saved.location)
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
        let may_have_siblings = written.keys > 0 && may_have_causal_writes(cluster, self.began.elapsed());
        let is_reviewed = |it: &SavedKeyspace| refused.keys > 0 || it.is_none() && may_have_siblings;
        let reviewed = BTreeSet::from_iter(destinations.keyspaces().filter(is_reviewed));
        if reviewed.is_empty() {
            return Ok(());
        }
        options.progress.begin("checking");
        let (mut keys, mut bytes, offset_ms) = (refused.keys, refused.bytes, cluster.clock_offset_ms());
        let pattern = options.pattern.clone().map(Pattern::new);
        let open = |it| Ok(destinations.present(it, (RestoreMode::Merge, false), None, options.reading()));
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

    /// Checks all objects, and compares the `compared` keyspaces with their destinations.
    pub(super) fn check(
        &self,
        compared: BTreeSet<SavedKeyspace>,
        present: impl Fn(SavedKeyspace) -> Result<PresentEntries>,
        progress: &Progress,
    ) -> Result<Vec<(SavedKeyspace, crate::Result<Comparison>)>> {
        progress.begin("checking");
        let mut results = Vec::new();
        let open = |keyspace| Ok((keyspace, present(keyspace)?));
        let finish = |(keyspace, present): (_, PresentEntries)| {
            present.finish().map(|it| results.push((keyspace, it)))
        };
        let compare = |present: Option<&mut (_, PresentEntries)>, entry: Entry| {
            progress.add(1, entry.bytes() as u64);
            present.map_or(Ok(()), |(_, present)| present.compare(entry))
        };
        self.each_by_keyspace(compared, progress, open, compare, |_| Ok(()), finish)?;
        for manifest in &self.saved.chain {
            if let Some(damage) =
                check_objects(self.saved.location, manifest, &[Part::Index], &mut |_, _| ())?.pop()
            {
                return Err(damage);
            }
        }
        Ok(results)
    }
}
