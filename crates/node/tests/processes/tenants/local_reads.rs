//! `--reads local`: the proposer answers reads alone, under a lease (rule R115).

use super::expect;
use crate::{
    chaos::Proxy,
    harness::{
        Client, FRONT, TestCluster, add_namespace, namespace_client, ok, pipeline, run, setting, text,
        wait_until,
    },
};
use clockwise_admin::view::{NamespaceView, StatusView};
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

fn with_local_reads(cluster: &TestCluster) {
    add_namespace(cluster.plain(0), "app");
    cluster.wait_until_all_meet();
    cluster.operate(0, "namespace set app --reads local").assert_ok();
}

/// The local reads of a server so far, and the others.
fn reads(cluster: &TestCluster, server: usize) -> [f64; 2] {
    ["local", "quorum"].map(|kind| cluster.metric(server, &format!("clockwise_namespace_reads_{kind}_total")))
}

/// Waits until a server reads alone. Returns its number, and a client of it.
fn holder(cluster: &TestCluster) -> (usize, Client) {
    let mut found = None;
    wait_until("a server holds the lease", || {
        let listed: Vec<NamespaceView> = cluster.json(0, &["CW.NAMESPACE", "LIST"]);
        let Some(proposer) = &listed[0].proposer else { return false };
        let is_proposer = |server: &usize| {
            let status: StatusView = cluster.json(*server, &["CW.STATUS"]);
            status.members.iter().any(|it| it.member == *proposer && it.node == status.identity.node)
        };
        let server = cluster.running().into_iter().find(is_proposer).unwrap();
        let mut client = namespace_client(cluster.plain(server), "app");
        let has_lease = is_local(cluster, server, || drop(client.text("GET k")));
        found = Some((server, client));
        has_lease
    });
    found.unwrap()
}

fn is_local(cluster: &TestCluster, server: usize, read: impl FnOnce()) -> bool {
    kinds_of(cluster, server, read) == [true, false]
}

/// Whether some of these reads were local, and whether some were not.
fn kinds_of(cluster: &TestCluster, server: usize, read: impl FnOnce()) -> [bool; 2] {
    let [local, quorum] = reads(cluster, server);
    read();
    // Shards publish their counters with a tick.
    let mut after = [local, quorum];
    wait_until("the read is counted", || {
        after = reads(cluster, server);
        after != [local, quorum]
    });
    [after[0] > local, after[1] > quorum]
}

#[test]
fn each_kind_of_read_is_local_and_no_transaction_is() {
    let cluster = TestCluster::ready_sharded(3, 2, &[]);
    with_local_reads(&cluster);
    assert!(cluster.operate(1, "namespace list").assert_ok().ends_with("app: reads are local\n"));
    let (server, mut client) = holder(&cluster);
    expect(&mut client, "SET k v => OK; HSET h f 1 => 1; SADD s a => 1; SADD t a => 1");
    for (commands, replies) in [
        ("GET k; GET none; GET k", "v; (nil); v"),
        ("HGETALL h", "f 1"),
        ("MGET k none", "v (nil)"),
        ("EXISTS k h", "2"),
        ("SINTER s t", "a"),
        ("EVAL_RO return(redis.call('get',KEYS[1])) 1 k", "v"),
    ] {
        // A busy machine may delay a renewal.
        wait_until(commands, || {
            is_local(&cluster, server, || assert_eq!(pipeline(&mut client, commands).join("; "), replies))
        });
    }
    for commands in [
        "MULTI; GET k; EXEC",
        "MULTI; MGET k h; EXEC",
        "WATCH k; GET k; UNWATCH",
        "WATCH k; GET k; HGET h f; UNWATCH",
        "CW.SESSION LEVEL STRICT; GET k; MGET k h",
    ] {
        wait_until("the lease is back", || is_local(&cluster, server, || drop(client.text("GET k"))));
        assert_eq!(
            kinds_of(&cluster, server, || drop(run(&mut client, commands))),
            [false, true],
            "{commands}"
        );
    }
    cluster.operate(0, "namespace set app --reads quorum").assert_ok();
    let mut client = namespace_client(cluster.plain(server), "app");
    wait_until("reads need two owners", || !is_local(&cluster, server, || drop(client.text("GET k"))));
}

#[test]
fn the_list_says_why_reads_are_not_local() {
    let cluster = TestCluster::ready(1, &[]);
    cluster.operate(0, "namespace add app --reads LOCAL").assert_ok();
    let why = "app: reads are not local at present, because it does not have three owners";
    wait_until(why, || cluster.operate(0, "namespace list").out.contains(why));
    assert_eq!(cluster.operate(0, "namespace list --json").json()[0]["reads"], "local");
    let unknown = "'near' is no mode of reads: take quorum or local";
    cluster.operate(0, "namespace set app --reads near").assert_err(2, unknown);
    assert_eq!(
        text(&cluster.call(0, &["CW.NAMESPACE", "SET", "app", "READS", "near"])),
        format!("ERR {unknown}")
    );
}

#[test]
fn tracking_and_lru_see_local_reads() {
    let cluster = TestCluster::ready(3, &["--disk-reserve", "16MiB", "--durability", "periodic"]);
    with_local_reads(&cluster);
    let limit = ["CW.NAMESPACE", "SET", "app", "MAXBYTES", "1048576", "EVICTION", "allkeys-lru"];
    assert_eq!(cluster.call_when_able(0, &limit), ok());
    let (server, mut client) = holder(&cluster);
    let mut caching = namespace_client(cluster.plain(server), "app");
    caching.say("HELLO 3");
    expect(&mut caching, "CLIENT TRACKING ON => OK");
    wait_until("a tracked read is local", || is_local(&cluster, server, || drop(caching.text("GET cached"))));
    expect(&mut client, "SET cached new => OK");
    assert!(matches!(caching.reply(), Reply::Push(parts) if text(&parts[1]) == "cached"));

    expect(&mut client, "SET read 1 => OK; HSET hash f 1 => 1; SET unread 1 => OK");
    let ([local, _], value) = (reads(&cluster, server), "v".repeat(10_000));
    for first in (0..300).step_by(20) {
        client.texts(&Vec::from_iter((first..first + 20).map(|key| format!("SET k{key} {value}"))));
        expect(&mut client, "GET read => 1; HGET hash f => 1");
    }
    expect(&mut client, "EXISTS read hash => 2; EXISTS unread => 0");
    wait_until("the reads are counted", || reads(&cluster, server)[0] > local);
}

#[test]
#[ignore = "long: leases must be renewed in time"]
fn timed_reads_stay_local_beside_writes_and_expiries() {
    let cluster = TestCluster::ready(3, &[]);
    with_local_reads(&cluster);
    let (server, _) = holder(&cluster);
    let (before, end) = (reads(&cluster, server), Instant::now() + Duration::from_secs(5));
    std::thread::scope(|scope| {
        for seed in 0..8 {
            let (mut client, mut rng) =
                (namespace_client(cluster.plain(server), "app"), fastrand::Rng::with_seed(seed));
            scope.spawn(move || {
                while Instant::now() < end {
                    let key = rng.u32(..2_000);
                    let reply = client.text(&match rng.u32(..40) {
                        0 => format!("SET k{key} v"),
                        1 => format!("SET k{key} v PX {}", rng.u32(1..2_000)),
                        _ => format!("GET k{key}"),
                    });
                    assert!(["OK", "v", "(nil)"].contains(&&*reply), "{reply}");
                }
            });
        }
    });
    let [local, quorum] = [0, 1].map(|kind| reads(&cluster, server)[kind] - before[kind]);
    println!("{local} local reads, {quorum} others");
    assert!(local >= 0.95 * (local + quorum));
}

/// In each round, another server writes while the holder is stopped or cut off. The holder then gets a read.
#[test]
#[ignore = "long: 20 failovers, or CLOCKWISE_TEST_ROUNDS"]
fn timed_a_holder_that_was_stopped_or_cut_off_reads_nothing_stale() {
    let mut cluster = TestCluster::planned(3, 1, &["--advertise-host", FRONT]);
    let proxy = Proxy::start(&cluster, 0).unwrap();
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    cluster.wait_until_ready();
    with_local_reads(&cluster);
    let mut pauses = Vec::new();
    for round in 0..setting("CLOCKWISE_TEST_ROUNDS", 20) {
        let (server, mut reader) = holder(&cluster);
        let others = [1, 2].map(|step| (server + step) % 3);
        let mut writer = namespace_client(cluster.plain(others[round as usize / 2 % 2]), "app");
        let is_stopped = round % 2 == 0;
        reader.text("GET k");
        match is_stopped {
            true => cluster.process(server).signal("-STOP"),
            false => others.into_iter().flat_map(|it| [(server, it), (it, server)]).for_each(|(from, to)| {
                proxy.set(from, to, |it| it.silent = true);
            }),
        }
        let began = Instant::now();
        assert_eq!(writer.text(&format!("SET k {round}")), "OK");
        pauses.push(began.elapsed());
        reader.send(&["GET k".to_owned()]);
        match is_stopped {
            true => cluster.process(server).signal("-CONT"),
            false => std::thread::sleep(Duration::from_millis(20)),
        }
        proxy.heal();
        assert_eq!(text(&reader.reply()), round.to_string());
    }
    pauses.sort_unstable();
    println!("failover: median {:?}, longest {:?}", pauses[pauses.len() / 2], pauses[pauses.len() - 1]);
    assert!(pauses[pauses.len() / 2] < Duration::from_secs(1));
}
