//! The fetches of GC rounds, a few at a time. A failed fetch voids its round.

use super::GarbageCollector;
use crate::{
    base::ids::MemberNumber,
    limits::ROUND_FETCHES,
    local::replica::Context,
    protocol::message::{Answer, Asker, Declined},
    protocol::task::FetchId,
    records::slot::Slot,
    repair::pull::{Fetch, Fetches, Progress},
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// The GC round that a fetch belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchRound {
    pub(super) id: u64,
    /// This server coordinates the round, and pulls. Otherwise it fetches what the coordinator pushes.
    pub(super) is_own: bool,
    /// The incarnation in which the peer takes part.
    pub(super) incarnation: u32,
    /// The time to which the round raises the GC watermark.
    pub(super) upto: Hlc,
}

/// How a fetch has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FetchOutcome {
    Complete,
    Failed,
}

impl GarbageCollector {
    /// Queues a fetch. It begins at once unless too many others are under way.
    pub(super) fn begin_fetch(
        &mut self,
        slot: Slot,
        peer: MemberNumber,
        round: FetchRound,
        cx: &mut Context<'_>,
    ) {
        let fetch = Fetch::new(Asker::Round, slot, peer, cx);
        let id = fetch.id;
        self.fetches.push_back((fetch, round));
        self.counters.fetches += 1;
        self.go_on(id, cx);
    }

    /// Time passed: drops the fetches of rounds that have ended, and continues the others.
    pub(super) fn fetches_tick(&mut self, cx: &mut Context<'_>) {
        let mut fetches = core::mem::take(&mut self.fetches);
        fetches.retain(|(fetch, round)| self.is_needed(fetch.id, round));
        // A large slot or a narrow link may take longer than a round may last.
        for (fetch, round) in &fetches {
            match round.is_own {
                true => self.renew_round(fetch.id.slot, cx),
                false => self.renew_participation(fetch.id.slot, cx),
            }
        }
        let running = Vec::from_iter(fetches.iter().take(ROUND_FETCHES.get()).map(|(fetch, _)| fetch.id));
        self.fetches = fetches;
        running.into_iter().for_each(|id| self.go_on(id, cx));
    }

    fn is_needed(&self, id: FetchId, round: &FetchRound) -> bool {
        match round.is_own {
            true => self.is_pulling(id.slot, round.id),
            false => self.is_in_push(id.slot, id.peer, round.id),
        }
    }

    fn running(&self, id: FetchId) -> Option<usize> {
        self.fetches.iter().take(ROUND_FETCHES.get()).position(|(fetch, _)| fetch.id == id)
    }
}

impl Fetches for GarbageCollector {
    fn fetch(&mut self, id: FetchId) -> Option<&mut Fetch> {
        let at = self.running(id)?;
        Some(&mut self.fetches[at].0)
    }

    fn answered(&mut self, id: FetchId, mut answer: Answer, cx: &mut Context<'_>) {
        let Some(at) = self.running(id) else { return };
        let (fetch, round) = &mut self.fetches[at];
        self.counters.fetched_bytes += answer.bytes() as u64;
        if answer.stamp().is_some_and(|stamp| stamp.incarnation != round.incarnation) {
            answer = Answer::Declined(Declined::Busy);
        }
        if fetch.take_answer(answer, cx) {
            self.go_on(id, cx);
        }
    }

    fn go_on(&mut self, id: FetchId, cx: &mut Context<'_>) {
        let Some(at) = self.running(id) else { return };
        let (fetch, round) = &mut self.fetches[at];
        let round = *round;
        let outcome = match fetch.advance_listing(round.upto, cx) {
            Progress::Complete => FetchOutcome::Complete,
            Progress::Failed(_) => FetchOutcome::Failed,
            _ => return,
        };
        self.fetches.remove(at);
        self.counters.fetches_failed += u64::from(outcome == FetchOutcome::Failed);
        match round.is_own {
            true => self.pull_ended(id.slot, id.peer, round.id, outcome, cx),
            false => self.push_ended(id.slot, id.peer, round.id, outcome, cx),
        }
    }
}
