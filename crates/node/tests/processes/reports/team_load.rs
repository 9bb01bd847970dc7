//! Finding the namespace and the key that load a cluster.

use super::{access::add_user, *};
use crate::harness::{Client, add_namespace, ok, wait_until};
use clockwise_policy::Role;
use serde_json::json;

/// Sends the commands so many times in one pipeline.
fn pipeline(client: &mut Client, commands: &str, times: usize) {
    let lines = Vec::from_iter((0..times).flat_map(|_| commands.split("; ").map(str::to_owned)));
    client.texts(&lines);
}

fn printed(cluster: &TestCluster, line: &str) -> Value {
    cluster.operate(0, &format!("{line} --json")).json()
}

#[test]
fn hot_keys_count_each_key_of_each_pipelined_command() {
    let cluster = TestCluster::ready(1, &[&FLAGS[..], &["--durability", "periodic"]].concat());
    let mut round = 0;
    for (mut client, query) in
        [(add_namespace(cluster.plain(0), "app"), "&namespace=app"), (Client::connect(cluster.plain(0)), "")]
    {
        for (commands, field) in [
            ("INCR #", "writes_per_second"),
            ("MGET {#}a #", "reads_per_second"),
            ("MULTI; INCR {#}a; INCR #; EXEC", "writes_per_second"),
        ] {
            // A burst counts for a tenth of its size. A busy machine may need another try, with a new key.
            let burst = || {
                round += 1;
                pipeline(&mut client, &commands.replace('#', &format!("k{round}")), 1_000);
                send(cluster.http(0), &format!("GET /v1/keys/hot?match=k{round}{query}"), &[])
            };
            until(burst, |it| {
                it["keys"][0][field].as_f64().is_some_and(|rate| (60.0..140.0).contains(&rate))
            });
        }
    }
}

#[test]
fn reports_about_keys_cover_namespaces_or_name_them() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let [mut busy, mut large] = ["busy", "large"].map(|name| add_namespace(cluster.plain(0), name));
    assert_eq!([large.say("SET k 1234567890"), cluster.call_when_able(0, &["SET", "k", "1"])], [ok(), ok()]);
    for line in ["keys --hot", "keys --largest"] {
        assert!(cluster.operate(0, line).out.contains("namespaces left out: busy, large."), "{line}");
    }
    let all = printed(&cluster, "keys --largest --all-namespaces");
    assert!(
        column(&all["keys"], "namespace") == json!(["large", null]) && all["namespaces_left_out"].is_null(),
        "{all}"
    );
    wait_until("the hot key is found", || {
        pipeline(&mut busy, "INCR counter", 300);
        cluster.operate(0, "keys --hot --all-namespaces").out.contains("counter in namespace busy")
    });
}

#[test]
#[ignore = "long: loads three servers for some seconds"]
fn a_monitor_finds_the_namespace_whose_few_commands_cost_most() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &FLAGS);
    let [mut chatty, _idle, mut listing, mut scripts] =
        ["chatty", "idle", "listing", "scripts"].map(|name| add_namespace(cluster.plain(0), name));
    for part in 0..40 {
        assert_eq!(
            listing.say(&format!("MSET{}", String::from_iter((0..500).map(|at| format!(" k{part}:{at} v"))))),
            ok()
        );
    }
    add_user(&cluster, "monitor", &Role::Monitor.rules(&[""; 0]));
    let file = cluster.folder.path().join("monitor");
    std::fs::write(&file, "monitor-password").unwrap();
    let line = format!("namespace list --user monitor --password-file {}", file.display());
    let (began, mut listed) = (std::time::Instant::now(), Value::Null);
    wait_until("the CPU time tells the namespaces apart", || {
        pipeline(&mut chatty, "GET k; NOSUCHCOMMAND", 5);
        listing.say("KEYS *none");
        assert_eq!(scripts.text("EVAL for\ti=1,1e6\tdo\tend\treturn(redis.call('set','k',1)) 1 k"), "OK");
        listed = printed(&cluster, &line);
        let [chatty, idle, listing, scripts] =
            [0, 1, 2, 3].map(|at| listed[at]["cpu_cores"].as_f64().unwrap_or(0.0));
        println!("{chatty} {idle} {listing} {scripts}");
        // By then the writes above have left the rates.
        began.elapsed().as_secs() > 7 && chatty > 2.0 * idle && listing.min(scripts) > 2.0 * chatty
    });
    assert!(listed[0]["errors_per_s"].as_f64() > Some(0.0) && listed[3]["errors"] == 0, "{listed}");
    assert_eq!(listed[0]["users"], json!([]));
    let cpu_s = |name| (0..3).map(|server| cluster.metric(server, name)).sum::<f64>();
    let (of_namespaces, all) =
        (cpu_s("clockwise_namespace_cpu_seconds_total"), cpu_s("process_cpu_seconds_total"));
    assert!((all / 4.0..all).contains(&of_namespaces), "{of_namespaces} of {all}");

    let proposer = listed[3]["proposer"].as_str().unwrap();
    let server = proposer[1..].parse::<usize>().unwrap() - 1;
    cluster.kill(server);
    let ask = || send(cluster.http((server + 1) % 3), "GET /v1/namespaces", &[]);
    until(ask, |it| it["namespaces"][3]["proposer"].as_str().is_some_and(|next| next != proposer));
}
