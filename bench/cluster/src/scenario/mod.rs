//! The scenarios, each in its own file, and the code that they share.
//!
//! Only one system gets load at a time. Systems take turns in each round, so that a drift of the machine affects all of
//! them.

mod applications;
mod bullmq;
mod changes;
mod comparison;
mod filled;
mod idle;
mod large;
mod levels;
mod namespaces;
mod pairs;
mod scaling;
mod slow_server;
mod speed;
mod sync;
mod tables;
mod tools;
mod turns;
mod warm_up;

use crate::{
    load::{Kind, Load},
    options::{Options, Programs, Scenario},
    report::{Report, Run},
    system::{Setup, System},
};
use anyhow::Result;
use comparison::{Comparison, compare};
use harness::output;
use std::{path::PathBuf, rc::Rc, time::Duration};

/// The names of the comparisons that the options choose.
pub fn chosen_rows(options: &Options) -> Vec<String> {
    let all: [(Scenario, Vec<Comparison>); 9] = [
        (Scenario::Zones, namespaces::in_zones()),
        (Scenario::Namespace, namespaces::on_loopback()),
        (Scenario::Pairs, pairs::rows(options)),
        (Scenario::Changes, changes::rows(options)),
        (Scenario::Applications, applications::rows()),
        (Scenario::Tables, tables::beyond_memory(options)),
        (Scenario::Cassandra, tables::cassandra(options)),
        (Scenario::Large, tables::large(options)),
        (Scenario::Scaling, scaling::rows(options)),
    ];
    let rows = all.into_iter().filter(|(scenario, _)| options.includes(*scenario)).flat_map(|(_, rows)| rows);
    rows.map(|row| row.name).filter(|name| options.chooses(name)).collect()
}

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
    /// The systems that comparisons share.
    running: Vec<Rc<System>>,
    /// What is left of `--warm-up`.
    warm_up_left: Duration,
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
    /// A run without results.
    pub fn new(options: Options, programs: Programs, data: PathBuf) -> Self {
        let warm_up_left = Duration::from_secs(options.warm_up);
        Self { options, programs, data, report: Report::default(), running: Vec::new(), warm_up_left }
    }

    /// Runs the scenarios that the options include, and stops all systems. One that fails does not end the others.
    pub fn run_scenarios(&mut self) {
        type Function = fn(&mut Bench) -> Result<()>;
        let all: [(&[Scenario], Function); 16] = [
            (&[Scenario::Set, Scenario::Get, Scenario::Tail], speed::speed),
            (&[Scenario::Pairs], |bench| compare(bench, pairs::rows(&bench.options))),
            (&[Scenario::Changes], |bench| compare(bench, changes::rows(&bench.options))),
            (&[Scenario::Applications], |bench| compare(bench, applications::rows())),
            (&[Scenario::Zones], |bench| compare(bench, namespaces::in_zones())),
            (&[Scenario::Namespace], |bench| compare(bench, namespaces::on_loopback())),
            (&[Scenario::Bullmq], bullmq::bullmq),
            (&[Scenario::Sync], sync::sync),
            (&[Scenario::Idle], idle::idle),
            (&[Scenario::Tools], tools::tools),
            (&[Scenario::Levels], levels::levels),
            (&[Scenario::Tables], |bench| compare(bench, tables::beyond_memory(&bench.options))),
            (&[Scenario::Cassandra], |bench| compare(bench, tables::cassandra(&bench.options))),
            (&[Scenario::Large], large::large),
            (&[Scenario::Scaling], scaling::scaling),
            (&[Scenario::SlowServer], slow_server::slow_server),
        ];
        for (scenarios, run) in all {
            if scenarios.iter().any(|scenario| self.options.includes(*scenario))
                && let Err(error) = run(self)
            {
                self.running.clear();
                self.fail(format!("{scenarios:?}: {error:#}"));
            }
        }
        self.running.clear();
    }

    /// Records a failure. The run goes on, because the other figures are still useful, and fails at its end.
    pub fn fail(&mut self, failure: String) {
        eprintln!("  FAILED: {failure}");
        self.report.failures.push(failure);
    }

    /// Writes the results so far to the file of `--json`.
    pub fn save(&self) -> Result<()> {
        output::write_json(self.options.json.as_deref(), &self.report.to_json())
    }

    /// Whether the system can run here.
    pub fn has(&self, setup: Setup) -> bool {
        setup.program(&self.programs).is_some()
    }

    /// Starts a system.
    pub fn start(&self, setup: Setup) -> Result<System> {
        System::start(setup, self.options.in_memory(), &self.programs, &self.options, &self.data)
    }

    /// Starts a system and writes each key once.
    pub fn start_filled(&self, setup: Setup) -> Result<System> {
        self.start_with(setup, self.options.in_memory())
    }

    /// Warms up, measures and records the figures. Returns operations per second.
    pub fn measure(&mut self, system: &System, load: &mut Load, spec: &Measurement) -> Result<f64> {
        let (length, warm_up) = (self.options.stretch(), self.options.warm_up());
        load.drain()?;
        load.prepare(spec.kind.into(), spec.depth);
        let warm = drive(load, spec.pace, warm_up)?;
        let before = system.usage();
        let stretch = drive(load, spec.pace, length)?;
        let usage = system.usage().since(&before);
        load.drain()?;
        for faults in [&warm.faults, &stretch.faults] {
            if let Some(failure) = faults.failure(if spec.may_miss { u64::MAX } else { 0 }) {
                self.fail(format!("{} {}: {failure}", system.setup.name(), spec.case));
            }
        }
        let per_s = stretch.per_s();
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
