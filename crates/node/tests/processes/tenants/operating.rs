//! `clockwise namespace`, and the cost of many namespaces.

use super::{expect, one_server};
use crate::harness::{Client, HANG_GUARD, add_namespace, comes_true, finish, wait_until};
use serde_json::Value;
use std::thread;

#[test]
fn the_command_line_adds_lists_changes_and_removes() {
    let (cluster, _) = one_server();
    let server = cluster.plain(0).to_string();
    let run = |line: &str| finish(line.split(' ').chain(["--server", &server]));
    let json = |line: &str| run(&format!("{line} --json")).json();
    let auth = |answer: &Value| format!("AUTH {}", answer["password"].as_str().unwrap());
    let added = json("namespace add app --max-size 1MiB --eviction all");
    assert_eq!(added["url"], format!("redis://app:{}@{server}", added["password"].as_str().unwrap()));
    let mut client = Client::connect(cluster.plain(0));
    expect(&mut client, "EVAL return(1) 2 a b => CROSSSLOT");
    expect(&mut client, &format!("{} => OK; SET k v => OK", auth(&added)));
    let info = client.text("INFO");
    for line in
        ["redis_mode:standalone", "connected_clients:1", "maxmemory:1048576", "maxmemory_policy:allkeys-lrm"]
    {
        assert!(info.lines().any(|it| it == line), "{info}");
    }
    wait_until("the key is counted", || json("namespace list")[0]["keys"] == 1);

    let changed = json("namespace set app --max-size none --new-password");
    assert_eq!(client.try_reply(), None, "the login with the old password ends");
    let mut client = Client::connect(cluster.plain(0));
    expect(&mut client, &format!("{} => WRONGPASS; {} => OK", auth(&added), auth(&changed)));
    assert_eq!(client.text("CONFIG GET maxmemory*"), "maxmemory 0 maxmemory-policy allkeys-lrm");
    let reader = json("user add reader --role read --namespace app");
    expect(
        &mut Client::connect(cluster.plain(0)),
        &format!("{} => OK; GET k => v; DEL k => NOPERM", auth(&reader)),
    );
    for (line, why) in [
        ("namespace add app", "exists already"),
        ("namespace add reader", "the user 'reader' exists already"),
        ("namespace add a/b", "is no name for a namespace"),
        ("namespace set none --eviction all", "does not exist"),
        ("user add lost --role read --namespace none", "does not exist"),
        ("namespace remove app", "deletes 1 key and 2 users for good: confirm with --yes"),
    ] {
        let done = run(line);
        assert!(done.code != Some(0) && done.err.contains(why), "{line}: {done:?}");
    }
    json("namespace remove app --yes");
    assert!(run("namespace list").out.starts_with("there is no namespace"));
    assert!(run("namespace add app").err.contains("clockwise user secure"));
}

#[test]
#[ignore = "long: makes 1,000 namespaces"]
fn a_thousand_idle_namespaces_add_at_most_20_mib() {
    const THREADS: usize = 50;
    let (cluster, _) = one_server();
    let address = cluster.plain(0);
    let add = |name: String| expect(&mut add_namespace(address, &name), "SET k v => OK");
    add("first".to_owned());
    let before = cluster.process(0).memory_bytes();
    thread::scope(|scope| {
        for first in 0..THREADS {
            scope.spawn(move || {
                (first..1_000).step_by(THREADS).for_each(|number| add(format!("application-{number}")))
            });
        }
    });
    let added = || cluster.process(0).memory_bytes().saturating_sub(before);
    println!("{} KiB more after the last edit", added() >> 10);
    assert!(comes_true(HANG_GUARD, || added() <= 20 << 20), "{} KiB more stay resident", added() >> 10);
    println!("{} KiB more when idle", added() >> 10);
}
