//! A BullMQ producer and worker, and what has become of their jobs.
//!
//! Each line of the script has an event, a job's number, and the time in milliseconds. Jobs are `added` from `ready` until `stopped`, and
//! each run is a `ran`. Before `done`, every job that the queue has is listed with its state. Other lines are errors of the library.

use crate::{
    network::{HOSTS, Network},
    system::{NAME, SENTINEL_PORT},
};
use anyhow::{Result, ensure};
use harness::{launcher::Servers, process};
use rustix::process::Signal;
use std::{
    collections::BTreeSet,
    fmt, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

pub const HEADER: &str = "\
| system | server is | pause of adds, s | of runs, s | acknowledged jobs | lost | run twice | run, but record lost | not completed |
|---|---|--:|--:|--:|--:|--:|--:|--:|";
const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/node/tests/processes/applications/bullmq_failover.js");
const LOG: &str = "bullmq.log";
const POLL: Duration = Duration::from_millis(200);

/// The running script. It ends when this is dropped.
pub struct JobQueue {
    script: Servers,
    log: PathBuf,
}

impl JobQueue {
    pub fn start(network: Network, victim: usize, folder: &Path) -> Result<JobQueue> {
        // The victim's Sentinel is last, because one of Redis that is cut off keeps naming the old master.
        let addresses = (1..=HOSTS).map(|step| network.address((victim + step) % HOSTS));
        let sentinels = Vec::from_iter(addresses.map(|address| format!("{address}:{SENTINEL_PORT}")));
        let mut queue = JobQueue { script: Servers::new(folder), log: folder.join(LOG) };
        queue.script.spawn(Command::new("node").args([SCRIPT, NAME]).arg(sentinels.join(",")), LOG)?;
        queue.output_with("ready")?;
        Ok(queue)
    }

    /// Stops the producer, and waits for the worker.
    pub fn finish(mut self) -> Result<JobFigures> {
        self.script.pids().into_iter().for_each(|pid| process::signal(pid, Signal::USR2));
        let figures = JobFigures::of(&self.output_with("done")?);
        ensure!(figures.acknowledged > 0, "no job was acknowledged");
        Ok(figures)
    }

    fn output_with(&mut self, event: &str) -> Result<String> {
        self.script.retry(POLL, || {
            let output = fs::read_to_string(&self.log)?;
            ensure!(!events(&output, &[event]).is_empty(), "BullMQ is not {event}");
            Ok(output)
        })
    }
}

/// The job and the time of each such event.
fn events(output: &str, names: &[&str]) -> Vec<(u64, u64)> {
    let parse = |line: &str| -> Option<(u64, u64)> {
        let (_, rest) = line.split_once(' ').filter(|(name, _)| names.contains(name))?;
        let (job, ms) = rest.split_once(' ')?;
        job.parse().ok().zip(ms.parse().ok())
    };
    output.lines().filter_map(parse).collect()
}

/// The longest time without this event while the producer was at work.
fn pause(output: &str, event: &str) -> Duration {
    let end_ms = events(output, &["stopped"]).first().map_or(u64::MAX, |(_, ms)| *ms);
    let mut all = events(output, &["ready", event, "stopped"]);
    all.retain(|(_, ms)| *ms <= end_ms);
    Duration::from_millis(all.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap_or(0))
}

pub struct JobFigures {
    /// Of adds, and of runs.
    pauses: [Duration; 2],
    acknowledged: usize,
    /// Acknowledged, never run, and not in the queue.
    lost: usize,
    run_twice: usize,
    /// Acknowledged and run, but not in the queue.
    unrecorded: usize,
    /// In the queue, but failed, active or waiting.
    incomplete: usize,
}

impl JobFigures {
    fn of(output: &str) -> JobFigures {
        let jobs = |names: &[&str]| BTreeSet::from_iter(events(output, names).into_iter().map(|it| it.0));
        let (added, completed) = (jobs(&["added"]), jobs(&["completed"]));
        let incomplete = jobs(&["waiting", "active", "failed"]);
        let mut ran = BTreeSet::new();
        let runs = events(output, &["ran"]).into_iter().map(|it| it.0);
        let run_twice = BTreeSet::from_iter(runs.filter(|job| !ran.insert(*job))).len();
        let due = &added - &incomplete;
        JobFigures {
            pauses: ["added", "ran"].map(|event| pause(output, event)),
            acknowledged: added.len(),
            lost: due.difference(&ran).count(),
            run_twice,
            unrecorded: (&due & &ran).difference(&completed).count(),
            incomplete: incomplete.len(),
        }
    }

    /// Whether every acknowledged job has run, and the queue says so.
    pub fn is_complete(&self) -> bool {
        self.lost + self.unrecorded + self.incomplete == 0
    }
}

impl fmt::Display for JobFigures {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let JobFigures { pauses, acknowledged, lost, run_twice, unrecorded, incomplete } = self;
        let [adds_s, runs_s] = pauses.map(|pause| pause.as_secs_f64());
        write!(
            f,
            "{adds_s:.2} | {runs_s:.2} | {acknowledged} | {lost} | {run_twice} | {unrecorded} | {incomplete}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{JobFigures, pause};

    #[test]
    fn each_outcome_of_a_job_has_its_column() {
        for (events, expected, is_complete) in [
            ("added ran completed", [0, 0, 0, 0], true),
            ("ran", [0, 0, 0, 0], true),
            ("added", [1, 0, 0, 0], false),
            ("added ran ran ran completed", [0, 1, 0, 0], true),
            ("added ran", [0, 0, 1, 0], false),
            ("added active", [0, 0, 0, 1], false),
        ] {
            let it = JobFigures::of(&(events.replace(' ', " 7 0\n") + " 7 0\nfailed to connect"));
            assert_eq!([it.lost, it.run_twice, it.unrecorded, it.incomplete], expected, "{events}");
            assert_eq!(it.is_complete(), is_complete, "{events}");
        }
    }

    #[test]
    fn a_pause_ends_when_the_producer_stops() {
        let output = "ready 0 100\nadded 1 110\nran 1 120\nadded 2 400\nstopped 0 500\nran 2 9000";
        assert_eq!(["added", "ran"].map(|event| pause(output, event).as_millis()), [290, 380]);
    }
}
