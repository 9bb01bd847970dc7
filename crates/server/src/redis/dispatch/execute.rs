//! Executes one command of a connection: it is answered immediately, started, or delayed until it may start.
//!
//! Commands start in order, and those on one slot take effect in order: a command whose lane is busy is [held].
//! So is a push or another hand-over, until all earlier commands are done.
//! A command that may use several keys waits for everything before it and holds back everything after it until it is done.
//! While all commands are on one slot, their lane keeps that order.
//! Nothing starts beyond the connection's budgets. A command that waits here holds up all later ones.

use super::all_servers;
use crate::{
    driver::{Admission, WriteIntent},
    redis::{
        connection::{Connection, TOO_MANY, spare},
        local::{ScriptRunner, admin, authentication, client, key_reports, prove, server, transaction},
        render::ReplyKind,
        requests::{Handler, blocking, held},
        session::random_cursor,
    },
    state::queues::Port,
};
use clockwise_commands::{
    Call, ClusterCommand, Command, ConnectionCommand, Cursor, Expiry, Flag, KeyspaceCommand, Metric,
    PipelineOrder, PopTimeout, RequestOptions, ScanGoal, ServerCommand, Steps,
};
use clockwise_core::protocol::request::{Level, Need, Op, Rejected};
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
        return client.holds_all_commands() || client.blocking_pop().is_some();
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

fn changes_levels(call: &Call) -> bool {
    matches!(call.command, Command::Connection(ConnectionCommand::Session(_) | ConnectionCommand::Reset))
}

/// The length of the value that a write of one key carries, and the deadline that the command names.
fn write_size(command: &Command) -> (usize, Option<u64>) {
    match command {
        Command::Set { value, .. } => (value.len(), None),
        Command::Modify { change, .. } => (change.value_bytes(), None),
        Command::CausalSet { value, options, .. } => (value.len(), options.timeout_ms),
        Command::CausalDelete { options, .. } => (0, options.timeout_ms),
        _ => (0, None),
    }
}

/// The answers that a write of one key asks for, and whether it does without Paxos. `default` is that of its connection.
fn write_level(command: &Command, default: Need) -> (Need, bool) {
    match command {
        Command::CausalSet { options, checked, .. } => (options.need.unwrap_or(default), !checked),
        command => (default, matches!(command, Command::Set { .. })),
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
        if matches!(call.command, Command::Eval(_)) && all_servers::waits(self, &call.command) {
            return Step::Wait(call);
        }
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
        if self.client.is_closed() {
            return Step::Close;
        }
        if self.client.is_spare && spare::refuses(&mut self.client.is_spare, &self.driver.shared, &call) {
            self.reply(|writer| writer.error(TOO_MANY));
            return Step::Close;
        }
        let written_key = if self.metric.is_write() { call.command.key() } else { None };
        let is_queued = self.client.session.transaction.is_some() && call.spec.queued;
        let has_small_reply = is_queued || written_key.is_some() && !returns_value(&call.command);
        // Commands that are answered immediately must wait too: while the client reads nothing, their replies would grow
        // without limit.
        if !self.client.has_budget(has_small_reply, self.driver.shared.client_memory.is_crowded())
            || self.client.waits_for_silence()
        {
            return Step::Wait(call);
        }
        if !self.client.session.login.is_admitted() && !call.needs_no_authentication() {
            self.reply(|writer| writer.error(NOT_AUTHENTICATED));
            return Step::Taken;
        }
        if is_queued {
            self.client.has_atomic_messages.update(|it| it || call.command.publishes());
            return Step::Queued(call);
        }
        if self.client.lifecycle.has_hung_up() && call.spec.has_flag(Flag::ReadOnly) {
            return Step::Taken;
        }
        if self.must_wait(&call) {
            return Step::Wait(call);
        }
        let admission = match (written_key, write_size(&call.command)) {
            (Some(key), (bytes, timeout_ms))
                if self.client.admission != Admission::None
                    || !self.driver.admission.admits_small_write(bytes) =>
            {
                let level = write_level(&call.command, self.client.session.levels.write.need);
                self.admit(WriteIntent::new(key, bytes, level, self.client_deadline_ms(timeout_ms)))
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
        self.client.note_command(call.spec, self.driver.reading.now.mono_ms);
        self.client.begin_silence();
        if let Some(text) = self.client.moved(&self.driver.shared, &call) {
            self.reply(|writer| writer.error(&text));
            return Step::Taken;
        }
        self.start_in_order(call, args)
    }

    /// The call to other servers comes last, because it has effects.
    #[inline(always)]
    fn must_wait(&mut self, call: &Call) -> bool {
        self.waits_in_pipeline(call)
            || needs_map(&call.command) && self.waits_for_map()
            || self.is_paused(&call.command)
            || self.waits_for_login(&call.command)
            || matches!(call.command, Command::Server(_)) && all_servers::waits(self, &call.command)
    }

    /// Starts a command that has passed all checks, or holds it.
    fn start_in_order(&mut self, call: Call, args: &Args) -> Step {
        if let Some(key) = call.command.key()
            && call.is_namespaced()
            && self.may_hold(&call)
        {
            self.gather(self.client.held.lanes.use_of(call.lane_access(), key));
        }
        let lanes = &self.client.held.lanes;
        if let Some(uses) = lanes.blocked_use(&call) {
            self.client.waited_ms = 0;
            if call.is_barrier() {
                self.client.barrier = Some(self.client.replies.next_seq());
            }
            held::start_or_hold(self, call, args, uses);
            return Step::Taken;
        }
        let barrier =
            (call.is_barrier() && call.command.key().is_some()).then(|| self.client.replies.next_seq());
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
            return self.waits_to_publish();
        }
        let (client, replies) = (&*self.client, &self.client.replies);
        // The proposer sends the messages of scripts and transactions, which must not overtake those of earlier commands.
        if client.publishing > 0 && client.session.database.namespace().is_some() && call.may_publish() {
            return true;
        }
        let conflicts = match call.order() {
            PipelineOrder::Free if !client.held.is_empty() && affects_held(call) => return true,
            // A read that is repeated takes the levels of its connection again.
            PipelineOrder::Free if replies.open() > 0 && changes_levels(call) => return true,
            PipelineOrder::Free
                if replies.open() > 0
                    && all_servers::asks_for_clients(&call.command)
                    && client.session.database.namespace().is_some() =>
            {
                return true;
            }
            PipelineOrder::Free => return waits_for_barrier(&call.command, client),
            PipelineOrder::Barrier => !replies.is_empty(),
            PipelineOrder::Key(_) => client.held.lanes.blocked_use(call).is_some() && !self.may_hold(call),
        };
        let (is_paused, requests) = (client.held.is_paused, replies.open() - client.held.without_request);
        let is_behind = conflicts || client.barrier.is_some();
        is_behind && !self.joins_only_lane(call)
            || is_paused
            || !self.driver.in_flight.allows_request(requests)
    }

    /// Whether all commands in progress are on the slot of this one, so that it can be held instead of waiting at or as a barrier.
    fn joins_only_lane(&mut self, call: &Call) -> bool {
        let (client, lanes) = (&*self.client, &self.client.held.lanes);
        let is_only_lane =
            call.command.key().is_some_and(|key| lanes.commands_on_slot(key) == client.replies.open());
        // The command must not queue for admission: the connection's one place there belongs to its barrier.
        is_only_lane
            && (call.is_move() || !call.is_barrier())
            && lanes.blocked_use(call).is_some()
            && client.blocking_pop().is_none()
            && self.may_hold(call)
            && client.admission == Admission::None
            && self.driver.admission.admits_small_write(write_size(&call.command).0)
    }

    /// Whether nothing but its lane keeps a command from becoming a request.
    fn may_hold(&self, call: &Call) -> bool {
        call.command.is_simple()
            && self.client.held.has_room()
            && (self.client.session.watched.is_empty() || call.is_namespaced())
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
            Command::Steps(_)
            | Command::Exists { .. }
            | Command::MultiGet { .. }
            | Command::Lcs { .. }
            | Command::MultiSet { .. } => self.start_many(command),
            Command::Reply(reply) => self.reply_known(&reply),
            Command::PubSub(command) => self.pubsub_command(command),
            Command::Keyspace(command) => self.keyspace_command(command),
            Command::Connection(command) => return self.connection_command(command),
            Command::Server(command) => self.run_local(|client, driver| server::run(command, client, driver)),
            Command::Admin(command) => {
                self.run_local(|client, driver| admin::run(command, &client.session.login, &driver.shared))
            }
        }
        Step::Taken
    }

    fn keyspace_command(&mut self, command: KeyspaceCommand) {
        match command {
            KeyspaceCommand::CountKeys => self.count_keys(None),
            KeyspaceCommand::Scan(scan) => self.scan(scan),
            KeyspaceCommand::List { from, pattern, count, with_digests } => {
                self.start_scan(ScanGoal::List(count, with_digests), from, pattern)
            }
            KeyspaceCommand::Snapshot(query) => self.ask_snapshot(query),
            KeyspaceCommand::Keys { pattern } => self.start_scan(ScanGoal::All, Cursor::START, Some(pattern)),
            KeyspaceCommand::RandomKey => self.start_scan(ScanGoal::Random, random_cursor(), None),
            KeyspaceCommand::Report(query) => {
                self.run_local(|client, driver| key_reports::report(*query, client, driver))
            }
            KeyspaceCommand::LocalReport { question } => {
                self.run_local(|client, _| key_reports::local_report(question, &client.session.login))
            }
            KeyspaceCommand::Delete => self.start_scan(ScanGoal::Delete, Cursor::START, None),
            KeyspaceCommand::DeleteAll => self.start_scan(ScanGoal::DeleteAll, Cursor::START, None),
        }
    }

    /// Answers input that cannot be parsed.
    pub(super) fn refuse_unparsable(&mut self, error: &WireError) {
        // An error for wrong arguments takes the place of its command in a transaction.
        if error.can_wait() && self.client.session.transaction.is_some() {
            // Stands for the memory of the error, and is no command that rights could refuse.
            return self.queue(Call::failed(error), Args::from_slices(&[error.text().as_bytes()]));
        }
        let text = transaction::abort_exec_with_arguments(&mut self.client.session, error);
        transaction::abort(&mut self.client.session);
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
    pub(crate) fn is_paused(&mut self, command: &Command) -> bool {
        let is_write = self.metric.is_write() || command.publishes();
        let holds = !matches!(command, Command::Connection(ConnectionCommand::Client(_)))
            && self.driver.shared.admin.pause.holds(is_write, self.driver.reading.now.mono_ms)
            && self.client.port != Port::Sentinel;
        if holds {
            self.queues.paused.push(self.connection);
        }
        holds
    }

    fn connection_command(&mut self, command: ConnectionCommand) -> Step {
        match command {
            ConnectionCommand::Multi => self.run_local(|client, _| transaction::begin(&mut client.session)),
            ConnectionCommand::Exec => match transaction::plan(self.client, self.driver) {
                Ok(due) => self.client.due = Some(Box::new(due)),
                Err(text) => self.reply(|writer| writer.error(&text)),
            },
            ConnectionCommand::Discard => {
                self.run_local(|client, _| transaction::discard(&mut client.session))
            }
            ConnectionCommand::Unwatch => {
                self.client.session.watched.clear();
                self.reply(|writer| writer.ok());
            }
            ConnectionCommand::Quit => {
                self.reply(|writer| writer.ok());
                return Step::Close;
            }
            ConnectionCommand::Reset => {
                self.pubsub(|it| it.leave());
                self.client.reset(&self.driver.shared);
                self.reply(|writer| writer.simple("RESET"));
            }
            ConnectionCommand::Select(database) => {
                self.client.session.database = database;
                self.reply(|writer| writer.ok());
            }
            ConnectionCommand::Hello(hello) => {
                self.run_local(|client, driver| client::hello(hello, client, driver));
                self.close_if_cut_off();
            }
            ConnectionCommand::Auth { user, password } => {
                match authentication::log_in(user.as_deref(), &password, self.client, self.driver) {
                    Ok(()) => self.reply(|writer| writer.ok()),
                    Err(text) => self.reply(|writer| writer.error(text)),
                }
                self.close_if_cut_off();
            }
            ConnectionCommand::Prove(proof) => {
                self.run_local(|client, driver| prove::run(proof.as_deref(), client, driver))
            }
            ConnectionCommand::Client(command) => {
                self.run_local(|client, driver| client::run(command, client, driver))
            }
            ConnectionCommand::Session(change) => {
                self.run_local(|client, driver| client::choose_levels(change, &mut client.session, driver))
            }
            ConnectionCommand::Wait { local, replicas, timeout_ms } => self.wait(local, replicas, timeout_ms),
            ConnectionCommand::ReadOnly => self.reply(|writer| writer.ok()),
        }
        if self.client.lifecycle.is_refused() { Step::Close } else { Step::Taken }
    }

    /// Whether the command is a login that must wait for its turn. The next tick wakes the connection.
    #[inline]
    fn waits_for_login(&mut self, command: &Command) -> bool {
        let waits = authentication::waits_for_login(command, self.client, self.driver);
        if waits {
            self.queues.next_tick.push(self.connection);
        }
        waits
    }

    /// Queues a command of a transaction.
    pub(crate) fn queue(&mut self, call: Call, args: Args) {
        self.metric = call.metric();
        self.run_local(|client, driver| transaction::queue(call, args, client, driver));
    }
}
