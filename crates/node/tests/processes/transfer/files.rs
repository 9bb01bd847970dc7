//! Export and import while all servers run: what arrives, the forms of files, rights, and digests.

use super::*;
use clockwise_admin::Credentials;
use clockwise_transfer::{
    Cluster, Entry, Key, Reader, Result, Writer, entry::Database, reader::ReadOptions, writer::WriteOptions,
};
use std::{fs, os::unix::fs::PermissionsExt, time::Instant};

/// What [`fill`] writes besides its numbered keys.
const SPECIAL: &str = r#"{"v":1,"db":0,"key":"counter","type":"string","value":"2"}
{"v":1,"db":0,"key":"session","type":"string","value":"s","expires_at_ms":4000000000000}
{"v":1,"db":0,"key":"cart","siblings":[{"type":"string","value":"milk"},{"type":"string","value":"tea","kind":"causal","expires_at_ms":4000000000000},{"type":"string","value":"eggs","kind":"causal"}]}
{"v":1,"db":0,"key_base64":"/+6Qeo0SlL4BAHBvbGljeQ==","type":"string","value_base64":"AP8="}
{"v":1,"db":1,"key":"counter","type":"string","value":"one","kind":"causal"}
{"v":1,"db":15,"key":"counter","siblings":[{"type":"string","value":"b","kind":"causal"},{"type":"string","value":"a","kind":"causal"}]}
"#;

/// Writes keys of every kind, and returns their lines.
fn fill(cluster: &TestCluster) -> String {
    let mut pipe = connect(cluster.plain(0));
    let commands = "ACL SETUSER reserved;INCR counter;INCR counter;\
                    SET session s PXAT 4000000000000;SET expired x PXAT 1;SET deleted x;DEL deleted;SET cart milk;\
                    CW.SET cart tea PXAT 4000000000000;CW.SET cart eggs;SELECT 1;CW.SET counter one;SELECT 15;\
                    CW.SET counter b;CW.SET counter a;SELECT 0";
    commands.split(';').for_each(|command| drop(say(&mut pipe, command)));
    // A client's key with the name of the reserved key of the users.
    assert_eq!(
        pipe.call(&[b"SET", clockwise_core::records::key::POLICY, b"\0\xff"]).unwrap(),
        crate::harness::ok()
    );
    let mut pairs: Vec<_> = (0..200).map(|at| (format!("k{at}"), format!("v{at}"))).collect();
    pairs.push(("large".to_owned(), "x".repeat(1 << 20)));
    say(&mut pipe, &pairs.iter().fold("MSET".to_owned(), |all, (key, value)| format!("{all} {key} {value}")));
    pairs.iter().fold(SPECIAL.to_owned(), |all, (key, value)| all + &plain_line(key, value))
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn keys_move_from_five_servers_to_one_with_siblings_expiries_and_databases() {
    let (source, target) = (TestCluster::ready(5, &FLAGS), TestCluster::ready_sharded(1, 2, &FLAGS));
    let expected = fill(&source);
    let file = save(&source, "all.jsonl", "an earlier export");
    assert_eq!(json(&succeed(source.cluster(1), &["export", &file, "--json"]))["keys"], 207);
    let exported = fs::read_to_string(&file).unwrap();
    assert_same_lines(&exported, &expected);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let mut pipe = connect(target.plain(0));
    say(&mut pipe, "CW.SET cart replaced");
    for _ in 0..2 {
        assert_eq!(json(&succeed(target.plain(0), &["import", &file, "--json"]))["keys"], 207);
        assert!(succeed(target.cluster(0), &["export"]) == exported, "the same lines in the same order");
    }
    assert_eq!(say(&mut pipe, "GET cart").as_bytes(), Some(&b"eggs"[..]));
    assert_eq!(say(&mut pipe, "PEXPIRETIME session"), Reply::Integer(LATER_MS as i64));
    assert_eq!(succeed(source.plain(2), &["export", "--match", "c*"]).lines().count(), 4);
    assert_eq!(json(&succeed(source.plain(2), &["export", "--db", "1"]))["value"], "one");
    say(&mut connect(source.plain(0)), "ACL SETUSER blind on >pw ~* +@read +@connection -cw.status");
    let blind = ["export", &file, "--match", "cart", "--json", "--user", "blind", "--password", "pw"];
    assert!(json(&succeed(source.plain(0), &blind))["warnings"].to_string().contains("CW.STATUS"));
    a_user_exports_only_its_keys(&target);
    digests_change_with_their_keys(&source);
}

fn a_user_exports_only_its_keys(cluster: &TestCluster) {
    let mut pipe = connect(cluster.plain(0));
    say(&mut pipe, "ACL SETUSER shop on >pw ~counter +@read +@connection -select +select|1");
    let as_user = |user, command: &[&str]| {
        run(cluster.plain(0), &[command, &["--user", user, "--password", "pw"]].concat())
    };
    let own = as_user("shop", &["export"]);
    assert_eq!(
        Vec::from_iter(own.out.lines().map(|line| json(line)["value"].clone())),
        ["2", "one"],
        "{}",
        own.err
    );
    let role = clockwise_policy::Role::Backup.commands();
    say(&mut pipe, &format!("ACL SETUSER copier on >pw %R~* {role}"));
    assert_eq!(as_user("copier", &["export"]).out.lines().count(), 207);
    let refused = as_user("copier", &["import", &save(cluster, "one", plain_line("new", "1"))]);
    refused.assert_err(1, "\"new\" could not be written: NOPERM");
    // A refused `SELECT` must not send keys to another database.
    say(&mut pipe, "ACL SETUSER shop +set");
    let refused =
        as_user("shop", &["import", &save(cluster, "two", r#"{"db":2,"key":"counter","value":"9"}"#)]);
    refused.assert_err(1, "NOPERM");
    assert_eq!(say(&mut pipe, "GET counter").as_bytes(), Some(&b"2"[..]));
    say(&mut pipe, "AUTH shop pw");
    let reply = pipe.call(&[b"CW.DUMP", b"counter", b"DIGEST", b"DB", b"15"]).unwrap();
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(b"NOPERM")), "{reply:?}");
}

fn digests_change_with_their_keys(source: &TestCluster) {
    let cluster = Cluster::connect(&source.plain(3).to_string(), &Credentials::default()).unwrap();
    let reader = Reader::new(&cluster, ReadOptions::default());
    let digests = || reader.entries().map(|read| read.map(|(entry, digest)| (entry.key, digest)));
    let before: Vec<_> = digests().collect::<Result<_>>().unwrap();
    assert!(before.len() == 207 && before.is_sorted_by(|first, second| first.0 < second.0));
    let mut pipe = connect(source.plain(4));
    for command in
        ["SET k1 v2", "INCR counter", "PERSIST session", "EXPIRE k2 9000", "CW.SET k3 v3", "GET k4"]
    {
        say(&mut pipe, command);
    }
    let after = digests().map(Result::unwrap);
    let changed: Vec<_> = after.filter(|found| !before.contains(found)).collect();
    let mut names: Vec<_> = changed.iter().map(|(key, _)| key.name().clone()).collect();
    names.sort();
    assert_eq!(names, ["counter", "k1", "k2", "k3", "session"]);
    for (key, digest) in changed {
        let dumped = pipe.call(&[b"CW.DUMP", key.name(), b"DIGEST"]).unwrap();
        assert_eq!(dumped.as_elements().unwrap()[0].as_bytes(), Some(&digest.0[..]));
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_file_is_imported_as_people_save_it_and_a_bad_line_is_named() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let server = cluster.cluster(0);
    let bad = "{\"key\":\"first\",\"value\":\"0\"}\r\n\r\n{\"key\":\"b\",\"value\":2}\r\n";
    run(server, &["import", &save(&cluster, "bad.jsonl", bad)]).assert_err(1, "bad.jsonl, line 3: ");
    assert_eq!(succeed(server, &["export"]), "", "a file is checked first");
    let refused = end_with(spawn(server, &["import"]), bad);
    refused.assert_err(1, "standard input, line 3: ");
    assert_eq!(
        succeed(server, &["export"]),
        plain_line("first", "0"),
        "a pipe is imported up to the bad line"
    );
    let lines = [
        r#"{"key":"a1","siblings":[{"value":"x"},{"value":"y"}]}"#,
        r#"{"key":"a1","value":"Zürich"}"#,
        r#"{"key":"a2","value":"gone","expires_at_ms":1500000000000}"#,
        r#"{"key":"other","value":"left out"}"#,
    ];
    let saved = save(&cluster, "saved.jsonl", format!("\u{feff}{}", lines.join("\r\n\r\n")));
    let result = json(&succeed(server, &["import", &saved, "--match", "a*", "--json"]));
    assert_eq!([&result["keys"], &result["expired"]], [2, 1]);
    assert_same_lines(
        &succeed(server, &["export"]),
        &(plain_line("first", "0") + &plain_line("a1", "Zürich")),
    );
    let siblings =
        Vec::from_iter((0..70).map(|at| format!(r#"{{"value":"{at}","kind":"causal"}}"#))).join(",");
    let crowded =
        format!("{{\"db\":0,\"key\":\"first\",\"siblings\":[{siblings}]}}\n") + &plain_line("after", "1");
    let done = run(server, &["import", &save(&cluster, "crowded", crowded), "--db", "5"]);
    done.assert_err(3, "\"first\" of database 5 has too many");
    let moved = json(&succeed(server, &["export", "--db", "5", "--match", "first"]));
    assert_eq!([&moved["siblings"][0]["value"], &moved["siblings"][63]["value"]], ["6", "69"]);
    assert_eq!(json(&succeed(server, &["export", "--match", "after"]))["db"], 5);
    for command in ["import", "export"] {
        let refused = run(server, &[command, "redis://:sesame@127.0.0.1:1"]);
        assert!(refused.code == Some(1) && !refused.err.contains("sesame"), "{refused:?}");
    }
    let began = Instant::now();
    let paced = end_with(
        spawn(server, &["import", "-", "--pace", "1kB"]),
        &plain_line("k", &"v".repeat(99)).repeat(20),
    );
    assert!(
        paced.out.starts_with("Imported 20 keys") && began.elapsed() > Duration::from_millis(1_800),
        "{paced:?}"
    );
    assert!(paced.err.starts_with("importing: ") && paced.err.ends_with(" keys/s\n"), "{paced:?}");
}

#[test]
#[ignore = "long: starts two clusters"]
fn an_address_in_the_map_that_leads_to_another_cluster_is_not_used() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let mut other = TestCluster::planned(1, 1, &FLAGS);
    let target = Cluster::connect(&cluster.cluster(0).to_string(), &Credentials::default()).unwrap();
    cluster.kill(2);
    other.start(0, &["--port", &cluster.cluster(2).port().to_string()]);
    succeed(cluster.cluster(2), &["init", "--accept-fewer-servers", "--timeout-ms", "60s"]);
    let mut writer = Writer::new(&target, WriteOptions::default());
    for at in 0..100 {
        writer
            .write(Entry::plain(Key::new(Database::ZERO, format!("k{at}").into()), "v".into(), None))
            .unwrap();
    }
    assert_eq!(writer.finish().unwrap().keys, 100);
    assert_eq!(Reader::new(&target, ReadOptions::default()).entries().map(Result::unwrap).count(), 100);
    assert_eq!(succeed(cluster.cluster(2), &["export"]), "");
}

#[test]
fn the_folders_of_redis_and_a_compressed_snapshot_get_their_own_advice() {
    let folder = tempfile::tempdir().unwrap();
    let refusal = |name: &str| finish(["import", "--check", folder.path().join(name).to_str().unwrap()]).err;
    for (name, advice) in [("other", "restore"), ("dump.rdb", "dump.rdb"), ("a.aof.1.incr.aof", "(AOF)")] {
        std::fs::write(folder.path().join(name), b"VCS\x01\x01\0\0\x04\x22\x4d\x18").unwrap();
        assert!(refusal("").contains(advice), "{name}");
    }
    assert!(refusal("dump.rdb").contains("rdbcompression yes"));
}

#[test]
fn a_flush_during_an_import_is_no_success() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (mut import, mut pipe) = (spawn(cluster.cluster(0), &["import"]), connect(cluster.plain(0)));
    let mut lines = (0..).map(|at| plain_line(&format!("k{at}"), "v"));
    eventually("the first keys have arrived", PATIENCE, || {
        let more = String::from_iter(lines.by_ref().take(20));
        import.stdin.as_mut().unwrap().write_all(more.as_bytes()).unwrap();
        (0..20).all(|at| say(&mut pipe, &format!("GET k{at}")) != Reply::Null)
    });
    say(&mut pipe, "FLUSHALL");
    end_with(import, &plain_line("last", "v")).assert_err(3, "flushed");
}

#[test]
fn an_export_whose_reader_goes_away_is_no_success() {
    let cluster = TestCluster::ready(1, &FLAGS);
    // No pipe holds this value.
    say(&mut connect(cluster.plain(0)), "SETRANGE k 200000 v");
    let mut export = spawn(cluster.cluster(0), &["export"]);
    drop(export.stdout.take());
    end_with(export, "").assert_err(3, "closed the pipe");
}
