//! The stored bytes, the changes of form, the limits, and the cost of commands in pages.

use super::*;
use crate::{
    collection::{Item, Score, ValueType},
    limits::{ChangeLimits, ITEM_BYTES},
    reply::{bulk, integer, ok},
};
use alloc::{format, string::ToString, vec};
use clockwise_core::{changes::pages::name_hash, limits::VALUE_BYTES};

fn name(number: usize) -> String {
    format!("item-{number:015}")
}

/// Items with the names and scores of the numbers below `len`.
fn numbered(kind: ValueType, len: usize) -> Collection {
    let all: Vec<_> = (0..len).map(|number| (name(number), Score::new(number as f64))).collect();
    let items = all.iter().map(|(name, score)| match kind {
        ValueType::SortedSet => Item::scored(name.as_bytes(), score),
        ValueType::Hash => Item { key: name.as_bytes(), value: b"1" },
        _ => Item::member(name.as_bytes()),
    });
    Collection::pack(kind, items).unwrap()
}

fn names(numbers: impl Iterator<Item = usize>) -> String {
    numbers.map(name).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_bytes_of_roots_and_pages_are_golden() {
    let list = Collection::pack(ValueType::List, [Item::member(b"a"), Item::member(b"bc")]).unwrap();
    let (root, pages) = build(&list, 0x0102);
    assert_eq!(root.bytes, &b"\x84\x02\x01\0\0\0\0\0\0\x01\x02\x01\x02\x05\x01\x01\x01\x01\x02"[..]);
    assert_eq!(pages, [(1, Bytes::from_static(b"\x40\x01\x04\x02\x01a\x02bc"))]);

    let score = Score::new(1.5);
    let (root, pages) =
        build(&Collection::pack(ValueType::SortedSet, [Item::scored(b"m", &score)]).unwrap(), 1);
    let head = b"\x83\x01\0\0\0\0\0\0\0\x01\x03\x02\x01\x0a";
    let by_score = b"\x01\x01\x01\x01\x01\0\0\0\0\0\0\xf8\xbf\x01m";
    assert_eq!(
        root.bytes,
        [&head[..], by_score, b"\x01\x01\x02\x01\x01", &name_hash(b"m").to_le_bytes()].concat()
    );
    let leaf = Bytes::from_static(b"\x40\x01\x03\x01\x01m\0\0\0\0\0\0\xf8\x3f");
    assert_eq!(pages, [(1, leaf.clone()), (2, leaf)]);
    assert_eq!((ValueType::of(&root), Collection::of(&root)), (ValueType::SortedSet, None));

    // 130 leaves of one item, below two inner pages.
    let element = [0; 4_000];
    let (_, pages) = build(&Collection::pack(ValueType::List, [Item::member(&element); 130]).unwrap(), 1);
    assert_eq!((pages[65].0, &pages[65].1[..9]), (66, &b"\x41\x01\x41\x01\x01\x01\x02\x01\x01"[..]));
}

#[test]
fn a_long_sadd_stores_the_same_set_inline_and_in_pages() {
    for (distinct, is_paged) in [(20, false), (3_000, true)] {
        let line = format!("sadd k {}", names((0..6_000).map(|nth| nth * 7 % distinct)));
        let (mut shelf, expected) = (Shelf::default(), numbered(ValueType::Set, distinct));
        assert_eq!(shelf.run(&format!("sadd k {}", names(3..6))), integer(3));
        assert_eq!(shelf.run(&line), integer(distinct - 3));
        assert_eq!(shelf.root().is_some(), is_paged);
        let Some(generation) = shelf.root().map(|root| root.generation()) else {
            assert_eq!(shelf.entry(&KEY), Some(expected.into_entry(None)));
            continue;
        };
        let (root, pages) = build(&expected, generation);
        assert_eq!(shelf.entry(&KEY), Some(root));
        for (number, page) in pages {
            assert_eq!(shelf.entry(&page_key(generation, number)), Some(page_entry(page)));
        }
    }
}

#[test]
fn a_collection_gets_pages_and_loses_them_and_keeps_its_expiry() {
    let (mut shelf, element) = (Shelf::default(), "e".repeat(100));
    for len in 1..=129 {
        assert_eq!(shelf.root(), None);
        assert_eq!(shelf.run(&format!("rpush k {element}")), integer(len));
        shelf.keys.get_mut(&KEY).unwrap().expires_ms.get_or_insert(len as u64 * 1_000_000);
    }
    for _ in 64..129 {
        assert!(shelf.root().is_some());
        assert_eq!(strings(&shelf.run("lpop k")), [&element[..]]);
    }
    assert_eq!((shelf.root(), shelf.keys.len()), (None, 1));
    assert_eq!(shelf.entry(&KEY).unwrap().expires_ms, Some(1_000_000));
}

#[test]
fn a_generation_is_not_used_twice_in_one_millisecond() {
    let push = args(&format!("rpush k {}", names(0..1_000)));
    let generations = Shelf::default().change(|draft| {
        [(); 2].map(|()| {
            execute(&push, draft);
            let generation = Root::of(draft.entry().unwrap()).unwrap().generation();
            assert_eq!(execute(&args("ltrim k 0 0"), draft), ok());
            generation
        })
    });
    assert_eq!(generations, Ok([1 << 10, (1 << 10) + 1]));
}

#[test]
fn the_largest_items_fit_into_pages() {
    let (mut shelf, value) = (Shelf::default(), "v".repeat(ITEM_BYTES - 1));
    for field in 0..8 {
        assert_eq!(shelf.run(&format!("hset k {field} {value}")), integer(1));
    }
    assert!(shelf.keys.values().all(|entry| entry.bytes.len() <= VALUE_BYTES));
    assert!(matches!(shelf.run(&format!("hset k 10 {value}")), Reply::Error(_)));
    assert!(strings(&shelf.run("hget k 3")) == [value]);
    assert_eq!(shelf.try_run("hgetall k"), Err(Fault::TooLarge));
    assert_eq!(strings(&shelf.run("hscan k 0 count 100")).len(), 3);
    assert_eq!(shelf.run("hdel k 0 1 2 3 4 5 6 7"), integer(8));
    assert!(shelf.keys.is_empty());
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_command_uses_one_path_of_each_tree() {
    let last = name(299_999);
    for (kind, line, reads, writes) in [
        (ValueType::List, "llen k".into(), 0, 0),
        (ValueType::List, "rpush k e".into(), 2, 2),
        (ValueType::List, "lpop k".into(), 2, 2),
        (ValueType::List, format!("lrem k -1 {last}"), 2, 2),
        (ValueType::List, "lrange k 0 599".into(), 6, 0),
        (ValueType::Hash, "hset k f v".into(), 2, 2),
        (ValueType::Hash, "object encoding k".into(), 0, 0),
        (ValueType::Set, format!("sadd k {last}"), 2, 0),
        (ValueType::Set, "spop k".into(), 2, 2),
        (ValueType::SortedSet, "zadd k 7.5 m".into(), 4, 4),
        (ValueType::SortedSet, format!("zrank k {last}"), 4, 0),
    ] {
        let mut shelf = Shelf::with(&numbered(kind, 300_000));
        shelf.cool();
        assert!(!matches!(shelf.run(&line), Reply::Error(_)), "{line}");
        assert_eq!((shelf.levels(), shelf.reads.get(), shelf.writes), (3, reads, writes), "{line}");
        assert!(shelf.runs <= 5, "{line}");
    }
}

#[test]
fn the_cold_pages_of_one_level_are_loaded_together() {
    let mut shelf = Shelf::with(&numbered(ValueType::Hash, 50_000));
    for line in
        [format!("hmget k {}", names(0..300)), format!("hdel k {}", names(0..300)), "hgetall k".into()]
    {
        shelf.cool();
        shelf.run(&line);
        // A field that is the first below an inner page takes one run more.
        assert!((3..=4).contains(&shelf.runs), "{} runs of {line:.10}", shelf.runs);
    }
}

#[test]
fn a_tree_of_four_levels_shrinks_level_by_level() {
    let element = [b'e'; 2_100];
    let mut shelf =
        Shelf::with(&Collection::pack(ValueType::List, vec![Item::member(&element); 13_000]).unwrap());
    assert_eq!(shelf.run("lset k 7000 x"), ok());
    let mut levels = vec![shelf.levels()];
    for len in (100..13_000).step_by(100).rev() {
        let index = len * 7 / 13;
        assert_eq!(
            shelf.run(&format!(
                "ltrim k {} {}",
                (len + 100) * 7 / 13 - index,
                (len + 100) * 7 / 13 - index + len - 1
            )),
            ok()
        );
        assert_eq!(shelf.run(&format!("lindex k {index}")), bulk("x"));
        // The last trim builds a new tree, and leaves the old one to the sweep.
        if len == 100 {
            shelf.items();
        }
        assert_eq!(shelf.keys.len(), shelf.root().map_or(shelf.keys.len(), |root| root.pages() + 2));
        levels.push(shelf.levels());
    }
    levels.dedup();
    assert!(levels.starts_with(&[4]) && levels.is_sorted_by(|a, b| a > b), "{levels:?}");
    assert_eq!(shelf.items().unwrap().len(), 100);

    let mut shelf = Shelf::with(&numbered(ValueType::List, 30_000));
    assert_eq!(shelf.levels(), 3);
    for _ in 0..25 {
        shelf.run("rpop k 1000");
    }
    assert_eq!((shelf.levels(), shelf.items().unwrap().len()), (2, 5_000));
}

#[test]
fn a_scan_answers_each_lasting_item_once() {
    for (kind, scan, add, width) in [
        (ValueType::Hash, "hscan", "hset k 1", 2),
        (ValueType::Set, "sscan", "sadd k", 1),
        (ValueType::SortedSet, "zscan", "zadd k 1", 2),
    ] {
        let (mut shelf, mut seen) = (Shelf::with(&numbered(kind, 3_000)), Vec::new());
        let mut cursor = "0".to_string();
        for call in 1.. {
            let reply = strings(&shelf.run(&format!("{scan} k {cursor} match item* count 50")));
            assert!(reply.len() <= 1 + 50 * width && reply[0].parse::<u64>().unwrap() < 1 << 52);
            seen.extend(reply[1..].iter().step_by(width).cloned());
            shelf.run(&format!("{add} {call:0>200}"));
            cursor.clone_from(&reply[0]);
            if cursor == "0" {
                break;
            }
        }
        seen.sort();
        assert!(seen.into_iter().eq((0..3_000).map(name)), "{scan}");
        assert_eq!(strings(&shelf.run(&format!("{scan} k 0"))).len(), 1 + 10 * width);
        assert_eq!(strings(&shelf.run(&format!("{scan} k {}", u64::MAX))), ["0"]);
    }
}

#[test]
fn random_picks_are_members_and_pops_remove_them() {
    let mut shelf = Shelf::with(&numbered(ValueType::Set, 3_000));
    let mut left: BTreeSet<String> = (0..3_000).map(name).collect();
    for (count, len, least_distinct) in [(2_900, 2_900, 2_900), (4_000, 3_000, 3_000), (-4_000, 4_000, 2_000)]
    {
        let picked = strings(&shelf.run(&format!("srandmember k {count}")));
        let distinct: BTreeSet<String> = picked.iter().cloned().collect();
        assert!(
            picked.len() == len && distinct.len() >= least_distinct && distinct.is_subset(&left),
            "{count}"
        );
    }
    for line in ["spop k", "spop k 1500", "spop k 499", "spop k 5000"] {
        assert!(strings(&shelf.run("smembers k")).iter().eq(&left));
        assert!(strings(&shelf.run(line)).iter().all(|member| left.remove(member)));
    }
    assert!(left.is_empty() && shelf.entry(&KEY).is_none());
}

#[test]
fn a_large_removal_keeps_a_small_rest_or_detaches_its_pages() {
    crate::limits::ARE_SMALL.set(true);

    let (list, ranking) = (numbered(ValueType::List, 400_000), numbered(ValueType::SortedSet, 400_000));
    let mut shelf = Shelf::with(&list);
    assert_eq!(shelf.run("ltrim k 300 -200000"), ok());
    assert!(shelf.reads.get() <= 1_024);
    assert_eq!(shelf.run("ltrim k 1000 1999"), ok());
    assert!(shelf.writes < 10);
    assert!(
        shelf
            .items()
            .unwrap()
            .iter()
            .map(|item| item.key.to_vec())
            .eq((1_300..2_300).map(|at| name(at).into_bytes()))
    );

    let mut shelf = Shelf::with(&ranking);
    assert_eq!(shelf.try_run("zrange k 0 -1"), Err(Fault::TooLarge));
    assert!(shelf.reads.get() <= 1_200);
    assert_eq!(
        shelf.try_run(&format!("zrem k {}", names(0..=ChangeLimits::SMALL.named_items))),
        Err(Fault::TooLarge)
    );
    assert_eq!(shelf.run("zremrangebyscore k 100 499"), integer(400));
    assert_eq!(shelf.run("zremrangebyrank k 300 -301"), integer(399_000));
    assert_eq!(shelf.run(&format!("zrank k {}", name(399_700))), integer(300));
    assert_eq!(shelf.items().unwrap().len(), 600);
}

#[test]
fn a_missing_or_outdated_page_is_damage() {
    let mut shelf = Shelf::with(&numbered(ValueType::List, 1_000));
    let (key, first) = (page_key(7, 1), shelf.entry(&page_key(7, 1)).unwrap());
    assert_eq!(shelf.run("lset k 0 new"), ok());
    shelf.stale.insert(key.clone(), first.clone());
    assert_eq!(shelf.run("lindex k 0"), bulk("new"));
    shelf.keys.insert(key.clone(), first);
    assert_eq!(shelf.try_run("lindex k 0"), Err(Fault::Damaged));
    shelf.keys.remove(&key);
    assert_eq!(shelf.try_run("lpop k"), Err(Fault::Damaged));
    assert_eq!(strings(&shelf.run("rpop k")), [name(999)]);
}

#[test]
fn one_run_asks_for_all_pages_that_its_proposer_lacks() {
    let mut shelf = Shelf::with(&numbered(ValueType::List, 2_000));
    let leaves = shelf.keys.len() - 2;
    assert!(shelf.levels() == 2 && leaves > 2);
    shelf.keys.retain(|key, _| *key == KEY);
    assert_eq!(shelf.try_run("lrange k 0 -1"), Err(Fault::Damaged));
    assert_eq!(shelf.reads.get(), 2 * leaves, "each leaf is read here, and then from a majority");
}

#[test]
fn no_bytes_in_a_root_or_a_page_cause_a_panic() {
    let mut random = fastrand::Rng::with_seed(1);
    let lines = "zadd k 5 a 900 b,zpopmin k 200,zscan k 0,zrandmember k -9,zrangebylex k [item + limit 1 5,\
                 zremrangebyscore k 100 300,zremrangebyrank k 9 -9,zrank k item-000000000000005,zrange k 0 -1,\
                 lpush k a,rpop k 200,lrem k 0 item-000000000000005,lset k 500 a,rpoplpush k k";
    let mut damaged = 0;
    for kind in [ValueType::SortedSet, ValueType::List] {
        let whole = Shelf::with(&numbered(kind, 1_000)).keys;
        for line in lines.split(',').cycle().take(6_000) {
            let mut shelf = Shelf { keys: whole.clone(), ..Shelf::default() };
            let key = if random.bool() { &KEY } else { random.choice(whole.keys()).unwrap() };
            let mut bytes = whole[key].bytes.to_vec();
            let at = random.usize(..bytes.len().min(60));
            bytes[at] = random.u8(..);
            shelf.keys.get_mut(key).unwrap().bytes = bytes.into();
            damaged += usize::from(shelf.try_run(line) == Err(Fault::Damaged));
        }
    }
    assert!(damaged > 500, "{damaged}");
}

#[test]
fn an_adopted_root_gets_a_header_with_its_new_key() {
    let mut shelf = Shelf::with(&numbered(ValueType::Set, 1_000));
    let root = shelf.keys.remove(&KEY).unwrap();
    shelf.keys.insert(page_key(7, 0), Entry::string("{k}old".into(), None));
    assert_eq!(shelf.change(|draft| draft.adopt(root.clone())), Ok(Ok(())));
    assert_eq!((shelf.writes, shelf.items()), (1, Some(numbered(ValueType::Set, 1_000))));
}

#[test]
fn the_first_call_of_a_scan_answers_a_short_collection_whole() {
    for (add, scan, width) in
        [("sadd k @", "sscan", 1), ("zadd k 1 @", "zscan", 2), ("hset k @ 1", "hscan", 2)]
    {
        for (len, bytes) in [(128, 300), (20, 40_000)] {
            let mut shelf = Shelf::default();
            (0..len).for_each(|number| drop(shelf.run(&add.replace('@', &format!("{number:0bytes$}")))));
            let reply = strings(&shelf.run(&format!("{scan} k 0 count 3")));
            assert_eq!((&reply[0][..], reply.len()), ("0", 1 + len * width), "{scan}");
        }
    }
}
