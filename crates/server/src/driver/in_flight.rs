//! The requests of a shard that have no outcome yet: who made them, and how many more may start.
//!
//! The number of requests in flight is divided among the connections as well ([`Pace`]): a single long pipeline may
//! have many, and each of twenty gets a share.

use super::{arena::Arena, pace::Pace, round_pace::RoundPace};
use crate::{
    limits::{LARGE_REST, LARGE_REST_MS},
    state::queues::{ConnectionId, Seq},
    system::clock::Reading,
    telemetry::metrics::ShardMetrics,
};
use clockwise_commands::Metric;
use clockwise_core::{
    protocol::request::{AttemptKind, Need, Op, Outcome, Ticket},
    shard::Shard,
};
use tokio::sync::oneshot;

/// Names one request of a client's command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestPart {
    pub(crate) connection: ConnectionId,
    /// The command's place among the connection's replies.
    pub(crate) seq: Seq,
    /// Which of the command's requests.
    pub(crate) part: u32,
    pub(crate) attempt: AttemptKind,
}

/// Where an outcome goes.
#[derive(Debug)]
pub(crate) enum Requester {
    /// A command of a client connection of this shard.
    Client(RequestPart),
    /// Another shard, with its ticket for the request.
    Shard(u16, Ticket),
    /// A thread that is not a shard.
    External(ExternalReply),
    /// The policy thread. Its requests do not count as commands of clients.
    Policy,
    /// The wait list, which probes these keys.
    Probe(Box<clockwise_commands::KeyProbe>),
    /// The eviction thread. Its requests do not count either.
    Eviction(std::sync::mpsc::Sender<Outcome>),
    /// An asynchronous task: the purge of a removed namespace, or a change feed.
    Task(oneshot::Sender<Outcome>),
    /// A duty, and which of its requests.
    Duty(u64, u32),
}

/// What is kept of an [`ExternalRequest`](crate::state::queues::ExternalRequest) until its outcome is known.
#[derive(Debug)]
pub(crate) struct ExternalReply {
    metric: Metric,
    started_us: u64,
    reply: oneshot::Sender<Outcome>,
}

impl ExternalReply {
    pub(super) fn new(op: &Op, reply: oneshot::Sender<Outcome>, reading: &Reading) -> ExternalReply {
        ExternalReply { metric: Metric::of_request(op), started_us: reading.mono_us, reply }
    }

    /// Counts an outcome and passes it to the thread.
    pub(super) fn answer(self, outcome: Outcome, metrics: &ShardMetrics, reading: &Reading) {
        let ExternalReply { metric, started_us, reply } = self;
        let counters = &metrics.commands[metric];
        match &outcome {
            Outcome::Rejected(_) => counters.rejected.one(),
            Outcome::Unknown { .. } => counters.unknown.one(),
            _ => counters.done.one(),
        }
        if let Outcome::Read(read) = &outcome {
            metrics.traffic.looked_up(read.record.plain(reading.now.wall_ms).is_some());
        }
        metrics.record_time(metric, reading.mono_us.saturating_sub(started_us));
        // The thread may have given up.
        let _ = reply.send(outcome);
    }
}

/// Whom a write waits for. Large values of each reach have limits of their own, so that a narrow link holds up only those that need it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    BelowMajority,
    Majority,
}

impl Reach {
    pub(super) fn of(need: Need, core: Option<&Shard>) -> Reach {
        match core.is_some_and(|core| need.is_below_majority(core.layout().replicas())) {
            true => Reach::BelowMajority,
            false => Reach::Majority,
        }
    }
}

/// The large values of one [`Reach`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LargeValues {
    /// The bytes that are being written.
    pub(super) bytes: usize,
    /// None starts before this time, in monotonic milliseconds.
    pub(super) from_ms: u64,
}

/// The reach and the length of a large value.
pub(super) type LargeValue = (Reach, u32);

/// A request without an outcome.
#[derive(Debug)]
struct OpenRequest {
    requester: Requester,
    large: Option<LargeValue>,
    /// When the request started, in monotonic milliseconds.
    since_ms: u64,
}

pub(crate) struct InFlight {
    /// By ticket.
    open: Arena<u64, OpenRequest>,
    /// By reach.
    large: [LargeValues; 2],
    /// When the last small request ended.
    small_ms: u64,
    pace: Pace,
    rounds: RoundPace,
}

impl InFlight {
    pub(super) fn new() -> InFlight {
        let (large, pace, rounds) = Default::default();
        InFlight { open: Arena::new(), large, small_ms: 0, pace, rounds }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    #[inline]
    pub(super) fn open(&mut self, requester: Requester, large: Option<LargeValue>, since_ms: u64) -> Ticket {
        if let Some((reach, bytes)) = large {
            self.large[reach as usize].bytes += bytes as usize;
        }
        Ticket(self.open.insert(OpenRequest { requester, large, since_ms }))
    }

    /// Forgets a small request that has not started.
    pub(super) fn cancel(&mut self, ticket: Ticket) {
        self.open.remove(ticket.0);
    }

    /// Notes that a request has ended, and returns its requester. `None` for a second outcome, which an injected bug can cause.
    #[inline]
    pub(super) fn close(
        &mut self,
        ticket: Ticket,
        now_ms: u64,
        core: Option<&mut Shard>,
    ) -> Option<Requester> {
        let OpenRequest { requester, large, since_ms } = self.open.remove(ticket.0 & !Ticket::FLAGS)?;
        let took_ms = now_ms.saturating_sub(since_ms);
        self.ended(large, took_ms, now_ms);
        if matches!(requester, Requester::Client(_)) {
            self.pace.ended(took_ms);
        }
        if let (Requester::Client(_) | Requester::Shard(..), Some(core)) = (&requester, core) {
            core.note_latency(took_ms);
        }
        Some(requester)
    }

    /// Counts a read that was answered without a ticket.
    #[inline(always)]
    pub(super) fn note_instant_read(&mut self, now_ms: u64) {
        self.ended(None, 0, now_ms);
        self.pace.ended(0);
    }

    /// Notes that a request has ended. After a large value was written, the next large value is delayed if small
    /// requests are being served.
    #[inline]
    fn ended(&mut self, large: Option<LargeValue>, took_ms: u64, now_ms: u64) {
        let Some((reach, bytes)) = large else { return self.small_ms = now_ms };
        let values = &mut self.large[reach as usize];
        values.bytes -= bytes as usize;
        if self.small_ms + took_ms + LARGE_REST_MS > now_ms {
            values.from_ms = now_ms + (took_ms * LARGE_REST).min(LARGE_REST_MS);
        }
    }

    /// Whether a connection with `own` requests in flight may start another one.
    #[inline]
    pub(crate) fn allows_request(&mut self, own: usize) -> bool {
        self.pace.allows(own, self.open.len())
    }

    /// The limit on pipelined commands of namespaces.
    pub(crate) fn round_pace(&mut self) -> &mut RoundPace {
        &mut self.rounds
    }

    pub(crate) fn has_large_values(&self) -> bool {
        self.large.iter().any(|values| values.bytes > 0)
    }

    pub(super) fn large_values(&self, reach: Reach) -> LargeValues {
        self.large[reach as usize]
    }

    /// Adapts the limits on requests and on rounds to how long they have taken.
    pub(super) fn adapt(&mut self, most_requests: usize, now_ms: u64) {
        self.pace.adapt(most_requests, now_ms);
        self.rounds.adapt(now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_writes_pause_only_while_small_requests_are_served() {
        let mut requests = InFlight::new();
        let write = |requests: &mut InFlight, took_ms, now_ms| {
            let ticket = requests.open(Requester::Policy, Some((Reach::Majority, 9)), now_ms - took_ms);
            requests.close(ticket, now_ms, None);
            requests.large_values(Reach::Majority).from_ms
        };
        assert_eq!(write(&mut requests, 20, 1_000), 0, "there are no small requests");
        requests.ended(None, 1, 1_010);
        assert_eq!(write(&mut requests, 20, 1_030), 1_030 + 20 * LARGE_REST);
        assert_eq!(write(&mut requests, 900, 1_950), 1_950 + LARGE_REST_MS, "never longer");
        assert_eq!(
            write(&mut requests, 20, 2_500),
            1_950 + LARGE_REST_MS,
            "there are no small requests any more"
        );
        assert_eq!(
            requests.large_values(Reach::BelowMajority).from_ms,
            0,
            "local writes do not pause for it"
        );
    }
}
