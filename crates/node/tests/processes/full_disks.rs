//! A cluster whose disks are full takes writes again by itself when data is deleted, expires, or moves to new servers.

use super::{
    chaos::disks::SmallDisk,
    harness::{TestCluster, eventually, finish, ok, skipped},
};
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

/// Of a small disk this leaves about 60 MiB, half of them to the log.
const RESERVE: [&str; 2] = ["--disk-reserve", "324MiB"];
const FLAGS: [&str; 4] = ["--memory", "16MiB", "--weight", "1"];
const RECOVERY: Duration = Duration::from_secs(120);

/// Three servers on full disks, and one more that is not started.
struct Full {
    // Before the cluster, whose folder cannot be removed while they are mounted.
    _disks: Vec<SmallDisk>,
    cluster: TestCluster,
    keys: usize,
}

fn is_refused(cluster: &TestCluster, server: usize) -> bool {
    matches!(cluster.call(server, &["SET", "probe", "v"]), Reply::Error(text) if text.starts_with(b"DISKFULL"))
}

fn is_full(cluster: &TestCluster, server: usize) -> bool {
    cluster.metric(server, "clockwise_engine{shard=\"0\",number=\"disk_full\"}") == 1.0
}

impl Full {
    /// Writes values with these options until all servers stay full.
    fn new(test: &str, options: &[&[u8]]) -> Option<Full> {
        let mut cluster = TestCluster::planned(4, 1, &FLAGS);
        let disks = (0..3).map(|server| SmallDisk::mount(&cluster.data(server))).collect::<Result<_, _>>();
        let disks = disks.map_err(|why| skipped(test, &why)).ok()?;
        (0..3).for_each(|server| cluster.start(server, &RESERVE));
        (0..3).for_each(|server| cluster.wait_until_it_answers(server));
        let servers: Vec<String> = (0..3).map(|server| cluster.cluster(server).to_string()).collect();
        assert_eq!(finish(["init", "--server", &servers.join(",")]).code, Some(0));
        let (mut pipe, mut random) = (cluster.pipe(0), fastrand::Rng::with_seed(1));
        let (mut value, mut keys, mut taken) = (vec![0; 32 << 10], 0, Instant::now());
        while taken.elapsed() < Duration::from_secs(3) {
            random.fill(&mut value);
            let key = format!("key-{keys}");
            match pipe.call(&[&[b"SET", key.as_bytes(), &value], options].concat()).unwrap() == ok() {
                true => (keys, taken) = (keys + 1, Instant::now()),
                false => std::thread::sleep(Duration::from_millis(100)),
            }
        }
        assert!(keys > 100 && is_refused(&cluster, 0), "{keys} keys");
        Some(Full { _disks: disks, cluster, keys })
    }

    fn recovers(&self) {
        for server in 0..3 {
            eventually("the disk has room again", RECOVERY, || {
                !is_full(&self.cluster, server) && self.cluster.call(server, &["SET", "probe", "v"]) == ok()
            });
        }
    }
}

#[test]
#[ignore = "long: mounts small disks, and waits for garbage collection"]
fn a_full_cluster_recovers_when_keys_are_deleted() {
    let Some(full) = Full::new("a_full_cluster_recovers_when_keys_are_deleted", &[]) else { return };
    for key in (0..full.keys / 2).map(|key| format!("key-{key}")) {
        assert_eq!(full.cluster.call_when_able(1, &["DEL", &key]), Reply::Integer(1), "{key}");
    }
    full.recovers();
}

#[test]
#[ignore = "long: mounts small disks, and waits for garbage collection"]
fn a_full_cluster_recovers_when_values_expire() {
    let Some(full) = Full::new("a_full_cluster_recovers_when_values_expire", &[b"EX", b"30"]) else { return };
    full.recovers();
}

#[test]
#[ignore = "long: mounts small disks, and moves data"]
fn a_full_cluster_recovers_when_it_grows() {
    let Some(mut full) = Full::new("a_full_cluster_recovers_when_it_grows", &[]) else { return };
    let seed = full.cluster.cluster(0).to_string();
    let peer = full.cluster.peer(0).to_string();
    full.cluster.start(3, &["--seeds", &peer, "--disk-reserve", "16MiB"]);
    full.cluster.wait_until_it_answers(3);
    let new = full.cluster.cluster(3).to_string();
    eventually("the server is added", RECOVERY, || {
        finish(["cluster", "plan", "--add", &new, "--commit", "--wait", "--server", &seed]).code == Some(0)
    });
    full.recovers();
    let last = format!("key-{}", full.keys - 1);
    assert_eq!(full.cluster.call_when_able(3, &["STRLEN", &last]), Reply::Integer(32 << 10));
}
