//! Removes old chains, and what killed backups have left.

use super::{
    catalog::{BackupState, Catalog, Files, PRUNED, RUNNING, is_own},
    claim::{ABANDONED_MS, Claim},
    error::{BackupError, Result},
    losses::key_losses,
    manifest::{MANIFEST, StoredManifest, Summary, id_time},
};
use crate::{Progress, entry::now_ms, storage::Storage, utc::DAY_MS};
use std::collections::{BTreeMap, BTreeSet};

/// Which backups of a cluster are kept, besides the newest and, unless all numbers are 0, those of the 24 hours before it.
/// Hours, days and weeks without a backup do not count.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// This many of the newest backups.
    pub last: u32,
    /// The last backup of each of this many hours.
    pub hourly: u32,
    /// The last backup of each of this many days, in UTC.
    pub daily: u32,
    /// The last backup of each of this many weeks, from Monday to Sunday.
    pub weekly: u32,
    /// Every point and backup of this time before the newest one, and the last backup before. Without it, points stay for 24 hours.
    pub window_ms: Option<u64>,
}

/// What to prune.
#[derive(Clone, Debug, Default)]
pub struct PruneOptions {
    /// `None` keeps all backups, and removes only what killed backups have left.
    pub retention: Option<Retention>,
    /// Only backups of the cluster whose id begins so.
    pub cluster: Option<String>,
    /// Also removes backups that have at least twice the keys of the newest, in all or in one keyspace.
    pub accept_fewer_keys: bool,
    /// The same for only these namespaces, as the warnings name them.
    pub accept_loss: Vec<String>,
    /// Removes nothing, and reports what would be removed.
    pub dry_run: bool,
    /// Gets the share of the backups that are removed.
    pub progress: Progress,
}

/// What was pruned.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub struct Pruned {
    /// The ids of the removed backups, unfinished ones included.
    pub removed: Vec<String>,
    /// Their size.
    pub freed_bytes: u64,
    /// How many complete backups the location still has.
    pub kept: u64,
    /// For each cluster or keyspace that has lost half of its keys or more, which backups stay because of that.
    pub warnings: Vec<String>,
}

/// Removes each chain that has no backup to keep and on which no running backup builds.
pub fn prune(storage: &dyn Storage, options: &PruneOptions) -> Result<Pruned> {
    options.progress.begin("pruning");
    let catalog = Catalog::read(storage)?;
    for listing in &catalog.backups {
        // It may build on any chain.
        if let BackupState::Unusable(error @ BackupError::TooNew(_)) = &listing.state {
            return Err(error.clone());
        }
    }
    let (claims, mut doomed) = unfinished(storage, &catalog)?;
    let mut warnings = Vec::new();
    if let Some(retention) = options.retention {
        for cluster in catalog.clusters(options.cluster.as_deref()) {
            let backups = catalog.of_cluster(cluster);
            let (mut kept, recent) = (retention.chains(&backups), retention.window(&catalog, &backups));
            let has_points = |backup: &Summary| catalog.runs_of(&backup.id).next().is_some();
            kept.extend(
                recent
                    .iter()
                    .filter(|it| retention.window_ms.is_some() || has_points(it))
                    .map(|it| it.full()),
            );
            for loss in key_losses(&backups).into_iter().filter(|loss| {
                !options.accept_fewer_keys && !options.accept_loss.iter().any(|name| loss.is_of(name))
            }) {
                kept.extend(loss.backups.iter().map(|it| it.full()));
                warnings.push(format!(
        "{}. Such backups are not pruned. If the loss is intended, run `clockwise backups prune` with --accept-fewer-keys, or for one namespace with --accept-loss NAME",
        loss.description
    ));
            }
            let is_needed =
                |chain: &String| kept.contains(chain) || claims.iter().any(|it| it.covers(cluster, chain));
            let earlier = backups.iter().filter(|(it, _)| !recent.contains(it));
            doomed.extend(earlier.flat_map(|(it, _)| catalog.runs_of(&it.id)).map(|run| run.id.clone()));
            // Newest first, so that an interruption leaves no backup without those that it builds on.
            doomed
                .extend(backups.iter().filter(|(it, _)| !is_needed(it.full())).map(|(it, _)| it.id.clone()));
        }
        doomed.extend(retention.expired_without_manifest(&catalog, &doomed));
    }
    if !options.dry_run {
        remove_all(storage, &catalog, &doomed, &options.progress)?;
    }
    let (gone, kept): (Vec<_>, Vec<_>) = catalog.backups.iter().partition(|it| doomed.contains(&it.id));
    Ok(Pruned {
        removed: gone.iter().map(|it| it.id.clone()).collect(),
        freed_bytes: gone.iter().map(|it| it.stored_bytes).sum(),
        kept: kept
            .iter()
            .filter(|it| it.state == BackupState::Complete && it.summary.iter().all(|it| it.base().is_none()))
            .count() as u64,
        warnings,
    })
}

/// After a failure the rest of that chain stays, and the other chains go: a write-once bucket locks only the newer ones.
fn remove_all(
    storage: &dyn Storage,
    catalog: &Catalog,
    doomed: &[String],
    progress: &Progress,
) -> Result<()> {
    let summaries = catalog.backups.iter().flat_map(|it| &it.summary);
    let (chains, mut failed) =
        (BTreeMap::from_iter(summaries.map(|it| (&it.id, it.full()))), BTreeMap::new());
    for (done, id) in (0..).zip(doomed) {
        progress.set_share(done, doomed.len() as u64);
        let chain = chains.get(id).copied().unwrap_or(id);
        if !failed.contains_key(chain)
            && let Err(error) = remove(storage, id)
        {
            // A storage that is down would take its retries for every chain.
            Files::list(storage, Some(id))?;
            failed.insert(chain, error);
        }
    }
    let count = failed.len();
    failed.into_values().next().map_or(Ok(()), |error| {
        Err(format!("{count} of the old chains could not be removed: {error}").into())
    })
}

/// Lists the location again. Returns the claims of the backups that the catalog does not know as finished, and the ids of
/// those that are abandoned.
fn unfinished(storage: &dyn Storage, catalog: &Catalog) -> Result<(Vec<Claim>, Vec<String>)> {
    let known: BTreeMap<_, _> = catalog.backups.iter().map(|it| (&it.id, &it.state)).collect();
    let (mut claims, mut abandoned) = (Vec::new(), Vec::new());
    for (id, files) in Files::list(storage, None)? {
        let state = known.get(&id);
        if state.is_some_and(|state| **state != BackupState::Unfinished) {
            continue;
        }
        if state.is_some() && (files.is_pruned || now_ms().saturating_sub(files.modified_ms) > ABANDONED_MS) {
            abandoned.push(id);
        } else if let Some(claim) = Claim::read(storage, &id)? {
            claims.push(claim);
        } else {
            // The backup has ended since, or it has failed and removed its objects.
            match StoredManifest::read(storage, &id).map(|stored| stored.manifest.summary) {
                Ok(summary) => {
                    claims.push(Claim { chain: Some(summary.full().clone()), cluster: Some(summary.cluster) })
                }
                Err(BackupError::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok((claims, abandoned))
}

impl Retention {
    /// The chains to keep, by the ids of their full backups. `backups` are those of one cluster, newest first.
    fn chains<'a>(self, backups: &[(&'a Summary, bool)]) -> BTreeSet<&'a String> {
        let newest_complete =
            backups.iter().position(|(_, is_complete)| *is_complete).unwrap_or(backups.len());
        let mut kept: BTreeSet<_> =
            backups.iter().take(newest_complete + 1).map(|(it, _)| it.full()).collect();
        // A backup with warnings may lack writes, so it does not replace the last one without.
        let flawless = backups.iter().find(|(it, is_complete)| *is_complete && it.warnings.is_empty());
        kept.extend(flawless.map(|(it, _)| it.full()));
        // Otherwise the first backup after a mistake would replace all earlier ones of its day.
        if let Some((newest, _)) = backups.first()
            && [self.last, self.hourly, self.daily, self.weekly] != [0; 4]
        {
            let recent = backups.iter().filter(|(it, _)| it.started_ms.abs_diff(newest.started_ms) < DAY_MS);
            kept.extend(recent.map(|(it, _)| it.full()));
        }
        let complete = backups.iter().filter(|(_, is_complete)| *is_complete);
        kept.extend(complete.take(self.last as usize).map(|(it, _)| it.full()));
        // The first day of 1970 was a Thursday.
        for (count, hours, shift) in [(self.hourly, 1, 0), (self.daily, 24, 0), (self.weekly, 7 * 24, 3 * 24)]
        {
            let mut periods = BTreeSet::new();
            for (summary, is_complete) in backups {
                let period = (summary.started_ms / (DAY_MS / 24) + shift) / hours;
                let is_within = periods.len() < count as usize || periods.contains(&period);
                // An incomplete backup uses up no period, and stays because its missing objects may be copied back.
                if is_within && (!is_complete || periods.insert(period)) {
                    kept.insert(summary.full());
                }
            }
        }
        kept
    }

    /// The backups that a restore to any time of the window needs, with their points.
    fn window<'a>(self, catalog: &Catalog, backups: &[(&'a Summary, bool)]) -> Vec<&'a Summary> {
        let last_ms = |it: &Summary| catalog.points_of(&it.id).pop_last().unwrap_or(it.started_ms);
        let usual_ms = if [self.last, self.hourly, self.daily, self.weekly] == [0; 4] { 0 } else { DAY_MS };
        let start_ms = backups
            .first()
            .map_or(0, |(it, _)| last_ms(it))
            .saturating_sub(self.window_ms.unwrap_or(usual_ms));
        let first = backups.iter().position(|(it, is_complete)| *is_complete && it.started_ms <= start_ms);
        let is_needed = |(at, (it, _)): &(usize, &(&Summary, bool))| {
            first.is_none_or(|first| *at <= first) || last_ms(it) > start_ms
        };
        backups.iter().enumerate().filter(is_needed).map(|(_, (it, _))| *it).collect()
    }

    /// The backups without a readable manifest that are older than the retention and than all chains that stay.
    fn expired_without_manifest(self, catalog: &Catalog, doomed: &[String]) -> Vec<String> {
        let staying = || {
            catalog.backups.iter().filter_map(|it| it.summary.as_ref()).filter(|it| !doomed.contains(&it.id))
        };
        let Some(oldest) = staying().flat_map(Summary::chain).min() else { return Vec::new() };
        let newest_ms = staying().map(|it| it.started_ms).max().unwrap_or(0);
        let days = u64::from(self.daily.max(self.hourly.div_ceil(24))).max(u64::from(self.weekly) * 7);
        let end = id_time(newest_ms.saturating_sub((days * DAY_MS).max(self.window_ms.unwrap_or(0))))
            .min(oldest.clone());
        let lost =
            catalog.backups.iter().filter(|it| it.summary.is_none() && it.state != BackupState::Unfinished);
        lost.filter(|it| it.id < end).map(|it| it.id.clone()).collect()
    }
}

/// Removes the manifest first and the markers last, so that what an interruption leaves is an unfinished backup.
pub(super) fn remove(storage: &dyn Storage, id: &str) -> Result<()> {
    let mut files = Vec::new();
    storage.list(Some(id), &mut |object| files.push(object.file))?;
    files.retain(|file| is_own(file.trim_end_matches(".part")));
    // A full disk must not keep backups from being pruned.
    if files.iter().any(|file| file == MANIFEST) && storage.put(id, PRUNED, b"pruned\n").is_ok() {
        files.push(PRUNED.to_owned());
    }
    files.sort_by_key(|file| (file != MANIFEST, file.starts_with(RUNNING) || file == PRUNED));
    // A write-once bucket locks the new marker. A later pruning removes it.
    let delete = |file: &String| {
        storage.delete(id, file).or_else(|why| if file == PRUNED { Ok(()) } else { Err(why) })
    };
    Ok(files.iter().try_for_each(delete)?)
}

#[cfg(test)]
mod tests {
    use super::{Retention, Summary};

    #[test]
    fn the_last_backup_without_warnings_stays() {
        let backups = [("d", 1), ("c", 1), ("b", 0), ("a", 0)].map(|(id, warnings)| Summary {
            id: id.to_owned(),
            warnings: vec!["writes may be missing".to_owned(); warnings],
            ..Summary::default()
        });
        let kept = Retention::default().chains(&backups.each_ref().map(|it| (it, true)));
        assert_eq!(Vec::from_iter(kept), ["b", "d"]);
    }
}
