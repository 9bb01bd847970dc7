//! Routes what servers and shards send each other for their clients: published messages, questions, scripts and announcements.

use super::{
    Driver,
    buses::{BusHost, BusInput, slot_of},
};
use crate::{
    state::clients::pubsub::{ANNOUNCEMENT, BUS, CALL, REPLY, SCRIPT, split_namespace},
    state::queues::{BusRequest, Publishers, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    base::{ids::MemberNumber, varint::Reader},
    changes::change::Subscriptions,
    records::{key::Namespace, slot::Slot},
};

impl Driver {
    /// Takes a message of another server. False: the message is dropped.
    pub(super) fn on_client_message(&mut self, from: MemberNumber, cell: Slot, bytes: Bytes) -> bool {
        let shared = &self.shared;
        match split_namespace(&bytes) {
            Some((namespace, [BUS, frame @ ..])) => {
                self.buses.push(namespace, BusInput::Frame(from, bytes.slice_ref(frame)))
            }
            Some((namespace, [CALL, call @ ..])) => {
                self.messenger().on_call(from, cell, namespace, Reader::new(bytes.slice_ref(call)))
            }
            Some((None, [REPLY, reply @ ..])) => self.calls.on_reply(Reader::new(bytes.slice_ref(reply))),
            Some((namespace, [SCRIPT, is_loaded, text @ ..])) => {
                shared.admin.scripts.on_shared(namespace, text, *is_loaded == 1)
            }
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

    /// How many subscriptions a message would meet, as far as this shard knows.
    pub(crate) fn subscriptions(&self) -> &dyn Subscriptions {
        &*self.buses.table
    }

    /// Sends encoded messages of this shard's clients to their subscribers.
    pub(crate) fn publish(
        &mut self,
        namespace: Option<Namespace>,
        messages: Vec<u8>,
        publishers: Publishers,
    ) {
        self.shared.pubsub.hold(messages.len());
        self.ask_bus(namespace, BusRequest::Publish(messages.into(), publishers));
    }

    /// Passes a request to the bus of a keyspace. The requests of one shard keep their order.
    pub(crate) fn ask_bus(&mut self, namespace: Option<Namespace>, request: BusRequest) {
        match self.owner_of(slot_of(namespace)) {
            shard if shard == self.id => self.buses.push(namespace, BusInput::Request(request)),
            shard => {
                self.outgoing[usize::from(shard)].answers.push(ShardMessage::Bus(namespace, request.into()))
            }
        }
        self.flush.schedule();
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
