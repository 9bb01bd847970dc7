//! Makes a backup: all entries of the cluster, or those whose digests differ from the index of the newest chain.

use super::{
    catalog::{Catalog, Files},
    claim::Lease,
    error::{BackupError, Result},
    manifest::{CHAIN, MANIFEST, Manifest, POLICY, Summary, new_id},
    object::{Location, Objects},
    prune::remove,
    record::Content,
    stream::{Merge, Part, StreamWriter, TARGET_BYTES},
    users,
};
use crate::{
    Cluster, Digest, Entry, Key, Pace, Progress, Reader,
    entry::{now_ms, take_leading_parts},
    reader::{self, ReadOptions, Stream},
};
use clockwise_admin::{
    Credentials,
    members::{Members, failures},
};

/// Changed keys are fetched when this many have been found.
const FETCH_KEYS: usize = if cfg!(test) { 16 } else { 4_096 };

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
    fn entries(&self) -> Stream<(Entry, Digest)>;
    fn digests(&self) -> Stream<(Key, Digest)>;
    fn fetch(&self, keys: Vec<Key>) -> Stream<(Entry, Digest)>;
}

struct RunningCluster<'a>(&'a Cluster, Reader, &'a Progress);

impl Origin for RunningCluster<'_> {
    fn id(&self) -> &str {
        self.0.id()
    }

    fn policy(&self) -> Result<Vec<u8>> {
        users::read(self.0, self.2)
    }

    fn entries(&self) -> Stream<(Entry, Digest)> {
        self.1.entries(reader::ALL)
    }

    fn digests(&self) -> Stream<(Key, Digest)> {
        self.1.digests(reader::ALL)
    }

    fn fetch(&self, keys: Vec<Key>) -> Stream<(Entry, Digest)> {
        self.1.fetch(keys)
    }
}

/// Backs up a cluster. A backup that fails removes its objects, if the storage still answers.
pub fn back_up(cluster: &Cluster, location: &Location, options: &BackupOptions) -> Result<Created> {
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
    storage.put(&id, MANIFEST, &bytes)?;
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
    // Written before the catalog is read: unlike the marker it stays, so no listing of `prune` can miss this backup.
    let policy = objects.write(POLICY, policy, 0)?;
    let chain = choose_chain(location, &mut summary, options.full)?;
    lease.narrow_to(summary.full())?;
    let [data, index] = Part::ALL.map(|part| StreamWriter::new(objects, part));
    let mut run = Run { origin, lease, data, index, summary, last: None };
    if chain.is_empty() {
        options.progress.begin("reading");
        origin.entries().try_for_each(|entry| run.store(entry?))?;
    } else {
        options.progress.begin("comparing");
        run.store_changes(Merge::new(location, &chain, Part::Index)?)?;
    }
    let (data, index) = (run.data.finish()?, run.index.finish()?);
    let mut warnings = options.progress.warnings();
    // The manifest is not encrypted, and other warnings name keys.
    warnings.retain(|warning| warning.ends_with("may be missing"));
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
    run.lease.renew_if_due()?;
    Ok(manifest)
}

/// Returns the manifests to build on, and notes the backup's place in `summary`.
fn choose_chain(location: &Location, summary: &mut Summary, full: bool) -> Result<Vec<Manifest>> {
    let catalog = Catalog::read(&*location.storage)?;
    let newest = catalog.of_cluster(&summary.cluster).first().copied();
    summary.sequence = newest.map_or(0, |(newest, _)| newest.sequence).saturating_add(1);
    let Some((newest, is_complete)) = newest.filter(|_| !full) else { return Ok(Vec::new()) };
    // A key file that was forgotten or mixed up must not begin a chain unnoticed.
    let advised = |error| BackupError::Key(format!("{error}. To change or drop the key, add --full"));
    newest.key(location.key.as_ref()).map_err(advised)?;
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
    origin: &'a dyn Origin,
    lease: &'a mut Lease<'b>,
    data: StreamWriter<'a>,
    index: StreamWriter<'a>,
    summary: Summary,
    last: Option<Key>,
}

/// A key that is not as in the index.
struct Change {
    key: Key,
    is_in_index: bool,
    is_in_cluster: bool,
}

impl Run<'_, '_> {
    fn push(&mut self, key: Key, data: &Content, index: &Content) -> Result<()> {
        if self.last.as_ref().is_some_and(|last| *last >= key) {
            return Err("the cluster has answered keys out of order".to_owned().into());
        }
        self.data.push(&key, data)?;
        self.index.push(&key, index)?;
        self.last = Some(key);
        self.lease.renew_if_due()
    }

    fn store(&mut self, (mut entry, digest): (Entry, Digest)) -> Result<()> {
        for part in take_leading_parts(&mut entry.siblings, TARGET_BYTES) {
            self.data.push(&entry.key, &Content::LeadingItems(part))?;
            self.lease.renew_if_due()?;
        }
        self.summary.keys += 1;
        self.summary.changed_keys += 1;
        self.push(entry.key, &Content::Siblings(entry.siblings), &Content::Digest(digest))
    }

    /// Walks through the index and the cluster's digests side by side.
    fn store_changes(&mut self, mut index: Merge<'_>) -> Result<()> {
        let (mut digests, mut changes) = (self.origin.digests(), Vec::new());
        let (mut old, mut new) = (index.next_record()?, digests.next().transpose()?);
        while let Some(key) =
            [old.as_ref().map(|it| &it.0), new.as_ref().map(|it| &it.0)].into_iter().flatten().min()
        {
            let key = key.clone();
            let (was, is) = (old.take_if(|it| it.0 == key), new.take_if(|it| it.0 == key));
            let change = Change { key, is_in_index: was.is_some(), is_in_cluster: is.is_some() };
            if change.is_in_index {
                old = index.next_record()?;
            }
            if change.is_in_cluster {
                new = digests.next().transpose()?;
            }
            match was.map(|it| it.1) == is.map(|it| Content::Digest(it.1)) {
                true => self.summary.keys += 1,
                false => changes.push(change),
            }
            if changes.len() == FETCH_KEYS {
                self.fetch(std::mem::take(&mut changes))?;
            }
            self.lease.renew_if_due()?;
        }
        self.fetch(changes)
    }

    fn fetch(&mut self, changes: Vec<Change>) -> Result<()> {
        let keys = changes.iter().filter(|change| change.is_in_cluster).map(|change| change.key.clone());
        let mut entries = self.origin.fetch(keys.collect());
        let mut next = entries.next().transpose()?;
        for change in changes {
            // A key may have been deleted since it was listed.
            if let Some(entry) = next.take_if(|(entry, _)| entry.key == change.key) {
                self.store(entry)?;
                next = entries.next().transpose()?;
            } else if change.is_in_index {
                self.summary.deleted_keys += 1;
                self.push(change.key, &Content::Deleted, &Content::Deleted)?;
            }
        }
        match next {
            None => Ok(()),
            Some(_) => Err("the cluster has answered a key that was not asked for".to_owned().into()),
        }
    }
}
