//! A user sees only the names of keys that the user may read, also those on other servers.

use super::{FLAGS, PATIENCE, get_as, keys_command, names, parts, send_lines};
use crate::harness::{TestCluster, eventually};
use clockwise_policy::Role;
use clockwise_wire::resp::Reply;

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn reports_show_only_keys_and_databases_that_the_user_may_read() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let (http, mut admin) = (cluster.http(0), cluster.pipe(0));
    let users = [
        ("shop", Role::Read.rules(&["cart:*"]).join(" ")),
        ("watcher", Role::Monitor.rules(&["*"]).join(" ")),
        ("first", "%R~cart:* %W~* +cw.keys +scan +cw.get".to_owned()),
    ];
    send_lines(
        &mut admin,
        users.map(|(name, rules)| format!("ACL SETUSER {name} on >{name}-password {rules}")),
    );
    send_lines(&mut admin, ["CW.SESSION W all", "SELECT 1", "SET cart:1 v", "SELECT 0"]);
    let keys = (0..8).flat_map(|number| [format!("cart:{number}"), format!("secret:{number}")]);
    send_lines(&mut admin, keys.flat_map(|key| [format!("CW.SET {key} a"), format!("CW.SET {key} b")]));
    let carts: Vec<String> = (0..8).map(|number| format!("0/cart:{number}")).collect();

    for report in ["largest", "siblings", "search"] {
        // The limit counts only readable keys.
        let path = format!("/v1/keys/{report}?limit=8");
        assert_eq!(names(&parts(http, Some("first"), &path)), carts, "{report}");
        assert_eq!(get_as(http, Some("watcher"), &path).0, 403);
        assert_eq!(get_as(http, Some("first"), &format!("{path}&db=1")).0, 403);
    }
    assert_eq!(names(&parts(http, Some("shop"), "/v1/keys/search?db=1")), ["1/cart:1"]);
    eventually("both keys are hot at the other server", PATIENCE, || {
        let lines = (0..1_000).map(|number| ["GET cart:0", "GET secret:0"][number % 2]);
        send_lines(&mut cluster.pipe(1), ["CW.SESSION R 1"].into_iter().chain(lines));
        let hot = |user| names(&[get_as(http, user, "/v1/keys/hot?match=*:0").1]);
        hot(Some("shop")) == ["0/cart:0"] && hot(None) == ["0/cart:0", "0/secret:0"]
    });
    assert_eq!(get_as(http, Some("watcher"), "/v1/keys/hot").0, 403);

    for (user, query, status) in
        [("shop", "key=secret:1", 403), ("watcher", "key=cart:1", 403), ("first", "key=cart:1&db=1", 403)]
    {
        assert_eq!(get_as(http, Some(user), &format!("/v1/keys/key?{query}")).0, status, "{user} {query}");
    }
    let has_owners = |user| get_as(http, Some(user), "/v1/keys/key?key=cart:1").1["owners"].is_array();
    assert_eq!([has_owners("shop"), has_owners("first")], [true, false], "`owners` needs CW.EXPLAIN");

    let shown = keys_command(&cluster, 0, "--siblings --user shop --password shop-password");
    assert!(shown.out.contains("with siblings: 8") && !shown.out.contains("secret"), "{shown:?}");
    for flags in
        ["--user watcher --password watcher-password", "--db 1 --user first --password first-password"]
    {
        keys_command(&cluster, 0, &format!("--largest {flags}")).assert_err(1, "NOPERM");
    }
    let mut shop = cluster.pipe(0);
    send_lines(&mut shop, ["AUTH shop shop-password"]);
    let reply = shop.call(&[b"CW.KEYS", b"LOCAL", b"{}"]).unwrap();
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(b"NOPERM")), "{reply:?}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_user_without_scan_lists_no_names() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (http, mut pipe) = (cluster.http(0), cluster.pipe(0));
    let user = "ACL SETUSER tokens on >tokens-password ~* +@all -keys -scan -randomkey";
    send_lines(&mut pipe, ["SET token v", user, "AUTH tokens tokens-password"]);
    let mut lines = vec!["CW.KEYS LOCAL {}".to_owned(), "CW.LIST 0".to_owned()];
    for report in ["hot", "largest", "siblings", "search"] {
        assert_eq!(get_as(http, Some("tokens"), &format!("/v1/keys/{report}")).0, 403, "{report}");
        lines.push(format!("CW.KEYS {report}"));
    }
    let refusal = Reply::Error("NOPERM User tokens has no permissions to run the 'scan' command".into());
    for line in lines {
        assert_eq!(pipe.say(&line).unwrap(), refusal, "{line}");
    }
    assert_eq!(get_as(http, Some("tokens"), "/v1/whoami").1["may"]["keys"], false);
    assert_eq!(get_as(http, Some("tokens"), "/v1/keys/key?key=token").0, 200);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_server_without_a_secret_tries_no_login_that_must_fail() {
    let cluster = TestCluster::without_secret(2, &FLAGS);
    cluster.init();
    let warnings = |user| get_as(cluster.http(0), user, "/v1/keys/hot").1["warnings"].to_string();
    eventually("`default` lets the servers ask each other", PATIENCE, || warnings(None) == "[]");
    send_lines(
        &mut cluster.pipe(0),
        ["ACL SETUSER admin on >admin-password ~* +@all", "ACL SETUSER default >other"],
    );
    let mut shown = String::new();
    eventually("the other server is left out", PATIENCE, || {
        shown = warnings(Some("admin"));
        shown.contains("s2 ") && !shown.contains("is down")
    });
    assert!(shown.contains("s2 was not asked") && shown.contains("--cluster-secret-file"), "{shown}");
}
