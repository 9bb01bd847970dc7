//! What leaves the driver with each flush: messages for peers and for other shards, and state that the control thread must persist.

use super::Driver;
use crate::state::queues::{Control, ShardMessage};
use clockwise_core::{
    base::ids::MemberNumber,
    protocol::message::{Body, Message},
    protocol::outbox::{Action, Event, Send},
    protocol::request::{Outcome, Rejected},
};

impl Driver {
    /// Schedules the flush if `core` or the engine has pending work.
    pub(crate) fn flush_if_needed(&mut self) {
        if self.has_effects() || self.store.has_work() {
            self.flush.schedule();
        }
    }

    /// Whether no flush is due and no request of this shard's clients is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        !self.flush.is_due() && self.in_flight.len() == 0
    }

    pub(crate) fn has_effects(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Passes each message for peers to `send`, with its receivers.
    pub(crate) fn drain_sends(&mut self, mut send: impl FnMut(&[MemberNumber], &Message)) {
        if self.shared.forwarded.has_any() {
            self.release_forwarded();
        }
        for Send { to, message } in &self.outbox.sends {
            self.metrics.messages_out.add(to.len() as u64);
            send(to, message);
        }
        self.outbox.sends.clear();
    }

    /// A link has refused a message: because it `is_full`, or because it is down.
    pub(crate) fn on_unsent(&mut self, peer: MemberNumber, message: &Message, is_full: bool) {
        self.metrics.send_failures.one();
        self.metrics.pubsub.dropped.add(u64::from(matches!(message.body, Body::PubSub(_))));
        let core = self.core.as_mut().expect("only core sends messages");
        let (now, store, out) = (self.reading.now, &mut self.store, &mut self.outbox);
        if is_full {
            core.on_link_full(peer, message, now, store, out);
        } else {
            core.on_send_failed(peer, message, now, store, out);
        }
    }

    /// Passes actions to the threads that carry them out, and counts events.
    pub(crate) fn drain_actions(&mut self) {
        for action in std::mem::take(&mut self.outbox.actions) {
            let (step, may_drop) = match action {
                Action::DelayBatch => {
                    self.delays_batch = true;
                    continue;
                }
                // These may be dropped: peers send them again.
                Action::LongSteps(slot) => {
                    // This shard's own long step may come before its mailbox.
                    self.on_long_steps(slot);
                    self.shared.mailboxes.broadcast(|| ShardMessage::LongSteps(slot));
                    continue;
                }
                Action::LayoutLog(from, message) => (Control::LayoutLog(from, message), true),
                Action::PeerHasNewer(from) => (Control::PeerHasNewer(from), true),
                Action::Policy(from, message) => {
                    self.shared.policy.on_peer(from, Some(message));
                    continue;
                }
                Action::Run(duty) => {
                    self.begin_duty(duty);
                    continue;
                }
                Action::Wake(key) => {
                    self.shared.admin.blocked.update(&self.shared.mailboxes, |list| list.wake(&key));
                    continue;
                }
                Action::PubSub(from, cell, bytes) => {
                    if !self.on_client_message(from, cell, bytes) {
                        self.metrics.pubsub.dropped.one();
                    }
                    continue;
                }
                Action::Publish(namespace, messages) => {
                    self.buses.push(Some(namespace), super::buses::BusInput::Decided(messages));
                    continue;
                }
                Action::Ready(epoch) => {
                    self.shared.layouts.shard_is_ready(self.id, epoch);
                    continue;
                }
                Action::TakeIncarnation(incarnation, why) => (Control::Incarnation(incarnation, why), false),
                Action::ReserveHlc(up_to) => (Control::ReserveClock(up_to), false),
            };
            let sent = self.shared.control.send(step) || may_drop;
            if !sent && !self.stopping {
                // Without an answer the shard would wait forever.
                self.shared.lifecycle.fail("too many durable steps wait for the data folder".to_owned());
            }
        }
        self.run_duties();
        for event in std::mem::take(&mut self.outbox.events) {
            self.metrics.event(event);
            if let Event::TransferMismatch { slot, peer } = event {
                self.shared.history.note_mismatch(slot, peer, self.shared.clock.read().now.wall_ms);
            }
            if let Event::Straggling { resource, own_ms, peers_ms } = event {
                tracing::info!(
                    shard = self.id,
                    waits_for = ?resource,
                    own_ms,
                    peers_ms,
                    "this server is much slower than its peers: requests avoid it"
                );
            }
        }
    }

    /// Posts the pending messages for other shards. A request that a full mailbox refuses is rejected as overloaded.
    pub(crate) fn post_messages(&mut self) {
        for (shard, outgoing) in self.outgoing.iter_mut().enumerate() {
            let mailbox = &self.shared.mailboxes[shard];
            if !outgoing.crossing.messages.is_empty() {
                mailbox.post(ShardMessage::Crossing(std::mem::take(&mut outgoing.crossing)));
            }
            if outgoing.requests.is_empty() && outgoing.answers.is_empty() {
                continue;
            }
            mailbox.post_all(&mut outgoing.answers, &mut outgoing.requests);
            for refused in outgoing.requests.drain(..) {
                if let ShardMessage::Request { ticket, .. }
                | ShardMessage::Count { ticket, .. }
                | ShardMessage::Snapshot { ticket, .. }
                | ShardMessage::List { ticket, .. } = refused
                {
                    let overloaded = Outcome::Rejected(Rejected::Overloaded);
                    self.outbox.replies.push((ticket, overloaded));
                }
            }
        }
        if !self.outbox.is_empty() {
            self.flush.schedule();
        }
    }
}
