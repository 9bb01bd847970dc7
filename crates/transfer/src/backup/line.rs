//! Adds points to one backup: each has what has changed since the one before.

use super::{
    catalog::Catalog,
    create::{Origin, namespace_keys, publish, warn_of_changes},
    error::Result,
    manifest::{MARK, Manifest, POLICY, Point, Summary, new_id},
    object::Location,
    record::Content,
    stream::{Part, StreamWriter, TARGET_BYTES},
    users::namespaces_in,
};
use crate::{
    Key, Progress,
    entry::now_ms,
    parts::take_leading_parts,
    reader::{Baseline, EntrySource, ReadMark},
};
use clockwise_commands::collection::Root;
use std::collections::{HashMap, HashSet};

/// A point stores at most this many slots whole. An incremental backup compares them with its index instead.
const WHOLE_SLOTS: usize = 1_024;
/// The most large values whose stored pages are remembered. Those of a further one are stored again at each change.
const TREES: usize = 100_000;

/// The generation of a large value, and the count of its changes up to which its pages are stored.
type StoredTrees = HashMap<Key, (u64, u64)>;

/// A backup, and the state of its last point.
pub(super) struct PointLine {
    pub(super) base: Summary,
    /// `None`: there is no point yet.
    last: Option<Summary>,
    policy: Vec<u8>,
    pub(super) mark: ReadMark,
    trees: StoredTrees,
}

/// Asks the reader for the changed pages of large values.
struct ChangedPages<'a> {
    stored: &'a StoredTrees,
    added: StoredTrees,
    /// The keys whose entries have pages, and are not returned yet.
    due: HashSet<Key>,
}

impl Baseline for ChangedPages<'_> {
    fn has_pages(&mut self, key: &Key, root: &Root, is_settled: bool) -> Option<u64> {
        self.due.insert(key.clone());
        // Another write may get the same versions as one that is only proposed.
        if is_settled && (self.stored.len() + self.added.len() < TREES || self.stored.contains_key(key)) {
            let own = Key::new(key.database(), key.name().to_vec().into());
            self.added.insert(own, (root.generation(), root.changes()));
        }
        Some(self.stored.get(key).filter(|it| it.0 == root.generation()).map_or(0, |it| it.1))
    }
}

impl PointLine {
    /// Goes on after the last point of the cluster's newest backup. `None`: a new backup is needed.
    pub(super) fn open(location: &Location, cluster: &str) -> Result<Option<PointLine>> {
        let (catalog, key_id) = (Catalog::read(&*location.storage)?, location.key.as_ref().map(|it| it.id()));
        let Some(&(base, true)) = catalog.of_cluster(cluster).first().filter(|(it, _)| it.key_id == key_id)
        else {
            return Ok(None);
        };
        let way =
            catalog.points_of(&base.id).pop_last().map_or(Ok(Vec::new()), |it| catalog.way_to(&base.id, it));
        let Ok(last) = way.map(|way| way.last().map(|(run, _)| (*run).clone())) else { return Ok(None) };
        let manifest = Manifest::open(location, &last.as_ref().unwrap_or(base).id)?;
        let policy = manifest.objects(location).read(POLICY, &manifest.policy)?;
        let line = |mark| PointLine { base: base.clone(), last, policy, mark, trees: StoredTrees::new() };
        Ok(manifest.read_mark(location)?.map(line))
    }

    /// Stores a point. `None`: the servers cannot tell what has changed, so a new backup is needed.
    pub(super) fn add_point(
        &mut self,
        origin: &dyn Origin,
        location: &Location,
        feed: u64,
        progress: &Progress,
    ) -> Result<Option<Summary>> {
        let policy = origin.policy()?;
        let namespaces = namespaces_in(&policy)?;
        let mut source = origin.entries(&namespaces, self.mark.clone().held_by(feed), false);
        let moment = source.begin()?.ok_or("too few servers have taken a snapshot in time".to_owned())?;
        if moment.whole.len() > WHOLE_SLOTS {
            return Ok(None);
        }
        let time_ms = moment.time_ms.max(self.last.as_ref().unwrap_or(&self.base).started_ms + 1);
        let summary = Summary {
            id: new_id(now_ms())?,
            cluster: self.base.cluster.clone(),
            sequence: self.base.sequence,
            started_ms: time_ms,
            builds_on: self.base.chain().cloned().collect(),
            key_id: self.base.key_id.clone(),
            is_estimated: true,
            namespaces: namespaces.len().try_into().ok(),
            points: vec![Point {
                time_ms,
                whole_slots: moment.whole.iter().copied().collect(),
                warnings: Vec::new(),
            }],
            after_ms: self.last.as_ref().map(|it| it.started_ms),
            policy_ms: self
                .last
                .as_ref()
                .filter(|_| policy == self.policy)
                .map_or(Some(time_ms), |it| it.policy_ms),
            ..Summary::default()
        };
        let mut pages = ChangedPages { stored: &self.trees, added: StoredTrees::new(), due: HashSet::new() };
        let (mut keys, mut next) = (moment.other_keys, None);
        let (manifest, _) = publish(location, summary, |mut summary, objects, lease| {
            let (stored_policy, mut data) =
                (objects.write(POLICY, &policy, 0)?, StreamWriter::new(objects, Part::Data));
            while let Some((key, is_deleted)) = store_next(&mut *source, &mut pages, time_ms, &mut data)? {
                *if is_deleted { &mut summary.deleted_keys } else { &mut summary.changed_keys } += 1;
                *keys.entry(key.namespace()).or_default() += u64::from(moment.whole.contains(&key.slot()));
                lease.renew_if_due()?;
            }
            warn_of_changes(&namespaces, &namespaces_in(&origin.policy()?)?, progress)?;
            let mark = next.insert(source.take_mark().ok_or("a snapshot was lost".to_owned())?);
            (summary.keys, summary.namespace_keys) =
                (keys.values().sum(), namespace_keys(&namespaces, &keys, location));
            (summary.finished_ms, summary.points[0].warnings) = (now_ms(), progress.gaps());
            let mark = Some(objects.write(MARK, &mark.encode(), 0)?);
            Ok(Manifest { summary, policy: stored_policy, mark, data: data.finish()?, index: Vec::new() })
        })?;
        let added = pages.added;
        self.trees.extend(added);
        (self.mark, self.policy) = (next.expect("the point is stored"), policy);
        Ok(Some(self.last.insert(manifest.summary).clone()))
    }
}

/// Returns the key, and whether it is deleted.
fn store_next(
    source: &mut dyn EntrySource,
    pages: &mut ChangedPages<'_>,
    time_ms: u64,
    data: &mut StreamWriter<'_>,
) -> Result<Option<(Key, bool)>> {
    let Some((mut entry, _)) = source.next_entry(pages)? else { return Ok(None) };
    let (key, is_deleted) = (entry.key, entry.siblings.is_empty());
    data.push(&key, &Content::Version { time_ms, is_pages: pages.due.remove(&key) })?;
    take_leading_parts(&mut entry.siblings, TARGET_BYTES, |part| {
        data.push(&key, &Content::LeadingItems(part))
    })?;
    data.push(&key, &if is_deleted { Content::Deleted } else { Content::Siblings(entry.siblings) })?;
    Ok(Some((key, is_deleted)))
}
