//! Commands and options from after Redis 7.0, which the random comparison cannot check.

use crate::harness::{Client, Cluster};

/// An error need only begin with the expected text.
#[track_caller]
fn talk(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, expected) in lines {
        let reply = client.text(line);
        let is_error = expected.starts_with("ERR") || *expected == "WRONGTYPE";
        assert!(reply == *expected || is_error && reply.starts_with(expected), "{line:.80}: {reply}");
    }
}

#[test]
fn set_compares_the_old_value() {
    let cluster = Cluster::start([1, 2, 1]);
    let client = &mut cluster.servers[0].plain_client();
    let once = format!("CW.ONCE {} SET k f IFEQ e", client.text("CW.TOKEN"));
    let lines = [
        ("SET k a IFEQ a", "(nil)"),
        ("SET k a EX 1000", "OK"),
        ("SET k b IFEQ x", "(nil)"),
        ("SET k b IFEQ x GET", "a"),
        ("SET k b GET ifeq a KEEPTTL", "a"),
        ("PERSIST k", "1"),
        ("SET k c IFEQ b EXAT 9000000000", "OK"),
        ("EXPIRETIME k", "9000000000"),
        ("EVAL return(redis.call('set',KEYS[1],'d','ifeq','c')) 1 k", "OK"),
        ("MULTI", "OK"),
        ("SET k e IFEQ d", "QUEUED"),
        ("TTL k", "QUEUED"),
        ("EXEC", "OK -1"),
        (&once, "OK"),
        (&once, "OK"),
        ("SET k v NX IFEQ f", "ERR syntax"),
        ("SET k v IFEQ f XX", "ERR syntax"),
        ("SET k v IFEQ", "ERR syntax"),
        ("SET p v NX CW.PLAIN", "ERR syntax"),
        ("SADD s a", "1"),
        ("SET s v IFEQ a", "WRONGTYPE"),
    ];
    talk(client, &lines);
}

#[test]
fn fields_are_taken_and_listed_in_both_forms_of_a_hash() {
    let cluster = Cluster::start([1, 2, 1]);
    let client = &mut cluster.servers[0].plain_client();
    for others in [0, 300] {
        let fields: String = (0..others).map(|number| format!(" {number:050} v")).collect();
        let lines = [
            (&*format!("HMSET h a 1 b 2{fields}"), "OK"),
            ("HGETDEL h FIELDS 3 a x a", "1 (nil) (nil)"),
            ("HSCAN h 0 NOVALUES MATCH ? COUNT 1000", "0 b"),
            ("HGETDEL h FIELDS 2 b", "ERR The `numfields`"),
            ("HGETDEL h FIELDS 0 b", "ERR Number of fields"),
            ("HGETDEL h 1 b b", "ERR Mandatory argument"),
            ("HGETDEL h fields 1 b", "2"),
            ("HLEN h", &others.to_string()),
            ("EXISTS h", &others.min(1).to_string()),
        ];
        talk(client, &lines);
    }
}

#[test]
fn waitaof_counts_only_synced_copies() {
    let cluster = Cluster::start([1, 2, 1]);
    let lines = [
        ("SET k v", "OK"),
        ("WAITAOF 1 2 0", "1 2"),
        ("WAITAOF 0 3 1", "1 2"),
        ("WAITAOF 2 0 0", "ERR value is out of range"),
        ("WAITAOF 1 -1 0", "ERR value is out of range"),
    ];
    talk(&mut cluster.servers[0].plain_client(), &lines);
    let cluster = Cluster::periodic(&[1]);
    let refusal = "ERR WAITAOF needs";
    let lines =
        [("SET k v", "OK"), ("WAITAOF 0 0 0", "0 0"), ("WAITAOF 1 0 0", refusal), ("WAITAOF 0 1 0", refusal)];
    talk(&mut cluster.servers[0].plain_client(), &lines);
}
