//! Health and events with full namespaces and missing copies.

use super::*;
use crate::harness::{add_namespace, namespace_client, ok, run, wait_until};
use serde_json::json;

fn wait_for_check(cluster: &TestCluster, code: i32, text: &str) {
    wait_until(text, || {
        let check = cluster.operate(0, "status --check");
        check.code == Some(code) && check.out.contains(text)
    });
}

#[test]
#[ignore = "long: waits for several rounds of figures"]
fn a_full_namespace_is_a_finding_and_an_event_and_a_full_cache_is_not() {
    let cluster = TestCluster::ready(4, &FLAGS);
    let [_, mut cache] = ["app", "cache"].map(|name| add_namespace(cluster.plain(0), name));
    let succeed = |line: &str| assert_eq!(cluster.operate(0, line).code, Some(0), "{line}");
    succeed("namespace set cache --max-size 10000 --eviction all");
    succeed("namespace set app --max-size 10000");
    let value = "v".repeat(3_100);
    (0..9).for_each(|key| assert_eq!(cache.say(&format!("SET {key} {value}")), ok()));
    // The server that sees the refusals does not know the size.
    let owners = report(&cluster, "/v1/namespaces", |_| true)["namespaces"][0]["owners"].take();
    let other = (0..4).find(|at| !list(&owners).contains(&json!(format!("s{}", at + 1)))).unwrap();
    let mut app = namespace_client(cluster.plain(other), "app");
    assert_eq!(app.say(&format!("MSET a {value} b {value} c {value}")), ok());
    for (round, write) in
        ["SET d #", "MULTI; SET d #; SET e #; EXEC", "EVAL redis.call('set','d','#') 0", "PUT"]
            .into_iter()
            .enumerate()
    {
        wait_for_check(&cluster, 0, "warning: the namespace app is nearly full");
        match write {
            "PUT" => assert_eq!(
                Http::connect(cluster.http(other)).send("PUT /v1/kv/d?namespace=app", &[], &value[..]).status,
                507
            ),
            _ => assert!(run(&mut app, &write.replace('#', &value)).contains("OOM"), "{write}"),
        }
        println!("{write}");
        wait_for_check(&cluster, 3, "the namespace app is full");
        let told = |it: &&Value| it["kind"] == "namespace_full";
        report(&cluster, "/v1/events", |it| {
            list(&it["events"]).iter().filter(told).map(|it| list(&it["seen_by"]).len()).sum::<usize>()
                == 3 * (round + 1)
        });
        let page = cluster.operate(0, "status").out;
        assert!(page.contains("DEGRADED: the namespace app") && !page.contains("namespace cache"), "{page}");
        succeed("wait --for healthy --timeout-ms 30s");
        succeed(&format!("namespace set app --max-size {}", 10_001 + round));
    }
    succeed("namespace remove app --yes");
    for text in
        ["app was added", "app no longer refuses writes", "app was removed", "cache is at its size limit"]
    {
        report(&cluster, "/v1/events", |it| it.to_string().contains(&format!("the namespace {text}")));
    }
}

#[test]
#[ignore = "long: waits until servers are declared down"]
fn a_recovered_cluster_is_degraded_until_its_replicas_fit() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    add_namespace(cluster.plain(0), "app");
    (1..3).for_each(|server| cluster.kill(server));
    wait_for_check(&cluster, 5, "namespaces with too few owners that take writes: app");
    let succeed = |line| wait_until(line, || cluster.operate(0, line).code == Some(0));
    succeed("cluster recover --accept-loss");
    wait_for_check(&cluster, 3, "only 1 of 3 copies");
    succeed("wait --for stable");
    report(&cluster, "/v1/cluster", |it| it["grade"] == "degraded" && it["slots"]["whole"] == 0);
    assert_eq!(cluster.metric(0, "clockwise_missing_copies"), 2.0);
    succeed("cluster plan --replicas 1 --commit");
    wait_for_check(&cluster, 0, "healthy");
}
