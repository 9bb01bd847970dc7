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
        eventually("the events show the full disk and its end", RECOVERY, || {
            let events = crate::harness::http::get(self.cluster.http(0), "/v1/events", &[]).body;
            events.contains("disk_full") && events.contains("disk_freed")
        });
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

#[test]
#[ignore = "long: mounts small disks"]
fn collections_shrink_on_full_disks_but_do_not_grow() {
    let mut cluster = TestCluster::planned(3, 1, &[&FLAGS[..], &["--timeout-ms", "20000"]].concat());
    let disks: Result<Vec<_>, _> = (0..3).map(|server| SmallDisk::mount(&cluster.data(server))).collect();
    let Ok(disks) = disks.map_err(|why| skipped("collections_shrink_on_full_disks", &why)) else { return };
    (0..3).for_each(|server| cluster.start(server, &["--disk-reserve", "64MiB"]));
    (0..3).for_each(|server| cluster.wait_until_it_answers(server));
    cluster.init();
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let call = |line: &str| cluster.call_when_able(0, &line.split(' ').collect::<Vec<_>>());
    // Inline, and in pages.
    for (tag, items) in [("{a}", 20), ("{b}", 3_000)] {
        let words: String = (0..items).map(|item| format!(" {item} m{item}")).collect();
        for command in ["RPUSH #l", "SADD #s", "HSET #h", "ZADD #z"] {
            assert!(matches!(call(&(command.replace('#', tag) + &words)), Reply::Integer(_)));
        }
    }
    disks.iter().for_each(|disk| disk.fill_until(50 << 20));
    eventually("the disks are full", RECOVERY, || (0..3).all(|server| is_full(&cluster, server)));
    std::thread::sleep(Duration::from_millis(clockwise_core::limits::FULL_GRACE_MS + 1_000));
    let removals = "LPOP #l|BRPOP #l 1|LREM #l 1 m5|LTRIM #l 1 -1|BLMOVE #l #active LEFT RIGHT 1|RPOPLPUSH #l #active|HDEL #h 3|SPOP #s|\
        SMOVE #s #t m2|ZPOPMIN #z|ZREMRANGEBYSCORE #z 2 9|LTRIM #l 0 9|\
        EVAL redis.call('ZADD',KEYS[2],1,redis.call('LPOP',KEYS[1]));redis.call('SET',KEYS[3],'me') 3 #l #z #lock";
    for tag in ["{a}", "{b}"] {
        for line in removals.replace('#', tag).split('|') {
            let reply = call(line);
            assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        }
        assert_eq!(call(&format!("LLEN {tag}l")), Reply::Integer(9));
        for line in "RPUSH #l x|HSET #h x y|SADD #s x|ZADD #z 1 x".replace('#', tag).split('|') {
            let reply = cluster.call(0, &line.split(' ').collect::<Vec<_>>());
            assert!(
                matches!(&reply, Reply::Error(text) if text.starts_with(b"DISKFULL")),
                "{line}: {reply:?}"
            );
        }
    }
}
