//! What clients notice while servers join and leave, with figures. These tests need a
//! release build: `docs/performance/figures.md` has the command.
//!
//! Clients send 400 requests a second, and everything that was acknowledged is read at the end through every server.

mod bulk;
mod dcs;
mod figures;
mod load;
mod narrow;
mod outage;

use crate::{
    cluster::{start_new, told},
    harness::{TestCluster, eventually},
};
use bulk::Bulk;
use clockwise_wire::resp::Reply;
use figures::{CALM, Figures, MB};
use load::{Load, Told};
use serde_json::Value;
use std::{net::SocketAddr, thread::sleep, time::Duration};

const FLAGS: [&str; 2] = ["--disk-reserve", "16MiB"];
/// Requests of all clients in a second.
const RATE: u64 = 400;
/// How long the state without changes is measured.
const QUIET: Duration = Duration::from_secs(20);
/// Pause for flushes and merges of the first writes, which are not measured.
const SETTLES: Duration = Duration::from_secs(10);
const MINUTE: Duration = Duration::from_secs(60);

fn addresses(cluster: &TestCluster, servers: &[usize]) -> Vec<SocketAddr> {
    servers.iter().map(|&server| cluster.cluster(server)).collect()
}

/// Reads everything that was acknowledged through each of these servers.
fn check(cluster: &TestCluster, servers: &[usize], told: &Told, bulk: Option<&Bulk>) {
    let mut lost = told.wrong.clone();
    for &server in servers {
        let mut pipe = cluster.pipe(server);
        pipe.call(&[b"CW.SESSION", b"R", b"quorum", b"LEVEL", b"STRICT"]).unwrap();
        let all: Vec<_> = told.values.iter().map(|((_, key), value)| (key, value)).collect();
        // Many at once, because other data centres may be far away.
        for some in all.chunks(64) {
            let reads: Vec<Vec<&[u8]>> =
                some.iter().map(|(key, _)| vec![&b"GET"[..], key.as_bytes()]).collect();
            pipe.send(&reads).unwrap();
            for (key, value) in some {
                match pipe.receive() {
                    Ok(Reply::Bulk(found)) if found == value.as_bytes() => {}
                    other => lost.push(format!("server {server}: {key} = {value:.8}: {other:?}")),
                }
            }
        }
        lost.extend(bulk.iter().flat_map(|bulk| bulk.missing(&mut pipe)));
    }
    assert!(lost.is_empty(), "{} lost:\n{}", lost.len(), lost[..lost.len().min(20)].join("\n"));
    println!("nothing lost: {} keys of the clients, each read through {servers:?}", told.values.len());
}

/// Three servers with so many keys and clients, after a while without changes. That time is the first window.
fn quiet(keys: usize) -> (TestCluster, Bulk, Load, Vec<(String, Duration, Duration)>) {
    let cluster = TestCluster::ready(3, &FLAGS);
    let bulk = Bulk::write(&cluster, keys, 1_000);
    sleep(SETTLES);
    let load = Load::start(addresses(&cluster, &[0, 1, 2]), RATE);
    sleep(Duration::from_secs(5) + QUIET);
    let window = no_change(&load);
    (cluster, bulk, load, vec![window])
}

/// The last seconds, in which nothing has changed.
fn no_change(load: &Load) -> (String, Duration, Duration) {
    (CALM.to_owned(), load.now() - QUIET, load.now())
}

/// Makes a change and waits for its end. Returns when it began and ended.
fn change(cluster: &TestCluster, load: &Load, arguments: &[&str]) -> (Duration, Duration, Value) {
    let began = load.now();
    let plan = told(cluster, 0, &[&["plan"][..], arguments, &["--commit", "--wait"]].concat());
    assert_eq!(plan["complete"], true, "{plan}");
    (began, load.now(), plan)
}

/// Prints how many keys the servers have, next to what the plan said.
fn compare(cluster: &TestCluster, servers: &[usize], plan: &Value, keys: f64) {
    let mut all = 0.0;
    for &server in servers {
        let member = format!("s{}", server + 1);
        let members = plan["members"].as_array().expect("a plan has members");
        let planned = members.iter().find(|it| it["member"] == *member).expect("it is a member");
        let (share, has) =
            (planned["share"]["after"].as_f64().unwrap(), cluster.metric(server, "clockwise_live_keys"));
        let wanted = share * 3.0 * keys;
        println!("  {member} has {has} keys, {:+.1} % of the plan", 100.0 * (has / wanted - 1.0));
        assert!((has / wanted - 1.0).abs() < 0.03, "{member} has {has} keys instead of {wanted}");
        all += has;
    }
    println!("  all together {:.3} times the data", all / keys);
}

#[test]
#[ignore = "a measurement of five minutes: docs/performance/figures.md"]
fn by_hand_a_cluster_grows_and_shrinks_under_load() {
    let (mut cluster, bulk, load, mut windows) = quiet(200_000);
    for server in 3..5 {
        let new = start_new(&mut cluster, &[]);
        let before = cluster.metric(server, "clockwise_peer_bytes_in_total");
        let (began, ended, plan) = change(&cluster, &load, &["--add", &new]);
        let received = cluster.metric(server, "clockwise_peer_bytes_in_total") - before;
        let keeps = cluster.metric(server, "clockwise_live_keys") * bulk.record_bytes();
        println!(
            "{server} to {} servers in {:.1} s: it received {:.1} MB, {:.2} times what it keeps",
            server + 1,
            (ended - began).as_secs_f64(),
            received / MB,
            received / keeps
        );
        assert!(ended - began < 2 * MINUTE, "the join takes {:?}", ended - began);
        assert!(received < 1.25 * keeps, "it received {received} bytes and keeps {keeps}");
        load.use_servers(addresses(&cluster, &(0..=server).collect::<Vec<_>>()));
        windows.push((format!("{server} to {} servers", server + 1), began, ended));
        sleep(MINUTE);
        windows.push(no_change(&load));
        let keys = bulk.keys() as f64 + load.keys(&mut cluster.pipe(0));
        compare(&cluster, &(0..=server).collect::<Vec<_>>(), &plan, keys);
    }
    load.use_servers(addresses(&cluster, &[0, 2, 4]));
    let (began, ended, plan) = change(&cluster, &load, &["--remove", "s2", "--remove", "s4"]);
    println!("5 to 3 servers in {:.1} s", (ended - began).as_secs_f64());
    windows.push(("5 to 3 servers".to_owned(), began, ended));
    sleep(MINUTE);
    let keys = bulk.keys() as f64 + load.keys(&mut cluster.pipe(0));
    compare(&cluster, &[0, 2, 4], &plan, keys);
    let told = load.finish();
    Figures::print_all(&told.samples, &windows);
    check(&cluster, &[0, 2, 4], &told, Some(&bulk));
}

/// How far the present change has come, in percent of the slots that are copied.
fn percent(cluster: &TestCluster) -> u64 {
    let status = told(cluster, 0, &["status"]);
    let count = |name: &str| status[name].as_u64().unwrap_or(0);
    if status["stage"] == "copy" { 100 * count("slots_copied") / count("slots").max(1) } else { 100 }
}

#[test]
#[ignore = "long: two minutes of joins"]
fn soak_a_join_survives_the_death_of_any_server() {
    for (at, victim) in [(10, 0), (90, 3)] {
        let mut cluster = TestCluster::ready(3, &FLAGS);
        let bulk = Bulk::write(&cluster, 50_000, 1_000);
        let load = Load::start(addresses(&cluster, &[0, 1, 2]), RATE);
        sleep(Duration::from_secs(3));
        let new = start_new(&mut cluster, &[]);
        let by = usize::from(victim == 0);
        told(&cluster, by, &["plan", "--add", &new, "--commit"]);
        eventually("a part is copied", Duration::from_secs(60), || percent(&cluster) >= at);
        let received = cluster.metric(3, "clockwise_peer_bytes_in_total");
        let killed = load.now();
        cluster.kill(victim);
        sleep(Duration::from_secs(5));
        cluster.start(victim, &[]);
        cluster.wait_until_it_answers(victim);
        eventually("the join is complete", Duration::from_secs(120), || {
            let status = told(&cluster, by, &["status"]);
            status["stage"] == "stable" && status["epoch"] == 4
        });
        let ended = load.now();
        let keeps = cluster.metric(3, "clockwise_live_keys") * bulk.record_bytes();
        let after = cluster.metric(3, "clockwise_peer_bytes_in_total");
        let all = if victim == 3 { received + after } else { after };
        println!(
            "s{} killed at {at} %: complete {:.1} s later; the new server received {:.2} times what it keeps",
            victim + 1,
            (ended - killed).as_secs_f64(),
            all / keeps
        );
        let told = load.finish();
        // Requests through the killed server itself are repeated elsewhere.
        Figures::print_all(
            &told.samples,
            &[
                ("before".to_owned(), Duration::ZERO, killed),
                ("from the kill to the end".to_owned(), killed, ended),
            ],
        );
        check(&cluster, &[0, 1, 2, 3], &told, Some(&bulk));
    }
}
