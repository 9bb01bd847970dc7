//! Checks real servers from outside: clients use locks, counters, tokens, transactions and pipelines as applications
//! do, under faults and layout changes, and a linearizability checker that others wrote judges what they saw.
//!
//! It uses the proxy and the faults of `chaos`. `CLOCKWISE_OUTSIDE_SECONDS` and `CLOCKWISE_OUTSIDE_SEED` set the length
//! and the seed of a run. Nothing here expires, disks are sound, and only `any_keys` has wrong clocks: `chaos` covers these.

mod any_keys;
mod clients;
mod connection;
mod control;
mod history;
mod judge;
mod model;
mod operator;
mod queues;
mod record;
mod run;
mod schedule;
mod stand_ins;
mod stream_ids;
mod world;

use crate::{
    chaos::FaultKind::{
        Bridge, Delay, Kill, KillAll, OneWay, Pair, Pause, Reset, Restart, Split, SplitOneWay, Throttle,
    },
    harness::setting,
};
use run::Plan;
use schedule::Menu;
use std::{thread, time::Duration};

const SLOPPY: &[&str] = &["--read-level", "quorum:sloppy", "--write-level", "quorum:sloppy"];

const ALL_FAULTS: Menu = Menu {
    required: &[Kill, Restart, Pause, Delay, OneWay, Bridge, Split],
    more: &[KillAll, Reset, Pair, SplitOneWay, Throttle],
    changes_layout: true,
};

fn plan(servers: usize, is_strict: bool, seconds: u64) -> Plan {
    Plan {
        servers,
        flags: if is_strict { &[] } else { SLOPPY },
        is_strict,
        menu: ALL_FAULTS,
        length: Duration::from_secs(setting("CLOCKWISE_OUTSIDE_SECONDS", seconds)),
        seed: setting("CLOCKWISE_OUTSIDE_SEED", 1),
    }
}

/// Performs a run and returns its report.
fn check(plan: Plan) -> Result<String, String> {
    let record = run::play(plan);
    let report = record.verdict()?;
    control::forgeries_are_noticed(&record);
    Ok(report)
}

/// A layout change takes longer than this whole run, so only the long test has them.
#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn five_servers_at_the_default_level() {
    match check(Plan { menu: Menu { changes_layout: false, ..ALL_FAULTS }, ..plan(5, true, 12) }) {
        Ok(report) => println!("{report}"),
        Err(report) => panic!("{report}"),
    }
}

#[test]
#[ignore = "long: four clusters under faults for a minute"]
fn three_and_five_servers_at_default_and_sloppy_levels() {
    let only = setting("CLOCKWISE_OUTSIDE_ONLY", 0);
    let clusters = (1..).zip([(3, false), (3, true), (5, false), (5, true)]);
    let start = |(number, (servers, is_strict))| {
        let mut plan = plan(servers, is_strict, 45);
        // Each cluster gets other faults.
        plan.seed = plan.seed.wrapping_mul(10).wrapping_add(number);
        (thread::spawn(move || check(plan)), plan)
    };
    let runs: Vec<_> = clusters.filter(|(number, _)| only == 0 || only == *number).map(start).collect();
    assert!(!runs.is_empty(), "CLOCKWISE_OUTSIDE_ONLY is 1 to 4");
    let mut failed = 0;
    for (run, plan) in runs {
        let verdict = run.join().unwrap_or_else(|_| Err(format!("the run panicked: {plan:?}")));
        failed += usize::from(verdict.is_err());
        println!("{}", verdict.unwrap_or_else(|report| report));
    }
    assert_eq!(failed, 0, "runs that failed");
}

/// At these levels both sides of a partition go on reading and writing, which the judge of a strict cluster must notice. A short run
/// may have no client on the smaller side, so there are several attempts.
#[test]
#[ignore = "long: a cluster under partitions for ten seconds"]
fn a_cluster_that_promises_less_fails_the_check() {
    let fails = |seed| {
        let record = run::play(Plan {
            servers: 3,
            flags: &["--read-level", "one", "--write-level", "one"],
            is_strict: true,
            menu: Menu { required: &[Split], more: &[], changes_layout: false },
            length: Duration::from_secs(10),
            seed,
        });
        let violations = record.histories.iter().filter_map(|history| record.judge.check(history));
        let broken = violations.filter(|violation| violation.check == "linearizable").count();
        println!("{broken} histories are not linearizable");
        broken > 0 && record.verdict().is_err()
    };
    assert!((1..=5).any(fails), "the check has passed all histories");
}
