//! BullMQ and Celery through Sentinel, across a rolling restart of all servers. The scripts are those of `job_queues.rs`.

use super::deployment::{Deployment, Fault, NAMESPACE, SERVERS};
use crate::{
    applications::{
        Application,
        collections::{python, script},
        here,
        job_queues::{Allowance, STANDSTILL, WORKERS, judge, runs_until},
    },
    harness::{Process, setting},
};
use std::ffi::OsString;

const TEST: &str = "job queues through Sentinel";

#[test]
#[ignore = "long: needs root and BullMQ, and runs 20,000 jobs"]
fn bullmq_outlasts_a_rolling_restart() {
    run(script(here("node"), "bullmq_queue.js"), 0);
}

#[test]
#[ignore = "long: needs root and Celery, and runs 20,000 jobs"]
fn celery_outlasts_a_rolling_restart() {
    // Whenever its connection closes, a worker puts back the eight jobs that it has not acknowledged.
    run(script(python(TEST), "celery_queue.py"), 8 * WORKERS * SERVERS);
}

fn run(words: Option<Vec<OsString>>, doubled: usize) {
    let Some(words) = words else { return };
    let Some(mut deployment) = Deployment::start(TEST, None) else { return };
    let jobs = setting("CLOCKWISE_QUEUE_JOBS", 20_000) as usize;
    let mut command = deployment.command(&words, NAMESPACE);
    command.arg(jobs.to_string()).env("MASTER_NAME", NAMESPACE);
    let mut sentinels = deployment.sentinels(NAMESPACE);
    for _ in 0..WORKERS {
        command.arg(sentinels.join(","));
        sentinels.rotate_left(1);
    }
    let process = Process::start(&mut command, &deployment.folder().join("queue.log"));
    let mut application = Application { name: words[1].display().to_string(), process };
    if !application.is_at_work() {
        return;
    }
    let Application { name, mut process } = application;

    // Jobs run before, during and after the absence of each server.
    let mut marks = (1..).map(|part| part * jobs / (2 * SERVERS + 1));
    for server in deployment.master_first(NAMESPACE) {
        for change in [Deployment::inflict, Deployment::heal] {
            assert!(runs_until(&mut process, marks.next().unwrap()), "ended early:\n{}", process.err());
            change(&mut deployment, Fault::Stopped, server);
        }
    }
    runs_until(&mut process, usize::MAX);
    assert!(process.wait(STANDSTILL).success(), "{}", process.err());
    let output = process.out();
    match (judge(&output, jobs, &Allowance { lost: 0, doubled, restarts: 0 }), stranded(&output)) {
        (Ok(figures), 0) => println!("{name}: {figures}, 0 stranded"),
        (Ok(figures) | Err(figures), count) => panic!("{figures}, {count} stranded\n{}", process.err()),
    }
}

/// Counts the jobs that only a timeout of the library has brought to a worker, or would bring.
fn stranded(output: &str) -> usize {
    let has_run = |job| output.lines().any(|line| line.strip_prefix("ran ") == Some(job));
    let waiting = output.lines().filter_map(|line| line.strip_prefix("kept ")).filter(|job| !has_run(*job));
    waiting.count() + output.matches("stalled ").count()
}

#[test]
fn stranded_jobs_are_found() {
    assert_eq!(["ran 1\nkept 1", "ran 11\nkept 1", "stalled 1\nran 1"].map(stranded), [0, 1, 1]);
}
