//! Hands a message to a subscriber.
//!
//! A subscriber can delay the others only by a bounded amount of work for each message. It is closed if it does not read, or
//! if its patterns need more work than that.

use super::{
    client::PubSubClient,
    inbox::Recipient,
    subscriptions::{Interest, Subscription, topic_of},
    time_slice::TimeSlice,
};
use crate::{
    limits::{COPIED_MESSAGE_BYTES, SUBSCRIBER_OUTPUT_BYTES, SUBSCRIBER_STEPS},
    state::cluster::sentinel::{event_for, event_namespace},
    state::queues::MessageBatch,
    system::transport::Output,
};
use clockwise_commands::Publication;
use clockwise_core::changes::events::notified_key;
use clockwise_wire::resp::{Protocol, ReplyWriter};

/// The steps of trying a pattern, besides those of matching.
const PATTERN_STEPS: usize = 16;
/// Copying this many bytes counts as one step.
const BYTES_A_STEP: usize = 8;

impl PubSubClient<'_> {
    /// Gives the connection one copy of a message for each matching subscription.
    pub(crate) fn deliver(&mut self, batch: &MessageBatch, recipient: &Recipient, slice: &mut TimeSlice) {
        // The index may still list a subscription from before the connection changed its namespace.
        if batch.namespace != self.namespace() {
            return;
        }
        let run = &batch.messages[recipient.run.clone()];
        if batch.namespace == event_namespace() {
            return run.iter().for_each(|event| self.offer_event(event, recipient, slice));
        }
        let message = &run[0];
        // Only a user that may read a key learns its name.
        let is_hidden = |(database, key)| {
            let rights = self.session.login.keys();
            !(rights.may_select(database) && rights.may_read(key))
        };
        if batch.namespace.is_some()
            && (message.is_invalidation()
                || notified_key(&message.channel, &message.message).is_some_and(is_hidden))
        {
            return;
        }
        // As in Redis 7.2, a client's own message follows the reply to its `PUBLISH`.
        if self.is_publishing
            && batch.namespace.is_some()
            && let Some(subscriber) = &mut self.subscriber
        {
            subscriber.follows_transaction = true;
        }
        self.offer(run, recipient, slice);
    }

    /// An event of the Sentinel port names only a master that the connection may learn of.
    fn offer_event(&mut self, event: &Publication, recipient: &Recipient, slice: &mut TimeSlice) {
        let message =
            event_for(&event.message, |name| self.session.login.sees_master(name, &self.driver.shared));
        self.offer(&[Publication { message: message.into(), ..event.clone() }], recipient, slice);
    }

    fn offer(&mut self, run: &[Publication], recipient: &Recipient, slice: &mut TimeSlice) {
        let (&Recipient { interest, number, .. }, message, protocol) =
            (recipient, &run[0], self.session.protocol);
        let (defers, unsent_bytes) = (self.defers_messages(), self.output.waiting());
        if self.lifecycle.is_closing() {
            return;
        }
        let Some(subscriber) = self.subscriber.as_mut() else { return };
        if unsent_bytes + subscriber.deferred.len() > SUBSCRIBER_OUTPUT_BYTES {
            self.driver.metrics.slow_clients.one();
            self.close("it does not read its messages");
            return;
        }
        let mut send = |pattern| {
            let deferred = defers.then_some(&mut subscriber.deferred);
            if run.len() == 1 {
                return write(self.output, deferred, protocol, pattern, message);
            }
            let (rendered_number, rendered) =
                &mut self.shard.inbox.rendered[usize::from(protocol == Protocol::Resp3)];
            if std::mem::replace(rendered_number, number) != number {
                rendered.clear();
                run.iter().for_each(|it| _ = write(self.output, Some(rendered), protocol, None, it));
            }
            deferred.unwrap_or(self.output.buffer()).extend_from_slice(rendered);
            rendered.len() / BYTES_A_STEP
        };
        let before = if subscriber.matching.0 == number { subscriber.matching.1 } else { 0 };
        let (mut steps, mut copies) = (before, 0);
        match interest {
            Interest::Channel => {
                if subscriber
                    .subscriptions
                    .contains(&Subscription::new(topic_of(message), message.channel.clone()))
                {
                    (steps, copies) = (steps + send(None), 1);
                }
            }
            Interest::Prefix(length) => {
                for (name, rest) in subscriber.subscriptions.patterns(message.channel.slice(..length)) {
                    let (matches, matching_steps) = rest.matches_with_steps(&message.channel[length..]);
                    steps += PATTERN_STEPS + matching_steps;
                    if matches {
                        (steps, copies) = (steps + send(Some(&name[..])), copies + 1);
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
            self.close("its patterns take too long for one message");
            return;
        }
        if copies > 0 {
            slice.spend(if self.output.dirty { 0 } else { TimeSlice::WRITE });
            self.driver.metrics.pubsub.delivered.add((copies * run.len()) as u64);
            self.must_flush = true;
        }
    }
}

/// Writes a message, with the pattern that has matched. Returns the steps that this counts as.
fn write(
    output: &mut Output,
    deferred: Option<&mut Vec<u8>>,
    protocol: Protocol,
    pattern: Option<&[u8]>,
    message: &Publication,
) -> usize {
    let is_shared = deferred.is_none() && message.message.len() > COPIED_MESSAGE_BYTES;
    let writer = &mut ReplyWriter::new(deferred.unwrap_or(output.buffer()), protocol);
    writer.push(3 + usize::from(pattern.is_some()));
    match pattern {
        Some(pattern) => [b"pmessage", pattern].into_iter().for_each(|word| writer.bulk(word)),
        None => writer.bulk(if message.is_sharded { b"smessage" } else { b"message" }),
    }
    writer.bulk(&message.channel);
    if is_shared {
        output.buffer().extend_from_slice(format!("${}\r\n", message.message.len()).as_bytes());
        output.push_shared(message.message.clone());
        output.buffer().extend_from_slice(b"\r\n");
    } else {
        writer.bulk(&message.message);
    }
    // The length of a message alone must not close its subscriber.
    PATTERN_STEPS
        + (pattern.map_or(0, <[u8]>::len)
            + message.encoded_bytes().min(clockwise_core::limits::SMALL_VALUE_BYTES))
            / BYTES_A_STEP
}
