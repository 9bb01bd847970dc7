//! A link of limited bandwidth into some servers. All connections from the other servers share it equally, as TCP connections do.
//!
//! A connection has the queues of a real one: small frames overtake large ones, but not one that has begun, unless that travels in
//! fragments.

use crate::network::Frame;
use clockwise_core::limits::LARGE_MESSAGE_BYTES;
use std::collections::{BTreeMap, VecDeque};

/// A connection sends this much in its turn.
const TURN_BYTES: usize = 8 * 1024;
/// Small frames pass between the parts of a longer frame.
const FRAGMENTED_BYTES: usize = 2 * 1024 * 1024;
/// What may wait for one connection. Answers may take twice as much.
const QUEUED_BYTES: usize = 32 * 1024 * 1024;

/// The sender, the receiver and their session.
pub(crate) type Connection = (usize, usize, u64);

#[derive(Debug, Default)]
struct Queues {
    /// Each frame with the bytes that are left of it.
    small: VecDeque<(Frame, usize)>,
    large: VecDeque<(Frame, usize)>,
    bytes: usize,
}

impl Queues {
    /// Sends up to this many bytes. Returns how many that were, and the frames that have ended.
    fn send(&mut self, most: usize) -> (usize, Vec<Frame>) {
        let (mut sent, mut ended) = (0, Vec::new());
        while sent < most && self.bytes > 0 {
            let blocks =
                |(frame, left): &(Frame, usize)| (left + 1..=FRAGMENTED_BYTES).contains(&frame.bytes.len());
            let takes_large = self.small.is_empty() || self.large.front().is_some_and(blocks);
            let queue = if takes_large { &mut self.large } else { &mut self.small };
            let (_, left) = queue.front_mut().expect("bytes wait");
            let part = (*left).min(most - sent);
            (*left, sent, self.bytes) = (*left - part, sent + part, self.bytes - part);
            ended.extend(queue.pop_front_if(|(_, left)| *left == 0).map(|(frame, _)| frame));
        }
        (sent, ended)
    }
}

/// What one connection has sent in its turn.
pub(crate) struct Turn {
    pub(crate) connection: Connection,
    pub(crate) ended: Vec<Frame>,
    pub(crate) lasts_us: u64,
}

/// The narrow link of a server or a site.
#[derive(Debug)]
pub struct Bottleneck {
    inside: Vec<usize>,
    /// May be changed at any time.
    pub bytes_per_s: u64,
    queues: BTreeMap<Connection, Queues>,
    /// The connection that had the last turn. `None`: the link is idle.
    turn: Option<Connection>,
    /// All that the link has carried.
    pub carried_bytes: u64,
    /// The most that has waited in one server.
    pub peak_bytes: usize,
}

impl Bottleneck {
    /// Limits what these servers receive from the others.
    pub fn new(inside: &[usize], bytes_per_s: u64) -> Bottleneck {
        let inside = inside.to_vec();
        Bottleneck {
            inside,
            bytes_per_s,
            queues: BTreeMap::new(),
            turn: None,
            carried_bytes: 0,
            peak_bytes: 0,
        }
    }

    pub(crate) fn carries(&self, from: usize, to: usize) -> bool {
        self.inside.contains(&to) && !self.inside.contains(&from)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.turn.is_none()
    }

    /// Queues a frame, unless its connection is full.
    pub(crate) fn push(&mut self, connection: Connection, frame: &Frame) -> bool {
        let (queues, bytes) = (self.queues.entry(connection).or_default(), frame.bytes.len().max(1));
        if queues.bytes >= QUEUED_BYTES << u8::from(frame.is_answer) {
            return false;
        }
        queues.bytes += bytes;
        let queue = if bytes >= LARGE_MESSAGE_BYTES.get() { &mut queues.large } else { &mut queues.small };
        queue.push_back((frame.clone(), bytes));
        let of_sender = self.queues.iter().filter(|(other, _)| other.0 == connection.0);
        self.peak_bytes = self.peak_bytes.max(of_sender.map(|(_, queues)| queues.bytes).sum());
        true
    }

    /// Gives the next connection its turn. What waits for a broken one is dropped.
    pub(crate) fn next_turn(&mut self, mut is_open: impl FnMut(Connection) -> bool) -> Option<Turn> {
        self.queues.retain(|connection, queues| queues.bytes > 0 && is_open(*connection));
        let later = self.queues.keys().find(|connection| Some(**connection) > self.turn);
        self.turn = later.or(self.queues.keys().next()).copied();
        let connection = self.turn?;
        let (bytes, ended) = self.queues.get_mut(&connection)?.send(TURN_BYTES);
        self.carried_bytes += bytes as u64;
        Some(Turn { connection, ended, lasts_us: (bytes as u64 * 1_000_000).div_ceil(self.bytes_per_s) })
    }
}
