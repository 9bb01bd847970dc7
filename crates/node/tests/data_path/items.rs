//! Hashes, lists, sets and `SORT`, where the comparison with Redis in `random` cannot judge: limits, moves, rights and
//! the distribution of random picks.

use crate::harness::{Client, Cluster, text};
use clockwise_core::limits::VALUE_BYTES;
use std::{collections::BTreeMap, time::Duration};

const ITEM_TOO_LONG: &str =
    "ERR an element, a member, or a field with its value would exceed the limit of 8 MiB";

fn start(shards: &[usize]) -> (Cluster, Client) {
    let cluster = Cluster::periodic(shards);
    let client = cluster.servers[0].plain_client();
    (cluster, client)
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| (number * 7_919 % count).to_string()).collect::<Vec<_>>().join(" ")
}

#[test]
fn an_item_beyond_the_size_limit_names_it_and_applies_nothing() {
    let (_cluster, mut client) = start(&[1, 2, 1]);
    let long = "x".repeat(VALUE_BYTES);
    for fill in ["HSET k f", "RPUSH k", "SADD k"] {
        assert!(client.text(&format!("{fill} {long}")).starts_with(ITEM_TOO_LONG), "{fill}");
        assert_eq!(client.text("EXISTS k"), "0");
    }
    assert_eq!(client.text("RPUSH k short"), "1");
    assert!(client.text(&format!("LSET k 0 {long}")).starts_with(ITEM_TOO_LONG));
}

#[test]
fn replies_that_repeat_items_have_a_limit() {
    let (_cluster, mut client) = start(&[1]);
    assert_eq!(client.text(&format!("HSET h f {}", "x".repeat(900_000))), "1");
    client.converse(&[
        "SADD s a => 1",
        "SRANDMEMBER s -9999999999 => ERR the reply would be larger than 1048574 strings…",
        "SRANDMEMBER s 9999999999 => a",
        "HRANDFIELD h -5 => f f f f f",
        "HRANDFIELD h -56 WITHVALUES => ERR the reply would be larger than 48 MiB…",
        "HMGET h f f f f => xxx…",
        &format!("HMGET h{} => ERR the reply would be larger than 48 MiB…", " f".repeat(56)),
        &format!("RPUSH l{} => 56", " h".repeat(56)),
        "SORT l BY nosort GET *->f => ERR the weights or results of SORT exceed 48 MiB",
    ]);
}

/// In quadratic time these commands would take minutes, and the client would give up.
#[test]
#[ignore = "long: large commands"]
fn commands_take_a_hundred_thousand_arguments() {
    let (_cluster, mut client) = start(&[1]);
    // An unoptimised program on a busy machine needs seconds.
    client.pipe.stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    assert_eq!(client.text("CW.SESSION TIMEOUT 60000"), "OK");
    let all = numbers(100_000);
    let mut ask = |line: &str| client.text(&line.replace('#', &all));
    assert_eq!([ask("SADD s #"), ask("HSET h #"), ask("LPUSH l #")], ["100000", "50000", "100000"]);
    assert_eq!(ask("SMISMEMBER s #"), ["1"; 100_000].join(" "));
    assert_eq!(ask("HMGET h #").matches("(nil)").count(), 50_000);
    assert_eq!(ask("SORT l DESC LIMIT 0 2"), "99999 99998");
    assert_eq!(ask("LPUSH l #"), "200000");
    assert_eq!(ask("SORT l BY weight:*"), "ERR the patterns of SORT may name at most 131072 keys");
    assert_eq!(ask("SORT s LIMIT 5 1 GET weight:*"), "(nil)");
    assert_eq!([ask("SREM s #"), ask("HDEL h #"), ask("EXISTS s h")], ["100000", "50000", "0"]);
}

#[test]
fn a_move_between_two_slots_checks_both_types_first() {
    let (_cluster, mut client) = start(&[1]);
    client.converse(&[
        "RPUSH {q}a 1 2 3 => 3",
        "SADD {q}s m => 1",
        "SET other text => OK",
        "LMOVE {q}a other LEFT RIGHT => WRONGTYPE…",
        "SMOVE {q}s other m => WRONGTYPE…",
        "DEL other => 1",
        "SMOVE {q}s other absent => 0",
        "RPOPLPUSH absent other => (nil)",
        "EXISTS other => 0",
        "RPOPLPUSH {q}a {q}a => 3",
        "LRANGE {q}a 0 -1 => 3 1 2",
        "SMEMBERS {q}s => m",
        "SWAPDB 0 1 => ERR SWAPDB is not supported…",
        "EVAL return(redis.call('swapdb',0,1)) 1 events => ERR SWAPDB is not supported…",
    ]);
}

#[test]
fn sort_reads_keys_of_other_servers_in_the_database_of_the_connection() {
    let (_cluster, mut client) = start(&[1, 2, 1, 1]);
    client.converse(&[
        "MSET w:a 1 w:b 2 w:c 3 => OK",
        "SELECT 3 => OK",
        "MSET w:a 3 w:b 1 w:c 2 => OK",
        "HSET user:a name first age 30 => 2",
        "HSET user:c name third => 1",
        "SADD ids a b c => 3",
        "SORT ids BY w:* GET # GET user:*->name GET user:*->age => b (nil) (nil) c third (nil) a first 30",
        "SET sorted old EX 1000 => OK",
        "SORT ids BY w:* DESC STORE sorted => 3",
        "LRANGE sorted 0 -1 => a c b",
        "TTL sorted => -1",
        "EVAL return(redis.call('sort',KEYS[1],'alpha','store',KEYS[1])) 1 sorted => 3",
        "EVAL return(redis.call('sort',KEYS[1],'by','w:*')) 1 sorted => CROSSSLOT…",
        "LRANGE sorted 0 -1 => a b c",
        "SORT nothing STORE sorted => 0",
        "EXISTS sorted => 0",
        "COMMAND GETKEYS SORT ids STORE first GET store LIMIT 0 1 STORE last => ids last",
    ]);
}

#[test]
fn sort_needs_the_right_to_its_destination_and_for_patterns_to_all_keys() {
    let cluster = Cluster::start_with(&[1], |settings| settings.password = Some("open".to_owned()));
    cluster.servers[0].plain_client().converse(&[
        "AUTH open => OK",
        "RPUSH own:l 2 1 => 2",
        "SET secret:1 hidden => OK",
        "ACL SETUSER shop on >word ~own:* +@all => OK",
        "ACL SETUSER reader on >word %R~* +@all => OK",
        "ACL DRYRUN shop SORT own:l BY own:* => User shop has no permissions to access the '*' key",
        "AUTH shop word => OK",
        "SORT own:l GET secret:* => NOPERM…",
        "SORT_RO own:l LIMIT 0 9 by secret:* ALPHA => NOPERM…",
        "SORT own:l STORE own:m STORE secret:1 => NOPERM…",
        "SORT own:l BY nosort GET # STORE own:m => 2",
        "AUTH reader word => OK",
        "SORT own:l GET secret:* => hidden (nil)",
        "SORT own:l STORE own:m => NOPERM…",
        "LRANGE own:m 0 -1 => 2 1",
    ]);
}

#[test]
fn random_picks_reach_all_items_alike() {
    let (_cluster, mut client) = start(&[1]);
    client.converse(&["SADD s a b c d => 4", "HSET h a 1 b 1 c 1 d 1 => 4"]);
    for (pick, refill) in
        [("SRANDMEMBER s", false), ("HRANDFIELD h 2", false), ("SRANDMEMBER s -3", false), ("SPOP s", true)]
    {
        // One pipeline, so that many picks happen in the same millisecond.
        let lines = (0..600).flat_map(|_| [pick].into_iter().chain(refill.then_some("SADD s a b c d")));
        let lines: Vec<String> = lines.map(str::to_owned).collect();
        client.send(&lines);
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for reply in lines.iter().map(|_| text(&client.reply())).filter(|reply| reply != "1") {
            reply.split(' ').for_each(|item| *counts.entry(item.to_owned()).or_default() += 1);
        }
        // Half of the expected share is seven standard deviations away.
        let least = counts.values().sum::<usize>() / 8;
        assert!(counts.len() == 4 && counts.values().all(|count| *count > least), "{pick}: {counts:?}");
    }
}
