//! Five keepers, a network and the policy's key, in virtual time. The key is a register with compare-and-set, as Paxos
//! provides it: requests may be rejected, and a write with an unknown outcome may take effect later.

use super::checker::Checker;
use bytes::Bytes;
use clockwise_core::base::ids::MemberNumber;
use clockwise_policy::{
    Effect, Input, Keeper, KeyOutcome, PolicyEdit, PolicyMessage, PolicyPeer, PolicyRecord, Situation,
};
use fastrand::Rng;
use std::collections::BTreeMap;

pub const SERVERS: usize = 5;
/// The first servers own the key.
const OWNERS: usize = 3;
/// The longest delay of a message, a request for the key, or a write to the disk.
const DELAY_MS: u64 = 30;

/// A fault of the surroundings that breaks a promise, to show that the checker notices it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    None,
    /// The key takes a write although it has changed since the read.
    KeyNotCompared,
    /// A restarted server serves without a check.
    StartsCurrent,
    /// A server that was frozen is not told so.
    StallNotNoticed,
    /// A lost disk looks like that of a cluster without a policy.
    LossNotMarked,
    /// The record is reported as stored, but is not.
    NotStored,
}

#[derive(Default)]
pub struct Server {
    pub keeper: Option<Keeper>,
    pub disk: PolicyRecord,
    pub is_frozen: bool,
    /// Servers reach each other if they are on the same side.
    pub side: bool,
    /// Counts its processes, so that events of an earlier process are dropped.
    process: u64,
    /// The revision of the key that it has read last.
    read_revision: u64,
    record: PolicyRecord,
    tick_ms: u64,
}

enum Event {
    Input(Input),
    Read,
    Write(u64, Bytes),
    /// A write whose outcome was reported as unknown.
    LateWrite(u64, Bytes),
    Store,
}

pub struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub servers: [Server; SERVERS],
    pub checker: Checker,
    /// How many in a hundred messages are lost, and requests for the key fail.
    pub loss: u8,
    pub key: Option<Bytes>,
    epoch: u64,
    revision: u64,
    bug: Bug,
    /// By time and order of arrival: the server, its process, and what happens.
    events: BTreeMap<(u64, u64), (usize, u64, Event)>,
    sequence: u64,
    /// How many messages were sent, and how many of them had a document.
    pub sent: (usize, usize),
}

fn member(server: usize) -> MemberNumber {
    MemberNumber(server as u32 + 1)
}

impl World {
    pub fn new(seed: u64, bug: Bug) -> World {
        let mut world = World {
            rng: Rng::with_seed(seed),
            now_ms: 0,
            servers: Default::default(),
            checker: Checker::default(),
            loss: 0,
            key: None,
            epoch: 1,
            revision: 0,
            bug,
            events: BTreeMap::new(),
            sequence: 0,
            sent: (0, 0),
        };
        (0..SERVERS).for_each(|server| world.start(server));
        world
    }

    pub fn runs(&self, server: usize) -> bool {
        self.servers[server].keeper.is_some() && !self.servers[server].is_frozen
    }

    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.runs(to) && self.servers[from].side == self.servers[to].side
    }

    pub fn start(&mut self, server: usize) {
        let (seed, it) = (self.rng.u64(..), &mut self.servers[server]);
        it.keeper = Some(Keeper::new(it.disk.clone(), self.bug == Bug::StartsCurrent, seed, self.now_ms));
        (it.process, it.record, it.is_frozen) = (it.process + 1, it.disk.clone(), false);
        self.checker.on_start(server, it.disk.version());
        self.link(server);
    }

    pub fn crash(&mut self, server: usize) {
        self.servers[server].keeper = None;
    }

    /// Replaces the disk of a server that is down.
    pub fn replace_disk(&mut self, server: usize, record: PolicyRecord) {
        self.servers[server].disk =
            if self.bug == Bug::LossNotMarked { PolicyRecord::Unedited } else { record };
        self.checker.on_disk_lost(server);
    }

    pub fn thaw(&mut self, server: usize) {
        self.servers[server].is_frozen = false;
        if self.bug != Bug::StallNotNoticed {
            self.step(server, Input::Stalled);
        }
    }

    /// Reports new links between a server and all that it reaches.
    pub fn link(&mut self, server: usize) {
        for other in (0..SERVERS).filter(|other| *other != server) {
            if self.reaches(server, other) {
                self.schedule(other, Event::Input(Input::Linked(member(server))));
                self.schedule(server, Event::Input(Input::Linked(member(other))));
            }
        }
    }

    /// The key falls back to an older value or to none, as after `recover`. Writes in flight are lost.
    pub fn set_key_back(&mut self, value: Option<Bytes>) {
        (self.key, self.revision, self.epoch) = (value, self.revision + 1, self.epoch + 1);
    }

    /// Starts an edit that sets a setting of its own.
    pub fn edit(&mut self, server: usize) {
        let ticket = self.checker.on_edit();
        let edit = PolicyEdit::SetSettings([(ticket.to_string(), Some("set".to_owned()))].into());
        self.step(server, Input::Edit { ticket, edit, author: "test".to_owned() });
    }

    pub fn run(&mut self, for_ms: u64) {
        let end_ms = self.now_ms + for_ms;
        while self.now_ms < end_ms {
            self.now_ms += 5;
            while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= self.now_ms) {
                let (server, process, event) = entry.remove();
                self.deliver(server, process, event);
            }
            for server in 0..SERVERS {
                if self.runs(server) && self.servers[server].tick_ms <= self.now_ms {
                    self.step(server, Input::Tick);
                }
            }
        }
    }

    fn schedule(&mut self, server: usize, event: Event) {
        let delay_ms = self.rng.u64(1..=DELAY_MS);
        self.schedule_in(delay_ms, server, event);
    }

    fn schedule_in(&mut self, delay_ms: u64, server: usize, event: Event) {
        self.sequence += 1;
        let process = self.servers[server].process;
        self.events.insert((self.now_ms + delay_ms, self.sequence), (server, process, event));
    }

    fn deliver(&mut self, server: usize, process: u64, event: Event) {
        let is_gone = self.servers[server].keeper.is_none() || self.servers[server].process != process;
        match event {
            Event::LateWrite(revision, value) => _ = self.write(revision, value),
            Event::Write(revision, value) if is_gone => _ = self.write(revision, value),
            _ if is_gone => {}
            event if self.servers[server].is_frozen => self.schedule_in(200, server, event),
            Event::Input(input) => self.step(server, input),
            Event::Store => {
                let it = &mut self.servers[server];
                if self.bug != Bug::NotStored {
                    it.disk = it.record.clone();
                }
                let version = it.record.version();
                self.checker.on_stored(server, version);
                self.step(server, Input::Stored(version));
            }
            Event::Read | Event::Write(..) => {
                let outcome = self.request(server, event);
                self.schedule(server, Event::Input(Input::Key(outcome)));
            }
        }
    }

    fn request(&mut self, server: usize, event: Event) -> KeyOutcome {
        let has_majority = (0..OWNERS).filter(|owner| self.reaches(server, *owner)).count() > OWNERS / 2;
        if !has_majority || self.rng.u8(..100) < self.loss {
            return KeyOutcome::Rejected("no majority".to_owned());
        }
        let Event::Write(revision, value) = event else {
            self.servers[server].read_revision = self.revision;
            return KeyOutcome::Read(self.key.iter().cloned().collect());
        };
        if self.rng.u8(..100) < self.loss {
            let delay_ms = self.rng.u64(..400);
            self.schedule_in(delay_ms, server, Event::LateWrite(revision, value));
            return KeyOutcome::Unknown;
        }
        if self.write(revision, value) { KeyOutcome::Written } else { KeyOutcome::Outdated }
    }

    fn write(&mut self, revision: u64, value: Bytes) -> bool {
        let applies = revision == self.revision || self.bug == Bug::KeyNotCompared;
        if applies {
            self.checker.on_decided(&value);
            (self.key, self.revision) = (Some(value), self.revision + 1);
        }
        applies
    }

    fn step(&mut self, server: usize, input: Input) {
        let peers = (0..SERVERS)
            .filter(|other| *other != server)
            .map(|other| PolicyPeer { member: member(other), is_live: self.reaches(server, other) });
        let situation = Situation {
            now_ms: self.now_ms,
            wall_ms: self.now_ms,
            epoch: self.epoch,
            peers: peers.collect(),
            owns_key: server < OWNERS,
        };
        let keeper = self.servers[server].keeper.as_mut().expect("it runs");
        let effects = keeper.step(input, &situation);
        self.servers[server].tick_ms = self.now_ms + keeper.pause_ms(&situation);
        effects.into_iter().for_each(|effect| self.carry_out(server, effect));
    }

    fn carry_out(&mut self, server: usize, effect: Effect) {
        match effect {
            Effect::Send(to, message) => {
                let to = to.0 as usize - 1;
                self.sent = (self.sent.0 + 1, self.sent.1 + usize::from(!message.document.is_empty()));
                if self.servers[server].side == self.servers[to].side && self.rng.u8(..100) >= self.loss {
                    let message = PolicyMessage::decode(message.encode()).expect("its own encoding");
                    self.schedule(to, Event::Input(Input::Message(member(server), message)));
                }
            }
            Effect::Adopt(record) => {
                self.checker.on_adopt(server, record.version());
                self.servers[server].record = record;
                self.schedule(server, Event::Store);
            }
            Effect::Read => self.schedule(server, Event::Read),
            Effect::Write(value) => {
                self.schedule(server, Event::Write(self.servers[server].read_revision, value))
            }
            Effect::Answer(ticket, result) => self.checker.on_answer(ticket, result),
            Effect::Current => {}
            Effect::Unreadable(version) => self.checker.fail(format!("{version:?} is unreadable")),
        }
    }

    /// Lets the checker judge what each server would serve by.
    pub fn check_serving(&mut self, servers: impl Iterator<Item = usize>) {
        for server in servers {
            if let Some(keeper) = self.servers[server].keeper.as_ref().filter(|keeper| keeper.is_current()) {
                self.checker.on_serving(server, keeper.document());
            }
        }
    }
}
