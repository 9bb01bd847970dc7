//! Passes the events of publish and subscribe to the connections of a shard, and runs their work in time slices.

use super::table::{Clients, ClientsRef};
use crate::redis::connection::Connection;
use crate::{
    driver::Driver,
    limits::PUBSUB_ANSWER_MS,
    redis::{pubsub::TimeSlice, requests::Counted},
    state::queues::{ConnectionId, MessageBatch, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    records::{key::Namespace, slot::Slot},
};
use std::{collections::BTreeSet, rc::Rc, sync::Arc, time::Duration};
use tokio::{task::yield_now, time::timeout};

/// The task of a shard that delivers messages and changes subscriptions.
pub(crate) async fn pubsub_loop(shard: ClientsRef) {
    let has_work = Rc::clone(&shard.borrow_mut().queues.pubsub.has_work);
    loop {
        let awaits_answers = shard.borrow_mut().queues.pubsub.questions.awaits_answers();
        match awaits_answers {
            true => _ = timeout(Duration::from_millis(PUBSUB_ANSWER_MS / 10), has_work.notified()).await,
            false => has_work.notified().await,
        }
        while work(&shard) {
            yield_now().await;
        }
    }
}

/// Gives each kind of work one time slice. Returns whether work is left.
fn work(shard: &ClientsRef) -> bool {
    let (driver, clients) = (&mut *shard.driver.borrow_mut(), &mut *shard.borrow_mut());
    driver.begin();
    while let Some(connection) = clients.queues.pubsub.questions.pop_late(driver.reading.now.mono_ms) {
        clients.pass_answer(driver, connection, None);
    }
    clients.queues.pubsub.questions.answer(driver, TimeSlice(TimeSlice::WHOLE));
    clients.queues.pubsub.remove_ended(driver, TimeSlice(TimeSlice::WHOLE));
    clients.continue_commands(driver, TimeSlice(TimeSlice::WHOLE));
    clients.deliver(driver, TimeSlice(TimeSlice::WHOLE));
    !clients.queues.pubsub.is_idle()
}

impl Clients {
    /// Passes the queued messages to the other servers, and to the shards of this one.
    #[inline]
    pub(crate) fn send_published(&mut self, driver: &mut Driver) {
        self.queues.pubsub.outgoing.send(driver);
    }

    /// A batch has arrived in the shard's mailbox.
    pub(crate) fn on_published(&mut self, driver: &mut Driver, batch: Arc<MessageBatch>) {
        if let Some(namespace) = batch.namespace {
            for message in batch.messages.iter().filter(|it| it.is_invalidation()) {
                self.invalidate(driver, namespace, &message.message);
            }
        }
        // A few subscribers get their message without a turn of another task.
        let is_first = self.queues.pubsub.inbox.batches.is_empty();
        self.queues.pubsub.inbox.batches.push_back(batch);
        if is_first {
            self.deliver(driver, TimeSlice(4 * TimeSlice::WRITE));
        }
        if !self.queues.pubsub.inbox.batches.is_empty() {
            self.queues.pubsub.has_work.notify_one();
        }
    }

    /// Passes a message of invalidations to the connections that track its keys.
    pub(crate) fn invalidate(&mut self, driver: &mut Driver, namespace: Namespace, message: &Bytes) {
        for (connection, keys) in self.queues.pubsub.tracked.take(namespace, message) {
            self.with(driver, connection.into(), |handler| handler.pubsub(|it| it.invalidate(&keys)));
        }
    }

    /// Passes invalidations to the connection with this id, which may have moved to another shard since they were posted.
    pub(crate) fn on_redirected(
        &mut self,
        driver: &mut Driver,
        namespace: Namespace,
        id: u64,
        keys: Vec<Bytes>,
    ) {
        let Some(place) = driver.shared.admin.connections.find(namespace, id) else { return };
        match place.connection.filter(|_| place.shard == driver.id) {
            Some(to) => self.with(driver, to, |client| client.pubsub(|it| it.on_redirected(namespace, keys))),
            None => driver.shared.mailboxes[usize::from(place.shard)]
                .post(ShardMessage::Invalidated(namespace, id, keys)),
        }
    }

    /// Answers the `PUBLISH` commands of a batch that all shards have delivered.
    pub(crate) fn on_delivered(&mut self, driver: &mut Driver, batch: &MessageBatch) {
        let Some(publishers) = &batch.publishers else { return };
        for &(index, connection, seq) in &publishers.places {
            let receivers = publishers.counts.get(index).copied().unwrap_or(0);
            self.with(driver, connection, |handler| {
                handler.client.publishing -= 1;
                handler.finish_with(seq, Counted::DoneWithTime, |writer| writer.integer(receivers.into()));
            });
        }
    }

    /// Finishes a command that has changed subscriptions.
    pub(crate) fn on_subscriptions_known(&mut self, driver: &mut Driver, connection: ConnectionId) {
        self.with(driver, connection, |handler| {
            if let Some((seq, reply)) = handler.pubsub(|it| it.on_synced()) {
                handler.finish(seq, Counted::Done, reply);
                handler.pubsub(|it| it.settle());
            }
        });
    }

    pub(crate) fn on_message_gap(&mut self, driver: &mut Driver, namespace: Option<Namespace>) {
        namespace.into_iter().for_each(|namespace| self.invalidate(driver, namespace, &Bytes::new()));
        let subscribes = |it: &Connection| it.is_subscribed() && it.session.database.namespace() == namespace;
        let mut closed = BTreeSet::new();
        self.with_each(driver, subscribes, |handler| {
            handler.pubsub(|it| it.on_gap());
            if handler.client.lifecycle.is_disconnected() {
                closed.insert(handler.client.id);
            }
        });
        if !closed.is_empty() {
            let closed = Arc::new(closed);
            driver.shared.mailboxes.broadcast(|| ShardMessage::ListenersClosed(Arc::clone(&closed)));
        }
    }

    pub(crate) fn on_listeners_closed(&mut self, driver: &mut Driver, ids: &BTreeSet<u64>) {
        self.with_each(driver, Connection::is_tracking, |handler| {
            handler.pubsub(|it| it.on_listeners_closed(ids))
        });
    }

    /// A question or an answer of another server has arrived.
    pub(crate) fn on_peer_query(
        &mut self,
        driver: &mut Driver,
        from: MemberNumber,
        cell: Slot,
        bytes: Bytes,
    ) {
        self.queues.pubsub.has_work.notify_one();
        if let Some(connection) = self.queues.pubsub.questions.receive(driver, from, cell, &bytes) {
            self.pass_answer(driver, connection, Some((from, bytes)));
        }
    }

    fn pass_answer(
        &mut self,
        driver: &mut Driver,
        connection: ConnectionId,
        answer: Option<(MemberNumber, Bytes)>,
    ) {
        self.with(driver, connection, |handler| {
            handler.pubsub(|it| it.on_peer_answer(answer));
            handler.account();
        });
    }

    fn continue_commands(&mut self, driver: &mut Driver, mut slice: TimeSlice) {
        while !slice.is_over()
            && let Some(connection) = self.queues.pubsub.busy.pop_front()
        {
            slice.spend(TimeSlice::WRITE);
            self.with(driver, connection, |handler| {
                if let Some((seq, reply)) = handler.pubsub(|it| it.advance(&mut slice)) {
                    handler.finish(seq, Counted::Done, reply);
                    if let Some(told) = handler.client.named_master.take() {
                        handler.pubsub(|it| it.send_missed_switch(&told));
                    }
                }
            });
        }
    }

    /// Delivers messages until none is left or the time slice ends.
    fn deliver(&mut self, driver: &mut Driver, mut slice: TimeSlice) {
        while let Some(batch) = self.queues.pubsub.inbox.batches.front().cloned() {
            while let Some(recipient) = self.queues.pubsub.next_recipient(&mut slice) {
                self.with(driver, recipient.connection, |handler| {
                    handler.pubsub(|it| it.deliver(&batch, &recipient, &mut slice));
                });
            }
            if slice.is_over() {
                return;
            }
            self.queues.pubsub.inbox.pop();
            driver.shared.fan_out().note_delivered(batch);
        }
    }
}
