//! Five servers, of which the first three own the namespace, on a network that loses, repeats and reorders frames.

use crate::history::{End, History, Message, Subscription};
use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_core::base::ids::MemberNumber;
use clockwise_pubsub::{Bug, Bus, Effect, View, messages};
use fastrand::Rng;

pub const SERVERS: usize = 5;
pub const OWNERS: usize = 3;
pub const STEP_MS: u64 = 20;
/// After so many steps without a ping, a peer is not live.
const SILENT_STEPS: u64 = 50;

#[derive(Default)]
pub struct Server {
    pub bus: Option<Bus<usize>>,
    process: u64,
    pub proposer: usize,
    pub is_stopping: bool,
    pub is_paused: bool,
    pub is_backlogged: bool,
    /// For each peer: whether its frames are lost, and for how many steps it has not been heard.
    pub is_deaf: [bool; SERVERS],
    silence: [u64; SERVERS],
    /// The step of arrival, the sender, and the frame.
    inbox: Vec<(u64, usize, Bytes)>,
    /// When its clients have last dropped their caches.
    pub stale_step: u64,
    pub received_bytes: usize,
}

pub struct World {
    pub servers: [Server; SERVERS],
    pub history: History,
    pub rng: Rng,
    pub step: u64,
    pub loss_percent: u8,
    pub closes_when_cut_off: bool,
    bug: Option<Bug>,
}

pub fn member(server: usize) -> MemberNumber {
    MemberNumber(server as u32 + 1)
}

impl World {
    pub fn new(seed: u64, bug: Option<Bug>) -> World {
        let (servers, history) = Default::default();
        let mut world = World {
            servers,
            history,
            rng: Rng::with_seed(seed),
            step: 1,
            loss_percent: 0,
            closes_when_cut_off: false,
            bug,
        };
        (0..SERVERS).for_each(|server| world.start(server));
        world
    }

    pub fn start(&mut self, at: usize) {
        let (process, Server { proposer, is_deaf, .. }) = (self.rng.u64(..), &self.servers[at]);
        let bus = Some(Bus::new(member(at), process, self.bug));
        self.servers[at] =
            Server { bus, process, proposer: *proposer, is_deaf: *is_deaf, ..Server::default() };
        self.servers.iter_mut().flat_map(|it| &mut it.bus).for_each(|bus| bus.on_link_up(member(at)));
    }

    pub fn crash(&mut self, at: usize) {
        self.servers[at].bus = None;
        for server in &mut self.servers {
            server.inbox.retain(|(arrival, from, _)| *from != at || *arrival > self.step && self.rng.bool());
        }
        for subscription in self.history.subscriptions.iter_mut().filter(|it| it.server == at) {
            subscription.end.get_or_insert((self.step, End::Crashed));
        }
    }

    pub fn serves(&self, at: usize) -> bool {
        self.servers[at].bus.is_some() && !self.servers[at].is_stopping && !self.servers[at].is_paused
    }

    pub fn bus(&mut self, at: usize) -> &mut Bus<usize> {
        self.servers[at].bus.as_mut().unwrap()
    }

    pub fn publish(&mut self, server: usize, channel: u8, padding: usize) {
        let (id, mut payload) = (self.history.messages.len(), Vec::new());
        let message = [&id.to_le_bytes()[..], &vec![0; padding]].concat().into();
        Publication { is_sharded: false, channel: vec![channel].into(), message }.encode(&mut payload);
        self.bus(server).publish(payload.into(), id);
        let process = self.servers[server].process;
        self.history.messages.push(Message {
            channel,
            server,
            process,
            sent: self.step,
            answered: None,
            count: 0,
        });
    }

    pub fn subscribe(&mut self, server: usize, channel: Option<u8>) {
        let id = self.history.subscriptions.len();
        self.history.subscriptions.push(Subscription {
            server,
            channel,
            asked: self.step,
            confirmed: None,
            end: None,
            received: Vec::new(),
        });
        self.change_interest(id, 1);
        self.bus(server).sync(id, true);
    }

    pub fn end(&mut self, id: usize, why: End) {
        let subscription = &mut self.history.subscriptions[id];
        if subscription.end.is_none() && subscription.confirmed.is_some() {
            subscription.end = Some((self.step, why));
            self.change_interest(id, -1);
        }
    }

    fn change_interest(&mut self, id: usize, by: i32) {
        let Subscription { server, channel, .. } = self.history.subscriptions[id];
        let (topic, name) = channel.map_or((Topic::Pattern, b'*'), |it| (Topic::Channel, it));
        self.bus(server).change_interest(topic, &vec![name].into(), by);
    }

    /// Whether each command at a running server has its answer, and all is quiet.
    pub fn is_done(&self) -> bool {
        self.servers.iter().flat_map(|it| &it.bus).all(Bus::is_idle)
            && self
                .history
                .messages
                .iter()
                .all(|it| it.answered.is_some() || it.process != self.servers[it.server].process)
            && self.history.subscriptions.iter().all(|it| it.confirmed.is_some() || it.end.is_some())
    }

    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            for at in 0..SERVERS {
                if self.servers[at].bus.is_some() && !self.servers[at].is_paused {
                    self.run_server(at);
                }
            }
            self.step += 1;
        }
    }

    fn run_server(&mut self, at: usize) {
        let runs = self.servers.each_ref().map(|it| it.bus.is_some() && !it.is_paused);
        let server = &mut self.servers[at];
        for (peer, silence) in server.silence.iter_mut().enumerate() {
            *silence = if runs[peer] && !server.is_deaf[peer] { 0 } else { *silence + 1 };
        }
        let view = View {
            now_ms: self.step * STEP_MS,
            peers: (0..SERVERS)
                .filter(|it| *it != at)
                .map(|it| (member(it), server.silence[it] < SILENT_STEPS))
                .collect(),
            owners: (0..if self.history.is_sharded { SERVERS } else { OWNERS }).map(member).collect(),
            proposer: Some(member(server.proposer)),
            is_stopping: server.is_stopping,
            is_backlogged: server.is_backlogged,
            closes_when_cut_off: self.closes_when_cut_off,
            is_sharded: self.history.is_sharded,
        };
        let bus = server.bus.as_mut().unwrap();
        for (_, from, frame) in server.inbox.extract_if(.., |(arrival, ..)| *arrival <= self.step) {
            server.received_bytes += frame.len();
            bus.receive(member(from), frame, &view);
        }
        bus.poll(&view).into_iter().for_each(|effect| self.carry_out(at, effect));
        if view.is_stopping && self.bus(at).is_drained() {
            self.crash(at);
        }
    }

    fn carry_out(&mut self, at: usize, effect: Effect<usize>) {
        let history = &mut self.history;
        match effect {
            Effect::Send(to, frame) => {
                let (to, frame) = (&mut self.servers[to.0 as usize - 1], Bytes::from(frame));
                let is_odd = self.rng.u8(..100) < self.loss_percent;
                let copies = if to.is_deaf[at] {
                    0
                } else if is_odd {
                    self.rng.u8(..3)
                } else {
                    1
                };
                let behind = to.inbox.iter().rfind(|it| it.1 == at && !is_odd).map_or(0, |it| it.0);
                to.inbox.extend(
                    (0..copies).map(|_| ((self.step + self.rng.u64(1..5)).max(behind), at, frame.clone())),
                );
            }
            Effect::Deliver(payload) => {
                for id in
                    messages(&payload).map(|it| usize::from_le_bytes(*it.message.first_chunk().unwrap()))
                {
                    let open =
                        history.subscriptions.iter_mut().filter(|it| it.server == at && it.end.is_none());
                    open.filter(|it| it.wants(&history.messages[id])).for_each(|it| it.received.push(id));
                }
            }
            Effect::Stale => self.servers[at].stale_step = self.step,
            Effect::Gap => {
                for id in 0..self.history.subscriptions.len() {
                    if self.history.subscriptions[id].server == at {
                        self.end(id, End::Gap);
                    }
                }
            }
            Effect::Published(id, counts) => {
                (history.messages[id].answered, history.messages[id].count) = (Some(self.step), counts[0])
            }
            Effect::Synced(id) => history.subscriptions[id].confirmed = Some(self.step),
        }
    }
}
