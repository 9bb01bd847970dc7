//! Changes by themselves and in transactions. The expected replies are those of Redis 7.

use super::*;
use crate::{
    args::NOT_AN_INTEGER,
    draft::TOO_LONG,
    memory_store::{Store, args, words},
    reply::ok,
    table::tests::call,
    *,
};
use alloc::{format, string::String, vec};
use clockwise_core::changes::change::Entry;
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::resp::{Args, Reply};

fn entry(text: &str, expires_ms: Option<u64>) -> Entry {
    Entry::string(Bytes::copy_from_slice(text.as_bytes()), expires_ms)
}

/// The answer and the new value, as text.
fn run(change: Change, old: Option<&Entry>) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (result, effect) = change.apply(old, 1_000, no_scripts);
    let result = match result {
        ChangeResult::Reply(Reply::Integer(number)) => format!(":{number}"),
        ChangeResult::Reply(Reply::Bulk(bytes)) => text(&bytes),
        ChangeResult::Reply(Reply::Null) => "nil".into(),
        ChangeResult::Reply(Reply::Simple(word)) if word == "OK" => "OK".into(),
        ChangeResult::Reply(Reply::Error(error)) => format!("-{}", text(&error)),
        other => panic!("{other:?} is only for transactions"),
    };
    let effect = match effect {
        Effect::None => "stays".into(),
        Effect::Delete => "deleted".into(),
        Effect::Set(Entry { bytes, expires_ms: None, .. }) => text(&bytes),
        Effect::Set(Entry { bytes, expires_ms: Some(at), .. }) => format!("{} until {at}", text(&bytes)),
    };
    (result, effect)
}

fn gives(change: Change, old: Option<&Entry>, result: &str, effect: &str) {
    assert_eq!(run(change.clone(), old), (result.into(), effect.into()), "{change:?} of {old:?}");
}

#[test]
fn numbers_are_added_and_keep_their_expiry() {
    let (ten, until) = (entry("10", None), entry("10", Some(5_000)));
    gives(Change::IncrBy { by: 1 }, None, ":1", "1");
    gives(Change::IncrBy { by: -11 }, Some(&ten), ":-1", "-1");
    gives(Change::IncrBy { by: 5 }, Some(&until), ":15", "15 until 5000");
    gives(Change::IncrBy { by: 5 }, Some(&entry("1x", None)), &format!("-{NOT_AN_INTEGER}"), "stays");
    let most = entry("9223372036854775807", None);
    gives(Change::IncrBy { by: 1 }, Some(&most), "-ERR increment or decrement would overflow", "stays");
    let by = |text: &'static str| Change::IncrByFloat { by: Bytes::from_static(text.as_bytes()) };
    gives(by("0.1"), Some(&entry("10.50", None)), "10.6", "10.6");
    gives(by("2.0e2"), Some(&entry("5.0e3", None)), "5200", "5200");
    gives(by("1e400"), Some(&entry("inf", None)), "-ERR increment would produce NaN or Infinity", "stays");
    gives(by("+inf"), None, "-ERR increment would produce NaN or Infinity", "stays");
    gives(by("-5"), Some(&entry("3", Some(5_000))), "-2", "-2 until 5000");
}

#[test]
fn parts_and_bits_extend_the_value() {
    let old = entry("Hello", None);
    gives(Change::Append { bytes: "!".into() }, Some(&old), ":6", "Hello!");
    gives(Change::SetRange { offset: 4, bytes: "p me".into() }, Some(&old), ":8", "Hellp me");
    gives(Change::SetRange { offset: 2, bytes: "x".into() }, None, ":3", "\0\0x");
    gives(Change::SetRange { offset: 2, bytes: "".into() }, None, ":0", "stays");
    gives(Change::SetBit { offset: 7, bit: true }, None, ":0", "\u{1}");
    gives(Change::SetBit { offset: 1, bit: true }, Some(&old), ":1", "stays");
    let far = Change::SetRange { offset: STRING_BYTES as u32, bytes: "x".into() };
    gives(far, None, &format!("-{TOO_LONG}"), "stays");
}

#[test]
fn conditions_decide_whether_a_value_is_set() {
    let old = entry("old", Some(5_000));
    let set = |only_if, reply, keeps_expiry| Change::Set {
        value: "new".into(),
        expiry: None,
        keeps_expiry,
        only_if,
        reply,
    };
    gives(set(Some(false), SetReply::Status, false), None, "OK", "new");
    gives(set(Some(false), SetReply::Status, false), Some(&old), "nil", "stays");
    gives(set(Some(true), SetReply::Status, false), None, "nil", "stays");
    gives(set(Some(true), SetReply::Status, true), Some(&old), "OK", "new until 5000");
    gives(set(None, SetReply::Old, false), Some(&old), "old", "new");
    gives(set(Some(false), SetReply::Old, false), Some(&old), "old", "stays");
    gives(set(Some(false), SetReply::Number, false), None, ":1", "new");
    gives(Change::GetDel, Some(&old), "old", "deleted");
    gives(Change::GetDel, None, "nil", "stays");
}

#[test]
fn expiries_change_under_conditions() {
    let (never, later) = (entry("v", None), entry("v", Some(5_000)));
    let expire = |ms, only_if| Change::Expire { ms, from_now: true, only_if };
    gives(expire(1_000, None), None, ":0", "stays");
    gives(expire(1_000, None), Some(&never), ":1", "v until 2000");
    gives(expire(0, None), Some(&never), ":1", "deleted");
    gives(expire(-5, None), Some(&later), ":1", "deleted");
    for (when, of_never, of_later) in [
        (ExpireIf::None, true, false),
        (ExpireIf::Some, false, true),
        (ExpireIf::Later, false, false),
        (ExpireIf::Earlier, true, true),
        (ExpireIf::EarlierOfSome, false, true),
    ] {
        for (old, done) in [(&never, of_never), (&later, of_later)] {
            let (result, effect) = if done { (":1", "v until 2000") } else { (":0", "stays") };
            gives(expire(1_000, Some(when)), Some(old), result, effect);
        }
    }
    gives(Change::Persist, Some(&later), ":1", "v");
    gives(Change::Persist, Some(&never), ":0", "stays");
    gives(Change::GetEx { expiry: Some(Expiry::InMs(500)) }, Some(&never), "v", "v until 1500");
    gives(Change::GetEx { expiry: None }, Some(&later), "v", "v");
}

fn command(line: &str) -> Change {
    Change::Command(Args::from_slices(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
}

/// The change that a transaction becomes, as its proposer decodes it.
fn atomic(lines: &[&str]) -> Option<Change> {
    atomic_in(lines, Environment::with_defaults(0))
}

fn atomic_in(lines: &[&str], env: Environment) -> Option<Change> {
    let calls = lines.iter().map(|line| call(line).unwrap_or_else(|error| Call::failed(&error))).collect();
    let mut execution =
        Execution::plan(calls, lines.iter().map(|line| args(line)).collect(), Watched::new(), &env).unwrap();
    let ExecStep::Command(atomic, _) = execution.next_step() else { return None };
    assert_eq!(atomic.metric(), Metric::Exec);
    let Command::Modify { key, change } = atomic.command else { panic!("{atomic:?}") };
    assert_eq!(key, "k");
    Some(Change::decode(&change.encode()).unwrap())
}

#[test]
fn every_read_joins_a_transaction() {
    let change = atomic(&["setbit k 7 1", "getbit k 7", "getex k ex 0"]).unwrap();
    let refusal = Reply::Error("ERR invalid expire time in 'getex' command".into());
    let replies = Reply::Array(vec![Reply::Integer(0), Reply::Integer(1), refusal]);
    assert_eq!(change.apply(None, 1_000, no_scripts).0.into_reply(), replies);
    assert_eq!(atomic(&["incr k", "object idletime k"]), None, "a proposer knows no age");
}

#[test]
fn a_transaction_may_have_as_many_commands_as_the_limit_says() {
    let lines = |read, times| [vec!["incr k"], vec![read; times]].concat();
    crate::limits::ARE_SMALL.set(true);
    let env = Environment::with_defaults(0);
    let commands = env.limits().commands;
    assert!(atomic_in(&lines("getbit k 7", commands - 1), env).is_some());
    let reply = Store::default().exec(Watched::new(), &lines("getbit k 7", commands), |_, _| {});
    assert_eq!(words(&reply), Exceeded::Commands(commands).text());
}

#[test]
fn the_dump_of_the_longest_value_fits_a_result() {
    let old = Entry::string(vec![b'x'; clockwise_core::limits::STRING_BYTES].into(), None);
    let (result, _) = command("dump k").apply(Some(&old), 1_000, no_scripts);
    let reply = ChangeResult::decode(&result.encode()).unwrap().into_reply();
    assert!(matches!(reply, Reply::Bulk(bytes) if bytes.len() > clockwise_core::limits::STRING_BYTES));
}

#[test]
fn a_proposer_applies_nothing_of_a_change_with_an_unknown_command() {
    let refusal = ChangeResult::error("ERR the server that changes this key does not know the command");
    for line in ["nosuch k", "strlen k more", "getbit k", "flushall", "client help"] {
        let with_others = Change::Transaction(vec![Change::IncrBy { by: 1 }, command(line), Change::Persist]);
        for change in [command(line), with_others] {
            assert_eq!(change.apply(None, 1_000, no_scripts), (refusal.clone(), Effect::None), "{line}");
        }
    }
    let changed = apply(
        &Bytes::from_static(b"\x13"),
        Target::alone(None),
        clockwise_core::changes::change::Conditions::at(1_000),
        no_scripts,
    );
    assert_eq!((ChangeResult::decode(&changed.reply), changed.effect), (Some(refusal), Effect::None));
}

fn lasting(text: &'static str) -> Entry {
    Entry::string(text.into(), None)
}

#[test]
fn each_command_sees_what_those_before_it_have_done() {
    let lines =
        ["set k 41", "incr k", "get k", "getrange k 0 0", "ttl k", "del k", "type k", "set k x", "incr k"];
    let change = atomic(&lines).expect("they have one key");
    let (result, effect) = change.apply(Some(&lasting("old")), 1_000, no_scripts);
    let expected = vec![
        ChangeResult::Reply(ok()),
        ChangeResult::Reply(Reply::Integer(42)),
        ChangeResult::Reply(Reply::Bulk("42".into())),
        ChangeResult::Reply(Reply::Bulk("4".into())),
        ChangeResult::Reply(Reply::Integer(-1)),
        ChangeResult::Reply(Reply::Integer(1)),
        ChangeResult::Reply(Reply::Simple("none".into())),
        ChangeResult::Reply(ok()),
        ChangeResult::error("ERR value is not an integer or out of range"),
    ];
    assert_eq!((result, effect), (ChangeResult::Transaction(expected), Effect::Set(lasting("x"))));
}

#[test]
fn wrong_arguments_are_answered_in_their_place() {
    let reply =
        Store::default().exec(Watched::new(), &["set k v foo", "incr k", "set k v foo", "get k"], |_, _| {});
    assert_eq!(words(&reply), "ERR syntax error 1 ERR syntax error 1");
    assert_eq!(atomic(&["set k v foo"; 2]), None, "no key");
}

#[test]
fn commands_with_several_keys_stay_apart() {
    assert_eq!(atomic(&["get a", "get b"]), None);
    assert_eq!(atomic(&["get a"]), None, "one command is atomic by itself");
    assert_eq!(atomic(&["get a", "time"]), None);
}

#[test]
fn nothing_is_done_if_a_watched_value_has_changed() {
    let change = Change::Transaction(vec![
        Change::IfUnchanged { digest: Some(lasting("1").digest()) },
        Change::IncrBy { by: 1 },
    ]);
    let run = |old: Option<&Entry>| change.clone().apply(old, 1_000, no_scripts);
    assert_eq!(
        run(Some(&lasting("1"))),
        (ChangeResult::Transaction(vec![ChangeResult::Reply(Reply::Integer(2))]), Effect::Set(lasting("2")))
    );
    assert_eq!(run(Some(&lasting("5"))), (ChangeResult::Conflict, Effect::None));
    assert_eq!(run(None), (ChangeResult::Conflict, Effect::None));
}

#[test]
fn many_small_changes_of_a_long_value_do_what_they_do_one_by_one() {
    let old = Entry::string(vec![0; 1_000_000].into(), Some(9_000));
    let add =
        FieldStep { offset: 77, width: 9, signed: false, op: FieldOp::Add(3), overflow: Overflow::Wrap };
    let round = |at: u32| {
        [
            Change::SetBit { offset: at * 1_001, bit: true },
            command("getrange k 0 200"),
            Change::Append { bytes: "ten bytes.".into() },
            Change::Expire { ms: 5_000 + i64::from(at), from_now: true, only_if: None },
            Change::SetRange { offset: at * 3, bytes: "part".into() },
            Change::BitField(vec![add]),
        ]
    };
    let changes: Vec<Change> = (0..40).flat_map(round).collect();
    let (mut value, mut answers) = (old.clone(), Vec::new());
    for change in changes.clone() {
        let (result, effect) = change.apply(Some(&value), 1_000, no_scripts);
        answers.push(result.encode());
        if let Effect::Set(new) = effect {
            value = new;
        }
    }
    let (result, effect) = Change::Transaction(changes).apply(Some(&old), 1_000, no_scripts);
    let ChangeResult::Transaction(result) = result else { panic!("{result:?}") };
    assert_eq!(result.iter().map(ChangeResult::encode).collect::<Vec<_>>(), answers);
    assert!(effect == Effect::Set(value) && old.bytes.iter().all(|byte| *byte == 0));
    let nothing = vec![Change::SetRange { offset: 5, bytes: "".into() }, command("exists k")];
    assert_eq!(
        Change::Transaction(nothing).apply(None, 1_000, no_scripts),
        (ChangeResult::Transaction(vec![ChangeResult::Reply(Reply::Integer(0)); 2]), Effect::None)
    );
}

#[test]
fn what_would_take_too_long_is_refused_as_a_whole() {
    let long = Bytes::from(vec![b'x'; 900_000]);
    let old = Entry::string(long.clone(), None);
    let reads = vec![Change::get(); 56];
    let anew = [Change::Delete, Change::SetBit { offset: 8_000_000, bit: true }];
    for changes in [reads, anew.iter().cycle().take(820).cloned().collect()] {
        let (result, effect) = Change::Transaction(changes).apply(Some(&old), 1_000, no_scripts);
        assert!(
            matches!(result, ChangeResult::Reply(Reply::Error(_))) && effect == Effect::None,
            "{result:?}"
        );
    }
    let sets = vec![format!("set k {}", "x".repeat(long.len())); 5];
    let mut store = Store { has_large_limits: true, ..Store::default() };
    assert_eq!(words(&store.exec(Watched::new(), &sets, |_, _| {})), "OK OK OK OK OK");
}
