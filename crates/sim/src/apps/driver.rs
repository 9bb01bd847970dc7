//! Runs the calls of applications and batches: chooses servers, sends each try through a [`SimConnection`], and repeats `CW.ONCE`.

use super::{
    history::{Handed, Health},
    users::{Ending, FIRST_TICKET, GRACE_MS, ServerView, Users, send_try},
};
use crate::{
    checkers::Violation,
    client::ClientAnswer,
    clock::WALL_BASE_MS,
    connection::{RequestId, SimConnection},
    event::{Event, Queue},
    random::{chance, stream},
};
use bytes::Bytes;
use clockwise_commands::Environment;
use clockwise_core::{
    limits::{LARGE_EXTENSION_MS, RESERVATION_MS},
    protocol::request::{Level, Need, Op, Outcome, Rejected},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::collections::BTreeMap;

/// How many times at most a client sends a command with a retry token.
const TRIES: u8 = 6;
/// How long a runner sleeps, in microseconds.
const TICK_US: u64 = 10_000;

/// Where a client sends a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallRoute {
    /// To the server that it uses at present.
    Home,
    /// To any server.
    Anywhere,
    /// Over the connection of its last call, which has watched a key.
    Watching,
}

/// The Redis commands of one call.
pub struct Submission {
    /// The number of the call.
    pub call: usize,
    pub lines: Vec<String>,
    /// Whether its quorums are strict.
    pub strict: bool,
    pub route: CallRoute,
}

/// What a client knows after its tries.
#[derive(PartialEq, Debug)]
pub enum CallResult {
    /// One for each line.
    Replies(Vec<Reply>),
    /// An earlier try took effect, and its reply is not known any more.
    Applied,
    Rejected,
    Unknown,
    /// The connection broke, or the client gave up.
    Missing,
}

/// How a call was served, which no Redis reply shows.
#[derive(Clone, Copy, Default)]
pub struct CallDelivery {
    /// How often the call was sent again.
    pub repeats: u8,
    /// Of its last request.
    pub handed: Option<Handed>,
    /// Whether a stand-in has answered a read or acknowledged a plain write.
    pub by_stand_in: bool,
}

/// Chooses the calls of all clients, and keeps their history. Methods without a comment are those of [`Users`].
pub trait CallSource {
    /// Whether a call gets a timeout of a few milliseconds.
    fn is_hurried(&self, _call: usize) -> bool {
        false
    }

    /// The calls that an idle client sends together.
    fn next(&mut self, client: usize, now_us: u64, rng: &mut Rng) -> Vec<Submission>;

    /// A call has ended. `None`: the result does not fit the call.
    fn record(
        &mut self,
        call: usize,
        result: &CallResult,
        delivery: CallDelivery,
        now_us: u64,
    ) -> Option<Ending>;

    /// Whether a client has calls that wait only for its earlier ones.
    fn has_held(&self, _client: usize) -> bool {
        false
    }

    fn contended(&self) -> Vec<Slot>;
    fn begin_last_reads(&mut self);
    fn unread(&self) -> Option<usize>;
    fn judge(self, skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation>;
}

/// A command behind `CW.ONCE`. The name of its retry token consists of `made_us` and `id`.
pub fn once(line: &str, made_us: u64, id: usize, number: usize) -> String {
    let ms = WALL_BASE_MS + made_us / 1_000;
    format!("CW.ONCE {:08x}-{:04x}-7000-8000-{id:012x}:{number} {line}", ms >> 16, ms & 0xffff)
}

struct OpenCall {
    submission: Submission,
    client: usize,
    server: usize,
    connection: SimConnection,
    delivery: CallDelivery,
    may_repeat: bool,
    /// A request of this try has failed. Without that, an error is left to the source to explain.
    has_failure: bool,
    /// By ticket.
    awaited: BTreeMap<u64, AwaitedEvent>,
}

enum AwaitedEvent {
    Outcome(RequestId),
    Tick,
}

/// All clients of a run.
pub struct CallDriver<S> {
    source: S,
    health: Health,
    think_us: u64,
    rng: Rng,
    servers: Vec<ServerView>,
    /// The server of each client.
    homes: Vec<usize>,
    /// By client: the server and the connection of its last call.
    last: BTreeMap<usize, (usize, SimConnection)>,
    /// By the number of the call.
    open: BTreeMap<usize, OpenCall>,
    /// The call of each ticket.
    tickets: Vec<usize>,
    handed: u64,
    repeats: u64,
    /// The latest deadline that a large change can have given to a request.
    extended_until_us: u64,
}

impl<S: CallSource> CallDriver<S> {
    /// Clients that have not done anything yet.
    pub fn new(source: S, health: Health, seed: u64, clients: usize, servers: usize, think_us: u64) -> Self {
        let mut rng = stream(seed, "calls", 0);
        CallDriver {
            source,
            health,
            think_us,
            homes: (0..clients).map(|_| rng.usize(..servers)).collect(),
            rng,
            servers: Vec::new(),
            last: BTreeMap::new(),
            open: BTreeMap::new(),
            tickets: Vec::new(),
            handed: 0,
            repeats: 0,
            extended_until_us: 0,
        }
    }

    fn is_busy(&self, client: usize) -> bool {
        self.open.values().any(|open| open.client == client)
    }

    fn connect(&mut self, client: usize, submission: &Submission) -> (usize, SimConnection) {
        let server = match submission.route {
            CallRoute::Home => self.homes[client],
            CallRoute::Anywhere => self.rng.usize(..self.servers.len()),
            CallRoute::Watching => return self.last.remove(&client).expect("WATCH has ended"),
        };
        let mut env = Environment::with_defaults(self.rng.u64(..));
        env.read = Level { need: Need::Quorum, strict: submission.strict };
        env.write = env.read;
        // Most faults end before the default timeout.
        if self.health == Health::Faults && chance(&mut self.rng, 200) {
            env.timeout_ms = self.rng.u64(100..700);
        }
        if self.source.is_hurried(submission.call) {
            env.timeout_ms = self.rng.u64(3..12);
        }
        env.deadline_ms = Some(env.timeout_ms);
        (server, SimConnection::new(env))
    }

    fn begin_try(&mut self, mut open: OpenCall, late_us: u64, queue: &mut Queue) {
        open.submission.lines.iter().for_each(|line| open.connection.send(line));
        if self.advance(&mut open, late_us, queue).is_some() {
            unreachable!("a call needs a request: {:?}", open.submission.lines);
        }
        self.open.insert(open.submission.call, open);
    }

    fn ticket(&mut self, open: &mut OpenCall, event: AwaitedEvent) -> u64 {
        let ticket = FIRST_TICKET + self.tickets.len() as u64;
        self.tickets.push(open.submission.call);
        open.awaited.insert(ticket, event);
        ticket
    }

    /// Sends the connection's next requests. Returns the result if the try has ended.
    fn advance(&mut self, open: &mut OpenCall, late_us: u64, queue: &mut Queue) -> Option<CallResult> {
        let wall_ms = self.servers[open.server].wall_ms;
        for (id, mut request) in open.connection.advance(wall_ms) {
            // A simulated server adds its clock when the request arrives.
            if let Op::Set { expires_ms: Some(expires_ms), .. } = &mut request.op {
                *expires_ms -= wall_ms;
            }
            let ticket = self.ticket(open, AwaitedEvent::Outcome(id));
            send_try((open.client, ticket), open.server, request, late_us, queue);
        }
        if let Some(replies) = open.connection.take_replies() {
            return Some(match first_error(&replies) {
                Some(error) if error.starts_with(b"APPLIED") => CallResult::Applied,
                Some(error) if open.has_failure && error.starts_with(b"UNKNOWN") => CallResult::Unknown,
                Some(_) if open.has_failure => CallResult::Rejected,
                _ => CallResult::Replies(replies),
            });
        }
        if open.awaited.is_empty() {
            let operation = self.ticket(open, AwaitedEvent::Tick);
            queue.after(TICK_US, Event::Timeout { client: open.client, operation });
        }
        None
    }

    /// Passes an answer or a tick to the connection. Returns the result if the try has ended.
    fn deliver(
        &mut self,
        open: &mut OpenCall,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Option<CallResult> {
        let AwaitedEvent::Outcome(id) = open.awaited.remove(&ticket)? else {
            open.connection.tick();
            return self.advance(open, 0, queue);
        };
        let outcome = match answer {
            Some(ClientAnswer::Outcome { outcome, .. }) => *outcome,
            Some(ClientAnswer::Refused) => Outcome::Rejected(Rejected::NotReady),
            // Without faults a client awaits its server's verdict, which is what the checker judges.
            None if self.health == Health::Healthy && queue.now_us() < self.extended_until_us => {
                open.awaited.insert(ticket, AwaitedEvent::Outcome(id));
                let timeout = Event::Timeout { client: open.client, operation: ticket };
                queue.after(self.extended_until_us - queue.now_us(), timeout);
                return None;
            }
            _ => return Some(CallResult::Missing),
        };
        match &outcome {
            // A retry of the runner would hide this from the checker.
            Outcome::Unknown { .. } if self.health != Health::Faults => return Some(CallResult::Unknown),
            Outcome::Unknown { .. } | Outcome::Rejected(_) => open.has_failure = true,
            Outcome::Read(it) => open.delivery.by_stand_in |= it.receipt.acks.iter().any(|ack| !ack.owner),
            Outcome::Written(it) => open.delivery.by_stand_in |= it.receipt.acks.iter().any(|ack| !ack.owner),
            _ => {}
        }
        open.connection.on_outcome(id, outcome);
        self.advance(open, 0, queue)
    }
}

/// `WRONGTYPE` does not count, because it tells the state of a key.
pub fn first_error(replies: &[Reply]) -> Option<&Bytes> {
    replies.iter().find_map(|reply| match reply {
        Reply::Error(error) if !error.starts_with(b"WRONGTYPE") => Some(error),
        Reply::Array(parts) => first_error(parts),
        _ => None,
    })
}

impl<S: CallSource> Users for CallDriver<S> {
    fn contended(&self) -> Vec<Slot> {
        self.source.contended()
    }

    fn see_servers(&mut self, servers: &mut dyn Iterator<Item = ServerView>) {
        self.servers = servers.collect();
    }

    fn see_large_change(&mut self, now_us: u64) {
        self.extended_until_us = now_us + (RESERVATION_MS + LARGE_EXTENSION_MS + GRACE_MS) * 1_000;
    }

    fn wake(&mut self, client: usize, queue: &mut Queue) {
        if client >= self.homes.len() || self.is_busy(client) {
            return;
        }
        if !self.source.has_held(client) && chance(&mut self.rng, 100) {
            self.homes[client] = self.rng.usize(..self.servers.len());
        }
        let submissions = self.source.next(client, queue.now_us(), &mut self.rng);
        // Without faults a client does not retry, so that the checker sees every unknown outcome.
        let may_repeat = self.health == Health::Faults
            && matches!(&submissions[..], [only] if only.lines[0].starts_with("CW.ONCE"));
        // The commands of a pipeline arrive in their order, together or one by one.
        let gap_us = [0, 0, 300, 5_000][self.rng.usize(0..4)];
        let mut late_us = 0;
        for submission in submissions {
            let (server, connection) = self.connect(client, &submission);
            let (delivery, has_failure, awaited) = Default::default();
            let open = OpenCall {
                submission,
                client,
                server,
                connection,
                delivery,
                may_repeat,
                has_failure,
                awaited,
            };
            self.begin_try(open, late_us, queue);
            late_us += self.rng.u64(0..=gap_us);
        }
    }

    fn note_handed(&mut self, ticket: u64, process: (usize, u64)) -> u64 {
        let call = self.tickets[(ticket - FIRST_TICKET) as usize];
        self.handed += 1;
        if let Some(open) = self.open.get_mut(&call) {
            open.delivery.handed = Some(Handed { process, order: self.handed });
        }
        call as u64
    }

    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String> {
        let call = self.tickets[(ticket - FIRST_TICKET) as usize];
        let Some(mut open) = self.open.remove(&call) else { return Ok(None) };
        let result = match self.deliver(&mut open, ticket, answer, queue) {
            // After a try that may have been applied, a rejection does not prove that the call had no effect.
            Some(CallResult::Rejected) if open.delivery.repeats > 0 => CallResult::Unknown,
            Some(result) => result,
            None => {
                self.open.insert(call, open);
                return Ok(None);
            }
        };
        let client = open.client;
        let is_unclear = matches!(result, CallResult::Unknown | CallResult::Missing);
        if is_unclear || result == CallResult::Rejected {
            self.homes[client] = self.rng.usize(..self.servers.len());
        }
        if is_unclear && open.may_repeat && open.delivery.repeats + 1 < TRIES {
            self.repeats += 1;
            open.delivery.repeats += 1;
            open.has_failure = false;
            (open.server, open.connection) = self.connect(client, &open.submission);
            let late_us = self.rng.u64(0..50_000);
            self.begin_try(open, late_us, queue);
            return Ok(None);
        }
        let Some(ending) = self.source.record(call, &result, open.delivery, queue.now_us()) else {
            return Err(format!(
                "call {call} ends with {result:?}: {:.200}",
                open.submission.lines.join("; ")
            ));
        };
        self.last.insert(client, (open.server, open.connection));
        if !self.is_busy(client) {
            let goes_on =
                if self.unread().is_some() { ending == Ending::Done } else { self.source.has_held(client) };
            let think_us = if goes_on { 0 } else { self.think_us };
            queue.after(self.rng.u64(0..=think_us), Event::Wake { client });
        }
        Ok(Some(ending))
    }

    fn waits(&self) -> bool {
        !self.open.is_empty()
    }

    fn begin_last_reads(&mut self, queue: &mut Queue) {
        self.source.begin_last_reads();
        (0..self.homes.len()).for_each(|client| queue.after(0, Event::Wake { client }));
    }

    fn unread(&self) -> Option<usize> {
        self.source.unread()
    }

    fn repeats(&self) -> u64 {
        self.repeats
    }

    fn judge(self: Box<Self>, skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        self.source.judge(skew_us, note)
    }
}
