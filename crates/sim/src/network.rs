//! The links between servers: sessions of ordered lanes, with delays, cuts and limits.
//!
//! A link carries frames only within one session; frames of an older session are dropped on arrival. A cut keeps frames until it is healed,
//! or drops them. In a *wild* network frames of one session are also dropped, doubled and reordered. No TCP link does that, but CRDT joins
//! must tolerate it.

use crate::random::{chance, span};
use bytes::Bytes;
use clockwise_core::limits::LARGE_MESSAGE_BYTES;
use fastrand::Rng;

/// How many lanes a link has. Each lane keeps its own order, like a connection between two shards.
const LANES: usize = 4;

/// Longest time that a large frame waits in a queue of its own, in microseconds. As on a real link, smaller frames overtake a
/// large one, but not the reverse.
const LARGE_WAITS_US: u64 = 5_000;

/// Longest time that a frame travels, in microseconds.
const LONGEST_US: u64 = 2_000_000;

/// After this time TCP sends a lost packet again, in microseconds. Each further loss doubles the time.
const RETRANSMIT_US: u64 = 200_000;

/// How the network behaves while no fault is active.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    /// Shortest time that a frame travels, in microseconds.
    pub delay_low_us: u64,
    /// Longest time that a frame usually travels, in microseconds.
    pub delay_high_us: u64,
    /// Per mille of frames that take up to 40 times as long.
    pub straggle_per_mille: u32,
    /// Per mille of frames that are lost.
    pub drop_per_mille: u32,
    /// Per mille of frames that arrive twice.
    pub double_per_mille: u32,
    /// Whether lanes keep their order.
    pub ordered: bool,
    /// Whether frames that were in flight when a session broke still arrive, until the receiver notices.
    pub lingers: bool,
    /// How many frames one direction of a link holds before it is full.
    pub budget: usize,
    /// How many more frames the link holds if they are answers.
    pub answer_budget: usize,
}

/// What a cut does to frames.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// Keeps frames until the cut is healed.
    Stall,
    /// Drops frames.
    Swallow,
}

/// One direction of a link.
#[derive(Debug, Default)]
struct Direction {
    /// When the last small frame of each lane arrives.
    last_us: [u64; LANES],
    last_large_us: [u64; LANES],
    stalled: Vec<(u64, Bytes)>,
    /// The active cut and its number. The number tells whether a heal is meant for this cut or an older one.
    cut: Option<(Cut, u64)>,
    in_flight: usize,
    /// How many times slower than usual.
    slowness: u64,
    /// Per mille of packets that are lost and sent again.
    loss_per_mille: u32,
    /// Whether the sending end believes that the link is up.
    up: bool,
}

/// A link between two servers.
#[derive(Debug, Default)]
struct Link {
    session: u64,
    alive: bool,
    lanes: [Direction; 2],
}

/// A frame to send.
#[derive(Clone, Debug)]
pub struct Frame {
    /// Its bytes.
    pub bytes: Bytes,
    /// The lane that it uses.
    pub lane: u16,
    /// Whether it must not be doubled even in a wild network. That holds for forwarded requests: unlike joins, they are not idempotent.
    pub once: bool,
    /// Whether it answers a request of the peer.
    pub is_answer: bool,
}

/// What happens to a frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Sent {
    /// It arrives at these instants. The list is empty if the frame is lost or held back by a cut.
    Arrives { session: u64, at_us: Vec<u64> },
    /// The link is down, and the sender knows that.
    Failed,
    /// The link is full, and the sender knows that.
    Full,
}

/// All links of a cluster.
#[derive(Debug)]
pub struct Network {
    servers: usize,
    links: Vec<Link>,
    style: Style,
    rng: Rng,
    cuts: u64,
    /// For each server: its processing time per frame, and until when earlier frames keep it busy, in microseconds.
    handling: Vec<(u64, u64)>,
}

impl Network {
    /// Links between all servers, none connected yet.
    pub fn new(servers: usize, style: Style, rng: Rng) -> Network {
        let links = (0..servers * servers).map(|_| Link::default()).collect();
        Network { servers, links, style, rng, cuts: 0, handling: vec![(0, 0); servers] }
    }

    fn link(&mut self, from: usize, to: usize) -> (&mut Link, usize) {
        let (low, high, direction) = if from < to { (from, to, 0) } else { (to, from, 1) };
        (&mut self.links[low * self.servers + high], direction)
    }

    /// Sends a frame.
    pub fn send(&mut self, from: usize, to: usize, frame: &Frame, now_us: u64) -> Sent {
        let style = self.style;
        let lane = usize::from(frame.lane) % LANES;
        let mut rng = self.rng.clone();
        let (link, direction) = self.link(from, to);
        let session = link.session;
        let alive = link.alive;
        let way = &mut link.lanes[direction];
        if !way.up {
            return Sent::Failed;
        }
        if way.in_flight + way.stalled.len()
            >= style.budget + if frame.is_answer { style.answer_budget } else { 0 }
        {
            return Sent::Full;
        }
        if !alive {
            return Sent::Arrives { session, at_us: Vec::new() };
        }
        match way.cut {
            Some((Cut::Stall, _)) => {
                way.stalled.push((lane as u64, frame.bytes.clone()));
                return Sent::Arrives { session, at_us: Vec::new() };
            }
            Some((Cut::Swallow, _)) => return Sent::Arrives { session, at_us: Vec::new() },
            None => {}
        }
        let mut at_us = Vec::new();
        let copies = match (chance(&mut rng, style.drop_per_mille), chance(&mut rng, style.double_per_mille))
        {
            (true, _) => 0,
            (_, true) if !frame.once => 2,
            _ => 1,
        };
        for copy in 0..copies {
            at_us.push(way.arrival((lane, frame.bytes.len()), &style, copy > 0, &mut rng, now_us));
        }
        way.in_flight += copies;
        self.rng = rng;
        let (each_us, until_us) = &mut self.handling[to];
        if *each_us > 0 {
            for at_us in &mut at_us {
                *at_us = (*at_us).max(*until_us) + *each_us;
                *until_us = *at_us;
            }
        }
        Sent::Arrives { session, at_us }
    }

    /// Called when a frame arrives. False if it must be dropped, because its session is gone or the link is cut.
    pub fn arrived(&mut self, from: usize, to: usize, session: u64) -> bool {
        let lingers = self.style.lingers;
        let (link, direction) = self.link(from, to);
        if link.session != session {
            return false;
        }
        let way = &mut link.lanes[direction];
        way.in_flight = way.in_flight.saturating_sub(1);
        let heard = link.alive || lingers && link.lanes[1 - direction].up;
        heard && !matches!(link.lanes[direction].cut, Some((Cut::Swallow, _)))
    }

    /// Cuts one direction. Returns the number with which [`Network::heal`] ends this cut.
    pub fn cut(&mut self, from: usize, to: usize, cut: Cut) -> u64 {
        self.cuts += 1;
        let number = self.cuts;
        let (link, direction) = self.link(from, to);
        link.lanes[direction].cut = Some((cut, number));
        number
    }

    /// Ends a cut, unless a newer one has taken its place. Returns the session, and the frames that the cut held back
    /// with their times of arrival.
    pub fn heal(&mut self, from: usize, to: usize, cut: u64, now_us: u64) -> (u64, Vec<(u64, Bytes)>) {
        let style = self.style;
        let mut rng = self.rng.fork();
        let (link, direction) = self.link(from, to);
        let session = link.session;
        let way = &mut link.lanes[direction];
        if way.cut.is_none_or(|(_, number)| number != cut) {
            return (session, Vec::new());
        }
        way.cut = None;
        let stalled = std::mem::take(&mut way.stalled);
        way.in_flight += stalled.len();
        let arrivals = stalled
            .into_iter()
            .map(|(lane, frame)| {
                (way.arrival((lane as usize, frame.len()), &style, false, &mut rng, now_us), frame)
            })
            .collect();
        (session, arrivals)
    }

    /// Ends all cuts, slowness and losses. Returns the links whose sessions may lack frames, or have frames that arrive
    /// much later.
    pub fn calm(&mut self, now_us: u64) -> Vec<(usize, usize)> {
        self.style = Style {
            drop_per_mille: 0,
            double_per_mille: 0,
            straggle_per_mille: 0,
            budget: 4_096,
            ..self.style
        };
        let mut cut = Vec::new();
        for (index, link) in self.links.iter_mut().enumerate() {
            let late = |way: &Direction| {
                way.last_us.iter().chain(&way.last_large_us).any(|last_us| *last_us > now_us + 50_000)
            };
            if link.lanes.iter().any(|way| way.cut.is_some() || late(way)) {
                cut.push((index / self.servers, index % self.servers));
            }
            for way in &mut link.lanes {
                way.cut = None;
                way.slowness = 0;
            }
        }
        cut
    }

    /// Makes one direction slower, by this factor.
    pub fn slow(&mut self, from: usize, to: usize, slowness: u64) {
        let (link, direction) = self.link(from, to);
        link.lanes[direction].slowness = slowness;
    }

    /// Lets all links of a server lose packets. As with TCP, the frames arrive late and in order.
    pub fn lose_packets(&mut self, server: usize, per_mille: u32) {
        for peer in (0..self.servers).filter(|peer| *peer != server) {
            self.link(server, peer).0.lanes.iter_mut().for_each(|way| way.loss_per_mille = per_mille);
        }
    }

    /// Sets a server's processing time per frame. Later frames queue meanwhile.
    pub fn busy(&mut self, server: usize, each_us: u64) {
        self.handling[server].0 = each_us;
    }

    /// Ends the session. Returns its number if it was alive.
    pub fn kill(&mut self, a: usize, b: usize) -> Option<u64> {
        let (link, _) = self.link(a, b);
        if !link.alive {
            return None;
        }
        link.alive = false;
        link.lanes.iter_mut().for_each(|way| way.stalled.clear());
        Some(link.session)
    }

    /// One end learns that its session is gone. False if it knew that already.
    pub fn notice(&mut self, at: usize, peer: usize, session: u64) -> bool {
        let (link, direction) = self.link(at, peer);
        let news = link.lanes[direction].up && link.session == session && !link.alive;
        if news {
            link.lanes[direction].up = false;
        }
        news
    }

    /// The session over which a server can send to another.
    pub fn session(&mut self, from: usize, to: usize) -> Option<u64> {
        let (link, direction) = self.link(from, to);
        (link.alive && link.lanes[direction].up).then_some(link.session)
    }

    /// Whether one direction is cut.
    pub fn is_cut(&mut self, from: usize, to: usize) -> bool {
        let (link, direction) = self.link(from, to);
        link.lanes[direction].cut.is_some()
    }

    /// Whether the link has a session.
    pub fn is_alive(&mut self, a: usize, b: usize) -> bool {
        self.link(a, b).0.alive
    }

    /// Tries to connect. `None` if the link already has a session or is cut. Otherwise returns which ends must first
    /// learn that the previous session is gone.
    pub fn connect(&mut self, a: usize, b: usize) -> Option<[bool; 2]> {
        let (link, direction) = self.link(a, b);
        if link.alive || link.lanes.iter().any(|way| way.cut.is_some()) {
            return None;
        }
        link.alive = true;
        link.session += 1;
        let stale = [link.lanes[direction].up, link.lanes[1 - direction].up];
        for way in &mut link.lanes {
            way.up = true;
            (way.last_us, way.last_large_us) = ([0; LANES], [0; LANES]);
            way.in_flight = 0;
            way.stalled.clear();
        }
        Some(stale)
    }

    /// Marks a server's own ends of all links as down, because its process starts or ends.
    pub fn forget(&mut self, server: usize) {
        for peer in (0..self.servers).filter(|peer| *peer != server) {
            let (link, direction) = self.link(server, peer);
            link.lanes[direction].up = false;
        }
    }
}

impl Direction {
    fn arrival(
        &mut self,
        (lane, bytes): (usize, usize),
        style: &Style,
        again: bool,
        rng: &mut Rng,
        now_us: u64,
    ) -> u64 {
        let mut delay = span(rng, style.delay_low_us, style.delay_high_us);
        if chance(rng, style.straggle_per_mille) {
            delay *= rng.u64(2..=40);
        }
        if again {
            delay *= rng.u64(1..=100);
        }
        // Frames behind a lost packet travel with its retransmission.
        let may_be_lost = self.loss_per_mille > 0 && self.last_us[lane] <= now_us + style.delay_high_us;
        let losses = (0..3).take_while(|_| may_be_lost && chance(rng, self.loss_per_mille));
        let resent_us: u64 = losses.map(|loss| RETRANSMIT_US << loss).sum();
        let at_us = now_us + (delay * self.slowness.max(1) + resent_us).min(LONGEST_US);
        if !style.ordered {
            return at_us;
        }
        let at_us = at_us.max(self.last_us[lane] + 1);
        if bytes >= LARGE_MESSAGE_BYTES.get() {
            let at_us = (at_us + rng.u64(0..LARGE_WAITS_US)).max(self.last_large_us[lane] + 1);
            self.last_large_us[lane] = at_us;
            return at_us;
        }
        self.last_us[lane] = at_us;
        at_us
    }
}
