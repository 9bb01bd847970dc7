//! A follower ends with 0 only if the copy is whole. It keeps its pace, and keeps copies that are newer than the source.

use super::{
    following::{become_equal, following, lag_s, say_all, start_redis},
    full_sources::info,
    workload::{assert_equal, fill},
    *,
};
use crate::harness::{HANG_GUARD, Ports, Process, SourceRedis, wait_until};
use std::{process::Command, thread::sleep, time::Instant};

fn url(redis: &SourceRedis) -> String {
    format!("redis://{}", redis.address)
}

#[track_caller]
fn assert_ends(mut follower: Process, code: i32, text: &str) {
    let (status, said) = (follower.wait(HANG_GUARD), follower.out() + &follower.err());
    assert!(status.code() == Some(code) && said.contains(text), "{status}: {said}");
}

#[track_caller]
fn assert_stops(follower: Process, code: i32, text: &str) {
    follower.signal("-TERM");
    assert_ends(follower, code, text);
}

#[test]
#[ignore = "long: needs redis-server"]
fn neither_a_hangup_nor_a_stop_under_writes_is_a_success() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    let hang_up = |handling: &str| {
        let mut command = Command::new("env");
        command.arg(format!("--{handling}-signal=HUP")).arg(clockwise().get_program());
        command.args([
            "import",
            "--follow",
            "--from",
            &url(&redis),
            "--server",
            &cluster.cluster(0).to_string(),
        ]);
        let mut follower = Process::start(&mut command, &cluster.folder.path().join(handling));
        wait_until("the copy is complete", || lag_s(&mut follower).is_some());
        follower.signal("-HUP");
        follower
    };
    assert_ends(hang_up("default"), 1, "nohup. Followed the writes up to 20");
    let mut follower = hang_up("ignore");
    say(&mut redis.pipe, "INCR orders");
    become_equal(&cluster, &url(&redis), "the follower goes on");
    follower.signal("-TERM");
    while follower.is_running() {
        say(&mut redis.pipe, "INCR orders");
        sleep(Duration::from_millis(700));
    }
    assert_ends(follower, 3, "still gets writes");
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_source_that_is_set_back_changes_no_copy_unasked() {
    for (lost, flag, code, kept) in [
        ("PING", "--json", 0, "a b c"),
        ("APPEND a x", "--json", 1, "ax b c"),
        ("SET d d", "--delete-extra", 1, "a b c d"),
        ("DEL b", "--json", 1, "a c"),
        ("APPEND a x", "--accept-restart", 0, "a b c"),
    ] {
        let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
        let flags = format!("--dir {}", cluster.folder.path().display());
        let Some(mut redis) = start_redis(&ports, 0, &flags) else { return };
        say_all(&mut redis.pipe, "MSET a a b b c c;SAVE");
        let follower = following(&cluster, &url(&redis), &[flag]);
        say(&mut redis.pipe, lost);
        become_equal(&cluster, &url(&redis), lost);
        drop(redis);
        let _restarted = start_redis(&ports, 0, &flags);
        if code == 0 {
            assert_stops(follower, 0, "restarted")
        } else {
            assert_ends(follower, 1, "--accept-restart")
        }
        let values = crate::harness::Client::connect(cluster.plain(0)).text("MGET a b c d");
        assert_eq!(values.replace(" (nil)", ""), kept);
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_successor_with_all_writes_is_followed_under_writes() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let start = |at| start_redis(&ports, at, "--repl-diskless-sync-delay 0");
    let (Some(mut master), Some(mut replica)) = (start(0), start(1)) else { return };
    let (url, port) = (url(&master), master.address.port());
    let follower = following(&cluster, &url, &[]);
    say(&mut replica.pipe, &format!("REPLICAOF 127.0.0.1 {port}"));
    say_all(&mut master.pipe, "WAIT 1 0;INCR a;WAIT 1 0");
    become_equal(&cluster, &url, "the master is followed");
    wait_until("the replica has all", || {
        info(&mut master.pipe, "master_repl_offset") == info(&mut replica.pipe, "master_repl_offset")
    });
    drop(master);
    say_all(&mut replica.pipe, &format!("REPLICAOF NO ONE;INCR a;CONFIG SET port {port}"));
    assert_stops(follower, 0, "It has all writes");
    assert_eq!(succeed(cluster.cluster(0), &["export"]), plain_line("a", "2"));
}

#[test]
#[ignore = "long: needs redis-server"]
fn lost_copies_are_written_again_and_changed_ones_are_named() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    fill(&mut redis.pipe, 100);
    let (follower, mut copy) = (following(&cluster, &url(&redis), &[]), connect(cluster.plain(0)));
    say(&mut copy, "FLUSHALL");
    wait_until("the keys are back", || say(&mut copy, "DBSIZE") == Reply::Integer(100));
    say(&mut copy, "RENAME 8 other");
    assert_stops(follower, 0, "has lost: 1.");
    say(&mut copy, "DEL other");
    assert_eq!(assert_equal(&mut redis.pipe, &mut copy), 100);

    let follower = following(&cluster, &url(&redis), &["--json"]);
    say_all(&mut copy, "SET 8 newer;LPOP 2;EXPIRE 1 999");
    assert_stops(follower, 3, "\"changed\":3");
    assert_eq!(say(&mut copy, "GET 8"), Reply::Bulk("newer".into()));
}

#[test]
#[ignore = "long: needs redis-server"]
fn only_keys_that_are_still_skipped_count() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "--databases 17") else { return };
    say_all(&mut redis.pipe, "SETRANGE long 9000000 x;SELECT 16;SET beyond 1");
    let follower = following(&cluster, &url(&redis), &["--json"]);
    assert_eq!(follower.out().matches("reason").count(), 2);
    say_all(&mut redis.pipe, "DEL beyond;SELECT 0;SET long short");
    assert_stops(follower, 0, "\"skipped\":0");
}

#[test]
#[ignore = "long: needs redis-server"]
fn wrongly_assumed_notifications_lose_no_write() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) =
        start_redis(&ports, 0, "--rename-command CLIENT hidden --rename-command CONFIG secret")
    else {
        return;
    };
    let follower = following(&cluster, &url(&redis), &["--assume-notifications"]);
    say(&mut redis.pipe, "SET a 1");
    assert_stops(follower, 0, "Imported 1 key");
}

#[test]
#[ignore = "long: needs redis-server"]
fn reads_that_lead_to_no_write_keep_the_pace() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "--rename-command CLIENT hidden") else { return };
    (0..50).for_each(|at| drop(say(&mut redis.pipe, &format!("SETRANGE {at} 20000 x"))));
    let url = url(&redis);
    for flag in ["--check", "--verify", "--follow"] {
        let (began, before) = (Instant::now(), info(&mut redis.pipe, "total_net_output_bytes"));
        let mut command = spawn(cluster.cluster(0), &["import", "--from", &url, "--pace", "1MB", flag]);
        let mut sent = 0;
        while sent < 4_000_000 && command.try_wait().unwrap().is_none() {
            sleep(Duration::from_millis(200));
            sent = info(&mut redis.pipe, "total_net_output_bytes") - before;
        }
        command.kill().and_then(|()| command.wait()).unwrap();
        let allowed = 300_000 + 1_100 * began.elapsed().as_millis() as u64;
        assert!((1_000_000..allowed).contains(&sent), "{flag}: {sent} bytes, not {allowed}");
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_forbidden_command_is_told_from_a_forbidden_key() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    say_all(&mut redis.pipe, "SET a 1;HSET h f v");
    say(&mut connect(cluster.plain(0)), "SET extra 1");
    for (rules, flag, code, text) in [
        ("~* -get", "--quiet", 1, "NOPERM"),
        ("~* -type", "--quiet", 1, "NOPERM"),
        ("~a", "--quiet", 3, "Skipped 1 key"),
        ("%W~*", "--quiet", 3, "Skipped 2 keys"),
        ("~* -dump", "--quiet", 0, "Imported 2 keys"),
        ("~* -exists", "--verify", 3, "only the cluster has it"),
    ] {
        say(&mut redis.pipe, &format!("ACL SETUSER mover reset on >sesame +@all {rules}"));
        let done = run(
            cluster.cluster(0),
            &["import", flag, "--from", &url(&redis).replace("//", "//mover:sesame@")],
        );
        assert!(done.code == Some(code) && format!("{done:?}").contains(text), "{rules}: {done:?}");
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn every_value_is_read_back_and_only_changed_ones_in_the_pause() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    crate::harness::add_namespace(cluster.plain(0), "app");
    fill(&mut redis.pipe, 100);
    let item = "x".repeat(30_000);
    for at in 1..=300 {
        say_all(&mut redis.pipe, &format!("RPUSH jobs {item};XADD events {at} f {item}"));
    }
    say_all(&mut redis.pipe, "SETRANGE long 300000 x;XGROUP CREATE events g 0");
    let rehearsal =
        "LSET jobs 150 done;SETRANGE long 7 y;SET 8 9;XREADGROUP GROUP g c COUNT 1 STREAMS events >";
    for (keyspace, commands, code, text) in [
        (&[][..], rehearsal.to_owned(), 3, "\"changed\":4"),
        (&["--namespace", "app"], format!("CW.NAMESPACE USE app;{rehearsal}"), 3, "\"changed\":4"),
        (&["--delete-extra", "--match", "8*"], "SET 8 8;SET 8:new 1".to_owned(), 3, "\"extra\":1"),
        (&["--match", "8*"], "SET 8 8".to_owned(), 0, "\"changed\":0"),
        // Any read in the pause would fail.
        (&["--namespace", "app"], "ACL SETUSER default -cw.dump".to_owned(), 0, "\"changed\":0"),
    ] {
        let follower = following(&cluster, &url(&redis), &[keyspace, &["--json"]].concat());
        wait_until("the copy is read back", || follower.err().contains("keys written\n"));
        say_all(&mut connect(cluster.plain(0)), &commands);
        assert_stops(follower, code, text);
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn keys_beyond_the_ledger_are_compared_with_the_source() {
    use clockwise_transfer::{
        Cluster, Progress, Writer,
        follow::{Mirror, MirrorOptions},
        redis::{RedisSource, SourceOptions},
    };
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    let target = Cluster::connect(&cluster.cluster(0).to_string(), &Default::default()).unwrap();
    let options = MirrorOptions { follows: true, deletes_extra: true, accepts_restart: false };
    for (rehearsal, changed) in [("PING", 0), ("SET first 2;SELECT 1;SET a 2;DEL b;SET new 1", 4)] {
        say_all(&mut redis.pipe, "FLUSHALL;SELECT 0;SET first 1");
        let all = SourceOptions {
            database: None,
            moved_to: None,
            pattern: None,
            string_bytes: clockwise_transfer::string_bytes(false),
            limits: Default::default(),
            assumes_notifications: false,
            patience: clockwise_transfer::cluster::PATIENCE,
        };
        let source = RedisSource::connect(&redis.address.to_string(), Default::default(), all).unwrap();
        let (writer, progress) = (Writer::new(&target, Default::default()), Progress::default());
        let mut skip = |_| Ok(());
        let mut mirror = Mirror::start(&source, &target, writer, options, &progress, &mut skip)
            .unwrap()
            .with_ledger_keys(1);
        // The later keys are in a database that was empty at the start.
        for writes in ["PING", "SELECT 1;MSET a 1 b 1 c 1"] {
            say_all(&mut redis.pipe, writes);
            let written_at = Some(Instant::now());
            wait_until("the keys are copied", || {
                mirror.step().unwrap();
                progress.view().current_at > written_at
            });
        }
        say_all(&mut connect(cluster.plain(0)), rehearsal);
        let result = mirror.finish().unwrap();
        assert_eq!((result.changed, result.is_doubtful), (changed, false), "{:?}", progress.warnings());
    }
}
