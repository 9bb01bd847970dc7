//! Messages from peers, and the state of the links to them.
//!
//! A message that arrives on a link of one shard may be for another. It then crosses to that shard as a [`Crossing`].

use super::Driver;
use crate::{
    state::queues::{Crossed, Crossing, ShardMessage},
    telemetry::cpu_time,
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::gossip::{Gossip, GossipOut},
    protocol::message::{Body, BodyRef, Message, MessageRef},
    protocol::outbox::Send,
    protocol::request::{Outcome, Rejected},
    records::slot::Slot,
    shard::LinkState,
    time::timekeeper::Judgement,
};

impl Driver {
    /// Prefetches the record of a key before its lookup, so that the records of a batch are fetched together. No reply
    /// depends on this.
    #[inline(always)]
    pub(crate) fn prefetch_key(&mut self, slot: Slot, key: &[u8], changes: bool) {
        if self.owner_of(slot) == self.id {
            self.store.engine.expect(slot, key, changes);
        }
    }

    /// Prefetches the record that a peer's message will look up.
    #[inline]
    pub(crate) fn prefetch_message(&mut self, message: &Message) {
        if let (Some(slot), Some((key, changes))) = (message.slot, message.looks_up()) {
            self.prefetch_key(slot, key, changes);
        }
    }

    /// Like [`Driver::prefetch_message`], for a message of a batch whose slot this shard has.
    #[inline(always)]
    pub(crate) fn prefetch_borrowed(&mut self, message: &MessageRef<'_>) {
        let (engine, slot) = (&mut self.store.engine, message.slot);
        if let BodyRef::Attached { .. } = message.body {
            engine.expect_proposal(slot);
        }
        if let Some((key, changes)) = message.looks_up() {
            engine.expect(slot, key, changes);
        }
    }

    /// Handles messages for this shard from an authenticated peer.
    pub(crate) fn on_messages(&mut self, from: MemberNumber, messages: impl IntoIterator<Item = Message>) {
        let Some(core) = &mut self.core else { return };
        for message in messages {
            cpu_time::work_for(message.slot.and_then(|slot| self.namespaces.in_slot(slot)));
            if !self.namespaces.fence.stops(from, &message, || self.shared.policy.peer_versions.get()) {
                core.on_message(from, message, self.reading.now, &mut self.store, &mut self.outbox);
            }
        }

        self.flush.schedule();
    }

    /// A fragment shows that its sender runs, as a batch without messages does. A ping may be behind megabytes in the socket.
    #[cold]
    pub(crate) fn on_fragment(&mut self, from: MemberNumber) {
        if let Some(core) = &mut self.core {
            core.on_batch(from, &[], self.reading.now, &mut self.store, &mut self.outbox);
        }
    }

    /// Handles a message that has arrived in fragments. Forwarded changes may take half as much memory as this server's own clients.
    #[cold]
    pub(crate) fn on_long_message(
        &mut self,
        from: MemberNumber,
        message: Message,
        bytes: usize,
        crossed: &mut Crossed,
    ) {
        self.metrics.messages_in.one();
        let (most_bytes, now_ms) = (self.shared.client_memory.most / 2, self.reading.now.mono_ms);
        if let Body::Forward { op, request } = &message.body
            && (request.op.is_decided() || clockwise_core::records::key::is_namespaced(&request.key))
            && !self.shared.forwarded.admit((from, message.slot, *op), bytes, most_bytes, now_ms)
        {
            let body =
                Body::ForwardAck { op: *op, outcome: Box::new(Outcome::Rejected(Rejected::Overloaded)) };
            let message = Message { body, deadline_ms: 0, ..message };
            self.outbox.sends.push(Send { to: smallvec::SmallVec::from([from]), message });
            return self.flush.schedule();
        }
        match message.slot.map_or(0, |slot| self.owner_of(slot)) {
            owner if owner == self.id => self.on_messages(from, [message]),
            owner => self.pass_message(owner, from, message, bytes, crossed),
        }
    }

    /// Stops counting the long forwarded changes whose answers are in the outbox.
    #[cold]
    pub(super) fn release_forwarded(&self) {
        let answers = self.outbox.sends.iter().filter_map(|Send { to, message }| match message.body {
            Body::ForwardAck { op, .. }
            | Body::StaleEpoch { op: Some(op) }
            | Body::NeedLayout { op: Some(op) } => Some((*to.first()?, message.slot, op)),
            _ => None,
        });
        self.shared.forwarded.release(|id| answers.clone().any(|it| it == id), self.reading.now.mono_ms);
    }

    /// Like [`Self::on_messages`], for the messages of a batch.
    pub(crate) fn on_batch(&mut self, from: MemberNumber, messages: &[MessageRef<'_>]) {
        if self.namespaces.fence.covers_any(messages.iter().map(|it| it.slot)) {
            return self.on_messages(from, messages.iter().map(|it| it.to_message()));
        }
        if messages.is_empty() {
            return;
        }
        let Some(core) = &mut self.core else { return };
        let namespace_of = |message: &MessageRef<'_>| self.namespaces.in_slot(message.slot);
        let mut handle = |run: &[MessageRef<'_>]| {
            cpu_time::work_for(namespace_of(&run[0]));
            core.on_batch(from, run, self.reading.now, &mut self.store, &mut self.outbox);
        };
        if self.namespaces.is_empty() {
            handle(messages);
        } else {
            messages.chunk_by(|a, b| namespace_of(a) == namespace_of(b)).for_each(handle);
        }
        self.flush.schedule();
    }

    /// Whether messages wait for [`Driver::run_gossip`].
    pub(crate) fn has_gossip(&self) -> bool {
        !self.outbox.gossip.is_empty()
    }

    /// Passes the received messages to gossip, and the time too if `tick` is set. A shard without gossip drops the messages.
    pub(crate) fn run_gossip(&mut self, gossip: Option<&mut Gossip>, tick: bool) -> Option<GossipOut> {
        let (Some(core), Some(gossip)) = (&mut self.core, gossip) else {
            self.outbox.gossip.clear();
            return None;
        };
        Some(core.host_gossip(gossip, tick, self.reading.now, &mut self.store, &mut self.outbox))
    }

    /// Passes the measurements of other servers' clocks to this server's clock. Returns a new judgement, if there is one.
    pub(crate) fn judge_clocks(&mut self) -> Option<Judgement> {
        let others = self.core.as_ref().map(|core| {
            let members = core.layout().spec().members.iter();
            members
                .filter(|member| member.node != self.shared.node)
                .map(|member| member.number)
                .collect::<Vec<_>>()
        });
        self.shared.clock.judge(&mut self.outbox.pongs, others.as_deref(), self.reading.now)
    }

    /// Notes that the owners of a slot work on a large change.
    pub(crate) fn on_long_steps(&mut self, slot: Slot) {
        if let Some(core) = &mut self.core {
            core.on_long_steps(slot, self.reading.now);
        }
    }

    /// Notes that the links to a peer are up or down.
    pub(crate) fn on_link(&mut self, peer: MemberNumber, state: LinkState) {
        if let Some(core) = &mut self.core {
            core.on_link(peer, state, self.reading.now, &mut self.store, &mut self.outbox);
            if state == LinkState::Up {
                self.buses.on_link_up(peer);
            }
            if self.id == 0 && state == LinkState::Up {
                self.shared.policy.on_peer(peer, None);
            }
            self.flush.schedule();
        }
    }

    /// Passes a message of a peer on to another shard, which is added to `crossed`. `frame_bytes` is the length of its
    /// frame.
    pub(crate) fn pass_message(
        &mut self,
        owner: u16,
        from: MemberNumber,
        message: Message,
        frame_bytes: usize,
        crossed: &mut Crossed,
    ) {
        let bytes = frame_bytes + size_of::<(MemberNumber, Message)>();
        self.shared.gates[usize::from(owner)].enter(bytes);
        let crossing = &mut self.outgoing[usize::from(owner)].crossing;
        crossing.messages.push((from, message));
        crossing.bytes += bytes;
        crossed.0 |= 1 << owner;
        self.metrics.messages_crossed.one();
        self.flush.schedule();
    }

    /// Handles messages that arrived on links of another shard.
    pub(crate) fn on_crossing(&mut self, crossing: Crossing) {
        crossing.messages.iter().for_each(|(_, message)| self.prefetch_message(message));
        for (from, message) in crossing.messages {
            self.on_messages(from, [message]);
        }
        self.shared.gates[usize::from(self.id)].leave(crossing.bytes);
    }

    /// Tells the other shards that this shard lost a link, which may have carried answers for them.
    pub(crate) fn report_link_loss(&mut self, peer: MemberNumber) {
        for (shard, outgoing) in self.outgoing.iter_mut().enumerate() {
            if shard != usize::from(self.id) {
                outgoing.answers.push(ShardMessage::LinkLost(peer));
            }
        }
        self.flush.schedule();
    }
}
