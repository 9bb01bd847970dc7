//! The reports while all is well, while servers are down or paused, and during a change.

use super::{FLAGS, LIMIT, column, list, report, send};
use crate::{
    cluster::{done, start_new},
    harness::{TestCluster, eventually, ok},
};
use clockwise_core::records::slot::Slot;
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const KEYS: usize = 100;

fn write_keys(cluster: &TestCluster) {
    for key in 0..KEYS {
        assert_eq!(cluster.call_when_able(0, &["SET", &format!("key-{key}"), "v"]), ok());
    }
}

fn is_healthy(report: &Value) -> bool {
    report["grade"] == "healthy"
        && list(&report["servers"]).iter().all(|server| server["safe_to_stop"] == true)
}

/// The group of each slot.
fn groups(ring: &Value) -> Vec<&Value> {
    let layout = &ring["layout"];
    let run = |run: &Value| {
        let [length, group] = [0, 1].map(|at| run[at].as_u64().unwrap() as usize);
        std::iter::repeat_n(&layout["groups"][group], length)
    };
    list(&layout["runs"]).iter().flat_map(run).collect()
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn five_servers_show_their_health_an_outage_and_the_return() {
    let mut cluster = TestCluster::ready(5, &FLAGS);
    write_keys(&cluster);
    let ring = all_is_well(&cluster);
    cluster.kill(4);
    one_is_down(&cluster, &ring);
    let newest = |report: &Value, message: &str| {
        list(&report["events"]).iter().find(|event| event["message"] == message).cloned().unwrap_or_default()
    };
    report(&cluster, "/v1/events", |it| newest(it, "s5 is down")["seen_by"][1].is_string());
    cluster.start(4, &[]);
    report(&cluster, "/v1/cluster", |it| is_healthy(it) && it["hints"] == 0);
    report(&cluster, "/v1/events", |it| {
        let time_ms = |message| newest(it, message)["time_ms"].as_u64();
        time_ms("s5 has started") > time_ms("s4 has started")
            && time_ms("s5 is up again") > time_ms("s5 is down")
    });
}

/// Returns the ring.
fn all_is_well(cluster: &TestCluster) -> Value {
    let has_writes = |report: &Value| {
        list(&report["traffic"]["points"])
            .iter()
            .any(|it| it["writes"].as_f64() > Some(0.0) && it["p99_us"].is_u64())
    };
    let overview = report(cluster, "/v1/cluster", |it| is_healthy(it) && has_writes(it));
    assert_eq!((&overview["findings"], &overview["server"]), (&json!([]), &json!("s1")));
    assert_eq!(overview["slots"], json!({ "total": 16_384, "whole": 16_384, "short": 0, "no_quorum": 0 }));
    report(cluster, "/v1/cluster", |it| it["keys"] == KEYS);
    let has_links = |server: &Value| {
        let is_up = |link: &&Value| {
            link["state"] == "live" && link["round_trip_ms"].is_u64() && link["encrypted"].is_boolean()
        };
        server["numbers"]["links"].as_array().is_some_and(|links| links.iter().filter(is_up).count() == 4)
    };
    let servers = report(cluster, "/v1/servers", |it| list(&it["servers"]).iter().all(has_links));
    assert_eq!(column(&servers["servers"], "name"), json!(["s1", "s2", "s3", "s4", "s5"]));
    assert_eq!(servers["servers"][2]["address"], cluster.cluster(2).to_string());
    let ring = report(cluster, "/v1/ring", |it| it["health"] == "");
    let groups = groups(&ring);
    assert_eq!(groups.len(), 16_384);
    for member in list(&ring["members"]) {
        let owned = groups.iter().filter(|group| list(&group["owners"]).contains(&member["name"]));
        assert_eq!(member["slots"], owned.count());
    }
    // The servers that answer a strict read of all replicas are the owners.
    let read = super::until(
        || send(cluster.http(0), "GET /v1/kv/key-7?r=all&level=strict", &["Accept: application/json"]),
        |_| true,
    );
    let owners = list(&groups[usize::from(Slot::of(b"key-7").number())]["owners"]);
    assert!(
        list(&read["receipt"]["acks"]).iter().all(|ack| owners.contains(&ack["member"])),
        "{read} {owners:?}"
    );
    let again = report(cluster, &format!("/v1/ring?epoch={}", ring["epoch"]), |it| it["health"] == "");
    assert!(again["layout"].is_null() && again.to_string().len() < 1_000, "{again}");
    ring
}

fn one_is_down(cluster: &TestCluster, ring: &Value) {
    let states = json!(["live", "live", "live", "live", "down"]);
    let servers = report(cluster, "/v1/servers", |it| {
        column(&it["servers"], "state") == states && it["servers"][4]["age_ms"].as_u64() > Some(2_000)
    });
    let down = &servers["servers"][4];
    assert!(
        down["answers"] == false && down["error"].is_string() && down["numbers"]["keys"].as_u64() > Some(0),
        "{down}"
    );
    assert_eq!(servers["servers"][0]["numbers"]["links"][3]["state"], "down");
    write_keys(cluster);
    let digit = |group: &&Value| if list(&group["owners"]).contains(&json!("s5")) { '1' } else { '0' };
    let health: String = groups(ring).iter().map(digit).collect();
    let now =
        report(cluster, "/v1/ring?epoch=1", |it| it["health"] == health && it["hints"][0]["member"] == "s5");
    assert_eq!(now["slots"]["short"], ring["members"][4]["slots"]);
    let overview = report(cluster, "/v1/cluster", |it| {
        it["grade"] == "degraded"
            && column(&it["servers"], "safe_to_stop") == json!([false, false, false, false, null])
    });
    let findings = list(&overview["findings"]);
    let of_s5: Vec<_> =
        findings.iter().filter(|it| it["server"] == "s5" || it["message"] == "sees s5 as down").collect();
    assert!(
        of_s5.len() == 1 && of_s5[0]["remedy"].as_str().unwrap().starts_with("Start the server"),
        "{findings:?}"
    );
    let check = cluster.operate(0, "status --check");
    assert!(format!("{check:?}").contains("degraded"), "{check:?}");
}

#[test]
#[ignore = "long: judges latency"]
fn timed_a_paused_server_is_asked_once_and_two_leave_no_quorum() {
    let cluster = TestCluster::ready(3, &FLAGS);
    report(&cluster, "/v1/cluster", is_healthy);
    cluster.process(2).signal("-STOP");
    // The first survey after the stop begins before the others have noticed it.
    let overview = report(&cluster, "/v1/cluster", |it| it["servers"][2]["safe_to_stop"].is_null());
    assert_eq!(overview["servers"][0]["safe_to_stop"], false, "{overview}");
    let servers = report(&cluster, "/v1/servers", |it| it["servers"][2]["state"] == "down");
    assert!(servers["servers"][2]["numbers"]["version"].is_string(), "{servers}");
    // Viewers share surveys, and do not wait for the server that hangs.
    eventually("twenty viewers share few surveys", LIMIT, || {
        let began = Instant::now();
        let mut times: Vec<_> =
            (0..20).map(|_| report(&cluster, "/v1/events", |_| true)["now_ms"].clone()).collect();
        times.dedup();
        times.len() <= 2 && began.elapsed() < Duration::from_millis(1_400)
    });
    assert!(survey_threads(&cluster) <= 2, "one for each other member");
    let hung = send(cluster.http(0), "GET /v1/clients?server=s3", &[]);
    assert_eq!((hung.status, &hung.json["code"]), (502, &json!("server_unavailable")));

    cluster.process(1).signal("-STOP");
    let overview = report(&cluster, "/v1/cluster", |it| {
        it["slots"]["no_quorum"] == 16_384 && it["grade"] == "unavailable"
    });
    assert!(overview["findings"][0]["message"].as_str().unwrap().contains("no quorum"), "{overview}");
    assert!(matches!(cluster.call(0, &["CW.GET", "key", "R", "quorum", "STRICT"]), Reply::Error(_)));
    report(&cluster, "/v1/cluster", |it| {
        list(&it["traffic"]["points"]).iter().any(|it| it["errors"].as_f64() > Some(0.0))
    });
    [1, 2].into_iter().for_each(|server| cluster.process(server).signal("-CONT"));
    report(&cluster, "/v1/cluster", is_healthy);

    // Nobody looks, so nobody is asked.
    eventually("the last questions have ended", LIMIT, || survey_threads(&cluster) == 0);
    let asked = || cluster.metric_with(1, "clockwise_commands_total", "cw.status");
    let before = asked();
    std::thread::sleep(Duration::from_millis(2_500));
    assert!(before > 0.0 && asked() == before);
}

fn survey_threads(cluster: &TestCluster) -> usize {
    let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.process(0).pid())).unwrap();
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.filter(|name| name == "survey\n").count()
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_join_shows_its_progress_and_is_remembered() {
    let mut cluster = TestCluster::servers(3, &FLAGS);
    cluster.wait_until_it_answers(0);
    let alone = report(&cluster, "/v1/cluster", |_| true);
    assert!(
        alone["grade"] == "unavailable" && alone["findings"][0]["message"].to_string().contains("no cluster"),
        "{alone}"
    );
    for path in ["/v1/servers", "/v1/ring", "/v1/change", "/v1/events", "/v1/clients", "/v1/users"] {
        report(&cluster, path, |_| true);
    }
    cluster.init();
    write_keys(&cluster);
    let joins = start_new(&mut cluster, &[]);
    done(&cluster, 0, &["pause"]);
    done(&cluster, 0, &["plan", "--add", &joins, "--commit"]);
    let change = &report(&cluster, "/v1/change", |it| it["change"]["pace"] == 0)["change"];
    let shown = ["stage", "summary", "waits_for", "left_ms"].map(|field| change[field].clone());
    assert_eq!(json!(shown), json!(["copy", "add s4", ["s4"], null]));
    assert!(change["began_at_ms"].is_u64() && change["reasons"].to_string().contains("paused"), "{change}");
    let ring = report(&cluster, "/v1/ring", |it| it["members"][3]["state"] == "joining");
    let moving = groups(&ring)
        .iter()
        .filter(|it| it["next"].as_array().is_some_and(|it| it.contains(&json!("s4"))))
        .count();
    assert!(
        change["slots"] == moving
            && ring["members"][3]["next_slots"] == moving
            && ring["members"][3]["slots"] == 0
    );
    report(&cluster, "/v1/cluster", |it| it["changing"] == true && it["servers"][0]["safe_to_stop"] == false);
    done(&cluster, 0, &["resume"]);
    report(&cluster, "/v1/change", |it| it["change"].is_null());
    report(&cluster, "/v1/cluster", is_healthy);

    done(&cluster, 0, &["pause"]);
    done(&cluster, 0, &["plan", "--remove", "s2", "--commit"]);
    report(&cluster, "/v1/servers", |it| it["servers"][1]["state"] == "leaving");
    done(&cluster, 0, &["abort"]);
    let earlier = &report(&cluster, "/v1/change", |it| list(&it["earlier"]).len() == 2)["earlier"];
    assert_eq!(column(earlier, "summary"), json!(["remove s2", "add s4"]));
    assert_eq!(column(earlier, "outcome"), json!(["aborted", "done"]));
    assert!(
        earlier[1]["began_at_ms"].is_u64()
            && earlier[1]["began_at_ms"].as_u64() < earlier[1]["ended_at_ms"].as_u64()
    );
    report(&cluster, "/v1/events", |it| {
        list(&it["events"]).iter().any(|it| it["message"] == "a change is done: add s4")
    });
}
