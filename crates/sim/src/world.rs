//! The whole simulated cluster: virtual time, servers, links and clients. This file has the state and dispatches each
//! event; the files of the folder handle the events.

mod api;
mod applications;
pub mod buses;
mod duties;
mod effects;
mod faults;
pub mod feeds;
mod final_checks;
mod joining;
mod layout_log;
mod leases;
mod links;
pub mod namespaces;
mod narrow;
mod overload;
mod reach;
mod retry;
mod run_clients;
mod setup;
mod sweep;
mod target_layouts;
mod unfinished;

use crate::{
    apps::{Applications, Users},
    bottleneck::Bottleneck,
    client::{Client, ClientAnswer},
    event::{Event, FaultEnd, Queue},
    history::{History, Operation},
    lasting::HungDisks,
    network::Network,
    profile::RunPlan,
    random::{span, stream},
    server::{MemberState, ProcessState, ShardInput, SimServer, Stop},
    trace::Trace,
    world::setup::{first_layout, new_server},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::{gossip::Verdict, layout_log::LayoutRecord},
    protocol::request::Outcome,
    records::slot::Slot,
    shard::LinkState,
};
use clockwise_wire::peer::cluster_tag;
use duties::Duties;
use fastrand::Rng;
use feeds::FeedConsumers;
use std::{collections::VecDeque, sync::Arc};

/// The interval between the ticks of a shard.
const TICK_US: u64 = 10_000;
/// The interval between ticks while the run only waits for time to pass.
const IDLE_TICK_US: u64 = 50_000;
/// How often a server that has lost its disk asks for a record with its new node id.
const RENEW_US: u64 = 200_000;
/// Longest time until a peer notices that a server has lost its power.
const POWER_LOSS_NOTICE_US: u64 = 1_500_000;

/// The most by which a server's last large frame arrives later than a small one.
const FLUSH_US: u64 = 10_000;

/// The tickets from here on belong to probes.
pub const FIRST_PROBE_TICKET: u64 = 1 << 48;

/// Counters of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    pub operations: u64,
    pub faults: u64,
    pub events: u64,
    pub frames: u64,
    /// Frames in the form of a batch.
    pub batches: u64,
    /// Frames that small ones may overtake.
    pub large_frames: u64,
    pub declined_offers: u64,
    pub read_repairs: u64,
    /// Read-modify-writes that clients have sent again.
    pub repeats: u64,
    /// Hints delivered by processes that ran at the end.
    pub hints: u64,
    /// Values that eviction has deleted.
    pub evicted: u64,
    pub amnesia: u64,
    /// Records collected by processes that ran at the end.
    pub collected: u64,
    pub rounds: [u64; 2],
    /// Syncs of logs that failed.
    pub syncs_failed: u64,
    /// The epoch of the newest layout at the end.
    pub epochs: u64,
    /// How many operations ended done, rejected or unknown.
    pub outcomes: [u64; 3],
}

/// The state of a run.
pub struct World {
    pub plan: RunPlan,
    pub queue: Queue,
    pub servers: Vec<SimServer>,
    pub network: Network,
    pub bottleneck: Option<Bottleneck>,
    pub clients: Vec<Client>,
    /// In profiles with applications, these take the place of `clients`.
    pub apps: Option<Box<dyn Users>>,
    pub history: History,
    /// The newest layout record that a server has begun to work under.
    pub record: Arc<LayoutRecord>,
    pub trace: Trace,
    pub stats: Stats,
    pub fault_rng: Rng,
    pub work_rng: Rng,
    pub link_rng: Rng,
    pub cluster_tag: u64,
    /// Set at the end of the run: clients stop and faults end.
    pub healing: bool,
    /// Set while the run only waits for time to pass.
    pub idle: bool,
    /// Logs are synced only when an answer waits for them. A real server treats decided writes so.
    pub syncs_on_demand: bool,
    /// Answers to requests of scenarios and of the last reads, by operation.
    pub inbox: Vec<(u64, ClientAnswer)>,
    /// The keys for which servers were woken, for scenarios with blocking pops.
    pub wakes: Vec<(usize, bytes::Bytes)>,
    /// Set by a scenario that runs the buses of a namespace.
    pub buses: Option<buses::BusPort>,
    duties: Duties,
    pub feeds: FeedConsumers,
    /// The verdicts of gossip.
    pub verdicts: Vec<LoggedVerdict>,
    /// The outcomes of the requests of [probes](crate::probes), by ticket.
    pub probed: Vec<(u64, Outcome)>,
    /// The keys of the last read-modify-writes of applications. A fault may have left proposals for them.
    pub busy_keys: VecDeque<bytes::Bytes>,
    pub overload: overload::OverloadCheck,
    /// Until then, some server extends the deadlines of new requests because of a large change.
    pub large_change_until_us: u64,
    pub leases: leases::LeaseCheck,
    reach: reach::ReachCheck,
    hung_disks: HungDisks,
    /// Whether the first fault was injected.
    has_faults: bool,
    /// Why the run cannot go on.
    pub broken: Option<String>,
    /// The first transfer that has failed its audit. The run goes on, to show whether anything is lost.
    pub mismatch: Option<String>,
}

impl World {
    /// A cluster that was just initialised. All servers start.
    pub fn new(plan: RunPlan, text: bool) -> World {
        let count = plan.shards.len();
        let mut rng = stream(plan.seed, "world", 0);
        let members = count - plan.spares;
        let layout = Arc::new(first_layout(members, &plan, &mut rng));
        let record = Arc::new(LayoutRecord::first(Arc::clone(&layout)));
        let servers: Vec<SimServer> =
            (0..count).map(|index| new_server(&plan, index, &record, &mut rng)).collect();
        let cluster_tag = cluster_tag(&layout.spec().cluster);
        let mut world = World {
            queue: Queue::default(),
            network: Network::new(count, plan.style, stream(plan.seed, "network", 0)),
            bottleneck: None,
            clients: Vec::new(),
            apps: setup::users(&plan),
            history: History::default(),
            record,
            trace: Trace::new(text),
            stats: Stats::default(),
            fault_rng: stream(plan.seed, "faults", 0),
            work_rng: stream(plan.seed, "work", 0),
            link_rng: stream(plan.seed, "links", 0),
            cluster_tag,
            healing: false,
            idle: false,
            syncs_on_demand: false,
            inbox: Vec::new(),
            wakes: Vec::new(),
            buses: None,
            duties: Default::default(),
            feeds: Default::default(),
            verdicts: Vec::new(),
            probed: Vec::new(),
            busy_keys: VecDeque::new(),
            overload: overload::OverloadCheck::new(&plan),
            large_change_until_us: 0,
            leases: leases::LeaseCheck::new(&plan),
            reach: Default::default(),
            hung_disks: HungDisks::default(),
            has_faults: false,
            broken: None,
            mismatch: None,
            servers,
            plan,
        };
        for server in 0..count {
            if server < members {
                world.start_server(server);
            }
            for peer in server + 1..count {
                world.queue.after(100, Event::Reconnect { a: server, b: peer });
            }
        }
        world
    }

    /// Starts the clients and the faults.
    pub fn populate(&mut self) {
        if self.plan.has_feeds {
            let is_from_start = stream(self.plan.seed, "feeds", 1).bool();
            FeedConsumers::add(self, None, is_from_start);
        }
        if self.apps.is_some() {
            return self.start_applications();
        }
        for index in 0..self.plan.clients {
            let rng = stream(self.plan.seed, "client", index as u64);
            self.clients.push(Client::new(rng, self.servers.len(), (index % self.plan.dcs, self.plan.dcs)));
            self.queue.after(50_000 + index as u64 * 1_000, Event::Wake { client: index });
        }
        self.begin_phase();
        self.queue.after(200_000, Event::Fault);
    }

    /// Adds a line to the trace.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        self.trace.line(self.queue.now_us(), line);
    }

    /// Handles the next event. False when there is none.
    pub fn step(&mut self) -> bool {
        if self.broken.is_some() {
            return false;
        }
        let Some(event) = self.queue.pop() else { return false };
        self.stats.events += 1;
        self.trace.number(self.queue.now_us());
        let event = match addressee(&event) {
            Some(server) => self.hung_disks.pass(server, &self.servers[server], event),
            None => Some(event),
        };
        if let Some(event) = event {
            self.happen(event);
        }
        self.leases.read(&mut self.servers, self.queue.now_us());
        true
    }

    /// Handles all events of this span of time.
    pub fn run_for(&mut self, span_us: u64) {
        let until_us = self.queue.now_us() + span_us;
        self.queue.at(until_us, Event::Wake { client: usize::MAX });
        while self.queue.now_us() < until_us && self.step() {}
    }

    fn happen(&mut self, event: Event) {
        if let Some(server) = addressee(&event)
            && self.servers[server].state == ProcessState::Paused
        {
            self.servers[server].held.push(event);
            return;
        }
        match event {
            Event::Frame { from, to, session, bytes } => self.frame_arrives(from, to, session, bytes),
            Event::Turn => narrow::next_turn(self),
            Event::Bytes { from, to } => narrow::bytes_arrive(self, from, to),
            Event::LinkDown { at, peer, session } => {
                if self.network.notice(at, peer, session) {
                    self.link_changes(at, peer, LinkState::Down);
                }
            }
            Event::Reconnect { a, b } => self.reconnect(a, b),
            Event::Request { server, operation, request, context } => {
                self.request_arrives(server, operation, *request, context);
            }
            Event::Answer { operation, answer, .. } if Applications::has(operation) => {
                self.notify_application(operation, Some(*answer));
            }
            Event::Timeout { operation, .. } if Applications::has(operation) => {
                self.notify_application(operation, None);
            }
            Event::Wake { client } if self.apps.is_some() => self.wake_application(client),
            Event::Answer { client, operation, answer } => self.answer_arrives(client, operation, *answer),
            Event::Wake { client } => self.wake(client),
            Event::Timeout { client, operation } => self.time_out(client, operation),
            Event::Tick { server, process_number } => {
                if self.alive(server, process_number) {
                    self.tick(server, process_number);
                }
            }
            Event::Synced { server, process_number } => {
                let fails = self.alive(server, process_number) && self.servers[server].sync_fails;
                let failed = fails && self.sync_failed(server);
                if !failed && self.alive(server, process_number) {
                    let synced = self.servers[server].synced();
                    self.must(server, synced);
                    self.drive_all(server, || ShardInput::Durable);
                }
            }
            Event::Job { server, process_number, job } => {
                if self.alive(server, process_number) {
                    self.job_done(server, job);
                }
            }
            Event::Acted { server, process_number, action } => {
                if self.alive(server, process_number) {
                    self.acted(server, *action);
                }
            }
            Event::Duty { server, process_number, duty, wakes } => {
                if self.alive(server, process_number) {
                    Duties::run(self, server, duty, wakes);
                }
            }
            Event::Fault => self.next_fault(),
            Event::FaultEnds(fault) => self.end_fault(fault),
        }
    }

    fn next_fault(&mut self) {
        if self.healing {
            return;
        }
        if !std::mem::replace(&mut self.has_faults, true) {
            self.inflict_lasting();
        }
        self.fault();
        let gap = span(&mut self.fault_rng, 10_000, self.plan.gap_us);
        self.queue.after(gap, Event::Fault);
    }

    fn alive(&self, server: usize, process_number: u64) -> bool {
        self.servers[server].process_number == process_number
            && self.servers[server].state != ProcessState::Down
    }

    /// Starts a server's process.
    pub fn start_server(&mut self, server: usize) {
        let at_us = self.queue.now_us();
        if self.servers[server].member_state != MemberState::Member {
            return;
        }
        if !self.may_start(server) {
            let process_number = self.servers[server].process_number;
            return self.queue.after(RENEW_US, Event::FaultEnds(FaultEnd::Start { server, process_number }));
        }
        if let Err(why) = self.servers[server].start(at_us) {
            self.broken = Some(format!("s{} does not start: {why}", server + 1));
            return;
        }
        self.process_begins(server);
        self.resume_layout_log(server);
    }

    /// A process has started.
    pub fn process_begins(&mut self, server: usize) {
        let process_number = self.servers[server].process_number;
        self.note(|| format!("s{} starts its process {process_number}", server + 1));
        self.queue.after(TICK_US, Event::Tick { server, process_number });
        FeedConsumers::hold(self, server);
        self.settle(server);
    }

    /// Ends a server's process; its links and its clients' connections break.
    pub fn stop_server(&mut self, server: usize, how: Stop) {
        // The peers of a server that stops gracefully get all its frames before they see the link close.
        let is_orderly = how == Stop::Clean && self.servers[server].is_stopping();
        let flush_us = if is_orderly { self.plan.style.delay_high_us + FLUSH_US } else { 0 };
        let open = self.servers[server].stop(how);
        for operation in self.must(server, open).unwrap_or_default() {
            let late = 1_000 + self.link_rng.u64(0..5_000);
            self.answer(late, operation, ClientAnswer::Broken);
        }
        for peer in (0..self.servers.len()).filter(|peer| *peer != server) {
            // Without power the server cannot close its connections.
            let deaf = if how == Stop::Power { POWER_LOSS_NOTICE_US } else { 10_000 };
            let late = flush_us + self.link_rng.u64(100..deaf);
            self.links().lose_link(server, peer, late);
        }
        self.network.forget(server);
        if self.servers[server].member_state == MemberState::Joins {
            self.join_again(server);
        }
    }

    /// Lets a paused process go on. It first gets the events that it has missed.
    pub fn resume(&mut self, server: usize) {
        self.servers[server].state = ProcessState::Running;
        self.servers[server].clock.thaw(self.queue.now_us());
        for event in std::mem::take(&mut self.servers[server].held) {
            self.queue.after(0, event);
        }
    }

    fn tick(&mut self, server: usize, process_number: u64) {
        let at_us = self.queue.now_us();
        self.servers[server].tick_stores(at_us);
        self.trace.number(self.servers[server].disk.files.changes());
        if let Some(apps) = self.apps.as_mut().filter(|_| !self.healing) {
            apps.on_tick(server, &mut self.servers[server], &mut self.queue);
        }
        self.servers[server].share_fitness();
        self.leases.on_tick(&mut self.servers[server]);
        self.drive_all(server, || ShardInput::Tick);
        self.overload.look_at(&self.servers[server], at_us);
        FeedConsumers::on_tick(self, server);
        self.tick_layout_log(server);
        if self.plan.turn_us > 0 && !self.healing && self.servers[server].is_in_round() {
            self.strike(server);
        }
        if !self.healing && self.leases.strikes(server) {
            self.strike_holder(server);
        }
        let next_us = if self.idle { IDLE_TICK_US } else { TICK_US };
        self.queue.after(next_us, Event::Tick { server, process_number });
        self.stop_if_drained(server);
    }

    /// The slots of the keys that clients use now.
    pub fn slots_in_use(&self) -> Vec<Slot> {
        let keys = self.history.keys.iter().filter(|key| key.phase == self.history.phase);
        keys.map(|key| Slot::of(&key.name))
            .chain(self.apps.iter().flat_map(|apps| apps.contended()))
            .collect()
    }

    /// Adds an operation to the history. Returns its number.
    pub fn begin(&mut self, operation: Operation) -> u64 {
        self.history.operations.push(operation);
        self.history.operations.len() as u64 - 1
    }
}

/// The server that must run to handle an event. If it is paused, the event waits.
fn addressee(event: &Event) -> Option<usize> {
    match event {
        Event::Frame { to, .. } | Event::Bytes { to, .. } => Some(*to),
        Event::LinkDown { at, .. } => Some(*at),
        Event::Request { server, .. }
        | Event::Tick { server, .. }
        | Event::Synced { server, .. }
        | Event::Job { server, .. }
        | Event::Duty { server, .. }
        | Event::Acted { server, .. } => Some(*server),
        _ => None,
    }
}

/// A verdict of gossip, with the server that reached it and the time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoggedVerdict {
    /// When, in microseconds of virtual time.
    pub at_us: u64,
    /// The index of the server that reached the verdict.
    pub by: usize,
    /// The member that the verdict is about.
    pub of: MemberNumber,
    /// The verdict.
    pub verdict: Verdict,
}
