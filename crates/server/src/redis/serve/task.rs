//! The task of a client connection: it reads, parses commands and passes each one to the shard.
//!
//! The task stops reading while a command must wait, so that TCP applies backpressure to a client that sends faster than it is
//! served. It reads ahead only for a client that does not read its replies. After a short turn it yields to other connections. It
//! does not write to the socket. It outlives its client until a command of several steps is finished.

use super::{input::ClientInput, migration::Migrant};
use crate::state::queues::ShardMessage;
use crate::{
    access::{ClientTls, PlainClient},
    limits::{
        DRAIN_MS, INPUT_POLL_MS, LINGER_MS, READ_AHEAD_AFTER_MS, SLOW_WRITES_MS, UNAUTHENTICATED_COMMANDS,
        UNAUTHENTICATED_PAUSE_MS, UNAUTHENTICATED_RATE,
    },
    redis::{
        clients::ClientsRef,
        connection::{Connection, PortableState, TOO_MANY},
        dispatch::{NextStep, Turn, run_commands},
        requests::{Handler, blocking},
        session::{Session, Tenancy},
    },
    state::clients::directory::ConnectionPlace,
    state::queues::{ConnectionId, Port},
    system::transport::{Detached, TLS_FIRST_BYTE},
};
use bytes::BytesMut;
use clockwise_wire::resp::RequestParser;
use std::{any::Any, future::poll_fn, io, sync::Arc, task::Poll, time::Duration};
use tokio::{
    task::{spawn_local, yield_now},
    time::{sleep, timeout},
};

/// The most arguments on the Sentinel port before a login. Libraries subscribe to a dozen events with one command.
const SENTINEL_ARGUMENTS: usize = 64;
const NO_TLS: &str = "ERR this port does not speak TLS: the server has no --tls-cert-file";

/// Whether a client has begun a TLS handshake in place of a command. The parser would wait for the end of the line.
fn is_tls_handshake(parser: &RequestParser, input: &[u8]) -> bool {
    parser.is_between_commands() && input.starts_with(&[TLS_FIRST_BYTE, 3])
}

/// Adds an accepted connection to this shard.
pub(crate) fn welcome(shard: &ClientsRef, socket: Detached, port: Port) {
    let driver = shard.driver.borrow();
    let shared = &driver.shared;
    let Ok((remote, transport)) =
        socket.attach().and_then(|transport| Ok((transport.remote_address()?, transport)))
    else {
        // The client has already disconnected.
        shared.clients.release();
        return;
    };

    let Ok(is_spare) = shared.clients.demote(shared.run_time.client_limit()) else {
        transport.write_and_finish(format!("-{}\r\n", TOO_MANY).as_bytes());
        shared.metrics.refused_clients.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        shared.clients.release();
        return;
    };
    let plain_client =
        if transport.is_encrypted() { None } else { shared.tls.as_ref().map(ClientTls::count_plain_client) };
    let session = Session::new(shared, remote, port);
    let member = shared.record().and_then(|it| Some(it.by_node(shared.node)?.number.0)).unwrap_or(0);
    let mut client =
        Connection::new(shared.clients.next_id(member), port, remote, transport, session, shared);
    client.is_spare = is_spare;
    client.session.login.log_in_by_certificate(shared, client.output.transport());
    client.follow_namespace(shared);
    let (counted, transport) =
        (client.session.login.tenancy().and_then(Tenancy::client), client.output.transport());
    if counted.is_some_and(|it| !shared.admit_to_namespace(it.connected(), transport.file_number())) {
        transport.write_and_finish(format!("-{TOO_MANY}\r\n").as_bytes());
        return if is_spare { shared.clients.release_spare() } else { shared.clients.release() };
    }
    begin_task(shard, client, BytesMut::new(), plain_client);
}

/// Adds a connection that another shard has handed over.
pub(crate) fn adopt(shard: &ClientsRef, moved: Box<dyn Any + Send>) {
    let Migrant { socket, state, input, plain_client } =
        *moved.downcast().expect("only a migrant is handed over");
    let shared = &shard.driver.borrow().shared;
    match socket.and_then(Detached::attach) {
        Ok(transport) => begin_task(shard, state.into_connection(transport, shared), input, plain_client),
        Err(_) => {
            shared.admin.connections.remove(state.id);
            shared.clients.release();
        }
    }
}

fn begin_task(shard: &ClientsRef, client: Connection, input: BytesMut, plain_client: Option<PlainClient>) {
    let (driver, mut clients) = (shard.driver.borrow(), shard.borrow_mut());
    let input = ClientInput::new(client.output.transport().clone(), input);
    let (id, namespace, connection) =
        (client.id, client.session.database.namespace(), clients.connections.insert(client));
    let place = ConnectionPlace { namespace, shard: driver.id, connection: Some(connection) };
    driver.shared.admin.connections.insert(id, place);
    driver.metrics.clients.set(clients.connections.len() as u64);
    spawn_local(ConnectionTask { shard: shard.clone(), connection }.serve(input, plain_client));
}

/// The task of one connection. The connection exists until the task removes it.
struct ConnectionTask {
    shard: ClientsRef,
    connection: ConnectionId,
}

impl ConnectionTask {
    /// Borrows the connection for one step.
    fn with<T>(&self, step: impl FnOnce(&mut Handler<'_>) -> T) -> T {
        let (mut driver, mut clients) = (self.shard.driver.borrow_mut(), self.shard.borrow_mut());
        step(
            &mut clients
                .handler(&mut driver, self.connection)
                .expect("only its own task removes a connection"),
        )
    }

    /// Reads the clocks after the task has slept.
    fn begin(&self) {
        self.shard.driver.borrow_mut().begin();
    }

    fn note_input(&self, bytes: usize) {
        self.with(|handler| handler.client.note_input(&handler.driver.shared.client_memory, bytes));
    }

    async fn serve(self, mut input: ClientInput, plain_client: Option<PlainClient>) {
        self.with(|handler| {
            handler.close_if_cut_off();
            // It was accepted just before the stop.
            if handler.driver.is_stopping() {
                blocking::on_stop(handler);
            }
        });
        let shared = Arc::clone(&self.shard.driver.borrow().shared);
        while let Some(destination) = self.execute_all(&mut input).await {
            let queries = self.shard.borrow_mut().queries;
            if let Some(departure) = shared.admin.connections.begin_move(queries) {
                let migrant = Migrant::take(&self.shard, self.connection, input, plain_client);
                let (id, message) = (migrant.state.id, ShardMessage::MovedClient(Box::new(migrant)));
                return departure.post(id, destination, &shared.mailboxes, message);
            }
            yield_now().await;
            self.begin();
        }
        self.with(|handler| shared.admin.connections.remove(handler.client.id));
        self.with(|handler| handler.abandon_messages());
        self.with(blocking::abandon);
        self.with(|handler| handler.pubsub(|it| it.leave()));
        input.forget();
        self.note_input(0);
        while self.with(|handler| handler.client.is_writing()) {
            self.resumed().await;
        }
        self.linger(&mut input).await;
        // A `SUBSCRIBE` may have gone on meanwhile.
        self.with(|handler| handler.pubsub(|it| it.leave()));
        let (driver, mut clients) = (self.shard.driver.borrow(), self.shard.borrow_mut());
        let mut client =
            clients.connections.remove(self.connection).expect("only its own task removes a connection");
        client.output.shut_down();
        client.audited.abandon(&driver.shared.audit);
        client.release(&driver.shared.client_memory);
        if client.is_spare {
            driver.shared.clients.release_spare();
        } else {
            driver.shared.clients.release();
        }
        driver.metrics.clients.set(clients.connections.len() as u64);
    }

    /// Reads and executes commands until the connection ends, or should move to the returned shard.
    async fn execute_all(&self, input: &mut ClientInput) -> Option<u16> {
        let mut is_authenticated = self.with(|handler| handler.client.session.login.is_authenticated());
        let client_memory_bytes = self.shard.driver.borrow().shared.client_memory.most;
        let mut parser = RequestParser::new(is_authenticated).within_memory(client_memory_bytes);
        if self.with(|handler| handler.client.port == Port::Sentinel) {
            parser.allow_stranger_arguments(SENTINEL_ARGUMENTS);
        }
        let (mut held, mut owed) = (None, Duration::ZERO);
        let (mut unauthenticated_commands, mut read_bytes, mut prefetched) = (0, 0, 0);
        loop {
            let (next, turn) = self.with(|handler| {
                let mut turn = Turn::new(is_authenticated, handler.connections, prefetched);
                let next = match PortableState::destination(handler.client, handler.driver) {
                    Some(shard) if held.is_none() && parser.is_between_commands() && input.is_portable() => {
                        NextStep::Move(shard)
                    }
                    _ => run_commands(handler, &mut parser, &mut input.buffer, held.take(), &mut turn),
                };
                (next, turn)
            });
            (is_authenticated, prefetched) = (turn.is_known, turn.expected);
            match next {
                NextStep::Close => return None,
                NextStep::Move(shard) => return Some(shard),
                NextStep::Yield => {
                    yield_now().await;
                    self.begin();
                }
                NextStep::Wait(command) => {
                    held = command;
                    if self.wait(input).await.is_err() {
                        self.with(|handler| handler.on_hang_up());
                    }
                }
                NextStep::Read => {
                    let (pause, may_read) = self.backpressure(&mut owed, read_bytes, input.waiting());
                    if let Some(pause) = pause {
                        sleep(pause).await;
                    }
                    if !is_authenticated {
                        unauthenticated_commands += turn.commands as u64;
                        if unauthenticated_commands > UNAUTHENTICATED_COMMANDS {
                            self.throttle(turn.commands as u64).await;
                        }
                    }
                    if !may_read {
                        self.wait_for_memory().await;
                    }
                    let at_command_start = parser.is_between_commands() && input.buffer.is_empty();
                    if !at_command_start && is_tls_handshake(&parser, &input.buffer) {
                        self.with(|handler| handler.close_with_error(NO_TLS));
                        return None;
                    }
                    let arrived = input
                        .next(&self.shard, self.connection, turn.read_bytes, at_command_start)
                        .await
                        .ok()??;
                    (read_bytes, prefetched) = (arrived.bytes, arrived.prefetched);
                    self.begin();
                }
            }
        }
    }

    /// Waits until the connection may go on. If the client reads nothing for a moment, its input is read meanwhile: the
    /// client may start to read only after it has sent everything. Behind a blocking pop the input is read too, to notice its end.
    async fn wait(&self, input: &mut ClientInput) -> io::Result<()> {
        let (sends_ahead, pops) =
            self.with(|handler| (handler.client.may_read_ahead(), handler.client.blocking_pop().is_some()));
        let read_ahead = async {
            if !pops {
                sleep(Duration::from_millis(READ_AHEAD_AFTER_MS)).await;
            }
            loop {
                if pops && input.has_ended() {
                    return io::ErrorKind::UnexpectedEof.into();
                }
                match input.read_ahead().await {
                    Err(error) => return error,
                    Ok(bytes) => self.with(|handler| handler.count_input(bytes)),
                }
                self.note_input(input.waiting());
                // A fast client could send many megabytes before the next tick closes the connections that use the most memory.
                while self.with(|it| it.driver.shared.client_memory.is_exceeded(&it.client.memory)) {
                    sleep(Duration::from_millis(INPUT_POLL_MS)).await;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.resumed() => {}
            error = read_ahead, if sends_ahead || pops => return Err(error),
        }
        self.begin();
        Ok(())
    }

    /// Waits until the client has received the last replies, as long as it reads. Its further input is read and dropped: if
    /// a socket is closed with unread bytes, the client may lose those replies.
    async fn linger(&self, input: &mut ClientInput) {
        let owed = || {
            self.with(|handler| match &handler.client {
                client if client.lifecycle.is_disconnected() => (0, DRAIN_MS),
                client => (
                    client.replies.len() + client.output.waiting(),
                    if client.lifecycle.is_draining() { LINGER_MS } else { DRAIN_MS },
                ),
            })
        };
        loop {
            let (before, grace_ms) = owed();
            if timeout(Duration::from_millis(grace_ms), self.last_replies(input)).await.is_ok()
                || owed().0 >= before
            {
                return;
            }
        }
    }

    /// Ends when everything is sent and the client has closed its side.
    async fn last_replies(&self, input: &mut ClientInput) {
        let drained = async {
            while !self.with(|handler| handler.client.lifecycle.is_disconnected() || handler.client.is_idle())
            {
                self.resumed().await;
            }
        };
        let drop_input = async {
            input.drop_all().await;
            std::future::pending().await
        };
        tokio::select! {
            () = drained => {}
            () = drop_input => {}
        }
        // A refused connection does not linger: clients of other keyspaces need its place.
        if self.with(|handler| handler.client.lifecycle.is_refused()) {
            return;
        }
        self.with(|handler| {
            if !handler.client.lifecycle.is_disconnected() {
                handler.client.output.finish();
            }
        });
        input.drop_all().await;
    }

    /// How long to wait before a connection with writes is read again, and whether the memory of clients allows a read.
    fn backpressure(
        &self,
        owed: &mut Duration,
        read_bytes: usize,
        input_bytes: usize,
    ) -> (Option<Duration>, bool) {
        self.with(|handler| {
            handler.client.note_input(&handler.driver.shared.client_memory, input_bytes);
            let wrote = std::mem::take(&mut handler.client.wrote);
            let pause = if wrote {
                handler.driver.backpressure_pause(SLOW_WRITES_MS, read_bytes, owed)
            } else {
                None
            };
            (pause, handler.client.may_keep_reading(handler.driver))
        })
    }

    /// Stops reading a large, incomplete command or transaction until it is the connection's turn.
    async fn wait_for_memory(&self) {
        while !self.with(|handler| handler.client.may_keep_reading(handler.driver)) {
            sleep(Duration::from_millis(INPUT_POLL_MS)).await;
            self.begin();
        }
    }

    /// Slows down a client that sends many commands without authentication. All such clients together get a limited part of
    /// the shard's time.
    async fn throttle(&self, commands: u64) {
        let pause_us = self.with(|handler| {
            let (now_us, until_us) =
                (handler.driver.reading.mono_us, &mut handler.queues.unauthenticated_until_us);
            *until_us = now_us.max(*until_us) + commands * 1_000_000 / UNAUTHENTICATED_RATE;
            *until_us - now_us
        });
        sleep(Duration::from_micros(pause_us.min(UNAUTHENTICATED_PAUSE_MS * 1_000))).await;
    }

    /// Waits until the shard wakes the connection.
    async fn resumed(&self) {
        let mut registered = false;
        poll_fn(|cx| {
            self.with(|handler| {
                let client = &mut *handler.client;
                if !std::mem::replace(&mut registered, true) {
                    if client.lifecycle.is_disconnected() && !client.is_writing() {
                        return Poll::Ready(());
                    }
                    client.resume = Some(cx.waker().clone());
                }
                // A wake-up removes the waker.
                if client.resume.is_some() { Poll::Pending } else { Poll::Ready(()) }
            })
        })
        .await;
    }
}
