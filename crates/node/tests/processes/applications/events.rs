//! Libraries that need a namespace's messages, notifications or tracking, with default settings and clients at all servers.

use super::{
    Application,
    collections::{python, script},
    compiled::{go, java},
    here,
    job_queues::proposer,
    missing_package,
};
use crate::harness::{
    Client, HANG_GUARD, Process, Relay, TestCluster, add_namespace, comes_true, namespace_client,
    namespace_password, skipped, wait_until,
};
use std::{ffi::OsString, net::SocketAddr, process::Command, time::Duration};

const NAMESPACE: &str = "shop";
const KEYS: [&str; 4] = ["tea", "cup", "pot", "tray"];

#[test]
#[ignore = "long: needs Java and Spring Session"]
fn indexed_spring_session_gets_its_expiry_events() {
    succeeds("Spring Session", java("IndexedSessions"));
}

#[test]
#[ignore = "long: needs Java and Redisson"]
fn redisson_gets_all_expiry_events_and_sums_rightly() {
    succeeds("Redisson", java("RedissonEvents"));
}

#[test]
#[ignore = "long: needs BullMQ"]
fn bullmq_lists_the_workers_of_all_servers() {
    succeeds("BullMQ", script(here("node"), "bullmq_workers.js"));
}

#[test]
#[ignore = "long: needs Go and rueidis"]
fn rueidis_caches_across_a_killed_proposer() {
    caches(go().map(|words| [words, vec!["cache".into()]].concat()));
}

#[test]
#[ignore = "long: needs redis-py"]
fn redis_py_caches_across_a_killed_proposer() {
    caches(script(python("redis_py_caches_across_a_killed_proposer"), "redis_py_cache.py"));
}

fn three_servers() -> TestCluster {
    let cluster = TestCluster::ready(3, &[]);
    add_namespace(cluster.plain(0), NAMESPACE);
    (0..3).for_each(|server| drop(namespace_client(cluster.plain(server), NAMESPACE)));
    cluster
}

fn url(address: SocketAddr) -> String {
    format!("redis://{NAMESPACE}:{}@{address}", namespace_password(NAMESPACE))
}

/// Runs a program that gets the URLs of all servers, and checks the results itself.
fn succeeds(name: &str, words: Option<Vec<OsString>>) {
    let Some(words) = words else { return };
    let cluster = three_servers();
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).args((0..3).map(|server| url(cluster.plain(server))));
    let mut process = Process::start(&mut command, &cluster.folder.path().join("application.log"));
    let status = process.wait(Duration::from_secs(300));
    let errors = process.err();
    match missing_package(&errors) {
        Some(package) => skipped(name, &format!("{package} is not installed")),
        None => assert!(status.success(), "{name}:\n{}{errors}", process.out()),
    }
}

/// Runs a reader at each server. It gets a URL and the keys, and reads them again and again. Whenever all come from its cache with
/// the same value, it prints `cached` and that value, or `nothing`.
fn caches(words: Option<Vec<OsString>>) {
    let Some(words) = words else { return };
    let mut cluster = three_servers();
    let first = proposer(&cluster);
    let [doomed, second, third] = [0, 1, 2].map(|offset| cluster.plain((first + offset) % 3));
    // One reader loses its connection. The others keep theirs, so only their servers can tell them what is stale.
    let balancer = Relay::balancer(vec![doomed, second]);
    let readers =
        [("first", balancer.address), ("second", second), ("third", third)].map(|(name, address)| {
            let mut command = Command::new(&words[0]);
            command.args(&words[1..]).arg(url(address)).args(KEYS);
            let process = Process::start(&mut command, &cluster.folder.path().join(format!("{name}.log")));
            let mut reader = Application { name: format!("the {name} reader"), process };
            assert!(reader.is_at_work());
            reader
        });
    let mut writer = namespace_client(third, NAMESPACE);
    expect_cached(&readers, "nothing");
    change(&mut writer, &readers, "before");

    // The invalidations of this write may die with the proposer.
    write(&mut writer, "last");
    cluster.kill(first);
    expect_cached(&readers, "last");
    change(&mut writer, &readers, "down");

    cluster.start(first, &[]);
    change(&mut writer, &readers, "starting");
    cluster.wait_until_it_answers(first);
    cluster.wait_until_all_meet();
    change(&mut namespace_client(doomed, NAMESPACE), &readers, "back");

    // The readers cache the values again before these expire.
    for key in KEYS {
        wait_until("the key has an expiry", || writer.text(&format!("EXPIRE {key} 2")).parse::<u8>().is_ok());
    }
    expect_cached(&readers, "nothing");
}

/// Writes in bursts, so that invalidations race with the reads that fill the caches.
fn change(writer: &mut Client, readers: &[Application], phase: &str) {
    for number in 1..=100 {
        let value = format!("{phase}-{number}");
        write(writer, &value);
        if number % 5 == 0 {
            expect_cached(readers, &value);
        }
    }
}

fn write(writer: &mut Client, value: &str) {
    let command = format!("MSET {}", KEYS.map(|key| format!("{key} {value}")).join(" "));
    wait_until("the keys are written", || writer.text(&command) == "OK");
}

fn expect_cached(readers: &[Application], value: &str) {
    let line = format!("cached {value}\n");
    for Application { name, process } in readers {
        assert!(
            comes_true(HANG_GUARD, || process.out().ends_with(&line)),
            "{name} says {:?} instead of {line}{}",
            process.out().lines().next_back(),
            process.err()
        );
    }
}
