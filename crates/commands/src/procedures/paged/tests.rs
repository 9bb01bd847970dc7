//! Commands on large collections, against a proposer with all keys in memory.

mod atomic;
mod copies;
mod refusals;
mod searches;

use crate::{
    Call, Change, ChangeResult, Command, Draft, KeyRead, PagedChange, Restore, Runner, Step, Steps,
    WholeReply,
    collection::{Collection, Item, Root, ValueType},
    memory_store::{Store, args},
    rdb,
    reply::{integer, ok},
};
use alloc::{
    format,
    string::{String, ToString},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    changes::{change::Entry, pages::PageId},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;
use core::ops::Range;

impl WholeReply for KeyRead {
    fn reply(&self, value: Option<Entry>) -> Reply {
        KeyRead::reply(self, &Draft::new(value, 0))
    }
}

fn command(line: &str) -> Change {
    Change::Command(args(line))
}

/// Long enough for a few thousand to exceed the pages of one change.
fn name(number: usize) -> String {
    format!("{number:0400}")
}

fn words(numbers: impl Iterator<Item = usize>, word: impl Fn(usize) -> String) -> String {
    numbers.map(word).collect::<Vec<_>>().join(" ")
}

fn names(numbers: impl Iterator<Item = usize>) -> Vec<Reply> {
    numbers.map(|number| Reply::Bulk(name(number).into())).collect()
}

fn text(reply: &Reply) -> String {
    let Reply::Error(text) = reply else { panic!("an error was expected") };
    String::from_utf8_lossy(text).into()
}

/// The limit in the error of a change that was too large.
fn limit_in(error: &str) -> String {
    let limit = error.strip_prefix("TOOLARGE one atomic change may ");
    limit.and_then(|it| it.strip_suffix("; nothing was applied")).unwrap_or_else(|| panic!("{error}")).into()
}

impl Store {
    /// Answers a read from all items, also if the proposer could answer it.
    fn read_whole(&mut self, line: &str, meanwhile: impl FnMut(&mut Store, &Step)) -> Reply {
        let Command::Read { key, read } = Call::parse(&args(line)).unwrap().command else { panic!("{line}") };
        self.steps(Runner::of_whole_reply(key, None, read, self.env()), meanwhile)
    }

    /// Runs a command that must be too large for one change. Returns the limit that it names.
    fn refuse(&mut self, line: &str) -> String {
        let before = self.keys.clone();
        let error = text(&self.run(line));
        assert!(self.keys == before, "{line:.30} has written");
        limit_in(&error)
    }

    fn restore(&mut self, key: &'static str, kind: ValueType, numbers: Range<usize>) -> Reply {
        let names: Vec<String> = numbers.map(name).collect();
        let items = names.iter().map(|name| Item::member(name.as_bytes())).collect();
        let payload = rdb::encode_collection(&Collection::from_unordered(kind, items).unwrap());
        let restore = Restore::new(key.into(), payload.into(), None, false);
        self.steps(
            Runner::of_command(Command::Steps(Steps::Restore(restore)), self.env()).unwrap(),
            |_, _| {},
        )
    }

    fn with(key: &'static str, kind: ValueType, len: usize) -> Store {
        let mut store = Store::default();
        assert_eq!(store.restore(key, kind, 0..len), ok());
        store
    }

    /// The root of a key, whose header must lead back to the key.
    fn root(&self, key: &str) -> Root {
        let root = Root::of(&self.keys[key.as_bytes()]).unwrap();
        assert_eq!(self.keys[&PageId::header(root.generation()).key(Slot::of(key.as_bytes()))].bytes, key);
        root
    }
}

fn is_fetch(step: &Step) -> bool {
    matches!(step, Step::Change(_, Change::Paged(paged)) if matches!(**paged, PagedChange::Fetch { .. }))
}

#[test]
fn a_whole_read_shows_one_moment_of_a_collection_that_keeps_changing() {
    let (mut store, mut moves) = (Store::with("l", ValueType::List, 20_000), 0);
    let reply = store.read_whole("LRANGE l 0 -1", |store, _| {
        for _ in 0..50 {
            store.run("LPOP l");
            store.run(&format!("RPUSH l {}", name(20_000 + moves)));
            moves += 1;
        }
    });
    assert!(moves >= 200);
    assert!(reply == Reply::Array(names(moves..20_000 + moves)));
}

#[test]
fn a_whole_read_follows_a_key_that_is_replaced_and_reports_a_lost_page() {
    let mut store = Store::with("s", ValueType::Set, 2_000);
    let reply = store.read_whole("SMEMBERS s", |store, step| {
        if is_fetch(step) {
            store.keys.remove("s".as_bytes());
            store.run("SADD s a");
        }
    });
    assert_eq!(reply, Reply::Set(vec![Reply::Bulk("a".into())]));

    let mut store = Store::with("s", ValueType::Set, 200);
    let reply = store.read_whole("SMEMBERS s", |store, step| {
        if is_fetch(step) {
            store.keys.remove("s".as_bytes());
            store.restore("s", ValueType::Set, 0..200);
        }
    });
    assert!(text(&reply).starts_with("TRYAGAIN"));

    store.keys.remove(&PageId { generation: store.root("s").generation(), number: 2 }.key(Slot::of(b"s")));
    assert!(text(&store.run("SMEMBERS s")).starts_with("DAMAGED"));
}

#[test]
fn a_whole_read_gives_up_if_it_never_gets_all_pages() {
    let (mut store, mut round) = (Store::with("l", ValueType::List, 2_000), 0);
    let reply = store.read_whole("LRANGE l 0 -1", |store, step| {
        // While the root changes, the proposer cannot tell a lost page from one that was removed.
        if is_fetch(step) {
            round += 1;
            store.run(&format!("LSET l 0 {round}"));
            store.keys.remove(
                &PageId { generation: store.root("l").generation(), number: 100 }.key(Slot::of(b"l")),
            );
        }
    });
    assert!(text(&reply).starts_with("TRYAGAIN"));
}

#[test]
fn a_loaded_collection_appears_at_once_with_its_expiry() {
    let mut store = Store::with("a", ValueType::List, 12_000);
    store.run("PEXPIREAT a 900000");
    let mut loads = 0;
    let reply = store.run_with("COPY a b", |store, step| {
        loads += usize::from(matches!(step, Step::Change(key, _) if key != "a" && key != "b"));
        assert!(store.live(b"b").is_none_or(|it| it.is_lock()));
    });
    assert!(reply == integer(1) && loads > 2);
    assert_eq!((store.root("b").len(), store.live(b"b").unwrap().expires_ms), (12_000, Some(900_000)));
    assert!(store.run("LRANGE b 0 -1") == Reply::Array(names(0..12_000)));
    assert_eq!(store.run("COPY a b"), integer(0));
    assert_eq!(store.keys.values().filter(|entry| Root::of(entry).is_some()).count(), 2);
    assert!(text(&store.restore("b", ValueType::Set, 0..200)).starts_with("BUSYKEY"));
}

#[test]
fn a_load_fails_once_its_temporary_key_has_expired() {
    let (mut store, mut loads) = (Store::with("a", ValueType::List, 12_000), 0);
    let reply = store.run_with("COPY a b", |store, step| {
        loads += usize::from(matches!(step, Step::Change(key, _) if key != "a"));
        store.wall_ms += if loads == 2 { 61_000 } else { 0 };
    });
    assert!(text(&reply).starts_with("TRYAGAIN") && store.live(b"b").is_none());
}

#[test]
fn conditions_on_whole_values_notice_writes_to_their_pages() {
    for line in ["RENAME a b", "SUNIONSTORE a a x"] {
        let (mut store, mut is_first) = (Store::with("a", ValueType::Set, 500), true);
        let reply = store.run_with(line, |store, step| {
            if matches!(step, Step::Change(..)) && !is_fetch(step) && core::mem::take(&mut is_first) {
                store.run("SADD a late");
            }
        });
        let is_rename = line.starts_with("RENAME");
        assert_eq!(reply, if is_rename { ok() } else { integer(501) });
        assert_eq!(store.root(if is_rename { "b" } else { "a" }).len(), 501);
        assert_eq!(store.live(b"a").is_none(), is_rename);
    }
}

#[test]
fn commands_with_too_many_items_are_refused_whole_and_name_the_limit() {
    let mut store = Store::with("s", ValueType::Set, 20_000);
    store.restore("l", ValueType::List, 0..40_000);
    let scored = |numbers, offset| words(numbers, |number| format!("{} {}", number + offset, name(number)));
    let numbers = words(0..9_000, |number| number.to_string());
    for (line, limit) in [
        (format!("SADD s {numbers}"), "use at most 8192 items in each command"),
        (format!("SREM s {}", words((0..20_000).step_by(8), name)), "use at most 1024 keys and pages"),
        (format!("ZADD z {}", scored(0..9_000, 0)), "write at most 4 MiB of keys and pages"),
        ("SPOP s 3000".into(), "use at most 1024 keys and pages"),
        ("RPOP l 12000".into(), "use at most 1024 keys and pages"),
        ("LMPOP 2 missing l LEFT COUNT 12000".into(), "use at most 1024 keys and pages"),
    ] {
        assert_eq!(store.refuse(&line), limit, "{line:.30}");
    }
}

#[test]
fn commands_with_many_items_are_one_change() {
    let mut store = Store { has_large_limits: true, ..Store::with("s", ValueType::Set, 20_000) };
    let scattered = words(19_000..23_000, name);
    assert_eq!(store.run(&format!("SADD s {scattered}")), integer(3_000));
    assert_eq!(store.run(&format!("SREM s {scattered}")), integer(4_000));
    let Reply::Set(mut popped) = store.run("SPOP s 3000") else { panic!("it answers a set") };
    assert_eq!((popped.len(), store.divided), (3_000, 0));
    popped.extend_from_slice(store.run("SMEMBERS s").as_elements().unwrap());
    popped.sort_by(|a, b| a.as_bytes().cmp(&b.as_bytes()));
    assert!(popped == names(0..19_000));

    let scored = |numbers, offset| words(numbers, |number| format!("{} {}", number + offset, name(number)));
    assert_eq!(store.run(&format!("ZADD z {}", scored(0..9_000, 0))), integer(9_000));
    assert_eq!(store.run(&format!("ZADD z XX CH {}", scored(5_000..10_000, 1))), integer(4_000));
    let Reply::Pairs(lowest) = store.run("ZPOPMIN z 3000") else { panic!("it answers pairs") };
    assert!(lowest.into_iter().map(|(member, _)| member).eq(names(0..3_000)) && store.divided == 0);
}

#[test]
fn large_removals_take_exactly_their_span() {
    let spans = [(6_000, -6_001), (-14_000, 13_999), (6_000, 13_999), (-14_000, -6_001)];
    for (start, stop) in spans {
        let mut store = Store::with("l", ValueType::List, 20_000);
        assert_eq!(store.run(&format!("LTRIM l {start} {stop}")), ok());
        assert!(store.run("LRANGE l 0 -1") == Reply::Array(names(6_000..14_000)));
    }
    let ranks = [
        "RANK z 3000 -3001",
        "RANK z -6000 5999",
        "RANK z 3000 5999",
        "RANK z -6000 -3001",
        "SCORE z 3000 (6000",
    ];
    let mut full = Store { has_large_limits: true, ..Store::default() };
    full.run(&format!("ZADD z {}", words(0..9_000, |number| format!("{number} {}", name(number)))));
    for span in ranks {
        let mut store = full.clone();
        assert_eq!(store.run(&format!("ZREMRANGEBY{span}")), integer(3_000));
        assert!(store.run("ZRANGE z 0 -1") == Reply::Array(names((0..3_000).chain(6_000..9_000))));
    }
}

#[test]
fn pops_with_a_large_count_answer_all_elements_in_order() {
    let mut store = Store { has_large_limits: true, ..Store::with("l", ValueType::List, 40_000) };
    assert!(store.run("RPOP l 12000") == Reply::Array(names((28_000..40_000).rev())));
    let expected = Reply::Array(vec![Reply::Bulk("l".into()), Reply::Array(names(0..12_000))]);
    assert!(store.run("LMPOP 2 missing l LEFT COUNT 12000") == expected);
    assert!(store.run("LPOP l 99999") == Reply::Array(names(12_000..28_000)));
    assert_eq!(store.live(b"l"), None);
}

#[test]
fn a_transaction_that_is_too_large_is_refused_whole() {
    let mut store = Store::with("{t}s", ValueType::Set, 20_000);
    let before = store.keys.clone();
    let remove = format!("SREM {{t}}s {}", words((0..20_000).step_by(8), name));
    for other in ["INCR {t}n", "INCR far", "MSETNX a 1 b 2"] {
        for lines in [[other, &remove], [&remove, other]] {
            let reply = store.exec(crate::Watched::new(), &lines, |_, _| {});
            assert_eq!(limit_in(&text(&reply)), "use at most 1024 keys and pages", "{other}");
            assert!(store.keys == before, "{other}");
        }
    }
}

#[test]
fn dump_and_sort_see_the_items_and_not_the_root() {
    for len in [200, 12_000] {
        let (mut store, key) = (Store::with("l", ValueType::List, len), Bytes::from("l"));
        let payload = store.send(&key, command("DUMP l"), |_, _| {});
        let dumped = Collection::of(&rdb::decode(payload.as_bytes().unwrap()).unwrap()).unwrap();
        assert!(dumped.iter().map(|item| dumped.bulk(item.key)).eq(names(0..len)));
        let sorted = store.send(&key, command("SORT l ALPHA DESC"), |_, _| {});
        assert!(sorted == Reply::Array(names((0..len).rev())));
        assert_eq!(store.divided, if len == 200 { 0 } else { 2 });
    }
}

#[test]
fn a_lookup_fetches_only_its_pages_and_shows_one_moment() {
    let mut store = Store { has_large_limits: true, ..Store::default() };
    for first in (0..20_000).step_by(2_000) {
        store.run(&format!(
            "ZADD z {}",
            words(first..first + 2_000, |number| format!("{number} {}", name(number)))
        ));
        store.run(&format!(
            "HSET h {}",
            words(first..first + 2_000, |number| format!("{} {number}", name(number)))
        ));
        store.run(&format!("SADD s {}", words(first..first + 2_000, name)));
    }
    store.has_large_limits = false;
    for (read, write, key) in [("ZMSCORE", "ZREM", "z"), ("HMGET", "HDEL", "h"), ("SMISMEMBER", "SREM", "s")]
    {
        let line = format!("{read} {key} {}", words(19_000..20_100, name));
        let (mut next, mut fetches) = (19_000, 0);
        let reply = store.run_with(&line, |store, step| {
            store.run(&format!("{write} {key} {}", words(next..next + 10, name)));
            (next, fetches) = (next + 10, fetches + usize::from(is_fetch(step)));
        });
        assert!(
            reply
                == store
                    .change(&key.into(), &PagedChange::Read { seed: 0, args: args(&line) }.into())
                    .into_reply()
                && (1..=4).contains(&fetches),
            "{key}: {fetches}"
        );
    }
}
