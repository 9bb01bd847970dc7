//! Commands that need several requests, one after another: `COPY`, `RENAME`, `BITOP`, `WATCH`, and `EXEC` after `WATCH`.
//!
//! [`Steps`] determines the next request of such a command. Later commands of the connection wait until all steps are done.
//! Steps that work on a large value are computed on a worker thread.

use super::{
    atomicity::admit_non_atomic,
    connection::{Pending, PendingWork},
    failure::Failure,
    handler::Handler,
    large,
    resend::may_keep_retrying,
    transaction::{Form, Transaction},
    watch::{live_entry, majority_level, observation, watch_level},
};
use crate::{
    driver::Driver,
    limits::{CLIENT_MEMORY_EXCESS, OUTPUT_SOFT_BYTES, WATCHED_KEYS, WHOLE_REPLY_BYTES},
    shared::{Seq, ShardMessage, WorkedStep},
};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, LargeSteps, Step, StepOutcome, Steps, UNKNOWN_COMMAND};
use clockwise_core::{
    gossip::ProtocolLevel,
    request::{Detail, Level, Op, Outcome, Rejected, Request},
};
use clockwise_wire::resp::{Protocol, Reply, ReplyWriter};
use std::sync::Arc;

/// A command that has not done all its steps.
#[derive(Debug)]
pub(crate) struct PendingSteps {
    /// `None` while a worker thread has them.
    steps: Option<LargeSteps>,
    /// Their memory at that time, in bytes.
    lent_bytes: usize,
    /// The memory that is counted in advance for the collection that is being read, in bytes.
    reserved_bytes: usize,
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
    /// To read or store pages, which no client can see. It may be sent again.
    Pages,
    /// To read a key for `WATCH` or `EXEC`.
    Watch,
    /// Like `Watch`, after no majority of the owners has answered: stand-ins count, if the connection's level allows that.
    SloppyWatch,
}

impl PendingSteps {
    /// `transaction`: for `EXEC`.
    pub(super) fn new(
        steps: LargeSteps,
        transaction: Option<Box<Transaction>>,
        driver: &Driver,
    ) -> PendingSteps {
        let steps =
            if driver.shared.allows_batches() { steps.with_pages(large::next_load_id()) } else { steps };
        PendingSteps { steps: Some(steps), lent_bytes: 0, reserved_bytes: 0, transaction, request: None }
    }

    /// The memory of the values read so far and of the transaction, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.steps.as_ref().map_or(self.lent_bytes, LargeSteps::memory_bytes).max(self.reserved_bytes)
            + self.transaction.as_ref().map_or(0, |transaction| transaction.bytes())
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
        let steps = self.steps.as_mut().expect("no request is under way while a worker has the steps");
        let Some(transaction) = &mut self.transaction else { return steps.next(answer) };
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
            (form, answer) => match (steps.next(answer), form) {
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
        if matches!(steps, Steps::Restore(_)) && self.refuses_command(ProtocolLevel::V8) {
            return;
        }
        let guards = transaction.as_ref().is_some_and(|pending| matches!(pending.form, Form::Guarded(..)));
        if (writes || guards) && (self.refuses_command(ProtocolLevel::V2) || self.refuses_level(level)) {
            return;
        }
        let steps = PendingSteps::new(LargeSteps::new(steps), transaction, self.driver);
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
        let (Some(request), Some(steps)) = (&mut pending.request, &pending.steps) else { return };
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
            let (wrote, is_for_pages) = (steps.has_written(), request.kind == StepKind::Pages);
            let goes_on = match failure {
                Failure::Rejected(Rejected::Overloaded) => wrote || is_for_pages || steps.is_slow(),
                Failure::Unknown { .. } => is_for_pages,
                _ => false,
            };
            if goes_on && may_keep_retrying(request.since_ms, deadline_ms, wall_ms) {
                return self.queues.retries.push((self.connection, seq));
            }
            let text = match failure {
                _ if wrote => failure.in_part().text(),
                Failure::Unknown { required, acked } if is_for_pages => {
                    Failure::Rejected(Rejected::ReadTimeout { required, acked }).text()
                }
                _ => failure.explained(&self.driver.shared),
            };
            if let Some(steps) = pending.steps.take_if(|steps| steps.is_slow()) {
                self.driver.shared.workers.run(move || drop(steps));
            }
            return finish_with(self, seq, |writer| writer.error(&text));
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
                let mut result = ChangeResult::decode(&changed.reply).unwrap_or(Reply::Null.into());
                // The commands of a waiting transaction publish in their turn.
                let publishes = pending.transaction.is_none() && result.publishes();
                self.client.audit_scripts(self.driver, &result);
                if publishes {
                    let mut published = Vec::new();
                    result.take_publications(&mut published);
                    self.queues.pubsub.outgoing.push_all(self.driver, &published);
                }
                StepOutcome::Changed(result)
            }
            _ => StepOutcome::Changed(Reply::Null.into()),
        };
        self.step(seq, answer);
    }

    fn step(&mut self, seq: Seq, answer: StepOutcome) {
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get_mut(seq) else {
            return;
        };
        let Some(steps) = pending.steps.take_if(|steps| steps.is_slow()) else {
            let step = pending.next(answer);
            return self.take_step(seq, step);
        };
        (pending.lent_bytes, pending.request) = (steps.memory_bytes(), None);
        let (shared, shard) = (Arc::clone(&self.driver.shared), usize::from(self.driver.id));
        let (connection, protocol) = (self.connection, self.client.session.protocol);
        self.driver.shared.workers.run(move || {
            let step = Box::new(work(steps, answer, protocol));
            shared.mailboxes[shard].post(ShardMessage::Worked { connection, seq, step });
        });
    }

    /// A worker thread has computed the next step.
    pub(crate) fn on_worked(&mut self, seq: Seq, worked: WorkedStep) {
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get_mut(seq) else {
            return;
        };
        match worked {
            WorkedStep::Next(steps, step) => {
                pending.steps = Some(steps);
                self.take_step(seq, step);
            }
            WorkedStep::Reply(bytes) => large::finish(self, seq, bytes),
        }
    }

    fn take_step(&mut self, seq: Seq, step: Step) {
        let since_ms = self.driver.reading.now.wall_ms;
        let Some(Pending { work: PendingWork::Steps(pending), .. }) = self.client.replies.get_mut(seq) else {
            return;
        };
        let (key, op, kind) = match step {
            Step::Read(key) => (key, Op::Get, StepKind::Value),
            Step::Observe(key) => (key, Op::Get, StepKind::Watch),
            Step::Change(key, change) => {
                let kind = if change.is_repeatable() { StepKind::Pages } else { StepKind::Value };
                (key, Op::Rmw { change: change.encode() }, kind)
            }
            Step::Pause => {
                pending.request = None;
                self.queues.retries.push((self.connection, seq));
                return self.account();
            }
            Step::Reply(reply) => {
                return finish_with(self, seq, |writer| writer.reply(&reply));
            }
            Step::Watch(watched) => {
                // A key that is watched again keeps its first watch.
                for (key, watch) in watched {
                    self.client.session.watched.entry(key).or_insert(watch);
                }
                return finish_with(self, seq, |writer| writer.ok());
            }
            Step::Begin(unchanged) => {
                let transaction = pending.transaction.take().filter(|_| unchanged);
                if transaction.as_ref().is_some_and(|pending| pending.is_split)
                    && let Err(text) = admit_non_atomic(self.driver, self.client)
                {
                    return finish_with(self, seq, |writer| writer.error(text));
                }
                let begins =
                    transaction.as_ref().map(|pending| (matches!(pending.form, Form::Atomic), pending.len()));
                self.client.due = transaction;
                return finish_with(self, seq, |writer| match begins {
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
        if !reserve_memory(self, seq) {
            return;
        }
        let (session, writes) = (&self.client.session, op.is_write());
        let level = match kind {
            StepKind::Pages => Level::MAJORITY,
            _ if writes => session.write,
            StepKind::Watch => watch_level(self.driver, session.read),
            StepKind::Value if session.watches(&key) => watch_level(self.driver, session.read),
            StepKind::Value | StepKind::SloppyWatch => majority_level(self.driver, session.read),
        };
        let request = Request { key, op, level, timeout_ms: session.timeout_ms };
        match kind {
            StepKind::Pages => large::submit_unseen(self, seq, request),
            _ => self.submit(Detail::Full, seq, 0, request),
        };
        self.account();
    }
}

/// Counts the memory of a whole read before it begins. Otherwise many reads at once would exceed the memory of clients, and
/// none would finish. Returns false if the read must wait for others, or has waited for too long and is refused.
fn reserve_memory(handler: &mut Handler<'_>, seq: Seq) -> bool {
    let (memory, wall_ms) = (&handler.driver.shared.client_memory, handler.driver.reading.now.wall_ms);
    let (own_bytes, deadline_ms) = (handler.client.charged, handler.named_deadline_ms(None));
    let Some(Pending { work: PendingWork::Steps(pending), .. }) = handler.client.replies.get_mut(seq) else {
        return false;
    };
    let (Some(steps), Some(request)) = (&pending.steps, &pending.request) else { return true };
    let bytes = steps.expected_bytes();
    let must_wait = || {
        let others = memory.held().saturating_sub(own_bytes);
        // A reply takes up to twice the bytes of its items.
        others + 2 * bytes > memory.most && others > memory.most / CLIENT_MEMORY_EXCESS
    };
    if bytes <= OUTPUT_SOFT_BYTES || pending.reserved_bytes > 0 || steps.has_written() || !must_wait() {
        pending.reserved_bytes =
            if bytes > OUTPUT_SOFT_BYTES { bytes.max((2 * bytes).min(memory.most / 2)) } else { 0 };
        return true;
    }
    if may_keep_retrying(request.since_ms, deadline_ms, wall_ms) {
        handler.queues.retries.push((handler.connection, seq));
    } else {
        finish_with(handler, seq, |writer| writer.error(&Failure::Rejected(Rejected::Overloaded).text()));
    }
    false
}

fn finish_with(handler: &mut Handler<'_>, seq: Seq, write: impl FnOnce(&mut ReplyWriter<'_>)) {
    let reply = rendered(handler.client.session.protocol, write);
    large::finish(handler, seq, reply);
}

fn rendered(protocol: Protocol, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut ReplyWriter::new(&mut bytes, protocol));
    bytes
}

/// Computes the next step on a worker thread, which needs no pauses. The end of a command frees its values there too.
fn work(mut steps: LargeSteps, answer: StepOutcome, protocol: Protocol) -> WorkedStep {
    let mut step = steps.next(answer);
    while step == Step::Pause {
        step = steps.next(StepOutcome::Begun);
    }
    let Step::Reply(reply) = step else { return WorkedStep::Next(steps, step) };
    let mut bytes = rendered(protocol, |writer| writer.reply(&reply));
    if bytes.len() > WHOLE_REPLY_BYTES {
        let code = if steps.has_written() { "UNKNOWN the command was applied, but" } else { "TOOLARGE" };
        let text = format!("{code} the reply would be longer than {} MiB", WHOLE_REPLY_BYTES >> 20);
        bytes = rendered(protocol, |writer| writer.error(&text));
    }
    // The client's memory is counted by capacity.
    bytes.shrink_to_fit();
    WorkedStep::Reply(bytes)
}
