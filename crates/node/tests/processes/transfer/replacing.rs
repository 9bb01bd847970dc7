//! `restore --replace`.

use super::{
    only_missing::{
        Interference::{After, Answer, LoseReply},
        run_relayed,
    },
    restoring::{back_up, send},
    *,
};
use crate::harness::{self, Process, add_namespace, namespace_client, skipped, wait_until};
use std::{fs, process::Command};

/// Backs up the namespace `app`, and changes it. Returns the location.
fn spoil(cluster: &TestCluster) -> String {
    let mut app = add_namespace(cluster.plain(0), "app");
    app.say("MSET a good b good");
    let (location, _) = back_up(cluster, &[]);
    harness::run(&mut app, "MSET a bad c bad; DEL b");
    location
}

const SAVED: &str = "good good (nil)";
const SPOILED: &str = "bad (nil) bad";

fn values(cluster: &TestCluster, server: usize) -> String {
    namespace_client(cluster.plain(server), "app").text("MGET a b c")
}

fn replace(location: &str) -> [&str; 6] {
    ["restore", "--from", location, "--namespace", "app", "--replace"]
}

fn listed(cluster: &TestCluster) -> Vec<Value> {
    serde_json::from_str(&send(cluster, "CW.NAMESPACE LIST")).unwrap()
}

#[test]
fn a_namespace_is_set_back_whole_or_not_at_all() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let location = spoil(&cluster);
    send(&cluster, "CW.NAMESPACE SET app MAXBYTES 9000000");
    for (failure, said) in [
        (Answer("-DISKFULL\r\n"), "The namespace is unchanged"),
        (After("CW.NAMESPACE STAGE app second-run"), "The namespace is unchanged"),
    ] {
        assert_eq!(listed(&cluster).len(), 1);
        run_relayed(&cluster, &replace(&location), vec![("SET b", failure)]).assert_says(1, said);
        assert_eq!(values(&cluster, 0), SPOILED);
    }
    assert!(!send(&cluster, "CW.BACKUP POLICY NAMESPACES").contains("second-run"));

    let mut clients = [(); 4].map(|()| namespace_client(cluster.plain(0), "app"));
    let script = clients[0].text("SCRIPT LOAD return(7)");
    clients[1].say("SUBSCRIBE news");
    for command in ["HELLO 3", "CLIENT TRACKING ON", "GET a"] {
        clients[2].say(command);
    }
    clients[3].send(&["BLPOP jobs 0".to_owned()]);
    let lost = vec![("CW.NAMESPACE STAGE", LoseReply), ("CW.NAMESPACE REPLACE", LoseReply)];
    run_relayed(&cluster, &replace(&location), lost).assert_says(0, "replaced all keys of namespace app");
    assert_eq!(clients.map(|mut it| it.try_reply()), [None, None, None, None]);
    assert_eq!(values(&cluster, 0), SAVED);
    assert_eq!(namespace_client(cluster.plain(0), "app").text(&format!("EVALSHA {script} 0")), "7");
    assert!(matches!(&listed(&cluster)[..], [app] if app["max_bytes"] == 9_000_000));
    back_up(&cluster, &["--full"]);
    finish(["backups", "prune", &location, "--keep-daily", "0"]).assert_says(0, "1 stay");
}

#[test]
fn a_replacement_above_the_size_of_a_cache_counts_as_an_eviction() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    harness::run(&mut app, "SETRANGE a 700000 v; SETRANGE b 700000 v");
    let (location, _) = back_up(&cluster, &[]);
    send(&cluster, "CW.NAMESPACE SET app MAXBYTES 1048576 EVICTION all");
    let words = [&replace(&location)[..], &["--allow-eviction"]].concat();
    run(cluster.cluster(0), &words).assert_says(0, "evicted");
    let info = namespace_client(cluster.plain(0), "app").text("INFO clockwise");
    assert!(info.contains(&format!("namespace_id:{}", listed(&cluster)[0]["id"])), "{info}");
}

#[test]
fn a_replacement_fails_a_backup_or_an_import_that_is_under_way() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (location, file) = (spoil(&cluster), save(&cluster, "lines", plain_line("k", "v")));
    for (words, at) in [
        (&["backup", "--to", &location][..], "CW.BACKUP POLICY"),
        (&["import", &file, "--namespace", "app"], "CW.NAMESPACE LIST"),
        (&["import", &file, "--namespace", "app"], "SET k"),
    ] {
        send(&cluster, "CW.NAMESPACE STAGE app next");
        let planned =
            vec![(at, After(format!("CW.NAMESPACE REPLACE app {}", listed(&cluster)[1]["id"]).leak()))];
        run_relayed(&cluster, words, planned).assert_says(1, "namespace app was replaced");
    }
}

#[test]
#[ignore = "long: waits for the purge"]
fn a_killed_replacement_is_repeated_with_a_server_down_and_the_space_returns() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &FLAGS);
    let location = spoil(&cluster);
    let mut slow = spawn(cluster.cluster(0), &[&replace(&location)[..], &["--pace", "3"]].concat());
    wait_until("it has begun to write", || listed(&cluster).len() == 2);
    slow.kill().unwrap();
    assert!(!slow.wait().unwrap().success());
    assert_eq!(values(&cluster, 2), SPOILED);
    cluster.kill(2);
    succeed(cluster.cluster(0), &replace(&location));
    assert_eq!((values(&cluster, 1), listed(&cluster).len()), (SAVED.to_owned(), 1));
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    assert_eq!(values(&cluster, 2), SAVED);
    eventually("the old keys are deleted", PATIENCE, || {
        send(&cluster, "CW.POLICY").contains("forget removed")
    });
    assert_eq!(values(&cluster, 0), SAVED);
}

#[test]
#[ignore = "long: needs strace"]
fn a_server_that_has_missed_the_replacement_serves_nothing_of_the_old_keys() {
    if Command::new("strace").arg("-V").output().is_err() {
        return skipped("a server that misses a replacement", "strace is not installed");
    }
    let cluster = TestCluster::ready(3, &FLAGS);
    let location = spoil(&cluster);
    // One of them is the proposer.
    for late in 0..3 {
        let mut threads =
            fs::read_dir(format!("/proc/{}/task", cluster.process(late).pid())).unwrap().flatten();
        let thread =
            threads.find(|it| fs::read(it.path().join("comm")).is_ok_and(|it| it == b"policy\n")).unwrap();
        let mut strace = Command::new("strace");
        strace.args(["-e", "inject=futex:delay_enter=100s", "-p"]).arg(thread.file_name());
        let strace = Process::start(&mut strace, &cluster.folder.path().join(format!("strace{late}.log")));
        wait_until("the thread stands still", || strace.err().contains("futex("));
        succeed(cluster.cluster((late + 1) % 3), &replace(&location));
        let mut pipes = ["GET a", "DEL b", "SET a late", "DBSIZE", "KEYS *", "MGET a b"].map(|command| {
            let mut pipe = connect(cluster.plain(late));
            say(&mut pipe, "CW.NAMESPACE USE app");
            pipe.send_lines(&[command]).unwrap();
            (command, pipe)
        });
        std::thread::sleep(Duration::from_secs(3));
        strace.kill();
        for (command, pipe) in &mut pipes {
            let reply = pipe.receive();
            assert!(matches!(reply, Err(_) | Ok(Reply::Error(_))), "{command}: {reply:?}");
        }
        wait_until("the server has the switch", || {
            cluster.call(late, &["CW.NAMESPACE", "LIST"])
                == cluster.call((late + 1) % 3, &["CW.NAMESPACE", "LIST"])
        });
        assert_eq!(values(&cluster, late), SAVED);
    }
}
