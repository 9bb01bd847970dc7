//! A simulated cluster with a bus at each server, driven as in `server/driver/buses.rs`.

use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_core::{
    changes::events::{EventFlags, INVALIDATIONS, Observers, invalidated_keys},
    protocol::request::Level,
    records::key::{self, Namespace},
    records::slot::Slot,
};
use clockwise_pubsub::{Bus, Effect, View, messages};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    profile::RunPlan,
    server::{ProcessState, Unit},
    trace::Trace,
    world::{
        World,
        buses::{BusInput, BusPort},
    },
};
use fastrand::Rng;
use std::mem::take;

pub const SECOND_US: u64 = 1_000_000;
/// A new process waits so long for its links.
const START_US: u64 = 1_500_000;
const POLL_US: u64 = 20_000;

/// What happens at a server. A message is its channel or event, a space, and its text.
#[derive(Debug)]
pub enum Notice {
    Confirmed,
    Message(String),
    Invalidated(String),
    /// Everything is invalidated.
    Stale,
    Gap,
    /// `core` has passed a message to the bus.
    Decided(String),
    /// A lone `PUBLISH` is answered.
    Published(String),
    /// The process has ended.
    Ended,
}

struct RunningBus {
    bus: Bus<String>,
    process_number: u64,
    observers: Option<Observers>,
    due_us: u64,
}

pub struct Cluster {
    pub world: World,
    pub calls: Calls,
    pub notices: Vec<(usize, Notice)>,
    pub events: EventFlags,
    buses: Vec<Option<RunningBus>>,
    rng: Rng,
}

pub fn namespace() -> Namespace {
    Namespace::new(1, 77).unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into()
}

fn name(it: &Publication) -> String {
    format!("{} {}", text(&it.channel).rsplit(':').next().unwrap(), text(&it.message))
}

impl Cluster {
    pub fn new(plan: RunPlan) -> Cluster {
        let (mut rng, mut world) = (Rng::with_seed(!plan.seed), World::new(plan, false));
        world.run_for(START_US);
        world.buses = Some(BusPort::default());
        world.trace = Trace::new(std::env::var_os("CLOCKWISE_TRACE").is_some());
        let (buses, events) =
            (world.servers.iter().map(|_| None).collect(), EventFlags::parse(b"E$x").unwrap());
        let mut cluster =
            Cluster { world, calls: Calls::new(rng.fork()), notices: Vec::new(), events, buses, rng };
        cluster.poll_all();
        cluster
    }

    pub fn now_us(&self) -> u64 {
        self.world.queue.now_us()
    }

    /// The usual proposer comes first.
    pub fn owners(&self) -> Vec<usize> {
        self.world.record.layout().owners(namespace().into()).iter().map(|it| it.0 as usize - 1).collect()
    }

    pub fn serves(&self, server: usize) -> bool {
        let host = &self.world.servers[server];
        host.state == ProcessState::Running && !host.is_stopping()
    }

    /// Whether all other servers take this one for a sequencer.
    pub fn is_known_sequencer(&self, server: usize) -> bool {
        let has_granted = |it: &RunningBus| it.bus.has_granted(self.world.servers[server].number);
        self.buses.iter().enumerate().all(|(at, it)| at == server || it.as_ref().is_some_and(has_granted))
    }

    pub fn send(&mut self, server: usize, pipeline: &str) -> u64 {
        let (namespace, slots) = (Some(namespace()), (Slot::FIRST, Slot::LAST));
        self.calls.send(
            &mut self.world,
            ProbeTarget { server, namespace, level: Level::SLOPPY, slots },
            pipeline,
        )
    }

    /// Runs one command to its end.
    pub fn ask(&mut self, server: usize, command: &str) -> Result<Vec<String>, String> {
        let call = self.send(server, command);
        while !self.calls.replies.contains_key(&call) {
            self.step()?;
        }
        self.calls.replies.remove(&call).unwrap().remove(0).reply
    }

    pub fn bus(&mut self, server: usize) -> &mut Bus<String> {
        let running = self.buses[server].as_mut().unwrap();
        running.due_us = 0;
        &mut running.bus
    }

    /// Subscribes to all messages and invalidations.
    pub fn subscribe(&mut self, server: usize) {
        let bus = self.bus(server);
        bus.change_interest(Topic::Pattern, &"*".into(), 1);
        bus.change_interest(Topic::ShardChannel, &INVALIDATIONS.into(), 1);
        bus.sync(String::new(), true);
    }

    /// Runs until a request has ended, a bus has had an input, or a tick has passed.
    pub fn step(&mut self) -> Result<(), String> {
        if !self.calls.step(&mut self.world) {
            return Err(format!("broken: {:?}", self.world.broken));
        }
        self.poll_all();
        Ok(())
    }

    pub fn poll_all(&mut self) {
        let mut inputs = take(&mut self.port().inputs);
        for server in 0..self.buses.len() {
            self.follow_process(server);
            let own = Vec::from_iter(inputs.extract_if(.., |(at, _)| *at == server).map(|(_, input)| input));
            let runs = self.world.servers[server].state == ProcessState::Running;
            if self.buses[server]
                .as_ref()
                .is_some_and(|it| !own.is_empty() || runs && it.due_us <= self.now_us())
            {
                self.poll(server, own);
            }
        }
    }

    fn port(&mut self) -> &mut BusPort {
        self.world.buses.as_mut().unwrap()
    }

    fn follow_process(&mut self, server: usize) {
        let host = &self.world.servers[server];
        let (me, process) = (host.number, host.process.as_ref().map(|_| host.process_number));
        if self.buses[server].take_if(|it| Some(it.process_number) != process).is_some() {
            self.port().drained.remove(&server);
            self.notify(server, Notice::Ended);
        }
        if let (None, Some(process_number)) = (&self.buses[server], process) {
            let bus = Bus::new(me, self.rng.u64(..), None);
            self.buses[server] = Some(RunningBus { bus, process_number, observers: None, due_us: 0 });
        }
    }

    fn poll(&mut self, server: usize, inputs: Vec<BusInput>) {
        let (now_us, namespace) = (self.now_us(), namespace());
        let (host, running) = (&mut self.world.servers[server], self.buses[server].as_mut().unwrap());
        let (now, is_stopping) = (host.clock.now(now_us), host.is_stopping());
        let at = host.shard_of(Some(namespace.into()));
        let Unit { shard, store, out } = &mut host.process.as_mut().unwrap().units[at];
        let view = View {
            now_ms: now.mono_ms,
            proposer: shard.proposer_of(namespace, now, store, out),
            is_stopping,
            ..View::of_members(shard, namespace, now_us < host.clock.started_us + START_US)
        };
        let (bus, mut notices) = (&mut running.bus, Vec::new());
        for input in inputs {
            match input {
                BusInput::Frame(from, frame) => bus.receive(from, frame, &view),
                BusInput::LinkUp(peer) => bus.on_link_up(peer),
                BusInput::Decided(payload) if payload.is_empty() => bus.publish_gap(),
                BusInput::Decided(payload) => {
                    notices.extend(messages(&payload).map(|it| Notice::Decided(name(&it))));
                    bus.publish(payload, String::new());
                }
            }
        }
        let (effects, observers) = (bus.poll(&view), bus.observers(namespace, self.events));
        if running.observers.replace(observers) != Some(observers) {
            shard.set_observers(observers, now, store, out);
        }
        for effect in effects {
            match effect {
                Effect::Send(to, _) if !shard.linked().any(|it| it == to) => {}
                Effect::Send(to, frame) => {
                    shard.send_pubsub((&[to], namespace.into()), frame.into(), now, store, out)
                }
                Effect::Deliver(payload) => deliver(&payload, &mut notices),
                Effect::Gap => notices.push(Notice::Gap),
                Effect::Stale => notices.push(Notice::Stale),
                Effect::Published(name, _) if name.is_empty() => {}
                Effect::Published(name, _) => notices.push(Notice::Published(name)),
                Effect::Synced(_) => notices.push(Notice::Confirmed),
            }
        }
        running.due_us = now_us + if bus.is_idle() && !is_stopping { 7 * POLL_US } else { POLL_US };
        match bus.is_drained() {
            true => self.port().drained.insert(server),
            false => self.port().drained.remove(&server),
        };
        notices.into_iter().for_each(|notice| self.notify(server, notice));
        self.world.settle(server);
    }

    fn notify(&mut self, server: usize, notice: Notice) {
        self.world.note(|| format!("bus of s{}: {notice:?}", server + 1));
        self.notices.push((server, notice));
    }
}

fn deliver(payload: &Bytes, notices: &mut Vec<Notice>) {
    for it in messages(payload) {
        match it.channel == INVALIDATIONS {
            true if it.message.is_empty() => notices.push(Notice::Stale),
            true => notices.extend(
                invalidated_keys(&it.message).map(|(_, it)| Notice::Invalidated(text(key::name(&it)))),
            ),
            false => notices.push(Notice::Message(name(&it))),
        }
    }
}
