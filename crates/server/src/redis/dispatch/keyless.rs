//! Runs local commands and those of publish and subscribe, and gives their replies a place in the pipeline.

use crate::{
    driver::Driver,
    redis::{
        connection::{CallState, Connection, PendingWork},
        local::LocalReply,
        render::ReplyKind,
        requests::{Counted, Handler},
    },
    state::queues::{Port, ReplyTo, Seq},
};
use clockwise_commands::{PubSubCommand, Publication, Topic};
use clockwise_core::protocol::request::Rejected;
use clockwise_policy::EditResult;
use clockwise_wire::resp::Reply;

impl Handler<'_> {
    /// Runs a local command, and carries out its answer.
    pub(super) fn run_local(&mut self, command: impl FnOnce(&mut Connection, &Driver) -> LocalReply) {
        let answer = command(self.client, self.driver);
        self.send_local_reply(answer);
    }

    fn send_local_reply(&mut self, answer: LocalReply) {
        match answer {
            LocalReply::Now(write) => self.reply(write),
            LocalReply::Silent => {
                self.client.command = None;
                self.driver.metrics.commands[self.metric].done.one();
            }
            LocalReply::Later { is_barrier, start } => {
                let work = PendingWork::One(ReplyKind::Done);
                let seq = if is_barrier { self.begin_barrier(work) } else { self.begin(work) };
                let to = ReplyTo { shard: self.driver.id, connection: self.connection, seq };
                if let Err(text) = start(&self.driver.shared, to) {
                    self.finish_with(seq, Counted::No, |writer| writer.error(&text));
                }
            }
            LocalReply::FromShards(purpose) => super::all_servers::query_clients(self, purpose),
            LocalReply::WithKeyCount(report) => self.count_keys(Some(report)),
            LocalReply::KeysInSlot(slot) => self.count_slot(slot),
        }
    }

    /// The answer to a command that the control thread has worked on.
    pub(crate) fn on_answer(&mut self, seq: Seq, reply: &Reply) {
        self.finish_with(seq, Counted::No, |writer| writer.reply(reply));
    }

    /// The answer to an edit of the policy.
    pub(crate) fn on_policy_edited(&mut self, seq: Seq, result: EditResult) {
        self.finish_with(seq, Counted::Done, |writer| match result.map(|edited| edited.count) {
            Ok(None) => writer.ok(),
            Ok(Some(count)) => writer.integer(count as i64),
            Err(error) => writer.error(&error.to_string()),
        });
    }

    pub(crate) fn on_call_ended(&mut self) {
        // The command may have been refused meanwhile.
        if matches!(self.client.call, CallState::Open) {
            self.client.call = CallState::Ended;
        }
        self.client.wake();
    }

    /// Answers a command whose reply is known. In subscriber mode, that of `PING` has the form of a message.
    #[inline]
    pub(super) fn reply_known(&mut self, reply: &Reply) {
        let client = &*self.client;
        let is_restricted =
            client.subscriber.as_ref().is_some_and(|it| it.is_restricted(client.session.protocol));
        if !is_restricted || client.last_command != "ping" {
            return self.reply(|writer| writer.reply(reply));
        }
        self.reply(|writer| {
            writer.array(2);
            writer.bulk(b"pong");
            writer.bulk(if let Reply::Bulk(text) = reply { text } else { b"" });
        });
    }

    pub(super) fn pubsub_command(&mut self, command: PubSubCommand) {
        // The buses of the others ignore a server that is no member.
        let lacks_bus = self.client.port != Port::Sentinel
            && self.driver.core().is_none_or(|core| core.record().by_node(self.driver.shared.node).is_none());
        match command {
            PubSubCommand::Publish(_) | PubSubCommand::Subscribe(..) | PubSubCommand::Unsubscribe(..)
                if lacks_bus =>
            {
                self.refuse(Rejected::NotReady)
            }
            PubSubCommand::Publish(message) => self.publish(&message),
            PubSubCommand::ScriptResult(result) => {
                self.client.subscriber.iter_mut().for_each(|it| it.on_script_result(&result.0));
                self.queues.pubsub.outgoing.push_all(self.driver, self.client.session.database, &result.0);
                self.reply(|writer| writer.reply(&result.1));
            }
            PubSubCommand::Subscribe(Topic::ShardChannel, _) if self.client.due.is_some() => {
                self.reply(|writer| writer.error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
            }
            command => {
                if let PubSubCommand::Tracking(tracking) = &command
                    && let Some(reply) = self.pubsub(|it| it.run_tracking(tracking.clone()))
                {
                    return self.reply(|writer| writer.reply(&reply));
                }
                let (seq, port) = (self.begin_barrier(PendingWork::One(ReplyKind::Done)), self.client.port);
                self.pubsub(|it| it.start(command, seq, port));
            }
        }
    }

    /// Whether a command that publishes must wait: for all earlier commands but `PUBLISH`, so that a subscriber can read what
    /// they have written, or for the shards to deliver what is queued.
    pub(super) fn waits_to_publish(&mut self) -> bool {
        if self.client.replies.len() > self.client.publishing {
            return true;
        }
        let is_full = self.queues.pubsub.outgoing.is_full(self.driver);
        // An answer to an earlier `PUBLISH` wakes the connection sooner than a tick.
        if is_full && self.client.publishing == 0 {
            self.queues.paused.push(self.connection);
            self.driver.flush.schedule();
        }
        is_full
    }

    /// `PUBLISH` and `SPUBLISH`.
    fn publish(&mut self, message: &Publication) {
        let seq = self.begin(PendingWork::One(ReplyKind::Done));
        self.client.publishing += 1;
        self.queues.pubsub.outgoing.push(
            self.driver,
            self.client.session.database,
            message,
            Some((self.connection, seq)),
        );
        self.driver.flush.schedule();
    }
}
