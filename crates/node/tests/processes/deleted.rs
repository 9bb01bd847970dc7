//! Deleted data disappears from the disks and the memory of all servers without help.

use super::harness::{TestCluster, eventually, finish, ok};
use clockwise_wire::resp::Reply;
use memchr::memmem;
use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::Path,
    time::Duration,
};

const KEYS: usize = 2_000;
/// Every value consists of copies of this text.
const PART: &[u8] = b"to be deleted, ";
const PARTS_OF_A_VALUE: usize = 130;
/// Longer than the servers need, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

fn count(bytes: &[u8]) -> usize {
    memmem::find_iter(bytes, PART).count()
}

/// Counts the copies of [`PART`] in the files of a folder.
fn on_disk(folder: &Path) -> usize {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries
        .map(|path| match path.is_dir() {
            true => on_disk(&path),
            // It may have been removed meanwhile.
            false => fs::read(&path).map_or(0, |bytes| count(&bytes)),
        })
        .sum()
}

/// Counts the copies of [`PART`] in the writable memory of a process.
fn in_memory(process: u32) -> usize {
    let memory = File::open(format!("/proc/{process}/mem")).unwrap();
    let areas = fs::read_to_string(format!("/proc/{process}/maps")).unwrap();
    let areas = areas.lines().filter(|line| line.contains(" rw")).filter_map(|line| {
        let (from, to) = line.split_once(' ')?.0.split_once('-')?;
        Some((u64::from_str_radix(from, 16).ok()?, u64::from_str_radix(to, 16).ok()?))
    });
    areas
        .map(|(from, to)| {
            let mut bytes = vec![0; usize::try_from(to - from).unwrap()];
            // The process may have returned it to the system meanwhile.
            memory.read_exact_at(&mut bytes, from).map_or(0, |()| count(&bytes))
        })
        .sum()
}

#[test]
#[ignore = "long: waits half a minute for the collection"]
fn deleted_values_leave_the_disks_and_the_memory() {
    let cluster = TestCluster::ready(3, &[]);
    let mut pipe = cluster.pipe(0);
    let (keys, value) =
        ((0..KEYS).map(|at| format!("key:{at}")).collect::<Vec<_>>(), PART.repeat(PARTS_OF_A_VALUE));
    let mut all = |commands: Vec<Vec<&[u8]>>, reply: Reply| {
        pipe.send(&commands).unwrap();
        for _ in 0..KEYS {
            assert_eq!(pipe.receive().unwrap(), reply);
        }
    };
    all(keys.iter().map(|key| vec![&b"SET"[..], key.as_bytes(), &value]).collect(), ok());
    let copies = |server| [on_disk(&cluster.data(server)), in_memory(cluster.process(server).pid())];
    for server in 0..3 {
        let [disk, memory] = copies(server);
        assert!(disk >= KEYS * PARTS_OF_A_VALUE && memory >= KEYS * PARTS_OF_A_VALUE, "{disk}, {memory}");
    }
    all(keys.iter().map(|key| vec![&b"DEL"[..], key.as_bytes()]).collect(), Reply::Integer(1));
    for server in 0..3 {
        // The last input of a connection stays in its buffer until there is new input, so a few copies may remain in
        // memory.
        eventually(&format!("server {server} holds none of them"), LIMIT, || {
            std::thread::sleep(Duration::from_secs(1));
            let [disk, memory] = copies(server);
            disk == 0 && memory < 10 * PARTS_OF_A_VALUE
        });
    }
}

#[test]
#[ignore = "long: waits a minute for the warning"]
fn values_leave_the_disks_while_an_owner_is_down() {
    let mut cluster = TestCluster::ready(3, &["--compression", "none"]);
    let value = String::from_utf8(PART.repeat(PARTS_OF_A_VALUE)).unwrap();
    assert_eq!(cluster.call(0, &["SET", "expires:0", "old"]), ok());
    cluster.kill(2);
    for at in 0..200 {
        let (expires, deleted) = (format!("expires:{at}"), format!("deleted:{at}"));
        assert_eq!(cluster.call_when_able(0, &["SET", &expires, &value, "EX", "2"]), ok());
        assert_eq!(cluster.call(0, &["SET", &deleted, &value]), ok());
        assert_eq!(cluster.call(0, &["DEL", &deleted]), Reply::Integer(1));
    }
    let server = cluster.cluster(0).to_string();
    let status = || finish(["status", "--check", "--server", &server].map(str::to_owned)).out;
    eventually("no file has a value, and the status names the reason", LIMIT, || {
        std::thread::sleep(Duration::from_secs(1));
        (0..2).all(|at| on_disk(&cluster.data(at)) == 0) && status().contains("for s3, which does not answer")
    });
    cluster.start(2, &[]);
    eventually("the markers are collected", LIMIT, || {
        std::thread::sleep(Duration::from_secs(1));
        (0..3).all(|at| cluster.metric(at, "clockwise_collect_records_left") == 0.0)
            && status() == "healthy\n"
    });
    assert_eq!(cluster.call_when_able(2, &["GET", "expires:0"]), Reply::Null);
}

#[test]
#[ignore = "long: waits for a deadline of a minute"]
fn a_deadline_erases_what_was_removed_from_keys_that_stay() {
    let cluster = TestCluster::ready(1, &["--erase-within-ms", "1m", "--compression", "none"]);
    let secret = std::str::from_utf8(PART).unwrap();
    let send = |command: &[&str]| {
        let reply = cluster.call_when_able(0, command);
        assert!(!matches!(reply, Reply::Error(_)), "{command:?}: {reply:?}");
    };
    send(&["SET", "name", secret]);
    send(&["HSET", "user", "card", secret, "city", "Oslo"]);
    eventually("the files have the values", LIMIT, || on_disk(&cluster.data(0)) >= 2);
    send(&["SET", "name", "anonymous"]);
    send(&["HDEL", "user", "card"]);
    eventually("no file has them", LIMIT, || on_disk(&cluster.data(0)) == 0);
}
