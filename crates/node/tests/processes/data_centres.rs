//! Clients and operators of a cluster with several data centres.

use super::{
    harness::{Client, FRONT, Relay, TestCluster, eventually, finish, forward, http, ok},
    redis_clients::{output, redis_py},
};
use clockwise_admin::view::Identified;
use std::{
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(120);

/// Run by Python with redis-py. Its arguments are a cluster port and a name for the keys.
const SCRIPT: &str = r#"
import sys
from redis.cluster import RedisCluster
cluster = RedisCluster(host="127.0.0.1", port=int(sys.argv[1]))
for n in range(500):
    assert cluster.set(f"{sys.argv[2]}-{n}", n), n
for n in range(500):
    assert cluster.get(f"{sys.argv[2]}-{n}") == b"%d" % n, n
"#;

/// Three data centres with two servers each, all with all keys.
pub fn three_by_two(flags: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::planned(6, 1, flags);
    for server in 0..6 {
        cluster.start(server, &["--dc", ["west", "north", "east"][server / 2]]);
    }
    let mut init = cluster.init_command();
    init.extend(["--replicas", "west=2,north=2,east=2"].map(str::to_owned));
    finish(init).assert_ok();
    cluster.wait_until_ready();
    cluster
}

/// How many commands of a client with redis-py each server gets. The client begins with server 2.
fn counts(cluster: &TestCluster, name: &str) -> Option<Vec<f64>> {
    let mut python = redis_py("a_cluster_client_uses_the_servers_of_its_data_centre")?;
    let running: Vec<usize> = (0..6).filter(|server| cluster.servers[*server].is_some()).collect();
    let count = |server: &usize| {
        let of = |command| cluster.metric_with(*server, "clockwise_commands_total", command);
        of("\"get\"") + of("\"set\"")
    };
    let before: Vec<f64> = running.iter().map(count).collect();
    output(python.args(["-c", SCRIPT, &cluster.cluster(2).port().to_string(), name]));
    Some(running.iter().map(count).zip(before).map(|(after, before)| after - before).collect())
}

#[test]
#[ignore = "long: needs redis-py"]
fn a_cluster_client_uses_the_servers_of_its_data_centre() {
    // One answer is enough, so that no request waits for another data centre.
    let levels = ["--read-level", "one", "--write-level", "one"];
    let mut cluster =
        three_by_two(&[&levels[..], &["--durability", "periodic", "--delay-ms", "40"]].concat());
    let Some(all) = counts(&cluster, "all") else { return };
    assert!(all.iter().sum::<f64>() >= 1_000.0 && all[2] + all[3] >= 950.0, "{all:?}");
    assert!(all[2].min(all[3]) >= 300.0, "both get their share: {all:?}");
    cluster.kill(3);
    let Some(left) = counts(&cluster, "left") else { return };
    assert!(left[2] >= 950.0, "the other one goes on alone: {left:?}");
}

fn start_in_site(cluster: &mut TestCluster, server: usize) {
    cluster.start(server, &["--dc", if server < 2 { "west" } else { "east" }]);
}

#[test]
#[ignore = "long: five servers lose a site and get it back"]
fn the_smaller_site_goes_on_at_a_local_level_until_the_operator_ends_that() {
    let mut cluster = TestCluster::planned(5, 2, &[]);
    (0..5).for_each(|server| start_in_site(&mut cluster, server));
    let init = cluster.init_command().into_iter().chain(["--replicas", "west=2,east=3"].map(str::to_owned));
    finish(init).assert_out(0, "the loss of east stops requests at the default level");
    cluster.wait_until_ready();
    let (mut client, value) = (Client::connect(cluster.plain(0)), "v".repeat(100));
    let writes = (1..=300).flat_map(|at| {
        [
            format!("HSET hash f{at} {value}"),
            format!("RPUSH list {at}{value}"),
            format!("XADD stream {at}-0 f {value}"),
        ]
    });
    client.texts(&Vec::from_iter(
        writes.chain(["SET profile old", "SET gone old", "INCR counter"].map(str::to_owned)),
    ));
    let reads = [
        "HGET hash f7",
        "HGETALL hash",
        "LRANGE list 0 -1",
        "XREAD BLOCK 100 STREAMS stream 290",
        "DBSIZE",
        "KEYS pro*",
    ];
    let expected = reads.map(|line| client.say(line));
    assert_eq!(client.text("WAIT 4 10000"), "4");

    (2..5).for_each(|server| cluster.kill(server));
    let serves = |cluster: &TestCluster| http::get(cluster.http(0), "/health/serving", &[]).status == 200;
    eventually("the site is cut off", LIMIT, || !serves(&cluster));
    assert!(client.text("GET profile").starts_with("TRYAGAIN NOQUORUM"));
    cluster.operate(0, "config set read-level local_quorum hints 2GiB").assert_err(1, "TRYAGAIN");
    assert!(client.text("CW.CONFIG SET hints 2GiB TEMPORARY").contains("only read-level and write-level"));
    assert!(client.text("CW.CONFIG SET read-level 6 TEMPORARY").contains("more than the 5 replicas"));
    let lowered = cluster.operate(0, "config set read-level local_quorum write-level local_quorum");
    lowered.assert_err(0, "the change holds only at s1, s2");
    assert!(serves(&cluster));
    for server in 0..2 {
        let mut client = Client::connect(cluster.plain(server));
        assert!(reads.map(|line| client.say(line)) == expected);
    }
    assert_eq!(client.texts(&["SET profile new", "DEL gone"]), ["OK", "1"]);
    assert_eq!(client.text("XREAD BLOCK 50 STREAMS stream $"), "(nil)");
    assert!(client.text("INCR counter").starts_with("TRYAGAIN NOQUORUM"), "only a majority decides");

    (2..5).for_each(|server| start_in_site(&mut cluster, server));
    cluster.operate(0, "wait --for healthy --timeout 120s").assert_ok();
    let mut east = Client::connect(cluster.plain(4));
    assert_eq!(east.texts(&["GET profile", "GET gone", "INCR counter"]), ["new", "(nil)", "2"]);
    cluster.operate(4, "status").assert_says(0, "s2: its write-level is local_quorum, temporarily");
    cluster.operate(0, "config unset read-level write-level").assert_ok();
    assert_eq!(client.text("CONFIG GET cw-write-level"), "cw-write-level quorum strict");
    assert!(!cluster.operate(4, "status").assert_ok().contains("temporarily"));
    (2..5).for_each(|server| cluster.kill(server));
    eventually("the site is cut off again", LIMIT, || !serves(&cluster));
    assert!(client.text("GET profile").starts_with("TRYAGAIN NOQUORUM"));
}

/// Writes large values through the first of three servers while the third receives 160 kB a second, and then lets that one catch up.
fn write_beside_a_narrow_link(sites: [&str; 3], level: &str) {
    const VALUES: usize = 200;
    let flags = ["--advertise-host", FRONT, "--durability", "periodic", "--write-level", level];
    let (mut cluster, is_narrow) = (TestCluster::planned(3, 1, &flags), Arc::new(AtomicBool::new(false)));
    // The server with the highest node id is dialled by the others, so its relay carries all its links.
    let mut order = [0, 1, 2].map(|server| {
        cluster.start(server, &[]);
        cluster.wait_until_it_answers(server);
        let node = cluster.json::<Identified>(server, &["CW.IDENTIFY"]).node;
        cluster.stop(server);
        (node, server)
    });
    order.sort();
    let [(_, first), _, (_, third)] = order;
    let relays = Vec::from_iter(order.into_iter().zip(sites).map(|((_, server), site)| {
        let (peer, is_narrow) = (cluster.peer(server), Arc::clone(&is_narrow));
        let link = Relay::start((FRONT, peer.port()), move |dialer| {
            forward(dialer, &TcpStream::connect(peer)?, |bytes| {
                if server == third && is_narrow.load(Relaxed) {
                    thread::sleep(Duration::from_micros(6 * bytes.len() as u64));
                }
            })
        });
        cluster.start(server, &["--dc", site]);
        (link, Relay::in_front_of(cluster.cluster(server)))
    }));
    finish(cluster.init_command().iter().map(|word| word.replace("127.0.0.1", FRONT))).assert_ok();
    cluster.wait_until_ready();
    is_narrow.store(true, Relaxed);
    let (mut client, value) = (Client::connect(cluster.plain(first)), vec![7; 300_000]);
    let began = std::time::Instant::now();
    for at in 0..VALUES {
        assert_eq!(client.call(&[b"SET", format!("page:{at}").as_bytes(), &value]), ok());
    }
    assert!(began.elapsed() < Duration::from_secs(60), "the link needs six minutes");
    assert!(
        cluster.metric(first, "clockwise_send_failures_total") > 0.0,
        "the queue of the link has a limit"
    );
    assert_eq!(client.text("DEL page:0"), "1");
    is_narrow.store(false, Relaxed);
    eventually("the third server has all values", LIMIT, || cluster.operate(first, "verify").code == Some(0));
    drop(relays);
}

#[test]
#[ignore = "long: fills a link"]
fn timed_local_writes_do_not_wait_for_a_narrow_link_to_another_site() {
    write_beside_a_narrow_link(["west", "west", "east"], "local_quorum");
}

#[test]
#[ignore = "long: fills a link"]
fn timed_a_majority_does_not_wait_for_a_narrow_link_to_the_third_server() {
    write_beside_a_narrow_link(["west"; 3], "quorum:strict");
}
