//! Executes one command of a connection: it is answered at once, started, or held until it may start.
//!
//! Commands start in order. A plain `SET` does not wait for earlier ones, whose order `core` keeps. Every other command waits for
//! unfinished writes of its key, and every write for unfinished reads of it.
//! A command without a single key waits for everything before it and holds back everything after it until it is done.
//! Nothing starts beyond the connection's budgets.

use super::{
    connection::{Connection, Pending, PendingWork, Ready, outcome_bytes},
    counted::{UNPARSABLE, counted_as},
    gather::{GatherKind, KeysLeft},
    handler::Handler,
    render::Shape,
    scan::{ScanGoal, random_cursor},
    scripts::ScriptRunner,
    watch::watch_level,
};
use crate::{
    driver::{Admission, WriteIntent},
    shared::metrics::is_write,
};
use bytes::Bytes;
use clockwise_core::{
    gossip::ProtocolLevel,
    limits::RETRY_AHEAD_MS,
    request::{Basis, Level, Op, Outcome, ReadAnswer, Rejected, Request},
    shard::Rmw,
    version::{RetryToken, Token},
};
use clockwise_wire::{
    change::Change,
    command::{ClientCommand, Command, Cursor, Expiry, Wish},
    error::{NOT_AUTHENTICATED, WireError},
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

impl Handler<'_> {
    /// Takes one command of a connection.
    pub(super) fn execute(&mut self, command: Command) -> Step {
        let command = match command {
            // Not without authentication, and not while commands are queued.
            Command::Eval(eval)
                if self.client.session.authenticated && self.client.session.transaction.is_none() =>
            {
                ScriptRunner::new(self.driver).command(eval)
            }
            command => command,
        };
        self.label = counted_as(&command);
        if self.client.is_closed() {
            return Step::Close;
        }
        let after = after(&command);
        let has_small_reply = after == After::Room || writes(&command).is_some() && !returns_value(&command);
        if !self.client.has_room(has_small_reply, self.driver.shared.client_memory.is_crowded()) {
            // Commands that are answered at once must wait too: while the client reads nothing, their replies would
            // grow without limit.
            return Step::Held(command);
        }
        if self.client.waits_for_silence() {
            return Step::Held(command);
        }
        if !self.client.session.authenticated && !command.needs_no_authentication() {
            self.reply(|writer| writer.error(NOT_AUTHENTICATED));
            return Step::Taken;
        }
        if self.client.session.transaction.is_some() && !command.acts_in_transaction() {
            return Step::Queued(command);
        }
        let write = writes(&command);
        let is_read = || write.is_some_and(|(key, ..)| self.client.replies.reads(short_hash(key)));
        let held = match after {
            After::Nothing => waits_for_watch(&command, self.client),
            _ if self.client.barrier.is_some() => true,
            // A read that waits for a slow server may find what is written meanwhile.
            _ if is_read() => true,
            // A change computes from the value that it finds, which must not be that of a later command.
            After::Room => {
                self.client.changes()
                    && write.is_some_and(|(key, ..)| self.client.replies.writes(short_hash(key)))
            }
            After::WritesOf(hash) => self.client.replies.writes(hash),
            After::All => !self.client.replies.is_empty(),
        };
        let under_way = self.client.replies.open();
        if held || after != After::Nothing && !self.driver.allows_request(under_way) {
            return Step::Held(command);
        }
        if needs_map(&command) && self.waits_for_map() || self.is_paused(&command) {
            return Step::Held(command);
        }
        let turn = match write {
            Some((key, bytes, timeout_ms))
                if self.client.admission != Admission::None || !self.driver.admits_small_write(bytes) =>
            {
                let deadline_ms = self.named_deadline_ms(timeout_ms);
                self.admit(WriteIntent::new(key, bytes, deadline_ms))
            }
            _ => Admission::Granted(0),
        };
        match turn {
            Admission::Queued => return Step::Held(command),
            Admission::Granted(0) => {}
            Admission::Granted(waited_ms) => self.client.waited_ms = waited_ms,
            Admission::Expired | Admission::None => {
                self.refuse(Rejected::Overloaded);
                return Step::Taken;
            }
        }
        self.start(command)
    }

    fn start(&mut self, command: Command) -> Step {
        let now = self.driver.reading.now;
        self.client.wrote |= is_write(self.label) == Some(true);
        self.client.active_ms = now.mono_ms;
        self.client.last_command = command.name();
        self.client.begin_silence();
        if let Some(text) = self.client.moved(&self.driver.shared, &command) {
            self.reply(|writer| writer.error(&text));
            return Step::Taken;
        }
        let expires_ms = |expiry: Option<Expiry>| expiry.map(|expiry| expiry.at_ms(now.wall_ms));
        match command {
            Command::Get { key } => self.start_one(key, Op::Get, None, Shape::Value),
            Command::TimeToLive { key, in_ms, instant } => {
                self.start_one(key, Op::Get, None, Shape::TimeToLive { in_ms, instant });
            }
            Command::Length { key } => self.start_one(key, Op::Get, None, Shape::Length),
            Command::Slice { key, span } => self.start_one(key, Op::Get, None, Shape::Slice(span)),
            Command::Type { key } => self.start_one(key, Op::Get, None, Shape::Type),
            Command::Ask { key, question } => {
                self.start_one(key, Op::Get, None, Shape::Question(question));
            }
            Command::Set { key, value, expiry } => {
                let op = Op::Set { basis: Basis::Plain, value, expires_ms: expires_ms(expiry) };
                self.start_one(key, op, None, Shape::Done);
            }
            Command::Modify { key, change } => self.modify(key, &change),
            Command::Delete { keys } if keys.len() == 1 => {
                let key = keys.into_iter().next().unwrap_or_default();
                self.start_one(key, Op::Delete { basis: Basis::Plain }, None, Shape::Number);
            }
            Command::Exists { keys } if keys.len() == 1 => {
                let key = keys.into_iter().next().unwrap_or_default();
                self.start_one(key, Op::Get, None, Shape::Number);
            }
            Command::CausalGet { key, wish } => {
                self.start_one(key.clone(), Op::Get, Some(wish), Shape::Versions(key));
            }
            Command::CausalSet { key, value, context, checked, wish, expiry } => {
                let expires_ms = expires_ms(expiry);
                let op = |basis| Op::Set { basis, value, expires_ms };
                self.write_causal(key, (context, checked), wish, op);
            }
            Command::CausalDelete { key, context, checked, wish } => {
                self.write_causal(key, (context, checked), wish, |basis| Op::Delete { basis });
            }
            Command::Explain { key } => {
                self.start_one(key.clone(), Op::Explain, None, Shape::Explanation(key));
            }
            command => return self.start_on_many(command),
        }
        Step::Taken
    }

    /// Starts a command on several keys or on all. Every other command needs no replica.
    fn start_on_many(&mut self, command: Command) -> Step {
        match command {
            Command::Delete { keys } => {
                self.start_many(GatherKind::Present, KeysLeft::Delete(keys.into_iter()), true);
            }
            Command::Exists { keys } => {
                self.start_many(GatherKind::Present, KeysLeft::Get(keys.into_iter()), false);
            }
            Command::MultiGet { keys } => {
                self.start_many(GatherKind::Values, KeysLeft::Get(keys.into_iter()), false);
            }
            Command::Common { keys, options } => {
                self.start_many(GatherKind::Common(options), KeysLeft::Get(keys.into_iter()), false);
            }
            Command::MultiSet { pairs } => {
                self.start_many(GatherKind::Done, KeysLeft::Set(pairs.into_iter()), true);
            }
            Command::CountKeys => self.count_keys(None),
            Command::Scan(scan) => self.scan(scan),
            Command::Keys { pattern } => self.start_scan(ScanGoal::All, Cursor::START, Some(pattern)),
            Command::RandomKey => self.start_scan(ScanGoal::Random, random_cursor(), None),
            Command::DeleteAll => {
                if !self.refuses_level(self.client.session.write) {
                    self.start_scan(ScanGoal::Delete, Cursor::START, None);
                }
            }
            Command::Steps(steps) => self.start_steps(steps, None),
            Command::Info { sections } => self.info(&sections),
            Command::Wait { replicas, timeout_ms } => self.wait(replicas, timeout_ms),
            command => return self.answer_locally(command),
        }
        Step::Taken
    }

    /// Starts a change, if all members are able to vote on it.
    fn modify(&mut self, key: Bytes, change: &Change) {
        if self.refuses_change() {
            return;
        }
        if let Some(op) = self.op_of(change) {
            self.start_one(key, op, None, Shape::Said);
        }
    }

    /// Refuses a command because some members cannot vote on changes.
    pub(super) fn refuses_change(&mut self) -> bool {
        let Err(text) =
            self.driver.shared.membership().require(ProtocolLevel::V2, "does not know this command")
        else {
            return false;
        };
        self.reply(|writer| writer.error(&text));
        true
    }

    /// Starts a command of a single request. Its level and deadline are those that the command names, or else those of
    /// the connection.
    pub(super) fn start_one(&mut self, key: Bytes, op: Op, wish: Option<Wish>, shape: Shape) {
        let mut wish = wish.unwrap_or_default();
        // The time for which a write has waited for its turn is part of its deadline.
        if self.client.waited_ms > 0 {
            let waited_ms = std::mem::take(&mut self.client.waited_ms);
            let named = self.named_deadline_ms(wish.timeout_ms);
            wish.timeout_ms = named.map(|named| named.saturating_sub(waited_ms).max(1));
        }
        let default = if op.is_write() { self.client.session.write } else { self.client.session.read };
        let timeout_ms = wish.timeout_ms.unwrap_or(self.client.session.timeout_ms);
        self.client.session.note_own(&key, &op);
        let is_watched = op == Op::Get && self.client.session.watches(&key);
        let level =
            if is_watched { watch_level(self.driver, wish.level(default)) } else { wish.level(default) };
        if self.refuses_level(level) {
            return;
        }
        if op == Op::Get
            && let Some(answer) = self.driver.read_from_memory(&key, level)
        {
            return self.answer_read(shape, answer);
        }
        self.begin_request(Request { key, op, level, timeout_ms }, shape);
    }

    /// Refuses a command whose level some members do not know, because they run an older version.
    pub(super) fn refuses_level(&mut self, level: Level) -> bool {
        if !level.need.is_by_dc() {
            return false;
        }
        let need = super::config::need_text(level.need);
        let lack = format_args!("does not know the level {need}");
        let Err(text) = self.driver.shared.membership().require(ProtocolLevel::V2, lack) else {
            return false;
        };
        self.reply(|writer| writer.error(&text));
        true
    }

    /// Answers a read that needed no request.
    fn answer_read(&mut self, shape: Shape, answer: ReadAnswer) {
        let now = self.driver.reading.now;
        self.driver.metrics.traffic.looked_up(answer.record.plain(now.wall_ms).is_some());
        let pending = Pending::new(self.label, self.driver.reading.mono_us, PendingWork::One(shape));
        let outcome = Outcome::Read(answer);
        let bytes = outcome_bytes(&outcome);
        let ready = Ready::One(pending, Box::new(outcome));
        if self.client.replies.is_empty() && self.client.takes_reply(bytes) {
            return self.render(Some(ready));
        }
        self.client.keep(ready, bytes);
        self.account();
    }

    /// Answers input that cannot be parsed.
    pub(super) fn refuse_unparsable(&mut self, error: &WireError) {
        if self.queue_error(error) {
            return;
        }
        let text = self.end_wrongly(error);
        self.abort_transaction();

        self.client.waits_for_silence();
        self.client.begin_silence();

        let text = text.as_deref().unwrap_or(error.text());
        self.label = UNPARSABLE;
        self.reply(|writer| writer.error(text));
    }

    /// Whether a connection must wait for the first routing map: a server that has just started waits for its peers
    /// before it makes one. The connection is woken when the map exists.
    pub(super) fn waits_for_map(&mut self) -> bool {
        let waits = self.driver.shared.topology().is_none() && self.driver.shared.layout().is_some();
        if waits {
            self.queues.map_waits.push(self.connection);
        }
        waits
    }

    /// Whether a command must wait for the end of a pause. `CLIENT` itself never does, so that a pause can be ended.
    pub(super) fn is_paused(&mut self, command: &Command) -> bool {
        // After `WATCH`, `EXEC` itself may change the watched key.

        let is_write = is_write(self.label) == Some(true)
            || matches!(command, Command::Exec) && !self.client.session.watched.is_empty();
        let holds = !matches!(command, Command::Client(_))
            && self.driver.shared.admin.pause.holds(is_write, self.driver.reading.now.mono_ms);
        if holds {
            self.queues.paused.push(self.connection);
        }
        holds
    }

    /// Starts a write that replaces what its context covers. `checked`: only if that is all that is there.
    pub(super) fn write_causal(
        &mut self,
        key: Bytes,
        (context, checked): (Option<Bytes>, bool),
        wish: Wish,
        op: impl FnOnce(Basis) -> Op,
    ) {
        if checked && self.driver.shared.settings.rmw == Rmw::Available {
            let text =
                "ERR IF needs the setting rmw = linearizable: otherwise no majority compares the context";
            return self.reply(|writer| writer.error(text));
        }
        if checked && self.refuses_change() {
            return;
        }
        let token = match self.open_context(&key, context) {
            Ok(token) => token,
            Err(why) => return self.refuse(why),
        };
        let (basis, shape) = match checked {
            true => (Basis::Checked(token), Shape::Checked(key.clone())),
            false => (Basis::Causal(token), Shape::Context(key.clone())),
        };
        self.start_one(key, op(basis), Some(wish), shape);
    }

    fn open_context(&self, key: &[u8], context: Option<Bytes>) -> Result<Token, Rejected> {
        let Some(context) = context else { return Ok(Token::EMPTY) };
        let core = self.driver.core().ok_or(Rejected::NotReady)?;
        Token::open(context, &core.layout().spec().token_key, key).map_err(|_| Rejected::BadContext)
    }

    /// The request for a change. `None`: it was refused.
    pub(super) fn op_of(&mut self, change: &Change) -> Option<Op> {
        let Change::Once { token, change } = change else {
            return Some(Op::Rmw { change: change.encode() });
        };
        let refusal = if self.driver.shared.settings.rmw == Rmw::Available {
            "ERR CW.ONCE needs the setting rmw = linearizable: otherwise nobody can tell what took effect"
        } else if RetryToken::made_ms(token.name) > self.driver.reading.now.wall_ms + RETRY_AHEAD_MS {
            "ERR the token is from a clock that is more than a minute ahead: use CW.TOKEN"
        } else {
            return Some(Op::Once { token: *token, change: change.encode() });
        };
        self.reply(|writer| writer.error(refusal));
        None
    }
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
