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
    cluster.kill(3);
    cluster.kill(4);
    let lines: String = (0..300).map(|at| plain_line(&format!("k{at}"), "v")).collect();
    let done = end_with(spawn(cluster.cluster(0), &["import"]), &lines);
    assert_eq!(done.code, Some(0), "{}", done.err);
    let failed = run(cluster.cluster(0), &["export", &file, "--retry-for", "1s"]);
    let is_clear = ["gave up after", "NOQUORUM", "slot"].iter().all(|part| failed.err.contains(part));
    assert!(failed.code == Some(1) && is_clear, "{failed:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "an earlier export");
    assert!(!std::path::Path::new(&format!("{file}.partial")).exists());
    cluster.start(3, &[]);
    cluster.start(4, &[]);
    cluster.wait_until_ready();
    let exported = succeed(cluster.cluster(3), &["export"]);
    assert_same_lines(&exported, &lines);
}
