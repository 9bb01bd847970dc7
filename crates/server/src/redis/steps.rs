//! Commands that need several requests, one after another: `COPY`, `RENAME`, `BITOP`, `WATCH`, and `EXEC` after `WATCH`.
//!
//! [`Steps`] determines the next request of such a command. Later commands of the connection wait until all steps are done.

use super::{
    atomicity::admit_non_atomic,
    connection::{Pending, PendingWork},
    failure::Failure,
    handler::{Counted, Handler},
    resend::may_keep_retrying,
    transaction::{Form, Transaction},
    watch::{live_entry, majority_level, observation, watch_level},
};
use crate::{limits::WATCHED_KEYS, shared::Seq};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, Step, StepOutcome, Steps, UNKNOWN_COMMAND};
use clockwise_core::{
    gossip::ProtocolLevel,
    request::{Detail, Op, Outcome, Rejected, Request},
};
use clockwise_wire::resp::Reply;

/// A command that has not done all its steps.
#[derive(Debug)]
pub(crate) struct PendingSteps {
    steps: Steps,
    /// One of its writes was applied.
    wrote: bool,
    /// For `EXEC`: what is executed if no watched key was written.
    transaction: Option<Box<Transaction>>,
    /// The request of the present step. `None` during a pause, which lasts until the next tick.
    request: Option<StepRequest>,
}

#[derive(Clone, Debug)]
struct StepRequest {
    key: Bytes,
    op: Op,
    kind: StepKind,
    /// When it was first sent, in wall-clock milliseconds.
    since_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StepKind {
    /// To read a value, or for a read-modify-write.
    Value,
    /// To read a key for `WATCH` or `EXEC`.
    Watch,
    /// Like `Watch`, after no majority of the owners has answered: stand-ins count, if the connection's level allows that.
    SloppyWatch,
}

impl PendingSteps {
    /// The memory of the values read so far and of the transaction, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.steps.memory_bytes() + self.transaction.as_ref().map_or(0, |transaction| transaction.bytes())
    }

    /// Whether this is an `EXEC` whose transaction waits for the steps.
    pub(super) fn has_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// The number of commands in the transaction that waits for the steps.
    pub(super) fn transaction_commands(&self) -> Option<usize> {
        self.transaction.as_ref().map(|transaction| transaction.len())
    }

    /// The next step. A transaction may begin with a read-modify-write of its watched key.
    fn next(&mut self, answer: StepOutcome) -> Step {
        let Some(transaction) = &mut self.transaction else { return self.steps.next(answer) };
        // Without a watch there has been no request.
        let has_majority = self.request.as_ref().is_none_or(|request| request.kind == StepKind::Watch);
        match (std::mem::take(&mut transaction.form), answer) {
            (Form::Guarding(guarded), StepOutcome::Changed(ChangeResult::Transaction(answers))) => {
                transaction.fill_in(guarded, answers);
                Step::Begin(true)
            }
            (Form::Guarding(_), StepOutcome::Changed(ChangeResult::Reply(Reply::Error(text))))
                if text == UNKNOWN_COMMAND
                    || !text.starts_with(b"ERR ") && !text.starts_with(b"TOOLARGE ") =>
            {
                Step::Reply(Reply::Error(text))
            }
            // The commands do not fit into one read-modify-write. Nothing was applied, so they are executed one by one.
            (Form::Guarding(_), StepOutcome::Changed(result)) if result.is_error() => {
                transaction.is_split = true;
                Step::Begin(true)
            }
            (Form::Guarding(_), StepOutcome::Changed(ChangeResult::Conflict)) => Step::Begin(false),
            (Form::Guarding(_), _) => {
                Step::Reply(Reply::Error(Failure::Unknown { required: 1, acked: 0 }.text().into()))
            }
            (form, answer) => match (self.steps.next(answer), form) {
                (Step::Begin(true), Form::Guarded(key, guarded, change)) if has_majority => {
                    transaction.form = Form::Guarding(guarded);
                    Step::Change(key, change)
                }
                (step, form) => {
                    transaction.is_split |= matches!((&step, &form), (Step::Begin(_), Form::Guarded(..)));
                    transaction.form = form;
                    step
                }
            },
        }
    }
}

impl Handler<'_> {
    /// Starts a command with several steps. `transaction`: for `EXEC`.
    pub(super) fn start_steps(&mut self, steps: Steps, transaction: Option<Box<Transaction>>) {
        let (level, writes) = (self.client.session.write, steps.writes());
        if let Steps::Watch { keys, .. } = &steps {
            if self.client.session.transaction.is_some() {
                return self.reply(|writer| writer.error("ERR WATCH inside MULTI is not allowed"));
            }
            if self.client.session.watched.len() + keys.len() > WATCHED_KEYS {
                let text = format!("ERR a connection can watch at most {WATCHED_KEYS} keys");
                return self.reply(|writer| writer.error(&text));
            }
        }
        let guards = transaction.as_ref().is_some_and(|pending| matches!(pending.form, Form::Guarded(..)));
        if (writes || guards) && (self.refuses_command(ProtocolLevel::V2) || self.refuses_level(level)) {
            return;
        }
        let steps = PendingSteps { steps, wrote: false, transaction, request: None };
        let seq = self.begin_barrier(PendingWork::Steps(Box::new(steps)));
        self.step(seq, StepOutcome::Begun);
    }

    /// The answer to the last step has arrived.
    pub(super) fn on_step(&mut self, seq: Seq, outcome: Outcome) {
        let (wall_ms, deadline_ms) = (self.driver.reading.now.wall_ms, self.named_deadline_ms(None));
        let is_strict = self.client.session.read.strict;
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get_mut(seq) else {
            return;
        };
        let Some(request) = &mut pending.request else { return };
        if let Some(failure) = Failure::of(&outcome) {
            let no_majority = matches!(
                failure,
                Failure::Rejected(Rejected::NoQuorum { .. } | Rejected::ReadTimeout { .. })
            );
            let needs_majority =
                pending.transaction.as_ref().is_some_and(|pending| matches!(pending.form, Form::Atomic));
            if no_majority && request.kind == StepKind::Watch && !is_strict && !needs_majority {
                request.kind = StepKind::SloppyWatch;
                return self.send_step(seq);
            }
            let is_overloaded = failure == Failure::Rejected(Rejected::Overloaded);
            if is_overloaded && pending.wrote && may_keep_retrying(request.since_ms, deadline_ms, wall_ms) {
                return self.queues.retries.push((self.connection, seq));
            }
            let text =
                if pending.wrote { failure.in_part().text() } else { failure.explained(&self.driver.shared) };
            return self.finish_with(seq, Counted::DoneWithTime, |writer| writer.error(&text));
        }
        let answer = match outcome {
            Outcome::Read(read) if request.kind == StepKind::Value => {
                StepOutcome::Value(live_entry(&read.record, wall_ms))
            }
            Outcome::Read(read) => {
                let is_sloppy = request.kind == StepKind::SloppyWatch;
                StepOutcome::Observed(observation(&read.record, request.since_ms, wall_ms, is_sloppy))
            }
            Outcome::Changed(changed) => {
                // A pop goes on only after a step that has changed nothing.
                pending.wrote = !matches!(pending.steps, Steps::Pop(_));
                let result = ChangeResult::decode(&changed.reply).unwrap_or(Reply::Null.into());
                self.client.audit_scripts(self.driver, &result);
                StepOutcome::Changed(result)
            }
            _ => StepOutcome::Changed(Reply::Null.into()),
        };
        self.step(seq, answer);
    }

    fn step(&mut self, seq: Seq, answer: StepOutcome) {
        let since_ms = self.driver.reading.now.wall_ms;
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get_mut(seq) else {
            return;
        };
        let (key, op, kind) = match pending.next(answer) {
            Step::Read(key) => (key, Op::Get, StepKind::Value),
            Step::Observe(key) => (key, Op::Get, StepKind::Watch),
            Step::Change(key, change) => (key, Op::Rmw { change: change.encode() }, StepKind::Value),
            Step::Pause => {
                pending.request = None;
                self.queues.retries.push((self.connection, seq));
                return self.account();
            }
            Step::Reply(reply) => {
                return self.finish_with(seq, Counted::DoneWithTime, |writer| writer.reply(&reply));
            }
            Step::Watch(watched) => {
                // A key that is watched again keeps its first watch.
                for (key, watch) in watched {
                    self.client.session.watched.entry(key).or_insert(watch);
                }
                return self.finish_with(seq, Counted::DoneWithTime, |writer| writer.ok());
            }
            Step::Begin(unchanged) => {
                let transaction = pending.transaction.take().filter(|_| unchanged);
                if transaction.as_ref().is_some_and(|pending| pending.is_split)
                    && let Err(text) = admit_non_atomic(self.driver)
                {
                    return self.finish_with(seq, Counted::DoneWithTime, |writer| writer.error(text));
                }
                let begins =
                    transaction.as_ref().map(|pending| (matches!(pending.form, Form::Atomic), pending.len()));
                self.client.due = transaction;
                return self.finish_with(seq, Counted::DoneWithTime, |writer| match begins {
                    Some((true, _)) => {}
                    // Each command adds its answer to the list that begins here.
                    Some((false, commands)) => writer.array(commands),
                    None => writer.null_array(),
                });
            }
        };
        pending.request = Some(StepRequest { key, op, kind, since_ms });
        self.send_step(seq);
    }

    /// Sends the request of the present step, or ends a pause.
    pub(super) fn send_step(&mut self, seq: Seq) {
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get(seq) else {
            return;
        };
        let Some(StepRequest { key, op, kind, .. }) = pending.request.clone() else {
            return self.step(seq, StepOutcome::Begun);
        };
        let (session, writes) = (&self.client.session, op.is_write());
        let level = match kind {
            _ if writes => session.write,
            StepKind::Watch => watch_level(self.driver, session.read),
            StepKind::Value if session.watches(&key) => watch_level(self.driver, session.read),
            StepKind::Value | StepKind::SloppyWatch => majority_level(self.driver, session.read),
        };
        let timeout_ms = session.timeout_ms;
        self.submit(Detail::Full, seq, 0, Request { key, op, level, timeout_ms });
        self.account();
    }
}
