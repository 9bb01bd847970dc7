//! Plays a scene step by step, with at most one fault.

use super::scenes::{Scene, slot};
use crate::cluster::{Cluster, Sent, Server, layout};
use clockwise_core::{
    limits::ROUND_TIMEOUT_MS,
    protocol::message::Body,
    records::storage::{LoadError, Loaded, Mutation, Refusal, Storage},
    records::version::SlotMeta,
};
use std::sync::Arc;

/// Longer than the timeouts of all transfers.
const LATE_MS: u64 = ROUND_TIMEOUT_MS + 1_000;
const FULL_MS: u64 = 1_000;
const PATIENCE_MS: u64 = 90_000;
const MOST_STEPS: usize = 10_000;
const TICK_MS: u64 = 50;

/// What happens to a step, or just before it to the server that takes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The message is lost, or the read fails.
    Lost,
    Late,
    /// The message comes twice. A forwarded request is never sent again.
    Doubled,
    /// The process is killed. Its disk keeps everything.
    Restart,
    /// Storage refuses writes for a while.
    Full,
    /// Storage reports damage in the slot.
    Damage,
    /// All servers enter a layout with the same owners.
    NewEpoch,
    /// A change to four owners begins, and is given up.
    AbortedMove,
    /// The write fence rises a little, as by another GC round.
    HigherFence,
}

impl Fault {
    pub const ALL: [Fault; 9] = [
        Fault::Lost,
        Fault::Late,
        Fault::Doubled,
        Fault::Restart,
        Fault::Full,
        Fault::Damage,
        Fault::NewEpoch,
        Fault::AbortedMove,
        Fault::HigherFence,
    ];
}

enum Step {
    Message(Sent),
    Read(Loaded),
    Sync,
}

impl Step {
    /// `None`: the step does not concern the scene.
    fn describe(&self) -> Option<String> {
        match self {
            Step::Message((.., it)) if it.slot == Some(slot()) || matches!(it.body, Body::Rounds(_)) => {
                Some(format!("{:?}", it.body))
            }
            Step::Message(_) => None,
            Step::Read(Loaded::Page(page)) if page.slot.of_keys() != slot() => None,
            Step::Read(loaded) => Some(format!("{loaded:?}")),
            Step::Sync => Some("sync".to_owned()),
        }
    }
}

/// A fault that has not ended.
struct LastingFault {
    server: u32,
    until_ms: u64,
    delayed: Option<Step>,
}

pub struct Run {
    scene: Scene,
    lasting: Option<LastingFault>,
}

impl Run {
    pub fn new(mut scene: Scene) -> Run {
        scene.cluster.servers.iter_mut().for_each(|server| server.store.instant = false);
        Run { scene, lasting: None }
    }

    /// Returns the steps that were taken, or what is wrong in the end.
    pub fn play(mut self, fault: Option<(usize, Fault)>) -> Result<Vec<String>, String> {
        let (mut steps, deadline_ms) = (Vec::new(), self.scene.cluster.mono_ms + PATIENCE_MS);
        loop {
            while let Some((server, step)) = self.next_step() {
                let (position, text) = (steps.len(), step.describe());
                match fault {
                    Some((at, fault)) if at == position && text.is_some() => self.inject(fault, server, step),
                    _ => self.take(server, step),
                }
                steps.extend(text.map(|text| format!("s{server} {text}")));
                if steps.len() > MOST_STEPS {
                    return Err(format!("a livelock:\n{}", steps[MOST_STEPS - 12..].join("\n")));
                }
            }
            match self.scene.check() {
                Ok(()) if self.lasting.is_none() => return Ok(steps),
                Err(why) if self.scene.cluster.mono_ms > deadline_ms => return Err(why),
                _ => self.tick(),
            }
        }
    }

    fn server(&mut self, number: u32) -> &mut Server {
        &mut self.scene.cluster.servers[number as usize - 1]
    }

    fn running(&self) -> Vec<u32> {
        (1..).zip(&self.scene.cluster.servers).filter(|(_, it)| it.up).map(|(number, _)| number).collect()
    }

    fn tick(&mut self) {
        self.scene.cluster.mono_ms += TICK_MS;
        if let Some(ended) = self.lasting.take_if(|it| it.until_ms <= self.scene.cluster.mono_ms) {
            self.server(ended.server).store.refusal = None;
            ended.delayed.into_iter().for_each(|step| self.take(ended.server, step));
        }
        for number in self.running() {
            self.scene.cluster.with(number, |shard, now, store, out| shard.on_tick(now, store, out));
        }
        self.scene.go_on();
    }

    fn next_step(&mut self) -> Option<(u32, Step)> {
        if let Some(sent) = self.scene.cluster.queue.pop_front() {
            return Some((sent.1.0, Step::Message(sent)));
        }
        for number in self.running() {
            let delayed =
                self.lasting.as_ref().filter(|it| it.server == number).and_then(|it| it.delayed.as_ref());
            let store = &mut self.scene.cluster.servers[number as usize - 1].store;
            if let Some(loaded) = store.jobs.pop_front() {
                return Some((number, Step::Read(loaded)));
            }
            if store.durable() < store.written() && !matches!(delayed, Some(Step::Sync)) {
                return Some((number, Step::Sync));
            }
            // Only the lookups of flushed records can fail.
            if delayed.is_none() {
                store.flush();
            }
        }
        None
    }

    fn take(&mut self, number: u32, step: Step) {
        let cluster = &mut self.scene.cluster;
        match step {
            Step::Message(sent) => {
                cluster.queue.push_front(sent);
                cluster.deliver();
            }
            Step::Read(it) => {
                cluster.with(number, |shard, now, store, out| shard.on_loaded(it, now, store, out))
            }
            Step::Sync => cluster.with(number, |shard, now, store, out| {
                store.durable = store.last;
                shard.on_durable(now, store, out);
            }),
        }
    }

    fn inject(&mut self, fault: Fault, server: u32, mut step: Step) {
        let now_ms = self.scene.cluster.mono_ms;
        match (fault, &mut step) {
            (Fault::Lost, Step::Read(Loaded::Record(read))) => read.result = Err(LoadError::Io),
            (Fault::Lost, Step::Read(Loaded::Page(page))) => {
                page.records.pop();
                page.result = Err(LoadError::Io);
            }
            (Fault::Lost, _) => return,
            (Fault::Late, _) => {
                self.lasting = Some(LastingFault { server, until_ms: now_ms + LATE_MS, delayed: Some(step) });
                return;
            }
            (Fault::Doubled, Step::Message(sent)) if !matches!(sent.2.body, Body::Forward { .. }) => {
                self.take(server, Step::Message(sent.clone()))
            }
            (Fault::Doubled, _) => {}
            (Fault::Restart, _) => {
                self.scene.restart(server);
                if !matches!(step, Step::Message(_)) {
                    return;
                }
            }
            (Fault::Full, _) => {
                self.server(server).store.refusal = Some(Refusal::Backlog);
                self.lasting = Some(LastingFault { server, until_ms: now_ms + FULL_MS, delayed: None });
            }
            (Fault::Damage, _) => self.scene.damage(server),
            (Fault::HigherFence, _) => raise_fence(self.server(server)),
            (Fault::NewEpoch, _) => raise_epoch(&mut self.scene.cluster),
            (Fault::AbortedMove, _) => abort_move(&mut self.scene.cluster),
        }
        self.take(server, step);
    }
}

fn raise_fence(Server { store, .. }: &mut Server) {
    let stored = store.slot_meta(slot()).map(|it| SlotMeta::decode(it).expect("it was encoded"));
    let (mut meta, mut encoded) = (stored.unwrap_or_default(), Vec::new());
    meta.fence.0 += 1;
    meta.encode(&mut encoded);
    store.apply(slot(), &[Mutation::SlotMeta(&encoded)]);
}

fn raise_epoch(cluster: &mut Cluster) {
    let numbers = Vec::from_iter(1..=cluster.servers.len() as u32);
    let next = layout(2, &numbers, 3);
    numbers.into_iter().for_each(|number| cluster.install(number, next.clone()));
}

fn abort_move(cluster: &mut Cluster) {
    let servers = cluster.servers.len() as u32;
    let next = layout(2, &Vec::from_iter(1..=servers + 1), 4);
    let begun = cluster.record(1).begin(next.spec().clone(), Vec::new()).expect("a valid layout");
    let aborted = begun.give_up().expect("a change is under way");
    for record in [begun, aborted].map(Arc::new) {
        for number in 1..=servers {
            cluster.with(number, |shard, now, store, out| shard.on_record(record.clone(), now, store, out));
        }
    }
    cluster.queue.retain(|(_, to, _)| to.0 <= servers);
}
