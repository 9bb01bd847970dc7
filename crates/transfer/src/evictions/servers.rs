//! The room and the evictions of each server. All keyspaces of a transfer share this, so the number of polls does not depend on them.

use crate::{
    Cluster, ErrorKind, Key, Progress, ReplyError, Result, bail,
    cluster::AVOID_FAILED,
    entry::Namespace,
    foreign::{may_evict, number},
    namespaces,
};
use clockwise_admin::client::Client;
use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::{Duration, Instant},
};

/// The least time between two regular polls.
const POLL: Duration = Duration::from_millis(500);
/// A server with little room measures its disk twice in this time.
const MEASUREMENT: Duration = Duration::from_millis(25);
/// How long a server gets to make room by flushing its memtables.
const FLUSH_WAIT: Duration = Duration::from_secs(5);
/// With less room on a disk, nearly every key would need a measurement.
const LEAST_DISK_BYTES: u64 = 256 * 1024;
/// The part of the room that is written between two polls. The rest is for clients, and for the proposals of many small keys.
const BUDGET_PART: u64 = 8;

/// The namespaces whose evictions for their size limits count.
#[derive(Debug)]
pub(super) enum WatchedCaches {
    None,
    /// Needs only the right to `INFO`.
    One(Box<Cluster>),
    /// Takes one request for all.
    Named(BTreeSet<String>),
}

#[derive(Default, Debug)]
struct WatchedServer {
    /// `None`: not known, so it may own any slot.
    member: Option<String>,
    has_answered: bool,
    may_evict: bool,
    /// `None`: it does not limit the writing.
    room_bytes: Option<u64>,
    /// Since the room has last changed. A busy server measures late, and until then tells the same room.
    written_bytes: u64,
    is_written_to: bool,
    evicted_for_disk: EvictionCount,
    evicted_for_caches: EvictionCount,
}

#[derive(Default, Debug)]
struct EvictionCount {
    keys: Option<u64>,
    has_risen: bool,
}

impl EvictionCount {
    fn note(&mut self, keys: u64) {
        // A server that has restarted counts from 0.
        self.has_risen |= self.keys.replace(keys).is_some_and(|before| keys > 0 && before != keys);
    }
}

#[derive(Debug)]
pub(super) struct ServerWatch {
    /// Outside any namespace, unless the login is of one. Then the counter of that namespace takes the place of the disk's.
    cluster: Cluster,
    progress: Progress,
    caches: WatchedCaches,
    checks_room: bool,
    /// By address.
    servers: BTreeMap<String, WatchedServer>,
    /// The members that hold each namespace. `None`: not asked since the last regular poll.
    owners: Option<BTreeMap<Namespace, Vec<String>>>,
    due_at: Instant,
}

impl ServerWatch {
    pub(super) fn new(
        cluster: &Cluster,
        progress: &Progress,
        caches: WatchedCaches,
        checks_room: bool,
    ) -> ServerWatch {
        ServerWatch {
            cluster: cluster.outside(),
            progress: progress.clone(),
            caches,
            checks_room,
            servers: BTreeMap::new(),
            owners: None,
            due_at: Instant::now(),
        }
    }

    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.due_at
    }

    pub(super) fn has_evicting_disk(&self) -> bool {
        self.servers.values().any(|it| it.may_evict)
    }

    /// As of the last poll.
    pub(super) fn has_evicted(&self) -> bool {
        self.servers
            .values()
            .any(|it| it.evicted_for_caches.has_risen || it.is_written_to && it.evicted_for_disk.has_risen)
    }

    /// Counts a write, if it fits. False: it needs [`ServerWatch::await_room`].
    pub(super) fn admits(&mut self, key: &Key, bytes: u64) -> bool {
        let fits = self.owners_of(key).all(|(_, it)| {
            let budget = |room: u64| room.saturating_sub(LEAST_DISK_BYTES) / BUDGET_PART;
            it.room_bytes.is_none_or(|room| it.written_bytes + bytes <= budget(room))
        });
        if fits {
            self.count(key, bytes);
        }
        fits
    }

    fn count(&mut self, key: &Key, bytes: u64) {
        for (_, server) in self.owners_of(key) {
            server.is_written_to = true;
            server.written_bytes += bytes;
        }
    }

    /// Measures until all owners have room for a write, and counts it. Compression makes it impossible to tell that for a whole copy.
    pub(super) fn await_room(&mut self, key: &Key, bytes: u64) -> Result<()> {
        let (mut pause, mut waited) = (MEASUREMENT, Duration::ZERO);
        loop {
            thread::sleep(pause);
            waited += pause;
            self.ask_servers();
            let is_full = |it: &WatchedServer| {
                it.room_bytes.is_some_and(|room| room < it.written_bytes + bytes + LEAST_DISK_BYTES)
            };
            let full = self.owners_of(key).find(|(_, it)| is_full(it)).map(|(address, _)| address.clone());
            let Some(address) = full else {
                self.count(key, bytes);
                return Ok(());
            };
            if waited >= FLUSH_WAIT {
                bail!(
                    DataLoss,
                    "{address} is nearly full, and may evict other keys for key {key}: make room, or give --allow-eviction"
                );
            }
            pause = POLL.min(2 * pause);
        }
    }

    /// All servers for the sharded keyspace, and if the user may not ask for the owners of a namespace.
    fn owners_of(&mut self, key: &Key) -> impl Iterator<Item = (&String, &mut WatchedServer)> {
        if key.namespace().is_some() && self.owners.is_none() && self.has_evicting_disk() {
            self.find_owners();
        }
        let owners = key.namespace().zip(self.owners.as_ref()).and_then(|(it, all)| all.get(&it));
        self.servers.iter_mut().filter(move |(_, server)| {
            owners.zip(server.member.as_ref()).is_none_or(|(all, it)| all.is_empty() || all.contains(it))
        })
    }

    fn find_owners(&mut self) {
        let listed = self.cluster.client().and_then(|mut client| namespaces::list(&mut client));
        self.owners = Some(listed.unwrap_or_default().into_iter().map(|it| (it.place, it.owners)).collect());
        for (address, server) in &mut self.servers {
            if server.has_answered
                && server.member.is_none()
                && let Ok(status) = self.cluster.open(address, 0).and_then(|mut client| client.status())
            {
                server.member = status.members.into_iter().find(|it| it.own).map(|it| it.member);
            }
        }
    }

    pub(super) fn poll(&mut self) {
        let began = Instant::now();
        self.ask_servers();
        // A namespace may move.
        self.owners = None;
        // A server that hangs must not take most of the time.
        self.due_at = Instant::now() + POLL.max(10 * began.elapsed());
    }

    fn ask_servers(&mut self) {
        // A server that is avoided for a refused write still gets the copies of its keys.
        let answering =
            self.servers.iter().filter(|(_, it)| it.has_answered).map(|(address, _)| address.clone());
        let addresses: BTreeSet<String> = answering.chain(self.cluster.preferred(None)).collect();
        for address in addresses {
            let mut server = self.servers.remove(&address).unwrap_or_default();
            let room_before = server.room_bytes.take();
            let asked = self.ask(&address, &mut server);
            if server.room_bytes != room_before {
                server.written_bytes = 0;
            }
            server.has_answered = asked.is_ok();
            match asked {
                Err(error) if error.is(ReplyError::NoPermission) => self.progress.warn_once(
                    "this user may not run INFO or CW.STATUS, so evictions may go unnoticed".to_owned(),
                ),
                Err(error) if error.kind == ErrorKind::Unavailable => {
                    self.cluster.avoid(&address, AVOID_FAILED)
                }
                _ => {}
            }
            self.servers.insert(address, server);
        }
    }

    fn ask(&self, address: &str, server: &mut WatchedServer) -> Result<()> {
        let mut client = self.cluster.open(address, 0)?;
        server.evicted_for_disk.note(evicted_keys(&mut client)?);
        if self.cluster.is_confined() {
            return Ok(());
        }
        let memory = client.text(&["INFO", "memory"])?;
        server.may_evict = may_evict(&memory);
        if server.may_evict && self.checks_room {
            server.room_bytes = number(&memory, "clockwise_eviction_room");
            if server.room_bytes.is_none() {
                self.progress.warn_once(format!(
                    "{address} does not tell its room, so its evictions are noticed only afterwards"
                ));
            }
        }
        server.evicted_for_caches.note(match &self.caches {
            WatchedCaches::None => 0,
            WatchedCaches::One(cache) => evicted_keys(&mut cache.open(address, 0)?)?,
            WatchedCaches::Named(names) => {
                let usage = client.status()?.namespaces;
                usage.iter().filter(|it| names.contains(&it.name)).map(|it| it.evicted_keys).sum()
            }
        });
        Ok(())
    }
}

fn evicted_keys(client: &mut Client) -> Result<u64> {
    Ok(number(&client.text(&["INFO", "stats"])?, "evicted_keys").unwrap_or(0))
}
