//! The clients, settings and slow commands of one server. Both this server and other members deliver them as the reply
//! of the matching command, which is then made into JSON for a viewer.

use super::members;
use crate::{
    access::namespaces::may_enter,
    limits::{LISTED_CLIENTS, SLOW_ARGUMENT_BYTES, SURVEY_STEP_MS},
    reports::status,
    state::{
        Shared,
        queues::{ClientListQuery, ListReceiver, Purpose},
    },
    telemetry::slow_log::{IN_NAMESPACE, SlowScope},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::BytesMut;
use clockwise_admin::{
    error::{Error, ErrorKind, Result},
    survey::{everyone, status_of},
    view::SettingView,
};
use clockwise_commands::{ClientFilter, SlowLogCommand};
use clockwise_policy::{KeyAccess, User};
use clockwise_wire::resp::{Protocol, Reply, ReplyParser, ReplyWriter};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    time::timeout,
};

/// A list that each server has for itself.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Listing {
    Clients,
    Settings,
    SlowLog,
}

impl Listing {
    /// The command that answers with the list.
    pub(crate) fn command(self) -> &'static [&'static [u8]] {
        match self {
            Listing::Clients => &[b"client", b"list"],
            Listing::Settings => &[b"cw.config", b"show"],
            Listing::SlowLog => &[b"slowlog", b"get", b"-1"],
        }
    }

    /// Needs no login at this server's own port, so it works without a cluster secret too.
    pub(super) async fn of_this_server(self, shared: &Shared) -> Result<Reply> {
        match self {
            Listing::Clients => in_time(own_clients(shared)).await,
            Listing::Settings => Ok(Reply::Bulk(json!(shared.run_time.current().view()).to_string().into())),
            Listing::SlowLog => {
                let mut bytes = Vec::new();
                let writer = &mut ReplyWriter::new(&mut bytes, Protocol::Resp2);
                shared.admin.slow_log.write(
                    SlowScope::All,
                    SlowLogCommand::Get(usize::MAX),
                    |_| true,
                    writer,
                );
                let reply = ReplyParser::new().next(&mut BytesMut::from(&bytes[..]));
                Ok(reply.ok().flatten().expect("the slow log writes one whole reply"))
            }
        }
    }

    /// The thread that asks keeps the `permit`, also after the viewer has left.
    pub(super) async fn of_member(
        self,
        shared: &Arc<Shared>,
        name: &str,
        permit: OwnedSemaphorePermit,
    ) -> Result<Reply> {
        let own = status::status(shared);
        let found =
            everyone(&own, shared.record().as_deref()).into_iter().find(|(member, _)| member.member == name);
        let (member, joins) = found.ok_or_else(|| Error {
            kind: ErrorKind::NotFound,
            message: format!("`{name}` is no member of this cluster: /v1/servers lists the names"),
        })?;
        let pending = members::ask(shared, member.addresses.cluster.clone(), move |mut client| {
            let _permit = permit;
            status_of(&mut client, &member, joins, &own.identity)?;
            client.call(self.command())
        });
        in_time(async { pending.await.unwrap_or_else(|_| Err(members::no_thread())) }).await
    }

    /// The list as JSON. Keys that `user` may not read are left out.
    pub(crate) fn show(self, server: Option<String>, reply: &Reply, user: &User) -> Value {
        match self {
            Listing::Clients => {
                let lines = text(reply);
                let clients: Vec<Value> = lines.lines().take(LISTED_CLIENTS).map(client).collect();
                json!({ "server": server, "total": lines.lines().count(), "clients": clients })
            }
            Listing::Settings => {
                let settings: Vec<SettingView> = serde_json::from_str(&text(reply)).unwrap_or_default();
                json!({ "server": server, "settings": settings })
            }
            Listing::SlowLog => {
                let entries = reply.as_elements().unwrap_or_default().iter();
                let entries: Vec<Value> = entries.filter_map(|entry| slow_command(entry, user)).collect();
                json!({ "server": server, "entries": entries })
            }
        }
    }
}

async fn in_time(reply: impl Future<Output = Result<Reply>>) -> Result<Reply> {
    timeout(Duration::from_millis(SURVEY_STEP_MS), reply).await.unwrap_or_else(|_| {
        Err(Error { kind: ErrorKind::Unavailable, message: format!("no answer within {SURVEY_STEP_MS} ms") })
    })
}

/// The reply of `CLIENT LIST`, collected from all shards.
async fn own_clients(shared: &Shared) -> Result<Reply> {
    let (sender, mut parts) = mpsc::channel(shared.shards.into());
    let (to, purpose) = (ListReceiver::Task(sender), Purpose::List(ClientFilter::All));
    shared.admin.connections.ask_all(&shared.mailboxes, &ClientListQuery { to, purpose, namespace: None });
    let stopping = || Error { kind: ErrorKind::Local, message: "a shard is stopping".to_owned() };
    let mut lines = Vec::new();
    for _ in 0..shared.shards {
        lines.extend(parts.recv().await.ok_or_else(stopping)?);
    }
    lines.sort();
    Ok(Reply::Bulk(lines.into_iter().map(|(_, line)| line).collect::<String>().into()))
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(text) | Reply::Verbatim { text, .. } => String::from_utf8_lossy(text).into_owned(),
        _ => String::new(),
    }
}

/// A line of `CLIENT LIST`. The names that clients choose contain no spaces.
fn client(line: &str) -> Value {
    let fields: BTreeMap<&str, &str> = line.split(' ').filter_map(|field| field.split_once('=')).collect();
    let text = |name| fields.get(name).copied().unwrap_or_default();
    let number = |name| text(name).parse::<u64>().unwrap_or(0);
    json!({
        "id": number("id"),
        "address": text("addr"),
        "name": text("name"),
        "user": text("user"),
        "library": format!("{} {}", text("lib-name"), text("lib-ver")).trim(),
        "db": number("db"),
        "age_s": number("age"),
        "idle_s": number("idle"),
        "command": text("cmd"),
    })
}

/// An entry of `SLOWLOG GET`.
fn slow_command(entry: &Reply, user: &User) -> Option<Value> {
    let [Reply::Integer(id), Reply::Integer(time_s), Reply::Integer(took_us), words, address, client] =
        entry.as_elements()?
    else {
        return None;
    };
    let client = text(client);
    let (client, namespace) = match client.rsplit_once(IN_NAMESPACE) {
        Some(_) if !may_enter(user) => return None,
        Some((client, namespace)) => (client.trim_end(), Some(namespace)),
        None => (&client[..], None),
    };
    let words = words.as_elements()?;
    let key = words.get(1).and_then(Reply::as_bytes);
    // A pattern cannot be judged on a key that was truncated.
    let may_read = |key: &&[u8]| match key.len() <= SLOW_ARGUMENT_BYTES {
        true => user.may_use_key(key, KeyAccess::Read),
        false => user.may_read_all_keys(),
    };
    let shown = key.filter(may_read);
    Some(json!({
        "id": id,
        "time_ms": time_s.saturating_mul(1_000),
        "took_us": took_us,
        "command": text(words.first()?),
        "key": shown.map(String::from_utf8_lossy),
        "key_base64": shown.map(|key| STANDARD.encode(key)),
        "redacted": key.is_some() && shown.is_none(),
        "address": text(address),
        "client": client,
        "namespace": namespace,
    }))
}
