//! A slot with many keys: a `SCAN` call, a write and the repair of one key cost at most twice as much as with a tenth of the keys, and a new
//! server takes the slot while clients use it. `CLOCKWISE_TEST_SLOT_KEYS` sets the size.

use crate::{
    cluster::{start_new, told},
    harness::{Client, TestCluster, eventually, ok},
};
use std::{
    collections::BTreeSet,
    fs,
    ops::Range,
    thread,
    time::{Duration, Instant},
};

const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--durability", "periodic"];
const LIMIT: Duration = Duration::from_secs(300);
/// Longer than anti-entropy needs to compare all cells.
const REPAIR_TIME: Duration = Duration::from_secs(8);

/// The CPU time of all running servers so far, in microseconds.
fn cpu_us(cluster: &TestCluster) -> f64 {
    let threads = cluster
        .servers
        .iter()
        .flatten()
        .flat_map(|it| fs::read_dir(format!("/proc/{}/task", it.pid())).unwrap());
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("schedstat")).ok());
    stats.map(|stat| stat.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e3).sum()
}

fn cpu_us_of(cluster: &TestCluster, work: impl FnOnce()) -> f64 {
    let before = cpu_us(cluster);
    work();
    cpu_us(cluster) - before
}

fn exchanged(cluster: &TestCluster, servers: Range<usize>, number: &str) -> f64 {
    servers.map(|server| cluster.metric_with(server, "clockwise_exchange{", number)).sum()
}

/// Waits until recounts and merges have ended.
fn settle(cluster: &TestCluster) {
    let pause = || thread::sleep(Duration::from_secs(2));
    eventually("the servers are idle", LIMIT, || cpu_us_of(cluster, pause) < 100_000.0);
}

fn load(cluster: &TestCluster, keys: Range<usize>) {
    let mut client = Client::connect(cluster.plain(0));
    for first in keys.clone().step_by(1_000) {
        let sets: Vec<_> =
            (first..keys.end.min(first + 1_000)).map(|key| format!("SET {{app}}:{key} 0")).collect();
        client.send(&sets);
        sets.iter().for_each(|set| assert_eq!(client.reply(), ok(), "{set}"));
    }
    settle(cluster);
}

/// One call, which advances the cursor.
fn scan(client: &mut Client, cursor: &mut String, count: usize) -> Vec<String> {
    let (next, keys) = client.scan_page(cursor, &format!("MATCH {{app}}:* COUNT {count}"));
    *cursor = next;
    keys
}

fn costs(cluster: &mut TestCluster, keys: usize) -> [(&'static str, f64); 4] {
    let (mut client, mut cursor) = (Client::connect(cluster.plain(0)), "0".to_owned());
    // The first call sorts the memtables and starts their flush. That cost depends on the recent writes, and not on the slot.
    let first = cpu_us_of(cluster, || drop(scan(&mut client, &mut cursor, 100)));
    println!("{keys} keys: the first SCAN after loading takes {first:.0} µs of CPU");
    settle(cluster);
    let scans = cpu_us_of(cluster, || {
        (0..150).for_each(|_| assert!(scan(&mut client, &mut cursor, 100).len() >= 100))
    });
    let mut set = |key: usize| assert_eq!(client.say(&format!("SET {{app}}:{} 1", key * 7_919 % keys)), ok());
    let writes = cpu_us_of(cluster, || (0..10_000).for_each(&mut set));
    // A stop flushes these writes, and a merge may follow. Neither is a part of the repair.
    cluster.stop(2);
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    settle(cluster);
    let listed = exchanged(cluster, 0..2, "keys_listed");
    cluster.stop(2);
    set(1);
    // The restart is not part of the repair, so the others do not answer until it is over.
    (0..2).for_each(|server| cluster.process(server).signal("-STOP"));
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    let repair = cpu_us_of(cluster, || {
        (0..2).for_each(|server| cluster.process(server).signal("-CONT"));
        thread::sleep(REPAIR_TIME);
        eventually("the key is repaired", LIMIT, || exchanged(cluster, 2..3, "records_fetched") > 0.0);
    });
    let all_listed = exchanged(cluster, 0..3, "keys_listed") - listed;
    assert!(all_listed < 2_000.0, "{all_listed} keys are listed for one");
    [
        ("CPU µs of SCAN with COUNT 100", scans / 150.0),
        ("CPU µs of SET", writes / 10_000.0),
        ("CPU µs in the 8 s with a repair", repair),
        ("keys listed for the repair", exchanged(cluster, 2..3, "keys_listed")),
    ]
}

/// Replaces a server, so that the new one must take the slot. No request may fail.
fn replace_under_load(cluster: &mut TestCluster, keys: usize) {
    let new = start_new(cluster, &[]);
    let (mut client, mut cursor) = (Client::connect(cluster.plain(0)), "0".to_owned());
    let (began, mut rounds) = (Instant::now(), 0);
    thread::scope(|scope| {
        let change = scope
            .spawn(|| told(cluster, 0, &["plan", "--add", &new, "--remove", "s3", "--commit", "--wait"]));
        while !change.is_finished() {
            rounds += 1;
            let key = rounds * 7_919 % keys;
            assert_eq!(client.say(&format!("SET {{app}}:{key} {rounds}")), ok());
            assert_eq!(client.text(&format!("GET {{app}}:{key}")), rounds.to_string());
            assert_eq!(client.text("INCR {app}rounds"), rounds.to_string());
            assert_eq!(client.say(&format!("MSET {{app}}a{rounds} 1 {{app}}b{rounds} 1")), ok());
            assert_eq!(client.text(&format!("DEL {{app}}a{rounds} {{app}}b{rounds}")), "2");
            scan(&mut client, &mut cursor, 10);
            thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(change.join().unwrap()["complete"], true);
    });
    println!("a new server has the slot after {:.0?} and {} requests", began.elapsed(), 6 * rounds);
    eventually("it has all keys", LIMIT, || cluster.metric(3, "clockwise_live_keys") == keys as f64 + 1.0);
}

#[test]
#[ignore = "long: a minute, with no other test beside it"]
fn timed_costs_do_not_grow_with_a_slot_and_a_new_server_takes_it() {
    let keys = std::env::var("CLOCKWISE_TEST_SLOT_KEYS").map_or(240_000, |keys| keys.parse().unwrap());
    let mut cluster = TestCluster::ready(3, &FLAGS);
    load(&cluster, 0..keys / 10);
    let few = costs(&mut cluster, keys / 10);
    load(&cluster, keys / 10..keys);
    let many = costs(&mut cluster, keys);
    println!("{} keys: {few:.0?}\n{keys} keys: {many:.0?}", keys / 10);
    few.iter().zip(many).for_each(|((what, few), (_, many))| assert!(many <= 2.0 * few, "{what}"));
    replace_under_load(&mut cluster, keys);

    let mut clients = [0, 1, 3].map(|server| Client::connect(cluster.plain(server)));
    let (mut cursor, mut seen, began) = ("0".to_owned(), vec![false; keys], Instant::now());
    for call in 0.. {
        for key in scan(&mut clients[call % 3], &mut cursor, 1_000) {
            seen[key["{app}:".len()..].parse::<usize>().unwrap()] = true;
        }
        if cursor == "0" {
            break;
        }
    }
    println!("a whole scan takes {:.0?}", began.elapsed());
    assert_eq!(seen.iter().position(|seen| !seen), None);
    let random: BTreeSet<String> = (0..400).map(|_| clients[0].text("RANDOMKEY")).collect();
    assert!(random.len() > 350, "RANDOMKEY chooses among {} keys", random.len());
}
