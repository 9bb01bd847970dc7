//! The commands of Redis about the server, such as `INFO`, `CLUSTER`, `TIME` and `SLOWLOG`.

use super::{config, feeds, namespaces, reply::LocalReply, scripts::ScriptRunner, users};
use crate::{
    access::namespaces::may_enter,
    driver::Driver,
    redis::{
        connection::Connection,
        render::{Report, cluster, role_reply},
    },
    reports::status::snapshot,
    state::{Shared, queues::Port},
    system::process,
    telemetry::slow_log::SlowScope,
};
use clockwise_commands::{ClusterCommand, ServerCommand, write_help};
use clockwise_wire::resp::ReplyWriter;
use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

pub(crate) fn run(command: ServerCommand, client: &mut Connection, driver: &Driver) -> LocalReply {
    let namespace = client.session.database.namespace();
    match command {
        ServerCommand::Time => LocalReply::with(write_time),
        ServerCommand::NewToken => new_token(driver.reading.now.wall_ms),
        ServerCommand::Command(query) => LocalReply::with(move |writer| query.write(writer)),
        ServerCommand::Help(spec) => LocalReply::with(move |writer| write_help(spec, writer)),
        ServerCommand::Cluster(command) => describe_cluster(command, client, &driver.shared),
        ServerCommand::Info { sections } => {
            match Report::new(driver, client.port, &client.session.login, &sections) {
                report if report.needs_keys => LocalReply::WithKeyCount(report),
                report => LocalReply::with(move |writer| writer.verbatim(report.text.as_bytes())),
            }
        }
        ServerCommand::Role => LocalReply::of(role_reply(&driver.shared, client.port, &client.session.login)),
        ServerCommand::LastSave => {
            let started_s = driver.reading.now.wall_ms.saturating_sub(driver.reading.now.mono_ms) / 1000;
            LocalReply::with(move |writer| writer.integer(started_s as i64))
        }
        ServerCommand::MemoryStats => memory_stats(&driver.shared, namespace.is_some()),
        ServerCommand::Script(command) => {
            LocalReply::of(ScriptRunner::new(driver, client).administer(command))
        }
        ServerCommand::SlowLog(command) => {
            let (shared, keys) = (Arc::clone(&driver.shared), client.session.login.keys());
            let may_see = move |key: Option<&[u8]>| key.map_or(keys.reads_all(), |key| keys.may_read(key));
            let sees_all = namespace.is_none() && may_enter(client.session.login.user());
            let scope = if sees_all { SlowScope::All } else { SlowScope::Keyspace(namespace) };
            LocalReply::with(move |writer| shared.admin.slow_log.write(scope, command, may_see, writer))
        }
        ServerCommand::Users(command) => users::run(command, &client.session.login, &driver.shared),
        ServerCommand::Config(command) => config::run(command, &client.session.login, &driver.shared),
        ServerCommand::Namespace(command) => {
            namespaces::run(*command, client, &driver.shared).unwrap_or_else(LocalReply::error)
        }
        ServerCommand::Feed(command) => feeds::run(*command, &client.session, &driver.shared),
        ServerCommand::ResetStatistics => {
            match namespace {
                Some(namespace) => driver.shared.admin.namespace_clients.reset(namespace),
                None => driver.shared.admin.since.set(Arc::new(snapshot(&driver.shared))),
            }
            LocalReply::ok()
        }
    }
}

fn describe_cluster(command: ClusterCommand, client: &mut Connection, shared: &Arc<Shared>) -> LocalReply {
    if client.port == Port::Plain {
        return LocalReply::error("ERR This instance has cluster support disabled");
    }
    if let ClusterCommand::CountKeysInSlot(slot) = command {
        return LocalReply::KeysInSlot(slot);
    }
    client.routing().note_sent_map(shared, command);
    let shared = Arc::clone(shared);
    LocalReply::with(move |writer| cluster::write(&shared, command, writer))
}

/// `MEMORY STATS`: the fields of Redis that are measured here, and those that are 0 in a Redis without followers and
/// scripts. A namespace has no memory of its own, and gets 0 for all.
fn memory_stats(shared: &Shared, is_in_namespace: bool) -> LocalReply {
    let memory = process::memory();
    let metrics = snapshot(shared);
    let clients = shared.client_memory.held() as u64;
    let fields = [
        ("peak.allocated", memory.peak),
        ("total.allocated", memory.resident),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("clients.normal", clients),
        ("aof.buffer", metrics.log_backlog_bytes),
        ("lua.caches", 0),
        ("functions.caches", 0),
    ];
    let shown = move |value: u64| if is_in_namespace { 0 } else { value };
    LocalReply::with(move |writer| {
        writer.map(fields.len() + 1);
        for (name, value) in fields {
            writer.bulk(name.as_bytes());
            writer.integer(i64::try_from(shown(value)).unwrap_or(i64::MAX));
        }
        writer.bulk(b"peak.percentage");
        writer.double(shown(memory.resident) as f64 * 100.0 / memory.peak.max(1) as f64);
    })
}

/// `CW.TOKEN`.
fn new_token(wall_ms: u64) -> LocalReply {
    let mut random = [0; 16];
    if getrandom::fill(&mut random).is_err() {
        return LocalReply::error("ERR this machine has no random numbers");
    }
    let token = uuid(wall_ms, u128::from_be_bytes(random));
    LocalReply::with(move |writer| writer.bulk(token.as_bytes()))
}

/// `TIME`: the machine's own clock, not the time that versions use.
fn write_time(writer: &mut ReplyWriter<'_>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    writer.array(2);
    writer.bulk(now.as_secs().to_string().as_bytes());
    writer.bulk(now.subsec_micros().to_string().as_bytes());
}

/// A UUID of version 7.
fn uuid(wall_ms: u64, random: u128) -> String {
    let rest = random & !(0xf << 76) & !(0b11 << 62) & ((1 << 80) - 1);
    let digits = format!("{:032x}", u128::from(wall_ms) << 80 | 7 << 76 | 0b10 << 62 | rest);
    let parts = [(0, 8), (8, 12), (12, 16), (16, 20), (20, 32)].map(|(begin, end)| &digits[begin..end]);
    parts.join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_time_version_and_variant() {
        assert_eq!(uuid(0x0190_3c1e_7a5b, 0), "01903c1e-7a5b-7000-8000-000000000000");
        assert_eq!(uuid(0x0190_3c1e_7a5b, u128::MAX), "01903c1e-7a5b-7fff-bfff-ffffffffffff");
    }
}
