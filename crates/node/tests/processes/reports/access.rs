//! Who may see which report, and under which names a server answers.

use super::{FLAGS, column, list, login, report, send, until};
use crate::harness::{TestCluster, ok};
use clockwise_policy::Role;
use serde_json::{Value, json};

/// Each route with its flag in `/v1/whoami`.
const ROUTES: [(&str, &str); 11] = [
    ("cluster", "cluster"),
    ("servers", "cluster"),
    ("ring", "cluster"),
    ("events", "cluster"),
    ("change", "change"),
    ("namespaces", "namespaces"),
    ("users", "users"),
    ("policy", "policy"),
    ("clients", "clients"),
    ("settings", "settings"),
    ("slowlog", "slowlog"),
];

/// The password of a user is its name followed by `-password`.
pub(super) fn add_user(cluster: &TestCluster, name: &str, rules: &[impl AsRef<str>]) -> String {
    let password = format!(">{name}-password");
    let mut command = vec!["ACL", "SETUSER", name, "on", &password];
    command.extend(rules.iter().map(AsRef::as_ref));
    assert_eq!(cluster.call_when_able(0, &command), ok());
    login(name, &password[1..])
}

#[test]
fn each_role_sees_what_its_commands_show() {
    let cluster = TestCluster::ready(2, &[&FLAGS[..], &["--slowlog-log-slower-than", "0"]].concat());
    let logins = Role::ALL.map(|role| add_user(&cluster, role.name(), &role.rules(&["cart:*"])));
    let limited = add_user(&cluster, "limited", &["%R~cart:*", "+slowlog"]);
    let long = format!("cart:{}", "x".repeat(200));
    for (server, key) in
        [0, 1].into_iter().flat_map(|server| ["cart:<b>", "secret-key", &long].map(|key| (server, key)))
    {
        assert_eq!(cluster.call_when_able(server, &["SET", key, "secret-value"]), ok());
    }
    let mut client = cluster.pipe(1);
    assert_eq!(client.call(&[b"CLIENT", b"SETNAME", b"user=<i>"]).unwrap(), ok());
    // From here on the servers can log in at each other only with the cluster secret.
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", "off"]), ok());

    for (role, login) in Role::ALL.into_iter().zip(&logins) {
        let me = until(|| send(cluster.http(0), "GET /v1/whoami", &[login]), |_| true);
        assert!(me["user"] == role.name() && me["role"] == role.name() && me["has_password"] == true, "{me}");
        for (route, flag) in ROUTES {
            let may = match role {
                Role::Read | Role::Write => false,
                Role::Monitor => ["cluster", "change", "namespaces"].contains(&flag),
                Role::Backup => ["cluster", "change", "namespaces", "policy"].contains(&flag),
                Role::Admin => true,
            };
            let answer = send(cluster.http(0), &format!("GET /v1/{route}"), &[login, "Host: db.example"]);
            assert_eq!(
                (answer.status, &me["may"][flag]),
                (if may { 200 } else { 403 }, &json!(may)),
                "{role:?} {route}"
            );
            let text = answer.json.to_string();
            assert!(role == Role::Admin || !text.contains("secret-key"), "{role:?} {route}");
            assert!(!text.contains("secret-value") && !text.contains("-password"), "{role:?} {route}");
        }
    }
    let get =
        |login: &str, path: &str| until(|| send(cluster.http(0), &format!("GET {path}"), &[login]), |_| true);
    for server in ["s1", "s2"] {
        let writes = |login| {
            let log = get(login, &format!("/v1/slowlog?server={server}"));
            list(&log["entries"]).iter().filter(|entry| entry["command"] == "set").cloned().collect::<Value>()
        };
        let shown = writes(&limited);
        assert!(
            list(&shown)
                .iter()
                .all(|it| it["key"] == "cart:<b>" || it["key"].is_null() && it["redacted"] == true),
            "{shown}"
        );
        assert!(list(&column(&shown, "key")).contains(&json!("cart:<b>")), "{shown}");
        assert!(list(&column(&writes(&logins[4]), "key")).contains(&json!("secret-key")));
    }
    an_administrator_sees_all(&cluster, &logins[4]);
    for headers in [&[][..], &[login("monitor", "wrong").as_str()]] {
        let refused = send(cluster.http(0), "GET /v1/cluster", headers);
        assert_eq!(
            (refused.status, refused.header("www-authenticate")),
            (401, Some("Bearer realm=\"clockwise\""))
        );
        assert_eq!(refused.header("set-cookie"), None);
    }
    let key = send(cluster.http(0), "GET /v1/kv/key", &[]);
    assert!(key.header("www-authenticate").unwrap().starts_with("Basic "));
}

fn an_administrator_sees_all(cluster: &TestCluster, login: &str) {
    let request = |path: &str| send(cluster.http(0), &format!("GET {path}"), &[login]);
    let get = |path: &str| until(|| request(path), |_| true);
    until(|| request("/v1/cluster"), |it| it["grade"] == "healthy");
    let user = json!({
        "name": "limited", "enabled": true, "has_password": true, "role": null, "read_level": null, "write_level": null,
        "accepts_certificate": false, "namespace": null, "rules": "%R~cart:* resetchannels -@all +slowlog",
    });
    let users = get("/v1/users");
    assert!(list(&users["users"]).contains(&user), "{users}");
    assert!(get("/v1/policy")["changes"][0]["summary"].to_string().contains("default"));
    let clients = get("/v1/clients?server=s2");
    assert!(
        list(&clients["clients"]).iter().any(|it| it["name"] == "user=<i>" && it["user"] == "default"),
        "{clients}"
    );
    let mut own = cluster.pipe(0);
    assert_eq!(own.call(&[b"AUTH", b"read", b"read-password"]).unwrap(), ok());
    assert!(list(&get("/v1/clients")["clients"]).iter().any(|it| it["user"] == "read"));
    for path in ["/v1/settings", "/v1/settings?server=s2"] {
        let settings = get(path);
        assert!(
            list(&settings["settings"])
                .iter()
                .any(|it| it["name"] == "timeout-ms" && it["source"] == "server"),
            "{settings}"
        );
    }
    for (path, status, why) in [
        ("/v1/clients?server=127.0.0.1:1", 404, "is no member"),
        ("/v1/clients?server=s1&server=s2", 400, "twice"),
        ("/v1/slowlog?server=%zz", 400, "hex digits"),
        ("/v1/ring?epoch=-1", 400, "must be a number"),
        ("/v1/cluster?epoch=1", 400, "it takes none"),
    ] {
        let answer = request(path);
        assert!(
            answer.status == status && answer.json["message"].to_string().contains(why),
            "{path}: {answer:?}"
        );
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn without_a_password_only_own_names_are_served() {
    let cluster = TestCluster::ready(1, &FLAGS);
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "open", "on", "nopass", "+@all"]), ok());
    let status = |request: &str, headers: &[&str]| send(cluster.http(0), request, headers).status;
    let routes = ROUTES.iter().map(|(route, _)| *route).chain(["whoami", "session", "openapi.json"]);
    for request in routes.map(|route| format!("GET /v1/{route}")) {
        for host in ["Host: localhost:8001", "Host: 127.0.0.1", "Host: [::1]:8001"] {
            assert_eq!(status(&request, &[host]), 200, "{request} {host}");
        }
        // A user without a password accepts any, so a header that logs in must not lift the check.
        for login in ["Accept: */*".to_owned(), login("default", "any"), login("open", "any")] {
            let refused = send(cluster.http(0), &request, &["Host: page.example:8001", &login]);
            assert_eq!(
                (refused.status, &refused.json["code"]),
                (403, &json!("host_not_allowed")),
                "{request}"
            );
            assert!(refused.json["message"].to_string().contains("`page.example`"));
        }
    }
    for (request, expected) in
        [("PUT /v1/kv/a", 204), ("GET /v1/kv/a", 200), ("GET /metrics", 200), ("GET /health/live", 200)]
    {
        assert_eq!(status(request, &["Host: page.example"]), expected, "{request}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn servers_without_a_secret_ask_each_other_only_while_default_lets_them() {
    let cluster = TestCluster::without_secret(2, &FLAGS);
    cluster.init();
    report(&cluster, "/v1/cluster", |it| it["grade"] == "healthy");
    let admin = add_user(&cluster, "admin", &["~*", "+@all"]);
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", "off"]), ok());
    let get = |path: &str| send(cluster.http(0), &format!("GET {path}"), &[&admin]);
    let servers = until(
        || get("/v1/servers"),
        |it| it["servers"][1]["error"].to_string().contains("--cluster-secret-file"),
    );
    assert_eq!(servers["servers"][1]["answers"], false);
    assert_eq!(get("/v1/clients").status, 200);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_server_that_starts_alone_reports_before_it_knows_the_current_users() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let monitor = add_user(&cluster, "monitor", &Role::Monitor.rules(&[""; 0]));
    add_user(&cluster, "admin", &["+@all"]);
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", "off"]), ok());
    (0..3).for_each(|server| cluster.kill(server));
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    let get = |path: &str| until(|| send(cluster.http(0), &format!("GET {path}"), &[&monitor]), |_| true);
    assert_eq!(get("/v1/cluster")["grade"], "unavailable");
    let servers = &get("/v1/servers")["servers"];
    assert_eq!(column(servers, "answers"), json!([true, false, false]));
    assert!(servers[1]["numbers"].is_null() && servers[1]["age_ms"].is_null(), "{servers}");
    assert_eq!(send(cluster.http(0), "GET /v1/cluster", &[]).status, 401);
}
