//! Ten libraries with the manual's settings, while each server in turn is frozen, cut off, killed and stopped.
//!
//! An application gets the master name and the Sentinel addresses. It pushes 1, 2, 3 and so on to a list with the library's name, each
//! number once, and prints `worked` with each acknowledged number. A fault lasts until all applications work again.
//! With `READS_REPLICA`, a step also reads the length of the list from a replica.

use super::deployment::{Deployment, Fault, NAMESPACE, SERVERS, SHARDED};
use crate::{
    applications::{
        Application,
        collections::{python, script, worked},
        compiled::{go, java},
        here,
    },
    harness::{Process, comes_true, wait_until},
    tls::Pki,
};
use std::{collections::BTreeSet, ffi::OsString, time::Duration};

const TEST: &str = "libraries through Sentinel";
const LIBRARIES: [&str; 10] = [
    "Redisson",
    "Lettuce",
    "Jedis",
    "redis-py",
    "ioredis",
    "node-redis",
    "go-redis",
    "rueidis",
    "Predis",
    "redis-rb",
];
/// An application works again after so many acknowledged writes.
const WRITES: usize = 20;
/// Finds an application that is stuck. The benchmark measures pauses.
const STUCK: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long: needs root, nft and the libraries of Redis users"]
fn all_fail_over_in_the_sharded_keyspace() {
    run(SHARDED, &LIBRARIES, None, false);
}

#[test]
#[ignore = "long: needs root, nft and the libraries of Redis users"]
fn two_fail_over_with_tls_and_a_login_at_the_sentinels() {
    run(NAMESPACE, &["redis-py", "ioredis"], Some(Pki::new()), false);
}

#[test]
#[ignore = "long: needs root, nft and the libraries of Redis users"]
fn four_read_fresh_values_from_replicas_while_the_others_write() {
    run(NAMESPACE, &LIBRARIES, None, true);
}

/// The words that start the library's application, if it is installed.
fn program(library: &str) -> Option<Vec<OsString>> {
    match library {
        "redis-py" => script(python(TEST), "sentinel_redis_py.py"),
        "ioredis" => script(here("node"), "sentinel_ioredis.js"),
        "node-redis" => script(here("node"), "sentinel_node_redis.js"),
        "go-redis" => Some([go()?, vec!["sentinel".into()]].concat()),
        "rueidis" => Some([go()?, vec!["rueidis".into()]].concat()),
        "Predis" => script(here("php"), "sentinel_predis.php"),
        "redis-rb" => script(here("ruby"), "sentinel_redis_rb.rb"),
        _ => Some([java("SentinelClients")?, vec![library.into()]].concat()),
    }
}

fn run(master: &str, libraries: &[&str], pki: Option<Pki>, reads_replicas: bool) {
    let Some(mut deployment) = Deployment::start(TEST, pki) else { return };
    let start = |library: &&str| {
        let mut command = deployment.command(&program(library)?, master);
        if reads_replicas {
            command.env("READS_REPLICA", "1");
        }
        command.arg(master).args(deployment.sentinels(master));
        let process = Process::start(&mut command, &deployment.folder().join(format!("{library}.log")));
        let mut application = Application { name: (*library).to_owned(), process };
        // One after another: a JVM that starts takes a whole core.
        application.is_at_work().then_some(application)
    };
    let mut applications = Vec::from_iter(libraries.iter().filter_map(start));
    let mut wrong = remove_stuck(&mut applications, "before any fault");
    for fault in [Fault::Frozen, Fault::CutOff, Fault::Killed, Fault::Stopped] {
        // Some libraries stay with a healthy server that is no longer the master, so all servers get the fault.
        for server in deployment.master_first(master) {
            deployment.inflict(fault, server);
            wrong.extend(remove_stuck(&mut applications, &format!("while server {server} is {fault:?}")));
            deployment.heal(fault, server);
            wrong.extend(remove_stuck(&mut applications, &format!("after server {server} was {fault:?}")));
        }
    }
    for mut application in applications {
        application.process.tell("end");
        application.process.close_input();
        wrong.extend(application.finish(STUCK).err());
        let Application { name, process } = application;
        for server in 0..SERVERS {
            let mut list = None;
            wait_until("the list is read", || {
                list = deployment.call(server, master, &["LRANGE", &name, "0", "-1"]);
                list.is_some()
            });
            let stored = Vec::from_iter(list.unwrap().split_whitespace().map(|word| word.parse().unwrap()));
            wrong.extend(judge(&worked(&process), &stored).err().map(|why| format!("{name}: {why}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Waits until all applications write. Ends those that do not, and returns their last errors.
fn remove_stuck(applications: &mut Vec<Application>, when: &str) -> Vec<String> {
    let before = Vec::from_iter(applications.iter().map(|it| worked(&it.process).len()));
    let mut stuck = Vec::from_iter(0..applications.len());
    if comes_true(STUCK, || {
        stuck.retain(|at| worked(&applications[*at].process).len() < before[*at] + WRITES);
        stuck.is_empty()
    }) {
        return Vec::new();
    }
    let describe = |Application { name, process }| {
        let errors = process.err();
        format!("{name} is stuck {when}. Newest errors: {:#?}", Vec::from_iter(errors.lines().rev().take(10)))
    };
    stuck.into_iter().rev().map(|at| describe(applications.remove(at))).collect()
}

/// A write without an acknowledgement may be anywhere in the list, but only once.
fn judge(acknowledged: &[usize], stored: &[usize]) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    if let Some(number) = stored.iter().find(|number| !seen.insert(**number)) {
        return Err(format!("write {number} was applied twice"));
    }
    let mut rest = stored.iter();
    match acknowledged.iter().find(|number| !rest.any(|next| next == *number)) {
        Some(number) if seen.contains(number) => Err(format!("write {number} is out of order")),
        Some(number) => Err(format!("write {number} is lost")),
        None => Ok(()),
    }
}

#[test]
fn lost_doubled_and_reordered_writes_are_found() {
    assert_eq!(judge(&[1, 3], &[1, 3, 2]), Ok(()));
    assert_eq!(judge(&[1, 3], &[1, 2]).unwrap_err(), "write 3 is lost");
    assert_eq!(judge(&[1, 3], &[1, 2, 3, 2]).unwrap_err(), "write 2 was applied twice");
    assert_eq!(judge(&[1, 3], &[3, 1]).unwrap_err(), "write 3 is out of order");
}
