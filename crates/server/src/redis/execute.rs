//! Executes one command of a connection: it is answered immediately, started, or delayed until it may start.
//!
//! Commands start in order, and those on one slot take effect in order: a command whose lane is busy is [held](super::held).
//! A command that may use several keys waits for everything before it and holds back everything after it until it is done.
//! Nothing starts beyond the connection's budgets. A command that waits here holds up all later ones.

use super::{
    authentication::waits_for_login,
    blocking,
    connection::{Connection, Pending, PendingWork, Ready, outcome_bytes},
    handler::Handler,
    held, large, pubsub,
    render::ReplyKind,
    running::environment,
    scan::random_cursor,
    scripts::ScriptRunner,
};
use crate::driver::{Admission, WriteIntent};
use bytes::Bytes;
use clockwise_commands::{
    Call, Change, ClusterCommand, Command, ConnectionCommand, Cursor, Environment, Expiry, Flag,
    KeyspaceCommand, LaneAccess, Metric, PipelineOrder, PopTimeout, RequestOptions, ScanGoal, ServerCommand,
    Steps,
};
use clockwise_core::{
    gossip::ProtocolLevel,
    limits::RETRY_AHEAD_MS,
    request::{Basis, Level, Op, Outcome, Rejected, Request},
    shard::Rmw,
    version::{RetryToken, Token},
};
use clockwise_wire::{
    error::{NOT_AUTHENTICATED, WireError},
    resp::Args,
};

const STRICT_QUORUM: RequestOptions =
    RequestOptions { need: Some(Level::MAJORITY.need), strict: Some(true), timeout_ms: None };

/// The result of executing a command.
#[derive(Debug)]
pub(crate) enum Step {
    /// It is answered or in progress.
    Taken,
    /// It may not start yet. Execute it again when the connection is woken.
    Wait(Call),
    /// It belongs to a transaction that has not ended.
    Queued(Call),
    /// The connection is to be closed after its last reply.
    Close,
}

/// Whether `MULTI`, `EXEC`, `DISCARD`, `UNWATCH` or `SELECT` must wait. A `WATCH` or a scan of the database may still be
/// running. Other commands wait only for an edit of the policy or a change of subscriptions, which may change their rights or their reply, and
/// for a blocking pop.
fn waits_for_barrier(command: &Command, client: &Connection) -> bool {
    use ConnectionCommand::{Discard, Exec, Multi, Select, Unwatch};
    let Command::Connection(Multi | Exec | Discard | Unwatch | Select(_)) = command else {
        return client.holds_all_commands() || blocking::pop_of(client).is_some();
    };
    client.barrier.is_some()
}

/// Whether a command may change the login or the levels, begin a pause or kill the connection. That must not affect earlier commands.
fn affects_held(call: &Call) -> bool {
    call.needs_no_authentication()
        || matches!(
            call.command,
            Command::Connection(ConnectionCommand::Client(_) | ConnectionCommand::Session(_))
        )
}

/// The length of the value that a write of one key carries, and the deadline that the command names.
fn write_size(command: &Command) -> (usize, Option<u64>) {
    match command {
        Command::Set { value, .. } => (value.len(), None),
        Command::Modify { change, .. } => (change.value_bytes(), None),
        Command::CausalSet { value, options, .. } => (value.len(), options.timeout_ms),
        Command::CausalDelete { options, .. } => (0, options.timeout_ms),
        Command::Delete { .. } => (0, None),
        Command::Get { .. }
        | Command::Read { .. }
        | Command::Exists { .. }
        | Command::MultiGet { .. }
        | Command::MultiSet { .. }
        | Command::Lcs { .. }
        | Command::CausalGet { .. }
        | Command::Dump { .. }
        | Command::Explain { .. }
        | Command::Eval(_)
        | Command::Steps(_)
        | Command::Reply(_)
        | Command::PubSub(_)
        | Command::Keyspace(_)
        | Command::Connection(_)
        | Command::Server(_)
        | Command::Admin(_) => (0, None),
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

/// The protocol level that all members need for a change.
pub(super) fn protocol_level(change: &Change) -> ProtocolLevel {
    match change {
        _ if change.carries_collection() => ProtocolLevel::V8,
        _ if change.needs_command_code() => ProtocolLevel::V5,
        _ => ProtocolLevel::V2,
    }
}

/// Whether the answer depends on the routing map.
fn needs_map(command: &Command) -> bool {
    match command {
        Command::Server(ServerCommand::Cluster(command)) => {
            !matches!(command, ClusterCommand::KeySlot(_) | ClusterCommand::MyId)
        }
        command => matches!(command, Command::Keyspace(_)),
    }
}

impl Handler<'_> {
    /// Answers or starts one command, or returns it if it must wait or be queued.
    pub(super) fn execute(&mut self, mut call: Call, args: &Args) -> Step {
        let session = &self.client.session;
        // Scripts are prepared only after authentication. Inside `MULTI` they are queued unchanged.
        if session.login.is_authenticated()
            && session.transaction.is_none()
            && let Command::Eval(eval) = call.command
        {
            // A script without a key runs here, and `ACL LOG` names the command of a refusal.
            self.client.last_command = call.spec.name;
            call.command = ScriptRunner::new(self.driver, self.client).command(eval);
        }
        self.metric = call.metric();
        if self.client.is_closed() || self.client.spare.is_some() && super::spare::refuses(self, &call) {
            return Step::Close;
        }
        let written_key = call.command.key().filter(|_| self.metric.is_write());
        let has_small_reply = written_key.is_some() && !returns_value(&call.command);
        // Commands that are answered immediately must wait too: while the client reads nothing, their replies would grow
        // without limit.
        if !self.client.has_budget(has_small_reply, self.driver.shared.client_memory.is_crowded())
            || self.client.waits_for_silence()
        {
            return Step::Wait(call);
        }
        if !self.client.session.login.is_authenticated() && !call.needs_no_authentication() {
            self.reply(|writer| writer.error(NOT_AUTHENTICATED));
            return Step::Taken;
        }
        if call.spec.needs_collections() && self.refuses_command(ProtocolLevel::V8) {
            self.abort_transaction();
            return Step::Taken;
        }
        if self.client.session.transaction.is_some() && call.spec.queued {
            return Step::Queued(call);
        }
        if self.client.has_hung_up && call.spec.has_flag(Flag::ReadOnly) {
            return Step::Taken;
        }
        if self.waits_in_pipeline(&call)
            || needs_map(&call.command) && self.waits_for_map()
            || self.is_paused(&call.command)
            || waits_for_login(self, &call.command)
        {
            return Step::Wait(call);
        }
        let admission = match (written_key, write_size(&call.command)) {
            (Some(key), (bytes, timeout_ms))
                if self.client.admission != Admission::None || !self.driver.admits_small_write(bytes) =>
            {
                self.admit(WriteIntent::new(key, bytes, self.named_deadline_ms(timeout_ms)))
            }
            _ => Admission::Granted(0),
        };
        match admission {
            Admission::Queued => return Step::Wait(call),
            Admission::Granted(0) => {}
            Admission::Granted(waited_ms) => self.client.waited_ms = waited_ms,
            Admission::Expired | Admission::None => {
                self.refuse(Rejected::Overloaded);
                return Step::Taken;
            }
        }
        self.client.wrote |= self.metric.is_write();
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, call.spec.name);
        self.client.begin_silence();
        if let Some(text) = self.client.moved(&self.driver.shared, &call) {
            self.reply(|writer| writer.error(&text));
            return Step::Taken;
        }
        self.start_in_order(call, args)
    }

    /// Starts a command that has passed all checks, or holds it.
    fn start_in_order(&mut self, call: Call, args: &Args) -> Step {
        let lanes = &self.client.held.lanes;
        if let Some(uses) = lanes.blocked_use(&call) {
            self.client.waited_ms = 0;
            held::start_or_hold(self, call, args, uses);
            return Step::Taken;
        }
        let barrier = (call.uses_several_keys() && call.command.key().is_some())
            .then(|| self.client.replies.next_seq());
        let step = self.start(call.command);
        // The command has not ended if it is the only one in progress, because it has waited for all earlier ones.
        if barrier.is_some() && self.client.replies.open() > 0 {
            self.client.barrier = barrier;
        }
        step
    }

    /// Whether a command must wait for earlier ones of its connection, or for the shard's limit on requests.
    fn waits_in_pipeline(&mut self, call: &Call) -> bool {
        if call.command.publishes() {
            return pubsub::must_wait(self);
        }
        let (client, replies) = (&*self.client, &self.client.replies);
        let conflicts = match call.order() {
            PipelineOrder::Free if !client.held.is_empty() && affects_held(call) => return true,
            PipelineOrder::Free => return waits_for_barrier(&call.command, client),
            PipelineOrder::Barrier => !replies.is_empty(),
            PipelineOrder::Key(_) => client.held.lanes.blocked_use(call).is_some() && !self.may_hold(call),
        };
        conflicts
            || client.held.is_paused
            || client.barrier.is_some()
            || !self.driver.allows_request(replies.open())
    }

    /// Whether nothing but its lane keeps a command from becoming a request.
    fn may_hold(&self, call: &Call) -> bool {
        let level = if let Command::Modify { change, .. } = &call.command {
            protocol_level(change)
        } else {
            ProtocolLevel::V2
        };
        call.command.is_simple()
            && self.client.held.has_room()
            && self.client.session.watched.is_empty()
            && self.lacking_level(level).is_none()
    }

    fn start(&mut self, command: Command) -> Step {
        let wall_ms = self.driver.reading.now.wall_ms;
        let expires_ms = |expiry: Option<Expiry>| expiry.map(|expiry| expiry.at_ms(wall_ms));
        match command {
            Command::Modify { key, change } => self.modify(key, &change),
            Command::Delete { ref keys } if keys.len() > 1 => self.start_many(command),
            Command::Get { .. } | Command::Read { .. } | Command::Set { .. } | Command::Delete { .. } => {
                let (key, op, kind) = ReplyKind::request_of(command, wall_ms);
                self.start_one(key, op, None, kind);
            }
            Command::Exists { .. }
            | Command::MultiGet { .. }
            | Command::Lcs { .. }
            | Command::MultiSet { .. } => self.start_many(command),
            Command::CausalGet { key, options, any_type } => {
                self.start_one(key.clone(), Op::Get, Some(options), ReplyKind::Versions { key, any_type });
            }
            Command::CausalSet { key, value, context, checked, options, expiry } => {
                let op = |basis| Op::Set { basis, value, expires_ms: expires_ms(expiry) };
                self.write_causal(key, (context, checked), options, op);
            }
            Command::CausalDelete { key, context, checked, options } => {
                self.write_causal(key, (context, checked), options, |basis| Op::Delete { basis });
            }
            Command::Dump { key, detail, .. } => {
                self.start_one(key.clone(), Op::Get, Some(STRICT_QUORUM), ReplyKind::Dump(key, detail));
            }
            Command::Explain { key } => {
                self.start_one(key.clone(), Op::Explain, None, ReplyKind::Explanation(key))
            }
            Command::Eval(_) => {
                unreachable!("a script is queued, refused, or has become a change or a reply")
            }
            Command::Steps(Steps::Pop(pop)) if pop.timeout != PopTimeout::NoWait => {
                blocking::begin(self, *pop)
            }
            Command::Steps(_) => self.start_many(command),
            Command::Reply(reply) => pubsub::reply(self, &reply),
            Command::PubSub(command) => pubsub::execute(self, command),
            Command::Keyspace(command) => self.keyspace_command(command),
            Command::Connection(command) => return self.connection_command(command),
            Command::Server(command) => self.server_command(command),
            Command::Admin(command) => self.admin_command(command),
        }
        Step::Taken
    }

    fn keyspace_command(&mut self, command: KeyspaceCommand) {
        match command {
            KeyspaceCommand::CountKeys => self.count_keys(None),
            KeyspaceCommand::Scan(scan) => self.scan(scan),
            KeyspaceCommand::List { from, pattern, count } => match self.driver.shared.allows_hidden_keys() {
                // Otherwise the list could silently lack the databases above 0.
                Err(text) => self.reply(|writer| writer.error(&text)),
                Ok(()) => self.start_scan(ScanGoal::List(count), from, pattern),
            },
            KeyspaceCommand::Keys { pattern } => self.start_scan(ScanGoal::All, Cursor::START, Some(pattern)),
            KeyspaceCommand::RandomKey => self.start_scan(ScanGoal::Random, random_cursor(), None),
            KeyspaceCommand::Report(query) => super::key_reports::report(self, *query),
            KeyspaceCommand::LocalReport { question } => super::key_reports::local_report(self, question),
            KeyspaceCommand::Delete | KeyspaceCommand::DeleteAll
                if self.refuses_level(self.client.session.write) => {}
            KeyspaceCommand::Delete => self.start_scan(ScanGoal::Delete, Cursor::START, None),
            KeyspaceCommand::DeleteAll => self.start_scan(ScanGoal::DeleteAll, Cursor::START, None),
        }
    }

    /// Starts a read-modify-write, if all members can decode it and take part in its Paxos round.
    fn modify(&mut self, key: Bytes, change: &Change) {
        if self.refuses_command(protocol_level(change)) {
            return;
        }
        if let Some(op) = self.op_of(change) {
            self.start_one(key, op, None, ReplyKind::Change);
        }
    }

    /// The error for a command that needs a protocol level which some member lacks.
    pub(super) fn lacking_level(&self, level: ProtocolLevel) -> Option<String> {
        self.driver.shared.membership().require(level, "does not know this command").err()
    }

    /// Replies with an error if some member lacks the protocol level. Returns whether the command was refused.
    pub(super) fn refuses_command(&mut self, level: ProtocolLevel) -> bool {
        self.lacking_level(level).map(|text| self.reply(|writer| writer.error(&text))).is_some()
    }

    /// Starts a command that needs a single request. The level and the timeout come from `options`, and default to the
    /// settings of the connection.
    pub(super) fn start_one(&mut self, key: Bytes, op: Op, options: Option<RequestOptions>, kind: ReplyKind) {
        let mut options = options.unwrap_or_default();
        // The time that a write has waited for admission counts against a deadline that the client has set.
        if self.client.waited_ms > 0 {
            let waited_ms = std::mem::take(&mut self.client.waited_ms);
            let named = self.named_deadline_ms(options.timeout_ms);
            options.timeout_ms = named.map(|named| named.saturating_sub(waited_ms).max(1));
        }
        let default = if op.is_write() { self.client.session.write } else { self.client.session.read };
        let timeout_ms = options.timeout_ms.unwrap_or(self.client.session.timeout_ms);
        self.client.session.note_own(&key, &op);
        let is_watched = op == Op::Get && self.client.session.watches(&key);
        let level = if is_watched {
            Environment { read: options.level(default), ..environment(&self.client.session, self.driver) }
                .guard_level()
        } else {
            options.level(default)
        };
        if self.refuses_level(level) {
            return;
        }
        if op == Op::Get
            && let Some(answer) = self.driver.read_from_memory(&key, level)
        {
            let outcome = Outcome::Read(answer);
            if large::is_involved(&kind, &outcome, self.driver.reading.now.wall_ms) {
                let seq =
                    self.reserve_place(&key, self.client.held.lanes.use_of(LaneAccess::Read, &key), kind);
                return self.on_outcome(seq, 0, outcome);
            }
            return self.answer_read(kind, outcome);
        }
        let uses = self.client.held.lanes.use_of(LaneAccess::of(&op), &key);
        self.begin_request(Request { key, op, level, timeout_ms }, uses, kind, 0);
    }

    /// Refuses a command whose level some members do not know, because they run an older version.
    pub(super) fn refuses_level(&mut self, level: Level) -> bool {
        if !level.need.is_by_dc() {
            return false;
        }
        let need = crate::settings::need_text(level.need);
        let lack = format_args!("does not know the level {need}");
        let Err(text) = self.driver.shared.membership().require(ProtocolLevel::V2, lack) else {
            return false;
        };
        self.reply(|writer| writer.error(&text));
        true
    }

    /// Answers a read that needed no request.
    fn answer_read(&mut self, kind: ReplyKind, outcome: Outcome) {
        let wall_ms = self.driver.reading.now.wall_ms;
        let exists = matches!(&outcome, Outcome::Read(answer) if answer.record.plain(wall_ms).is_some());
        self.driver.metrics.traffic.looked_up(exists);
        let pending = Pending::new(self.metric, self.driver.reading.mono_us, PendingWork::One(kind));
        let bytes = outcome_bytes(&outcome);
        let ready = Ready::One(pending, Box::new(outcome));
        if self.client.replies.is_empty() && self.client.can_render(bytes) {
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
        let text = self.abort_exec_with_arguments(error);
        self.abort_transaction();
        self.client.waits_for_silence();
        self.client.begin_silence();
        let text = text.as_deref().unwrap_or(error.text());
        self.metric = Metric::Unparsable;
        self.reply(|writer| writer.error(text));
    }

    /// Whether a connection must wait for the first routing map: a server that has just started waits for its peers
    /// before it computes the map. The connection is woken when the map exists.
    pub(super) fn waits_for_map(&mut self) -> bool {
        let waits = self.driver.shared.topology().is_none() && self.driver.shared.layout().is_some();
        if waits {
            self.queues.map_waits.push(self.connection);
        }
        waits
    }

    /// Whether a command must wait for the end of a pause. `CLIENT` itself never does, so that a pause can be ended.
    pub(super) fn is_paused(&mut self, command: &Command) -> bool {
        let is_write = self.metric.is_write() || command.publishes();
        let holds = !matches!(command, Command::Connection(ConnectionCommand::Client(_)))
            && self.driver.shared.admin.pause.holds(is_write, self.driver.reading.now.mono_ms);
        if holds {
            self.queues.paused.push(self.connection);
        }
        holds
    }

    /// Starts a write that replaces the versions that its context covers. `checked`: only if the key has no other versions.
    pub(super) fn write_causal(
        &mut self,
        key: Bytes,
        (context, checked): (Option<Bytes>, bool),
        options: RequestOptions,
        op: impl FnOnce(Basis) -> Op,
    ) {
        if checked && self.driver.shared.settings.rmw == Rmw::Available {
            let text =
                "ERR IF needs the setting rmw = linearizable: otherwise no majority compares the context";
            return self.reply(|writer| writer.error(text));
        }
        if checked && self.refuses_command(ProtocolLevel::V2) {
            return;
        }
        let token = match self.open_context(&key, context) {
            Ok(token) => token,
            Err(why) => return self.refuse(why),
        };
        let (basis, kind) = match checked {
            true => (Basis::Checked(token), ReplyKind::Checked(key.clone())),
            false => (Basis::Causal(token), ReplyKind::Context(key.clone())),
        };
        self.start_one(key, op(basis), Some(options), kind);
    }

    fn open_context(&self, key: &[u8], context: Option<Bytes>) -> Result<Token, Rejected> {
        let Some(context) = context else { return Ok(Token::EMPTY) };
        let core = self.driver.core().ok_or(Rejected::NotReady)?;
        Token::open(context, &core.layout().spec().token_key, key).map_err(|_| Rejected::BadContext)
    }

    /// The operation for a read-modify-write. `None`: the command was refused, and the error is already the reply.
    pub(super) fn op_of(&mut self, change: &Change) -> Option<Op> {
        let Change::Once { token, change: inner } = change else {
            return Some(Op::Rmw { change: change.encode() });
        };
        let refusal = if self.driver.shared.settings.rmw == Rmw::Available {
            "ERR CW.ONCE needs the setting rmw = linearizable: otherwise nobody can tell what took effect"
        } else if RetryToken::made_ms(token.name) > self.driver.reading.now.wall_ms + RETRY_AHEAD_MS {
            "ERR the token is from a clock that is more than a minute ahead: use CW.TOKEN"
        } else {
            // A token covers one request. Inside `Once`, a command keeps the full limits of a change.
            let change = if matches!(**inner, Change::Command(_)) { change } else { inner };
            return Some(Op::Once { token: *token, change: change.encode() });
        };
        self.reply(|writer| writer.error(refusal));
        None
    }
}
