//! Runs the units of a transaction wave after wave, and those of one wave at the same time.
//!
//! After a failure, nothing runs that hands work over or that follows the failed unit on one of its slots.

use crate::{
    ChangeResult, Observation, Watch, Watched,
    limits::WATCH_WINDOW,
    runner::{
        Answer, CommandResult, Ending, Event, Failure, Guards, Next, Procedure, Query, ReadFor, RunContext,
    },
};
use alloc::{boxed::Box, collections::BTreeSet, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::bug::Bug;
use core::{mem::take, ops::Range};

/// The kinds of waves, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum WaveKind {
    /// The watched slot, or an atomic transaction. A failure here is that of the whole transaction.
    Deciding,
    Data,
    /// Units that hand work over. The number orders them.
    HandOver(u8),
}

/// The kind, and how many waves of that kind come before.
pub(super) type Wave = (WaveKind, usize);

#[derive(Debug)]
pub(super) struct WaveUnit {
    pub(super) wave: Wave,
    /// The number of the unit, and those of the earlier units on its slots.
    pub(super) number: usize,
    pub(super) after: Vec<usize>,
    /// `None` once it has started.
    pub(super) procedure: Option<Box<dyn Procedure>>,
    pub(super) results: Range<usize>,
}

/// Answers the results of all units, or fails with [`Failure::Conflict`] if a watched key was written.
#[derive(Debug, Default)]
pub(super) struct Waves {
    /// The keys to read again. That finds every write that the client can have seen, also in slots without guards.
    watched: Vec<(Bytes, Watch)>,
    /// For each of these reads that has started, when it did.
    asked_ms: Vec<u64>,
    compared: usize,
    guards: Guards,
    units: Vec<WaveUnit>,
    started: usize,
    open: usize,
    failed: BTreeSet<usize>,
    results: Vec<CommandResult>,
    bytes: usize,
}

impl Waves {
    /// `units`: in the order of their waves.
    pub(super) fn new(watched: Watched, guards: Guards, units: Vec<WaveUnit>) -> Waves {
        let results = vec![Err(Failure::Skipped); units.last().map_or(0, |unit| unit.results.end)];
        let watched = watched.iter().map(|(key, watch)| (key.clone(), *watch)).collect();
        Waves { watched, guards, units, results, ..Waves::default() }
    }

    fn compare(&mut self, at: usize, ending: Ending, cx: &RunContext) -> Result<(), Failure> {
        let (_, mut watch) = self.watched[at];
        self.compared += 1;
        if ending.is_err() && cx.env.bug.is(Bug::GuardDropped) {
            self.guards = Guards::default();
            return Ok(());
        }
        watch.observe(Observation::of(&ending?.into_record()?, self.asked_ms[at], cx.wall_ms));
        if watch.holds() { Ok(()) } else { Err(Failure::Conflict) }
    }

    fn end_unit(&mut self, at: usize, ending: Ending) -> Result<(), Failure> {
        let unit = &self.units[at];
        let results = match ending {
            Err(failure) if unit.wave.0 == WaveKind::Deciding => return Err(failure),
            Ok(Answer::Results(results)) => results,
            ending => vec![ending.and_then(Answer::into_result); unit.results.len()],
        };
        self.open -= 1;
        if results.iter().any(Result::is_err) {
            self.failed.insert(unit.number);
        }
        self.bytes += results.iter().flatten().map(ChangeResult::memory_bytes).sum::<usize>();
        self.results.splice(unit.results.clone(), results);
        Ok(())
    }

    fn start_unit(&mut self, cx: &mut RunContext) -> Next {
        let at = self.started;
        if self.open > 0 && self.units.get(at).is_none_or(|unit| unit.wave != self.units[at - 1].wave) {
            return Next::Wait;
        }
        let Some(unit) = self.units.get_mut(at) else {
            return Next::Done(Answer::Results(take(&mut self.results)));
        };
        self.started += 1;
        if unit.wave.0 != WaveKind::Deciding {
            cx.guards = Guards::default();
            // Other slots are going to be written, so the transaction cannot be refused as a whole.
            cx.retries_overload = true;
        } else if at == 0 {
            cx.guards =
                take(&mut self.guards).compared_at(self.asked_ms.first().copied().unwrap_or(cx.wall_ms));
        }
        let follows_failure = match unit.wave.0 {
            WaveKind::HandOver(_) => !self.failed.is_empty(),
            _ => unit.after.iter().any(|earlier| self.failed.contains(earlier)),
        };
        if follows_failure {
            self.failed.insert(unit.number);
            return Next::Continue;
        }
        self.open += 1;
        Next::Start(at, Query::Run(unit.procedure.take().expect("a unit starts once")))
    }
}

impl Procedure for Waves {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let (asked, is_comparing) = (self.asked_ms.len(), self.compared < self.watched.len());
        match event {
            Event::Ready if asked < self.watched.len().min(self.compared + WATCH_WINDOW.get()) => {
                self.asked_ms.push(cx.wall_ms);
                Ok(Next::Start(asked, Query::Read(self.watched[asked].0.clone(), ReadFor::Write)))
            }
            Event::Ready if is_comparing => Ok(Next::Wait),
            Event::Ready => Ok(self.start_unit(cx)),
            Event::Ended(at, ending) if is_comparing => self.compare(at, ending, cx).map(|()| Next::Continue),
            Event::Ended(at, ending) => self.end_unit(at, ending).map(|()| Next::Continue),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
