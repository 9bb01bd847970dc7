//! Requests from threads that are not shards, such as the HTTP thread.
//!
//! They have the limits of a client connection with one command at a time. A write passes admission, and the time that
//! it waits there counts against a deadline that the client has set.

use super::{
    Driver, Requester, WriteIntent,
    admission::{Load, Waiter},
    in_flight::ExternalReply,
};
use crate::state::queues::ExternalRequest;
use clockwise_core::protocol::request::{Detail, Op, Outcome};

impl Driver {
    /// Starts a request, or queues it for admission.
    pub(crate) fn on_external(&mut self, external: ExternalRequest) {
        let Some(write) = WriteIntent::of(&external.request, external.deadline_ms) else {
            return self.start_external(external, 0);
        };
        let load = Load {
            requests: &self.in_flight,
            store: &self.store,
            core: self.core.as_ref(),
            now_ms: self.reading.now.mono_ms,
        };
        if self.admission.admits(write, load) {
            self.start_external(external, 0);
        } else {
            self.admission.enqueue(Waiter::External(Box::new(external)), write, load);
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
            self.hot_keys.count(&request.key, request.op.is_write(), self.reading.now.mono_ms);
        }
        let reply_to = ExternalReply::new(&request.op, reply, &self.reading);
        if request.op == Op::Get
            && let Some(answer) = self.read_from_memory(&request.key, request.level)
        {
            return reply_to.answer(Outcome::Read(answer), &self.metrics, &self.reading);
        }
        self.submit(Detail::Full, Requester::External(reply_to), request);
    }
}
