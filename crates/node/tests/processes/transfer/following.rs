//! `import --follow`, `--verify` and `--delete-extra` with sources of different kinds.

use super::{
    FLAGS, assert_same_lines, connect, json, run, say, succeed,
    workload::{assert_equal, fill},
};
use crate::harness::{
    HANG_GUARD, Pipe, Ports, Process, RedisServer, SourceRedis, TestCluster, clockwise, wait_until,
};
use clockwise_wire::resp::Reply;

pub(super) fn start_redis(ports: &Ports, at: usize, flags: &str) -> Option<SourceRedis> {
    RedisServer::source("moving in from Redis", ports.of(at)[0], &Vec::from_iter(flags.split_whitespace()))
}

pub(super) fn follow(cluster: &TestCluster, url: &str, flags: &[&str]) -> Process {
    let (mut command, log) = (clockwise(), format!("follower-{}", fastrand::u64(..)));
    command
        .args(["import", "--follow", "--from", url, "--server", &cluster.cluster(0).to_string()])
        .args(flags);
    Process::start(&mut command, &cluster.folder.path().join(log))
}

/// The lag in the last line, unless the follower is scanning.
pub(super) fn lag_s(follower: &mut Process) -> Option<f32> {
    assert!(follower.is_running(), "{}", follower.err());
    follower.err().lines().last()?.strip_prefix("following: lag ")?.split_once("s,")?.0.parse().ok()
}

pub(super) fn following(cluster: &TestCluster, url: &str, flags: &[&str]) -> Process {
    let mut follower = follow(cluster, url, flags);
    wait_until("the copy is complete", || lag_s(&mut follower).is_some());
    follower
}

pub(super) fn say_all(pipe: &mut Pipe, lines: &str) {
    lines.split(';').for_each(|line| drop(say(pipe, line)));
}

#[track_caller]
pub(super) fn become_equal(cluster: &TestCluster, url: &str, what: &str) {
    wait_until(what, || run(cluster.cluster(0), &["import", "--verify", "--from", url]).code == Some(0));
}

#[test]
#[ignore = "long: needs redis-server"]
fn each_way_of_following_finds_each_kind_of_change() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let ways = [
        "",
        "--rename-command CLIENT hidden --notify-keyspace-events EA",
        "--rename-command CLIENT hidden --notify-keyspace-events KA",
        "--rename-command CLIENT hidden --rename-command INFO secret",
        "--rename-command CLIENT hidden --rename-command CONFIG secret --notify-keyspace-events KAm",
    ];
    for (at, flags) in ways.into_iter().enumerate() {
        let Some(mut redis) = start_redis(&ports, at, flags) else { return };
        let url = format!("redis://{}", redis.address);
        say_all(&mut redis.pipe, "MSET a 1 b:c 2 d 3;XADD s 1-1 f v;RPUSH jobs 1");
        let check = run(
            cluster.cluster(0),
            &["import", "--check", "--json", "--assume-notifications", "--from", &url],
        );
        let way = ["tracking", "notifications", "notifications", "scans", "notifications"][at];
        assert_eq!(json(&check.out)["follow"], way);
        let follower = following(&cluster, &url, if at == 4 { &["--assume-notifications"] } else { &[] });
        for lines in [
            "INCR a;RENAME b:c e;EXPIRE d 9999;LPOP jobs",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g c STREAMS s >",
            "XACK s g 1-1",
            "PERSIST d;MOVE a 5;PEXPIRE e 1",
            "SWAPDB 0 2",
            "FLUSHALL",
        ] {
            say_all(&mut redis.pipe, lines);
            become_equal(&cluster, &url, &format!("{lines} is followed with {flags}"));
        }
        assert_eq!(follower.err().contains("scanned again and again"), at == 3);
        assert_eq!(follower.terminate(), Some(0));
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn differences_are_named_and_only_a_flag_deletes_extra_keys() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    let (url, mut copy) = (format!("redis://{}/3", redis.address), connect(cluster.plain(0)));
    let import = |flag: &str| {
        run(cluster.cluster(0), &["import", "--from", &url, "--db", "0", "--match", "[^o]*", "--json", flag])
    };
    say_all(&mut copy, "MSET same 1 value 2 expiry 1 extra 1 other 1;SADD type 1;SELECT 3;SET elsewhere 1");
    assert!(import("--delete-extra").err.contains("the source has no keys"));
    say_all(&mut redis.pipe, "SELECT 3;MSET same 1 value 1 type 1 missing 1;SET expiry 1 EX 9999");
    let found = json(&import("--verify").out);
    assert!(
        found["different"] == 5
            && found["different_keys"].as_array().unwrap().iter().all(|it| it["key"] == it["reason"]),
        "{found}"
    );
    assert!(import("--quiet").err.contains("--delete-extra"));
    let follower = following(&cluster, &url, &["--db", "0"]);
    wait_until("the follower warns", || follower.err().contains("only the cluster has: 2"));
    assert_eq!(follower.terminate(), Some(0));
    assert_eq!(json(&import("--delete-extra").out)["deleted"], 1);
    assert_eq!(import("--verify").code, Some(0));
    assert_eq!(succeed(cluster.cluster(0), &["export"]).lines().count(), 7);
}

#[test]
#[ignore = "long: needs redis-server"]
fn the_copy_outlives_a_source_that_restarts_empty() {
    for flags in ["", "--rename-command INFO secret"] {
        let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
        let Some(mut redis) = start_redis(&ports, 0, flags) else { return };
        fill(&mut redis.pipe, 50);
        let mut follower = following(&cluster, &format!("redis://{}", redis.address), &[]);
        drop(redis);
        let _empty = start_redis(&ports, 0, flags);
        assert!(
            follower.wait(HANG_GUARD).code() == Some(1) && follower.err().contains("0 keys instead of 50"),
            "{}",
            follower.err()
        );
        assert_eq!(succeed(cluster.cluster(0), &["export"]).lines().count(), 50);
    }
}

#[test]
#[ignore = "long: needs redis-server, and waits for a timeout"]
fn late_writes_of_a_stalled_server_are_replaced() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(3, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    let set_all = |pipe: &mut Pipe, value: u8| {
        say(pipe, &(0..30).fold("MSET".to_owned(), |line, at| format!("{line} {} {value}", at * 8)))
    };
    set_all(&mut redis.pipe, 0);
    let (follower, mut copy) =
        (following(&cluster, &format!("redis://{}", redis.address), &[]), connect(cluster.plain(0)));
    cluster.process(1).signal("-STOP");
    for value in [1, 2] {
        set_all(&mut redis.pipe, value);
        wait_until("the other servers take the writes", || {
            (0..30)
                .all(|at| say(&mut copy, &format!("GET {}", at * 8)) == Reply::Bulk(value.to_string().into()))
        });
    }
    cluster.process(1).signal("-CONT");
    assert_eq!(follower.terminate(), Some(0));
    assert_eq!(assert_equal(&mut redis.pipe, &mut copy), 30);
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_redis_cluster_is_followed_while_a_slot_moves() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let start = |at: usize| {
        start_redis(&ports, at, &format!("--cluster-enabled yes --cluster-port {}", ports.of(at)[3].port()))
    };
    let (Some(mut low), Some(mut high)) = (start(0), start(1)) else { return };
    say(&mut high.pipe, "CLUSTER ADDSLOTSRANGE 8192 16383");
    say_all(
        &mut low.pipe,
        &format!(
            "CLUSTER ADDSLOTSRANGE 0 8191;CLUSTER MEET 127.0.0.1 {} {}",
            high.address.port(),
            ports.of(1)[3].port()
        ),
    );
    let [low_id, high_id] = [&mut low, &mut high].map(|redis| {
        wait_until("the Redis Cluster is up", || {
            say(&mut redis.pipe, "CLUSTER INFO").as_bytes().unwrap().starts_with(b"cluster_state:ok")
        });
        String::from_utf8_lossy(say(&mut redis.pipe, "CLUSTER MYID").as_bytes().unwrap()).into_owned()
    });
    say(&mut low.pipe, "ACL SETUSER blind on >sesame ~* +@read +select");
    let refused =
        run(cluster.cluster(0), &["import", "--from", &format!("redis://blind:sesame@{}", low.address)]);
    refused.assert_err(1, "cluster|slots");
    let url = format!("redis://{}", low.address);
    let follower = following(&cluster, &url, &[]);
    say(&mut low.pipe, "SET bar 1");
    say(&mut high.pipe, "SET foo 1");
    become_equal(&cluster, &url, "both masters are followed");
    say(&mut high.pipe, &format!("CLUSTER SETSLOT 5061 IMPORTING {low_id}"));
    say_all(
        &mut low.pipe,
        &format!(
            "CLUSTER SETSLOT 5061 MIGRATING {high_id};MIGRATE 127.0.0.1 {} bar 0 9000",
            high.address.port()
        ),
    );
    say_all(&mut high.pipe, &format!("CLUSTER SETSLOT 5061 NODE {high_id};INCR bar;DEL foo"));
    say(&mut low.pipe, &format!("CLUSTER SETSLOT 5061 NODE {high_id}"));
    assert_eq!(follower.terminate(), Some(0));
    assert_same_lines(&succeed(cluster.cluster(0), &["export"]), &super::plain_line("bar", "2"));
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_source_without_dump_and_info_is_copied_although_it_drops_connections() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "--rename-command DUMP hidden --rename-command INFO secret")
    else {
        return;
    };
    fill(&mut redis.pipe, 8);
    (1..=40).for_each(|at| drop(say(&mut redis.pipe, &format!("SETRANGE {} 200000 x", at * 8))));
    let import = super::spawn(
        cluster.cluster(0),
        &["import", "--from", &format!("redis://{}", redis.address), "--pace", "2MiB"],
    );
    let mut copy = connect(cluster.plain(0));
    wait_until("the copy has begun", || say(&mut copy, "RANDOMKEY") != Reply::Null);
    assert_eq!(say(&mut redis.pipe, "CLIENT KILL TYPE normal"), Reply::Integer(1));
    let done = super::end_with(import, "");
    assert!(
        done.code == Some(3)
            && done.out.contains("\"7\" of database 0: it needs DUMP")
            && done.out.contains("Imported 47 keys"),
        "{done:?}"
    );
    say(&mut redis.pipe, "DEL 7");
    assert_equal(&mut redis.pipe, &mut copy);
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_lost_right_deletes_no_copy() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    say_all(&mut redis.pipe, "SET a 1;ACL SETUSER mover on >sesame ~* &* +@all -ping");
    let follower = following(&cluster, &format!("redis://mover:sesame@{}", redis.address), &[]);
    say(&mut redis.pipe, "ACL SETUSER mover resetkeys");
    assert_eq!(follower.terminate(), Some(3));
    assert_eq!(succeed(cluster.cluster(0), &["export"]), super::plain_line("a", "1"));
}
