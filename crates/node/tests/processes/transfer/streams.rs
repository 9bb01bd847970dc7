//! Streams, HyperLogLogs and geo sets in backups, exports, imports and `get`.

use super::*;
use crate::harness::{Ports, RedisServer, SourceRedis, add_namespace, text};

const STREAMS: [&str; 3] = ["empty", "short", "long"];

/// Writes the [`STREAMS`]. Groups and consumers are not made in the order of their names, so a copy numbers them differently.
fn fill(pipe: &mut Pipe, value_bytes: usize) {
    say(pipe, "XGROUP CREATE empty \x01 7-7 MKSTREAM");
    for (key, entries, value) in [("short", 4, "v".to_owned()), ("long", 40, "x".repeat(value_bytes))] {
        (1..=entries).for_each(|id| drop(say(pipe, &format!("XADD {key} {id}-1 f {id} f {value}"))));
        let commands = format!(
            "XGROUP CREATE {key} z 0;XGROUP CREATE {key} a $;XREADGROUP GROUP z bob COUNT 2 STREAMS {key} >;\
             XCLAIM {key} z ada 0 2-1;XDEL {key} 1-1 {entries}-1;PEXPIREAT {key} {LATER_MS}"
        );
        commands.split(';').for_each(|command| drop(say(pipe, command)));
    }
}

/// What clients see of the streams, without what depends on the time or on the version of Redis.
fn seen(pipe: &mut Pipe) -> Vec<String> {
    let reads = ["XRANGE K - +", "XINFO GROUPS K", "PEXPIRETIME K"];
    let reads = STREAMS.into_iter().flat_map(|key| reads.map(|read| read.replace('K', key)));
    let mut all = Vec::from_iter(reads.map(|read| text(&say(pipe, &read))));
    all.push(text(&say(pipe, "XPENDING long z")));
    // From the last id to the number of groups.
    all.extend(say(pipe, "XINFO STREAM long").as_elements().unwrap()[6..16].iter().map(text));
    all
}

fn in_namespace(cluster: &TestCluster, name: &str) -> Pipe {
    add_namespace(cluster.plain(0), name);
    let mut pipe = connect(cluster.plain(0));
    say(&mut pipe, &format!("CW.NAMESPACE USE {name}"));
    pipe
}

/// Copies the streams of the namespace `app` into the sharded keyspace by an export, and into another namespace by a backup.
fn assert_copies_are_equal(cluster: &TestCluster, expected: &[String]) {
    let (server, location) =
        (cluster.cluster(0), cluster.folder.path().join("backups").to_str().unwrap().to_owned());
    let (lines, mut copy) =
        (succeed(server, &["export", "--namespace", "app"]), in_namespace(cluster, "copy"));
    succeed(server, &["backup", "--to", &location]);
    // The second restore compares what the first has written.
    (0..2).for_each(|_| {
        drop(succeed(server, &["restore", "--from", &location, "--namespace", "app", "--into", "copy"]))
    });
    succeed(server, &["import", &save(cluster, "streams.jsonl", &lines)]);
    assert!(seen(&mut copy) == expected && seen(&mut connect(cluster.plain(0))) == expected);
    assert_same_lines(&succeed(server, &["export"]), &lines);
    let password = crate::harness::namespace_password("copy");
    assert!(succeed(server, &["export", "--user", "copy", "--password", &password]) == lines);
}

#[test]
fn streams_keep_their_groups_in_backups_and_exports() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut pipe = in_namespace(&cluster, "app");
    fill(&mut pipe, 500);
    assert_copies_are_equal(&cluster, &seen(&mut pipe));

    let shown = succeed(cluster.cluster(0), &["get", "short"]);
    assert!(shown.contains("stream, 2 entries") && shown.contains("  3-1  f  v\n"), "{shown}");
    let http = crate::harness::http::Http::connect(cluster.http(0));
    let get = |path: &str| crate::reports::exchange(&http, &format!("GET /v1/{path}"), &[]).json;
    for (key, length) in STREAMS.into_iter().zip([0, 2, 38]) {
        let exported = json(&succeed(cluster.cluster(0), &["export", "--match", key]));
        let read = json(&succeed(cluster.cluster(0), &["get", key, "--raw", "--namespace", "app"]));
        assert_eq!(read["value"], exported[if length == 0 { "value_base64" } else { "value" }]);
        assert_eq!(get(&format!("kv/{key}")), read);
        let preview = get(&format!("keys/key?key={key}&namespace=app"))["values"][0].take();
        assert!(preview["length"] == length && preview["cut"] == (key == "long"), "{preview}");
        assert_eq!(preview["value"][0], read["value"][0]);
    }
    let largest = get("keys/largest?namespace=app")["keys"][0].take();
    assert!(largest["key"] == "long" && largest["type"] == "stream", "{largest}");
}

#[test]
#[ignore = "long: needs redis-server, and moves a stream in parts"]
fn streams_counts_and_places_of_a_redis_arrive_equal() {
    let (ports, test) = (Ports::reserve(), "streams_counts_and_places_of_a_redis_arrive_equal");
    let mut source = RedisServer::source(test, ports.of(0)[0], &["--rdbcompression", "no"]);
    let Some(SourceRedis { address, pipe: redis, .. }) = &mut source else { return };
    fill(redis, 300_000);
    for (key, count) in [("sparse", 20), ("dense", 9_000)] {
        say(redis, &format!("PFADD {key}{}", String::from_iter((0..count).map(|at| format!(" {at}")))));
    }
    say(redis, "GEOADD places 13.4 52.52 berlin 2.35 48.86 paris -74 40.7 york");
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut pipe = in_namespace(&cluster, "app");
    succeed(cluster.cluster(0), &["import", "--from", &format!("redis://{address}"), "--namespace", "app"]);
    for read in [
        "GET dense",
        "PFCOUNT sparse",
        "PFCOUNT dense",
        "GEOSEARCH places FROMMEMBER paris BYRADIUS 900 km ASC WITHDIST WITHHASH",
    ] {
        assert_eq!(say(&mut pipe, read), say(redis, read), "{read}");
    }
    assert_copies_are_equal(&cluster, &seen(redis));
}
