//! Makes a backup: all entries of the cluster, or those that have changed since the newest backup. In slots where the servers cannot
//! tell, those are the entries whose digests differ from the chain's index.

use super::{
    catalog::{Catalog, Files},
    claim::Lease,
    earlier::EarlierKeys,
    error::{BackupError, Result},
    flushes,
    manifest::{
        CHAIN, MANIFEST, MARK, Manifest, NAMESPACE_REMOVED, NamespaceKeys, NotedFlush, POLICY, Summary,
        new_id,
    },
    object::{Location, Objects},
    prune::remove,
    record::Content,
    stream::{Merge, Part, StreamWriter, TARGET_BYTES},
    users,
};
use crate::{
    Cluster, Digest, Entry, Key, Pace, Progress, Reader,
    entry::{Namespace, now_ms},
    namespaces::NamespaceDefinition,
    parts::take_leading_parts,
    reader::{EntrySource, ReadMark, ReadMoment, ReadOptions},
    storage::Storage,
};
use clockwise_admin::{
    Credentials,
    members::{Members, failures},
};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

/// How to back up.
#[derive(Clone, Debug, Default)]
pub struct BackupOptions {
    /// Begins a new chain.
    pub full: bool,
    /// Limits the reading.
    pub pace: Pace,
    /// Gets the keys that were read or compared.
    pub progress: Progress,
}

/// A backup that was made.
#[derive(Clone, Debug)]
pub struct Created {
    /// What its manifest says.
    pub summary: Summary,
    /// The size of its objects and its manifest.
    pub stored_bytes: u64,
    /// The damage of the newest chain, if the backup is a full one for that reason.
    pub damage: Option<String>,
}

/// The cluster, as a backup reads it.
pub(super) trait Origin {
    fn id(&self) -> &str;
    fn policy(&self) -> Result<Vec<u8>>;
    fn entries(
        &self,
        namespaces: &[NamespaceDefinition],
        earlier: ReadMark,
        is_full: bool,
    ) -> Box<dyn EntrySource>;
    fn flushes(&self, namespaces: &[NamespaceDefinition]) -> Vec<NotedFlush>;
}

pub(super) struct RunningCluster<'a>(&'a Cluster, Reader, &'a Progress);

impl<'a> RunningCluster<'a> {
    pub(super) fn new(cluster: &'a Cluster, options: &'a BackupOptions) -> RunningCluster<'a> {
        let reading =
            ReadOptions { pace: options.pace.clone(), progress: options.progress.clone(), pattern: None };
        RunningCluster(cluster, Reader::new(cluster, reading), &options.progress)
    }

    /// Fails if the login cannot make a backup.
    pub(super) fn check(cluster: &Cluster) -> Result<()> {
        let why = match () {
            () if cluster.is_confined() => {
                "a backup is of the whole cluster, and this login is of a namespace: use `clockwise export`"
            }
            () if cluster.id().is_empty() => {
                "NOPERM the user may not run INFO, which names the cluster: use the role `backup`"
            }
            () => return Ok(()),
        };
        Err(why.to_owned().into())
    }
}

impl Origin for RunningCluster<'_> {
    fn id(&self) -> &str {
        self.0.id()
    }

    fn policy(&self) -> Result<Vec<u8>> {
        users::read(self.0, self.2)
    }

    fn entries(
        &self,
        namespaces: &[NamespaceDefinition],
        earlier: ReadMark,
        is_full: bool,
    ) -> Box<dyn EntrySource> {
        self.1.clone().with_namespaces(namespaces.iter().map(|it| it.place)).source(Some((earlier, is_full)))
    }

    fn flushes(&self, namespaces: &[NamespaceDefinition]) -> Vec<NotedFlush> {
        flushes::ask(self.0, namespaces)
    }
}

/// Backs up a cluster. A backup that fails removes its objects, if the storage still answers.
pub fn back_up(cluster: &Cluster, location: &Location, options: &BackupOptions) -> Result<Created> {
    RunningCluster::check(cluster)?;
    create(&RunningCluster::new(cluster, options), location, options, (now_ms(), 0))
}

/// Tells all members that a backup is complete, for their metrics and status. Returns why some were not told.
pub fn report(cluster: &Cluster, credentials: Credentials) -> Vec<String> {
    let members = match cluster.client().and_then(|client| Members::of(client.address(), credentials)) {
        Ok(members) => members,
        Err(why) => return vec![why.message],
    };
    let answers = members.each(|client| client.call(&[b"CW.BACKUP", b"DONE"]));
    failures(&answers).map(|(member, why)| format!("{member}: {why}")).collect()
}

/// `began`: the present time, and the id of the feed of a continuous backup, or 0.
pub(super) fn create(
    origin: &dyn Origin,
    location: &Location,
    options: &BackupOptions,
    began: (u64, u64),
) -> Result<Created> {
    let attempt = |options: &BackupOptions, trusts_servers: &Cell<bool>| {
        let key_id = location.key.as_ref().map(|key| key.id());
        let (id, cluster) = (new_id(began.0)?, origin.id().to_owned());
        let summary = Summary { id, cluster, started_ms: began.0, key_id, ..Summary::default() };
        let (policy, draft) =
            (origin.policy()?, BackupDraft { origin, location, options, feed: began.1, trusts_servers });
        let (manifest, stored_bytes) = publish(location, summary, |summary, objects, lease| {
            draft.write(summary, &policy, objects, lease)
        })?;
        Ok(Created { summary: manifest.summary, stored_bytes, damage: None })
    };
    let trusts_servers = Cell::new(true);
    let first = match attempt(options, &trusts_servers) {
        Err(BackupError::Failed(_)) if !trusts_servers.get() => attempt(options, &trusts_servers),
        result => result,
    };
    match first {
        Err(BackupError::Damaged(why)) if !options.full => {
            let created = attempt(&BackupOptions { full: true, ..options.clone() }, &trusts_servers)?;
            Ok(Created { damage: Some(why), ..created })
        }
        result => result,
    }
}

/// Has the objects of a backup written, and then writes its manifest. Also returns the size of all.
pub(super) fn publish(
    location: &Location,
    summary: Summary,
    write: impl FnOnce(Summary, Objects<'_>, &mut Lease<'_>) -> Result<Manifest>,
) -> Result<(Manifest, u64)> {
    let (storage, id) = (&*location.storage, summary.id.clone());
    let mut lease = Lease::take(storage, &id, &summary.cluster)?;
    let key = location.key.as_ref();
    let manifest = write(summary, Objects { storage, id: &id, key }, &mut lease)
        .and_then(|manifest| require_objects(storage, &manifest).map(|()| manifest))
        // `prune` removes what is left.
        .inspect_err(|_| drop(remove(storage, &id)))?;
    // Nothing is removed if this fails: the manifest may be there all the same, and another backup may build on it.
    let bytes = manifest.encode(key);
    storage.put_new(&id, MANIFEST, &bytes)?;
    // S3 can answer 200 with an error in the body.
    if !storage.has(&id, MANIFEST, &bytes)? {
        return Err(format!("{storage} has acknowledged {id}/{MANIFEST}, but has not stored it").into());
    }
    lease.release();
    let stored_bytes = manifest.totals().1 + bytes.len() as u64;
    Ok((manifest, stored_bytes))
}

fn require_objects(storage: &dyn Storage, manifest: &Manifest) -> Result<()> {
    let id = &manifest.summary.id;
    match Files::are_there(storage, id, manifest.totals())? {
        true => Ok(()),
        false => {
            Err(BackupError::Damaged(format!("objects of {storage}/{id} were removed during the backup")))
        }
    }
}

/// One attempt at a backup.
struct BackupDraft<'a> {
    origin: &'a dyn Origin,
    location: &'a Location,
    options: &'a BackupOptions,
    feed: u64,
    /// Whether the servers are asked what has changed. Such a read does not outlast the loss of its snapshot, so it is tried once.
    trusts_servers: &'a Cell<bool>,
}

impl BackupDraft<'_> {
    fn write(
        &self,
        mut summary: Summary,
        policy: &[u8],
        objects: Objects<'_>,
        lease: &mut Lease<'_>,
    ) -> Result<Manifest> {
        let BackupDraft { origin, location, options, .. } = *self;
        let namespaces = users::namespaces_in(policy)?;
        summary.namespaces = namespaces.len().try_into().ok();
        // Written before the catalog is read: unlike the marker it stays, so no listing of `prune` can miss this backup.
        let policy = objects.write(POLICY, policy, 0)?;
        let chain = choose_chain(location, &mut summary, options.full)?;
        lease.narrow_to(summary.full())?;
        let mark = chain.last().map(|it| it.read_mark(location)).transpose()?.flatten().unwrap_or_default();
        let mut entries = origin.entries(
            &namespaces,
            mark.held_by(self.feed),
            chain.is_empty() || !self.trusts_servers.get(),
        );
        options.progress.begin(if chain.is_empty() { "reading" } else { "comparing" });
        let moment =
            entries.begin()?.inspect(|it| summary.started_ms = it.time_ms).filter(|it| !it.is_whole());
        let (whole, keys) = moment.map(|ReadMoment { whole, other_keys, .. }| (whole, other_keys)).unzip();
        summary.is_estimated = whole.is_some();
        let has_index = !chain.is_empty() && whole.as_ref().is_none_or(|it| !it.is_empty());
        let earlier = has_index.then(|| Merge::new(location, &chain, Part::Index)).transpose()?;
        let [data, index] = Part::ALL.map(|part| StreamWriter::new(objects, part));
        let (earlier, keys) = (EarlierKeys::new(earlier, whole.as_ref(), lease), keys.unwrap_or_default());
        let mut run = Run { earlier, data, index, summary, last: None, keys };
        run.store_changes(&mut *entries, whole.as_ref())
            .inspect_err(|_| self.trusts_servers.update(|it| it && whole.is_none()))?;
        warn_of_changes(&namespaces, &users::namespaces_in(&origin.policy()?)?, &options.progress)?;
        let mark = entries.take_mark().map(|it| objects.write(MARK, &it.encode(), 0)).transpose()?;
        let (data, index) = (run.data.finish()?, run.index.finish()?);
        let summary = Summary {
            keys: run.keys.values().sum(),
            namespace_keys: namespace_keys(&namespaces, &run.keys, location),
            flushes: origin.flushes(&namespaces),
            finished_ms: now_ms(),
            warnings: options.progress.gaps(),
            ..run.summary
        };
        chain.iter().try_for_each(|needed| require_objects(objects.storage, needed))?;
        run.earlier.renew_lease()?;
        Ok(Manifest { summary, policy, mark, data, index })
    }
}

pub(super) fn namespace_keys(
    namespaces: &[NamespaceDefinition],
    keys: &BTreeMap<Option<Namespace>, u64>,
    location: &Location,
) -> Vec<NamespaceKeys> {
    let count = |it: &NamespaceDefinition| NamespaceKeys {
        id: it.lasting_id(),
        name: location.key.is_none().then(|| it.name.clone()),
        keys: keys.get(&Some(it.place)).copied().unwrap_or(0),
    };
    namespaces.iter().map(count).collect()
}

/// Warns of namespaces that were added or removed during the backup. A replaced one may have been read while its old keys were purged.
pub(super) fn warn_of_changes(
    before: &[NamespaceDefinition],
    after: &[NamespaceDefinition],
    progress: &Progress,
) -> Result<()> {
    let lacks =
        |all: &[NamespaceDefinition], one: &NamespaceDefinition| all.iter().all(|it| it.place != one.place);
    for added in after.iter().filter(|it| lacks(before, it)) {
        if before.iter().any(|it| it.lasting_id() == added.lasting_id()) {
            return Err(
                format!("namespace {} was replaced during the backup: back up again", added.name).into()
            );
        }
        progress.warn(format!("namespace {} was added during the backup, and is not in it", added.name));
    }
    if before.iter().any(|it| lacks(after, it)) {
        progress.warn_of_gap(NAMESPACE_REMOVED.to_owned());
    }
    Ok(())
}

/// Returns the manifests to build on, and notes the backup's place in `summary`.
fn choose_chain(location: &Location, summary: &mut Summary, full: bool) -> Result<Vec<Manifest>> {
    let catalog = Catalog::read(&*location.storage)?;
    let newest = catalog.of_cluster(&summary.cluster).first().copied();
    summary.sequence = newest.map_or(0, |(newest, _)| newest.sequence).saturating_add(1);
    if full {
        return Ok(Vec::new());
    }
    let Some((newest, is_complete)) = newest else { return Ok(Vec::new()) };
    // A key file that was forgotten or mixed up must not begin a chain unnoticed.
    let advised = |error| BackupError::Key(format!("{error}. To change or drop the key, add --full"));
    newest.key(location.key.as_ref()).map_err(advised)?;
    if newest.key_id.is_some() && newest.key_id != summary.key_id {
        return Err(advised(BackupError::Key(
            "wrong key: --key-file has become UTF-16, so save it as UTF-8".to_owned(),
        )));
    }
    if !is_complete {
        return Err(BackupError::Damaged(format!("the chain of backup {} lacks objects", newest.id)));
    }
    if newest.key_id != summary.key_id || newest.chain().count() == CHAIN {
        return Ok(Vec::new());
    }
    summary.builds_on = newest.chain().cloned().collect();
    Manifest::open_chain(location, &newest.id)
}

/// A backup while it reads the cluster.
struct Run<'a, 'b> {
    earlier: EarlierKeys<'a, 'b>,
    data: StreamWriter<'a>,
    index: StreamWriter<'a>,
    summary: Summary,
    last: Option<Key>,
    /// The keys of each keyspace.
    keys: BTreeMap<Option<Namespace>, u64>,
}

impl Run<'_, '_> {
    fn push(&mut self, key: Key, data: &Content, index: &Content) -> Result<()> {
        if self.last.as_ref().is_some_and(|last| *last >= key) {
            return Err("the cluster has answered keys out of order".to_owned().into());
        }
        self.data.push(&key, data)?;
        self.index.push(&key, index)?;
        self.last = Some(key);
        Ok(())
    }

    fn store(&mut self, (mut entry, digest): (Entry, Digest)) -> Result<()> {
        take_leading_parts(&mut entry.siblings, TARGET_BYTES, |part| {
            self.data.push(&entry.key, &Content::LeadingItems(part))?;
            self.earlier.renew_lease()
        })?;
        self.summary.changed_keys += 1;
        self.push(entry.key, &Content::Siblings(entry.siblings), &Content::Digest(digest))
    }

    fn delete(&mut self, key: Key) -> Result<()> {
        self.summary.deleted_keys += 1;
        self.push(key, &Content::Deleted, &Content::Deleted)
    }

    /// Walks through the index and the cluster's digests side by side. Outside the `whole` slots, the entries are the changes.
    fn store_changes(&mut self, entries: &mut dyn EntrySource, whole: Option<&BTreeSet<u16>>) -> Result<()> {
        loop {
            let next = entries.next_entry(&mut self.earlier)?;
            while let Some((key, _)) =
                self.earlier.next_if(|key| next.as_ref().is_none_or(|it| *key < it.0.key))?
            {
                self.delete(key)?;
            }
            let Some((entry, digest)) = next else { return Ok(()) };
            *self.keys.entry(entry.key.namespace()).or_default() +=
                u64::from(whole.is_none_or(|it| it.contains(&entry.key.slot())));
            match self.earlier.next_if(|key| *key == entry.key)? {
                Some((_, Content::Digest(earlier))) if earlier == digest => {}
                _ if entry.siblings.is_empty() => self.delete(entry.key)?,
                _ => self.store((entry, digest))?,
            }
        }
    }
}
