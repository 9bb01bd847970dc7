//! Notices a flush during an import, by the keys that were written first. If those are gone, the servers tell whether a flush has
//! deleted them.

use crate::{
    Cluster, Entry, Progress, ReplyError, Result,
    cluster::require_strict_quorums,
    entry::now_ms,
    flush_records::{FlushRecords, FlushVerdict},
    retry::Retry,
};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Most keys of a database. Clients may delete some of them.
const KEYS: usize = 16;
/// Later keys of a slow input may follow a flush.
const SAMPLE_TIME: Duration = Duration::from_millis(500);

/// Watches the databases that an import writes to.
#[derive(Debug)]
pub struct FlushWatch {
    cluster: Cluster,
    records: FlushRecords,
    /// The first keys of each database.
    samples: BTreeMap<u8, KeySample>,
}

#[derive(Debug)]
struct KeySample {
    began: Instant,
    /// Each name with its expiry.
    keys: BTreeMap<Vec<u8>, u64>,
}

impl FlushWatch {
    /// Called before the first write.
    pub fn begin(cluster: &Cluster) -> FlushWatch {
        FlushWatch {
            cluster: cluster.clone(),
            records: FlushRecords::read(cluster, cluster.namespace().is_some()),
            samples: BTreeMap::new(),
        }
    }

    /// Notes an entry that is about to be written.
    pub fn note(&mut self, Entry { key, siblings }: &Entry) {
        let Some(expires_ms) = siblings.last().map(|it| it.expires_ms.unwrap_or(u64::MAX)) else { return };
        if expires_ms != u64::MAX && expires_ms <= now_ms() {
            return;
        }
        let new = || KeySample { began: Instant::now(), keys: BTreeMap::new() };
        let KeySample { began, keys } = self.samples.entry(key.database().number()).or_insert_with(new);
        if keys.len() < KEYS && began.elapsed() < SAMPLE_TIME || keys.contains_key(&key.name()[..]) {
            keys.insert(key.name().to_vec(), expires_ms);
        }
    }

    /// Warns and returns true if written keys were flushed, or seem so. `has_clients`: the loss of a few keys is no sign by itself.
    pub fn finish(self, progress: &Progress, has_clients: bool, has_evicted: bool) -> Result<bool> {
        let (cluster, mut emptied) = (&self.cluster, Vec::new());
        for (database, sample) in &self.samples {
            match are_gone(cluster, progress, *database, &sample.keys) {
                Ok(true) => emptied.push(*database),
                // The user may only write.
                Err(error) if !error.is(ReplyError::NoPermission) => return Err(error),
                _ => {}
            }
        }
        if emptied.is_empty() {
            return Ok(false);
        }
        let verdict = self.records.verdict(|flush| {
            flush.namespace.as_deref() == cluster.namespace_name()
                && flush.database.is_none_or(|it| emptied.contains(&it))
        });
        let suspect = emptied.iter().find(|it| !has_clients || self.samples[*it].keys.len() == KEYS);
        progress.warn(match (verdict, suspect) {
            (FlushVerdict::Flushed(flush), _) => format!("imported keys were flushed meanwhile, by {flush}"),
            (FlushVerdict::Unknown, Some(database)) if !has_evicted => format!("the first keys of database {database} were flushed or deleted meanwhile: repeat the import only if no clients have consumed them, or jobs run twice"),
            _ => return Ok(false),
        });
        Ok(true)
    }
}

/// Whether none of these keys exists, although not all have expired. Each name comes with its expiry.
pub(crate) fn are_gone(
    cluster: &Cluster,
    progress: &Progress,
    database: u8,
    keys: &BTreeMap<Vec<u8>, u64>,
) -> Result<bool> {
    let is_any_left = Retry::new(cluster, progress).call(|client| {
        require_strict_quorums(client)?;
        if database > 0 {
            client.call_words(&["SELECT", &database.to_string()])?;
        }
        keys.keys().try_fold(false, |is_found, name| {
            Ok(is_found || client.call(&[b"EXISTS", name])? != Reply::Integer(0))
        })
    })?;
    if is_any_left {
        return Ok(false);
    }
    let cluster_ms = now_ms().saturating_add_signed(cluster.clock_offset_ms());
    Ok(keys.values().any(|expires_ms| *expires_ms > cluster_ms))
}
