//! The messages that a shard has yet to deliver, in the order in which their batches have arrived.

use super::{
    subscriptions::{Interest, SubscriptionIndex},
    time_slice::TimeSlice,
};
use crate::threads::{ConnectionId, MessageBatch};
use std::{collections::VecDeque, sync::Arc};

/// The batches that a shard has yet to deliver. Their senders limit the memory.
#[derive(Default)]
pub(crate) struct Inbox {
    batches: VecDeque<Arc<MessageBatch>>,
    /// How many messages of the first batch have been looked up.
    begun: usize,
    /// How many messages have been looked up in all.
    number: u64,
    /// The connections that the latest of those messages has yet to meet. The next one is at the end.
    candidates: Vec<(ConnectionId, Interest)>,
}

/// A connection that may want a message.
pub(crate) struct Recipient {
    pub(crate) connection: ConnectionId,
    pub(super) interest: Interest,
    /// The position of the message in its batch.
    pub(super) index: usize,
    /// The number of the message among all that the shard has seen.
    pub(super) number: u64,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn push(&mut self, batch: Arc<MessageBatch>) {
        self.batches.push_back(batch);
    }

    pub(crate) fn first(&self) -> Option<Arc<MessageBatch>> {
        self.batches.front().cloned()
    }

    /// Removes the first batch, which is delivered.
    pub(crate) fn pop(&mut self) {
        self.batches.pop_front();
        self.begun = 0;
    }

    pub(super) fn next_recipient(
        &mut self,
        index: &SubscriptionIndex,
        slice: &mut TimeSlice,
    ) -> Option<Recipient> {
        while !slice.is_over() {
            if let Some((connection, interest)) = self.candidates.pop() {
                slice.spend(TimeSlice::NAME / 4);
                return Some(Recipient { connection, interest, index: self.begun - 1, number: self.number });
            }
            let batch = self.batches.front()?;
            let (message, _) = batch.messages.get(self.begun)?;
            let look_ups = index.find(batch.namespace, message, &mut self.candidates);
            slice.spend(look_ups * TimeSlice::NAME / 2 + 8 * self.candidates.len());
            (self.begun, self.number) = (self.begun + 1, self.number + 1);
        }
        None
    }
}
