//! The bytes of changes and results.

use super::*;
use alloc::vec;

fn command(words: &[&[u8]]) -> Change {
    Change::Command(Args::from_slices(words))
}

#[test]
fn overwrites_and_peeks_keep_their_bytes() {
    for (change, bytes) in [
        (
            Change::Overwrite { value: Some("v".into()), expiry: Some(Expiry::InMs(5)) },
            &b"\x17\x01\x01v\x01\x00\x05"[..],
        ),
        (Change::Overwrite { value: None, expiry: None }, b"\x17\x00\x00"),
        (Change::PeekStreams(Args::from_slices(&[b"xread"])), b"\x1d\x01\x05xread"),
    ] {
        assert_eq!(change.encode(), bytes);
        assert_eq!(Change::decode(&Bytes::from_static(bytes)), Some(change));
    }
}

#[test]
fn messages_come_before_the_result_of_their_script_so_that_a_retry_token_can_leave_them_out() {
    let message = Publication { is_sharded: true, channel: "c".into(), message: "hi".into() };
    let result = ChangeResult::Published((vec![message], Reply::Null.into()).into());
    let bytes = result.encode();
    assert_eq!(bytes, &b"\x0c\x01\x01\x01c\x02hi\x02"[..]);
    assert_eq!(ChangeResult::decode(&bytes.slice(result.unstored_bytes()..)), Some(Reply::Null.into()));
    assert_eq!(ChangeResult::decode(&bytes), Some(result));
    assert_eq!(ChangeResult::decode(&Bytes::from_static(b"\x0c\x00\x0c\x00\x02")), None, "no nesting");
}

#[test]
fn only_reads_without_a_released_form_travel_as_arguments() {
    let cases: [(&[&[u8]], &[u8]); 9] = [
        (&[b"GET", b"k"], b"\x0a\x00"),
        (&[b"exists", b"k"], b"\x0a\x01"),
        (&[b"touch", b"k"], b"\x0a\x01"),
        (&[b"strlen", b"k"], b"\x0a\x02"),
        (&[b"substr", b"k", b"0", b"2"], b"\x0a\x03\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"),
        (&[b"ttl", b"k"], b"\x0a\x04\x00\x00"),
        (&[b"expiretime", b"k"], b"\x0a\x04\x00\x01"),
        (&[b"pexpiretime", b"k"], b"\x0a\x04\x01\x01"),
        (&[b"getbit", b"k", b"7"], b"\x12\x03\x06getbit\x01k\x017"),
    ];
    for (words, bytes) in cases {
        assert_eq!(command(words).encode(), bytes, "{words:?}");
        assert_eq!(Change::decode(&Bytes::from_static(bytes)).expect("it is whole").encode(), bytes);
        assert_eq!(
            matches!(command(words), Change::Command(args) if Change::has_long_form(&args)),
            bytes[0] == COMMAND_CODE
        );
    }
}

#[test]
fn a_retry_token_keeps_only_the_error_of_a_change_that_is_too_large() {
    let result = ChangeResult::too_large("ab".into(), crate::Fault::TooLarge.text());
    let bytes = result.encode();
    assert!(bytes.starts_with(b"\x0d\x02ab\x04"));
    let stored = ChangeResult::decode(&bytes.slice(result.unstored_bytes()..));
    assert_eq!(stored, Some(ChangeResult::error(crate::Fault::TooLarge.text())));
    assert_eq!(ChangeResult::decode(&bytes), Some(result));
}

#[test]
fn a_named_key_is_only_valid_directly_in_a_transaction() {
    for bytes in [&b"\x15\x01k\x0b"[..], b"\x0c\x01\x15\x01k\x15\x01k\x0b", b"\x0c\x01\x15\x01k\x0c\x00"] {
        assert_eq!(Change::decode(&Bytes::from_static(bytes)), None);
    }
    let exists = command(&[b"exists", b"a", b"b"]);
    assert_eq!(exists.encode(), &b"\x12\x03\x06exists\x01a\x01b"[..]);
}

/// Servers of different versions pass these bytes on. The numbers of kinds and fields never change.
#[test]
fn the_bytes_of_changes_are_golden() {
    let set = Change::Set {
        value: "v".into(),
        expiry: Some(Expiry::AtMs(300)),
        keeps_expiry: false,
        only_if: Some(false),
        reply: SetReply::Old,
    };
    let when = Some(ExpireIf::Later);
    let (value, expiry) = ("\x04\x01\x00".into(), Some(Expiry::AtMs(300)));
    let changes: [(Change, &[u8]); _] = [
        (
            Change::Put { value, expiry, only_if: None, reply: SetReply::Busy },
            b"\x14\x03\x04\x01\x00\x01\x01\xac\x02\x00\x03",
        ),
        (Change::IncrBy { by: -2 }, b"\x00\xfe\xff\xff\xff\xff\xff\xff\xff"),
        (Change::IncrByFloat { by: "1.5".into() }, b"\x01\x031.5"),
        (Change::MergeSketch("ab".into()), b"\x22\x02ab"),
        (Change::Append { bytes: "ab".into() }, b"\x02\x02ab"),
        (Change::SetRange { offset: 200, bytes: "x".into() }, b"\x03\xc8\x01\x01x"),
        (Change::SetBit { offset: 7, bit: true }, b"\x04\x07\x01"),
        (set, b"\x05\x01v\x01\x01\xac\x02\x00\x01\x00\x01"),
        (Change::GetDel, b"\x06"),
        (Change::GetEx { expiry: None }, b"\x07\x00"),
        (
            Change::Expire { ms: 5, from_now: true, only_if: when },
            b"\x08\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x02",
        ),
        (Change::Persist, b"\x09"),
        (
            command(&[b"getrange", b"", b"1", b"-1"]),
            b"\x0a\x03\x01\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff",
        ),
        (command(&[b"pttl", b""]), b"\x0a\x04\x01\x00"),
        (Change::Delete, b"\x0b"),
        (Change::Transaction(vec![Change::GetDel, command(&[b"type", b""])]), b"\x0c\x02\x06\x0a\x05"),
        (
            Change::BitField(vec![FieldStep {
                offset: 9,
                width: 8,
                signed: true,
                op: FieldOp::Add(1),
                overflow: Overflow::Fail,
            }]),
            b"\x0f\x01\x09\x08\x01\x02\x01\0\0\0\0\0\0\0\x02",
        ),
        (
            Change::Once { token: RetryToken { name: 3, number: 4 }, change: Change::GetDel.into() },
            b"\x10\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x04\x06",
        ),
        (Change::Error { error: "ERR".into() }, b"\x11\x03ERR"),
        (Change::IfResultsFit { bytes: 2 }, b"\x29\x02"),
        (Change::IfUnchanged { digest: Some(2) }, b"\x0e\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
    ];
    assert_golden(changes);
}

#[test]
fn the_bytes_of_results_are_golden() {
    let denial = ScriptDenial { command: "get".into(), key: Some("k".into()) };
    let results: [(ChangeResult, &[u8]); _] = [
        (Reply::NullArray.into(), b"\x0a"),
        (Reply::Streams(vec![(Reply::Null, Reply::Null)]).into(), b"\x1d\x0a%1\r\n_\r\n_\r\n"),
        (Reply::Pairs(vec![(Reply::Null, Reply::Null)]).into(), b"\x0b\x0a%1\r\n_\r\n_\r\n"),
        (ChangeResult::Denied((denial, Reply::Null.into()).into()), b"\x09\x03get\x01\x01k\x02"),
        (ChangeResult::Reply(Reply::Integer(1)), b"\x00\x01\x00\x00\x00\x00\x00\x00\x00"),
        (ChangeResult::Reply(Reply::Bulk("ab".into())), b"\x01\x02ab"),
        (ChangeResult::Reply(Reply::Null), b"\x02"),
        (ChangeResult::Reply(ok()), b"\x03"),
        (ChangeResult::Reply(Reply::Error("ERR".into())), b"\x04\x03ERR"),
        (ChangeResult::Reply(Reply::Simple("none".into())), b"\x05\x04none"),
        (
            ChangeResult::Transaction(vec![ChangeResult::Reply(ok()), ChangeResult::Reply(Reply::Null)]),
            b"\x06\x02\x03\x02",
        ),
        (ChangeResult::Resp3(":1\r\n".into()), b"\x07\x04:1\r\n"),
        (ChangeResult::Conflict, b"\x08"),
    ];
    for (result, bytes) in results {
        assert_eq!(result.encode(), bytes, "{result:?}");
        assert_eq!(ChangeResult::decode(&Bytes::from_static(bytes)), Some(result));
    }
    assert_eq!(Change::decode(&Bytes::from_static(b"\x0c\x01\x0c\x00")), None, "a list in a list");
}

fn assert_golden(changes: impl IntoIterator<Item = (Change, &'static [u8])>) {
    for (change, bytes) in changes {
        assert_eq!(change.encode(), bytes, "{change:?}");
        assert_eq!(Change::decode(&Bytes::from_static(bytes)), Some(change));
    }
}

#[test]
fn the_bytes_of_scripts_and_of_named_keys_are_golden() {
    let script = Script {
        text: "x".into(),
        key: "k".into(),
        keys: 1,
        args: ["a".into()].into(),
        reads_only: true,
        reports_keys: false,
        ..Script::default()
    };
    let limited = Script { rights: Some(Arc::new("r".into())), ..script.clone() };
    let changes: [(Change, &[u8]); _] = [
        (
            Change::Eval(Script { has_names: true, ..limited.clone() }),
            b"\x0d\x01x\x01\x01r\x01k\x01\x01\x01a\x05",
        ),
        (
            Change::Transaction(vec![Change::On { key: "k".into(), change: Change::Delete.into() }]),
            b"\x0c\x01\x15\x01k\x0b",
        ),
        (Change::Eval(limited), b"\x0d\x01x\x01\x01r\x01k\x01\x01\x01a\x01"),
        (Change::Eval(script), b"\x0d\x01x\0\x01k\x01\x01\x01a\x01"),
    ];
    assert_golden(changes);
}
