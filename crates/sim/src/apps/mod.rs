//! Applications: clients that use locks, counters, one-time tokens, `WATCH` and pipelines as users of Redis do.
//!
//! They know nothing of servers. They get the time and replies, and say what to send and when to wake them.
//!
//! | file | owns |
//! |---|---|
//! | `program`, `keys` | what a client does next, and with which key |
//! | `protocol` | the request for a command, and the reply for an outcome |
//! | `users` | how a run drives these clients, and those of batches |
//! | `collections` | the same commands for keys that hold hashes, sets, sorted sets and lists |
//! | [`history`], [`checkers`] | what clients saw, and checks of what they were promised |

pub mod checkers;
mod collections;
pub mod history;
mod keys;
mod program;
mod protocol;
mod users;

pub use program::WORKS;
pub use protocol::apply;
pub use users::Ending;
pub(crate) use users::{FIRST_TICKET, ServerView, TRIES, Users, send_try, token_name};

use crate::{
    checkers::Violation,
    client::ClientAnswer,
    event::{Event, Queue},
    random::{chance, stream},
};
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Level, Need, Request},
    records::{slot::Slot, version::RetryToken},
};
use collections::Form;
use fastrand::Rng;
use history::{Call, Command, Handed, Health, History, Reply};
use keys::KeyPools;
use program::{Naming, PlannedCall, Program};

/// What the applications of a run do, and what they may expect.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// Whether reads and writes are strict. All need a quorum.
    pub strict: bool,
    /// What goes wrong in the cluster.
    pub health: Health,
    /// Whether the run begins with servers that refuse collections.
    pub is_upgrade: bool,
    /// How often clients take a lock, count on a hot key, count on many keys, issue a token, watch a key, send a
    /// pipeline and use a mixed key.
    pub weights: [u32; WORKS],
}

/// One client.
#[derive(Debug)]
struct Client {
    rng: Rng,
    program: Program,
    /// The server of its connection.
    home: usize,
    /// The last call that it has sent.
    last: Option<u64>,
    /// Commands of its pipeline that wait for replies to earlier ones.
    held: Vec<PlannedCall>,
    /// How many of the client's calls have not ended.
    open: usize,
}

/// One try of a call.
#[derive(Debug)]
struct Try {
    call: u64,
    /// The request, if the call may be sent again.
    again: Option<Request>,
    /// The number of the try, from 1.
    count: u8,
    is_over: bool,
}

/// All applications of a run.
#[derive(Debug)]
pub struct Applications {
    workload: Workload,
    servers: usize,
    think_us: u64,
    clients: Vec<Client>,
    keys: KeyPools,
    calls: Vec<Call>,
    /// By ticket.
    tries: Vec<Try>,
    handed: u64,
    /// After healing: the keys that still need their last read.
    unread: Option<Vec<usize>>,
}

impl Applications {
    /// Clients that have not done anything yet.
    pub fn new(workload: Workload, seed: u64, clients: usize, servers: usize, think_us: u64) -> Applications {
        let client = |index| {
            let mut rng = stream(seed, "application", index as u64);
            Client {
                home: rng.usize(0..servers),
                rng,
                program: Program::default(),
                last: None,
                held: Vec::new(),
                open: 0,
            }
        };
        Applications {
            workload,
            servers,
            think_us,
            clients: (0..clients).map(client).collect(),
            keys: KeyPools::default(),
            calls: Vec::new(),
            tries: Vec::new(),
            handed: 0,
            unread: None,
        }
    }

    /// Whether a ticket is that of an application.
    pub fn has(ticket: u64) -> bool {
        ticket >= FIRST_TICKET
    }

    fn begin(&mut self, client: usize, step: PlannedCall, is_alone: bool, late_us: u64, queue: &mut Queue) {
        let PlannedCall { key, command, padding, once, apart } = step;
        let (number, now_us) = (self.calls.len() as u64, queue.now_us());
        let who = &mut self.clients[client];
        (who.last, who.open) = (Some(number), who.open + 1);
        let token = once.map(|naming| match naming {
            Naming::Fresh => RetryToken { name: token_name(now_us, number), number: 0 },
            Naming::Counted => RetryToken { name: token_name(0, client as u64), number },
        });
        let strict = self.workload.strict || self.unread.is_some();
        let is_hurried = self.workload.health == Health::Faults && chance(&mut who.rng, 200);
        let request = Request {
            key: self.keys.all[key].name.clone(),
            op: protocol::op(&command, Form::of(key, self.keys.all[key].used_as), number, padding, token),
            level: Level { need: Need::Quorum, strict },
            timeout_ms: if is_hurried { who.rng.u64(100..700) } else { DEFAULT_TIMEOUT_MS },
        };
        let server = if apart { who.rng.usize(0..self.servers) } else { who.home };
        let (invoked_us, ended_us, reply) = (now_us, u64::MAX, Reply::Missing);
        let (handed, by_stand_in) = (None, false);
        self.calls.push(Call {
            client,
            key,
            command,
            strict,
            invoked_us,
            ended_us,
            handed,
            reply,
            by_stand_in,
        });
        let again = (is_alone && token.is_some()).then(|| request.clone());
        self.send(Try { call: number, again, count: 1, is_over: false }, server, request, late_us, queue);
    }

    /// Continues a read that has found a collection in pages: the proposer reads the root and the pages together.
    fn read_pages(&mut self, number: u64, form: Form, queue: &mut Queue) {
        let call = &mut self.calls[number as usize];
        // The rejection of a second try leaves the reply as it is.
        call.reply = Reply::Rejected;
        let request = Request {
            key: self.keys.all[call.key].name.clone(),
            op: protocol::op(&Command::Look, form, number, 0, None),
            level: Level { need: Need::Quorum, strict: call.strict },
            timeout_ms: DEFAULT_TIMEOUT_MS,
        };
        let server = self.clients[call.client].home;
        self.send(Try { call: number, again: None, count: 2, is_over: false }, server, request, 0, queue);
    }

    fn send(&mut self, attempt: Try, server: usize, request: Request, late_us: u64, queue: &mut Queue) {
        let (operation, client) =
            (FIRST_TICKET + self.tries.len() as u64, self.calls[attempt.call as usize].client);
        self.tries.push(attempt);
        send_try((client, operation), server, request, late_us, queue);
    }
}

impl Users for Applications {
    fn contended(&self) -> Vec<Slot> {
        self.keys.contended().map(|key| Slot::of(key)).collect()
    }

    fn wake(&mut self, client: usize, queue: &mut Queue) {
        let Some(who) = self.clients.get_mut(client).filter(|who| who.open == 0) else { return };
        let steps = match &mut self.unread {
            Some(unread) => {
                let read =
                    |key| PlannedCall { key, command: Command::Get, padding: 0, once: None, apart: true };
                unread.pop().map(read).into_iter().collect()
            }
            None if !who.held.is_empty() => std::mem::take(&mut who.held),
            None => loop {
                if chance(&mut who.rng, 100) {
                    who.home = who.rng.usize(0..self.servers);
                }
                let last = who.last.take().map(|number| (number, &self.calls[number as usize]));
                let mut steps = who.program.next(last, &self.workload.weights, &mut self.keys, &mut who.rng);
                steps.retain(|step| self.keys.admit(step.key));
                if !steps.is_empty() {
                    break steps;
                }
            },
        };
        let (steps, held) = hold_back(steps);
        who.held = held;
        let is_alone = steps.len() == 1;
        // The commands of a pipeline arrive in their order, together or one by one.
        let gap_us = [0, 0, 300, 5_000][who.rng.usize(0..4)];
        let mut late_us = 0;
        for step in steps {
            late_us += self.clients[client].rng.u64(0..=gap_us);
            self.begin(client, step, is_alone, late_us, queue);
        }
    }

    fn note_handed(&mut self, ticket: u64, process: (usize, u64)) -> u64 {
        let attempt = &self.tries[(ticket - FIRST_TICKET) as usize];
        self.handed += 1;
        let handed = Handed { process, order: self.handed };
        self.calls[attempt.call as usize].handed = (attempt.count == 1).then_some(handed);
        attempt.call
    }

    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String> {
        let attempt = &mut self.tries[(ticket - FIRST_TICKET) as usize];
        if std::mem::replace(&mut attempt.is_over, true) {
            return Ok(None);
        }
        let (number, count, again) = (attempt.call, attempt.count, attempt.again.take());
        let call = &mut self.calls[number as usize];
        let form = Form::of(call.key, self.keys.all[call.key].used_as);
        let (reply, by_stand_in) = match answer {
            Some(ClientAnswer::Outcome { outcome, wall_ms }) if protocol::needs_pages(&outcome, wall_ms) => {
                self.read_pages(number, form, queue);
                return Ok(None);
            }
            Some(ClientAnswer::Outcome { outcome, wall_ms }) => {
                protocol::reply(&call.command, form, &outcome, wall_ms)?
            }
            Some(ClientAnswer::Refused) => (Reply::Rejected, false),
            _ => (Reply::Missing, false),
        };
        // A repeat whose answer is not known any more: during an upgrade, that answer may have been a refusal.
        let may_be_refused = self.workload.is_upgrade && count > 1 && form != Form::String;
        let reply = if may_be_refused && reply == Reply::Done { Reply::Unknown } else { reply };
        // After a try that may have been applied, a rejection does not prove that the call had no effect.
        if count == 1 || reply != Reply::Rejected {
            (call.reply, call.by_stand_in) = (reply, by_stand_in);
        }
        let who = &mut self.clients[call.client];
        if !call.reply.is_done() {
            who.home = who.rng.usize(0..self.servers);
        }
        // Without faults a client does not retry, so that the checker sees every unknown outcome.
        let repeats = call.reply.is_unclear() && count < TRIES && self.workload.health == Health::Faults;
        if let Some(request) = again.filter(|_| repeats) {
            let (server, late_us) = (who.home, who.rng.u64(0..50_000));
            call.handed = None;
            let attempt =
                Try { call: number, again: Some(request.clone()), count: count + 1, is_over: false };
            self.send(attempt, server, request, late_us, queue);
            return Ok(None);
        }
        call.ended_us = queue.now_us();
        self.keys.note(call.key, &call.reply, call.by_stand_in);
        if let Some(unread) = self.unread.as_mut().filter(|_| !call.reply.is_done()) {
            unread.push(call.key);
        }
        who.open -= 1;
        if who.open == 0 {
            let goes_on = if self.unread.is_some() { call.reply.is_done() } else { !who.held.is_empty() };
            let think_us = if goes_on { 0 } else { self.think_us };
            queue.after(who.rng.u64(0..=think_us), Event::Wake { client: call.client });
        }
        Ok(Some(match &call.reply {
            Reply::Rejected => Ending::Rejected,
            reply if reply.is_unclear() => Ending::Unclear,
            _ => Ending::Done,
        }))
    }

    fn waits(&self) -> bool {
        self.clients.iter().any(|client| client.open > 0)
    }

    fn begin_last_reads(&mut self, queue: &mut Queue) {
        self.unread = Some((0..self.keys.all.len()).collect());
        (0..self.clients.len()).for_each(|client| queue.after(0, Event::Wake { client }));
    }

    fn repeats(&self) -> u64 {
        (self.tries.len() - self.calls.len()) as u64
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn judge(self: Box<Self>, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        let history = History { keys: self.keys.all, calls: self.calls, health: self.workload.health };
        for (number, call) in history.calls.iter().enumerate() {
            note(&|| format!("call {number} of {:?}: {call}", history.keys[call.key].name));
        }
        checkers::check(&history)
    }
}

/// Divides a pipeline as a real server does: into the commands that the shards get now, and the
/// commands that wait for replies.
fn hold_back(steps: Vec<PlannedCall>) -> (Vec<PlannedCall>, Vec<PlannedCall>) {
    let (mut now, mut held) = (Vec::<PlannedCall>::new(), Vec::<PlannedCall>::new());
    for step in steps {
        let overlaps =
            |other: &PlannedCall| [other, &step].iter().all(|it| protocol::may_overlap(&it.command));
        let waits = held.iter().any(|other| other.key == step.key)
            || now.iter().any(|other| other.key == step.key && !overlaps(other));
        if waits && !step.apart { held.push(step) } else { now.push(step) }
    }
    (now, held)
}
