//! The queue of events in virtual time. Events of the same instant happen in the order in which they were added.

use crate::client::ClientAnswer;
use bytes::Bytes;
use clockwise_core::protocol::{outbox::Action, request::Request};
use std::{cmp::Ordering, collections::BinaryHeap};

/// Something that happens to a server, a link or a client. `server`, `a` and `b` are indices. `process_number` says for
/// which process of a server the event is. Events for an earlier process are ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// A frame arrives.
    Frame { from: usize, to: usize, session: u64, bytes: Bytes },
    /// The bottleneck has carried what a connection has sent in its turn.
    Turn,
    /// A part of a frame arrives through the bottleneck.
    Bytes { from: usize, to: usize },
    /// One end of a link learns that its session is gone.
    LinkDown { at: usize, peer: usize, session: u64 },
    /// The ends of a dead link try to connect again.
    Reconnect { a: usize, b: usize },
    /// A request arrives at a server.
    Request { server: usize, operation: u64, request: Box<Request>, context: Option<Bytes> },
    /// An answer arrives at a client.
    Answer { client: usize, operation: u64, answer: Box<ClientAnswer> },
    /// A client begins its next operation.
    Wake { client: usize },
    /// A client gives up waiting.
    Timeout { client: usize, operation: u64 },
    /// A shard's timer.
    Tick { server: usize, process_number: u64 },
    /// The sync of the commit log is done.
    Synced { server: usize, process_number: u64 },
    /// A job of the storage engine is done.
    Job { server: usize, process_number: u64, job: u64 },
    /// A durable step outside the engine is done.
    Acted { server: usize, process_number: u64, action: Box<Action> },
    /// A duty goes on, after an outcome or else after a tick.
    Duty { server: usize, process_number: u64, duty: u64, wakes: bool },
    /// The next fault.
    Fault,
    /// A fault ends.
    FaultEnds(FaultEnd),
}

/// The end of a fault.
#[derive(Clone, Debug)]
pub enum FaultEnd {
    /// These servers, which have just restarted, lose their power at the same moment. That is repeated `more` times.
    Relapse { servers: Vec<usize>, more: u8 },
    /// A disk has free space again.
    Room { server: usize },
    /// A stopped server starts.
    Start { server: usize, process_number: u64 },
    /// A paused server goes on.
    Resume { server: usize, process_number: u64 },
    /// One direction of a link carries frames again.
    Link { from: usize, to: usize, cut: u64 },
    /// A link whose session lost frames breaks.
    Break { a: usize, b: usize },
    /// A link is as fast as before.
    Speed { from: usize, to: usize },
    /// A disk is as fast as before.
    Disk { server: usize },
    /// A disk hangs no more, and the links of its server lose no packets.
    Lasting { server: usize },
}

struct QueuedEvent {
    at_us: u64,
    order: u64,
    event: Event,
}

impl Ord for QueuedEvent {
    fn cmp(&self, other: &QueuedEvent) -> Ordering {
        // The heap returns its largest entry first, so the earliest event must compare as the largest.
        (other.at_us, other.order).cmp(&(self.at_us, self.order))
    }
}

impl PartialOrd for QueuedEvent {
    fn partial_cmp(&self, other: &QueuedEvent) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for QueuedEvent {
    fn eq(&self, other: &QueuedEvent) -> bool {
        self.order == other.order
    }
}

impl Eq for QueuedEvent {}

/// Virtual time and the events to come.
#[derive(Default)]
pub struct Queue {
    heap: BinaryHeap<QueuedEvent>,
    order: u64,
    now_us: u64,
}

impl Queue {
    /// The virtual time, in microseconds from the start of the run.
    pub fn now_us(&self) -> u64 {
        self.now_us
    }

    /// Adds an event that happens after a delay.
    pub fn after(&mut self, delay_us: u64, event: Event) {
        self.at(self.now_us.saturating_add(delay_us), event);
    }

    /// Adds an event that happens at an instant, or now if that is past.
    pub fn at(&mut self, at_us: u64, event: Event) {
        self.order += 1;
        self.heap.push(QueuedEvent { at_us: at_us.max(self.now_us), order: self.order, event });
    }

    /// Takes the next event and sets the time to its instant.
    pub fn pop(&mut self) -> Option<Event> {
        let entry = self.heap.pop()?;
        self.now_us = entry.at_us;
        Some(entry.event)
    }
}
