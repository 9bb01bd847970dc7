//! The commands of a connection that the runner is executing, each under the place of its reply.

use crate::{
    access::budgets::SetAside,
    driver::RoundShare,
    state::queues::{CountTargets, Seq},
};
use clockwise_commands::{Arrival, Runner};
use std::{collections::BTreeMap, sync::Arc};

/// A runner with what its shard keeps beside it.
#[derive(Debug, Default)]
pub(crate) struct PendingRun {
    /// `None` while a worker thread has it.
    pub(crate) runner: Option<Runner>,
    /// Its memory at that time, and the outcomes that have arrived since.
    pub(crate) lent_bytes: usize,
    pub(crate) arrived: Vec<(u32, Arrival)>,
    /// The command is finished also without its client, because nobody else would complete its writes.
    pub(crate) writes: bool,
    /// For a count: the servers that count, with their slots.
    pub(crate) targets: Option<Arc<CountTargets>>,
    /// Memory that is reserved until the first answer shows how large the values are.
    pub(crate) first: Option<SetAside>,
    /// How many requests have needed none of it, because this shard has their records.
    pub(crate) sized: usize,
    /// Expected bytes of the answers to the requests in flight.
    pub(crate) running_bytes: usize,
    /// The memory that is counted in advance for a whole read.
    pub(crate) reserved_bytes: usize,
    /// Since when a whole read waits for memory, in wall-clock milliseconds.
    pub(crate) starved_since_ms: Option<u64>,
    /// How many requests have started.
    pub(crate) requests: usize,
    /// It is queued for the next tick.
    pub(crate) is_asleep: bool,
    /// It may work on large values, which only the connection's first command does.
    pub(crate) has_turn: bool,
    pub(crate) awaits_turn: bool,
    /// It continues when the connection has room for a reply of this size.
    pub(crate) wanted_bytes: usize,
    /// For a shared round: one of its commands may write.
    pub(crate) may_write: bool,
    /// For a round of a namespace, until it first waits for its client.
    pub(crate) share: Option<RoundShare>,
    /// The size of the awaited reply, which is counted in advance once there is room.
    pub(crate) expected_bytes: usize,
}

impl PendingRun {
    /// The requests of runners count from here, so that the fast path can tell them from those of other commands.
    pub(crate) const FIRST_PART: u32 = 2;

    pub(crate) fn new(runner: Runner, writes: bool) -> PendingRun {
        PendingRun { runner: Some(runner), writes, ..PendingRun::default() }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.runner
            .as_ref()
            .map_or(self.lent_bytes, Runner::memory_bytes)
            .max(self.reserved_bytes)
            .max(self.expected_bytes)
            + self.running_bytes
    }

    pub(crate) fn on_outcome(&mut self, part: u32, outcome: Arrival) {
        let Some(runner) = &mut self.runner else { return self.arrived.push((part, outcome)) };
        // The expected bytes are not kept for each request, so an equal share is subtracted.
        self.running_bytes -= self.running_bytes / runner.in_flight();
        self.first = None;
        runner.on_outcome(part - PendingRun::FIRST_PART, outcome);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Runs {
    pub(crate) open: BTreeMap<Seq, Box<PendingRun>>,
    /// The runners that must be driven before the present input ends.
    pub(crate) due: Vec<Seq>,
    /// The size of the largest reply of a runner, while the output may hold it.
    pub(crate) reply_bytes: usize,
}

impl Runs {
    pub(crate) fn start(&mut self, seq: Seq, run: PendingRun) {
        self.open.insert(seq, Box::new(run));
        self.due.push(seq);
    }

    /// Replies have left, so the earliest runner may get its turn.
    #[inline]
    pub(crate) fn offer_turn(&mut self) {
        self.due.extend(self.open.first_key_value().filter(|(_, run)| run.awaits_turn).map(|(seq, _)| *seq));
        self.offer_room();
    }

    /// Lets the earliest runner that waits for room check again.
    #[inline]
    pub(crate) fn offer_room(&mut self) {
        if !self.open.is_empty() {
            self.due.extend(self.open.iter().find(|(_, run)| run.wanted_bytes > 0).map(|(seq, _)| *seq));
        }
    }

    pub(crate) fn expected_bytes(&self) -> usize {
        self.open.values().filter(|run| !run.awaits_turn).map(|run| run.expected_bytes).sum()
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        if self.open.is_empty() { 0 } else { self.open.values().map(|run| run.memory_bytes()).sum() }
    }

    pub(crate) fn has_write(&self) -> bool {
        self.open.values().any(|run| run.writes)
    }
}
