//! One connection to the source: login, what the server is, and errors in the terms of the source.

use super::headroom::Headroom;
use crate::{
    Error, ErrorKind, Pace, Result, err,
    foreign::{code_of, field, log_in, text_of},
    slot_map::SlotMap,
};
use clockwise_admin::{Credentials, client::Client};
use clockwise_wire::resp::{Reply, encode_command};
use std::time::{Duration, Instant};

const CONNECT: Duration = Duration::from_secs(10);
/// Longest wait for a reply. A Redis answers nothing while it runs a slow command of another client.
const ANSWER: Duration = Duration::from_secs(60);
/// The free memory is asked for again after this time.
const HEADROOM_AGE: Duration = Duration::from_millis(50);
/// The same for a source without a limit.
const UNLIMITED_AGE: Duration = Duration::from_secs(1);
/// The replies to one pipeline may have this size at any pace.
const LEAST_BURST_BYTES: u64 = 64 * 1024;
/// Most databases with keys on one server.
const DATABASES: usize = 65_536;

/// The servers that have the keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Topology {
    Single(String),
    Cluster(SlotMap),
}

impl Topology {
    pub(super) fn masters(&self) -> &[String] {
        match self {
            Topology::Single(address) => std::slice::from_ref(address),
            Topology::Cluster(map) => map.servers(),
        }
    }
}

/// How much load a source may get.
#[derive(Clone, Default, Debug)]
pub struct SourceLimits {
    /// Counts all replies about keys, also those that lead to no write.
    pub pace: Pace,
    /// Reading goes on after a reply has made the source evict keys or refuse writes.
    pub allows_eviction: bool,
}

/// A connection that speaks RESP2, as every version of Redis does.
pub(super) struct RedisServer {
    pub(super) client: Client,
    /// Whether the server knows `PEXPIRETIME`, as Redis does from version 7.
    pub(super) tells_expiry_time: bool,
    /// Empty if the source lacks `INFO`.
    pub(super) info: String,
    info_at: Instant,
    headroom: Headroom,
    /// The count of evicted keys when the connection was opened.
    first_evicted_keys: Option<u64>,
    /// Whether a read counts as a use of its key, for LRU and LFU.
    touches_keys: bool,
    database: u32,
    pub(super) limits: SourceLimits,
    /// The bytes of all replies but those to `INFO`.
    pub(super) received_bytes: u64,
    /// Their number at the last [`RedisServer::keep_limits`].
    paced_bytes: u64,
}

impl RedisServer {
    pub(super) fn open(address: &str, credentials: &Credentials) -> Result<RedisServer> {
        let explained = |error| explain(address, error);
        let dialed = Client::dial(address, credentials.tls.as_ref(), CONNECT);
        let mut client = dialed.and_then(|client| client.wait_up_to(ANSWER)).map_err(explained)?;
        log_in(&mut client, credentials).map_err(explained)?;
        // `COMMAND INFO` would need another right. In a cluster, a known command may get `MOVED` here.
        let tells_expiry_time = match client.call(&[b"PEXPIRETIME", b""]) {
            Ok(_) => true,
            Err(error) if error.reply().is_none() => return Err(explained(error)),
            Err(error) => code_of(&error) == "MOVED",
        };
        let touches_keys = match client.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]) {
            Err(error) if error.reply().is_none() => return Err(explained(error)),
            reply => reply.is_err(),
        };
        let mut server = RedisServer {
            client,
            tells_expiry_time,
            info: String::new(),
            info_at: Instant::now(),
            headroom: Headroom::Unknown,
            first_evicted_keys: None,
            touches_keys,
            database: 0,
            limits: SourceLimits::default(),
            received_bytes: 0,
            paced_bytes: 0,
        };
        server.refresh()?;
        server.first_evicted_keys = server.evicted_keys();
        Ok(server)
    }

    /// The free memory now. No reply may be outstanding.
    pub(super) fn headroom(&mut self) -> Result<Headroom> {
        self.keep_limits()?;
        let age = if self.headroom == Headroom::Unlimited { UNLIMITED_AGE } else { HEADROOM_AGE };
        if self.headroom != Headroom::Unknown && self.info_at.elapsed() >= age {
            self.read_info()?;
        }
        Ok(self.headroom)
    }

    /// Waits for the pace, and fails if the last replies have done harm. No reply may be outstanding.
    pub(super) fn keep_limits(&mut self) -> Result<()> {
        let bytes = self.received_bytes - std::mem::replace(&mut self.paced_bytes, self.received_bytes);
        if self.headroom.is_exceeded_by(bytes) && !self.limits.allows_eviction {
            let before = self.info.clone();
            self.read_info()?;
            if ["evicted_keys", "errorstat_OOM"].iter().any(|name| field(&before, name) != self.field(name)) {
                let why = format!(
                    "has evicted keys or refused writes while it sent {bytes} bytes: raise its maxmemory, or give --allow-eviction"
                );
                return Err(Error { kind: ErrorKind::DataLoss, ..unfit(self.client.address(), &why) });
            }
        }
        self.limits.pace.take(bytes as usize);
        Ok(())
    }

    /// The bytes that the pace allows at once.
    pub(super) fn burst_bytes(&self) -> u64 {
        (self.limits.pace.bytes_per_second() / 8).max(LEAST_BURST_BYTES)
    }

    /// For each key, whether the user may read its value. `NOPERM` does not say whether it is about a key or a command.
    pub(super) fn may_read(&mut self, names: &[&[u8]]) -> Result<Vec<bool>> {
        let mut pipeline = Vec::new();
        names.iter().for_each(|name| encode_command(&mut pipeline, &[&b"GETRANGE"[..], name, b"0", b"0"]));
        self.send(&pipeline)?;
        let is_allowed = |_| match self.receive() {
            Err(error) if lacks_command(&error) => Ok(false),
            Err(error) if code_of(&error) != "WRONGTYPE" => Err(error),
            _ => Ok(true),
        };
        names.iter().map(is_allowed).collect()
    }

    fn read_info(&mut self) -> Result<()> {
        self.info = self.optional_text(&[b"INFO"])?;
        self.info_at = Instant::now();
        self.headroom = Headroom::of(&self.info);
        Ok(())
    }

    fn evicted_keys(&self) -> Option<u64> {
        self.field("evicted_keys")?.parse().ok()
    }

    /// Whether the source has evicted keys since the connection was opened, for whatever reason.
    pub(super) fn has_evicted(&self) -> bool {
        self.headroom != Headroom::Unlimited && self.evicted_keys() > self.first_evicted_keys
    }

    /// The harm that no way of reading avoids at this server.
    pub(super) fn side_effects(&self) -> impl Iterator<Item = &'static str> + use<> {
        let evicts_by_use =
            self.field("maxmemory_policy").is_none_or(|it| it.ends_with("lru") || it.ends_with("lfu"));
        let effects = [
            (
                self.touches_keys && evicts_by_use,
                "the source refuses CLIENT NO-TOUCH, so each key that is read looks used, and LRU or LFU may evict the wrong keys. \
                 Allow that command (Redis 7.2 or later), or read a replica",
            ),
            (
                self.headroom == Headroom::Unknown,
                "the source does not tell its free memory in INFO, so large keys are read in small pages",
            ),
            (
                self.headroom.is_exhausted(),
                "the source is at its maxmemory, where any connection can make it evict keys or refuse writes: raise that limit",
            ),
        ];
        effects.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text)
    }

    /// Reads `INFO` again, and fails if the server is unfit as a source.
    pub(super) fn refresh(&mut self) -> Result<()> {
        self.read_info()?;
        self.obstacle().map_or(Ok(()), |why| Err(unfit(self.client.address(), why)))
    }

    /// `None`: the source lacks the command, or forbids it.
    pub(super) fn call_optional(&mut self, command: &[&[u8]]) -> Result<Option<Reply>> {
        match self.call(command) {
            Err(error) if lacks_command(&error) => Ok(None),
            reply => reply.map(Some),
        }
    }

    /// The text that an optional command answers, or an empty one.
    pub(super) fn optional_text(&mut self, command: &[&[u8]]) -> Result<String> {
        Ok(self.call_optional(command)?.as_ref().map(text_of).unwrap_or_default())
    }

    pub(super) fn select(&mut self, database: u32) -> Result<()> {
        if database != self.database {
            self.call(&[b"SELECT", database.to_string().as_bytes()])?;
            self.database = database;
        }
        Ok(())
    }

    pub(super) fn field(&self, name: &str) -> Option<&str> {
        field(&self.info, name)
    }

    /// Why a copy from this server would silently lack data.
    fn obstacle(&self) -> Option<&'static str> {
        let has = |name, value| self.field(name) == Some(value);
        match () {
            () if self.field("cluster_id").is_some() && self.field("epoch").is_some() => Some(
                "is a Clockwise server: use `clockwise export | clockwise import -`, which keeps siblings",
            ),
            () if has("redis_mode", "sentinel") || has("server_mode", "sentinel") => {
                Some("is a Sentinel: name the master or a replica")
            }
            () if has("loading", "1") => Some("is still loading its data: try again later"),
            () if has("master_link_status", "down") && !has("cluster_enabled", "1") => Some(
                "is a replica without a link to its master, so its data may be incomplete: name the master",
            ),
            () => None,
        }
    }

    pub(super) fn topology(&mut self) -> Result<Topology> {
        let address = self.client.address().to_owned();
        let is_cluster = match self.info.is_empty() {
            // No rule can forbid `HELLO`, and a server without it has no rules.
            true => match self.call_optional(&[b"HELLO", b"2"])? {
                Some(Reply::Array(fields)) => fields.iter().any(|it| it.as_bytes() == Some(b"cluster")),
                _ => self.call_optional(&[b"CLUSTER", b"SLOTS"])?.is_some(),
            },
            false => self.field("cluster_enabled") == Some("1"),
        };
        if !is_cluster {
            return Ok(Topology::Single(address));
        }
        let map = SlotMap::fetch(&mut self.client).map_err(|error| explain(&address, error))?;
        match map.first_gap() {
            Some(slot) => {
                Err(unfit(&address, &format!("is in a cluster in which slot {slot} has no master")))
            }
            None => Ok(Topology::Cluster(map)),
        }
    }

    /// Whether this master is handing a slot to another one. Then keys move although the slot map stays the same.
    pub(super) fn is_migrating(&mut self) -> Result<bool> {
        Ok(text_of(&self.call(&[b"CLUSTER", b"NODES"])?).contains("->-"))
    }

    /// The databases that may have keys, each with their number as far as the source tells it.
    pub(super) fn databases(&mut self, only: Option<u32>) -> Result<Vec<(u32, u64)>> {
        let listed = self.listed_databases();
        let keys = |number| listed.iter().flatten().find(|it| it.0 == number).map_or(0, |it| it.1);
        if let Some(number) = only {
            if listed.is_none() {
                return Ok(vec![(number, self.count_keys(number)?)]);
            }
            // A cluster refuses to select another database than 0, which has no keys then.
            let is_missing = number != 0 && keys(number) == 0 && self.field("cluster_enabled") == Some("1");
            return Ok(Vec::from_iter((!is_missing).then(|| (number, keys(number)))));
        }
        let databases = match listed {
            Some(listed) if listed.is_empty() => vec![(0, 0)],
            Some(listed) => listed,
            None => self.probe_databases()?,
        };
        if databases.len() > DATABASES {
            return Err(unfit(self.client.address(), &format!("has more than {DATABASES} databases")));
        }
        Ok(databases)
    }

    /// `None`: `INFO` does not list the databases in the form of Redis.
    fn listed_databases(&self) -> Option<Vec<(u32, u64)>> {
        let parse = |line: &str| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((number.parse().ok()?, rest.split(',').next()?.parse().ok()?))
        };
        let lines = self.info.split_once("# Keyspace")?.1.lines().skip(1);
        let lines = lines.take_while(|line| !line.is_empty());
        let listed: Option<Vec<_>> =
            lines.clone().filter(|line| line.starts_with("db")).take(DATABASES + 1).map(parse).collect();
        listed.filter(|listed| !listed.is_empty() || lines.count() == 0)
    }

    /// 0 if the source does not tell.
    fn count_keys(&mut self, database: u32) -> Result<u64> {
        self.select(database)?;
        Ok(if let Some(Reply::Integer(keys @ 0..)) = self.call_optional(&[b"DBSIZE"])? {
            keys as u64
        } else {
            0
        })
    }

    /// Selects one database after the other until the source has no more.
    fn probe_databases(&mut self) -> Result<Vec<(u32, u64)>> {
        let mut databases = Vec::new();
        for number in 0..=DATABASES as u32 {
            match self.select(number) {
                Err(error) if code_of(&error) == "ERR" => {
                    return Ok(databases);
                }
                Err(error) if lacks_command(&error) => break,
                selected => selected?,
            }
            // Some servers answer `DBSIZE` from old statistics, so only a scan shows that a database is empty.
            let page = self.call(&[b"SCAN", b"0"])?;
            if page != Reply::Array(vec![Reply::Bulk("0".into()), Reply::Array(Vec::new())]) {
                databases.push((number, self.count_keys(number)?));
            }
        }
        Err(unfit(
            self.client.address(),
            "does not list its databases in INFO: name one in the URL, such as /0",
        ))
    }

    pub(super) fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.client.send(commands).map_err(|error| self.explain(error))
    }

    pub(super) fn call(&mut self, command: &[&[u8]]) -> Result<Reply> {
        let reply = self.client.call(command).map_err(|error| self.explain(error))?;
        // At a low pace, the questions about free memory would leave nothing for keys.
        if command[0] != b"INFO" {
            self.received_bytes += sent_bytes(&reply);
        }
        Ok(reply)
    }

    pub(super) fn receive(&mut self) -> Result<Reply> {
        let reply = self.client.receive();
        self.received_bytes +=
            reply.as_ref().map_or_else(|error| error.reply().map_or(0, str::len) as u64, sent_bytes);
        reply.map_err(|error| self.explain(error))
    }

    pub(super) fn explain(&self, error: Error) -> Error {
        let mut error = explain(self.client.address(), error);
        // The source has answered on this connection.
        error.message = error.message.replace(". If it needs TLS, write rediss://", "");
        error
    }
}

/// Whether an error reply says that a command is unknown, switched off or forbidden.
pub(super) fn lacks_command(error: &Error) -> bool {
    matches!(code_of(error), "NOPERM" | "ERR")
}

/// About the size of a reply in the protocol.
fn sent_bytes(reply: &Reply) -> u64 {
    let line_bytes = |number: u64| 4 + u64::from(number.max(1).ilog10());
    match reply {
        Reply::Integer(number) => line_bytes(number.unsigned_abs()),
        Reply::Array(all) => line_bytes(all.len() as u64) + all.iter().map(sent_bytes).sum::<u64>(),
        _ => {
            let length = reply.as_bytes().map_or(0, <[u8]>::len) as u64;
            line_bytes(length) + length + 2
        }
    }
}

pub(super) fn unfit(address: &str, why: &str) -> Error {
    err!(Invalid, "the source {address} {why}")
}

pub(super) fn resharding(address: &str) -> Error {
    err!(
        Conflict,
        "slots of the source {address} are moving or have moved: repeat the copy when no slot is moving"
    )
}

/// Replaces the client's advice, which is about Clockwise and its flags.
fn explain(address: &str, error: Error) -> Error {
    let message = match error.reply() {
        _ if matches!(code_of(&error), "MOVED" | "ASK") => return resharding(address),
        _ if code_of(&error) == "NOAUTH" => {
            format!("the source {address} needs a password: give it with --from-password-file FILE")
        }
        Some(reply) => {
            format!("the source {address} answers: {}", reply.escape_debug().to_string().replace("\\'", "'"))
        }
        None => {
            let text = error.message.replace("--cacert", "--from-cacert").replace("--cert", "--from-cert");
            let text = text.replace("--key", "--from-key");
            match text.split_once(": it stopped, or") {
                Some((cause, _)) => format!("the source {cause}. If it needs TLS, write rediss://"),
                None => format!("the source {text}"),
            }
        }
    };
    Error { message, ..error }
}
