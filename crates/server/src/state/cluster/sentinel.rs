//! What shard 0 publishes for the Sentinel port and about lost majorities, and the announcements that wait for it.

use crate::system::sync::{Mutex, Published};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    base::small_map::SmallMap,
    records::{key::Namespace, slot::Slot},
};
use clockwise_wire::namespace::SHARDED_NAME;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

/// The events of the Sentinel port are the messages of a namespace that no client can enter: ids follow the seconds since 1970.
pub(crate) fn event_namespace() -> Option<Namespace> {
    Namespace::new(u32::MAX, 0)
}

/// Whether a bus carries the messages of a keyspace. Events need none: each Sentinel makes its own, and must
/// deliver them while other servers fail.
pub(crate) fn has_bus(keyspace: Option<Namespace>) -> bool {
    keyspace != event_namespace()
}

/// A port of a server, as clients reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Endpoint {
    pub(crate) node: NodeId,
    /// An IPv6 address has no brackets.
    pub(crate) host: Arc<str>,
    pub(crate) port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Endpoint { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The server to which the clients of a keyspace should connect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Master {
    pub(crate) endpoint: Endpoint,
    /// Rises with each switch.
    pub(crate) term: u64,
    /// Other servers that work, for clients that read from replicas.
    pub(crate) replicas: Vec<Endpoint>,
}

/// The channel on which clients learn of a new master.
pub(crate) const SWITCH_CHANNEL: &str = "+switch-master";

/// The message of that channel.
pub(crate) fn switch_event(name: &str, old: &Endpoint, new: &Endpoint) -> String {
    format!("{name} {} {} {} {}", old.host, old.port, new.host, new.port)
}

/// The message of any event, as a subscriber gets it that `sees` only some names. Some libraries subscribe without a login or a
/// question, and ask again after any event. So an event loses its name, but is not left out.
pub(crate) fn event_for(message: &[u8], sees: impl FnOnce(&str) -> bool) -> String {
    let message = String::from_utf8_lossy(message);
    let mut words: Vec<&str> = message.split(' ').collect();
    // The name comes first in a switch. In the other events, only the master's host and port follow it.
    let at = words.iter().position(|word| *word == "@").map_or(0, |sign| sign + 1);
    if let Some(name) = words.get_mut(at).filter(|name| !sees(name)) {
        *name = "(redacted)";
    }
    words.join(" ")
}

/// The address that a connection was given for a name.
#[derive(Debug)]
pub(crate) struct NamedMaster {
    pub(crate) name: Arc<str>,
    pub(crate) endpoint: Endpoint,
}

/// Why this server names no master for a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum NoMaster {
    /// It reaches a majority, and expects to name one in a moment.
    Pending,
    /// Another Sentinel may name one.
    #[default]
    AskAnother,
    /// No Sentinel can name one: the keyspace does not exist, or too few of its servers run.
    Nowhere,
}

/// The answers of the Sentinel port.
#[derive(Debug, Default)]
pub(crate) struct MasterDirectory {
    /// By name or alias.
    pub(crate) masters: BTreeMap<Arc<str>, Result<Master, NoMaster>>,
    /// The answer for any other name. A server that starts or is cut off may not have heard of a new namespace.
    pub(crate) unknown_name: NoMaster,
    /// With `--sentinel-replica`: the masters other than this server, by the keyspace's own name.
    pub(crate) replica_of: BTreeMap<Arc<str>, Endpoint>,
    /// The Sentinel ports of all servers, and whether this server reaches each.
    pub(crate) sentinels: Vec<(Endpoint, bool)>,
}

impl MasterDirectory {
    /// `masters` has every keyspace, and no aliases yet.
    pub(crate) fn new(
        masters: BTreeMap<Arc<str>, Result<Master, NoMaster>>,
        sentinels: Vec<(Endpoint, bool)>,
    ) -> MasterDirectory {
        let unknown_name = masters[SHARDED_NAME].as_ref().err().copied().unwrap_or(NoMaster::Nowhere);
        MasterDirectory { masters, unknown_name, replica_of: BTreeMap::new(), sentinels }
    }
}

/// The state that shard 0 shares with the other threads.
#[derive(Debug, Default)]
pub(crate) struct SentinelBoard {
    pub(crate) directory: Published<Arc<MasterDirectory>>,
    /// The keyspaces from which this server has been cut off for a while. `None` is the sharded keyspace. Namespaces are only
    /// watched with a Sentinel port or `--close-when-cut-off`.
    pub(crate) cut_off: Published<Arc<BTreeSet<Option<Namespace>>>>,
    /// The masters of namespaces, ordered by slot.
    proposers: Published<Arc<[(Slot, MemberNumber)]>>,
    proposer_changes: AtomicU64,
    is_used: AtomicBool,
    /// The latest announcement of each member that shard 0 has yet to read.
    inbox: Mutex<SmallMap<MemberNumber, Bytes>>,
}

impl SentinelBoard {
    /// A client relies on the answers of this Sentinel.
    pub(crate) fn note_use(&self) {
        self.is_used.store(true, SeqCst);
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(SeqCst)
    }

    /// Whether this server has been cut off for a while, and names no master at all.
    pub(crate) fn is_cut_off_from_all(&self) -> bool {
        !self.cut_off.get().is_empty() && self.directory.get().masters.values().all(Result::is_err)
    }

    /// The master of a keyspace in which this server reports the role `slave`.
    pub(crate) fn replica_of(&self, namespace: Option<&str>) -> Option<Endpoint> {
        self.directory.get().replica_of.get(namespace.unwrap_or(SHARDED_NAME)).cloned()
    }

    /// The name, if a keyspace or an alias has it.
    pub(crate) fn known_name(&self, name: &[u8]) -> Option<Arc<str>> {
        self.directory
            .get()
            .masters
            .get_key_value(str::from_utf8(name).ok()?)
            .map(|(name, _)| Arc::clone(name))
    }

    /// The event that corrects an earlier answer, if the master has changed since.
    pub(crate) fn switch_since(&self, told: &NamedMaster) -> Option<String> {
        let directory = self.directory.get();
        let master = &directory.masters.get(&told.name)?.as_ref().ok()?.endpoint;
        if *master == told.endpoint { None } else { Some(switch_event(&told.name, &told.endpoint, master)) }
    }

    /// Keeps an announcement. Returns whether shard 0 must be woken.
    pub(crate) fn receive(&self, from: MemberNumber, bytes: &[u8]) -> bool {
        self.inbox.lock().insert(from, Bytes::copy_from_slice(bytes)).is_none()
    }

    pub(crate) fn take_received(&self) -> SmallMap<MemberNumber, Bytes> {
        std::mem::take(&mut self.inbox.lock())
    }

    pub(crate) fn proposers(&self) -> Arc<[(Slot, MemberNumber)]> {
        self.proposers.get()
    }

    pub(crate) fn set_proposers(&self, mut proposers: Vec<(Slot, MemberNumber)>) {
        proposers.sort_unstable();
        if *self.proposers() != proposers {
            self.proposers.set(proposers.into());
            self.proposer_changes.fetch_add(1, SeqCst);
        }
    }

    /// A cheap way to detect new proposers.
    pub(crate) fn proposer_changes(&self) -> u64 {
        self.proposer_changes.load(SeqCst)
    }
}
