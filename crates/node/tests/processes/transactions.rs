//! Transactions across slots whose coordinator is killed, and what an operator sees of their locks.

use crate::harness::{Client, PATIENT, TestCluster, run, text, wait_until};
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

const ACCOUNTS: usize = 12;

/// Moves money until the server is gone. Transactions with `WATCH` run at that server, and the others in groups.
fn transfer(server: SocketAddr, watches: bool, commits: &AtomicUsize) {
    let mut client = Client::connect(server);
    loop {
        let [from, to] = [(); 2].map(|()| format!("account{}", fastrand::usize(..ACCOUNTS)));
        let first = if watches { format!("WATCH {from}") } else { "PING".to_owned() };
        let lines =
            [first, "MULTI".into(), format!("DECRBY {from} 7"), format!("INCRBY {to} 7"), "EXEC".into()];
        let last = client.pipe.send_lines(&lines).and_then(|()| {
            (1..lines.len()).try_for_each(|_| client.pipe.receive().map(drop))?;
            client.pipe.receive()
        });
        let Ok(reply) = last else { return };
        commits.fetch_add(usize::from(reply.as_elements().is_some()), Relaxed);
    }
}

/// Returns how long after the kill all accounts were written in one transaction.
fn kill_the_coordinator(flags: &[&str]) -> Duration {
    let (mut cluster, commits) = (TestCluster::ready(4, flags), AtomicUsize::new(0));
    let (server, mut other) = (cluster.plain(0), Client::connect(cluster.plain(1)));
    let killed = thread::scope(|scope| {
        for client in 0..6 {
            let commits = &commits;
            scope.spawn(move || transfer(server, client % 3 > 0, commits));
        }
        wait_until("transfers commit", || commits.load(Relaxed) > 50);
        cluster.kill(0);
        Instant::now()
    });
    let all: String = (0..ACCOUNTS).map(|account| format!("INCRBY account{account} 0; ")).collect();
    let mut sum = Ok(1);
    wait_until("all accounts are free", || {
        sum = run(&mut other, &format!("MULTI; {all}EXEC")).split(' ').map(str::parse::<i64>).sum();
        sum.is_ok()
    });
    assert_eq!(sum, Ok(0));
    killed.elapsed()
}

#[test]
fn no_transfer_is_half_applied_when_its_coordinator_is_killed() {
    kill_the_coordinator(&PATIENT);
}

#[test]
#[ignore = "long: judges latency"]
fn timed_locked_keys_are_free_a_second_after_their_coordinator_is_killed() {
    let waits = [(); 3].map(|()| kill_the_coordinator(&[]));
    assert!(waits.iter().all(|wait| *wait < Duration::from_secs(1)), "{waits:?}");
}

#[test]
fn an_operator_sees_which_transaction_has_locked_a_key() {
    let cluster = TestCluster::ready(1, &PATIENT);
    let pairs: String = (0..200).map(|key| format!(" key{key} value")).collect();
    let mut writer = Client::connect(cluster.plain(0));
    thread::scope(|scope| {
        let operator = scope.spawn(|| {
            wait_until("the report has a lock", || {
                let report = cluster.operate(0, "keys --locked").assert_ok();
                report.lines().any(|line| line.contains(" s1 ") && line.contains(" key"))
            });
            wait_until("the key shows its lock", || {
                text(&cluster.call(0, &["CW.EXPLAIN", "key0"])).contains("primary_owners s1")
            });
        });
        while !operator.is_finished() {
            assert_eq!(run(&mut writer, &format!("MULTI; MSET{pairs}; EXEC")), "OK");
        }
    });
    wait_until("no lock is left", || cluster.operate(0, "keys --locked").assert_ok().contains("locked: 0"));
}
