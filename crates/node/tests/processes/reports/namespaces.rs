//! Namespaces over HTTP: who reaches which keys, and the reports about them.

use super::{schema::DESCRIPTION, *};
use crate::harness::{add_namespace, namespace_password, ok};
use clockwise_core::records::slot::Slot;
use serde_json::json;

#[test]
fn requests_and_reports_stay_in_one_keyspace() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let [mut app, mut other] = ["app", "other"].map(|name| add_namespace(cluster.plain(0), name));
    assert_eq!(
        cluster.call_when_able(0, &["ACL", "SETUSER", "writer", "on", ">pw", "~*", "+@all", "-@admin"]),
        ok()
    );
    let (user, writer) = (login("app", &namespace_password("app")), login("writer", "pw"));
    let bearer = format!("Authorization: Bearer {}", namespace_password("app"));
    let request = |line: &str, headers: &[&str]| send(cluster.http(0), line, headers);
    for (line, headers, status) in [
        ("PUT /v1/kv/own?db=3", &[&user[..]][..], 204),
        ("GET /v1/kv/own?db=3&namespace=app&r=all", &[&bearer], 200),
        ("GET /v1/kv/own?db=3&namespace=app", &[], 200),
        ("GET /v1/kv/own?db=3", &[], 404),
        ("PUT /v1/kv/foreign?namespace=other", &[], 204),
        ("GET /v1/kv/foreign", &[&user], 404),
        ("DELETE /v1/kv/foreign", &[&user], 204),
        ("GET /v1/kv/foreign?namespace=other", &[&user], 403),
        ("GET /v1/kv/foreign?namespace=other", &[&writer], 403),
        ("GET /v1/kv/foreign?namespace=unknown", &[&user], 403),
        ("GET /v1/kv/foreign?namespace=", &[&user], 403),
        ("PUT /v1/kv/k?namespace=unknown", &[], 400),
        ("PUT /v1/kv/k?w=one", &[&user], 400),
        ("GET /v1/kv/k?level=sloppy", &[&user], 400),
        ("PUT /v1/kv/k", &[&user, "X-Clockwise-Context: AQ"], 400),
        ("GET /v1/changes/foreign", &[&user], 404),
        ("GET /v1/changes/foreign?namespace=other", &[&user], 403),
        ("POST /v1/changes/foreign/ack?namespace=other", &[&user], 403),
        ("GET /v1/keys/search?namespace=other", &[&user], 403),
        ("GET /v1/keys/key?key=foreign&namespace=other", &[&writer], 403),
    ] {
        let answer = request(line, headers);
        assert_eq!(answer.status, status, "{line}: {answer:?}");
    }
    assert_eq!([app.text("SELECT 3"), app.text("GET own"), other.text("GET foreign")], ["OK", "v", "v"]);
    let is_of_cluster = |path: &&String| {
        let is_of_keyspace = path.starts_with("/v1/k") || path.starts_with("/v1/changes/");
        path.starts_with("/v1/") && !is_of_keyspace && !path.ends_with(".json")
    };
    for path in DESCRIPTION["paths"].as_object().unwrap().keys().filter(is_of_cluster) {
        let status = if ["/v1/session", "/v1/namespaces"].contains(&path.as_str()) { 200 } else { 403 };
        assert_eq!(request(&format!("GET {path}"), &[&user]).status, status, "{path}");
    }

    let listed = report(&cluster, "/v1/namespaces", |it| column(&it["namespaces"], "keys") == json!([1, 1]));
    let slot = &listed["namespaces"][0]["slot"];
    let beside =
        (0..).map(|at| format!("k{at}")).find(|key| *slot == Slot::of(key.as_bytes()).number()).unwrap();
    assert_eq!(request(&format!("PUT /v1/kv/{beside}"), &[]).status, 204);
    // Both servers ask, so one of them sends the question to the other.
    for (server, list) in [(0, "search"), (1, "largest")] {
        let keys = |query: &str, headers: &[&str]| {
            send(cluster.http(server), &format!("GET /v1/keys/{list}?budget_ms=10000{query}"), headers).json["keys"].take()
        };
        assert_eq!(column(&keys("", &[]), "key"), json!([beside]));
        assert_eq!(column(&keys("&namespace=other", &[]), "key"), json!(["foreign"]));
        assert_eq!(
            ["key", "slot"].map(|field| column(&keys("&db=3", &[&user]), field)),
            [json!(["own"]), json!([slot])]
        );
    }
    assert_eq!(request("GET /v1/keys/key?key=own&db=3", &[&user]).json["values"][0]["value"], "v");
    let heated = || {
        (0..200).for_each(|_| drop(app.say("GET own")));
        request("GET /v1/keys/hot", &[&user])
    };
    until(heated, |it| column(&it["keys"], "key") == json!(["own"]));
    assert!(!request("GET /v1/keys/hot", &[]).response.body.contains("\"own\""));

    assert_eq!(cluster.call_when_able(0, &["CW.NAMESPACE", "SET", "other", "MAXBYTES", "1"]), ok());
    let refused = repeat(|| request("PUT /v1/kv/more?namespace=other", &[]), |it| it.status != 204);
    assert_eq!((refused.status, &refused.json["applied"]), (507, &json!("no")), "{refused:?}");
}
