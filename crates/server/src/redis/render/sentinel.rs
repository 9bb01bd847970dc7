//! The replies to `SENTINEL` and `ROLE`, and that to `INFO` on the Sentinel port.

use crate::{
    redis::session::Login,
    state::Shared,
    state::cluster::sentinel::{Endpoint, Master, MasterDirectory, NamedMaster, NoMaster},
    state::queues::Port,
};
use bytes::Bytes;
use clockwise_commands::{REDIS_VERSION, SentinelQuery, SentinelTopic};
use clockwise_core::limits::SILENT_MS;
use clockwise_wire::resp::Reply;
use std::sync::Arc;

const UNKNOWN: &str = "ERR No such master with that name";
const NO_MASTER: &str = "NOQUORUM this server names no master at present: ask another Sentinel";

/// The answers of this server to one connection, at one moment.
pub(crate) struct SentinelReplies<'a> {
    shared: &'a Shared,
    login: &'a Login,
    directory: Arc<MasterDirectory>,
}

impl<'a> SentinelReplies<'a> {
    pub(crate) fn new(shared: &'a Shared, login: &'a Login) -> SentinelReplies<'a> {
        SentinelReplies { shared, login, directory: shared.sentinel.directory.get() }
    }

    /// What keeps this server from answering a question about one name.
    pub(crate) fn obstacle(&self, query: SentinelQuery<'_>) -> Option<NoMaster> {
        let SentinelQuery::About(topic, name) = query else { return None };
        let needs_master = topic == SentinelTopic::Address
            || topic == SentinelTopic::Replicas && self.shared.settings.sentinel_replica;
        match self.directory.masters.get(&*String::from_utf8_lossy(name)) {
            Some(master) if needs_master => self.usable(master).err(),
            Some(_) => None,
            None => Some(self.directory.unknown_name),
        }
    }

    /// The address with which [`Self::answer`] replies, if any.
    pub(crate) fn address(&self, query: SentinelQuery<'_>) -> Option<NamedMaster> {
        let SentinelQuery::About(SentinelTopic::Address, name) = query else { return None };
        let (name, master) = self.directory.masters.get_key_value(str::from_utf8(name).ok()?)?;
        Some(NamedMaster { name: Arc::clone(name), endpoint: self.usable(master).ok()?.endpoint.clone() })
    }

    pub(crate) fn answer(&self, query: SentinelQuery<'_>) -> Reply {
        let (topic, name) = match query {
            SentinelQuery::Help => {
                return Reply::Array(SentinelQuery::HELP.map(|line| Reply::Simple(line.into())).into());
            }
            SentinelQuery::MyId => return text(self.shared.node),
            SentinelQuery::Masters => {
                return Reply::Array(self.named().map(|(name, it)| self.master(name, it)).collect());
            }
            SentinelQuery::About(topic, name) => (topic, String::from_utf8_lossy(name)),
        };
        match (topic, self.directory.masters.get(&*name).map(|master| self.usable(master).ok())) {
            (SentinelTopic::Address, Some(Some(Master { endpoint, .. }))) => {
                Reply::Array(vec![text(&endpoint.host), text(endpoint.port)])
            }
            (SentinelTopic::Address, _) => Reply::NullArray,
            (_, None) => Reply::Error(UNKNOWN.into()),
            (SentinelTopic::Replicas, Some(Some(master))) => {
                Reply::Array(master.replicas.iter().map(|it| replica(it, &master.endpoint)).collect())
            }
            (SentinelTopic::Replicas, _) => Reply::Array(Vec::new()),
            (SentinelTopic::Sentinels, _) => Reply::Array(self.others().map(other_sentinel).collect()),
            (_, Some(None)) => Reply::Error(NO_MASTER.into()),
            (SentinelTopic::Master, Some(Some(master))) => self.master(&name, master),
            (SentinelTopic::Quorum, _) => {
                let usable = self.directory.sentinels.iter().filter(|(_, is_reached)| *is_reached).count();
                Reply::Simple(format!("OK {usable} usable Sentinels").into())
            }
        }
    }

    pub(crate) fn role(&self) -> Reply {
        Reply::Array(vec![text("sentinel"), Reply::Array(self.named().map(|(name, _)| text(name)).collect())])
    }

    pub(crate) fn info(&self, sections: &[&[u8]]) -> Reply {
        let is_asked = |word: &str| sections.iter().any(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        let shows = |section| {
            sections.is_empty() || [section, "default", "all", "everything"].into_iter().any(is_asked)
        };
        let mut parts = Vec::new();
        if shows("server") {
            parts.push(format!(
                "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\nrun_id:{}\r\ntcp_port:{}\r\n",
                self.shared.node,
                self.shared.settings.sentinel_socket.map_or(0, |socket| socket.port()),
            ));
        }
        if shows("sentinel") {
            let mut part =
                format!("# Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\n", self.named().count());
            let sentinels = self.directory.sentinels.len();
            part.extend(self.named().enumerate().map(|(at, (name, Master { endpoint, replicas, .. }))| {
                let slaves = replicas.len();
                format!(
                    "master{at}:name={name},status=ok,address={endpoint},slaves={slaves},sentinels={sentinels}\r\n"
                )
            }));
            parts.push(part);
        }
        Reply::Verbatim { format: *b"txt", text: parts.join("\r\n").into() }
    }

    /// A shard may send its clients away before shard 0 has named the successor of this server.
    fn usable<'m>(&self, master: &'m Result<Master, NoMaster>) -> Result<&'m Master, NoMaster> {
        let stops = self.shared.lifecycle.stopping();
        match master {
            Ok(master) if stops && master.endpoint.node == self.shared.node => Err(NoMaster::AskAnother),
            Err(NoMaster::Pending) if stops => Err(NoMaster::AskAnother),
            Ok(master) => Ok(master),
            Err(why) => Err(*why),
        }
    }

    /// The masters that the connection may learn of.
    fn named(&self) -> impl Iterator<Item = (&str, &Master)> {
        let seen =
            self.directory.masters.iter().filter(|(name, _)| self.login.sees_master(name, self.shared));
        seen.filter_map(|(name, master)| Some((&**name, self.usable(master).ok()?)))
    }

    fn others(&self) -> impl Iterator<Item = &(Endpoint, bool)> {
        self.directory.sentinels.iter().filter(|(endpoint, _)| endpoint.node != self.shared.node)
    }

    fn master(&self, name: &str, master: &Master) -> Reply {
        let sentinels = self.directory.sentinels.len();
        let more = [
            ("flags", text("master")),
            ("role-reported", text("master")),
            ("config-epoch", text(master.term)),
            ("num-slaves", text(master.replicas.len())),
            ("num-other-sentinels", text(sentinels.saturating_sub(1))),
            ("quorum", text(sentinels / 2 + 1)),
            ("down-after-milliseconds", text(SILENT_MS)),
        ];
        instance(text(name), &master.endpoint, more)
    }
}

fn replica(endpoint: &Endpoint, master: &Endpoint) -> Reply {
    let more = [
        ("flags", text("slave")),
        ("role-reported", text("slave")),
        ("master-link-status", text("ok")),
        ("master-host", text(&master.host)),
        ("master-port", text(master.port)),
    ];
    instance(text(endpoint), endpoint, more)
}

/// The master, if this server presents itself to a connection as a replica. The routing map of the cluster port has only masters.
pub(super) fn replica_of(shared: &Shared, port: Port, login: &Login) -> Option<Endpoint> {
    if port == Port::Cluster { None } else { shared.sentinel.replica_of(login.namespace()) }
}

/// The reply to `ROLE` at a port for data.
pub(crate) fn role_reply(shared: &Shared, port: Port, login: &Login) -> Reply {
    Reply::Array(match replica_of(shared, port, login) {
        Some(master) => vec![
            text("slave"),
            text(master.host),
            Reply::Integer(master.port.into()),
            text("connected"),
            Reply::Integer(0),
        ],
        None => vec![text("master"), Reply::Integer(0), Reply::Array(Vec::new())],
    })
}

fn other_sentinel((endpoint, is_reached): &(Endpoint, bool)) -> Reply {
    let flags = if *is_reached { "sentinel" } else { "sentinel,s_down,disconnected" };
    instance(text(endpoint.node), endpoint, [("flags", text(flags))])
}

fn instance(name: Reply, at: &Endpoint, more: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    let fields = [("name", name), ("ip", text(&at.host)), ("port", text(at.port)), ("runid", text(at.node))];
    Reply::Map(
        fields.into_iter().chain(more).map(|(name, value)| (Reply::Bulk(name.into()), value)).collect(),
    )
}

fn text(value: impl ToString) -> Reply {
    Reply::Bulk(Bytes::from(value.to_string()))
}
