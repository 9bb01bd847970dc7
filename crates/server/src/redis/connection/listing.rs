//! A connection as a line of `CLIENT INFO` and `CLIENT LIST`.
//!
//! Features that do not exist here are shown as Redis shows them for a connection that does not use
//! them, because clients' parsers expect every field.

use super::state::Connection;
use crate::system::clock::wall_ms;
use clockwise_commands::Topic;
use std::fmt::Write;

impl Connection {
    /// The line of `CLIENT INFO`.
    pub(crate) fn describe(&self, now_ms: u64) -> String {
        let session = &self.session;
        let text = String::from_utf8_lossy;
        let socket = self.output.transport();
        let local = socket.local_address().map_or_else(|_| String::new(), |local| local.to_string());
        let waiting = self.output.waiting();
        let queued = session.transaction.as_ref().map(|transaction| transaction.commands.len());
        let commands = queued.map_or(-1, |commands| i64::try_from(commands).unwrap_or(i64::MAX));
        let [channels, patterns, shard_channels] = [Topic::Channel, Topic::Pattern, Topic::ShardChannel]
            .map(|topic| self.subscriber.as_ref().map_or(0, |it| it.count(topic)));
        let flags = [
            (self.is_subscribed(), "P"),
            (queued.is_some(), "x"),
            (self.is_tracking(), "t"),
            (self.blocking_pop().is_some_and(|pending| pending.pop.is_blocked), "b"),
        ];
        let flags: String = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect();
        let mut line = format!(
            "id={} addr={} laddr={local} fd={} name={} age={} idle={} flags={} db={} sub={channels} psub={patterns} ssub={shard_channels} \
             multi={commands}",
            self.id,
            self.remote,
            socket.file_number(),
            text(&session.name),
            wall_ms().saturating_sub(self.connected_ms) / 1000,
            now_ms.saturating_sub(self.active_ms) / 1000,
            if flags.is_empty() { "N" } else { &flags },
            session.database.number(),
        );
        write!(
            line,
            " qbuf={} qbuf-free=0 argv-mem=0 multi-mem=0 rbs={} rbp={} obl=0 oll={} omem={waiting} \
             tot-mem={} events={} cmd={} user={} redir={} resp={} lib-name={} lib-ver={}",
            self.input,
            self.output.held(),
            self.output.held(),
            u8::from(waiting > 0),
            self.memory_bytes(),
            if self.output.blocked { "rw" } else { "r" },
            self.last_command,
            text(session.login.name()),
            self.subscriber.as_ref().map_or(-1, |it| it.redirection()),
            session.protocol.number(),
            text(&session.library),
            text(&session.library_version),
        )
        .expect("writing to a string cannot fail");
        line.push('\n');
        line
    }
}
