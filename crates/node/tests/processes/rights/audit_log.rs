//! `--audit-log`.

use super::{Caller, one_server};
use crate::harness::wait_until;
use serde_json::Value;
use std::{fs, os::unix::fs::PermissionsExt, path::Path};

/// Each line without its time and address, once the file contains `last`.
fn events(path: &Path, last: &str) -> Vec<String> {
    let mut text = String::new();
    wait_until(last, || {
        text = fs::read_to_string(path).unwrap_or_default();
        text.contains(last) && text.ends_with('\n')
    });
    assert!(!text.contains("password") && !text.contains("secret"), "{text}");
    let event = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        assert!(line["time"].as_str().unwrap().ends_with('Z'), "{line}");
        assert!(line["event"] == "lost" || line["address"].as_str().unwrap().starts_with("127."), "{line}");
        let fields = ["event", "user", "command", "arguments", "key", "outcome", "error"];
        let fields = fields.iter().filter_map(|field| line.get(field));
        fields.map(|field| field.to_string().replace('"', "")).collect::<Vec<_>>().join(" ")
    };
    text.lines().map(event).collect()
}

#[test]
fn the_audit_log_has_commands_and_refusals_but_no_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    let mut cluster = one_server(&["--audit-log", path.to_str().unwrap()]);
    assert_eq!(events(&path, "cw.install"), ["command default cw.install ok"]);

    // As `logrotate` does it.
    fs::rename(&path, folder.path().join("audit.log.1")).unwrap();
    let mut admin = Caller::open(cluster.plain(0));
    admin.expect("ACL SETUSER shop on >shop-password ~cart:* +set", "OK");
    let mut shop = Caller::log_in(cluster.plain(0), "shop");
    admin.expect("ACL SETUSER shop mistyped-password", "ERR");
    admin.expect("ACL SETUSER shop <other-password", "ERR");
    admin.expect("CONFIG SET nosuch secret", "ERR");
    admin.expect("CLIENT PAUSE never", "ERR");
    for query in ["CW.STATUS", "CW.CHANGE STATUS", "CW.POLICY", "ACL LOG", "SET a secret"] {
        admin.call(query);
    }
    shop.expect("SET price secret", "NOPERM");
    shop.expect("FLUSHALL", "NOPERM");
    shop.expect("AUTH shop wrong-password", "WRONGPASS");
    shop.expect("AUTH swapped-password shop", "WRONGPASS");
    for (line, reply) in [("MULTI", "OK"), ("FLUSHDB", "QUEUED"), ("EXEC", "[OK]"), ("ACL SAVE", "OK")] {
        admin.expect(line, reply);
    }
    let expected = [
        "command default acl|setuser [shop,on,>(redacted),~cart:*,+set] ok",
        "command default acl|setuser [shop] error ERR",
        "command default acl|setuser [shop,<(redacted)] error ERR",
        "command default config|set [nosuch] error ERR",
        "command default client|pause [never] error ERR",
        "refusal shop set price denied",
        "refusal shop flushall denied",
        "login shop denied",
        "login null denied",
        "command default flushdb ok",
        "command default acl|save ok",
    ];
    assert_eq!(events(&path, "acl|save"), expected);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

    let lost = |event: &str| cluster.metric_with(0, "clockwise_audit_lost_lines_total", event);
    wait_until("a flood of refusals loses lines", || {
        shop.send(&["GET a"; 500]);
        (0..500).for_each(|_| assert!(shop.receive().starts_with("NOPERM")));
        lost("refusal") > 0.0
    });
    admin.expect("FLUSHALL", "OK");
    assert!(lost("command") < 1.0);
    cluster.stop(0);
    let events = events(&path, "");
    assert!(
        events.contains(&"lost".to_owned()) && events.contains(&"command default flushall ok".to_owned())
    );
    assert!(cluster.log(0).contains("the audit log loses lines"));
}
