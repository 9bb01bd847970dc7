//! What the user of a namespace learns over HTTP, and who sees the slow commands of namespaces.

use super::{
    access::add_user,
    schema::{DESCRIPTION, resolved},
    *,
};
use crate::harness::{add_namespace, namespace_password, ok, run};
use serde_json::json;

/// Part of every name and value outside of the namespace `app`.
const MARK: &str = "foreign";

/// A request for each described operation, and one for each of its parameters that lead to another keyspace or server.
fn all_requests() -> Vec<String> {
    let mut requests = Vec::new();
    for (path, item) in DESCRIPTION["paths"].as_object().unwrap() {
        for (method, operation) in
            item.as_object().unwrap().iter().filter(|(_, it)| it["responses"].is_object())
        {
            let parameters = [item, operation].map(|it| it["parameters"].as_array());
            let takes = |name: &str| {
                parameters
                    .iter()
                    .flatten()
                    .copied()
                    .flatten()
                    .map(resolved)
                    .any(|it| it["name"] == name && it["in"] == "query")
            };
            let path = path.replace("{key}", "common").replace("{file}", "main.js");
            let line =
                format!("{} {path}?{}", method.to_uppercase(), if takes("key") { "key=common" } else { "" });
            for (name, value) in
                [("namespace", MARK), ("namespace", ""), ("namespace", "app"), ("server", "s2")]
            {
                requests.extend(takes(name).then(|| format!("{line}&{name}={value}")));
            }
            requests.push(line);
        }
    }
    requests
}

#[test]
fn no_route_shows_a_team_or_a_stranger_anything_of_another_keyspace() {
    let cluster = TestCluster::ready(2, &[&FLAGS[..], &["--slowlog-log-slower-than", "0"]].concat());
    let [mut app, mut other] = ["app", MARK].map(|name| add_namespace(cluster.plain(0), name));
    assert_eq!(app.say("SET own v"), ok());
    run(&mut other, &format!("CLIENT SETNAME {MARK}; FLUSHALL; HSET common {MARK} {MARK}; SET {MARK}:k v"));
    other.send(&vec![format!("GET {MARK}:k"); 500]);
    (0..500).for_each(|_| drop(other.reply()));
    assert_eq!(cluster.call_when_able(0, &["MSET", "common", MARK, MARK, MARK]), ok());
    let admin = add_user(&cluster, "admin", &["~*", "+@all"]);
    let blind = add_user(&cluster, "blind", &["namespace=app", "+get"]);
    report(&cluster, "/v1/namespaces", |it| column(&it["namespaces"], "keys") == json!([1, 2]));
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", "off"]), ok());

    let team = login("app", &namespace_password("app"));
    let reveals = |request: &str, headers: &[&str]| {
        send(cluster.http(0), request, headers).response.body.contains(MARK)
    };
    let requests = all_requests();
    for request in &requests {
        assert!(
            !reveals(request, &[&team]) && !reveals(request, &[&blind]) && !reveals(request, &[]),
            "{request}"
        );
    }
    // The same requests do find the mark for a user with the rights.
    for route in "metrics namespaces events users policy clients slowlog kv/common keys/key keys/elements keys/hot keys/search".split(' ') {
        let mut reads = requests.iter().filter(|it| it.starts_with("GET") && it.contains(&format!("/{route}?")));
        assert!(reads.any(|request| reveals(request, &[&admin])), "{route}");
    }
    assert!(!reveals("GET /metrics", &[&login("admin", "wrong")]));
    assert_eq!(other.text(&format!("HGET common {MARK}")), MARK);

    let get = |path: &str, user: &str| send(cluster.http(0), &format!("GET /v1/{path}"), &[user]);
    assert_eq!(column(&get("namespaces", &team).json["namespaces"], "name"), json!(["app"]));
    assert_eq!(get("namespaces", &blind).status, 403);
    let session = get("session", &team).json;
    let rights = session["may"].as_object().unwrap().iter().filter(|(_, may)| **may == true);
    let mut rights = Vec::from_iter(rights.map(|(name, _)| name));
    rights.sort();
    assert!(rights == ["keys", "namespaces"] && session["namespace"] == "app", "{session}");
}

#[test]
fn the_slow_log_has_namespaces_for_those_who_may_enter_them() {
    let cluster = TestCluster::ready(2, &[&FLAGS[..], &["--slowlog-log-slower-than", "0"]].concat());
    let (mut app, mut outside) =
        (add_namespace(cluster.plain(1), "app"), crate::harness::Client::connect(cluster.plain(1)));
    let limited = add_user(&cluster, "limited", &["~*", "+slowlog"]);
    run(&mut app, "CLIENT SETNAME worker; SET slow v; SLOWLOG RESET");
    assert!(outside.text("SLOWLOG GET").contains("worker in namespace app"));
    let entries = |headers: &[&str]| {
        until(|| send(cluster.http(0), "GET /v1/slowlog?server=s2", headers), |_| true)["entries"].take()
    };
    assert!(
        list(&entries(&[]))
            .iter()
            .any(|it| it["key"] == "slow" && it["namespace"] == "app" && it["client"] == "worker")
    );
    assert!(!entries(&[&limited]).to_string().contains("slow"));
    run(&mut app, "GET kept");
    assert!(
        !run(&mut outside, "SLOWLOG RESET; SLOWLOG GET").contains("kept")
            && app.text("SLOWLOG GET").contains("kept")
    );
    run(&mut app, "GET hidden");
    assert_eq!(outside.say("AUTH limited limited-password"), ok());
    assert!(!outside.text("SLOWLOG GET").contains("hidden"));
}
