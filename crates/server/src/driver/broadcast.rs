//! Sends the published messages of the sharded keyspace to all servers, and asks for missing ones (rule R47).

use crate::{
    client_state::pubsub::{CONTROL, batch_head, batch_number, with_namespace},
    limits::RETRANSMIT_BYTES,
    shared::Shared,
    threads::ShardMessage,
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    records::{key::Namespace, slot::Slot},
};
use clockwise_pubsub::retransmit::{Control, ReceiveWindow, SendBuffer};
use std::collections::BTreeMap;

/// Another server, and the cell that stands for one of its shards.
type Sender = (MemberNumber, Slot);

pub(super) struct Broadcast {
    pub(super) sent: SendBuffer,
    received: BTreeMap<Sender, ReceiveWindow>,
}

fn encode(control: Control) -> Bytes {
    let mut bytes = vec![CONTROL];
    control.encode(&mut bytes);
    bytes.into()
}

fn report_gap(window: &mut ReceiveWindow, shared: &Shared, now_ms: u64) {
    if window.take_gap(now_ms) {
        shared.mailboxes.broadcast(|| ShardMessage::MessageGap(None));
    }
}

impl Broadcast {
    pub(super) fn new(shards: u16) -> Broadcast {
        let stream = getrandom::u64().unwrap_or_else(|_| crate::clock::wall_ms());
        Broadcast {
            sent: SendBuffer::new(stream, RETRANSMIT_BYTES / usize::from(shards)),
            received: BTreeMap::new(),
        }
    }

    /// Makes a batch of encoded messages.
    pub(super) fn push(&mut self, namespace: Option<Namespace>, messages: &[u8], now_ms: u64) -> Bytes {
        self.sent.push(now_ms, |number| {
            [&with_namespace(namespace, &batch_head(number)), messages].concat().into()
        })
    }

    /// Whether a batch is to be delivered. `resends`: its sender answers NAKs.
    pub(super) fn accept(
        &mut self,
        sender: Sender,
        batch: &[u8],
        resends: bool,
        shared: &Shared,
        now_ms: u64,
    ) -> bool {
        let (window, may_skip) =
            (self.received.entry(sender).or_default(), !resends || shared.pubsub.listening_ms().is_none());
        let accepts = shared.pubsub.takes_foreign()
            && batch_number(batch).is_some_and(|it| {
                window.accept(it, may_skip, now_ms)
                    || window.gives_up(it, batch.len(), RETRANSMIT_BYTES, now_ms)
            });
        report_gap(window, shared, now_ms);
        accepts
    }

    /// Returns the answers.
    pub(super) fn on_control(
        &mut self,
        sender: Sender,
        control: Control,
        shared: &Shared,
        now_ms: u64,
    ) -> Vec<Bytes> {
        let window = self.received.entry(sender).or_default();
        match control {
            Control::Heartbeat(latest, sent_ms) => {
                let nak = window.on_heartbeat(latest, sent_ms, shared.pubsub.listening_ms(), now_ms);
                match nak {
                    Some(nak) if shared.pubsub.takes_foreign() => vec![encode(nak)],
                    _ => Vec::new(),
                }
            }
            Control::Nak(from, since_ms) => {
                let answer = self.sent.on_nak(from, since_ms, now_ms);
                answer
                    .map(|(skip, batches, heartbeat)| {
                        [vec![encode(skip)], batches, vec![encode(heartbeat)]].concat()
                    })
                    .unwrap_or_default()
            }
            Control::Skip(next, is_gap) => {
                window.on_skip(next, is_gap, now_ms);
                Vec::new()
            }
        }
    }

    /// Returns a heartbeat, if one is due.
    pub(super) fn on_tick(&mut self, shared: &Shared, now_ms: u64) -> Option<Bytes> {
        self.received.values_mut().for_each(|window| report_gap(window, shared, now_ms));
        self.sent.tick(now_ms).map(encode)
    }
}
