//! Checks that `OVERLOADED` has a cause while nothing fails. Otherwise it hides a request that has waited for nothing until its deadline.

use crate::{profile::RunPlan, server::SimServer};
use clockwise_core::{
    limits::{BATCH_INBOX_BYTES, DEFAULT_TIMEOUT_MS, LISTS, LISTS_WAITING, LOADED_BYTES},
    protocol::request::{AttemptKind, Outcome, Rejected, Ticket},
    shard::Capacity,
};

/// When something was last full.
#[derive(Debug)]
pub struct OverloadCheck {
    /// No fault has happened, and the tables and queues of the shards have their real sizes.
    pub applies: bool,
    full_at_us: Option<u64>,
}

impl OverloadCheck {
    pub(super) fn new(plan: &RunPlan) -> OverloadCheck {
        let tables =
            |it: Capacity| [it.operations, it.promises, it.proposals, it.rmw_batch, it.small_batch_keys];
        let queues = [BATCH_INBOX_BYTES, LISTS, LISTS_WAITING, LOADED_BYTES];
        let applies = plan.faults == 0
            && queues.iter().all(|it| it.get() == it.real)
            && tables(plan.capacity) == tables(Capacity::default());
        OverloadCheck { applies, full_at_us: None }
    }

    /// A link or a memtable is full.
    pub(super) fn note_full(&mut self, now_us: u64) {
        self.full_at_us = Some(now_us);
    }

    /// The small memtables fill, because no admission control holds a write back.
    pub(super) fn look_at(&mut self, server: &SimServer, now_us: u64) {
        for unit in server.process.iter().flat_map(|process| &process.units) {
            if unit.store.had_backlog.take() {
                self.note_full(now_us);
            }
        }
    }

    pub(super) fn check(
        &mut self,
        ticket: Ticket,
        outcome: &Outcome,
        servers: &[SimServer],
        now_us: u64,
    ) -> Result<(), &'static str> {
        if !self.applies
            || ticket.attempt() == AttemptKind::LateAnswer
            || !matches!(outcome, Outcome::Rejected(Rejected::Overloaded))
        {
            return Ok(());
        }
        servers.iter().for_each(|server| self.look_at(server, now_us));
        match self.full_at_us {
            Some(at_us) if now_us <= at_us + DEFAULT_TIMEOUT_MS * 1_000 => Ok(()),
            _ => Err("OVERLOADED, although nothing has failed and nothing was full"),
        }
    }
}
