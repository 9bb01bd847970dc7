//! Finding a flush, and the backup before it.

use super::*;
use crate::harness::{self, Client, add_namespace, http, wait_until};
use clockwise_commands::collection::{Collection, Item, ValueType};
use clockwise_transfer::{Cluster, Entry, Key, Writer, entry::Database};

/// The messages of the flushes, oldest first.
fn flushes(cluster: &TestCluster, server: usize, headers: &[&str]) -> Vec<String> {
    let events = http::get(cluster.http(server), "/v1/events", headers).json();
    let flushes = events["events"].as_array().into_iter().flatten().rev().filter(|it| it["kind"] == "flush");
    flushes.map(|it| it["message"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn every_flush_is_logged_once_and_shown_by_all_servers() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    let mut plain = Client::connect(cluster.plain(0));
    plain.say("ACL SETUSER m on >p +cw.status");
    harness::run(
        &mut plain,
        "CLIENT SETNAME cron; FLUSHALL; FLUSHALL wrong; MULTI; FLUSHALL; DISCARD; MULTI; SELECT 1; FLUSHDB; EXEC",
    );
    cluster.call(0, &["FLUSHDB"]);
    for commands in [
        "FLUSHALL",
        "MULTI; SELECT 2; SET k v; FLUSHDB; EXEC",
        "EVAL redis.call('keys','*') 0",
        "WATCH k; SET k v; MULTI; FLUSHALL; EXEC",
        "EVAL redis.call('flushall') 0",
        "SET k v; EVAL redis.call('flushdb')error('late') 1 k; SET j v",
    ] {
        harness::run(&mut app, commands);
    }
    let in_app =
        ["FLUSHALL in namespace app by user app", "FLUSHDB of database 2 in namespace app by user app"];
    let sharded = [
        "FLUSHALL by user default",
        "FLUSHDB of database 1 by user default",
        "FLUSHDB of database 0 by user default",
    ];
    let expected =
        Vec::from_iter([&sharded[..], &in_app, &in_app].concat().iter().map(|it| format!("s1 got {it}")));
    let shown = flushes(&cluster, 0, &[]);
    assert_eq!(Vec::from_iter(shown.iter().map(|it| it.split_once(" from 127.").unwrap().0)), expected);
    assert!(shown[0].ends_with("(cron)"), "{shown:?}");
    wait_until("the other server shows them", || flushes(&cluster, 1, &[]) == shown);
    wait_until("they are logged", || shown.iter().all(|it| cluster.log(0).contains(&it["s1 got ".len()..])));
    assert_eq!(flushes(&cluster, 0, &["Authorization: Basic bTpw"])[0], "s1 got FLUSHALL");
    let history = harness::run(&mut plain, "AUTH m p; CW.STATUS HISTORY");
    assert!(history.contains("flushes") && !history.contains("cron"), "{history}");
}

#[test]
fn restore_names_the_backup_before_a_flush_and_keeps_newer_values() {
    let (mut cluster, fresh) = (TestCluster::ready(1, &FLAGS), TestCluster::ready(1, &FLAGS));
    let (server, location) =
        (cluster.plain(0), cluster.folder.path().join("backups").to_str().unwrap().to_owned());
    let send = |commands| harness::run(&mut Client::connect(server), commands);
    let back_up = || {
        json(&succeed(server, &["backup", "--to", &location, "--json"]))["id"].as_str().unwrap().to_owned()
    };
    let restore = |server, more: &[&str]| run(server, &[&["restore", "--from", &location], more].concat());
    add_namespace(server, "app");
    send("MSET lost 1 cart old");
    let good = back_up();
    // As many keys as before, so only the record of the flush shows the loss.
    send("FLUSHALL; MSET cart new more 1");
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    let refused = restore(server, &[]);
    refused.assert_err(1, "With --only-missing");
    assert!(refused.err.contains("this is the last backup before FLUSHALL at 20"), "{refused:?}");

    let (newest, elsewhere) = (back_up(), restore(fresh.plain(0), &[]));
    elsewhere.assert_out(0, &newest);
    assert!(elsewhere.err.contains(&format!("--only-missing --id {good}")), "{elsewhere:?}");
    assert!(elsewhere.out.contains("1 user and 0 settings, which --with-users"), "{elsewhere:?}");
    assert!(!restore(server, &["--namespace", "app"]).err.contains("FLUSHALL"));
    for (flags, said, values) in [
        (&["--only-missing"][..], "kept 1 key", "1 new 1"),
        (&["--merge", "--match", "lost"], "overwrote 0 keys", "1 new 1"),
        (&["--merge"], "overwrote 1 key", "1 old 1"),
    ] {
        restore(server, &[flags, &["--id", &good]].concat()).assert_out(0, said);
        assert_eq!(send("MGET lost cart more"), values);
    }
    assert_eq!(restore(server, &["--merge", "--only-missing"]).code, Some(2));
}

#[test]
fn a_damaged_stream_is_not_counted_as_lost_siblings() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let target = Cluster::connect(&cluster.cluster(0).to_string(), &Default::default()).unwrap();
    let mut writer = Writer::new(&target, Default::default());
    let headless =
        Collection::from_unordered(ValueType::Stream, vec![Item { key: &[0, 1, 0], value: b"\x01f\x01v" }]);
    let value = clockwise_transfer::Value::Collection(headless.unwrap());
    writer.write(Entry::single(Key::new(Database::ZERO, "k".into()), value, None)).unwrap();
    let written = writer.finish().unwrap();
    assert_eq!((written.keys, written.trimmed, written.damaged), (0, 0, 1));
}

#[test]
fn server_and_commands_warn_of_a_space_behind_a_password() {
    let mut cluster = TestCluster::planned(1, 1, &FLAGS);
    let file = save(&cluster, "password", "word \r\n");
    cluster.start(0, &["--password-file", &file]);
    let warning = "--password-file begins or ends with white space";
    wait_until("the server warns", || cluster.log(0).contains(warning));
    assert!(run(cluster.cluster(0), &["status", "--password-file", &file]).err.contains(warning));
    assert!(finish(["secret", "new", &format!("{file}.key")]).out.ends_with("has a new secret\n"));
}
