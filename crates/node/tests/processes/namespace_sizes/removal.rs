//! Flushes, deletes of any size, and listings beside what was deleted (rules R88 to R90).

use super::{Hosting, LIMIT, MAX_BYTES, fill, push_pages, restart};
use crate::harness::{Client, eventually, finish, namespace_client, run, wait_until};
use std::ops::Range;

fn names(keys: Range<usize>) -> String {
    keys.map(|key| format!(" k{key:05}")).collect()
}

fn sorted(client: &mut Client, command: &str) -> String {
    let mut words = Vec::from_iter(client.text(command).split_whitespace().map(|it| format!(" {it}")));
    words.sort();
    words.concat()
}

#[test]
fn a_flush_frees_a_full_namespace_at_once_and_its_disks_later() {
    let (mut hosting, value) = (Hosting::start(), "v".repeat(10_000));
    hosting.limit(MAX_BYTES, "none");
    run(&mut hosting.app, "SELECT 3; SET kept v; SELECT 0");
    push_pages(&mut hosting.app, "queue");
    assert_eq!(fill(&mut hosting.app, 0..120, &value), 100);
    let huge = "v".repeat(MAX_BYTES);
    assert!(run(&mut hosting.app, &format!("MULTI; FLUSHDB; SET k00001 {huge}; EXEC")).contains("OOM "));
    assert_eq!(["DBSIZE", "STRLEN k00001"].map(|it| hosting.app.text(it)), ["101", "10000"]);

    let mut watcher = namespace_client(hosting.cluster.plain(hosting.outsider), "app");
    watcher.say("WATCH k00007");
    hosting.cluster.kill(hosting.owners[0]);
    assert_eq!(run(&mut hosting.app, &format!("MULTI; FLUSHDB; SET k00200 {value}; EXEC")), "OK OK");
    assert_eq!(fill(&mut hosting.app, 201..290, &value), 89);
    assert_eq!(["GET k00001", "LLEN queue", "DBSIZE"].map(|it| hosting.app.text(it)), ["(nil)", "0", "90"]);
    assert_eq!(hosting.used_bytes(), 90 * 10_070 + 69);
    assert_eq!(run(&mut watcher, "MULTI; SET late v; EXEC; EXISTS late"), "0");

    restart(&mut hosting.cluster, &[hosting.owners[0]]);
    let mut returned = namespace_client(hosting.cluster.plain(hosting.owners[0]), "app");
    assert_eq!(
        (returned.text("GET k00002"), sorted(&mut returned, "KEYS *")),
        ("(nil)".into(), names(200..290))
    );
    assert_eq!(run(&mut returned, "FLUSHDB; SET new v; CW.LIST 0").len(), "0 0 new 3 kept".len());
    let server = hosting.cluster.cluster(hosting.outsider).to_string();
    let export = finish(["export", "--namespace", "app", "--server", &server]).out;
    assert!(export.contains("kept") && export.contains("new") && !export.contains("k00"), "{export:.300}");
    wait_until("each owner has deleted the records", || {
        hosting.total("clockwise_namespace_used_bytes") == 3 * (68 + 69)
    });
}

#[test]
fn scripts_and_transactions_go_on_after_their_flush() {
    let Hosting { cluster: _cluster, mut app, .. } = Hosting::start();
    let script = "EVAL redis.call('rpush','queue','x');redis.call('flushdb');redis.call('incr','c');return(redis.call('keys','*')) 1 a";
    for (commands, reply) in [
        (script.to_owned(), "c"),
        (format!("MULTI; INCR b; RPOP queue 0; {script}; MGET a b c; LLEN queue; EXEC"), "6  c (nil) (nil) 1 0"),
        ("MULTI; LPUSH queue x; GET b; FLUSHALL; EVAL return{redis.call('incr','c'),redis.call('dbsize')} 0; DEL a b; EXEC".into(), "401 5 OK 1 1 0"),
    ] {
        app.say("MSET a 5 b 5 c 5");
        push_pages(&mut app, "queue");
        assert_eq!(run(&mut app, &commands), reply);
        assert_eq!(["KEYS *", "DBSIZE", "GET c"].map(|it| app.text(it)), ["c", "1", "1"], "{commands}");
    }
    assert!(app.text("EVAL redis.call('flushall');while(1)do\tend 0").starts_with("ERR"));
    assert_eq!(app.text("GET c"), "1");
}

#[test]
fn a_change_reads_the_real_value_of_a_key_that_it_has_only_tested() {
    let (Hosting { cluster: _cluster, mut app, .. }, value) = (Hosting::start(), "v".repeat(1_000_000));
    (0..16).for_each(|key| assert_eq!(fill(&mut app, key..key + 1, &value), 1));
    let commands = format!(
        "MULTI; EXISTS{}; APPEND k00015 w; EXPIRE k00014 900; SET k00013 {value:.999}; DEL{}; EXEC",
        names(0..16),
        names(0..12)
    );
    assert_eq!(run(&mut app, &commands), "16 1000001 1 OK 12");
    assert!(
        app.text(&format!("MGET{}", names(11..16))) == format!("(nil) {value} {value:.999} {value} {value}w")
    );
    assert!(app.text("INFO memory").contains("used_memory:3001280\r"));
}

#[test]
#[ignore = "long: writes 900 MB"]
fn one_command_deletes_more_than_a_change_may_read() {
    let (mut hosting, value, all) = (Hosting::start(), "v".repeat(1_000_000), names(0..300));
    let script = format!("EVAL return(redis.call('del',unpack(KEYS))) 300{all}");
    for (owner, commands) in
        [format!("UNLINK{all}"), format!("MULTI; DEL{all}; EXEC"), script].iter().enumerate()
    {
        (0..300).for_each(|key| assert_eq!(fill(&mut hosting.app, key..key + 1, &value), 1));
        hosting.cluster.kill(hosting.owners[owner]);
        assert_eq!(run(&mut hosting.app, commands), "300");
        restart(&mut hosting.cluster, &[hosting.owners[owner]]);
        eventually("all owners have the deletes", LIMIT, || {
            hosting.total("clockwise_namespace_used_bytes") == 0
        });
    }
}

#[test]
#[ignore = "long: fills a large slot"]
fn keys_finds_each_match_once_in_a_large_namespace() {
    let Hosting { cluster: _cluster, mut app, .. } = Hosting::start();
    (0..40).for_each(|part| assert_eq!(fill(&mut app, 1_000 * part..1_000 * (part + 1), "v"), 1_000));
    for (pattern, keys) in [
        ("*", 0..40_000),
        ("k1*", 10_000..20_000),
        ("*3999?", 39_990..40_000),
        ("k00007", 7..8),
        ("k\\0000[12]", 1..3),
        ("j*", 0..0),
    ] {
        assert!(sorted(&mut app, &format!("KEYS {pattern}")) == names(keys), "{pattern}");
    }
    assert_eq!(run(&mut app, "FLUSHALL; SET k39999 v EX 900; DBSIZE"), "1");
    assert_eq!(app.text("KEYS *"), "k39999");
}

/// Rule R93.
#[test]
#[ignore = "long: waits for the sweep"]
fn the_sweep_after_a_large_removal_breaks_no_watch() {
    let mut hosting = Hosting::start();
    let members =
        (0..1_500).map(|at| format!(" {at} {at:0width$}", width = if at < 1_200 { 2_000 } else { 1_000 }));
    assert_eq!(hosting.app.text(&format!("ZADD z{}", String::from_iter(members))), "1500");
    assert_eq!(run(&mut hosting.app, "ZREMRANGEBYSCORE z 0 1199; WATCH z"), "OK");
    assert!(hosting.used_bytes() > 500_000);
    eventually("the sweep has corrected the root", LIMIT, || hosting.used_bytes() == 65 + 300 * 1_010);
    assert_eq!(run(&mut hosting.app, "MULTI; ZADD z 1 new; EXEC"), "1");
    assert_eq!(run(&mut hosting.app, "WATCH z; ZADD z 2 new; MULTI; DEL z; EXEC; ZCARD z"), "301");
}
