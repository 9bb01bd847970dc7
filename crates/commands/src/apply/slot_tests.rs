//! Commands and transactions on several keys of a slot.

use crate::{
    Call, Change, ChangeResult, Command, Step, apply,
    memory_store::{Store, words},
    no_scripts,
    sorted_sets::tests::{args, text},
};
use alloc::{collections::BTreeMap, format, string::String};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Conditions, Effect, Entry, Target},
    changes::pages::{PageId, generation_of},
    records::key::{self, Database},
    records::slot::Slot,
};

#[derive(Clone, Default, PartialEq, Debug)]
struct Values(BTreeMap<Bytes, Entry>);

fn call(line: &str, database: Database) -> Call {
    let mut call = Call::parse(&args(line)).unwrap_or_else(|error| Call::failed(&error));
    call.command.enter(database);
    call
}

impl Values {
    fn apply(&mut self, key: &Bytes, change: &Change) -> ChangeResult {
        let target = Target { key, old: self.0.get(key), others: &self.0 };
        crate::limits::ARE_SMALL.set(true);
        let changed = apply(&change.encode(), target, Conditions::at(1_000), no_scripts);
        assert!(changed.others.iter().all(|(other, _)| other != key));
        for (key, effect) in changed.others.into_iter().chain([(key.clone(), changed.effect)]) {
            match effect {
                Effect::None => {}
                Effect::Set(entry) => _ = self.0.insert(key, entry),
                Effect::Delete => _ = self.0.remove(&key),
            }
        }
        ChangeResult::decode(&changed.reply).expect("the result is whole")
    }

    fn result(&mut self, line: &str, database: Database) -> ChangeResult {
        let key = call(line, database).command.stored_keys().remove(0);
        self.apply(&key, &Change::Command(args(line)))
    }

    /// Each step is `command => start of the reply`.
    #[track_caller]
    fn converse(&mut self, steps: &[&str]) {
        for step in steps {
            let (line, expected) = step.split_once(" => ").unwrap();
            let reply =
                text(&self.result(line, Database::ZERO).into_reply()).replace("Simple(b\"OK\")", "OK");
            let is_error = expected.starts_with(['E', 'W', 'C']);
            assert!(reply == expected || is_error && reply.starts_with(expected), "{line:.60}: {reply:.200}");
        }
    }
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| format!(" {number:020}")).collect()
}

#[test]
fn moves_check_types_in_the_order_of_redis() {
    Values::default().converse(&[
        "set {t}s v => OK",
        "lmove {t}a {t}s left left => Null",
        "smove {t}a {t}s m => 0",
        "rpush {t}a 1 2 3 => 3",
        "lmove {t}a {t}s left left => WRONGTYPE",
        "rpoplpush {t}s {t}a => WRONGTYPE",
        "rpoplpush {t}a {t}b => 3",
        "blmove {t}a {t}b LEFT RIGHT 0 => 1",
        "brpoplpush {t}a {t}b 0 => 2",
        "exists {t}a {t}b {t}b => 2",
        "lrange {t}b 0 -1 => 2 3 1",
        "sadd {t}x m n => 2",
        "smove {t}x {t}s absent => WRONGTYPE",
        "smove {t}x {t}y absent => 0",
        "smove {t}x {t}y m => 1",
        "smembers {t}x => n",
        "smembers {t}y => m",
    ]);
}

#[test]
fn a_wrong_destination_ends_a_blocking_move_and_does_not_hide_the_source() {
    let mut values = Values::default();
    values.converse(&["set {t}s v => OK", "rpush {t}a 1 => 1"]);
    let result = values.result("blmove {t}a {t}s left left 0", Database::ZERO);
    assert!(!result.is_error() && !result.is_null());
    assert!(text(&result.into_reply()).starts_with("WRONGTYPE"));
}

#[test]
fn commands_with_steps_are_one_change() {
    Values::default().converse(&[
        "msetnx {t}a 1 {t}b 2 => 1",
        "msetnx {t}c 1 {t}b 3 => 0",
        "pexpire {t}a 500 => 1",
        "renamenx {t}a {t}b => 0",
        "rename {t}a {t}c => OK",
        "rename {t}a {t}c => ERR no such key",
        "pttl {t}c => 500",
        "copy {t}c {t}b => 0",
        "bitop or {t}d {t}b {t}c => 1",
        "mget {t}a {t}b {t}c {t}d => Null 2 1 3",
        "sadd {t}x b c => 2",
        "sadd {t}y d => 1",
        "sunionstore {t}x {t}x {t}y => 3",
        "sort {t}x by {t}* store {t}l => 3",
        "lmpop 2 {t}none {t}l left count 5 => {t}l c b d",
        "del {t}a {t}b {t}b {t}x => 2",
    ]);
}

#[test]
fn further_keys_are_in_the_database_of_the_first() {
    let (mut values, two) = (Values::default(), Database::new(2).unwrap());
    for line in ["rpush {t}a 1", "rpoplpush {t}a {t}b", "copy {t}b {t}c", "move {t}b 0"] {
        assert_eq!(text(&values.result(line, two).into_reply()), "1", "{line}");
    }
    assert!(
        values
            .0
            .keys()
            .eq(BTreeMap::from([(key::stored(two, "{t}c".into()), ()), ("{t}b".into(), ())]).keys())
    );
}

#[test]
fn a_large_collection_is_renamed_by_its_header_and_copied_with_its_pages() {
    let mut values = Values::default();
    values.converse(&[&format!("rpush {{t}}a{} => 2000", numbers(2_000))]);
    let (records, generation) = (values.0.len(), generation_of(&values.0["{t}a".as_bytes()]).unwrap());
    values.converse(&["rename {t}a {t}b => OK"]);
    let header = PageId::header(generation).key(Slot::of(b"{t}"));
    assert_eq!((values.0.len(), &values.0[&header].bytes[..]), (records, &b"{t}b"[..]));
    values.converse(&[
        "copy {t}b {t}c => 1",
        "lset {t}c 1000 new => OK",
        "lindex {t}b 1000 => 00000000000000001000",
    ]);
    assert!(generation_of(&values.0["{t}c".as_bytes()]).is_some_and(|other| other != generation));
}

#[test]
fn a_change_that_cannot_be_a_batch_comes_back_with_nothing_applied() {
    let mut values = Values::default();
    values.converse(&["rpush {t}l a => 1"]);
    let before = values.clone();
    let many: String = (0..1_100).map(|number| format!(" {{t}}{number} v")).collect();
    for line in [&format!("msetnx{many}"), "sort {t}l by other* store {t}m"] {
        let echo = Change::Command(args(line)).encode();
        assert!(
            matches!(values.result(line, Database::ZERO), ChangeResult::TooLarge(it) if it.change == echo)
        );
        assert_eq!(values, before);
    }
}

#[test]
fn only_writes_in_one_slot_are_joined() {
    for (line, joins) in [
        ("rename {t}a {t}b", true),
        ("move a 1", true),
        ("lmpop 2 {t}a {t}b left", true),
        ("blpop {t}a {t}b 0", false),
        ("rename a b", false),
        ("sinter {t}a {t}b", false),
    ] {
        let mut call = call(line, Database::ZERO);
        call.join_steps(&args(line));
        assert_eq!(
            (matches!(call.command, Command::Modify { .. }), call.uses_several_keys()),
            (joins, joins),
            "{line}"
        );
    }
}

#[test]
fn a_transaction_compares_every_watched_key() {
    let (mut store, lines) = (Store::default(), ["decr {t}a", "ping", "incr {t}b", "mget {t}a {t}b"]);
    store.run("mset {t}a 5 {t}b 5 {t}c 0");
    let watched = store.watch("{t}a {t}b {t}c");
    let write = |store: &mut Store, step: &Step| {
        drop(matches!(step, Step::Change(..)).then(|| store.run("incr {t}c")))
    };
    assert_eq!(words(&store.exec(watched, &lines, write)), "nil");
    let watched = store.watch("{t}a {t}b {t}c");
    assert_eq!(words(&store.exec(watched, &lines, |_, _| {})), "4 PONG 6 4 6");
}

#[test]
fn a_guard_does_not_overtake_a_move_into_its_key() {
    let mut store = Store::default();
    store.run("lpush {t}a 2");
    let (watched, lines) =
        (store.watch("{t}b"), ["lpush {t}b 1", "rpoplpush {t}a {t}b", "lpop {t}b", "set other 1"]);
    assert_eq!(words(&store.exec(watched, &lines, |_, _| {})), "1 2 2 OK");
}

#[test]
fn a_long_transaction_on_one_key_waits_for_the_time_of_a_large_change() {
    use clockwise_core::changes::change::{Unavailable, View};
    struct SmallRun;
    impl View for SmallRun {
        fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
            Ok(None)
        }

        fn begin_long_run(&self) -> Result<(), Unavailable> {
            Err(Unavailable)
        }
    }
    let writes = |commands: usize| {
        let change = Change::Transaction((0..commands).map(|_| Change::Command(args("sadd k a"))).collect());
        let target = Target { key: &"k".into(), old: None, others: &SmallRun };
        apply(&change.encode(), target, Conditions::at(1), no_scripts).effect != Effect::None
    };
    assert_eq!([10_000, 10_001].map(writes), [true, false]);
}
