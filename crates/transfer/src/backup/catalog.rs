//! What a location holds, from a listing and the manifests. No other object is read, and no key is needed.

use super::{
    error::{BackupError, Result},
    manifest::{MANIFEST, MARK, POLICY, StoredManifest, Summary, id_time, is_id},
    stream::Part,
};
use crate::storage::{Listed, Storage};
use clockwise_core::base::small_sort::SmallSort;
use std::collections::{BTreeMap, BTreeSet};

/// The marker of a backup that is running, or was killed.
pub(super) const RUNNING: &str = "running";
/// The marker of a backup that is being removed.
pub(super) const PRUNED: &str = "pruned";

/// The objects of one backup in a listing.
#[derive(Clone, Copy, Default)]
pub(super) struct Files {
    /// The number and the size of the objects that a manifest would list.
    pub(super) totals: (u64, u64),
    pub(super) modified_ms: u64,
    pub(super) is_pruned: bool,
    has_marker: bool,
    has_manifest: bool,
}

impl Files {
    /// Lists one backup, or all. Objects that are not of a backup are ignored.
    pub(super) fn list(storage: &dyn Storage, id: Option<&str>) -> Result<BTreeMap<String, Files>> {
        let mut all = BTreeMap::<String, Files>::new();
        storage.list(id, &mut |Listed { group, file, bytes, modified_ms }| {
            if !is_id(&group) || !is_own(file.trim_end_matches(".part")) {
                return;
            }
            let files = all.entry(group).or_default();
            files.modified_ms = files.modified_ms.max(modified_ms);
            files.is_pruned |= file == PRUNED;
            files.has_manifest |= file == MANIFEST;
            files.has_marker |= file.starts_with(RUNNING) || file.starts_with(PRUNED);
            if is_content(&file) {
                files.totals = (files.totals.0 + 1, files.totals.1.saturating_add(bytes));
            }
        })?;
        Ok(all)
    }

    fn of(storage: &dyn Storage, id: &str) -> Result<Option<Files>> {
        Ok(Files::list(storage, Some(id))?.remove(id))
    }

    /// Whether the storage has the objects of these totals.
    pub(super) fn are_there(storage: &dyn Storage, id: &str, totals: (u64, u64)) -> Result<bool> {
        Ok(Files::of(storage, id)?.is_some_and(|files| files.totals == totals))
    }
}

fn is_content(file: &str) -> bool {
    let is_of =
        |part: &Part| file.strip_prefix(part.prefix()).is_some_and(|number| number.parse::<u64>().is_ok());
    [POLICY, MARK].contains(&file) || Part::ALL.iter().any(is_of)
}

/// Whether a backup has an object of this name.
pub(super) fn is_own(file: &str) -> bool {
    let renewal = file.strip_prefix(RUNNING).and_then(|rest| rest.strip_prefix('-')?.parse::<u64>().ok());
    is_content(file) || renewal.is_some() || [MANIFEST, RUNNING, PRUNED].contains(&file)
}

/// Whether a backup can be used, as far as a listing shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupState {
    /// All objects of its chain are there, with their sizes.
    Complete,
    /// It has no manifest: it is running, was killed, or is being removed.
    Unfinished,
    /// It cannot be restored, for this reason.
    Unusable(BackupError),
}

/// One backup in a location.
#[derive(Clone, Debug)]
pub struct Listing {
    /// Its name.
    pub id: String,
    /// What its manifest says, if that is readable.
    pub summary: Option<Summary>,
    /// The size of its own objects.
    pub stored_bytes: u64,
    /// Whether it can be used.
    pub state: BackupState,
}

/// Which backup to restore. The default is the newest.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// The backup or the point with this id.
    pub id: Option<String>,
    /// Only backups of the cluster whose id begins so.
    pub cluster: Option<String>,
    /// Only backups and points of this time or before.
    pub at_ms: Option<u64>,
}

/// The backups of a location, in the order of their ids.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// The backups.
    pub backups: Vec<Listing>,
    location: String,
}

impl Catalog {
    /// Lists the location, and reads all manifests.
    pub fn read(storage: &dyn Storage) -> Result<Catalog> {
        let mut backups = Vec::new();
        for (id, files) in Files::list(storage, None)? {
            let mut listing = inspect(storage, &id, files)?;
            // A listing is no snapshot: a backup may have ended or been removed during it.
            if matches!(listing.state, BackupState::Unusable(_)) {
                let Some(files) = Files::of(storage, &id)? else { continue };
                listing = inspect(storage, &id, files)?;
            }
            backups.push(listing);
        }
        let is_complete = |listing: &&Listing| listing.state == BackupState::Complete;
        let whole: BTreeSet<String> =
            backups.iter().filter(is_complete).map(|listing| listing.id.clone()).collect();
        for listing in backups.iter_mut().filter(|listing| listing.state == BackupState::Complete) {
            let mut earlier = listing.summary.iter().flat_map(|summary| &summary.builds_on);
            if let Some(id) = earlier.find(|id| !whole.contains(*id)) {
                let why = format!("backup {} builds on {id}, which is missing or damaged", listing.id);
                listing.state = BackupState::Unusable(BackupError::Damaged(why));
            }
        }
        Ok(Catalog { backups, location: storage.to_string() })
    }

    /// The ids of the clusters that have backups here, and whose id begins with `prefix`.
    pub(super) fn clusters(&self, prefix: Option<&str>) -> BTreeSet<&str> {
        let all = self.backups.iter().filter_map(|listing| Some(listing.summary.as_ref()?.cluster.as_str()));
        all.filter(|cluster| cluster.starts_with(prefix.unwrap_or_default())).collect()
    }

    /// The backups of a cluster that have a manifest, newest first, and whether each is complete. Runs are left out.
    pub(super) fn of_cluster(&self, cluster: &str) -> Vec<(&Summary, bool)> {
        let all = self
            .backups
            .iter()
            .filter_map(|it| Some((it.summary.as_ref()?, it.state == BackupState::Complete)));
        let mut own: Vec<_> =
            all.filter(|(summary, _)| summary.cluster == cluster && summary.base().is_none()).collect();
        own.small_sort_by_key(|(summary, _)| std::cmp::Reverse((summary.sequence, &summary.id)));
        own
    }

    /// The id of the chosen backup, and the time of the chosen point after it.
    pub(super) fn choose_point(&self, choice: &Choice) -> Result<(String, Option<u64>)> {
        let point = choice
            .id
            .as_ref()
            .and_then(|id| id.split_once('+'))
            .and_then(|(id, ms)| Some((id, ms.parse::<u64>().ok()?)));
        let id = self.choose(&Choice {
            id: point.map(|(id, _)| id.to_owned()).or(choice.id.clone()),
            ..choice.clone()
        })?;
        let Some(backup) = self.backups.iter().find(|it| it.id == id).and_then(|it| it.summary.as_ref())
        else {
            return Ok((id.to_owned(), None));
        };
        if let Some(base) = backup.base() {
            return Ok((base.clone(), Some(backup.started_ms)));
        }
        if choice.id.is_some() {
            return Ok((id.to_owned(), point.map(|(_, ms)| backup.started_ms.saturating_add(ms))));
        }
        // The points of an earlier backup go on until the next one has caught up.
        let last = |(it, _): &(&Summary, bool)| {
            let time_ms = *self.points_of(&it.id).range(..=choice.at_ms.unwrap_or(u64::MAX)).next_back()?;
            (time_ms > backup.started_ms).then(|| (time_ms, it.id.clone()))
        };
        let latest = self.of_cluster(&backup.cluster).iter().filter_map(last).max();
        Ok(latest.map_or((id.to_owned(), None), |(time_ms, id)| (id, Some(time_ms))))
    }

    /// The id of the chosen backup. A damaged backup is never passed over for an older one.
    pub(super) fn choose(&self, choice: &Choice) -> Result<&str> {
        let location = &self.location;
        let none =
            |which: &str| format!("{location} has no backup{which}: see `clockwise backups list`").into();
        if let Some(id) = &choice.id {
            let found = self.backups.iter().find(|it| it.id == *id && it.state != BackupState::Unfinished);
            return found.map(|listing| listing.id.as_str()).ok_or_else(|| none(" with this id"));
        }
        let clusters = Vec::from_iter(self.clusters(choice.cluster.as_deref()));
        if clusters.len() > 1 {
            let clusters = clusters.join(", ");
            return Err(format!(
                "{location} has backups of several clusters: choose one of {clusters} with --cluster"
            )
            .into());
        }
        let at_ms = choice.at_ms.unwrap_or(u64::MAX);
        let mut own = clusters.iter().flat_map(|cluster| self.of_cluster(cluster));
        let chosen =
            own.find(|(summary, _)| summary.started_ms <= at_ms).map(|(summary, _)| summary.id.as_str());
        let end = id_time(at_ms.saturating_add(1));
        for listing in self.backups.iter().filter(|it| Some(it.id.as_str()) > chosen && it.id < end) {
            if let (None, BackupState::Unusable(why)) = (&listing.summary, &listing.state) {
                return Err(BackupError::Damaged(format!(
                    "{why}. To restore another backup, name it with --id"
                )));
            }
        }
        chosen.ok_or_else(|| match (&choice.cluster, choice.at_ms) {
            (Some(_), _) if clusters.is_empty() => none(" of this cluster"),
            (_, Some(_)) => none(" from that time or before"),
            _ => none(""),
        })
    }
}

fn inspect(storage: &dyn Storage, id: &str, files: Files) -> Result<Listing> {
    let mut listing = Listing {
        id: id.to_owned(),
        summary: None,
        stored_bytes: files.totals.1,
        state: BackupState::Unfinished,
    };
    if files.has_marker && !files.has_manifest {
        return Ok(listing);
    }
    match StoredManifest::read(storage, id) {
        Ok(StoredManifest { manifest, bytes, .. }) => {
            let why = || format!("{storage}/{id} has a missing object, or one of another size");
            listing.state = match manifest.totals() == files.totals {
                true => BackupState::Complete,
                false => BackupState::Unusable(BackupError::Damaged(why())),
            };
            listing.stored_bytes = listing.stored_bytes.saturating_add(bytes);
            listing.summary = Some(manifest.summary);
        }
        Err(error @ BackupError::Failed(_)) => return Err(error),
        Err(error) => listing.state = BackupState::Unusable(error),
    }
    Ok(listing)
}
