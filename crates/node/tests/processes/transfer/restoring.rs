//! What the exit codes of `backup` and `restore` promise, and which backups stay.

use super::{
    only_missing::{
        Interference::{After, Answer, Before},
        run_relayed,
    },
    *,
};
use crate::harness::{self, Client, add_namespace, namespace_client};
use std::time::Instant;

/// Returns the location and the id.
pub(super) fn back_up(cluster: &TestCluster, more: &[&str]) -> (String, String) {
    let location = cluster.folder.path().join("backups").to_str().unwrap().to_owned();
    let made = json(&succeed(cluster.cluster(0), &[&["backup", "--to", &location, "--json"], more].concat()));
    (location, made["id"].as_str().unwrap().to_owned())
}

pub(super) fn send(cluster: &TestCluster, commands: &str) -> String {
    harness::run(&mut Client::connect(cluster.plain(0)), commands)
}

#[track_caller]
pub(super) fn assert_ends(done: Finished, code: i32, said: &str) {
    assert!(done.code == Some(code) && (done.err.contains(said) || done.out.contains(said)), "{done:?}");
}

#[test]
fn a_removed_namespace_keeps_its_backup_and_returns_with_its_settings() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let key = ["--key-file", &save(&cluster, "key", "0123456789abcdef0123456789abcdef")];
    harness::run(
        &mut add_namespace(cluster.plain(0), "shop"),
        "SET k v; CONFIG SET notify-keyspace-events Ex",
    );
    send(&cluster, "MSET a 1 b 2 c 3");
    let (location, id) = back_up(&cluster, &key);
    send(&cluster, "CW.NAMESPACE REMOVE shop");
    back_up(&cluster, &[key[0], key[1], "--full"]);
    let prune = ["backups", "prune", &location, "--keep-daily", "0"];
    assert_ends(finish(prune), 0, "2 stay");
    assert_ends(finish(["backups", "list", &location]), 0, "1, named with --key-file");
    assert_ends(finish(["backups", "list", &location, key[0], key[1]]), 0, "shop");
    let restore = ["restore", "--from", &location, key[0], key[1], "--namespace", "shop", "--with-users"];
    assert_ends(run(cluster.cluster(0), &restore), 1, &format!("has it, restore with --id {id}"));
    succeed(cluster.cluster(0), &[&restore[..], &["--id", &id]].concat());
    assert!(
        namespace_client(cluster.plain(0), "shop").text("CONFIG GET notify-keyspace-events").ends_with("xE")
    );
    assert_ends(finish([&prune[..], &["--accept-fewer-keys"]].concat()), 0, "1 stay");
}

#[test]
fn an_unknown_error_fails_a_backup() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let words = ["backup", "--to", &back_up(&cluster, &[]).0];
    let strange = || ("CW.SNAPSHOT", Answer("-ERR strange\r\n"));
    // The first 16 requests are for the joint snapshots.
    let separate = (0..16).map(|_| ("CW.SNAPSHOT", Answer("-ERR syntax error\r\n"))).chain([strange()]);
    for planned in [vec![strange()], separate.collect()] {
        assert_ends(run_relayed(&cluster, &words, planned), 1, "no backup was made: ERR strange");
    }
}

#[test]
fn a_restore_yields_to_clients_and_notices_flushes_and_evictions() {
    let cluster = TestCluster::ready(1, &FLAGS);
    send(&cluster, "MSET k old a old; CW.SET causal old");
    let words = ["restore", "--from", &back_up(&cluster, &[]).0];
    let restore = |planned| {
        send(&cluster, "FLUSHALL");
        run_relayed(&cluster, &words, planned)
    };
    assert_ends(restore(vec![("CW.DUMP", Before("SET k new; SET causal new"))]), 3, "left out 2 keys");
    assert_eq!(send(&cluster, "MGET k causal"), "new new");
    let racing = vec![("CW.DUMP", Before("SET k new")), ("SET a", Before("SET a new"))];
    assert_ends(restore(racing), 3, "left out 2 keys");
    assert_eq!(send(&cluster, "MGET k a"), "new new");
    assert_ends(restore(vec![("SET k", After("FLUSHALL"))]), 1, "deleted meanwhile, by FLUSHALL");
    assert_ends(restore(vec![("EXISTS", Before("DEL k a causal"))]), 1, "deleted meanwhile, in database 0");
    let drained =
        vec![("CW.STATUS HISTORY", Before("PING")), ("CW.STATUS HISTORY", Before("DEL k a causal"))];
    assert_ends(run_relayed(&cluster, &[&words[..], &["--only-missing"]].concat(), drained), 0, "Restored");
    let evicting = vec![("INFO stats", Before("PING")), ("INFO stats", Answer("$14\r\nevicted_keys:7\r\n"))];
    assert_ends(restore(evicting), 1, "--allow-eviction");
    assert_ends(restore(vec![("SET k", After("SELECT 3; FLUSHDB"))]), 0, "Restored 3 keys");
    assert_ends(run(cluster.cluster(0), &words), 0, "Restored 3 keys");
}

#[test]
#[ignore = "long: waits for the counters of evictions"]
fn a_restore_evicts_from_a_cache_only_if_asked() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (mut cache, value) = (add_namespace(cluster.plain(0), "cache"), "v".repeat(60_000));
    send(&cluster, "CW.NAMESPACE SET cache MAXBYTES 100000 EVICTION all");
    cache.say(&format!("SET old {value}"));
    let words = ["restore", "--from", &back_up(&cluster, &[]).0, "--namespace", "cache"];
    let restore = |more: &[&str]| run(cluster.cluster(0), &[&words, more].concat());
    assert_ends(restore(&["--merge"]), 0, "Restored 1 key");
    cache.say(&format!("SET new {value}"));
    for mode in ["--merge", "--only-missing"] {
        assert_ends(restore(&[mode]), 1, "does not fit into namespace cache");
        assert_eq!(cache.text("KEYS *"), "new");
    }
    assert_ends(restore(&["--merge", "--allow-eviction"]), 3, "evicted meanwhile");
    assert_eq!(cache.text("DEL old"), "1");
    let filling = vec![("SET old", Before("CW.NAMESPACE USE cache; SETRANGE new 60000 v"))];
    assert_ends(run_relayed(&cluster, &words, filling), 1, "keys are evicted");
    send(&cluster, "CW.NAMESPACE SET cache MAXBYTES 50000");
    assert_ends(restore(&["--replace"]), 1, "does not fit");
}

#[test]
#[ignore = "long: reads a stopwatch"]
fn keys_that_are_only_read_count_for_the_pace() {
    let cluster = TestCluster::ready(1, &FLAGS);
    send(&cluster, "SETRANGE k 220000 v");
    for words in [&["export"][..], &["restore", "--only-missing", "--from", &back_up(&cluster, &[]).0]] {
        let began = Instant::now();
        succeed(cluster.cluster(0), &[words, &["--match", "other", "--pace", "100KiB"]].concat());
        assert!(began.elapsed() > Duration::from_secs(2), "{words:?}");
    }
}
