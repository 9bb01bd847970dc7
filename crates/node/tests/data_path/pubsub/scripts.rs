//! The messages of scripts.

use super::{connect, converse, next, start, subscriber};
use crate::harness::text;

const COUNT: &str =
    "local n = redis.call('incr', KEYS[1]); redis.call('publish', 'c', KEYS[1] .. n); return n";

#[test]
fn a_script_publishes_once_after_its_writes_whoever_proposes_it() {
    let cluster = start(&[1, 2, 3]);
    let (mut listener, mut reader) = (subscriber(&cluster, 0, "SUBSCRIBE c"), connect(&cluster, 0));
    let mut client = connect(&cluster, 1);
    let digest = text(&client.call(&[b"SCRIPT", b"LOAD", COUNT.as_bytes()]));
    // Scripts on different keys are decided in any order.
    let lines =
        (0..20).flat_map(|key| [format!("EVALSHA {digest} 1 k{key}:"), format!("PUBLISH c after{key}")]);
    let more = (0..20).map(|key| format!("EVALSHA {digest} 1 k{key}:"));
    client.send(&lines.chain(more).collect::<Vec<_>>());
    for key in 0..20 {
        assert_eq!(next(&mut listener), format!("message c k{key}:1"));
        assert_ne!(reader.text(&format!("GET k{key}:")), "(nil)");
        assert_eq!(next(&mut listener), format!("message c after{key}"));
    }
    (0..20).for_each(|key| assert_eq!(next(&mut listener), format!("message c k{key}:2")));
    (0..60).for_each(|_| drop(client.reply()));

    let once = format!("CW.ONCE {} EVALSHA {digest} 1 once:", client.text("CW.TOKEN"));
    converse(&mut client, &[&once, &once, &once], &["1", "1", "1"]);
    let keyless = format!("CW.ONCE {} EVAL redis.call('publish','c','no') 0", client.text("CW.TOKEN"));
    assert!(client.text(&keyless).starts_with("ERR CW.ONCE needs a key"));
    let eval = format!("EVALSHA {digest} 1 t:");
    converse(&mut client, &["MULTI", &eval, &eval, "EXEC"], &["OK", "QUEUED", "QUEUED", "1 2"]);
    let mixed = ["WATCH t:", "MULTI", &eval, "PUBLISH c between", &eval, "EXEC"];
    converse(&mut client, &mixed, &["OK", "OK", "QUEUED", "QUEUED", "QUEUED", "3 1 4"]);
    converse(
        &mut client,
        &["WATCH t:", "INCR t:", "MULTI", &eval, "EXEC"],
        &["OK", "5", "OK", "QUEUED", "(nil)"],
    );

    let mut run = |command: &str, script: &str, keys: &[&[u8]]| {
        text(&client.call(&[&[command.as_bytes(), script.as_bytes()], keys].concat()))
    };
    assert_eq!(run("EVAL", "return redis.call('publish', 'c', 'keyless')", &[b"0"]), "1");
    for key in ["a", "b", "c", "d"] {
        assert_eq!(run("EVAL", "return redis.call('publish', 'c', KEYS[1])", &[b"1", key.as_bytes()]), "1");
        assert_eq!(run("EVAL", "return redis.call('spublish', 'c', 'no')", &[b"1", key.as_bytes()]), "0");
    }
    assert!(
        run("EVAL", "redis.call('publish', 'c', 'failed'); error('late')", &[b"1", b"k"]).contains("late")
    );
    assert!(run("EVAL_RO", "redis.call('publish', 'c', 'no')", &[b"0"]).contains("read-only scripts"));
    assert!(
        run(
            "EVAL",
            "redis.call('publish', 'c', 'no'); local s = string.rep('x', 9e6) return {s, s, s, s, s}",
            &[b"1", b"k"]
        )
        .ends_with("nothing of it was applied")
    );
    let flood = "for i = 1, 34 do redis.call('spublish', 'c', string.rep('x', 500000)) end";
    assert!(run("EVAL", flood, &[b"1", b"k"]).starts_with("ERR a script may publish at most"));
    assert_eq!(client.text("PUBLISH c end"), "1");
    for message in
        ["once:1", "t:1", "t:2", "t:3", "between", "t:4", "keyless", "a", "b", "c", "d", "failed", "end"]
    {
        assert_eq!(next(&mut listener), format!("message c {message}"));
    }
}
