//! Requests from threads that are not shards, such as the HTTP thread.
//!
//! They have the limits of a client connection with one command at a time. A write passes admission, and the time that
//! it waits there counts against a deadline that the client has set.

use super::{Driver, Requester, WriteIntent, admission::Waiter, requests::ExternalReply};
use crate::state::queues::ExternalRequest;
use clockwise_commands::Metric;
use clockwise_core::protocol::request::{Detail, Op, Outcome, Rejected};

impl Driver {
    /// Starts a request, or queues it for admission.
    pub(crate) fn on_external(&mut self, external: ExternalRequest) {
        let bytes = match &external.request.op {
            Op::Set { value, .. }
            | Op::Rmw { change: value }
            | Op::Once { change: value, .. }
            | Op::Await { change: value } => value.len(),
            Op::Delete { .. } | Op::Sweep { .. } => 0,
            Op::Get | Op::Explain => return self.start_external(external, 0),
        };
        let write = WriteIntent::new(&external.request.key, bytes, external.deadline_ms);
        if self.admits(write) {
            self.start_external(external, 0);
        } else {
            self.enqueue(Waiter::External(Box::new(external)), write);
        }
    }

    /// Starts a request that has waited this long.
    pub(super) fn start_external(&mut self, external: ExternalRequest, waited_ms: u64) {
        let ExternalRequest { mut request, deadline_ms, reply, held: _held } = external;
        if reply.is_closed() {
            // The client has gone, and nothing was applied.
            return;
        }
        if let Some(deadline_ms) = deadline_ms {
            request.timeout_ms = deadline_ms.saturating_sub(waited_ms).max(1);
        }
        if request.op != Op::Explain {
            self.count_for_hot_keys(&request.key, request.op.is_write());
        }
        let reply_to = ExternalReply {
            metric: Metric::of_request(&request.op),
            started_us: self.reading.mono_us,
            reply,
        };
        if request.op == Op::Get
            && let Some(answer) = self.read_from_memory(&request.key, request.level)
        {
            return self.answer_external(reply_to, Outcome::Read(answer));
        }
        self.submit(Detail::Full, Requester::External(reply_to), request);
    }

    /// Refuses a write that has waited for too long.
    pub(super) fn refuse_external(&mut self, external: ExternalRequest) {
        let why = if self.stopping { Rejected::NotReady } else { Rejected::Overloaded };
        let metric = Metric::of_request(&external.request.op);
        let reply_to = ExternalReply { metric, started_us: self.reading.mono_us, reply: external.reply };
        self.answer_external(reply_to, Outcome::Rejected(why));
    }

    /// Counts an outcome and passes it to the thread.
    pub(super) fn answer_external(&mut self, reply_to: ExternalReply, outcome: Outcome) {
        let ExternalReply { metric, started_us, reply } = reply_to;
        let counters = &self.metrics.commands[metric];
        match &outcome {
            Outcome::Rejected(_) => counters.rejected.one(),
            Outcome::Unknown { .. } => counters.unknown.one(),
            _ => counters.done.one(),
        }
        if let Outcome::Read(read) = &outcome {
            self.metrics.traffic.looked_up(read.record.plain(self.reading.now.wall_ms).is_some());
        }
        self.metrics.record_time(metric, self.reading.mono_us.saturating_sub(started_us));
        // The thread may have given up.
        let _ = reply.send(outcome);
    }
}
