//! Breaks and restores links. The two ends of a link learn at different times that its session is gone, and then
//! connect again.

use crate::{
    event::{Event, FaultEnd, Queue},
    network::{Cut, Network},
    profile::{RunPlan, faults::LONG_US},
    random::{chance, span},
    server::{MemberState, ProcessState, ShardInput},
    world::{World, buses::BusInput},
};
use clockwise_core::shard::LinkState;
use fastrand::Rng;

/// Longest time until a broken connection is tried again, in microseconds.
const RECONNECT_US: u64 = 150_000;
/// Longest time that a frame of a server that lags usually travels.
const LAG_US: u64 = 500_000;
/// How long a fault lasts at least, unless its kind needs longer.
pub const SHORTEST_US: u64 = 1_000;

/// How long a fault lasts.
pub fn fault_duration(plan: &RunPlan, rng: &mut Rng, least_us: u64) -> u64 {
    let long = plan.long_per_mille > 0 && chance(rng, plan.long_per_mille);
    span(rng, least_us, if long { LONG_US } else { plan.lasts_us })
}

/// Breaks, cuts and slows links. It reaches no server: they learn of a fault through events.
pub struct LinkFaults<'a> {
    network: &'a mut Network,
    queue: &'a mut Queue,
    fault_rng: &'a mut Rng,
    link_rng: &'a mut Rng,
    plan: &'a RunPlan,
    servers: usize,
}

impl LinkFaults<'_> {
    fn break_link(&mut self, a: usize, b: usize) {
        let late = self.link_rng.u64(0..50_000);
        self.lose_link(a, b, late);
    }

    pub fn lose_link(&mut self, a: usize, b: usize, late_us: u64) {
        let Some(session) = self.network.kill(a, b) else { return };
        let other = self.link_rng.u64(0..20_000);
        self.queue.after(late_us, Event::LinkDown { at: b, peer: a, session });
        self.queue.after(other, Event::LinkDown { at: a, peer: b, session });
        let again = self.link_rng.u64(5_000..RECONNECT_US);
        self.queue.after(again, Event::Reconnect { a, b });
    }

    pub fn split(&mut self) {
        let dcs = self.plan.dcs;
        let servers = 0..self.servers;
        let side = |server| if dcs > 1 { server % dcs == 0 } else { self.fault_rng.bool() };
        let sides: Vec<bool> = servers.map(side).collect();
        self.separate(&sides);
    }

    pub fn bridge(&mut self, middle: usize) {
        let mut others: Vec<usize> = (0..self.servers).filter(|server| *server != middle).collect();
        self.fault_rng.shuffle(&mut others);
        let (left, right) = others.split_at(others.len() / 2);
        let pairs = left.iter().flat_map(|a| right.iter().flat_map(|b| [(*a, *b), (*b, *a)]));
        self.cut_for_a_while(&pairs.collect::<Vec<_>>());
    }

    pub fn lag(&mut self, server: usize) {
        let outwards = self.fault_rng.bool();
        let peers = (0..self.servers).filter(|peer| *peer != server);
        let directions: Vec<_> =
            peers.map(|peer| if outwards { (server, peer) } else { (peer, server) }).collect();
        let slowness = self.fault_rng.u64(LAG_US / 10..=LAG_US) / self.plan.style.delay_high_us;
        self.slow_for_a_while(&directions, slowness);
    }

    pub fn slow_for_a_while(&mut self, directions: &[(usize, usize)], slowness: u64) {
        let lasts = fault_duration(self.plan, self.fault_rng, SHORTEST_US);
        for &(from, to) in directions {
            self.network.slow(from, to, slowness);
            self.queue.after(lasts, Event::FaultEnds(FaultEnd::Speed { from, to }));
        }
    }

    pub fn separate(&mut self, sides: &[bool]) {
        let servers = self.servers;
        let cuts: Vec<(usize, usize)> = (0..servers)
            .flat_map(|a| (0..servers).map(move |b| (a, b)))
            .filter(|(a, b)| sides[*a] != sides[*b])
            .collect();
        self.cut_for_a_while(&cuts);
    }

    pub fn cut_for_a_while(&mut self, directions: &[(usize, usize)]) {
        let lasts = fault_duration(self.plan, self.fault_rng, SHORTEST_US);
        // The two kinds of cuts show in different ways. A cut that also closes connections is noticed immediately.
        let cut = if self.fault_rng.bool() { Cut::Stall } else { Cut::Swallow };
        let closes = chance(self.fault_rng, 400);
        for &(from, to) in directions {
            let number = self.network.cut(from, to, cut);
            self.queue.after(lasts, Event::FaultEnds(FaultEnd::Link { from, to, cut: number }));
            // A session that has lost frames must not go on: no TCP connection loses bytes.
            if closes {
                self.break_link(from, to);
            } else if cut == Cut::Swallow {
                self.queue.after(lasts, Event::FaultEnds(FaultEnd::Break { a: from, b: to }));
            }
        }
    }
}

impl World {
    pub fn links(&mut self) -> LinkFaults<'_> {
        let World { network, queue, fault_rng, link_rng, plan, servers, .. } = self;
        LinkFaults { network, queue, fault_rng, link_rng, plan, servers: servers.len() }
    }

    pub fn link_changes(&mut self, at: usize, peer: usize, state: LinkState) {
        let number = self.servers[peer].number;
        if self.servers[at].state == ProcessState::Down {
            return;
        }
        self.note(|| format!("s{} sees its link to {number} {state:?}", at + 1));
        self.drive_all(at, || ShardInput::Link(number, state));
        if let (Some(buses), LinkState::Up) = (&mut self.buses, state) {
            buses.inputs.push((at, BusInput::LinkUp(number)));
        }
    }

    /// Ends a link's session. Both ends learn of it soon.
    pub fn break_link(&mut self, a: usize, b: usize) {
        self.links().break_link(a, b);
    }

    pub fn reconnect(&mut self, a: usize, b: usize) {
        let ends = [a, b].map(|end| (self.servers[end].state, self.servers[end].member_state));
        if ends.iter().any(|(_, state)| *state == MemberState::Left) {
            return;
        }
        let both = ends.iter().all(|(state, _)| *state == ProcessState::Running);
        let may_connect = both && (self.plan.spares == 0 || self.accept_each_other(a, b));
        let connected = if may_connect { self.network.connect(a, b) } else { None };
        match connected {
            Some(stale) => {
                for (end, peer, stale) in [(a, b, stale[0]), (b, a, stale[1])] {
                    if stale {
                        self.link_changes(end, peer, LinkState::Down);
                    }
                    self.link_changes(end, peer, LinkState::Up);
                }
            }
            None if !self.network.is_alive(a, b) => {
                let again = self.link_rng.u64(5_000..RECONNECT_US);
                self.queue.after(again, Event::Reconnect { a, b });
            }
            None => {}
        }
    }
}
