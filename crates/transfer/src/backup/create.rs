//! Makes a backup: all entries of the cluster, or those whose digests differ from the index of the newest chain.

use super::{
    catalog::{Catalog, Files},
    claim::Lease,
    earlier::EarlierKeys,
    error::{BackupError, Result},
    flushes,
    manifest::{
        CHAIN, MANIFEST, Manifest, NAMESPACE_REMOVED, NamespaceKeys, NotedFlush, POLICY, Summary, new_id,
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
    reader::{EntrySource, ReadOptions},
};
use clockwise_admin::{
    Credentials,
    members::{Members, failures},
};
use std::collections::BTreeMap;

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
    fn entries(&self, namespaces: &[NamespaceDefinition]) -> Box<dyn EntrySource>;
    fn flushes(&self, namespaces: &[NamespaceDefinition]) -> Vec<NotedFlush>;
}

struct RunningCluster<'a>(&'a Cluster, Reader, &'a Progress);

impl Origin for RunningCluster<'_> {
    fn id(&self) -> &str {
        self.0.id()
    }

    fn policy(&self) -> Result<Vec<u8>> {
        users::read(self.0, self.2)
    }

    fn entries(&self, namespaces: &[NamespaceDefinition]) -> Box<dyn EntrySource> {
        self.1.clone().with_namespaces(namespaces.iter().map(|it| it.place)).source()
    }

    fn flushes(&self, namespaces: &[NamespaceDefinition]) -> Vec<NotedFlush> {
        flushes::ask(self.0, namespaces)
    }
}

/// Backs up a cluster. A backup that fails removes its objects, if the storage still answers.
pub fn back_up(cluster: &Cluster, location: &Location, options: &BackupOptions) -> Result<Created> {
    if cluster.is_confined() {
        return Err(
            "a backup is of the whole cluster, and this login is of a namespace: use `clockwise export`"
                .to_owned()
                .into(),
        );
    }
    if cluster.id().is_empty() {
        return Err("NOPERM the user may not run INFO, which names the cluster: use the role `backup`"
            .to_owned()
            .into());
    }
    let reading = ReadOptions {
        pace: options.pace.clone(),
        progress: options.progress.clone(),
        ..ReadOptions::default()
    };
    create(
        &RunningCluster(cluster, Reader::new(cluster, reading), &options.progress),
        location,
        options,
        now_ms(),
    )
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

pub(super) fn create(
    origin: &dyn Origin,
    location: &Location,
    options: &BackupOptions,
    started_ms: u64,
) -> Result<Created> {
    match attempt(origin, location, options, started_ms) {
        Err(BackupError::Damaged(why)) if !options.full => {
            let created =
                attempt(origin, location, &BackupOptions { full: true, ..options.clone() }, started_ms)?;
            Ok(Created { damage: Some(why), ..created })
        }
        result => result,
    }
}

fn attempt(
    origin: &dyn Origin,
    location: &Location,
    options: &BackupOptions,
    started_ms: u64,
) -> Result<Created> {
    let (storage, policy, id) = (&*location.storage, origin.policy()?, new_id(started_ms)?);
    let mut lease = Lease::take(storage, &id, origin.id())?;
    let key_id = location.key.as_ref().map(|key| key.id());
    let summary =
        Summary { id: id.clone(), cluster: origin.id().to_owned(), started_ms, key_id, ..Summary::default() };
    let manifest =
        write_objects(origin, location, options, summary, &policy, &mut lease).inspect_err(|_| {
            // `prune` removes what is left.
            let _ = remove(storage, &id);
        })?;
    // Nothing is removed if this fails: the manifest may be there all the same, and another backup may build on it.
    let bytes = manifest.encode(location.key.as_ref());
    storage.put_new(&id, MANIFEST, &bytes)?;
    // A listing has shown the other objects. S3 can answer 200 with an error in the body.
    if !storage.has(&id, MANIFEST, &bytes)? {
        return Err(format!("{storage} has acknowledged {id}/{MANIFEST}, but has not stored it").into());
    }
    lease.release();
    Ok(Created {
        stored_bytes: manifest.totals().1 + bytes.len() as u64,
        summary: manifest.summary,
        damage: None,
    })
}

fn write_objects(
    origin: &dyn Origin,
    location: &Location,
    options: &BackupOptions,
    mut summary: Summary,
    policy: &[u8],
    lease: &mut Lease<'_>,
) -> Result<Manifest> {
    let (storage, id) = (&*location.storage, summary.id.clone());
    let objects = Objects { storage, id: &id, key: location.key.as_ref() };
    let namespaces = users::namespaces_in(policy)?;
    summary.namespaces = namespaces.len().try_into().ok();
    // Written before the catalog is read: unlike the marker it stays, so no listing of `prune` can miss this backup.
    let policy = objects.write(POLICY, policy, 0)?;
    let chain = choose_chain(location, &mut summary, options.full)?;
    lease.narrow_to(summary.full())?;
    let [data, index] = Part::ALL.map(|part| StreamWriter::new(objects, part));
    options.progress.begin(if chain.is_empty() { "reading" } else { "comparing" });
    let earlier = (!chain.is_empty()).then(|| Merge::new(location, &chain, Part::Index)).transpose()?;
    let mut run = Run {
        earlier: EarlierKeys::new(earlier, lease),
        data,
        index,
        summary,
        last: None,
        keys: BTreeMap::new(),
    };
    run.store_changes(origin.entries(&namespaces))?;
    warn_of_changes(&namespaces, &users::namespaces_in(&origin.policy()?)?, &options.progress)?;
    let (data, index) = (run.data.finish()?, run.index.finish()?);
    run.summary.flushes = origin.flushes(&namespaces);
    run.summary.namespace_keys.extend(namespaces.iter().map(|it| NamespaceKeys {
        id: it.lasting_id(),
        name: location.key.is_none().then(|| it.name.clone()),
        keys: run.keys.get(&Some(it.place)).copied().unwrap_or(0),
    }));
    let warnings = options.progress.gaps();
    let manifest =
        Manifest { summary: Summary { finished_ms: now_ms(), warnings, ..run.summary }, policy, data, index };
    for needed in chain.iter().chain([&manifest]) {
        if !Files::are_there(storage, &needed.summary.id, needed.totals())? {
            return Err(BackupError::Damaged(format!(
                "objects of {storage}/{} were removed during the backup",
                needed.summary.id
            )));
        }
    }
    run.earlier.renew_lease()?;
    Ok(manifest)
}

/// Warns of namespaces that were added or removed during the backup. A replaced one may have been read while its old keys were purged.
fn warn_of_changes(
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
        self.summary.keys += 1;
        self.summary.changed_keys += 1;
        self.push(entry.key, &Content::Siblings(entry.siblings), &Content::Digest(digest))
    }

    /// Walks through the index and the cluster's digests side by side.
    fn store_changes(&mut self, mut entries: Box<dyn EntrySource>) -> Result<()> {
        loop {
            let next = entries.next_entry(&mut self.earlier)?;
            while let Some((key, _)) =
                self.earlier.next_if(|key| next.as_ref().is_none_or(|it| *key < it.0.key))?
            {
                self.summary.deleted_keys += 1;
                self.push(key, &Content::Deleted, &Content::Deleted)?;
            }
            let Some((entry, digest)) = next else { return Ok(()) };
            *self.keys.entry(entry.key.namespace()).or_default() += 1;
            match self.earlier.next_if(|key| *key == entry.key)? {
                Some((_, Content::Digest(earlier))) if earlier == digest => self.summary.keys += 1,
                _ => self.store((entry, digest))?,
            }
        }
    }
}
