//! When which fault happens. After a calm beginning, faults come in rounds. Their kinds are dealt like cards, so that
//! even a short run has each kind that it must have.

use super::{operator::Operator, world::World};
use crate::chaos::{FaultKind, Faults};
use clockwise_sim::random::{chance, span};
use fastrand::Rng;
use std::{thread::sleep, time::Duration};

/// The time before the first fault.
pub const CALM: Duration = Duration::from_secs(4);
/// How long a layout change may take after the last fault.
const CHANGE_LIMIT: Duration = Duration::from_secs(120);
/// The shortest round of faults.
const SHORTEST: Duration = Duration::from_secs(1);
/// Rounds beyond the planned time, for kinds of faults that have not happened yet.
const EXTRA_ROUNDS: usize = 8;

/// The faults of a run.
#[derive(Clone, Copy, Debug)]
pub struct Menu {
    /// Each of these must happen.
    pub required: &'static [FaultKind],
    /// These follow if there is time.
    pub more: &'static [FaultKind],
    pub changes_layout: bool,
}

/// See the module.
#[derive(Debug)]
pub struct Schedule<'a> {
    pub world: &'a World,
    pub faults: &'a mut Faults,
    pub operator: &'a mut Operator,
    pub menu: Menu,
    pub rng: Rng,
}

impl Schedule<'_> {
    /// Injects faults until `end`, heals them, and waits for the end of the last layout change.
    pub fn play(&mut self, end: Duration) {
        self.wait(CALM);
        let mut deck = self.menu.required.to_vec();
        self.rng.shuffle(&mut deck);
        let (mut last_change, mut next_change) = (Duration::ZERO, Duration::ZERO);
        while self.world.now() < end {
            if !self.operator.is_idle() {
                self.operator.follow(self.faults, self.world);
                // The layout rests for as long as it has changed.
                next_change = 2 * self.world.now() - last_change;
            } else if self.menu.changes_layout && self.world.now() >= next_change {
                last_change = self.world.now();
                self.operator.begin(self.faults, self.world);
            }
            if deck.is_empty() {
                deck = [self.menu.required, self.menu.more].concat();
                self.rng.shuffle(&mut deck);
            }
            // After 3 s gossip declares a server down. Long rounds wait until every required kind has happened.
            let is_hurried = !self.missing().is_empty();
            let count = if is_hurried || self.rng.bool() { 2 } else { 1 };
            let most_ms = if !is_hurried && chance(&mut self.rng, 300) { 6_000 } else { 2_000 };
            let length = self
                .span(SHORTEST.as_millis() as u64, most_ms)
                .min(end.saturating_sub(self.world.now()).max(SHORTEST));
            self.round(&deck.split_off(deck.len().saturating_sub(count)), length);
            let most_ms = if !is_hurried && chance(&mut self.rng, 150) { 6_000 } else { 600 };
            let rest = self.span(0, most_ms).min(end.saturating_sub(self.world.now()));
            self.wait(rest);
        }
        for _ in 0..EXTRA_ROUNDS {
            let Some(kind) = self.missing().pop() else { break };
            self.round(&[kind], SHORTEST);
        }
        let healed = self.world.now();
        while !self.operator.is_idle() {
            let output = &self.operator.last_output;
            assert!(self.world.now() < healed + CHANGE_LIMIT, "a layout change is stuck: {output}");
            self.wait(Duration::from_millis(300));
            self.operator.follow(self.faults, self.world);
        }
    }

    /// The required kinds that have not happened.
    pub fn missing(&self) -> Vec<FaultKind> {
        let kinds = self.menu.required.iter().copied();
        kinds.filter(|kind| !self.faults.counts.contains_key(kind.name())).collect()
    }

    fn round(&mut self, kinds: &[FaultKind], length: Duration) {
        for kind in kinds {
            self.world.note(kind.name().to_owned());
            self.faults.inject(*kind, length);
        }
        self.wait(length);
        self.faults.heal();
        self.world.note("healed".to_owned());
    }

    fn wait(&mut self, length: Duration) {
        let until = self.world.now() + length;
        while self.world.now() < until {
            sleep(Duration::from_millis(20));
            self.faults.tick();
        }
    }

    fn span(&mut self, low_ms: u64, high_ms: u64) -> Duration {
        Duration::from_millis(span(&mut self.rng, low_ms, high_ms))
    }
}
