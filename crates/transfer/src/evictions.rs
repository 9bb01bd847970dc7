//! Keeps an import or a restore from making the cluster evict keys.
//!
//! Namespaces and disks tell their free room, so the writing stops before the first eviction. The counters of evicted keys show what other
//! clients cause meanwhile.

mod servers;

use crate::{
    Cluster, Entry, Progress, ReplyError, Result, err,
    foreign::{free_bytes, may_evict, number},
    retry::Retry,
};
use clockwise_admin::client::Client;
use clockwise_commands::{collection::ValueType, limits::UNPAGED_BYTES};
use clockwise_wire::resp::Reply;
use servers::{ServerWatch, WatchedCaches};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

/// What a key counts in a namespace beyond its name and value (rule R65).
const KEY_OVERHEAD_BYTES: u64 = 64;
/// Servers count the evictions of namespaces once a second.
const PUBLICATION: Duration = Duration::from_millis(1_200);

#[derive(Clone, Copy, Debug)]
enum WatchScope {
    Import,
    Restore { has_caches: bool },
    RestoredKeyspace,
}

#[derive(Debug)]
pub(crate) struct EvictionWatch {
    cluster: Cluster,
    progress: Progress,
    client: Option<Client>,
    scope: WatchScope,
    servers: Arc<Mutex<ServerWatch>>,
    /// Also set for namespaces without eviction. Their copy stays whole, so what others lose is only reported at the end.
    is_allowed: bool,
    /// What may be written before the next look. `None`: the keyspace does not evict at a size.
    budget_bytes: Option<u64>,
    has_evicted: bool,
}

impl EvictionWatch {
    /// `None`: there is nothing to watch.
    pub(crate) fn of_import(
        cluster: &Cluster,
        progress: &Progress,
        is_allowed: bool,
    ) -> Result<Option<EvictionWatch>> {
        let memory = match Retry::new(cluster, progress).call(|client| client.text(&["INFO", "memory"])) {
            Err(error) if error.is(ReplyError::NoPermission) => {
                progress.warn_once(
                    "this user may not run INFO, so evictions in the cluster are not noticed".to_owned(),
                );
                return Ok(None);
            }
            memory => memory?,
        };
        let is_cache = cluster.namespace().is_some() && may_evict(&memory);
        let keeps_keys = cluster.namespace().is_some() && !is_cache;
        if keeps_keys && is_allowed {
            return Ok(None);
        }
        let caches =
            if is_cache { WatchedCaches::One(Box::new(cluster.clone())) } else { WatchedCaches::None };
        let mut watch = EvictionWatch::begin(cluster, progress, WatchScope::Import, caches, is_allowed);
        watch.is_allowed |= keeps_keys;
        watch.budget_bytes = (is_cache && free_bytes(&memory).is_some()).then_some(0);
        // A namespace that keeps its own keys may still displace those of others from the disks.
        let is_needed = may_evict(&memory) || watch.servers().has_evicting_disk();
        Ok(is_needed.then_some(watch))
    }

    /// Also notices eviction that is enabled meanwhile, and can still fail at its end. `caches`: the namespaces that evict at a size.
    pub(crate) fn of_restore(
        cluster: &Cluster,
        progress: &Progress,
        caches: BTreeSet<String>,
        has_sharded: bool,
        is_allowed: bool,
    ) -> EvictionWatch {
        let has_caches = !caches.is_empty();
        if has_caches {
            // Earlier evictions must not count.
            thread::sleep(PUBLICATION);
        }
        let caches = if has_caches { WatchedCaches::Named(caches) } else { WatchedCaches::None };
        let mut watch =
            EvictionWatch::begin(cluster, progress, WatchScope::Restore { has_caches }, caches, is_allowed);
        watch.is_allowed |= !(has_caches || has_sharded);
        watch
    }

    /// The watch for one writer of a restore. It sends nothing at its start and its end.
    pub(crate) fn for_keyspace(&self, cluster: &Cluster, is_cache: bool) -> EvictionWatch {
        EvictionWatch {
            cluster: cluster.clone(),
            progress: self.progress.clone(),
            client: None,
            scope: WatchScope::RestoredKeyspace,
            servers: Arc::clone(&self.servers),
            is_allowed: self.is_allowed,
            budget_bytes: is_cache.then_some(0),
            has_evicted: false,
        }
    }

    fn begin(
        cluster: &Cluster,
        progress: &Progress,
        scope: WatchScope,
        caches: WatchedCaches,
        is_allowed: bool,
    ) -> EvictionWatch {
        let mut servers = ServerWatch::new(cluster, progress, caches, !is_allowed);
        servers.poll();
        EvictionWatch {
            cluster: cluster.clone(),
            progress: progress.clone(),
            client: None,
            scope,
            servers: Arc::new(Mutex::new(servers)),
            is_allowed,
            budget_bytes: None,
            has_evicted: false,
        }
    }

    /// Counts an entry. False: it needs a [look](EvictionWatch::look) first.
    pub(crate) fn admits(&mut self, entry: &Entry) -> bool {
        let fits = self.budget_bytes.is_none_or(|budget| budget >= size(entry));
        self.budget_bytes = self.budget_bytes.map(|budget| budget.saturating_sub(size(entry)));
        let mut servers = self.servers();
        (fits || self.has_evicted) && !servers.is_due() && servers.admits(&entry.key, disk_size(entry))
    }

    /// Fails if keys were evicted, or would be for this entry, unless that is allowed. All earlier entries must be acknowledged.
    pub(crate) fn look(&mut self, entry: &Entry, only_missing: bool) -> Result<()> {
        let is_due = self.servers().is_due();
        if is_due {
            self.has_evicted()?;
        }
        let fits = self.servers().admits(&entry.key, disk_size(entry));
        if !(fits || only_missing && self.growth(entry, true)? == 0) {
            self.servers().await_room(&entry.key, disk_size(entry))?;
        }
        if self.has_evicted || self.budget_bytes.is_none() {
            return Ok(());
        }
        let memory = match self.ask(|client| client.text(&["INFO", "memory"])) {
            // The poll has warned.
            Err(error) if error.is(ReplyError::NoPermission) => String::new(),
            memory => memory?,
        };
        let free = match free_bytes(&memory) {
            Some(free) if may_evict(&memory) => free,
            _ => u64::MAX,
        };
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
        });
        let reply = match reply {
            Err(error) if error.is(ReplyError::NoPermission) => Reply::Null,
            reply => reply?,
        };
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
        self.servers().poll();
        let is_counted = self.servers().has_evicted();
        self.has_evicted |= is_counted;
        self.judge("the cluster has evicted keys meanwhile: make room").map(|()| self.has_evicted)
    }

    /// Warns and returns true if keys were evicted.
    pub(crate) fn end(mut self) -> Result<bool> {
        let awaits_counts = match self.scope {
            WatchScope::Import => {
                self.is_allowed = true;
                // A namespace that has just evicted is still rather full.
                let is_full = |memory: String| free_bytes(&memory) < number(&memory, "used_memory");
                self.budget_bytes.is_some()
                    && !self.has_evicted
                    && self.ask(|client| client.text(&["INFO", "memory"])).map(is_full)?
            }
            WatchScope::Restore { has_caches } => has_caches,
            WatchScope::RestoredKeyspace => return Ok(self.has_evicted),
        };
        if awaits_counts {
            thread::sleep(PUBLICATION);
        }
        if self.has_evicted()? {
            self.progress.warn_once("the cluster has evicted keys meanwhile, so it may not have all that was written: see `clockwise status`".to_owned());
        }
        Ok(self.has_evicted)
    }

    fn judge(&self, why: impl std::fmt::Display) -> Result<()> {
        if self.is_allowed || !self.has_evicted {
            return Ok(());
        }
        Err(err!(DataLoss, "{why}, or give --allow-eviction"))
    }

    fn servers(&self) -> MutexGuard<'_, ServerWatch> {
        self.servers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the connection, because a nearly full namespace is asked for each key.
    fn ask<T>(&mut self, question: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        Retry::new(&self.cluster, &self.progress).call_on(&mut self.client, question)
    }
}

/// A value that is loaded in parts also counts the headers of its segments.
fn size(entry: &Entry) -> u64 {
    let headers = if entry.bytes() > UNPAGED_BYTES { entry.bytes() / 256 } else { 0 };
    (entry.bytes() + headers) as u64 + KEY_OVERHEAD_BYTES
}

/// The size in a table, without compression. A server allows for proposals and for its commit log when it tells its room.
fn disk_size(entry: &Entry) -> u64 {
    let has_two_trees = entry.siblings.iter().any(|it| it.value.kind() == ValueType::SortedSet);
    size(entry) * (1 + u64::from(has_two_trees)) + KEY_OVERHEAD_BYTES
}
