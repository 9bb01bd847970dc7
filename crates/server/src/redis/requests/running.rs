//! Does the I/O of a [`Runner`]: sends its requests as far as admission control and the memory of clients allow, and lends the runner
//! to a worker thread for steps on large values. Nothing here knows which command is running.

use super::handler::Handler;
use crate::{
    driver::{Admission, ReplySize, RequestPart, Requester, WriteIntent},
    limits::{
        CLIENT_MEMORY_EXCESS, CONNECTION_REPLY_BYTES, OUTPUT_CROWDED_BYTES, OUTPUT_SOFT_BYTES,
        PACED_REPLY_BYTES, WHOLE_REPLY_BYTES,
    },
    redis::connection::PendingRun,
    state::queues::{RunEnd, Seq, ShardMessage, WorkedRun},
    telemetry::cpu_time,
};
use clockwise_commands::{Answer, ChangeResult, Dispatch, Ending, Failure, RunState, RunThread, Runner};
use clockwise_core::protocol::request::{Detail, Op, Rejected, Request};
use clockwise_wire::resp::{Protocol, ReplyWriter};
use std::sync::Arc;

/// Advances the runner at `seq` until it must wait. Returns its end; the run stays until its command is finished.
pub(super) fn drive(handler: &mut Handler<'_>, seq: Seq) -> Option<RunEnd> {
    let mut run = handler.client.runs.open.remove(&seq)?;
    let end = run.runner.take().and_then(|runner| RunHost { handler, seq, run: &mut run }.drive(runner));
    handler.client.runs.open.insert(seq, run);
    // The values of an ended run stay counted until they are rendered. Otherwise other shards would count their memory as free.
    if end.is_none() {
        handler.account();
    }
    end
}

/// One run with its connection, borrowed for one input.
struct RunHost<'a, 'b> {
    handler: &'a mut Handler<'b>,
    seq: Seq,
    run: &'a mut PendingRun,
}

impl RunHost<'_, '_> {
    fn drive(&mut self, mut runner: Runner) -> Option<RunEnd> {
        let (wall_ms, protocol) =
            (self.handler.driver.reading.now.wall_ms, self.handler.client.session.protocol);
        if !self.reserve_reply(&mut runner) {
            self.run.runner = Some(runner);
            return None;
        }
        loop {
            match runner.advance(wall_ms, RunThread::Shared) {
                RunState::Ended(ending) => return Some(end_of(&runner, ending, protocol)),
                RunState::Send | RunState::Slow if runner.is_slow() && !self.has_turn() => {}
                RunState::Slow => {
                    self.send_to_worker(runner);
                    return None;
                }
                RunState::Send if !self.reserve_whole(&runner) => {
                    if !runner
                        .environment()
                        .may_keep_waiting(*self.run.starved_since_ms.get_or_insert(wall_ms), wall_ms)
                    {
                        return Some(end_of(&runner, Err(Failure::Rejected(Rejected::Overloaded)), protocol));
                    }
                    self.sleep();
                }
                RunState::Send if self.has_room(&runner) && self.send(&mut runner) => continue,
                RunState::Sleep => self.sleep(),
                RunState::Send | RunState::Wait => {}
            }
            self.run.runner = Some(runner);
            return None;
        }
    }

    fn sleep(&mut self) {
        if !std::mem::replace(&mut self.run.is_asleep, true) {
            self.handler.queues.retries.push((self.handler.connection, self.seq));
            self.handler.driver.flush.schedule();
        }
    }

    /// Counts the memory of a large reply before it is made (rule R91). Returns false if the command must wait for readers.
    fn reserve_reply(&mut self, runner: &mut Runner) -> bool {
        if self.run.wanted_bytes == 0 && !runner.is_paced() {
            return true;
        }
        let driver = &*self.handler.driver;
        // A round may have waited for its reader since before the pause.
        if self.run.wanted_bytes > 0
            && runner.is_paced()
            && driver.shared.admin.pause.holds(self.run.may_write, driver.reading.now.mono_ms)
        {
            self.sleep();
            return false;
        }
        let client = &mut *self.handler.client;
        let room = client.room_for_reply(self.seq, &self.handler.driver.shared.client_memory);
        if self.run.wanted_bytes > room {
            // Otherwise a write to the connection's own socket drives the runner again.
            if client.replies.is_first(self.seq) {
                self.sleep();
            }
            return false;
        }
        if self.run.wanted_bytes > 0 {
            let bytes = std::mem::take(&mut self.run.wanted_bytes);
            self.run.expected_bytes = if bytes > PACED_REPLY_BYTES { bytes } else { 0 };
            client.runs.offer_room();
        }
        if runner.is_paced() {
            // With a margin, so that a value that grows is not read again and again.
            runner.pace(room.max(2 * self.run.expected_bytes));
        }
        true
    }

    /// A command may hold a whole collection only when all earlier replies of its connection have left.
    fn has_turn(&mut self) -> bool {
        let client = &self.handler.client;
        // A client may send all its writes before it reads a reply.
        self.run.has_turn |= client.replies.is_first(self.seq)
            && (self.run.writes || client.output.waiting() < OUTPUT_SOFT_BYTES);
        self.run.awaits_turn = !self.run.has_turn;
        self.run.has_turn
    }

    /// Counts the memory of a whole read before it begins. Otherwise many reads at once would exceed the memory of clients, and none
    /// would finish. Returns false if the read must wait for others.
    fn reserve_whole(&mut self, runner: &Runner) -> bool {
        let (memory, whole_bytes) =
            (&self.handler.driver.shared.client_memory, runner.forecast().whole_bytes);
        let bytes = whole_bytes + runner.memory_bytes();
        if whole_bytes == 0 || bytes <= OUTPUT_SOFT_BYTES {
            self.run.reserved_bytes = 0;
        } else if self.run.reserved_bytes == 0 {
            let others = memory.held().saturating_sub(self.handler.client.memory.charged().all);
            // A reply takes up to twice the bytes of its items.
            let is_crowded = others + 2 * bytes > memory.most && others > memory.most / CLIENT_MEMORY_EXCESS;
            if is_crowded && runner.may_be_refused() {
                return false;
            }
            self.run.reserved_bytes = bytes.max((2 * bytes).min(memory.most / 2));
            self.run.starved_since_ms = None;
        }
        true
    }

    /// Whether a further request may be in flight. If not, an outcome or a tick is going to drive the runner again.
    fn has_room(&mut self, runner: &Runner) -> bool {
        let (Handler { connection, client, driver, queues, .. }, run) = (&mut *self.handler, &mut *self.run);
        let (in_flight, forecast) = (runner.in_flight(), runner.forecast());
        run.running_bytes = run.running_bytes.max(in_flight * forecast.value_bytes);
        let is_large = client.barrier == Some(self.seq)
            && runner.memory_bytes() + run.running_bytes > OUTPUT_CROWDED_BYTES;
        if is_large
            && forecast.is_fan_out
            && !queues.large_gathers.may_continue(client.id, forecast.rest_bytes, driver)
        {
            if in_flight == 0 {
                queues.large_gathers.waiting.push((*connection, self.seq));
            }
            return false;
        }
        run.running_bytes < CONNECTION_REPLY_BYTES
            && run.first.as_ref().is_none_or(|first| in_flight < first.values() + run.sized)
            && driver.in_flight.allows_request(in_flight)
    }

    /// A connection has one place in the queue of admission control. So only its barrier asks: other commands were admitted as a whole.
    fn admit(&mut self, runner: &Runner) -> Admission {
        if self.handler.client.barrier != Some(self.seq) {
            return Admission::Granted(0);
        }
        let write = match runner.peek() {
            Some(Dispatch::Request(
                request @ Request {
                    op: Op::Set { .. } | Op::Rmw { .. } | Op::Delete { .. } | Op::DeleteListed { .. },
                    ..
                },
            )) => WriteIntent::of(request, runner.environment().deadline_ms),
            _ => None,
        };
        write.map_or(Admission::Granted(0), |write| self.handler.admit(write))
    }

    /// Returns false if the request waits for admission.
    fn send(&mut self, runner: &mut Runner) -> bool {
        let admission = self.admit(runner);
        if admission == Admission::Queued {
            return false;
        }
        let (number, dispatch) = runner.take().expect("the runner has asked for it");
        let attempt = runner.attempt_of(number);
        let (detail, number) = (runner.detail_of(number), PendingRun::FIRST_PART + number);
        let (handler, run) = (&mut *self.handler, &mut *self.run);
        let part = RequestPart { attempt, ..handler.request_part(self.seq, number) };
        let requester = Requester::Client(part);
        run.requests += 1;
        match dispatch {
            _ if admission == Admission::Expired => handler.driver.reject(requester, Rejected::Overloaded),
            Dispatch::Request(request) => {
                handler.client.session.note_own(&request.key, &request.op);
                if let Op::DeleteListed { keys } = &request.op {
                    for (key, _) in keys {
                        handler.client.session.note_own(key, &request.op);
                        handler.client.written.note_write(key, handler.connections);
                    }
                }
                let size = handler.submit_sized(detail, part, request.slot(), request);
                run.sized += usize::from(matches!(size, ReplySize::Known(_)));
                run.running_bytes += handler.client.estimate(size, handler.queues.large_reply);
            }
            Dispatch::Unseen(request) => {
                let size = handler.driver.submit(Detail::Full, requester, request);
                let bytes = handler.client.estimate(size, handler.queues.large_reply);
                handler.client.replies.charge(self.seq, bytes);
            }
            Dispatch::List(_) if handler.driver.is_stopping() && !handler.client.lifecycle.is_draining() => {
                handler.driver.reject(requester, Rejected::NotReady)
            }
            Dispatch::List(list) => handler.driver.submit_list(requester, list),
            Dispatch::Count { cell, expiring } => handler.driver.submit_count(
                requester,
                cell,
                run.targets.as_ref().expect("a count has targets"),
                expiring,
            ),
        }
        true
    }

    /// The end of a command frees its values on the worker too.
    fn send_to_worker(&mut self, mut runner: Runner) {
        let Handler { connection, ref client, ref driver, .. } = *self.handler;
        let (shared, shard, seq, protocol) =
            (Arc::clone(&driver.shared), usize::from(driver.id), self.seq, client.session.protocol);
        let (wall_ms, namespace) = (driver.reading.now.wall_ms, client.session.database.namespace());
        self.run.lent_bytes = runner.memory_bytes();
        driver.shared.workers.run(move || {
            let work = move || match runner.advance(wall_ms, RunThread::Worker) {
                RunState::Ended(ending) => WorkedRun::Ended(Box::new(end_of(&runner, ending, protocol))),
                _ => WorkedRun::Running(Box::new(runner)),
            };
            let (worked, cpu_ns) = cpu_time::measured(namespace.is_some(), work);
            namespace.into_iter().for_each(|it| shared.admin.namespace_usage.add_cpu(it, cpu_ns));
            shared.mailboxes[shard].post(ShardMessage::Worked { connection, seq, worked });
        });
    }
}

fn end_of(runner: &Runner, ending: Ending, protocol: Protocol) -> RunEnd {
    let (transactions, flushes) = (runner.transactions().clone(), runner.flushes().to_vec());
    let result = match ending {
        Ok(Answer::Result(result @ ChangeResult::Reply(_))) if runner.is_slow() && !result.is_error() => {
            result
        }
        ending => return RunEnd { ending, rendered: None, transactions, flushes },
    };
    let mut bytes = Vec::new();
    result.write(&mut ReplyWriter::new(&mut bytes, protocol));
    if bytes.len() > WHOLE_REPLY_BYTES {
        let failure = Failure::Refused(
            format!("TOOLARGE the reply would be longer than {} MiB", WHOLE_REPLY_BYTES >> 20).into(),
        );
        let ending = Err(if runner.may_be_refused() { failure } else { failure.in_part() });
        return RunEnd { ending, rendered: None, transactions, flushes };
    }
    // The client's memory is counted by capacity.
    bytes.shrink_to_fit();
    RunEnd { ending: Ok(Answer::Results(Vec::new())), rendered: Some(bytes), transactions, flushes }
}
