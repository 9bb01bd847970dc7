//! What the exit codes of `backup` and `restore` promise, and which backups stay.

use super::{
    only_missing::{
        Interference::{After, Answer, Before, LoseReply},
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
    finish(prune).assert_says(0, "2 stay");
    finish(["backups", "list", &location]).assert_says(0, "1, named with --key-file");
    finish(["backups", "list", &location, key[0], key[1]]).assert_says(0, "shop");
    let restore = ["restore", "--from", &location, key[0], key[1], "--namespace", "shop", "--with-users"];
    run(cluster.cluster(0), &restore).assert_says(1, &format!("has it, restore with --id {id}"));
    succeed(cluster.cluster(0), &[&restore[..], &["--id", &id]].concat());
    assert!(
        namespace_client(cluster.plain(0), "shop").text("CONFIG GET notify-keyspace-events").ends_with("xE")
    );
    finish([&prune[..], &["--accept-fewer-keys"]].concat()).assert_says(0, "1 stay");
}

#[test]
fn the_removal_of_a_namespace_leaves_a_backup_complete() {
    let cluster = TestCluster::ready(1, &FLAGS);
    add_namespace(cluster.plain(0), "preview").say("SET k v");
    let words = ["backup", "--to", &back_up(&cluster, &[]).0];
    let removal = vec![("CW.BACKUP POLICY", After("CW.NAMESPACE REMOVE preview"))];
    run_relayed(&cluster, &words, removal).assert_says(0, "was removed during the backup");
}

#[test]
fn an_unknown_error_fails_a_backup() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let words = ["backup", "--to", &back_up(&cluster, &[]).0];
    run_relayed(&cluster, &words, vec![("CW.SNAPSHOT", Answer("-ERR strange\r\n"))])
        .assert_says(1, "no backup was made: ERR strange");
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
    let racing = vec![("SET k", Before("SET k new")), ("CW.SET causal", Before("SET causal new"))];
    restore(racing).assert_says(3, "left out 2 keys");
    assert_eq!(send(&cluster, "MGET k causal a"), "new new old");
    restore(vec![("SET k", After("FLUSHALL"))]).assert_says(1, "deleted meanwhile, by FLUSHALL");
    restore(vec![("EXISTS", Before("DEL k a causal"))]).assert_says(1, "deleted meanwhile, in database 0");
    let drained =
        vec![("CW.STATUS HISTORY", Before("PING")), ("CW.STATUS HISTORY", Before("DEL k a causal"))];
    run_relayed(&cluster, &[&words[..], &["--only-missing"]].concat(), drained).assert_says(0, "Restored");
    let evicting = vec![("INFO stats", Before("PING")), ("INFO stats", Answer("$14\r\nevicted_keys:7\r\n"))];
    restore(evicting).assert_says(1, "--allow-eviction");
    restore(vec![("SET k", After("SELECT 3; FLUSHDB"))]).assert_says(0, "Restored 3 keys");
    run(cluster.cluster(0), &words).assert_says(0, "Restored 3 keys");
}

#[test]
fn a_restore_writes_only_what_is_absent_and_names_a_write_behind_its_own() {
    let cluster = TestCluster::ready(1, &FLAGS);
    send(&cluster, "SET k old; SET p a; CW.SET p b; CW.SET c a; CW.SET c b");
    let words = ["restore", "--from", &back_up(&cluster, &[]).0];
    let restore = |more: &[&str], planned| {
        send(&cluster, "FLUSHALL");
        run_relayed(&cluster, &[&words, more].concat(), planned)
    };
    // A client's value is its own, even if it equals the oldest sibling.
    restore(&[], vec![("SET p", Before("SET p a")), ("CW.DUMP c", Before("CW.SET c a"))])
        .assert_says(3, "left out 2 keys");
    assert_eq!(send(&cluster, "MGET k p c"), "old a a");
    // This is what a write leaves that reaches the owners late.
    for more in [&[][..], &["--only-missing"]] {
        restore(more, vec![("SET k", After("SET k late; CW.SET k old"))])
            .assert_says(3, "key \"k\" has a client's write behind");
    }
}

#[test]
#[ignore = "long: restores many times"]
fn a_restore_tells_the_writes_of_clients_from_its_own() {
    let cluster = TestCluster::ready(1, &FLAGS);
    send(&cluster, "SET k old; RPUSH jobs old; CW.SET c a; CW.SET c b; CW.SET c a; SET p a; CW.SET p b");
    let words = ["restore", "--from", &back_up(&cluster, &[]).0];
    let saved = succeed(cluster.cluster(0), &["export"]);
    let restore = |planned| {
        send(&cluster, "FLUSHALL");
        run_relayed(&cluster, &words, planned)
    };
    for (at, race, values) in [
        ("SET k", "CW.SET k new", "new a b"),
        ("CW.DUMP c", "SET c b", "old b b"),
        ("CW.SET c a", "CW.SET c new", "old new b"),
        ("CW.SET c b", "SET c new", "old new b"),
        ("CW.SET c b", "DEL c", "old (nil) b"),
        ("SET p", "SET p new", "old a new"),
        ("CW.SET p b", "APPEND p +", "old a a+"),
    ] {
        restore(vec![(at, Before(race))]).assert_says(3, "left out 1 key");
        assert_eq!(send(&cluster, "MGET k c p"), values, "{race}");
    }
    restore(vec![("CW.SET p b", After("SET p + XX"))]).assert_says(3, "may have hidden");
    // A client's queue was in the way, and is empty again.
    restore(vec![("RESTORE jobs", Answer("-BUSYKEY\r\n"))]).assert_says(3, "left out 1 key");
    for at in ["SET k", "RESTORE jobs", "SET p", "CW.SET c b"] {
        for (failure, code) in [(LoseReply, 0), (Answer("-UNKNOWN\r\n"), 0), (Answer("-DISKFULL\r\n"), 1)] {
            let mut done = restore(vec![(at, failure)]);
            assert_eq!(done.code, Some(code), "{done:?}");
            if code == 1 {
                done = run(cluster.cluster(0), &words);
            }
            done.assert_says(0, "Restored 4 keys");
            assert_same_lines(&succeed(cluster.cluster(0), &["export"]), &saved);
        }
    }
}

#[test]
#[ignore = "long: writes strings of several MiB"]
fn a_long_string_yields_to_a_client() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    app.say("SETRANGE k 9000000 v");
    send(&cluster, "SETRANGE k 5000000 v");
    let words = ["restore", "--from", &back_up(&cluster, &[]).0];
    let racing = vec![("SET k", Before("SET k new")), ("CW.LOAD", After("CW.NAMESPACE USE app; SET k new"))];
    for (planned, code, lengths) in
        [(racing, 3, ["3", "3"]), (vec![("SET k", LoseReply)], 0, ["5000001", "9000001"])]
    {
        assert_eq!([send(&cluster, "DEL k"), app.text("DEL k")], ["1", "1"]);
        run_relayed(&cluster, &words, planned).assert_says(code, "Restored");
        assert_eq!([send(&cluster, "STRLEN k"), app.text("STRLEN k")], lengths);
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_restored_user_does_not_take_over_the_user_of_a_team() {
    let cluster = TestCluster::ready(1, &FLAGS);
    assert_eq!(send(&cluster, "SET k v; ACL SETUSER shop on >stranger ~* +@all"), "OK");
    let words = ["restore", "--with-users", "--from", &back_up(&cluster, &[]).0];
    send(&cluster, "DEL k; ACL DELUSER shop");
    add_namespace(cluster.plain(0), "shop");
    run(cluster.cluster(0), &words).assert_says(1, "`shop` is of another keyspace");
    assert_eq!(send(&cluster, "EXISTS k"), "0");
    assert!(send(&cluster, "AUTH shop stranger").starts_with("WRONGPASS"));

    send(&cluster, "ACL SETUSER operator on >sesame ~* +@all -cw.backup");
    let restore =
        || run(cluster.cluster(0), &[&words[..], &["--user", "operator", "--password", "sesame"]].concat());
    restore().assert_says(1, "`shop` is of another keyspace");
    send(&cluster, "ACL DELUSER shop");
    restore().assert_says(0, "Restored 1 key");
    send(&cluster, "ACL SETUSER operator -acl|list");
    restore().assert_says(0, "may not run ACL LIST");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn settings_and_levels_that_need_more_replicas_are_named_and_the_rest_is_restored() {
    let source = TestCluster::ready(2, &FLAGS);
    let edits = "CW.CONFIG SET write-level 2 slowlog-max-len 7; ACL SETUSER shop on >sesame ~* +@all read-level=2 write-level=one";
    assert_eq!(send(&source, &format!("SET k v; {edits}")), "OK");
    let drill = TestCluster::servers(1, &FLAGS);
    harness::finish([drill.init_command(), vec!["--replicas=1".to_owned()]].concat()).assert_ok();
    drill.wait_until_ready();
    let done = run(drill.cluster(0), &["restore", "--with-users", "--from", &back_up(&source, &[]).0]);
    for part in [
        "the setting write-level is not restored",
        "`shop` is restored without a level",
        "2 users and 1 settings",
    ] {
        done.assert_says(3, part);
    }
    assert_eq!(send(&drill, "AUTH shop sesame; GET k"), "v");
    assert!(send(&drill, "CONFIG GET slowlog-max-len").ends_with('7'));
    assert!(send(&drill, "ACL LIST").contains("write-level=one"));
}

#[test]
#[ignore = "long: fills a cluster"]
fn a_restore_and_an_import_stop_before_a_disk_evicts() {
    let source = TestCluster::ready(1, &FLAGS);
    let value = || String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(50_000));
    let file =
        save(&source, "lines", String::from_iter((0..600).map(|at| plain_line(&format!("k{at}"), &value()))));
    succeed(source.cluster(0), &["import", &file]);
    let restore = ["restore", "--merge", "--from", &back_up(&source, &[]).0];
    for words in [&restore[..], &["import", &file], &["import", &file, "--namespace", "app"]] {
        let cache =
            TestCluster::ready(1, &[&FLAGS[..], &["--eviction", "all", "--evict-above", "16MiB"]].concat());
        let mut app = add_namespace(cache.plain(0), "app");
        send(&cache, "SET newer 1");
        harness::wait_until("the disk is measured", || {
            let memory = cache.call(0, &["INFO", "memory"]);
            harness::text(&memory).contains("clockwise_eviction_room")
        });
        run(cache.cluster(0), words).assert_says(1, "is nearly full");
        let keys = [send(&cache, "DBSIZE"), app.text("DBSIZE")].map(|it| it.parse::<u64>().unwrap());
        assert!(keys[0] + keys[1] > 50, "{keys:?}");
        assert_eq!(send(&cache, "GET newer"), "1");
        assert!(send(&cache, "INFO stats").contains("evicted_keys:0"));
    }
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
    restore(&["--merge"]).assert_says(0, "Restored 1 key");
    cache.say(&format!("SET new {value}"));
    for mode in ["--merge", "--only-missing"] {
        restore(&[mode]).assert_says(1, "does not fit into namespace cache");
        assert_eq!(cache.text("KEYS *"), "new");
    }
    restore(&["--merge", "--allow-eviction"]).assert_says(0, "evicted meanwhile");
    assert_eq!(cache.text("DEL old"), "1");
    let filling = vec![("SET old", Before("CW.NAMESPACE USE cache; SETRANGE new 60000 v"))];
    run_relayed(&cluster, &words, filling).assert_says(1, "has evicted keys");
    send(&cluster, "CW.NAMESPACE SET cache MAXBYTES 50000");
    restore(&["--replace"]).assert_says(1, "does not fit");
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

#[test]
#[ignore = "long: reads a stopwatch"]
fn a_restore_waits_once_for_the_counters_of_all_caches() {
    let cluster = TestCluster::ready(1, &FLAGS);
    for at in 0..20 {
        add_namespace(cluster.plain(0), &format!("cache{at}")).say("SET k v");
        send(&cluster, &format!("CW.NAMESPACE SET cache{at} MAXBYTES 100000 EVICTION all"));
    }
    let words = ["restore", "--merge", "--from", &back_up(&cluster, &[]).0];
    let began = Instant::now();
    run(cluster.cluster(0), &words).assert_says(0, "Restored 20 keys");
    assert!(began.elapsed() < Duration::from_secs(20));
}
