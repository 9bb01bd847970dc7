//! Applications: clients that use locks, counters, one-time tokens, `WATCH` and pipelines as users of Redis do.
//!
//! | file | owns |
//! |---|---|
//! | `program`, `keys` | what a client does next, and with which key |
//! | `protocol` | the Redis commands of a call, and what their replies say |
//! | `driver` | connections and retries, also for the clients of batches |
//! | `users` | how a run drives clients that keep their own history |
//! | [`history`], [`checkers`] | what clients saw, and checks of what they were promised |

pub mod checkers;
mod driver;
pub mod history;
mod keys;
mod program;
mod protocol;
mod users;

pub(crate) use driver::{CallDelivery, CallDriver, CallResult, CallRoute, CallSource, Submission, once};
pub use program::WORKS;
pub use users::Ending;
pub(crate) use users::{FIRST_TICKET, ServerView, Users, send_try};

use crate::checkers::Violation;
use clockwise_core::records::slot::Slot;
use fastrand::Rng;
use history::{Call, Command, Health, History, Reply};
use keys::KeyPools;
use program::{Naming, PlannedCall, Program};
use protocol::Form;
use std::collections::BTreeSet;

/// What the applications of a run do, and what they may expect.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// Whether some `SET`s, `GET`s and `DEL`s are commands with a second key of the slot, and so run in batches.
    pub shares_slots: bool,
    /// Whether clients only race for the mixed keys, mostly with `SET` and `GET`.
    pub races: bool,
    /// Whether some `SET`s have a deadline that a late message can miss.
    pub hurries: bool,
    /// What goes wrong in the cluster.
    pub health: Health,
    /// How often clients take a lock, count on a hot key, count on many keys, issue a token, watch a key, send a
    /// pipeline and use a mixed key.
    pub weights: [u32; WORKS],
}

/// One client.
#[derive(Debug, Default)]
struct Client {
    program: Program,
    /// The last call that it has sent.
    last: Option<usize>,
    /// Commands of its pipeline that wait for replies to earlier ones.
    held: Vec<PlannedCall>,
}

/// All applications of a run.
#[derive(Debug)]
pub struct Applications {
    workload: Workload,
    /// Whether reads and writes are strict. Only then do keys expire.
    is_strict: bool,
    clients: Vec<Client>,
    keys: KeyPools,
    calls: Vec<Call>,
    /// The calls with a second key. A process does not queue them with its `SET`s.
    batched: BTreeSet<usize>,
    /// After healing: the keys that still need their last read.
    unread: Option<Vec<usize>>,
}

impl Applications {
    /// Clients that have not done anything yet.
    pub fn new(workload: Workload, is_strict: bool, clients: usize) -> Applications {
        let clients =
            (0..clients).map(|_| Client { program: Program::new(is_strict), ..Client::default() }).collect();
        Applications {
            workload,
            is_strict,
            clients,
            keys: KeyPools::default(),
            calls: Vec::new(),
            batched: BTreeSet::new(),
            unread: None,
        }
    }

    /// Whether a ticket is that of an application.
    pub fn has(ticket: u64) -> bool {
        ticket >= FIRST_TICKET
    }

    fn begin(&mut self, client: usize, step: PlannedCall, now_us: u64) -> Submission {
        let (call, key) = (self.calls.len(), &self.keys.all[step.key]);
        let form = Form::of(step.key, key.used_as);
        let mut lines = protocol::lines(&step, form, &String::from_utf8_lossy(&key.name), call);
        match step.once {
            Some(Naming::Fresh) => lines[0] = once(&lines[0], now_us, call, 0),
            Some(Naming::Counted) => lines[0] = once(&lines[0], 0, client, call),
            None => {}
        }
        let route = match step.command {
            Command::SetIf(_) | Command::DelIf(_) if step.watches => CallRoute::Watching,
            _ if step.apart => CallRoute::Anywhere,
            _ => CallRoute::Home,
        };
        let strict = self.is_strict || self.unread.is_some();
        self.clients[client].last = Some(call);
        self.batched.extend(step.has_neighbour.then_some(call));
        self.calls.push(Call {
            client,
            key: step.key,
            command: step.command,
            strict,
            invoked_us: now_us,
            ended_us: u64::MAX,
            handed: None,
            reply: Reply::Missing,
            by_stand_in: false,
        });
        Submission { call, lines, strict, route }
    }
}

impl CallSource for Applications {
    fn next(&mut self, client: usize, now_us: u64, rng: &mut Rng) -> Vec<Submission> {
        let who = &mut self.clients[client];
        let steps = match &mut self.unread {
            Some(unread) => {
                let read = |key| PlannedCall { apart: true, ..program::step(key, Command::Get) };
                unread.pop().map(read).into_iter().collect()
            }
            None if !who.held.is_empty() => std::mem::take(&mut who.held),
            None => loop {
                let last = who.last.take().map(|number| (number as u64, &self.calls[number]));
                let mut steps = match self.workload.races {
                    true => program::race(&mut self.keys, rng),
                    false => who.program.next(last, &self.workload.weights, &mut self.keys, rng),
                };
                // The checker counts an expiry as one more call.
                let calls = |step: &PlannedCall| 1 + usize::from(step.command.ttl_ms().is_some());
                steps.retain(|step| self.keys.admit(step.key, calls(step)));
                if let [step] = &mut steps[..] {
                    step.has_neighbour = self.workload.shares_slots && !step.watches && rng.u8(..3) == 0;
                }
                if !steps.is_empty() {
                    break steps;
                }
            },
        };
        let (steps, held) = hold_back(steps);
        who.held = held;
        steps.into_iter().map(|step| self.begin(client, step, now_us)).collect()
    }

    fn record(
        &mut self,
        call: usize,
        result: &CallResult,
        delivery: CallDelivery,
        now_us: u64,
    ) -> Option<Ending> {
        let is_queued = !self.batched.contains(&call);
        let call = &mut self.calls[call];
        let form = Form::of(call.key, self.keys.all[call.key].used_as);
        call.reply = match result {
            CallResult::Replies(replies) => protocol::reply(&call.command, form, replies)?,
            CallResult::Applied => Reply::Done,
            CallResult::Rejected => Reply::Rejected,
            CallResult::Unknown => Reply::Unknown,
            CallResult::Missing => Reply::Missing,
        };
        call.ended_us = now_us;
        call.handed = delivery.handed.filter(|_| is_queued);
        call.by_stand_in = delivery.by_stand_in
            && !call.strict
            && matches!(call.command, Command::Get | Command::Set | Command::Del);
        self.keys.note(call.key, &call.reply, call.by_stand_in);
        if call.reply.is_done() {
            return Some(Ending::Done);
        }
        if let Some(unread) = &mut self.unread {
            unread.push(call.key);
        }
        Some(if call.reply.is_unclear() { Ending::Unclear } else { Ending::Rejected })
    }

    fn is_hurried(&self, call: usize) -> bool {
        self.workload.hurries && self.calls[call].command == Command::Set && call.is_multiple_of(2)
    }

    fn has_held(&self, client: usize) -> bool {
        !self.clients[client].held.is_empty()
    }

    fn contended(&self) -> Vec<Slot> {
        self.keys.contended().map(|key| Slot::of(key)).collect()
    }

    fn begin_last_reads(&mut self) {
        self.unread = Some((0..self.keys.all.len()).collect());
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn judge(self, skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        let history =
            History { keys: self.keys.all, calls: self.calls, health: self.workload.health, skew_us };
        for (number, call) in history.calls.iter().enumerate() {
            note(&|| format!("call {number} of {:?}: {call}", history.keys[call.key].name));
        }
        checkers::check(&history)
    }
}

/// Divides a pipeline as a real server does: into the commands that the shards get now, and the
/// commands that wait for replies. Each call has its own connection, so that the checkers know its times and its receipt.
fn hold_back(steps: Vec<PlannedCall>) -> (Vec<PlannedCall>, Vec<PlannedCall>) {
    let (mut now, mut held) = (Vec::<PlannedCall>::new(), Vec::<PlannedCall>::new());
    for step in steps {
        let overlaps = |other: &PlannedCall| other.command == Command::Set && step.command == Command::Set;
        let waits = held.iter().any(|other| other.key == step.key)
            || now.iter().any(|other| other.key == step.key && !overlaps(other));
        if waits && !step.apart { held.push(step) } else { now.push(step) }
    }
    (now, held)
}
