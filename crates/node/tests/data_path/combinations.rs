//! Commands on several sets and sorted sets, through all servers.

use crate::harness::{Client, Cluster, RedisServer};

#[test]
fn concurrent_unions_into_one_set_lose_no_member() {
    let cluster = Cluster::start([1, 2, 1]);
    std::thread::scope(|scope| {
        for (number, server) in cluster.servers.iter().enumerate() {
            let mut client = server.plain_client();
            scope.spawn(move || {
                for member in 0..15 {
                    assert_eq!(client.text(&format!("SADD new{number} {number}:{member}")), "1");
                    let stored = loop {
                        match client.text(&format!("SUNIONSTORE all all new{number}")) {
                            reply if reply.starts_with("TRYAGAIN") => continue,
                            reply => break reply,
                        }
                    };
                    assert!(stored.parse::<u32>().is_ok(), "{stored}");
                    assert_eq!(client.text(&format!("SPOP new{number}")), format!("{number}:{member}"));
                }
            });
        }
    });
    assert_eq!(cluster.servers[0].plain_client().text("SCARD all"), "45");
}

#[test]
fn a_union_that_pauses_keeps_its_place_in_a_pipeline_and_its_database() {
    let cluster = Cluster::start([1, 2, 1]);
    let mut client = cluster.servers[1].plain_client();
    let pairs = |from: u32| (from..from + 10_000).map(|n| format!(" {n} m{n}")).collect::<String>();
    let (a, b) = (format!("ZADD a{}", pairs(0)), format!("ZADD b{}", pairs(5_000)));
    let large = |key: &str| format!("SADD {key} {}", key.repeat(600_000));
    let (x, y) = (large("x"), large("y"));
    let talk = [
        ("SELECT 3", "OK"),
        (&a, "10000"),
        (&b, "10000"),
        ("ZUNIONSTORE to 2 a b", "15000"),
        ("ZSCORE to m9999", "19998"),
        (&x, "1"),
        (&y, "1"),
        ("SUNIONSTORE to x y", "2"),
        ("SCARD to", "2"),
        ("SELECT 0", "OK"),
        ("ZINTERCARD 1 to", "0"),
    ];
    client.send(&talk.map(|(line, _)| line.to_owned()));
    talk.iter().for_each(|(_, reply)| assert_eq!(crate::harness::text(&client.reply()), *reply));
}

#[test]
#[ignore = "long: needs redis-server"]
fn rows_and_keys_are_described_as_by_redis() {
    let Some(redis) = RedisServer::start("rows_and_keys_are_described_as_by_redis") else { return };
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut clients = [cluster.servers[0].plain_client(), Client::connect(redis.address)];
    let names = clients[1].text("COMMAND LIST FILTERBY PATTERN z*");
    // `WITHSCORE` of Redis 7.2 changes the arity of two commands.
    let names = names.split_whitespace().filter(|name| !["zrank", "zrevrank", "zmpop"].contains(name));
    let others =
        "sinter sunion sdiff sintercard sinterstore sunionstore sdiffstore pfadd pfmerge pfdebug pfselftest georadius \
                   geoadd geodist geohash geopos georadius_ro georadiusbymember_ro geosearch geosearchstore"
            .split(' ');
    let keys = [
        "GETKEYSANDFLAGS zunionstore to 2 a b WEIGHTS 1 2",
        "GETKEYSANDFLAGS zrangestore to a 0 1",
        "GETKEYS sintercard 2 a b LIMIT 1",
        "GETKEYS zinterstore to 3 a b",
        "GETKEYS zunion 0 a",
        "GETKEYS georadius a 1 2 3 km STORE to",
    ];
    for query in names.chain(others).map(|name| format!("INFO {name}")).chain(keys.map(str::to_owned)) {
        let [ours, theirs] = clients.each_mut().map(|client| client.say(&format!("COMMAND {query}")));
        assert_eq!(ours, theirs, "{query}");
    }
}

#[test]
fn an_administrators_write_runs_once_in_a_transaction_across_slots() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let commands = "MULTI; DEL b; PFADD a x; PFDEBUG TODENSE a; EXEC";
    assert_eq!(crate::harness::run(&mut cluster.servers[0].plain_client(), commands), "0 1 1");
}
