//! Largest keys, keys with siblings, the search and one key, with more servers than copies and with servers down.

use super::{FLAGS, PATIENCE, get, get_as, keys_command, keys_of, names, parts, send_all, send_lines};
use crate::harness::{TestCluster, eventually, finish};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::{net::SocketAddr, thread};

const SMALL_KEYS: usize = 600;
/// Keys in one slot, which fill more than one page.
const TAGGED_KEYS: usize = 1_100;
const LARGE_KEYS: usize = 12;
const CARTS: usize = 9;
const ALL_KEYS: usize = SMALL_KEYS + TAGGED_KEYS + LARGE_KEYS + CARTS + 1;

/// `large:N` has N thousand bytes, and `cart:N` has N + 1 values.
fn fill(cluster: &TestCluster) {
    let mut lines = vec!["CW.SESSION W all LEVEL STRICT".to_owned()];
    lines.extend((0..SMALL_KEYS).map(|number| format!("SET small:{number} v")));
    lines.extend((0..TAGGED_KEYS).map(|number| format!("SET {{tag}}{number} v")));
    lines.extend((1..=LARGE_KEYS).map(|number| format!("SET large:{number} {}", "v".repeat(1_000 * number))));
    for number in 1..=CARTS {
        lines.extend((0..=number).map(|value| format!("CW.SET cart:{number} item{value}")));
    }
    let huge = "v".repeat(50_000);
    lines.extend([
        format!("SET deleted {huge}"),
        "DEL deleted".to_owned(),
        format!("SET expired {huge} PX 1"),
    ]);
    lines.extend(["SELECT 5".to_owned(), format!("SET large:1 {} EX 9000", "v".repeat(20_000))]);
    send_lines(&mut cluster.pipe(0), lines);
}

fn sum(parts: &[Value], field: &str) -> usize {
    parts.iter().map(|part| part[field].as_u64().unwrap() as usize).sum()
}

/// The JSON of `clockwise keys`, as soon as no owner that runs seems to be down.
fn report(cluster: &TestCluster, flags: &str) -> Value {
    let mut answer = Value::Null;
    eventually("no slot is missing", PATIENCE, || {
        let done = keys_command(cluster, 1, &format!("{flags} --json"));
        answer = done.json();
        done.code == Some(0)
    });
    answer
}

fn column(answer: &Value, field: &str) -> Value {
    keys_of(answer).iter().map(|key| key[field].clone()).collect()
}

fn finds_each_key_once(cluster: &TestCluster) {
    let largest = report(cluster, "--largest --limit 4");
    assert_eq!(column(&largest, "key"), json!(["large:1", "large:12", "large:11", "large:10"]));
    assert_eq!(column(&largest, "bytes"), json!([20_000, 12_000, 11_000, 10_000]));
    assert_eq!((&largest["examined"], &largest["progress"]), (&json!(ALL_KEYS), &json!(1.0)));
    assert!(
        largest["keys"][0]["db"] == 5 && largest["keys"][0]["ttl_ms"].as_u64() > Some(8_000_000),
        "{largest}"
    );

    let siblings = report(cluster, "--siblings --limit 3");
    assert_eq!(column(&siblings, "key"), json!(["cart:9", "cart:8", "cart:7"]));
    assert_eq!((column(&siblings, "values"), &siblings["matched"]), (json!([10, 9, 8]), &json!(CARTS)));
    assert_eq!(siblings["keys"][0]["bytes"], 50);

    // Pages end inside the slot of the tag, too.
    let pages = parts(cluster.http(2), None, "/v1/keys/search?limit=400");
    let mut found = names(&pages);
    assert_eq!((found.len(), sum(&pages, "matched"), sum(&pages, "missing_slots")), (ALL_KEYS, ALL_KEYS, 0));
    found.dedup();
    assert!(found.len() == ALL_KEYS && pages.iter().all(|page| keys_of(page).len() <= 400));
}

fn shows_one_key(cluster: &TestCluster) {
    let cart = get(cluster.http(0), "/v1/keys/key?key=cart:2&value_bytes=4");
    let values = cart["values"].as_array().unwrap();
    assert_eq!(
        (values.len(), values.iter().filter(|value| value["returned_by_get"] == true).count()),
        (3, 1)
    );
    assert!(values.iter().all(|it| it["value"] == "item" && it["bytes"] == 5 && it["cut"] == true), "{cart}");
    let owners = cart["owners"].as_array().unwrap();
    assert!(owners.len() == 3 && cart["context"].is_string() && cart["read_error"].is_null(), "{cart}");
    assert!(
        owners.iter().all(|owner| owner["digest"] == owners[0]["digest"] && owner["versions"][2].is_object())
    );
    let other = get(cluster.http(0), "/v1/keys/key?key=large:1&db=5");
    assert_eq!(other["values"][0]["value"].as_str().unwrap().len(), 4_096);
    assert!(other["values"][0]["ttl_ms"].is_u64());
    assert_eq!(get(cluster.http(0), "/v1/keys/key?key=missing")["values"], json!([]));
}

#[test]
#[ignore = "long: five servers"]
fn scans_find_each_key_once_while_servers_are_down() {
    let mut cluster = TestCluster::ready_sharded(5, 2, &FLAGS);
    fill(&cluster);
    finds_each_key_once(&cluster);
    shows_one_key(&cluster);
    assert_eq!(
        column(&report(&cluster, "--largest --match large:? --db 0 --limit 1"), "key"),
        json!(["large:9"])
    );

    // The smallest budget ends a request after its first rounds.
    let first = get(cluster.http(0), "/v1/keys/largest?budget_ms=1");
    assert!(first["cursor"].is_string() && first["progress"].as_f64() < Some(0.5), "{first}");
    keys_command(&cluster, 0, "--largest --stop-after 1ms").assert_out(0, "Stopped after");

    cluster.kill(4);
    finds_each_key_once(&cluster);
    let shown = keys_command(&cluster, 0, "--siblings");
    shown.assert_err(0, "not read: s5 ");
    assert!(shown.out.ends_with(&format!("keys read: {ALL_KEYS}; with siblings: {CARTS}\n")), "{shown:?}");
    assert_eq!(get(cluster.http(0), "/v1/keys/hot")["unanswered"], json!(["s5"]));

    // One copy is enough, but the slots of s2, s4 and s5 have none.
    [1, 3].into_iter().for_each(|server| cluster.kill(server));
    let shown = keys_command(&cluster, 0, "--largest");
    shown.assert_err(1, "slots are missing");
    assert!(shown.out.contains("large:"), "{shown:?}");
    cluster.kill(2);
    let left = parts(cluster.http(0), None, "/v1/keys/search?match=small:*&limit=1");
    let key = left.iter().flat_map(keys_of).next().unwrap()["key"].as_str().unwrap();
    eventually("a key without a quorum is shown", PATIENCE, || {
        let (status, key) = get_as(cluster.http(0), None, &format!("/v1/keys/key?key={key}"));
        status == 200 && key["read_error"].is_string() && key["values"][0]["value"] == "v"
    });
}

/// The parts of a search in the last 1,024 slots, by a client that asks again if it is refused.
fn patient_search(http: SocketAddr) -> Vec<Value> {
    let (mut parts, mut cursor) = (Vec::new(), Some("&cursor=3c000000000000000000".to_owned()));
    eventually("the search ends", PATIENCE, || {
        let (status, part) = get_as(http, None, &format!("/v1/keys/search?db=0{}", cursor.as_ref().unwrap()));
        if status != 503 {
            cursor = part["cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
            parts.push(part);
        }
        cursor.is_none()
    });
    parts
}

#[test]
#[ignore = "long: many scans at a time"]
fn a_busy_owner_delays_a_scan_and_loses_no_slot() {
    let cluster = TestCluster::servers(2, &FLAGS);
    finish(cluster.init_command().into_iter().chain(["--replicas".to_owned(), "1".to_owned()])).assert_ok();
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    send_lines(&mut cluster.pipe(0), (0..200).map(|number| format!("SET {number} v")));
    let expected = names(&patient_search(cluster.http(0)));
    assert!(!expected.is_empty());
    // Each server gets more scans than it makes at a time, and parts of the other server's scans besides.
    let addresses = (0..40).map(|client| cluster.http(client % 2));
    let scans: Vec<_> = addresses.map(|http| thread::spawn(move || patient_search(http))).collect();
    for parts in scans.into_iter().map(|scan| scan.join().unwrap()) {
        assert_eq!((sum(&parts, "missing_slots"), &names(&parts)), (0, &expected), "{parts:?}");
    }
}

#[test]
fn odd_names_stay_text_and_bad_options_are_named() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (http, long) = (cluster.http(0), "k".repeat(4_096));
    // The last name begins like the keys that the cluster keeps for itself.
    let odd: [&[u8]; 6] = [
        b"",
        b"<b> +&",
        b"\x1b[2J\nx",
        b"\xff\x00",
        long.as_bytes(),
        b"\xFF\xEE\x90\x7A\x8D\x12\x94\xBE\x01\x00policy",
    ];
    send_all(&mut cluster.pipe(0), odd.map(|key| vec![&b"SET"[..], key, b"\xfe"]));
    send_lines(&mut cluster.pipe(0), ["ACL SETUSER somebody"]);

    let mut expected = odd.map(|key| format!("0/{}", key.escape_ascii()));
    expected.sort();
    assert_eq!(names(&parts(http, None, "/v1/keys/search?limit=2")), expected);
    for key in odd {
        let encoded: String = key.iter().map(|byte| format!("%{byte:02x}")).collect();
        let shown = get(http, &format!("/v1/keys/key?key={}", if key.len() > 99 { &long } else { &encoded }));
        assert_eq!(shown["key"].as_str(), std::str::from_utf8(key).ok());
        assert_eq!(
            (&shown["values"][0]["value"], &shown["values"][0]["base64"]),
            (&Value::Null, &json!("/g=="))
        );
    }
    assert_eq!(names(&parts(http, None, "/v1/keys/search?match=%ff%00*")), ["0/\\xff\\x00"]);
    let shown = keys_command(&cluster, 0, "--largest").out;
    assert!(shown.lines().count() == 9 && !shown.contains(['\x1b', '\0']), "{shown}");
    assert!(shown.contains(r#"  "\x1b[2J\x0ax""#) && shown.contains("  \"\"\n"), "{shown}");

    for (query, why) in [
        ("hot?cursor=0", "cursor"),
        ("hot?limit=1001", "1 to 1000"),
        ("largest?cursor=0", "cursor of an earlier answer"),
        ("search?db=16", "0 to 15"),
        ("siblings?budget_ms=0", "1 to 10000"),
        ("key?db=1", "`key` is missing"),
        ("key?key=a&value_bytes=65537", "0 to 65536"),
    ] {
        let (status, error) = get_as(http, None, &format!("/v1/keys/{query}"));
        assert!(status == 400 && error["message"].as_str().unwrap().contains(why), "{query}: {error}");
    }
    for (line, error) in [
        ("CW.KEYS HOT BUDGET 5", "ERR syntax error"),
        ("CW.KEYS SEARCH LIMIT 1 LIMIT 1", "ERR syntax error"),
        ("CW.KEYS LARGEST BUDGET x", "ERR invalid budget: expected milliseconds from 1 to 10000"),
        ("CW.KEYS LOCAL {}", "ERR invalid question, or one of a newer version"),
    ] {
        assert_eq!(cluster.call(0, &line.split(' ').collect::<Vec<_>>()), Reply::Error(error.into()));
    }
    for flags in ["--json", "--hot --largest", "--hot --limit 0", "--hot --stop-after 1s"] {
        assert_eq!(keys_command(&cluster, 0, flags).code, Some(2), "{flags}");
    }
}
