//! The data folders of releases 0.1 and 0.2 open without loss.
//!
//! `fixtures/data-0.1.tar.gz` is the folder of a single server, killed after some writes: 4,000
//! keys of 1,000 bytes in tables and the log, a value that expires in 2100, a deleted key, and two siblings.
//!
//! `fixtures/data-0.2.tar.gz` is such a folder too. It has values, counters, tokens, deletes and
//! expiries twice: those named `early:` are in tables, and those named `late:` in the log. Between them came 2,500 keys of
//! 4,000 bytes.

use super::{assert_undamaged, succeed, unpack};
use crate::{
    clocks::Clocks,
    harness::{PATIENT, TestCluster, skipped},
};
use clockwise_wire::resp::Reply;
use std::{
    fs,
    time::{SystemTime, UNIX_EPOCH},
};

/// When the folder of 0.2 was written, in milliseconds since 1970, and the token with which `once` was changed.
const WRITTEN_MS: i64 = 1_798_250_352_622;
const TOKEN: &str = "01a2b012-c6ca-7951-9089-e5b50f5f6bca:1";

/// A server that is not started yet, with the folder of a release.
fn unpacked(release: &str) -> TestCluster {
    let cluster = TestCluster::planned(1, 2, &[["--memory", "10MiB"], PATIENT].concat());
    unpack(release, &cluster.data(0));
    cluster
}

#[test]
fn the_data_folder_of_0_1_opens_without_loss() {
    let mut cluster = unpacked("0.1");
    cluster.start(0, &[]);
    cluster.wait_until_ready();

    let mut pipe = cluster.pipe(0);
    for first in (0..4_000).step_by(500) {
        let keys: Vec<String> = (first..first + 500).map(|key| format!("key-{key}")).collect();
        let commands: Vec<Vec<&[u8]>> = keys.iter().map(|key| vec![&b"GET"[..], key.as_bytes()]).collect();
        pipe.send(&commands).unwrap();
        for key in first..first + 500 {
            let value = &format!("{key}-").repeat(300)[..1_000.min(300 * format!("{key}-").len())];
            assert_eq!(pipe.receive().unwrap(), Reply::Bulk(value.to_owned().into()), "key-{key}");
        }
    }
    assert_eq!(cluster.call(0, &["GET", "plain"]), Reply::Bulk("value".into()));
    assert_eq!(cluster.call(0, &["GET", "gone"]), Reply::Null);
    assert!(matches!(cluster.call(0, &["TTL", "later"]), Reply::Integer(seconds) if seconds > 1_000_000));
    let siblings = format!("{:?}", cluster.call(0, &["CW.GET", "sib"]));
    assert!(siblings.contains("one") && siblings.contains("two"), "{siblings}");
    cluster.serves();
    cluster.stop(0);
    assert!(cluster.data(0).join("layout-1").exists(), "other servers may ask for the record of its layout");
    assert_undamaged(&cluster.data(0));
}

/// Otherwise one restored copy of a larger cluster would wait for a majority, and could not be recovered.
#[test]
fn a_restored_copy_awaits_no_upgrade() {
    let cluster = unpacked("0.2");
    let (copy, restored) = (cluster.data(0), cluster.folder.path().join("restored"));
    succeed(&["restore", copy.to_str().unwrap(), "--data", restored.to_str().unwrap()]);
    assert!(fs::read(restored.join("s1/format")).unwrap().ends_with(b"clockwise 7"));
}

#[test]
fn the_data_folder_of_0_2_opens_without_loss() {
    let mut cluster = unpacked("0.2");
    assert_undamaged(&cluster.data(0));
    cluster.start(0, &[]);
    cluster.wait_until_ready();

    let mut pipe = cluster.pipe(0);
    for key in 0..2_500 {
        let value = format!("{key}-").repeat(2_000)[..4_000].to_owned();
        let found = pipe.call(&[b"GET", format!("key-{key}").as_bytes()]).unwrap();
        assert!(found == Reply::Bulk(value.into()), "key-{key}");
    }
    for part in ["early", "late"] {
        let call = |command, name| cluster.call(0, &[command, &format!("{part}:{name}")]);
        for (name, value) in [("plain", "value"), ("text", "ab"), ("later", "v")] {
            assert_eq!(call("GET", name), Reply::Bulk(value.into()), "{part}:{name}");
        }
        for name in ["gone", "gone-counter", "expired"] {
            assert_eq!(call("GET", name), Reply::Null, "{part}:{name}");
        }
        assert_eq!(call("EXPIRETIME", "later"), Reply::Integer(4_102_444_800), "{part}");
        let siblings = format!("{:?}", call("CW.GET", "siblings"));
        assert!(siblings.contains("one") && siblings.contains("two"), "{siblings}");
        // The answer depends on the age of the token. Whatever it is, the change is not made again.
        cluster.call(0, &["CW.ONCE", TOKEN, "INCRBY", &format!("{part}:once"), "5"]);
        for (name, next) in [("counter", 43), ("mixed", 12), ("gone-counter", 1), ("once", 7)] {
            assert_eq!(call("INCR", name), Reply::Integer(next), "{part}:{name}");
        }
    }
    cluster.serves();

    assert_eq!(cluster.call_when_able(0, &["SELECT", "1"]), Reply::Simple("OK".into()));
    assert_eq!(cluster.call(0, &["COPY", "early:plain", "copy", "DB", "1"]), Reply::Integer(1));
    assert_eq!(cluster.call_when_able(0, &["HSET", "hash", "field", "value"]), Reply::Integer(1));
    let long = "v".repeat(2 << 20);
    assert_eq!(cluster.call_when_able(0, &["SET", "hash:long", &long]), Reply::Simple("OK".into()));
    assert_eq!(cluster.call(0, &["DEL", "hash:long"]), Reply::Integer(1));
    assert!(fs::read(cluster.data(0).join("format")).unwrap().ends_with(b"clockwise 7"));
    cluster.stop(0);
    assert_undamaged(&cluster.data(0));
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    let mut pipe = cluster.pipe(0);
    assert_eq!(pipe.call(&[b"SELECT", b"1"]).unwrap(), Reply::Simple("OK".into()));
    assert_eq!(pipe.call(&[b"DBSIZE"]).unwrap(), Reply::Integer(1));
    assert_eq!(pipe.call(&[b"GET", b"copy"]).unwrap(), Reply::Bulk("value".into()));
}

#[test]
#[ignore = "long: needs libfaketime"]
fn tokens_and_locks_of_0_2_hold_a_minute_after_they_were_written() {
    let mut cluster = unpacked("0.2");
    let clocks = match Clocks::new(cluster.folder.path(), 1) {
        Ok(clocks) => clocks,
        Err(why) => return skipped("tokens and locks of 0.2", &why),
    };
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    clocks.set(0, WRITTEN_MS + 60_000 - now_ms);
    cluster.environment = vec![clocks.environment(0)];
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    for part in ["early", "late"] {
        let (once, lock) = (format!("{part}:once"), format!("{part}:lock"));
        assert_eq!(cluster.call(0, &["CW.ONCE", TOKEN, "INCRBY", &once, "5"]), Reply::Integer(5), "{once}");
        assert_eq!(cluster.call(0, &["GET", &once]), Reply::Bulk("6".into()), "{once}");
        assert_eq!(cluster.call(0, &["SET", &lock, "another", "NX"]), Reply::Null, "{lock}");
        // It was taken for half an hour.
        let left = cluster.call(0, &["TTL", &lock]);
        assert!(matches!(left, Reply::Integer(1_600..=1_740)), "{lock}: {left:?}");
    }
}
