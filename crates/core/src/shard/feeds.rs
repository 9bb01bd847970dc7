//! Routes the questions of change feeds, and takes their holds.

use super::{Machines, Shard};
use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, arrivals::FeedHold},
    protocol::message::{Body, Message},
    protocol::{outbox::Outbox, request::Ticket},
    records::storage::Storage,
    requests::feed::ChangesQuery,
    time::hlc::Now,
};
use alloc::vec::Vec;

impl Shard {
    /// A reader's question about a cell of this shard. The reply of the [`Outcome::Changed`](crate::protocol::request::Outcome::Changed)
    /// is a [`ChangePage`](crate::requests::feed::ChangePage).
    pub fn on_changes(
        &mut self,
        ticket: Ticket,
        query: ChangesQuery,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| machines.feeds.begin(ticket, query, &machines.hints, cx));
    }

    /// Replaces the limits that change feeds set on GC. A shard must have them before it takes part in a GC round.
    pub fn hold_for_feeds(&mut self, holds: Vec<FeedHold>) {
        self.env.replica.arrivals.holds = holds;
    }
}

pub(super) fn receive(machines: &mut Machines, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
    match (message.body, message.slot) {
        (Body::Changes { is_answer: true, round, content }, _) => {
            machines.feeds.answered(from, round, content, cx)
        }
        (Body::Changes { round, content, .. }, Some(cell)) => {
            machines.feeds.asked((from, round, cell), (message.epoch, content), &machines.hints, cx);
        }
        _ => {}
    }
}
