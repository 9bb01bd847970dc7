//! Runs the commands and requests of probes in the servers. A *call* is a connection with one pipeline, or a single request.

use crate::{
    commands::{
        PROBED_DATABASE, RequestId, SimConnection,
        history::{CLOSED, SentCommand},
    },
    server::{MemberState, ProcessState, ShardInput},
    world::{FIRST_PROBE_TICKET, World},
};
use bytes::Bytes;
use clockwise_commands::Environment;
use clockwise_core::{
    protocol::request::{Level, Outcome, Ticket},
    records::key::{Database, Namespace},
    records::{point::Point, slot::Slot},
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

const TICK_US: u64 = 10_000;

/// Where a pipeline runs.
#[derive(Clone, Copy, Debug)]
pub struct ProbeTarget {
    pub server: usize,
    /// `None`: the sharded keyspace.
    pub namespace: Option<Namespace>,
    pub level: Level,
    /// The first and the last slot that listings cover.
    pub slots: (Slot, Slot),
}

/// The database of probes in a keyspace.
pub(super) fn database(namespace: Option<Namespace>) -> Database {
    Database::new(PROBED_DATABASE).expect("it is below 16").within(namespace)
}

/// A hash tag of this slot.
pub(super) fn tag_of(slot: Slot) -> String {
    let mut names =
        (0..u32::MAX).map(|number| [0, 4, 8, 12, 16, 20].map(|bit| b'a' + (number >> bit & 15) as u8));
    let name = names.find(|name| Slot::of(name) == slot).expect("each slot has such a name");
    format!("{{{}}}", String::from_utf8_lossy(&name))
}

/// The members that take clients now.
pub(super) fn serving(world: &World) -> Vec<usize> {
    let serves = |at: &usize| {
        let server = &world.servers[*at];
        let is_member =
            server.member_state == MemberState::Member && world.record.member(server.number).is_some();
        is_member && server.state == ProcessState::Running && !server.is_stopping()
    };
    (0..world.servers.len()).filter(serves).collect()
}

struct OpenPipeline {
    connection: SimConnection,
    server: usize,
    process_number: u64,
    lines: Vec<String>,
    began_us: u64,
    /// The places within slots from which its listings have gone on: by hash, or by name.
    pages: BTreeSet<(Point, Option<Bytes>)>,
}

/// The calls that are under way, and the results that nobody has taken yet.
pub struct Calls {
    rng: Rng,
    /// The last number of a call or a ticket.
    number: u64,
    /// By server.
    ids: BTreeMap<usize, clockwise_commands::ConnectionIds>,
    pipelines: BTreeMap<u64, OpenPipeline>,
    /// By ticket: the pipeline, and its name for the request.
    requests: BTreeMap<u64, (u64, RequestId)>,
    tick_at_us: u64,
    /// The pipelines that have ended.
    pub replies: BTreeMap<u64, Vec<SentCommand>>,
    /// The single requests that have ended.
    pub outcomes: BTreeMap<u64, Outcome>,
}

impl Calls {
    /// No call has begun.
    pub fn new(rng: Rng) -> Calls {
        let (pipelines, requests, replies, outcomes) = Default::default();
        Calls {
            rng,
            ids: BTreeMap::new(),
            number: FIRST_PROBE_TICKET,
            pipelines,
            requests,
            tick_at_us: 0,
            replies,
            outcomes,
        }
    }

    /// Sends commands, which `; ` divides. Returns the number of the call.
    pub fn send(&mut self, world: &mut World, to: ProbeTarget, pipeline: &str) -> u64 {
        let env = Environment {
            read: to.level,
            write: to.level,
            replicas: world.record.layout().replicas(),
            server: world.servers[to.server].number,
            bug: world.plan.bug,
            ..Environment::with_defaults(self.rng.u64(..))
        };
        let mut connection = SimConnection::new(env.within(database(to.namespace)));
        connection.number = self.ids.entry(to.server).or_default().next(|| env.seed.into());
        connection.slots = to.slots;
        let lines: Vec<String> = pipeline.split("; ").map(str::to_owned).collect();
        lines.iter().for_each(|line| connection.send(line));
        self.number += 1;
        let call = self.number;
        let open = OpenPipeline {
            connection,
            server: to.server,
            process_number: world.servers[to.server].process_number,
            lines,
            began_us: world.queue.now_us(),
            pages: BTreeSet::new(),
        };
        self.pipelines.insert(call, open);
        self.advance(world, call);
        call
    }

    /// Gives a request to a running server. Returns its ticket. It gets no outcome if the process ends.
    pub fn ask(
        &mut self,
        world: &mut World,
        server: usize,
        slot: Slot,
        input: impl FnOnce(Ticket) -> ShardInput,
    ) -> u64 {
        self.number += 1;
        let input = input(Ticket(self.number));
        world.note(|| format!("s{} takes a probe: {input:?}", server + 1));
        world.drive(server, world.servers[server].shard_of(Some(slot)), input);
        self.number
    }

    /// Lets the cluster run until a call has ended, a bus has an input or a tick has passed. False if the run has broken off.
    pub fn step(&mut self, world: &mut World) -> bool {
        while world.probed.is_empty()
            && world.queue.now_us() < self.tick_at_us
            && world.buses.as_ref().is_none_or(|it| it.inputs.is_empty())
        {
            if !world.step() {
                return false;
            }
        }
        for (ticket, outcome) in take(&mut world.probed) {
            let Some((call, name)) = self.requests.remove(&ticket) else {
                self.outcomes.insert(ticket, outcome);
                continue;
            };
            if let Some(open) = self.pipelines.get_mut(&call) {
                open.connection.on_outcome(name, outcome);
                self.advance(world, call);
            }
        }
        let now_us = world.queue.now_us();
        if now_us >= self.tick_at_us {
            self.tick_at_us = now_us + TICK_US;
            // An outcome may have arrived while its server was paused.
            Vec::from_iter(self.pipelines.keys().copied())
                .into_iter()
                .for_each(|call| self.advance(world, call));
            for open in self.pipelines.values_mut() {
                if world.servers[open.server].state == ProcessState::Running {
                    open.connection.tick();
                }
            }
            Vec::from_iter(self.pipelines.keys().copied())
                .into_iter()
                .for_each(|call| self.advance(world, call));
        }
        true
    }

    /// How many pages the listings of an open call have got through.
    pub(super) fn pages(&self, call: u64) -> usize {
        self.pipelines.get(&call).map_or(0, |open| open.pages.len())
    }

    /// Closes the connections of all pipelines that have not ended.
    pub fn hang_up(&mut self) {
        self.pipelines.clear();
    }

    fn advance(&mut self, world: &mut World, call: u64) {
        let mut open = self.pipelines.remove(&call).expect("the caller has found it");
        let (host, now_us) = (&mut world.servers[open.server], world.queue.now_us());
        let replies = if host.state == ProcessState::Down
            || host.is_stopping()
            || host.process_number != open.process_number
        {
            Some(vec![Reply::Error(CLOSED.into()); open.lines.len()])
        } else if host.state == ProcessState::Paused {
            None
        } else {
            for (name, request) in open.connection.advance(host.clock.steady_ms(now_us)) {
                let attempt = open.connection.attempt_of(name);
                let ticket = self.ask(world, open.server, request.slot(), |it| {
                    ShardInput::Request(it.with_attempt(attempt), request)
                });
                self.requests.insert(Ticket(ticket).with_attempt(attempt).0, (call, name));
            }
            for (name, list) in open.connection.take_lists() {
                let after = list.names.as_ref().map(|names| names.after.clone()).filter(|it| !it.is_empty());
                if list.from.hash > 0 || after.is_some() {
                    open.pages.insert((list.from, after));
                }
                let ticket = self.ask(world, open.server, list.from.slot, |it| ShardInput::List(it, list));
                self.requests.insert(ticket, (call, name));
            }
            open.connection.take_replies()
        };
        let Some(replies) = replies else {
            self.pipelines.insert(call, open);
            return;
        };
        let commands = SentCommand::of_pipeline(&open.lines, &replies, open.began_us, now_us);
        commands
            .iter()
            .for_each(|command| world.note(|| format!("probe at s{}: {command}", open.server + 1)));
        self.replies.insert(call, commands);
    }
}
