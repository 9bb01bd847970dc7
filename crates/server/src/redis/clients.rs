//! `CLIENT INFO` and `CLIENT LIST`: each connection as a line of Redis' fields. `CLIENT KILL` and `CLIENT UNBLOCK` reach
//! all connections in the same way.
//!
//! Every shard describes its own connections, and the shard that was asked joins the lines. Features that do not exist
//! here (subscriptions, transactions, redirections) are shown as Redis shows them for a connection without any, because
//! clients' parsers expect every field.

use super::{Connection, Pending, PendingWork, Ready, execute::Start};
use crate::{
    shard::ShardState,
    shared::{ConnectionId, Lines, Purpose, RollCall, Seq, ShardMessage, clock::wall_ms},
};
use clockwise_wire::{
    command::{ClientFilter, SlowLogCommand},
    resp::ReplyWriter,
};
use std::{fmt::Write, os::fd::AsRawFd};

/// Lines that are being collected.
#[derive(Debug)]
pub(crate) struct Roll {
    purpose: Purpose,
    /// Shards that have not answered.
    left: u16,
    lines: Lines,
}

impl ShardState {
    /// `SLOWLOG`.
    pub(super) fn slow_log(&mut self, start: Start, command: SlowLogCommand) {
        let shared = std::sync::Arc::clone(&self.shared);
        self.say(start, |writer| shared.admin.slow_log.write(command, writer));
    }

    /// `CLIENT INFO`.
    pub(super) fn describe_client(&mut self, start: Start) {
        let now_ms = self.reading.now.mono_ms;
        let Some(client) = self.connections.get(start.connection) else { return };
        let line = describe(client, now_ms);
        self.say(start, |writer| writer.verbatim(line.as_bytes()));
    }

    /// `CLIENT LIST` and others: asks all shards.
    pub(super) fn call_roll(&mut self, start: Start, purpose: Purpose) {
        let roll = Roll { purpose: purpose.clone(), left: self.shared.shards, lines: Lines::new() };
        let work = PendingWork::Roll(Box::new(roll));
        let pending = Pending::new(start.kind, self.reading.mono_us, work);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        let call = RollCall { shard: self.id, connection: start.connection, seq, purpose };
        self.shared.tell_all(|| ShardMessage::RollCall(Box::new(call.clone())));
    }

    /// Does this shard's part of a roll call.
    pub(crate) fn on_roll_call(&mut self, call: &RollCall) {
        let named = |ids: Vec<u64>| ids.into_iter().map(|id| (id, String::new())).collect();
        let lines = match &call.purpose {
            Purpose::List(filter) => self.describe_clients(filter),
            Purpose::Kill(kill, by) => named(self.kill(kill, *by)),
            Purpose::Unblock { id, error } => named(self.end_wait(*id, *error)),
        };
        let answer = ShardMessage::Rolled { connection: call.connection, seq: call.seq, lines };
        self.shared.mailboxes[usize::from(call.shard)].post(answer);
    }

    fn describe_clients(&self, filter: &ClientFilter) -> Lines {
        let now_ms = self.reading.now.mono_ms;
        let clients = self.connections.keys().into_iter().filter_map(|key| self.connections.get(key));
        let wanted = clients.filter(|client| match filter {
            ClientFilter::All | ClientFilter::Normal => true,
            ClientFilter::Nobody => false,
            ClientFilter::Ids(ids) => ids.contains(&client.id),
        });
        wanted.map(|client| (client.id, describe(client, now_ms))).collect()
    }

    /// The lines of one shard. After the last ones the client gets its answer, sorted by connection number.
    pub(crate) fn on_rolled(&mut self, connection: ConnectionId, seq: Seq, mut lines: Lines) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Roll(roll), .. }) = client.replies.get_mut(seq) else { return };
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
        let may_leave = client.takes_reply(bytes.len());
        let next = client.replies.finish(seq, may_leave, bytes.len(), |_| Ready::Bytes(bytes));
        self.render(connection, next);
        if leaves {
            self.leave_after_reply(connection);
        }
    }
}

fn describe(client: &Connection, now_ms: u64) -> String {
    let session = &client.session;
    let text = String::from_utf8_lossy;
    let socket = client.output.socket();
    let local = socket.local_addr().map_or_else(|_| String::new(), |local| local.to_string());
    let waiting = client.output.waiting();
    let queued = session.transaction.as_ref().map(|transaction| transaction.len());
    let commands = queued.map_or(-1, |commands| i64::try_from(commands).unwrap_or(i64::MAX));
    let mut line = format!(
        "id={} addr={} laddr={local} fd={} name={} age={} idle={} flags={} db=0 sub=0 psub=0 ssub=0 \
         multi={commands}",
        client.id,
        client.remote,
        socket.as_ref().as_ref().as_raw_fd(),
        text(&session.name),
        wall_ms().saturating_sub(client.connected_ms) / 1000,
        now_ms.saturating_sub(client.active_ms) / 1000,
        if commands < 0 { "N" } else { "x" },
    );
    write!(
        line,
        " qbuf={} qbuf-free=0 argv-mem=0 multi-mem=0 rbs={} rbp={} obl=0 oll={} omem={waiting} \
         tot-mem={} events={} cmd={} user=default redir=-1 resp={} lib-name={} lib-ver={}",
        client.input,
        client.output.held(),
        client.output.held(),
        u8::from(waiting > 0),
        client.held(),
        if client.output.blocked { "rw" } else { "r" },
        client.last_command,
        session.protocol.number(),
        text(&session.library),
        text(&session.library_version),
    )
    .expect("writing to a string cannot fail");
    line.push('\n');
    line
}
