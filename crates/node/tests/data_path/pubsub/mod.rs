//! Publish and subscribe, over all shards and servers.

mod against_redis;
mod limits;
mod rights;
mod scripts;

use crate::harness::{Client, Cluster, text, wait_until};
use clockwise_wire::resp::Reply;

fn start(shards: &[usize]) -> Cluster {
    let cluster = Cluster::periodic(shards);
    // A strict read of many keys needs the links of all shards.
    for server in cluster.servers.iter().filter(|_| shards.len() > 1) {
        let mut client = server.plain_client();
        wait_until("all links are up", || {
            (0..32).all(|key| !matches!(client.say(&format!("CW.GET {key} R all STRICT")), Reply::Error(_)))
        });
    }
    cluster
}

fn connect(cluster: &Cluster, server: usize) -> Client {
    cluster.servers[server].plain_client()
}

fn subscriber(cluster: &Cluster, server: usize, command: &str) -> Client {
    let mut client = connect(cluster, server);
    assert!(client.text(command).ends_with(" 1"), "{command}");
    client
}

/// The next reply or push as text. A push begins with `>`.
fn next(client: &mut Client) -> String {
    match client.reply() {
        Reply::Push(items) => format!("> {}", text(&Reply::Array(items))),
        reply => text(&reply),
    }
}

/// Sends the commands in one write, and compares all that arrives for them.
#[track_caller]
fn converse(client: &mut Client, commands: &[&str], expected: &[&str]) {
    client.send(&commands.iter().map(|command| (*command).to_owned()).collect::<Vec<_>>());
    assert_eq!(expected.iter().map(|_| next(client)).collect::<Vec<_>>(), expected);
}

fn info(client: &mut Client, field: &str) -> String {
    let info = client.text("INFO everything");
    info.lines().find_map(|line| line.strip_prefix(&format!("{field}:"))).unwrap().to_owned()
}

fn total(cluster: &Cluster, server: usize, name: &str) -> u64 {
    cluster.servers[server]
        .handle()
        .status()
        .metrics
        .shards
        .iter()
        .filter_map(|shard| shard.own.get(name))
        .sum()
}

#[test]
fn every_subscriber_gets_each_message_once_and_in_the_order_of_its_publisher() {
    const MESSAGES: usize = 120;
    let cluster = start(&[1, 2, 3]);
    // Successive connections go to different shards.
    let mut subscribers = Vec::new();
    for server in 0..3 {
        subscribers.extend(
            ["SUBSCRIBE news", "PSUBSCRIBE n?w*"].map(|command| subscriber(&cluster, server, command)),
        );
        subscribers.push(cluster.servers[server].client());
        assert_eq!(subscribers.last_mut().unwrap().text("SUBSCRIBE news"), "subscribe news 1");
    }
    let mut publishers = [0, 1, 1, 2, 2, 2].map(|server| connect(&cluster, server));
    for (publisher, client) in publishers.iter_mut().enumerate() {
        // On a link, other small frames overtake large ones.
        let padding = |number: usize| "x".repeat(if number % 40 == 7 { 100_000 } else { 0 });
        let line = |number| format!("PUBLISH news {publisher},{number},{}", padding(number));
        client.send(&(0..MESSAGES).map(line).collect::<Vec<_>>());
    }
    for client in &mut publishers {
        (0..MESSAGES).for_each(|_| assert_eq!(next(client), "9", "the subscribers of all servers"));
    }
    for client in &mut subscribers {
        let mut expected = [0; 6];
        for _ in 0..MESSAGES * expected.len() {
            let message = next(client);
            let parts: Vec<&str> = message.rsplit(' ').next().unwrap().split(',').collect();
            let publisher: usize = parts[0].parse().unwrap();
            assert_eq!(parts[1].parse(), Ok(expected[publisher]));
            expected[publisher] += 1;
        }
        assert_eq!(client.text("PING"), "pong ", "nothing came twice");
    }
}

#[test]
fn a_message_follows_the_writes_before_it_and_the_plain_port_counts_all_servers() {
    let cluster = start(&[1, 2, 3]);
    let (mut waiter, mut reader) = (subscriber(&cluster, 0, "SUBSCRIBE done"), connect(&cluster, 0));
    let mut worker = connect(&cluster, 2);
    for round in 0..30 {
        let (set, publish) = (format!("SET result {round}"), format!("PUBLISH done {round}"));
        let lines: &[&str] = match round % 3 {
            0 => &[&set, &publish],
            1 => &["MULTI", &set, &publish, "EXEC"],
            _ => &["MULTI", &publish, &set, "EXPIRE result 100", "EXEC"],
        };
        worker.send(&lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>());
        assert_eq!(next(&mut waiter), format!("message done {round}"));
        assert_eq!(reader.text("GET result"), round.to_string());
        let last = lines.iter().map(|_| next(&mut worker)).last().unwrap();
        assert_eq!(last, ["1", "OK 1", "1 OK 1"][round % 3]);
    }

    let commands = [
        (1, "SUBSCRIBE done"),
        (1, "SUBSCRIBE a"),
        (2, "SUBSCRIBE z"),
        (2, "SSUBSCRIBE s"),
        (1, "PSUBSCRIBE *"),
    ];
    let _others = commands.map(|(server, command)| subscriber(&cluster, server, command));
    let queries = [
        "PUBSUB NUMSUB done none z",
        "PUBSUB CHANNELS",
        "PUBSUB CHANNELS ?",
        "PUBSUB SHARDCHANNELS",
        "PUBSUB SHARDNUMSUB s",
        "PUBSUB NUMPAT",
    ];
    for server in [0, 1, 1, 2, 2, 2] {
        converse(
            &mut connect(&cluster, server),
            &queries,
            &["done 2 none 0 z 1", "a done z", "a z", "s", "s 1", "1"],
        );
    }
    converse(&mut cluster.servers[0].client(), &queries, &["done 1 none 0 z 0", "done", "", "", "s 0", "0"]);
}

#[test]
fn a_publish_leaves_a_transaction_on_one_key_atomic() {
    let cluster = start(&[2]);
    let rounds: Vec<String> = ["MULTI", "INCR n", "PUBLISH c m", "DECR n", "EXEC"]
        .repeat(40)
        .into_iter()
        .map(str::to_owned)
        .collect();
    let mut clients = [(); 3].map(|()| connect(&cluster, 0));
    clients.iter_mut().for_each(|client| client.send(&rounds));
    for client in &mut clients {
        let replies: Vec<String> = rounds.iter().map(|_| next(client)).collect();
        assert!(replies.chunks(5).all(|round| round[4] == "1 0 0"), "{replies:?}");
    }
    // The second change of a key waits for the first. The transaction must not overtake it.
    let lines = ["INCR n", "INCR n", "MULTI", "INCR n", "PUBLISH c m", "INCR n", "EXEC"];
    converse(&mut clients[0], &lines, &["1", "2", "OK", "QUEUED", "QUEUED", "QUEUED", "3 0 4"]);
}

#[test]
fn subscriber_mode_holds_for_the_fast_paths_and_ends_with_the_last_subscription() {
    let cluster = start(&[1]);
    let refusal = |name: &str| {
        format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )
    };
    let (mut client, mut other) = (connect(&cluster, 0), connect(&cluster, 0));
    converse(&mut client, &["CW.SESSION R 1", "SET k v", "GET k"], &["OK", "OK", "v"]);
    converse(
        &mut client,
        &["SUBSCRIBE a", "GET k", "SET k w", "INCR n", "PING", "SSUBSCRIBE a", "UNSUBSCRIBE", "GET k"],
        &[
            "subscribe a 1",
            &refusal("get"),
            &refusal("set"),
            &refusal("incr"),
            "pong ",
            "ssubscribe a 1",
            "unsubscribe a 0",
            &refusal("get"),
        ],
    );
    converse(&mut client, &["SUNSUBSCRIBE", "GET k", "PING"], &["sunsubscribe a 0", "v", "PONG"]);
    converse(
        &mut client,
        &["SUBSCRIBE a", "RESET", "GET k", "PUBSUB CHANNELS"],
        &["subscribe a 1", "RESET", "v", ""],
    );

    converse(
        &mut client,
        &["SUBSCRIBE a b", "PSUBSCRIBE c*"],
        &["subscribe a 1", "subscribe b 2", "psubscribe c* 3"],
    );
    let line = other.text("CLIENT LIST TYPE pubsub");
    assert!(line.lines().count() == 1 && line.contains("flags=P db=0 sub=2 psub=1 ssub=0"), "{line}");
    assert!(!other.text("CLIENT LIST TYPE normal").contains("flags=P"));
    assert_eq!(
        ["pubsub_clients", "pubsub_channels", "pubsub_patterns"].map(|it| info(&mut other, it)),
        ["1", "2", "1"]
    );
    assert_eq!(other.text("CLIENT KILL TYPE normal"), "0");
    assert_eq!(other.text("CLIENT KILL TYPE pubsub"), "1");
    assert_eq!(client.try_reply(), None);
    wait_until("the subscriptions end", || total(&cluster, 0, "pubsub_subscriptions") == 0);
    assert_eq!(info(&mut other, "pubsub_clients"), "0");

    let mut paused = connect(&cluster, 0);
    assert_eq!(other.text("CLIENT PAUSE 60000 WRITE"), "OK");
    converse(&mut paused, &["PING", "PUBLISH late m"], &["PONG"]);
    let mut late = subscriber(&cluster, 0, "SUBSCRIBE late");
    assert_eq!(other.text("CLIENT UNPAUSE"), "OK");
    assert_eq!([next(&mut paused), next(&mut late)], ["1", "message late m"]);

    let mut client = subscriber(&cluster, 0, "SUBSCRIBE a");
    converse(&mut client, &["QUIT"], &["OK"]);
    assert_eq!((client.try_reply(), other.text("PUBLISH a m")), (None, "0".to_owned()));
}

#[test]
fn pushes_come_between_whole_replies() {
    const ROUNDS: usize = 40;
    let cluster = start(&[2]);
    let (mut client, mut publisher) = (connect(&cluster, 0), connect(&cluster, 0));
    client.say("HELLO 3");
    converse(&mut client, &["SUBSCRIBE c", "PUBLISH c own"], &["> subscribe c 1", "> message c own", "1"]);
    // The reply to a transaction on several keys is written element by element.
    let round =
        ["MULTI", "SET a 1", "PUBLISH c own", "SET b 2", "MGET a b", "EXEC", "GET b"].map(str::to_owned);
    (0..ROUNDS).for_each(|_| client.send(&round));
    (0..10 * ROUNDS).for_each(|number| assert_eq!(publisher.text(&format!("PUBLISH c {number}")), "1"));
    let all = (0..ROUNDS * (round.len() + 11)).map(|_| next(&mut client));
    let (pushes, replies): (Vec<String>, Vec<String>) = all.partition(|it| it.starts_with("> "));
    assert_eq!(replies, ["OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "OK 1 OK 1 2", "2"].repeat(ROUNDS));
    let numbers = pushes.iter().filter_map(|push| push.rsplit(' ').next()?.parse::<usize>().ok());
    assert!(numbers.eq(0..10 * ROUNDS), "{pushes:?}");
}
