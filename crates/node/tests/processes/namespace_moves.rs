//! Namespaces move between real servers while Sentinel clients write.

use crate::{
    chaos::disks::SmallDisk,
    harness::{
        Client, Ports, TestCluster, add_namespace, eventually, finish, namespace_client, namespace_password,
        ok, skipped, text, wait_until,
    },
};
use clockwise_wire::resp::Reply;
use serde_json::Value;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Servers with Sentinel ports, of which the first ones are members.
struct Fleet {
    cluster: TestCluster,
    sentinels: Ports,
}

impl Fleet {
    fn planned(servers: usize, flags: &[&str]) -> Fleet {
        Fleet {
            cluster: TestCluster::planned(servers, 2, &[&["--weight", "1"], flags].concat()),
            sentinels: Ports::reserve(),
        }
    }

    fn start(&mut self, server: usize) {
        self.cluster.start(server, &["--sentinel-port", &self.sentinels.of(server)[0].to_string()]);
        self.cluster.wait_until_it_answers(server);
    }

    /// Returns their addresses.
    fn start_all(&mut self, servers: std::ops::Range<usize>) -> String {
        servers.clone().for_each(|server| self.start(server));
        Vec::from_iter(servers.map(|server| self.cluster.cluster(server).to_string())).join(",")
    }

    fn init(&mut self, members: usize) {
        assert_eq!(finish(["init", "--server", &self.start_all(0..members)]).code, Some(0));
        self.cluster.wait_until_ready();
    }

    fn run(&self, line: &str) -> Value {
        let done =
            finish(line.split(' ').chain(["--json", "--server", &self.cluster.cluster(0).to_string()]));
        assert_eq!(done.code, Some(0), "{line}: {done:?}");
        serde_json::from_str(&done.out).unwrap_or_default()
    }

    fn master(&self, name: &str) -> Option<SocketAddr> {
        master(&mut Client::connect(self.sentinels.of(0)[0]), name)
    }

    /// A new namespace with so many values of 32 KiB.
    fn filled(&self, name: &str, values: u64) -> Client {
        let mut client = add_namespace(self.cluster.plain(0), name);
        (0..values).for_each(|key| assert_eq!(set_random(&mut client, key), ok()));
        client
    }
}

fn set_random(client: &mut Client, key: u64) -> Reply {
    let mut value = vec![0; 32 << 10];
    fastrand::Rng::with_seed(key).fill(&mut value);
    client.call(&[b"SET", key.to_string().as_bytes(), &value])
}

fn master(sentinel: &mut Client, name: &str) -> Option<SocketAddr> {
    let Reply::Array(parts) = sentinel.say(&format!("SENTINEL get-master-addr-by-name {name}")) else {
        return None;
    };
    format!("{}:{}", text(&parts[0]), text(&parts[1])).parse().ok()
}

/// Sends `INCR` at a steady rate, and fails on any reply but the next number.
struct Incrementer(Arc<AtomicU64>, JoinHandle<()>);

impl Incrementer {
    fn start(
        name: &str,
        rate: u64,
        mut server: impl FnMut() -> Option<SocketAddr> + Send + 'static,
    ) -> Incrementer {
        let (done, name, began) = (Arc::new(AtomicU64::new(0)), name.to_owned(), Instant::now());
        let (count, mut connected) = (Arc::downgrade(&done), None::<(SocketAddr, Client)>);
        let run = move || {
            while let Some(count) = count.upgrade() {
                if let Some(address) =
                    server().filter(|it| connected.as_ref().is_none_or(|(old, _)| old != it))
                {
                    let mut client = Client::connect(address);
                    assert_eq!(client.text(&format!("AUTH {}", namespace_password(&name))), "OK");
                    connected = Some((address, client));
                }
                let Some((_, client)) = &mut connected else { continue };
                let next = count.load(Relaxed) + 1;
                assert_eq!(client.text("INCR count"), next.to_string(), "{name}");
                count.store(next, Relaxed);
                thread::sleep(Duration::from_millis(next * 1_000 / rate).saturating_sub(began.elapsed()));
            }
        };
        Incrementer(done, thread::spawn(run))
    }

    fn advance(&self, by: u64) {
        let until = self.0.load(Relaxed) + by;
        wait_until("writes go on", || self.0.load(Relaxed) >= until || self.1.is_finished());
    }

    fn stop(self) {
        self.advance(2);
        drop(self.0);
        self.1.join().unwrap();
    }
}

#[test]
fn a_namespace_moves_and_its_sentinel_master_follows() {
    let mut fleet = Fleet::planned(4, &[]);
    fleet.init(4);
    let mut client = fleet.filled("app", 2);
    wait_until("a master is named", || fleet.master("app").is_some());
    for (to, master) in [("s4,s2,s3", 3), ("s2", 1)] {
        assert_eq!(fleet.run(&format!("namespace move app --to {to}"))["complete"], true);
        wait_until("the master follows", || fleet.master("app") == Some(fleet.cluster.plain(master)));
        assert_eq!(client.text("DBSIZE"), "2");
    }
    assert_eq!(fleet.run("namespace list")[0]["owners"], serde_json::json!(["s2", "s4", "s3"]));
}

#[test]
#[ignore = "long: two layout changes, a backup and a restore"]
fn a_namespace_that_is_set_back_keeps_its_servers() {
    let mut fleet = Fleet::planned(6, &[]);
    fleet.init(6);
    let (_client, location) = (fleet.filled("app", 2), fleet.cluster.folder.path().join("backups"));
    fleet.run("namespace move app --to s6,s5,s1");
    fleet.run(&format!("backup --to {}", location.display()));
    fleet.run(&format!("restore --from {} --namespace app --replace", location.display()));
    assert_eq!(fleet.run("namespace list")[0]["owners"], serde_json::json!(["s6", "s5", "s1"]));
    wait_until("the master is the same", || fleet.master("app") == Some(fleet.cluster.plain(5)));
    assert_eq!(namespace_client(fleet.cluster.plain(5), "app").text("DBSIZE"), "2");
}

#[test]
#[ignore = "long: six servers under load"]
fn twelve_namespaces_spread_over_new_servers_without_an_error_reply() {
    const PARTS: [u64; 12] = [1, 2, 3, 4, 5, 6, 6, 7, 8, 9, 9, 12];
    let mut fleet = Fleet::planned(6, &[]);
    fleet.init(3);
    let teams =
        Vec::from_iter((0..12).map(|at| (format!("team{at}"), 3 * PARTS[at], 2 * PARTS[at * 5 % 12])));
    teams.iter().for_each(|(name, values, _)| drop(fleet.filled(name, *values)));
    let new = fleet.start_all(3..6);
    let writers = Vec::from_iter(teams.iter().map(|(name, _, rate)| {
        (0..3).for_each(|server| drop(namespace_client(fleet.cluster.plain(server), name)));
        let (mut sentinel, asked) = (Client::connect(fleet.sentinels.of(0)[0]), name.clone());
        Incrementer::start(name, *rate, move || master(&mut sentinel, &asked))
    }));
    writers[0].advance(24);
    let plan = fleet.run(&format!("cluster plan --add {new} --commit --wait"));
    writers[0].advance(10);
    writers.into_iter().for_each(Incrementer::stop);
    for server in 0..6 {
        let mastered =
            teams.iter().filter(|(name, ..)| fleet.master(name) == Some(fleet.cluster.plain(server)));
        let load = mastered.map(|(.., rate)| *rate as f64).sum::<f64>() / (2.0 * 72.0 / 6.0);
        let bytes =
            fleet.cluster.metric(server, "clockwise_namespace_used_bytes") / f64::from((3 * 72 / 2) << 15);
        println!("s{}: {bytes:.2} of the mean bytes, {load:.2} of the mean load", server + 1);
        assert!((0.5..=1.3).contains(&bytes) && load <= 1.3, "{plan}");
    }
}

#[test]
#[ignore = "long: each of six servers is killed during a move"]
fn a_move_survives_the_death_of_any_server() {
    let mut fleet = Fleet::planned(7, &[]);
    fleet.init(7);
    let (mut client, entry) = (fleet.filled("app", 60), fleet.cluster.plain(0));
    fleet.run("namespace move app --to s2,s3,s4");
    let writer = Incrementer::start("app", 50, move || Some(entry));
    // Each of the three dies once as an old owner, and once as a new one.
    for (round, victim) in [1, 1, 2, 2, 3, 3].into_iter().enumerate() {
        fleet.run("cluster pace 256KiB");
        fleet.run(&format!("namespace move app --no-wait --to {}", ["s5,s6,s7", "s2,s3,s4"][round % 2]));
        fleet.cluster.kill(victim);
        fleet.run("cluster pace none");
        writer.advance(50);
        if round % 2 == 0 {
            fleet.run("cluster status --watch");
        }
        fleet.start(victim);
        fleet.run("cluster status --watch");
        fleet.cluster.wait_until_all_meet();
        assert_eq!(client.text("DBSIZE"), "61");
    }
    writer.stop();
}

#[test]
#[ignore = "long: mounts small disks, and moves data"]
fn a_namespace_moves_off_full_disks() {
    let mut fleet = Fleet::planned(6, &["--disk-reserve", "16MiB"]);
    let disks: Result<Vec<_>, _> =
        (0..3).map(|server| SmallDisk::mount_sized(&fleet.cluster.data(server), 64 << 20)).collect();
    let Ok(_disks) = disks.map_err(|why| skipped("a_namespace_moves_off_full_disks", &why)) else { return };
    fleet.init(3);
    let (mut small, mut large) = (fleet.filled("small", 1), fleet.filled("large", 0));
    let (mut keys, mut taken) = (0, Instant::now());
    while taken.elapsed() < Duration::from_secs(5) {
        match set_random(&mut large, keys) == ok() {
            true => (keys, taken) = (keys + 1, Instant::now()),
            false => thread::sleep(Duration::from_millis(100)),
        }
    }
    assert!(keys > 1_000, "the log leaves the disks to the data: {keys} keys");
    let new = fleet.start_all(3..6);
    let plan = fleet.run(&format!("cluster plan --add {new} --commit --wait"));
    assert_eq!(plan["namespaces"][0]["owners"]["after"], serde_json::json!(["s4", "s5", "s6"]), "{plan}");
    wait_until("both take writes", || {
        set_random(&mut large, keys) == ok() && set_random(&mut small, 1) == ok()
    });
    assert_eq!(large.text("DBSIZE"), (keys + 1).to_string());
    wait_until("the old disks have room", || {
        (0..3).all(|server| fleet.cluster.metric_with(server, "clockwise_engine", "\"disk_full\"") == 0.0)
    });
}

#[test]
#[ignore = "long: servers measure their load for a while"]
fn automatic_scaling_names_the_namespace_that_is_the_limit() {
    let mut fleet = Fleet::planned(4, &["--autoscale-max", "6", "--autoscale-operations", "2"]);
    fleet.init(4);
    let (_client, entry) = (fleet.filled("hot", 0), fleet.cluster.plain(0));
    // The server of the client owns nothing of it.
    fleet.run("namespace move hot --to s2,s3,s4");
    let writer = Incrementer::start("hot", 100, move || Some(entry));
    eventually("the reason names it", Duration::from_secs(120), || {
        thread::sleep(Duration::from_secs(1));
        let reason = fleet.run("autoscale status")["s1"]["scaling"]["reason"].to_string();
        println!("{reason}");
        reason.contains("the namespace hot alone is the limit")
    });
    writer.stop();
}

#[test]
#[ignore = "long: mounts a small disk, and waits for a cool-down"]
fn automatic_scaling_relieves_a_disk_without_a_new_server() {
    let flags = "--autoscale-min 4 --autoscale-max 4 --autoscale-cool-down-ms 60000 --autoscale-command /bin/false --disk-reserve 16MiB";
    let mut fleet = Fleet::planned(4, &Vec::from_iter(flags.split(' ')));
    let disk = SmallDisk::mount_sized(&fleet.cluster.data(3), 64 << 20);
    let Ok(_disk) = disk.map_err(|why| skipped("automatic_scaling_relieves_a_disk", &why)) else { return };
    fleet.init(4);
    let mut client = fleet.filled("app", 0);
    fleet.run("namespace move app --to s1,s2,s4");
    fleet.run("namespace move app --to auto");
    let is_on_small_disk = || fleet.run("namespace list")[0]["owners"].to_string().contains("s4");
    assert!(is_on_small_disk());
    (0..1_200).for_each(|key| assert_eq!(set_random(&mut client, key), ok()));
    eventually("the namespace moves", Duration::from_secs(180), || {
        thread::sleep(Duration::from_secs(1));
        !is_on_small_disk()
    });
    assert_eq!(client.text("DBSIZE"), "1200");
}
