//! Clients of a cluster with three data centres.

use super::{
    harness::{TestCluster, finish},
    redis_clients::{output, redis_py},
};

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
