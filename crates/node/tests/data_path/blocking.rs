//! Blocking pops through any server.

use crate::harness::{Client, Cluster, RunningServer, text, wait_until};
use std::{
    net::Shutdown,
    time::{Duration, Instant},
};

fn blocked_clients(server: &RunningServer) -> usize {
    let info = server.plain_client().text("INFO clients");
    info.lines().find_map(|line| line.strip_prefix("blocked_clients:")).unwrap().parse().unwrap()
}

pub fn wait_until_blocked(server: &RunningServer, clients: usize) {
    wait_until(&format!("{clients} clients are blocked"), || blocked_clients(server) == clients);
}

/// Sends lines, of which one blocks, and waits until it does.
pub fn block_with(server: &RunningServer, mut client: Client, lines: &[&str]) -> Client {
    let before = blocked_clients(server);
    client.send(&lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>());
    wait_until_blocked(server, before + 1);
    client
}

pub fn block(server: &RunningServer, line: &str) -> Client {
    block_with(server, server.plain_client(), &[line])
}

pub fn reply(client: &mut Client) -> String {
    text(&client.reply())
}

/// A cluster whose servers all know that the others have collections.
fn ready(cluster: Cluster) -> Cluster {
    for server in &cluster.servers {
        wait_until("collections are allowed", || server.plain_client().text("LPOP none") == "(nil)");
    }
    cluster
}

/// More servers than copies.
fn four_servers() -> Cluster {
    ready(Cluster::start_with(&[3, 1, 2, 1], |_| {}))
}

#[test]
fn every_command_is_woken_through_every_server_by_every_kind_of_write() {
    let cluster = four_servers();
    let cases = [
        ("BLPOP a k 0", "RPUSH k x", "k x"),
        ("BRPOP k b 30.5", "RPUSH k x", "k x"),
        ("BLMPOP 0 3 a k k RIGHT COUNT 5", "RPUSH k x y", "k y x"),
        ("BZPOPMIN a k 0", "ZADD k 1.5 x", "k x 1.5"),
        ("BZPOPMAX k 0", "ZADD k 1 x 2 y", "k y 2"),
        ("BZMPOP 0 1 k MIN COUNT 2", "ZADD k 3 z 1 x 2 y", "k x 1 y 2"),
        ("BLMOVE k k LEFT RIGHT 0", "RPUSH k x y", "x"),
        ("BRPOPLPUSH k k 0", "RPUSH k x y", "y"),
        ("BLPOP k 0", "EVAL redis.call('rpush',KEYS[1],'x') 1 k", "k x"),
        ("BLPOP k 0", "COPY source k", "k s"),
        ("BLPOP k 0", "RENAME source k", "k s"),
    ];
    for (number, server) in cluster.servers.iter().enumerate() {
        let mut writer = cluster.servers[(number + 1) % 4].client();
        writer.say("RPUSH source s");
        for (pop, write, expected) in cases {
            let mut client = block(server, pop);
            writer.say(write);
            assert_eq!(reply(&mut client), expected, "{pop}");
            writer.say("DEL k");
        }
    }
}

#[test]
fn keys_are_tried_in_order_and_other_types_fail_only_a_new_client() {
    let cluster = four_servers();
    let (server, mut client) = (&cluster.servers[0], cluster.servers[0].client());
    ["RPUSH b 1 2 3", "RPUSH c 4", "SET s v"].iter().for_each(|line| _ = client.say(line));
    assert_eq!(client.text("BLPOP a b c s 0"), "b 1");
    assert_eq!(client.text("LMPOP 3 a c b LEFT COUNT 9"), "c 4");
    assert!(client.text("BLPOP a s b 0").starts_with("WRONGTYPE"));
    assert!(client.text("BZPOPMIN b 0").starts_with("WRONGTYPE"));
    assert!(client.text("BLMOVE b s LEFT LEFT 0").starts_with("WRONGTYPE"));
    assert_eq!(client.text("BLPOP b -1"), "ERR timeout is negative");
    assert_eq!(client.text("BLPOP b 1e30"), "ERR timeout is out of range");
    assert_eq!(
        client.text(&format!("BLPOP {}0", "b ".repeat(1_025))),
        "ERR a pop may name at most 1024 keys"
    );
    let token = client.text("CW.TOKEN");
    assert!(client.text(&format!("CW.ONCE {token} BLPOP b 0")).starts_with("ERR CW.ONCE takes"));
    assert_eq!([0; 2].map(|_| client.text(&format!("CW.ONCE {token} LMPOP 1 b LEFT"))), ["b 2", "b 2"]);

    let (mut list, mut sorted) = (block(server, "BLPOP k 0"), block(server, "BZPOPMIN k 0"));
    client.say("ZADD k 1 x 2 y");
    assert_eq!(reply(&mut sorted), "k x 1");
    assert!(client.text("BLPOP k 0").starts_with("WRONGTYPE"));
    client.say("DEL k");
    let mut other_database = block_with(server, server.plain_client(), &["SELECT 1", "BLPOP k 0"]);
    client.say("RPUSH k zero more");
    assert_eq!(reply(&mut list), "k zero");
    let mut writer = server.plain_client();
    writer.say("SELECT 1");
    writer.say("RPUSH k one");
    assert_eq!([0; 2].map(|_| reply(&mut other_database)), ["OK", "k one"]);
}

#[test]
fn the_client_that_has_waited_longest_is_served_first_whatever_its_shard() {
    let cluster = four_servers();
    let mut clients: Vec<Client> = (0..12).map(|_| block(&cluster.servers[0], "BLPOP k 0")).collect();
    let mut writer = cluster.servers[0].client();
    // The writer's own pop comes last.
    writer.send(&["RPUSH k 0 1 2 3 4 5".to_owned(), "BLPOP k 0".to_owned()]);
    assert_eq!(reply(&mut writer), "6");
    wait_until_blocked(&cluster.servers[0], 7);
    cluster.servers[2].client().say("RPUSH k 6 7 8 9 10 11 12");
    clients.push(writer);
    for (number, client) in clients.iter_mut().enumerate() {
        assert_eq!(reply(client), format!("k {number}"));
    }
}

#[test]
#[ignore = "long: measures how long clients wait"]
fn timeouts_end_the_wait() {
    let cluster = ready(Cluster::start([2, 1, 1]));
    let mut client = cluster.servers[0].plain_client();
    for (line, least_ms) in
        [("BLPOP a b 0.0001", 0), ("BZMPOP 0.25 1 a MIN", 250), ("BRPOPLPUSH a a .1", 100)]
    {
        let began = Instant::now();
        assert_eq!(client.text(line), "(nil)");
        assert!(began.elapsed() >= Duration::from_millis(least_ms), "{line}");
    }
}

#[test]
fn transactions_and_scripts_do_not_wait() {
    let cluster = ready(Cluster::start([2, 1, 1]));
    let mut client = cluster.servers[0].plain_client();
    for (lines, expected) in [
        (["BLPOP a 0", "RPUSH a 1 2", "BRPOP a 0"], "(nil) 2 a 2"),
        (["BLPOP b c 0", "BLPOP b a 0", "BZPOPMAX a 0"], "(nil) a 1 (nil)"),
    ] {
        ["MULTI"].iter().chain(&lines).for_each(|line| _ = client.say(line));
        assert_eq!(client.text("EXEC"), expected);
    }
    let script = "EVAL return(redis.call('blpop',KEYS[1],0)) 1 a";
    assert_eq!([script, "RPUSH a 3", script].map(|line| client.text(line)), ["(nil)", "1", "a 3"]);
    assert!(client.text("EVAL return(redis.call('blpop',KEYS[1],'b',0)) 1 a").starts_with("CROSSSLOT"));
}

#[test]
#[ignore = "long: judges the durations in the slow log"]
fn timed_later_commands_wait_and_the_wait_is_not_slow() {
    let cluster = ready(Cluster::with_default_deadline(&[2, 1, 1], |_| {}));
    let (server, mut other) = (&cluster.servers[0], cluster.servers[0].plain_client());
    let mut client =
        block_with(server, server.plain_client(), &["BLPOP k 0", "CLIENT SETNAME late", "SET s v"]);
    // The timeout of another client shows that this time has passed.
    assert_eq!(other.text("BLPOP none 1.5"), "(nil)");
    let list = other.text("CLIENT LIST");
    assert!(list.lines().any(|line| line.contains("flags=b") && line.contains("cmd=blpop")), "{list}");
    assert!(!list.contains("name=late") && other.text("GET s") == "(nil)");
    other.say("RPUSH k x");
    assert_eq!([0; 3].map(|_| reply(&mut client)), ["k x", "OK", "OK"]);
    let clockwise_wire::resp::Reply::Array(entries) = other.say("SLOWLOG GET 100") else { panic!("a list") };
    for entry in entries.iter().map(text) {
        assert!(entry.split(' ').nth(2).unwrap().parse::<u64>().unwrap() < 1_500_000, "{entry}");
    }
}

#[test]
fn a_client_that_is_unblocked_killed_or_gone_takes_nothing() {
    let cluster = ready(Cluster::start([3, 1, 1]));
    let (server, mut operator) = (&cluster.servers[0], cluster.servers[0].plain_client());
    let unblocked = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
    for (command, option, expected) in
        [("UNBLOCK", "", Some("(nil)")), ("UNBLOCK", " ERROR", Some(unblocked)), ("KILL ID", "", None)]
    {
        let mut client = server.plain_client();
        let id = client.text("CLIENT ID");
        let mut client = block_with(server, client, &["BLPOP k 0"]);
        assert_eq!(operator.text(&format!("CLIENT {command} {id}{option}")), "1");
        assert_eq!(client.try_reply().as_ref().map(text).as_deref(), expected);
        wait_until_blocked(server, 0);
        assert_eq!(operator.text(&format!("CLIENT UNBLOCK {id}")), "0");
    }
    for lines in [&["BLPOP k 0"][..], &["BLPOP k 0", "SET s v"]] {
        drop(block_with(server, server.plain_client(), lines));
        wait_until_blocked(server, 0);
    }
    operator.say("RPUSH k x");
    assert_eq!(["BLPOP k 0", "GET s"].map(|line| operator.text(line)), ["k x", "(nil)"]);
}

#[test]
#[ignore = "long: a client must leave within one delayed round trip"]
fn timed_elements_go_back_if_the_client_leaves_during_its_pop() {
    let cluster = ready(Cluster::distant(40));
    let (server, mut other) = (&cluster.servers[1], cluster.servers[1].plain_client());
    for (fill, pop, read, expected) in [
        ("RPUSH l a b c", "BLMPOP 0 1 l LEFT COUNT 2", "LPOP l 9", "a b c"),
        ("RPUSH r a b c", "BLMPOP 0 1 r RIGHT COUNT 3", "LPOP r 9", "a b c"),
        ("ZADD z 0.1 a -inf b", "BZPOPMIN z 0", "ZPOPMIN z 9", "b -inf a 0.1"),
    ] {
        other.say(fill);
        let mut client = server.plain_client();
        let id = client.text("CLIENT ID");
        client.send(&[pop.to_owned()]);
        wait_until("the pop begins", || other.text(&format!("CLIENT LIST ID {id}")).contains("cmd=b"));
        client.pipe.stream.shutdown(Shutdown::Write).unwrap();
        // On a busy machine the pop may end before the server sees the end of the connection.
        if client.try_reply().is_none() {
            wait_until("the connection ends", || other.text(&format!("CLIENT LIST ID {id}")).is_empty());
            assert_eq!(other.text(read), expected);
        }
    }
    assert!(server.handle().metrics().total(clockwise_admin::view::MetricGroup::Own, "pops_pushed_back") > 0);
}

#[test]
fn a_pause_and_lost_rights_keep_a_blocked_client_from_popping() {
    let cluster = ready(Cluster::start([2, 1, 1]));
    let (server, mut operator) = (&cluster.servers[0], cluster.servers[0].plain_client());
    let mut writer = cluster.servers[1].plain_client();
    let mut client = block(server, "BLPOP k 0");
    operator.say("CLIENT PAUSE 60000 WRITE");
    writer.say("RPUSH k x");
    assert_eq!(["BLPOP none 0.3", "LLEN k"].map(|line| writer.text(line)), ["(nil)", "1"]);
    operator.say("CLIENT UNPAUSE");
    assert_eq!(reply(&mut client), "k x");

    assert_eq!(operator.text("ACL SETUSER worker on >password-of-the-worker ~k ~l +@list"), "OK");
    let log_in = || {
        let mut client = server.plain_client();
        assert_eq!(client.text("AUTH worker password-of-the-worker"), "OK");
        client
    };
    assert!(log_in().text("BLPOP k other 0").starts_with("NOPERM"));
    assert!(log_in().text("BLMPOP 0 2 k other LEFT").starts_with("NOPERM"));
    let mut clients = ["BLPOP k 0", "BLPOP l 0"].map(|line| block_with(server, log_in(), &[line]));
    operator.say("ACL SETUSER worker resetkeys ~l");
    writer.say("RPUSH k y");
    assert!(reply(&mut clients[0]).starts_with("NOPERM"));
    operator.say("ACL DELUSER worker");
    assert_eq!(clients[1].try_reply(), None);
    assert_eq!(writer.text("LPOP k"), "y");
}

#[test]
#[ignore = "long: waits for the deadlines of requests"]
fn a_stop_sends_blocked_clients_away_and_others_wait_for_the_quorum() {
    let mut cluster = ready(Cluster::with_default_deadline(&[2, 1, 2], |_| {}));
    let mut stays = block(&cluster.servers[1], "BLPOP k 0");
    let mut leaves = block_with(&cluster.servers[0], cluster.servers[0].client(), &["BLPOP k 0", "PING"]);
    cluster.servers[0].stop();
    assert!(reply(&mut leaves).starts_with("CLUSTERDOWN"));
    cluster.servers[2].stop();
    let mut late = block(&cluster.servers[1], "BLPOP k 0");
    cluster.servers[0].start();
    cluster.wait_ready();
    let mut writer = cluster.servers[1].client();
    wait_until("a quorum is back", || writer.text("RPUSH k x y") == "2");
    let mut elements = [reply(&mut stays), reply(&mut late)];
    elements.sort();
    assert_eq!(elements, ["k x", "k y"]);
}

#[test]
fn a_stop_amid_pops_loses_no_element() {
    const ELEMENTS: usize = 2_000;
    let mut cluster = ready(Cluster::start([2, 1, 1]));
    let mut other = cluster.servers[1].client();
    other.say(&format!("RPUSH k{}", " x".repeat(ELEMENTS)));
    let consume = |mut client: Client| {
        client.send(&vec!["BLPOP k 0".to_owned(); ELEMENTS / 8]);
        let replies = std::iter::from_fn(move || client.try_reply());
        std::thread::spawn(move || replies.take(ELEMENTS / 8).filter(|reply| text(reply) == "k x").count())
    };
    let consumers: Vec<_> = (0..8).map(|_| consume(cluster.servers[0].client())).collect();
    wait_until("pops are under way", || other.text("LLEN k").parse::<usize>().unwrap() < ELEMENTS - 20);
    cluster.servers[0].stop();
    let received: usize = consumers.into_iter().map(|consumer| consumer.join().unwrap()).sum();
    assert_eq!(other.text("RPUSH k last"), (ELEMENTS - received + 1).to_string());
}
