//! Changes of values and transactions through real servers.

use super::harness::{Cluster, text};
use clockwise_core::local::config::Durability;
use clockwise_wire::resp::Reply;
use std::{
    thread,
    time::{Duration, Instant},
};

#[test]
fn long_values_are_changed_through_every_server() {
    let cluster = Cluster::start([1, 1, 2]);
    let long = vec![b'x'; 1024 * 1024];
    for (at, server) in cluster.servers.iter().enumerate() {
        let mut client = server.plain_client();
        for key in 0..6 {
            let key = format!("{at}-{key}");
            let set = client.call(&[b"SET", key.as_bytes(), &long, b"NX"]);
            assert_eq!(text(&set), "OK", "server {at}, {key}");
            let old = client.call(&[b"GETSET", key.as_bytes(), b"short"]);
            assert!(old == Reply::Bulk(long.clone().into()), "server {at}, {key}");
        }
    }
}

#[test]
#[ignore = "long: requests must meet the default deadline"]
fn changes_do_not_wait_for_periodic_syncs() {
    let cluster = Cluster::with_default_deadline(&[1, 1, 1], |settings| {
        settings.durability = Durability::Periodic;
        settings.sync_every_ms = 60_000;
    });
    for server in &cluster.servers {
        let mut client = server.plain_client();
        assert_eq!([client.text("SET a 1"), client.text("INCR a"), client.text("INCR a")], ["OK", "2", "3"]);
    }
}

/// The only owner of a key enters a change in its record as soon as the proposal is in the log.
#[test]
#[ignore = "long: judges latency"]
fn timed_changes_at_a_single_server_do_not_wait_for_periodic_syncs() {
    let cluster = Cluster::with_default_deadline(&[2], |settings| {
        settings.durability = Durability::Periodic;
        settings.sync_every_ms = 60_000;
    });
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(client.text("SET a 1"), "OK");
    let began = Instant::now();
    for _ in 0..20 {
        assert_eq!(client.text("EXPIRE a 100"), "1");
    }
    // Without a sync, another wake-up of the server would let each change go on after up to a second.
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
}

#[test]
fn a_transaction_on_one_key_takes_effect_at_once() {
    const ROUNDS: usize = 50;
    let cluster = Cluster::start([1, 2, 1]);
    thread::scope(|scope| {
        for server in &cluster.servers {
            scope.spawn(|| {
                let mut client = server.plain_client();
                for _ in 0..ROUNDS {
                    assert_eq!(client.text("MULTI"), "OK");
                    for line in ["INCR n", "INCR n", "GET n", "TYPE n"] {
                        assert_eq!(client.text(line), "QUEUED");
                    }
                    let answer = client.text("EXEC");
                    let numbers: Vec<u64> = answer.split(' ').filter_map(|word| word.parse().ok()).collect();
                    let [first, second, read] = numbers[..] else { panic!("{answer}") };
                    assert!(first + 1 == second && second == read && answer.ends_with("string"), "{answer}");
                }
            });
        }
    });
    assert_eq!(
        cluster.servers[0].plain_client().text("GET n"),
        (cluster.servers.len() * ROUNDS * 2).to_string()
    );
}

#[test]
fn a_transaction_on_several_keys_answers_in_one_list() {
    let cluster = Cluster::start([1, 2, 1]);
    let mut client = cluster.servers[1].plain_client();
    assert_eq!(client.text("MULTI"), "OK");
    for line in ["SET a 1", "SET b 2", "MGET a b", "INCR a", "SWAPDB 0 1", "DBSIZE", "PING"] {
        let queued = client.text(line);
        assert!(queued == "QUEUED" || line.starts_with("SWAPDB") && queued.starts_with("ERR"), "{queued}");
    }
    assert!(client.text("EXEC").starts_with("EXECABORT"), "there is no SWAPDB");
    assert_eq!(client.text("MULTI"), "OK");
    let lines = ["SET a 1", "SET b 2", "MGET a b", "INCR a", "INCR b", "GET a", "SET a x", "INCR a", "PING"];
    lines.iter().for_each(|line| assert_eq!(client.text(line), "QUEUED"));
    let not_a_number = "ERR value is not an integer or out of range";
    assert_eq!(client.text("EXEC"), format!("OK OK 1 2 2 3 2 OK {not_a_number} PONG"));
    assert_eq!(client.text("GET b"), "3");
}

/// The word after this one in a reply.
fn after<'a>(reply: &'a str, name: &str) -> &'a str {
    reply.split(' ').skip_while(|word| *word != name).nth(1).unwrap_or_else(|| panic!("no {name} in {reply}"))
}

#[test]
fn a_checked_write_takes_effect_only_if_its_context_covers_all() {
    let cluster = Cluster::start([1, 2, 1]);
    let [mut a, mut b, mut c] = [0, 1, 2].map(|at| cluster.servers[at].plain_client());
    let first = a.text("CW.SET k 1 IF");
    assert!(first.starts_with("written 1 context "), "{first}");
    let refused = b.text("CW.SET k x IF");
    assert_eq!([after(&refused, "written"), after(&refused, "value")], ["0", "1"], "{refused}");
    let second = c.text(&format!("CW.SET k 2 CONTEXT {} IF", after(&refused, "context")));
    assert_eq!(after(&second, "written"), "1", "{second}");
    let outdated = format!("CW.SET k x CONTEXT {} IF", after(&first, "context"));
    assert_eq!(after(&a.text(&outdated), "written"), "0");
    assert_eq!(b.text("INCR k"), "3");
    let outdated = format!("CW.DEL k IF CONTEXT {}", after(&second, "context"));
    let refused = c.text(&outdated);
    assert_eq!([after(&refused, "written"), after(&refused, "value")], ["0", "3"], "{refused}");
    let deleted = a.text(&format!("CW.DEL k IF CONTEXT {}", after(&refused, "context")));
    assert_eq!(after(&deleted, "written"), "1", "{deleted}");
    assert_eq!(b.text("GET k"), "(nil)");
    assert!(a.text("CW.SET k x IF CONTEXT AAAA").starts_with("BADCONTEXT"));
}

#[test]
fn a_pipeline_of_checked_writes_keeps_its_order() {
    let cluster = Cluster::start([1, 1, 1]);
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(after(&client.text("CW.SET k 1 IF"), "written"), "1");
    client.send(&["SET k 2", "CW.SET k x IF", "DEL k", "CW.SET k 3 IF", "GET k"].map(String::from));
    let replies: Vec<String> = (0..5).map(|_| text(&client.reply())).collect();
    assert_eq!([replies[0].as_str(), &replies[2], &replies[4]], ["OK", "1", "3"]);
    assert_eq!([after(&replies[1], "written"), after(&replies[3], "written")], ["0", "1"]);
}

#[test]
fn a_change_with_a_token_takes_effect_once() {
    let cluster = Cluster::start([1, 2, 1]);
    let [mut a, mut b, mut c] = [0, 1, 2].map(|at| cluster.servers[at].plain_client());
    let (first, second) = (a.text("CW.TOKEN"), b.text("CW.TOKEN"));
    assert!(first.len() == 36 && first != second, "{first} {second}");
    for client in [&mut a, &mut b, &mut c] {
        assert_eq!(client.text(&format!("CW.ONCE {first} INCR n")), "1");
        assert_eq!(client.text(&format!("CW.ONCE {second}:7 INCRBY n 5")), "6");
        assert_eq!(client.text(&format!("CW.ONCE {second}:8 SET lock me NX")), "OK");
    }
    assert_eq!([a.text("GET n"), b.text("GET lock")], ["6", "me"]);
    assert!(c.text(&format!("CW.ONCE {second}:6 INCR n")).starts_with("UNKNOWN"), "the client has gone on");
    let long = "x".repeat(100);
    assert_eq!(a.text(&format!("CW.ONCE {first} GETSET text {long}")), "(nil)");
    let third = a.text("CW.TOKEN");
    assert_eq!(a.text(&format!("CW.ONCE {third} GETDEL text")), long);
    assert!(b.text(&format!("CW.ONCE {third} GETDEL text")).starts_with("APPLIED"));
    let script = |client: &mut super::harness::Client, token: &str| {
        let source: &[u8] = b"return redis.call('INCR', KEYS[1])";
        text(&client.call(&[b"CW.ONCE", token.as_bytes(), b"EVAL", source, b"1", b"n"]))
    };
    let fourth = c.text("CW.TOKEN");
    assert_eq!([script(&mut a, &fourth), script(&mut b, &fourth)], ["7", "7"]);
    for (line, error) in [
        ("CW.ONCE x INCR n", "ERR invalid token"),
        (&*format!("CW.ONCE {third} GET n"), "ERR CW.ONCE takes a command that changes one key"),
        (&format!("CW.ONCE {third} MSET a 1 b 2"), "ERR CW.ONCE takes a command that changes one key"),
        (&format!("CW.ONCE {third} CW.ONCE {third} INCR n"), "ERR CW.ONCE takes"),
        (&format!("CW.ONCE {third} INCR n 5"), "ERR wrong number of arguments for 'incr'"),
        ("CW.ONCE ffffffff-ffff-7000-8000-000000000000 INCR n", "ERR the token is from a clock"),
    ] {
        let answer = c.text(line);
        assert!(answer.starts_with(error), "{line}: {answer}");
    }
}

#[test]
fn delifeq_deletes_only_an_equal_value_alone_in_transactions_and_in_scripts() {
    let cluster = Cluster::start([1, 1, 2]);
    for server in &cluster.servers {
        let mut client = server.plain_client();
        for (line, reply) in [
            ("DELIFEQ lock mine", "0"),
            ("SET lock mine NX", "OK"),
            ("DELIFEQ lock other", "0"),
            ("GET lock", "mine"),
            ("DELIFEQ lock mine", "1"),
            ("EXISTS lock", "0"),
            ("DELIFEQ lock", "ERR wrong number of arguments for 'delifeq' command"),
            ("MULTI", "OK"),
            ("SET lock mine", "QUEUED"),
            ("DELIFEQ lock other", "QUEUED"),
            ("DELIFEQ lock mine", "QUEUED"),
            ("GET lock", "QUEUED"),
            ("EXEC", "OK 0 1 (nil)"),
            ("SET lock mine NX", "OK"),
        ] {
            assert_eq!(client.text(line), reply, "{line}");
        }
        let release = b"return redis.call('DELIFEQ', KEYS[1], ARGV[1])";
        for (value, reply) in [("other", "0"), ("mine", "1"), ("mine", "0")] {
            assert_eq!(text(&client.call(&[b"EVAL", release, b"1", b"lock", value.as_bytes()])), reply);
        }
        assert_eq!(client.text("GET lock"), "(nil)");
    }
}
