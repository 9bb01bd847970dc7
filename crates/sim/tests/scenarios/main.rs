//! Scenarios: they test promises step by step, and replay every failure that a seed once found.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod anti_entropy;
mod blind;
mod bulk;
mod chains;
mod changes;
mod clocks;
mod commands;
mod costs;
mod databases;
mod disks;
mod dynamo;
mod epochs;
mod failover;
mod feeds;
mod flushes;
mod full;
mod gc;
mod growth;
mod hints;
mod levels;
mod locks;
mod membership;
mod messages;
mod names;
mod namespaces;
mod power;
mod progress;
mod proofs;
mod queues;
mod races;
mod rebuild;
mod resync;
mod rounds;
mod slow;
mod stalls;
mod starts;
mod stragglers;
mod time;
mod trouble;

use bytes::Bytes;
use clockwise_commands::Environment;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    limits::CLOCK_JUDGE_MS,
    membership::layout_log::LayoutChange,
    placement::layout::LayoutSpec,
    protocol::request::{Basis, Level, Need, Op, Request},
    records::version::{Kind, PrintedClock, Token, Value, Version, print_clock},
};
use clockwise_sim::{
    client::{ClientAnswer, Context},
    event::Event,
    history::{Class, End, Key, Operation, Seen, What, value_of},
    network::Cut,
    profile::RunPlan,
    server::Stop,
    world::World,
};

/// The sloppy level, which is the default of causal reads and writes.
const QUORUM: Level = Level { need: Need::Quorum, strict: false };
/// A majority of owners; reads wait for their read repair.
const STRICT: Level = Level { need: Need::Quorum, strict: true };
const ONE: Level = Level { need: Need::One, strict: false };
const ALL: Level = Level { need: Need::All, strict: true };

/// A cluster that does only what a test says. Servers are numbered 1, 2, 3.
struct Lab {
    world: World,
    key: usize,
    /// Bytes of padding in a value, after its number.
    padding: usize,
}

impl Lab {
    /// A cluster with all links up, and a key that nobody has used.
    fn new(servers: usize, bug: Bug) -> Lab {
        Lab::planned(RunPlan::quiet(servers, bug))
    }

    fn planned(plan: RunPlan) -> Lab {
        let mut lab = Lab { world: World::new(plan, false), key: 0, padding: 3 };
        lab.use_key("cart");
        lab.wait_ms(50);
        lab
    }

    /// All operations after this use this key.
    fn use_key(&mut self, name: &str) {
        let name = Bytes::copy_from_slice(name.as_bytes());
        self.world.history.keys.push(Key {
            name,
            class: Class::Mixed,
            phase: 0,
            deletes: true,
            deleted: false,
            all: false,
            dc: None,
        });
        self.key = self.world.history.keys.len() - 1;
    }

    fn wait_ms(&mut self, span_ms: u64) {
        self.world.run_for(span_ms * 1_000);
    }

    /// Sends a request and does not wait.
    fn send(&mut self, server: usize, op: Op, level: Level, context: Option<&Context>) -> u64 {
        let name = self.world.history.keys[self.key].name.clone();
        let number = self.world.begin(Operation {
            client: usize::MAX,
            key: self.key,
            what: What::Read,
            level,
            server: server - 1,
            process_number: 0,
            owner: false,
            invoked_us: self.world.queue.now_us(),
            ended_us: u64::MAX,
            end: End::Open,
        });
        let op = match op {
            Op::Set { basis, expires_ms, .. } => {
                Op::Set { basis, value: value_of(number, self.padding), expires_ms }
            }
            Op::Rmw { .. } => Op::Rmw { change: value_of(number, 0) },
            other => other,
        };
        let request = Request { key: name, op, level, timeout_ms: 500 };
        self.world.send_request(server - 1, number, request, context.map(|context| context.sealed.clone()));
        number
    }

    /// The answer to an operation, if it comes within a second.
    fn answer(&mut self, number: u64) -> Option<ClientAnswer> {
        let until_us = self.world.queue.now_us() + 1_000_000;
        loop {
            if let Some(at) = self.world.inbox.iter().position(|(answered, _)| *answered == number) {
                return Some(self.world.inbox.swap_remove(at).1);
            }
            if self.world.queue.now_us() >= until_us || !self.world.step() {
                return None;
            }
        }
    }

    fn ask(
        &mut self,
        server: usize,
        op: Op,
        level: Level,
        context: Option<&Context>,
    ) -> Option<ClientAnswer> {
        let number = self.send(server, op, level, context);
        self.answer(number)
    }

    /// `CW.SET`: returns the number of the value and the context of the reply.
    fn put(&mut self, server: usize, context: Option<&Context>) -> (u64, Context) {
        let number = self.send(server, causal(), QUORUM, context);
        match self.answer(number) {
            Some(ClientAnswer::Written { context: Some(sealed), .. }) => {
                (number, Context { sealed, direct: Vec::new() })
            }
            other => panic!("a put through s{server} ends with {other:?}"),
        }
    }

    /// `SET`: returns the number of the value.
    fn set(&mut self, server: usize, level: Level) -> u64 {
        let number = self.send(server, plain(), level, None);
        match self.answer(number) {
            Some(ClientAnswer::Written { .. }) => number,
            other => panic!("a SET through s{server} ends with {other:?}"),
        }
    }

    /// `CW.GET`: returns the versions, ordered by the number of their value, and their context.
    fn get(&mut self, server: usize, level: Level) -> (Vec<Seen>, Context) {
        match self.ask(server, Op::Get, level, None) {
            Some(ClientAnswer::Read { mut seen, context: Some(sealed) }) => {
                seen.sort_by_key(|seen| seen.value);
                (seen, Context { sealed, direct: Vec::new() })
            }
            other => panic!("a read through s{server} ends with {other:?}"),
        }
    }

    /// The numbers of the values that a read returns.
    fn values(&mut self, server: usize, level: Level) -> Vec<u64> {
        self.get(server, level).0.iter().filter_map(|seen| seen.value).collect()
    }

    /// An operator of the first server that runs changes the layout to this one. Waits until all servers that run have
    /// completed the change.
    fn change(&mut self, wanted: LayoutSpec, dead: &[usize]) {
        let runs = |server: &clockwise_sim::server::SimServer| server.process.is_some();
        let by = self.world.servers.iter().position(runs).expect("one runs");
        let on = self.world.record.epoch();
        let dead = dead.iter().map(|server| MemberNumber(*server as u32)).collect();
        self.world.change_layout(by, LayoutChange::Begin { on, wanted, dead }).expect("the change is valid");
        let done = Epoch(on.0 + 3);
        for _ in 0..600 {
            self.wait_ms(100);
            let newest = |server: &clockwise_sim::server::SimServer| {
                server.process.as_ref().is_none_or(|process| process.layout_log.newest().epoch() == done)
            };
            if self.world.servers.iter().all(newest) {
                return;
            }
        }
        panic!("the change does not end");
    }

    fn stop(&mut self, server: usize, how: Stop) {
        self.world.stop_server(server - 1, how);
    }

    /// Starts a server and waits until its links are up.
    fn start(&mut self, server: usize) {
        self.world.start_server(server - 1);
        self.wait_ms(400);
    }

    /// Cuts one direction. Frames wait until the cut is healed.
    fn cut(&mut self, from: usize, to: usize) -> u64 {
        self.world.network.cut(from - 1, to - 1, Cut::Stall)
    }

    fn heal(&mut self, from: usize, to: usize, cut: u64) {
        let (from, to) = (from - 1, to - 1);
        self.world.queue.after(0, Event::FaultEnds(clockwise_sim::event::FaultEnd::Link { from, to, cut }));
    }

    /// Sets how far a wall clock is ahead, and waits until its server has noticed.
    fn skew_ms(&mut self, server: usize, ahead_ms: i64) {
        let at_us = self.world.queue.now_us();
        self.world.servers[server - 1].clock.jump(ahead_ms * 1_000, at_us);
        self.wait_ms(CLOCK_JUDGE_MS + 10);
    }
}

/// The settings of a Redis connection at the sloppy level.
fn sloppy(seed: u64) -> Environment {
    Environment { read: QUORUM, write: QUORUM, ..Environment::with_defaults(seed) }
}

fn causal() -> Op {
    Op::Set { basis: Basis::Causal(Token::EMPTY), value: Bytes::new(), expires_ms: None }
}

fn plain() -> Op {
    Op::Set { basis: Basis::Plain, value: Bytes::new(), expires_ms: None }
}

/// The vector clock of a version as clients see it.
fn clock(seen: &Seen, threshold: usize) -> PrintedClock {
    let version = Version {
        is_found_alive: false,
        typed: false,
        dot: seen.dot,
        ctx: seen.ctx.clone(),
        time: seen.time,
        expires_ms: None,
        kind: if seen.register { Kind::Register } else { Kind::Causal },
        cmark: None,
        value: Value::Freed,
    };
    print_clock(&version, threshold, &|_| false)
}
