//! Commands that answer from a value or from their arguments alone. The expected answers are those of Redis 7.0.

use super::{
    find_full,
    tests::{call, error, parse},
};
use crate::*;
use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::{Protocol, ReplyWriter};

#[test]
fn some_errors_depend_on_the_key() {
    let cases = [
        ("getex k ex 0", Some("1"), "-ERR invalid expire time in 'getex' command"),
        ("getex k ex 0", None, "$-1"),
        ("getex k px x", Some("1"), "-ERR value is not an integer or out of range"),
        ("restore k 0 x", Some("1"), "-BUSYKEY Target key name already exists."),
        ("restore k 0 x", None, "-ERR DUMP payload version or checksum are wrong"),
        ("restore k -1 x", None, "-ERR Invalid TTL value, must be >= 0"),
    ];
    for (line, value, expected) in cases {
        assert_eq!(ask(line, value), expected, "{line} {value:?}");
    }
}

/// The answer to a command about this value.
fn ask(line: &str, value: Option<impl AsRef<[u8]>>) -> String {
    let Ok(Command::Read { read, .. }) = parse(line) else { panic!("{line}") };
    let entry = value.map(|value| Entry::string(Bytes::copy_from_slice(value.as_ref()), Some(9_000)));
    let mut out = Vec::new();
    ReplyWriter::new(&mut out, Protocol::Resp2)
        .reply(&read.reply(&Draft::new(entry, 1_000).with_age_ms(2_900)));
    String::from_utf8(out).unwrap().replace("\r\n", " ").trim().to_string()
}

#[test]
fn bits_are_read_as_by_redis() {
    let hello = Some("hello world");
    let cases = [
        ("getbit s 1", hello, ":1"),
        ("getbit s 7", hello, ":0"),
        ("getbit s 4294967295", hello, ":0"),
        ("getbit s 7", None, ":0"),
        ("bitcount s", hello, ":45"),
        ("bitcount s", None, ":0"),
        ("bitcount s", Some(""), ":0"),
        ("bitcount s 0 0", hello, ":3"),
        ("bitcount s 1 3 bit", hello, ":2"),
        ("bitcount s 1 3 byte", hello, ":12"),
        ("bitcount s 5 2", hello, ":0"),
        ("bitcount s -2 -3", hello, ":0"),
        ("bitpos s 1", hello, ":1"),
        ("bitpos s 0", hello, ":0"),
        ("bitpos s 1 2", hello, ":17"),
        ("bitpos s 1 2 4 bit", hello, ":2"),
        ("bitpos s 0 0 -1", hello, ":0"),
        ("bitpos s 1 7 -1 bit", hello, ":9"),
        ("bitpos s 1", None, ":-1"),
        ("bitpos s 0", None, ":0"),
        ("bitpos s 0 1 2", None, ":0"),
        ("bitpos s 0", Some(""), ":-1"),
        ("bitpos s 1 20", hello, ":-1"),
        ("bitpos s 1 -50 -100", hello, ":1"),
        ("bitcount s -50 -100", hello, ":0"),
    ];
    for (line, value, expected) in cases {
        assert_eq!(ask(line, value), expected, "{line} {value:?}");
    }
    // Zeros follow a value, unless an end is named.
    assert_eq!(ask("bitpos s 0 0", Some([255, 255])), ":16");
    assert_eq!(ask("bitpos s 0 0 -1", Some([255, 255])), ":-1");
}

#[test]
fn lengths_parts_and_expiries_are_read_as_by_redis() {
    for (line, found, missing) in [
        ("ttl a", ":8", ":-2"),
        ("pttl a", ":8000", ":-2"),
        ("expiretime a", ":9", ":-2"),
        ("pexpiretime a", ":9000", ":-2"),
        ("exists a", ":1", ":0"),
        ("touch a", ":1", ":0"),
        ("strlen a", ":5", ":0"),
        ("getrange a 1 -2", "$3 ell", "$0"),
        ("type a", "+string", "+none"),
    ] {
        assert_eq!([Some("hello"), None].map(|value| ask(line, value)), [found, missing], "{line}");
    }
}

#[test]
fn objects_are_described_as_by_redis() {
    let long = "a".repeat(45);
    let cases = [
        ("object encoding k", Some("12345"), "$3 int"),
        ("object encoding k", Some("012"), "$6 embstr"),
        ("object encoding k", Some(&long[1..]), "$6 embstr"),
        ("object encoding k", Some(&long), "$3 raw"),
        ("object encoding k", None, "$-1"),
        ("object refcount k", Some("12345"), ":1"),
        ("object refcount k", Some("9999"), ":2147483647"),
        ("object idletime k", Some("x"), ":2"),
        ("object freq k", None, "$-1"),
        ("memory usage k", Some("12345"), ":70"),
        ("memory usage k samples 0", None, "$-1"),
    ];
    for (line, value, expected) in cases {
        assert_eq!(ask(line, value), expected, "{line} {value:?}");
    }
    assert!(
        ask("object freq k", Some("1")).starts_with("-ERR An LFU maxmemory policy is not selected, access")
    );
}

fn common(line: &str, a: &'static str, b: &'static str) -> String {
    let Ok(Command::Lcs { options, .. }) = parse(line) else { panic!("{line}") };
    let mut out = Vec::new();
    options.answer(&a.into(), &b.into(), &mut ReplyWriter::new(&mut out, Protocol::Resp2));
    String::from_utf8(out).unwrap().replace("\r\n", " ").trim().to_string()
}

#[test]
fn common_subsequences_are_those_of_redis() {
    let (a, b) = ("ohmytext", "mynewtext");
    assert_eq!(common("lcs a b", a, b), "$6 mytext");
    assert_eq!(common("lcs a b len", a, b), ":6");
    let places = "*4 $7 matches *2 *2 *2 :4 :7 *2 :5 :8 *2 *2 :2 :3 *2 :0 :1 $3 len :6";
    assert_eq!(common("lcs a b idx", a, b), places);
    let long = "*4 $7 matches *1 *3 *2 :4 :7 *2 :5 :8 :4 $3 len :6";
    assert_eq!(common("lcs a b idx minmatchlen 4 withmatchlen", a, b), long);
    assert_eq!(common("lcs a b", "", b), "$0");
    let large = "x".repeat(3_000);
    let most: &str = "a".repeat(2_048).leak();
    assert_eq!(common("lcs a b len", most, most), ":2048");
    let options = Lcs::default();
    let mut out = Vec::new();
    let large = Bytes::from(large);
    options.answer(&large, &large, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
    assert!(out.starts_with(b"-ERR the values are too long for LCS"));
}

#[test]
fn scans_are_parsed() {
    let scan = |line| match parse(line) {
        Ok(Command::Keyspace(KeyspaceCommand::Scan(scan))) => scan,
        other => panic!("{line}: {other:?}"),
    };
    let first = Scan { from: Some(Cursor::START), pattern: None, count: 10, value_type: None };
    assert_eq!(scan("scan 0"), first);
    let all = scan("scan 0 match a* count 7 type STRING");
    assert_eq!(
        all,
        Scan {
            pattern: Some("a*".into()),
            count: 7,
            value_type: Some(crate::collection::ValueType::String),
            ..first
        }
    );
    assert_eq!(scan("scan 0 type ZSET").value_type, Some(crate::collection::ValueType::SortedSet));
    assert!(scan("scan 0 type module").from.is_none() && scan("scan -1").from.is_none());
}

#[test]
fn errors_are_those_of_redis() {
    let integer = "ERR value is not an integer or out of range";
    let syntax = "ERR syntax error";
    let bit = "ERR bit offset is not an integer or out of range";
    let count = "ERR count should be greater than or equal to -1";
    let cases = [
        ("scan x", "ERR invalid cursor"),
        ("scan 18446744073709551616", "ERR invalid cursor"),
        ("scan 0 count 0", syntax),
        ("scan 0 count x", integer),
        ("scan 0 match", syntax),
        ("scan 0 foo 1", syntax),
        ("getbit s -1", bit),
        ("getbit s 4294967296", bit),
        ("bitcount s 1", syntax),
        ("bitcount s x 1", integer),
        ("bitcount s 1 3 foo", syntax),
        ("bitpos s 2", "ERR The bit argument must be 1 or 0."),
        ("bitpos s x", integer),
        ("bitpos s 1 2 4 foo", syntax),
        ("bitpos s 1 1 2 bit 4", syntax),
        ("bitpos s 1 1 x foo", syntax),
        ("bitfield s get foo", syntax),
        ("bitfield s set u8 x", syntax),
        ("bitfield_ro s set u8 0 x", integer),
        ("bitfield_ro s set u8 0 1", "ERR BITFIELD_RO only supports the GET subcommand"),
        ("expire s x foo", "ERR Unsupported option foo"),
        ("getex s ex 1 persist", syntax),
        ("restore s 0 x idletime 1 freq 1", syntax),
        ("restore s 0 x freq 256", "ERR Invalid FREQ value, must be >= 0 and <= 255"),
        ("lcs s s foo", syntax),
        ("lcs s s idx len", "ERR If you want both the length and indexes, please just use IDX."),
        ("memory usage s samples -1", syntax),
        ("memory usage s samples x", integer),
        ("object encoding", "ERR wrong number of arguments for 'object|encoding' command"),
        ("object foo s", "ERR unknown subcommand 'foo'. Try OBJECT HELP."),
        ("slowlog get x", count),
        ("slowlog get -2", count),
        ("latency graph x", "ERR No samples available for event 'x'"),
        ("acl cat nosuch", "ERR Unknown category 'nosuch'"),
        ("function flush foo", "ERR FUNCTION FLUSH only supports SYNC|ASYNC option"),
        ("client kill id x", "ERR client-id should be greater than 0"),
        ("client kill type foo", "ERR Unknown client type 'foo'"),
        ("client kill skipme maybe", syntax),
        ("client pause 10 foo", "ERR CLIENT PAUSE mode must be WRITE or ALL"),
        ("client pause abc", "ERR timeout is not an integer or out of range"),
        ("client pause -5", "ERR timeout is negative"),
        ("client reply foo", syntax),
        ("client unblock 999 foo", "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        ("client unblock x", integer),
        ("client tracking foo", syntax),
        ("command getkeysandflags nosuch a", "ERR Invalid command specified"),
        (
            "command getkeysandflags ping",
            "ERR wrong number of arguments for 'command|getkeysandflags' command",
        ),
    ];
    for (line, text) in cases {
        assert_eq!(error(line), text, "{line}");
    }
}

#[test]
fn constant_answers_fit_both_protocols() {
    let answer = |line: &str, protocol| {
        let Ok(Call { command: Command::Reply(reply), spec }) = call(line) else { panic!("{line}") };
        assert_eq!(find_full(spec.name.as_bytes()), Some(spec));
        let mut out = Vec::new();
        ReplyWriter::new(&mut out, protocol).reply(&reply);
        String::from_utf8(out).unwrap()
    };
    assert_eq!(answer("acl save", Protocol::Resp3), "+OK\r\n");
    assert_eq!(answer("acl cat", Protocol::Resp2).split("\r\n").next(), Some("*21"));
    assert!(answer("acl cat bitmap", Protocol::Resp2).contains("getbit"));
    assert_eq!(answer("function flush async", Protocol::Resp2), "+OK\r\n");
    assert_eq!(answer("latency latest", Protocol::Resp2), "*0\r\n");
}
