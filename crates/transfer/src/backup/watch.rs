//! Notices what makes a restore incomplete although every write is acknowledged: flushes, and namespaces that go.

use super::{destinations::Destinations, error::Result};
use crate::{
    Cluster, Entry, Progress,
    entry::Database,
    flush_records::{FlushRecords, FlushVerdict},
    flush_watch::are_gone,
    namespaces,
    retry::Retry,
};
use clockwise_admin::view::FlushView;
use std::collections::BTreeMap;

/// How many of the first keys of each database are remembered.
const SAMPLE_KEYS: usize = 16;

pub(super) struct RestoreWatch<'a> {
    cluster: &'a Cluster,
    destinations: &'a Destinations<'a>,
    records: FlushRecords,
    /// Keys with their expiries, by their databases in the backup.
    samples: BTreeMap<Database, BTreeMap<Vec<u8>, u64>>,
}

impl<'a> RestoreWatch<'a> {
    pub(super) fn begin(cluster: &'a Cluster, destinations: &'a Destinations<'a>) -> Self {
        RestoreWatch {
            cluster,
            destinations,
            records: FlushRecords::read(cluster, destinations.targets().next().is_some()),
            samples: BTreeMap::new(),
        }
    }

    /// Called before an entry is written.
    pub(super) fn note(&mut self, entry: &Entry) {
        let sample = self.samples.entry(entry.key.database()).or_default();
        let expires_ms = entry.siblings.last().and_then(|it| it.expires_ms).unwrap_or(u64::MAX);
        if sample.len() < SAMPLE_KEYS && expires_ms > self.records.began_ms {
            // A copy, because the name would keep a whole object in memory.
            sample.insert(entry.key.name().to_vec(), expires_ms);
        }
    }

    /// Called when all writes are acknowledged. `has_clients`: the loss of a few keys is no sign of a flush.
    pub(super) fn finish(mut self, progress: &Progress, has_clients: bool, has_evicted: bool) -> Result<()> {
        if self.destinations.targets().next().is_some() {
            let listed = Retry::new(self.cluster, progress).call(namespaces::list)?;
            if let Some(gone) =
                self.destinations.targets().find(|own| listed.iter().all(|it| it.place != own.place))
            {
                return Err(format!("namespace {} was removed or replaced meanwhile", gone.name).into());
            }
        }
        match self.records.verdict(|flush| self.has_written_to(flush)) {
            FlushVerdict::Flushed(flush) => {
                Err(format!("restored keys were deleted meanwhile, by {flush}").into())
            }
            FlushVerdict::Unknown if !has_evicted => {
                self.samples.retain(|_, sample| !has_clients || sample.len() == SAMPLE_KEYS);
                self.check_samples(progress)
            }
            FlushVerdict::Unknown | FlushVerdict::NotFlushed => Ok(()),
        }
    }

    fn has_written_to(&self, flush: &FlushView) -> bool {
        self.samples.keys().any(|database| {
            flush.database.is_none_or(|it| it == database.number())
                && flush.namespace.as_ref()
                    == self.destinations.target(database.namespace()).map(|it| &it.name)
        })
    }

    /// A flush at a server that cannot be asked shows in the keys that were written first.
    fn check_samples(&self, progress: &Progress) -> Result<()> {
        for (database, sample) in &self.samples {
            let cluster =
                self.destinations.cluster_of(database.namespace()).expect("keys were written to it");
            if are_gone(&cluster, progress, database.number(), sample)? {
                return Err(format!(
                    "restored keys were deleted meanwhile, in database {}. If workers have consumed them, a repeat runs their jobs twice",
                    database.number()
                )
                .into());
            }
        }
        Ok(())
    }
}
