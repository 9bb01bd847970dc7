//! Kills one of three servers under load with `kill -9`: the others go on, no acknowledged write is lost, and the
//! server comes back.

use super::harness::{PATIENT, TestCluster, Writers};
use clockwise_wire::resp::Reply;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

#[test]
fn a_quorum_goes_on_while_one_server_is_down_and_accepts_it_again() {
    kill_one_under_load(&PATIENT);
}

#[test]
#[ignore = "long: judges latency"]
fn timed_clients_pause_briefly_when_a_server_is_killed() {
    let pause = kill_one_under_load(&[]);
    assert!(pause < Duration::from_secs(2), "a client waited for {pause:?}");
}

/// Checks that no acknowledged write is lost. Returns the longest pause of a client.
fn kill_one_under_load(flags: &[&str]) -> Duration {
    let mut cluster = TestCluster::ready(3, flags);
    let servers: Vec<_> = (0..3).map(|server| cluster.cluster(server)).collect();
    let writers = Writers::start("one", 6, &servers);
    writers.wait_for(2_000);
    cluster.kill(1);
    writers.wait_for(2_000);
    cluster.start(1, &[]);
    cluster.wait_until_it_answers(1);
    writers.wait_for(2_000);
    let told = writers.finish();
    cluster.wait_until_ready();
    for server in 0..3 {
        let mut pipe = cluster.pipe(server);
        for client in &told {
            client.check(&mut pipe).unwrap_or_else(|why| panic!("server {server}: {why}"));
        }
    }
    cluster.serves();
    (0..3).for_each(|server| cluster.stop(server));
    told.iter().map(|client| client.longest_pause).max().unwrap()
}

/// Clients go back to a server as soon as it listens, and then wait until it has reached the others.
#[test]
#[ignore = "long: judges latency"]
fn timed_a_server_that_is_back_reaches_the_others_at_once() {
    let mut cluster = TestCluster::ready(5, &[]);
    // Of two servers the one with the lower id dials, so this one waits for all others.
    let id = |server: &usize| format!("{:?}", cluster.call(*server, &["CLUSTER", "MYID"]));
    let last = (0..5).max_by_key(id).unwrap();
    cluster.kill(last);
    // By then the others dial once in a second, and do not count it as down yet.
    sleep(Duration::from_secs(2));
    cluster.start(last, &[]);
    cluster.wait_until_it_answers(last);
    let began = Instant::now();
    // Enough keys that every server owns one.
    for key in (0..20).map(|key| key.to_string()) {
        let reply = cluster.call(last, &["CW.GET", &key, "R", "all", "STRICT"]);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    }
    assert!(began.elapsed() < Duration::from_millis(700), "it waited for {:?}", began.elapsed());
}
