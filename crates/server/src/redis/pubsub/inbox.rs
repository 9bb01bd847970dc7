//! The messages that a shard has yet to deliver, in the order in which their batches have arrived.

use super::{
    subscriptions::{Interest, SubscriptionIndex},
    time_slice::TimeSlice,
};
use crate::state::queues::{ConnectionId, MessageBatch};
use std::{collections::VecDeque, ops::Range, sync::Arc};

const RUN_BYTES: usize = 16 << 10;

/// The batches that a shard has yet to deliver. Their senders limit the memory.
#[derive(Default)]
pub(crate) struct Inbox {
    pub(crate) batches: VecDeque<Arc<MessageBatch>>,
    /// The messages of the first batch that were last looked up. Several have one channel, which no pattern matches.
    run: Range<usize>,
    /// A run in RESP2 and in RESP3, each with its number. It is rendered once for all subscribers.
    pub(super) rendered: [(u64, Vec<u8>); 2],
    /// How many runs have been looked up in all.
    number: u64,
    /// The connections that the run has yet to meet. The next one is at the end.
    candidates: Vec<(ConnectionId, Interest)>,
}

/// A connection that may want a message.
pub(crate) struct Recipient {
    pub(crate) connection: ConnectionId,
    pub(super) interest: Interest,
    /// The positions of the messages in their batch.
    pub(super) run: Range<usize>,
    /// The number of the run among all that the shard has seen.
    pub(super) number: u64,
}

impl Inbox {
    /// Removes the first batch, which is delivered.
    pub(crate) fn pop(&mut self) {
        self.batches.pop_front();
        self.run = 0..0;
    }

    pub(super) fn next_recipient(
        &mut self,
        index: &SubscriptionIndex,
        slice: &mut TimeSlice,
    ) -> Option<Recipient> {
        while !slice.is_over() {
            if let Some((connection, interest)) = self.candidates.pop() {
                slice.spend(TimeSlice::NAME / 4);
                return Some(Recipient { connection, interest, run: self.run.clone(), number: self.number });
            }
            let batch = self.batches.front()?;
            let message = batch.messages.get(self.run.end)?;
            let look_ups = index.find(batch.namespace, message, &mut self.candidates);
            slice.spend(look_ups * TimeSlice::NAME / 2 + 8 * self.candidates.len());
            // The right to a notification depends on its key.
            let may_run = !message.channel.starts_with(b"__key")
                && self.candidates.iter().all(|it| matches!(it.1, Interest::Channel));
            let mut bytes = 0;
            let alike = batch.messages[self.run.end..].iter().take_while(|it| {
                bytes += it.encoded_bytes();
                may_run
                    && bytes <= RUN_BYTES
                    && (it.is_sharded, &it.channel) == (message.is_sharded, &message.channel)
            });
            (self.run, self.number) = (self.run.end..self.run.end + alike.count().max(1), self.number + 1);
        }
        None
    }
}
