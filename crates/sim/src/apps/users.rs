//! How a run drives clients that keep their own history, and what all such clients share.

use crate::{
    checkers::Violation,
    client::ClientAnswer,
    event::{Event, Queue},
    server::SimServer,
};
use bytes::Bytes;
use clockwise_core::{protocol::request::Request, records::slot::Slot};
use std::collections::BTreeSet;

/// The ticket of the first request. Lower tickets belong to the operations of other clients.
pub const FIRST_TICKET: u64 = 1 << 32;
/// How long a client waits after the deadline of its request, in milliseconds.
pub const GRACE_MS: u64 = 500;
/// Longest time that a request takes to its server, in microseconds.
const CLIENT_LATENCY_US: u64 = 400;

/// How a call has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// It is done.
    Done,
    /// It was certainly not applied.
    Rejected,
    /// It may take effect at any later time, or never.
    Unclear,
}

/// What a connection knows of the server that it runs in.
#[derive(Clone, Copy, Debug)]
pub struct ServerView {
    /// `None`: no process serves clients.
    pub process_number: Option<u64>,
    /// Its member.
    pub number: clockwise_core::base::ids::MemberNumber,
    /// Its wall clock.
    pub wall_ms: u64,
}

/// All clients of a run.
pub trait Users {
    /// The slots for which clients compete now. Faults aim at their owners.
    fn contended(&self) -> Vec<Slot>;

    /// Precedes `wake` and `end`, for clients that also play the servers' part of a command.
    fn see_servers(&mut self, _: &mut dyn Iterator<Item = ServerView>) {}

    /// Tells such clients the keys for their last reads.
    fn see_keys(&mut self, _: BTreeSet<Bytes>) {}

    /// A server has reserved a slot for a large change, so deadlines are extended (rule R58).
    fn see_large_change(&mut self, _now_us: u64) {}

    /// A client sends its next commands, unless it waits for replies.
    fn wake(&mut self, client: usize, queue: &mut Queue);

    /// A shard of this process gets a request. Returns the number of its call.
    fn note_handed(&mut self, ticket: u64, process: (usize, u64)) -> u64;

    /// A try ends with an answer, or with `None` because the client gives up. Returns how the call has ended, if it has.
    /// An error if the answer does not fit the command.
    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String>;

    /// Whether a call has not ended.
    fn waits(&self) -> bool;

    /// From now on the clients only read each key once.
    fn begin_last_reads(&mut self, queue: &mut Queue);

    /// How many of the last reads are still to be sent. `None` until they begin.
    fn unread(&self) -> Option<usize>;

    /// How many read-modify-writes were sent again.
    fn repeats(&self) -> u64;

    /// A server's timer fires, before the healing. For work that the server starts by itself.
    fn on_tick(&mut self, _index: usize, _server: &mut SimServer, _queue: &mut Queue) {}

    /// How many values were evicted.
    fn evicted(&self) -> u64 {
        0
    }

    /// Checks what the clients saw, with clocks that were at most `skew_us` apart. `note` gets a line for each call.
    fn judge(self: Box<Self>, skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation>;
}

/// Sends a request after `late_us`, and lets the client give up some time after the deadline.
pub fn send_try(
    (client, operation): (usize, u64),
    server: usize,
    request: Request,
    late_us: u64,
    queue: &mut Queue,
) {
    let late_us = late_us + CLIENT_LATENCY_US;
    queue.after(late_us + (request.timeout_ms + GRACE_MS) * 1_000, Event::Timeout { client, operation });
    queue.after(late_us, Event::Request { server, operation, request: Box::new(request), context: None });
}
