//! The end of a run: all faults are over, the servers converge without help, and every key is read.

use super::{
    answer::{Said, ask, copies, versions},
    clients::OWNERS,
    harness::{Pipe, TestCluster, unsettled},
    recorder::Recorder,
};
use clockwise_core::time::hlc::Hlc;
use clockwise_sim::history::{Final, OwnerCopy, Seen};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

/// How long the servers may take to converge.
const LIMIT: Duration = Duration::from_secs(180);
/// Longer than any request and any expiry. After this pause nothing from before is still under way.
const CALM: Duration = Duration::from_secs(4);
/// Threads that read the keys.
const READERS: usize = 8;
/// Attempts for each of these reads.
const TRIES: usize = 50;

/// The copy that each owner reports.
type Copies = Vec<(u32, Option<OwnerCopy>)>;

/// Waits until all servers are ready, no hints are left, and every server has compared all its slots with all other
/// owners since the faults ended and found no difference.
pub fn await_convergence(cluster: &TestCluster, healed: Instant) -> Result<(), String> {
    (0..cluster.servers.len()).for_each(|server| cluster.wait_until_it_answers(server));
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let calm = healed + CALM;
    std::thread::sleep(calm.saturating_duration_since(Instant::now()));
    loop {
        let lacking = (0..cluster.servers.len()).find_map(|server| unsettled(cluster, server, calm));
        let Some(lacking) = lacking else { return Ok(()) };
        if healed.elapsed() > LIMIT {
            return Err(lacking);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Asks each owner of each key what it holds, then reads every key at all owners, then through other servers, then asks
/// the owners again.
pub fn read_all(cluster: &TestCluster, recorder: &Recorder) -> Vec<Final> {
    let keys = recorder.used_keys();
    let keys: Vec<(usize, String)> =
        keys.into_iter().map(|(key, info)| (key, String::from_utf8_lossy(&info.name).into_owned())).collect();
    // All keys are explained before the first read, so that read repair does not hide differences.
    let unread = each(cluster, &keys, |pipes, at, _, name| explained(pipes, at, name));
    let unread: BTreeMap<usize, Option<Copies>> = keys.iter().map(|(key, _)| *key).zip(unread).collect();
    each(cluster, &keys, |pipes, at, key, name| {
        let mut read = |at: usize, level: [&str; 2]| -> Option<Vec<Seen>> {
            insist(pipes, at, &["CW.GET", name, "R", level[0], level[1]], |reply| versions(&reply))
        };
        let last = read(at, ["all", "STRICT"]);
        let others = [read(at + 1, ["one", "SLOPPY"]), read(at + 2, ["quorum", "STRICT"])];
        Final {
            key,
            read: last,
            others: others.into_iter().flatten().collect(),
            holdings: explained(pipes, at + 3, name).unwrap_or_default(),
            unread: Some(unread[&key].clone().unwrap_or_default()),
            owners: usize::from(OWNERS),
            until: Hlc::ZERO,
            collected: None,
        }
    })
}

/// Runs `work` for each key on several threads. The results are in the order of the keys.
fn each<T: Send>(
    cluster: &TestCluster,
    keys: &[(usize, String)],
    work: impl Fn(&mut [Pipe], usize, usize, &str) -> T + Sync,
) -> Vec<T> {
    let (work, part) = (&work, keys.len().div_ceil(READERS).max(1));
    thread::scope(|scope| {
        let readers: Vec<_> = keys
            .chunks(part)
            .map(|keys| {
                scope.spawn(move || {
                    let mut pipes: Vec<Pipe> =
                        (0..cluster.servers.len()).map(|server| cluster.pipe(server)).collect();
                    let one = |(at, (key, name)): (usize, &(usize, String))| work(&mut pipes, at, *key, name);
                    keys.iter().enumerate().map(one).collect::<Vec<T>>()
                })
            })
            .collect();
        readers.into_iter().flat_map(|reader| reader.join().expect("a reader does not panic")).collect()
    })
}

fn explained(pipes: &mut [Pipe], at: usize, name: &str) -> Option<Copies> {
    insist(pipes, at, &["CW.EXPLAIN", name], |reply| copies(&reply))
}

/// Repeats a command until its answer is accepted, up to a limit.
fn insist<T>(
    pipes: &mut [Pipe],
    at: usize,
    command: &[&str],
    good: impl Fn(Reply) -> Option<T>,
) -> Option<T> {
    let server = at % pipes.len();
    let words: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
    for _ in 0..TRIES {
        if let Said::Done(reply) = ask(&mut pipes[server], std::slice::from_ref(&words))
            && let Some(good) = good(reply)
        {
            return Some(good);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    None
}
