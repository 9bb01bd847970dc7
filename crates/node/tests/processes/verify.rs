//! `clockwise verify`, on copies that were altered without their Merkle sums, so that repair sees nothing.

use crate::harness::{
    Client, Finished, TestCluster, add_namespace, finish, namespace_client, ok, wait_until,
};
use bytes::Bytes;
use clockwise_core::{
    changes::pages::PageId,
    records::storage::{Mutation, Storage},
    records::version::{Record, Value},
    records::{key, slot::Slot},
};
use clockwise_store::{Opened, Options, RealDisk, ScanRange, Scanned};
use clockwise_wire::resp::Reply;
use serde_json::{Value as Json, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

fn verify(cluster: &TestCluster, flags: &str) -> Finished {
    finish(format!("verify --server {} {flags}", cluster.plain(0)).split_whitespace())
}

#[track_caller]
fn report(cluster: &TestCluster, flags: &str, code: i32) -> Json {
    let done = verify(cluster, &format!("--json {flags}"));
    assert_eq!(done.code, Some(code), "{done:?}");
    let report = done.json();
    assert_eq!(report["equal"], code == 0);
    report
}

fn differences(report: &Json) -> Vec<String> {
    let line = |it: &Json| format!("{} {} {}", it["kind"], it["key"], it["servers"]).replace('"', "");
    let mut lines: Vec<String> = report["differences"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

fn send(client: &mut Client, lines: impl Iterator<Item = String>) {
    for lines in Vec::from_iter(lines).chunks(200) {
        client.send(lines);
        for line in lines {
            let reply = client.reply();
            assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        }
    }
}

fn writer(cluster: &TestCluster) -> Client {
    cluster.wait_until_all_meet();
    let mut client = Client::connect(cluster.plain(0));
    assert_eq!(client.say("CW.SESSION W all"), ok());
    client
}

fn ask(client: &mut Client, question: &Json) -> Json {
    let answer = client.text(&format!("CW.VERIFY {question}"));
    serde_json::from_str::<Json>(&answer).map_or(json!(answer), |it| it["results"][0].clone())
}

/// The storage of a stopped server.
struct StoppedStore(Opened);

impl StoppedStore {
    /// Stops the second server for `edit`.
    fn edit<T>(cluster: &mut TestCluster, edit: impl FnOnce(&mut StoppedStore) -> T) -> T {
        StoppedStore::edit_at(cluster, 1, edit)
    }

    fn edit_at<T>(cluster: &mut TestCluster, server: usize, edit: impl FnOnce(&mut StoppedStore) -> T) -> T {
        cluster.stop(server);
        let options = Options { reserve_bytes: 0, reserve_percent: 0, ..Options::default() };
        let disk = Arc::new(RealDisk::open(&cluster.data(server)).unwrap());
        let mut store = StoppedStore(clockwise_store::open(disk, options).unwrap());
        let result = edit(&mut store);
        let Opened { mut engines, mut log, .. } = store.0;
        engines.remove(0).take_batch().into_iter().for_each(|batch| log.append(batch));
        log.close().unwrap();
        cluster.start(server, &[]);
        cluster.wait_until_ready();
        result
    }

    fn find(&mut self, slot: Slot, is_wanted: impl Fn(&[u8]) -> bool) -> Scanned {
        let mut all = Vec::new();
        self.0.engines[0].scan(ScanRange::slot(slot)).next_page(usize::MAX, &mut all).unwrap();
        all.into_iter().find(|it| is_wanted(&it.key)).unwrap()
    }

    fn get(&mut self, key: &str) -> Scanned {
        self.find(Slot::of(key.as_bytes()), |stored| stored == key.as_bytes())
    }

    fn put(&mut self, Scanned { slot, key, record }: &Scanned) {
        self.0.engines[0].apply(*slot, &[Mutation::Put { key, record, live: 0, sums: &[] }]);
    }

    fn remove(&mut self, key: &str) {
        let key = key.as_bytes();
        self.0.engines[0].apply(Slot::of(key), &[Mutation::Forget { key, live: 0, sums: &[] }]);
    }

    /// Flips one bit of the value. The version stays the same.
    fn flip(&mut self, found: Scanned) {
        let (mut record, mut encoded) = (Record::decode(found.record).unwrap(), Vec::new());
        let mut value = record.versions[0].entry().unwrap().bytes.to_vec();
        *value.last_mut().unwrap() ^= 1;
        record.versions[0].value = Value::Bytes(Bytes::from(value));
        record.encode(&mut encoded);
        self.put(&Scanned { record: encoded.into(), ..found });
    }
}

#[test]
fn a_changed_value_is_named_and_a_missing_owner_is_never_equal() {
    let mut cluster = TestCluster::ready(3, &[]);
    let (mut client, slot) = (writer(&cluster), Slot::of(b"t").number());
    let only = format!("--slot {slot}");
    // The first page ends after 1,024 records.
    send(&mut client, (1..1_023).map(|number| format!("SET {{t}}{number:04} v")));
    for keys in 1_023..=1_025 {
        assert_eq!(client.say(&format!("SET {{t}}{keys} v")), ok());
        assert_eq!(report(&cluster, &only, 0)["keys"], keys);
    }
    StoppedStore::edit(&mut cluster, |store| {
        [store.get("{t}1024"), store.get("{t}1025")].map(|found| store.flip(found))
    });
    let found = report(&cluster, &format!("{only} --settle 10ms"), 3);
    assert_eq!(differences(&found), ["changed {t}1024 [s2]", "changed {t}1025 [s2]"]);
    let first = verify(&cluster, &format!("{only} --settle 0 --limit 1"));
    assert!(first.out.contains(&format!("changed  s2  {slot}  0   {{t}}1024\n")), "{first:?}");
    first.assert_err(3, "--limit 1 was reached");
    cluster.kill(1);
    let found = report(&cluster, &format!("{only} --retry-for 0"), 1);
    assert!(found["not_compared"][0].as_str().unwrap().starts_with("s2: "), "{found}");
}

#[test]
fn dead_keys_are_left_out_and_wrong_requests_are_refused() {
    let cluster = TestCluster::ready(1, &[]);
    let (mut admin, mut shop) = (writer(&cluster), add_namespace(cluster.plain(0), "shop"));
    send(&mut shop, (0..2_000).map(|number| format!("SET {number} v")));
    let lines = ["FLUSHALL", "SET kept v", "SET deleted v", "DEL deleted", "SET expired v PX 1"];
    send(&mut shop, lines.into_iter().map(str::to_owned));
    wait_until("the key expires", || shop.text("EXISTS expired") == "0");
    assert_eq!(report(&cluster, "--namespace shop", 0)["keys"], 1);

    let scan = |slot: u16, records: usize, pages: usize| json!({ "scan": { "records": records, "pages": vec![json!({ "slot": slot, "list": true }); pages] } });
    assert_eq!(admin.say("SET k abc"), ok());
    let slot = Slot::of(b"k").number();
    // Servers of different releases must agree on these bytes.
    let hash = 0xfefd_5286_f59b_f580_u64;
    let page = &ask(&mut admin, &scan(slot, 1, 64))["Ok"];
    assert_eq!([&page["end"], &page["listed"]], [&json!({ "more": "aw==" }), &json!([["aw==", hash]])]);
    assert_eq!(ask(&mut admin, &scan(slot, 8_192, 8))["Ok"]["end"], "complete");
    let lookups = [vec!["!".to_owned()], vec!["A".repeat(8_000)], vec![String::new(); 257]];
    let scans = [scan(16_384, 1, 1), scan(0, 0, 1), scan(0, 8_193, 1), scan(0, 1, 65), scan(0, 8_192, 9)];
    for question in lookups.map(|keys| json!({ "look_up": keys })).iter().chain(&scans) {
        assert!(ask(&mut admin, question).as_str().unwrap().starts_with("ERR "), "{question}");
    }
    assert!(shop.text("CW.VERIFY {}").starts_with("NOPERM"));
    assert_eq!(admin.say("ACL SETUSER narrow on >sesame ~cart:* +@all"), ok());
    for (flags, code, why) in [
        ("--slot 1 --user narrow --password sesame", 1, "NOPERM"),
        ("--namespace other", 1, "there is no namespace other"),
        ("--slot 16384", 2, "a slot is 0 to 16383"),
    ] {
        verify(&cluster, flags).assert_err(code, why);
    }
}

#[test]
#[ignore = "long: writes a million keys, or CLOCKWISE_VERIFY_KEYS"]
fn soak_one_missing_one_changed_and_one_returned_key_are_found() {
    let keys = std::env::var("CLOCKWISE_VERIFY_KEYS").map_or(1_000_000, |text| text.parse().unwrap());
    let mut cluster = TestCluster::ready(3, &[]);
    let set = |number: usize| format!("SET key:{number} {}", "v".repeat(1 + number % 199));
    send(&mut writer(&cluster), (0..keys).map(set));
    let old = StoppedStore::edit(&mut cluster, |store| store.get("key:3"));
    assert_eq!(writer(&cluster).text("DEL key:3"), "1");
    assert_eq!(report(&cluster, "", 0)["keys"], keys - 1);
    for server in 0..3 {
        let mut client = Client::connect(cluster.plain(server));
        let mut stored = || ask(&mut client, &json!({ "look_up": ["a2V5OjM="] }));
        wait_until("the tombstone is collected", || stored()["Ok"]["bytes"] == 0);
    }
    StoppedStore::edit(&mut cluster, |store| {
        let changed = store.get("key:2");
        store.remove("key:1");
        store.flip(changed);
        store.put(&old);
    });
    // The second run shows that the first one has repaired nothing.
    for flags in ["--settle 1s", ""] {
        let found = report(&cluster, flags, 3);
        assert_eq!(differences(&found), ["changed key:2 [s2]", "missing key:1 [s2]", "returned key:3 [s2]"]);
        assert!(found["complete"] == true && found["keys"] == keys, "{found}");
    }
    send(&mut writer(&cluster), (1..=3).map(set).chain(["DEL key:3".to_owned()]));
    assert_eq!(report(&cluster, "", 0)["keys"], keys - 1);
}

#[test]
#[ignore = "long: reads at a low pace"]
fn pages_and_keys_of_a_namespace_are_compared_at_the_pace() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut shop = add_namespace(cluster.plain(0), "shop");
    send(&mut shop, (0..600).map(|number| format!("HSET large {number} {}", "v".repeat(1_000))));
    send(&mut shop, ["SELECT 3", "SET small v"].into_iter().map(str::to_owned));
    let began = Instant::now();
    assert_eq!(report(&cluster, "--namespace shop --pace 256KiB", 0)["keys"], 2);
    assert!(began.elapsed() > Duration::from_secs(2));
    let listed: Json = serde_json::from_str(&writer(&cluster).text("CW.NAMESPACE LIST")).unwrap();
    let slot = Slot::new(listed[0]["slot"].as_u64().unwrap() as u16).unwrap();
    StoppedStore::edit(&mut cluster, |store| {
        let page = store.find(slot, |key| PageId::parse(slot, key).is_some_and(|id| id.number > 0));
        [page, store.find(slot, |stored| key::name(stored) == b"small")].map(|found| store.flip(found))
    });
    let done = verify(&cluster, "--namespace shop --settle 1s");
    for line in
        ["0   large in namespace shop (one page)\n", "3   small in namespace shop\n", "\n2 differences"]
    {
        done.assert_out(3, line);
    }
}

#[test]
#[ignore = "long: a layout change"]
fn a_move_reports_the_source_that_lacks_a_record_and_loses_nothing() {
    let mut cluster = TestCluster::ready(4, &[]);
    let mut shop = add_namespace(cluster.plain(0), "shop");
    let move_to = |cluster: &TestCluster, owners: &str| {
        finish(format!("namespace move shop --to {owners} --server {}", cluster.plain(0)).split(' '))
            .assert_ok();
    };
    move_to(&cluster, "s1,s2,s3");
    // Other slots keep the scrub from correcting the sums first.
    send(&mut writer(&cluster), (0..30_000).map(|number| format!("SET {number} v")));
    send(&mut shop, (0..600).map(|number| format!("SET {number} v")));
    assert_eq!(report(&cluster, "--namespace shop", 0)["keys"], 600);
    let listed: Json = serde_json::from_str(&writer(&cluster).text("CW.NAMESPACE LIST")).unwrap();
    let slot = Slot::new(listed[0]["slot"].as_u64().unwrap() as u16).unwrap();
    // Any owner may be the source, so each loses another key.
    for server in 0..3 {
        StoppedStore::edit_at(&mut cluster, server, |store| {
            let key = &store.find(slot, |stored| key::name(stored) == server.to_string().as_bytes()).key;
            store.0.engines[0].apply(slot, &[Mutation::Forget { key, live: 0, sums: &[] }]);
        });
    }
    move_to(&cluster, "s1,s3,s4");
    let events = || crate::harness::http::get(cluster.http(0), "/v1/events", &[]).body;
    wait_until("the mismatch is an event", || events().contains(&format!("slot {} with s4", slot.number())));
    let found = verify(&cluster, "--json --namespace shop --settle 1s").json();
    assert!(found["keys"] == 600 && !differences(&found).concat().contains("s4"), "{found}");
}

/// Overwrites a few keys in all ways. Refusals do not matter.
fn keep_busy(mut client: Client, flushes: bool, stop: &AtomicBool) {
    let commands =
        ["SET hot #", "INCR count", "SET k# #", "DEL k#", "SET t# v PX 1#", "HSET h # %", "HDEL h #"];
    while !stop.load(Ordering::Relaxed) {
        let line = |it: &&str| it.replace('#', &fastrand::u8(..).to_string()).replace('%', &"v".repeat(900));
        let mut lines: Vec<String> = commands.iter().cycle().take(70).map(line).collect();
        if flushes && fastrand::u8(..30) == 0 {
            lines.push("FLUSHALL".to_owned());
        }
        client.texts(&lines);
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
#[ignore = "long: five servers under load, and a layout change"]
fn a_busy_cluster_is_equal_but_not_during_a_layout_change() {
    // One owner of each key is far away, so that writes are under way for a while.
    let mut cluster = TestCluster::planned(5, 2, &["--delay-ms", "30"]);
    (0..5).for_each(|server| cluster.start(server, &["--dc", if server < 3 { "near" } else { "far" }]));
    finish(cluster.init_command()).assert_ok();
    cluster.wait_until_ready();
    add_namespace(cluster.plain(0), "shop");
    let (stop, mut clients) = (Arc::new(AtomicBool::new(false)), Vec::new());
    for server in 0..4 {
        let (address, stop, is_tenant) = (cluster.plain(server), Arc::clone(&stop), server < 2);
        let mut client = if is_tenant { namespace_client(address, "shop") } else { Client::connect(address) };
        // Sloppy writes are faster, so a run meets them sooner.
        if server == 3 {
            assert_eq!(client.text("CW.SESSION LEVEL SLOPPY"), "OK");
        }
        clients.push(thread::spawn(move || keep_busy(client, is_tenant, &stop)));
    }
    let hot = format!("--slot {},{}", Slot::of(b"hot").number(), Slot::of(b"count").number());
    report(&cluster, "", 0);
    for flags in [&hot, "--namespace shop"] {
        wait_until("a run meets a write under way", || report(&cluster, flags, 0)["settled"] != 0);
    }
    stop.store(true, Ordering::Relaxed);
    clients.into_iter().for_each(|client| client.join().unwrap());

    for step in ["pause", "plan --remove s5 --commit"] {
        finish(format!("cluster {step} --server {}", cluster.plain(0)).split(' ')).assert_ok();
    }
    assert!(report(&cluster, &hot, 1)["not_compared"].to_string().contains("layout change"));
}
