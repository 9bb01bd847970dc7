//! Collections in pages: what other commands and other clients notice of them.

mod stalls;

use crate::harness::{Pipe, TestCluster, eventually};
use clockwise_wire::resp::Reply;
use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

const PATIENCE: Duration = Duration::from_secs(120);
const FLAGS: [&str; 4] = ["--timeout-ms", "15000", "--disk-reserve", "16MiB"];

fn connect(cluster: &TestCluster, server: usize) -> Pipe {
    let mut pipe = Pipe::with_patience(cluster.plain(server), PATIENCE).unwrap();
    eventually("collections are allowed", PATIENCE, || {
        pipe.call(&[b"LPOP", b"none"]).unwrap() == Reply::Null
    });
    pipe
}

/// Sends the commands in `line`, which `; ` separates, in one go. Returns the last reply. An error fails the test.
fn say(pipe: &mut Pipe, line: &str) -> Reply {
    let commands = Vec::from_iter(line.split("; "));
    pipe.send_lines(&commands).unwrap();
    let mut reply = Reply::Null;
    for _ in commands {
        reply = pipe.receive().unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{line:.80}: {reply:?}");
    }
    reply
}

/// Items of 1,000 bytes.
fn items(numbers: Range<usize>) -> String {
    Vec::from_iter(numbers.map(|number| format!("{number:01000}"))).join(" ")
}

fn sorted(reply: &Reply) -> Vec<&[u8]> {
    let mut keys = Vec::from_iter(reply.as_elements().unwrap().iter().map(|key| key.as_bytes().unwrap()));
    keys.sort_unstable();
    keys
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn pages_are_no_keys() {
    let cluster = TestCluster::ready(3, &FLAGS);
    let pipe = &mut connect(&cluster, 0);
    for database in [0, 3] {
        let all = items(0..300);
        say(pipe, &format!("SELECT {database}; RPUSH {{t}}list {all}; SADD set {all}; SET {{t}}text v"));
        // These pages stay until the sweep.
        say(pipe, &format!("RPUSH {{t}}gone {all}; DEL {{t}}gone"));
        let keys: [&[u8]; 3] = [b"set", b"{t}list", b"{t}text"];
        assert_eq!(sorted(&say(pipe, "KEYS *")), keys);
        for (options, expected) in [
            ("COUNT 10", &keys[..]),
            ("COUNT 999 TYPE list", &keys[1..2]),
            ("COUNT 999 TYPE string", &keys[2..]),
        ] {
            let (mut cursor, mut found) = (None, Vec::new());
            while cursor.as_deref() != Some("0") {
                let reply = say(pipe, &format!("SCAN {} {options}", cursor.as_deref().unwrap_or("0")));
                let Some([Reply::Bulk(next), Reply::Array(page)]) = reply.as_elements() else {
                    panic!("{reply:?}")
                };
                found.extend_from_slice(page);
                cursor = String::from_utf8(next.to_vec()).ok();
            }
            assert_eq!(sorted(&Reply::Array(found)), expected, "{options}");
        }
        assert!((0..10).all(|_| keys.contains(&say(pipe, "RANDOMKEY").as_bytes().unwrap())));
        eventually("DBSIZE counts no pages", PATIENCE, || say(pipe, "DBSIZE") == Reply::Integer(3));
    }
}

#[test]
#[ignore = "long: a list of 30 MB"]
fn a_long_list_is_searched_while_others_push_and_pop() {
    let cluster = TestCluster::ready(3, &FLAGS);
    let (mut pipe, mut other) = (connect(&cluster, 0), connect(&cluster, 1));
    for first in (0..30_000).step_by(500) {
        say(&mut pipe, &format!("RPUSH l {}", items(first..first + 500)));
    }
    // Each of these searches 3 MB in one change.
    let token = String::from_utf8(say(&mut pipe, "CW.TOKEN").as_bytes().unwrap().to_vec()).unwrap();
    let once = format!("CW.ONCE {token} LINSERT l AFTER {} x", items(3_000..3_001));
    assert_eq!(say(&mut pipe, &format!("{once}; {once}")), Reply::Integer(30_001));
    assert_eq!(say(&mut pipe, "EVAL return(redis.call('LREM','l',1,'x')) 1 l"), Reply::Integer(1));

    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !ends.load(Relaxed) {
                say(&mut other, "MULTI; LPOP l; LPUSH l head; RPOP l; RPUSH l tail; EXEC");
            }
        });
        let searches = scope.spawn(|| {
            let insert = format!("LINSERT l BEFORE {} x", items(29_000..29_001));
            assert_eq!(say(&mut pipe, &format!("{insert}; LPOS l x")), Reply::Integer(29_000));
            // The second command must wait for the last step of the first.
            let positions = say(&mut pipe, "LREM l 0 x; LSET l 7 x; LPOS l x COUNT 0");
            assert_eq!(positions, Reply::Array(vec![Reply::Integer(7)]));
            let replies = say(&mut pipe, "MULTI; LREM l -1 x; LLEN l; EXEC");
            assert_eq!(replies, Reply::Array(vec![Reply::Integer(1), Reply::Integer(29_999)]));
        });
        let result = searches.join();
        ends.store(true, Relaxed);
        result.unwrap();
    });
}
