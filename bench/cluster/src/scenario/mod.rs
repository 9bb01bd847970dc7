//! The scenarios, each in its own file, and the code that they share.
//!
//! Only one system gets load at a time. Systems take turns in each round, so that a drift of the machine affects all of
//! them.

mod idle;
mod levels;
mod pairs;
mod speed;
mod sync;
mod tools;

use crate::{
    load::{Kind, Load},
    options::{Options, Programs, Scenario},
    report::{Report, Run},
    system::{Setup, System},
};
use anyhow::{Result, bail};
use std::{path::PathBuf, thread, time::Duration};

/// Pause between filling and measuring.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// A whole run of the program.
pub struct Bench {
    /// The command line.
    pub options: Options,
    /// The servers and tools.
    pub programs: Programs,
    /// The folder for the servers' data.
    pub data: PathBuf,
    /// The results so far.
    pub report: Report,
}

/// When batches are sent.
#[derive(Clone, Copy)]
pub enum Pace {
    /// Each connection sends its next batch when the previous one is answered.
    Closed,
    /// At a constant rate, in batches per second.
    Open(f64),
}

/// One stretch to measure.
#[derive(Clone, Copy)]
pub struct Measurement<'a> {
    /// The name in tables.
    pub case: &'a str,
    /// The requests.
    pub kind: Kind,
    /// Commands in a batch.
    pub depth: u32,
    /// When batches are sent.
    pub pace: Pace,
    /// The round, counted from 1.
    pub round: u32,
    /// Whether a GET may find nothing: a single replica may lack the last writes.
    pub may_miss: bool,
}

impl Measurement<'_> {
    /// A closed loop without pipelines, in which every GET must find its key.
    pub fn closed(case: &str, kind: Kind, round: u32) -> Measurement<'_> {
        Measurement { case, kind, depth: 1, pace: Pace::Closed, round, may_miss: false }
    }
}

impl Bench {
    /// Runs the scenarios that the options include.
    pub fn run_scenarios(&mut self) -> Result<()> {
        type Function = fn(&mut Bench) -> Result<()>;
        let all: [(&[Scenario], Function); 6] = [
            (&[Scenario::Set, Scenario::Get, Scenario::Tail], speed::speed),
            (&[Scenario::Pairs], pairs::pairs),
            (&[Scenario::Sync], sync::sync),
            (&[Scenario::Idle], idle::idle),
            (&[Scenario::Tools], tools::tools),
            (&[Scenario::Levels], levels::levels),
        ];
        for (scenarios, run) in all {
            if scenarios.iter().any(|scenario| self.options.includes(*scenario)) {
                run(self)?;
            }
        }
        Ok(())
    }

    /// Whether the system can run here.
    pub fn has(&self, setup: Setup) -> bool {
        setup.program(&self.programs).is_some()
    }

    /// Starts a system.
    pub fn start(&self, setup: Setup) -> Result<System> {
        System::start(setup, &self.programs, &self.data)
    }

    /// Starts a system and writes each key once.
    pub fn start_filled(&self, setup: Setup) -> Result<System> {
        let system = self.start(setup)?;
        let mut load = self.load(&system, self.options.connections, &[])?;
        let faults = load.fill()?;
        if faults.errors > 0 {
            bail!("{}: {} errors while filling: {:?}", setup.name(), faults.errors, faults.first);
        }
        thread::sleep(SETTLE_TIME);
        Ok(system)
    }

    /// Connects clients, spread over the servers that take load. Each client first sends the command `session`.
    pub fn load(&self, system: &System, connections: usize, session: &[&str]) -> Result<Load> {
        let streams = (0..connections).map(|index| system.socket(index, session)).collect::<Result<_>>()?;
        Load::new(streams, fastrand::u64(..), self.options.key_count(), self.options.value)
    }

    /// Warms up, measures and records the figures. Returns operations per second.
    pub fn measure(&mut self, system: &System, load: &mut Load, spec: &Measurement) -> Result<f64> {
        let (length, warm_up) = (self.options.stretch(), self.options.warm_up());
        load.drain()?;
        load.prepare(spec.kind, spec.depth);
        let warm = drive(load, spec.pace, warm_up)?;
        let before = system.usage();
        let stretch = drive(load, spec.pace, length)?;
        let usage = system.usage().since(&before);
        load.drain()?;
        for faults in [&warm.faults, &stretch.faults] {
            let count = faults.errors + if spec.may_miss { 0 } else { faults.missing };
            if count > 0 {
                // Continue, because the other figures are still useful. The run as a whole fails at its end.
                let first = faults.first.as_deref().unwrap_or("keys were missing");
                let failure = format!("{} {}: {count} failed: {first}", system.setup.name(), spec.case);
                eprintln!("  FAILED: {failure}");
                self.report.failures.push(failure);
            }
        }
        let per_s = stretch.operations as f64 / stretch.wall.as_secs_f64();
        eprintln!(
            "  {:<16} {:<26} round {} {:>9.0} op/s {:>9.0} op/CPU-s  p99 {:>7.0} us",
            system.setup.name(),
            spec.case,
            spec.round,
            per_s,
            stretch.operations as f64 / usage.total_s(),
            stretch.latency.quantile_us(0.99)
        );
        let (case, system) = (spec.case.to_owned(), system.setup.name());
        self.report.runs.push(Run { case, system, round: spec.round, stretch, usage });
        Ok(per_s)
    }

    /// Records a result that is not a measured stretch.
    pub fn note(&mut self, name: &str, value: serde_json::Value) {
        self.report.more.insert(name.to_owned(), value);
    }
}

fn drive(load: &mut Load, pace: Pace, length: Duration) -> Result<crate::load::Stretch> {
    match pace {
        Pace::Closed => load.closed(length),
        Pace::Open(batches_per_s) => load.open(batches_per_s, length),
    }
}
