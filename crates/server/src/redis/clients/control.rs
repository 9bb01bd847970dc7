//! `CLIENT LIST`, `CLIENT KILL` and `CLIENT UNBLOCK`, which reach all connections of the server, or of a namespace.
//!
//! Every shard answers for its own connections, and the shard that was asked joins the lines.

use super::table::Clients;
use crate::{
    driver::Driver,
    redis::{
        connection::{Connection, Pending, PendingWork},
        requests::{Counted, blocking},
    },
    state::queues::{ClientListQuery, ConnectionId, Lines, ListReceiver, Purpose, Seq, ShardMessage},
};
use clockwise_commands::{ClientFilter, ClientKill};
use clockwise_core::records::key::Namespace;
use clockwise_wire::resp::{Reply, ReplyWriter};

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

fn passes(client: &Connection, filter: &ClientFilter) -> bool {
    match filter {
        ClientFilter::All => true,
        ClientFilter::Normal => !client.is_subscribed(),
        ClientFilter::Subscribers => client.is_subscribed(),
        ClientFilter::Nobody => false,
        ClientFilter::Ids(ids) => ids.contains(&client.id),
    }
}

/// A namespace sees only its own connections.
fn is_seen_from(namespace: Option<Namespace>, client: &Connection) -> bool {
    namespace.is_none() || client.session.database.namespace() == namespace
}

impl Clients {
    /// Runs a query on this shard's connections, and sends the result to the shard that asked.
    pub(crate) fn on_list_query(&mut self, driver: &mut Driver, query: &ClientListQuery) {
        self.queries += 1;
        let named = |ids: Vec<u64>| ids.into_iter().map(|id| (id, String::new())).collect();
        let lines = match &query.purpose {
            Purpose::List(filter) => self.describe_clients(driver, query.namespace, filter),
            Purpose::Kill(kill, by) => named(self.kill(driver, query.namespace, kill, *by)),
            Purpose::Unblock { id, .. }
                if !self.iter().any(|(_, it)| it.id == *id && is_seen_from(query.namespace, it)) =>
            {
                Lines::new()
            }
            Purpose::Unblock { id, error } => named(self.unblock(driver, *id, *error)),
        };
        match query.to {
            ListReceiver::Client { shard, connection, seq } => driver.shared.mailboxes[usize::from(shard)]
                .post(ShardMessage::ClientLines { connection, seq, lines }),
            // The task may have given up.
            ListReceiver::Task(ref task) => _ = task.try_send(lines),
        }
    }

    /// The lines of `CLIENT LIST` for this shard's connections.
    fn describe_clients(
        &self,
        driver: &Driver,
        namespace: Option<Namespace>,
        filter: &ClientFilter,
    ) -> Lines {
        let now_ms = driver.reading.now.mono_ms;
        let clients = self.iter().map(|(_, client)| client);
        let listed = clients.filter(|client| is_seen_from(namespace, client) && passes(client, filter));
        listed.map(|client| (client.id, client.describe(now_ms))).collect()
    }

    /// Closes the connections of this shard that match the filters of `CLIENT KILL`, and returns their ids. The
    /// connection that sent the command (`by`) stays open for the reply.
    fn kill(
        &mut self,
        driver: &mut Driver,
        namespace: Option<Namespace>,
        kill: &ClientKill,
        by: u64,
    ) -> Vec<u64> {
        let is_target = |client: &Connection| {
            let remote = client.remote.to_string();
            let local = || client.output.transport().local_address().map(|local| local.to_string());
            !client.lifecycle.is_closing()
                && is_seen_from(namespace, client)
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
        self.with_each(driver, is_target, |handler| {
            closed.push(handler.client.id);
            if handler.client.id != by {
                handler.kill();
            }
        });
        closed
    }

    /// Ends a `WAIT` or a blocking pop early. Returns `id` if that connection belongs to this shard and was waiting.
    fn unblock(&mut self, driver: &mut Driver, id: u64, error: bool) -> Vec<u64> {
        let popping = self.iter().find(|(_, client)| client.id == id && client.blocking_pop().is_some());
        if let Some(mut handler) = popping.map(|(key, _)| key).and_then(|key| self.handler(driver, key)) {
            let reply = if error { Reply::Error(UNBLOCKED.into()) } else { Reply::NullArray };
            return if blocking::interrupt(&mut handler, reply) { vec![id] } else { Vec::new() };
        }
        let is_target = |(connection, _): &&(ConnectionId, Seq)| {
            self.connections
                .get(*connection)
                .is_some_and(|client| client.id == id && !client.lifecycle.is_disconnected())
        };
        let Some(&(connection, seq)) = self.queues.waits.iter().find(is_target) else { return Vec::new() };
        self.queues.waits.retain(|&(waiter, _)| waiter != connection);
        driver.metrics.traffic.blocked.set(self.queues.waits.len() as u64);
        self.with(driver, connection, |handler| {
            let replicas = handler.client.written.replicas(&handler.driver.shared);
            let reply = match handler.client.replies.get(seq).map(|pending| &pending.work) {
                Some(PendingWork::Wait(wait)) if !error => wait.reply(&handler.client.written, replicas),
                _ => Reply::Error(UNBLOCKED.into()),
            };
            handler.finish_with(seq, Counted::Done, |writer| writer.reply(&reply));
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
            handler.client.lifecycle.drain();
            handler.queues.leaving.push(connection);
        }
    }
}
