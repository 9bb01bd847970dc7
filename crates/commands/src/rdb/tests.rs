//! Payloads of real servers, golden bytes, and mutated payloads. `CLOCKWISE_FUZZ_MUTANTS` sets their number for a longer run.

#[path = "../../../wire/tests/fuzzing/mutate.rs"]
mod mutate;

use super::{PayloadError::*, *};
use crate::{
    collection::{Item, Score},
    limits::UNPAGED_BYTES,
};
use alloc::{string::String, vec};
use fastrand::Rng;

const MUTANTS: u64 = 20_000;

/// Each line has the server that answered `DUMP`, the name of the value, and the payload in hex. The settings of the servers
/// were varied to get each encoding.
const GOLDEN: &str = include_str!("golden.txt");

fn golden() -> impl Iterator<Item = (&'static str, &'static str, Vec<u8>)> {
    GOLDEN.lines().map(|line| {
        let [server, name, hex] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (server, name, (0..hex.len()).step_by(2).map(byte).collect())
    })
}

/// A string for each form of an element.
fn words() -> Vec<String> {
    let short = "a 0 12 127 -1 4095 -4096 32767 -32768 8388607 -8388608 2147483647 -2147483648 \
                 9223372036854775807 -9223372036854775808 007 ";
    short.split(' ').map(String::from).chain(["x".repeat(64), "y".repeat(300), "z".repeat(4_100)]).collect()
}

fn members(kind: ValueType, strings: &[impl AsRef<[u8]>]) -> Collection {
    Collection::from_unordered(kind, strings.iter().map(|it| Item::member(it.as_ref())).collect()).unwrap()
}

/// The value that a line of [`GOLDEN`] names.
fn expected(name: &str) -> Result<Collection, PayloadError> {
    let words = words();
    let scores =
        [f64::NEG_INFINITY, -1e300, -3.0, 0.0, 0.1, 17.0, 4_294_967_296.0, f64::INFINITY].map(Score::new);
    let fields = words.chunks(2).map(|pair| Item { key: pair[0].as_bytes(), value: pair[1].as_bytes() });
    let scored = words.iter().zip(&scores).map(|(word, score)| Item::scored(word.as_bytes(), score));
    Ok(match name.split_once(':').unwrap_or((name, "")) {
        ("hash", _) => Collection::pack(ValueType::Hash, fields).unwrap(),
        ("zset", _) => Collection::pack(ValueType::SortedSet, scored).unwrap(),
        ("set", _) => members(ValueType::Set, &words),
        ("list", _) => members(ValueType::List, &words),
        ("intset", number) => members(ValueType::Set, &[number, &["-", number].concat(), "0"]),
        ("boundary", _) => members(ValueType::List, &[&"x".repeat(16_378), "a"]),
        ("stream", "newer") => return Err(Stream),
        ("stream", group) => stream_tests::golden_stream(group),
        ("module", _) => return Err(Module),
        ("field-expiry", _) => return Err(FieldExpiry),
        ("array", _) => return Err(UnknownType(28)),
        _ => panic!("{name}"),
    })
}

fn collection_in(payload: &[u8]) -> Result<Collection, PayloadError> {
    decode(payload).map(|entry| Collection::of(&entry).unwrap())
}

#[test]
fn every_encoding_of_redis_and_valkey_is_read_or_named() {
    for (server, name, payload) in golden() {
        let (found, expected) = (collection_in(&payload), expected(name));
        // A hash table has no order, and Redis moves a field whose expiry is removed.
        if let (HASH | 25, Ok(found), Ok(expected)) = (payload[0], &found, &expected) {
            let is_found = |item: Item<'_>| found.iter().any(|it| it == item);
            assert!(found.len() == expected.len() && expected.iter().all(is_found), "{server}");
        } else {
            assert_eq!(found, expected, "{server} {name}, type {}", payload[0]);
        }
    }
    let types = std::collections::BTreeSet::from_iter(golden().map(|(.., payload)| payload[0]));
    assert!([2, 4, 5, 11, 12, 13, 14, 16, 17, 18, 20, 25].iter().all(|number| types.contains(number)));
}

#[test]
fn encodings_from_before_redis_4_are_read() {
    let ziplist = b"\x0a\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf3\xff";
    assert_eq!(collection_in(&signed(ziplist.into())), Ok(members(ValueType::List, &["a", "2"])));
    let found = collection_in(&signed(b"\x03\x03\x01a\xfe\x01b\x031.5\x01c\xff".into())).unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.score())), [f64::NEG_INFINITY, 1.5, f64::INFINITY]);
}

#[test]
fn zipmaps_and_hashes_with_templates_are_read() {
    let expected = Collection::pack(ValueType::Hash, [Item { key: b"f", value: b"7" }]).unwrap();
    for value in [
        &b"\x09\x09\x01\x01f\x01\x027..\xff"[..],
        b"\x09\x0b\xfe\x01f\xfe\x01\0\0\0\x007\xff",
        b"\x1d\0\x0a\x0a\0\0\0\x01\0\x81f\x02\xff\x0b\x0b\0\0\0\x02\0\x03\x01\x07\x01\xff",
        b"\x1f\x01\x01\x01f\xc0\x07",
    ] {
        assert_eq!(collection_in(&signed(value.into())).as_ref(), Ok(&expected), "{value:x?}");
    }
    let lacks_a_value = b"\x1d\x01\x02\x01f\x01g\x0b\x0b\0\0\0\x02\0\x03\x01\x07\x01\xff";
    assert_eq!(collection_in(&signed(lacks_a_value.into())), Err(Malformed));
}

#[test]
fn auxiliary_fields_may_follow_a_value() {
    for payload in golden().map(|(.., payload)| payload).chain([encode_string(b"a")]) {
        let followed =
            |more: &[u8]| decode(&signed([&payload[..payload.len() - FOOTER_BYTES], more].concat()));
        assert_eq!(followed(b"\xfa\x0bmvcc-tstamp\xc0\x01"), decode(&payload));
        assert!(followed(b"\xfa\x0bmvcc-tstamp").is_err());
    }
}

#[test]
fn collections_have_their_golden_bytes() {
    let score = Score::new(1.5);
    let cases: [(_, _, &[u8]); 4] = [
        (ValueType::Hash, Item { key: b"f", value: b"vw" }, b"\x04\x01\x01f\x02vw"),
        (ValueType::Set, Item::member(b"7"), b"\x02\x01\x017"),
        (ValueType::SortedSet, Item::scored(b"a", &score), b"\x05\x01\x01a\0\0\0\0\0\0\xf8\x3f"),
        (ValueType::List, Item::member(b""), b"\x01\x01\0"),
    ];
    for (kind, item, value) in cases {
        assert_eq!(encode_collection(&Collection::pack(kind, [item]).unwrap()), signed(value.into()));
    }
}

#[test]
fn short_strings_are_dumped_as_by_redis() {
    assert_eq!(extend_checksum(0, b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    let cases: [(&[u8], &[u8]); 4] = [
        (b"hello world", b"\x00\x0bhello world\n\x00\x0b\xfcI\xb9\xa6\xc7\xa04"),
        (b"12345", b"\x00\xc190\n\x00\x9d\x94\xea'\x93\xfc\x08\xb9"),
        (b"", b"\x00\x00\n\x00]\x9b\\@\x0f\x7f\xa2\xda"),
        (b"3.0", b"\x00\x033.0\n\x00\xda a\x97\xb7\xef?>"),
    ];
    for (value, expected) in cases {
        assert_eq!(encode_string(value), expected, "{value:?}");
    }
}

#[test]
fn lengths_and_integers_have_their_forms() {
    let head = |value: &[u8]| encode_string(value)[1..4].to_vec();
    assert_eq!(head(b"-1"), [0xc0, 0xff, 10]);
    assert_eq!(head(b"-32768"), [0xc1, 0, 0x80]);
    assert_eq!(head(b"-2147483648"), [0xc2, 0, 0]);
    assert_eq!(head(b"2147483648"), [10, b'2', b'1']);
    assert_eq!(head(b"007"), [3, b'0', b'0']);
    assert_eq!(head(&[b'a'; 300]), [0x41, 0x2c, b'a']);
    assert_eq!(head(&[b'a'; 70_000]), [0x80, 0, 1]);
}

#[test]
fn strings_of_every_version_are_restored() {
    let string_in = |payload: &[u8]| decode(payload).map(|entry| (entry.bytes.to_vec(), entry.typed));
    let of_redis_8 = b"\x00\x05hello\x0e\x00\x11\x29\x07\x09\x36\x07\x34\x7b";
    let of_valkey_9 = b"\x00\x05hello\x50\x00\xac\x58\x16\xe7\xfb\x66\x47\xfe";
    for payload in [of_redis_8, of_valkey_9] {
        assert_eq!(string_in(payload), Ok((b"hello".into(), false)));
    }
    let long = [b'a'; 70_000];
    for value in [&b"hello"[..], b"", b"12", b"-300", b"70000", b"007", &long[..300], &long] {
        assert_eq!(string_in(&encode_string(value)), Ok((value.into(), false)));
    }
    let compressed = signed(b"\x00\xc3\x09\x40\x64\x01aa\xe0\x57\x00\x01aa".into());
    assert_eq!(string_in(&compressed), Ok((vec![b'a'; 100], false)));
    let mut damaged = encode_string(b"hello");
    damaged[3] ^= 1;
    assert_eq!([decode(&damaged), decode(b"short")], [Err(Checksum), Err(Checksum)]);
}

#[test]
fn what_cannot_be_restored_says_why() {
    for (value, why) in [
        (&b"\x00\xc3\x03\x80\x00\x90\x00\x01\x01aa"[..], StringTooLong),
        (b"\x00\xc3\x09\x40\x64\x01aa\xe0\x57\x09\x01aa", Malformed),
        (b"\x00\xc4\x01a", Malformed),
        (b"", Malformed),
        // Announced counts and lengths without the bytes.
        (b"\x01\x81\x7f\xff\xff\xff\xff\xff\xff\xff\x01a", Malformed),
        (b"\x0b\x08\x08\0\0\0\xff\xff\xff\xff", Malformed),
        (b"\x10\xc3\x01\x80\x7f\xff\xff\xff\0", TooLarge),
        // Empty, twice, NaN, a field without a value, a byte too many, a wrong count.
        (b"\x02\x00", Malformed),
        (b"\x12\x01\x02\x07\x07\0\0\0\0\0\xff", Malformed),
        (b"\x02\x02\x011\xc0\x01", Malformed),
        (b"\x04\x02\x01f\x01a\x01f\x01b", Malformed),
        (b"\x05\x01\x01a\0\0\0\0\0\0\xf8\x7f", Malformed),
        (b"\x10\x09\x09\0\0\0\x01\0\x07\x01\xff", Malformed),
        (b"\x01\x01\x01ab", Malformed),
        (b"\x14\x09\x09\0\0\0\x02\0\x07\x01\xff", Malformed),
    ] {
        assert_eq!(decode(&signed(value.into())), Err(why), "{value:?}");
    }
}

#[test]
fn decoding_stops_at_the_limit() {
    let decode = |payload: &[u8]| decode_up_to(payload, UNPAGED_BYTES);
    // The type, the count, and two lengths of three bytes.
    let full = members(ValueType::List, &[vec![7; UNPAGED_BYTES / 2 - 4], vec![8; UNPAGED_BYTES / 2 - 4]]);
    let mut payload = encode_collection(&full);
    assert!(decode(&payload) == Ok(full.into_entry(None)));
    payload.truncate(payload.len() - FOOTER_BYTES);
    payload[1] = 3;
    payload.push(0);
    assert_eq!(decode(&signed(payload)), Err(TooLarge));

    // Each node is within the limit, and unpacks to 88 times its size.
    let mut node = vec![1, 0xc3];
    [2 + 3 * 2_000, 1 + 264 * 2_000].into_iter().for_each(|length| put_length(&mut node, length));
    node.extend([&b"\0a"[..], &b"\xe0\xff\0".repeat(2_000)].concat());
    let nodes =
        |count: u8| decode(&signed([&[18, count][..], &node.repeat(count.into())].concat())).map(drop);
    assert_eq!([nodes(1), nodes(60)], [Ok(()), Err(TooLarge)]);
}

#[test]
fn collections_of_several_mebibytes_are_restored() {
    let names = Vec::from_iter((0..3_000).map(|number| alloc::format!("{number:01000}").into_bytes()));
    let score = Score::new(1.5);
    for kind in [ValueType::Hash, ValueType::Set, ValueType::SortedSet, ValueType::List] {
        let items = names.iter().rev().map(|key| match kind {
            ValueType::Hash => Item { key, value: &key[900..] },
            ValueType::SortedSet => Item::scored(key, &score),
            _ => Item::member(key),
        });
        let whole = Collection::from_unordered(kind, items.collect()).unwrap();
        assert!(collection_in(&encode_collection(&whole)) == Ok(whole), "{kind:?}");
    }
    let mut long_element = vec![LIST, 1];
    put_string(&mut long_element, &vec![7; clockwise_core::limits::VALUE_BYTES + 1]);
    assert_eq!(decode(&signed(long_element)), Err(StringTooLong));
    assert_eq!(decode(&encode_string(&vec![7; STRING_BYTES + 1])), Err(StringTooLong));
}

/// Whatever a payload with a right checksum holds, nothing panics, and a collection that is accepted keeps its rules.
#[test]
fn no_payload_breaks_a_restore() {
    let mut corpus = Vec::from_iter(golden().map(|(.., payload)| payload));
    // Without compression, a mutation hits the headers of the elements.
    for payload in corpus.clone().iter().filter(|payload| payload[1] == 0xc3) {
        let mut value = vec![payload[0]];
        put_string(&mut value, &input::Input::new(&payload[1..]).string().unwrap().into_bytes());
        corpus.push(signed(value));
    }
    corpus.iter_mut().for_each(|payload| payload.truncate(payload.len() - FOOTER_BYTES));
    let mutants = std::env::var("CLOCKWISE_FUZZ_MUTANTS").map_or(MUTANTS, |count| count.parse().unwrap());
    let mut accepted = 0;
    for seed in 0..mutants {
        let rng = &mut Rng::with_seed(seed);
        let [value, other] = [(); 2].map(|()| &corpus[rng.usize(..corpus.len())]);
        let mut value = value.clone();
        match rng.u8(..4) {
            0 => value[0] = rng.u8(..30),
            1 => {
                let at = rng.usize(..value.len().min(120));
                value[at] = rng.u8(..);
            }
            _ => (0..rng.usize(1..4)).for_each(|_| mutate::mutate(&mut value, other, rng)),
        }
        let Some(found) = decode(&signed(value)).ok().as_ref().and_then(Collection::of) else { continue };
        accepted += 1;
        assert!(!found.is_empty() && found.iter().count() == found.len(), "seed {seed}");
        assert!(collection_in(&encode_collection(&found)) == Ok(found), "seed {seed}");
    }
    assert!(accepted > mutants / 50, "only {accepted} payloads were accepted");
}
