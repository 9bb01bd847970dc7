//! Hands messages to the subscribers of a shard, in the order in which their batches have arrived.
//!
//! A subscriber can delay the others only by a bounded amount of work for each message. It is closed if it does not read, or
//! if its patterns need more work than that.

use super::{
    TimeSlice, subscriber,
    subscriptions::{Interest, Subscription, topic_of},
};
use crate::{
    driver::Driver,
    limits::{SUBSCRIBER_OUTPUT_BYTES, SUBSCRIBER_STEPS},
    redis::{Clients, handler::Handler},
    shared::{
        ConnectionId,
        pubsub::{MessageBatch, note_delivered},
    },
};
use clockwise_commands::Publication;
use clockwise_wire::resp::ReplyWriter;
use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// The steps of trying a pattern, besides those of matching.
const PATTERN_STEPS: usize = 16;
/// Copying this many bytes counts as one step.
const BYTES_A_STEP: usize = 8;

/// The batches that a shard has yet to deliver. Their senders limit the memory.
#[derive(Default)]
pub(super) struct Inbox {
    batches: VecDeque<Arc<MessageBatch>>,
    /// How many messages of the first batch have been looked up.
    begun: usize,
    /// How many messages have been looked up in all.
    number: u64,
    /// The connections that the latest of those messages has yet to meet. The next one is at the end.
    candidates: Vec<(ConnectionId, Interest)>,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }
}

/// A batch has arrived in the shard's mailbox.
pub(crate) fn on_published(clients: &mut Clients, batch: Arc<MessageBatch>) {
    clients.queues.pubsub.inbox.batches.push_back(batch);
    clients.queues.pubsub.has_work.notify_one();
}

/// Delivers messages until none is left or the time slice ends.
pub(super) fn deliver(clients: &mut Clients, driver: &mut Driver, mut slice: TimeSlice) {
    while let Some(batch) = clients.queues.pubsub.inbox.batches.front().cloned() {
        if !deliver_batch(clients, driver, &batch, &mut slice) {
            return;
        }
        let inbox = &mut clients.queues.pubsub.inbox;
        inbox.batches.pop_front();
        inbox.begun = 0;
        note_delivered(&driver.shared, batch);
    }
}

/// Returns whether the batch is finished.
fn deliver_batch(
    clients: &mut Clients,
    driver: &mut Driver,
    batch: &MessageBatch,
    slice: &mut TimeSlice,
) -> bool {
    while !slice.is_over() {
        let (inbox, index) = (&mut clients.queues.pubsub.inbox, &clients.queues.pubsub.index);
        if let Some((connection, interest)) = inbox.candidates.pop() {
            let ((message, receivers), number) = (&batch.messages[inbox.begun - 1], inbox.number);
            slice.spend(TimeSlice::NAME / 4);
            clients.with(driver, connection, |handler| {
                let copies = offer(handler, (message, number), interest, slice);
                receivers.fetch_add(copies, Relaxed);
            });
            continue;
        }
        let Some((message, _)) = batch.messages.get(inbox.begun) else { return true };
        let look_ups = index.find(message, &mut inbox.candidates);
        slice.spend(look_ups * TimeSlice::NAME / 2 + 8 * inbox.candidates.len());
        (inbox.begun, inbox.number) = (inbox.begun + 1, inbox.number + 1);
    }
    false
}

/// Gives a connection one copy of the message with this number for each matching subscription. Returns how many that were.
fn offer(
    handler: &mut Handler<'_>,
    (message, number): (&Publication, u64),
    interest: Interest,
    slice: &mut TimeSlice,
) -> usize {
    let client = &mut *handler.client;
    let (defers, unsent_bytes) = (client.defers_messages(), client.output.waiting());
    let Some(subscriber) = client.subscriber.as_mut().filter(|_| !client.broken && !client.ended) else {
        return 0;
    };
    if unsent_bytes + subscriber.deferred.len() > SUBSCRIBER_OUTPUT_BYTES {
        handler.driver.metrics.slow_clients.one();
        subscriber::close(handler, "it does not read its messages");
        return 0;
    }
    let out = if defers { &mut subscriber.deferred } else { client.output.buffer() };
    let writer = &mut ReplyWriter::new(out, client.session.protocol);
    let before = if subscriber.matching.0 == number { subscriber.matching.1 } else { 0 };
    let (mut steps, mut copies) = (before, 0);
    match interest {
        Interest::Channel => {
            if subscriber
                .subscriptions
                .contains(&Subscription::new(topic_of(message), message.channel.clone()))
            {
                (steps, copies) = (steps + write(writer, None, message), 1);
            }
        }
        Interest::Prefix(length) => {
            for (name, rest) in subscriber.subscriptions.patterns(message.channel.slice(..length)) {
                let (matches, matching_steps) = rest.matches_with_steps(&message.channel[length..]);
                steps += PATTERN_STEPS + matching_steps;
                if matches {
                    (steps, copies) = (steps + write(writer, Some(name), message), copies + 1);
                }
                if steps > SUBSCRIBER_STEPS {
                    break;
                }
            }
        }
    }
    subscriber.matching = (number, steps);
    slice.spend(2 * (steps - before));
    if steps > SUBSCRIBER_STEPS {
        subscriber::close(handler, "its patterns take too long for one message");
        return 0;
    }
    if copies > 0 {
        slice.spend(if client.output.dirty { 0 } else { TimeSlice::WRITE });
        handler.driver.metrics.pubsub.delivered.add(copies as u64);
        handler.mark_dirty();
    }
    copies
}

/// Writes a message, with the pattern that has matched. Returns the steps that this counts as.
fn write(writer: &mut ReplyWriter<'_>, pattern: Option<&[u8]>, message: &Publication) -> usize {
    writer.push(3 + usize::from(pattern.is_some()));
    match pattern {
        Some(pattern) => [b"pmessage", pattern].into_iter().for_each(|word| writer.bulk(word)),
        None => writer.bulk(if message.is_sharded { b"smessage" } else { b"message" }),
    }
    writer.bulk(&message.channel);
    writer.bulk(&message.message);
    PATTERN_STEPS + (pattern.map_or(0, <[u8]>::len) + message.encoded_bytes()) / BYTES_A_STEP
}
