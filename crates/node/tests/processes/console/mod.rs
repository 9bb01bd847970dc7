//! The console: its files, and its pages in Chromium against real servers.

mod browser;
mod files;
mod fronts;
mod names;
mod outages;
mod time_left;
mod unfit;

use super::harness::{
    Pipe, TestCluster, add_namespace, eventually, finish, lock_interfaces, namespace_password, ok,
};
use browser::Browser;
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::{thread, time::Duration};

/// Part of every name that a user can choose. It has no space, which names of users and clients cannot have.
const MARKUP: &str = r#"<b/id="injected">'&amp;</b><img/src=x>"#;
/// The name of the hot key. A shell that got it without quotes would run commands.
const HOT_KEY: &str = "-$(echo a) `echo b` it's <script>alert(1)</script>";
const ROLES: [&str; 5] = ["read", "write", "monitor", "backup", "admin"];
const PASSWORD: &str = "pass:wörd of the test";
const FLAGS: [&str; 4] = ["--durability", "periodic", "--timeout-ms", "10000"];
const PATIENCE: Duration = Duration::from_secs(60);

/// One cluster and one browser for all steps, because their starts cost most. `steps.js` has the checks.
#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn the_console_shows_a_cluster_through_a_failure_and_a_join() {
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::planned(5, 1, &FLAGS);
    let facts = json!({
        "markup": MARKUP, "hotKey": HOT_KEY, "password": PASSWORD,
    });
    let test = "the_console_shows_a_cluster_through_a_failure_and_a_join";
    let Some(mut browser) = browse(test, &cluster, facts) else { return };

    cluster.servers.truncate(4);
    cluster.start(0, &["--rack", MARKUP, "--slowlog-log-slower-than", "0", "--slowlog-max-len", "8"]);
    cluster.wait_until_it_answers(0);
    browser.step("beforeInit");
    (1..4).for_each(|server| cluster.start(server, &["--rack", &format!("rack{server}")]));
    cluster.init();
    write_keys(&cluster);
    let mut client = cluster.pipe(0);
    assert_eq!(client.call(&[b"CLIENT", b"SETNAME", MARKUP.as_bytes()]).unwrap(), ok());
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", MARKUP, "off", &format!("~{MARKUP}")]), ok());

    browser.step("allWell");
    with_hot_key(&mut client, || browser.step("hotKey"));
    browser.step("phone");
    browser.step("keys");
    let mut tenant = add_namespace(cluster.plain(0), "app");
    assert_eq!(tenant.text(&format!("XADD {MARKUP} 1-1 {MARKUP} {MARKUP}")), "1-1");
    assert_eq!(tenant.say(&format!("XGROUP CREATE {MARKUP} {MARKUP} 0")), ok());
    browser.step("namespaces");
    browser.step("keyboard");
    browser.step("endlessScan");
    browser.step("outdated");

    cluster.kill(2);
    eventually("hints for the killed server", PATIENCE, || {
        (0..20).for_each(|key| drop(cluster.call(0, &["SET", &format!("late:{key}"), "value"])));
        let holds =
            |server| status(&cluster, server)["hints"].as_array().is_some_and(|hints| !hints.is_empty());
        [0, 1, 3].into_iter().any(holds)
    });
    browser.step("serverDown");
    cluster.start(2, &[]);
    browser.step("hintsDrained");

    join(&mut cluster, &mut browser);

    add_users(&cluster);
    browser.step("logins");
    cluster.kill(0);
    browser.step("ownServerDown");
    cluster.start(0, &[]);
    browser.step("ownServerBack");
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn the_console_shows_prefixes_pages_and_json() {
    let _interfaces = lock_interfaces();
    let cluster = TestCluster::ready(1, &FLAGS);
    let facts = json!({ "markup": MARKUP });
    let test = "the_console_shows_prefixes_pages_and_json";
    let Some(mut browser) = browse(test, &cluster, facts) else { return };
    let mut tenant = add_namespace(cluster.plain(0), "app");
    let call = |words: &[&str]| assert!(!matches!(cluster.call_when_able(0, words), Reply::Error(_)));
    (0..20).for_each(|at| call(&["SET", &format!("user:{at}:name"), "Grace"]));
    (0..10).for_each(|at| call(&["SETEX", &format!("user:{at}:session"), "9999", "token"]));
    call(&["SET", &format!("{MARKUP}:{MARKUP}:k"), "v"]);
    assert_eq!(cluster.pipe(0).call(&[b"SET", b"\xff:k", b"v"]).unwrap(), ok());
    let note = json!(format!("{MARKUP}, {{a:  [\\"));
    call(&[
        "SET",
        "order",
        &format!("{{\"id\":12345678901234567890,\"id\":1.10,\r\n\"1\":[1e999,{{ }}],\"note\":{note}}}"),
    ]);
    call(&["GET", "order"]);
    call(&["GET", "missing"]);
    let items: Vec<_> = (0..600).map(|at| format!("{at}{MARKUP}{}", "x".repeat(2_000))).collect();
    call(&Vec::from_iter(["RPUSH", "queue:[1]*"].into_iter().chain(items.iter().map(String::as_str))));
    for at in 1..=60 {
        call(&["HSET", "profile:1", &format!("{at}{MARKUP}"), MARKUP]);
        tenant.say(&format!(r#"XADD jobs/mail 1-{at} {MARKUP} {MARKUP} job {{"n":{at}}}"#));
    }
    assert_eq!(tenant.say(&format!("XGROUP CREATE jobs/mail {MARKUP} 0")), ok());
    tenant.say(&format!("XREADGROUP GROUP {MARKUP} worker COUNT 2 STREAMS jobs/mail >"));
    ["prefixes", "pages", "json", "cache"].into_iter().for_each(|step| browser.step(step));
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn a_team_sees_its_own_keys_and_figures_and_a_monitor_all_figures() {
    let _interfaces = lock_interfaces();
    let cluster = TestCluster::ready(1, &FLAGS);
    let facts = json!({
        "markup": MARKUP, "hotKey": HOT_KEY, "password": PASSWORD,
        "teamPassword": namespace_password("shop"),
    });
    let test = "a_team_sees_its_own_keys_and_figures_and_a_monitor_all_figures";
    let Some(mut browser) = browse(test, &cluster, facts) else { return };
    for name in ["shop", "foreign"] {
        assert_eq!(
            add_namespace(cluster.plain(0), name).text(&format!("HSET {name}:1 {name} {MARKUP}")),
            "1"
        );
    }
    assert_eq!(cluster.call_when_able(0, &["SET", "foreign:sharded", "v"]), ok());
    operate(&cluster, &["namespace", "set", "shop", "--max-size", "100"]);
    let mut client = cluster.pipe(0);
    assert_eq!(client.call(&[b"AUTH", namespace_password("shop").as_bytes()]).unwrap(), ok());
    add_users(&cluster);
    browser.step("allTeams");
    with_hot_key(&mut client, || browser.step("ownTeam"));
    browser.finish();
}

/// A browser for the console of the first server. `None` if a tool is missing.
fn browse(test: &str, cluster: &TestCluster, mut facts: Value) -> Option<Browser> {
    facts["url"] = format!("http://{}", cluster.http(0)).into();
    Browser::start(test, cluster.folder.path(), &facts)
}

fn status(cluster: &TestCluster, server: usize) -> Value {
    cluster.json(server, &["CW.STATUS"])
}

/// Runs a command of `clockwise` on the first server, again while the cluster cannot take it.
fn operate(cluster: &TestCluster, words: &[&str]) {
    let server = cluster.cluster(0).to_string();
    eventually(&words.join(" "), PATIENCE, || {
        let done = finish(words.iter().copied().chain(["--server", &server]));
        println!("{done:?}");
        done.code == Some(0)
    });
}

fn write_keys(cluster: &TestCluster) {
    let set = |key: &str, value: &str| assert_eq!(cluster.call_when_able(0, &["SET", key, value]), ok());
    // A search waits for the user after 50 to 99 keys.
    (0..100).for_each(|key| set(&format!("cart:{key}"), "milk"));
    set(HOT_KEY, "hot");
    set(&"long".repeat(200), &"x".repeat(100_000));
    set("line\nbreak\u{202e}", "value");
    assert_eq!(cluster.pipe(0).call(&[b"SET", b"bytes:\xff\x00", b"\xfe\x01"]).unwrap(), ok());
    let long: Vec<&str> = ["RPUSH", "list"].into_iter().chain(["item"; 1_000]).collect();
    for words in [
        &["HSET", "hash", MARKUP, MARKUP, "__proto__", "\u{202e}"][..],
        &["ZADD", "zset", "inf", "\0"],
        &long,
    ] {
        assert!(matches!(cluster.call_when_able(0, words), Reply::Integer(_)));
    }
    write_siblings(cluster, &format!("conflict:{MARKUP}"), MARKUP);
}

/// Two writes with the context of a missing key are concurrent.
fn write_siblings(cluster: &TestCluster, key: &str, suffix: &str) {
    let read = finish(["get", key, "--json", "--server", &cluster.cluster(0).to_string()]).json();
    for value in ["first", "second"] {
        let context = format!("--context={}", read["context"].as_str().unwrap());
        operate(cluster, &["put", key, &format!("{value} {suffix}"), &context]);
    }
}

/// Reads the hot key again and again while `work` runs.
fn with_hot_key(client: &mut Pipe, work: impl FnOnce() + Send) {
    with_load(client, &[b"GET", HOT_KEY.as_bytes()], work);
}

/// Sends a command again and again while `work` runs.
fn with_load(client: &mut Pipe, command: &[&[u8]], work: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let worker = scope.spawn(work);
        let commands = vec![command.to_vec(); 64];
        while !worker.is_finished() {
            client.send(&commands).unwrap();
            commands.iter().for_each(|_| drop(client.receive().unwrap()));
            thread::sleep(Duration::from_millis(200));
        }
    });
}

/// Adds a fifth server. The copying is paused, so that the change lasts until the browser resumes it.
fn join(cluster: &mut TestCluster, browser: &mut Browser) {
    cluster.servers.push(None);
    cluster.start(4, &["--rack", "rack4"]);
    cluster.wait_until_it_answers(4);
    operate(cluster, &["cluster", "pause"]);
    operate(cluster, &["cluster", "plan", "--add", &cluster.cluster(4).to_string(), "--commit"]);
    browser.step("joining");
    browser.step("joined");
}

/// Adds a user for each role, named after it, and switches `default` off.
fn add_users(cluster: &TestCluster) {
    let file = cluster.folder.path().join("password");
    std::fs::write(&file, PASSWORD).unwrap();
    for role in ROLES {
        let keys: &[&str] = if role == "write" { &["--keys", "cart:1*"] } else { &[] };
        let add =
            ["user", "add", role, "--role", role, "--replace", "--new-password-file", file.to_str().unwrap()];
        operate(cluster, &[&add, keys].concat());
    }
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", "off"]), ok());
}
