//! Passes the requests of the asynchronous reader to a simulated server, and their outcomes back.

use crate::server::ShardInput;
use clockwise_commands::feed::{FeedCluster, FeedRequest};
use clockwise_core::{
    protocol::request::{Outcome, Ticket},
    records::slot::Slot,
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    task::Poll,
};

/// The connection of a consumer to one process.
#[derive(Default)]
pub(super) struct FeedPort {
    pub(super) wall_ms: Cell<u64>,
    unsent: RefCell<Vec<FeedRequest>>,
    outcomes: RefCell<BTreeMap<u64, Option<Outcome>>>,
}

impl FeedPort {
    /// Numbers the requests that the reader has made.
    pub(super) fn take_inputs(&self, mut ticket: impl FnMut() -> Ticket) -> Vec<(Slot, ShardInput)> {
        let input = |request: FeedRequest| {
            let (slot, ticket) = (request.slot(), ticket());
            self.outcomes.borrow_mut().insert(ticket.0, None);
            match request {
                FeedRequest::Key(request) => (slot, ShardInput::Request(ticket, request)),
                FeedRequest::Changes(query) => (slot, ShardInput::Changes(ticket, query)),
            }
        };
        self.unsent.take().into_iter().map(input).collect()
    }

    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.outcomes.borrow().contains_key(&ticket.0)
    }

    pub(super) fn answer(&self, ticket: Ticket, outcome: Outcome) {
        let earlier = self.outcomes.borrow_mut().insert(ticket.0, Some(outcome));
        assert!(earlier.flatten().is_none(), "a request of a feed is answered once");
    }
}

impl FeedCluster for FeedPort {
    async fn send(&self, requests: Vec<FeedRequest>) -> Vec<Outcome> {
        self.unsent.replace(requests);
        let is_answered =
            || self.unsent.borrow().is_empty() && self.outcomes.borrow().values().all(Option::is_some);
        poll_fn(|_| if is_answered() { Poll::Ready(()) } else { Poll::Pending }).await;
        self.outcomes.take().into_values().flatten().collect()
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms.get()
    }
}
