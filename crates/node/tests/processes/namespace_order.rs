//! The one order of a namespace with real servers: pipelines, limits, listings, fairness and failover.

use crate::harness::{Client, TestCluster, add_namespace, namespace_client, pipeline, run, text};
use clockwise_wire::resp::Reply;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

fn eval(client: &mut Client, script: &str) -> String {
    text(&client.call(&[b"EVAL", script.as_bytes(), b"0"]))
}

#[test]
fn a_namespace_behaves_like_one_server() {
    let cluster = TestCluster::ready(4, &[]);
    let client = &mut add_namespace(cluster.plain(0), "app");
    for part in [
        pipelines_keep_their_order,
        restores_share_rounds,
        weaker_commands_are_refused,
        transactions_list_keys,
        scripts_list_keys,
    ] {
        assert_eq!(client.text("FLUSHALL"), "OK");
        part(client);
    }
    assert_eq!(eval(client, "redis.call('select', 3) return redis.call('incr', 'mine')"), "1");
    assert_eq!(run(client, "SELECT 3; GET mine"), "1");
    assert_eq!(run(&mut Client::connect(cluster.plain(0)), "SELECT 3; GET mine"), "(nil)");
}

fn pipelines_keep_their_order(client: &mut Client) {
    let script = "EVAL return(redis.call('incr',KEYS[1])+redis.call('get','b')) 1 a";
    let commands = format!(
        "MSET a 1 b 2; {script}; MULTI; INCR b; LPOP a; EXEC; {script}; MGET a b; RENAME a c; DEL a b c; GET b"
    );
    let replies = pipeline(client, &commands);
    assert!(replies[5].starts_with("3 WRONGTYPE"), "{replies:?}");
    assert_eq!([&replies[..2], &replies[6..]].concat(), ["OK", "4", "6", "3 3", "OK", "2", "(nil)"]);
    // All commands of one change have the same time.
    let clock = "EVAL redis.call('incr',KEYS[1])return(redis.call('time')) 1 n";
    let mut times = pipeline(client, &[clock; 40].join("; "));
    times.dedup();
    assert!(times.len() <= 4, "the scripts share a batch: {times:?}");
    let endless = "EVAL redis.call('incr',KEYS[1])while(true)do\nend 1 n";
    let replies =
        pipeline(client, &format!("INCR n; {endless}; EVAL return(redis.call('incr',KEYS[1])) 1 n"));
    assert!(replies[0] == "41" && replies[1].contains("took longer") && replies[2] == "42", "{replies:?}");
}

fn restores_share_rounds(client: &mut Client) {
    client.say("RPUSH list a b");
    let payload = client.say("DUMP list");
    let names = Vec::from_iter((0..200).chain([0]).map(|at| format!("copy{at}")));
    client.send_all(
        names.iter().map(|name| vec![b"RESTORE", name.as_bytes(), b"999999", payload.as_bytes().unwrap()]),
    );
    let replies = Vec::from_iter(names.iter().map(|_| text(&client.reply())));
    assert!(replies[..200].iter().all(|it| it == "OK") && replies[200].starts_with("BUSYKEY"), "{replies:?}");
    // All commands of one change have the same time.
    let mut times = Vec::from_iter(names.iter().map(|name| client.text(&format!("PEXPIRETIME {name}"))));
    times.dedup();
    assert!(times.len() <= 10, "{times:?}");
    assert_eq!(client.text("LRANGE copy199 0 -1"), "a b");
}

fn weaker_commands_are_refused(client: &mut Client) {
    for command in
        ["CW.SET a 1", "CW.GET a", "CW.DEL a", "CW.SESSION R one", "CW.SESSION W 1", "CW.READ a R one"]
    {
        assert!(client.text(command).starts_with("ERR a namespace has no"), "{command}");
    }
    assert_eq!(run(client, "CW.SESSION W all; SET a 1; CW.SESSION W quorum; GET a"), "1");
    assert!(run(client, "MULTI; SET a 2; CW.READ a; EXEC").contains("nothing was applied"));
    assert_eq!(client.text("GET a"), "1");
}

fn transactions_list_keys(client: &mut Client) {
    assert_eq!(
        run(client, "MSET a 1 b 2; MULTI; KEYS *; DEL a; SET c 3; KEYS *; DBSIZE; EXEC"),
        "a b 1 OK b c 2"
    );
    assert_eq!(run(client, "WATCH b; MULTI; SADD s x; SCAN 0 TYPE set; EXEC"), "1 0 s");
    assert_eq!(run(client, "MULTI; SET d 1; EVAL return(redis.call('keys','[cd]')) 0; EXEC"), "OK c d");
    assert_eq!(run(client, "MULTI; SET e 1; FLUSHALL; SET f 1; RANDOMKEY; EXEC"), "OK OK OK f");
    assert_eq!(run(client, "MULTI; KEYS *; EXEC"), "f");
    assert_eq!(run(client, "MULTI; OBJECT IDLETIME f; DEL f; EXEC"), "0 1");
}

fn scripts_list_keys(client: &mut Client) {
    assert_eq!(
        eval(
            client,
            "for n = 1, 3000 do redis.call('set', 'k' .. n, n) end return #redis.call('keys', 'k*')"
        ),
        "3000"
    );
    let sum = "local cursor, sum = '0', 0 redis.call('incr', 'runs')
        repeat local page = redis.call('scan', cursor, 'match', 'k*') cursor = page[1]
        for _, key in ipairs(page[2]) do sum = sum + key:sub(2) end until cursor == '0' return sum";
    assert_eq!([eval(client, sum), client.text("GET runs")], ["4501500", "1"]);
    assert_eq!(run(client, "SET fresh 1; EVAL return(redis.call('keys','f*')) 0"), "fresh");
    assert!(
        eval(client, "redis.call('keys', 'f*') return redis.call('lpop', 'fresh')").starts_with("WRONGTYPE")
    );
    let token = client.text("CW.TOKEN");
    let reply = client.text(&format!("CW.ONCE {token} EVAL return(redis.call('keys','*')) 1 a"));
    assert!(reply.contains("cannot list keys"), "{reply}");
}

#[test]
#[ignore = "long: sends commands beyond the limits of a batch"]
fn timed_what_exceeds_a_batch_is_refused_whole() {
    let cluster = TestCluster::ready(3, &[]);
    let client = &mut add_namespace(cluster.plain(0), "app");
    client.set_timeout(Duration::from_secs(120));
    let pairs: String = (0..200_000).map(|n| format!(" k{n} v")).collect();
    for commands in
        [format!("MSET{pairs}"), format!("MGET{pairs}"), format!("MULTI; SET a 1; MSET{pairs}; EXEC")]
    {
        let reply = run(client, &commands);
        assert!(reply.starts_with("TOOLARGE"), "{reply:.100}");
    }
    assert_eq!(client.text("DBSIZE"), "0");
}

#[test]
#[ignore = "long: pauses a server"]
fn wait_counts_the_copies_of_a_round_that_begins_with_a_read() {
    let cluster = TestCluster::ready(3, &[]);
    // One of the paused servers is the proposer.
    for paused in 0..3 {
        let client = &mut add_namespace(cluster.plain((paused + 1) % 3), "app");
        cluster.process(paused).signal("-STOP");
        assert_eq!(run(client, "GET a; SET b 1; WAIT 2 1000"), "1");
        cluster.process(paused).signal("-CONT");
        cluster.wait_until_all_meet();
    }
}

/// Counts at one server until `is_done`, and demands each number exactly once.
fn count(mut client: Client, name: usize, is_done: &AtomicBool) {
    client.set_timeout(Duration::from_secs(30));
    for expected in (1..).take_while(|_| !is_done.load(Relaxed)) {
        let commands =
            format!("MULTI; INCR n{name}; RPUSH q{name} {expected}; EXEC; BLPOP q{name} 0; GET n{name}");
        let replies = pipeline(&mut client, &commands);
        assert_eq!(
            replies[3..],
            [format!("{expected} 1"), format!("q{name} {expected}"), expected.to_string()]
        );
    }
}

#[test]
#[ignore = "long: kills, pauses and stops each server"]
fn clients_of_other_servers_get_no_error_in_a_failover() {
    let mut cluster = TestCluster::ready(4, &[]);
    add_namespace(cluster.plain(0), "app");
    for (round, (signal, victim)) in
        ["-KILL", "-STOP", "-TERM"].into_iter().flat_map(|it| (0..4).map(move |at| (it, at))).enumerate()
    {
        let is_done = &AtomicBool::new(false);
        thread::scope(|scope| {
            for at in 0..6 {
                let client = namespace_client(cluster.plain((victim + 1 + at % 3) % 4), "app");
                scope.spawn(move || count(client, 6 * round + at, is_done));
            }
            thread::sleep(Duration::from_millis(500));
            cluster.process(victim).signal(signal);
            thread::sleep(Duration::from_secs(3));
            if signal == "-STOP" {
                cluster.process(victim).signal("-CONT");
            } else {
                cluster.wait(victim, Duration::from_secs(30));
                cluster.start(victim, &[]);
            }
            cluster.wait_until_ready();
            thread::sleep(Duration::from_secs(2));
            is_done.store(true, Relaxed);
        });
    }
    let (mut client, mut waiter) =
        (namespace_client(cluster.plain(0), "app"), namespace_client(cluster.plain(1), "app"));
    waiter.send(&["BLPOP nothing 0".to_owned()]);
    thread::sleep(Duration::from_millis(500));
    (1..4).for_each(|server| cluster.stop(server));
    assert_eq!(waiter.try_reply(), None, "a server that stops closes the connection");
    for command in ["SET a 1", "GET a"] {
        let reply = client.text(command);
        assert!(reply.starts_with("TRYAGAIN NOQUORUM"), "{reply}");
    }
}

#[test]
#[ignore = "long: measures latency beside slow scripts"]
fn timed_a_busy_namespace_shares_its_shard() {
    let cluster = TestCluster::ready_sharded(3, 1, &[]);
    let (mut busy, is_done) = (add_namespace(cluster.plain(0), "busy"), &AtomicBool::new(false));
    let script = b"for _ = 1, 2e6 do end return redis.call('incr', KEYS[1])";
    let began = Instant::now();
    assert_eq!(busy.call(&[b"EVAL", script, b"1", b"n"]), Reply::Integer(1));
    let one_script = began.elapsed();
    let mut quiet: Vec<Client> =
        (0..3).map(|at| add_namespace(cluster.plain(at), &format!("quiet{at}"))).collect();
    let clients: Vec<Client> = (0..50).map(|at| namespace_client(cluster.plain(at % 3), "busy")).collect();
    let times: Vec<_> = thread::scope(|scope| {
        for (at, mut client) in clients.into_iter().enumerate() {
            client.set_timeout(Duration::from_secs(30));
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    client.call(&[b"EVAL", script, b"1", &[at as u8]]);
                }
            });
        }
        let time = |at: usize| {
            let began = Instant::now();
            (quiet[at % 3].say("INCR n"), began.elapsed())
        };
        let times = (0..600).map(time).collect();
        is_done.store(true, Relaxed);
        times
    });
    assert!(times.iter().all(|(reply, _)| matches!(reply, Reply::Integer(_))));
    let longest = times.iter().map(|(_, time)| *time).max().unwrap();
    assert!(longest < 10 * one_script, "{longest:?} beside 50 scripts of {one_script:?}");
}
