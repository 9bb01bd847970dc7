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
        master(self.sentinels.of(0)[0], name)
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

fn master(sentinel: SocketAddr, name: &str) -> Option<SocketAddr> {
    let Ok(Reply::Array(parts)) =
        Client::connect(sentinel).pipe.say(&format!("SENTINEL get-master-addr-by-name {name}"))
    else {
        return None;
    };
    format!("{}:{}", text(&parts[0]), text(&parts[1])).parse().ok()
}

/// A client in a thread, and the rounds that it has done.
struct Worker(Arc<AtomicU64>, JoinHandle<()>);

impl Worker {
    /// Calls `round` with 0, 1, 2 and so on.
    fn repeating(mut round: impl FnMut(u64) + Send + 'static) -> Worker {
        let done = Arc::new(AtomicU64::new(0));
        let count = Arc::downgrade(&done);
        let run = move || {
            while let Some(count) = count.upgrade() {
                round(count.load(Relaxed));
                count.fetch_add(1, Relaxed);
                thread::sleep(Duration::from_millis(20));
            }
        };
        Worker(done, thread::spawn(run))
    }

    /// Sends `INCR` at a steady rate, and fails on any reply but the next number.
    fn incrementing(
        name: &str,
        rate: u64,
        mut server: impl FnMut() -> Option<SocketAddr> + Send + 'static,
    ) -> Worker {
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
                // All commands that are due share a pipeline, so a slow machine keeps the rate.
                let next = count.load(Relaxed) + 1;
                let last = (began.elapsed().as_millis() as u64 * rate / 1_000).clamp(next, next + 99);
                client.send(&Vec::from_iter((next..=last).map(|_| "INCR count".to_owned())));
                (next..=last).for_each(|it| assert_eq!(text(&client.reply()), it.to_string(), "{name}"));
                count.store(last, Relaxed);
                thread::sleep(Duration::from_millis(last * 1_000 / rate).saturating_sub(began.elapsed()));
            }
        };
        Worker(done, thread::spawn(run))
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
        let (sentinel, asked) = (fleet.sentinels.of(0)[0], name.clone());
        Worker::incrementing(name, *rate, move || master(sentinel, &asked))
    }));
    writers[0].advance(24);
    let plan = fleet.run(&format!("cluster plan --add {new} --commit --wait"));
    writers[0].advance(10);
    writers.into_iter().for_each(Worker::stop);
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

/// Rounds of two clients at different servers, which check every reply.
const WORKLOADS: [fn(&mut Client, &mut Client, u64); 5] = [
    |one, _, round| {
        one.send(&vec!["INCR count".to_owned(); 100]);
        (1..=100).for_each(|at| assert_eq!(text(&one.reply()), (100 * round + at).to_string()));
    },
    |one, other, round| {
        let mut value = vec![0_u8; 2 << 20];
        fastrand::Rng::with_seed(round).fill(&mut value);
        assert_eq!(one.call(&[b"SET", b"large", &value]), ok());
        let reply = other.say("GET large");
        assert!(reply == Reply::Bulk(value.into()), "{:.100}", text(&reply));
        thread::sleep(Duration::from_millis(300));
    },
    |one, other, round| {
        assert_eq!(one.text("LMOVE list list LEFT RIGHT"), element(round));
        assert_eq!(other.text("LINDEX list -1"), element(round));
    },
    |one, other, round| {
        other.send(&["BLPOP jobs 0".to_owned()]);
        assert_eq!(one.text(&format!("RPUSH jobs {round}")), "1");
        assert_eq!(text(&other.reply()), format!("jobs {round}"));
    },
    |one, other, round| {
        if round == 0 {
            assert_eq!(other.text("SUBSCRIBE news"), "subscribe news 1");
        }
        assert_eq!(one.text(&format!("PUBLISH news {round}")), "1");
        assert_eq!(text(&other.reply()), format!("message news {round}"));
    },
];

const ELEMENTS: u64 = 20_000;

fn element(at: u64) -> String {
    format!("{:0100}", at % ELEMENTS)
}

#[test]
#[ignore = "long: three moves under five workloads"]
fn pipelines_large_data_blocked_pops_and_subscribers_notice_no_move() {
    let mut fleet = Fleet::planned(6, &[]);
    fleet.init(6);
    let mut client = fleet.filled("app", 0);
    fleet.run("namespace move app --to s1,s2,s3");
    let elements = |from: u64, count: u64| Vec::from_iter((from..from + count).map(element)).join(" ");
    for from in (0..ELEMENTS).step_by(1_000) {
        assert_eq!(client.text(&format!("RPUSH list {}", elements(from, 1_000))), (from + 1_000).to_string());
    }
    let connect = |server: usize| namespace_client(fleet.cluster.plain(server), "app");
    let workers = WORKLOADS.map(|workload| {
        let (mut one, mut other) = (connect(0), connect(3));
        Worker::repeating(move |round| workload(&mut one, &mut other, round))
    });
    // All owners change, then two, then only the proposer.
    for to in ["s4,s5,s6", "s2,s1,s4", "s1"] {
        let mut blocked = Vec::from_iter((0..6).map(connect));
        for (at, waiter) in blocked.iter_mut().enumerate() {
            waiter.send(&[format!("BLPOP idle{at} 0")]);
        }
        workers.iter().for_each(|it| it.advance(3));
        assert_eq!(fleet.run(&format!("namespace move app --to {to}"))["complete"], true);
        for (at, waiter) in blocked.iter_mut().enumerate() {
            assert_eq!(client.text(&format!("RPUSH idle{at} {to}")), "1");
            assert_eq!(text(&waiter.reply()), format!("idle{at} {to}"));
        }
    }
    workers.into_iter().for_each(Worker::stop);
    let first: u64 = client.text("LINDEX list 0").parse().unwrap();
    assert!(client.text("LRANGE list 0 -1") == elements(first, ELEMENTS), "the list is whole");
    assert_eq!(client.text("DBSIZE"), "3");
}

#[test]
#[ignore = "long: each of six servers is killed during a move"]
fn a_move_survives_the_death_of_any_server() {
    let mut fleet = Fleet::planned(7, &[]);
    fleet.init(7);
    let (mut client, entry) = (fleet.filled("app", 60), fleet.cluster.plain(0));
    fleet.run("namespace move app --to s2,s3,s4");
    let writer = Worker::incrementing("app", 50, move || Some(entry));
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
    let writer = Worker::incrementing("hot", 100, move || Some(entry));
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
