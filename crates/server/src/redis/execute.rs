//! Executes one command of a connection: it is answered at once, started, or held until it may start.
//!
//! Commands start in order. A plain `SET` does not wait for earlier ones, whose order `core` keeps. Every other command waits for
//! unfinished writes of its key, and every write for unfinished reads of it.
//! A command without a single key waits for everything before it and holds back everything after it until it is done.
//! Nothing starts beyond the connection's budgets.

use super::{
    Connection, Gather, GatherKind, KeysLeft, Pending, PendingWork, Ready, Requests,
    connection::outcome_bytes,
    counted::{UNPARSABLE, counted_as},
    render::Shape,
};
use crate::{
    shard::{self, Requester, ShardState, Turn},
    shared::{ConnectionId, Port, Seq, metrics::is_write},
};
use bytes::Bytes;
use clockwise_core::{
    gossip::ProtocolLevel,
    request::{Basis, Level, Op, Outcome, ReadAnswer, Rejected, Request},
};
use clockwise_wire::{
    change::Change,
    command::{ClientCommand, Command, Expiry, Wish},
    error::{NOT_AUTHENTICATED, WireError},
    resp::ReplyWriter,
};

/// The result of executing a command.
#[derive(Debug)]
pub(crate) enum Step {
    /// It is answered or in progress.
    Taken,
    /// It may not start yet. Execute it again when the connection is woken.
    Held(Command),
    /// It belongs to a transaction that has not ended.
    Queued(Command),
    /// The connection is to be closed after its last reply.
    Close,
}

/// What a command must wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum After {
    /// Nothing: it touches no key.
    Nothing,
    /// Room in the budgets only.
    Room,
    /// Unfinished writes of this key.
    WritesOf(u32),
    /// All commands before it.
    All,
}

/// A short hash of a key. A collision only causes an unnecessary wait.
pub(super) fn short_hash(key: &[u8]) -> u32 {
    let mix = |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    let (words, rest) = key.as_chunks::<8>();
    let hash = words.iter().fold(key.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    (rest.iter().fold(hash, |hash, &byte| mix(hash, u64::from(byte))) >> 32) as u32
}

fn after(command: &Command) -> After {
    match command {
        Command::Get { key }
        | Command::TimeToLive { key, .. }
        | Command::Length { key }
        | Command::Slice { key, .. }
        | Command::Type { key }
        | Command::Ask { key, .. }
        | Command::CausalGet { key, .. }
        | Command::Explain { key } => After::WritesOf(short_hash(key)),
        Command::Exists { keys } => match keys.as_slice() {
            [key] => After::WritesOf(short_hash(key)),
            _ => After::All,
        },
        // These may take another way than the writes before them: see `Op::may_overlap`.
        Command::Modify { key, .. } | Command::CausalSet { key, .. } | Command::CausalDelete { key, .. } => {
            After::WritesOf(short_hash(key))
        }
        Command::Delete { keys } if keys.len() == 1 => After::WritesOf(short_hash(&keys[0])),
        Command::Set { .. } => After::Room,
        Command::Delete { .. }
        | Command::MultiGet { .. }
        | Command::MultiSet { .. }
        | Command::Common { .. }
        | Command::CountKeys
        | Command::Scan(_)
        | Command::Keys { .. }
        | Command::RandomKey
        | Command::Steps(_)
        | Command::DeleteAll
        | Command::Info { .. }
        | Command::Wait { .. }
        | Command::Client(ClientCommand::Reply(_))
        // Writes at different levels do not keep their order.
        | Command::Session(_)
        // These change the format of replies. Earlier commands are still answered in the old format.
        | Command::Hello(_)
        | Command::Reset
        | Command::Cluster(clockwise_wire::command::ClusterCommand::CountKeysInSlot(_)) => After::All,
        _ => After::Nothing,
    }
}

/// Whether a command of a transaction must wait: `WATCH` may be under way, and what was watched is compared after all writes
/// before it.
fn waits_for_watch(command: &Command, client: &Connection) -> bool {
    let is_meant = matches!(command, Command::Multi | Command::Exec | Command::Discard | Command::Unwatch);
    let compares = *command == Command::Exec && !client.session.watched.is_empty();
    is_meant && client.barrier.is_some() || compares && !client.replies.is_empty()
}

/// For a write of a single key: the key, the length of the value, and the deadline that the command names.
fn writes(command: &Command) -> Option<(&Bytes, usize, Option<u64>)> {
    match command {
        Command::Set { key, value, .. } => Some((key, value.len(), None)),
        Command::Modify { key, change } => Some((key, change.value_bytes(), None)),
        Command::Delete { keys } if keys.len() == 1 => Some((keys.first()?, 0, None)),
        Command::CausalSet { key, value, wish, .. } => Some((key, value.len(), wish.timeout_ms)),
        Command::CausalDelete { key, wish, .. } => Some((key, 0, wish.timeout_ms)),
        _ => None,
    }
}

/// Whether the reply to a write may contain values.
fn returns_value(command: &Command) -> bool {
    matches!(
        command,
        Command::Modify { .. }
            | Command::CausalSet { checked: true, .. }
            | Command::CausalDelete { checked: true, .. }
    )
}

/// Whether the answer depends on the routing map.
fn needs_map(command: &Command) -> bool {
    use clockwise_wire::command::ClusterCommand::{KeySlot, MyId};
    match command {
        Command::CountKeys
        | Command::Scan(_)
        | Command::Keys { .. }
        | Command::RandomKey
        | Command::DeleteAll => true,
        Command::Cluster(command) => !matches!(command, KeySlot(_) | MyId),
        _ => false,
    }
}

impl ShardState {
    /// Takes one command of a connection.
    pub(crate) fn execute(&mut self, connection: ConnectionId, command: Command) -> Step {
        let command = match command {
            Command::Eval(eval) if self.runs_scripts(connection) => self.script_command(eval),
            command => command,
        };
        let start = Start { connection, kind: counted_as(&command) };
        let Some(client) = self.connections.get_mut(connection) else { return Step::Close };
        if client.is_closed() {
            return Step::Close;
        }
        let after = after(&command);
        let has_small_reply = after == After::Room || writes(&command).is_some() && !returns_value(&command);
        if !client.has_room(has_small_reply, self.shared.client_memory.is_crowded()) {
            // Commands that are answered at once must wait too: while the client reads nothing, their replies would
            // grow without limit.
            return Step::Held(command);
        }
        if client.waits_for_silence() {
            return Step::Held(command);
        }
        if !client.session.authenticated && !command.needs_no_authentication() {
            self.say(start, |writer| writer.error(NOT_AUTHENTICATED));
            return Step::Taken;
        }
        if client.session.transaction.is_some() && !command.acts_in_transaction() {
            return Step::Queued(command);
        }
        let Some(client) = self.connections.get(connection) else { return Step::Close };
        let write = writes(&command);
        let is_read = || write.is_some_and(|(key, ..)| client.replies.reads(short_hash(key)));
        let held = match after {
            After::Nothing => waits_for_watch(&command, client),
            _ if client.barrier.is_some() => true,
            // A read that waits for a slow server may find what is written meanwhile.
            _ if is_read() => true,
            // A change computes from the value that it finds, which must not be that of a later command.
            After::Room => {
                client.changes() && write.is_some_and(|(key, ..)| client.replies.writes(short_hash(key)))
            }
            After::WritesOf(hash) => client.replies.writes(hash),
            After::All => !client.replies.is_empty(),
        };
        let under_way = client.replies.open();
        if held || after != After::Nothing && !self.room.pace.allows(under_way, self.tickets.len()) {
            return Step::Held(command);
        }
        if needs_map(&command) && self.waits_for_map(connection) || self.is_paused(start, &command) {
            return Step::Held(command);
        }
        let turn = match write {
            Some((key, bytes, timeout_ms)) if !self.may_write_at_once(connection, bytes) => {
                let deadline_ms = self.named_deadline_ms(connection, timeout_ms);
                self.turn(connection, shard::WantedWrite::new(key, bytes, deadline_ms))
            }
            _ => Turn::Comes(0),
        };
        match turn {
            Turn::Waits => return Step::Held(command),
            Turn::Comes(0) => {}
            Turn::Comes(waited_ms) => {
                if let Some(client) = self.connections.get_mut(connection) {
                    client.waited_ms = waited_ms;
                }
            }
            Turn::Late | Turn::None => {
                self.refuse(start, Rejected::Overloaded);
                return Step::Taken;
            }
        }
        self.start(start, command)
    }

    /// The deadline that the client has set for the command or the connection.
    pub(super) fn named_deadline_ms(&self, connection: ConnectionId, command: Option<u64>) -> Option<u64> {
        let session = self.connections.get(connection)?.session.timeout_ms;
        command.or_else(|| (session != self.shared.settings.timeout_ms).then_some(session))
    }

    fn start(&mut self, start: Start, command: Command) -> Step {
        let now = self.reading.now;
        let Some(client) = self.connections.get_mut(start.connection) else { return Step::Close };
        client.wrote |= is_write(start.kind) == Some(true);
        client.active_ms = now.mono_ms;
        client.last_command = command.name();
        client.begin_silence();
        if client.map.is_some()
            && let Some(text) = self.moved(start.connection, &command)
        {
            self.say(start, |writer| writer.error(&text));
            return Step::Taken;
        }
        let expires_ms = |expiry: Option<Expiry>| expiry.map(|expiry| expiry.at_ms(now.wall_ms));
        match command {
            Command::Get { key } => self.start_one(start, key, Op::Get, None, Shape::Value),
            Command::TimeToLive { key, in_ms, instant } => {
                self.start_one(start, key, Op::Get, None, Shape::TimeToLive { in_ms, instant });
            }
            Command::Length { key } => self.start_one(start, key, Op::Get, None, Shape::Length),
            Command::Slice { key, span } => self.start_one(start, key, Op::Get, None, Shape::Slice(span)),
            Command::Type { key } => self.start_one(start, key, Op::Get, None, Shape::Type),
            Command::Ask { key, question } => {
                self.start_one(start, key, Op::Get, None, Shape::Question(question));
            }
            Command::Set { key, value, expiry } => {
                let op = Op::Set { basis: Basis::Plain, value, expires_ms: expires_ms(expiry) };
                self.start_one(start, key, op, None, Shape::Done);
            }
            Command::Modify { key, change } => self.modify(start, key, &change),
            Command::Delete { keys } if keys.len() == 1 => {
                let key = keys.into_iter().next().unwrap_or_default();
                self.start_one(start, key, Op::Delete { basis: Basis::Plain }, None, Shape::Number);
            }
            Command::Exists { keys } if keys.len() == 1 => {
                let key = keys.into_iter().next().unwrap_or_default();
                self.start_one(start, key, Op::Get, None, Shape::Number);
            }
            Command::CausalGet { key, wish } => {
                self.start_one(start, key.clone(), Op::Get, Some(wish), Shape::Versions(key));
            }
            Command::CausalSet { key, value, context, checked, wish, expiry } => {
                let expires_ms = expires_ms(expiry);
                let op = |basis| Op::Set { basis, value, expires_ms };
                self.write_causal(start, key, (context, checked), wish, op);
            }
            Command::CausalDelete { key, context, checked, wish } => {
                self.write_causal(start, key, (context, checked), wish, |basis| Op::Delete { basis });
            }
            Command::Explain { key } => {
                self.start_one(start, key.clone(), Op::Explain, None, Shape::Explanation(key));
            }
            command => return self.start_on_many(start, command),
        }
        Step::Taken
    }

    /// Starts a command on several keys or on all. Every other command needs no replica.
    fn start_on_many(&mut self, start: Start, command: Command) -> Step {
        match command {
            Command::Delete { keys } => {
                self.start_many(start, GatherKind::Present, KeysLeft::Delete(keys.into_iter()), true);
            }
            Command::Exists { keys } => {
                self.start_many(start, GatherKind::Present, KeysLeft::Get(keys.into_iter()), false);
            }
            Command::MultiGet { keys } => {
                self.start_many(start, GatherKind::Values, KeysLeft::Get(keys.into_iter()), false);
            }
            Command::Common { keys, options } => {
                self.start_many(start, GatherKind::Common(options), KeysLeft::Get(keys.into_iter()), false);
            }
            Command::MultiSet { pairs } => {
                self.start_many(start, GatherKind::Done, KeysLeft::Set(pairs.into_iter()), true);
            }
            Command::CountKeys => self.count_keys(start, None),
            Command::Scan(scan) => self.scan(start, scan),
            Command::Keys { pattern } => self.all_keys(start, pattern),
            Command::RandomKey => self.random_key(start),
            Command::DeleteAll => self.delete_all(start),
            Command::Steps(steps) => self.start_steps(start, steps, None),
            Command::Info { sections } => self.info(start, &sections),
            Command::Wait { replicas, timeout_ms } => self.wait(start, replicas, timeout_ms),
            command => return self.answer_at_once(start, command),
        }
        Step::Taken
    }

    /// Starts a change, if all members are able to vote on it.
    fn modify(&mut self, start: Start, key: Bytes, change: &Change) {
        if self.refuses_change(start) {
            return;
        }
        if let Some(op) = self.op_of(start, change) {
            self.start_one(start, key, op, None, Shape::Said);
        }
    }

    /// Refuses a command because some members cannot vote on changes.
    pub(super) fn refuses_change(&mut self, start: Start) -> bool {
        let Err(text) = self.shared.membership().require(ProtocolLevel::V2, "does not know this command")
        else {
            return false;
        };
        self.say(start, |writer| writer.error(&text));
        true
    }

    /// Starts a command of a single request. Its level and deadline are those that the command names, or else those of
    /// the connection.
    pub(super) fn start_one(&mut self, start: Start, key: Bytes, op: Op, wish: Option<Wish>, shape: Shape) {
        let connection = start.connection;
        let mut wish = wish.unwrap_or_default();
        // The time for which a write has waited for its turn is part of its deadline.
        if let Some(client) = self.connections.get_mut(connection).filter(|client| client.waited_ms > 0) {
            let waited_ms = std::mem::take(&mut client.waited_ms);
            let named = self.named_deadline_ms(connection, wish.timeout_ms);
            wish.timeout_ms = named.map(|named| named.saturating_sub(waited_ms).max(1));
        }
        let Some(client) = self.connections.get_mut(connection) else { return };
        let default = if op.is_write() { client.session.write } else { client.session.read };
        let timeout_ms = wish.timeout_ms.unwrap_or(client.session.timeout_ms);
        client.session.note_own(&key, &op);
        let is_watched = op == Op::Get && client.session.watches(&key);
        let level = if is_watched { self.watch_level(wish.level(default)) } else { wish.level(default) };
        if self.refuses_level(start, level) {
            return;
        }
        if op == Op::Get
            && let Some(answer) = self.read_at_once(&key, level)
        {
            return self.answer_read(start, shape, answer);
        }
        self.begin_request(start, Request { key, op, level, timeout_ms }, shape);
    }

    /// Refuses a command whose level some members do not know, because they run an older version.
    pub(super) fn refuses_level(&mut self, start: Start, level: Level) -> bool {
        if !level.need.is_by_dc() {
            return false;
        }
        let need = super::config::need_text(level.need);
        let lack = format_args!("does not know the level {need}");
        let Err(text) = self.shared.membership().require(ProtocolLevel::V2, lack) else { return false };
        self.say(start, |writer| writer.error(&text));
        true
    }

    /// Answers a read that needed no request.
    fn answer_read(&mut self, start: Start, shape: Shape, answer: ReadAnswer) {
        let now = self.reading.now;
        self.metrics.traffic.looked_up(answer.record.plain(now.wall_ms).is_some());
        let pending = Pending::new(start.kind, self.reading.mono_us, PendingWork::One(shape));
        let outcome = Outcome::Read(answer);
        let bytes = outcome_bytes(&outcome);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let ready = Ready::One(pending, Box::new(outcome));
        if client.replies.is_empty() && client.takes_reply(bytes) {
            return self.render(start.connection, Some(ready));
        }
        client.keep(ready, bytes);
        self.account(start.connection);
    }

    fn start_many(&mut self, start: Start, wanted: GatherKind, keys: KeysLeft, is_write: bool) {
        let Some(client) = self.connections.get(start.connection) else { return };
        let level = if is_write { client.session.write } else { client.session.read };
        let timeout_ms = client.session.timeout_ms;
        if self.refuses_level(start, level) {
            return;
        }
        let requests = Requests { keys, level, timeout_ms };
        let mut gather = Box::new(Gather::new(wanted, requests));
        if wanted.keeps_values() {
            gather.first = Some(self.shared.client_memory.set_aside(gather.values().len()));
        }
        if let Some(seq) = self.start_gather(start, gather) {
            self.start_parts(start.connection, seq);
        }
    }

    /// Reserves the place of a reply that combines several outcomes. Later commands of the connection wait for it.
    /// Returns `None` if the connection is closed.
    pub(super) fn start_gather(&mut self, start: Start, gather: Box<Gather>) -> Option<Seq> {
        let pending = Pending::new(start.kind, self.reading.mono_us, PendingWork::Many(gather));
        let client = self.connections.get_mut(start.connection)?;
        let seq = client.replies.start(pending, None);
        client.barrier = Some(seq);
        Some(seq)
    }

    /// Starts as many requests of a command over several keys as its window allows.
    pub(crate) fn start_parts(&mut self, connection: ConnectionId, seq: Seq) {
        loop {
            if self.must_wait(connection, seq) {
                return;
            }
            let deadline_ms = self.named_deadline_ms(connection, None);
            let Some(gather) = self.gather(connection, seq).filter(|gather| gather.may_start()) else {
                return;
            };
            gather.resend.deadline_ms = deadline_ms;
            let running = gather.running();
            let write =
                gather.next_write().map(|(key, bytes)| shard::WantedWrite::new(key, bytes, deadline_ms));
            if !self.room.pace.allows(running, self.tickets.len()) {
                return;
            }
            let turn = write.map_or(Turn::Comes(0), |wanted| self.turn(connection, wanted));
            if turn == Turn::Waits {
                return;
            }
            let Some(gather) = self.gather(connection, seq) else { return };
            let Some((part, mut request)) = gather.start_next() else { return };
            let waiting = Requester::Client { connection, seq, part };
            if turn == Turn::Late {
                self.reject(waiting, Rejected::Overloaded);
                return;
            }
            let Some(client) = self.connections.get_mut(connection) else { return };
            client.session.note_own(&request.key, &request.op);
            if request.op == Op::Get && client.session.watches(&request.key) {
                request.level = self.watch_level(request.level);
            }
            if request.op.is_write() {
                self.note_written(connection, &request.key);
            }
            let expected = self.submit(waiting, request);
            let Some(client) = self.connections.get_mut(connection) else { return };
            let bytes = client.estimate(expected, self.large_reply);
            if let Some(gather) = self.gather(connection, seq) {
                gather.charge(bytes);
            }
            self.account(connection);
        }
    }

    fn gather(&mut self, connection: ConnectionId, seq: Seq) -> Option<&mut Gather> {
        self.connections.get_mut(connection)?.replies.get_mut(seq)?.work.gather()
    }

    /// Answers that the command was rejected, and why.
    pub(super) fn refuse(&mut self, start: Start, why: Rejected) {
        let text = super::Failure::Rejected(why).text();
        self.say(start, |writer| writer.error(&text));
    }

    /// Answers with a reply that is already known. It is sent when its turn comes.
    pub(crate) fn say(&mut self, start: Start, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        self.metrics.commands[start.kind].done.one();
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let protocol = client.session.protocol;
        if client.replies.is_empty() {
            let begin = client.output.buffer().len();
            write(&mut ReplyWriter::new(client.output.buffer(), protocol));
            self.metrics.traffic.replied(&client.output.buffer()[begin..]);
            if client.is_silent() {
                client.output.buffer().truncate(begin);
            }
        } else {
            let mut bytes = Vec::new();
            write(&mut ReplyWriter::new(&mut bytes, protocol));
            self.metrics.traffic.replied(&bytes);
            let held = bytes.len();
            client.replies.push(Ready::Bytes(bytes), held);
        }
        self.touch_client(start.connection);
    }

    /// Answers input that cannot be parsed.
    pub(super) fn refuse_unparsable(&mut self, connection: ConnectionId, error: &WireError) {
        if self.queue_error(connection, error) {
            return;
        }
        let text = self.end_wrongly(connection, error);
        self.abort_transaction(connection);
        if let Some(client) = self.connections.get_mut(connection) {
            client.waits_for_silence();
            client.begin_silence();
        }
        let text = text.as_deref().unwrap_or(error.text());
        self.say(Start { connection, kind: UNPARSABLE }, |writer| writer.error(text));
    }

    /// Whether a connection may owe another small reply. Also true for one that is closed or broken, so that its task
    /// goes on and ends.
    pub(super) fn has_room(&self, connection: ConnectionId) -> bool {
        let crowded = self.shared.client_memory.is_crowded();
        let room = |client: &Connection| client.broken || client.ended || client.has_room(true, crowded);
        self.connections.get(connection).is_none_or(room)
    }

    /// The port through which the connection came.
    pub(crate) fn port(&self, connection: ConnectionId) -> Port {
        self.connections.get(connection).map_or(Port::Plain, |client| client.port)
    }
}

/// A command that starts: its connection, and its index in the metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Start {
    pub(crate) connection: ConnectionId,
    pub(crate) kind: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_wait_for_their_key_and_commands_without_a_single_key_for_everything() {
        let keys = |keys: &[&'static str]| keys.iter().map(|key| Bytes::from(*key)).collect();
        let get = after(&Command::Get { key: Bytes::from("k") });
        assert_eq!(get, After::WritesOf(short_hash(b"k")));
        assert_eq!(after(&Command::Exists { keys: keys(&["k"]) }), get);
        assert_eq!(after(&Command::Delete { keys: keys(&["k"]) }), get);
        assert_eq!(after(&Command::Delete { keys: keys(&["k", "l"]) }), After::All);
        assert_eq!(after(&Command::MultiGet { keys: keys(&["k"]) }), After::All);
        assert_eq!(after(&Command::Ping { message: None }), After::Nothing);
        assert_ne!(short_hash(b"key:000000000001"), short_hash(b"key:000000000002"));
    }
}
