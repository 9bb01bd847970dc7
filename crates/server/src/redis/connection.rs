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
    blocking::PendingPop,
    client_control::ClientList,
    held::HeldCommands,
    info::Report,
    login::Login,
    pubsub::Subscriber,
    reads::Reader,
    render::{ReplyKind, Verdict},
    replies::ReplyQueue,
    reply_mode::Silence,
    routing::ClientMap,
    runs::Runs,
    transaction::{DueTransaction, Transaction},
    wait::{PendingWait, Written},
};
use crate::{
    driver::{Admission, ReplySize},
    limits::{
        COLD_REPLY_BYTES, CONNECTION_OPERATIONS, CONNECTION_READS, CONNECTION_REPLY_BYTES,
        FOREIGN_REPLY_BYTES, OUTPUT_CROWDED_BYTES, OUTPUT_HARD_BYTES, OUTPUT_SOFT_BYTES, SMALL_REPLY_BYTES,
        SUBSCRIBER_OUTPUT_BYTES, UNAUTHENTICATED_REPLY_BYTES, UNCOUNTED_BYTES,
    },
    shared::{ClientDescription, Port, RequestDefaults, Seq, Shared, logins::LoginTurn},
    transport::{Output, Transport},
};
use bytes::Bytes;
use clockwise_commands::{LaneId, Metric, SessionChange, Watched, Weakening, watched_bytes};
use clockwise_core::{
    change::Entry,
    copies::detached,
    key::Database,
    request::{Level, Outcome},
    version::{Record, Value},
};
use clockwise_wire::resp::Protocol;
use std::{net::SocketAddr, task::Waker};

/// The settings of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) protocol: Protocol,
    pub(crate) login: Login,
    /// The challenge of `CW.PROVE` that the client has yet to answer.
    pub(super) challenge: Option<Box<[u8; 32]>>,
    /// The database that `SELECT` has chosen. It does not change while a barrier is running.
    pub(crate) database: Database,
    pub(crate) name: Vec<u8>,
    pub(crate) library: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    /// The level of the connection's plain reads.
    pub(crate) read: Level,
    /// The level of the connection's plain writes.
    pub(crate) write: Level,
    /// The timeout of the connection's requests, in milliseconds.
    pub(crate) timeout_ms: u64,
    /// What `CW.SESSION` has set. The rest of the levels and the timeout follows the server's settings.
    pub(super) chosen: SessionChange,
    /// The commands since `MULTI`. `None` outside of a transaction.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// What `WATCH` has read since the last `EXEC`.
    pub(crate) watched: Watched,
    /// Which replies are not sent.
    pub(crate) silence: Silence,
}

impl Session {
    /// Takes the server's defaults where the connection has not chosen.
    pub(super) fn follow(&mut self, defaults: RequestDefaults) {
        (self.read, self.write) = self.chosen.levels(defaults.read, defaults.write);
        self.timeout_ms = self.chosen.timeout_ms.unwrap_or(defaults.timeout_ms);
    }

    /// The session of a new connection.
    pub(super) fn new(shared: &Shared, remote: SocketAddr) -> Session {
        let RequestDefaults { read, write, timeout_ms } = shared.run_time.requests();
        Session {
            protocol: Protocol::Resp2,
            login: Login::new(shared, remote.ip()),
            challenge: None,
            database: Database::ZERO,
            name: Vec::new(),
            library: Vec::new(),
            library_version: Vec::new(),
            read,
            write,
            timeout_ms,
            chosen: SessionChange::default(),
            transaction: None,
            watched: Watched::default(),
            silence: Silence::default(),
        }
    }
}

// An idle connection must stay below the threshold of memory accounting: a shard keeps its fast tick while any client is counted.
const _: () = assert!(ReplyQueue::<Pending, Ready>::EMPTY_BYTES < UNCOUNTED_BYTES / 2);

/// A command that has no answer yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) metric: Metric,
    pub(crate) started_us: u64,
    /// The key, for the slow log; empty if there is none or there are several.
    pub(crate) key: Bytes,
    /// The lane that the command keeps busy until it is finished.
    pub(crate) lane: Option<LaneId>,
    pub(crate) work: PendingWork,
}

impl Pending {
    /// A command without a single key.
    pub(crate) fn new(metric: Metric, started_us: u64, work: PendingWork) -> Pending {
        Pending { metric, started_us, key: Bytes::new(), lane: None, work }
    }
}

/// What a command waits for, with the state from which its reply is made.
#[derive(Debug)]
pub(crate) enum PendingWork {
    /// One request.
    One(ReplyKind),
    /// A runner, whose answer is the reply. Also a command that is held, or is a part of a round.
    Run,
    /// The runner of a shared round, with the places of its commands.
    Round(Vec<Seq>),
    /// The waves of a transaction.
    Waves,
    /// `INFO`, which waits for the number of keys.
    Info(Option<Box<Report>>),
    /// `CLIENT LIST`.
    ClientList(Box<ClientList>),
    /// `WAIT`.
    Wait(Box<PendingWait>),
    /// `BLPOP` and its relatives.
    Pop(Box<PendingPop>),
}

/// The reply of a command that a runner has executed.
#[derive(Debug)]
pub(crate) struct Rendered {
    pub(super) bytes: Vec<u8>,
    pub(super) verdict: Verdict,
    /// How many requests have contributed to it.
    pub(super) requests: usize,
}

/// A reply that waits for its turn.
#[derive(Debug)]
pub(crate) enum Ready {
    /// To be rendered.
    One(Pending, Box<Outcome>),
    /// The value for a `GET`.
    Value(Pending, Option<Bytes>),
    /// Any other read on the fast path, with the value of its key.
    Entry(Pending, Option<Box<Entry>>),
    /// A `SET` is done.
    Done(Pending),
    /// An `EXPIRE` is done, as a part of the `SET` before it.
    ExpirySet(Pending),
    /// Rendered, and not counted yet.
    Ran(Pending, Box<Rendered>),
    /// Rendered already.
    Bytes(Vec<u8>),
}

impl Ready {
    /// Copies the values out of shared buffers, so that a reply that the client does not read keeps no other records in memory.
    fn detach(&mut self) {
        match self {
            Ready::Value(_, Some(value)) => *value = detached(value),
            Ready::Entry(_, Some(entry)) => entry.bytes = detached(&entry.bytes),
            Ready::One(_, outcome) => {
                let Outcome::Read(read) = &mut **outcome else { return };
                for version in &mut read.record.versions {
                    if let Value::Bytes(value) = &mut version.value {
                        *value = detached(value);
                    }
                }
            }
            _ => {}
        }
    }

    /// About how much memory it holds, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Ready::One(_, outcome) => outcome_bytes(outcome),
            Ready::Ran(_, reply) => reply.bytes.len(),
            Ready::Value(_, value) => value.as_ref().map_or(0, Bytes::len),
            Ready::Entry(_, entry) => entry.as_ref().map_or(0, |entry| entry.bytes.len()),
            Ready::Done(_) | Ready::ExpirySet(_) => 0,
            Ready::Bytes(bytes) => bytes.len(),
        }
    }
}

/// About how much memory an outcome holds, in bytes.
pub(crate) fn outcome_bytes(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Read(read) => record_bytes(&read.record),
        Outcome::Changed(answer) => answer.reply.len(),
        Outcome::Explained(explanation) => {
            explanation.holdings.iter().filter_map(|holding| holding.record.as_ref()).map(record_bytes).sum()
        }
        _ => 0,
    }
}

fn record_bytes(record: &Record) -> usize {
    let values = record.versions.iter().map(|version| match &version.value {
        Value::Bytes(bytes) => bytes.len(),
        Value::Freed => 0,
    });
    values.sum()
}

/// The state of one client connection.
#[derive(Debug)]
pub(crate) struct Connection {
    /// As in `CLIENT ID`.
    pub(crate) id: u64,
    pub(crate) port: Port,
    pub(crate) remote: SocketAddr,
    pub(crate) connected_ms: u64,
    pub(crate) session: Session,
    /// The turn of the login that is about to run.
    pub(super) login_turn: Option<Box<LoginTurn>>,
    /// `None` before the first read, and during each.
    pub(super) reader: Option<Box<Reader>>,
    pub(crate) output: Output,
    pub(crate) replies: ReplyQueue<Pending, Ready>,
    /// A command over several keys that is not finished. Until then no other command starts.
    pub(crate) barrier: Option<Seq>,
    /// Set while the connection is beyond `max-connections`.
    pub(super) spare: Option<crate::shared::spare::Spare>,
    /// Wakes the connection's task while the task waits to continue.
    pub(crate) resume: Option<Waker>,
    /// A write has started since the last read from the socket.
    pub(crate) wrote: bool,
    /// Whether the next write may start.
    pub(crate) admission: Admission,
    /// How long the next write has waited for admission, in milliseconds.
    pub(crate) waited_ms: u64,
    /// Commands that have a place in `replies`, and wait for an earlier command on their slot.
    pub(super) held: HeldCommands,
    pub(super) runs: Runs,
    /// The last place in the reply queue that may still start requests after the server began to stop: see [`Connection::last_begun`].
    pub(crate) begun_before_stop: Option<Seq>,
    /// The transaction that is being executed.
    pub(super) due: Option<Box<DueTransaction>>,
    /// The client has closed its socket. The commands that have arrived still run, and their replies are dropped.
    pub(super) has_hung_up: bool,
    /// The server has closed the socket. Only what has begun is finished: see [`Connection::is_writing`].
    pub(crate) broken: bool,
    /// The client was informed that the connection ends; nothing more starts.
    pub(crate) ended: bool,
    /// Bytes that the client has sent and that are not executed yet.
    pub(crate) input: usize,
    /// When the socket last accepted bytes, in monotonic milliseconds.
    pub(crate) took_ms: u64,
    /// The bytes that this connection adds to the memory total of all clients; see [`super::memory`].
    pub(crate) charged: usize,
    /// The writes that a later `WAIT` asks about.
    pub(crate) written: Written,
    /// On the cluster port: the routing map that the client may have.
    pub(super) map: Option<ClientMap>,
    /// When the latest command started, in monotonic milliseconds.
    pub(crate) active_ms: u64,
    /// The name of the latest command.
    pub(crate) last_command: &'static str,
    pub(super) audited: AuditedCommands,
    /// Set while the connection has subscriptions, or a command about them.
    pub(super) subscriber: Option<Box<Subscriber>>,
    /// How many places in `replies` are those of unanswered `PUBLISH` commands.
    pub(super) publishing: usize,
    /// The largest recent reply, in bytes: the estimate for replies of unknown size.
    largest_reply: usize,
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
            port,
            remote,
            connected_ms: crate::shared::clock::wall_ms(),
            session,
            login_turn: None,
            reader: None,
            output: Output::to_client(transport),
            replies: ReplyQueue::new(),
            barrier: None,
            spare: None,
            resume: None,
            wrote: false,
            admission: Admission::None,
            waited_ms: 0,
            held: HeldCommands::new(shared.settings.rmw),
            runs: Runs::default(),
            has_hung_up: false,
            begun_before_stop: None,
            due: None,
            broken: false,
            ended: false,
            input: 0,
            took_ms: 0,
            charged: 0,
            written: Written::default(),
            map: (port == Port::Cluster).then(|| ClientMap::new(shared.map_number())),
            active_ms: 0,
            last_command: "NULL",
            audited: AuditedCommands::default(),
            subscriber: None,
            publishing: 0,
            largest_reply: 0,
        }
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
    pub(super) fn keep(&mut self, mut ready: Ready, bytes: usize) {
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
    pub(crate) fn may_send_ahead(&self) -> bool {
        self.output.blocked
            && self.session.login.is_authenticated()
            && !self.ended
            && !self.broken
            && !self.has_hung_up
    }

    /// The memory that the connection uses, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let gathered =
            self.runs.memory_bytes() + super::blocking::pop_of(self).map_or(0, PendingPop::memory_bytes);
        let queued = self.session.transaction.as_ref().map_or(0, |it| it.bytes())
            + self.due.as_ref().map_or(0, |it| it.bytes());
        let watched = watched_bytes(&self.session.watched);
        self.output.held()
            + self.replies.memory_bytes()
            + self.held.memory_bytes()
            + gathered
            + queued
            + watched
            + self.subscriber.as_ref().map_or(0, |subscriber| subscriber.memory_bytes())
            + self.input
    }

    /// Counts the guarantees of Redis that a command of this client did not get.
    pub(super) fn record_weakenings(&self, shared: &Shared, weakenings: &[Weakening], command: &str) {
        let session = &self.session;
        let client =
            || ClientDescription::new(self.remote, &session.name, &session.library, session.login.name());
        weakenings.iter().for_each(|weakening| shared.weakenings.record(*weakening, command, client));
    }

    /// Whether an edit of the policy or a command about subscriptions has no reply yet. No other barrier has this form.
    pub(super) fn holds_all_commands(&self) -> bool {
        let pending = self.barrier.and_then(|seq| self.replies.get(seq));
        pending.is_some_and(|pending| matches!(pending.work, PendingWork::One(ReplyKind::Done)))
    }

    /// Whether a transaction has begun and has commands that have not started.
    pub(super) fn is_executing(&self) -> bool {
        self.due.is_some()
    }

    /// Whether the connection starts no further command.
    pub(super) fn is_closed(&self) -> bool {
        (self.broken || self.ended) && !self.is_executing()
    }

    /// Whether a command is under way that may write in several steps. The connection is kept until the command is finished, also
    /// without its client: nobody else would complete a half-done `MSET`, `RENAME` or `FLUSHALL`. Held commands count too,
    /// because later commands have overtaken them.
    pub(crate) fn is_writing(&self) -> bool {
        self.due.is_some()
            || !self.held.is_empty()
            || self.runs.has_write()
            || super::blocking::pop_of(self).is_some()
    }

    /// The last place in the reply queue that the running multi-key command or transaction can take, or that a held command has.
    pub(crate) fn last_begun(&self) -> Option<Seq> {
        let of_transaction =
            self.due.as_ref().map(|due| self.replies.next_seq() + due.execution.steps_left() as Seq);
        of_transaction.or(self.barrier).or(self.held.last().max(self.runs.open.keys().next_back().copied()))
    }

    /// Estimates the size of the reply to a request. `large` is the largest recent reply of the shard.
    pub(crate) fn estimate(&self, expected: ReplySize, large: usize) -> usize {
        match expected {
            ReplySize::Known(bytes) => bytes,
            ReplySize::Cold => self.largest_reply.max(COLD_REPLY_BYTES),
            ReplySize::Foreign => {
                let least = large.clamp(FOREIGN_REPLY_BYTES, COLD_REPLY_BYTES);
                self.largest_reply.max(least)
            }
        }
    }

    /// Whether the unsent output exceeds the hard limit, so that the connection must be closed.
    pub(crate) fn is_over(&self) -> bool {
        self.output.waiting() > OUTPUT_HARD_BYTES + self.runs.reply_bytes
    }

    /// Starts nothing more and drops all replies that are not rendered yet.
    pub(super) fn end(&mut self) {
        self.ended = true;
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

    /// Whether a connection that is to be closed stays open for a reply. It does not for `WAIT` or a blocking pop, which may never end.
    pub(super) fn owes_last_reply(&self) -> bool {
        let barrier = self.barrier.and_then(|seq| self.replies.get(seq));
        let waits =
            barrier.is_some_and(|pending| matches!(pending.work, PendingWork::Wait(_) | PendingWork::Pop(_)));
        !self.broken && (self.output.waiting() > 0 || !self.replies.is_empty() && !waits)
    }

    /// Wakes the connection's task, so that it checks again whether it may go on.
    pub(crate) fn wake(&mut self) {
        if let Some(waker) = self.resume.take() {
            waker.wake();
        }
    }
}
