//! Collections of several mebibytes in backups, exports, payloads, and what shows a key.

use super::*;
use crate::harness::ok;
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
};

/// With this many items a collection has 3 MB.
const ITEMS: usize = 3_000;
/// With this many it travels in parts.
const DIVIDED_ITEMS: usize = 9_000;

/// A string of 1,000 bytes.
fn item(number: usize) -> String {
    format!("{number:01000}")
}

/// The line of an export, with the items that have the first `count` numbers.
fn line(key: &str, kind: &str, count: usize) -> String {
    let json = |number| match kind {
        "hash" => format!("\"{number}\":\"{}\"", item(number)),
        "zset" => format!("{{\"member\":\"{}\",\"score\":{number}}}", item(number)),
        _ => format!("\"{}\"", item(number)),
    };
    let (items, (open, close)) = (
        Vec::from_iter((0..count).map(json)).join(","),
        if kind == "hash" { ('{', '}') } else { ('[', ']') },
    );
    format!("{{\"v\":1,\"db\":0,\"key\":\"{key}\",\"type\":\"{kind}\",\"value\":{open}{items}{close}}}\n")
}

fn exported(cluster: &TestCluster, key: &str) -> Value {
    json(&succeed(cluster.cluster(0), &["export", "--match", key]))
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn large_collections_survive_export_import_and_a_local_copy() {
    let (source, mut copy) = (TestCluster::ready(1, &FLAGS), TestCluster::planned(1, 1, &FLAGS));
    let lines = ["hash", "set", "zset", "list"].map(|kind| (kind, line(kind, kind, ITEMS)));
    let expiring = lines[3].1.replace("]}", &format!("],\"expires_at_ms\":{LATER_MS}}}"));
    let lines = [&lines[..3], &[("list", expiring)]].concat();
    import(&source, &String::from_iter(lines.iter().map(|(_, line)| &line[..])));
    let [folder, data] = [(&source, "copy"), (&copy, "restored")]
        .map(|(cluster, name)| cluster.folder.path().join(name).to_str().unwrap().to_owned());
    succeed(source.cluster(0), &["backup", &folder]);
    let address = format!("--address=s1={}", copy.cluster(0));
    for command in [&["check", &folder][..], &["restore", &folder, "--data", &data, &address]] {
        finish(command).assert_ok();
    }
    std::fs::rename(format!("{data}/s1"), copy.data(0)).unwrap();
    copy.start(0, &[]);
    copy.wait_until_ready();
    for (key, line) in &lines {
        assert!(exported(&copy, key) == json(line), "{key}");
    }
    assert_eq!(succeed(copy.cluster(0), &["export"]).lines().count(), 4, "pages are no keys");

    let mut pipe = connect(copy.plain(0));
    let payload = say(&mut pipe, "DUMP zset");
    let mut restore = |more: &[&[u8]]| {
        pipe.call(&[&[&b"RESTORE"[..], b"list", b"0", payload.as_bytes().unwrap()], more].concat()).unwrap()
    };
    assert!(matches!(restore(&[]), Reply::Error(text) if text.starts_with(b"BUSYKEY")));
    assert_eq!(restore(&[b"REPLACE"]), ok());
    assert!(exported(&copy, "list") == json(&line("list", "zset", ITEMS)));
}

/// Moves a window of numbers forward, in the list and in the hash. Each step is one transaction.
fn slide(address: SocketAddr, items: usize, steps: &AtomicUsize, stop: &AtomicBool) {
    let mut pipe = connect(address);
    while !stop.load(Relaxed) {
        let (old, new) = (steps.load(Relaxed), steps.load(Relaxed) + items);
        let commands = [
            "MULTI".to_owned(),
            "LPOP {t}list".to_owned(),
            format!("RPUSH {{t}}list {}", item(new)),
            format!("HDEL {{t}}hash {old}"),
            format!("HSET {{t}}hash {new} {}", item(new)),
        ];
        commands.iter().for_each(|command| drop(say(&mut pipe, command)));
        match pipe.call(&[b"EXEC"]).unwrap() {
            Reply::Error(text) if text.starts_with(b"TRYAGAIN") => {}
            reply => {
                let popped = reply.as_elements().and_then(|replies| replies[0].as_bytes());
                assert!(popped == Some(item(old).as_bytes()), "{reply:?}");
                steps.fetch_add(1, Relaxed);
            }
        }
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_backup_has_a_changing_collection_as_it_was_at_one_moment() {
    back_up_during_changes(ITEMS);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_backup_in_parts_has_a_changing_collection_as_it_was_at_one_moment() {
    back_up_during_changes(DIVIDED_ITEMS);
}

fn back_up_during_changes(items: usize) {
    let (source, target) = (TestCluster::ready(3, &FLAGS), TestCluster::ready(1, &FLAGS));
    import(&source, &(line("{t}list", "list", items) + &line("{t}hash", "hash", items)));
    let location = source.folder.path().join("backups").to_str().unwrap().to_owned();
    let (steps, stop, address) = (AtomicUsize::new(0), AtomicBool::new(false), source.plain(1));
    let (done, during) = thread::scope(|scope| {
        let writer = scope.spawn(|| slide(address, items, &steps, &stop));
        while steps.load(Relaxed) == 0 && !writer.is_finished() {
            thread::sleep(Duration::from_millis(10));
        }
        let before = steps.load(Relaxed);
        let done = run(source.cluster(2), &["backup", "--to", &location]);
        stop.store(true, Relaxed);
        (done, before..=steps.load(Relaxed) + 1)
    });
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(during.clone().count() > 3, "the collections have changed during the backup: {during:?}");
    assert_eq!(finish(["backups", "verify", &location]).code, Some(0));
    // The second run finds its own keys.
    for _ in 0..2 {
        succeed(target.cluster(0), &["restore", "--from", &location]);
    }
    let (list, hash) = (exported(&target, "{t}list"), exported(&target, "{t}hash"));
    let number = |value: &Value| value.as_str().unwrap().parse::<usize>().unwrap();
    let mut in_hash = Vec::from_iter(hash["value"].as_object().unwrap().values().map(number));
    in_hash.sort_unstable();
    for numbers in [Vec::from_iter(list["value"].as_array().unwrap().iter().map(number)), in_hash] {
        assert!(during.contains(&numbers[0]), "{} is not in {during:?}", numbers[0]);
        assert!(numbers.iter().copied().eq(numbers[0]..numbers[0] + items), "items of several moments");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_paged_collection_is_shown_whole_or_by_its_length() {
    let cluster = TestCluster::ready(1, &FLAGS);
    import(&cluster, &(line("medium", "zset", 500) + &line("large", "list", ITEMS)));
    let http = |path: &str| crate::key_reports::get(cluster.http(0), path);
    let get = |key| json(&succeed(cluster.cluster(0), &["get", key, "--json"]))["values"][0].take();
    for medium in [http("/v1/kv/medium"), get("medium")] {
        assert!(medium["type"] == "zset" && medium["value"] == json(&line("", "zset", 500))["value"]);
    }
    for large in [http("/v1/kv/large"), get("large")] {
        assert!(large["type"] == "list" && large["length"] == ITEMS && large["value"].is_null(), "{large}");
        assert!(large["note"].as_str().unwrap().contains("LRANGE"), "{large}");
    }
    let listing = succeed(cluster.cluster(0), &["get", "large"]);
    assert!(listing.contains("list, 3000 elements") && listing.contains("export --match"), "{listing}");
    let raw = run(cluster.cluster(0), &["get", "large", "--raw"]);
    assert!(raw.code == Some(1) && raw.out.is_empty() && raw.err.contains("LRANGE"), "{raw:?}");

    let previews =
        ["medium", "large"].map(|key| http(&format!("/v1/keys/key?key={key}"))["values"][0].take());
    assert!(previews[0]["length"] == 500 && previews[0]["value"][0]["member"] == item(0));
    assert!(previews[1]["length"] == ITEMS && previews[1]["cut"] == true, "{}", previews[1]);
    let largest = http("/v1/keys/largest");
    let found = largest["keys"].as_array().unwrap().iter();
    let found = found.map(|it| (it["key"].as_str().unwrap(), it["bytes"].as_u64().unwrap() / 100_000));
    assert_eq!(Vec::from_iter(found), [("large", 30), ("medium", 5)]);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_collection_behind_a_newer_sibling_is_backed_up_and_exported() {
    let (source, target) = (TestCluster::ready(3, &FLAGS), TestCluster::ready(1, &FLAGS));
    let lines = [("divided", "zset", DIVIDED_ITEMS), ("large", "list", ITEMS), ("medium", "zset", 500)]
        .map(|(key, kind, count)| (key, line(key, kind, count)));
    for (key, line) in &lines {
        import(&source, line);
        say(&mut connect(source.plain(0)), &format!("PEXPIREAT {key} {LATER_MS}"));
        say(&mut connect(source.plain(0)), &format!("CW.SET {key} newer"));
    }
    let location = source.folder.path().join("backups").to_str().unwrap().to_owned();
    succeed(source.cluster(1), &["backup", "--to", &location]);
    succeed(target.cluster(0), &["restore", "--from", &location]);
    for (key, line) in &lines {
        for siblings in [&source, &target].map(|cluster| exported(cluster, key)["siblings"].take()) {
            assert!(siblings[0]["value"] == json(line)["value"], "{key} has lost its collection");
            assert!(siblings[0]["expires_at_ms"] == LATER_MS && siblings[1]["value"] == "newer");
        }
    }
}

#[test]
#[ignore = "long: a list of more than 256 MiB"]
fn a_collection_that_no_reply_can_hold_is_backed_up() {
    move_huge_list(|cluster, pipe| {
        let location = cluster.folder.path().join("backups").to_str().unwrap().to_owned();
        succeed(cluster.cluster(0), &["backup", "--to", &location]);
        say(pipe, "DEL huge");
        succeed(cluster.cluster(0), &["restore", "--from", &location]);
    });
}

#[test]
#[ignore = "long: exports 270 MB of JSON"]
fn soak_a_collection_that_no_reply_can_hold_is_exported() {
    move_huge_list(|cluster, pipe| {
        let lines = succeed(cluster.cluster(0), &["export"]);
        say(pipe, "DEL huge");
        import(cluster, &lines);
    });
}

fn move_huge_list(out_and_in: fn(&TestCluster, &mut Pipe)) {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (mut pipe, element) = (connect(cluster.plain(0)), |number| item(number).repeat(1_000));
    say(&mut pipe, "SELECT 3");
    for number in 0..270 {
        pipe.call(&[b"RPUSH", b"huge", element(number).as_bytes()]).unwrap();
    }
    say(&mut pipe, &format!("PEXPIREAT huge {LATER_MS}"));
    out_and_in(&cluster, &mut pipe);
    assert_eq!(say(&mut pipe, "LLEN huge"), Reply::Integer(270));
    assert_eq!(say(&mut pipe, "PEXPIRETIME huge"), Reply::Integer(LATER_MS as i64));
    for number in 0..270 {
        assert!(
            say(&mut pipe, &format!("LINDEX huge {number}")).as_bytes() == Some(element(number).as_bytes())
        );
    }

    say(&mut pipe, "CW.SET huge newer");
    let location = cluster.folder.path().join("hidden").to_str().unwrap().to_owned();
    succeed(cluster.cluster(0), &["backup", "--to", &format!("{location}-snapshot")]);
    // Without a snapshot, only a server reads a collection behind a newer sibling.
    say(&mut pipe, "ACL SETUSER default -cw.snapshot");
    for command in [&["backup", "--to", &location][..], &["export"]] {
        let done = run(cluster.cluster(0), command);
        let is_explained =
            ["\"huge\"", "256 MiB", "clockwise backup DIR"].iter().all(|it| done.err.contains(it));
        assert!(done.code == Some(1) && is_explained, "{done:?}");
    }
}
