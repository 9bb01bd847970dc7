//! Names of keys and users, and the commands that users copy. `names.js` has the checks.

use super::{FLAGS, PASSWORD, add_users, browse, operate, write_siblings};
use crate::harness::{TestCluster, add_namespace, lock_interfaces, namespace_password, ok};
use serde_json::json;

/// Neighbours would look alike without escapes.
const KEYS: [&[u8]; 13] = [
    b"a\0",
    br"a\x00",
    b"a\xff",
    br"a\xff",
    b"a",
    b"a ",
    "a\u{a0}".as_bytes(),
    b"",
    br#""""#,
    br"dom\user",
    b"list[1]",
    "grüße".as_bytes(),
    b"star\xff*",
];

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn names_are_unambiguous_and_commands_work_as_copied() {
    let _interfaces = lock_interfaces();
    let cluster = TestCluster::ready(1, &[&FLAGS[..], &["--slowlog-log-slower-than", "0"]].concat());
    let facts = json!({ "password": PASSWORD, "teamPassword": namespace_password("shop") });
    let Some(mut browser) = browse("names_are_unambiguous", &cluster, facts) else { return };
    assert_eq!(add_namespace(cluster.plain(0), "shop").say("SET cart milk"), ok());
    operate(&cluster, &["namespace", "set", "shop", "--reads", "local"]);
    let mut client = cluster.pipe(0);
    for key in KEYS {
        assert_eq!(client.call(&[b"SET", key, key]).unwrap(), ok());
    }
    browser.step("unambiguousNames");
    for line in ["SET new v", "SET gone v", "DEL gone", "SET short v PX 1"] {
        client.say(line).unwrap();
    }
    browser.step("searchAgain");
    browser.step("absentKeys");
    browser.step("teamsAndTheirUsers");
    browser.step("busiestFirst");
    write_siblings(&cluster, "conflict", "");
    add_users(&cluster);
    browser.step("copiedCommands");
    browser.finish();
}
