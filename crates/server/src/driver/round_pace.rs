//! Limits how many pipelined commands of namespaces a shard has in flight.
//!
//! A round is one request, but may be a thousand commands, and the rounds of all connections queue at one proposer. If they wait there
//! for longer than their timeout, they are sent again, and some never get their turn. So rounds get shorter when they are slow. Further
//! commands wait at their connections, where no timeout runs.

use super::pace::Pace;
use crate::limits::{ROUND_PACE_FIRST, ROUND_PACE_LEAST, ROUND_PACE_MOST, ROUND_PACE_MS};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// An adaptive limit on the commands in rounds.
#[derive(Debug)]
pub(crate) struct RoundPace {
    pace: Pace,
    /// The commands in flight. Each round has a reference.
    commands: Arc<AtomicUsize>,
}

/// A round counts as in flight until this is dropped.
#[derive(Debug)]
pub(crate) struct RoundShare {
    all: Arc<AtomicUsize>,
    commands: usize,
    since_ms: u64,
}

impl Drop for RoundShare {
    fn drop(&mut self) {
        self.all.fetch_sub(self.commands, Relaxed);
    }
}

impl Default for RoundPace {
    fn default() -> RoundPace {
        let pace = Pace::with(ROUND_PACE_FIRST, ROUND_PACE_LEAST, ROUND_PACE_MS);
        RoundPace { pace, commands: Arc::default() }
    }
}

impl RoundPace {
    /// The most commands of the next round: an equal share as far as it is free, and some in any case.
    pub(crate) fn share(&self) -> usize {
        let limit = self.pace.limit();
        let free = limit.saturating_sub(self.commands.load(Relaxed));
        free.min(limit / Arc::strong_count(&self.commands)).max(limit / ROUND_PACE_LEAST)
    }

    pub(crate) fn begin(&mut self, commands: usize, now_ms: u64) -> RoundShare {
        if commands >= self.share() {
            self.pace.note_limited();
        }
        self.commands.fetch_add(commands, Relaxed);
        RoundShare { all: Arc::clone(&self.commands), commands, since_ms: now_ms }
    }

    /// A round has its results.
    pub(crate) fn end(&mut self, round: RoundShare, now_ms: u64) {
        self.pace.ended(now_ms.saturating_sub(round.since_ms));
    }

    /// Adapts the limit; called with every tick.
    pub(super) fn adapt(&mut self, now_ms: u64) {
        self.pace.adapt(ROUND_PACE_MOST, now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::limits::DEFAULT_TIMEOUT_MS;
    use std::collections::VecDeque;

    /// A proposer serves so many commands a second to loaders that always want a thousand. Returns the longest wait after the first 20 s
    /// in milliseconds, and the commands that each loader has had.
    fn serve(rate: usize, loaders: usize) -> (u64, Vec<usize>) {
        let (mut pace, mut queue) = (RoundPace::default(), VecDeque::<(usize, RoundShare)>::new());
        let (mut idle, mut done) = (Vec::from_iter(0..loaders), vec![0; loaders]);
        let (mut credit, mut longest_ms) = (0, 0);
        for now_ms in (0..60_000).step_by(10) {
            for loader in idle.drain(..) {
                queue.push_back((loader, pace.begin(pace.share().min(1_000), now_ms)));
            }
            credit += rate / 100;
            while let Some((loader, round)) = queue.pop_front_if(|(_, round)| round.commands <= credit) {
                credit -= round.commands;
                done[loader] += round.commands;
                if round.since_ms > 20_000 {
                    longest_ms = longest_ms.max(now_ms - round.since_ms);
                }
                pace.end(round, now_ms);
                idle.push(loader);
            }
            pace.adapt(now_ms);
        }
        (longest_ms, done)
    }

    #[test]
    fn loaders_share_a_slow_proposer_within_their_timeout() {
        for (rate, loaders) in [(1_000, 7), (1_000, 200), (5_000, 40), (50_000, 40)] {
            let (longest_ms, done) = serve(rate, loaders);
            assert!(longest_ms < DEFAULT_TIMEOUT_MS, "{rate}, {loaders}: {longest_ms} ms");
            assert!(done.iter().all(|done| *done > 60 * rate / loaders / 3), "{rate}, {loaders}: {done:?}");
        }
    }

    #[test]
    fn a_single_pipeline_is_not_divided() {
        assert_eq!(serve(100_000, 1).1, [6_000_000]);
    }
}
