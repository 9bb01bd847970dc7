//! The alert rules and the board, with promtool and a real Prometheus on loopback.

use super::{curl, list, packaged, retry, run, text, tool};
use crate::{
    harness::{Ports, Process, TestCluster, add_namespace, finish_at, has_tools, ok},
    tls::Pki,
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs};

const MANUAL: &str = include_str!("../../../../../docs/operate/monitoring.md");

fn read(name: &str) -> String {
    fs::read_to_string(packaged(&format!("monitoring/{name}"))).unwrap()
}

/// The words that follow `before`.
fn words_after<'a>(text: &'a str, before: &str) -> BTreeSet<&'a str> {
    let word = |rest: &'a str| rest.split(|letter: char| !letter.is_ascii_alphanumeric()).next().unwrap();
    text.split(before).skip(1).map(word).collect()
}

#[test]
fn every_alert_has_a_remedy_and_a_test() {
    let (rules, tests) = (read("alerts.yml"), read("alerts.test.yml"));
    let alerts = words_after(&rules, "- alert: Clockwise");
    assert!(!alerts.is_empty());
    assert_eq!(alerts, words_after(MANUAL, "\n| `Clockwise"));
    assert_eq!(alerts, words_after(&tests, "alertname=\"Clockwise"));
}

#[test]
fn every_alert_keeps_the_label_by_which_it_is_routed() {
    assert_eq!(words_after(&read("alerts.yml"), " by ("), BTreeSet::from(["namespace"]));
}

#[test]
#[ignore = "long: needs promtool"]
fn the_alert_rules_pass_their_tests() {
    let home = tempfile::tempdir().unwrap();
    if has_tools("the alert rules", &["promtool"]) {
        for (verb, file) in [("check", "monitoring/alerts.yml"), ("test", "monitoring/alerts.test.yml")] {
            run(tool("promtool", home.path()).args([verb, "rules", &packaged(file)]), "").assert_ok();
        }
    }
}

struct Prometheus {
    process: Process,
    ports: Ports,
}

impl Prometheus {
    /// Most alerts fire at once here; `alerts.test.yml` checks how long they wait. Those that wait 10 minutes keep that time, because a
    /// busy machine has a slow disk.
    fn start(cluster: &TestCluster, pki: &Pki) -> Prometheus {
        let (home, ports) = (cluster.folder.path(), Ports::reserve());
        let rules = read("alerts.yml");
        let is_kept = |line: &&str| !line.contains(" for: ") || line.ends_with(" 10m");
        let rules = Vec::from_iter(rules.lines().filter(is_kept));
        fs::write(home.join("alerts.yml"), rules.join("\n")).unwrap();
        let targets =
            Vec::from_iter((0..cluster.servers.len()).map(|server| cluster.http(server).to_string()));
        let config = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
            "rule_files": ["alerts.yml"],
            "scrape_configs": [{
                "job_name": "clockwise", "scheme": "https", "tls_config": { "ca_file": pki.path("ca.pem") },
                "static_configs": [{ "targets": targets }],
            }],
        });
        fs::write(home.join("prometheus.yml"), config.to_string()).unwrap();
        let mut command = tool("prometheus", home);
        command.current_dir(home).args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]);
        command.arg(format!("--web.listen-address={}", ports.of(0)[0]));
        Prometheus { process: Process::start(&mut command, &home.join("prometheus.log")), ports }
    }

    fn get(&self, path: &str, query: &str) -> Result<Value, String> {
        let url = format!("http://{}/api/v1/{path}", self.ports.of(0)[0]);
        let answer = curl(&["--get", "--data-urlencode", &format!("query={query}"), &url]);
        let answer = answer.map_err(|why| why + &self.process.err())?;
        Ok(serde_json::from_str::<Value>(&answer).unwrap()["data"].take())
    }

    /// Waits until a query returns a number.
    fn expect_data(&self, query: &str) {
        retry(query, || {
            let data = self.get("query", query)?;
            list(&data["result"])
                .iter()
                .any(|sample| sample["value"][1] != "NaN")
                .then_some(())
                .ok_or(data.to_string())
        });
    }

    /// The rules, once all have been evaluated without an error and exactly these fire.
    fn expect_alerts(&self, names: &[&str]) -> Vec<Value> {
        retry(&format!("the alerts are {names:?}"), || {
            let rules = list(&self.get("rules", "")?["groups"][0]["rules"]).to_vec();
            let is_active = |rule: &&Value| rule["state"] == "firing" || rule["health"] != "ok";
            let active = Vec::from_iter(rules.iter().filter(is_active).cloned());
            let is_expected = active.iter().map(|rule| text(&rule["name"])).eq(names.iter().copied());
            if is_expected && !rules.is_empty() { Ok(rules) } else { Err(format!("{active:?}")) }
        })
    }
}

/// The selectors of a query, such as `up{job="a"}`. Rules and board give every metric a matcher.
fn selectors(query: &str) -> impl Iterator<Item = &str> {
    query.split_inclusive('}').filter_map(|part| {
        let name = &part[..part.find('{')?];
        Some(&part[name.rfind([' ', '(']).map_or(0, |at| at + 1)..])
    })
}

/// The queries of all panels, with the variables filled in.
fn queries_of_board() -> Vec<String> {
    let board: Value = serde_json::from_str(&read("grafana.json")).unwrap();
    let variables = list(&board["templating"]["list"]);
    assert!(variables[0]["type"] == "datasource" && variables[0]["name"] == "datasource");
    let mut queries = Vec::new();
    for variable in &variables[1..] {
        let (selector, label) =
            text(&variable["query"]).strip_prefix("label_values(").unwrap().rsplit_once(", ").unwrap();
        queries.push(format!("count by ({label} ({selector})"));
    }
    for panel in list(&board["panels"]).iter().filter(|panel| panel["type"] != "row") {
        assert!(
            panel["datasource"]["uid"] == "${datasource}" && !list(&panel["targets"]).is_empty(),
            "{panel}"
        );
        queries.extend(list(&panel["targets"]).iter().map(|target| text(&target["expr"]).to_owned()));
    }
    let filled = |query: &String| {
        query.replace("$job", "clockwise").replace("$instance", ".*").replace("$__rate_interval", "5m")
    };
    queries.iter().map(filled).collect()
}

#[test]
#[ignore = "long: needs prometheus"]
fn prometheus_has_data_for_the_board_and_alerts_when_a_server_is_killed() {
    if !has_tools("Prometheus", &["prometheus", "curl"]) {
        return;
    }
    let (pki, backups) = (Pki::new(), tempfile::tempdir().unwrap());
    let mut cluster = pki.cluster(3, &["--tls", "optional", "--disk-reserve", "16MiB"]);
    cluster.wait_until_all_meet();
    let mut app = add_namespace(cluster.plain(0), "app");
    let limit = |bytes| {
        assert_eq!(cluster.call_when_able(0, &["CW.NAMESPACE", "SET", "app", "MAXBYTES", bytes]), ok())
    };
    limit("1000");
    assert_eq!(app.say("SET key value"), ok());
    assert_eq!(cluster.call_when_able(0, &["CW.CHANGES", "ADD", "search"]), ok());
    let prometheus = Prometheus::start(&cluster, &pki);
    prometheus.expect_data("count(count_over_time(clockwise_ready[5m]) > 1) == 3");
    prometheus.expect_alerts(&["ClockwiseBackupIsOld"]);

    // Rates and latencies need requests between two scrapes.
    cluster.call_when_able(0, &["SET", "key", "value"]);
    cluster.call_when_able(1, &["GET", "key"]);
    finish_at(cluster.cluster(0), &["backup", "--all", backups.path().join("new").to_str().unwrap()])
        .assert_ok();
    let rules = prometheus.expect_alerts(&[]);
    let of_rules = BTreeSet::from_iter(rules.iter().flat_map(|rule| selectors(text(&rule["query"]))));
    assert!(of_rules.len() >= rules.len(), "{of_rules:?}");
    of_rules.into_iter().for_each(|selector| prometheus.expect_data(selector));
    queries_of_board().iter().for_each(|query| prometheus.expect_data(query));

    limit("10");
    prometheus.expect_alerts(&["ClockwiseNamespaceNearlyFull", "ClockwiseNamespaceFull"]);
    limit("1000");

    cluster.kill(2);
    prometheus.expect_data(r#"ALERTS{alertname="ClockwiseServerDown", alertstate="firing", member="s3"}"#);
    let rules = prometheus.expect_alerts(&["ClockwiseServerDown"]);
    assert!(json!(rules).to_string().contains("s3 of clockwise is down"));
    cluster.kill(1);
    prometheus.expect_data(r#"ALERTS{alertname="ClockwiseNoQuorum", alertstate="firing"}"#);
}
