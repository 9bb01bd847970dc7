//! Notices a flush during an import, by the keys that were written first. That needs no right beyond reading them.

use crate::{Cluster, Entry, Progress, ReplyError, Result, entry::now_ms, retry::Retry};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Most keys of a database. Clients may delete some of them.
const KEYS: usize = 16;
/// Later keys of a slow input may follow a flush.
const SAMPLE_TIME: Duration = Duration::from_millis(500);

/// The first keys of each database.
#[derive(Default, Debug)]
pub struct FirstKeys(BTreeMap<u8, KeySample>);

#[derive(Debug)]
struct KeySample {
    began: Instant,
    /// Each name with its expiry.
    keys: BTreeMap<Vec<u8>, u64>,
}

impl FirstKeys {
    /// Notes an entry that is about to be written.
    pub fn note(&mut self, Entry { key, siblings }: &Entry) {
        let Some(expires_ms) = siblings.last().map(|it| it.expires_ms.unwrap_or(u64::MAX)) else { return };
        if expires_ms != u64::MAX && expires_ms <= now_ms() {
            return;
        }
        let new = || KeySample { began: Instant::now(), keys: BTreeMap::new() };
        let KeySample { began, keys } = self.0.entry(key.database().number()).or_insert_with(new);
        if keys.len() < KEYS && began.elapsed() < SAMPLE_TIME || keys.contains_key(&key.name()[..]) {
            keys.insert(key.name().to_vec(), expires_ms);
        }
    }

    /// Warns and returns true if a database has lost all of them. `has_clients`: the loss of a few keys is no sign.
    pub fn are_gone(&self, cluster: &Cluster, progress: &Progress, has_clients: bool) -> Result<bool> {
        let mut retry = Retry::new(cluster, progress);
        for (database, sample) in self.0.iter().filter(|(_, it)| !has_clients || it.keys.len() == KEYS) {
            let is_gone = loop {
                match sample.is_gone(cluster, *database) {
                    // The user may only write.
                    Err(error) if error.is(ReplyError::NoPermission) => break false,
                    Err(error) => retry.failed(error.into())?,
                    Ok(is_gone) => break is_gone,
                }
            };
            if is_gone {
                progress.warn(format!("the first keys of database {database} were flushed or deleted meanwhile: repeat the import only if no clients have consumed them, or jobs run twice"));
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl KeySample {
    fn is_gone(&self, cluster: &Cluster, database: u8) -> Result<bool> {
        let mut client = cluster.open_any(None, |address| cluster.open(address, database))?;
        for name in self.keys.keys() {
            if client.call(&[b"EXISTS", name])? != Reply::Integer(0) {
                return Ok(false);
            }
        }
        let offset_ms = cluster.clock_offset_ms();
        Ok(self.keys.values().any(|expires_ms| *expires_ms > now_ms().saturating_add_signed(offset_ms)))
    }
}
