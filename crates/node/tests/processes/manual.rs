//! The tables in the manual list all settings and metrics, and no others.

use super::{
    harness::{HANG_GUARD, PATIENT, TestCluster, comes_true, finish, http, ok},
    tls::Pki,
};
use std::collections::BTreeSet;

type Names = BTreeSet<String>;

const SETTINGS: &str = include_str!("../../../../docs/reference/settings.md");
const METRICS: &str = concat!(
    include_str!("../../../../docs/reference/metrics.md"),
    include_str!("../../../../docs/internals/diagnostics.md")
);
/// Low, because the disk of a test machine may be nearly full, and that is not tested here.
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--autoscale-max", "4"];
const KEYS: usize = 60;
/// Metrics that exist only while a server is down.
const WITH_ONE_DOWN: [&str; 3] =
    ["clockwise_collection_waits gauge", "clockwise_hints_for gauge", "clockwise_member_missed_by gauge"];
/// Metrics that appear only after timers of 10 to 20 seconds.
const LATE: [&str; 3] = [
    "clockwise_autoscale_load_ratio gauge",
    "clockwise_collection_waits gauge",
    "clockwise_exchange_round_age_seconds gauge",
];

/// The first cells of each row of the tables whose header begins like this, without backticks.
fn table(page: &str, header: &str, cells: usize) -> Names {
    let tables = page.split(header).skip(1);
    let rows = tables.flat_map(|rows| rows.lines().skip(2).take_while(|line| line.starts_with('|')));
    let cell = |text: &str| text.trim().trim_matches('`').to_owned();
    rows.map(|row| row.split('|').skip(1).take(cells).map(cell).collect::<Vec<_>>().join(" ")).collect()
}

/// Name and type of each metric that a server prints. In this format a name is the same in its type and in its samples.
fn printed(cluster: &TestCluster, server: usize) -> Names {
    let text = http::get(cluster.http(server), "/metrics", &["Accept: text/plain"]).body;
    text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect()
}

/// Adds the metrics that the first servers print to `seen`. Ends when all metrics of the manual except those in `but`
/// have appeared, or when the time is up.
fn watch(cluster: &TestCluster, servers: usize, manual: &Names, but: &[&str], seen: &mut Names) {
    // The caller names the metrics that are missing.
    let _ = comes_true(HANG_GUARD, || {
        (0..servers).for_each(|server| seen.extend(printed(cluster, server)));
        let all = manual.difference(seen).all(|name| but.contains(&name.as_str()));
        // If the manual lacks a metric, waiting does not help.
        all || !seen.is_subset(manual)
    });
}

fn assert_same(manual: &Names, program: &Names) {
    let only = |one: &Names, other: &Names| one.difference(other).cloned().collect::<Vec<_>>().join(", ");
    assert!(
        manual == program,
        "missing in the table of the manual: [{}]; in the table, but not in the program: [{}]",
        only(program, manual),
        only(manual, program)
    );
}

#[test]
fn the_manual_has_every_setting() {
    let help = finish(["start", "--help"]);
    let flags = help.out.lines().filter_map(|line| line.strip_prefix("      --"));
    let name = |flag: &str| flag.split([' ', '[', '=']).next().unwrap_or_default().to_owned();
    assert_same(&table(SETTINGS, "\n| flag |", 1), &flags.map(name).collect());
}

#[test]
fn the_manual_has_every_metric() {
    compare_metrics(&LATE);
}

#[test]
#[ignore = "long: waits half a minute for the timers of the servers"]
fn the_manual_has_the_late_metrics_too() {
    compare_metrics(&[]);
}

fn compare_metrics(not_awaited: &[&str]) {
    let manual = table(METRICS, "\n| name | type |", 2);
    // Some metrics exist only with a certificate.
    let pki = Pki::new();
    let mut cluster = pki.cluster(4, &[&FLAGS[..], &PATIENT, &["--tls", "optional"]].concat());
    cluster.wait_until_all_meet();
    crate::harness::add_namespace(cluster.plain(0), "app").say("SET k v");
    assert_eq!(cluster.call_when_able(0, &["CW.NAMESPACE", "SET", "app", "MAXBYTES", "10000000"]), ok());
    assert_eq!(cluster.call_when_able(0, &["CW.CHANGES", "ADD", "search"]), ok());
    let mut seen = Names::from_iter(not_awaited.iter().map(|name| (*name).to_owned()));
    watch(&cluster, 4, &manual, &WITH_ONE_DOWN, &mut seen);
    assert_eq!(cluster.call_when_able(0, &["CW.CHANGES", "REMOVE", "search"]), ok());
    cluster.kill(3);
    // The others hold hints for it, and keep tombstones until it is back.
    for key in (0..KEYS).map(|key| format!("key-{key}")) {
        assert_eq!(cluster.call_when_able(0, &["SET", &key, "value"]), ok());
        cluster.call_when_able(0, &["DEL", &key]);
    }
    watch(&cluster, 3, &manual, &[], &mut seen);
    assert_same(&manual, &seen);
}
