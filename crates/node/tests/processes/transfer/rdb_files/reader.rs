//! What the reader makes of whole, damaged and foreign files.

use super::samples::*;
use clockwise_commands::{collection::Collection, rdb};
use clockwise_transfer::{Value, rdb::FileRecord};

fn described(file: &[u8]) -> Vec<String> {
    let describe = |record| match record {
        FileRecord::Entry(entry) => {
            let only = &entry.siblings[0];
            let content = match &only.value {
                Value::String(bytes) => bytes.escape_ascii().to_string(),
                Value::Collection(all) => format!("{} of {}", all.kind().name(), all.shown_len()),
                Value::Spooled(_) => "large".to_owned(),
            };
            format!(
                "{} {content}{}",
                entry.key,
                only.expires_ms.map_or(String::new(), |at| format!(" until {at}"))
            )
        }
        FileRecord::Skipped(key) => {
            format!("skipped {:.5}: {}", key.name.escape_ascii().to_string(), key.reason.code())
        }
        FileRecord::Omission(what) => format!("left out {what}"),
        FileRecord::Warning(what) => format!("warning: {what}"),
    };
    read(file).unwrap().into_iter().map(describe).collect()
}

#[test]
fn a_value_in_a_file_is_the_same_as_in_its_payload() {
    for (payload, file) in golden() {
        match (&read(&file[..]).unwrap()[..], rdb::decode(&payload)) {
            ([FileRecord::Entry(found), FileRecord::Entry(_)], Ok(expected)) => {
                assert_eq!(found.siblings[0].value, Value::Collection(Collection::of(&expected).unwrap()));
            }
            ([FileRecord::Skipped(_), FileRecord::Entry(_)], Err(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn every_opcode_is_read_or_named() {
    let expected = r##"left out the cached script "return 1"
        left out the function library "#!lua name=a"
        left out the function library "b"
        left out the data that the module type vectorset keeps outside keys
        "seconds" 12345 until 2000000000000
        "ms" aaaaaaaaaa until 4000000000000
        "7" v
        left out a module's metadata of key "7" of database 0
        "list" list of 2
        "zset" zset of 2
        "zipmap" hash of 1
        "ziplist" list of 2
        "packed" hash of 1
        "plain" hash of 1
        "stream" stream of 0
        warning: key "empty" of database 0 has no items, so it does not exist
        skipped h1: field_expiry
        skipped h2: field_expiry
        skipped array: type
        skipped high: database
        "third" of database 3 v
        "past" of database 3 v until 1"##;
    let (expected, file) = (Vec::from_iter(expected.lines().map(str::trim)), file(&RARE_RECORDS));
    assert_eq!(described(&file), expected);
    assert_eq!(described(&[gzip(&file[..3]), gzip(&file[3..])].concat()), expected);
    assert!(
        described(&file_of("VALKEY080", &[b"\xf3\x01j\x01\x00\x7f\xff\x00\x01k\x01v"]))[1]
            .contains("another master")
    );
    assert!(
        described(&file_of("VALKEY080", &[b"\xf3\x01j\x01\x00\x05"]))[0].contains("slot migration \"j\"")
    );
}

#[test]
fn a_cut_or_a_changed_byte_is_an_error_with_its_position() {
    let whole = file(&RARE_RECORDS);
    for at in 1..whole.len() {
        let message = read(&whole[..at]).unwrap_err();
        assert!(message.starts_with(&format!("byte {at}: the file is cut off")), "{message}");
        let mut changed = whole.clone();
        changed[at] ^= 0x40;
        assert!(read(&changed[..]).unwrap_err().starts_with(if at < 5 { "line " } else { "byte " }));
    }
    for mut packed in [gzip(&whole), gzip(br#"{"key":"a","value":"1"}"#)] {
        for at in 2..packed.len() {
            let message = read(&packed[..at]).unwrap_err();
            assert!(message.contains(&format!("gzip file is cut off at its byte {at}")), "{message}");
        }
        *packed.iter_mut().nth_back(5).unwrap() ^= 1;
        assert!(read(&packed[..]).unwrap_err().contains("gzip file is damaged"));
    }
}

#[test]
fn the_parts_of_a_collection_are_joined_and_may_not_share_a_member() {
    let set =
        |letters: &[u8; 3]| file(&[b"\x02\x01k\x03", &letters.map(|it| string(&[it; 100_000])).concat()]);
    assert_eq!(described(&set(b"cba")), ["\"k\" set of 3"]);
    assert!(read(&set(b"aba")[..]).unwrap_err().contains("twice (in key \"k\", which begins at byte 9)"));
}

#[test]
fn a_stream_may_state_a_wrong_length() {
    assert_eq!(described(&file(&[b"\x0f\x01k\0\x02\x05\0\0"])), ["\"k\" stream of 0"]);
}

#[test]
fn what_follows_the_end_is_named() {
    let followed = |tail: &[u8]| described(&[&file(&[]), tail].concat()).concat();
    assert!(
        followed(b"*1\r\n")
            .starts_with("left out the 4 bytes from byte 18 on, which are the writes of an AOF")
    );
    assert!(followed(&file(&[])).contains("another RDB file"));
    assert!(followed(&[b'a'; 41]).starts_with("left out the 41 bytes"));
    assert_eq!(followed(&[b'a'; 40]), "");
    for unchecked in [&b"REDIS0004\xff"[..], b"REDIS0006\xff\0\0\0\0\0\0\0\0"] {
        assert!(described(unchecked).concat().starts_with("warning: the file has no checksum"));
    }
}

#[test]
fn other_formats_get_advice() {
    let tar = [&b"dump.rdb"[..], &[0; 249], b"ustar  "].concat();
    for (input, advice) in [
        (&b"*2\r\n$6\r\nSELECT\r\n"[..], "append-only file"),
        (b"file appendonly.aof.1.base.rdb seq 1 type b\n", "append-only file"),
        (b"PK\x03\x04", "unzip -p"),
        (b"\x28\xb5\x2f\xfd", "zstdcat"),
        (&gzip(&gzip(b"")), "zcat"),
        (&gzip(&tar), "tar archive"),
        (&file(&[b"\x06\x01k\x01"]), "only its module"),
        (&file_of("VALKEY081", &[b"\x17\x01k\0"]), "byte 10: the type 23 is unknown"),
    ] {
        let message = read(input).unwrap_err();
        assert!(message.contains(advice), "{message}");
    }
}
