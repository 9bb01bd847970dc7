//! What the console says of backups, joins, restarts and dead owners. `outages.js` has the checks.

use super::{FLAGS, browse, operate, with_hot_key};
use crate::harness::{TestCluster, add_namespace, lock_interfaces, namespace_password, ok};
use serde_json::json;

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn only_a_backup_that_can_be_restored_counts_and_a_restart_leaves_a_gap() {
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let Some(mut browser) = browse("only_a_backup_that_can_be_restored", &cluster, json!({})) else { return };
    let back_up = format!("backup {}", cluster.folder.path().join("copies").display());
    (0..2).for_each(|server| drop(cluster.operate(server, &back_up).assert_ok()));
    browser.step("noBackup");
    assert!(!cluster.operate(0, "status").out.contains("last backup"));
    cluster.operate(2, &back_up).assert_ok();
    browser.step("wholeBackup");

    with_hot_key(&mut cluster.pipe(1), || browser.step("wholeTraffic"));
    cluster.stop(1);
    cluster.start(1, &[]);
    browser.step("gapInTraffic");
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn a_join_is_no_trouble_and_dead_owners_are() {
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let facts = json!({ "teamPassword": namespace_password("shop") });
    let Some(mut browser) = browse("a_join_is_no_trouble", &cluster, facts) else { return };
    assert_eq!(add_namespace(cluster.plain(0), "shop").say("SET cart milk"), ok());
    cluster.servers.push(None);
    cluster.start(3, &[]);
    cluster.wait_until_it_answers(3);
    browser.step("beforeJoin");
    operate(&cluster, &["cluster", "plan", "--add", &cluster.cluster(3).to_string(), "--commit"]);
    browser.step("afterJoin");

    operate(&cluster, &["namespace", "move", "shop", "--to", "s2,s3,s4"]);
    operate(&cluster, &["wait", "--for", "stable"]);
    for (server, step) in [(1, "oneOwnerDead"), (2, "twoOwnersDead")] {
        cluster.kill(server);
        browser.step(step);
    }
    let list = cluster.operate(0, "namespace list");
    list.assert_out(
        0,
        "shop: UNAVAILABLE, too few owners take its writes: s2 does not answer, s3 does not answer",
    );
    cluster.kill(3);
    browser.step("allOwnersDead");
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn the_ring_is_not_whole_beside_a_backlog() {
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let Some(mut browser) = browse("the_ring_is_not_whole", &cluster, json!({})) else { return };
    operate(&cluster, &["config", "set", "transfer-limit", "1MiB"]);
    cluster.stop(2);
    write_values(&cluster, |_| fastrand::alphanumeric());
    cluster.start(2, &[]);
    browser.step("backlog");
    operate(&cluster, &["config", "unset", "transfer-limit"]);
    browser.step("hintsDrained");
    browser.finish();
}

/// Writes 16 MB.
pub(super) fn write_values(cluster: &TestCluster, letter: fn(usize) -> char) {
    for key in 0..4_000 {
        let value = String::from_iter((0..4_000).map(letter));
        assert_eq!(cluster.call_when_able(0, &["SET", &format!("key:{key}"), &value]), ok());
    }
}
