//! Backups as text and as JSON.

use crate::out::table;
use clockwise_admin::amounts::size;
use clockwise_transfer::{
    backup::{BackupState, Catalog, Listing, Pruned, Summary},
    utc,
};
use serde_json::{Value, json};

/// How much of a cluster's id a table shows.
const CLUSTER_CHARS: usize = 8;

pub(super) fn kind(summary: &Summary) -> String {
    let kind = if summary.builds_on.is_empty() { "full" } else { "incremental" };
    format!("{kind}{}", if summary.key_id.is_some() { ", encrypted" } else { "" })
}

/// Names a backup or a point with its moment.
pub fn title(summary: &Summary) -> String {
    let (id, time) = (&summary.id, utc::format(summary.started_ms));
    match summary.base() {
        Some(_) => format!("point {id} of {}.{:03}Z", time.trim_end_matches('Z'), summary.started_ms % 1_000),
        None => format!("backup {id} of {time}"),
    }
}

/// A backup, the number of its points, and the time of the last one.
pub(super) type PointedListing = (Listing, usize, Option<u64>);

/// The backups. Those with points include the size of their runs, which are listed only if they are unusable.
pub(super) fn with_points(catalog: &Catalog) -> Vec<PointedListing> {
    let base = |it: &Listing| {
        it.summary.as_ref().and_then(Summary::base).filter(|_| it.state == BackupState::Complete).cloned()
    };
    let pointed = |backup: &Listing| {
        let runs = catalog.backups.iter().filter(|it| base(it).as_ref() == Some(&backup.id));
        let (stored_bytes, mut points) =
            (runs.chain([backup]).map(|it| it.stored_bytes).sum(), catalog.points_of(&backup.id));
        (Listing { stored_bytes, ..backup.clone() }, points.len(), points.pop_last())
    };
    catalog.backups.iter().filter(|it| base(it).is_none()).map(pointed).collect()
}

pub(super) fn summary_json(summary: &Summary) -> Value {
    json!({
        "id": summary.id,
        "cluster": summary.cluster,
        "started_ms": summary.started_ms,
        "finished_ms": summary.finished_ms,
        "full": summary.builds_on.is_empty(),
        "builds_on": summary.builds_on,
        "encrypted": summary.key_id.is_some(),
        "keys": summary.keys,
        "namespaces": summary.namespaces.map_or(0, usize::from),
        "changed_keys": summary.changed_keys,
        "deleted_keys": summary.deleted_keys,
        "warnings": summary.warnings,
    })
}

/// One line for each warning. The text comes from the storage, so control characters are replaced.
pub fn warnings(summary: &Summary) -> impl Iterator<Item = String> {
    summary
        .warnings
        .iter()
        .map(|text| format!("backup {}: {}", summary.id, text.replace(char::is_control, "?")))
}

fn state(listing: &Listing) -> (&'static str, Option<String>) {
    match &listing.state {
        BackupState::Complete => ("complete", None),
        BackupState::Unfinished => ("unfinished", None),
        BackupState::Unusable(why) => ("unusable", Some(why.to_string())),
    }
}

pub(super) fn listing_json((listing, points, last_ms): &PointedListing, names: Option<Vec<String>>) -> Value {
    let mut json = listing.summary.as_ref().map_or_else(|| json!({ "id": listing.id }), summary_json);
    let (state, problem) = state(listing);
    json["stored_bytes"] = json!(listing.stored_bytes);
    json["namespace_names"] = json!(names);
    (json["points"], json["last_point_ms"]) = (json!(points), json!(last_ms));
    json["state"] = json!(state);
    json["problem"] = json!(problem);
    json
}

pub(super) fn list(all: &[PointedListing], names: impl Fn(&Listing) -> Option<Vec<String>>) -> String {
    let headings = ["id", "state", "stored", "began", "cluster", "keys", "kind", "namespaces"];
    let (backups, mut rows) = (Vec::from_iter(all.iter().map(|it| &it.0)), Vec::new());
    for (listing, points, last_ms) in all {
        let mut row = vec![listing.id.clone(), state(listing).0.to_owned(), size(listing.stored_bytes)];
        if let Some(summary) = &listing.summary {
            let cluster = summary.cluster.chars().take(CLUSTER_CHARS).collect();
            let points =
                last_ms.map_or_default(|last_ms| format!(", {points} points until {}", utc::format(last_ms)));
            row.extend([
                utc::format(summary.started_ms),
                cluster,
                summary.keys.to_string(),
                kind(summary) + &points,
            ]);
            row.extend(summary.namespaces.map(|count| match names(listing) {
                Some(names) => names.join(",").replace(char::is_control, "?"),
                None if summary.key_id.is_some() => format!("{count}, named with --key-file"),
                None => count.to_string(),
            }));
        }
        rows.push(row);
    }
    let problems = backups.iter().filter_map(|listing| Some(state(listing).1? + "\n"));
    let warned =
        backups.iter().flat_map(|listing| &listing.summary).flat_map(warnings).map(|line| line + "\n");
    std::iter::once(table(&headings, rows)).chain(problems).chain(warned).collect()
}

pub(super) fn pruned(Pruned { removed, freed_bytes, kept, .. }: &Pruned, is_dry_run: bool) -> String {
    let verb = if is_dry_run { "Would remove" } else { "Removed" };
    let ids: String = removed.iter().map(|id| format!("\n  {id}")).collect();
    format!("{verb} {} backups ({}); {kept} stay{ids}", removed.len(), size(*freed_bytes))
}
