//! `import --only-missing` beside clients and failures. A relay puts them at exact places between the commands of the import.

use super::*;
use crate::harness::{self, Client, Relay, add_namespace, text};
use bytes::BytesMut;
use clockwise_wire::resp::{Protocol, ReplyWriter, RequestParser};
use std::{
    io::Read,
    net::TcpStream,
    sync::{Arc, Mutex},
};

pub(super) enum Interference {
    /// Another client runs these commands first.
    Before(&'static str),
    After(&'static str),
    /// The command runs, and the connection breaks.
    LoseReply,
    /// The command does not run, and gets this reply.
    Answer(&'static str),
}
use Interference::{After, Answer, Before, LoseReply};

/// Each happens once, at the first command that begins with its text.
pub(super) type Interferences = Vec<(&'static str, Interference)>;

fn relay(mut stream: &TcpStream, server: SocketAddr, planned: &Mutex<Interferences>) -> Option<()> {
    let (mut pipe, mut parser, mut input) = (connect(server), RequestParser::new(true), BytesMut::new());
    let other = |commands| harness::run(&mut Client::connect(server), commands);
    loop {
        let Some(args) = parser.next(&mut input).unwrap() else {
            let mut bytes = [0; 4_096];
            let count = stream.read(&mut bytes).ok().filter(|count| *count > 0)?;
            input.extend_from_slice(&bytes[..count]);
            continue;
        };
        let (words, mut out) = (Vec::from_iter(args.iter()), Vec::new());
        let line = words.join(&b' ');
        let due = planned.lock().unwrap().extract_if(.., |it| line.starts_with(it.0.as_bytes())).next();
        // Without a routing map, the import stays with the relay.
        let due = due.map(|it| it.1).or(line.starts_with(b"CLUSTER").then_some(Answer("-NOPERM\r\n")));
        match due {
            Some(Answer(reply)) => {
                stream.write_all(reply.as_bytes()).ok()?;
                continue;
            }
            Some(Before(commands)) => drop(other(commands)),
            _ => {}
        }
        ReplyWriter::new(&mut out, Protocol::Resp3).reply(&pipe.call(&words).ok()?);
        match due {
            Some(LoseReply) => return None,
            Some(After(commands)) => drop(other(commands)),
            _ => {}
        }
        stream.write_all(&out).ok()?;
    }
}

/// Runs a command through the relay.
pub(super) fn run_relayed(cluster: &TestCluster, arguments: &[&str], planned: Interferences) -> Finished {
    let planned = Arc::new(Mutex::new(planned));
    let (server, left) = (cluster.plain(0), Arc::clone(&planned));
    let front = Relay::start("127.0.0.1:0", move |stream| relay(stream, server, &planned));
    let done = run(front.address, arguments);
    assert_eq!(left.lock().unwrap().first().map(|it| it.0), None, "{done:?}");
    done
}

/// Returns the result as JSON.
pub(super) fn import(cluster: &TestCluster, lines: &str, planned: Interferences) -> Value {
    let Finished { code, out: result, err } = run_relayed(
        cluster,
        &["import", &save(cluster, "lines", lines), "--only-missing", "--json", "--allow-eviction"],
        planned,
    );
    assert_eq!(code, Some(if result.contains("oldest") { 3 } else { 0 }), "{err}");
    json(&result)
}

/// The export of what these commands write. The cluster is empty afterwards.
pub(super) fn lines_of(cluster: &TestCluster, commands: &str) -> String {
    let mut pipe = connect(cluster.plain(0));
    commands.split("; ").for_each(|command| drop(say(&mut pipe, command)));
    let lines = succeed(cluster.cluster(0), &["export"]);
    say(&mut pipe, "FLUSHALL");
    lines
}

#[track_caller]
pub(super) fn assert_counts(result: &Value, written: u64, kept: u64) {
    assert!(result["keys"] == written && result["kept"] == kept, "{result}");
}

#[test]
fn keys_of_all_types_yield_to_a_client_that_writes_first() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let all = "SET s v EXAT 4000000000; HSET h f v; RPUSH l v; SADD m v; ZADD z 1 v; XADD x 1-1 f v";
    let lines = lines_of(&cluster, all);
    assert_counts(&import(&cluster, &lines, Vec::new()), 6, 0);
    assert_same_lines(&lines_of(&cluster, "PING"), &lines);
    let races = vec![
        ("SET s", Before("INCR s")),
        ("RESTORE l", Before("RPUSH l new")),
        ("RESTORE x", Before("SET x new")),
    ];
    assert_counts(&import(&cluster, &lines, races), 3, 3);
    let mut client = Client::connect(cluster.plain(0));
    assert_eq!(["MGET s x", "TTL s", "LRANGE l 0 -1"].map(|it| client.text(it)), ["1 new", "-1", "new"]);

    let mut app = add_namespace(cluster.plain(0), "app");
    app.say("MSET s new h new");
    let said = succeed(
        cluster.cluster(0),
        &["import", &save(&cluster, "lines", lines), "--only-missing", "--namespace", "app"],
    );
    assert!(said.contains("Imported 4 keys") && said.contains("Kept 2 keys"), "{said}");
    assert_eq!(app.text("MGET s h"), "new new");
}

#[test]
fn a_retry_repeats_only_writes_without_a_good_reply() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let lines = |keys: [&str; 3]| keys.map(|key| plain_line(key, "1")).concat();
    let refusals = vec![
        ("SET a", Answer("-TRYAGAIN\r\n")),
        ("SET b", After("DEL b")),
        ("SET c", Answer("-UNKNOWN\r\n")),
    ];
    assert_counts(&import(&cluster, &lines(["a", "b", "c"]), refusals), 3, 0);
    let result =
        import(&cluster, &lines(["d", "e", "f"]), vec![("SET f", LoseReply), ("SET f", Before("INCR f"))]);
    assert_counts(&result, 2, 1);
    assert!(result["warnings"].to_string().contains("up to 1 of the keys"), "{result}");
    assert_eq!(Client::connect(cluster.plain(0)).text("MGET a b c d e f"), "1 (nil) 1 1 1 2");
}

#[test]
fn siblings_arrive_once_and_yield_to_a_set_between_them() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let lines = lines_of(&cluster, "CW.SET k a; CW.SET k b; CW.SET k c");
    for (planned, expected) in [
        (vec![], "a b c"),
        (
            vec![("SET k", LoseReply), ("CW.SET k b", LoseReply), ("CW.SET k c", Answer("-UNKNOWN\r\n"))],
            "a b c",
        ),
        (vec![("SET k", Before("SET k a"))], "a"),
        (vec![("SET k", Before("CW.SET k new"))], "new"),
        (vec![("CW.SET k b", Before("SET k new"))], "new"),
        (vec![("CW.SET k c", Before("SET k new"))], "new"),
        (vec![("CW.SET k c", Before("CW.SET k new"))], "a new"),
        (vec![("CW.SET k c", After("CW.SET k new"))], "a b c new"),
    ] {
        let is_written = expected.contains('c');
        assert_counts(&import(&cluster, &lines, planned), is_written.into(), (!is_written).into());
        let dump = cluster.call(0, &["CW.DUMP", "k"]);
        let values = dump.as_elements().unwrap()[2].as_elements().unwrap().iter();
        assert_eq!(Vec::from_iter(values.map(|it| text(&it.as_elements().unwrap()[3]))).join(" "), expected);
        cluster.call(0, &["DEL", "k"]);
    }
}

#[test]
fn a_repeat_names_the_key_whose_siblings_an_interruption_has_cut() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let lines = save(&cluster, "lines", lines_of(&cluster, "CW.SET k a; CW.SET k b; CW.SET k c"));
    let words = ["import", &lines, "--only-missing"];
    run_relayed(&cluster, &words, vec![("CW.SET k c", Answer("-DISKFULL\r\n"))]).assert_says(1, "DISKFULL");
    run(cluster.cluster(0), &words).assert_says(3, "key \"k\" has only the oldest of its siblings");
    cluster.call(0, &["DEL", "k"]);
    for said in ["Imported 1 key", "Kept 1 key"] {
        run(cluster.cluster(0), &words).assert_says(0, said);
    }
}

#[test]
#[ignore = "long: writes collections of several MiB"]
fn large_collections_yield_to_a_write_during_their_load() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let pushes = |key: &str, count| format!("RPUSH {key} {}; ", "v".repeat(500_000)).repeat(count);
    let lines = lines_of(&cluster, &(pushes("whole", 3) + &pushes("staged", 18) + "PING"));
    let races = vec![("RESTORE", Before("RPUSH whole new")), ("CW.LOAD", After("RPUSH staged new"))];
    assert_counts(&import(&cluster, &lines, races), 0, 2);
    let mut client = Client::connect(cluster.plain(0));
    assert!(["LPOP whole 9", "LPOP staged 9"].map(|it| client.text(it)) == ["new"; 2]);
    assert_counts(&import(&cluster, &lines, vec![("CW.LOAD", LoseReply)]), 2, 0);
    assert_eq!(["LLEN whole", "LLEN staged"].map(|it| client.text(it)), ["3", "18"]);
}

#[test]
fn an_import_warns_if_a_server_has_evicted_keys_meanwhile() {
    let cluster = TestCluster::ready(1, &FLAGS);
    cluster.call_when_able(0, &["CONFIG", "SET", "maxmemory-policy", "allkeys-lrm"]);
    let evicting = vec![("INFO stats", Before("PING")), ("INFO stats", Answer("$14\r\nevicted_keys:7\r\n"))];
    let warned = [Vec::new(), evicting]
        .map(|it| import(&cluster, &plain_line("k", "v"), it).to_string().contains("has evicted"));
    assert_eq!(warned, [false, true]);
}
