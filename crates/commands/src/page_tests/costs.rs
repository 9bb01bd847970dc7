//! The cost of a command follows what it needs, in bytes written and pages read.

use super::*;
use crate::{
    Call, Change, Command, PagedChange, Step,
    collection::{Item, Score, ValueType},
    memory_store::{Store, words},
    no_scripts,
    reply::integer,
};
use alloc::{format, vec};
use clockwise_core::changes::change::Target;

#[test]
fn a_short_queue_of_large_jobs_writes_no_more_than_a_long_one() {
    for [add, remove] in [["lpush k #", "rpop k"], ["sadd k #", "srem k #"], ["zadd k 1 #", "zpopmin k"]] {
        let written = |backlog: usize| {
            let (mut shelf, mut bytes) = (Shelf::default(), 0);
            let line = |command: &str, job: usize| command.replace('#', &format!("{job:04}").repeat(2_000));
            (0..backlog).for_each(|job| drop(shelf.run(&line(add, job))));
            for line in (0..10).flat_map(|job| [line(add, backlog + job), line(remove, job)]) {
                let before = shelf.keys.clone();
                shelf.run(&line);
                let changed =
                    shelf.keys.iter().filter(|(key, entry)| BTreeMap::get(&before, *key) != Some(entry));
                bytes += changed.map(|(_, entry)| entry.bytes.len()).sum::<usize>();
            }
            assert_eq!(shelf.items().unwrap().len(), backlog);
            bytes
        };
        let long = written(200);
        for backlog in [2, 10, 100] {
            assert!(written(backlog) <= long * 5 / 4, "{add} with {backlog}");
        }
    }
}

#[test]
fn a_short_hash_of_large_values_keeps_the_order_of_its_fields() {
    let mut store = Store::default();
    (0..10).for_each(|field| drop(store.run(&format!("hset k {field} {}", "v".repeat(8_000)))));
    assert_eq!(words(&store.run("hkeys k")), "0 1 2 3 4 5 6 7 8 9");
}

fn members(kind: ValueType, numbers: impl Iterator<Item = u32>) -> Collection {
    let all: Vec<_> = numbers.map(|n| (format!("{n:0100}"), Score::new(f64::from(n) / 7.0))).collect();
    Collection::pack(kind, all.iter().map(|(name, score)| Item::scored(name.as_bytes(), score))).unwrap()
}

/// Small and large sets and sorted sets in the slot of [`KEY`], and small ones in other slots.
fn sources(has_pages: bool) -> Store {
    let mut store = Store::default();
    let large =
        [("{k}big", ValueType::Set, 2), ("{k}zbig", ValueType::SortedSet, 3), ("{k}mid", ValueType::Set, 50)];
    for ((key, kind, step), generation) in large.into_iter().zip(1..) {
        let all = members(kind, (0..6_000).step_by(step));
        let (root, pages) = if has_pages { build(&all, generation) } else { (all.into_entry(None), vec![]) };
        store
            .keys
            .extend(pages.into_iter().map(|(number, page)| (page_key(generation, number), page_entry(page))));
        store.keys.insert(key.into(), root);
    }
    for key in ["{k}few", "few"] {
        store
            .keys
            .insert(key.into(), members(ValueType::Set, [1, 2, 3, 300, 600].into_iter()).into_entry(None));
    }
    store.keys.insert("{k}text".into(), Entry::string("v".into(), None));
    store
}

#[test]
fn an_intersection_follows_its_smallest_source_and_a_difference_its_first() {
    let (paged, inline) = (sources(true).keys, sources(false).keys);
    let store = |keys: &BTreeMap<Bytes, Entry>| Store { keys: keys.clone(), ..Store::default() };
    for pattern in [
        "sinter {k}big # {k}mid",
        "sinter {k}big {k}none #",
        "sinter {k}none {k}big # {k}text",
        "sinter # {k}zbig",
        "sintercard 2 {k}big # limit 2",
        "sinterstore {k}big {k}big #",
        "sdiff # {k}big {k}mid",
        "sdiff {k}none {k}big #",
        "sdiffstore {k}few # {k}big",
        "zinter 3 {k}zbig # {k}big weights 0.1 1e16 -1e16 withscores",
        "zintercard 2 {k}zbig #",
        "zinterstore {k}zbig 2 {k}zbig # aggregate max",
        "zdiff 2 # {k}zbig withscores",
        "zdiffstore {k}few 2 # {k}zbig",
    ] {
        let [across, within] = ["few", "{k}few"].map(|few| pattern.replace('#', few));
        let (expected, mut fetched) = (store(&inline).run(&across), 0);
        let reply = store(&paged).run_with(&across, |_, step| {
            if let Step::Change(_, Change::Paged(change)) = step
                && let PagedChange::Fetch { wanted, .. } = &**change
            {
                fetched += wanted.len();
            }
        });
        assert_eq!((&reply, fetched <= 12), (&expected, true), "{across}: {fetched} pages");
        assert_eq!(words(&store(&paged).run(&within)), words(&expected), "{within}");

        let shelf = Shelf { keys: paged.clone(), ..Shelf::default() };
        let transaction = Change::Transaction(vec![Change::Command(args(&within))]).encode();
        let changed = crate::apply(
            &transaction,
            Target { key: &KEY, old: None, others: &shelf },
            Conditions::at(1),
            no_scripts,
        );
        assert_eq!(
            words(&crate::ChangeResult::decode(&changed.reply).unwrap().into_reply()),
            words(&expected)
        );
        assert!(shelf.reads.get() <= 20, "{within}: {} reads", shelf.reads.get());
    }
    assert_eq!(store(&paged).run("zintercard 3 {k}big {k}zbig {k}mid"), integer(40));
}

#[test]
fn sources_of_one_slot_are_read_together_while_there_is_a_majority() {
    let (mut store, mut requests) = (sources(false), 0);
    assert_eq!(store.run_with("sintercard 2 {k}few {k}mid", |_, _| requests += 1), integer(2));
    assert_eq!(requests, 1);
    (store.has_no_majority, store.is_sloppy) = (true, true);
    assert_eq!(store.run("sintercard 2 {k}few {k}mid"), integer(2));
}

#[test]
fn copies_of_pages_answer_only_in_the_versions_of_the_root() {
    let mut shelf = Shelf::with(&members(ValueType::List, 0..500));
    let old = shelf.keys.clone();
    shelf.run("lset k 0 new");
    let reply = |line: &str, pages: &dyn View| {
        let Command::Read { read, .. } = Call::parse(&args(line)).unwrap().command else { panic!("{line}") };
        read.reply_from_copies(&KEY, Draft::new(shelf.entry(&KEY), 1), pages).map(|reply| words(&reply))
    };
    assert_eq!(reply("lindex k 0", &shelf.keys).as_deref(), Some("new"));
    assert_eq!(reply("lindex k 0", &old), None);
    assert_eq!(reply("lindex k -1", &old), Some(format!("{:0100}", 499)));
}

#[test]
fn a_short_collection_in_pages_is_read_without_a_majority() {
    let (mut store, long) = (Store::default(), "x".repeat(1_000));
    store.run("sadd k a");
    store.run("sadd other a b");
    (0..30).for_each(|number| drop(store.run(&format!("sadd k {number}{long}"))));
    let root = Root::of(&store.live(b"k").unwrap()).unwrap();
    store.has_no_majority = true;
    assert_eq!(store.run("sismember k a"), integer(1));
    assert_eq!(store.run("sintercard 2 k other"), integer(1));
    store.keys.remove(&page_key(root.generation(), 1));
    assert!(matches!(store.run("smembers k"), Reply::Error(_)));
}

#[test]
fn a_command_on_one_slot_goes_key_by_key_only_at_a_sloppy_level() {
    use clockwise_core::protocol::request::{Outcome, Rejected};
    let no_quorum = Rejected::NoQuorum { required: 2, alive: 1 };
    for (line, reason) in [
        ("mset {k}a 1 {k}b 2", no_quorum),
        ("mset {k}a 1 {k}b 2", Rejected::Overloaded),
        ("mget {k}a {k}text", Rejected::DiskFull),
        ("exists {k}a {k}text", Rejected::NotReady),
        ("del {k}a {k}b", no_quorum),
        ("sinter {k}few {k}mid", no_quorum),
        ("sinter {k}few {k}mid", Rejected::DiskFull),
    ] {
        let mut store = Store { has_large_limits: true, ..sources(false) };
        let mut requests = 0;
        let atomic = words(&store.run_with(line, |_, _| requests += 1));
        assert_eq!(requests, 1, "{line}");
        let refusing = |store: &mut Store, step: &crate::Step| {
            let is_atomic = match step {
                crate::Step::Change(_, change) => {
                    !matches!(change, crate::Change::Set { .. } | crate::Change::Delete)
                }
                _ => false,
            };
            store.failure = is_atomic.then_some(Outcome::Rejected(reason));
        };
        let refusal = Reply::Error(crate::Failure::Rejected(reason).text().into());
        let strict = store.run_with(line, refusing);
        match reason {
            // Reads go on, and no write can come between them.
            Rejected::DiskFull => assert_eq!(words(&strict), atomic, "{line}"),
            _ => assert_eq!(strict, refusal, "{line}"),
        }
        (store.failure, store.is_sloppy) = (Some(Outcome::Rejected(reason)), true);
        assert_eq!(words(&store.run_with(line, |_, _| requests += 1)), atomic, "{line}");
        assert!(requests > 3, "{line}");
        assert_eq!(store.report.key_by_key, 1, "{line}");
    }
}
