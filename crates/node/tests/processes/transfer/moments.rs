//! Backups and exports have a slot as it was at one moment, or say that they do not.

use super::*;
use crate::harness::wait_until;
use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
};

const JOBS: usize = 600;
/// With so many keys, the slot is read in several windows.
const KEYS: usize = 3_000;

/// Two lists in pages, at both ends of the slot's keys.
fn filled(servers: usize) -> TestCluster {
    let cluster = TestCluster::ready_sharded(servers, 2, &FLAGS);
    let lines =
        String::from_iter((0..KEYS).map(|at| plain_line(&format!("{{q}}job{at}"), &"x".repeat(4_000))));
    succeed(cluster.cluster(0), &["import", &save(&cluster, "jobs.jsonl", lines)]);
    let mut pipe = connect(cluster.plain(0));
    for (list, jobs) in [("active", 0..JOBS / 2), ("waiting", JOBS / 2..JOBS)] {
        say(
            &mut pipe,
            &format!("RPUSH {{q}}{list}{}", String::from_iter(jobs.map(|job| format!(" {job:0100}")))),
        );
    }
    say(&mut pipe, "MSET {q}a-token t {q}moved m {q}a-count 0 {q}z-count 0");
    cluster
}

/// Moves jobs between the lists, a value between two names and one between two databases, and counts with two plain writes.
fn work(address: SocketAddr, rounds: &AtomicUsize, stop: &AtomicBool) {
    let mut pipe = connect(address);
    while !stop.load(Relaxed) {
        let round = rounds.load(Relaxed) + 1;
        let moves = match round % 2 {
            1 => "LMOVE {q}active {q}waiting LEFT RIGHT,RENAME {q}a-token {q}z-token,MOVE {q}moved 9",
            _ => {
                "LMOVE {q}waiting {q}active LEFT RIGHT,RENAME {q}z-token {q}a-token,SELECT 9,MOVE {q}moved 0,SELECT 0"
            }
        };
        for command in format!("{moves},SET {{q}}a-count {round},SET {{q}}z-count {round}").split(',') {
            say(&mut pipe, command);
        }
        rounds.store(round, Relaxed);
    }
}

/// Runs `action` while the slot is written.
fn during_work<T>(address: SocketAddr, rounds: &AtomicUsize, action: impl FnOnce() -> T + Send) -> T
where
    T: Send,
{
    let (stop, before) = (AtomicBool::new(false), rounds.load(Relaxed));
    thread::scope(|scope| {
        let worker = scope.spawn(|| work(address, rounds, &stop));
        let result = scope.spawn(action).join();
        eventually("the slot is written", PATIENCE, || {
            rounds.load(Relaxed) > before + 4 || worker.is_finished()
        });
        stop.store(true, Relaxed);
        result.unwrap()
    })
}

#[track_caller]
fn assert_one_moment(export: &str, acknowledged: usize) {
    assert_eq!(export.lines().count(), KEYS + 6, "the token and the moved key are there once");
    let lines = export.lines().filter(|line| !line.contains("{q}job")).map(json);
    let values = BTreeMap::from_iter(
        lines.map(|line| (line["key"].as_str().unwrap()[3..].to_owned(), line["value"].clone())),
    );
    let number = |value: &Value| value.as_str().unwrap().parse::<usize>().unwrap();
    let mut jobs = Vec::from_iter(
        ["active", "waiting"].iter().flat_map(|list| values[*list].as_array().unwrap()).map(number),
    );
    jobs.sort_unstable();
    assert!(jobs.into_iter().eq(0..JOBS), "each job is there once");
    let [first, second] = ["a-count", "z-count"].map(|key| number(&values[key]));
    assert!(
        acknowledged <= second && (second..=second + 1).contains(&first),
        "{acknowledged}, {first}, {second}"
    );
}

/// An export that stands still in the first window, because its output is not read. The function reads the rest.
pub(super) fn stalled(server: SocketAddr, export: &[&str]) -> impl FnOnce() -> Finished + use<> {
    let mut child = spawn(server, export);
    let (mut output, mut out) = (BufReader::new(child.stdout.take().unwrap()), String::new());
    output.read_line(&mut out).unwrap();
    move || {
        output.read_to_string(&mut out).unwrap();
        Finished { out, ..end_with(child, "") }
    }
}

#[test]
#[ignore = "long: runs five servers under load, and kills one"]
fn a_busy_slot_is_of_one_moment_in_backups_and_while_an_owner_fails() {
    let (mut source, target, rounds) = (filled(5), TestCluster::ready(1, &FLAGS), AtomicUsize::new(0));
    let location = source.folder.path().join("backups").to_str().unwrap().to_owned();
    // The second backup is incremental.
    for server in [source.cluster(1), source.cluster(2)] {
        let before = rounds.load(Relaxed);
        let done = during_work(source.plain(0), &rounds, || {
            succeed(server, &["backup", "--to", &location, "--json"])
        });
        assert!(
            !done.contains("moment") && (before == 0 || json(&done)["changed_keys"].as_u64().unwrap() <= 6),
            "{done}"
        );
        say(&mut connect(target.plain(0)), "FLUSHALL");
        succeed(target.cluster(0), &["restore", "--from", &location]);
        assert_one_moment(&succeed(target.cluster(0), &["export"]), before);
    }

    let owns = |server: &usize| source.call(*server, &["DBSIZE"]) != Reply::Integer(0);
    let (owner, before) = ((0..5).find(owns).unwrap(), rounds.load(Relaxed));
    let (given, other) = (source.cluster(owner), source.plain((owner + 1) % 5));
    let rest = during_work(other, &rounds, || stalled(given, &["export"]));
    source.kill(owner);
    during_work(other, &rounds, || ());
    let done = rest();
    assert!(done.code == Some(0) && !done.err.contains("moment"), "{}", done.err);
    assert_one_moment(&done.out, before);
}

#[test]
#[ignore = "long: backs up three servers under load"]
fn values_that_are_renamed_across_slots_are_in_each_backup_once() {
    const VALUES: usize = 8;
    let (source, target) = (TestCluster::ready_sharded(3, 2, &FLAGS), TestCluster::ready(1, &FLAGS));
    let location = source.folder.path().join("backups").to_str().unwrap().to_owned();
    let mut pipe = connect(source.plain(0));
    // The list has pages.
    say(&mut pipe, &format!("RPUSH 0:0{}", " element-with-a-long-name".repeat(2_000)));
    (1..VALUES).for_each(|at| drop(say(&mut pipe, &format!("SET {at}:0 {at}"))));
    let (addresses, server, copy) =
        ([0, 1, 2].map(|at| source.plain(at)), source.cluster(0), target.plain(0));
    let values = |server| {
        String::from_iter(
            succeed(server, &["export"]).lines().map(|line| format!("{}\n", json(line)["value"])),
        )
    };
    wait_until("all servers know each other's release", || !run(server, &["export"]).err.contains("warning"));
    let (expected, stop) = (values(server), &AtomicBool::new(false));
    thread::scope(|scope| {
        for at in 0..VALUES {
            scope.spawn(move || {
                let mut pipe = connect(addresses[at % 3]);
                for round in (0_u64..).take_while(|_| !stop.load(Relaxed)) {
                    say(&mut pipe, &format!("RENAME {at}:{} {at}:{}", round % 50, (round + 1) % 50));
                }
            });
        }
        let back_up = || {
            // All but the first are incremental.
            for _ in 0..3 {
                succeed(server, &["backup", "--to", &location]);
                say(&mut connect(copy), "FLUSHALL");
                succeed(copy, &["restore", "--from", &location]);
                assert_same_lines(&values(copy), &expected);
                assert_same_lines(&values(server), &expected);
            }
        };
        let result = scope.spawn(back_up).join();
        stop.store(true, Relaxed);
        result.unwrap();
    });
}

#[test]
#[ignore = "long: restarts a server"]
fn a_slot_that_is_not_of_one_moment_gives_a_warning() {
    let mut cluster = filled(1);
    let rest = stalled(cluster.cluster(0), &["export"]);
    cluster.stop(0);
    cluster.start(0, &[]);
    let done = rest();
    assert!(done.code == Some(3) && done.err.contains("its snapshot was lost"), "{}", done.err);
    assert_eq!(done.out, succeed(cluster.cluster(0), &["export"]));

    // Both ways of reading have the same digests.
    let (server, location) =
        (cluster.cluster(0), cluster.folder.path().join("backups").to_str().unwrap().to_owned());
    succeed(server, &["backup", "--to", &location]);
    for command in ["SET {q}job7 new", "DEL {q}job8", "ACL SETUSER default -cw.snapshot"] {
        say(&mut connect(cluster.plain(0)), command);
    }
    let done = run(server, &["backup", "--to", &location, "--json"]);
    assert_eq!(done.code, Some(3), "{done:?}");
    let made = json(&done.out);
    assert!(made["changed_keys"] == 1 && made["deleted_keys"] == 1 && made["keys"] == KEYS + 5, "{made}");
    let listed = finish(["backups", "list", &location]);
    assert!((listed.out + &listed.err).contains("slots are not of one moment"));
}
