//! Parses the input of a connection and executes its commands, until one must wait or it is the turn of other connections.

use super::{execute::Step, sentinel};
use crate::{
    driver::Driver,
    limits::{
        CLIENT_READ_BYTES, CLIENT_READ_MOST_BYTES, PREFETCH_KEYS, READS_BYTES, ROUND_US, TURN_COMMANDS,
        TURN_LEAST_US, TURN_MOST_US,
    },
    redis::{
        connection::{LeadingGets, PendingRun, PendingWork, access},
        requests::Handler,
        session::environment,
    },
    state::queues::Port,
    telemetry::namespace_clients::Total,
};
use bytes::{Buf, Bytes, BytesMut};
use clockwise_commands::{Call, Command, ConnectionCommand, ExecStep, Flag, Metric, resolve};
use clockwise_core::{
    records::key::{self, Database},
    records::slot::Slot,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, RequestParser, peek_keys},
};

/// What the task does next.
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command that waits")]
pub(crate) enum NextStep {
    /// There is no complete command left.
    Read,
    /// Nothing more starts for now; a command may be waiting.
    Wait(Option<WaitingCommand>),
    /// There are more commands, but it is the turn of other connections.
    Yield,
    /// The connection ends.
    Close,
    /// The connection goes on at this shard, which has its namespace.
    Move(u16),
}

/// A command that may not start yet.
pub(crate) struct WaitingCommand {
    /// `None`: the command waits for the check of its rights.
    call: Option<Call>,
    args: Args,
    /// The revision of the login with which `call` was checked.
    revision: u64,
}

impl WaitingCommand {
    fn step(handler: &Handler<'_>, call: Option<Call>, args: Args) -> NextStep {
        NextStep::Wait(Some(WaitingCommand { call, args, revision: handler.client.session.login.revision() }))
    }

    /// The call and its arguments. After a change of rights only the arguments, so that they are checked and parsed again. But
    /// a transaction that `EXEC` has checked runs to its end.
    fn resume(self, handler: &Handler<'_>) -> (Option<Call>, Option<Args>) {
        let is_checked =
            self.revision == handler.client.session.login.revision() || handler.client.due.is_some();
        (if is_checked { self.call } else { None }, Some(self.args))
    }
}

/// One time slice of a connection, after which other connections run.
pub(crate) struct Turn {
    /// The client is authenticated, or needs no password.
    pub(crate) is_known: bool,
    pub(crate) commands: usize,
    /// How many of the next commands have had their keys prefetched.
    pub(crate) expected: usize,
    /// The longest time that the turn may take, in microseconds.
    most_us: u64,
    /// The size of the next read after the turn.
    pub(crate) read_bytes: usize,
}

impl Turn {
    /// The more connections a shard has, the shorter each turn is.
    pub(crate) fn new(is_known: bool, connections: usize, expected: usize) -> Turn {
        let connections = connections.max(1);
        let most_us = (ROUND_US / connections as u64).clamp(TURN_LEAST_US, TURN_MOST_US);
        let read_bytes = (READS_BYTES / connections).clamp(CLIENT_READ_BYTES, CLIENT_READ_MOST_BYTES);
        Turn {
            is_known,
            commands: 0,
            expected,
            most_us,
            read_bytes: if is_known { read_bytes } else { CLIENT_READ_BYTES },
        }
    }

    /// Prefetches the keys of further commands, unless the key of the next command is already prefetched.
    fn prefetch_next(&mut self, driver: &mut Driver, database: Database, input: &[u8]) {
        let expected = if self.expected > 0 { self.expected } else { prefetch_keys(driver, database, input) };
        self.expected = expected.saturating_sub(1);
    }

    /// Applies the limits for unauthenticated clients, or lifts them.
    #[inline]
    fn follow_login(&mut self, handler: &Handler<'_>, parser: &mut RequestParser) {
        self.is_known = handler.client.session.login.is_authenticated();
        parser.set_authenticated(self.is_known);
    }

    /// Whether it is the turn of other connections.
    fn is_over(&self, driver: &Driver) -> bool {
        self.commands > 0
            && self.commands.is_multiple_of(TURN_COMMANDS)
            && driver.shared.clock.read().mono_us > driver.reading.mono_us + self.most_us
    }
}

/// Executes all complete commands, until one must wait.
pub(crate) fn run_commands(
    handler: &mut Handler<'_>,
    parser: &mut RequestParser,
    input: &mut BytesMut,
    waiting: Option<WaitingCommand>,
    turn: &mut Turn,
) -> NextStep {
    handler.follow_policy();
    turn.follow_login(handler, parser);
    if handler.client.is_closed() {
        return NextStep::Close;
    }
    if handler.client.session.database.namespace().is_some() {
        let may_begin = waiting.is_none() && handler.client.due.is_none() && parser.is_between_commands();
        if awaits_slot_check(handler, may_begin, input) {
            return NextStep::Wait(None);
        }
    }
    run_in_order(handler, parser, input, waiting, turn)
}

#[inline(always)]
fn run_in_order(
    handler: &mut Handler<'_>,
    parser: &mut RequestParser,
    input: &mut BytesMut,
    waiting: Option<WaitingCommand>,
    turn: &mut Turn,
) -> NextStep {
    let (mut next, mut next_args) = waiting.map_or((None, None), |waiting| waiting.resume(handler));
    let mut in_transaction = true;
    // Input that cannot be parsed is answered as well, so it must be limited while the client reads nothing.
    if next_args.is_none() && !may_reply(handler) {
        return NextStep::Wait(None);
    }
    loop {
        if (in_transaction || !input.is_empty()) && turn.is_over(handler.driver) {
            return NextStep::Yield;
        }
        if next_args.is_none() && in_transaction {
            match handler.next_due() {
                Due::Next(call, args) => (next, next_args) = (Some(call), Some(args)),
                Due::Later => return NextStep::Wait(None),
                Due::Nothing => in_transaction = false,
            }
        }
        let first_try = next_args.is_none();
        if first_try {
            turn.prefetch_next(handler.driver, handler.client.session.database, input);
            if parser.is_between_commands()
                && let Some(length) = handler.try_get(input)
            {
                input.advance(length);
                turn.commands += 1;
                continue;
            }
        }
        let args = match if first_try { parser.next(input) } else { Ok(next_args.take()) } {
            Ok(Some(args)) => args,
            Ok(None) => return NextStep::Read,
            Err(error) => match refuse(handler, &error, turn) {
                Some(step) => return step,
                None => continue,
            },
        };
        // A client can delay its transaction for any time, so the right to administer is checked again after `EXEC`.
        // But the commit may already have applied a write such as `PFDEBUG`, which must not be parsed and run again.
        let checked =
            next.take().filter(|call| !call.spec.has_flag(Flag::Admin) || call.spec.has_flag(Flag::Write));
        let call = match checked.map_or_else(|| check_and_parse(handler, &args), Ok) {
            Ok(call) => call,
            Err(None) => return WaitingCommand::step(handler, None, args),
            Err(Some(error)) => match refuse(handler, &error, turn) {
                Some(step) => return step,
                None => continue,
            },
        };
        turn.commands += 1;
        if matches!(call.command, Command::Delete { .. }) {
            let follows = handler.client.due.is_none() && starts_with_delete(input);
            handler.client.held.lanes.note_delete_follows(follows);
        }
        let unparsed = input.len();
        let Some(call) = handler.try_fast_path(call, &args, first_try, input) else {
            if input.len() < unparsed {
                // The next command has started too.
                turn.expected = turn.expected.saturating_sub(1);
            }
            continue;
        };
        in_transaction |= matches!(call.command, Command::Connection(ConnectionCommand::Exec));
        handler.client.note_following(!input.is_empty());
        match execute(handler, call, &args, !input.is_empty()) {
            Step::Taken => {}
            Step::Wait(call) => return WaitingCommand::step(handler, Some(call), args),
            Step::Queued(call) => handler.queue(call, args),
            Step::Close => return NextStep::Close,
        }
        turn.follow_login(handler, parser);
    }
}

fn starts_with_delete(input: &[u8]) -> bool {
    [&b"*2\r\n$3\r\ndel\r\n"[..], b"*2\r\n$6\r\nunlink\r\n"]
        .iter()
        .any(|head| input.get(..head.len()).is_some_and(|it| it.eq_ignore_ascii_case(head)))
}

/// Continues the `GET`s at the start of the input, or begins them. Returns whether the connection must wait for them.
fn awaits_slot_check(handler: &mut Handler<'_>, may_begin: bool, input: &mut BytesMut) -> bool {
    match std::mem::take(&mut handler.client.leading_gets) {
        LeadingGets::NotBegun => {}
        LeadingGets::Answered(bytes) => input.advance(bytes),
        LeadingGets::Refused => return false,
        LeadingGets::Unchecked => {
            handler.client.leading_gets = LeadingGets::Unchecked;
            return true;
        }
    }
    if may_begin && let Some(length) = handler.try_get(input) {
        // The proposer has a lease, so the others need no check either.
        input.advance(length);
        return false;
    }
    may_begin && handler.try_checked_gets(input)
}

/// Checks the rights for a command, and parses it. `Err(None)`: the check must wait.
#[inline(always)]
fn check_and_parse(handler: &mut Handler<'_>, args: &Args) -> Result<Call, Option<WireError>> {
    if !handler.client.session.login.is_unrestricted() {
        if handler.client.port == Port::Sentinel {
            return parse_for_sentinel(handler, args);
        }
        check_rights(handler, args)?;
    }
    // As in Redis, a transaction that subscribes runs to its end.
    if handler.client.subscriber.is_some() && handler.client.due.is_none() {
        handler.pubsub(|it| it.check_command(args))?;
    }
    let (client, shared) = (&*handler.client, &handler.driver.shared);
    let mut call = Call::parse_in(args, client.session.database)
        .inspect_err(|error| client.audit_failure(&shared.audit, args, error.text()))?;
    client.session.enter_database(&mut call);
    if client.session.database.namespace().is_some() {
        // The check of rights has counted the commands of other users.
        if client.session.login.is_unrestricted()
            && let Some(counters) = client.session.login.counters()
        {
            counters.add(Total::Commands, 1);
        }
        join_namespace(&mut call, args, handler.driver)?;
    } else if matches!(call.command, Command::Steps(_)) {
        call.join_steps(args);
    }
    // Channels are checked apart, so that a user who lacks only channels needs no check for other commands.
    if matches!(call.command, Command::PubSub(_)) && client.session.login.lacks_only_channels() {
        check_rights(handler, args)?;
    }
    if handler.client.session.login.is_authenticated() {
        handler.driver.hot_keys.count_call(
            &call,
            args,
            handler.client.session.database,
            handler.driver.reading.now.mono_ms,
        );
    }
    Ok(call)
}

#[cold]
fn parse_for_sentinel(handler: &mut Handler<'_>, args: &Args) -> Result<Call, Option<WireError>> {
    // A login must wait for the current policy.
    if resolve(args).is_ok_and(|spec| spec.has_flag(Flag::NoAuth)) {
        check_rights(handler, args)?;
    }
    handler.pubsub(|it| it.check_command(args))?;
    // The reply is made here, and must not become stale or take memory while the client reads nothing.
    if !may_reply(handler) {
        return Err(None);
    }
    match sentinel::parse(args, handler.client, &handler.driver.shared)? {
        sentinel::SentinelStep::Run(call) => return Ok(call),
        sentinel::SentinelStep::Wait => {}
        sentinel::SentinelStep::Close => handler.client.lifecycle.drain(),
    }
    handler.queues.next_tick.push(handler.connection);
    Err(None)
}

#[inline(never)]
fn join_namespace(call: &mut Call, args: &Args, driver: &Driver) -> Result<(), WireError> {
    call.join_namespace(args, driver.core().map_or(0, |core| core.layout().replicas()))
}

#[inline(always)]
fn check_rights(handler: &mut Handler<'_>, args: &Args) -> Result<(), Option<WireError>> {
    access::check(handler.client, handler.driver, args, || handler.queues.paused.push(handler.connection))
}

/// Executes a command. The reply of an administration command goes to the audit log too.
#[inline(always)]
fn execute(handler: &mut Handler<'_>, call: Call, args: &Args, is_followed: bool) -> Step {
    let is_audited =
        handler.driver.shared.audit.file.is_open() && handler.client.begin_audit(call.spec, args);
    let step = if handler.client.is_tracking() {
        execute_tracked(handler, call, args)
    } else {
        handler.execute(call, args)
    };
    // A round that gathers commands stays open for the next one, until the flush.
    let client = &*handler.client;
    if !(is_followed && client.output.dirty && client.runs.due.is_empty()) {
        handler.drive_runs();
    }
    if is_audited && !matches!(step, Step::Taken) {
        handler.client.audited.cancel();
    }
    step
}

/// Keys are tracked in the step in which their command starts, so no invalidation falls between.
#[inline(never)]
fn execute_tracked(handler: &mut Handler<'_>, call: Call, args: &Args) -> Step {
    let queued = match (&call.command, &handler.client.session.transaction) {
        _ if handler.client.due.is_some() => return handler.execute(call, args),
        (Command::Connection(ConnectionCommand::Exec), Some(transaction)) => {
            Some(transaction.arguments.clone())
        }
        _ => None,
    };
    let may_block = call.spec.has_flag(Flag::Blocking)
        && (call.spec.has_flag(Flag::Write) || args.iter().any(|it| it.eq_ignore_ascii_case(b"block")));
    let step = handler.execute(call, args);
    if matches!(step, Step::Taken) {
        handler.pubsub(|it| it.track(queued.as_deref().unwrap_or(std::slice::from_ref(args)), may_block));
    }
    step
}

/// Answers a command with an error. Returns the next step if the turn ends with the error.
#[cold]
fn refuse(handler: &mut Handler<'_>, error: &WireError, turn: &mut Turn) -> Option<NextStep> {
    turn.commands += 1;
    handler.client.call = Default::default();
    handler.refuse_unparsable(error);
    if handler.client.session.transaction.is_none() {
        handler.client.subscriber.iter_mut().for_each(|it| it.end_caching());
    }
    match () {
        () if error.closes() => Some(NextStep::Close),
        () if !may_reply(handler) => Some(NextStep::Wait(None)),
        () => None,
    }
}

/// Prefetches the keys of the next commands in a client's input. Returns the number of these commands.
pub(crate) fn prefetch_keys(driver: &mut Driver, database: Database, input: &[u8]) -> usize {
    let mut commands = 0;
    for (key, changes) in peek_keys(input).take(PREFETCH_KEYS) {
        if database == Database::ZERO {
            driver.prefetch_key(Slot::of(key), key, changes);
        } else if database.namespace().is_none() {
            let stored = key::stored(database, Bytes::copy_from_slice(key));
            driver.prefetch_key(Slot::of(&stored), &stored, changes);
        }
        commands += 1;
    }
    commands
}

/// Whether the connection may owe another small reply. Also true if it is closing, so that its task continues and
/// ends.
fn may_reply(handler: &Handler<'_>) -> bool {
    let client = &handler.client;
    client.lifecycle.is_closing() || client.has_budget(true, handler.driver.shared.client_memory.is_crowded())
}

/// What a connection has to execute before its further input.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command of a transaction")]
enum Due {
    /// A command of a transaction.
    Next(Call, Args),
    /// The commit of a transaction is running, or waits for earlier commands.
    Later,
    /// Nothing.
    Nothing,
}

impl Handler<'_> {
    /// The next command of a transaction that is being executed. It comes before any further input.
    #[inline]
    fn next_due(&mut self) -> Due {
        while let Some(due) = &mut self.client.due {
            match due.execution.next_step() {
                ExecStep::Command(call, args) => return Due::Next(call, args),
                ExecStep::Commit => {
                    self.start_commit();
                    return Due::Later;
                }
                ExecStep::Array(replies) => {
                    self.metric = Metric::Connection;
                    self.reply(|writer| writer.array(replies));
                }
                ExecStep::Done => {
                    self.client.due = None;
                    self.pubsub(|it| it.on_transaction_end());
                }
            }
        }
        Due::Nothing
    }

    /// Starts the commit, unless it is running or must wait.
    fn start_commit(&mut self) {
        if !self.client.replies.is_empty() {
            return;
        }
        if self.driver.shared.admin.pause.holds(true, self.driver.reading.now.mono_ms) {
            return self.queues.paused.push(self.connection);
        }
        let env = environment(&self.client.session, self.driver);
        let runner = self.client.due.as_mut().and_then(|due| due.execution.start_commit(env));
        self.metric = Metric::Exec;
        self.client.wrote = true;
        self.begin_run(
            PendingWork::Commit,
            PendingRun::new(runner.expect("a running commit has a place"), true),
        );
        self.drive_runs();
    }
}
