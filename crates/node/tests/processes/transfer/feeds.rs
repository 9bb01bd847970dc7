//! Change feeds through the command line, `CW.CHANGES`, HTTP and a stream.

use super::*;
use crate::harness::{Process, add_namespace, http, ok};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    thread::{self, sleep},
    time::Instant,
};

/// What a consumer has applied, by the rules of the manual.
#[derive(Default)]
struct Copy {
    keys: BTreeMap<(u64, String), Value>,
    pages: BTreeMap<(String, u64), Value>,
}

fn keep_later<K: Ord>(map: &mut BTreeMap<K, Value>, key: K, line: Value) {
    if map.get(&key).is_none_or(|kept| kept["version"].as_str() <= line["version"].as_str()) {
        map.insert(key, line);
    }
}

impl Copy {
    /// A consumer that was killed may have left half a line.
    fn apply(&mut self, text: &str) {
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(json) {
            let (db, tree) = (line["db"].as_u64(), line["tree"].as_str().map(str::to_owned));
            match (line["key"].as_str().map(str::to_owned), tree, line["page"].as_u64()) {
                (Some(key), ..) => keep_later(&mut self.keys, (db.unwrap(), key), line),
                (_, Some(tree), Some(page)) => keep_later(&mut self.pages, (tree, page), line),
                (_, Some(tree), None) => self.pages.retain(|(of, _), _| *of != tree),
                _ if line["flushed"] == true => {
                    self.keys.retain(|(of, _), it| {
                        Some(*of) != db || it["version"].as_str() >= line["version"].as_str()
                    });
                }
                _ => assert!(line["position"].is_string(), "{line}"),
            }
        }
    }

    fn value(&self, line: &Value) -> Value {
        let Some(pages) = line["pages"].as_array() else { return line["value"].clone() };
        let page = |number: &Value| {
            self.value(&self.pages[&(line["tree"].as_str().unwrap().to_owned(), number.as_u64().unwrap())])
        };
        let joined = pages.iter().map(page).reduce(|all, more| match (all, more) {
            (Value::Array(all), Value::Array(more)) => Value::Array([all, more].concat()),
            (Value::Object(all), Value::Object(more)) => Value::Object(all.into_iter().chain(more).collect()),
            (all, more) => [all.as_str().unwrap(), more.as_str().unwrap()].concat().into(),
        });
        match (joined.unwrap(), line["length"].as_u64()) {
            (Value::String(text), Some(length)) => text[..length as usize].into(),
            (joined, _) => joined,
        }
    }

    /// Compares the values that do not expire soon with an export.
    #[track_caller]
    fn assert_equals(&self, export: &str) {
        let is_lasting = |line: &Value| {
            line["deleted"] != true && line["expires_at_ms"].as_u64().is_none_or(|it| it == LATER_MS)
        };
        let state = |line: &Value| (line["type"].clone(), self.value(line), line["expires_at_ms"].clone());
        let name = |line: &Value| (line["db"].as_u64().unwrap(), line["key"].as_str().unwrap().to_owned());
        let expected = BTreeMap::from_iter(
            export.lines().map(json).filter(is_lasting).map(|it| (name(&it), state(&it))),
        );
        let found = BTreeMap::from_iter(
            self.keys.values().filter(|it| is_lasting(it)).map(|it| (name(it), state(it))),
        );
        let differing = expected.keys().chain(found.keys()).find(|key| expected.get(key) != found.get(key));
        assert_eq!(differing.map(|key| (key, expected.get(key), found.get(key))), None);
    }
}

fn changed_keys(text: &str) -> Vec<String> {
    let mut keys =
        Vec::from_iter(text.lines().filter_map(|line| Some(json(line)["key"].as_str()?.to_owned())));
    keys.sort();
    keys.dedup();
    keys
}

fn fields(count: usize) -> String {
    String::from_iter((0..count).map(|at| format!(" f{at} {at:0100}")))
}

#[test]
fn a_feed_is_read_through_every_interface() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (mut pipe, server) = (connect(cluster.plain(0)), cluster.cluster(0));
    let read = |more: &[&str]| succeed(server, &[&["changes", "read", "search", "--once"], more].concat());
    say(&mut pipe, "MSET product:old 1 other 1");
    succeed(server, &["changes", "add", "search", "--match", "product:*"]);
    for line in ["HSET product:1 name kettle", "SET product:2 2", "DEL product:2", "SET another 2"] {
        say(&mut pipe, line);
    }

    let Reply::Array(reply) = say(&mut pipe, "CW.CHANGES READ search FROM START BLOCK 5000") else {
        panic!()
    };
    assert_eq!(reply[1].as_elements().unwrap().len(), 2, "{reply:?}");
    let page = http::get(cluster.http(0), "/v1/changes/search?block=5000", &[]).json();
    assert!(
        page["changes"].as_array().unwrap().iter().any(|it| it["value"] == json(r#"{"name":"kettle"}"#)),
        "{page}"
    );
    assert_eq!(changed_keys(&read(&["--no-ack"])), ["product:1", "product:2"]);
    let halves = ["0-8191", "8192-16383"].map(|slots| read(&["--no-ack", "--from-start", "--slots", slots]));
    assert_eq!(changed_keys(&halves.concat()), ["product:1", "product:old"]);

    let last = json(read(&["--no-ack"]).lines().last().unwrap())["position"].take();
    let acknowledge = format!("POST /v1/changes/search/ack?position={}", last.as_str().unwrap());
    assert_eq!(http::Http::connect(cluster.http(0)).send(&acknowledge, &[], "").status, 204);
    say(&mut pipe, "SET product:3 3");
    let target = format!("redis://{}", cluster.plain(0));
    read(&["--to", &target, "--stream", "products"]);
    let entries = format!("{:?}", say(&mut pipe, "XRANGE products - +"));
    assert!(entries.contains("product:3") && !entries.contains("product:1"), "{entries}");
    assert_eq!(read(&[]), "");

    say(&mut pipe, "ACL SETUSER narrow on nopass +@read ~product:1*");
    let mut narrow = connect(cluster.plain(0));
    say(&mut narrow, "AUTH narrow any");
    for (line, code) in [
        ("READ search", "NOPERM"),
        ("ADD own", "NOPERM"),
        ("READ search FROM x", "damaged"),
        ("READ no", "NOFEED"),
    ] {
        let reply = format!("{:?}", narrow.say(&format!("CW.CHANGES {line}")).unwrap());
        assert!(reply.contains(code), "{line}: {reply}");
    }
    assert!(succeed(server, &["status"]).contains("search"));
    succeed(server, &["changes", "remove", "search"]);
    assert_eq!(http::get(cluster.http(0), "/v1/changes/search", &[]).status, 404);
}

#[test]
fn one_changed_field_of_a_large_hash_is_one_page_and_a_flush_one_line() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (mut app, mut copy) = (add_namespace(cluster.plain(0), "app"), Copy::default());
    let run = |words: &str| {
        succeed(cluster.cluster(0), &Vec::from_iter(words.split(' ').chain(["--namespace", "app"])))
    };
    app.say(&format!("HSET draft{}", fields(3_000)));
    run("changes add all --match live*");
    let mut step = |command: &str| {
        app.say(command);
        let lines = run("changes read all --once");
        copy.apply(&lines);
        copy.assert_equals(&run("export --match live*"));
        lines.len()
    };
    assert!(step("RENAME draft live") > 300_000);
    assert!(step("HSET live f7 new") < 30_000);
    assert!(step("SETRANGE live:text 0 a") < 2_000);
    assert!(step("FLUSHDB") < 2_000);
}

#[test]
#[ignore = "long: waits for the retention and for GC"]
fn a_feed_keeps_deletes_until_it_ends_by_its_retention() {
    let cluster = TestCluster::ready(3, &FLAGS);
    let (mut pipe, server) = (connect(cluster.plain(0)), cluster.cluster(1));
    succeed(server, &["changes", "add", "patient"]);
    succeed(server, &["changes", "add", "short", "--keep", "2s"]);
    say(&mut pipe, "SET k v");
    say(&mut pipe, "DEL k");
    sleep(Duration::from_secs(45));
    assert!(
        succeed(server, &["changes", "read", "patient", "--once"]).contains(r#""key":"k","deleted":true"#)
    );
    run(server, &["changes", "read", "short", "--once"]).assert_err(1, "retention of 2");
    assert_eq!(http::get(cluster.http(0), "/v1/changes/short", &[]).status, 410);
    assert_eq!(cluster.metric_with(2, "clockwise_feed_ended{", "short"), 1.0);
    succeed(server, &["changes", "add", "short"]);
    succeed(server, &["changes", "read", "short", "--once", "--from-start"]);
}

/// Sends all kinds of writes through any server that answers. Their outcomes do not matter.
fn write_until(is_done: &AtomicBool, servers: &[SocketAddr], prefix: &str) {
    let (mut rng, mut pipe) = (fastrand::Rng::with_seed(prefix.len() as u64), None);
    while !is_done.load(Ordering::Relaxed) {
        let (key, other, value) = (rng.u32(..3_000), rng.u32(..3_000), rng.u32(..));
        let lines = match rng.u32(..1_000) {
            0 => "SELECT 1;FLUSHDB;SELECT 0".to_owned(),
            1..3 => format!("HSET large{}{}", key % 3, fields(400)),
            3..6 => format!("RENAME large{} large{}", key % 3, other % 3),
            6..100 => format!("HSET large{} f{other} {value}", key % 3),
            100..200 => format!("SELECT 1;SET k{key} {value};SELECT 0"),
            200..300 => format!("MULTI;INCR n{key};DECR n{other};EXEC"),
            300..400 => format!("RPUSH list{} {value};LPOP list{}", key % 20, other % 20),
            400..500 => format!("SET k{key} {value} PX 300"),
            500..600 => format!("SET k{key} {value} PXAT {LATER_MS}"),
            600..750 => format!("DEL k{key}"),
            _ => format!("SET k{key} {value}"),
        };
        let is_new = pipe.is_none();
        pipe = pipe.or_else(|| {
            Pipe::with_patience(servers[rng.usize(..servers.len())], Duration::from_secs(20)).ok()
        });
        let lines = if is_new { format!("CW.NAMESPACE USE{prefix}") } else { lines };
        pipe.take_if(|pipe| {
            lines.split(';').any(|line| pipe.say(line).map_or(true, |reply| is_new && reply != ok()))
        });
        sleep(Duration::from_millis(2));
    }
}

#[test]
#[ignore = "long: a minute of faults"]
fn a_consumers_copy_equals_the_cluster_after_crashes_a_lost_disk_and_a_join() {
    let mut cluster = TestCluster::planned(4, 2, &["--disk-reserve", "16MiB"]);
    (0..3).for_each(|server| cluster.start(server, &[]));
    (0..3).for_each(|server| cluster.wait_until_it_answers(server));
    let first = Vec::from_iter((0..3).map(|server| cluster.cluster(server).to_string()));
    finish(["init", "--server", &first[0], "--server", &first[1], "--server", &first[2]]).assert_ok();
    add_namespace(cluster.plain(0), "app");
    let (servers, plain, folder) =
        (first.join(","), [0, 1, 2].map(|it| cluster.plain(it)), cluster.folder.path().to_owned());
    let keyspaces: [&[&str]; 2] = [&["--server", &servers], &["--server", &servers, "--namespace", "app"]];
    let operate =
        |words: &str, keyspace: &[&str]| finish(words.split(' ').chain(keyspace.iter().copied())).assert_ok();
    let (is_done, mut copies) = (AtomicBool::new(false), [Copy::default(), Copy::default()]);
    thread::scope(|scope| {
        let _ = ["", " app"].map(|prefix| scope.spawn(|| write_until(&is_done, &plain, prefix)));
        let faults = scope.spawn(|| {
            let pause = || sleep(Duration::from_secs(5));
            pause();
            cluster.kill(1);
            pause();
            cluster.start(1, &[]);
            operate("wait --for healthy --timeout-ms 2m", keyspaces[0]);
            cluster.kill(2);
            std::fs::remove_dir_all(cluster.data(2)).unwrap();
            finish(["rejoin", "s3", "--data", cluster.data(2).to_str().unwrap(), "--server", &first[0]])
                .assert_ok();
            cluster.start(2, &[]);
            operate("wait --for healthy --timeout-ms 2m", keyspaces[0]);
            cluster.start(3, &[]);
            cluster.wait_until_it_answers(3);
            operate(&format!("cluster plan --add {} --commit", cluster.cluster(3)), keyspaces[0]);
            operate("wait --for healthy --timeout-ms 3m", keyspaces[0]);
            (0..4).for_each(|server| cluster.kill(server));
            (0..4).for_each(|server| cluster.start(server, &[]));
            operate("wait --for healthy --timeout-ms 2m", keyspaces[0]);
            pause();
        });
        sleep(Duration::from_secs(2));
        for (keyspace, copy) in keyspaces.iter().zip(&mut copies) {
            operate("changes add all", keyspace);
            copy.apply(&operate("changes read all --from-start --once", keyspace));
        }
        for round in (0..).take_while(|_| !faults.is_finished()) {
            let start = |at: usize| {
                Process::start(
                    clockwise().args(["changes", "read", "all"]).args(keyspaces[at]),
                    &folder.join(format!("consumer{at}-{round}.log")),
                )
            };
            let consumers = [0, 1].map(start);
            sleep(Duration::from_millis(fastrand::u64(500..6_000)));
            for (mut consumer, copy) in consumers.into_iter().zip(&mut copies) {
                assert!(!consumer.err().contains("FEEDLOST"), "{}", consumer.err());
                if consumer.is_running() {
                    consumer.signal("-KILL");
                }
                consumer.wait(PATIENCE);
                copy.apply(&consumer.out());
            }
        }
        is_done.store(true, Ordering::Relaxed);
    });
    sleep(Duration::from_secs(5));
    for (keyspace, copy) in keyspaces.iter().zip(&mut copies) {
        let export = operate("export", keyspace);
        copy.apply(&operate("changes read all --once", keyspace));
        copy.assert_equals(&export);
        assert!(export.lines().count() > 100, "{keyspace:?}: {export}");
    }
}

#[test]
#[ignore = "long: measures times"]
fn timed_a_change_reaches_a_consumer_within_a_second() {
    const WRITES: usize = 1_000;
    let cluster = TestCluster::ready(3, &FLAGS);
    let (mut writer, mut reader, began) =
        (connect(cluster.plain(0)), connect(cluster.plain(1)), Instant::now());
    succeed(cluster.cluster(1), &["changes", "add", "all"]);
    let (mut delays_us, mut from) = (BTreeMap::new(), String::new());
    thread::scope(|scope| {
        scope.spawn(|| {
            for at in 0..WRITES {
                say(&mut writer, &format!("SET k{at} {}", began.elapsed().as_micros()));
                sleep(Duration::from_millis(if at % 100 == 0 { 700 } else { 10 }));
            }
        });
        while delays_us.len() < WRITES && began.elapsed() < PATIENCE {
            let Reply::Array(reply) = say(&mut reader, &format!("CW.CHANGES READ all BLOCK 1000{from}"))
            else {
                panic!()
            };
            from = format!(" FROM {}", String::from_utf8_lossy(reply[0].as_bytes().unwrap()));
            for line in reply[1].as_elements().unwrap() {
                let line: Value = serde_json::from_slice(line.as_bytes().unwrap()).unwrap();
                let sent_us: u128 = line["value"].as_str().unwrap().parse().unwrap();
                delays_us.entry(line["key"].to_string()).or_insert(began.elapsed().as_micros() - sent_us);
            }
        }
    });
    let mut delays_us = Vec::from_iter(delays_us.into_values());
    delays_us.sort_unstable();
    let [p50, p99, most] = [WRITES / 2, WRITES * 99 / 100, WRITES - 1].map(|at| delays_us[at] / 1_000);
    println!("from the write to the consumer: p50 {p50} ms, p99 {p99} ms, at most {most} ms");
    assert!(p99 < 1_000);
}
