//! `SUBSCRIBE`, `UNSUBSCRIBE`, their relatives, and `PUBSUB`. Each handles one name after another, in as many time slices as
//! it needs. The connection's later commands wait meanwhile.

use super::{
    TimeSlice,
    query::RunningQuery,
    subscriber::{self, Subscriber},
    subscriptions::Subscription,
};
use crate::{
    limits::SUBSCRIPTIONS_SHARE,
    redis::{
        connection::PendingWork,
        handler::{Counted, Handler},
        render::ReplyKind,
    },
    shared::Seq,
};
use bytes::Bytes;
use clockwise_commands::{PubSubCommand, Topic};
use clockwise_wire::resp::ReplyWriter;
use std::{sync::Arc, vec::IntoIter};

/// Compiling a long pattern takes up to this many units of a time slice for each byte.
const COMPILE_UNITS: usize = 512;

/// A command that is not finished.
#[derive(Debug)]
pub(super) struct RunningCommand {
    seq: Seq,
    task: CommandTask,
    /// The memory of the arguments, in bytes.
    argument_bytes: usize,
    /// The reply. Confirmations are no part of it: they are pushes, which `CLIENT REPLY OFF` does not drop.
    reply: Vec<u8>,
}

#[derive(Debug)]
enum CommandTask {
    Subscribe(Topic, IntoIter<Bytes>),
    Unsubscribe(Topic, IntoIter<Bytes>),
    UnsubscribeAll(Topic),
    Query(Box<RunningQuery>),
}

pub(super) fn start(handler: &mut Handler<'_>, command: PubSubCommand) {
    let mut argument_bytes = 0;
    let mut listed = |names: Vec<Bytes>| {
        argument_bytes = names.iter().map(|name| name.len() + size_of::<Bytes>()).sum();
        names.into_iter()
    };
    let task = match command {
        PubSubCommand::Subscribe(Topic::ShardChannel, _) if handler.client.due.is_some() => {
            return handler
                .reply(|writer| writer.error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
        }
        PubSubCommand::Subscribe(topic, names) => CommandTask::Subscribe(topic, listed(names)),
        PubSubCommand::Unsubscribe(topic, names) if names.is_empty() => CommandTask::UnsubscribeAll(topic),
        PubSubCommand::Unsubscribe(topic, names) => CommandTask::Unsubscribe(topic, listed(names)),
        PubSubCommand::Query(query) => CommandTask::Query(Box::new(RunningQuery::begin(handler, &query))),
        PubSubCommand::Publish(_) | PubSubCommand::ScriptResult(_) => unreachable!("they need no task"),
    };
    if !matches!(&task, CommandTask::Query(query) if query.waits()) {
        handler.queues.pubsub.busy.push_back(handler.connection);
    }
    let seq = handler.begin_barrier(PendingWork::One(ReplyKind::Done));
    let user = handler.client.session.login.user();
    let subscriber =
        handler.client.subscriber.get_or_insert_with(|| Box::new(Subscriber::new(Arc::clone(user))));
    subscriber.command = Some(RunningCommand { seq, task, argument_bytes, reply: Vec::new() });
    handler.queues.pubsub.has_work.notify_one();
}

/// Continues the command of a connection until the command or the time slice ends.
pub(super) fn advance(handler: &mut Handler<'_>, slice: &mut TimeSlice) {
    let Some(mut command) = handler.client.subscriber.as_mut().and_then(|it| it.command.take()) else {
        return;
    };
    while !handler.client.broken && command.step(handler, slice) {
        if slice.is_over() {
            handler.client.subscriber.as_mut().expect("no step removes it").command = Some(command);
            handler.queues.pubsub.busy.push_back(handler.connection);
            return handler.mark_dirty();
        }
    }
    handler.finish(command.seq, Counted::Done, command.reply);
    handler.mark_dirty();
}

impl RunningCommand {
    pub(super) fn memory_bytes(&self) -> usize {
        self.argument_bytes
            + if let CommandTask::Query(query) = &self.task { query.memory_bytes() } else { 0 }
    }

    pub(super) fn query(&mut self) -> Option<&mut RunningQuery> {
        if let CommandTask::Query(query) = &mut self.task { Some(query) } else { None }
    }

    /// Handles one name. Returns whether the command goes on.
    fn step(&mut self, handler: &mut Handler<'_>, slice: &mut TimeSlice) -> bool {
        let mut take = |name: Option<Bytes>| {
            slice.spend(TimeSlice::NAME + name.as_ref().map_or(0, Bytes::len));
            name
        };
        match &mut self.task {
            CommandTask::Subscribe(topic, names) => {
                let Some(name) = take(names.next()) else { return false };
                slice.spend(if *topic == Topic::Pattern { COMPILE_UNITS * name.len() } else { 0 });
                let reply = &mut ReplyWriter::new(&mut self.reply, handler.client.session.protocol);
                subscribe(handler, *topic, &name, reply)
            }
            CommandTask::Unsubscribe(topic, names) => {
                let Some(name) = take(names.next()) else { return false };
                unsubscribe(handler, *topic, Some(name));
                true
            }
            CommandTask::UnsubscribeAll(topic) => {
                let subscriber = handler.client.subscriber.as_ref();
                let name = take(subscriber.and_then(|it| it.subscriptions.names(*topic).next().cloned()));
                unsubscribe(handler, *topic, name);
                handler.client.count_subscriptions(*topic) > 0
            }
            CommandTask::Query(query) => query.step(handler, slice, &mut self.reply),
        }
    }
}

/// Subscribes to one name. False: the command ends here, perhaps with an error in `reply`.
fn subscribe(handler: &mut Handler<'_>, topic: Topic, name: &[u8], reply: &mut ReplyWriter<'_>) -> bool {
    // The rights may have changed since the command was checked.
    if !handler.client.session.login.user().may_use_channel(topic, name) {
        subscriber::close(handler, "its user has lost the right to a channel");
        return false;
    }
    // A copy, because the name is part of the client's input buffer.
    let subscription = Subscription::new(topic, Bytes::copy_from_slice(name));
    let subscriptions = &handler.client.subscriber.as_ref().expect("a command is running").subscriptions;
    if !subscriptions.contains(&subscription) {
        let most = handler.driver.shared.client_memory.most / SUBSCRIPTIONS_SHARE;
        if subscriptions.memory_bytes() >= most {
            reply.error(&format!(
                "ERR too many subscriptions: those of one connection may take {most} bytes, a quarter of --client-memory"
            ));
            return false;
        }
        subscriber::subscribe(handler, subscription);
    }
    confirm(handler, ["subscribe", "psubscribe", "ssubscribe"][topic as usize], topic, Some(name));
    true
}

/// `None`: the connection has no subscription of this kind.
fn unsubscribe(handler: &mut Handler<'_>, topic: Topic, name: Option<Bytes>) {
    if let Some(name) = &name {
        subscriber::unsubscribe(handler, Subscription::new(topic, name.clone()));
    }
    confirm(handler, ["unsubscribe", "punsubscribe", "sunsubscribe"][topic as usize], topic, name.as_deref());
}

/// The command's place is the first one that the connection owes, so a confirmation may go straight into the output.
fn confirm(handler: &mut Handler<'_>, word: &str, topic: Topic, name: Option<&[u8]>) {
    let client = &mut *handler.client;
    let count = match topic {
        Topic::ShardChannel => client.count_subscriptions(topic),
        _ => client.count_subscriptions(Topic::Channel) + client.count_subscriptions(Topic::Pattern),
    };
    // A connection that has ended with an error gets nothing after the error.
    if client.barrier.is_some() {
        let writer = &mut ReplyWriter::new(client.output.buffer(), client.session.protocol);
        writer.push(3);
        writer.bulk(word.as_bytes());
        writer.optional(name);
        writer.integer(count as i64);
    }
}
