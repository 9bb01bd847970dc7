//! A connection that has subscriptions, or a command about them.
//!
//! A message goes straight into the output, which ends with a whole reply. The only exception is the reply to `EXEC`, whose
//! elements may be written one by one: messages are deferred until it is complete.

use super::{shard::ShardPubSub, subscriber::Subscriber, subscriptions::Subscription, time_slice::TimeSlice};
use crate::{
    driver::Driver,
    redis::session::{ConnectionLifecycle, Session},
    state::cluster::sentinel::{NamedMaster, SWITCH_CHANNEL},
    state::queues::{ConnectionId, Seq},
    system::transport::Output,
    telemetry::metrics::ShardMetrics,
};
use clockwise_commands::{Topic, resolve};
use clockwise_core::records::key::Namespace;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Protocol, Reply},
};
use std::{net::SocketAddr, sync::Arc};

/// Where redirected invalidations arrive in RESP2.
pub(super) const INVALIDATION_CHANNEL: &str = "__redis__:invalidate";

/// What a subscriber may send in RESP2, where it could not tell other replies from messages.
const ALLOWED_IN_RESP2: [&str; 9] = [
    "subscribe",
    "psubscribe",
    "ssubscribe",
    "unsubscribe",
    "punsubscribe",
    "sunsubscribe",
    "ping",
    "quit",
    "reset",
];

/// The parts of a connection and of its shard that publish and subscribe needs.
pub(crate) struct PubSubClient<'a> {
    pub(crate) connection: ConnectionId,
    pub(crate) remote: &'a SocketAddr,
    pub(crate) session: &'a Session,
    pub(crate) output: &'a mut Output,
    pub(crate) subscriber: &'a mut Option<Box<Subscriber>>,
    pub(crate) shard: &'a mut ShardPubSub,
    pub(crate) driver: &'a mut Driver,
    /// A copy. The connection's own state changes through `must_disconnect`.
    pub(crate) lifecycle: ConnectionLifecycle,
    /// A transaction has begun, and has commands that have not started.
    pub(crate) is_executing: bool,
    pub(crate) owes_replies: bool,
    /// It owes only the reply to a blocking pop.
    pub(crate) is_blocked: bool,
    /// It owes a reply to `PUBLISH`, and none that may take long.
    pub(crate) is_publishing: bool,
    /// The places of the replies that it owes.
    pub(crate) places: std::ops::Range<Seq>,
    /// The owner of the connection must flush its output afterwards.
    pub(crate) must_flush: bool,
    pub(crate) must_disconnect: bool,
}

impl PubSubClient<'_> {
    /// It does not change while the connection has subscriptions.
    pub(super) fn namespace(&self) -> Option<Namespace> {
        self.session.database.namespace()
    }

    pub(super) fn count_subscriptions(&self, topic: Topic) -> usize {
        self.subscriber.as_ref().map_or(0, |subscriber| subscriber.count(topic))
    }

    /// Whether a message must wait, because the output may end inside the reply to `EXEC`.
    pub(super) fn defers_messages(&self) -> bool {
        let waits = |it: &Subscriber| it.follows_transaction || it.is_subscribing || !it.deferred.is_empty();
        self.is_executing || self.subscriber.as_deref().is_some_and(waits)
    }

    /// Adds a subscription that the connection does not have.
    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        let subscriber = self.subscriber.as_mut().expect("a command is running");
        if subscriber.subscriptions.is_empty() {
            count_subscriber(&self.driver.metrics, 1);
        }
        subscriber.subscriptions.add(subscription.clone());
        self.shard.index.add(self.driver, self.session.database.namespace(), self.connection, subscription);
    }

    /// Ends a subscription, if the connection has it.
    pub(super) fn unsubscribe(&mut self, subscription: Subscription) {
        let subscriber = self.subscriber.as_mut().expect("a command is running");
        if subscriber.subscriptions.remove(&subscription) {
            self.shard.index.remove(
                self.driver,
                self.session.database.namespace(),
                self.connection,
                subscription,
            );
            if subscriber.subscriptions.is_empty() {
                count_subscriber(&self.driver.metrics, -1);
            }
        }
    }

    /// Ends tracking and all subscriptions without a reply: after `RESET`, and when the connection ends.
    pub(crate) fn leave(&mut self) {
        self.end_tracking();
        let Some(subscriber) = self.subscriber.as_mut().filter(|it| !it.subscriptions.is_empty()) else {
            return;
        };
        count_subscriber(&self.driver.metrics, -1);
        let pubsub = &mut *self.shard;
        pubsub.ended.push((
            self.session.database.namespace(),
            self.connection,
            std::mem::take(&mut subscriber.subscriptions),
        ));
        // So that the next `PUBSUB` does not find the few subscriptions of a usual connection.
        pubsub.remove_ended(self.driver, TimeSlice(TimeSlice::WHOLE / 16));
        pubsub.has_work.notify_one();
    }

    /// Closes the connection if its user may not have one of its subscriptions any more.
    pub(crate) fn follow_rights(&mut self) {
        let (Some(subscriber), login) = (&mut self.subscriber, &self.session.login) else {
            return;
        };
        let (user, subscriptions) = (login.user(), &subscriber.subscriptions);
        let keeps_rights = Arc::ptr_eq(user, &subscriber.user)
            || user.has_channels_of(&subscriber.user)
            || subscriptions.all(|topic, name| login.may_subscribe(topic, name));
        if subscriptions.is_empty() && subscriber.tracker.is_none() || keeps_rights && login.is_admitted() {
            subscriber.user = Arc::clone(user);
        } else {
            self.close("its user has lost the right to a channel");
        }
    }

    /// Closes a subscriber at once. It gets no error, which its client would take for a message or for another reply.
    pub(super) fn close(&mut self, why: &str) {
        tracing::warn!(remote = %self.remote, "a subscriber is disconnected: {why}");
        self.driver.metrics.pubsub.closed.one();
        self.leave();
        self.lifecycle.disconnect();
        self.must_disconnect = true;
    }

    /// Messages of the connection's keyspace may be lost. Redis clients learn that only from a closed connection.
    pub(crate) fn on_gap(&mut self) {
        if let Some(subscriber) = self.subscriber.as_ref().filter(|it| it.is_confirmed) {
            self.driver.metrics.pubsub.gaps.one();
            // A listener is told to drop its cache. With a new connection it would lose the id to which others redirect.
            let is_listener = self.namespace().is_some()
                && subscriber.subscriptions.all(|_, name| name == INVALIDATION_CHANNEL);
            if !is_listener {
                self.close("it may have missed messages");
            }
        }
    }

    /// Jedis asks a Sentinel, subscribes, and never asks again. So it must get a switch between the two commands.
    pub(crate) fn send_missed_switch(&mut self, told: &NamedMaster) {
        let Some(subscriber) = &self.subscriber else { return };
        let is_other = |topic, name: &bytes::Bytes| topic != Topic::Channel || name != SWITCH_CHANNEL;
        if !subscriber.subscriptions.all(is_other)
            && let Some(event) = self.driver.shared.sentinel.switch_since(told)
        {
            self.push(&["message", SWITCH_CHANNEL], &Reply::Bulk(event.into()));
        }
    }

    /// The last command of a transaction has started.
    pub(crate) fn on_transaction_end(&mut self) {
        if let Some(subscriber) = &mut self.subscriber {
            subscriber.follows_transaction = true;
            subscriber.end_caching();
            self.settle();
        }
    }

    /// Sends the deferred messages when their time has come, and forgets a subscriber that has nothing left.
    #[cold]
    pub(crate) fn settle(&mut self) {
        // `AUTH` may have brought another user.
        self.follow_rights();
        let Some(subscriber) = &mut self.subscriber else { return };
        if self.is_executing
            || subscriber.is_subscribing
            || subscriber.follows_transaction && self.owes_replies
        {
            return;
        }
        subscriber.follows_transaction = false;
        let deferred = std::mem::take(&mut subscriber.deferred);
        let is_subscribed = !subscriber.subscriptions.is_empty();
        if !is_subscribed && subscriber.command.is_none() && !subscriber.is_tracking() {
            *self.subscriber = None;
        }
        // In RESP2, a client without subscriptions would take a message for a reply.
        let expects_messages = is_subscribed || self.session.protocol == Protocol::Resp3;
        if !deferred.is_empty() && expects_messages && !self.lifecycle.is_closing() {
            self.output.buffer().extend_from_slice(&deferred);
            self.must_flush = true;
        }
        self.send_invalidations();
    }

    /// Checks whether a subscriber may send a command. `Err(None)`: that is not known yet.
    #[cold]
    pub(crate) fn check_command(&mut self, args: &Args) -> Result<(), Option<WireError>> {
        self.settle();
        if self.subscriber.as_ref().is_some_and(|it| it.command.is_some() || it.follows_transaction) {
            return Err(None);
        }
        let is_restricted =
            self.subscriber.as_ref().is_some_and(|it| it.is_restricted(self.session.protocol));
        let spec = match resolve(args) {
            Ok(spec) if is_restricted && !ALLOWED_IN_RESP2.contains(&spec.name) => spec,
            _ => return Ok(()),
        };
        let code = if spec.name == "exec" { "EXECABORT Transaction discarded because of:" } else { "ERR" };
        let help = if spec.subcommands.is_empty() || args.len() == 1 { "" } else { "|help" };
        let text = format!(
            "{code} Can't execute '{}{help}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
             this context",
            spec.name
        );
        Err(Some(WireError::Refuse(text.into())))
    }
}

fn count_subscriber(metrics: &ShardMetrics, change: i64) {
    let subscribers = &metrics.pubsub.subscribers;
    subscribers.set(subscribers.get().saturating_add_signed(change));
}
