//! The task of a client connection: it reads, parses commands and passes each one to the shard.
//!
//! It stops reading while a command is held, so that a client that sends faster than it is served is slowed down by its
//! own socket. It reads ahead only for a client that does not read its replies. After a short turn, other connections
//! go on. The task itself does not write to the socket. It outlives its client until a command of several steps is finished.

use super::{Connection, Session, ahead::ClientInput, execute::Step, transaction::Due};
use crate::{
    limits::{
        CLIENT_READ_BYTES, CLIENT_READ_MOST_BYTES, DRAIN_MS, INPUT_LARGE_BYTES, INPUT_LOOK_MS, LINGER_MS,
        READS_BYTES, ROUND_US, SLOW_WRITES_MS, SLOWED_MS, STUCK_MS, TURN_COMMANDS, TURN_LEAST_US,
        TURN_MOST_US, UNAUTHENTICATED_COMMANDS, UNAUTHENTICATED_PAUSE_MS, UNAUTHENTICATED_RATE,
    },
    shard::{ShardRef, ShardState, output::Writer},
    shared::{ConnectionId, Port, Shared},
};
use bytes::{Buf, BytesMut};
use clockwise_wire::{
    command::Command,
    resp::{Protocol, RequestParser},
};
use std::{
    future::poll_fn,
    io,
    sync::atomic::Ordering::Relaxed,
    task::Poll,
    time::{Duration, Instant},
};
use tokio::{
    net::{TcpStream, tcp::OwnedReadHalf},
    task::{spawn_local, yield_now},
    time::{sleep, timeout},
};

/// What the task does next.
enum NextStep {
    /// There is no complete command left.
    Read,
    /// Nothing more starts for now; a command may be held.
    Wait(Option<Held>),
    /// There are more commands, but it is the turn of other connections.
    Yield,
    /// The connection ends.
    Close,
}

/// A command that may not start yet, with about how much memory it holds, in bytes.
type Held = (Command, usize);

/// The session of a new connection.
pub(super) fn new_session(shared: &Shared) -> Session {
    let settings = &shared.settings;
    Session {
        protocol: Protocol::Resp2,
        authenticated: settings.password.is_none(),
        name: Vec::new(),
        library: Vec::new(),
        library_version: Vec::new(),
        read: settings.read_level,
        write: settings.write_level,
        timeout_ms: settings.timeout_ms,
        transaction: None,
        watched: Default::default(),
        silence: Default::default(),
    }
}

/// Adds an accepted connection to this shard.
pub(crate) fn welcome(shard: &ShardRef, stream: std::net::TcpStream, port: Port) {
    let prepared = TcpStream::from_std(stream).and_then(|stream| Ok((stream.peer_addr()?, stream)));
    let Ok((remote, stream)) = prepared else {
        // The client has already disconnected.
        shard.borrow().shared.clients.fetch_sub(1, Relaxed);
        return;
    };
    let (reader, writer) = stream.into_split();
    let key = {
        let mut state = shard.borrow_mut();
        let id = state.shared.next_client();
        let session = new_session(&state.shared);
        let client = Connection::new(id, port, remote, writer, session, state.shared.map_number());
        let key = state.connections.insert(client);
        state.metrics.clients.set(state.connections.len() as u64);
        key
    };
    spawn_local(serve(shard.clone(), key, reader));
}

async fn serve(shard: ShardRef, connection: ConnectionId, reader: OwnedReadHalf) {
    let mut is_known = shard.borrow().shared.settings.password.is_none();
    let mut parser = RequestParser::new(is_known);
    let mut input = ClientInput::new(reader);
    let (mut held, mut owed) = (None, Duration::ZERO);
    let (mut unknown, mut came, mut expected) = (0, 0, 0);
    loop {
        let mut turn = Turn::new(is_known, shard.borrow().connections.len(), expected);
        let next = work(&shard, connection, &mut parser, &mut input.buffer, held.take(), &mut turn);
        (is_known, expected) = (turn.is_known, turn.expected);
        match next {
            NextStep::Close => break,
            NextStep::Yield => {
                yield_now().await;
                shard.borrow_mut().begin();
            }
            NextStep::Wait(command) => {
                held = command;
                if wait(&shard, connection, &mut input).await.is_err() {
                    shard.borrow_mut().break_off(Writer::Client(connection));
                }
            }
            NextStep::Read => {
                if let Some(pause) = pause(&shard, connection, &mut owed, came, input.waiting()) {
                    sleep(pause).await;
                }
                if !is_known {
                    unknown += turn.commands as u64;
                    pace(&shard, turn.commands as u64, unknown).await;
                }
                if input.waiting() > INPUT_LARGE_BYTES {
                    until_it_may_read_on(&shard, connection, input.waiting()).await;
                }
                let begins = parser.is_between_commands() && input.buffer.is_empty();
                let Ok(Some(arrived)) = input.next(&shard, connection, turn.read_bytes, begins).await else {
                    break;
                };
                (came, expected) = (arrived.bytes, arrived.expected);
                shard.borrow_mut().begin();
            }
        }
    }
    input.forget();
    shard.borrow_mut().note_input(connection, 0);
    while shard.borrow().connections.get(connection).is_some_and(Connection::is_writing) {
        resumed(&shard, connection).await;
    }
    leave(&shard, connection, &mut input).await;
    let mut state = shard.borrow_mut();
    if let Some(mut client) = state.connections.remove(connection) {
        client.output.shut_down();
        state.release(&client);
    }
    state.shared.clients.fetch_sub(1, Relaxed);
    state.metrics.clients.set(state.connections.len() as u64);
}

/// Waits until the connection may go on. If the client reads nothing for a moment, its input is read meanwhile: the
/// client may start to read only after it has sent everything.
async fn wait(shard: &ShardRef, connection: ConnectionId, input: &mut ClientInput) -> io::Result<()> {
    let sends_ahead = shard.borrow().connections.get(connection).is_some_and(Connection::may_send_ahead);
    let read_ahead = async {
        sleep(Duration::from_millis(STUCK_MS)).await;
        loop {
            match input.read_ahead().await {
                Err(error) => return error,
                Ok(bytes) => {
                    let mut state = shard.borrow_mut();
                    state.metrics.client_bytes_in.add(bytes as u64);
                    state.note_input(connection, input.waiting());
                }
            }
            // A fast client could send many megabytes before the next tick closes the connections that use most.
            while shard.borrow().shared.client_memory.is_exceeded() {
                sleep(Duration::from_millis(INPUT_LOOK_MS)).await;
            }
        }
    };
    tokio::select! {
        biased;
        () = resumed(shard, connection) => {}
        error = read_ahead, if sends_ahead => return Err(error),
    }
    shard.borrow_mut().begin();
    Ok(())
}

/// Waits until the client has received the last replies, as long as it reads. Its further input is read and dropped: if
/// a socket is closed with unread bytes, the client may lose those replies.
async fn leave(shard: &ShardRef, connection: ConnectionId, input: &mut ClientInput) {
    let owed = || {
        let state = shard.borrow();
        let owed = |client: &Connection| client.replies.len() + client.output.waiting();
        let patience = |client: &Connection| if client.ended { LINGER_MS } else { DRAIN_MS };
        let client = state.connections.get(connection).filter(|client| !client.broken);
        (client.map_or(0, owed), Duration::from_millis(client.map_or(DRAIN_MS, patience)))
    };
    loop {
        let (before, patience) = owed();
        if timeout(patience, last_replies(shard, connection, input)).await.is_ok() || owed().0 >= before {
            return;
        }
    }
}

/// Ends when everything is sent and the client has closed its side.
async fn last_replies(shard: &ShardRef, connection: ConnectionId, input: &mut ClientInput) {
    let drop_input = async {
        input.drop_all().await;
        std::future::pending().await
    };
    tokio::select! {
        () = drained(shard, connection) => {}
        () = drop_input => {}
    }
    if let Some(client) = shard.borrow().connections.get(connection).filter(|client| !client.broken) {
        client.output.finish();
    }
    input.drop_all().await;
}

/// How long to wait before a connection with writes is read again.
fn pause(
    shard: &ShardRef,
    connection: ConnectionId,
    owed: &mut Duration,
    came: usize,
    input_bytes: usize,
) -> Option<Duration> {
    let mut state = shard.borrow_mut();
    state.note_input(connection, input_bytes);
    let wrote = state.connections.get_mut(connection).is_some_and(|client| std::mem::take(&mut client.wrote));
    if wrote { state.pause(SLOW_WRITES_MS, came, owed) } else { None }
}

/// Stops reading a large, incomplete command while clients use much memory, until it is the connection's turn.
async fn until_it_may_read_on(shard: &ShardRef, connection: ConnectionId, bytes: usize) {
    let began = Instant::now();
    let may = || {
        let waited = began.elapsed() > Duration::from_millis(SLOWED_MS);
        let mut state = shard.borrow_mut();
        state.begin();
        state.may_read_on(connection, bytes, waited)
    };
    while !may() {
        sleep(Duration::from_millis(INPUT_LOOK_MS)).await;
    }
}

/// Slows down a client that sends many commands without authentication. All such clients together get a limited part of
/// the shard's time.
async fn pace(shard: &ShardRef, commands: u64, all: u64) {
    if all <= UNAUTHENTICATED_COMMANDS {
        return;
    }
    let pause_us = {
        let mut state = shard.borrow_mut();
        let now_us = state.reading.mono_us;
        state.strangers_us = state.strangers_us.max(now_us) + commands * 1_000_000 / UNAUTHENTICATED_RATE;
        state.strangers_us - now_us
    };
    sleep(Duration::from_micros(pause_us.min(UNAUTHENTICATED_PAUSE_MS * 1_000))).await;
}

/// The turn of a connection, after which others go on.
struct Turn {
    /// The client is authenticated, or needs no password.
    is_known: bool,
    commands: usize,
    /// How many of the next commands were announced to the engine.
    expected: usize,
    /// The longest time that the turn may take, in microseconds.
    most_us: u64,
    /// The size of the next read after the turn.
    read_bytes: usize,
}

impl Turn {
    /// The more connections a shard has, the shorter each turn is.
    fn new(is_known: bool, connections: usize, expected: usize) -> Turn {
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

    /// Announces further commands, unless the next one is announced already.
    fn expect_next(&mut self, state: &mut ShardState, input: &[u8]) {
        let expected = if self.expected > 0 { self.expected } else { state.expect_commands(input) };
        self.expected = expected.saturating_sub(1);
    }

    /// Whether it is the turn of other connections.
    fn is_over(&self, state: &ShardState) -> bool {
        self.commands > 0
            && self.commands.is_multiple_of(TURN_COMMANDS)
            && state.shared.clock.read().mono_us > state.reading.mono_us + self.most_us
    }
}

/// Executes all complete commands, until one must wait.
fn work(
    shard: &ShardRef,
    connection: ConnectionId,
    parser: &mut RequestParser,
    input: &mut BytesMut,
    held: Option<Held>,
    turn: &mut Turn,
) -> NextStep {
    let mut state = shard.borrow_mut();
    if state.connections.get(connection).is_none_or(Connection::is_closed) {
        return NextStep::Close;
    }
    let (mut next, mut frame) = held.map_or((None, 0), |(command, frame)| (Some(command), frame));
    let mut in_transaction = true;
    // Input that cannot be parsed is answered as well, so it must be limited while the client reads nothing.
    if next.is_none() && !state.has_room(connection) {
        return NextStep::Wait(None);
    }
    loop {
        if (in_transaction || !input.is_empty()) && turn.is_over(&state) {
            return NextStep::Yield;
        }
        if next.is_none() && in_transaction {
            match state.next_due(connection) {
                Due::Next(command) => next = Some(command),
                Due::Later => return NextStep::Wait(None),
                Due::Nothing => in_transaction = false,
            }
        }
        if next.is_none() {
            turn.expect_next(&mut state, input);
            if parser.is_between_commands()
                && let Some(length) = state.answer_get(connection, input)
            {
                input.advance(length);
                turn.commands += 1;
                continue;
            }
        }
        let parsed = match next.take() {
            Some(command) => Ok(command),
            None => match parser.next(input) {
                Ok(None) => return NextStep::Read,
                Ok(Some(args)) => {
                    frame = args.frame_bytes() + args.len() * size_of::<bytes::Bytes>();
                    Command::parse(&args)
                }
                Err(error) => Err(error),
            },
        };
        turn.commands += 1;
        let command = match parsed {
            Ok(command) => command,
            Err(error) => {
                state.refuse_unparsable(connection, &error);
                match () {
                    () if error.closes() => return NextStep::Close,
                    () if !state.has_room(connection) => return NextStep::Wait(None),
                    () => continue,
                }
            }
        };
        let Some(command) = state.execute_usual(connection, command) else { continue };
        let may_authenticate = command.needs_no_authentication();
        in_transaction |= matches!(command, Command::Exec);
        state.note_following(connection, !input.is_empty());
        match state.execute(connection, command) {
            Step::Taken => {}
            Step::Held(command) => return NextStep::Wait(Some((command, frame))),
            Step::Queued(command) => state.queue(connection, command, frame),
            Step::Close => return NextStep::Close,
        }
        if may_authenticate && let Some(client) = state.connections.get(connection) {
            turn.is_known = client.session.authenticated;
            parser.set_authenticated(turn.is_known);
        }
    }
}

/// Waits until the shard says that the connection may go on.
async fn resumed(shard: &ShardRef, connection: ConnectionId) {
    let mut asked = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut asked, true) {
            // The waker was removed when it was called.
            let state = shard.borrow();
            let waits = state.connections.get(connection).is_some_and(|client| client.resume.is_some());
            return if waits { Poll::Pending } else { Poll::Ready(()) };
        }
        match shard.borrow_mut().connections.get_mut(connection) {
            Some(client) if !client.broken || client.is_writing() => client.resume = Some(cx.waker().clone()),
            _ => return Poll::Ready(()),
        }
        Poll::Pending
    })
    .await;
}

/// Waits until all replies have been sent.
async fn drained(shard: &ShardRef, connection: ConnectionId) {
    loop {
        let idle =
            shard.borrow().connections.get(connection).is_none_or(|client| client.broken || client.is_idle());
        if idle {
            return;
        }
        resumed(shard, connection).await;
    }
}
