//! Hashes, sets, sorted sets and lists in exports, backups and copies of a Redis. Only `DUMP` and `RESTORE` touch them.

use super::*;
use crate::harness::{Ports, RedisServer, SourceRedis, ok};
use std::collections::BTreeMap;

/// Each type, with binary strings, infinite scores, an expiry, another database, and beside a later causal value.
const LINES: &str = r#"{"v":1,"db":0,"key":"user","type":"hash","value":{"z":"1","a":"","7":"Grüße"},"expires_at_ms":4000000000000}
{"v":1,"db":0,"key":"tags","type":"set","value":["-1","9","10","a"]}
{"v":1,"db":3,"key":"ranks","type":"zset","value":[{"member":"c","score":"-inf"},{"member":"b","score":0.30000000000000004},{"member":"a","score":"inf"}]}
{"v":1,"db":0,"key":"jobs","type":"list","value_base64":["/w==","YQ==","/w=="]}
{"v":1,"db":0,"key":"both","siblings":[{"type":"list","value":["a"]},{"type":"string","value":"later","kind":"causal"}]}
{"v":1,"db":0,"key":"plain","type":"string","value":"v"}
"#;
const CHANGED: &str =
    "{\"v\":1,\"db\":0,\"key\":\"tags\",\"type\":\"list\",\"value\":[\"-1\",\"9\",\"10\",\"a\"]}\n";

fn export(cluster: &TestCluster) -> String {
    succeed(cluster.cluster(0), &["export"])
}

fn path(cluster: &TestCluster, name: &str) -> String {
    cluster.folder.path().join(name).to_str().unwrap().to_owned()
}

fn payload(pipe: &mut Pipe, key: &str) -> Vec<u8> {
    say(pipe, &format!("DUMP {key}")).as_bytes().unwrap().to_vec()
}

#[test]
fn collections_keep_their_types_in_exports_and_backups() {
    let (source, target) = (TestCluster::ready(3, &FLAGS), TestCluster::ready(1, &FLAGS));
    let mut pipe = connect(source.plain(1));
    for command in ["CW.SET user a", "CW.SET user b", "SET both old"] {
        say(&mut pipe, command);
    }
    for _ in 0..2 {
        import(&source, LINES);
        assert_same_lines(&export(&source), LINES);
    }
    assert_eq!(say(&mut pipe, "TYPE user").as_bytes(), Some(&b"hash"[..]));

    let location = path(&source, "backups");
    let back_up = || json(&succeed(source.cluster(2), &["backup", "--to", &location, "--json"]));
    let restore = |more: &[&str]| run(target.cluster(0), &[&["restore", "--from", &location], more].concat());
    back_up();
    // The second run finds its own keys.
    assert_eq!([restore(&[]).code, restore(&[]).code], [Some(0); 2]);
    assert_same_lines(&export(&target), LINES);
    // The same items as another type are another value.
    import(&source, CHANGED);
    assert_eq!(back_up()["changed_keys"], 1);
    assert_eq!(finish(["backups", "verify", &location]).code, Some(0));
    assert!(restore(&[]).err.contains("With --merge"));
    assert_eq!(restore(&["--merge"]).code, Some(0));
    assert_eq!(export(&target), export(&source));

    a_local_copy_has_the_same_keys(&target);
    restore_keeps_the_rules_of_redis(&source);
    older_siblings_of_a_collection_are_named(&target);
}

fn a_local_copy_has_the_same_keys(cluster: &TestCluster) {
    let (mut restored, copy) = (TestCluster::planned(1, 1, &FLAGS), path(cluster, "copy"));
    succeed(cluster.cluster(0), &["backup", &copy]);
    let (data, address) = (path(&restored, "restored"), format!("--address=s1={}", restored.cluster(0)));
    for command in [&["check", &copy][..], &["restore", &copy, "--data", &data, &address]] {
        finish(command).assert_ok();
    }
    std::fs::rename(format!("{data}/s1"), restored.data(0)).unwrap();
    restored.start(0, &[]);
    restored.wait_until_ready();
    assert_eq!(export(&restored), export(cluster));
}

fn restore_keeps_the_rules_of_redis(cluster: &TestCluster) {
    let mut pipe = connect(cluster.plain(0));
    let hash = payload(&mut pipe, "user");
    let mut call = |line: &str| {
        let words = line.split(' ').map(|word| if word == "HASH" { &hash[..] } else { word.as_bytes() });
        pipe.call(&Vec::from_iter(words)).unwrap()
    };
    assert_eq!(call("RESTORE new 900000 HASH"), ok());
    assert!(matches!(call("PTTL new"), Reply::Integer(600_000..=900_000)));
    for line in ["RESTORE new 0 HASH", "RESTORE plain 0 HASH", "RESTORE new 0 damaged"] {
        assert!(matches!(call(line), Reply::Error(text) if text.starts_with(b"BUSYKEY")), "{line}");
    }
    for line in ["MULTI", "RESTORE plain 0 HASH REPLACE", "DUMP plain"] {
        call(line);
    }
    assert_eq!(call("EXEC"), Reply::Array(vec![ok(), Reply::Bulk(hash.clone().into())]));
    assert_eq!(call("EVAL return(redis.call('RESTORE',KEYS[1],0,ARGV[1])) 1 scripted HASH"), ok());
    assert_eq!(call("DUMP scripted").as_bytes(), Some(&hash[..]));
    assert_eq!(call("RESTORE new 1 HASH REPLACE ABSTTL"), ok());
    assert_eq!(call("EXISTS new"), Reply::Integer(0));
}

fn older_siblings_of_a_collection_are_named(cluster: &TestCluster) {
    let line = r#"{"key":"late","siblings":[{"value":"old","kind":"causal"},{"type":"set","value":["a"]}]}"#;
    let done = run(cluster.cluster(0), &["import", &save(cluster, "late.jsonl", line)]);
    done.assert_err(3, "\"late\" has siblings that are older");
    assert_eq!(json(&succeed(cluster.cluster(0), &["export", "--match", "late"]))["type"], "set");
}

/// Writes each type small and large, so that Redis uses each of its encodings. Returns the command that reads each key.
fn fill(redis: &mut Pipe) -> BTreeMap<String, String> {
    let mut reads = BTreeMap::new();
    for count in [5, 2_000] {
        let words = |word: fn(i64) -> String| Vec::from_iter((0..count).map(word)).join(" ");
        for (write, name, words, read) in [
            ("HSET", "hash", words(|at| format!("f{at} {}", at.pow(5) - 99)), "HGETALL #"),
            ("SADD", "set", words(|at| format!("member:{at}")), "SMEMBERS #"),
            ("SADD", "integers", words(|at| (at * 70_001 - 5).to_string()), "SMEMBERS #"),
            ("ZADD", "zset", words(|at| format!("{} m{at}", 1.0 / at as f64)), "ZRANGE # 0 -1 WITHSCORES"),
            ("RPUSH", "list", words(|at| "é".repeat(at as usize % 90)), "LRANGE # 0 -1"),
        ] {
            let key = format!("{name}:{count}");
            say(redis, &format!("{write} {key} {words}"));
            reads.insert(key.clone(), read.replace('#', &key));
        }
    }
    // Redis compresses the list to a small payload. The payload of the hash is longer than other arguments may be.
    let random = &mut fastrand::Rng::with_seed(1);
    for at in 0..300 {
        let noise = String::from_iter((0..10_000).map(|_| random.alphanumeric()));
        say(redis, &format!("HSET hash:large f{at} {noise}"));
        say(redis, &format!("RPUSH list:large {at:010000}"));
    }
    reads.insert("hash:large".to_owned(), "HGETALL hash:large".to_owned());
    reads.insert("list:large".to_owned(), "LRANGE list:large 0 -1".to_owned());
    say(redis, &format!("PEXPIREAT hash:5 {LATER_MS}"));
    reads
}

/// The items that a command reads, in an order that does not depend on the encoding.
fn items(redis: &mut Pipe, read: &str) -> Vec<Vec<Vec<u8>>> {
    let reply = say(redis, read);
    let strings =
        Vec::from_iter(reply.as_elements().unwrap().iter().map(|it| it.as_bytes().unwrap().to_vec()));
    let mut items =
        Vec::from_iter(strings.chunks(if read.starts_with('H') { 2 } else { 1 }).map(<[_]>::to_vec));
    if read.starts_with(['H', 'S']) {
        items.sort();
    }
    items
}

#[test]
#[ignore = "long: needs redis-server"]
fn collections_come_from_a_redis_and_go_back_unchanged() {
    let ports = Ports::reserve();
    let test = "collections_come_from_a_redis_and_go_back_unchanged";
    let Some(SourceRedis { address, pipe: redis, .. }) = &mut RedisServer::source(test, ports.of(0)[0], &[])
    else {
        return;
    };
    let reads = fill(redis);
    say(redis, &format!("HSET long a {}", "x".repeat(9 << 20)));
    say(redis, "HSET fields f v");
    // From Redis 7.4 and Valkey 9.
    let fields_expire = redis.call(&[b"HEXPIRE", b"fields", b"9000", b"FIELDS", b"1", b"f"]).unwrap();
    let fields_expire = !matches!(fields_expire, Reply::Error(_));
    say(redis, "ACL SETUSER copier on >pw ~* +@read +info +select");
    say(redis, "ACL SETUSER limited on >pw ~* +@read +info +select -memory");

    let cluster = TestCluster::ready(1, &FLAGS);
    let mut pipe = connect(cluster.plain(0));
    for user in ["limited", "copier"] {
        say(&mut pipe, "FLUSHALL");
        let done =
            run(cluster.cluster(0), &["import", "--json", "--from", &format!("redis://{user}:pw@{address}")]);
        assert_eq!(done.code, Some(3), "{done:?}");
        let result = json(&done.out);
        let skipped = result["skipped_keys"].as_array().unwrap().iter();
        let skipped: String =
            skipped.map(|it| format!("{} {}\n", it["key"], it["reason"]).replace('"', "")).collect();
        let last = if fields_expire { "fields field_expiry" } else { "" };
        assert_same_lines(&skipped, &format!("long value_too_long\n{last}"));
        assert_eq!(result["keys"], reads.len() + usize::from(!fields_expire));
    }
    assert_eq!(say(&mut pipe, "PEXPIRETIME hash:5"), Reply::Integer(LATER_MS as i64));
    for (key, read) in &reads {
        let (before, copied) = (items(redis, read), payload(&mut pipe, key));
        assert_eq!(
            pipe.call(&[b"RESTORE", b"direct", b"0", &payload(redis, key), b"REPLACE"]).unwrap(),
            ok()
        );
        for dumped in [copied, payload(&mut pipe, "direct")] {
            assert_eq!(redis.call(&[b"RESTORE", key.as_bytes(), b"0", &dumped, b"REPLACE"]).unwrap(), ok());
            assert!(items(redis, read) == before, "{key}");
        }
    }
}
