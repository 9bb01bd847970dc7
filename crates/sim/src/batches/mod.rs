//! Clients of batches: transactions on a few keys of one slot, and collections that are large enough for pages.
//!
//! | file | owns |
//! |---|---|
//! | `tasks` | what a client does next |
//! | `protocol`, `registers` | the request for a task, how it is applied, and the result for an outcome |
//! | [`history`], [`checkers`] | what clients saw, and checks of what they were promised |

pub mod checkers;
pub mod history;
mod protocol;
mod registers;
mod tasks;

pub use registers::apply;

use crate::{
    apps::{Ending, FIRST_TICKET, TRIES, Users, history::Health, send_try, token_name},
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
use fastrand::Rng;
use history::{GroupCall, GroupHistory, GroupKind, KeyGroup, KeyIndex, Returned, Task};
use std::collections::BTreeMap;

/// After this many calls that were not rejected, a group gets no new work. So its history can be searched for an order.
const CALLS: usize = 100;
/// The same for calls with an unknown outcome.
const UNCLEAR: usize = 8;

/// What the clients of a run do, and what they may expect.
#[derive(Clone, Debug)]
pub struct BatchWork {
    /// What goes wrong in the cluster.
    pub health: Health,
    /// The kinds of the groups that are in use at the same time.
    pub kinds: Vec<GroupKind>,
    /// How many hash tags the groups share.
    pub tags: usize,
}

/// How much a group has been used.
#[derive(Debug, Default)]
struct GroupUse {
    calls: usize,
    unclear: usize,
    /// The calls that have added items.
    blocks: Vec<u32>,
}

/// One try of a call.
#[derive(Debug)]
struct OpenTry {
    client: usize,
    call: usize,
    /// The request, if it has a retry token.
    again: Option<Request>,
    /// The number of the try, from 1.
    count: u8,
}

/// All clients of a run. Each has one call at a time.
#[derive(Debug)]
pub struct BatchClients {
    work: BatchWork,
    rng: Rng,
    tags: Vec<String>,
    servers: usize,
    think_us: u64,
    turn_us: u64,
    clients: usize,
    history: GroupHistory,
    uses: Vec<GroupUse>,
    /// The groups in use, by turn and index into [`BatchWork::kinds`].
    current: BTreeMap<(u64, usize), usize>,
    /// By ticket.
    open: BTreeMap<u64, OpenTry>,
    /// The call of each ticket.
    tickets: Vec<usize>,
    /// After healing: the last reads that are still to do, each with its group.
    unread: Option<Vec<(usize, (KeyIndex, Task))>>,
}

impl BatchClients {
    /// Clients that have not done anything yet. Groups take turns of `turn_us`, unless that is 0.
    pub fn new(
        work: BatchWork,
        seed: u64,
        clients: usize,
        servers: usize,
        (think_us, turn_us): (u64, u64),
    ) -> Self {
        let mut rng = stream(seed, "batch clients", 0);
        BatchClients {
            tags: (0..work.tags).map(|_| format!("{{{:x}}}", rng.u32(..))).collect(),
            history: GroupHistory { health: work.health, ..GroupHistory::default() },
            work,
            rng,
            servers,
            think_us,
            turn_us,
            clients,
            uses: Vec::new(),
            current: BTreeMap::new(),
            open: BTreeMap::new(),
            tickets: Vec::new(),
            unread: None,
        }
    }

    fn any_group(&mut self, now_us: u64) -> usize {
        let turn = now_us.checked_div(self.turn_us).unwrap_or(0) % 3;
        let at = self.rng.usize(0..self.work.kinds.len());
        let is_fresh = |group: &usize| self.uses[*group].calls < CALLS && self.uses[*group].unclear < UNCLEAR;
        if let Some(group) = self.current.get(&(turn, at)).copied().filter(is_fresh) {
            return group;
        }
        let group = self.uses.len();
        let name = format!("{}g{group}", self.tags[at % self.tags.len()]);
        self.history.groups.push(KeyGroup { name, kind: self.work.kinds[at] });
        self.uses.push(GroupUse::default());
        self.current.insert((turn, at), group);
        group
    }

    fn begin(&mut self, client: usize, group: usize, (key, task): (KeyIndex, Task), queue: &mut Queue) {
        let (number, now_us) = (self.history.calls.len(), queue.now_us());
        self.uses[group].calls += 1;
        self.uses[group].blocks.extend((task == Task::Insert).then_some(number as u32));
        // A repeated pop may not tell what it has removed, so only these tasks get a token.
        let has_token = matches!(task, Task::Transaction(_) | Task::Insert | Task::Move)
            && self.unread.is_none()
            && chance(&mut self.rng, 250);
        let token = has_token.then(|| RetryToken { name: token_name(now_us, number as u64), number: 0 });
        let returned = Returned::Unknown;
        let call = GroupCall { group, key, task, invoked_us: now_us, ended_us: u64::MAX, returned };
        let group = &self.history.groups[group];
        let op = protocol::op(group, number as u32, &call, token);
        let is_hurried = self.work.health == Health::Faults && chance(&mut self.rng, 200);
        let request = Request {
            key: group.key(key),
            level: Level {
                need: Need::Quorum,
                strict: matches!(call.task, Task::Get | Task::Sibling) || self.rng.bool(),
            },
            op,
            timeout_ms: if is_hurried { self.rng.u64(100..700) } else { DEFAULT_TIMEOUT_MS },
        };
        self.history.calls.push(call);
        let again = has_token.then(|| request.clone());
        self.send(OpenTry { client, call: number, again, count: 1 }, request, 0, queue);
    }

    fn send(&mut self, attempt: OpenTry, request: Request, late_us: u64, queue: &mut Queue) {
        let ticket = FIRST_TICKET + self.tickets.len() as u64;
        send_try((attempt.client, ticket), self.rng.usize(0..self.servers), request, late_us, queue);
        self.tickets.push(attempt.call);
        self.open.insert(ticket, attempt);
    }
}

impl Users for BatchClients {
    fn contended(&self) -> Vec<Slot> {
        self.tags.iter().map(|tag| Slot::of(tag.as_bytes())).collect()
    }

    fn wake(&mut self, client: usize, queue: &mut Queue) {
        if client >= self.clients || self.open.values().any(|attempt| attempt.client == client) {
            return;
        }
        let next = match &mut self.unread {
            Some(unread) => unread.pop(),
            None => {
                let group = self.any_group(queue.now_us());
                Some((
                    group,
                    tasks::any(self.history.groups[group].kind, &self.uses[group].blocks, &mut self.rng),
                ))
            }
        };
        if let Some((group, task)) = next {
            self.begin(client, group, task, queue);
        }
    }

    fn note_handed(&mut self, ticket: u64, _: (usize, u64)) -> u64 {
        self.tickets[(ticket - FIRST_TICKET) as usize] as u64
    }

    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String> {
        let Some(attempt) = self.open.remove(&ticket) else { return Ok(None) };
        let call = &mut self.history.calls[attempt.call];
        let returned = match answer {
            Some(ClientAnswer::Outcome { outcome, wall_ms }) => protocol::returned(call, &outcome, wall_ms)?,
            Some(ClientAnswer::Refused) => Returned::Rejected,
            _ => Returned::Unknown,
        };
        // After a try that may have been applied, a rejection does not prove that the call had no effect.
        if attempt.count == 1 || returned != Returned::Rejected {
            call.returned = returned;
        }
        let ending = match call.returned {
            Returned::Rejected => Ending::Rejected,
            Returned::Unknown => Ending::Unclear,
            _ => Ending::Done,
        };
        let repeats =
            ending == Ending::Unclear && attempt.count < TRIES && self.work.health == Health::Faults;
        if let Some(request) = attempt.again.clone().filter(|_| repeats) {
            let late_us = self.rng.u64(0..50_000);
            self.send(OpenTry { count: attempt.count + 1, ..attempt }, request, late_us, queue);
            return Ok(None);
        }
        call.ended_us = queue.now_us();
        self.uses[call.group].calls -= usize::from(ending == Ending::Rejected);
        self.uses[call.group].unclear += usize::from(ending == Ending::Unclear);
        if let Some(unread) = self.unread.as_mut().filter(|_| ending != Ending::Done) {
            unread.push((call.group, (call.key, call.task.clone())));
        }
        let think_us = if self.unread.is_some() && ending == Ending::Done { 0 } else { self.think_us };
        queue.after(self.rng.u64(0..=think_us), Event::Wake { client: attempt.client });
        Ok(Some(ending))
    }

    fn waits(&self) -> bool {
        !self.open.is_empty()
    }

    fn begin_last_reads(&mut self, queue: &mut Queue) {
        let groups = self.history.groups.iter().enumerate();
        self.unread =
            Some(groups.flat_map(|(at, it)| tasks::last_reads(it.kind).map(|read| (at, read))).collect());
        (0..self.clients).for_each(|client| queue.after(0, Event::Wake { client }));
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn repeats(&self) -> u64 {
        (self.tickets.len() - self.history.calls.len()) as u64
    }

    fn judge(self: Box<Self>, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        for (number, call) in self.history.calls.iter().enumerate() {
            note(&|| format!("call {number} of {}: {call}", self.history.groups[call.group].name));
        }
        checkers::check(&self.history)
    }
}
