//! A whole move from a Redis under writes, and back.

use super::{
    FLAGS, connect,
    following::{follow, lag_s, start_redis},
    run, say, succeed,
    workload::{Application, assert_equal, fill},
};
use crate::{
    harness::{
        HANG_GUARD, Ports, Process, TestCluster, add_namespace, clockwise, eventually, finish, wait_until,
    },
    tutorial::{Example, examples, shows},
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const PAGE: &str = include_str!("../../../../../docs/operate/move.md");

#[test]
#[ignore = "long: needs redis-server"]
fn the_page_on_moving_works_as_written() {
    let ports = Ports::reserve();
    let (Some(mut cache), Some(mut spare)) = (start_redis(&ports, 0, ""), start_redis(&ports, 1, "")) else {
        return;
    };
    let cluster = TestCluster::ready(3, &FLAGS);
    // The cluster takes namespaces once its servers know each other's versions.
    add_namespace(cluster.plain(0), "other");
    fill(&mut cache.pipe, 500);
    let addresses =
        [("cache:6379", cache.address), ("spare:6379", spare.address), ("db1:7001", cluster.cluster(0))];
    let mut follower = None;
    let mut read = |part: &str| {
        for Example { command, shown } in examples(part) {
            let command = addresses
                .iter()
                .fold(command.to_owned(), |line, (name, real)| line.replace(name, &real.to_string()));
            let words = command.split(' ').skip(1);
            if command.contains("--follow") {
                let process = follower
                    .insert(Process::start(clockwise().args(words), &cluster.folder.path().join("follower")));
                wait_until("the lag is shown", || shows(&shown, &process.err(), &mut Default::default()));
            } else {
                let done = finish(words);
                assert!(
                    done.code == Some(0) && shows(&shown, &done.out, &mut Default::default()),
                    "{command}: {done:?}"
                );
            }
        }
        follower.take()
    };
    let (before, after) = PAGE.split_once("## 4. Switch").unwrap();
    let follower = read(before).unwrap();
    let application = Application::start(cache.address, 500);
    sleep(Duration::from_secs(1));
    assert!(application.stop() > 0);
    assert_eq!(follower.terminate(), Some(0));
    read(after);
    assert!(assert_equal(&mut cache.pipe, &mut spare.pipe) > 300);
}

/// Returns the time from the last write until the follower has ended.
fn move_with_failures(keys: usize, flags: &[&str], in_namespace: bool) -> Option<Duration> {
    let (ports, limit) = (Ports::reserve(), HANG_GUARD + Duration::from_millis(keys as u64));
    let (mut redis, mut spare) = (start_redis(&ports, 0, "")?, start_redis(&ports, 1, "")?);
    let mut cluster = TestCluster::ready(4, flags);
    let (server, mut copy) = (cluster.cluster(0), connect(cluster.plain(0)));
    let keyspace: &[&str] = if in_namespace { &["--namespace", "shop"] } else { &[] };
    if in_namespace {
        add_namespace(cluster.plain(0), "shop");
        say(&mut copy, "CW.NAMESPACE USE shop");
    }
    fill(&mut redis.pipe, keys);
    say(
        &mut redis.pipe,
        "ACL SETUSER mover on >sesame ~* &__redis__:invalidate +@read +info +select +client|id +client|tracking +subscribe +ping",
    );
    let (url, began) = (format!("redis://mover:sesame@{}", redis.address), Instant::now());
    let note = |what: &str| eprintln!("{:.1?}: {what}", began.elapsed());
    let application = Application::start(redis.address, keys);
    let mut follower = follow(&cluster, &url, keyspace);
    sleep(Duration::from_secs(1) + Duration::from_micros(10 * keys as u64));
    cluster.kill(1);
    eventually("the copy is complete", limit, || lag_s(&mut follower).is_some());
    note("copied");
    say(&mut redis.pipe, "CLIENT KILL USER mover");
    let cut_at = Instant::now();
    eventually("the follower has caught up", limit, || {
        lag_s(&mut follower).is_some_and(|lag| lag + 2.0 < cut_at.elapsed().as_secs_f32())
    });
    note(&format!(
        "caught up; {} writes; the follower has {} MiB",
        application.stop(),
        follower.memory_bytes() >> 20
    ));
    let stopped_at = Instant::now();
    follower.signal("-INT");
    assert!(follower.wait(limit).success(), "{}", follower.err());
    let pause = stopped_at.elapsed();
    note(&format!("ended after {pause:?}"));
    note(&format!("{} keys are equal", assert_equal(&mut redis.pipe, &mut copy)));
    succeed(server, &[&["export", "--to", &format!("redis://{}", spare.address)], keyspace].concat());
    note("exported");
    note(&format!("{} keys are back", assert_equal(&mut redis.pipe, &mut spare.pipe)));
    say(&mut copy, "HSET 1001 planted 1");
    let verified = run(server, &[&["import", "--verify", "--from", &url], keyspace].concat());
    assert!(
        verified.code == Some(3)
            && verified.out.starts_with("Different key \"1001\"")
            && verified.out.contains("Found 1 difference,"),
        "{verified:?}"
    );
    note("verified");
    Some(pause)
}

#[test]
#[ignore = "long: needs redis-server"]
fn keys_move_under_writes_and_failures_and_go_back() {
    for in_namespace in [false, true] {
        move_with_failures(2_000, &FLAGS, in_namespace);
    }
}

#[test]
#[ignore = "by hand: needs a release build in CLOCKWISE_TEST_BINARY; CLOCKWISE_TEST_NAMESPACE moves into a namespace"]
fn by_hand_a_million_keys_move_with_a_pause_of_seconds() {
    let pause = move_with_failures(1_000_000, &[], std::env::var_os("CLOCKWISE_TEST_NAMESPACE").is_some());
    assert!(pause.unwrap() < Duration::from_secs(5));
}
