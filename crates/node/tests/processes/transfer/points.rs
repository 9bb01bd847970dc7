//! Incremental backups that read only changes, continuous backups, and restores to a moment.

use super::*;
use crate::harness::{Process, add_namespace};
use clockwise_transfer::utc;
use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread::{self, sleep},
    time::{SystemTime, UNIX_EPOCH},
};

const ACCOUNTS: u64 = 20;

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn time(time_ms: u64) -> String {
    format!("{}.{:03}Z", utc::format(time_ms).trim_end_matches('Z'), time_ms % 1_000)
}

fn saved(location: &str, more: &[&str]) -> String {
    finish([&["export", "--from", location], more].concat()).assert_ok()
}

fn backups(location: &str) -> Vec<Value> {
    finish(["backups", "list", location, "--json"]).json()["backups"].as_array().unwrap().clone()
}

/// Waits for a point after the present, and returns its time.
fn next_point(location: &str) -> u64 {
    let (began_ms, mut last_ms) = (now_ms(), None);
    eventually("there is another point", PATIENCE, || {
        let all = if Path::new(location).exists() { backups(location) } else { Vec::new() };
        last_ms = all.iter().filter_map(|it| it["last_point_ms"].as_u64()).max();
        last_ms > Some(began_ms)
    });
    last_ms.unwrap()
}

fn continuous(cluster: &TestCluster, location: &str, more: &[&str]) -> Process {
    let mut command = clockwise();
    command.args([
        "backup",
        "--continuous",
        "--every",
        "100ms",
        "--to",
        location,
        "--server",
        &cluster.cluster(0).to_string(),
    ]);
    Process::start(command.args(more), &cluster.folder.path().join("backup.log"))
}

#[test]
fn an_incremental_backup_reads_only_the_changes() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (location, mut pipe) =
        (cluster.folder.path().join("backups").display().to_string(), connect(cluster.plain(0)));
    let back_up = || json(&succeed(cluster.cluster(0), &["backup", "--to", &location, "--json"]));
    import(
        &cluster,
        &String::from_iter((0..500).map(|at| plain_line(&format!("{{{}}}{at}", at % 7), "old"))),
    );
    let mut app = add_namespace(cluster.plain(0), "app");
    app.say("MSET a 1 b 2 c 3");
    let full = back_up()["id"].take();
    // Without the index, only the servers can tell what has changed.
    let index = Path::new(&location).join(full.as_str().unwrap()).join("index-000000");
    let bytes = std::fs::read(&index).unwrap();
    std::fs::write(&index, vec![0; bytes.len()]).unwrap();
    ["SET {0}0 new", "DEL {1}1", "SET added 1"].into_iter().for_each(|line| drop(say(&mut pipe, line)));
    app.say("DEL b");
    let next = back_up();
    assert!(
        next["keys"] == 502
            && next["changed_keys"] == 2
            && next["deleted_keys"] == 2
            && next["full"] == false,
        "{next}"
    );
    std::fs::write(&index, bytes).unwrap();
    app.say("FLUSHDB");
    app.say("SET d 4");
    let last = back_up();
    assert!(last["keys"] == 501 && last["changed_keys"] == 1 && last["deleted_keys"] == 2, "{last}");
    assert_eq!(saved(&location, &[]), succeed(cluster.cluster(0), &["export"]));
    assert_eq!(saved(&location, &["--namespace", "app"]), plain_line("d", "4"));
}

#[test]
fn a_restore_to_a_point_undoes_later_writes_and_a_large_hash_is_stored_by_its_pages() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (location, server) =
        (cluster.folder.path().join("backups").display().to_string(), cluster.cluster(0));
    let mut app = add_namespace(cluster.plain(0), "app");
    let random = String::from_iter(
        (0..4_000).map(|at| format!(" f{at} {:x}{:x}", fastrand::u128(..), fastrand::u128(..))),
    );
    app.say(&format!("HSET price:all{random}"));
    app.say("MSET price:1 10 price:2 20 other 1");
    let _backup = continuous(&cluster, &location, &[]);
    let mut stored = [0, 1, 2].map(|at| {
        app.say(&format!("HSET price:all f{at} changed"));
        next_point(&location);
        let sizes = std::fs::read_dir(&location)
            .unwrap()
            .flatten()
            .filter_map(|it| it.path().join("data-000000").metadata().ok());
        sizes.filter(|it| it.len() > 100_000).count()
    });
    stored.sort_unstable();
    assert!(
        stored[2] <= 3,
        "the hash is in the backup, in the first point, and perhaps in a merged run: {stored:?}"
    );
    let export = || succeed(server, &["export", "--namespace", "app", "--match", "price:*"]);
    let (good, at) = (export(), time(next_point(&location)));
    ["MSET price:1 0 price:3 0 other 2", "DEL price:2", "HDEL price:all f9"]
        .into_iter()
        .for_each(|line| drop(app.say(line)));
    next_point(&location);
    let (bad, flags) = (export(), ["--at", &at, "--namespace", "app", "--match", "price:*"]);
    let restore = |more: &str| {
        json(&succeed(
            server,
            &[&["restore", "--from", &location, "--merge", "--delete-extra", "--json", more], &flags[..]]
                .concat(),
        ))
    };
    let planned = restore("--dry-run");
    assert_eq!(
        ["missing", "changed", "extra"].map(|kind| planned["differences"][kind][0].clone()),
        [1, 2, 1],
        "{planned}"
    );
    assert_eq!(export(), bad);
    assert_eq!(restore("--quiet")["backup"]["id"], planned["backup"]["id"]);
    assert_eq!(export(), good);
    assert_eq!(
        saved(
            &location,
            &["--namespace", "app", "--match", "price:*", "--id", planned["backup"]["id"].as_str().unwrap()]
        ),
        good
    );
    assert_eq!(app.text("GET other"), "2");
}

/// Moves money between accounts, and counts that in the same transaction. Returns when each count was sent and acknowledged.
fn transfer_until(is_done: &AtomicBool, mut pipe: Pipe) -> Vec<(u64, u64, u64)> {
    let mut done = Vec::new();
    while !is_done.load(Ordering::Relaxed) {
        let ([from, to], sent_ms) = ([(); 2].map(|()| fastrand::u64(..ACCOUNTS)), now_ms());
        let lines = format!("MULTI;DECRBY account:{from} 7;INCRBY account:{to} 7;INCR count;EXEC");
        if let Some(Reply::Array(replies)) = lines.split(';').map(|line| pipe.say(line).unwrap()).last()
            && let Reply::Integer(count) = replies[2]
        {
            done.push((count as u64, sent_ms, now_ms()));
        }
        pipe.say(&format!("SET note:{from} {to}")).and_then(|_| pipe.say(&format!("DEL note:{to}"))).unwrap();
    }
    done
}

#[test]
#[ignore = "long: a minute of faults"]
fn each_point_is_one_moment_although_servers_and_the_backup_crash() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &FLAGS);
    let location = cluster.folder.path().join("backups").display().to_string();
    let key = save(&cluster, "key", "0123456789abcdef0123456789abcdef");
    add_namespace(cluster.plain(0), "app");
    let password = save(&cluster, "password", "a-long-enough-password");
    succeed(
        cluster.cluster(0),
        &["user", "add", "nightly", "--role", "backup", "--new-password-file", &password],
    );
    let flags =
        ["--base-every", "25s", "--key-file", &key, "--user", "nightly", "--password-file", &password];
    let (mut backup, mut inside, is_done) =
        (continuous(&cluster, &location, &flags), connect(cluster.plain(0)), AtomicBool::new(false));
    say(&mut inside, "CW.NAMESPACE USE app");
    let (pipes, began_ms) = ([connect(cluster.plain(0)), inside], next_point(&location));
    let ledgers = thread::scope(|scope| {
        let writers = pipes.map(|pipe| scope.spawn(|| transfer_until(&is_done, pipe)));
        let pause = |seconds| sleep(Duration::from_secs(seconds));
        pause(14);
        cluster.kill(2);
        pause(8);
        cluster.start(2, &[]);
        pause(10);
        assert!(backup.is_running(), "{}", backup.err());
        backup.signal("-KILL");
        backup = continuous(&cluster, &location, &flags);
        pause(10);
        cluster.kill(1);
        cluster.start(1, &[]);
        pause(15);
        is_done.store(true, Ordering::Relaxed);
        writers.map(|it| it.join().unwrap())
    });
    let ended_ms = next_point(&location);
    let keyspaces: [&[&str]; 2] = [&[], &["--namespace", "app"]];
    let at = |at_ms: u64, keyspace: &[&str]| {
        saved(&location, &[&["--key-file", &key, "--at", &time(at_ms)], keyspace].concat())
    };
    for (keyspace, ledger) in keyspaces.into_iter().zip(ledgers) {
        for at_ms in (began_ms..ended_ms).step_by(1_777) {
            let lines = Vec::from_iter(at(at_ms, keyspace).lines().map(json));
            let values =
                |prefix| lines.iter().filter(move |it| it["key"].as_str().unwrap().starts_with(prefix));
            let sum = |prefix| {
                values(prefix).map(|it| it["value"].as_str().unwrap().parse::<i64>().unwrap()).sum::<i64>()
            };
            let count = sum("count") as u64;
            assert_eq!(sum("account:"), 0, "a transaction is there in part at {at_ms}");
            let wrong = ledger.iter().find(|(number, sent_ms, done_ms)| {
                if *number <= count { *sent_ms > at_ms } else { done_ms + 15_000 < at_ms }
            });
            assert_eq!(wrong, None, "the count is {count} at {at_ms}");
        }
        assert_eq!(at(ended_ms, keyspace), succeed(cluster.cluster(0), &[&["export"], keyspace].concat()));
    }
    eventually("points are merged, and a later backup has points", 3 * PATIENCE, || {
        let points = Vec::from_iter(
            backups(&location).iter().filter_map(|it| it["points"].as_u64()).filter(|it| *it > 0),
        );
        points.len() > 2 && std::fs::read_dir(&location).unwrap().count() as u64 + 10 < points.iter().sum()
    });
    finish(["backups", "verify", &location, "--key-file", &key]).assert_ok();
    let ended_ms = next_point(&location);
    backup.kill();
    let kept = at(ended_ms - 500, &[]);
    finish(["backups", "prune", &location, "--keep-window", "20s"]).assert_ok();
    assert_eq!((backups(&location)[0]["points"].as_u64(), at(ended_ms - 500, &[])), (Some(0), kept));
}
