//! Tests of the format, of the forms of files, and of the messages for bad lines.

use super::{split::LINE_BYTES, *};
use crate::{Key, Kind, Sibling, Value};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, Item, Score, ValueType};

const GOLDEN: &str = r#"{"v":1,"db":0,"key":"greeting","type":"string","value":"Grüße 🦀\n\"x\""}
{"v":1,"db":15,"key_base64":"/w==","type":"string","value_base64":"AAE=","expires_at_ms":1900000000000}
{"v":1,"db":0,"key":"","type":"string","value":"","kind":"causal"}
{"v":1,"db":2,"key":"cart","siblings":[{"type":"string","value":"milk"},{"type":"string","value":"eggs","kind":"causal","expires_at_ms":1900000000000}]}
{"v":1,"db":0,"key":"user","type":"hash","value":{"name":"a\"b","7":""},"expires_at_ms":1900000000000}
{"v":1,"db":0,"key":"photo","type":"hash","value_base64":{"anBn":"/w=="}}
{"v":1,"db":0,"key":"tags","type":"set","value":["9","10","a"]}
{"v":1,"db":0,"key":"ranks","type":"zset","value":[{"member":"b","score":"-inf"},{"member":"c","score":2},{"member":"a","score":1.5e+300}]}
{"v":1,"db":0,"key":"jobs","siblings":[{"type":"list","value":["b","a","b"]},{"type":"string","value":"x","kind":"causal"}]}
"#;

fn collection(kind: ValueType, items: &[Item<'_>]) -> Value {
    Value::Collection(Collection::from_unordered(kind, items.to_vec()).unwrap())
}

fn golden_entries() -> Vec<Entry> {
    let key =
        |database: u8, name: &'static [u8]| Key::new(Database::new(database).unwrap(), Bytes::from(name));
    let sibling = |value: &'static str, kind, expires_ms| Sibling {
        value: Value::String(value.into()),
        kind,
        expires_ms,
    };
    let later = Some(1_900_000_000_000);
    let members = |strings: [&'static str; 3]| strings.map(|string| Item::member(string.as_bytes()));
    let fields = [Item { key: b"name", value: b"a\"b" }, Item { key: b"7", value: b"" }];
    let [a, b, c] = [1.5e300, f64::NEG_INFINITY, 2.0].map(Score::new);
    let scored = [Item::scored(b"a", &a), Item::scored(b"b", &b), Item::scored(b"c", &c)];
    let mut jobs =
        Entry::single(key(0, b"jobs"), collection(ValueType::List, &members(["b", "a", "b"])), None);
    jobs.siblings.push(sibling("x", Kind::Causal, None));
    vec![
        Entry::plain(key(0, b"greeting"), "Grüße 🦀\n\"x\"".into(), None),
        Entry::plain(key(15, b"\xff"), "\0\u{1}".into(), later),
        Entry { key: key(0, b""), siblings: vec![sibling("", Kind::Causal, None)] },
        Entry {
            key: key(2, b"cart"),
            siblings: vec![sibling("milk", Kind::Register, None), sibling("eggs", Kind::Causal, later)],
        },
        Entry::single(key(0, b"user"), collection(ValueType::Hash, &fields), later),
        Entry::single(
            key(0, b"photo"),
            collection(ValueType::Hash, &[Item { key: b"jpg", value: b"\xff" }]),
            None,
        ),
        Entry::single(key(0, b"tags"), collection(ValueType::Set, &members(["a", "10", "9"])), None),
        Entry::single(key(0, b"ranks"), collection(ValueType::SortedSet, &scored), None),
        jobs,
    ]
}

/// Returns one byte at a time, as a slow pipe may.
struct Trickle<'a>(&'a [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        (&mut self.0).take(1).read(buffer)
    }
}

fn read(input: impl Read) -> Result<Vec<Entry>> {
    LineReader::new(input, TargetDatabase::AsNamed).collect()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn entries_keep_their_bytes() {
    let mut written = Vec::new();
    golden_entries().iter().for_each(|entry| write_entry(&mut written, entry).unwrap());
    assert_eq!(String::from_utf8(written).unwrap(), GOLDEN);
    assert_eq!(read(GOLDEN.as_bytes()).unwrap(), golden_entries());
}

#[test]
fn files_are_read_as_people_save_them() {
    let windows = format!("\u{feff}{}", GOLDEN.replace('\n', "\r\n"));
    let forms = [
        windows.clone().into_bytes(),
        GOLDEN.replace('\n', "\r").into_bytes(),
        GOLDEN.trim_end().into(),
        format!("\u{feff}\r\n\n{}", GOLDEN.replace('\n', " \t\r\n\r\n\u{a0}\n  ")).into_bytes(),
        GOLDEN.replace("1900000000000", "1.9e12").replace("==", "").replace("\":", "\" : ").into_bytes(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
    ];
    for (at, form) in forms.iter().enumerate() {
        assert_eq!(read(&form[..]), Ok(golden_entries()), "form {at}");
        assert_eq!(read(Trickle(form)), Ok(golden_entries()), "form {at}");
    }
    assert_eq!(read(&b""[..]), Ok(Vec::new()));
}

#[test]
fn a_line_needs_only_a_key_and_a_value() {
    let (line, database) = (r#"{"value":"1","key":"a","expires_at_ms":null}"#, Database::new(3).unwrap());
    let found: Result<Vec<Entry>> =
        LineReader::new(line.as_bytes(), TargetDatabase::Only(database)).collect();
    assert_eq!(found, Ok(vec![Entry::plain(Key::new(database, "a".into()), "1".into(), None)]));
}

#[test]
fn a_bad_line_is_named_with_its_cause() {
    let long =
        |name: &str, other: &str, bytes| format!(r#"{{"{other}":"","{name}":"{}"}}"#, "x".repeat(bytes));
    let (long_key, long_value) = (long("key", "value", 4_097), long("value", "key", (8 << 20) + 1));
    for (line, cause) in [
        ("key,value", "not a JSON object"),
        (r#"[{"key":"a","value":"1"}]"#, "jq -c '.[]'"),
        (r#"{"key":"a","val"#, "cut off"),
        (r#"{"key":"a","value":"1"},"#, "trailing characters (column 24)"),
        (r#"{"key":"a"}"#, "`value` is missing"),
        (r#"{"key":"a","value":1}"#, "expected a string"),
        (r#"{"key":"a","key":"b","value":"1"}"#, "duplicate field `key`"),
        (r#"{"key":"a","key_base64":"","value":"1"}"#, "not both"),
        (r#"{"key":"a","value_base64":"!"}"#, "not base64"),
        (r#"{"key":"a","value":"1","ttl":5}"#, "unknown field `ttl`"),
        (r#"{"key":"a","value":"1","\u001b[2J":5}"#, "unknown field `?[2J`"),
        (r#"{"key":"a","value":"1","db":16}"#, "0 to 15"),
        (r#"{"key":"a","value":"1","kind":"x"}"#, "`kind` must be"),
        (r#"{"key":"a","value":"1","expires_at_ms":1900000000}"#, "looks like seconds"),
        (r#"{"key":"a","value":"1","expires_at_ms":-1}"#, "leave it out"),
        (r#"{"key":"a","value":"1","expires_at_ms":0}"#, "leave it out"),
        (r#"{"v":2,"key":"a","other":1}"#, "reads version 1"),
        (r#"{"key":"a","type":"graph","value":{"f":"1"}}"#, "the type is \"graph\""),
        (r#"{"key":"a","siblings":[]}"#, "1 to 1024"),
        (r#"{"key":"a","value":"1","siblings":[{"value":"2"}]}"#, "into each sibling"),
        (r#"{"key":"a","siblings":[{"key":"b","value":"2"}]}"#, "a sibling has only"),
        (&long_key, "the key has 4097 bytes"),
        (&long_value, "the limit is 8388608"),
    ] {
        let file = format!("{{\"key\":\"a\",\"value\":\"1\"}}\r\n\r\n{line}\r\n");
        let message = read(file.as_bytes()).unwrap_err().message;
        assert!(message.starts_with("line 3: ") && message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn a_collection_may_be_in_any_order_and_its_scores_are_exact() {
    let line = r#"{"value": [ {"score": "+Infinity", "member": "a"}, {"member": "b", "score": 1.0 } ], "type": "ZSET", "key": "k"}"#;
    let [a, b] = [f64::INFINITY, 1.0].map(Score::new);
    let expected = collection(ValueType::SortedSet, &[Item::scored(b"a", &a), Item::scored(b"b", &b)]);
    assert_eq!(read(line.as_bytes()).unwrap()[0].siblings[0].value, expected);

    let numbers =
        (0..2_000_u64).map(|at| f64::from_bits(at.wrapping_mul(0x9e37_79b9_7f4a_7c15))).chain([-0.0]);
    let scores =
        Vec::from_iter(numbers.filter(|it| !it.is_nan()).map(|it| (format!("{it:e}"), Score::new(it))));
    let items = Vec::from_iter(scores.iter().map(|(member, score)| Item::scored(member.as_bytes(), score)));
    let entry =
        Entry::single(Key::new(Database::ZERO, "k".into()), collection(ValueType::SortedSet, &items), None);
    let mut written = Vec::new();
    write_entry(&mut written, &entry).unwrap();
    assert!(read(&written[..]) == Ok(vec![entry]));
}

#[test]
fn a_bad_collection_is_named_with_its_cause() {
    let long = format!(r#""type":"list","value":["a","{}"]"#, "x".repeat(9 << 20));
    for (fields, cause) in [
        (r#""value":["a"]"#, "give its `type`"),
        (
            r#""type":"hash","value":"a""#,
            r#"in the hash: invalid type: string "a", expected an object such as"#,
        ),
        (r#""type":"hash","value":{"f":1}"#, "expected a string"),
        (r#""type":"hash","value":{"f":"1","f":"2"}"#, "twice"),
        (r#""type":"set","value":["a","a"]"#, "twice"),
        (r#""type":"set","value":[]"#, "leave the line out"),
        (r#""type":"list","value_base64":["!"]"#, "not base64"),
        (r#""type":"list","value":["a"],"kind":"causal""#, "only a string can be causal"),
        (r#""type":"zset","value":{"a":1}"#, r#"[{"member":"a","score":1.5}]"#),
        (r#""type":"zset","value":[{"member":"a"}]"#, "missing field `score`"),
        (r#""type":"zset","value":[{"member":"a","score":"nan"}]"#, "a score must be"),
        (r#""type":"zset","value":[{"member":"a","score":null}]"#, "a score must be"),
        (r#""type":"zset","value":[{"member":"a","score":1e999}]"#, "a score must be"),
        (&long, "an item exceeds the limit of 8454112 bytes"),
    ] {
        let message = read(format!(r#"{{"key":"a",{fields}}}"#).as_bytes()).unwrap_err().message;
        assert!(message.starts_with("line 1: ") && message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn a_wrong_line_is_refused_before_its_end() {
    let long = format!("\"{}\",", "x".repeat(1 << 20)).repeat(18);
    for (start, cause) in [
        ("[", "JSON array"),
        (&format!("\u{feff} [{long}"), "JSON array"),
        (r#"{"key":"a","value":""#, "the limit is 8388608"),
        (&format!(r#"{{"rows":[{long}"#), "unknown field `rows`"),
    ] {
        let message = read(start.as_bytes().chain(std::io::repeat(b'x'))).unwrap_err().message;
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn an_escape_counts_as_one_byte_of_a_string() {
    let line = format!(r#"{{"key":"","value":"{}{}"}}"#, "x".repeat(7 << 20), r"\u0000".repeat(1 << 20));
    assert_eq!(read(line.as_bytes()).unwrap()[0].bytes(), 8 << 20);
}

#[test]
fn other_encodings_and_endless_lines_are_named() {
    let cut = utf16("\u{feff}\n{\"key\":\"🦀", u16::to_le_bytes);
    for (file, cause) in [
        (&b"\n{\"key\":\"Z\xfcrich\",\"value\":\"\"}"[..], "line 2: byte 10 is not UTF-8"),
        (&cut[..cut.len() - 2], "line 2: byte 9 is not UTF-8"),
        (
            &[&cut[..cut.len() - 2], &utf16(r#"","value":""}"#, u16::to_le_bytes)].concat(),
            "line 2: byte 9 is not UTF-8",
        ),
        (b"\xef\xbb\xbf{\"key\":\"Z\xfcrich\",\"value\":\"\"}", "line 1: byte 10 is not UTF-8"),
        (
            &utf16(r#"{"key":"a","value":""}"#, u16::to_le_bytes),
            "line 1: it has zero bytes, as UTF-16 without",
        ),
        (
            &utf16(r#"{"key":"a","value":""}"#, u16::to_be_bytes),
            "line 1: it has zero bytes, as UTF-16 without",
        ),
    ] {
        let message = read(file).unwrap_err().message;
        assert!(message.starts_with(cause), "{message}");
    }
    let message = read(std::io::repeat(b'x')).unwrap_err().message;
    assert_eq!(message, format!("line 1: the line is longer than {LINE_BYTES} bytes"));
}

#[test]
fn a_given_database_is_never_ignored() {
    let five = Database::new(5).unwrap();
    let read = |file: &str, target| {
        let entries =
            LineReader::new(file.as_bytes(), target).map(|entry| entry.map(|entry| entry.key.database()));
        entries.collect::<Result<Vec<_>>>().map_err(|error| error.message)
    };
    let (first, moved) = (GOLDEN.lines().next().unwrap(), TargetDatabase::Moved { from: None, to: five });
    assert_eq!(read(first, moved), Ok(vec![five]));
    assert!(read(GOLDEN, moved).unwrap_err().starts_with("line 2: `db` is 15 after 0"));
    assert!(read(first, TargetDatabase::Only(five)).unwrap_err().starts_with("line 1: `db` is 0, but"));
}

#[test]
fn siblings_beyond_the_limits_of_a_write_are_read_and_counted() {
    let line = |count, bytes| {
        let sibling = format!(r#"{{"value":"{}"}}"#, "x".repeat(bytes));
        format!(r#"{{"key":"a","siblings":[{}]}}"#, vec![sibling; count].join(","))
    };
    for (count, bytes, excess) in [(64, 1, 0), (80, 1, 16), (3, 8 << 20, 0), (4, (8 << 20) - 100, 1)] {
        assert_eq!(read(line(count, bytes).as_bytes()).unwrap()[0].excess_siblings(), excess);
    }
    assert!(read(line(1_025, 0).as_bytes()).unwrap_err().message.contains("1 to 1024 siblings"));
}

#[test]
fn the_parts_of_a_collection_are_read_only_if_all_are_there() {
    let golden = [
        r#"{"v":1,"db":0,"key":"jobs","part":1,"parts":3,"type":"list","value":["b"]}"#,
        r#"{"v":1,"db":0,"key":"jobs","part":2,"parts":3,"type":"list","value":["a"]}"#,
        r#"{"v":1,"db":0,"key":"jobs","part":3,"parts":3,"siblings":[{"type":"list","value":["b"]},{"type":"string","value":"x","kind":"causal"}]}"#,
    ];
    let entries = |text: &[u8]| LineReader::new(text, TargetDatabase::AsNamed).collect::<Result<Vec<_>>>();
    let mut out = Vec::new();
    golden_entries().into_iter().for_each(|entry| encode::write_parts(&mut out, entry, 2).unwrap());
    assert!(out.ends_with((golden.join("\n") + "\n").as_bytes()));
    assert_eq!(entries(&out).unwrap(), golden_entries());
    let [first, second, last] = golden;
    for (lines, cause) in [
        (&[second, last][..], "line 1: part 1 of 3 of key \"jobs\" is missing"),
        (&[first, last], "line 2: part 2 of 3"),
        (&[first, second], "part 3 of 3"),
        (&[first, &second.replace("jobs", "other"), last], "part 2 of 3"),
        (&[first, &second.replace("list", "set"), last], "different types"),
        (&[&first.replace('}', ",\"expires_at_ms\":5}"), second, last], "no expiry"),
        (&[&first.replace("\"parts\":3,", "")], "from 1 to `parts`"),
    ] {
        let message = entries(lines.join("\n").as_bytes()).unwrap_err().message;
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn a_long_line_is_read_in_pieces() {
    let read = |line: &str| LineReader::new(line.as_bytes(), TargetDatabase::AsNamed).next().unwrap();
    let (text, written) = ("x".repeat(100_000), |entry: &Entry| {
        let mut out = Vec::new();
        write_entry(&mut out, entry).map(|()| String::from_utf8(out).unwrap()).unwrap()
    });
    for count in [50, 90] {
        let items =
            Vec::from_iter((0..count).map(|at| format!(r#""{at:02}\",]\"value\":[{text}\\""#))).join(",");
        let start = r#"{"v":1,"db":0,"key":"k","siblings":[{"type":"string","value":"a"},"#;
        let entry = read(&format!(r#"{start}{{"value" : [{items}],"type":"set"}}]}}"#)).unwrap();
        assert_eq!(matches!(entry.siblings[1].value, Value::Spooled(_)), count == 90);
        assert!(written(&entry).trim_end() == format!(r#"{start}{{"type":"set","value":[{items}]}}]}}"#));
        let twice = read(&format!(r#"{{"key":"k","type":"set","value":["a",{items},"a"]}}"#));
        assert_eq!(twice.unwrap_err().message, "line 1: in the set: a field or member is there twice");
    }
}

const STREAM: &str = r#"{"v":1,"db":0,"key":"events","type":"stream","value":[{"id":"1-1","fields":["f","v"]},{"id":"2-0","fields":["f","1","f","2"]}],"stream":{"last_id":"3-0","max_deleted_id":"3-0","entries_added":3,"groups":[{"name":"mail","last_id":"1-1","entries_read":1,"consumers":[{"name":"ada","seen_ms":7,"active_ms":6}],"pending":[{"id":"1-1","consumer":"ada","delivered_ms":6,"deliveries":1}]}]}}"#;

fn rewritten(line: &[u8]) -> crate::Result<String> {
    let mut out = Vec::new();
    for entry in LineReader::new(line, TargetDatabase::AsNamed) {
        write_entry(&mut out, &entry?).unwrap();
    }
    Ok(String::from_utf8(out).unwrap().trim_end().to_owned())
}

#[test]
fn a_stream_keeps_its_line_and_a_wrong_one_is_explained() {
    assert_eq!(rewritten(STREAM.as_bytes()).unwrap(), STREAM);
    let short =
        rewritten(br#"{"key":"a","type":"stream","value":[{"id":"5","fields":["\u0000",""]}]}"#).unwrap();
    assert!(
        short
            .contains(r#"["AA==",""]}],"stream":{"last_id":"5-0","max_deleted_id":"0-0","entries_added":1,"#),
        "{short}"
    );
    assert_eq!(rewritten(short.as_bytes()).unwrap(), short);
    for (good, bad, why) in [
        ("2-0", "1-1", "must rise"),
        ("2-0", "4-0", "must cover"),
        ("2-0", "*", "must look like"),
        (r#","v"]"#, "]", "a value for each"),
        ("ada", "bob", "must name a consumer"),
        (r#"groups":["#, r#"groups":[{"name":"mail","last_id":"0"},"#, "twice"),
        ("pending", "pendings", "unknown field"),
        ("stream", "list", "only the type stream"),
        (r#""db":0"#, r#""part":1,"parts":2"#, "no parts"),
    ] {
        let error = rewritten(STREAM.replacen(good, bad, 1).as_bytes()).unwrap_err();
        assert!(error.message.contains(why), "{bad}: {error}");
    }
    for (at, byte) in (0..STREAM.len()).flat_map(|at| b"09-\"]".map(|byte| (at, byte))) {
        let mut changed = STREAM.as_bytes().to_vec();
        changed[at] = byte;
        if let Ok(line) = rewritten(&changed) {
            assert_eq!(rewritten(line.as_bytes()).unwrap(), line);
        }
    }
}
