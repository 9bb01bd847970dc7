//! Clients of queues on a simulated cluster. The wait lists and the changes are those of the real server.

use bytes::Bytes;
use clockwise_commands::{
    Call, Change, ChangeResult, Command, Dispatch, Environment, KeyProbe, Notice, Pop, PopFinding,
    PopTimeout, RunThread, Runner, Steps, WaitList, WaiterId,
};
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Level, Op, Outcome, Rejected, Request},
};
use clockwise_sim::{
    apps::{WORKS, Workload, history::Health},
    client::ClientAnswer,
    profile::RunPlan,
    server::ProcessState,
    world::World,
};
use clockwise_wire::resp::{Args, Reply};
use std::collections::BTreeMap;

/// Time between two ticks of the wait lists, in microseconds.
const TICK_US: u64 = 10_000;

/// How a command has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ending {
    Reply(Reply),
    /// Certainly not applied.
    Refused,
    /// A request for this key has ended as unknown, or its answer has died with a server.
    Doubtful(Bytes),
}

/// A blocking pop without a reply.
struct Blocked {
    server: usize,
    pop: Pop,
    waiter: WaiterId,
    /// The key of the pop that is under way.
    popping: Option<Bytes>,
}

/// Who waits for the outcome of a request.
enum Asker {
    Command(u64, Bytes),
    Turn(u64),
    /// The wait list of this server and process.
    Probe(usize, u64, KeyProbe),
}

/// A cluster with clients.
pub struct Clients {
    pub world: World,
    /// For each server: the number of its process, and the wait list of that process.
    lists: Vec<(u64, WaitList<u64>)>,
    blocked: BTreeMap<u64, Blocked>,
    requests: BTreeMap<u64, Asker>,
    /// The commands that have ended, by their numbers.
    pub ended: BTreeMap<u64, Ending>,
    pub timeout_ms: u64,
    /// How many requests were sent.
    pub sent: usize,
    numbers: u64,
    tick_us: u64,
}

impl Clients {
    pub fn new(plan: RunPlan) -> Clients {
        // With a workload, servers apply real commands. It has no clients of its own.
        let apps = Some(Workload {
            shares_slots: false,
            races: false,
            hurries: false,
            health: Health::Faults,
            weights: [0; WORKS],
        });
        let world = World::new(RunPlan { apps, clients: 0, ..plan }, false);
        let lists = world.servers.iter().map(|server| (server.process_number, WaitList::default())).collect();
        let (blocked, requests, ended) = Default::default();
        Clients {
            world,
            lists,
            blocked,
            requests,
            ended,
            timeout_ms: DEFAULT_TIMEOUT_MS,
            sent: 0,
            numbers: 0,
            tick_us: 0,
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.world.queue.now_us() / 1_000
    }

    /// Sends a write or a blocking pop to a server that runs. Returns the number of the command.
    pub fn send(&mut self, server: usize, line: &str) -> u64 {
        self.notice_deaths();
        let args = Args::from_slices(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        self.numbers += 1;
        let (number, now_ms) = (self.numbers, self.now_ms());
        if let Command::Steps(Steps::Pop(mut pop)) = Call::parse(&args).unwrap().command {
            pop.join_slots();
            let deadline_ms =
                if let PopTimeout::AfterMs(ms) = pop.timeout { Some(now_ms + ms) } else { None };
            let waiter = self.lists[server].1.add_pop(number, &pop, deadline_ms, now_ms);
            self.blocked.insert(number, Blocked { server, pop: *pop, waiter, popping: None });
            self.follow_notices();
        } else {
            let key = args.bytes(1).unwrap();
            let op = Op::Rmw { change: Change::Command(args).encode() };
            self.request(server, key.clone(), op, Asker::Command(number, key));
        }
        number
    }

    pub fn run_ms(&mut self, span_ms: u64) {
        let until_ms = self.now_ms() + span_ms;
        while self.now_ms() < until_ms {
            self.step();
        }
    }

    /// Handles the next event of the cluster.
    pub fn step(&mut self) {
        assert!(self.world.step(), "{:?}", self.world.broken);
        self.notice_deaths();
        for (server, key) in std::mem::take(&mut self.world.wakes) {
            self.lists[server].1.wake(&key);
        }
        for (ticket, answer) in std::mem::take(&mut self.world.inbox) {
            self.answered(ticket, answer);
        }
        if self.world.queue.now_us() >= self.tick_us {
            self.tick();
        }
        self.follow_notices();
    }

    fn request(&mut self, server: usize, key: Bytes, op: Op, asker: Asker) {
        self.numbers += 1;
        self.sent += 1;
        self.requests.insert(self.numbers, asker);
        let request = Request { key, op, level: Level::SLOPPY, timeout_ms: self.timeout_ms };
        self.world.send_request(server, self.numbers, request, None);
    }

    /// Ends the blocking pops of the processes that have ended.
    fn notice_deaths(&mut self) {
        for (server, host) in self.world.servers.iter().enumerate() {
            let (process_number, list) = &mut self.lists[server];
            if *process_number == host.process_number && (host.state != ProcessState::Down || list.is_empty())
            {
                continue;
            }
            (*process_number, *list) = (host.process_number, WaitList::default());
            self.blocked.retain(|number, blocked| {
                if blocked.server == server {
                    self.ended
                        .insert(*number, blocked.popping.take().map_or(Ending::Refused, Ending::Doubtful));
                }
                blocked.server != server
            });
        }
    }

    fn tick(&mut self) {
        self.tick_us = self.world.queue.now_us() + TICK_US;
        let now_ms = self.now_ms();
        for server in 0..self.lists.len() {
            if self.world.servers[server].state == ProcessState::Running {
                let (process_number, list) = &mut self.lists[server];
                list.expire(now_ms);
                let process_number = *process_number;
                for probe in list.due_probes(now_ms) {
                    let (key, op) = probe.request();
                    self.request(server, key, op, Asker::Probe(server, process_number, probe));
                }
            }
        }
    }

    fn follow_notices(&mut self) {
        for server in 0..self.lists.len() {
            for (number, notice) in self.lists[server].1.take_notices() {
                match notice {
                    Notice::Turn(key) => {
                        let blocked = self.blocked.get_mut(&number).unwrap();
                        let mut turn = Runner::of_turn(&blocked.pop, key, Environment::with_defaults(number));
                        turn.advance(0, RunThread::Shared);
                        let Some((_, Dispatch::Request(Request { key, op, .. }))) = turn.take() else {
                            panic!("a turn begins with its pop")
                        };
                        blocked.popping = Some(key.clone());
                        self.request(server, key, op, Asker::Turn(number));
                    }
                    Notice::Blocked => {}
                    Notice::TimedOut => self.end(number, Ending::Reply(Reply::NullArray)),
                    Notice::WrongType => panic!("no key of these tests changes its type"),
                }
            }
        }
    }

    fn answered(&mut self, ticket: u64, answer: ClientAnswer) {
        let outcome = match answer {
            ClientAnswer::Outcome { outcome, .. } => *outcome,
            ClientAnswer::Refused => Outcome::Rejected(Rejected::NotReady),
            _ => Outcome::Unknown { required: 2, acked: 0 },
        };
        let ending = |key| match &outcome {
            Outcome::Changed(changed) => {
                Ending::Reply(ChangeResult::decode(&changed.reply).unwrap().into_reply())
            }
            Outcome::Rejected(_) => Ending::Refused,
            _ => Ending::Doubtful(key),
        };
        let now_ms = self.now_ms();
        match self.requests.remove(&ticket).unwrap() {
            Asker::Command(number, key) => self.end(number, ending(key)),
            Asker::Turn(number) => {
                let Some(blocked) = self.blocked.get_mut(&number) else { return };
                let (finding, key) = (PopFinding::of(&outcome), blocked.popping.take().unwrap());
                self.lists[blocked.server].1.end_turn(blocked.waiter, finding, now_ms);
                if finding.is_final() {
                    self.end(number, ending(key));
                }
            }
            Asker::Probe(server, process_number, probe) if self.lists[server].0 == process_number => {
                self.lists[server].1.end_probe(probe, &outcome);
            }
            Asker::Probe(..) => {}
        }
    }

    fn end(&mut self, number: u64, ending: Ending) {
        self.blocked.remove(&number);
        self.ended.insert(number, ending);
    }
}
