//! Collections keep their type on every way between servers and disks.

use super::harness::{TestCluster, eventually, finish, is_error};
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
