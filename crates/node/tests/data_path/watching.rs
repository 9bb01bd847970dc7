//! `WATCH` through real servers: `EXEC` refuses after every write that may have misled the client, and only after a write.

use super::harness::{Client, Cluster, wait_until};
use std::{thread, time::Duration};

fn cluster() -> Cluster {
    Cluster::periodic(&[1, 2, 1, 1])
}

/// Sends commands that are separated by commas, without waiting. Returns the last answer.
fn run(client: &mut Client, commands: &str, key: &str) -> String {
    let lines = commands.split(", ").filter(|line| !line.is_empty());
    let lines: Vec<String> = lines.map(|line| line.replace('@', key)).collect();
    client.send(&lines);
    lines.iter().map(|_| super::harness::text(&client.reply())).last().unwrap_or_default()
}

/// Transactions that write the watched key alone, not at all, and together with another key.
const TRANSACTIONS: [&str; 3] = ["SET @ new", "SET other new", "SET other new, SET @ new"];

/// Whether each of these transactions commits. `before` and `meanwhile` are commands of another client.
fn commits(cluster: &Cluster, before: &str, meanwhile: &str, own: &str) -> [bool; 3] {
    let (mut client, mut other) = (cluster.servers[0].plain_client(), cluster.servers[1].plain_client());
    TRANSACTIONS.map(|transaction| {
        let key = other.text("CW.TOKEN");
        run(&mut other, before, &key);
        assert_eq!(run(&mut client, "WATCH @", &key), "OK");
        run(&mut other, &meanwhile.replace('#', &key), &key);
        let answer = run(&mut client, &format!("{own}, MULTI, {transaction}, EXEC"), &key);
        assert!(["OK", "OK OK", "(nil)"].contains(&&answer[..]), "{answer}");
        let is_written = other.text(&format!("GET {key}")) == "new";
        assert_eq!(is_written, answer != "(nil)" && transaction.contains('@'));
        answer != "(nil)"
    })
}

#[test]
fn a_key_that_was_changed_and_changed_back_stops_the_transaction() {
    let cluster = cluster();
    for (before, meanwhile, own) in [
        ("SET @ 10", "INCRBY @ 5, DECRBY @ 5", ""),
        ("SET @ 10", "SET @ 15, SET @ 10", ""),
        ("SET @ 10", "DEL @, SET @ 10", ""),
        ("SET @ 10", "SET @ 10", "WATCH @"),
        ("SET @ 10", "EXPIRE @ 100, PERSIST @", ""),
        ("SET @ 10", "FLUSHALL, SET @ 10", ""),
        ("SET @ 10", "", "INCR @, DECR @"),
        ("SET @ 10", "", "CW.SESSION W 1, SET @ 10, CW.SESSION W 2"),
        ("INCR @", "INCR @, DECR @, CW.ONCE # SETNX @ 1", ""),
        ("", "SET @ 1, DEL @", ""),
        ("", "SETNX @ 1, GETDEL @", ""),
        ("SET @ 1, DEL @", "INCR @, DEL @", ""),
        ("", "SET @ 1 PXAT 1", ""),
    ] {
        assert_eq!(commits(&cluster, before, meanwhile, own), [false; 3], "{before}; {meanwhile}; {own}");
    }
}

#[test]
#[ignore = "long: waits for an expiry"]
fn a_key_that_expires_stops_the_transaction() {
    let cluster = cluster();
    let mut client = cluster.servers[2].plain_client();
    run(&mut client, "SET @ 1 PX 2000", "expires");
    assert_eq!(run(&mut client, "WATCH @, GET @", "expires"), "1");
    thread::sleep(Duration::from_millis(2_001));
    assert_eq!(run(&mut client, "MULTI, SET @ 2, EXEC", "expires"), "(nil)");
}

#[test]
fn commands_that_change_nothing_do_not_stop_the_transaction() {
    let cluster = cluster();
    // Until gossip has told every server what the others are able to do, deciding a value again counts as a write.
    wait_until("the servers know each other", || {
        (0..8).all(|_| commits(&cluster, "SET @ 1", "CW.ONCE # SETNX @ 2", "") == [true; 3])
    });
    for (before, meanwhile, own) in [
        ("SET @ 10", "", "GET @, MGET @ other, WATCH @ @, TTL @"),
        ("SET @ 10", "SETNX @ 1, PERSIST @", "SET @ 1 NX"),
        ("INCR @", "CW.ONCE #:1 SETNX @ 1, CW.ONCE #:2 SETNX @ 1, CW.ONCE #:3 PERSIST @", ""),
        ("SET @ 1, DEL @", "CW.ONCE #:1 GETDEL @, CW.ONCE #:2 EXPIRE @ 1", ""),
        ("", "CW.ONCE # GETDEL @, FLUSHALL", ""),
        ("SET @ 10", "SET @ 11", "UNWATCH, WATCH @"),
    ] {
        assert_eq!(commits(&cluster, before, meanwhile, own), [true; 3], "{before}; {meanwhile}; {own}");
    }
}

#[test]
#[ignore = "long: waits for garbage collection"]
fn collected_tombstones_neither_hide_a_write_nor_look_like_one() {
    let cluster = Cluster::with_default_deadline(&[1, 1, 1], |_| {});
    let mut other = cluster.servers[1].plain_client();
    run(&mut other, "SET @ 1, DEL @", "deleted");
    let keys = ["deleted", "never", "came"];
    let mut clients = keys.map(|key| {
        let mut client = cluster.servers[0].plain_client();
        assert_eq!(run(&mut client, "WATCH @", key), "OK");
        client
    });
    run(&mut other, "SET @ 1, DEL @", "came");
    wait_until("the tombstones are gone", || {
        thread::sleep(Duration::from_millis(200));
        let gone = clockwise_wire::resp::Reply::Boolean(false);
        other.say("HELLO 3");
        keys.iter().all(|key| other.say(&format!("CW.GET {key} R all")).field(b"tombstone") == Some(&gone))
    });
    let answers = [0, 1, 2].map(|at| run(&mut clients[at], "MULTI, SET @ 2, EXEC", keys[at]));
    assert_eq!(answers, ["OK", "OK", "(nil)"]);
}

#[test]
#[ignore = "long: waits for the deadlines of requests"]
fn reads_of_a_watched_key_are_never_older_than_the_watch() {
    let mut cluster = Cluster::with_default_deadline(&[1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(run(&mut client, "SET @ 1, CW.SESSION R 1, WATCH @", "k"), "OK");
    for server in &mut cluster.servers[1..] {
        server.stop();
    }
    // The one copy that is left may be behind, so it must not answer alone.
    for read in ["GET @", "MGET @", "STRLEN @", "EXISTS @ other", "TTL @", "COPY @ other"] {
        let answer = run(&mut client, read, "k");
        assert!(answer.starts_with("TRYAGAIN") || answer.starts_with("READTIMEOUT"), "{read}: {answer}");
    }
    assert_eq!(run(&mut client, "UNWATCH, EXISTS @", "other"), "0");
}

#[test]
fn one_of_the_clients_that_watch_a_key_commits_also_beside_other_keys() {
    const ROUNDS: usize = 25;
    let cluster = cluster();
    let transactions = ["SET @ #, INCR sold", "INCR sold, MSET last # @ #", "SET @ #, PING, INCR sold"];
    assert_eq!(cluster.servers[0].plain_client().text("SET stock 0"), "OK");
    thread::scope(|scope| {
        for (server, transaction) in cluster.servers.iter().zip(transactions) {
            let mut client = server.plain_client();
            scope.spawn(move || {
                let mut done = 0;
                while done < ROUNDS {
                    let next = run(&mut client, "WATCH @, GET @", "stock").parse::<usize>().unwrap() + 1;
                    let commands = format!("MULTI, {transaction}, EXEC").replace('#', &next.to_string());
                    done += usize::from(run(&mut client, &commands, "stock") != "(nil)");
                }
            });
        }
    });
    let mut client = cluster.servers[3].plain_client();
    assert_eq!(client.text("MGET stock sold"), format!("{0} {0}", 3 * ROUNDS));
    let mixed = "WATCH @, MULTI, INCR @, SET b x, GET @, MSET b y @ 7, MGET @ b, INCR @, EXEC";
    assert_eq!(run(&mut client, mixed, "a"), "1 OK 1 OK 7 y 8");
}
