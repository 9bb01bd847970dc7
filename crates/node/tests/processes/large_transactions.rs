//! The largest transactions, from one client and from twenty, with default settings.

use crate::harness::{Pipe, TestCluster, clockwise};
use clockwise_wire::resp::Reply;
use std::{process::Command, thread, time::Duration};

const SERVERS: usize = 3;
const COMMANDS: usize = 100_000;
const KEYS: usize = 50_000;
/// All commands together have 42 MiB.
const LENGTH_BYTES: usize = 440;
/// The private memory that a server may map, in KiB. It ends if it needs more.
const CAP_KIB: u64 = 2 * 1024 * 1024;

fn capped() -> TestCluster {
    let mut cluster = TestCluster::planned(SERVERS, 2, &[]);
    for server in 0..SERVERS {
        let (mut shell, program) = (Command::new("sh"), clockwise());
        shell.args(["-c", &format!(r#"ulimit -d {CAP_KIB} && exec "$0" "$@""#)]).arg(program.get_program());
        program.get_envs().for_each(|(name, _)| _ = shell.env_remove(name));
        cluster.start_with(shell, server, &[]);
    }
    cluster.init();
    cluster
}

/// Sends a whole transaction before it reads a reply. Returns false if the transaction was refused.
fn transact(mut pipe: Pipe, client: usize) -> bool {
    pipe.set_patience(Duration::from_secs(180)).unwrap();
    let keys = Vec::from_iter((0..KEYS).map(|key| format!("{{{client}}}{key}")));
    let mut commands: Vec<Vec<&[u8]>> = vec![vec![b"MULTI"]];
    commands.extend(
        (0..COMMANDS).map(|at| vec![&b"APPEND"[..], keys[at % KEYS].as_bytes(), &[b'v'; LENGTH_BYTES]]),
    );
    commands.push(vec![b"EXEC"]);
    pipe.send(&commands).unwrap();
    let replies = Vec::from_iter(commands.iter().map(|_| pipe.receive().unwrap()));
    let results = if let Some(Reply::Array(results)) = replies.last() { &results[..] } else { &[] };
    match replies.iter().chain(results).find(|reply| matches!(reply, Reply::Error(_))) {
        Some(Reply::Error(text)) => {
            assert!(text.starts_with(b"OVERLOADED"), "client {client}: {text:?}");
            false
        }
        _ => {
            assert_eq!(results.len(), COMMANDS);
            true
        }
    }
}

#[test]
#[ignore = "long: a gigabyte of commands, with no other test beside it"]
fn timed_twenty_of_the_largest_transactions_end_clearly_and_no_server_is_suspected() {
    let cluster = capped();
    let alarms = || {
        let count = |server, event| cluster.metric_with(server, "clockwise_events_total", event);
        Vec::from_iter((0..SERVERS).map(|it| (count(it, "peer_suspected"), count(it, "member_down"))))
    };
    let before = alarms();
    assert!(transact(cluster.pipe(0), 20), "one client alone succeeds");
    let clients = Vec::from_iter((0..20).map(|client| {
        // Most go to one server, to fill its memory for clients.
        let pipe = cluster.pipe(if client < 14 { 0 } else { 1 + client % 2 });
        thread::spawn(move || transact(pipe, client))
    }));
    let (mut small, mut peak_bytes) = (cluster.pipe(1), 0);
    small.set_patience(Duration::from_secs(60)).unwrap();
    while !clients.iter().all(|client| client.is_finished()) {
        let reply = format!("{:?}", small.call(&[b"INCR", &[fastrand::u8(b'a'..=b'z')]]).unwrap());
        assert!(!reply.contains("NOQUORUM") && !reply.contains("TRYAGAIN"), "{reply}");
        peak_bytes = (0..SERVERS).map(|it| cluster.process(it).memory_bytes()).fold(peak_bytes, u64::max);
        thread::sleep(Duration::from_millis(20));
    }
    let applied = Vec::from_iter(clients.into_iter().map(|client| client.join().unwrap()));
    println!("{} applied, at most {} MiB", applied.iter().filter(|it| **it).count(), peak_bytes >> 20);
    assert!(applied.contains(&true));
    assert_eq!(alarms(), before);
    for (client, is_applied) in applied.into_iter().enumerate() {
        for key in [0, KEYS / 2, KEYS - 1] {
            let length = cluster.call_when_able(2, &["STRLEN", &format!("{{{client}}}{key}")]);
            assert_eq!(
                length,
                Reply::Integer(i64::from(is_applied) * 2 * LENGTH_BYTES as i64),
                "client {client}"
            );
        }
    }
}
