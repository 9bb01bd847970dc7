//! Finds the last backup before a flush. Manifests note the flushes that the servers know, so the cluster itself is not needed.

use super::{
    catalog::Catalog,
    manifest::{NotedFlush, Summary},
};
use crate::{Cluster, namespaces::NamespaceDefinition, utc};
use clockwise_admin::view::{FlushView, HistoryView};
use std::collections::BTreeSet;

/// The most flushes in a manifest.
const NOTED: usize = 100;
/// The most backups that a restore names for flushes.
const NAMED: usize = 3;
/// A smaller difference between clocks may be the delay of the question.
const CLOCK_NOISE_MS: i64 = 1_000;

/// The last backup before a loss of keys.
#[derive(Clone, Debug, serde::Serialize)]
pub struct LastBefore {
    /// The loss, such as `FLUSHALL at …`.
    pub loss: String,
    /// The id of the backup.
    pub id: String,
    /// Its keys.
    pub keys: u64,
}

/// The latest flush of each database of the sharded keyspace and of these namespaces, from the servers that answer.
pub(super) fn ask(cluster: &Cluster, namespaces: &[NamespaceDefinition]) -> Vec<NotedFlush> {
    let histories = cluster.ask_each(|client| client.json::<HistoryView>(&[b"CW.STATUS", b"HISTORY"]));
    let offset_ms = Some(cluster.clock_offset_ms()).filter(|ms| ms.abs() > CLOCK_NOISE_MS).unwrap_or(0);
    let noted = |FlushView { time_ms, namespace, database, .. }| {
        let slot = match namespace {
            Some(name) => Some(namespaces.iter().find(|it| it.name == name)?.place.slot_number()),
            None => None,
        };
        Some(NotedFlush { time_ms: time_ms.saturating_add_signed(-offset_ms), slot, database })
    };
    latest(histories.into_values().flat_map(|it| it.flushes).filter_map(noted)).take(NOTED).collect()
}

/// The latest flush of each scope, newest first.
fn latest(flushes: impl Iterator<Item = NotedFlush>) -> impl Iterator<Item = NotedFlush> {
    let mut seen = BTreeSet::new();
    BTreeSet::from_iter(flushes).into_iter().rev().filter(move |it| seen.insert((it.slot, it.database)))
}

/// The backups that whoever restores `chosen` should know of. `asked`: flushes that no manifest may have yet. `only`: the one
/// namespace that is restored.
pub(super) fn last_before_losses(
    catalog: &Catalog,
    chosen: &Summary,
    asked: Vec<NotedFlush>,
    namespaces: &[NamespaceDefinition],
    only: Option<&str>,
) -> Vec<LastBefore> {
    let backups = catalog.of_cluster(&chosen.cluster);
    let complete = || backups.iter().filter(|(_, is_complete)| *is_complete).map(|(it, _)| *it);
    let all = backups.iter().flat_map(|(it, _)| &it.flushes).copied().chain(asked);
    // A later flush must not hide the one that has emptied the chosen backup.
    let (earlier, later): (Vec<_>, Vec<_>) = all.partition(|it| it.time_ms <= chosen.finished_ms);
    // The backup between two flushes lacks what the first has deleted, so earlier flushes of a scope follow.
    let repeated = BTreeSet::from_iter(earlier.iter().copied()).into_iter().rev();
    let flushes = latest(earlier.into_iter()).chain(latest(later.into_iter())).chain(repeated);
    let flushed = flushes.filter_map(|NotedFlush { time_ms, slot, database }| {
        let namespace = match slot {
            Some(slot) => Some(namespaces.iter().find(|it| it.place.slot_number() == slot)?.name.clone()),
            None => None,
        };
        let is_restored = only.is_none() || only == namespace.as_deref();
        let backup =
            complete().find(|it| is_restored && it.finished_ms < time_ms).filter(|it| it.keys > 0)?;
        let flush = FlushView { time_ms, namespace, database, client: None };
        Some((backup, format!("{flush} at {}", utc::format(time_ms))))
    });
    let mut named = BTreeSet::new();
    let mut found = Vec::from_iter(flushed.filter(|(it, _)| named.insert(it.id.clone())).take(NAMED));
    // A backup of 0.3 notes no flush, and keys can be lost to `DEL` too.
    let larger =
        complete().find(|it| it.sequence < chosen.sequence && it.keys > 0 && it.keys / 2 >= chosen.keys);
    let larger = larger.filter(|it| only.is_none() && !named.contains(&it.id));
    found.extend(larger.map(|it| (it, "the loss of half of the keys or more".to_owned())));
    found.into_iter().map(|(it, loss)| LastBefore { loss, id: it.id.clone(), keys: it.keys }).collect()
}
