//! What a connection keeps while it has subscriptions, or a command about them.

use super::{query::RunningQuery, subscriptions::Subscriptions, tracker::Tracker};
use crate::state::queues::Seq;
use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_policy::User;
use clockwise_wire::resp::Protocol;
use std::{sync::Arc, vec::IntoIter};

/// The state of publish and subscribe of one connection.
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(super) subscriptions: Subscriptions,
    pub(super) tracker: Option<Tracker>,
    pub(super) command: Option<RunningCommand>,
    /// Rendered messages that wait for the end of the reply to `EXEC`, or for a confirmation.
    pub(super) deferred: Vec<u8>,
    /// All commands of a transaction have started, and their replies may be incomplete.
    pub(super) follows_transaction: bool,
    /// Confirmations that wait until other servers know the change (rule R99).
    pub(super) unconfirmed: Vec<u8>,
    /// They are those of `SUBSCRIBE`, so no message may pass them.
    pub(super) is_subscribing: bool,
    /// The client relies on a subscription.
    pub(super) is_confirmed: bool,
    /// The user whose rights allow the subscriptions.
    pub(super) user: Arc<User>,
    /// The number of the latest message that met the patterns, and the steps that it has taken.
    pub(super) matching: (u64, usize),
}

impl Subscriber {
    pub(super) fn new(user: Arc<User>) -> Subscriber {
        Subscriber {
            subscriptions: Subscriptions::default(),
            command: None,
            tracker: None,
            deferred: Vec::new(),
            follows_transaction: false,
            unconfirmed: Vec::new(),
            is_subscribing: false,
            is_confirmed: false,
            user,
            matching: (0, 0),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.subscriptions.memory_bytes()
            + self.deferred.capacity()
            + self.tracker.as_ref().map_or(0, Tracker::memory_bytes)
            + self.unconfirmed.capacity()
            + self.command.as_ref().map_or(0, RunningCommand::memory_bytes)
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    pub(crate) fn is_tracking(&self) -> bool {
        self.tracker.is_some()
    }

    /// Takes the messages in the result of a script, for its report of used keys.
    #[cold]
    pub(crate) fn on_script_result(&mut self, messages: &[Publication]) {
        if let Some(tracker) = &mut self.tracker {
            messages.iter().filter(|it| it.is_invalidation()).for_each(|it| tracker.on_report(&it.message));
        }
    }

    /// `CLIENT CACHING` holds for one command or transaction, even if that is refused.
    pub(crate) fn end_caching(&mut self) {
        self.tracker.iter_mut().for_each(|it| it.is_reversed = false);
    }

    /// As `CLIENT GETREDIR` answers.
    pub(crate) fn redirection(&self) -> i64 {
        Tracker::redirection(self.tracker.as_ref())
    }

    pub(crate) fn count(&self, topic: Topic) -> usize {
        self.subscriptions.count(topic)
    }

    /// Whether the client is in subscriber mode, where it could not tell replies from messages.
    pub(crate) fn is_restricted(&self, protocol: Protocol) -> bool {
        self.is_subscribed() && protocol == Protocol::Resp2
    }
}

/// A command that is not finished.
#[derive(Debug)]
pub(super) struct RunningCommand {
    pub(super) seq: Seq,
    pub(super) task: CommandTask,
    /// The memory of the arguments, in bytes.
    pub(super) argument_bytes: usize,
    /// The reply. Confirmations are no part of it: they are pushes, which `CLIENT REPLY OFF` does not drop.
    pub(super) reply: Vec<u8>,
}

#[derive(Debug)]
pub(super) enum CommandTask {
    Subscribe(Topic, IntoIter<Bytes>),
    Unsubscribe(Topic, IntoIter<Bytes>),
    UnsubscribeAll(Topic),
    /// `CLIENT TRACKING ON`, which only waits for the owners.
    Track,
    Query(Box<RunningQuery>),
}

impl RunningCommand {
    pub(super) fn memory_bytes(&self) -> usize {
        self.argument_bytes
            + if let CommandTask::Query(query) = &self.task { query.memory_bytes() } else { 0 }
    }

    pub(super) fn query(&mut self) -> Option<&mut RunningQuery> {
        if let CommandTask::Query(query) = &mut self.task { Some(query) } else { None }
    }
}
