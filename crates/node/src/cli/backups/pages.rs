//! Backups as text and as JSON.

use crate::out::table;
use clockwise_admin::amounts::size;
use clockwise_transfer::{
    backup::{BackupState, Listing, Pruned, Summary},
    utc,
};
use serde_json::{Value, json};

/// How much of a cluster's id a table shows.
const CLUSTER_CHARS: usize = 8;

pub(super) fn kind(summary: &Summary) -> String {
    let kind = if summary.builds_on.is_empty() { "full" } else { "incremental" };
    format!("{kind}{}", if summary.key_id.is_some() { ", encrypted" } else { "" })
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
pub(super) fn warnings(summary: &Summary) -> impl Iterator<Item = String> {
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

pub(super) fn listing_json(listing: &Listing, names: Option<Vec<String>>) -> Value {
    let mut json = listing.summary.as_ref().map_or_else(|| json!({ "id": listing.id }), summary_json);
    let (state, problem) = state(listing);
    json["stored_bytes"] = json!(listing.stored_bytes);
    json["namespace_names"] = json!(names);
    json["state"] = json!(state);
    json["problem"] = json!(problem);
    json
}

pub(super) fn list(backups: &[Listing], names: impl Fn(&Listing) -> Option<Vec<String>>) -> String {
    let headings = ["id", "state", "stored", "began", "cluster", "keys", "kind", "namespaces"];
    let mut rows = Vec::new();
    for listing in backups {
        let mut row = vec![listing.id.clone(), state(listing).0.to_owned(), size(listing.stored_bytes)];
        if let Some(summary) = &listing.summary {
            let cluster = summary.cluster.chars().take(CLUSTER_CHARS).collect();
            row.extend([utc::format(summary.started_ms), cluster, summary.keys.to_string(), kind(summary)]);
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
