//! Commands that need several requests, one after another: `COPY`, `RENAME`, `BITOP`, `WATCH`, and `EXEC` after `WATCH`.
//!
//! [`Steps`] says what each needs next. Later commands of the connection wait for all of it.

use super::{
    Failure, Pending, PendingWork, Ready,
    execute::Start,
    resend::has_patience,
    transaction::{Form, Transaction},
    watch::{sighting, valued},
};
use crate::{
    limits::WATCHED_KEYS,
    shard::{Requester, ShardState},
    shared::{ConnectionId, Seq},
};
use bytes::Bytes;
use clockwise_core::request::{Op, Outcome, Rejected, Request};
use clockwise_wire::{
    change::Said,
    command::{Step, Stepped, Steps},
    resp::{Reply, ReplyWriter},
};

/// A command that has not done all its steps.
#[derive(Debug)]
pub(crate) struct PendingSteps {
    steps: Steps,
    /// One of its writes was applied.
    wrote: bool,
    /// For `EXEC`: what is executed if no watched key was written.
    transaction: Option<Box<Transaction>>,
    /// The request of the present step.
    asked: Option<Asked>,
}

#[derive(Clone, Debug)]
struct Asked {
    key: Bytes,
    op: Op,
    purpose: Purpose,
    /// When it was first sent, in wall-clock milliseconds.
    since_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    /// To read or change a value.
    Value,
    /// To read a key for `WATCH` or `EXEC`.
    Sight,
    /// The same after no majority of the owners has answered: stand-ins count, if the connection's level allows that.
    SloppySight,
}

impl PendingSteps {
    /// Memory of what it has read, and of its transaction.
    pub(super) fn held(&self) -> usize {
        self.steps.held() + self.transaction.as_ref().map_or(0, |transaction| transaction.bytes())
    }

    /// Whether a transaction waits for it.
    pub(super) fn has_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// The number of commands in the transaction that waits for it.
    pub(super) fn transaction_commands(&self) -> Option<usize> {
        self.transaction.as_ref().map(|transaction| transaction.len())
    }

    /// The next step. A transaction may begin with a change of its watched key.
    fn next(&mut self, answer: Stepped) -> Step {
        let Some(transaction) = &mut self.transaction else { return self.steps.next(answer) };
        let has_majority = self.asked.as_ref().is_some_and(|asked| asked.purpose == Purpose::Sight);
        match (std::mem::take(&mut transaction.form), answer) {
            (Form::Guarding(guarded), Stepped::Said(Said::All(answers))) => {
                transaction.fill_in(guarded, answers);
                Step::Begin(true)
            }
            // The commands are too much for one change. Nothing was applied, so they are executed one by one.
            (Form::Guarding(_), Stepped::Said(Said::Failed(_))) => Step::Begin(true),
            (Form::Guarding(_), Stepped::Said(Said::Changed)) => Step::Begin(false),
            (Form::Guarding(_), _) => {
                Step::Reply(Reply::Error(Failure::Unknown { required: 1, acked: 0 }.text().into()))
            }
            (form, answer) => match (self.steps.next(answer), form) {
                (Step::Begin(true), Form::Guarded(key, guarded, change)) if has_majority => {
                    transaction.form = Form::Guarding(guarded);
                    Step::Change(key, change)
                }
                (step, form) => {
                    transaction.form = form;
                    step
                }
            },
        }
    }
}

impl ShardState {
    /// Starts a command with several steps. `transaction`: for `EXEC`.
    pub(super) fn start_steps(&mut self, start: Start, steps: Steps, transaction: Option<Box<Transaction>>) {
        let Some(client) = self.connections.get(start.connection) else { return };
        let (level, writes) =
            (client.session.write, !matches!(steps, Steps::Watch { .. } | Steps::Compare { .. }));
        if let Steps::Watch { keys, .. } = &steps {
            if client.session.transaction.is_some() {
                return self.say(start, |writer| writer.error("ERR WATCH inside MULTI is not allowed"));
            }
            if client.session.watched.len() + keys.len() > WATCHED_KEYS {
                let text = format!("ERR a connection can watch at most {WATCHED_KEYS} keys");
                return self.say(start, |writer| writer.error(&text));
            }
        }
        let guards = transaction.as_ref().is_some_and(|it| matches!(it.form, Form::Guarded(..)));
        if (writes || guards) && (self.refuses_change(start) || self.refuses_level(start, level)) {
            return;
        }
        let steps = PendingSteps { steps, wrote: false, transaction, asked: None };
        let pending = Pending::new(start.kind, self.reading.mono_us, PendingWork::Steps(Box::new(steps)));
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        client.barrier = Some(seq);
        self.step(start.connection, seq, Stepped::Begun);
    }

    /// The answer to the last step has arrived.
    pub(crate) fn on_step(&mut self, connection: ConnectionId, seq: Seq, outcome: Outcome) {
        let (wall_ms, deadline_ms) = (self.reading.now.wall_ms, self.named_deadline_ms(connection, None));
        let Some(client) = self.connections.get_mut(connection) else { return };
        let is_strict = client.session.read.strict;
        let Some(Pending { work: PendingWork::Steps(it), .. }) = client.replies.get_mut(seq) else { return };
        let Some(asked) = &mut it.asked else { return };
        if let Some(failure) = Failure::of(&outcome) {
            let no_majority = matches!(
                failure,
                Failure::Rejected(Rejected::NoQuorum { .. } | Rejected::ReadTimeout { .. })
            );
            let needs_majority = it.transaction.as_ref().is_some_and(|it| matches!(it.form, Form::AtOnce));
            if no_majority && asked.purpose == Purpose::Sight && !is_strict && !needs_majority {
                asked.purpose = Purpose::SloppySight;
                return self.send_step(connection, seq);
            }
            let is_overloaded = failure == Failure::Rejected(Rejected::Overloaded);
            if is_overloaded && it.wrote && has_patience(asked.since_ms, deadline_ms, wall_ms) {
                return self.resting.push((connection, seq));
            }
            let text = if it.wrote { failure.in_part().text() } else { failure.text() };
            return self.end_steps(connection, seq, |writer| writer.error(&text));
        }
        let answer = match outcome {
            Outcome::Read(read) if asked.purpose == Purpose::Value => {
                Stepped::Value(valued(&read.record, wall_ms))
            }
            Outcome::Read(read) => {
                let is_sloppy = asked.purpose == Purpose::SloppySight;
                Stepped::Sighted(sighting(&read.record, asked.since_ms, wall_ms, is_sloppy))
            }
            Outcome::Changed(changed) => {
                it.wrote = true;
                Stepped::Said(Said::decode(&changed.said).unwrap_or(Said::Nothing))
            }
            _ => Stepped::Said(Said::Nothing),
        };
        self.step(connection, seq, answer);
    }

    fn step(&mut self, connection: ConnectionId, seq: Seq, answer: Stepped) {
        let since_ms = self.reading.now.wall_ms;
        let Some(client) = self.connections.get_mut(connection) else { return };
        let Some(Pending { work: PendingWork::Steps(it), .. }) = client.replies.get_mut(seq) else { return };
        let (key, op, purpose) = match it.next(answer) {
            Step::Read(key) => (key, Op::Get, Purpose::Value),
            Step::Sight(key) => (key, Op::Get, Purpose::Sight),
            Step::Change(key, change) => (key, Op::Rmw { change: change.encode() }, Purpose::Value),
            Step::Reply(reply) => return self.end_steps(connection, seq, |writer| writer.reply(&reply)),
            Step::Watch(watched) => {
                // A key that is watched again keeps its first watch.
                for (key, watch) in watched {
                    client.session.watched.entry(key).or_insert(watch);
                }
                return self.end_steps(connection, seq, |writer| writer.ok());
            }
            Step::Begin(unchanged) => {
                let transaction = it.transaction.take().filter(|_| unchanged);
                let begins = transaction.as_ref().map(|it| (matches!(it.form, Form::AtOnce), it.len()));
                client.due = transaction;
                return self.end_steps(connection, seq, |writer| match begins {
                    Some((true, _)) => {}
                    // Each command adds its answer to the list that begins here.
                    Some((false, commands)) => writer.array(commands),
                    None => writer.null_array(),
                });
            }
        };
        it.asked = Some(Asked { key, op, purpose, since_ms });
        self.send_step(connection, seq);
    }

    /// Sends the request of the present step.
    pub(super) fn send_step(&mut self, connection: ConnectionId, seq: Seq) {
        let Some(client) = self.connections.get(connection) else { return };
        let Some(Pending { work: PendingWork::Steps(it), .. }) = client.replies.get(seq) else { return };
        let Some(Asked { key, op, purpose, .. }) = it.asked.clone() else { return };
        let (session, writes) = (&client.session, op.is_write());
        let level = match purpose {
            _ if writes => session.write,
            Purpose::Sight => self.watch_level(session.read),
            Purpose::Value if session.watches(&key) => self.watch_level(session.read),
            Purpose::Value | Purpose::SloppySight => self.majority_level(session.read),
        };
        let timeout_ms = session.timeout_ms;
        if writes {
            self.note_written(connection, &key);
        }
        self.submit(Requester::Client { connection, seq, part: 0 }, Request { key, op, level, timeout_ms });
        self.account(connection);
    }

    fn end_steps(&mut self, connection: ConnectionId, seq: Seq, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let Some(client) = self.connections.get_mut(connection) else { return };
        if client.barrier == Some(seq) {
            client.barrier = None;
        }
        let mut bytes = Vec::new();
        write(&mut ReplyWriter::new(&mut bytes, client.session.protocol));
        let next = client.replies.finish(seq, client.takes_reply(bytes.len()), bytes.len(), |pending| {
            self.metrics.commands[pending.command].done.one();
            self.ended.push((pending.command, pending.started_us));
            Ready::Bytes(bytes)
        });
        self.render(connection, next);
    }
}
