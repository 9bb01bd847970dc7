//! Passes each outcome to its command, and the end of each runner to the command that has started the runner.
//!
//! A command starts a runner by leaving it among the connection's runs. [`Handler::drive_runs`] then drives the runner.

use super::{
    blocking, continuation,
    handler::{Counted, Handler},
    held, running, set_expire,
};
use crate::{
    driver::Admission,
    redis::{
        connection::{PendingRun, PendingWork, PopState, Ready, Rendered, outcome_bytes},
        render::{Verdict, fail},
    },
    state::queues::{RunEnd, Seq, WorkedRun},
};
use clockwise_commands::{Answer, Arrival, ChangeResult, CommandResult, Ending, Failure, Notice, Runner};
use clockwise_core::protocol::request::{FastOutcome, Outcome};
use clockwise_wire::resp::{Reply, ReplyWriter};
use std::mem::take;

/// A runner gets values up to this size together with the last one. Until then their memory is not counted.
const UNCOUNTED_VALUE_BYTES: usize = 1_024;

impl Handler<'_> {
    /// Passes the outcome of a request to the command at `seq`.
    pub(crate) fn on_outcome(&mut self, seq: Seq, part: u32, outcome: Outcome) {
        let wall_ms = self.driver.reading.now.wall_ms;
        // A prefetched page may arrive after its command has ended.
        let Some(pending) = self.client.replies.get(seq) else { return };
        // A round may begin with a read.
        if pending.metric.is_write() || matches!(pending.work, PendingWork::Round(_)) {
            self.client.written.answered(&outcome);
        }
        if let Outcome::Read(read) = &outcome
            && !matches!(pending.work, PendingWork::Wait(_))
        {
            self.driver.metrics.traffic.looked_up(read.record.plain(wall_ms).is_some());
        }
        let PendingWork::One(kind) = &pending.work else {
            if matches!(pending.work, PendingWork::CheckedGets(_)) {
                return self.end_checked_gets(seq, matches!(outcome, Outcome::Changed(_)));
            }
            self.client
                .runs
                .open
                .get_mut(&seq)
                .expect("other commands have a runner")
                .on_outcome(part, outcome.into());
            return self.advance_run(seq);
        };
        if !(continuation::may_be_needed(kind, &outcome, wall_ms)
            && continuation::try_continue(seq, &outcome, self))
        {
            if part == set_expire::PART {
                set_expire::on_outcome(self.client, seq, &outcome);
            }
            let bytes = outcome_bytes(&outcome);
            if continuation::try_postpone_read(seq, bytes, self) {
                return self.drive_runs();
            }
            let next = self.client.finish(seq, bytes, |pending| Ready::One(pending, Box::new(outcome)));
            self.render(next);
        }
        self.drive_runs();
    }

    /// Passes the value that a read has found on the fast path to the runner at `seq`.
    #[inline(never)]
    pub(crate) fn on_run_value(&mut self, seq: Seq, part: u32, outcome: FastOutcome) {
        let Some(run) = self.client.runs.open.get_mut(&seq) else { return };
        let (is_small, value) = (outcome.record.len() <= UNCOUNTED_VALUE_BYTES, outcome.into_entry());
        self.driver.metrics.traffic.looked_up(value.is_some());
        run.on_outcome(part, Arrival::Value(value));
        if !is_small || !run.runner.as_ref().is_some_and(Runner::awaits_more) {
            self.advance_run(seq);
        }
    }

    /// Delivers the decision on a queued write: the write may start, or has waited for too long.
    pub(crate) fn on_admission(&mut self, admission: Admission) {
        self.client.admission = admission;
        match self.client.barrier.filter(|seq| self.client.runs.open.contains_key(seq)) {
            Some(seq) => self.advance_run(seq),
            None => self.client.wake(),
        }
    }

    /// Continues a runner that has slept until this tick.
    pub(crate) fn retry(&mut self, seq: Seq) {
        let client = &mut *self.client;
        // Elements go back to their key because their client has gone.
        let is_pushing_back =
            client.blocking_pop().is_some_and(|pop| matches!(pop.state, PopState::PushingBack));
        let may_have_gone = !is_pushing_back && client.has_gone();
        // A client that waits for an element counts as gone when its input ends.
        let may_keep_reading = client.lifecycle.can_send() && client.blocking_pop().is_none();
        let Some(run) = client.runs.open.get_mut(&seq) else { return };
        run.is_asleep = false;
        if let Some(runner) = &mut run.runner {
            let is_cancelled = match (may_have_gone, may_keep_reading) {
                (false, _) => false,
                (true, true) => runner.limit_retries(self.driver.reading.now.wall_ms),
                (true, false) => runner.cancel_retries(),
            };
            if is_cancelled {
                client.held.is_killed = true;
                client.lifecycle.drain();
            }
            runner.wake();
        }
        self.advance_run(seq);
    }

    /// A worker thread has advanced a runner.
    pub(crate) fn on_worker_done(&mut self, seq: Seq, worked: WorkedRun) {
        let Some(run) = self.client.runs.open.get_mut(&seq) else { return };
        match worked {
            WorkedRun::Running(runner) => {
                run.runner = Some(*runner);
                take(&mut run.arrived)
                    .into_iter()
                    .for_each(|(number, outcome)| run.on_outcome(number, outcome));
                self.client.runs.due.push(seq);
            }
            WorkedRun::Ended(end) => self.end_run(seq, *end),
        }
        self.drive_runs();
    }

    pub(crate) fn advance_run(&mut self, seq: Seq) {
        self.client.runs.due.push(seq);
        self.drive_runs();
    }

    /// Drives the runners that are due, and starts the held commands whose lanes are idle.
    #[inline]
    pub(crate) fn drive_runs(&mut self) {
        if !self.client.runs.due.is_empty() || self.client.held.lanes.has_round() {
            self.run_due();
        }
    }

    #[inline(never)]
    fn run_due(&mut self) {
        loop {
            held::start_rounds(self);
            let Some(seq) = self.client.runs.due.pop() else { return };
            match running::drive(self, seq) {
                Some(end) => self.end_run(seq, end),
                None => self.answer_early(seq),
            }
        }
    }

    /// If the round at `seq` has paused: answers its finished commands, and moves it to the place of the next one.
    fn answer_early(&mut self, seq: Seq) {
        let client = &mut *self.client;
        let runner = client.runs.open.get_mut(&seq).and_then(|run| run.runner.as_mut());
        let Some((results, wanted_bytes)) = runner.and_then(Runner::take_early_results) else { return };
        let (runner, may_write) = client
            .runs
            .open
            .remove(&seq)
            .and_then(|run| Some((run.runner?, run.may_write)))
            .expect("it has just paused");
        let pending = client.replies.get_mut(seq).expect("a runner keeps the place of its command");
        let PendingWork::Round(mut places) = std::mem::replace(&mut pending.work, PendingWork::Run) else {
            unreachable!("only rounds are paced")
        };
        let rest = places.split_off(results.len());
        let next = rest[0];
        client.replies.get_mut(next).expect("a command of a round keeps its place").work =
            PendingWork::Round(rest);
        client.held.without_request -= results.len();
        client.runs.start(next, PendingRun { wanted_bytes, may_write, ..PendingRun::new(runner, true) });
        places.into_iter().zip(results).for_each(|(seq, result)| self.answer(seq, result, 1));
    }

    fn end_run(&mut self, seq: Seq, RunEnd { ending, rendered, transactions, flushes }: RunEnd) {
        self.driver.metrics.transaction_commits.add(transactions.commits.into());
        self.driver.metrics.transaction_retries.add(transactions.retries.into());
        self.driver.metrics.watches_across_slots.add(transactions.watched.into());
        self.driver.metrics.commands_key_by_key.add(transactions.key_by_key.into());
        self.client.written.committed(&transactions.keys, self.connections, &self.driver.shared);
        flushes.into_iter().for_each(|scope| self.client.record_flush(self.driver, scope));
        let run = self.client.runs.open.remove(&seq).expect("the caller has driven it");
        if let Some(share) = run.share {
            let now_ms = self.driver.reading.now.mono_ms;
            self.driver.in_flight.round_pace().end(share, now_ms);
        }
        self.driver.shared.client_memory.gathered(self.client.id);
        let pending = self.client.replies.get_mut(seq).expect("a runner keeps the place of its command");
        match (&mut pending.work, ending, rendered) {
            (.., Some(bytes)) => {
                self.finish_run(seq, Rendered { bytes, verdict: Verdict::Done, requests: 1 })
            }
            (PendingWork::Wait(wait), ending, _) => {
                wait.on_reads_ended(&mut self.client.written, self.driver, ending.err());
                self.poll_wait(seq);
            }
            (PendingWork::Pop(_), ending, _) => {
                if let Some(result) = blocking::on_ending(self, seq, ending) {
                    self.answer(seq, result, 1);
                }
            }
            (PendingWork::Commit, ending, _) => self.end_commit(seq, ending),
            (PendingWork::Info(report), ending, _) => {
                let report = report.take().expect("a count ends once");
                let tally = |counted| {
                    self.client
                        .session
                        .login
                        .counters()
                        .map(|it| it.latest_tally(counted))
                        .unwrap_or_default()
                };
                let text = match ending {
                    Ok(Answer::Counts(keys)) => report.finish(self.driver, Some(*keys)),
                    Ok(Answer::Tally(counted)) => report.finish_namespace(&tally(Some(*counted))),
                    _ if self.client.session.database.namespace().is_some() => {
                        report.finish_namespace(&tally(None))
                    }
                    _ => report.finish(self.driver, None),
                };
                self.finish_with(seq, Counted::Done, |writer| writer.verbatim(text.as_bytes()));
            }
            (PendingWork::Round(places), ending, _) => {
                self.client.held.without_request -= places.len() - 1;
                let results = match ending {
                    Ok(Answer::Results(results)) => results,
                    ending => vec![ending.and_then(Answer::into_result); places.len()],
                };
                take(places).into_iter().zip(results).for_each(|(seq, result)| self.answer(seq, result, 1));
                held::reply_before_scripts(self);
            }
            (_, ending, _) => {
                let result = ending.and_then(|answer| self.result_of(answer));
                self.answer(seq, result, run.requests);
            }
        }
        self.account();
    }

    fn result_of(&mut self, answer: Answer) -> CommandResult {
        let session = &mut self.client.session;
        match answer {
            Answer::Counts(keys) => {
                Ok(Reply::Integer(i64::try_from(keys.0[session.database]).unwrap_or(i64::MAX)).into())
            }
            Answer::Tally(tally) => self.result_of(Answer::Counts(Box::new((tally.keys, tally.expiring)))),
            Answer::Watched(watched, failure) => {
                watched.iter().for_each(|(key, watch)| session.watched.add(key, *watch));
                failure.map_or(Ok(Reply::Simple("OK".into()).into()), Err)
            }
            answer => answer.into_result(),
        }
    }

    fn end_commit(&mut self, seq: Seq, ending: Ending) {
        let ending = ending
            .and_then(Answer::into_result)
            .inspect(|result| self.client.audit_scripts(self.driver, result));
        let execution = &mut self.client.due.as_mut().expect("a commit belongs to a transaction").execution;
        let ended = execution.end_commit(ending);
        self.client.runs.reply_bytes += execution.result_bytes();
        match ended {
            // The commands write the reply, each in its turn.
            Ok(()) => {
                self.finish_run(seq, Rendered { bytes: Vec::new(), verdict: Verdict::Done, requests: 1 })
            }
            Err(Failure::Conflict) => self.answer(seq, Ok(ChangeResult::Conflict), 1),
            Err(failure) => self.answer(seq, Err(failure), 1),
        }
    }

    pub(super) fn answer(&mut self, seq: Seq, result: CommandResult, requests: usize) {
        // Reserved in one step: a large buffer that grows by doubling takes up to twice the memory.
        let mut bytes = Vec::with_capacity(result.as_ref().map_or(0, ChangeResult::memory_bytes));
        let writer = &mut ReplyWriter::new(&mut bytes, self.client.session.protocol);
        let verdict = match result {
            Ok(mut result) => {
                let mut published = Vec::new();
                self.client.audit_scripts(self.driver, &result);
                result.take_publications(&mut published);
                self.client.subscriber.iter_mut().for_each(|it| it.on_script_result(&published));
                self.queues.pubsub.outgoing.push_all(self.driver, self.client.session.database, &published);
                result.write(writer);
                if result.is_error() { Verdict::Rejected } else { Verdict::Done }
            }
            Err(failure) => fail(&failure, &self.driver.shared, writer),
        };
        self.finish_run(seq, Rendered { bytes, verdict, requests });
    }

    fn finish_run(&mut self, seq: Seq, reply: Rendered) {
        let bytes = reply.bytes.len();
        self.client.runs.reply_bytes = self.client.runs.reply_bytes.max(bytes);
        self.client.audited.replied(&self.driver.shared.audit, seq, &reply.bytes);
        let next = self.client.finish(seq, bytes, |pending| Ready::Ran(pending, Box::new(reply)));
        self.render(next);
    }

    /// Passes a notice of the wait list to the blocking pop at `seq`.
    pub(crate) fn on_pop_notice(&mut self, seq: Seq, notice: Notice) {
        blocking::on_notice(self, seq, notice);
        self.drive_runs();
    }

    /// After a write to the socket: wakes the connection's task, or closes the connection if too many bytes wait.
    pub(crate) fn after_write(&mut self) {
        self.client.held.awaits_write = false;
        if self.client.exceeds_output_limit() {
            self.driver.metrics.slow_clients.one();
            return self.disconnect();
        }
        self.client.wake();
        // Further replies may have waited for space in the output.
        let next = self.client.next_reply();
        if next.is_some() {
            self.render(next);
        }
        if self.client.runs.reply_bytes > 0 && self.client.is_idle() && self.client.due.is_none() {
            self.client.runs.reply_bytes = 0;
        }
        self.client.runs.offer_turn();
        self.drive_runs();
        if self.client.subscriber.is_some() {
            self.pubsub(|it| it.settle());
        }
        self.account();
    }

    /// The socket takes no more replies. The connection ends when the commands that have arrived are finished.
    pub(crate) fn on_hang_up(&mut self) {
        if self.client.is_tracking() {
            self.pubsub(|it| {
                it.end_tracking();
                it.settle();
            });
        }
        if self.client.subscriber.is_some()
            || self.client.blocking_pop().is_some()
            || self.client.lifecycle.is_disconnected()
        {
            return self.disconnect();
        }
        self.client.lifecycle.hang_up();
        self.client.output.discard();
        self.after_write();
    }
}
