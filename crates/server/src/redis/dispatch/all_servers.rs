//! Commands on scripts, and in a namespace those on clients and statistics, cover all servers that answer in time.

use crate::{
    redis::{
        connection::{CallState, ClientList, PendingWork},
        requests::Handler,
    },
    state::clients::server_call::{ServerCall, pairs},
    state::queues::{ClientListQuery, ListReceiver, Purpose, ShardMessage},
};
use bytes::Bytes;
use clockwise_commands::{
    ClientCommand, Command, ConnectionCommand, Eval, ScriptCommand, ServerCommand, Source,
};
use clockwise_core::records::key::Namespace;
use std::sync::Arc;
use tokio::task::spawn_local;

/// The length of a script's digest.
const DIGEST_BYTES: usize = 40;

/// Whether a command must wait for a call to the other servers. The first attempt sends the call.
#[inline(never)]
pub(super) fn waits(handler: &mut Handler<'_>, command: &Command) -> bool {
    let namespace = handler.client.session.database.namespace();
    match std::mem::take(&mut handler.client.call) {
        CallState::Ended => return false,
        CallState::Open => {}
        CallState::None => {
            let Some(call) = call_for(handler, namespace, command) else { return false };
            let (replies, connection) =
                (handler.driver.messenger().call_servers(namespace, &call), handler.connection);
            let (shared, shard) = (Arc::clone(&handler.driver.shared), usize::from(handler.driver.id));
            spawn_local(async move {
                let replies = replies.await;
                if matches!(call, ServerCall::FetchScripts(_)) {
                    shared.admin.scripts.on_fetched(namespace, replies);
                }
                shared.mailboxes[shard].post(ShardMessage::CallEnded(connection));
            });
        }
    }
    handler.client.call = CallState::Open;
    true
}

fn call_for(handler: &Handler<'_>, namespace: Option<Namespace>, command: &Command) -> Option<ServerCall> {
    let (scripts, session) = (&handler.driver.shared.admin.scripts, &handler.client.session);
    let fetch = |digests: &[Bytes]| {
        let lacks =
            |digest: &&Bytes| digest.len() == DIGEST_BYTES && scripts.find(namespace, digest).is_none();
        let lacking = Vec::from_iter(digests.iter().filter(lacks).cloned());
        (!lacking.is_empty()).then_some(ServerCall::FetchScripts(lacking))
    };
    match command {
        _ if !session.login.is_admitted() => None,
        // Also before it is queued, because `EXEC` prepares all its scripts at once.
        Command::Eval(Eval { source: Source::Digest(digest), .. }) => fetch(std::slice::from_ref(digest)),
        Command::Server(ServerCommand::Script(ScriptCommand::Exists(digests))) => fetch(digests),
        Command::Server(ServerCommand::Script(ScriptCommand::Flush)) => {
            let at_ms = scripts.flush_time(namespace);
            scripts.flush(namespace, at_ms);
            Some(ServerCall::FlushScripts(at_ms))
        }
        Command::Server(ServerCommand::ResetStatistics) => namespace.map(|_| ServerCall::ResetStatistics),
        _ => None,
    }
}

/// Whether a command asks the other servers for their clients. A connection runs one such command at a time.
pub(super) fn asks_for_clients(command: &Command) -> bool {
    use ClientCommand::{Kill, List, Unblock};
    matches!(command, Command::Connection(ConnectionCommand::Client(List(_) | Kill(_) | Unblock { .. })))
}

/// `CLIENT LIST`, `KILL` and `UNBLOCK`: asks all shards, and in a namespace the other servers.
pub(super) fn query_clients(handler: &mut Handler<'_>, purpose: Purpose) {
    let (shared, namespace) =
        (Arc::clone(&handler.driver.shared), handler.client.session.database.namespace());
    let left = shared.shards + u16::from(namespace.is_some());
    let list = ClientList { purpose: purpose.clone(), left, lines: Vec::new() };
    let (shard, connection, seq) =
        (handler.driver.id, handler.connection, handler.begin(PendingWork::ClientList(list.into())));
    let query = ClientListQuery { to: ListReceiver::Client { shard, connection, seq }, purpose, namespace };
    shared.admin.connections.ask_all(&shared.mailboxes, &query);
    if namespace.is_some() {
        let replies = handler.driver.messenger().call_servers(namespace, &ServerCall::Clients(query.purpose));
        spawn_local(async move {
            let lines = replies
                .await
                .into_iter()
                .flat_map(pairs)
                .map(|(id, line)| (id, String::from_utf8_lossy(&line).into()))
                .collect();
            shared.mailboxes[usize::from(shard)].post(ShardMessage::ClientLines { connection, seq, lines });
        });
    }
}
