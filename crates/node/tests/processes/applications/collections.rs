//! Sessions, job queues, locks and messages: applications that need collections or channels keep what they were told while a server
//! is killed. The servers have default settings.

use super::{
    Application, BOTH, PLAIN,
    compiled::{go, java},
    here,
};
use crate::{
    harness::{Process, Relay, TestCluster, skipped},
    redis_clients::{is_here, output, redis_py},
};
use clockwise_wire::resp::Reply;
use std::{
    ffi::OsString,
    path::Path,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

/// Successful steps of each application before the kill, while the server is down, and after its start.
const STEPS: usize = 15;
const LIMIT: Duration = Duration::from_secs(120);

/// With its default settings the cluster client of Lettuce may wait for a dead server.
const WAITS: &str = "Spring Session cluster";

/// Longer than the lease of the locks in `RedissonLocks.java`.
const PAST_THE_LEASE: Duration = Duration::from_secs(14);

/// An application: its name, its first words if it is installed, and its modes.
type Program = (&'static str, Option<Vec<OsString>>, &'static [&'static str]);

pub fn script(interpreter: Option<OsString>, file: &str) -> Option<Vec<OsString>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/applications");
    Some(vec![interpreter?, folder.join(file).into()])
}

pub fn python(test: &str) -> Option<OsString> {
    redis_py(test).map(|python| python.get_program().to_owned())
}

/// The numbers of the steps that have succeeded.
pub fn worked(process: &Process) -> Vec<usize> {
    process.out().lines().filter_map(|line| line.strip_prefix("worked ")?.parse().ok()).collect()
}

/// Waits until each application has done [`STEPS`] more steps without an error between them.
fn wait_for_steps<'a>(applications: impl IntoIterator<Item = &'a mut Application>, when: &str) {
    let before: Vec<_> = applications.into_iter().map(|it| (worked(&it.process).len(), it)).collect();
    for (done, Application { name, process }) in before {
        let began = Instant::now();
        while !worked(process)[done..].windows(STEPS).any(|steps| steps[STEPS - 1] == steps[0] + STEPS - 1) {
            assert!(process.is_running() && began.elapsed() < LIMIT, "{name}, {when}:\n{}", process.err());
            sleep(Duration::from_millis(100));
        }
    }
}

#[test]
#[ignore = "long: needs Java, Go, Python, Node.js and their libraries"]
fn sessions_jobs_and_messages_outlast_a_killed_server() {
    let python = python("sessions_jobs_and_messages_outlast_a_killed_server");
    let programs = vec![
        ("Spring Session", java("SpringSessions"), &["plain", "cluster", "tuned-cluster"][..]),
        ("Jedis", java("JedisCollections"), BOTH),
        ("go-redis", go().map(|words| [words, vec!["collections".into()]].concat()), BOTH),
        ("Huey", script(python, "huey_jobs.py"), PLAIN),
        ("Socket.IO", script(here("node"), "socket_io.js"), &["two-servers"]),
    ];
    outlast_a_killed_server(programs, Duration::ZERO);
}

#[test]
#[ignore = "long: needs Java, Redisson and Celery"]
fn redisson_locks_and_a_long_celery_queue_outlast_a_killed_server() {
    let python = python("redisson_locks_and_a_long_celery_queue_outlast_a_killed_server");
    let programs =
        vec![("Celery", script(python, "celery_jobs.py"), PLAIN), ("Redisson", java("RedissonLocks"), BOTH)];
    outlast_a_killed_server(programs, PAST_THE_LEASE);
}

/// Runs the programs on three servers, of which one is down for at least `outage`.
fn outlast_a_killed_server(programs: Vec<Program>, outage: Duration) {
    let mut cluster = TestCluster::ready(3, &[]);
    // Plain clients begin on the server that is killed, and go on with the last one.
    let balancer = Relay::balancer(vec![cluster.plain(0), cluster.plain(2)]);
    let addresses = |mode: &str| match mode {
        "plain" => vec![balancer.address],
        "two-servers" => vec![balancer.address, cluster.plain(1)],
        _ => (0..3).map(|server| cluster.cluster(server)).collect(),
    };
    let mut applications = Vec::new();
    for (name, words, modes) in programs {
        let Some(words) = words else { continue };
        for mode in modes {
            let (mut command, name) = (Command::new(&words[0]), format!("{name} {mode}"));
            command.args(&words[1..]).arg(mode).args(addresses(mode).iter().map(ToString::to_string));
            command.env("PYTHONDONTWRITEBYTECODE", "1");
            let process = Process::start(&mut command, &cluster.folder.path().join(format!("{name}.log")));
            let mut application = Application { name, process };
            // One after another: a JVM that starts takes a whole core.
            if application.is_at_work() {
                applications.push(application);
            }
        }
    }

    wait_for_steps(&mut applications, "before the kill");
    cluster.kill(0);
    sleep(outage);
    wait_for_steps(applications.iter_mut().filter(|it| it.name != WAITS), "while a server is down");
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    cluster.wait_until_all_meet();
    wait_for_steps(&mut applications, "after the restart");

    // The programs in Java and Go check all their data after `list`, and the scripts when their input ends.
    for Application { process, .. } in &mut applications {
        process.tell("list\nend");
        process.close_input();
    }
    let wrong: Vec<String> = applications.into_iter().filter_map(|mut it| it.finish(LIMIT).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    (0..3).for_each(|server| cluster.stop(server));
}

#[test]
#[ignore = "long: needs redis-benchmark"]
fn redis_benchmark_runs_its_default_tests() {
    if !is_here("redis-benchmark") {
        return skipped("redis_benchmark_runs_its_default_tests", "redis-benchmark is not installed");
    }
    // Each element has three bytes, so the list needs pages.
    let requests = std::env::var("CLOCKWISE_BENCHMARK_REQUESTS").unwrap_or_else(|_| "3000".to_owned());
    let cluster = TestCluster::ready(3, &[]);
    let port = cluster.plain(0).port().to_string();
    let text = output(Command::new("redis-benchmark").args(["-p", &port, "-n", &requests, "--csv"]));
    println!("{text}");
    for test in ["LPUSH", "RPOP", "SADD", "HSET", "SPOP", "ZADD", "ZPOPMIN", "LRANGE_600", "MSET"] {
        assert!(text.contains(&format!("\n\"{test}")), "{test} has not run");
    }
    assert!(!text.to_lowercase().contains("error"));
    // Pushes and pops cancel out. The elements for `LRANGE` stay.
    assert_eq!(cluster.call(1, &["LLEN", "mylist"]), Reply::Integer(requests.parse().unwrap()));
}
