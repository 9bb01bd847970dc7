//! What the random comparison with Redis 7.0 does not reach: large sets, limits, and options of later versions.

use crate::{Call, Draft, KeyFlag, find};
use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_wire::resp::{Args, Reply};

pub(crate) fn args(line: &str) -> Args {
    Args::from_slices(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// The strings and numbers of a reply, with spaces between them.
pub(crate) fn text(reply: &Reply) -> String {
    let join = |parts: Vec<String>| parts.join(" ");
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) | Reply::Double(bytes) | Reply::Error(bytes) => {
            String::from_utf8_lossy(bytes).into()
        }
        Reply::Array(parts) | Reply::Set(parts) => join(parts.iter().map(text).collect()),
        Reply::Pairs(pairs) | Reply::Streams(pairs) => {
            join(pairs.iter().map(|(a, b)| format!("{}={}", text(a), text(b))).collect())
        }
        other => format!("{other:?}"),
    }
}

/// Runs a command as a script with the key `k` does.
pub(crate) fn run(draft: &mut Draft, line: &str) -> String {
    match Call::parse(&args(line)).map(|call| call.command.execute_in_script(Bytes::from("k"), draft)) {
        Ok(Ok(reply)) => text(&reply),
        Ok(Err(refusal)) => format!("{refusal:?}"),
        Err(error) => error.text().into(),
    }
}

#[test]
fn a_rank_comes_with_its_score() {
    let draft = &mut Draft::default();
    run(draft, "zadd k 1.5 a 2 b 2 c");
    assert_eq!(run(draft, "zrank k a WITHSCORE"), "0 1.5");
    assert_eq!(run(draft, "zrevrank k b withscore"), "1 2");
    assert_eq!(run(draft, "zrank k x withscore"), "NullArray");
    assert_eq!(run(draft, "zrank k a withscores"), "ERR wrong number of arguments for 'zrank' command");
}

#[test]
fn many_members_are_added_and_moved_in_one_command() {
    let mut store = crate::memory_store::Store { has_large_limits: true, ..Default::default() };
    let mut run = |line: &str| text(&store.run(line));
    let pairs = |step: usize, sign: &str| {
        (0..30_000).step_by(step).map(|n| format!(" {sign}{n} m{n}")).collect::<String>()
    };
    assert_eq!(run(&format!("zadd k{}", pairs(1, ""))), "30000");
    assert_eq!(run(&format!("zadd k ch{}", pairs(2, "-"))), "14999");
    assert_eq!(run("zrange k 14998 15001 withscores"), "m2=-2 m0=0 m1=1 m3=3");
    assert_eq!(run("zrange k (1 -inf byscore rev limit 1 2"), "m2 m4");
    assert_eq!(run("zpopmax k 2"), "m29999=29999 m29997=29997");
}

#[test]
fn an_increment_needs_the_right_to_read() {
    let reads = |line| find(b"zadd").unwrap().flags_of_key(&args(line), 1).contains(&KeyFlag::Access);
    assert!(reads("zadd k xx INCR 0 a") && !reads("zadd k 1 incr"));
}
