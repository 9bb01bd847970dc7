//! The same with several data centres: the cluster spreads over them, and comes back to the first one.

use super::{
    FLAGS, MINUTE, QUIET, SETTLES, addresses, bulk::Bulk, change, check, figures::Figures, load::Load,
    no_change,
};
use crate::{
    cluster::{start_new, told},
    harness::{Pipe, TestCluster, eventually, finish},
};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, JoinHandle, sleep},
    time::{Duration, Instant},
};

/// One way between data centres, in milliseconds.
const DELAY_MS: &str = "40";
/// Requests of all clients in a second. Strict writes take four times the delay, and each client sends one request at a
/// time: with more, requests would wait for their client and not for the servers.
pub(super) const FAR_RATE: u64 = 48;

/// A client that writes keys and deletes them.
pub(super) struct Deletes {
    stop: Arc<AtomicBool>,
    /// Keys whose deletes were acknowledged.
    deleted: Arc<Mutex<Vec<String>>>,
    thread: JoinHandle<()>,
}

impl Deletes {
    pub(super) fn start(server: SocketAddr) -> Deletes {
        let (stop, deleted) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let (stopped, done) = (Arc::clone(&stop), Arc::clone(&deleted));
        let thread = thread::spawn(move || {
            for key in (0..).map(|number| format!("deleted-{number}")).take_while(|_| !stopped.load(SeqCst)) {
                sleep(Duration::from_millis(20));
                let mut pipe = Pipe::connect(server).expect("the first servers stay");
                let mut call = |command: &[&[u8]]| pipe.call(command);
                let is_set = matches!(call(&[b"SET", key.as_bytes(), b"gone"]), Ok(Reply::Simple(_)));
                if is_set && matches!(call(&[b"DEL", key.as_bytes()]), Ok(Reply::Integer(1))) {
                    done.lock().expect("nobody panics with it").push(key);
                }
            }
        });
        Deletes { stop, deleted, thread }
    }

    /// Checks through each of these servers that nothing has returned.
    pub(super) fn check(&self, cluster: &TestCluster, servers: &[usize]) {
        let keys = self.deleted.lock().expect("nobody panics with it").clone();
        assert!(keys.len() > 100, "{} deletes", keys.len());
        // At level 1 the last deletes may still be under way to other data centres.
        sleep(Duration::from_secs(2));
        for &server in servers {
            for level in ["one", "quorum"] {
                let mut pipe = cluster.pipe(server);
                pipe.call(&[b"CW.SESSION", b"R", level.as_bytes()]).unwrap();
                pipe.send(&keys.iter().map(|key| vec![&b"GET"[..], key.as_bytes()]).collect::<Vec<_>>())
                    .unwrap();
                let returned: Vec<&String> =
                    keys.iter().filter(|_| pipe.receive().unwrap() != Reply::Null).collect();
                assert!(returned.is_empty(), "server {server} at {level}: {returned:?}");
            }
        }
        println!("{} deleted keys stay deleted, read through {servers:?}", keys.len());
    }

    pub(super) fn finish(self) {
        self.stop.store(true, SeqCst);
        self.thread.join().expect("the client does not panic");
    }
}

/// Two servers in the west, with two copies of every key.
fn west() -> TestCluster {
    let mut cluster = TestCluster::planned(2, 1, &[&FLAGS[..], &["--delay-ms", DELAY_MS]].concat());
    (0..2).for_each(|server| cluster.start(server, &["--dc", "west"]));
    let mut init = cluster.init_command();
    init.extend(["--replicas", "west=2"].map(str::to_owned));
    finish(init).assert_ok();
    cluster.wait_until_ready();
    cluster
}

#[test]
#[ignore = "long: four minutes, and needs a release build"]
fn soak_a_cluster_spreads_over_three_data_centres_and_comes_back() {
    let mut cluster = west();
    let bulk = Bulk::write(&cluster, 20_000, 1_000);
    sleep(SETTLES);
    let load = Load::start(addresses(&cluster, &[0, 1]), FAR_RATE);
    let deletes = Deletes::start(cluster.cluster(0));
    sleep(QUIET);
    let mut windows = vec![no_change(&load)];
    let steps = [
        ("1 to 2 data centres", "east", "west=2,east=2"),
        ("2 to 3 data centres", "north", "west=2,east=2,north=2"),
        ("3 to 2 data centres", "", "west=2,east=2"),
        ("2 to 1 data centres", "", "west=2"),
    ];
    for (name, dc, replicas) in steps {
        let members = if dc.is_empty() {
            let last = cluster.servers.iter().flatten().count();
            [format!("s{}", last - 1), format!("s{last}")]
        } else {
            [0, 1].map(|_| start_new(&mut cluster, &["--dc", dc]))
        };
        let flag = if dc.is_empty() { "--remove" } else { "--add" };
        let plan = [flag, &members[0], flag, &members[1], "--replicas", replicas];
        let (began, ended, _) = change(&cluster, &load, &plan);
        println!("{name} in {:.1} s", (ended - began).as_secs_f64());
        windows.push((name.to_owned(), began, ended));
        if dc.is_empty() {
            for _ in 0..2 {
                let server = cluster.servers.iter().flatten().count() - 1;
                cluster.wait(server, Duration::from_secs(20));
            }
        }
        sleep(QUIET);
        windows.push(no_change(&load));
        deletes.check(&cluster, &(0..cluster.servers.iter().flatten().count()).collect::<Vec<_>>());
    }
    windows.push(("all".to_owned(), Duration::ZERO, load.now()));
    let all = load.finish();
    deletes.finish();
    check(&cluster, &[0, 1], &all, Some(&bulk));
    Figures::print_all(&all.samples, &windows);
}

#[test]
#[ignore = "a measurement of a minute: docs/performance/figures.md"]
fn by_hand_a_data_centre_is_filled_within_its_limit() {
    const LIMIT: f64 = 2.0 * 1024.0 * 1024.0;
    let mut cluster = west();
    let bulk = Bulk::write(&cluster, 40_000, 1_000);
    sleep(SETTLES);
    // It is the only server there, so everything that it receives from others has crossed.
    let new = start_new(&mut cluster, &["--dc", "east", "--dc-copy-limit", "2MiB"]);
    told(&cluster, 0, &["plan", "--add", &new, "--replicas", "west=2,east=1", "--commit"]);
    let received = || cluster.metric(2, "clockwise_peer_bytes_in_total");
    let (began, first) = (Instant::now(), received());
    let mut samples = vec![(0.0, first)];
    eventually("the data centre is filled", 2 * MINUTE, || {
        sleep(Duration::from_secs(1));
        samples.push((began.elapsed().as_secs_f64(), received()));
        cluster.metric(2, "clockwise_live_keys") >= bulk.keys() as f64
    });
    let rates: Vec<f64> =
        samples.windows(6).map(|some| (some[5].1 - some[0].1) / (some[5].0 - some[0].0)).collect();
    let (last_s, last) = samples[samples.len() - 1];
    let most = rates.iter().copied().fold(0.0, f64::max);
    println!(
        "{:.1} MB in {last_s:.1} s: {:.2} times the limit, in the 5 s with most {:.2} times",
        (last - first) / 1e6,
        (last - first) / last_s / LIMIT,
        most / LIMIT
    );
    assert!(most < 1.1 * LIMIT, "{most} bytes a second");
}
