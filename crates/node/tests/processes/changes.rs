//! Counters and locks through all servers, while one of them is killed with `kill -9` and comes back.

use super::harness::{Pipe, TestCluster, finish};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::Duration,
};

/// What one client was told.
#[derive(Default)]
struct Told {
    /// The answers to `INCR`.
    numbers: Vec<i64>,
    /// How many more may have been counted.
    unknown: usize,
    /// The locks that it got.
    locks: Vec<String>,
    /// How often it has counted with a token.
    exact: u64,
}

/// Counts once more with a token. Whatever the answer is, the client sends the same again until it gets a number.
fn count_exactly(open: &mut Pipe, token: &str, told: &mut Told) -> std::io::Result<bool> {
    let token = format!("{token}:{}", told.exact + 1);
    let done = match open.call(&[b"CW.ONCE", token.as_bytes(), b"INCR", b"exact"])? {
        Reply::Integer(_) => true,
        Reply::Error(_) => false,
        other => panic!("{other:?}"),
    };
    told.exact += u64::from(done);
    Ok(done)
}

/// Counts, and tries to get a lock after each number, until it is told to stop.
fn count(server: SocketAddr, me: usize, stop: &AtomicBool, counted: &AtomicUsize) -> Told {
    let mut told = Told::default();
    let mut pipe = Some(Pipe::connect(server).expect("all servers run"));
    let token = match pipe.as_mut().map(|open| open.call(&[b"CW.TOKEN"])) {
        Some(Ok(Reply::Bulk(token))) => String::from_utf8_lossy(&token).into_owned(),
        other => panic!("{other:?}"),
    };
    let mut settled = true;
    let mut tries = 0..1_000;
    while !stop.load(Ordering::Relaxed) || !settled && tries.next().is_some() {
        let Some(open) = &mut pipe else {
            pipe = Pipe::connect(server).ok();
            thread::sleep(Duration::from_millis(10));
            continue;
        };
        match open.call(&[b"INCR", b"counter"]) {
            Ok(Reply::Integer(number)) => {
                told.numbers.push(number);
                counted.fetch_add(1, Ordering::Relaxed);
            }
            Ok(Reply::Error(text)) if !text.starts_with(b"UNKNOWN") => {
                assert!(text.starts_with(b"TRYAGAIN"), "{}", String::from_utf8_lossy(&text));
            }
            Ok(Reply::Error(_)) => told.unknown += 1,
            Ok(other) => panic!("{other:?}"),
            Err(_) => {
                told.unknown += 1;
                pipe = None;
                continue;
            }
        }
        let lock = format!("lock{}", counted.load(Ordering::Relaxed) / 10);
        match open.call(&[b"SET", lock.as_bytes(), me.to_string().as_bytes(), b"NX"]) {
            Ok(Reply::Simple(_)) => told.locks.push(lock),
            Ok(_) => {}
            Err(_) => {
                pipe = None;
                continue;
            }
        }
        settled = count_exactly(open, &token, &mut told).unwrap_or(false);
        if !settled {
            // The next answer on this connection may be that to an earlier command.
            pipe = None;
        }
    }
    told
}

/// Tells the clients to stop when it is dropped.
struct Stops<'a>(&'a AtomicBool);

impl Drop for Stops<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn counters_and_locks_are_right_while_a_server_is_killed() {
    let mut cluster = TestCluster::ready(3, &[]);
    let (stop, counted) = (AtomicBool::new(false), AtomicUsize::new(0));
    let servers: Vec<SocketAddr> = (0..6).map(|client| cluster.plain(client % 3)).collect();
    let told: Vec<Told> = thread::scope(|scope| {
        let (stop, counted) = (&stop, &counted);
        let clients: Vec<_> = servers
            .iter()
            .enumerate()
            .map(|(me, server)| scope.spawn(move || count(*server, me, stop, counted)))
            .collect();
        // The scope waits for the clients, also after a failure.
        let _stops = Stops(stop);
        let more = |cluster: &TestCluster| {
            let wanted = counted.load(Ordering::Relaxed) + 300;
            super::harness::eventually("the clients count on", Duration::from_secs(30), || {
                cluster.call(0, &["PING"]);
                counted.load(Ordering::Relaxed) >= wanted
            });
        };
        more(&cluster);
        cluster.kill(1);
        more(&cluster);
        cluster.start(1, &[]);
        cluster.wait_until_it_answers(1);
        more(&cluster);
        stop.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    cluster.wait_until_ready();

    let mut numbers: Vec<i64> = told.iter().flat_map(|client| client.numbers.iter().copied()).collect();
    let (acknowledged, unknown) = (numbers.len(), told.iter().map(|client| client.unknown).sum::<usize>());
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), acknowledged, "no number is given twice");
    for server in 0..3 {
        let Reply::Bulk(value) = cluster.call(server, &["GET", "counter"]) else { panic!("no counter") };
        let value: usize = std::str::from_utf8(&value).unwrap().parse().unwrap();
        let right = acknowledged..=acknowledged + unknown;
        assert!(right.contains(&value), "server {server} has {value}, not {right:?}");
    }
    let exact: u64 = told.iter().map(|client| client.exact).sum();
    assert!(exact > 100, "{exact} were counted with tokens");
    assert_eq!(cluster.call(0, &["GET", "exact"]), Reply::Bulk(exact.to_string().into()));
    let locks: Vec<(usize, &String)> = told
        .iter()
        .enumerate()
        .flat_map(|(me, client)| client.locks.iter().map(move |lock| (me, lock)))
        .collect();
    assert!(locks.len() > 50, "{} locks were given", locks.len());
    for (me, lock) in locks {
        let holder = cluster.call(0, &["GET", lock]);
        assert_eq!(holder, Reply::Bulk(me.to_string().into()), "the holder of {lock}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_token_in_use_is_remembered_as_soon_as_init_has_ended() {
    let cluster = TestCluster::servers(3, &[]);
    assert_eq!(finish(cluster.init_command()).code, Some(0));
    let mut pipe = cluster.pipe(0);
    let token = |pipe: &mut Pipe| match pipe.call(&[b"CW.TOKEN"]).unwrap() {
        Reply::Bulk(token) => String::from_utf8(token.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    };
    let mine = token(&mut pipe);
    for number in 1..=100 {
        for (name, count) in [(format!("{mine}:{number}"), 2 * number - 1), (token(&mut pipe), 2 * number)] {
            let reply = pipe.call(&[b"CW.ONCE", name.as_bytes(), b"INCR", b"visits"]).unwrap();
            assert_eq!(reply, Reply::Integer(count), "{name}");
        }
    }
}
