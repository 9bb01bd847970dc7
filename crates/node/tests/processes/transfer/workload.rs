//! Keys of all types in a Redis, writes to them, and a comparison that uses only the commands of applications.

use super::{LATER_MS, connect, say};
use crate::harness::Pipe;
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::mpsc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// For each type: the commands that create a key, the ones that change it, and the one that reads it. `#` is a number.
const TYPES: [(&str, &str, &str); 8] = [
    ("SET @ #", "INCR @;SET @ #", "GET @"),
    ("HSET @ a # b 2", "HINCRBY @ a 1;HSET @ # x;HDEL @ b", "HGETALL @"),
    ("RPUSH @ # b", "RPUSH @ #;LPOP @", "LRANGE @ 0 -1"),
    ("SADD @ # b", "SADD @ #;SPOP @", "SMEMBERS @"),
    ("ZADD @ # a 2 b", "ZINCRBY @ 1 a;ZPOPMIN @", "ZRANGE @ 0 -1 WITHSCORES"),
    ("PFADD @ # b", "PFADD @ #", "GET @"),
    ("GEOADD @ 13 52 #", "GEOADD @ 14 53 #", "ZRANGE @ 0 -1 WITHSCORES"),
    (
        "XADD @ 1-1 f #",
        "XADD @ * f #;XGROUP CREATE @ g 0;XREADGROUP GROUP g c STREAMS @ >;XACK @ g 1-1;XCLAIM @ g d 0 1-1",
        "XRANGE @ - +",
    ),
];

fn line(form: &str, key: usize, number: usize) -> String {
    form.replace('@', &key.to_string()).replace('#', &number.to_string())
}

fn pipeline(pipe: &mut Pipe, lines: &[String]) -> Vec<Reply> {
    pipe.send_lines(lines).unwrap();
    lines.iter().map(|_| pipe.receive().unwrap()).collect()
}

pub(super) fn fill(redis: &mut Pipe, keys: usize) {
    for keys in Vec::from_iter(0..keys).chunks(1_000) {
        let mut lines = Vec::from_iter(keys.iter().map(|key| line(TYPES[key % TYPES.len()].0, *key, *key)));
        lines.extend(keys.iter().step_by(5).map(|key| format!("PEXPIREAT {key} {LATER_MS}")));
        assert_eq!(pipeline(redis, &lines).iter().find(|reply| matches!(reply, Reply::Error(_))), None);
    }
}

/// Sends 2,000 writes a second, half of them to 200 keys.
pub(super) struct Application {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<usize>,
}

impl Application {
    pub(super) fn start(redis: SocketAddr, keys: usize) -> Application {
        let (stop, stopped) = mpsc::channel();
        let write = move || {
            let (mut pipe, mut random, began, mut done) =
                (connect(redis), fastrand::Rng::with_seed(1), Instant::now(), 0);
            while stopped.recv_timeout(Duration::from_millis(10)) == Err(mpsc::RecvTimeoutError::Timeout) {
                let lines = Vec::from_iter((done..began.elapsed().as_millis() as usize * 2).map(|at| {
                    let key = random.usize(..if at % 2 == 0 { 200 } else { keys + keys / 10 });
                    let forms = if random.u8(..10) == 0 {
                        "DEL @;PEXPIRE @ 50;PEXPIRE @ 99999999;PERSIST @"
                    } else {
                        TYPES[key % TYPES.len()].1
                    };
                    line(random.choice(Vec::from_iter(forms.split(';'))).unwrap(), key, at)
                }));
                // A command for a group that does not exist is no write.
                done += pipeline(&mut pipe, &lines)
                    .iter()
                    .filter(|reply| !matches!(reply, Reply::Error(_)))
                    .count();
            }
            done
        };
        Application { stop, thread: thread::spawn(write) }
    }

    /// Returns the number of writes.
    pub(super) fn stop(self) -> usize {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}

fn names(pipe: &mut Pipe) -> BTreeSet<usize> {
    let number = |reply: &Reply| String::from_utf8_lossy(reply.as_bytes().unwrap()).parse::<usize>().unwrap();
    let (mut names, mut cursor) = (BTreeSet::new(), 0);
    loop {
        let reply = say(pipe, &format!("SCAN {cursor} COUNT 4000"));
        let [next, page] = reply.as_elements().unwrap() else { panic!("{reply:?}") };
        names.extend(page.as_elements().unwrap().iter().map(number));
        cursor = number(next);
        if cursor == 0 {
            return names;
        }
    }
}

/// A reply without the order that Redis leaves open.
fn normalised(line: &str, reply: &Reply) -> Vec<String> {
    let width = if line.starts_with("HGETALL") { 2 } else { usize::from(line.starts_with("SMEMBERS")) };
    match reply.as_elements() {
        Some(items) if width > 0 => {
            Vec::from_iter(BTreeSet::from_iter(items.chunks(width).map(|item| format!("{item:?}"))))
        }
        _ => vec![format!("{reply:?}")],
    }
}

/// Returns the number of keys.
pub(super) fn assert_equal(redis: &mut Pipe, other: &mut Pipe) -> usize {
    let keys = names(redis);
    assert_eq!(keys.symmetric_difference(&names(other)).next(), None, "only one side has this key");
    for keys in Vec::from_iter(&keys).chunks(500) {
        let reads = |key: usize| {
            let read = TYPES[key % TYPES.len()].2;
            [read, "PEXPIRETIME @"]
                .into_iter()
                .chain(read.starts_with('X').then_some("XPENDING @ g"))
                .map(move |form| line(form, key, 0))
        };
        let lines = Vec::from_iter(keys.iter().flat_map(|key| reads(**key)));
        for ((line, expected), found) in
            lines.iter().zip(pipeline(redis, &lines)).zip(pipeline(other, &lines))
        {
            assert!(
                found == expected || normalised(line, &found) == normalised(line, &expected),
                "{line}: {found:?} instead of {expected:?}"
            );
        }
    }
    keys.len()
}
