//! One client connection as its shard keeps it: the session, the output, and the replies that it owes.
//!
//! The connection's task reads and parses. Everything else happens in a `Handler` and in the shard's flush.
//!
//! A connection that owes too many bytes starts no further command. Bytes that the socket has not accepted count, and
//! so do replies that wait for their turn and the expected replies of commands in flight. The size of a reply is known
//! when its command starts if this shard's copy of the key is in memory. It is estimated if the key is on disk, in
//! another shard or on another server. Replies to writes are small, so writes have a higher limit. A client that is not
//! authenticated is never owed more than a few KiB.

use super::{
    audited::AuditedCommands,
    cork::Cork,
    held::HeldCommands,
    pending::{LeadingGets, Pending, PendingWork, Ready},
    pop::PendingPop,
    reader::Reader,
    replies::ReplyQueue,
    runs::Runs,
    wait::Written,
};
use crate::{
    access::budgets::{
        ClientMemory,
        memory_accounts::{MemoryAccount, MemoryUse},
    },
    access::logins::LoginTurn,
    driver::{Admission, Driver, ReplySize},
    limits::{
        COLD_REPLY_BYTES, CONNECTION_OPERATIONS, CONNECTION_READS, CONNECTION_REPLY_BYTES,
        FOREIGN_REPLY_BYTES, INPUT_LARGE_BYTES, OUTPUT_CROWDED_BYTES, OUTPUT_HARD_BYTES, OUTPUT_SOFT_BYTES,
        PACED_REPLY_BYTES, REPLIES_AHEAD_BYTES, SMALL_REPLY_BYTES, SUBSCRIBER_OUTPUT_BYTES,
        UNAUTHENTICATED_REPLY_BYTES, UNCOUNTED_BYTES,
    },
    redis::{
        pubsub::Subscriber,
        render::ReplyKind,
        routing::{ClientMap, RoutedClient},
        session::{ConnectionLifecycle, DueTransaction, Session, Tenancy},
    },
    state::Shared,
    state::cluster::{
        map_fetches::Program,
        sentinel::{NamedMaster, event_namespace},
    },
    state::queues::{Port, Seq},
    system::transport::{Output, Transport},
};
use clockwise_commands::Call;
use clockwise_commands::{CommandSpec, position_of};
use clockwise_core::protocol::request::Level;
use clockwise_core::records::slot::Slot;
use std::{net::SocketAddr, task::Waker};

// An idle connection must stay below the threshold of memory accounting: a shard keeps its fast tick while any client is counted.
const _: () = assert!(ReplyQueue::<Pending, Ready>::EMPTY_BYTES < UNCOUNTED_BYTES / 2);

/// The state of one client connection.
#[derive(Debug)]
pub(crate) struct Connection {
    /// As in `CLIENT ID`.
    pub(crate) id: u64,
    /// The port at which the client has connected.
    pub(super) accepted_on: Port,
    /// How the connection behaves. In a namespace that is always [`Port::Plain`].
    pub(crate) port: Port,
    pub(crate) remote: SocketAddr,
    pub(crate) connected_ms: u64,
    pub(crate) session: Session,
    /// The turn of the login that is about to run.
    pub(crate) login_turn: Option<Box<LoginTurn>>,
    /// At the Sentinel port: the last answer, until the client subscribes.
    pub(crate) named_master: Option<Box<NamedMaster>>,
    /// `None` before the first read, and during each.
    pub(crate) reader: Option<Box<Reader>>,
    pub(crate) output: Output,
    pub(crate) replies: ReplyQueue<Pending, Ready>,
    /// A command over several keys that is not finished. Until then no other command starts.
    pub(crate) barrier: Option<Seq>,
    /// Set while the connection is beyond `max-connections`.
    pub(crate) is_spare: bool,
    /// Wakes the connection's task while the task waits to continue.
    pub(crate) resume: Option<Waker>,
    /// A write has started since the last read from the socket.
    pub(crate) wrote: bool,
    /// Whether the next write may start.
    pub(crate) admission: Admission,
    /// How long the next write has waited for admission, in milliseconds.
    pub(crate) waited_ms: u64,
    /// Commands that have a place in `replies`, and wait for an earlier command on their slot.
    pub(crate) held: HeldCommands,
    pub(crate) runs: Runs,
    /// The last place in the reply queue that may still start requests after the server began to stop: see [`Connection::last_begun`].
    pub(crate) begun_before_stop: Option<Seq>,
    /// The transaction that is being executed.
    pub(crate) due: Option<Box<DueTransaction>>,
    pub(crate) lifecycle: ConnectionLifecycle,
    /// Bytes that the client has sent and that are not executed yet.
    pub(crate) input: usize,
    /// When the socket last accepted bytes, in monotonic milliseconds.
    pub(crate) last_sent_ms: u64,
    /// The bytes that this connection adds to the memory total of all clients.
    pub(crate) memory: MemoryAccount,
    /// The writes that a later `WAIT` asks about.
    pub(crate) written: Written,
    /// On the cluster port: the routing map that the client may have.
    pub(crate) map: Option<ClientMap>,
    /// When the latest command started, in monotonic milliseconds.
    pub(crate) active_ms: u64,
    /// The name of the latest command.
    pub(crate) last_command: &'static str,
    /// In a namespace: the position in the table of the command that is starting.
    pub(crate) command: Option<u16>,
    pub(crate) cork: Cork,
    pub(crate) audited: AuditedCommands,
    /// Set while the connection has subscriptions, or a command about them.
    pub(crate) subscriber: Option<Box<Subscriber>>,
    /// How many places in `replies` are those of unanswered `PUBLISH` commands.
    pub(crate) publishing: usize,
    /// It has sent a script or a transaction that may publish.
    pub(crate) has_atomic_messages: std::cell::Cell<bool>,
    pub(crate) call: super::pending::CallState,
    pub(crate) leading_gets: LeadingGets,
    /// The largest recent reply, in bytes: the estimate for replies of unknown size.
    pub(super) largest_reply: usize,
}

impl Connection {
    pub(crate) fn new(
        id: u64,
        port: Port,
        remote: SocketAddr,
        transport: Transport,
        session: Session,
        shared: &Shared,
    ) -> Connection {
        Connection {
            id,
            accepted_on: port,
            port,
            remote,
            connected_ms: crate::system::clock::wall_ms(),
            session,
            login_turn: None,
            named_master: None,
            reader: None,
            output: Output::to_client(transport),
            replies: ReplyQueue::new(),
            barrier: None,
            is_spare: false,
            resume: None,
            wrote: false,
            admission: Admission::None,
            waited_ms: 0,
            held: HeldCommands::new(),
            runs: Runs::default(),
            begun_before_stop: None,
            due: None,
            lifecycle: ConnectionLifecycle::default(),
            input: 0,
            last_sent_ms: 0,
            memory: shared.client_memory.accounts.open(None),
            written: Written::default(),
            map: (port == Port::Cluster).then(|| ClientMap::new(shared.map_number())),
            active_ms: 0,
            cork: Cork::default(),
            last_command: "NULL",
            command: None,
            audited: AuditedCommands::default(),
            subscriber: None,
            publishing: 0,
            has_atomic_messages: false.into(),
            call: Default::default(),
            leading_gets: LeadingGets::NotBegun,
            largest_reply: 0,
        }
    }

    /// `RESET`. The connection has no subscriptions.
    pub(crate) fn reset(&mut self, shared: &Shared) {
        let before =
            std::mem::replace(&mut self.session, Session::new(shared, self.remote, self.accepted_on));
        self.session.login.stay_in_namespace_of(before.login);
        self.session.login.log_in_by_certificate(shared, self.output.transport());
        self.follow_namespace(shared);
    }

    /// The level of a read that arrives now. No lease answers a command of a transaction.
    #[inline]
    pub(crate) fn read_level(&self) -> Level {
        let level = self.session.read_level();
        Level {
            strict: level.strict || self.due.is_some() && self.session.database.namespace().is_some(),
            ..level
        }
    }

    /// A command starts.
    #[inline(always)]
    pub(crate) fn note_command(&mut self, spec: &'static CommandSpec, now_ms: u64) {
        (self.active_ms, self.last_command) = (now_ms, spec.name);
        if self.session.database.namespace().is_some() {
            self.command = position_of(spec);
        }
    }

    /// Gives the connection the namespace and the levels of its login. Call this after every change of the login.
    pub(crate) fn follow_namespace(&mut self, shared: &Shared) {
        let tenancy = self.session.login.tenancy();
        let namespace = match self.accepted_on {
            Port::Sentinel => event_namespace(),
            _ => tenancy.and_then(Tenancy::namespace),
        };
        self.session.database = self.session.database.within(namespace);
        if self.memory.namespace != namespace {
            shared.admin.connections.set_namespace(self.id, namespace);
            let charged = self.memory.charged();
            self.memory = shared.client_memory.accounts.open(namespace);
            self.memory.charge(charged);
        }
        let port = if tenancy.is_some() { Port::Plain } else { self.accepted_on };
        if std::mem::replace(&mut self.port, port) != port {
            self.map = (port == Port::Cluster).then(|| ClientMap::new(shared.map_number()));
        }
        self.session.follow(shared.run_time.requests());
    }

    /// Fails if the connection holds something that belongs to its present keyspace.
    pub(crate) fn check_may_change_namespace(&self) -> Result<(), &'static str> {
        let is_free = self.session.transaction.is_none()
            && self.due.is_none()
            && self.session.watched.is_empty()
            && !self.is_subscribed()
            && !self.is_tracking();
        if !is_free {
            return Err("ERR a connection cannot change its namespace during MULTI, WATCH or a subscription");
        }
        Ok(())
    }

    /// Whether the connection's budgets allow another command. `crowded`: clients use more than half of their memory limit.
    pub(crate) fn has_budget(&self, is_write: bool, crowded: bool) -> bool {
        let (places, unsent) = match () {
            () if !self.session.login.is_authenticated() => (CONNECTION_READS, UNAUTHENTICATED_REPLY_BYTES),
            () if is_write => (CONNECTION_OPERATIONS, CONNECTION_REPLY_BYTES),
            () if crowded => (CONNECTION_READS, OUTPUT_CROWDED_BYTES),
            () => (CONNECTION_READS, OUTPUT_SOFT_BYTES),
        };
        // Messages have a limit of their own, and must not keep a subscriber from unsubscribing.
        let messages = if self.is_subscribed() { SUBSCRIBER_OUTPUT_BYTES } else { 0 };
        let waiting = self.output.waiting().saturating_sub(messages);
        self.replies.len() < places
            && waiting < unsent
            && self.replies.bytes() + waiting < CONNECTION_REPLY_BYTES
    }

    /// The most bytes that the connection can take as the reply at `seq` now (rule R91).
    pub(crate) fn room_for_reply(&self, seq: Seq, memory: &ClientMemory) -> usize {
        let held = self.output.waiting() + self.replies.memory_bytes();
        match () {
            () if !memory.has_room_for_reply(&self.memory) => PACED_REPLY_BYTES,
            () if self.replies.is_first(seq) && self.output.waiting() < CONNECTION_REPLY_BYTES => usize::MAX,
            () if memory.is_crowded() => PACED_REPLY_BYTES,
            () => {
                REPLIES_AHEAD_BYTES.saturating_sub(held + self.runs.expected_bytes()).max(PACED_REPLY_BYTES)
            }
        }
    }

    /// Whether a value that was read for the reply at `seq` must be dropped, and read again later.
    #[inline]
    pub(crate) fn lacks_room(&self, seq: Seq, bytes: usize, memory: &ClientMemory) -> bool {
        bytes > PACED_REPLY_BYTES && bytes > self.room_for_reply(seq, memory)
    }

    /// Whether a reply of about this many bytes may be rendered: that depends on how much waits for the socket.
    pub(crate) fn can_render(&self, bytes: usize) -> bool {
        let most = if bytes <= SMALL_REPLY_BYTES { CONNECTION_REPLY_BYTES } else { OUTPUT_SOFT_BYTES };
        self.output.waiting() < most
    }

    /// Finishes a command with a reply of about this many bytes. Returns the reply if it may be rendered now.
    #[inline]
    pub(crate) fn finish(
        &mut self,
        seq: Seq,
        bytes: usize,
        reply: impl FnOnce(Pending) -> Ready,
    ) -> Option<Ready> {
        self.barrier.take_if(|barrier| *barrier == seq);
        let leaves = self.can_render(bytes) && self.replies.is_first(seq);
        self.replies.finish(seq, leaves, bytes, |pending| {
            if let Some(lane) = pending.lane {
                self.held.lanes.end(lane);
            }
            let mut ready = reply(pending);
            if !leaves {
                ready.detach();
            }
            ready
        })
    }

    /// Keeps the reply of a command that needed no request until its turn.
    pub(crate) fn keep(&mut self, mut ready: Ready, bytes: usize) {
        ready.detach();
        self.replies.push(ready, bytes);
    }

    /// The next reply whose turn it is, if it fits the output.
    pub(crate) fn next_reply(&mut self) -> Option<Ready> {
        let bytes = self.replies.next_bytes()?;
        if self.can_render(bytes) { self.replies.next() } else { None }
    }

    /// Whether to read commands ahead because the client does not read its replies: many clients send all their
    /// commands before they read the first reply. Never true for a client that is not authenticated.
    pub(crate) fn may_read_ahead(&self) -> bool {
        self.output.blocked && self.session.login.is_authenticated() && self.lifecycle.is_open()
    }

    /// The memory that the connection uses, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let gathered = self.runs.memory_bytes() + self.blocking_pop().map_or(0, PendingPop::memory_bytes);
        let queued = self.session.transaction.as_ref().map_or(0, |it| it.bytes)
            + self.due.as_ref().map_or(0, |it| it.bytes());
        let watched = self.session.watched.memory_bytes();
        self.output.held()
            + self.replies.memory_bytes()
            + self.held.bytes
            + gathered
            + queued
            + watched
            + self.subscriber.as_ref().map_or(0, |subscriber| subscriber.memory_bytes())
            + self.input
    }

    /// Whether an edit of the policy or a command about subscriptions has no reply yet. No other barrier has this form.
    pub(crate) fn holds_all_commands(&self) -> bool {
        let pending = self.barrier.and_then(|seq| self.replies.get(seq));
        pending.is_some_and(|pending| matches!(pending.work, PendingWork::One(ReplyKind::Done)))
    }

    /// Whether a transaction has begun and has commands that have not started.
    pub(crate) fn is_executing(&self) -> bool {
        self.due.is_some()
    }

    /// Whether the connection starts no further command.
    pub(crate) fn is_closed(&self) -> bool {
        self.lifecycle.is_closing() && !self.is_executing()
    }

    /// Whether the client has gone. One that has closed only its sending side looks the same.
    pub(crate) fn has_gone(&self) -> bool {
        !self.lifecycle.can_send() || self.output.transport().has_ended()
    }

    /// Whether a command is under way that may write in several steps. The connection is kept until the command is finished, also
    /// without its client: nobody else would complete a half-done `MSET`, `RENAME` or `FLUSHALL`. Held commands count too,
    /// because later commands have overtaken them.
    pub(crate) fn is_writing(&self) -> bool {
        self.due.is_some() || !self.held.is_empty() || self.runs.has_write() || self.blocking_pop().is_some()
    }

    /// The last place in the reply queue that the running multi-key command or transaction can take, or that a held command has.
    pub(crate) fn last_begun(&self) -> Option<Seq> {
        let of_transaction =
            self.due.as_ref().map(|due| self.replies.next_seq() + due.execution.steps_left() as Seq);
        of_transaction.or(self.barrier.max(self.held.last()).max(self.runs.open.keys().next_back().copied()))
    }

    /// Estimates the size of the reply to a request. `large` is what the recent replies of the shard suggest.
    pub(crate) fn estimate(&self, expected: ReplySize, large: usize) -> usize {
        match expected {
            ReplySize::Known(bytes) => bytes,
            ReplySize::Cold => self.largest_reply.max(large).max(COLD_REPLY_BYTES),
            ReplySize::Foreign => self.largest_reply.max(large).max(FOREIGN_REPLY_BYTES),
        }
    }

    /// Whether messages may be lost with the result of a script or transaction. In a namespace, the proposer sends them.
    pub(crate) fn results_carry_messages(&self) -> bool {
        self.has_atomic_messages.get() && self.session.database.namespace().is_none()
    }

    /// Whether the unsent output exceeds the hard limit, so that the connection must be closed.
    pub(crate) fn exceeds_output_limit(&self) -> bool {
        self.output.waiting() > OUTPUT_HARD_BYTES + self.runs.reply_bytes
    }

    /// Starts nothing more and drops all replies that are not rendered yet.
    pub(crate) fn end(&mut self) {
        self.lifecycle.drain();
        self.replies = ReplyQueue::new();
        self.held.clear();
        self.runs = Runs::default();
        self.barrier = None;
        self.due = None;
        self.session.transaction = None;
        self.input = 0;
    }

    /// Updates the estimate of reply sizes: a maximum that decays with each reply.
    #[inline]
    pub(crate) fn replied(&mut self, bytes: usize) {
        self.largest_reply = bytes.max(self.largest_reply - self.largest_reply / 8);
    }

    /// Whether no command is in flight and no reply is waiting.
    pub(crate) fn is_idle(&self) -> bool {
        self.replies.is_empty() && self.output.waiting() == 0
    }

    /// Whether a connection that is to be closed stays open for a reply. It does not for `WAIT` or a blocking pop, which may never end,
    /// except for the last turn of a pop.
    pub(crate) fn owes_last_reply(&self) -> bool {
        let barrier = self.barrier.and_then(|seq| self.replies.get(seq));
        let waits =
            barrier.is_some_and(|pending| matches!(pending.work, PendingWork::Wait(_) | PendingWork::Pop(_)));
        let is_popping = self.blocking_pop().is_some_and(PendingPop::has_last_turn);
        !self.lifecycle.is_disconnected()
            && (is_popping || self.output.waiting() > 0 || !self.replies.is_empty() && !waits)
    }

    /// Wakes the connection's task, so that it checks again whether it may go on.
    pub(crate) fn wake(&mut self) {
        if let Some(waker) = self.resume.take() {
            waker.wake();
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriber.as_ref().is_some_and(|subscriber| subscriber.is_subscribed())
    }

    #[inline]
    pub(crate) fn is_tracking(&self) -> bool {
        self.subscriber.as_ref().is_some_and(|it| it.is_tracking())
    }

    /// What the server knows about the client's routing map.
    pub(crate) fn routing(&mut self) -> RoutedClient<'_> {
        RoutedClient {
            map: self.map.as_mut(),
            program: Program::of(self.remote.ip(), &self.session.library),
            library: &self.session.library,
        }
    }

    /// The error to answer instead of executing a command, if its key has moved.
    pub(crate) fn moved(&mut self, shared: &Shared, call: &Call) -> Option<String> {
        // A transaction that has begun is finished here.
        if self.map.as_ref()?.is_settled(shared.map_number()) || self.due.is_some() {
            return None;
        }
        let slot = Slot::of_client(call.redirected_key()?);
        let is_idle = self.is_idle() && self.session.transaction.is_none() && self.session.watched.is_empty();
        self.routing().moved(shared, slot, is_idle)
    }

    /// Notes whether more input has arrived behind the command that is executed next.
    pub(crate) fn note_following(&mut self, is_followed: bool) {
        if let Some(map) = &mut self.map {
            map.is_followed = is_followed;
        }
    }

    /// Updates the counted memory of the connection.
    pub(crate) fn account(&mut self, memory: &ClientMemory) {
        let (all, old) = (self.memory_bytes(), self.memory.charged());
        let mut new = MemoryUse::default();
        if all >= UNCOUNTED_BYTES {
            // No publisher waits for a subscriber, so messages do not count as replies.
            let output = if self.is_subscribed() { 0 } else { self.output.held() };
            let sending = self.runs.expected_bytes() + if self.output.waiting() > 0 { output } else { 0 };
            let replies = output + self.replies.memory_bytes() + self.runs.memory_bytes();
            new = MemoryUse { all, sending, kept: all - replies };
        } else if old.all == 0 {
            return;
        }
        let differs = |old: usize, new: usize| old.abs_diff(new) >= UNCOUNTED_BYTES || new == 0 && old > 0;
        if differs(old.all, new.all) || differs(old.sending, new.sending) || differs(old.kept, new.kept) {
            if new.all < old.all.min(INPUT_LARGE_BYTES) && old.all > INPUT_LARGE_BYTES / 2 {
                memory.input_turn.end(self.id);
            }
            self.memory.charge(new);
        }
    }

    /// Notes how many bytes of the client's input wait to be executed.
    pub(crate) fn note_input(&mut self, memory: &ClientMemory, bytes: usize) {
        if std::mem::replace(&mut self.input, bytes).max(bytes) >= UNCOUNTED_BYTES {
            self.account(memory);
        }
    }

    /// Whether the connection may read more. In the middle of a large command or transaction it may have to wait for others.
    #[inline]
    pub(crate) fn may_keep_reading(&self, driver: &Driver) -> bool {
        self.input + self.session.transaction.as_ref().map_or(0, |it| it.bytes) <= INPUT_LARGE_BYTES
            || self.lifecycle.is_disconnected()
            || driver.shared.client_memory.may_keep_reading(self.id, &self.memory, driver.reading.now.mono_ms)
    }

    /// The connection is closed, and its turns are free.
    pub(crate) fn release(&self, memory: &ClientMemory) {
        memory.gathered(self.id);
        memory.input_turn.end(self.id);
    }

    /// The blocking pop that has no reply yet.
    #[inline]
    pub(crate) fn blocking_pop(&self) -> Option<&PendingPop> {
        match &self.replies.get(self.barrier?)?.work {
            PendingWork::Pop(pending) => Some(pending),
            _ => None,
        }
    }
}
