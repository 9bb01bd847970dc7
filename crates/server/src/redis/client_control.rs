//! `CLIENT INFO` and `CLIENT LIST`: each connection as a line of Redis' fields. `CLIENT KILL` and `CLIENT UNBLOCK` reach
//! all connections in the same way.
//!
//! Every shard describes its own connections, and the shard that was asked joins the lines. Features that do not exist
//! here (tracking redirections) are shown as Redis shows them for a connection that does not use them,
//! because clients' parsers expect every field.

use super::{
    Clients, blocking,
    connection::{Connection, Pending, PendingWork},
    handler::Counted,
};
use crate::{
    driver::Driver,
    shared::{ClientListQuery, ConnectionId, Lines, Purpose, Seq, ShardMessage, clock::wall_ms},
};
use clockwise_commands::{ClientFilter, ClientKill, Topic};
use clockwise_wire::resp::{Reply, ReplyWriter};
use std::fmt::Write;

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// A `CLIENT LIST`, `KILL` or `UNBLOCK` that is collecting the answers of all shards.
#[derive(Debug)]
pub(crate) struct ClientList {
    purpose: Purpose,
    /// Shards that have not answered.
    left: u16,
    lines: Lines,
}

/// The line of `CLIENT INFO`.
pub(super) fn describe(client: &Connection, now_ms: u64) -> String {
    let session = &client.session;
    let text = String::from_utf8_lossy;
    let socket = client.output.transport();
    let local = socket.local_address().map_or_else(|_| String::new(), |local| local.to_string());
    let waiting = client.output.waiting();
    let queued = session.transaction.as_ref().map(|transaction| transaction.len());
    let commands = queued.map_or(-1, |commands| i64::try_from(commands).unwrap_or(i64::MAX));
    let [channels, patterns, shard_channels] =
        [Topic::Channel, Topic::Pattern, Topic::ShardChannel].map(|topic| client.count_subscriptions(topic));
    let flags = [(client.is_subscribed(), "P"), (queued.is_some(), "x"), (blocking::is_blocked(client), "b")];
    let flags: String = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect();
    let mut line = format!(
        "id={} addr={} laddr={local} fd={} name={} age={} idle={} flags={} db={} sub={channels} psub={patterns} ssub={shard_channels} \
         multi={commands}",
        client.id,
        client.remote,
        socket.file_number(),
        text(&session.name),
        wall_ms().saturating_sub(client.connected_ms) / 1000,
        now_ms.saturating_sub(client.active_ms) / 1000,
        if flags.is_empty() { "N" } else { &flags },
        session.database.number(),
    );
    write!(
        line,
        " qbuf={} qbuf-free=0 argv-mem=0 multi-mem=0 rbs={} rbp={} obl=0 oll={} omem={waiting} \
         tot-mem={} events={} cmd={} user={} redir=-1 resp={} lib-name={} lib-ver={}",
        client.input,
        client.output.held(),
        client.output.held(),
        u8::from(waiting > 0),
        client.memory_bytes(),
        if client.output.blocked { "rw" } else { "r" },
        client.last_command,
        text(session.login.name()),
        session.protocol.number(),
        text(&session.library),
        text(&session.library_version),
    )
    .expect("writing to a string cannot fail");
    line.push('\n');
    line
}

fn passes(client: &Connection, filter: &ClientFilter) -> bool {
    match filter {
        ClientFilter::All => true,
        ClientFilter::Normal => !client.is_subscribed(),
        ClientFilter::Subscribers => client.is_subscribed(),
        ClientFilter::Nobody => false,
        ClientFilter::Ids(ids) => ids.contains(&client.id),
    }
}

impl ClientList {
    pub(super) fn new(purpose: Purpose, shards: u16) -> ClientList {
        ClientList { purpose, left: shards, lines: Lines::new() }
    }
}

impl Clients {
    /// Runs a query on this shard's connections, and sends the result to the shard that asked.
    pub(crate) fn on_list_query(&mut self, driver: &mut Driver, query: &ClientListQuery) {
        let named = |ids: Vec<u64>| ids.into_iter().map(|id| (id, String::new())).collect();
        let lines = match &query.purpose {
            Purpose::List(filter) => self.describe_clients(driver, filter),
            Purpose::Kill(kill, by) => named(self.kill(driver, kill, *by)),
            Purpose::Unblock { id, error } => named(self.unblock(driver, *id, *error)),
        };
        let answer = ShardMessage::ClientLines { connection: query.connection, seq: query.seq, lines };
        driver.shared.mailboxes[usize::from(query.shard)].post(answer);
    }

    /// The lines of `CLIENT LIST` for this shard's connections.
    pub(crate) fn describe_clients(&self, driver: &Driver, filter: &ClientFilter) -> Lines {
        let now_ms = driver.reading.now.mono_ms;
        let clients = self.iter().map(|(_, client)| client);
        let listed = clients.filter(|client| passes(client, filter));
        listed.map(|client| (client.id, describe(client, now_ms))).collect()
    }

    /// Closes the connections of this shard that match the filters of `CLIENT KILL`, and returns their ids. The
    /// connection that sent the command (`by`) stays open for the reply.
    fn kill(&mut self, driver: &mut Driver, kill: &ClientKill, by: u64) -> Vec<u64> {
        let is_meant = |client: &Connection| {
            let remote = client.remote.to_string();
            let local = || client.output.transport().local_address().map(|local| local.to_string());
            !client.broken
                && !client.ended
                && passes(client, &kill.kind)
                && kill.id.is_none_or(|id| id == client.id)
                && kill.user.as_ref().is_none_or(|user| user == client.session.login.name())
                && kill.address.as_ref().is_none_or(|address| **address == *remote.as_bytes())
                && kill
                    .local
                    .as_ref()
                    .is_none_or(|address| local().is_ok_and(|local| **address == *local.as_bytes()))
                && !(kill.spare_me && client.id == by)
        };
        let mut closed = Vec::new();
        for key in self.connections.keys() {
            let Some(client) = self.connections.get(key).filter(|client| is_meant(client)) else { continue };
            closed.push(client.id);
            if client.id != by {
                self.with(driver, key, |handler| {
                    handler.client.held.kill();
                    handler.disconnect();
                });
            }
        }
        closed
    }

    /// Ends a `WAIT` or a blocking pop early. Returns `id` if that connection belongs to this shard and was waiting.
    fn unblock(&mut self, driver: &mut Driver, id: u64, error: bool) -> Vec<u64> {
        let popping = self.iter().find(|(_, client)| client.id == id && blocking::pop_of(client).is_some());
        if let Some(mut handler) = popping.map(|(key, _)| key).and_then(|key| self.handler(driver, key)) {
            let reply = if error { Reply::Error(UNBLOCKED.into()) } else { Reply::NullArray };
            return blocking::interrupt(&mut handler, reply).then_some(id).into_iter().collect();
        }
        let is_meant = |(connection, _): &&(ConnectionId, Seq)| {
            self.connections.get(*connection).is_some_and(|client| client.id == id && !client.broken)
        };
        let Some(&(connection, seq)) = self.queues.waits.iter().find(is_meant) else { return Vec::new() };
        self.queues.waits.retain(|&(waiter, _)| waiter != connection);
        driver.metrics.traffic.blocked.set(self.queues.waits.len() as u64);
        self.with(driver, connection, |handler| {
            let replicas = handler.client.written.replicas(&handler.driver.shared);
            handler.finish_with(seq, Counted::Done, |writer| match error {
                true => writer.error(UNBLOCKED),
                false => writer.integer(replicas as i64),
            });
        });
        vec![id]
    }

    /// Collects the lines of one shard. After the last shard the client gets its reply, sorted by connection id.
    pub(crate) fn on_list_part(
        &mut self,
        driver: &mut Driver,
        connection: ConnectionId,
        seq: Seq,
        mut lines: Lines,
    ) {
        let Some(mut handler) = self.handler(driver, connection) else { return };
        let client = &mut *handler.client;
        let Some(Pending { work: PendingWork::ClientList(roll), .. }) = client.replies.get_mut(seq) else {
            return;
        };
        roll.lines.append(&mut lines);
        roll.left -= 1;
        if roll.left > 0 {
            return;
        }
        let mut lines = std::mem::take(&mut roll.lines);
        lines.sort_unstable_by_key(|(id, _)| *id);
        let killed = matches!(roll.purpose, Purpose::Kill(..));
        let leaves = killed && lines.iter().any(|(id, _)| *id == client.id);
        let mut bytes = Vec::new();
        let writer = &mut ReplyWriter::new(&mut bytes, client.session.protocol);
        match &roll.purpose {
            Purpose::List(_) => {
                let text: String = lines.into_iter().map(|(_, line)| line).collect();
                writer.verbatim(text.as_bytes());
            }
            Purpose::Kill(kill, _) if !kill.counted => match lines.is_empty() {
                true => writer.error("ERR No such client"),
                false => writer.ok(),
            },
            Purpose::Kill(..) | Purpose::Unblock { .. } => writer.integer(lines.len() as i64),
        }
        handler.finish(seq, Counted::No, bytes);
        if leaves {
            // A connection that has killed itself is closed once its reply is sent.
            handler.client.ended = true;
            handler.queues.leaving.push(connection);
        }
    }
}
