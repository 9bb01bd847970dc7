//! What a server sends to its peers apart from replication: messages of other threads and of clients, and calls. A call asks all
//! live servers about scripts, clients or stops.

use super::{Driver, flush_signal::FlushSignal, store::Store};
use crate::{
    limits::SERVER_CALL_MS,
    state::Shared,
    state::clients::{
        pubsub::{CALL, REPLY, with_namespace},
        server_call::{ServerCall, put_pair},
    },
    state::cluster::stop_turn::{StopIntent, StopTicket},
    state::queues::{ClientListQuery, ListReceiver, Purpose, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Reader, put_u64},
    protocol::{message::LayoutMessage, outbox::Outbox},
    records::{key::Namespace, slot::Slot},
    shard::Shard,
    time::hlc::Now,
};
use clockwise_wire::limits::PUBSUB_MESSAGE_BYTES;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    task::spawn_local,
    time::timeout,
};

/// The calls of a shard that lack replies, by number. A connection has at most one.
#[derive(Default)]
pub(super) struct OpenCalls {
    open: BTreeMap<u64, mpsc::Sender<Reader>>,
    latest: u64,
    /// The peers that were live at the last look.
    live: Vec<MemberNumber>,
}

impl OpenCalls {
    pub(super) fn on_reply(&self, mut reply: Reader) {
        if let Some(caller) = reply.u64().ok().and_then(|number| self.open.get(&number)) {
            // The caller may have given up.
            let _ = caller.try_send(reply);
        }
    }
}

/// Takes so many values, or those that arrive in time.
async fn gather<T>(mut receiver: mpsc::Receiver<T>, count: usize) -> Vec<T> {
    let mut all = Vec::new();
    let receive = async {
        while all.len() < count
            && let Some(value) = receiver.recv().await
        {
            all.push(value);
        }
    };
    let _ = timeout(Duration::from_millis(SERVER_CALL_MS), receive).await;
    all
}

/// Sends through the links of `core`, during one step. Without a layout it sends nothing.
pub(crate) struct Messenger<'a> {
    calls: &'a mut OpenCalls,
    id: u16,
    now: Now,
    shared: &'a Arc<Shared>,
    core: &'a mut Option<Shard>,
    store: &'a mut Store,
    outbox: &'a mut Outbox,
    flush: &'a mut FlushSignal,
}

impl Driver {
    #[inline]
    pub(crate) fn messenger(&mut self) -> Messenger<'_> {
        let Driver { calls, id, reading, shared, core, store, outbox, flush, .. } = self;
        Messenger { calls, id: *id, now: reading.now, shared, core, store, outbox, flush }
    }
}

impl Messenger<'_> {
    /// Sends a message with a client's script to the other servers.
    pub(crate) fn share_script(&mut self, message: Bytes) {
        self.shared.admin.scripts.shared(&message);
        self.send_from_shard(&self.linked_peers(), message);
    }

    /// The peers to which this shard has its links.
    pub(crate) fn linked_peers(&self) -> Vec<MemberNumber> {
        self.core.iter().flat_map(|core| core.linked()).collect()
    }

    /// The peers that answer.
    pub(crate) fn live_peers(&self) -> Vec<MemberNumber> {
        self.core.iter().flat_map(|core| core.linked().filter(|peer| core.is_live(*peer))).collect()
    }

    /// Sends a message with a slot of this shard. Such messages keep to one link, and their answers return to this shard.
    pub(crate) fn send_from_shard(&mut self, to: &[MemberNumber], bytes: Bytes) {
        self.send_pubsub(to, Slot::of_cell(self.id).next().expect("every cell has slots"), bytes);
    }

    /// Sends a message of publish and subscribe.
    pub(crate) fn send_pubsub(&mut self, to: &[MemberNumber], cell: Slot, bytes: Bytes) {
        if !to.is_empty()
            && let Some(core) = self.core
        {
            core.send_pubsub((to, cell), bytes, self.now, self.store, self.outbox);
            self.flush.schedule();
        }
    }

    /// Sends messages of the policy thread.
    pub(crate) fn send_policy_messages(&mut self, sends: Vec<(MemberNumber, Bytes)>) {
        if let Some(core) = self.core {
            core.send_policy_messages(sends, self.now, self.store, self.outbox);
            self.flush.schedule();
        }
    }

    /// Sends messages of the layout log.
    pub(crate) fn send_layout_messages(&mut self, sends: Vec<(MemberNumber, LayoutMessage)>) {
        if let Some(core) = self.core {
            core.send_layout_messages(sends, self.now, self.store, self.outbox);
            self.flush.schedule();
        }
    }

    /// Sends a call at once. The future has the replies that arrive in time.
    pub(crate) fn call_servers(
        &mut self,
        namespace: Option<Namespace>,
        call: &ServerCall,
    ) -> impl Future<Output = Vec<Reader>> + use<> {
        // The clock keeps a reply to the previous process from being taken for one to this.
        self.calls.latest = (self.calls.latest + 1).max(self.now.wall_ms << 16);
        while let Some(ended) = self.calls.open.first_entry().filter(|it| it.get().is_closed()) {
            ended.remove();
        }
        let count = self.send_call(namespace, self.calls.latest, call);
        let (sender, receiver) = mpsc::channel(count.max(1));
        self.calls.open.insert(self.calls.latest, sender);
        gather(receiver, count)
    }

    /// Asks the other servers whether this one can count on them while it stops.
    pub(crate) fn ask_who_stops(&mut self, since_ms: u64, replies: oneshot::Sender<Vec<Reader>>) {
        let call = self.call_servers(None, &ServerCall::WhoStops(since_ms));
        // The asker may have left.
        spawn_local(async move { replies.send(call.await).ok() });
    }

    /// Returns the number of receivers. A call with the number 0 gets no reply.
    pub(super) fn send_call(
        &mut self,
        namespace: Option<Namespace>,
        number: u64,
        call: &ServerCall,
    ) -> usize {
        let (peers, mut message) = (self.live_peers(), with_namespace(namespace, &[CALL]));
        put_u64(&mut message, number);
        call.encode(&mut message);
        if message.len() > PUBSUB_MESSAGE_BYTES {
            return 0;
        }
        self.send_from_shard(&peers, message.into());
        peers.len()
    }

    /// Tells servers that have returned of the flushes that they may have missed.
    pub(super) fn repeat_script_flushes(&mut self) {
        let live = self.live_peers();
        let before = std::mem::replace(&mut self.calls.live, live);
        if self.calls.live.iter().any(|it| !before.contains(it)) {
            for (namespace, at_ms) in self.shared.admin.scripts.flushes() {
                self.send_call(namespace, 0, &ServerCall::LastFlush(at_ms));
            }
        }
    }

    pub(super) fn on_call(
        &mut self,
        from: MemberNumber,
        cell: Slot,
        namespace: Option<Namespace>,
        mut input: Reader,
    ) {
        let (Ok(number), Some(call)) = (input.u64(), ServerCall::decode(input)) else { return };
        let (admin, now, mut reply) = (&self.shared.admin, self.now, vec![REPLY]);
        put_u64(&mut reply, number);
        match call {
            ServerCall::FetchScripts(digests) => admin.scripts.answer_fetch(namespace, &digests, &mut reply),
            ServerCall::FlushScripts(at_ms) => admin.scripts.flush(namespace, at_ms),
            ServerCall::Statistics(report) => {
                if let Some(namespace) = namespace {
                    admin.namespace_clients.on_report(namespace, from, report, now.mono_ms);
                }
            }
            ServerCall::ResetStatistics => {
                namespace.into_iter().for_each(|it| admin.namespace_clients.reset(it))
            }
            ServerCall::LastFlush(at_ms) => admin.scripts.on_last_flush(namespace, at_ms),
            ServerCall::WhoStops(since_ms) => {
                let Some(me) = self.shared.own_number() else { return };
                let intent = match self.shared.lifecycle.stopping() {
                    true => StopIntent::MayStop,
                    false => self.shared.stop_turn.lock().answer(StopTicket { since_ms, member: from }, now),
                };
                [me.0.into(), intent as u64].into_iter().for_each(|number| put_u64(&mut reply, number));
            }
            ServerCall::Clients(purpose) => {
                let (shared, shard) = (Arc::clone(self.shared), usize::from(self.id));
                spawn_local(async move {
                    let reply = ask_shards(&shared, namespace, purpose, reply).await;
                    shared.mailboxes[shard].post(ShardMessage::CallReply(from, cell, reply));
                });
                return;
            }
        }
        if number > 0 {
            self.send_pubsub(&[from], cell, reply.into());
        }
    }
}

async fn ask_shards(
    shared: &Shared,
    namespace: Option<Namespace>,
    purpose: Purpose,
    mut reply: Vec<u8>,
) -> Bytes {
    let (sender, receiver) = mpsc::channel(shared.shards.into());
    let query = ClientListQuery { to: ListReceiver::Task(sender), purpose, namespace };
    shared.admin.connections.ask_all(&shared.mailboxes, &query);
    for (id, line) in gather(receiver, shared.shards.into()).await.into_iter().flatten() {
        if reply.len() + line.len() < PUBSUB_MESSAGE_BYTES {
            put_pair(&mut reply, id, line.as_bytes());
        }
    }
    reply.into()
}
