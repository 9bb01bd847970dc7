//! BullMQ, RQ and Celery with default settings in a namespace, while its proposer is killed and started again.
//!
//! A script gets the number of jobs and two URLs, and runs a producer and a worker at each. It ends when the queue is empty. It prints
//! `added`, `failed` (to add), `ran`, `stalled` or `kept` (for a later worker) with the number of a job, and `restarted` if a worker has
//! exited. With the variable `MASTER_NAME`, a list of Sentinel addresses takes the place of each URL.

use super::{
    Application,
    collections::{python, script},
    here,
};
use crate::harness::{
    Process, Relay, TestCluster, add_namespace, namespace_client, namespace_password, setting, text,
};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
    ffi::OsString,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

const NAMESPACE: &str = "shop";
pub const WORKERS: usize = 2;
/// The longest time in which no job runs. BullMQ needs up to 90 s to find a stalled job.
pub const STANDSTILL: Duration = Duration::from_secs(180);

/// What breaking each connection once can do with Redis too.
pub struct Allowance {
    pub lost: usize,
    pub doubled: usize,
    pub restarts: usize,
}

#[test]
#[ignore = "long: needs BullMQ, and runs 20,000 jobs"]
fn bullmq_in_a_namespace_outlasts_its_proposer() {
    // The one `add` under way is sent again, and the job of each worker stalls.
    run(script(here("node"), "bullmq_queue.js"), &Allowance { lost: 0, doubled: 1 + WORKERS, restarts: 0 });
}

#[test]
#[ignore = "long: needs RQ, and runs 20,000 jobs"]
fn rq_in_a_namespace_outlasts_its_proposer() {
    // A worker misses the reply to its pop, or exits with the job that it has taken.
    let allowed = Allowance { lost: WORKERS, doubled: 1, restarts: WORKERS };
    run(script(python("rq_in_a_namespace_outlasts_its_proposer"), "rq_queue.py"), &allowed);
}

#[test]
#[ignore = "long: needs Celery, and runs 20,000 jobs"]
fn celery_in_a_namespace_outlasts_its_proposer() {
    // A worker misses the reply to its pop, and puts back the eight jobs that it has not acknowledged.
    let allowed = Allowance { lost: WORKERS, doubled: 1 + 8 * WORKERS, restarts: 0 };
    run(script(python("celery_in_a_namespace_outlasts_its_proposer"), "celery_queue.py"), &allowed);
}

fn run(words: Option<Vec<OsString>>, allowed: &Allowance) {
    let Some(words) = words else { return };
    let jobs = setting("CLOCKWISE_QUEUE_JOBS", 20_000) as usize;
    let mut cluster = TestCluster::ready(3, &[]);
    add_namespace(cluster.plain(0), NAMESPACE);
    (0..3).for_each(|server| drop(namespace_client(cluster.plain(server), NAMESPACE)));
    let proposer = proposer(&cluster);
    // Half of the clients lose their connections. The others stay on a server whose requests lose their proposer.
    let balancer = Relay::balancer(vec![cluster.plain(proposer), cluster.plain((proposer + 1) % 3)]);
    let addresses: [_; WORKERS] = [balancer.address, cluster.plain((proposer + 2) % 3)];
    let urls =
        addresses.map(|address| format!("redis://{NAMESPACE}:{}@{address}", namespace_password(NAMESPACE)));
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).arg(jobs.to_string()).args(urls);
    command.env("PYTHONPYCACHEPREFIX", cluster.folder.path().join("bytecode"));
    let process = Process::start(&mut command, &cluster.folder.path().join("queue.log"));
    let mut application = Application { name: words[1].display().to_string(), process };
    if !application.is_at_work() {
        return;
    }
    let Application { name, mut process } = application;

    assert!(runs_until(&mut process, jobs / 3), "ended before the kill:\n{}", process.err());
    cluster.kill(proposer);
    assert!(runs_until(&mut process, 2 * jobs / 3), "ended while a server was down:\n{}", process.err());
    cluster.start(proposer, &[]);
    cluster.wait_until_it_answers(proposer);
    runs_until(&mut process, usize::MAX);
    assert!(process.wait(STANDSTILL).success(), "{}", process.err());
    match judge(&process.out(), jobs, allowed) {
        Ok(figures) => println!("{name}: {figures}"),
        Err(figures) => panic!("{figures}\n{}", process.err()),
    }
    (0..3).for_each(|server| cluster.stop(server));
}

/// The server that the routing map names for the namespace's slot.
pub fn proposer(cluster: &TestCluster) -> usize {
    let list: serde_json::Value = cluster.json(0, &["CW.NAMESPACE", "LIST"]);
    let (slot, map) = (list[0]["slot"].as_i64().unwrap(), cluster.call(0, &["CLUSTER", "SLOTS"]));
    let port = map.as_elements().unwrap().iter().find_map(|row| match row.as_elements()? {
        [Reply::Integer(first), Reply::Integer(last), master, ..] if (*first..=*last).contains(&slot) => {
            text(&master.as_elements()?[1]).parse().ok()
        }
        _ => None,
    });
    (0..3).find(|server| Some(cluster.cluster(*server).port()) == port).expect("the slot has a master")
}

/// Waits until so many jobs have run. False if the script ends before.
pub fn runs_until(process: &mut Process, jobs: usize) -> bool {
    let (mut before, mut since) = (0, Instant::now());
    while process.is_running() {
        let ran = process.out().matches("ran ").count();
        if ran >= jobs {
            return true;
        }
        if ran > before {
            (before, since) = (ran, Instant::now());
        }
        assert!(since.elapsed() < STANDSTILL, "nothing follows job {ran}:\n{}", process.err());
        sleep(Duration::from_millis(200));
    }
    false
}

/// Both results have the figures.
pub fn judge(output: &str, jobs: usize, allowed: &Allowance) -> Result<String, String> {
    let [added, failed, ran, kept, restarted] = ["added ", "failed ", "ran ", "kept ", "restarted "]
        .map(|word| output.lines().filter_map(|line| line.strip_prefix(word)).collect::<Vec<_>>());
    let distinct: BTreeSet<_> = ran.iter().chain(&kept).collect();
    let lost = added.iter().filter(|job| !distinct.contains(job)).count();
    let [added, failed, ran, kept, restarts] = [&added, &failed, &ran, &kept, &restarted].map(Vec::len);
    let doubled = ran + kept - distinct.len();
    let figures = format!(
        "{added} added, {failed} failed to add, {ran} runs, {kept} kept, {lost} lost, {doubled} doubled, {restarts} workers restarted"
    );
    let is_allowed =
        lost <= allowed.lost && doubled.max(kept) <= allowed.doubled && restarts <= allowed.restarts;
    if added == jobs && failed <= WORKERS && is_allowed { Ok(figures) } else { Err(figures) }
}

#[test]
fn lost_and_doubled_jobs_and_ended_workers_are_found() {
    let passes = |output| judge(output, 1, &Allowance { lost: 0, doubled: 0, restarts: 0 }).is_ok();
    assert!(passes("failed 1\nran 1\nadded 2\nran 2"));
    assert_eq!(
        ["", "added 1\nran 2", "added 1\nran 1\nran 1", "added 1\nran 1\nrestarted 0"].map(passes),
        [false; 4]
    );
}
