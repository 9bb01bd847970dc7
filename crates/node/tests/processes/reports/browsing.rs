//! Keys by prefix, collections page by page, and the figures of a cache.

use super::{access::add_user, *};
use crate::harness::{add_namespace, namespace_password};
use clockwise_wire::resp::Reply;
use serde_json::json;

fn write(cluster: &TestCluster, line: &str) {
    let reply = cluster.call_when_able(0, &line.split(' ').collect::<Vec<_>>());
    assert!(!matches!(reply, Reply::Error(_)), "{line:.40}: {reply:?}");
}

/// One list of all answers of a route that has a cursor.
fn all(cluster: &TestCluster, route: &str, headers: &[&str], field: &str) -> Vec<Value> {
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let answer = send(cluster.http(0), &format!("GET /v1/keys/{route}{cursor}"), headers);
        assert_eq!(answer.status, 200, "{route}: {answer:?}");
        assert!(list(&answer.json[field]).len() <= 50 && answer.response.body.len() < 700_000, "{route}");
        found.extend_from_slice(list(&answer.json[field]));
        let Some(next) = answer.json["cursor"].as_str() else { return found };
        cursor = format!("&cursor={next}");
    }
}

#[test]
fn prefixes_count_each_key_once_and_only_for_its_readers() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    assert_eq!([app.text("SELECT 2"), app.text("SET own:1 abc")], ["OK", "OK"]);
    (0..20).for_each(|at| write(&cluster, &format!("SET user:{}:{at} 12345", at % 2)));
    for line in ["SET user:all 1 EX 9999", "SET *:a/b 12", "GET user:all", "GET user:all", "GET missing"] {
        write(&cluster, line);
    }
    assert_eq!(send(cluster.http(0), "PUT /v1/kv/third:1?db=3", &[]).status, 204);
    let sums = |query: &str, headers: &[&str]| {
        let mut sums = std::collections::BTreeMap::<String, [u64; 3]>::new();
        for part in all(&cluster, &format!("prefixes?{query}"), headers, "prefixes") {
            let sum = sums.entry(part["prefix"].as_str().unwrap().to_owned()).or_default();
            sum.iter_mut()
                .zip(["keys", "bytes", "expiring"])
                .for_each(|(sum, it)| *sum += part[it].as_u64().unwrap());
        }
        json!(sums)
    };
    assert_eq!(sums("", &[]), json!({ "user:": [21, 101, 1], "*:": [1, 2, 0], "third:": [1, 1, 0] }));
    assert_eq!(sums("prefix=user:", &[]), json!({ "user:0:": [10, 50, 0], "user:1:": [10, 50, 0] }));
    assert_eq!(
        column(&all(&cluster, "prefixes?prefix=user:", &[], "keys").into(), "key"),
        json!(["user:all"])
    );
    assert_eq!(sums("prefix=*&delimiter=/", &[]), json!({ "*:a/": [1, 2, 0] }));
    assert_eq!(sums("db=3", &[]), json!({ "third:": [1, 1, 0] }));
    let tenant = login("app", &namespace_password("app"));
    assert_eq!(sums("", &[&tenant]), json!({ "own:": [1, 3, 0] }));
    let limited = add_user(&cluster, "limited", &["~user:1:*", "~third:*", "+@all", "-@admin", "-select"]);
    assert_eq!(sums("", &[&limited]), json!({ "user:": [10, 50, 0] }));
    let unlisting = add_user(&cluster, "unlisting", &["~*", "+@all", "-scan"]);
    for (query, user, status) in [
        ("db=3", &limited, 403),
        ("namespace=app", &limited, 403),
        ("", &unlisting, 403),
        ("delimiter=ab", &limited, 400),
    ] {
        assert_eq!(
            send(cluster.http(0), &format!("GET /v1/keys/prefixes?{query}"), &[user]).status,
            status,
            "{query}"
        );
    }

    write(&cluster, "CW.NAMESPACE SET app MAXBYTES 20000 EVICTION all");
    let mut written = 0..;
    let filled = || {
        written.by_ref().take(10).for_each(|at| drop(app.say(&format!("SET {at} {}", "x".repeat(2_000)))));
        send(cluster.http(1), "GET /v1/servers", &[])
    };
    let evicts = |server: &Value| server["numbers"]["evicted_keys"].as_u64() > Some(0);
    let servers =
        until(filled, |it| it["servers"][0]["answers"] == true && list(&it["servers"]).iter().any(evicts));
    let (first, numbers) = (&servers["servers"][0], &servers["servers"][0]["numbers"]);
    assert_eq!(first["plain_address"], cluster.plain(0).to_string());
    let info = cluster.call(0, &["INFO", "stats"]);
    let counts = format!("keyspace_hits:{}\r\nkeyspace_misses:{}\r", numbers["hits"], numbers["misses"]);
    assert!(String::from_utf8_lossy(info.as_bytes().unwrap()).contains(&counts), "{counts}");
    assert_eq!(numbers["resident_bytes"].is_u64(), cfg!(target_os = "linux"));
}

#[test]
fn the_pages_of_a_collection_have_each_element_once() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    // The first collections are stored inline, the others in pages.
    for width in [3, 200] {
        let names: Vec<String> = (0..150).map(|at| format!("{at:0width$}")).collect();
        let each = |item: fn(&String) -> String| names.iter().map(item).collect::<Vec<_>>().join(" ");
        for (command, items, last) in [
            ("RPUSH", names.join(" "), json!("149")),
            ("SADD", names.join(" "), Value::Null),
            ("HSET", each(|name| format!("{name} v")), Value::Null),
            ("ZADD", each(|name| format!("1.5 {name}")), json!("1.5")),
        ] {
            write(&cluster, &format!("{command} {command}{width} {items}"));
            let elements = all(&cluster, &format!("elements?key={command}{width}"), &[], "elements");
            let mut found: Vec<_> =
                elements.iter().map(|it| it["strings"][0]["value"].as_str().unwrap()).collect();
            if last.is_null() {
                found.sort_unstable();
            }
            assert!(found == names && elements[149]["position"] == last, "{command}{width}: {found:?}");
            report(
                &cluster,
                &format!("/v1/keys/elements?key={command}{width}&cursor={:x}", u128::MAX),
                |it| it["cursor"].is_null(),
            );
        }
    }
    (0..5).for_each(|_| write(&cluster, &format!("RPUSH large {}", "x".repeat(500_000))));
    let large = all(&cluster, "elements?key=large", &[], "elements");
    assert!(large.len() == 5 && large.iter().all(|it| it["strings"][0]["cut"] == true));

    assert_eq!([app.text("SELECT 2"), app.text("XGROUP CREATE log mail 0 MKSTREAM")], ["OK", "OK"]);
    (1..=4).for_each(|at| drop(app.say(&format!("XADD log 7-{at}{}", " field value".repeat(at * 30)))));
    app.say("XREADGROUP GROUP mail worker COUNT 1 STREAMS log >");
    let (route, tenant) = ("elements?key=log&db=2&limit=2", login("app", &namespace_password("app")));
    let entries = all(&cluster, route, &[&tenant], "elements").into();
    assert_eq!(column(&entries, "position"), json!(["7-1", "7-2", "7-3", "7-4"]));
    assert_eq!(column(&entries, "cut"), json!([false, false, false, true]));
    let group = &all(&cluster, route, &[&tenant], "groups")[0];
    assert_eq!(["consumers", "pending", "lag"].map(|field| &group[field]), [1, 1, 3]);
    report(&cluster, &format!("/v1/keys/{route}"), |it| it["type"] == "none");

    write(&cluster, "XGROUP CREATE Hlog mail 0 MKSTREAM");
    let limited = add_user(&cluster, "limited", &["~H*", "+@all", "-@admin", "-hscan", "-xinfo", "-select"]);
    for (query, status) in [
        ("Hlog", 200),
        ("SADD3", 403),
        ("HSET3", 403),
        ("Hlog&db=2", 403),
        ("Hlog&namespace=app", 403),
        ("Hlog&cursor=1", 400),
        ("Hlog&limit=0", 400),
    ] {
        let answer = send(cluster.http(0), &format!("GET /v1/keys/elements?key={query}"), &[&limited]);
        assert!(answer.status == status && answer.json["groups"].is_null(), "{query}: {answer:?}");
    }
}
