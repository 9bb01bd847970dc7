//! What people type: URLs, lists, units and slips. No message repeats a secret.

use super::{
    cluster::{done, start_new, told},
    harness::{Ports, Process, TestCluster, clockwise, eventually, finish},
};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long: runs servers for some seconds"]
fn init_waits_for_servers_and_commands_take_urls_and_lists() {
    let mut cluster = TestCluster::planned(3, 1, &["--password", "open,sesame@", "--disk-reserve", "16MiB"]);
    let [first, second, down] = [0, 1, 2].map(|server| cluster.cluster(server));
    let url = |server| format!("redis://:open,sesame%40@{server}/0");
    let mut init = clockwise();
    init.args([
        "init",
        "--replicas",
        "2",
        "--timeout-ms",
        "1m",
        "--server",
        &format!("{},{second}", url(first)),
    ]);
    let mut init = Process::start(&mut init, &cluster.folder.path().join("init.log"));
    eventually("init waits", LIMIT, || init.err().contains(&format!("waiting for {first}")));
    cluster.start(0, &["--dc", "west"]);
    cluster.start(1, &["--dc", "West"]);
    assert!(init.wait(LIMIT).success(), "{}", init.err());
    assert!(init.err().contains("West and west differ only in upper and lower case"), "{}", init.err());

    let list = format!("{down},{}", url(second));
    for command in
        ["put key value --ttl 1h --timeout-ms 20s", "get key", "status", "cluster status", "explain key"]
    {
        let done = finish(command.split(' ').chain(["--server", &list]));
        assert_eq!(done.code, Some(0), "{command}: {done:?}");
        assert!(!format!("{done:?}").contains("sesame"), "{command}: {done:?}");
    }
    finish(["force-complete", "all", "--accept-loss", "--server", &list]).assert_err(1, "one address");
    let without = finish(["get", "key", "--server", &format!("{down},{first}")]);
    assert!(without.err.starts_with("clockwise: NOAUTH This server has a password"), "{without:?}");
    let nobody = finish(["get", "key", "--server", &format!("{down},{}", cluster.plain(2))]);
    nobody.assert_err(1, "none of these servers answers");

    let with_variable = |words: &[&str]| {
        let output = clockwise().args(words).env("CLOCKWISE_SERVER", url(first)).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert_eq!(with_variable(&["get", "key", "--raw"]), "value");
    assert!(with_variable(&["get", "key", "--password", "other"]).contains("WRONGPASS"), "the flag wins");
    assert!(!with_variable(&["get", "--help"]).contains("sesame"));
}

#[test]
fn mistakes_on_the_command_line_do_not_repeat_secrets() {
    for (words, why) in [
        ("status --server redis://:sesame@db1", "redis://***@db1"),
        ("status --server=:sesame@db1:7001", "***@db1:7001"),
        ("status --server rediss://:sesame@db1:7001/16", "0 to 15"),
        ("status redis://:sesame@db1:7001", "unexpected argument"),
        ("redis://:sesame@db1:7001", "unrecognized subcommand"),
        ("init --server redis://db1:7001?password=sesame", "after `?`"),
        ("cluster plan --add redis://:sesame@db1", "HOST:PORT"),
        ("cluster plan --replace s3=redis://:sesame@db1", "HOST:PORT"),
        ("start --host redis://:sesame@db1", "no IP address"),
        ("start --password open sesame", "with the quotes"),
        ("start --cluster-secret --sesame", "with the quotes"),
        ("start --ssl", "--tls-cert-file"),
        ("start --password sesame --bogus", "'--bogus'"),
        ("put key value --ttl-ms soon", "2s"),
    ] {
        let refused = finish(words.split(' '));
        assert!(refused.code == Some(2) && refused.err.contains(why), "{words}: {refused:?}");
        assert!(!refused.err.contains("sesame"), "{words}: {refused:?}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn flags_after_the_dashes_of_dev_win_or_are_refused_with_advice() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
    let (data, port) = (folder.path().join("dev"), ports.base.to_string());
    let words = ["dev", "--servers", "1", "--port", &port, "--data", data.to_str().unwrap(), "--"];
    for flag in ["--port=7001", "--password=sesame"] {
        let refused = finish(words.into_iter().chain([flag]));
        assert!(refused.err.contains("before `--`") && !refused.err.contains("sesame"), "{refused:?}");
    }
    let mut dev = clockwise();
    dev.args(words).args(["--shards", "3", "--durability=periodic"]);
    let dev = Process::start(&mut dev, &folder.path().join("dev.log"));
    eventually("the server runs with these flags", LIMIT, || {
        let status = finish(["status", "--json", "--server", &ports.of(0)[0].to_string()]).out;
        status.contains(r#""shards": 3"#) && status.contains(r#""durability": "periodic""#)
    });
    dev.terminate();
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_change_says_that_the_disk_of_a_new_server_is_full() {
    let mut cluster = TestCluster::planned(1, 1, &[]);
    cluster.start(0, &["--disk-reserve", "16MiB"]);
    cluster.init();
    let value = "v".repeat(10_000);
    (0..20).for_each(|key| drop(cluster.call_when_able(0, &["SET", &key.to_string(), &value])));
    // No disk has so much room.
    let new = start_new(&mut cluster, &["--disk-reserve", "4096TiB"]);
    eventually("the plan knows the data", LIMIT, || {
        done(&cluster, 0, &["plan", "--add", &new]).contains("WARNING: the disk of s2 has no room")
    });
    done(&cluster, 0, &["pause"]);
    done(&cluster, 0, &["commit"]);
    eventually("the reason is named", LIMIT, || {
        let status = done(&cluster, 0, &["status"]);
        status.contains("s2 (its disk is full)") && status.contains("Make room there")
    });
    assert!(told(&cluster, 0, &["status"])["left_ms"].is_null());
}
