//! A server joins over links of 100 Mbit/s.

use super::{
    FLAGS, QUIET, RATE, SETTLES, addresses, bulk::Bulk, change, check, figures::Figures, load::Load,
    no_change,
};
use crate::{
    chaos::Namespaces,
    cluster::start_new,
    harness::{TestCluster, finish, setting, skipped},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, sleep},
    time::Duration,
};

const SERVERS: usize = 4;
const VALUE_BYTES: usize = 10_000;
const LINK: &str = "100mbit";
/// How much more memory a server may need for it.
const MEMORY_BYTES: u64 = 64 << 20;

/// Resident memory of each process.
fn memory(pids: &[u32]) -> Vec<u64> {
    let resident = |pid: &u32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the server runs");
        let line =
            status.lines().find(|line| line.starts_with("RssAnon:")).expect("Linux reports the memory");
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("a number") * 1024
    };
    pids.iter().map(resident).collect()
}

#[test]
#[ignore = "a measurement of five minutes, or of an hour with 20 GB: docs/performance/figures.md"]
fn by_hand_a_server_joins_over_narrow_links() {
    let namespaces = match Namespaces::new(SERVERS) {
        Ok(namespaces) => namespaces,
        Err(why) => return skipped("narrow links", &why),
    };
    let mut cluster = TestCluster::planned(SERVERS - 1, 1, &FLAGS);
    cluster.ports.hosts.clone_from(&namespaces.hosts);
    cluster.namespaces.clone_from(&namespaces.names);
    (0..SERVERS - 1).for_each(|server| cluster.start(server, &[]));
    let done = finish(cluster.init_command());
    assert_eq!(done.code, Some(0), "{done:?}");
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let gigabytes = setting("CLOCKWISE_TEST_GB", 2) as usize;
    let bulk = Bulk::write(&cluster, gigabytes * 1_000_000_000 / VALUE_BYTES, VALUE_BYTES);
    sleep(SETTLES);
    namespaces.narrow(LINK);

    let load = Load::start(addresses(&cluster, &[0, 1, 2]), RATE);
    sleep(Duration::from_secs(5) + 3 * QUIET);
    let mut windows = vec![("quiet".to_owned(), load.now() - 3 * QUIET, load.now())];
    let pids: Vec<u32> = (0..SERVERS - 1).map(|server| cluster.process(server).pid()).collect();
    let before = memory(&pids);
    let stop = Arc::new(AtomicBool::new(false));
    let most = thread::spawn({
        let (stop, mut most) = (Arc::clone(&stop), before.clone());
        move || {
            while !stop.load(SeqCst) {
                sleep(Duration::from_secs(1));
                memory(&pids).into_iter().zip(&mut most).for_each(|(now, most)| *most = now.max(*most));
            }
            most
        }
    });
    let new = start_new(&mut cluster, &[]);
    let (began, ended, _) = change(&cluster, &load, &["--add", &new]);
    stop.store(true, SeqCst);
    let received = cluster.metric(SERVERS - 1, "clockwise_peer_bytes_in_total");
    println!("joined in {:.0} s: it received {:.1} GB", (ended - began).as_secs_f64(), received / 1e9);
    windows.push(("a server joins".to_owned(), began, ended));
    sleep(Duration::from_secs(5) + QUIET);
    windows.push(no_change(&load));
    let told = load.finish();
    Figures::print_all(&told.samples, &windows);

    let grown: Vec<u64> = most
        .join()
        .expect("the processes run")
        .iter()
        .zip(&before)
        .map(|(most, before)| most - before)
        .collect();
    println!(
        "memory of the other servers grew by {} MiB at most",
        grown.iter().max().expect("there are some") >> 20
    );
    assert!(grown.iter().all(|grown| *grown < MEMORY_BYTES), "{grown:?}");
    for server in 0..SERVERS {
        let log = cluster.log(server);
        assert!(!log.contains("a member is down"), "server {server} takes another one for dead:\n{log}");
    }
    namespaces.widen();
    check(&cluster, &[0, SERVERS - 1], &told, None);
    assert!(bulk.missing(&mut cluster.pipe(SERVERS - 1)).is_empty());
}
