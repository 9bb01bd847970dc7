//! Namespaces in backups, exports, imports and the commands on keys.

use super::*;
use crate::harness::{add_namespace, namespace_client, namespace_password};
use clockwise_core::records::slot::Slot;

fn listed(cluster: &TestCluster) -> Value {
    serde_json::from_slice(cluster.call(0, &["CW.NAMESPACE", "LIST"]).as_bytes().unwrap()).unwrap()
}

/// A cluster with the namespaces `app`, `cache` and `empty`. The slot of `app` has sharded keys of the same names.
fn filled(servers: usize) -> TestCluster {
    let cluster = TestCluster::ready(servers, &FLAGS);
    let _ = ["app", "cache", "empty"].map(|name| add_namespace(cluster.plain(0), name));
    let slot = listed(&cluster)[0]["slot"].take();
    let tag =
        (0..).map(|at| format!("{{{at}}}")).find(|tag| slot == Slot::of(tag.as_bytes()).number()).unwrap();
    let (mut pipe, items) =
        (connect(cluster.plain(0)), String::from_iter((0..300).map(|at| format!(" {at:0100}"))));
    say(&mut pipe, "CW.NAMESPACE SET cache MAXBYTES 50000000 EVICTION all");
    for name in ["", " app", " cache"] {
        let value = name.trim();
        let commands = format!(
            "SET k {value};RPUSH {tag}list{items};SELECT 15;SET {tag}a {value} PXAT {LATER_MS};SELECT 0"
        );
        let mut pipe = connect(cluster.plain(0));
        format!("CW.NAMESPACE USE{name};{commands}")
            .split(';')
            .for_each(|command| drop(say(&mut pipe, command)));
    }
    cluster
}

fn export(cluster: &TestCluster, name: &str) -> String {
    succeed(cluster.cluster(0), &["export", "--namespace", name])
}

#[test]
fn a_backup_restores_all_namespaces_or_one_under_another_name() {
    let (source, target) = (filled(1), TestCluster::ready(1, &FLAGS));
    let location = source.folder.path().join("backups").to_str().unwrap().to_owned();
    let back_up = || json(&succeed(source.cluster(0), &["backup", "--to", &location, "--json"]));
    add_namespace(source.plain(0), "gone").say("SET k gone");
    let full = back_up();
    assert!(full["keys"] == 10 && full["namespaces"] == 4 && full["warnings"] == json("[]"), "{full}");
    say(&mut connect(source.plain(0)), "CW.NAMESPACE REMOVE gone");
    namespace_client(source.plain(0), "app").say("SET k changed");
    let next = back_up();
    assert!(next["keys"] == 9 && next["changed_keys"] == 1 && next["deleted_keys"] == 1, "{next}");
    for words in [&["verify"][..], &["prune", "--keep-daily", "1"]] {
        assert_eq!(finish([&["backups"], words, &[&location]].concat()).code, Some(0));
    }

    // So the namespaces get other ids and slots.
    add_namespace(target.plain(0), "own").say("SET k own");
    let restore = |more: &[&str]| run(target.cluster(0), &[&["restore", "--from", &location], more].concat());
    let restored = |more: &[&str]| {
        restore(more).assert_ok();
    };
    restore(&["--namespace", "gone"]).assert_err(1, "it has app, cache, empty");
    restore(&["--namespace", "app", "--into", "own"]).assert_err(1, "namespace own has keys");
    restore(&["--namespace", "empty", "--into", "own"]).assert_err(1, "namespace own has keys");
    restore(&["--namespace", "app", "--into", "copy", "--with-users"]).assert_err(1, "keep their namespace");
    restored(&["--namespace", "app", "--into", "copy"]);
    restored(&["--namespace", "cache", "--with-users"]);
    assert_eq!(export(&target, "copy"), export(&source, "app"));
    assert_eq!(succeed(target.cluster(0), &["export"]), "");
    assert_eq!(crate::harness::text(&target.call(0, &["ACL", "USERS"])), "cache default own");

    // What is there already counts as an interrupted restore.
    restored(&["--with-users"]);
    for name in ["app", "cache", "empty"] {
        assert_eq!(export(&target, name), export(&source, name));
    }
    assert_eq!(succeed(target.cluster(0), &["export"]), succeed(source.cluster(0), &["export"]));
    let values = ["app", "own"].map(|name| namespace_client(target.plain(0), name).text("GET k"));
    assert_eq!(values, ["changed", "own"]);
    let cache = listed(&target)[1].take();
    assert!(cache["max_bytes"] == 50_000_000 && cache["eviction"] == "all", "{cache}");

    say(&mut connect(source.plain(0)), "ACL SETUSER default -cw.snapshot");
    run(source.cluster(0), &["backup", "--to", &location]).assert_err(1, "only from a snapshot");
}

#[test]
fn data_commands_reach_a_namespace_by_flag_and_by_url() {
    let cluster = filled(2);
    let url = |name| {
        [0, 1]
            .map(|at| format!("redis://{name}:{}@{}", namespace_password(name), cluster.cluster(at)))
            .join(",")
    };
    let as_user = |name, words: &[&str]| finish([words, &["--server", &url(name)]].concat());
    let as_admin = |name, words: &[&str]| run(cluster.cluster(1), &[words, &["--namespace", name]].concat());
    let (sharded, lines) = (run(cluster.cluster(0), &["export"]), export(&cluster, "app"));
    assert!(sharded.err.contains("left out: app, cache, empty"), "{}", sharded.err);
    assert!(lines.lines().count() == 3 && lines.contains(&plain_line("k", "app")), "{lines}");
    let own = as_user("app", &["export", "--namespace", "app"]);
    assert!(
        own.out == lines && own.err.contains("not of one moment") && !own.err.contains("cache"),
        "{own:?}"
    );

    let siblings = r#"{"key":"s","siblings":[{"value":"old"},{"value":"new","kind":"causal"}]}"#;
    let file = save(&cluster, "keys.jsonl", lines.clone() + siblings);
    for (words, code, shown) in [
        (&["import", &file][..], 3, "siblings of 1 key"),
        (&["set", "mine", "1"], 0, "OK"),
        (&["get", "s", "--raw"], 0, "new"),
        (&["explain", "mine"], 0, "dot"),
        (&["keys", "--largest"], 0, "keys read: 5"),
        (&["put", "mine", "2", "--causal"], 1, "namespace"),
        (&["del", "mine"], 0, ""),
        (&["get", "mine"], 4, "no value"),
    ] {
        for done in [as_user("empty", words), as_admin("cache", words)] {
            assert!(
                done.code == Some(code) && (done.out.contains(shown) || done.err.contains(shown)),
                "{words:?}: {done:?}"
            );
        }
    }
    for name in ["empty", "cache"] {
        assert_same_lines(&export(&cluster, name), &(lines.clone() + &plain_line("s", "new")));
    }
    for words in [&["import", &file][..], &["export"], &["put", "k", "v"]] {
        as_admin("unknown", words).assert_err(1, "namespace");
        as_user("app", &[words, &["--namespace", "cache"]].concat()).assert_err(1, "NOPERM");
    }
    // A snapshot would show the namespaces to this user.
    say(&mut connect(cluster.plain(0)), "ACL SETUSER reader on >pw ~* +@all -@admin");
    let read = run(cluster.cluster(0), &["export", "--user", "reader", "--password", "pw"]);
    assert!(read.out == sharded.out && read.err.contains("namespaces, which are left out"), "{read:?}");
    say(&mut connect(cluster.plain(0)), "ACL SETUSER reader +cw.backup");
    let read = run(cluster.cluster(0), &["export", "--user", "reader", "--password", "pw"]);
    assert!(read.err.contains("left out: app, cache, empty") && !read.err.contains("moment"), "{read:?}");
}

#[test]
fn a_local_copy_has_the_namespaces_and_passes_the_check() {
    let mut cluster = filled(1);
    let (before, copy) = (export(&cluster, "app"), cluster.folder.path().join("copy"));
    succeed(cluster.cluster(0), &["backup", copy.to_str().unwrap()]);
    cluster.stop(0);
    finish(["check", cluster.data(0).to_str().unwrap()]).assert_ok();
    let (mut restored, _) = crate::backup::restore(&copy, &[]).unwrap();
    restored.start(0, &[]);
    restored.wait_until_ready();
    assert_eq!(export(&restored, "app"), before);
}

#[test]
#[ignore = "long: writes more keys than one answer lists"]
fn a_namespace_is_read_in_several_pages_and_at_one_moment() {
    let cluster = filled(1);
    let line = |at: usize| {
        plain_line(&format!("job{}", at / 2), &"x".repeat(400)).replace(":0,", [":0,", ":9,"][at % 2])
    };
    let (server, more) = (cluster.cluster(0), String::from_iter((0..6_000).map(line)));
    let lines = export(&cluster, "app") + &more;
    succeed(server, &["import", &save(&cluster, "jobs.jsonl", more), "--namespace", "app"]);
    assert_same_lines(
        &succeed(server, &["export", "--user", "app", "--password", &namespace_password("app")]),
        &lines,
    );
    assert!(succeed(server, &["keys", "--largest", "--namespace", "app"]).ends_with("keys read: 6003\n"));
    assert!(succeed(server, &["keys", "--largest"]).ends_with("keys read: 3\n"));

    let rest = super::moments::stalled(server, &["export", "--namespace", "app"]);
    assert_eq!(namespace_client(cluster.plain(0), "app").text("RENAME k a"), "OK");
    assert_same_lines(&rest().out, &lines);
}

#[test]
#[ignore = "long: runs a server"]
fn a_user_without_info_exports_its_namespace_and_notices_a_replacement() {
    use super::only_missing::{Interference::After, run_relayed};
    let cluster = filled(1);
    let (mut pipe, password) = (connect(cluster.plain(0)), namespace_password("app"));
    say(&mut pipe, "ACL SETUSER app -info");
    say(&mut pipe, "ACL SETUSER default -info");
    let own = ["--user", "app", "--password", &password];
    assert_eq!(succeed(cluster.plain(0), &[&["export"][..], &own[..]].concat()), export(&cluster, "app"));
    let file = save(&cluster, "lines", plain_line("k", "v"));
    for login in [&own[..], &["--namespace", "app"]] {
        say(&mut pipe, "CW.NAMESPACE STAGE app next");
        let staged = listed(&cluster).as_array().unwrap().iter().filter_map(|it| it["id"].as_u64()).max();
        let planned = vec![("SET k", After(format!("CW.NAMESPACE REPLACE app {}", staged.unwrap()).leak()))];
        let done = run_relayed(&cluster, &[&["import", &file][..], login].concat(), planned);
        done.assert_err(1, "namespace app was replaced");
    }
}
