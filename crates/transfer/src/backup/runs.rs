//! The points of a continuous backup, stored in *runs*. A run is a backup whose data has a version of a key for each of its points at
//! which the key has changed. It builds on one backup, and follows that backup or an earlier point.
//!
//! A new point is a run of its own. Runs are merged in two tiers, so that few of them lead to any point.

use super::{
    catalog::Catalog,
    create::publish,
    error::{BackupError, Result},
    manifest::{MARK, Manifest, POLICY, Summary, new_id},
    object::Location,
    prune::remove,
    stream::{Merge, Part, StreamWriter},
};
use crate::{entry::now_ms, utc};
use std::collections::BTreeSet;

/// So many runs of a tier are merged.
pub(super) const FAN_IN: usize = if cfg!(test) { 3 } else { 16 };
/// A run with so many points is not merged again.
const FULL_POINTS: usize = FAN_IN * FAN_IN;

impl Catalog {
    /// The runs that build on this backup.
    pub(super) fn runs_of<'a>(&'a self, backup: &str) -> impl Iterator<Item = &'a Summary> {
        let all = self.backups.iter().filter_map(|it| it.summary.as_ref());
        all.filter(move |it| it.base().is_some_and(|base| base == backup))
    }

    /// The times of the points that build on this backup, also of those whose run is lost.
    pub fn points_of(&self, backup: &str) -> BTreeSet<u64> {
        let times =
            self.runs_of(backup).flat_map(|run| run.points.iter().map(|it| it.time_ms).chain(run.after_ms));
        times.collect()
    }

    /// The fewest runs that lead from a backup to one of its points, oldest first. Each comes with the time of its last point on the way.
    pub(super) fn way_to<'a>(&'a self, backup: &str, point_ms: u64) -> Result<Vec<(&'a Summary, u64)>> {
        let (mut way, mut next_ms) = (Vec::new(), Some(point_ms));
        while let Some(time_ms) = next_ms {
            let having = self.runs_of(backup).filter(|run| run.points.iter().any(|it| it.time_ms == time_ms));
            let run = having.max_by_key(|run| run.points.len()).ok_or_else(|| {
                BackupError::Damaged(format!(
                    "the point of {} is missing from backup {backup}",
                    utc::format(time_ms)
                ))
            })?;
            way.push((run, time_ms));
            next_ms = run.after_ms;
        }
        way.reverse();
        Ok(way)
    }
}

/// Merges the runs of a backup as far as that is due, and removes the merged ones. `is_closed`: no further point follows.
pub(super) fn tidy(location: &Location, backup: &str, is_closed: bool) -> Result<()> {
    loop {
        let catalog = Catalog::read(&*location.storage)?;
        let Some(last_ms) = catalog.points_of(backup).pop_last() else { return Ok(()) };
        let way = catalog.way_to(backup, last_ms)?;
        let policy_ms = way.last().and_then(|(run, _)| run.policy_ms);
        let has_ended = |run: &Summary| is_closed || run.policy_ms != policy_ms;
        let tier = |run: &Summary| match run.points.len() {
            FULL_POINTS.. => 2,
            points => usize::from(points >= FAN_IN || has_ended(run)),
        };
        // A run has one policy. One that the way leaves early is shared with another process.
        let mut groups = way.chunk_by(|(a, end_ms), (b, _)| {
            (a.policy_ms, tier(a), a.started_ms) == (b.policy_ms, tier(b), *end_ms)
        });
        let is_due = |group: &&[(&Summary, u64)]| {
            tier(group[0].0) < 2 && group.len() >= if has_ended(group[0].0) { 2 } else { FAN_IN }
        };
        if let Some(group) = groups.find(is_due) {
            let inputs = group.iter().take(2 * FAN_IN).map(|(run, _)| Manifest::open(location, &run.id));
            merge(location, &inputs.collect::<Result<Vec<_>>>()?)?;
            continue;
        }
        let is_within = |run: &Summary, other: &Summary| {
            other.id != run.id && run.points.iter().all(|it| other.points.contains(it))
        };
        let mut merged =
            catalog.runs_of(backup).filter(|run| way.iter().any(|(other, _)| is_within(run, other)));
        return merged.try_for_each(|run| remove(&*location.storage, &run.id));
    }
}

fn merge(location: &Location, inputs: &[Manifest]) -> Result<()> {
    let (first, last) = (&inputs[0].summary, &inputs[inputs.len() - 1]);
    let all = || inputs.iter().map(|it| &it.summary);
    let summary = Summary {
        id: new_id(now_ms())?,
        after_ms: first.after_ms,
        points: all().flat_map(|it| it.points.clone()).collect(),
        changed_keys: all().map(|it| it.changed_keys).sum(),
        deleted_keys: all().map(|it| it.deleted_keys).sum(),
        ..last.summary.clone()
    };
    publish(location, summary, |summary, objects, lease| {
        let copy = |file, facts| objects.write(file, &last.objects(location).read(file, facts)?, 0);
        let (policy, mark) =
            (copy(POLICY, &last.policy)?, last.mark.as_ref().map(|it| copy(MARK, it)).transpose()?);
        let (mut records, mut data) =
            (Merge::new(location, inputs, Part::Data)?, StreamWriter::new(objects, Part::Data));
        while let Some((_, key, content)) = records.next_of_all()? {
            data.push(&key, &content)?;
            lease.renew_if_due()?;
        }
        let manifest = Manifest { summary, policy, mark, data: data.finish()?, index: Vec::new() };
        // The inputs go next, so the result is read first.
        match super::verify::check_objects(location, &manifest, &[Part::Data], &mut |_, _| ())?.pop() {
            Some(damage) => Err(damage),
            None => Ok(manifest),
        }
    })
    .map(drop)
}
