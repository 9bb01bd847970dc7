//! `SUBSCRIBE`, `UNSUBSCRIBE`, their relatives, and `PUBSUB`. Each handles one name after another, in as many time slices as
//! it needs. The connection's later commands wait meanwhile.

use super::{
    client::PubSubClient,
    subscriber::{CommandTask, RunningCommand, Subscriber},
    subscriptions::Subscription,
    time_slice::TimeSlice,
};
use crate::{
    limits::SUBSCRIPTIONS_SHARE,
    state::cluster::sentinel::has_bus,
    state::queues::{BusRequest, Port, Seq},
};
use bytes::Bytes;
use clockwise_commands::{PubSubCommand, Topic};
use clockwise_core::base::ids::MemberNumber;
use clockwise_wire::resp::ReplyWriter;
use std::sync::Arc;

/// Compiling a long pattern takes up to this many units of a time slice for each byte.
const COMPILE_UNITS: usize = 512;

impl PubSubClient<'_> {
    /// Starts the command whose reply has the place `seq`.
    pub(crate) fn start(&mut self, command: PubSubCommand, seq: Seq, port: Port) {
        let mut argument_bytes = 0;
        let mut listed = |names: Vec<Bytes>| {
            argument_bytes = names.iter().map(|name| name.len() + size_of::<Bytes>()).sum();
            names.into_iter()
        };
        let task = match command {
            PubSubCommand::Subscribe(topic, names) => CommandTask::Subscribe(topic, listed(names)),
            PubSubCommand::Unsubscribe(topic, names) if names.is_empty() => {
                CommandTask::UnsubscribeAll(topic)
            }
            PubSubCommand::Unsubscribe(topic, names) => CommandTask::Unsubscribe(topic, listed(names)),
            PubSubCommand::Query(query) => CommandTask::Query(Box::new(self.shard.questions.ask(
                self.driver,
                self.session.database.namespace(),
                self.connection,
                port,
                &query,
            ))),
            PubSubCommand::Tracking(_) => CommandTask::Track,
            PubSubCommand::Publish(_) | PubSubCommand::ScriptResult(_) => unreachable!("they need no task"),
        };
        if !matches!(&task, CommandTask::Query(query) if query.waits()) {
            self.shard.busy.push_back(self.connection);
        }
        let user = self.session.login.user();
        let subscriber = self.subscriber.get_or_insert_with(|| Box::new(Subscriber::new(Arc::clone(user))));
        subscriber.is_subscribing = matches!(task, CommandTask::Subscribe(..) | CommandTask::Track)
            && has_bus(self.session.database.namespace());
        subscriber.command = Some(RunningCommand { seq, task, argument_bytes, reply: Vec::new() });
        self.shard.has_work.notify_one();
    }

    /// Continues the command of a connection until the command or the time slice ends. Returns the reply of a finished command,
    /// with its place.
    pub(crate) fn advance(&mut self, slice: &mut TimeSlice) -> Option<(Seq, Vec<u8>)> {
        let mut command = self.subscriber.as_mut()?.command.take()?;
        self.must_flush = true;
        while !self.lifecycle.is_disconnected() && self.step(&mut command, slice) {
            if slice.is_over() {
                self.subscriber.as_mut().expect("no step removes it").command = Some(command);
                self.shard.busy.push_back(self.connection);
                return None;
            }
        }
        let (namespace, subscriber) =
            (self.namespace(), self.subscriber.as_mut().expect("no step removes it"));
        if has_bus(namespace) && command.query().is_none() {
            let (shard, connection, subscribes) =
                (self.driver.id, self.connection, subscriber.is_subscribing);
            self.driver.ask_bus(namespace, BusRequest::Sync { shard, connection, subscribes });
            subscriber.command = Some(command);
            return None;
        }
        subscriber.is_confirmed = subscriber.is_subscribed();
        Some((command.seq, command.reply))
    }

    /// Other servers know the command's changes. Sends the confirmations, and returns the reply with its place.
    pub(crate) fn on_synced(&mut self) -> Option<(Seq, Vec<u8>)> {
        let subscriber = self.subscriber.as_mut()?;
        let (command, confirmations) =
            (subscriber.command.take()?, std::mem::take(&mut subscriber.unconfirmed));
        (subscriber.is_subscribing, subscriber.is_confirmed) = (false, subscriber.is_subscribed());
        subscriber.tracker.iter_mut().for_each(|it| it.is_confirmed = true);
        if self.owes_replies {
            self.output.buffer().extend_from_slice(&confirmations);
            self.must_flush = true;
        }
        Some((command.seq, command.reply))
    }

    /// Handles one name. Returns whether the command goes on.
    fn step(&mut self, command: &mut RunningCommand, slice: &mut TimeSlice) -> bool {
        let mut take = |name: Option<Bytes>| {
            slice.spend(TimeSlice::NAME + name.as_ref().map_or(0, Bytes::len));
            name
        };
        match &mut command.task {
            CommandTask::Subscribe(topic, names) => {
                let Some(name) = take(names.next()) else { return false };
                slice.spend(if *topic == Topic::Pattern { COMPILE_UNITS * name.len() } else { 0 });
                let reply = &mut ReplyWriter::new(&mut command.reply, self.session.protocol);
                self.subscribe_name(*topic, &name, reply)
            }
            CommandTask::Unsubscribe(topic, names) => {
                let Some(name) = take(names.next()) else { return false };
                self.unsubscribe_name(*topic, Some(name));
                true
            }
            CommandTask::UnsubscribeAll(topic) => {
                let subscriber = self.subscriber.as_ref();
                let name = take(subscriber.and_then(|it| it.subscriptions.names(*topic).next().cloned()));
                self.unsubscribe_name(*topic, name);
                self.count_subscriptions(*topic) > 0
            }
            CommandTask::Track => {
                ReplyWriter::new(&mut command.reply, self.session.protocol).ok();
                false
            }
            CommandTask::Query(query) => {
                query.step(self.session, &self.driver.shared.pubsub, slice, &mut command.reply)
            }
        }
    }

    /// Subscribes to one name. False: the command ends here, perhaps with an error in `reply`.
    fn subscribe_name(&mut self, topic: Topic, name: &[u8], reply: &mut ReplyWriter<'_>) -> bool {
        // The rights may have changed since the command was checked.
        if !self.session.login.may_subscribe(topic, name) {
            self.close("its user has lost the right to a channel");
            return false;
        }
        // A copy, because the name is part of the client's input buffer.
        let subscription = Subscription::new(topic, Bytes::copy_from_slice(name));
        let subscriptions = &self.subscriber.as_ref().expect("a command is running").subscriptions;
        if !subscriptions.contains(&subscription) {
            let most = self.driver.shared.client_memory.most / SUBSCRIPTIONS_SHARE;
            if subscriptions.memory_bytes() >= most {
                reply.error(&format!(
                    "ERR too many subscriptions: those of one connection may take {most} bytes, half of --client-memory"
                ));
                return false;
            }
            self.subscribe(subscription);
        }
        self.confirm(["subscribe", "psubscribe", "ssubscribe"][topic as usize], topic, Some(name));
        true
    }

    /// `None`: the connection has no subscription of this kind.
    fn unsubscribe_name(&mut self, topic: Topic, name: Option<Bytes>) {
        if let Some(name) = &name {
            self.unsubscribe(Subscription::new(topic, name.clone()));
        }
        self.confirm(["unsubscribe", "punsubscribe", "sunsubscribe"][topic as usize], topic, name.as_deref());
    }

    /// The command's place is the first one that the connection owes, so a confirmation may go straight into the output.
    fn confirm(&mut self, word: &str, topic: Topic, name: Option<&[u8]>) {
        let count = match topic {
            Topic::ShardChannel => self.count_subscriptions(topic),
            _ => self.count_subscriptions(Topic::Channel) + self.count_subscriptions(Topic::Pattern),
        };
        // A connection that has ended with an error gets nothing after the error.
        if self.owes_replies {
            let buffer = match (has_bus(self.namespace()), &mut self.subscriber) {
                (true, Some(subscriber)) => &mut subscriber.unconfirmed,
                _ => self.output.buffer(),
            };
            let writer = &mut ReplyWriter::new(buffer, self.session.protocol);
            writer.push(3);
            writer.bulk(word.as_bytes());
            writer.optional(name);
            writer.integer(count as i64);
        }
    }

    /// Passes on the answer of another server to the connection's `PUBSUB`. `None`: the time for answers is over.
    pub(crate) fn on_peer_answer(&mut self, answer: Option<(MemberNumber, Bytes)>) {
        let command = self.subscriber.as_mut().and_then(|it| it.command.as_mut());
        let Some(query) = command.and_then(RunningCommand::query) else { return };
        self.shard.questions.on_answer(query, answer);
        if !query.waits() {
            self.shard.busy.push_back(self.connection);
        }
    }
}
