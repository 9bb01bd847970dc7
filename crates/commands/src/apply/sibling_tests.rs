//! Every command of the table, on a key with siblings.

use crate::{
    Call, Change, ChangeResult, Command, Flag, Runner, Script, ScriptEnd, ScriptRefusal, ScriptState,
    Watched, all_specs,
    memory_store::{Store, args, words},
    reply::HAS_SIBLINGS,
    table::syntax::sample,
};
use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::change::{Entry, View};
use clockwise_wire::resp::{Args, Reply};
use fastrand::Rng;

const KEY: &str = "{t}cart";
/// The key with siblings, keys of its slot with and without a value, and the same in other slots.
const KEYS: [&str; 6] = [KEY, KEY, "{t}full", "{t}none", "full", "none"];
const FILLS: [&str; 7] =
    ["set K 1", "rpush K 1 2", "sadd K 1 2", "zadd K 1 1 2 2", "hset K 1 1", "xadd K 1 1 1", "pfadd K 1"];

/// The arguments that a command replaces or deletes by its meaning.
fn is_replaced(words: &[&str], at: usize) -> bool {
    let has = |word| words.contains(&word);
    match words[0] {
        "del" | "unlink" | "mset" => true,
        "cw.put" => has("REPLACE"),
        "set" => !has("GET") && !has("IFEQ"),
        "setex" | "psetex" | "restore" | "restore-asking" | "geosearchstore" | "zrangestore" => at == 1,
        "sdiffstore" | "sinterstore" | "sunionstore" | "zdiffstore" | "zinterstore" | "zunionstore" => {
            at == 1
        }
        "rename" | "copy" | "bitop" => at == 2,
        "sort" | "georadius" | "georadiusbymember" => words[at - 1].starts_with("STORE"),
        _ => false,
    }
}

/// Runs each line of the source as a `redis.call`.
fn run_lines(
    script: &Script,
    state: &ScriptState,
    view: &dyn View,
) -> Result<(ChangeResult, ScriptState), ScriptEnd> {
    let (mut state, mut reply) = (state.clone(), Reply::Null);
    for line in core::str::from_utf8(&script.text).unwrap().lines() {
        reply = match state.call(Call::parse(&args(line)).unwrap().command, &args(line), view) {
            Ok(reply) => reply,
            Err(ScriptRefusal::End(end)) => return Err(end),
            Err(_) => Reply::Null,
        };
    }
    Ok((reply.into(), state))
}

fn script(store: &mut Store, key: &'static str, lines: &str) -> Reply {
    let script = Script { text: String::from(lines).into(), key: key.into(), keys: 1, ..Script::default() };
    store.change(&key.into(), &Change::Eval(script)).into_reply()
}

fn filled(fill: &str, has_siblings: bool) -> Store {
    let mut store = Store { has_large_limits: true, scripts: Some(run_lines), ..Store::default() };
    for key in [KEY, "{t}full", "full"] {
        store.run(&fill.replace('K', key));
    }
    let entry = store.keys.get_mut(KEY.as_bytes()).unwrap();
    (entry.has_siblings, entry.expires_ms) = (has_siblings, Some(1 << 40));
    store
}

fn random_line(name: &str, syntax: &str, rng: &mut Rng) -> String {
    let mut picks = rng.fork();
    let mut value = |name: &str| match name {
        _ if ["key", "source", "dest"].iter().any(|it| name.contains(it)) && !name.starts_with("num") => {
            KEYS[picks.usize(..KEYS.len())].into()
        }
        "min" => ["0", "-"][picks.usize(..2)].into(),
        "max" => ["2", "+"][picks.usize(..2)].into(),
        _ if name.contains("seconds") => "100000".into(),
        _ => ["1", "1", "1", "2", "0"][picks.usize(..5)].into(),
    };
    format!("{} {}", name.replace('|', " "), sample(syntax, rng, &mut value).join(" "))
}

/// `None`: only a server runs the command, or its arguments are wrong.
fn send(store: &mut Store, line: &str, way: u8) -> Option<Reply> {
    let mut call = Call::parse(&args(line)).ok()?;
    let is_change = matches!(call.command, Command::Modify { .. });
    if !is_change && Runner::of_command(call.command.clone(), store.env()).is_none()
        || call.spec.name == "watch"
    {
        return None;
    }
    Some(match way {
        0 => store.exec(Watched::default(), &["exists {t}none", line], |_, _| {}),
        1 => script(store, "{t}none", line),
        2 => script(store, KEY, line),
        _ => {
            call.command.enter(clockwise_core::records::key::Database::ZERO);
            call.join_steps(&args(line));
            match call.command {
                Command::Modify { key, change } => store.send(&key, change, |_, _| {}),
                command => store.steps(Runner::of_command(command, store.env())?, |_, _| {}),
            }
        }
    })
}

#[test]
fn no_command_drops_a_sibling_unless_it_replaces_the_value() {
    let (mut untried, rng) = (Vec::new(), &mut Rng::with_seed(1));
    for spec in all_specs().filter(|spec| spec.has_flag(Flag::Write) || spec.has_flag(Flag::ReadOnly)) {
        let mut has_run = false;
        for _ in 0..if spec.has_flag(Flag::Write) { 200 } else { 20 } {
            let (line, way) = (random_line(spec.name, spec.syntax, rng), rng.u8(..5));
            let mut store = filled(FILLS[rng.usize(..FILLS.len())], true);
            let before = store.keys.clone();
            let Some(reply) = send(&mut store, &line, way) else { continue };
            let parts: Vec<&str> = line.split(' ').collect();
            has_run |= parts.contains(&KEY);
            let old = &before[KEY.as_bytes()];
            let is_kept = store
                .live(KEY.as_bytes())
                .is_some_and(|new| Entry { expires_ms: old.expires_ms, ..new } == *old);
            let may_go = (1..parts.len()).any(|at| parts[at] == KEY && is_replaced(&parts, at));
            assert!(is_kept || may_go, "{line} (way {way}): {}", words(&reply));
            let holders: BTreeSet<_> =
                store.keys.iter().filter(|(_, it)| it.has_siblings).map(|(key, _)| key).collect();
            assert!(holders.iter().all(|key| **key == KEY), "{line} (way {way}) has moved one sibling");
            if words(&reply).contains("SIBLINGS") {
                assert!(store.keys == before, "{line} (way {way}) was refused, but has written");
            }
        }
        untried.extend((!has_run && spec.has_flag(Flag::Write)).then_some(spec.name));
    }
    untried.sort_unstable();
    // These name what they replace, wrap another command, or take no key.
    let expected = ["cw.del", "cw.once", "cw.set", "flushall", "flushdb", "function|flush"];
    assert_eq!(untried, expected, "a new command needs arguments that reach the key");
}

#[test]
fn commands_that_copy_or_take_one_sibling_are_refused() {
    for line in [
        "append K x",
        "getdel K",
        "getex K pxat 1",
        "getset K x",
        "dump K",
        "copy K {t}none",
        "copy K none",
        "rename K {t}none",
        "rename K none",
        "renamenx K none",
        "move K 1",
        "bitop or none K",
        "bitop or {t}none K",
    ] {
        let reply = send(&mut filled("set K 1", true), &line.replace('K', KEY), 3);
        assert_eq!(reply, Some(Reply::Error(HAS_SIBLINGS.into())), "{line}");
    }
    let mut store = filled("set K 1", true);
    let payload = store.run("dump full");
    let Reply::Bulk(payload) = payload else { panic!("{payload:?}") };
    let restore = Args::from_slices(&[b"restore", KEY.as_bytes(), b"0", &payload, b"replace"]);
    let Ok(Command::Modify { key, change }) = Call::parse(&restore).map(|call| call.command) else {
        panic!()
    };
    store.change(&key, &change);
    assert_eq!(store.live(&key), Some(Entry::string("1".into(), None)));
}

#[test]
fn a_change_of_expiry_and_a_read_keep_the_siblings() {
    for (line, reply, expires_ms) in [
        ("pexpireat K 9000", "1", Some(9_000)),
        ("getex K pxat 9000", "1", Some(9_000)),
        ("persist K", "1", None),
        ("setnx K x", "0", Some(1 << 40)),
        ("mget K {t}none", "1 nil", Some(1 << 40)),
    ] {
        let mut store = filled("set K 1", true);
        assert_eq!(words(&store.run(&line.replace('K', KEY))), reply, "{line}");
        let kept = Entry { has_siblings: true, ..Entry::string(Bytes::from("1"), expires_ms) };
        assert_eq!(store.live(KEY.as_bytes()), Some(kept), "{line}");
    }
}

#[test]
fn a_script_may_replace_siblings_only_without_reading_one() {
    for anchor in [KEY, "{t}none"] {
        let mut store = filled("set K 1", true);
        let before = store.keys.clone();
        let reply = script(&mut store, anchor, &format!("set {{t}}full 2\nget {KEY}\nset {KEY} 2"));
        assert_eq!((reply, &store.keys), (Reply::Error(HAS_SIBLINGS.into()), &before));
        assert_eq!(words(&script(&mut store, anchor, &format!("set {KEY} 2\nincr {KEY}"))), "3");
    }
}

#[test]
fn a_refusal_leaves_the_rest_of_a_transaction_running() {
    let mut store = filled("set K 1", true);
    let reply = store.exec(Watched::default(), &[format!("incr {KEY}"), "incr {t}full".into()], |_, _| {});
    assert_eq!(reply, Reply::Array([Reply::Error(HAS_SIBLINGS.into()), Reply::Integer(2)].into()));
}
