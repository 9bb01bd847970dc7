//! Streams through real servers: blocking reads, the commands on keys of any type, and the cost of a long stream.

use crate::{
    blocking::{block, block_with, reply, wait_until_blocked},
    harness::{Cluster, text, wait_until},
};
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

pub fn start(shards: &[usize]) -> Cluster {
    let cluster = Cluster::periodic(shards);
    for server in &cluster.servers {
        wait_until("streams are allowed", || server.plain_client().text("XDEL none 1") == "0");
    }
    cluster
}

#[test]
fn an_entry_wakes_all_readers_and_one_consumer_of_each_group_on_any_server() {
    let cluster = start(&[3, 1, 2, 1]);
    let mut writer = cluster.servers[0].plain_client();
    writer.converse(&["XADD k 1 f old => 1-0", "XGROUP CREATE k g $ => OK", "XGROUP CREATE k h $ => OK"]);
    writer.converse(&["XGROUP CREATE far h $ MKSTREAM => OK"]);
    let mut readers = vec![block(&cluster.servers[1], "XREADGROUP GROUP h c BLOCK 0 STREAMS far k > >")];
    let mut consumers = Vec::new();
    for server in &cluster.servers {
        readers.extend(
            ["k $", "k 1", "{k}near far k $ 0 $"]
                .map(|it| block(server, &format!("XREAD BLOCK 0 STREAMS {it}"))),
        );
        consumers.extend(
            ["a", "b"]
                .map(|it| block(server, &format!("XREADGROUP GROUP g {it} COUNT 1 BLOCK 0 STREAMS k >"))),
        );
    }
    let mut ahead = block(&cluster.servers[2], "XREAD BLOCK 0 STREAMS k 8");
    writer.say("EVAL redis.call('xadd',KEYS[1],2,'f','v') 1 k");
    readers.iter_mut().for_each(|reader| assert_eq!(reply(reader), "k 2-0 f v"));
    (3..10).for_each(|id| drop(writer.say(&format!("XADD k {id} f v"))));
    let mut delivered: Vec<String> = consumers.iter_mut().map(reply).collect();
    delivered.sort();
    assert_eq!(delivered, Vec::from_iter((2..10).map(|id| format!("k {id}-0 f v"))));
    assert_eq!(reply(&mut ahead), "k 9-0 f v");
    writer.converse(&["XPENDING k g => 8 2-0 9-0 a 4 b 4"]);
    cluster.servers.iter().for_each(|server| wait_until_blocked(server, 0));
}

#[test]
fn a_wait_ends_with_its_timeout_its_group_or_its_key() {
    let cluster = start(&[2]);
    let (server, consume) = (&cluster.servers[0], "XREADGROUP GROUP g c BLOCK 0 STREAMS k >");
    let mut client = server.plain_client();
    let mut reader = block_with(server, server.plain_client(), &["HELLO 3", "XREAD BLOCK 0 STREAMS k $"]);
    for (write, error) in [("XGROUP DESTROY k g", "NOGROUP"), ("DEL k", "NOGROUP"), ("SET k v", "WRONGTYPE")]
    {
        client.converse(&[
            "XGROUP CREATE k g $ MKSTREAM => OK",
            "XREADGROUP GROUP g c BLOCK 1 STREAMS k > => (nil)",
        ]);
        let consumers = [block(server, consume), block(server, consume)];
        client.say(write);
        consumers.into_iter().for_each(|mut it| assert!(reply(&mut it).starts_with(error), "{write}"));
    }
    client.converse(&["XREAD BLOCK 0 STREAMS k $ => WRONGTYPE…", "DEL k => 1", "XADD k 1 f v => 1-0"]);
    reader.reply();
    assert!(matches!(reader.reply(), Reply::Map(streams) if text(&streams[0].1) == "1-0 f v"));
    client.converse(&[
        "XREAD BLOCK 1 STREAMS k far $ $ => (nil)",
        "XREAD BLOCK 0 STREAMS far k $ 0 => k 1-0 f v",
    ]);
    client.converse(&["MULTI => OK", "XREAD BLOCK 0 STREAMS k $ => QUEUED", "EXEC => (nil)"]);
    client.converse(&["EVAL return(redis.call('xread','block',0,'streams','k','$')) 1 k => (nil)"]);
    drop(block(server, "XREAD BLOCK 0 STREAMS k far $ $"));
    wait_until_blocked(server, 0);
}

#[test]
fn commands_on_any_key_and_rights_know_streams() {
    let cluster = start(&[2]);
    let mut client = cluster.servers[0].plain_client();
    for entries in [0, 30] {
        client.converse(&["SELECT 0 => OK", "XGROUP CREATE k g 0 MKSTREAM => OK", "EXPIRE k 1000 => 1"]);
        (0..entries).for_each(|_| drop(client.say(&format!("XADD k * f {}", "v".repeat(99)))));
        let once = format!("CW.ONCE {} XADD k MAXLEN {entries} * f v", client.text("CW.TOKEN"));
        let id = client.text(&once);
        assert!(id.starts_with(char::is_numeric) && client.text(&once) == id, "{id}");
        let once = format!("CW.ONCE {} XREADGROUP GROUP g c COUNT 1 STREAMS k >", client.text("CW.TOKEN"));
        (0..2).for_each(|_| drop(client.say(&once)));
        client.converse(&[&format!("XPENDING k g => {} …", entries.min(1))]);
        let info = client.text("XINFO STREAM k FULL");
        assert!(client.text("MEMORY USAGE k").parse::<usize>().unwrap() > 90 * entries);
        client.converse(&[
            "TYPE k => stream",
            "OBJECT ENCODING k => stream",
            "SCAN 0 TYPE stream COUNT 1000 => 0 k",
        ]);
        client.converse(&["GET k => WRONGTYPE…", "SORT k => WRONGTYPE…", "ZUNION 1 k => WRONGTYPE…"]);
        client.converse(&[
            "COPY k a => 1",
            "DEL k => 1",
            "RENAME a b => OK",
            "MOVE b 1 => 1",
            "SELECT 1 => OK",
        ]);
        assert_eq!(client.text("XINFO STREAM b FULL"), info);
        client.converse(&["PERSIST b => 1", "PEXPIREAT b 1 => 1", "XINFO STREAM b => ERR no such key"]);
    }
    client.converse(&[
        "COMMAND GETKEYS XREADGROUP GROUP STREAMS STREAMS STREAMS a b > > => a b",
        "ACL SETUSER u on nopass ~own +@stream => OK",
        "AUTH u any => OK",
        "XGROUP CREATE own g 0 MKSTREAM => OK",
        "XINFO STREAM other => NOPERM…",
        "XREAD STREAMS own other 0 0 => NOPERM…",
        "XREADGROUP GROUP STREAMS own COUNT 1 STREAMS other > => NOPERM…",
    ]);
}

#[test]
#[ignore = "long: fills a stream with a million entries"]
fn xadd_on_a_million_entries_costs_at_most_twice_as_much_as_on_ten_thousand() {
    let cluster = start(&[1, 1, 1]);
    let (mut client, lengths) = (cluster.servers[0].plain_client(), [10_000, 1_000_000]);
    for length in lengths {
        let mut lines = vec![format!("XADD s{length} * event completed jobId 123456"); 1_002];
        (lines[0], lines[1_001]) = ("MULTI".into(), "EXEC".into());
        for _ in 0..length / 1_000 {
            client.texts(&lines);
        }
        assert_eq!(client.text(&format!("XLEN s{length}")), length.to_string());
    }
    // In turns, so that the load of the machine hits both alike.
    let mut times: [Vec<Duration>; 2] = Default::default();
    for turn in 0..4_000 {
        let (length, started) = (lengths[turn % 2], Instant::now());
        let id = client.say(&format!("XADD s{length} MAXLEN ~ {length} * event completed jobId 123456"));
        times[turn % 2].push(started.elapsed());
        assert!(matches!(id, Reply::Bulk(_)), "{id:?}");
    }
    let [short, long] = times.map(|mut all| *all.select_nth_unstable(1_000).1);
    println!("median of XADD: {short:?} on 10,000 entries, {long:?} on a million");
    assert!(long <= 2 * short);
    client.converse(&["XTRIM s1000000 MAXLEN 500000 => 500…", "XLEN s1000000 => 500000"]);
}
