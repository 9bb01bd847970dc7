//! A cache: clients keep rewriting their keys, with and without an expiry, while all servers evict from copies that may be outdated.
//!
//! | file | owns |
//! |---|---|
//! | `turn` | a server's turns, and the check of how much they delete |
//! | `checker` | the check of which values disappear |

mod checker;
mod turn;

use crate::{
    apps::{Ending, FIRST_TICKET, Users, send_try},
    checkers::Violation,
    client::ClientAnswer,
    event::{Event, Queue},
    history::{value_of, writer_of},
    profile::RunPlan,
    random::{chance, stream},
    server::SimServer,
};
use bytes::Bytes;
use checker::KeyModel;
use clockwise_commands::{Change, SetReply};
use clockwise_core::{
    local::eviction::Eviction,
    protocol::request::{Basis, Level, Op, Outcome, Request},
    records::{slot::Slot, version::Version},
};
use fastrand::Rng;
use std::collections::BTreeMap;
use turn::Turns;

/// How many keys each client has.
const KEYS: usize = 8;
/// How many slots the keys are in. All are in one cell, so that every turn meets them.
const TAGS: usize = 3;
/// A time to live that is longer than any run, so that only eviction removes values.
const LONG_MS: u64 = 24 * 3_600_000;
/// The chance that a turn takes a step at a tick.
const STEP_PER_MILLE: u32 = 150;
/// The longest time that a delete waits for those before it.
const DELETE_DELAY_US: u64 = 100_000;

/// A request in flight. Keys are known by their index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CacheRequest {
    Read(usize),
    Write(usize),
    Evict { server: usize },
}

/// The clients of a run, and the eviction of its servers.
pub struct Cache {
    eviction: Eviction,
    think_us: u64,
    rng: Rng,
    /// The keys of each client follow each other.
    keys: Vec<(Bytes, KeyModel)>,
    /// For each server, the number of its process and its turns.
    turns: Vec<(u64, Turns)>,
    open: BTreeMap<u64, CacheRequest>,
    sent: u64,
    /// After healing: the keys that still need their last read.
    unread: Option<Vec<usize>>,
    evicted: u64,
    violations: Vec<Violation>,
}

impl Cache {
    pub fn new(plan: &RunPlan) -> Cache {
        let mut rng = stream(plan.seed, "cache", 0);
        let first = rng.u64(..1 << 32);
        let slot = |tag: u64| Slot::of(tag.to_string().as_bytes());
        let tags: Vec<u64> =
            (first..).filter(|tag| slot(*tag).cell() == slot(first).cell()).take(TAGS).collect();
        let key = |key| (Bytes::from(format!("{{{}}}cache-{key}", tags[key % TAGS])), KeyModel::default());
        Cache {
            eviction: plan.eviction,
            think_us: plan.think_us,
            rng,
            keys: (0..plan.clients * KEYS).map(key).collect(),
            turns: plan.shards.iter().map(|_| (0, Turns::new(slot(first)))).collect(),
            open: BTreeMap::new(),
            sent: 0,
            unread: None,
            evicted: 0,
            violations: Vec::new(),
        }
    }

    /// A write whose value is the number of the next request.
    fn write(&mut self) -> Op {
        let value = value_of(self.sent, self.rng.usize(100..400));
        if chance(&mut self.rng, 200) {
            let set =
                Change::Set { value, expiry: None, keeps_expiry: false, only_if: None, reply: SetReply::Old };
            return Op::Rmw { change: set.encode() };
        }
        let expires_ms = chance(&mut self.rng, 700).then(|| self.rng.u64(LONG_MS..2 * LONG_MS));
        Op::Set { basis: Basis::Plain, value, expires_ms }
    }

    fn send(&mut self, kind: CacheRequest, request: Request, queue: &mut Queue) {
        let (server, late_us) = match kind {
            CacheRequest::Evict { server } => (server, self.rng.u64(..DELETE_DELAY_US)),
            _ => (self.rng.usize(..self.turns.len()), 0),
        };
        self.open.insert(self.sent, kind);
        send_try((usize::MAX, FIRST_TICKET + self.sent), server, request, late_us, queue);
        self.sent += 1;
    }

    fn report(&mut self, key: Option<usize>, what: String) {
        let key = key.map(|key| String::from_utf8_lossy(&self.keys[key].0).into_owned());
        self.violations.push(Violation { checker: "eviction", key: key.unwrap_or_default(), what });
    }
}

fn value_in(version: &Version) -> Option<u64> {
    writer_of(&version.entry()?.bytes)
}

impl Users for Cache {
    fn contended(&self) -> Vec<Slot> {
        self.keys[..TAGS].iter().map(|(key, _)| Slot::of(key)).collect()
    }

    fn wake(&mut self, client: usize, queue: &mut Queue) {
        if client >= self.keys.len() / KEYS {
            return;
        }
        let (key, op) = if let Some(unread) = &mut self.unread {
            let Some(key) = unread.pop() else { return };
            (key, Op::Get)
        } else {
            (client * KEYS + self.rng.usize(..KEYS), if self.rng.bool() { Op::Get } else { self.write() })
        };
        let (kind, level) = match op {
            Op::Get => (CacheRequest::Read(key), Level::MAJORITY),
            _ => (CacheRequest::Write(key), Level::SLOPPY),
        };
        let timeout_ms = self.rng.u64(200..1_500);
        self.send(kind, Request { key: self.keys[key].0.clone(), op, level, timeout_ms }, queue);
    }

    fn on_tick(&mut self, index: usize, server: &mut SimServer, queue: &mut Queue) {
        let kind = CacheRequest::Evict { server: index };
        if !chance(&mut self.rng, STEP_PER_MILLE) || self.open.values().any(|open| *open == kind) {
            return;
        }
        if self.turns[index].0 != server.process_number {
            self.turns[index] = (server.process_number, Turns::new(Slot::of(&self.keys[0].0)));
        }
        let deletes = match self.turns[index].1.step(server, self.eviction, queue.now_us()) {
            Ok(deletes) => deletes,
            Err(what) => return self.report(None, what),
        };
        for (request, record) in deletes {
            let key = self.keys.iter().position(|(key, _)| *key == request.key).expect("a client wrote it");
            record.versions.iter().filter_map(value_in).for_each(|it| self.keys[key].1.note_chosen(it));
            if self.eviction == Eviction::Volatile && record.versions.iter().any(|it| it.expires_ms.is_none())
            {
                self.report(Some(key), "volatile chooses a value without an expiry".to_owned());
            }
            self.send(kind, request, queue);
        }
    }

    fn note_handed(&mut self, ticket: u64, _: (usize, u64)) -> u64 {
        ticket - FIRST_TICKET
    }

    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String> {
        let number = ticket - FIRST_TICKET;
        let Some(kind) = self.open.remove(&number) else { return Ok(None) };
        let is_refused = matches!(answer, Some(ClientAnswer::Refused));
        let (outcome, wall_ms) = match answer {
            Some(ClientAnswer::Outcome { outcome, wall_ms }) => (Some(*outcome), wall_ms),
            _ => (None, 0),
        };
        let ending = match &outcome {
            Some(Outcome::Rejected(_)) => Ending::Rejected,
            None if is_refused => Ending::Rejected,
            None | Some(Outcome::Unknown { .. }) => Ending::Unclear,
            Some(_) => Ending::Done,
        };
        let (CacheRequest::Read(key) | CacheRequest::Write(key)) = kind else {
            self.evicted += u64::from(matches!(outcome, Some(Outcome::Written(it)) if it.existed));
            return Ok(None);
        };
        let model = &mut self.keys[key].1;
        match (kind, outcome) {
            (CacheRequest::Read(_), Some(Outcome::Read(read))) => {
                if let Err(what) = model.check_read(read.record.plain(wall_ms).and_then(value_in)) {
                    self.report(Some(key), format!("call {number}: {what}"));
                }
            }
            (CacheRequest::Read(_), _) => self.unread.iter_mut().for_each(|unread| unread.push(key)),
            _ if ending == Ending::Rejected => {}
            (_, Some(Outcome::Written(it))) => {
                model.note_written(number, it.receipt.acks.iter().all(|ack| ack.owner))
            }
            _ => model.note_written(number, ending == Ending::Done),
        }
        queue.after(self.rng.u64(..self.think_us), Event::Wake { client: key / KEYS });
        Ok(Some(ending))
    }

    fn waits(&self) -> bool {
        !self.open.is_empty()
    }

    fn begin_last_reads(&mut self, queue: &mut Queue) {
        self.unread = Some((0..self.keys.len()).collect());
        (0..self.keys.len() / KEYS).for_each(|client| queue.after(0, Event::Wake { client }));
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn repeats(&self) -> u64 {
        0
    }

    fn evicted(&self) -> u64 {
        self.evicted
    }

    fn judge(self: Box<Self>, _skew_us: u64, _: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        self.violations
    }
}
