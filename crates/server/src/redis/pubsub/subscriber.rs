//! A connection that has subscriptions, or a command about them.
//!
//! A message goes straight into the output, which ends with a whole reply. The only exception is the reply to `EXEC`, whose
//! elements may be written one by one: messages are deferred until it is complete.

use super::{
    TimeSlice,
    commands::RunningCommand,
    remove_ended,
    subscriptions::{Subscription, Subscriptions},
};
use crate::redis::{connection::Connection, handler::Handler};
use clockwise_commands::{Topic, resolve};
use clockwise_policy::User;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Protocol, Reply},
};
use std::sync::Arc;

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

/// The state of publish and subscribe of one connection.
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(super) subscriptions: Subscriptions,
    pub(super) command: Option<RunningCommand>,
    /// Rendered messages that wait for the end of the reply to `EXEC`.
    pub(super) deferred: Vec<u8>,
    /// All commands of a transaction have started, and their replies may be incomplete.
    follows_transaction: bool,
    /// The user whose rights allow the subscriptions.
    user: Arc<User>,
    /// The number of the latest message that met the patterns, and the steps that it has taken.
    pub(super) matching: (u64, usize),
}

impl Subscriber {
    pub(super) fn new(user: Arc<User>) -> Subscriber {
        Subscriber {
            subscriptions: Subscriptions::default(),
            command: None,
            deferred: Vec::new(),
            follows_transaction: false,
            user,
            matching: (0, 0),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.subscriptions.memory_bytes()
            + self.deferred.capacity()
            + self.command.as_ref().map_or(0, RunningCommand::memory_bytes)
    }
}

impl Connection {
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriber.as_ref().is_some_and(|subscriber| !subscriber.subscriptions.is_empty())
    }

    pub(crate) fn count_subscriptions(&self, topic: Topic) -> usize {
        self.subscriber.as_ref().map_or(0, |subscriber| subscriber.subscriptions.count(topic))
    }

    /// Whether a message must wait, because the output may end inside the reply to `EXEC`.
    pub(super) fn defers_messages(&self) -> bool {
        let waits = |it: &Subscriber| it.follows_transaction || !it.deferred.is_empty();
        self.is_executing() || self.subscriber.as_deref().is_some_and(waits)
    }
}

/// Adds a subscription that the connection does not have.
pub(super) fn subscribe(handler: &mut Handler<'_>, subscription: Subscription) {
    let subscriber = handler.client.subscriber.as_mut().expect("a command is running");
    if subscriber.subscriptions.is_empty() {
        count_subscriber(handler.driver, 1);
    }
    subscriber.subscriptions.add(subscription.clone());
    handler.queues.pubsub.index.add(handler.driver, handler.connection, subscription);
}

/// Ends a subscription, if the connection has it.
pub(super) fn unsubscribe(handler: &mut Handler<'_>, subscription: Subscription) {
    let subscriber = handler.client.subscriber.as_mut().expect("a command is running");
    if subscriber.subscriptions.remove(&subscription) {
        handler.queues.pubsub.index.remove(handler.driver, handler.connection, subscription);
        if subscriber.subscriptions.is_empty() {
            count_subscriber(handler.driver, -1);
        }
    }
}

fn count_subscriber(driver: &crate::driver::Driver, change: i64) {
    let subscribers = &driver.metrics.pubsub.subscribers;
    subscribers.set(subscribers.get().saturating_add_signed(change));
}

/// Ends all subscriptions without a reply: after `RESET`, and when the connection ends.
pub(crate) fn leave(handler: &mut Handler<'_>) {
    let Some(subscriber) = handler.client.subscriber.as_mut().filter(|it| !it.subscriptions.is_empty())
    else {
        return;
    };
    count_subscriber(handler.driver, -1);
    let pubsub = &mut handler.queues.pubsub;
    pubsub.ended.push((handler.connection, std::mem::take(&mut subscriber.subscriptions)));
    // So that the next `PUBSUB` does not find the few subscriptions of a usual connection.
    remove_ended(pubsub, handler.driver, TimeSlice(TimeSlice::WHOLE / 16));
    pubsub.has_work.notify_one();
}

/// Closes the connection if its user may not have one of its subscriptions any more.
pub(crate) fn follow_rights(handler: &mut Handler<'_>) {
    let (Some(subscriber), login) = (&mut handler.client.subscriber, &handler.client.session.login) else {
        return;
    };
    let (user, subscriptions) = (login.user(), &subscriber.subscriptions);
    let keeps_rights = Arc::ptr_eq(user, &subscriber.user)
        || user.has_channels_of(&subscriber.user)
        || subscriptions.all(|topic, name| user.may_use_channel(topic, name));
    if subscriptions.is_empty() || keeps_rights && login.is_authenticated() {
        subscriber.user = Arc::clone(user);
    } else {
        close(handler, "its user has lost the right to a channel");
    }
}

/// Closes a subscriber at once. It gets no error, which its client would take for a message or for another reply.
pub(super) fn close(handler: &mut Handler<'_>, why: &str) {
    tracing::warn!(remote = %handler.client.remote, "a subscriber is disconnected: {why}");
    handler.driver.metrics.pubsub.closed.one();
    leave(handler);
    handler.disconnect();
}

/// The last command of a transaction has started.
pub(crate) fn on_transaction_end(handler: &mut Handler<'_>) {
    if let Some(subscriber) = &mut handler.client.subscriber {
        subscriber.follows_transaction = true;
        settle(handler);
    }
}

/// Sends the deferred messages when their time has come, and forgets a subscriber that has nothing left.
#[cold]
pub(crate) fn settle(handler: &mut Handler<'_>) {
    // `AUTH` may have brought another user.
    follow_rights(handler);
    let client = &mut *handler.client;
    let (is_executing, owes_replies) = (client.is_executing(), !client.replies.is_empty());
    let Some(subscriber) = &mut client.subscriber else { return };
    if is_executing || subscriber.follows_transaction && owes_replies {
        return;
    }
    subscriber.follows_transaction = false;
    let deferred = std::mem::take(&mut subscriber.deferred);
    let is_subscribed = !subscriber.subscriptions.is_empty();
    if !is_subscribed && subscriber.command.is_none() {
        client.subscriber = None;
    }
    // In RESP2, a client without subscriptions would take a message for a reply.
    let expects_messages = is_subscribed || client.session.protocol == Protocol::Resp3;
    if !deferred.is_empty() && expects_messages && !client.broken && !client.ended {
        client.output.buffer().extend_from_slice(&deferred);
        handler.mark_dirty();
    }
}

/// Checks whether a subscriber may send a command. `Err(None)`: that is not known yet.
#[cold]
pub(crate) fn check_command(handler: &mut Handler<'_>, args: &Args) -> Result<(), Option<WireError>> {
    // As in Redis, a transaction that subscribes runs to its end.
    if handler.client.due.is_some() {
        return Ok(());
    }
    settle(handler);
    let client = &*handler.client;
    if client.subscriber.as_ref().is_some_and(|it| it.command.is_some() || it.follows_transaction) {
        return Err(None);
    }
    let spec = resolve(args).ok().filter(|_| is_in_subscriber_mode(client));
    let Some(spec) = spec.filter(|spec| !ALLOWED_IN_RESP2.contains(&spec.name)) else { return Ok(()) };
    let code = if spec.name == "exec" { "EXECABORT Transaction discarded because of:" } else { "ERR" };
    let help = if spec.subcommands.is_empty() || args.len() == 1 { "" } else { "|help" };
    let text = format!(
        "{code} Can't execute '{}{help}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
         this context",
        spec.name
    );
    Err(Some(WireError::Refuse(text.into())))
}

fn is_in_subscriber_mode(client: &Connection) -> bool {
    client.is_subscribed() && client.session.protocol == Protocol::Resp2
}

/// Answers a command whose reply is known. In subscriber mode, that of `PING` has the form of a message.
#[inline]
pub(crate) fn reply(handler: &mut Handler<'_>, reply: &Reply) {
    if !is_in_subscriber_mode(handler.client) || handler.client.last_command != "ping" {
        return handler.reply(|writer| writer.reply(reply));
    }
    handler.reply(|writer| {
        writer.array(2);
        writer.bulk(b"pong");
        writer.bulk(if let Reply::Bulk(text) = reply { text } else { b"" });
    });
}
