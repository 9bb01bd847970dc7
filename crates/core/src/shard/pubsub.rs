//! What the program's publish and subscribe needs of a shard.

use super::Shard;
use crate::{
    base::ids::MemberNumber,
    changes::change::Subscriptions,
    operations::roles::proposer,
    protocol::message::Body,
    protocol::outbox::Outbox,
    protocol::request::{Level, Op, Request},
    protocol::task::Members,
    records::key::{self, Database, Namespace},
    records::slot::Slot,
    records::storage::Storage,
    time::hlc::Now,
};
use alloc::rc::Rc;
use bytes::Bytes;

impl Shard {
    /// Sends a message of publish and subscribe, once.
    pub fn send_pubsub(
        &mut self,
        (to, slot): (&[MemberNumber], Slot),
        bytes: Bytes,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |_, cx| cx.send_all(to.into(), Some(slot), 0, Body::PubSub(bytes)));
    }

    /// This server.
    pub fn me(&self) -> MemberNumber {
        self.env.config.me
    }

    /// Whether a peer is live, or is stopping and still has messages to hand over.
    pub fn is_listening(&self, peer: MemberNumber) -> bool {
        self.is_live(peer) || self.env.liveness.is_up(peer) && self.env.liveness.is_stopping(peer)
    }

    /// Says what the clients of a namespace want to know.
    pub fn set_observers(
        &mut self,
        observers: crate::changes::events::Observers,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |_, cx| crate::local::replica::ObservedSlots::set(observers, cx));
    }

    /// Lets changes count the receivers of their messages.
    pub fn set_subscriptions(&mut self, subscriptions: Rc<dyn Subscriptions>) {
        self.env.replica.subscriptions = Some(subscriptions);
    }

    /// The owner to which this server would send a write of a namespace.
    pub fn proposer_of(
        &mut self,
        namespace: Namespace,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<MemberNumber> {
        let key = key::stored(Database::ZERO.within(Some(namespace)), Bytes::new());
        let request =
            Request { key, op: Op::Rmw { change: Bytes::new() }, level: Level::MAJORITY, timeout_ms: 0 };
        self.input(now, store, out, |_, cx| proposer(&request, namespace.into(), &Members::new(), cx))
    }
}
