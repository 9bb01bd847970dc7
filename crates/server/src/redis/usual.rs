//! The short way of `GET` and `SET`, which are most commands. It is for connections on which nothing can delay a command or
//! change its reply. Every other command and state is handled by [`super::execute`].

use super::{
    Connection, Pending, PendingWork,
    counted::{GET, counted_as},
    execute::{Start, short_hash},
    render::Shape,
    replies::KeyUse,
    silence::Silence,
};
use crate::{
    limits::{CONNECTION_READS, OUTPUT_CROWDED_BYTES},
    shard::{Requester, ShardState, Turn},
    shared::{ConnectionId, metrics::COUNTED},
};
use clockwise_core::request::{Basis, Detail, Level, Op, Request};
use clockwise_wire::{
    command::Command,
    resp::{ReplyWriter, RequestParser},
};
use std::sync::atomic::Ordering::Relaxed;

impl Connection {
    /// Whether only its unfinished commands for the same key can hold a plain command up. `map`: the number of the present routing map.
    fn is_at_ease(&self, map: u64) -> bool {
        let session = &self.session;
        let is_plain = session.authenticated
            && session.transaction.is_none()
            && session.watched.is_empty()
            && session.silence == Silence::Nothing
            && !session.read.need.is_by_dc()
            && !session.write.need.is_by_dc();
        let is_free = !self.broken
            && !self.ended
            && self.due.is_none()
            && self.barrier.is_none()
            && self.turn == Turn::None
            && self.waited_ms == 0
            && self.replies.len() < CONNECTION_READS
            && self.output.waiting() + self.replies.bytes() < OUTPUT_CROWDED_BYTES;
        is_plain && is_free && self.map.as_ref().is_none_or(|known| known.is_settled(map))
    }
}

impl ShardState {
    /// The connection, if its commands may take the short way.
    #[inline]
    fn at_ease(&self, connection: ConnectionId) -> Option<&Connection> {
        let admin = &self.shared.admin;
        self.connections.get(connection).filter(|client| {
            client.is_at_ease(self.shared.map_number())
                && !admin.pause.holds(true, self.reading.now.mono_ms)
                && admin.slow_log.from_us.load(Relaxed) != 0
        })
    }

    fn needs_one(&self, level: Level) -> bool {
        self.core.as_ref().is_some_and(|core| level.need.of(core.layout().replicas()) == 1)
    }

    /// Executes a `GET` or `SET` if nothing but the usual has to be considered. Otherwise nothing has changed, and the command
    /// is given back.
    pub(super) fn execute_usual(&mut self, connection: ConnectionId, command: Command) -> Option<Command> {
        let (key, value_bytes) = match &command {
            Command::Get { key } => (key, None),
            Command::Set { key, value, .. } => (key, Some(value.len())),
            _ => return Some(command),
        };
        let now = self.reading.now;
        let Some(client) = self.at_ease(connection) else { return Some(command) };
        let session = &client.session;
        let (level, timeout_ms) =
            (if value_bytes.is_some() { session.write } else { session.read }, session.timeout_ms);
        let may_start = match value_bytes {
            // This server may have the answer, which must then wait for those before it.
            None if self.needs_one(level) => client.replies.is_empty(),
            // It must find what the writes before it have written.
            None => !client.replies.writes(short_hash(key)),
            // A change computes from the value that it finds, which must not be that of a later command. Nor may a read
            // return that.
            Some(_) => !client.changes() && !client.replies.reads(short_hash(key)),
        };
        let open = client.replies.open();
        if !may_start
            || !self.room.pace.allows(open, self.tickets.len())
            || value_bytes.is_some_and(|bytes| !self.may_write_at_once(connection, bytes))
        {
            return Some(command);
        }
        let Some(client) = self.connections.get_mut(connection) else { return Some(command) };
        (client.active_ms, client.last_command) = (now.mono_ms, command.name());
        client.wrote |= value_bytes.is_some();
        let start = Start { connection, kind: counted_as(&command) };
        match command {
            Command::Get { key } => {
                self.begin_request(start, Request { key, op: Op::Get, level, timeout_ms }, Shape::Value);
            }
            Command::Set { key, value, expiry } => {
                let expires_ms = expiry.map(|expiry| expiry.at_ms(now.wall_ms));
                let op = Op::Set { basis: Basis::Plain, value, expires_ms };
                self.begin_request(start, Request { key, op, level, timeout_ms }, Shape::Done);
            }
            command => return Some(command),
        }
        None
    }

    /// Begins the only request of a command, and reserves the place of its reply.
    pub(super) fn begin_request(&mut self, start: Start, request: Request, shape: Shape) {
        let connection = start.connection;
        let hash = short_hash(&request.key);
        let uses = if request.op.is_write() {
            self.note_written(connection, &request.key);
            KeyUse::Writes(hash)
        } else {
            KeyUse::Reads(hash)
        };
        let Some(client) = self.connections.get_mut(connection) else { return };
        let detail =
            if matches!(shape, Shape::Value | Shape::Done) { Detail::ValueOnly } else { Detail::Whole };
        let pending = Pending {
            command: start.kind,
            started_us: self.reading.mono_us,
            key: request.key.clone(),
            work: PendingWork::One(shape),
        };
        let changes = request.op.is_write() && !request.op.may_overlap();
        let seq = client.replies.start(pending, Some(uses));
        if changes {
            client.last_change = Some(seq);
        }
        let expected = self.submit_for(detail, Requester::Client { connection, seq, part: 0 }, request);
        if let Some(client) = self.connections.get_mut(connection) {
            let bytes = client.estimate(expected, self.large_reply);
            client.replies.charge(seq, bytes);
        }
    }

    /// Answers the command with which the input begins if it is a `GET` that this shard can answer alone and from memory, and no reply is
    /// owed before it. Returns its length.
    #[inline]
    pub(super) fn answer_get(&mut self, connection: ConnectionId, input: &[u8]) -> Option<usize> {
        let level = self.connections.get(connection).filter(|client| client.replies.is_empty())?.session.read;
        let (key, length) = RequestParser::leading_get(input).filter(|_| self.needs_one(level))?;
        self.at_ease(connection)?;
        let value = self.value_at_once(key, level)?;
        let client = self.connections.get_mut(connection)?;
        (client.active_ms, client.last_command) = (self.reading.now.mono_ms, COUNTED[GET]);
        let out = client.output.buffer();
        let begin = out.len();
        ReplyWriter::new(out, client.session.protocol).optional(value.as_deref());
        let bytes = out.len() - begin;
        client.replied(bytes);
        self.large_reply = self.large_reply.max(bytes);
        self.metrics.traffic.looked_up(value.is_some());
        self.metrics.commands[GET].done.one();
        self.ended.push((GET, self.reading.mono_us));
        self.touch_client(connection);
        Some(length)
    }
}
