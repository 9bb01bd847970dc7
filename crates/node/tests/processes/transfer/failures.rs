//! Export and import on five servers with three replicas, while servers are killed.

use super::*;
use crate::harness::Writers;
use std::io::{BufRead, BufReader, Read};

/// More than the reader's window and the buffers of pipes hold, so that a kill comes in the middle.
const KEYS: usize = 2_500;

/// Every 50th key has siblings.
fn line(at: usize) -> String {
    let sibling = |value| format!("{{\"type\":\"string\",\"value\":\"{value}\",\"kind\":\"causal\"}}");
    match at % 50 {
        0 => format!(
            "{{\"v\":1,\"db\":3,\"key\":\"k{at}\",\"siblings\":[{},{}]}}\n",
            sibling("a"),
            sibling("b")
        ),
        _ => plain_line(&format!("k{at}"), &format!("{at:0200}")),
    }
}

#[test]
#[ignore = "long: kills servers under load"]
fn import_and_export_go_on_when_the_given_server_is_killed() {
    let mut cluster = TestCluster::ready(5, &FLAGS);
    let (first, rest): (String, String) =
        ((0..KEYS - 500).map(line).collect(), (KEYS - 500..KEYS).map(line).collect());
    let mut import = spawn(cluster.cluster(0), &["import", "--json"]);
    import.stdin.as_mut().unwrap().write_all(first.as_bytes()).unwrap();
    cluster.kill(0);
    let done = end_with(import, &rest);
    assert_eq!(done.code, Some(0), "{}", done.err);
    assert_eq!(json(&done.out)["keys"], KEYS);
    // The killed server may have a sibling that no other server got. A repeated import replaces that sibling too.
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let mut pipe = connect(cluster.plain(0));
    say(&mut pipe, "SELECT 3");
    (0..KEYS).step_by(50).for_each(|at| drop(say(&mut pipe, &format!("CW.GET k{at} R all STRICT"))));
    let siblings: String = (0..KEYS).step_by(50).map(line).collect();
    assert_eq!(end_with(spawn(cluster.cluster(0), &["import"]), &siblings).code, Some(0));

    let writers = Writers::resting("w", 1, &[cluster.plain(2)], Duration::from_millis(50));
    let mut export = spawn(cluster.plain(1), &["export"]);
    let (mut output, mut exported) = (BufReader::new(export.stdout.take().unwrap()), String::new());
    output.read_line(&mut exported).unwrap();
    cluster.kill(1);
    output.read_to_string(&mut exported).unwrap();
    writers.finish();
    let done = end_with(export, "");
    assert_eq!(done.code, Some(0), "{}", done.err);
    let imported: String =
        exported.split_inclusive('\n').filter(|line| line.contains("\"key\":\"k")).collect();
    assert_same_lines(&imported, &(first + &rest));
}

#[test]
#[ignore = "long: waits for two servers to be down, and to come back"]
fn an_export_needs_a_quorum_and_has_the_writes_that_stand_ins_acknowledged() {
    let mut cluster = TestCluster::ready(5, &FLAGS);
    let file = save(&cluster, "all.jsonl", "an earlier export");
    say(
        &mut connect(cluster.plain(0)),
        "ACL SETUSER reader on >pw ~* +@read +@connection +info +cluster -@admin",
    );
    cluster.kill(3);
    cluster.kill(4);
    let mut pipe = connect(cluster.plain(0));
    (0..300).for_each(|at| drop(say(&mut pipe, &format!("CW.SET k{at} v SLOPPY"))));
    let lines: String = (0..300).map(|at| plain_line(&format!("k{at}"), "v")).collect();
    let lines = lines.replace("\"}", "\",\"kind\":\"causal\"}");
    let failed = run(cluster.cluster(0), &["export", &file, "--retry-for", "1s"]);
    let is_clear = ["gave up after", "NOQUORUM", "slot"].iter().all(|part| failed.err.contains(part));
    assert!(failed.code == Some(1) && is_clear, "{failed:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "an earlier export");
    assert!(!std::path::Path::new(&format!("{file}.partial")).exists());
    cluster.start(3, &[]);
    cluster.start(4, &[]);
    cluster.wait_until_ready();
    for login in [&["--user", "reader", "--password", "pw"][..], &[]] {
        assert_same_lines(&succeed(cluster.cluster(3), &[&["export"], login].concat()), &lines);
    }
}

#[test]
#[ignore = "long: waits for two servers to be down"]
fn a_rack_that_may_be_cut_off_makes_backup_export_and_restore_incomplete() {
    let mut cluster = TestCluster::planned(4, 1, &FLAGS);
    for (at, rack) in ["a", "b", "c", "c"].into_iter().enumerate() {
        cluster.start(at, &["--rack", rack]);
    }
    cluster.init();
    cluster.wait_until_ready();
    let mut pipe = connect(cluster.plain(0));
    say(&mut pipe, "ACL SETUSER reader on >pw ~* +@read +@connection +info +cluster -@admin");
    say(&mut pipe, "SET k v");
    let (location, whole) = restoring::back_up(&cluster, &[]);
    say(&mut pipe, "DEL k");
    // No stand-in that can be asked holds a hint.
    succeed(cluster.cluster(0), &["verify"]);
    for (server, code) in [(3, 0), (2, 3)] {
        cluster.kill(server);
        eventually("the server is down", PATIENCE, || {
            (0..2).all(|at| cluster.metric(at, "clockwise_members{state=\"down\"}") == (4 - server) as f64)
        });
        for words in [&["export"][..], &["export", "--user", "reader", "--password", "pw"]] {
            assert_eq!(run(cluster.cluster(0), words).code, Some(code), "{words:?}");
        }
    }
    let doubt = "2 servers do not answer";
    run(cluster.cluster(0), &["restore", "--from", &location, "--id", &whole]).assert_says(3, doubt);
    let last_backup = || cluster.metric(0, "clockwise_last_backup_timestamp_seconds");
    let before = last_backup();
    run(cluster.cluster(0), &["backup", "--to", &location]).assert_says(3, doubt);
    assert!(before > 0.0 && last_backup() == before);
    let other = TestCluster::ready(1, &FLAGS);
    run(other.cluster(0), &["restore", "--from", &location]).assert_says(3, "which may lack writes");
}

#[test]
#[ignore = "long: waits for two servers to be down"]
fn an_import_needs_a_majority_at_any_level_of_the_cluster() {
    let mut cluster = TestCluster::ready(3, &[&FLAGS[..], &["--write-level", "one"]].concat());
    cluster.kill(1);
    cluster.kill(2);
    say(&mut connect(cluster.plain(0)), "SET client v");
    let import = ["import", &save(&cluster, "lines", plain_line("k", "v")), "--retry-for", "1s"];
    run(cluster.cluster(0), &import).assert_err(1, "could not be written");
}
