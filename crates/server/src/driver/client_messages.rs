//! Routes what servers and shards send each other for their clients: published messages, questions, scripts and announcements.

use super::{
    Driver,
    buses::{BusHost, BusInput},
};
use crate::{
    client_state::pubsub::{ANNOUNCEMENT, BATCH, BUS, CALL, CONTROL, REPLY, SCRIPT, split_namespace},
    threads::{BusRequest, Publishers, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    base::{ids::MemberNumber, varint::Reader},
    records::{key::Namespace, slot::Slot},
};
use clockwise_pubsub::retransmit::Control;

impl Driver {
    /// Takes a message of another server. False: the message is dropped.
    pub(super) fn on_client_message(&mut self, from: MemberNumber, cell: Slot, bytes: Bytes) -> bool {
        let (shared, now_ms) = (&self.shared, self.reading.now.mono_ms);
        match split_namespace(&bytes) {
            Some((namespace, batch @ [BATCH, ..])) => {
                let resends = namespace.is_none() && self.has_buses();
                return self.broadcast.accept((from, cell), batch, resends, shared, now_ms)
                    && shared.fan_out().post_foreign(namespace, batch);
            }
            Some((None, [CONTROL, control @ ..])) => {
                let Some(control) = Control::decode(Reader::new(bytes.slice_ref(control))) else {
                    return false;
                };
                for answer in self.broadcast.on_control((from, cell), control, shared, now_ms) {
                    self.send_pubsub(&[from], cell, answer);
                }
            }
            Some((Some(namespace), [BUS, frame @ ..])) => {
                self.buses.push(namespace, BusInput::Frame(from, bytes.slice_ref(frame)))
            }
            Some((namespace, [CALL, call @ ..])) => {
                self.on_call(from, cell, namespace, Reader::new(bytes.slice_ref(call)))
            }
            Some((None, [REPLY, reply @ ..])) => self.calls.on_reply(Reader::new(bytes.slice_ref(reply))),
            Some((namespace, [SCRIPT, text @ ..])) => shared.admin.scripts.on_shared(namespace, text),
            Some((None, [ANNOUNCEMENT, ..])) => {
                if shared.settings.sentinel_socket.is_some() && shared.sentinel.receive(from, &bytes) {
                    shared.mailboxes[0].post(ShardMessage::Announcement);
                }
            }
            Some(_) => {
                shared.mailboxes[usize::from(self.id)].post(ShardMessage::PubSubQuery(from, cell, bytes))
            }
            None => return false,
        }
        true
    }

    /// Whether the messages of namespaces go through their buses.
    pub(crate) fn has_buses(&self) -> bool {
        self.buses.is_enabled(&self.shared)
    }

    /// Sends encoded messages of this shard's clients to their subscribers.
    pub(crate) fn publish(
        &mut self,
        namespace: Option<Namespace>,
        messages: Vec<u8>,
        publishers: Publishers,
    ) {
        if let Some(namespace) = namespace
            && self.has_buses()
        {
            self.shared.pubsub.hold(messages.len());
            return self.ask_bus(namespace, BusRequest::Publish(messages.into(), publishers));
        }
        let batch = self.broadcast.push(namespace, &messages, self.reading.now.mono_ms);
        // Also to the peers that are silent for a moment: a link keeps a limited amount for them.
        self.send_pubsub(&self.linked_peers(), self.own_cell(), batch.clone());
        self.shared.fan_out().post_own(batch, publishers);
    }

    /// Passes a request to the bus of a namespace. The requests of one shard keep their order.
    pub(crate) fn ask_bus(&mut self, namespace: Namespace, request: BusRequest) {
        match self.owner_of(namespace.into()) {
            shard if shard == self.id => self.buses.push(namespace, BusInput::Request(request)),
            shard => {
                self.outgoing[usize::from(shard)].answers.push(ShardMessage::Bus(namespace, request.into()))
            }
        }
        self.flush_later();
    }

    /// Lets the buses handle their inputs. Without a layout, the inputs wait.
    #[inline]
    pub(crate) fn poll_buses(&mut self) {
        if self.buses.is_due()
            && let Some(core) = &mut self.core
        {
            self.buses.poll(&mut BusHost {
                me: core.me(),
                now: self.reading.now,
                is_stopping: self.stopping,
                shared: &self.shared,
                metrics: &self.metrics,
                core,
                store: &mut self.store,
                outbox: &mut self.outbox,
            });
        }
    }
}
