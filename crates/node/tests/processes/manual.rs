//! The tables in `docs/reference/settings.md` and `docs/reference/metrics.md` list all settings and metrics, and no others.

use super::{
    harness::{TestCluster, finish, ok},
    tls::Pki,
};
use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::TcpStream,
    thread::sleep,
    time::{Duration, Instant},
};

type Names = BTreeSet<String>;

const SETTINGS: &str = include_str!("../../../../docs/reference/settings.md");
const METRICS: &str = include_str!("../../../../docs/reference/metrics.md");
/// Low, because the disk of a test machine may be nearly full, and that is not tested here.
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--autoscale-max", "4"];
const KEYS: usize = 60;
/// Metrics that exist only while a server is down.
const WITH_ONE_DOWN: [&str; 3] =
    ["clockwise_collection_waits gauge", "clockwise_hints_for gauge", "clockwise_member_missed_by gauge"];
/// Longer than servers need until each metric has appeared once.
const LIMIT: Duration = Duration::from_secs(90);

/// The first cells of each row of the table whose header begins like this, without backticks.
fn table(page: &str, header: &str, cells: usize) -> Names {
    let (_, rows) = page.split_once(header).expect("the table is there");
    let rows = rows.lines().skip(2).take_while(|line| line.starts_with('|'));
    let cell = |text: &str| text.trim().trim_matches('`').to_owned();
    rows.map(|row| row.split('|').skip(1).take(cells).map(cell).collect::<Vec<_>>().join(" ")).collect()
}

/// Name and type of each metric that a server prints. In this format a name is the same in its type and in its samples.
fn printed(cluster: &TestCluster, server: usize) -> Names {
    let http = cluster.http(server);
    let mut stream = TcpStream::connect(http).unwrap();
    let request =
        format!("GET /metrics HTTP/1.1\r\nHost: {http}\r\nAccept: text/plain\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect()
}

/// Adds the metrics that the first servers print to `seen`. Ends when all metrics of the manual except those in `but`
/// have appeared, or when the time is up.
fn watch(cluster: &TestCluster, servers: usize, manual: &Names, but: &[&str], seen: &mut Names) {
    let began = Instant::now();
    loop {
        (0..servers).for_each(|server| seen.extend(printed(cluster, server)));
        let all = manual.difference(seen).all(|name| but.contains(&name.as_str()));
        // If the manual lacks a metric, waiting does not help.
        if all || !seen.is_subset(manual) || began.elapsed() > LIMIT {
            return;
        }
        sleep(Duration::from_millis(500));
    }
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
    assert_same(&table(SETTINGS, "\n| flag | variable |", 1), &flags.map(name).collect());
}

#[test]
#[ignore = "long: waits half a minute for the last metric"]
fn the_manual_has_every_metric() {
    let manual = table(METRICS, "\n| name | type |", 2);
    // Some metrics exist only with a certificate.
    let pki = Pki::new();
    let mut cluster = pki.cluster(4, &[&FLAGS[..], &["--tls", "optional"]].concat());
    cluster.wait_until_all_meet();
    let mut seen = Names::new();
    watch(&cluster, 4, &manual, &WITH_ONE_DOWN, &mut seen);
    cluster.kill(3);
    // The others hold hints for it, and keep tombstones until it is back.
    for key in (0..KEYS).map(|key| format!("key-{key}")) {
        assert_eq!(cluster.call_when_able(0, &["SET", &key, "value"]), ok());
        cluster.call_when_able(0, &["DEL", &key]);
    }
    watch(&cluster, 3, &manual, &[], &mut seen);
    assert_same(&manual, &seen);
}
