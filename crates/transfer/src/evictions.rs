//! Keeps an import from making the cluster evict keys.
//!
//! A namespace tells its free room, so the import stops before the first eviction. Eviction for disk space shows only afterwards.

use crate::{
    Cluster, Entry, Error, ErrorKind, Progress, Result,
    foreign::{code_of, free_bytes, may_evict, number},
    retry::{Retry, Setback},
};
use clockwise_admin::client::Client;
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_wire::resp::Reply;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// The least time between two looks at the counters.
const POLL: Duration = Duration::from_millis(500);
/// What a key counts in a namespace beyond its name and value (rule R65).
const KEY_OVERHEAD_BYTES: u64 = 64;

#[derive(Debug)]
pub(crate) struct EvictionWatch {
    cluster: Cluster,
    progress: Progress,
    client: Option<Client>,
    is_allowed: bool,
    /// The keyspaces that evict, each with the count of every server.
    counters: Vec<(Cluster, HashMap<String, u64>)>,
    due_at: Instant,
    /// What may be written before the next look. `None`: the keyspace does not evict at a size.
    budget_bytes: Option<u64>,
    has_evicted: bool,
}

impl EvictionWatch {
    /// `None`: there is nothing to watch.
    pub(crate) fn begin(
        cluster: &Cluster,
        progress: &Progress,
        is_allowed: bool,
    ) -> Result<Option<EvictionWatch>> {
        let mut watch = EvictionWatch {
            cluster: cluster.clone(),
            progress: progress.clone(),
            client: None,
            is_allowed,
            counters: Vec::new(),
            due_at: Instant::now(),
            budget_bytes: None,
            has_evicted: false,
        };
        let memory = match watch.ask(|client| info(client, "memory")) {
            Err(error) if code_of(&error) == "NOPERM" => {
                progress.warn(
                    "this user may not run INFO, so evictions in the cluster are not noticed".to_owned(),
                );
                return Ok(None);
            }
            memory => memory?,
        };
        if may_evict(&memory) {
            watch.budget_bytes = free_bytes(&memory).map(|_| 0);
            watch.counters.push((cluster.clone(), HashMap::new()));
        }
        // A namespace that keeps its own keys may still displace those of others from the disks.
        if cluster.namespace().is_some() && !cluster.is_confined() && (may_evict(&memory) || !is_allowed) {
            let outside = cluster.outside();
            if outside
                .client()
                .and_then(|mut client| info(&mut client, "memory"))
                .is_ok_and(|it| may_evict(&it))
            {
                watch.counters.push((outside, HashMap::new()));
            }
        }
        // The copy stays whole then, so that is only reported at the end.
        watch.is_allowed |= !may_evict(&memory);
        watch.count();
        Ok((!watch.counters.is_empty()).then_some(watch))
    }

    /// Counts an entry. False: it needs a [look](EvictionWatch::look) first.
    pub(crate) fn admits(&mut self, entry: &Entry) -> bool {
        let fits = self.budget_bytes.is_none_or(|budget| budget >= size(entry));
        self.budget_bytes = self.budget_bytes.map(|budget| budget.saturating_sub(size(entry)));
        self.has_evicted || fits && Instant::now() < self.due_at
    }

    /// Fails if keys were evicted, or would be for this entry, unless that is allowed. All earlier entries must be acknowledged.
    pub(crate) fn look(&mut self, entry: &Entry, only_missing: bool) -> Result<()> {
        if Instant::now() >= self.due_at && self.has_evicted()? || self.budget_bytes.is_none() {
            return Ok(());
        }
        let memory = self.ask(|client| info(client, "memory"))?;
        let free = free_bytes(&memory).filter(|_| may_evict(&memory)).unwrap_or(u64::MAX);
        let needed = if size(entry) <= free { size(entry) } else { self.growth(entry, only_missing)? };
        // The other half is for the clients of the namespace.
        self.budget_bytes = Some(free.saturating_sub(needed) / 2);
        self.has_evicted = needed > free;
        self.judge(format_args!(
            "the namespace is full, and would evict other keys for key {}: raise its --max-size",
            entry.key
        ))
    }

    /// The room that an entry needs beyond that of its key's present value.
    fn growth(&mut self, entry: &Entry, only_missing: bool) -> Result<u64> {
        let database = entry.key.database().to_string();
        let reply = self.ask(|client| {
            client.call(&[b"CW.DUMP", entry.key.name(), b"DB", database.as_bytes(), b"DIGEST"])
        })?;
        Ok(match reply.as_elements() {
            Some(_) if only_missing => 0,
            // A larger value is loaded beside the old one.
            Some([_, Reply::Integer(old), ..]) if entry.bytes() <= UNPAGED_BYTES => {
                (entry.bytes() as u64).saturating_sub(old.unsigned_abs())
            }
            _ => size(entry),
        })
    }

    /// Asks the servers. Fails in place of a yes, unless eviction is allowed.
    pub(crate) fn has_evicted(&mut self) -> Result<bool> {
        self.count();
        self.judge("the cluster has evicted keys meanwhile: make room").map(|()| self.has_evicted)
    }

    /// Warns and returns true if keys were evicted.
    pub(crate) fn end(mut self) -> bool {
        self.count();
        if self.has_evicted {
            self.progress.warn("the cluster has evicted keys meanwhile, so it may not have all that was written: see `clockwise status`".to_owned());
        }
        self.has_evicted
    }

    fn judge(&self, why: impl std::fmt::Display) -> Result<()> {
        if self.is_allowed || !self.has_evicted {
            return Ok(());
        }
        Err(Error { kind: ErrorKind::DataLoss, message: format!("{why}, or give --allow-eviction") })
    }

    fn count(&mut self) {
        let began = Instant::now();
        for (keyspace, counts) in &mut self.counters {
            for (server, now) in
                keyspace.ask_each(|client| Ok(number(&info(client, "stats")?, "evicted_keys").unwrap_or(0)))
            {
                // A server that has restarted counts from 0.
                self.has_evicted |= counts.insert(server, now).is_some_and(|before| now > 0 && before != now);
            }
        }
        // A server that hangs must not take most of the time.
        self.due_at = Instant::now() + POLL.max(10 * began.elapsed());
    }

    /// Keeps the connection, because a nearly full namespace is asked for each key.
    fn ask<T>(&mut self, question: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        let mut retry = Retry::new(&self.cluster, &self.progress);
        loop {
            match self
                .client
                .take()
                .map_or_else(|| self.cluster.client(), Ok)
                .map(|mut it| (question(&mut it), it))
            {
                Ok((Ok(answer), client)) => {
                    retry.succeeded();
                    self.client = Some(client);
                    return Ok(answer);
                }
                Ok((Err(error), client)) => retry.failed(Setback::at(client.address(), error))?,
                Err(error) => retry.failed(error.into())?,
            }
        }
    }
}

/// A value that is loaded in parts also counts the headers of its segments.
fn size(entry: &Entry) -> u64 {
    let headers = if entry.bytes() > UNPAGED_BYTES { entry.bytes() / 256 } else { 0 };
    (entry.bytes() + headers) as u64 + KEY_OVERHEAD_BYTES
}

fn info(client: &mut Client, section: &str) -> Result<String> {
    Ok(String::from_utf8_lossy(client.call_words(&["INFO", section])?.as_bytes().unwrap_or_default())
        .into_owned())
}
