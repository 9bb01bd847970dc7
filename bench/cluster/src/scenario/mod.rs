//! The scenarios, each in its own file, and the code that they share.
//!
//! Only one system gets load at a time. Systems take turns in each round, so that a drift of the machine affects all of
//! them.

mod applications;
mod bullmq;
mod changes;
mod compare;
mod comparison;
mod filled;
mod idle;
mod large;
mod namespaces;
mod pairs;
mod reads;
mod scaling;
mod slow_server;
mod tables;
mod transactions;
mod turns;
mod warm_up;

use crate::{
    options::{Options, Programs, Scenario},
    report::Report,
    system::{Setup, System},
};
use anyhow::Result;
use compare::compare;
use comparison::Comparison;
use harness::output;
use std::{path::PathBuf, rc::Rc, time::Duration};

/// The names of the comparisons that the options choose.
pub fn chosen_rows(options: &Options) -> Vec<String> {
    let all: [(Scenario, Vec<Comparison>); 11] = [
        (Scenario::Zones, namespaces::in_zones()),
        (Scenario::Reads, reads::rows()),
        (Scenario::Namespace, namespaces::on_loopback()),
        (Scenario::Pairs, pairs::rows(options)),
        (Scenario::Changes, changes::rows(options)),
        (Scenario::Applications, applications::rows()),
        (Scenario::Tables, tables::beyond_memory(options)),
        (Scenario::Cassandra, tables::cassandra(options)),
        (Scenario::Kvrocks, tables::kvrocks(options)),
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

impl Bench {
    /// A run without results.
    pub fn new(options: Options, programs: Programs, data: PathBuf) -> Self {
        let warm_up_left = Duration::from_secs(options.warm_up);
        Self { options, programs, data, report: Report::default(), running: Vec::new(), warm_up_left }
    }

    /// Runs the scenarios that the options include, and stops all systems. One that fails does not end the others.
    pub fn run_scenarios(&mut self) {
        type Function = fn(&mut Bench) -> Result<()>;
        let all: [(Scenario, Function); 16] = [
            (Scenario::Pairs, |bench| compare(bench, pairs::rows(&bench.options))),
            (Scenario::Changes, |bench| compare(bench, changes::rows(&bench.options))),
            (Scenario::Applications, |bench| compare(bench, applications::rows())),
            (Scenario::Zones, |bench| compare(bench, namespaces::in_zones())),
            (Scenario::Reads, |bench| compare(bench, reads::rows())),
            (Scenario::Reads, bullmq::at_master),
            (Scenario::Transactions, transactions::across_slots),
            (Scenario::Namespace, |bench| compare(bench, namespaces::on_loopback())),
            (Scenario::Bullmq, bullmq::on_loopback),
            (Scenario::Idle, idle::idle),
            (Scenario::Tables, |bench| compare(bench, tables::beyond_memory(&bench.options))),
            (Scenario::Cassandra, |bench| compare(bench, tables::cassandra(&bench.options))),
            (Scenario::Kvrocks, |bench| compare(bench, tables::kvrocks(&bench.options))),
            (Scenario::Large, large::large),
            (Scenario::Scaling, scaling::scaling),
            (Scenario::SlowServer, slow_server::slow_server),
        ];
        for (scenario, run) in all {
            if self.options.includes(scenario)
                && let Err(error) = run(self)
            {
                self.running.clear();
                self.fail(format!("{scenario:?}: {error:#}"));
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

    /// Records a result that is not a comparison.
    pub fn note(&mut self, name: &str, value: serde_json::Value) {
        self.report.more.insert(name.to_owned(), value);
    }
}
