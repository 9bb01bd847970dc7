//! The servers of a cluster that a transfer talks to: which one coordinates a key, and which ones to avoid for a while.
//!
//! Every server serves every key. So the routing map only saves a hop, and one reachable server is enough.

use crate::{
    Error, ErrorKind, Key, ReplyError, Result, bail,
    entry::{Namespace, now_ms},
    err,
    foreign::text_of,
    namespaces,
    slot_map::SlotMap,
};
use clockwise_admin::{
    Credentials,
    client::{Client, connect},
    members::Members,
};
use clockwise_core::base::small_sort::SmallSort;
use clockwise_wire::{decimal::parse_u64, resp::Reply};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// How long failures are retried without any success, unless set otherwise.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Longest wait for a connection and its login.
const CONNECT: Duration = Duration::from_secs(3);
/// Longest wait for a reply. A write may wait 10 s for admission before its deadline begins.
const ANSWER: Duration = Duration::from_secs(20);
/// The lowest speed at which a server is expected to read or write a large collection.
const BYTES_PER_S: usize = 256 * 1024;
/// How long other servers are preferred to one that has failed, ...
pub(crate) const AVOID_FAILED: Duration = Duration::from_secs(10);
/// ... and to one that is unlikely to work soon, such as a server behind a firewall.
const AVOID_UNFIT: Duration = Duration::from_secs(600);
/// Most servers that are remembered.
const KNOWN_SERVERS: usize = 256;

/// The longest string of a namespace, or else of the sharded keyspace.
pub fn string_bytes(is_namespace: bool) -> usize {
    if is_namespace {
        clockwise_commands::limits::LONG_STRING_BYTES
    } else {
        clockwise_core::limits::STRING_BYTES
    }
}

/// A running cluster. Clones share what they learn about its servers.
#[derive(Clone, Debug)]
pub struct Cluster {
    given: Vec<String>,
    credentials: Credentials,
    /// Empty if the user may not ask for it.
    id: String,
    /// The namespace of all connections: that of `credentials.namespace`, or else that of the user or port.
    namespace: Option<Namespace>,
    /// The name of that namespace, and its id, which rises when its keys are replaced.
    name_and_id: Option<(String, u32)>,
    patience: Duration,
    known: Arc<Mutex<KnownServers>>,
}

#[derive(Default, Debug)]
struct KnownServers {
    map: Arc<SlotMap>,
    /// The servers of this map and of earlier ones. The map of a server that is cut off lacks the others.
    servers: Vec<String>,
    avoided_until: HashMap<String, Instant>,
}

impl Cluster {
    /// Connects to one of `servers`, which are separated by commas, and learns the addresses of the others.
    pub fn connect(servers: &str, credentials: &Credentials) -> Result<Cluster> {
        let (chosen, credentials) =
            (&credentials.namespace, Credentials { namespace: None, ..credentials.clone() });
        let mut client = connect(servers, &credentials)?;
        let id = match client.info_field("cluster_id") {
            Ok(Some(id)) if id.is_empty() => {
                bail!(NotFound, "{} belongs to no cluster yet: see `clockwise init`", client.address());
            }
            Ok(Some(id)) => id,
            Ok(None) => bail!(WrongServer, "{} is no server of Clockwise", client.address()),
            Err(error) if error.is(ReplyError::NoPermission) => String::new(),
            Err(error) => return Err(error),
        };
        let name_and_id = namespace_of(&mut client)?;
        let mut given: Vec<String> = servers.split(',').map(str::to_owned).collect();
        given.small_sort_by_key(|server| server != client.address());
        // A namespace's user does not learn its slot. For the order of keys it only matters that all have the same.
        let (namespace, known) = (name_and_id.as_ref().and(Namespace::new(1, 0)), Arc::default());
        let cluster = Cluster { given, credentials, id, namespace, name_and_id, patience: PATIENCE, known };
        cluster.fetch_map(&mut client);
        cluster.probe();
        match chosen {
            Some(name) if chosen.as_deref() != cluster.namespace_name() => {
                let found = namespaces::find(&mut client, name)?;
                Ok(cluster.within(name, found.place))
            }
            _ => Ok(cluster),
        }
    }

    /// The same servers, with all connections in a namespace.
    pub(crate) fn within(&self, name: &str, namespace: Namespace) -> Cluster {
        let credentials = Credentials { namespace: Some(name.to_owned()), ..self.credentials.clone() };
        let name_and_id = Some((name.to_owned(), namespace.id()));
        Cluster { credentials, namespace: Some(namespace), name_and_id, ..self.clone() }
    }

    /// The reverse of [`Cluster::within`]. The connections of a namespace's user or port stay where they are.
    pub(crate) fn outside(&self) -> Cluster {
        if self.is_confined() {
            return self.clone();
        }
        let credentials = Credentials { namespace: None, ..self.credentials.clone() };
        Cluster { credentials, namespace: None, name_and_id: None, ..self.clone() }
    }

    /// `None`: the sharded keyspace.
    pub(crate) fn namespace(&self) -> Option<Namespace> {
        self.namespace
    }

    pub(crate) fn namespace_name(&self) -> Option<&str> {
        self.name_and_id.as_ref().map(|(name, _)| name.as_str())
    }

    /// Fails if the namespace that was chosen by name has other keys by now. For snapshots, whose connections are outside it.
    pub(crate) fn check_not_replaced(&self) -> Result<()> {
        let Some((name, own)) = self.credentials.namespace.as_ref().zip(self.namespace) else {
            return Ok(());
        };
        match self.outside().client().and_then(|mut client| namespaces::find(&mut client, name)) {
            Ok(found) if found.place.id() > own.id() => Err(replaced(name)),
            _ => Ok(()),
        }
    }

    /// The longest string that the keyspace takes.
    pub fn string_bytes(&self) -> usize {
        string_bytes(self.namespace.is_some())
    }

    /// Whether the user or the port belongs to a namespace.
    pub(crate) fn is_confined(&self) -> bool {
        self.namespace.is_some() && self.credentials.namespace.is_none()
    }

    /// The names of the namespaces beside the sharded keyspace. Empty within a namespace, and if the user may not list them.
    pub fn other_namespaces(&self) -> Result<Vec<String>> {
        if self.namespace.is_some() {
            return Ok(Vec::new());
        }
        match namespaces::list(&mut self.client()?) {
            Err(error) if error.reply().is_some() => Ok(Vec::new()),
            listed => Ok(listed?.into_iter().map(|it| it.name).collect()),
        }
    }

    /// Sets how long failures are retried without any success.
    pub fn with_patience(self, patience: Duration) -> Cluster {
        Cluster { patience, ..self }
    }

    pub(crate) fn patience(&self) -> Duration {
        self.patience
    }

    /// The id of the cluster, in hex digits. Empty if the user may not run `INFO`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// A new connection to a server that answers, for other commands.
    pub fn client(&self) -> Result<Client> {
        self.open_any(None, |address| self.open(address, 0))
    }

    /// The members as this server knows them, for a layout change.
    pub(crate) fn members(&self, address: &str) -> Result<Members> {
        Members::of(address, self.outside().credentials)
    }

    /// Asks each server that is not avoided, and returns the answers by address. A server may have two addresses.
    pub(crate) fn ask_each<T>(&self, ask: impl Fn(&mut Client) -> Result<T>) -> HashMap<String, T> {
        let answer = |address: &str| ask(&mut self.open(address, 0).ok()?).ok();
        self.preferred(None)
            .into_iter()
            .filter_map(|address| answer(&address).map(|it| (address, it)))
            .collect()
    }

    /// How far the cluster's clock is ahead of this machine's, in milliseconds. 0 if the user may not run `TIME`.
    pub fn clock_offset_ms(&self) -> i64 {
        let reply = self.client().and_then(|mut client| client.call(&[b"TIME"]));
        let offset = |reply: Reply| {
            let number = |at: usize| parse_u64(reply.as_elements()?.get(at)?.as_bytes()?);
            let cluster_ms = number(0)?.checked_mul(1_000)?.checked_add(number(1)? / 1_000)?;
            Some(i64::try_from(cluster_ms).ok()? - now_ms() as i64)
        };
        reply.ok().and_then(offset).unwrap_or(0)
    }

    /// The routing map as it was last fetched.
    pub(crate) fn map(&self) -> Arc<SlotMap> {
        Arc::clone(&self.lock().map)
    }

    /// Fetches the routing map again, if a server answers.
    pub(crate) fn refresh(&self) {
        // A connection that has asked for the map may get `MOVED`, so this one is not used for keys.
        if let Ok(mut client) = self.outside().client() {
            self.outside().fetch_map(&mut client);
        }
    }

    fn fetch_map(&self, client: &mut Client) {
        // Without an id, an address in the map could lead to another cluster unnoticed.
        if self.id.is_empty() || self.is_confined() {
            return;
        }
        let map = match SlotMap::fetch(client) {
            Err(error)
                if error.decoded().is_some_and(|it| !it.may_pass() && it != ReplyError::NoPermission) =>
            {
                self.map_of_cluster_port(client)
            }
            fetched => fetched.ok(),
        };
        let Some(map) = map else { return };
        let mut known = self.lock();
        known.servers.retain(|server| !map.servers().contains(server));
        known.servers.splice(..0, map.servers().iter().cloned());
        known.servers.truncate(KNOWN_SERVERS);
        known.map = Arc::new(map);
    }

    /// The plain port has no routing map, but tells the address of its server's cluster port.
    fn map_of_cluster_port(&self, plain: &mut Client) -> Option<SlotMap> {
        let address = plain.info_field("cluster_address").ok()??;
        if self.lock().avoided_until.get(&address).is_some_and(|until| *until > Instant::now()) {
            return None;
        }
        let mut client = self.open(&address, 0).inspect_err(|_| self.avoid(&address, AVOID_UNFIT)).ok()?;
        SlotMap::fetch(&mut client).ok()
    }

    /// Tries all servers of the map at the same time, so that addresses without a route cost one timeout in all.
    fn probe(&self) {
        let map = self.map();
        thread::scope(|scope| {
            for address in map.servers().iter().filter(|address| !self.given.contains(address)) {
                // A server that gets no thread is tried when it is needed.
                let _ = thread::Builder::new().spawn_scoped(scope, || {
                    if self.open(address, 0).is_err() {
                        self.avoid(address, AVOID_UNFIT);
                    }
                });
            }
        });
    }

    /// Prefers other servers for a while.
    pub(crate) fn avoid(&self, address: &str, time: Duration) {
        let (mut known, now) = (self.lock(), Instant::now());
        known.avoided_until.retain(|_, until| *until > now);
        let until = known.avoided_until.entry(address.to_owned()).or_insert(now);
        *until = (*until).max(now + time);
    }

    /// The servers that are not avoided: the key's coordinator, the given ones, and all others.
    pub(crate) fn preferred(&self, key: Option<&Key>) -> Vec<String> {
        let (mut servers, avoided) = self.candidates(key);
        servers.truncate(servers.len() - avoided);
        servers
    }

    /// All servers, the best first, and how many at the end are avoided.
    fn candidates(&self, key: Option<&Key>) -> (Vec<String>, usize) {
        let (known, now) = (self.lock(), Instant::now());
        let coordinator = key.and_then(|key| known.map.servers().get(known.map.server_of(key)));
        let mut servers: Vec<String> = Vec::new();
        for address in coordinator.into_iter().chain(&self.given).chain(&known.servers) {
            if !servers.contains(address) {
                servers.push(address.clone());
            }
        }
        let until = |address: &String| known.avoided_until.get(address).copied().filter(|until| *until > now);
        servers.small_sort_by_key(until);
        let avoided = servers.iter().filter_map(until).count();
        (servers, avoided)
    }

    /// Tries the servers in the order of preference until `open` succeeds. The error is that of the best server.
    pub(crate) fn open_any<T>(
        &self,
        key: Option<&Key>,
        mut open: impl FnMut(&str) -> Result<T>,
    ) -> Result<T> {
        let (began, mut first) = (Instant::now(), None::<Error>);
        for address in self.candidates(key).0 {
            match open(&address) {
                Ok(opened) => return Ok(opened),
                Err(error) if error.kind == ErrorKind::Conflict => return Err(error),
                Err(error) => {
                    self.avoid(&address, AVOID_FAILED);
                    first.get_or_insert(error);
                }
            }
            if began.elapsed() > ANSWER {
                break;
            }
        }
        Err(first.expect("at least one server is given"))
    }

    /// Connects to one server of this cluster, and selects the database. Fails if the namespace was replaced.
    pub(crate) fn open(&self, address: &str, database: u8) -> Result<Client> {
        let mut client =
            Client::open(address, &Credentials { database, ..self.credentials.clone() }, CONNECT)?;
        // Behind a tunnel, an address such as 127.0.0.1:7002 in the map may be a server of another cluster.
        if !self.id.is_empty() && client.info_field("cluster_id")?.as_ref() != Some(&self.id) {
            bail!(WrongServer, "{address} does not belong to cluster {}", self.id);
        }
        // The given ports may be bound to different namespaces.
        if self.given.len() > 1
            && !self.id.is_empty()
            && client.namespace()?.as_deref() != self.namespace_name()
        {
            bail!(WrongServer, "{address} serves another keyspace than {}", self.given[0]);
        }
        if let Some((name, id)) = &self.name_and_id
            && namespace_of(&mut client)?.is_some_and(|(_, present)| present > *id)
        {
            return Err(replaced(name));
        }
        client.wait_up_to(ANSWER)
    }

    fn lock(&self) -> MutexGuard<'_, KnownServers> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The name and the id of the connection's namespace. The question needs no right.
fn namespace_of(client: &mut Client) -> Result<Option<(String, u32)>> {
    Ok(match client.call(&[b"HELLO", b"3", b"CW.NAMESPACE"])?.as_elements() {
        Some([name, Reply::Integer(id)]) => u32::try_from(*id).ok().map(|id| (text_of(name), id)),
        _ => None,
    })
}

/// Makes the reads and writes of a connection strict quorums, whatever the levels of the cluster and the user are. A higher write level
/// stays, because readers may rely on it. False: the user may not choose levels.
pub(crate) fn require_strict_quorums(client: &mut Client) -> Result<bool> {
    let present = match client.call(&[b"CW.SESSION"]) {
        Err(error) if error.is(ReplyError::NoPermission) => return Ok(false),
        reply => reply?,
    };
    let is_higher = |level: &&[u8]| matches!(*level, b"all" | b"each_quorum") || parse_u64(level) > Some(2);
    let write = present.field(b"w").and_then(Reply::as_bytes).filter(is_higher).unwrap_or(b"quorum");
    client.call(&[b"CW.SESSION", b"R", b"quorum", b"W", write, b"LEVEL", b"STRICT"]).map(|_| true)
}

fn replaced(name: &str) -> Error {
    err!(Conflict, "namespace {name} was replaced meanwhile")
}

/// Longest wait for the reply to a command that reads or writes this many bytes.
pub(crate) fn answer_time(bytes: usize) -> Duration {
    ANSWER + Duration::from_secs((bytes / BYTES_PER_S) as u64)
}
