//! Scripts on several keys of a slot.

use crate::{begin, run};
use bytes::Bytes;
use clockwise_commands::{
    Call, Change, ChangeResult, Command, Exceeded, Fault, Script, ScriptEnd, ScriptState, apply,
    limits::ChangeLimits,
};
use clockwise_core::{
    changes::change::{Changed, Conditions, Effect, Entry, NoKeys, Target, Unavailable, View},
    records::key::{self, Database},
};
use clockwise_wire::resp::{Args, Reply};
use std::{cell::Cell, collections::BTreeMap};

fn script(text: &str, keys: &[&str], database: Database) -> Script {
    let count = keys.len().to_string();
    let words: Vec<&[u8]> =
        [&["eval", text, &count], keys, &["arg"]].concat().into_iter().map(str::as_bytes).collect();
    let mut command = Call::parse(&Args::from_slices(&words)).unwrap().command;
    command.enter(database);
    let Command::Eval(eval) = command else { panic!("it is a script") };
    eval.with_text(text.to_owned().into(), None).unwrap()
}

fn changed(key: &Bytes, change: &Change, others: &dyn View) -> (Reply, Changed) {
    begin();
    let changed = apply(&change.encode(), Target { key, old: None, others }, Conditions::at(1_000), run);
    (ChangeResult::decode(&changed.reply).unwrap().into_reply(), changed)
}

fn eval(text: &str, keys: &[&str], others: &dyn View) -> (Reply, Changed) {
    let script = script(text, keys, Database::ZERO);
    changed(&script.key.clone(), &Change::Eval(script), others)
}

fn string(text: &'static str) -> Entry {
    Entry::string(text.into(), None)
}

fn values() -> BTreeMap<Bytes, Entry> {
    BTreeMap::from([("{t}b".into(), string("5"))])
}

#[test]
fn declared_and_undeclared_keys_are_written_together() {
    let text = "redis.call('set', KEYS[1], ARGV[1]) redis.call('rename', KEYS[2], '{t}c') return redis.call('incr', '{t}c') + #ARGV";
    let (reply, changed) = eval(text, &["{t}a", "{t}b"], &values());
    assert_eq!((reply, changed.effect), (Reply::Integer(7), Effect::Set(string("arg"))));
    assert_eq!(changed.others, [("{t}b".into(), Effect::Delete), ("{t}c".into(), Effect::Set(string("6")))]);
}

#[test]
fn a_fault_drops_all_writes() {
    let other_slot = Fault::OtherSlot.text();
    let too_many = &Exceeded::Keys(ChangeLimits::LARGE.batch_keys).text();
    let calls = [
        ("redis.pcall('get', 'other')", other_slot),
        ("redis.call('mset', '{t}x', 1, 'other', 2)", other_slot),
        (
            "coroutine.resume(coroutine.create(function() redis.pcall('rpoplpush', '{t}x', 'other') end))",
            other_slot,
        ),
        (
            "for i = 0, 60 do local a = {} for j = 1, 3900 do a[j] = '{t}' .. i * 3900 + j end redis.pcall('del', unpack(a)) end",
            too_many,
        ),
    ];
    for (call, fault) in calls {
        let text = format!("redis.call('mset', KEYS[1], 1, '{{t}}b', 2) {call} return 1");
        let (reply, changed) = eval(&text, &["{t}a"], &values());
        assert_eq!(
            (reply, changed.effect, changed.others),
            (Reply::Error(fault.to_owned().into()), Effect::None, vec![]),
            "{call}"
        );
        assert_eq!(eval("return redis.call('incr', '{t}b')", &["{t}a"], &values()).0, Reply::Integer(6));
    }
}

#[test]
fn pcall_catches_a_key_of_another_slot_and_the_command_has_no_effect() {
    let text =
        "local ok = pcall(redis.call, 'mset', '{t}b', 1, 'other', 2) return ok or redis.call('incr', '{t}b')";
    assert_eq!(eval(text, &["{t}a"], &values()).0, Reply::Integer(6));
}

#[test]
fn a_script_ends_when_the_view_lacks_a_key() {
    let unavailable = Reply::Error(Fault::Unavailable.text().into());
    assert_eq!(eval("return 1", &["{t}a", "{t}b"], &NoKeys).0, unavailable);
    assert_eq!(eval("pcall(redis.call, 'get', '{t}b') return 1", &["{t}a"], &NoKeys).0, unavailable);
    assert_eq!(eval("return redis.call('incr', KEYS[2])", &["{t}a", "{t}a"], &NoKeys).0, Reply::Integer(1));
}

#[test]
fn a_script_that_moves_to_the_worker_writes_once() {
    let text =
        "redis.call('incr', '{t}b') local large = string.rep('x', 900000) return redis.call('incr', '{t}b')";
    assert_eq!(eval(text, &["{t}a"], &values()).0, Reply::Integer(7));
    assert!(super::LARGE.with_borrow(|large| large.as_deref() == Some(text.as_bytes())));
}

#[test]
fn a_script_that_leaves_its_slot_does_not_stop_its_transaction() {
    let eval = |text| Change::Eval(script(text, &["{t}a"], Database::ZERO));
    let count = "return redis.call('incr', '{t}b')";
    let all = vec![eval(count), eval("redis.call('incr', '{t}b') redis.call('get', 'other')"), eval(count)];
    let replies = vec![Reply::Integer(6), Reply::Error(Fault::OtherSlot.text().into()), Reply::Integer(7)];
    assert_eq!(changed(&"{t}a".into(), &Change::Transaction(all), &values()).0, Reply::Array(replies));
}

#[test]
fn a_script_without_keys_names_its_first_key() {
    let two = Database::new(2).unwrap();
    let script = script("pcall(redis.call, 'set', '{t}a', 1) return redis.call('incr', '{t}b')", &[], two);
    begin();
    let end = run(&script, &ScriptState::without_slot(&script, Conditions::at(1_000)), &NoKeys).unwrap_err();
    let [a, b] = ["{t}a", "{t}b"].map(|name| key::stored(two, name.into()));
    assert_eq!(end, ScriptEnd::NeedsKey(a.clone()));
    let (_, changed) = changed(&a, &Change::Eval(script), &values());
    assert_eq!(
        (changed.effect, changed.others),
        (Effect::Set(string("1")), vec![(b, Effect::Set(string("1")))])
    );
}

#[test]
fn many_runs_that_are_cut_off_fit_into_one_time_budget() {
    let script = script("return redis.call('get', 'k')", &[], Database::ZERO);
    let state = ScriptState::without_slot(&script, Conditions::at(1_000));
    begin();
    for _ in 0..50 {
        assert_eq!(run(&script, &state, &NoKeys).unwrap_err(), ScriptEnd::NeedsKey("k".into()));
    }
}

#[test]
fn scripts_and_commands_of_a_transaction_share_a_large_list() {
    let eval = |text: &str| Change::Eval(script(text, &["{t}a"], Database::ZERO));
    for list in ["{t}a", "{t}list"] {
        let push = format!("for i = 1, 200 do redis.call('rpush', '{list}', i .. string.rep('x', 99)) end");
        let pop = Change::Command(Args::from_slices(&[b"lpop", list.as_bytes()]));
        let pop = Change::On { key: list.into(), change: pop.into() };
        let dropped = eval(&format!("{push} redis.call('get', 'other')"));
        let count = eval(&format!("return #redis.call('lrange', '{list}', 0, -1)"));
        let all = vec![eval(&push), pop.clone(), dropped, pop, eval(&push), count];
        let (reply, _) = changed(&"{t}a".into(), &Change::Transaction(all), &values());
        assert_eq!(reply.as_elements().unwrap()[5], Reply::Integer(398));
    }
}

#[test]
fn a_transaction_is_too_large_if_its_scripts_take_too_long_only_together() {
    let run_all = |text: &str| {
        let all = vec![Change::Eval(script(text, &["{t}a"], Database::ZERO)); 5_000];
        changed(&"{t}a".into(), &Change::Transaction(all), &values()).1
    };
    let short = run_all("redis.call('incr', KEYS[1]) for i = 1, 1e5 do end");
    let is_too_large = |reply| matches!(ChangeResult::decode(reply).unwrap().into_reply(), Reply::Error(text) if text.starts_with(b"TOOLARGE"));
    assert!(is_too_large(&short.reply) && short.effect == Effect::None);
    assert!(!is_too_large(&run_all("while true do end").reply));
}

#[test]
fn a_script_that_cleans_many_jobs_needs_no_worker() {
    let text = "local ids = {} for i = 1, 20000 do ids[i] = i end \
        for i = 1, 20000, 5000 do redis.call('rpush', KEYS[1], unpack(ids, i, i + 4999)) end \
        return #redis.call('lrange', KEYS[1], 0, -1)";
    assert_eq!(eval(text, &["{t}a"], &values()).0, Reply::Integer(20_000));
    assert!(super::LARGE.with_borrow(Option::is_none));
}

#[test]
fn a_call_that_fills_the_stack_gets_an_error_that_names_the_limit() {
    let push = |count| {
        format!(
            "local a = {{}} for i = 1, {count} do a[i] = 1 end return redis.call('rpush', '{{t}}l', unpack(a))"
        )
    };
    assert_eq!(eval(&push(7_996), &["{t}a"], &values()).0, Reply::Integer(7_996));
    assert!(format!("{:?}", eval(&push(7_997), &["{t}a"], &values()).0).contains("at most 7998 arguments"));
}

/// Counts how often a change asks for the time of a large one, and how often its script begins.
#[derive(Default)]
struct Turns {
    is_large: bool,
    asked: Cell<usize>,
    runs: Cell<usize>,
}

impl View for Turns {
    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.runs.update(|runs| runs + 1);
        Ok(None)
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.asked.update(|asked| asked + 1);
        if self.is_large { Ok(()) } else { Err(Unavailable) }
    }
}

#[test]
fn a_long_script_gets_its_full_time_once_and_only_as_a_large_change() {
    let eval = |text| Change::Eval(script(text, &["{t}a"], Database::ZERO));
    let (endless, quick) = (eval("redis.call('get', '{t}b') while true do end"), eval("return 1"));
    let run = |change: &Change, is_large| {
        let turns = Turns { is_large, ..Turns::default() };
        (changed(&"{t}a".into(), change, &turns).0, turns.asked.get(), turns.runs.get())
    };
    assert_eq!(run(&quick, false), (Reply::Integer(1), 0, 0));
    let round = [Change::IfResultsFit { bytes: 1_000 }, quick.clone(), endless.clone(), quick];
    assert_eq!(
        run(&Change::Transaction(round.into()), false),
        (Reply::Integer(1), 0, 1),
        "the round ends before it"
    );
    assert_eq!(run(&endless, false), (Reply::Error(Fault::Unavailable.text().into()), 1, 0));
    let (reply, asked, runs) = run(&endless, true);
    assert!(
        matches!(reply, Reply::Error(text) if text.starts_with(b"ERR the script took longer than 400 ms"))
    );
    assert_eq!((asked, runs), (1, 1));
}
