//! Run-time settings: each one is changed at one server and observed at another.

use super::harness::{Finished, Pipe, TestCluster, eventually, finish, http::Http, ok};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(30);
/// The server that is asked to change settings.
const ASKED: usize = 0;
/// The server at which their effects are observed.
const OTHER: usize = 1;

fn config(cluster: &TestCluster, line: &str) -> Finished {
    cluster.operate(ASKED, &format!("config {line}"))
}

/// Changes settings, and waits until every running server has the new values.
fn change(cluster: &TestCluster, line: &str) {
    eventually(line, LIMIT, || {
        let done = config(cluster, line);
        let may_repeat = ["TRYAGAIN", "UNKNOWN"].iter().any(|code| done.err.contains(code));
        assert!(done.code == Some(0) || may_repeat, "{line}: {done:?}");
        done.code == Some(0) && !done.out.contains("another version of the policy")
    });
}

fn shown(cluster: &TestCluster, name: &str) -> Value {
    config(cluster, &format!("show {name} --json")).json()["settings"][name].take()
}

fn ask(pipe: &mut Pipe, line: &str) -> Reply {
    pipe.say(line).unwrap()
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Error(bytes) | Reply::Simple(bytes) | Reply::Bulk(bytes) => {
            String::from_utf8_lossy(bytes).into()
        }
        other => other.as_elements().unwrap_or_default().iter().map(text).collect::<Vec<_>>().join(" "),
    }
}

fn say(cluster: &TestCluster, server: usize, line: &str) -> String {
    text(&ask(&mut cluster.pipe(server), line))
}

fn http_status(cluster: &TestCluster, server: usize, method: &str) -> u16 {
    Http::connect(cluster.http(server)).send(&format!("{method} /v1/kv/k"), &[], "").status
}

fn write_values(cluster: &TestCluster, count: usize, mut value: impl FnMut() -> Vec<u8>) {
    let mut pipe = cluster.pipe(OTHER);
    for key in (0..count).map(|key| format!("key-{key}")) {
        let value = value();
        eventually("a write", LIMIT, || pipe.call(&[b"SET", key.as_bytes(), &value]).unwrap() == ok());
    }
}

#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn settings_take_effect_at_other_servers() {
    let mut cluster = TestCluster::planned(3, 2, &["--memory", "10MiB", "--durability", "periodic"]);
    cluster.start(0, &[]);
    cluster.start(1, &[]);
    cluster.start(2, &["--timeout-ms", "9s"]);
    cluster.init();
    // The disk of a test machine may be nearly full.
    change(&cluster, "set disk-reserve 16MiB");
    bad_changes_change_nothing(&cluster);
    deadlines_reach_open_connections(&cluster);
    logs_follow(&cluster);
    a_huge_reserve_can_be_lowered(&cluster);
    a_full_server_admits_the_operator(&cluster);
    new_tables_have_the_compression(&cluster);
    scaling_is_switched_on_and_off(&cluster);
    levels_decide_who_must_answer(&mut cluster);
    values_hold_after_a_restart_without_a_majority(&mut cluster);
}

fn bad_changes_change_nothing(cluster: &TestCluster) {
    for (line, why) in [
        ("set hints 2GiB read-level 4", "more than the 3 replicas"),
        ("set hints=2GiB timout-ms=5s", "Did you mean timeout-ms?"),
        ("set hints 2GiB port 7005", "only read when the server starts"),
        ("set autoscale-min 5 autoscale-max 4", "above the highest"),
        ("unset colour", "These can be set"),
        ("show colour", "is no run-time setting"),
    ] {
        let done = config(cluster, line);
        assert!(done.code == Some(1) && done.err.contains(why), "{line}: {done:?}");
    }
    assert!(say(cluster, ASKED, "CONFIG SET cw-hints 2GiB maxclients 0").contains("'maxclients'"));
    assert_eq!(shown(cluster, "hints")["source"], "default");
    assert_eq!(say(cluster, ASKED, "CONFIG REWRITE"), "OK");
}

fn deadlines_reach_open_connections(cluster: &TestCluster) {
    // Two connections of each kind, one for each shard.
    let mut pipes = [(); 4].map(|()| cluster.pipe(OTHER));
    for chooser in &mut pipes[2..] {
        assert_eq!(ask(chooser, "CW.SESSION TIMEOUT 1500"), ok());
    }
    let mut deadlines =
        || pipes.each_mut().map(|pipe| text(&ask(pipe, "CW.SESSION")).rsplit(' ').next().unwrap().to_owned());
    change(cluster, "set timeout-ms 1");
    eventually("the deadlines", LIMIT, || deadlines() == ["1", "1", "1500", "1500"]);
    assert_eq!(
        shown(cluster, "timeout-ms")["servers"]["s3"],
        json!({ "value": "9000", "source": "server", "skipped": null })
    );
    assert!(config(cluster, "show").out.contains("s3: 9000 by its own flag"));
    assert!(say(cluster, 2, "CW.SESSION").ends_with("timeout_ms 9000"));
    change(cluster, "unset timeout-ms");
    eventually("the default", LIMIT, || deadlines() == ["1500"; 4]);
}

fn logs_follow(cluster: &TestCluster) {
    let logs = |value: &str| cluster.log(OTHER).contains(&format!("value=\"{value}\""));
    change(cluster, "set log-level error");
    change(cluster, "set hints 3GiB");
    change(cluster, "unset log-level");
    change(cluster, "set hints 4GiB");
    eventually("a line at level info", LIMIT, || logs("4GiB"));
    assert!(!logs("3GiB"), "{}", cluster.log(OTHER));
    assert_eq!(say(cluster, ASKED, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 2"), "OK");
    eventually("the last commands are in the slow log", LIMIT, || {
        (0..3).for_each(|_| drop(say(cluster, OTHER, "GET quick")));
        say(cluster, OTHER, "SLOWLOG LEN") == "2"
            && say(cluster, OTHER, "SLOWLOG GET 1").contains("get quick")
    });
    change(cluster, "set slowlog-log-slower-than -1");
    say(cluster, OTHER, "GET unlogged");
    assert!(!say(cluster, OTHER, "SLOWLOG GET").contains("unlogged"));
    change(cluster, "unset hints slowlog-log-slower-than slowlog-max-len");
}

fn a_huge_reserve_can_be_lowered(cluster: &TestCluster) {
    change(cluster, "set disk-reserve 4096TiB");
    eventually("writes are refused", LIMIT, || say(cluster, OTHER, "SET k v").starts_with("DISKFULL"));
    // By then all servers know that the others are full, and accept no write that another one has begun.
    std::thread::sleep(Duration::from_millis(clockwise_core::limits::FULL_GRACE_MS + 500));
    change(cluster, "set disk-reserve 16MiB");
    eventually("writes are taken", LIMIT, || say(cluster, OTHER, "SET k v") == "OK");
}

fn a_full_server_admits_the_operator(cluster: &TestCluster) {
    let mut applications = [ASKED, OTHER].map(|server| cluster.pipe(server));
    applications.iter_mut().for_each(|pipe| assert_eq!(text(&ask(pipe, "PING")), "PONG"));
    change(cluster, "set max-connections 1");
    for line in ["GET k", "SET k v", "PING"] {
        assert_eq!(say(cluster, OTHER, line), "ERR max number of clients reached");
    }
    assert_eq!(http_status(cluster, OTHER, "GET"), 503);
    change(cluster, "unset max-connections");
    assert_eq!(say(cluster, OTHER, "PING"), "PONG");
    applications.iter_mut().for_each(|pipe| assert_eq!(text(&ask(pipe, "PING")), "PONG"));
}

fn new_tables_have_the_compression(cluster: &TestCluster) {
    const MIB: f64 = (1 << 20) as f64;
    let flushed = || cluster.metric(OTHER, "clockwise_engine_flushed_bytes_total");
    write_values(cluster, 96, || vec![b'a'; 64 << 10]);
    eventually("compressed tables", LIMIT, || flushed() > 0.0);
    assert!(flushed() < MIB / 2.0, "{}", flushed());
    change(cluster, "set compression none");
    write_values(cluster, 96, || vec![b'b'; 64 << 10]);
    eventually("tables without compression", LIMIT, || flushed() > MIB);
    change(cluster, "unset compression");
}

fn scaling_is_switched_on_and_off(cluster: &TestCluster) {
    let scaling = || serde_json::from_str::<Value>(&say(cluster, OTHER, "CW.SCALE STATUS")).unwrap();
    assert_eq!(scaling()["enabled"], false);
    change(cluster, "set autoscale-max 6 autoscale-min 3 autoscale-cpu 95% autoscale-cool-down-ms 1m");
    eventually("scaling is on", LIMIT, || scaling()["max"] == 6 && scaling()["min"] == 3);
    change(cluster, "set autoscale-min 5");
    eventually("the cluster should grow", LIMIT, || scaling()["decision"] == "grow" && scaling()["min"] == 5);
    change(cluster, "unset autoscale-max autoscale-min autoscale-cpu autoscale-cool-down-ms");
    eventually("scaling is off", LIMIT, || scaling()["enabled"] == false);
}

fn levels_decide_who_must_answer(cluster: &mut TestCluster) {
    let (mut follower, mut chooser) = (cluster.pipe(OTHER), cluster.pipe(OTHER));
    assert_eq!(ask(&mut chooser, "CW.SESSION R quorum W quorum"), ok());
    cluster.kill(2);
    for (name, command, method) in [("read-level", "GET k", "GET"), ("write-level", "SET k v", "PUT")] {
        change(cluster, &format!("set {name} all:strict"));
        eventually(name, LIMIT, || text(&ask(&mut follower, command)).starts_with("TRYAGAIN NOQUORUM"));
        assert_eq!(http_status(cluster, OTHER, method), 503, "{name}");
        eventually("its own level", LIMIT, || !matches!(ask(&mut chooser, command), Reply::Error(_)));
        change(cluster, &format!("unset {name}"));
        eventually("the default", LIMIT, || !matches!(ask(&mut follower, command), Reply::Error(_)));
        eventually("the default over HTTP", LIMIT, || http_status(cluster, OTHER, method) / 100 == 2);
    }
}

fn values_hold_after_a_restart_without_a_majority(cluster: &mut TestCluster) {
    let values = [
        ("autoscale-cool-down-ms", "120000"),
        ("autoscale-cpu", "50"),
        ("autoscale-disk", "51"),
        ("autoscale-max", "7"),
        ("autoscale-memory", "52"),
        ("autoscale-min", "2"),
        ("autoscale-operations", "9000"),
        ("autoscale-spare", "40"),
        ("cold-compression", "lz4"),
        ("compression", "zstd:5"),
        ("dc-copy-limit", "1048576"),
        ("disk-reserve", "1048576"),
        ("erase-within-ms", "604800000"),
        ("hints", "4096"),
        ("read-level", "one"),
        ("timeout-ms", "2500"),
        ("transfer-limit", "8388608"),
        ("write-level", "1"),
    ];
    let mut values = values.map(|(name, value)| format!("cw-{name} {value}")).to_vec();
    values.extend(
        ["loglevel warning", "maxclients 77", "slowlog-log-slower-than 5", "slowlog-max-len 6"]
            .map(String::from),
    );
    let line = values.join(" ");
    change(cluster, &format!("set {line}"));
    cluster.kill(ASKED);
    cluster.kill(OTHER);
    cluster.start(OTHER, &[]);
    cluster.wait_until_it_answers(OTHER);
    let names: Vec<&str> = line.split(' ').step_by(2).collect();
    assert_eq!(say(cluster, OTHER, &format!("CONFIG GET {}", names.join(" "))), line);
    assert_eq!(say(cluster, OTHER, "CW.SESSION"), "r one w 1 r_level sloppy w_level sloppy timeout_ms 2500");
    let mut pipe = cluster.pipe(OTHER);
    pipe.set_patience(LIMIT).unwrap();
    assert_eq!(ask(&mut pipe, "CONFIG SET maxclients 77"), ok(), "the value that it has");
    assert!(text(&ask(&mut pipe, "CONFIG SET maxclients 78 slowlog-max-len 9")).starts_with("TRYAGAIN"));
    assert_eq!(ask(&mut pipe, "CONFIG SET slowlog-max-len 8"), ok());
    assert_eq!(
        say(cluster, OTHER, "CONFIG GET maxclients slowlog-max-len"),
        "maxclients 77 slowlog-max-len 8"
    );
    assert!(say(cluster, OTHER, "CW.CONFIG SHOW").contains(r#""value":"8","source":"temporary""#));
}

#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn limits_for_hints_and_for_other_data_centres_change() {
    const FAR: usize = 3;
    const WRITES: usize = 200;
    let mut cluster = TestCluster::planned(4, 1, &["--disk-reserve", "16MiB", "--durability", "periodic"]);
    (0..4).for_each(|server| cluster.start(server, &["--dc", if server == FAR { "east" } else { "west" }]));
    cluster.init();
    let sum = |cluster: &TestCluster, name| (0..FAR).map(|server| cluster.metric(server, name)).sum::<f64>();
    let mut random = fastrand::Rng::with_seed(1);
    let mut value = || std::iter::repeat_with(|| random.u8(..)).take(32 << 10).collect::<Vec<u8>>();
    change(&cluster, "set hints 1KiB dc-copy-limit 64KiB");
    cluster.kill(FAR);
    write_values(&cluster, 20, &mut value);
    eventually("hints are refused", LIMIT, || sum(&cluster, "clockwise_hints_refused_total") > 0.0);
    assert_eq!(sum(&cluster, "clockwise_hints{"), 0.0);
    change(&cluster, "unset hints");
    write_values(&cluster, WRITES, &mut value);
    // At the limit, these take more than a minute.
    eventually("hints are held", LIMIT, || sum(&cluster, "clockwise_hints{") > 140.0);
    cluster.start(FAR, &[]);
    cluster.wait_until_it_answers(FAR);
    eventually("the first hints arrive", LIMIT, || cluster.metric(FAR, "clockwise_hints_taken_total") > 0.0);
    std::thread::sleep(Duration::from_secs(2));
    assert!(sum(&cluster, "clockwise_hints{") > 70.0, "the limit holds after the restart");
    change(&cluster, "unset dc-copy-limit");
    eventually("all hints arrive", Duration::from_secs(20), || sum(&cluster, "clockwise_hints{") == 0.0);
}

#[test]
fn settings_of_redis_get_advice_in_flags_and_files() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, what) in [
        (
            "# 1k => 1000 bytes\nbind 127.0.0.1\nrequirepass hunter2=\n\nmaxmemory 2gb\n",
            "looks like a redis.conf",
        ),
        ("maxmemory = '2gb'", "a setting of Redis"),
    ] {
        std::fs::write(&file, text).unwrap();
        let done = finish(["start", "--config", file.path().to_str().unwrap()]);
        assert!(
            done.code == Some(1) && done.err.contains(what) && done.err.contains("evict-above"),
            "{done:?}"
        );
        assert!(!done.err.contains("hunter2"));
    }
    let done = finish(["start", "--maxmemory", "2gb"]);
    assert!(
        done.code == Some(2) && done.err.contains("evict-above") && !done.err.contains("--memory"),
        "{done:?}"
    );
}
