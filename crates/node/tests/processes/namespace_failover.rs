//! What real connections of a namespace add to a failover: an orderly stop, clients that go, and single reads.

use crate::harness::{TestCluster, add_namespace, namespace_client, text, wait_until};
use std::thread;

#[test]
fn an_orderly_stop_gives_each_moved_job_to_its_worker() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut watcher = add_namespace(cluster.plain(0), "app");
    assert_eq!(watcher.text(&format!("RPUSH waiting{}", " job".repeat(5_000))), "5000");
    let workers = [(); 8].map(|()| namespace_client(cluster.plain(1), "app")).map(|mut client| {
        let take = move || {
            client.send(&["BLMOVE waiting active LEFT RIGHT 0".to_owned()]);
            client.try_reply()
        };
        thread::spawn(|| std::iter::from_fn(take).inspect(|job| assert_eq!(text(job), "job")).count())
    });
    wait_until("the workers are busy", || watcher.text("LINDEX active 40") == "job");
    cluster.stop(1);
    let given: usize = workers.into_iter().map(|worker| worker.join().unwrap()).sum();
    assert_eq!(watcher.text("LLEN active"), given.to_string());
}

#[test]
#[ignore = "long: the worker has a second"]
fn timed_a_worker_can_register_each_job_that_a_stopping_server_gives_it() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut watcher = add_namespace(cluster.plain(0), "app");
    assert_eq!(watcher.text(&format!("RPUSH waiting{}", " job".repeat(5_000))), "5000");
    let mut client = namespace_client(cluster.plain(1), "app");
    let worker = thread::spawn(move || {
        loop {
            client.send(&["BRPOP waiting 0".to_owned()]);
            if client.try_reply().is_none() {
                return;
            }
            thread::sleep(std::time::Duration::from_millis(100));
            assert!(client.text("RPUSH active job").parse::<u32>().is_ok());
        }
    });
    wait_until("the worker is busy", || watcher.text("LINDEX active 0") == "job");
    cluster.stop(1);
    worker.join().unwrap();
}

#[test]
#[ignore = "long: a server must start within the time for retries"]
fn timed_a_read_waits_for_a_majority_but_the_writes_of_a_gone_client_do_not() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut reader = add_namespace(cluster.plain(0), "app");
    let mut writer = namespace_client(cluster.plain(0), "app");
    let mut behind_read = namespace_client(cluster.plain(0), "app");
    assert_eq!(writer.text("SET k kept"), "OK");
    cluster.kill(1);
    cluster.kill(2);
    // Meanwhile the server stops expecting its peers.
    for _ in 0..2 {
        assert!(writer.text("SET k refused").starts_with("TRYAGAIN"));
    }
    // `WAIT` keeps the server from reading up to the end of the input.
    writer.send(&["SET k late", "WAIT 0 0", "SET k later"].map(str::to_owned));
    behind_read.send(&["GET k", "WAIT 0 0", "SET k behind"].map(str::to_owned));
    drop((writer, behind_read));
    reader.send(&["GET k".to_owned()]);
    cluster.start(1, &[]);
    assert_eq!(text(&reader.reply()), "kept");
    wait_until("the connection has ended", || reader.text("CLIENT LIST").lines().count() == 1);
    assert_eq!(reader.text("GET k"), "kept");
}

#[test]
#[ignore = "long: a failover must end within the deadline of a request"]
fn timed_a_pipeline_runs_through_a_failover_after_its_client_has_closed_its_sending_side() {
    let mut cluster = TestCluster::ready(3, &[]);
    add_namespace(cluster.plain(0), "app");
    // One of them is the proposer.
    for victim in 0..3 {
        let mut client = namespace_client(cluster.plain((victim + 1) % 3), "app");
        client.send(&vec![format!("INCR n{victim}"); 3_000]);
        client.pipe.stream.shutdown(std::net::Shutdown::Write).unwrap();
        cluster.kill(victim);
        (1..=3_000).for_each(|count| assert_eq!(text(&client.reply()), count.to_string()));
        cluster.start(victim, &[]);
        cluster.wait_until_ready();
        cluster.wait_until_all_meet();
    }
}
