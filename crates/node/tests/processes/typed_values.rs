//! Collections keep their type on every way between servers and disks, and wait for the end of an upgrade.

use super::harness::{TestCluster, eventually, finish, is_error, ok};
use clockwise_core::{
    records::slot::Slot,
    requests::snapshot::{SnapshotQuery, SnapshotQuestion},
};
use clockwise_store::{RealDisk, meta};
use clockwise_wire::resp::Reply;
use std::{fs, time::Duration};

const KEYS: usize = 80;

/// The command that writes a key, and the one that reads back `value`.
fn commands<'a>(number: usize, key: &'a str, value: &'a str) -> [Vec<&'a str>; 2] {
    match number % 4 {
        0 => [vec!["HSET", key, "field", value], vec!["HGET", key, "field"]],
        1 => [vec!["SADD", key, value], vec!["SRANDMEMBER", key]],
        2 => [vec!["ZADD", key, "1.5", value], vec!["ZRANDMEMBER", key]],
        _ => [vec!["RPUSH", key, value], vec!["LINDEX", key, "0"]],
    }
}

fn write_all(cluster: &TestCluster, server: usize) {
    for number in 0..KEYS {
        let (key, value) = (format!("key-{number}"), format!("value-{number}"));
        assert_eq!(
            cluster.call_when_able(server, &commands(number, &key, &value)[0]),
            Reply::Integer(1),
            "{key}"
        );
    }
}

/// Whether a server has all keys at R = 1.
fn has_all(cluster: &TestCluster, server: usize) -> bool {
    let mut pipe = cluster.pipe(server);
    assert_eq!(
        pipe.call(&[b"CW.SESSION", b"R", b"1"]).map(|reply| matches!(reply, Reply::Error(_))).ok(),
        Some(false)
    );
    (0..KEYS).all(|number| {
        let (key, value) = (format!("key-{number}"), format!("value-{number}"));
        let read: Vec<&[u8]> = commands(number, &key, &value)[1].iter().map(|word| word.as_bytes()).collect();
        pipe.call(&read).unwrap() == Reply::Bulk(value.clone().into())
    })
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn missed_writes_a_rebuild_and_a_crash_keep_the_types() {
    let mut cluster = TestCluster::ready(3, &[]);
    cluster.kill(2);
    write_all(&cluster, 0);
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    eventually("the missed writes have arrived", Duration::from_secs(60), || has_all(&cluster, 2));

    cluster.kill(1);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    let (data, server) = (cluster.data(1), cluster.cluster(0).to_string());
    finish(["rejoin", "s2", "--data", &data.to_string_lossy(), "--server", &server]).assert_ok();
    cluster.start(1, &[]);
    cluster.wait_until_all_meet();
    let left = |name| cluster.metric_with(1, "clockwise_fill{", name);
    eventually("all slots are filled", Duration::from_secs(60), || {
        left("slots_filling") + left("slots_salvaging") == 0.0
    });

    (0..3).for_each(|server| cluster.kill(server));
    (1..3).for_each(|server| cluster.start(server, &[]));
    cluster.wait_until_ready();
    for server in 1..3 {
        eventually("each copy has its type", Duration::from_secs(30), || has_all(&cluster, server));
    }
    assert!(is_error(&cluster.call(1, &["GET", "key-0"]), "WRONGTYPE"));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn without_consensus_the_types_stay_too() {
    let cluster = TestCluster::ready(4, &["--rmw", "available"]);
    write_all(&cluster, 0);
    for server in 0..4 {
        eventually("each copy has its type", Duration::from_secs(30), || has_all(&cluster, server));
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn collections_wait_until_every_member_has_been_seen_upgraded() {
    let mut cluster = TestCluster::ready(3, &[]);
    for server in 0..3 {
        cluster.stop(server);
        meta::save(&RealDisk::open(&cluster.data(server)).unwrap(), "format", b"clockwise 2").unwrap();
    }
    // The third server may still run the older program.
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(0, &["SET", "string", "1"]), ok());
    let refused: [&[&str]; 6] = [
        &["CONFIG", "SET", "maxmemory-policy", "allkeys-lrm"],
        &["HSET", "k", "f", "v"],
        &["LRANGE", "k", "0", "-1"],
        &["SORT", "k"],
        &["BLPOP", "k", "0"],
        &["PUBLISH", "channel", "text"],
    ];
    for command in refused {
        let reply = cluster.call(0, command);
        assert!(is_error(&reply, "TRYAGAIN the upgrade is not finished"), "{command:?}: {reply:?}");
    }
    let publish = "return redis.call('PUBLISH', 'channel', 'text')";
    for script in ["return redis.call('SADD', KEYS[1], 1)", publish] {
        let mut reply = Reply::Null;
        eventually("enough servers answer", Duration::from_secs(10), || {
            reply = cluster.call(0, &["EVAL", script, "1", "k"]);
            !is_error(&reply, "TRYAGAIN NOQUORUM")
        });
        assert!(is_error(&reply, "TRYAGAIN the upgrade is not finished"), "{reply:?}");
    }
    let script = cluster.call(0, &["EVAL", publish, "0"]);
    assert!(is_error(&script, "TRYAGAIN the upgrade is not finished"), "{script:?}");
    let mut pipe = cluster.pipe(0);
    pipe.send(&[vec![b"MULTI"], vec![b"INCR", b"string"], vec![b"SADD", b"k", b"1"], vec![b"EXEC"]]).unwrap();
    let last = (0..4).map(|_| pipe.receive().unwrap()).last().unwrap();
    assert!(is_error(&last, "EXECABORT"), "{last:?}");
    assert_eq!(
        cluster.call(0, &["MGET", "string", "k"]),
        Reply::Array(vec![Reply::Bulk("1".into()), Reply::Null])
    );
    assert!(fs::read(cluster.data(0).join("format")).unwrap().ends_with(b"clockwise 2"));

    cluster.start(2, &[]);
    eventually("collections work", Duration::from_secs(30), || {
        cluster.call(0, &["HSET", "k", "f", "v"]) == Reply::Integer(1)
    });
    eventually("the newest format", Duration::from_secs(30), || {
        (0..3).all(|server| fs::read(cluster.data(server).join("format")).unwrap().ends_with(b"clockwise 6"))
    });

    // A restart while a member is down takes nothing away.
    cluster.stop(2);
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(0, &["HSET", "k", "g", "v"]), Reply::Integer(1));
}

/// Rule R79.
#[test]
fn a_new_cluster_has_the_newest_format_and_keeps_its_level_when_two_restart_without_the_third() {
    let mut cluster = TestCluster::planned(3, 1, &[]);
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    for server in 0..3 {
        cluster.stop(server);
        assert!(fs::read(cluster.data(server).join("format")).unwrap().ends_with(b"clockwise 6"));
    }
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(0, &["INCR", "k"]), Reply::Integer(1));
    let hold = SnapshotQuery { cell: Slot::FIRST, id: 1, question: SnapshotQuestion::Hold(50) }.encode();
    eventually("a query that needs all members at V11 is answered", Duration::from_secs(30), || {
        matches!(cluster.pipe(0).call(&[b"CW.SNAPSHOT", &hold]).unwrap(), Reply::Bulk(_))
    });
}
