//! Everything that shows values knows hashes, sets, sorted sets and lists.

use super::{FLAGS, LIMIT, column, list, login, send};
use crate::{
    harness::{TestCluster, eventually, ok, skipped},
    redis_clients::{is_here, output},
};
use clockwise_admin::client::to_json;
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::process::Command;

const JSON: &str = "Accept: application/json";

/// Sends a command whose words are separated by spaces. The reply is that of RESP3.
fn say(cluster: &TestCluster, line: &str) -> Value {
    let mut pipe = cluster.pipe(0);
    pipe.set_patience(LIMIT).unwrap();
    pipe.call(&[b"HELLO", b"3"]).unwrap();
    let mut reply = Reply::Null;
    eventually(line, LIMIT, || {
        reply = pipe.say(line).unwrap();
        // The last error names the servers whose version this one does not know yet.
        let is_early = |text: &[u8]| {
            ["TRYAGAIN", "CLUSTERDOWN", "upgrade"]
                .iter()
                .any(|part| String::from_utf8_lossy(text).contains(part))
        };
        !matches!(&reply, Reply::Error(text) if is_early(text))
    });
    to_json(&reply)
}

/// Writes one key of each type, and returns the keys with their JSON.
fn fill(cluster: &TestCluster) -> [(&'static str, Value); 6] {
    let scores = json!([
        { "member": "low", "score": "-inf" }, { "member": "a", "score": 0.1 }, { "member": "b", "score": 7 },
        { "member": "far", "score": 1e300 }, { "member": "high", "score": "inf" },
    ]);
    [
        (
            "HSET hash name Ada \"quoted\" two\nlines",
            json!({ "type": "hash", "value": { "name": "Ada", "\"quoted\"": "two\nlines" } }),
        ),
        ("SADD set b 10 9", json!({ "type": "set", "value": ["9", "10", "b"] })),
        ("ZADD zset 7 b 0.1 a inf high -inf low 1e300 far", json!({ "type": "zset", "value": scores })),
        ("RPUSH list a  a", json!({ "type": "list", "value": ["a", "", "a"] })),
        (
            "HSET binary f \x1b[2J g v",
            json!({ "type": "hash", "value_base64": { "Zg==": "G1sySg==", "Zw==": "dg==" } }),
        ),
        ("ZADD ranks 2 \0", json!({ "type": "zset", "value_base64": [{ "member": "AA==", "score": 2 }] })),
    ]
    .map(|(line, content)| {
        assert!(say(cluster, line).is_i64(), "{line}");
        (line.split(' ').nth(1).unwrap(), content)
    })
}

/// The fields `type`, `value` and `value_base64` of an object.
fn content(object: &Value) -> Value {
    let fields = object.as_object().unwrap_or_else(|| panic!("{object}")).clone().into_iter();
    fields.filter(|(name, _)| ["type", "value", "value_base64", "base64"].contains(&&name[..])).collect()
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn collections_are_shown_with_their_type_and_never_as_stored_bytes() {
    // With more servers than copies, some reads come from other servers.
    let cluster = TestCluster::ready(4, &FLAGS);
    let keys = fill(&cluster);
    let export = cluster.operate(1, "export").out;
    let lines: Vec<Value> = export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (at, (key, expected)) in keys.iter().enumerate() {
        assert_eq!(lines.iter().find(|line| line["key"] == *key).map(content).as_ref(), Some(expected));
        let get = |path: &str, headers: &[&str]| {
            send(cluster.http(at % 4), &format!("GET {path}{key}"), headers).json
        };
        assert_eq!(get("/v1/kv/", &[]), *expected);
        assert_eq!(get("/v1/kv/", &["Accept: application/octet-stream"]), *expected);
        assert_eq!(content(&get("/v1/kv/", &[JSON])["values"][0]), *expected);
        let detail = get("/v1/keys/key?key=", &[]);
        assert_eq!(
            (content(&detail["values"][0]), &detail["values"][0]["cut"]),
            (expected.clone(), &json!(false))
        );
        assert!(list(&detail["owners"]).iter().any(|owner| owner["versions"][0]["type"] == expected["type"]));
        let printed = |flag: &str| {
            serde_json::from_str::<Value>(&cluster.operate(1, &format!("get {key} {flag}")).out).unwrap()
        };
        assert_eq!(
            (printed("--raw"), content(&printed("--json")["values"][0])),
            (expected.clone(), expected.clone())
        );
    }
    let head = send(cluster.http(0), "HEAD /v1/kv/hash", &[]);
    assert_eq!((head.status, head.header("content-type")), (200, Some("application/json")));
    commands_know_the_type(&cluster);
    get_prints_rows(&cluster);
    reports_name_the_type(&cluster, &keys);
    large_collections_are_cut(&cluster);
    a_string_may_replace_or_join_a_collection(&cluster);
    the_right_to_get_shows_no_collection(&cluster);
}

fn commands_know_the_type(cluster: &TestCluster) {
    for line in ["CW.GET hash", "CW.SET hash v IF", "CW.DEL hash IF"] {
        assert!(
            say(cluster, line)["error"].as_str().is_some_and(|text| text.starts_with("WRONGTYPE")),
            "{line}"
        );
    }
    for (key, whole) in [
        ("hash", "HGETALL hash"),
        ("set", "SMEMBERS set"),
        ("list", "LRANGE list 0 -1"),
        ("zset", "ZRANGE zset 0 -1 WITHSCORES"),
    ] {
        let version = &say(cluster, &format!("CW.READ {key} R all STRICT"))["values"][0];
        assert_eq!((&version["type"], &version["value"]), (&json!(key), &say(cluster, whole)));
        // In RESP2 the values are the fourth element, and the value is the fourth of each of them.
        let flat = |line: &str| to_json(&cluster.call_when_able(0, &line.split(' ').collect::<Vec<_>>()));
        assert_eq!(flat(&format!("CW.READ {key}"))[3][0][3], flat(whole));
        assert!(
            say(cluster, &format!("MEMORY USAGE {key} SAMPLES 0")).as_u64().is_some_and(|bytes| bytes > 64)
        );
        assert!(say(cluster, &format!("OBJECT IDLETIME {key}")).is_u64());
    }
    assert!(cluster.operate(1, "explain zset").out.contains("type: zset"));
}

fn get_prints_rows(cluster: &TestCluster) {
    for (key, summary, rows) in [
        ("hash", "hash, 2 fields", "  name          Ada\n  \"\\\"quoted\\\"\"  \"two\\x0alines\"\n"),
        ("set", "set, 3 members", "  9\n  10\n  b\n"),
        ("zset", "zset, 5 members", "  -inf   low\n  0.1    a\n  7      b\n  1e300  far\n  inf    high\n"),
        ("list", "list, 3 elements", "  0  a\n  1  \"\"\n  2  a\n"),
        ("binary", "hash, 2 fields", "  f  \"\\x1b[2J\"\n  g  v\n"),
    ] {
        let done = cluster.operate(1, &format!("get {key} --r all"));
        assert!(done.out.starts_with(&format!("type   {summary}\nclock")), "{done:?}");
        assert!(done.code == Some(0) && done.out.contains(&format!("\n{rows}\ncontext")), "{done:?}");
    }
}

fn reports_name_the_type(cluster: &TestCluster, keys: &[(&str, Value)]) {
    assert_eq!(say(cluster, "SET string value"), "OK");
    eventually("the owners that are read have all keys", LIMIT, || {
        let found = cluster.operate(1, "keys --largest --json").json();
        let has = |name: &str, kind: &Value| {
            list(&found["keys"]).iter().any(|key| key["key"] == name && key["type"] == *kind)
        };
        keys.iter().all(|(name, content)| has(name, &content["type"])) && has("string", &json!("string"))
    });
    assert!(cluster.operate(1, "keys --largest --match ranks").out.contains("  zset  "));
    let found = send(cluster.http(0), "GET /v1/keys/search?match=ranks&budget_ms=10000", &[]).json;
    assert!(column(&found["keys"], "type") == json!(["zset"]) || !found["cursor"].is_null(), "{found}");
}

fn large_collections_are_cut(cluster: &TestCluster) {
    say(cluster, &format!("RPUSH long{}", " é".repeat(20_000)));
    say(cluster, &format!("HSET blob small 1 large {} later 2", "é".repeat(5_000)));
    let shown = |query: &str| {
        let value = &send(cluster.http(0), &format!("GET /v1/keys/key?{query}"), &[]).json["values"][0];
        json!([value["value"], value["length"], value["cut"], value["element_cut"]])
    };
    assert_eq!(shown("key=long"), json!([vec!["é"; 4_096 / 18], 20_000, true, false]));
    assert_eq!(shown("key=blob&value_bytes=48"), json!([{ "small": "1", "large": "éé" }, 3, true, true]));
    assert_eq!(shown("key=blob&value_bytes=0"), json!([{}, 3, true, false]));
    assert_eq!(send(cluster.http(1), "GET /v1/kv/long", &[]).json["value"], json!(vec!["é"; 20_000]));
}

fn a_string_may_replace_or_join_a_collection(cluster: &TestCluster) {
    let request = |line: &str, headers: &[&str]| send(cluster.http(0), line, headers);
    assert_eq!(request("PUT /v1/kv/set", &["If-Match: *"]).status, 400);
    // A causal write without a context replaces nothing.
    assert!(say(cluster, "CW.SET set beside")["context"].is_string());
    let both = request("GET /v1/kv/set", &[]);
    let mut types = list(&column(&both.json["values"], "type")).to_vec();
    types.sort_by_key(Value::to_string);
    assert_eq!((both.status, types), (409, vec![json!("set"), json!("string")]));
    let printed = cluster.operate(1, "get set").out;
    assert!(printed.contains("value  beside\n") && printed.contains("set, 3 members"), "{printed}");
    assert_eq!(cluster.operate(1, "get set --raw").code, Some(1));
    let context = format!("X-Clockwise-Context: {}", both.json["context"].as_str().unwrap());
    assert_eq!(request("PUT /v1/kv/set", &[&context]).status, 204);
    assert_eq!(
        content(&request("GET /v1/kv/set", &[JSON]).json["values"][0]),
        json!({ "type": "string", "value": "v", "base64": "dg==" })
    );
    assert_eq!(
        (request("DELETE /v1/kv/list", &[]).status, request("GET /v1/kv/list", &[]).status),
        (204, 404)
    );
}

fn the_right_to_get_shows_no_collection(cluster: &TestCluster) {
    for (user, rights) in [("strings", "+@string"), ("all", "+@read")] {
        assert_eq!(
            cluster.call_when_able(0, &["ACL", "SETUSER", user, "on", ">password", "~*", rights]),
            ok()
        );
    }
    for (path, headers) in [("/v1/kv/", &[][..]), ("/v1/kv/", &[JSON]), ("/v1/keys/key?key=", &[])] {
        let status = |user: &str, key: &str| {
            send(
                cluster.http(0),
                &format!("GET {path}{key}"),
                &[headers, &[&login(user, "password")]].concat(),
            )
            .status
        };
        assert_eq!(
            [status("strings", "string"), status("strings", "hash"), status("all", "hash")],
            [200, 403, 200],
            "{path}"
        );
    }
}

#[test]
#[ignore = "long: needs redis-cli"]
fn redis_cli_finds_the_biggest_key_of_each_type() {
    if !is_here("redis-cli") {
        return skipped("redis_cli_finds_the_biggest_key_of_each_type", "redis-cli is not installed");
    }
    let cluster = TestCluster::ready(3, &FLAGS);
    fill(&cluster);
    say(&cluster, "SET string value");
    let port = cluster.plain(0).port().to_string();
    let cli = |flag: &str| output(Command::new("redis-cli").args(["-h", "127.0.0.1", "-p", &port, flag]));
    let (big, memory) = (cli("--bigkeys"), cli("--memkeys"));
    for (key, size) in
        [("string", "5 bytes"), ("set", "3 members"), ("zset", "5 members"), ("list", "3 items")]
    {
        let has = |text: &str, size: &str| {
            text.lines().any(|line| {
                line.contains(&format!(" {key} found "))
                    && line.contains(&format!("\"{key}\""))
                    && line.ends_with(size)
            })
        };
        assert!(has(&big, size) && has(&memory, " bytes"), "{big}\n{memory}");
    }
    assert!(big.contains("2 hashs with 4 fields") && memory.contains("Sampled 7 keys"), "{big}\n{memory}");
}
