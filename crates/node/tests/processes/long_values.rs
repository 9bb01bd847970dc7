//! Values and items of the greatest length, on every path.

use crate::harness::{Pipe, TestCluster, eventually, finish_at, http::Http, ok};
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::resp::Reply;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);
/// With the least memory, one value is larger than all memtables.
const FLAGS: [&str; 8] =
    ["--timeout-ms", "30000", "--memory", "10MiB", "--client-memory", "96MiB", "--peer-encryption", "always"];
/// Commands that answer the value after [`fill`].
const READS: [&str; 8] = [
    "GET string",
    "GET http",
    "GET siblings",
    "LINDEX list 1",
    "LINDEX restored-list 1",
    "HGET hash field",
    "SRANDMEMBER set",
    "ZRANDMEMBER sorted",
];

/// A client whose commands have `#` for the longest value.
struct LongClient {
    pipe: Pipe,
    value: String,
}

impl LongClient {
    fn of(cluster: &TestCluster, server: usize) -> LongClient {
        let (pipe, mut random) = (cluster.pipe(server), fastrand::Rng::with_seed(1));
        pipe.set_patience(PATIENCE).unwrap();
        // Repeated too rarely for compression.
        let noise = String::from_iter((0..STRING_BYTES / 64).map(|_| random.alphanumeric()));
        LongClient { pipe, value: noise.repeat(64) }
    }

    fn call(&mut self, line: &str) -> Reply {
        let words =
            line.split(' ').map(|word| if word == "#" { self.value.as_bytes() } else { word.as_bytes() });
        self.pipe.call(&Vec::from_iter(words)).unwrap()
    }

    fn succeed(&mut self, lines: &str) {
        for line in lines.split(';') {
            let reply = self.call(line);
            assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        }
    }

    fn reads_value(&mut self, line: &str) {
        let reply = self.call(line);
        assert!(reply.as_bytes() == Some(self.value.as_bytes()), "{line}: {:.200}", format!("{reply:?}"));
    }
}

fn fill(cluster: &TestCluster) {
    let mut client = LongClient::of(cluster, 0);
    client.succeed("SET string #;CW.SET siblings #;CW.SET siblings #;CW.SET siblings #");
    client.succeed("RPUSH list a # b;HSET hash a b field #;SADD set #;ZADD sorted 1 #");
    for key in ["string", "list"] {
        let (payload, to) = (client.call(&format!("DUMP {key}")), format!("restored-{key}"));
        assert_eq!(
            client.pipe.call(&[b"RESTORE", to.as_bytes(), b"0", payload.as_bytes().unwrap()]).unwrap(),
            ok()
        );
    }
    client.reads_value("GETDEL restored-string");
    assert_eq!(Http::connect(cluster.http(0)).send("PUT /v1/kv/http", &[], &client.value).status, 204);
}

fn check(cluster: &TestCluster, server: usize) {
    let mut client = LongClient::of(cluster, server);
    READS.iter().for_each(|line| client.reads_value(line));
}

#[track_caller]
fn run(cluster: &TestCluster, arguments: &[&str]) -> String {
    finish_at(cluster.plain(0), arguments).assert_ok()
}

#[test]
#[ignore = "long: moves hundreds of megabytes"]
fn commands_make_values_up_to_the_limit_through_every_server() {
    let cluster = TestCluster::ready_sharded(4, 2, &FLAGS);
    let (bytes, bits) = (STRING_BYTES, STRING_BYTES * 8);
    for server in 0..4 {
        let mut client = LongClient::of(&cluster, server);
        client.succeed(&format!("SETBIT k {} 1;SETRANGE k {} x;DEL k;APPEND k #", bits - 1, bytes - 1));
        for line in ["APPEND k x", &format!("SETRANGE k {bytes} x"), &format!("SETBIT k {bits} 1")] {
            assert!(matches!(client.call(line), Reply::Error(text) if text.starts_with(b"ERR")), "{line}");
        }
        client.succeed("RENAME k other;MSET a # b #;RPUSH list # #");
        ["GETDEL other", "GET b", "LMOVE list {list}moved LEFT LEFT"]
            .iter()
            .for_each(|line| client.reads_value(line));
    }
}

#[test]
#[ignore = "long: moves hundreds of megabytes"]
fn the_longest_values_reach_a_server_that_was_down_or_has_lost_its_disk() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    cluster.stop(2);
    // The limits hold without a word from the member that is down.
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    cluster.call_when_able(0, &["INCR", "ready"]);
    fill(&cluster);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    eventually("the server has all keys, and no hint is left", PATIENCE, || {
        let keys = |server| cluster.metric(server, "clockwise_live_keys");
        keys(2) > READS.len() as f64
            && (0..2).all(|it| keys(it) == keys(2) && cluster.metric(it, "clockwise_hint_bytes") == 0.0)
    });
    cluster.kill(2);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    check(&cluster, 2);

    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    run(&cluster, &["rejoin", "s3", "--data", &cluster.data(2).to_string_lossy()]);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    eventually("the server has rebuilt all keys", PATIENCE, || {
        cluster.metric(2, "clockwise_live_keys") == cluster.metric(0, "clockwise_live_keys")
    });
    check(&cluster, 2);
}

#[test]
#[ignore = "long: moves hundreds of megabytes"]
fn the_longest_values_pass_exports_and_backups() {
    let source = TestCluster::ready(1, &FLAGS);
    fill(&source);
    assert!(run(&source, &["get", "string"]).contains(&LongClient::of(&source, 0).value));
    let [file, folder] =
        ["all.jsonl", "backups"].map(|name| source.data(0).with_file_name(name).display().to_string());
    run(&source, &["export", &file]);
    run(&source, &["backup", "--to", &folder]);
    for command in [&["import", &file][..], &["restore", "--from", &folder]] {
        let target = TestCluster::ready(1, &FLAGS);
        run(&target, command);
        check(&target, 0);
    }
}

#[test]
#[ignore = "long: moves hundreds of megabytes"]
fn a_pipeline_reads_more_of_the_longest_values_than_the_memory_of_clients_holds() {
    let cluster = TestCluster::ready_sharded(1, 2, &FLAGS);
    let (mut client, mut reader) = (LongClient::of(&cluster, 0), LongClient::of(&cluster, 0).pipe);
    let keys = Vec::from_iter((0..40).map(|key| format!("k{key}")));
    keys.iter().for_each(|key| client.succeed(&format!("SET {key} #")));
    reader.send(&Vec::from_iter(keys.iter().map(|key| vec![&b"GET"[..], key.as_bytes()]))).unwrap();
    for key in &keys {
        assert!(reader.receive().unwrap().as_bytes() == Some(client.value.as_bytes()), "{key}");
    }
}
