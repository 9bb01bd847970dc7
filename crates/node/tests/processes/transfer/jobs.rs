//! An import tells workers that consume its keys from a flush.

use super::*;
use crate::harness::{self, Client, add_namespace, namespace_password, wait_until};

/// Imports a queue, which `removal` removes before the import ends. Returns the exit code.
fn import_beside(cluster: &TestCluster, flags: &[&str], worker: &mut Client, removal: &str) -> Option<i32> {
    let mut import = spawn(cluster.cluster(0), &[&["import"], flags].concat());
    let mut write = |line: &str| writeln!(import.stdin.as_mut().unwrap(), "{line}").unwrap();
    write(r#"{"key":"queue","type":"list","value":["job"]}"#);
    wait_until("the job has arrived", || {
        write(r#"{"db":1,"key":"other","value":"v"}"#);
        worker.text("LLEN queue") == "1"
    });
    harness::run(worker, removal);
    end_with(import, "").code
}

#[test]
fn a_consumed_job_is_no_flush() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut worker = Client::connect(cluster.plain(0));
    assert_eq!(import_beside(&cluster, &[], &mut worker, "LPOP queue; SELECT 2; FLUSHDB"), Some(0));
}

#[test]
#[ignore = "long: waits for the counters of a namespace"]
fn every_login_tells_a_worker_from_a_flush_at_another_server() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let mut workers = [Client::connect(cluster.plain(1)), add_namespace(cluster.plain(1), "app")];
    say(&mut connect(cluster.plain(0)), "ACL SETUSER mover on >sesame ~* +@all -cw.status");
    cluster.kill(2);
    wait_until("the server is down", || cluster.metric(0, "clockwise_members{state=\"down\"}") == 1.0);
    for (flags, worker, flush) in [
        (&["--user", "app", "--password", &namespace_password("app")][..], 1, "EVAL redis.call('flushdb') 0"),
        (&["--namespace", "app"], 1, "FLUSHDB"),
        (&["--user", "mover", "--password", "sesame"], 0, "MULTI; FLUSHDB; EXEC"),
    ] {
        let codes = ["LPOP queue", flush].map(|it| import_beside(&cluster, flags, &mut workers[worker], it));
        assert_eq!(codes, [Some(0), Some(3)], "{flags:?}");
    }
}
