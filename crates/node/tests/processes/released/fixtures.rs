//! The data folder, the backup and the export of each release from 0.3 on. `fixtures/README.md` says what they hold.

use super::{RELEASES, assert_undamaged, call, connect, succeed, unpack};
use crate::harness::{PATIENT, TestCluster, ok, text};
use clockwise_admin::{Credentials, members::Members};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs};

/// A single server that is not started yet, beside the unpacked archive of a release.
fn planned(release: &str) -> TestCluster {
    let cluster = TestCluster::planned(1, 2, &["--disk-reserve", "16MiB"]);
    unpack(release, cluster.folder.path());
    cluster
}

/// The same, running as a new cluster without keys.
fn empty(release: &str, flags: &[&str]) -> TestCluster {
    let mut cluster = planned(release);
    cluster.start(0, flags);
    cluster.init();
    cluster
}

fn is_at_least(release: &str, first: &str) -> bool {
    RELEASES.iter().skip_while(|it| **it != first).any(|it| *it == release)
}

fn path(cluster: &TestCluster, name: &str) -> String {
    cluster.folder.path().join(name).display().to_string()
}

fn run(cluster: &TestCluster, arguments: &[&str]) -> String {
    succeed(&[arguments, &["--server", &cluster.plain(0).to_string()]].concat())
}

#[track_caller]
fn assert_reply(cluster: &TestCluster, command: &str, expected: Reply) {
    assert_eq!(cluster.call_when_able(0, &Vec::from_iter(command.split(' '))), expected, "{command}");
}

/// Compares every key, value and expiry with an export.
fn assert_holds(cluster: &TestCluster, flags: &[&str], export: &str) {
    let found = run(cluster, &[&["export"], flags].concat());
    let [found, expected] = [&found, export].map(|text| BTreeSet::from_iter(text.lines()));
    let different = Vec::from_iter(found.symmetric_difference(&expected).map(|line| format!("{line:.200}")));
    assert!(different.is_empty(), "{different:#?}");
}

/// Checks that the server has what the release exported, and that commands go on from there.
fn assert_keys(cluster: &TestCluster) {
    assert_holds(cluster, &[], &fs::read_to_string(path(cluster, "export.jsonl")).unwrap());
    let number = |command: String, expected| assert_reply(cluster, &command, Reply::Integer(expected));
    for part in ["early", "late"] {
        assert_reply(cluster, &format!("GET {part}:string"), Reply::Bulk("value".into()));
        let siblings = cluster.call_when_able(0, &["CW.GET", &format!("{part}:siblings")]);
        assert_eq!(
            siblings.field(b"values").and_then(Reply::as_elements).map(<[_]>::len),
            Some(2),
            "{siblings:?}"
        );
        for name in ["gone", "gone-hash", "expired"] {
            number(format!("EXISTS {part}:{name}"), 0);
        }
        number(format!("EXPIRETIME {part}:paged-set"), 4_102_444_800);
        number(format!("INCR {part}:counter"), 43);
        number(format!("INCR {part}:once"), 6);
        number(format!("INCR {{{part}}}:from"), 71);
        number(format!("INCR {{{part}}}:to"), 31);
        number(format!("RPUSH {part}:gone-list new"), 1);
        // An export walks through the pages. These commands search them, by hash, by score and by position.
        for (size, last) in [("inline", 3), ("paged", 600)] {
            let item = format!("item-with-a-long-name-{last}");
            number(format!("HINCRBY {part}:{size}-hash {item} 1"), last + 1);
            number(format!("SADD {part}:{size}-set {item} new"), 1);
            number(format!("ZADD {part}:{size}-zset 0 new"), 1);
            number(format!("ZRANK {part}:{size}-zset {item}"), last);
            number(format!("LPUSH {part}:{size}-list new"), last + 1);
            assert_reply(cluster, &format!("LINDEX {part}:{size}-list {last}"), Reply::Bulk(item.into()));
        }
    }
}

/// What the archives have from 0.4 on.
fn assert_namespace_and_streams(cluster: &TestCluster) {
    assert_holds(
        cluster,
        &["--namespace", "shop"],
        &fs::read_to_string(path(cluster, "shop.jsonl")).unwrap(),
    );
    let listed = run(cluster, &["namespace", "list", "--json"]);
    assert!(listed.contains(&(64 << 20).to_string()), "the size limit: {listed}");
    for namespace in [None, Some("shop")] {
        let ask = |command: String| call(cluster.plain(0), namespace, &command);
        for part in ["early", "late"] {
            ask(format!("XREADGROUP GROUP workers second COUNT 1 STREAMS {part}:stream >"));
            assert_eq!(ask(format!("XACK {part}:stream workers 1-1 2-1 3-1 4-1 5-1")), Reply::Integer(3));
            assert_eq!(ask(format!("XADD {part}:stream 600-* field new")), Reply::Bulk("600-2".into()));
            assert_eq!(ask(format!("PFCOUNT {part}:visitors")), Reply::Integer(3));
        }
    }
}

/// Of database 5, only the key is left that the flush's own batch wrote after it.
fn assert_flushed(cluster: &TestCluster, namespace: &str, part: &str) {
    let mut pipe = connect(cluster.plain(0), Some(namespace)).unwrap();
    assert_eq!(pipe.call(&[b"SELECT", b"5"]).unwrap(), ok());
    assert_eq!(pipe.call(&[b"GET", format!("{part}:flushed").as_bytes()]).unwrap(), Reply::Null);
    assert_eq!(text(&pipe.call(&[b"KEYS", b"*"]).unwrap()), format!("{part}:after"));
}

/// The namespace `cache`, which folders and backups have from 0.5 on. Returns its row of `namespace list`.
fn assert_cache(cluster: &TestCluster) -> Value {
    for (command, expected) in [
        ("MGET state newer", "restored (nil)"),
        ("GETRANGE paged 0 5", "begin\0"),
        ("APPEND paged !", "8400004"),
        ("GETRANGE paged -5 -1", "\0end!"),
    ] {
        assert_eq!(text(&call(cluster.plain(0), Some("cache"), command)), expected, "{command}");
    }
    assert_flushed(cluster, "cache", "early");
    let listed: Vec<Value> = serde_json::from_str(&run(cluster, &["namespace", "list", "--json"])).unwrap();
    let cache = listed.into_iter().find(|it| it["name"] == "cache").unwrap();
    assert_eq!(cache["eviction"], "allkeys-lru");
    assert_eq!(cache["events"], "xE");
    cache
}

/// What folders have from 0.5 on.
fn assert_format_6(cluster: &TestCluster) {
    let cache = assert_cache(cluster);
    assert!(cache["first_id"].as_u64().unwrap() < cache["id"].as_u64().unwrap(), "replaced: {cache}");
    let members = Members::of(&cluster.plain(0).to_string(), Credentials::default()).unwrap();
    let pins = members.record.layout().spec().pins();
    assert!(
        pins.iter().any(|(slot, pin)| cache["slot"] == slot.number() && pin.is_manual),
        "pinned: {cache}"
    );

    let held = |command| text(&call(cluster.plain(0), Some("held"), command));
    let numbers = Vec::from_iter((3..=300).map(|it: u32| it.to_string())).join("-");
    assert_eq!(held("GET edited"), format!("1-X-{numbers}-end"));
    assert_eq!(held("HGET logged:paged-hash item-with-a-long-name-7"), "edited");
    assert_eq!(held("RPUSH trimmed new"), "351");
    assert_eq!(held("LRANGE trimmed 0 -1"), ("x".repeat(1_000) + " ").repeat(349) + "last new");
    assert_flushed(cluster, "held", "logged");
}

fn assert_user_and_setting(cluster: &TestCluster) {
    let mut pipe = cluster.pipe(0);
    let setting = pipe.call(&[b"CONFIG", b"GET", b"cw-timeout-ms"]).unwrap();
    assert_eq!(setting.field(b"cw-timeout-ms"), Some(&Reply::Bulk("12345".into())));
    assert_eq!(pipe.call(&[b"AUTH", b"reader", b"fixture"]).unwrap(), ok());
    assert_eq!(pipe.call(&[b"GET", b"early:string"]).unwrap(), Reply::Bulk("value".into()));
    for command in [["GET", "late:string"], ["DEL", "early:string"]] {
        let reply = pipe.call(&command.map(str::as_bytes)).unwrap();
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with(b"NOPERM")),
            "{command:?}: {reply:?}"
        );
    }
}

#[test]
fn the_data_folder_of_each_release_opens_without_loss() {
    for release in RELEASES {
        let mut cluster = planned(release);
        fs::rename(path(&cluster, "data"), cluster.data(0)).unwrap();
        assert_undamaged(&cluster.data(0));
        cluster.start(0, &[]);
        cluster.wait_until_ready();
        assert_keys(&cluster);
        assert_user_and_setting(&cluster);
        if is_at_least(release, "0.4") {
            assert_namespace_and_streams(&cluster);
            let held = |command| call(cluster.plain(0), Some("held"), command);
            assert_eq!(held("XACK logged:stream workers 1-1 2-1 3-1"), Reply::Integer(2));
            assert_eq!(held("HINCRBY logged:paged-hash item-with-a-long-name-600 1"), Reply::Integer(601));
            assert_eq!(held("INCR second"), Reply::Integer(3));
            assert_eq!(held("GET first"), Reply::Bulk("only-in-a-held-batch".into()));
        }
        if is_at_least(release, "0.5") {
            assert_format_6(&cluster);
        }

        let changed = run(&cluster, &["export"]);
        cluster.stop(0);
        assert_undamaged(&cluster.data(0));
        cluster.start(0, &[]);
        cluster.wait_until_ready();
        assert_holds(&cluster, &[], &changed);
    }
}

#[test]
fn the_backup_of_each_release_is_restored_without_loss() {
    for release in RELEASES {
        // A flag would hide the long deadline that the backup has as a setting.
        let cluster = empty(release, &[]);
        succeed(&["backups", "verify", &path(&cluster, "backup")]);
        run(&cluster, &["restore", "--with-users", "--from", &path(&cluster, "backup")]);
        assert_keys(&cluster);
        assert_user_and_setting(&cluster);
        if is_at_least(release, "0.4") {
            assert_namespace_and_streams(&cluster);
        }
        if is_at_least(release, "0.5") {
            assert_cache(&cluster);
            let listed = succeed(&["backups", "list", "--json", &path(&cluster, "backup")]);
            let listed: Value = serde_json::from_str(&listed).unwrap();
            assert_eq!(listed["backups"][1]["namespace_names"], json!(["cache", "held", "shop"]));
        }
    }
}

#[test]
fn the_export_of_each_release_is_imported_without_loss() {
    for release in RELEASES {
        let cluster = empty(release, &PATIENT);
        run(&cluster, &["import", &path(&cluster, "export.jsonl")]);
        assert_keys(&cluster);
    }
}
