//! Parses the input of a connection and executes its commands, until one must wait or it is the turn of other connections.

use super::{execute::Step, handler::Handler, transaction::Due};
use crate::{
    driver::Driver,
    limits::{
        CLIENT_READ_BYTES, CLIENT_READ_MOST_BYTES, PREFETCH_KEYS, READS_BYTES, ROUND_US, TURN_COMMANDS,
        TURN_LEAST_US, TURN_MOST_US,
    },
};
use bytes::{Buf, Bytes, BytesMut};
use clockwise_commands::{Call, Command, ConnectionCommand};
use clockwise_core::{
    key::{self, Database},
    slot::Slot,
};
use clockwise_wire::resp::{RequestParser, peek_keys};

/// What the task does next.
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command that waits")]
pub(super) enum NextStep {
    /// There is no complete command left.
    Read,
    /// Nothing more starts for now; a command may be waiting.
    Wait(Option<WaitingCommand>),
    /// There are more commands, but it is the turn of other connections.
    Yield,
    /// The connection ends.
    Close,
}

/// A command that may not start yet, with about how much memory it holds, in bytes.
pub(super) type WaitingCommand = (Call, usize);

/// One time slice of a connection, after which other connections run.
pub(super) struct Turn {
    /// The client is authenticated, or needs no password.
    pub(super) is_known: bool,
    pub(super) commands: usize,
    /// How many of the next commands have had their keys prefetched.
    pub(super) expected: usize,
    /// The longest time that the turn may take, in microseconds.
    most_us: u64,
    /// The size of the next read after the turn.
    pub(super) read_bytes: usize,
}

impl Turn {
    /// The more connections a shard has, the shorter each turn is.
    pub(super) fn new(is_known: bool, connections: usize, expected: usize) -> Turn {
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

    /// Whether it is the turn of other connections.
    fn is_over(&self, driver: &Driver) -> bool {
        self.commands > 0
            && self.commands.is_multiple_of(TURN_COMMANDS)
            && driver.shared.clock.read().mono_us > driver.reading.mono_us + self.most_us
    }
}

/// Executes all complete commands, until one must wait.
pub(super) fn run_commands(
    handler: &mut Handler<'_>,
    parser: &mut RequestParser,
    input: &mut BytesMut,
    waiting: Option<WaitingCommand>,
    turn: &mut Turn,
) -> NextStep {
    if handler.client.is_closed() {
        return NextStep::Close;
    }
    let (mut next, mut frame) = waiting.map_or((None, 0), |(call, frame)| (Some(call), frame));
    let mut in_transaction = true;
    // Input that cannot be parsed is answered as well, so it must be limited while the client reads nothing.
    if next.is_none() && !may_reply(handler) {
        return NextStep::Wait(None);
    }
    loop {
        if (in_transaction || !input.is_empty()) && turn.is_over(handler.driver) {
            return NextStep::Yield;
        }
        if next.is_none() && in_transaction {
            match handler.next_due() {
                Due::Next(call) => next = Some(call),
                Due::Later => return NextStep::Wait(None),
                Due::Nothing => in_transaction = false,
            }
        }
        if next.is_none() {
            turn.prefetch_next(handler.driver, handler.client.session.database, input);
            if parser.is_between_commands()
                && let Some(length) = handler.try_get(input)
            {
                input.advance(length);
                turn.commands += 1;
                continue;
            }
        }
        let first_try = next.is_none();
        let parsed = match next.take() {
            Some(call) => Ok(call),
            None => match parser.next(input) {
                Ok(None) => return NextStep::Read,
                Ok(Some(args)) => {
                    frame = args.frame_bytes() + args.len() * size_of::<Bytes>();
                    let mut parsed = Call::parse(&args);
                    if let Ok(call) = &mut parsed
                        && let Err(error) =
                            handler.client.session.enter_database(&handler.driver.shared, call)
                    {
                        parsed = Err(error);
                    }
                    parsed
                }
                Err(error) => Err(error),
            },
        };
        turn.commands += 1;
        let call = match parsed {
            Ok(call) => call,
            Err(error) => {
                handler.refuse_unparsable(&error);
                match () {
                    () if error.closes() => return NextStep::Close,
                    () if !may_reply(handler) => return NextStep::Wait(None),
                    () => continue,
                }
            }
        };
        let Some(call) = handler.try_fast_path(call, first_try) else { continue };
        let may_authenticate = call.needs_no_authentication();
        in_transaction |= matches!(call.command, Command::Connection(ConnectionCommand::Exec));
        handler.client.note_following(!input.is_empty());
        match handler.execute(call) {
            Step::Taken => {}
            Step::Wait(call) => return NextStep::Wait(Some((call, frame))),
            Step::Queued(call) => handler.queue(call, frame),
            Step::Close => return NextStep::Close,
        }
        if may_authenticate {
            turn.is_known = handler.client.session.authenticated;
            parser.set_authenticated(turn.is_known);
        }
    }
}

/// Prefetches the keys of the next commands in a client's input. Returns the number of these commands.
pub(super) fn prefetch_keys(driver: &mut Driver, database: Database, input: &[u8]) -> usize {
    let mut commands = 0;
    for (key, changes) in peek_keys(input).take(PREFETCH_KEYS) {
        if database == Database::ZERO {
            driver.prefetch_key(Slot::of(key), key, changes);
        } else {
            let stored = key::stored(database, Bytes::copy_from_slice(key));
            driver.prefetch_key(Slot::of(&stored), &stored, changes);
        }
        commands += 1;
    }
    commands
}

/// Whether the connection may owe another small reply. Also true if it is closed or broken, so that its task goes on and
/// ends.
fn may_reply(handler: &Handler<'_>) -> bool {
    let client = &handler.client;
    client.broken || client.ended || client.has_budget(true, handler.driver.shared.client_memory.is_crowded())
}
