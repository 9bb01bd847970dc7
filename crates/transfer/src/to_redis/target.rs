//! The masters of the Redis that is written, and the connections to them.

use super::commands::{CommandBuffer, RedisVersion};
use crate::{
    Error, ErrorKind, Key, Result, err,
    error::refused,
    foreign::{code_of, field, free_bytes, log_in, may_evict, text_of},
    slot_map::SlotMap,
};
use clockwise_admin::{Credentials, client::Client};
use clockwise_wire::resp::Reply;
use std::{collections::BTreeMap, time::Duration};

const CONNECT: Duration = Duration::from_secs(10);
/// Longest wait for a reply, or for room in the socket.
const ANSWER: Duration = Duration::from_secs(60);
/// The memory that an argument may take in Redis, besides its bytes in the command and in the value.
const ARGUMENT_BYTES: usize = 96;
/// Memory that is left for connections, and for the pipelines of other databases.
const SPARE_BYTES: usize = 256 * 1024;

/// The index of a master, and a database. Each has its own connection: after a refused `SELECT` in a pipeline, keys would go to the
/// wrong database.
pub(super) type TargetRoute = (usize, u8);

/// A Redis, or all masters of a Redis Cluster.
#[derive(Debug)]
pub struct RedisTarget {
    address: String,
    credentials: Credentials,
    /// `None`: one server.
    slots: Option<SlotMap>,
    connections: BTreeMap<TargetRoute, Client>,
    /// The `INFO` of each master at the start.
    infos: Vec<(String, String)>,
    /// A master evicts at its limit, and must not be made to.
    pub(super) checks_room: bool,
}

impl RedisTarget {
    /// Logs in at `address`, and in a cluster at all masters. Without `allows_eviction`, a write fails if it could make one evict keys.
    pub fn connect(address: &str, credentials: Credentials, allows_eviction: bool) -> Result<RedisTarget> {
        let (address, connections, infos) = (address.to_owned(), BTreeMap::new(), Vec::new());
        let mut target =
            RedisTarget { address, credentials, slots: None, connections, infos, checks_room: false };
        target.discover().map_err(|error| target.explain(error))?;
        target.checks_room = !allows_eviction
            && target.infos.iter().any(|(_, info)| may_evict(info) && free_bytes(info).is_some());
        Ok(target)
    }

    fn discover(&mut self) -> Result<()> {
        let mut client = self.open(&self.address)?;
        let first = client.text(&["INFO"])?;
        let has = |name, value| field(&first, name) == Some(value);
        let unfit = |why| Err(err!(Invalid, "{} {why}", self.address));
        if field(&first, "cluster_id").is_some() && field(&first, "epoch").is_some() {
            return unfit(
                "is a Clockwise server: use `clockwise export | clockwise import -`, which keeps siblings",
            );
        } else if has("redis_mode", "sentinel") || has("server_mode", "sentinel") {
            return unfit("is a Sentinel: name the master");
        } else if has("cluster_enabled", "1") {
            self.slots = Some(SlotMap::fetch(&mut client)?);
        } else if has("role", "slave") {
            return unfit("is a replica: name the master");
        }
        let ask = |master: &String| Ok((master.clone(), self.open(master)?.text(&["INFO"])?));
        self.infos = self.masters().iter().map(ask).collect::<Result<_>>()?;
        Ok(())
    }

    fn masters(&self) -> &[String] {
        self.slots.as_ref().map_or(std::slice::from_ref(&self.address), SlotMap::servers)
    }

    fn open(&self, address: &str) -> Result<Client> {
        let mut client = Client::dial(address, self.credentials.tls.as_ref(), CONNECT)?;
        client.set_patience(ANSWER)?;
        log_in(&mut client, &self.credentials)?;
        Ok(client)
    }

    /// The oldest version of a master.
    pub(super) fn version(&self) -> RedisVersion {
        let parse = |info: &str| {
            let mut numbers = field(info, "redis_version")?.split('.').map(|number| number.parse().ok());
            Some((numbers.next()??, numbers.next()??))
        };
        self.infos.iter().map(|(_, info)| parse(info)).min().flatten().unwrap_or_default()
    }

    /// The number of keys at the start.
    pub fn keys_before(&self) -> u64 {
        let count = |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse().ok();
        self.infos.iter().flat_map(|(_, info)| info.lines()).filter_map(count).fold(0, u64::saturating_add)
    }

    /// Why keys that were acknowledged since the start may be gone, for each master that gives a reason.
    pub(super) fn losses(&self) -> Vec<String> {
        let loss = |(master, before): &(String, String)| {
            let after = self.open(master).and_then(|mut client| client.text(&["INFO"]));
            let what = match after.map(|after| move |name| field(before, name) != field(&after, name)) {
                Err(_) => "stopped answering",
                Ok(differs) if differs("run_id") || differs("role") => "restarted or failed over",
                Ok(differs) if differs("evicted_keys") => "reached its maxmemory and evicted keys",
                Ok(_) => return None,
            };
            Some(format!("the target {master} {what} during the export, so keys may be missing"))
        };
        self.infos.iter().filter_map(loss).collect()
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.slots.is_some()
    }

    pub(super) fn route(&self, key: &Key) -> TargetRoute {
        (self.slots.as_ref().map_or(0, |slots| slots.server_of(key)), key.database().number())
    }

    /// Closes all connections, and asks where the slots are now.
    pub(super) fn reset(&mut self) {
        self.connections.clear();
        if !self.is_cluster() {
            return;
        }
        let mut known = std::iter::once(&self.address).chain(self.masters());
        if let Some(slots) = known.find_map(|address| SlotMap::fetch(&mut self.open(address).ok()?).ok()) {
            self.slots = Some(slots);
        }
    }

    /// Fails if these commands could make the master evict keys. No reply may be outstanding on the route.
    pub(super) fn require_room(&mut self, route: TargetRoute, commands: &[u8]) -> Result<()> {
        if !self.checks_room {
            return Ok(());
        }
        let info = text_of(&self.call(route, &[b"INFO", b"memory"])?);
        let arguments = memchr::memmem::find_iter(commands, b"\r\n$").count();
        // The allocator rounds up by a quarter at most.
        let needed_bytes = commands.len() * 5 / 2 + arguments * ARGUMENT_BYTES + SPARE_BYTES;
        if !may_evict(&info) || free_bytes(&info).is_none_or(|free| free >= needed_bytes as u64) {
            return Ok(());
        }
        let master = &self.masters()[route.0];
        Err(err!(
            DataLoss,
            "{master} is nearly full, and would evict keys: raise its maxmemory, or give --allow-eviction"
        ))
    }

    pub(super) fn call(&mut self, route: TargetRoute, command: &[&[u8]]) -> Result<Reply> {
        let mut commands = CommandBuffer::default();
        commands.push(command);
        self.run(route, &mut commands)
    }

    pub(super) fn send(&mut self, route: TargetRoute, commands: &[u8]) -> Result<()> {
        let mut client = match (self.connections.remove(&route), self.masters().get(route.0)) {
            (Some(client), _) => client,
            (None, None) => return Err(self.unavailable("has a slot without a master")),
            (None, Some(master)) => {
                let mut client = self.open(master)?;
                if route.1 != 0 {
                    client.call_words(&["SELECT", &route.1.to_string()])?;
                }
                client
            }
        };
        client.send(commands)?;
        self.connections.insert(route, client);
        Ok(())
    }

    /// Reads `count` replies. Returns the last one, or the first error, also from inside a transaction.
    pub(super) fn receive(&mut self, route: TargetRoute, count: usize) -> Result<Reply> {
        let Some(client) = self.connections.get_mut(&route) else {
            return Err(self.unavailable("has closed the connection"));
        };
        let mut outcome = Ok(Reply::Null);
        for _ in 0..count {
            let reply = client.receive().and_then(without_inner_error);
            let is_broken = reply.as_ref().is_err_and(|error| error.reply().is_none());
            outcome = outcome.and(reply);
            if is_broken {
                self.connections.remove(&route);
                break;
            }
        }
        outcome
    }

    /// Sends the commands, empties the buffer, and waits for all replies.
    pub(super) fn run(&mut self, route: TargetRoute, commands: &mut CommandBuffer) -> Result<Reply> {
        let CommandBuffer { bytes, count } = std::mem::take(commands);
        self.send(route, &bytes).and_then(|()| self.receive(route, count))
    }

    fn unavailable(&self, why: &str) -> Error {
        err!(Unavailable, "{} {why}", self.address)
    }

    /// Replaces the client's advice, which is about Clockwise and its flags.
    pub(super) fn explain(&self, error: Error) -> Error {
        let address = &self.address;
        let text = match (error.reply(), error.message.split_once(": it stopped, or")) {
            _ if error.kind == ErrorKind::Local => return error,
            _ if code_of(&error) == "NOAUTH" => {
                format!("{address} needs a password: give it with --to-password-file FILE")
            }
            (Some(reply), _) => format!("{address} answers: {reply}"),
            (None, Some((cause, _))) if self.infos.is_empty() => match self.credentials.tls {
                None => format!("{cause}. If it needs TLS, write rediss://"),
                Some(_) => format!("{cause}. If it needs a client certificate, give --to-cert"),
            },
            (None, Some((cause, _))) => cause.to_owned(),
            (None, None) => error.message.replace("--cert", "--to-cert").replace("--key", "--to-key"),
        };
        Error { message: format!("the target {text}"), ..error }
    }
}

fn without_inner_error(reply: Reply) -> Result<Reply> {
    for inner in reply.as_elements().unwrap_or_default() {
        if let Reply::Error(text) = inner {
            return Err(refused(&String::from_utf8_lossy(text)));
        }
    }
    Ok(reply)
}
