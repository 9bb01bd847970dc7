//! Strings above 8 MiB in a namespace: through commands, HTTP, backups, exports and imports.

use super::harness::{
    Client, PATIENT, TestCluster, add_namespace, finish, http, namespace_client, namespace_password, ok,
    wait_until,
};
use clockwise_wire::resp::Reply;

const LENGTH: usize = 9_000_003;

/// Gives the key `k` a long string that expires, and returns the string.
fn write_long_string(client: &mut Client) -> Vec<u8> {
    assert_eq!(client.say("SET k start PXAT 99999999999999"), ok());
    wait_until("all servers allow long strings", || {
        client.say("SETRANGE k 9000000 end") == Reply::Integer(LENGTH as i64)
    });
    let (mut string, middle) = (vec![0; LENGTH], vec![b'm'; 700_000]);
    client.call(&[b"SETRANGE", b"k", b"4000000", &middle]);
    for (at, part) in [(0, &b"start"[..]), (4_000_000, &middle), (LENGTH - 3, b"end")] {
        string[at..][..part.len()].copy_from_slice(part);
    }
    string
}

#[test]
fn a_long_string_is_read_through_every_server_and_restored_from_a_backup() {
    let cluster = TestCluster::ready(3, &PATIENT);
    let mut client = add_namespace(cluster.plain(0), "app");
    let value = Reply::Bulk(write_long_string(&mut client).into());
    for server in 0..3 {
        let mut client = namespace_client(cluster.plain(server), "app");
        assert!(client.say("GET k") == value);
        assert_eq!(client.text("GETRANGE k -3 -1"), "end");
    }
    assert_eq!(client.text("OBJECT ENCODING k"), "raw");
    assert!(matches!(client.say("MEMORY USAGE k"), Reply::Integer(700_000..800_000)));
    assert_eq!(client.say("SCAN 0 TYPE string"), client.say("SCAN 0"));
    let script = b"redis.call('setbit', 'bits', 1e8, 1) return redis.call('bitpos', 'bits', 1)";
    assert_eq!(client.call(&[b"EVAL", script, b"0"]), Reply::Integer(100_000_000));

    let raw = http::get(cluster.http(1), "/v1/kv/k?namespace=app", &[]);
    assert!(raw.status == 413 && raw.json().to_string().contains("8 MiB"));
    let report = http::get(cluster.http(1), "/v1/keys/key?key=k&namespace=app&value_bytes=5", &[]).json();
    let shown = &report["values"][0];
    assert!(shown["value"] == "start" && shown["cut"] == true && shown["bytes"] == LENGTH, "{report}");

    let (folder, server) = (cluster.folder.path().join("backup"), cluster.cluster(0).to_string());
    let folder = folder.to_str().unwrap();
    finish(["backup", "--to", folder, "--server", &server]).assert_ok();
    finish(["restore", "--from", folder, "--namespace", "app", "--into", "copy", "--server", &server])
        .assert_ok();
    let mut copy = Client::connect(cluster.plain(0));
    assert_eq!(copy.say("CW.NAMESPACE USE copy"), ok());
    assert!(copy.say("GET k") == value);
    assert_eq!(copy.say("PEXPIRETIME k"), client.say("PEXPIRETIME k"));
    assert_eq!(copy.say("SETBIT bits 100000000 0"), Reply::Integer(1));
}

#[test]
#[ignore = "long: moves hundreds of megabytes"]
fn a_long_string_moves_as_a_whole() {
    let cluster = TestCluster::ready(3, &PATIENT);
    let (mut client, mut other) =
        (add_namespace(cluster.plain(0), "app"), add_namespace(cluster.plain(0), "other"));
    let string = write_long_string(&mut client);
    let value = Reply::Bulk(string.clone().into());
    assert!(client.say("MGET k none") == Reply::Array(vec![value.clone(), Reply::Null]));
    let Reply::Bulk(payload) = client.say("DUMP k") else { panic!("a payload") };
    for line in ["GETEX k EX 900", "SET k v GET", "GETDEL k"] {
        assert_eq!(other.call(&[b"RESTORE", b"k", b"0", &payload, b"REPLACE"]), ok());
        assert!(other.say(line) == value, "{line}");
    }
    let sharded = Client::connect(cluster.plain(0)).call(&[b"RESTORE", b"k", b"0", &payload]);
    assert_eq!(sharded, Reply::Error("ERR value is too long (at most 8388608 bytes)".into()));

    // The user of a namespace gets no snapshot, and reads key by key.
    let url = format!("redis://app:{}@{}", namespace_password("app"), cluster.plain(1));
    assert!(finish(["get", "k", "--raw", "--server", &url]).assert_ok().as_bytes() == string);
    let lines = finish(["export", "--server", &url]).assert_ok().into_bytes();
    let rdb = [&b"REDIS0009\0\x01k"[..], &payload[1..payload.len() - 10], b"\xff", &[0; 8]].concat();
    let (file, server) = (cluster.folder.path().join("file"), cluster.cluster(0).to_string());
    for content in [lines, rdb] {
        std::fs::write(&file, content).unwrap();
        let import = ["import", file.to_str().unwrap(), "--server", &server, "--namespace", "other"];
        finish(import).assert_ok();
        assert!(other.say("GETDEL k") == value);
        let sharded = finish(&import[..4]);
        assert!(sharded.code != Some(0) && (sharded.err + &sharded.out).contains("the limit is 8388608"));
    }
}
