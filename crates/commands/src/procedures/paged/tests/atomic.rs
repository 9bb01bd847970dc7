//! Large changes within the large limits, and trees that stay decoded between the commands of a transaction.

use super::*;
use crate::{Watched, memory_store::words as shown};

fn large() -> Store {
    Store { has_large_limits: true, ..Store::default() }
}

fn atomically(store: &mut Store, lines: &[String]) -> Vec<Reply> {
    let reply = store.exec(Watched::new(), lines, |_, _| panic!("{:.40} needs a second request", lines[0]));
    reply.as_elements().unwrap_or_else(|| panic!("{reply:?}")).to_vec()
}

#[test]
fn many_commands_write_each_page_once() {
    let mut store = large();
    let lines: Vec<_> = (0..100_000).map(|number| format!("RPUSH l {number}")).collect();
    assert_eq!(atomically(&mut store, &lines).pop(), Some(integer(100_000)));
    assert_eq!((store.root("l").changes(), store.root("l").pages() + 2), (2, store.keys.len()));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_many_keys_items_and_bytes_are_one_change() {
    let mut store = large();
    let lines: Vec<_> = (0..50_000).map(|number| format!("INCR {{t}}{number}")).collect();
    assert!(atomically(&mut store, &lines) == vec![integer(1); 50_000]);
    let members = words(0..50_000, |number| number.to_string());
    assert_eq!(store.run(&format!("SADD s {members}")), integer(50_000));
    assert_eq!(store.run(&format!("SREM s {members}")), integer(50_000));
    assert_eq!(store.run(&format!("RPUSH l {}", words(0..512, |_| "x".repeat(1 << 16)))), integer(512));
    let taken = atomically(&mut store, &["LRANGE l 0 -1".into(), "DEL l".into()]);
    assert_eq!((taken[0].as_elements().unwrap().len(), store.divided), (512, 0));
    let mut lines = vec!["SET {t}a abc".into(), "LCS {t}a {t}a".into()];
    lines.resize(100, "BITCOUNT {t}a".into());
    assert_eq!(shown(&atomically(&mut store, &lines)[1]), "abc");
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_zadd_of_200_000_members_is_one_change() {
    let (mut store, members) = (large(), words(0..200_000, |number| format!("{number} member:{number}")));
    assert_eq!(store.run(&format!("ZADD z {members}")), integer(200_000));
    assert_eq!((store.divided, store.root("z").len()), (0, 200_000));
}

fn random_line(random: &mut fastrand::Rng) -> String {
    let (a, b, number) = (random.u8(..2), random.u8(..2), random.usize(..600));
    let (some, kind) = (number..number + random.usize(1..90), ["l", "s", "z"][random.usize(..3)]);
    match random.u8(..30) {
        0..4 => format!("RPUSH {{t}}l{a} {}", words(some, name)),
        4..8 => format!("SADD {{t}}s{a} {}", words(some, name)),
        8..12 => format!("ZADD {{t}}z{a} {}", words(some, |at| format!("{number} {}", name(at)))),
        12 => format!("LPOP {{t}}l{a} {}", some.len()),
        13 => format!("LTRIM {{t}}l{a} 3 {number}"),
        14 => format!("LREM {{t}}l{a} 0 {}", name(number)),
        15 => format!("LMOVE {{t}}l{a} {{t}}l{b} LEFT RIGHT"),
        16 => format!("SREM {{t}}s{a} {}", words(some, name)),
        17 => format!("SINTERCARD 2 {{t}}s{a} {{t}}s{b}"),
        18 => format!("SRANDMEMBER {{t}}s{a} 9999"),
        19 => format!("ZREMRANGEBYSCORE {{t}}z{a} 0 {number}"),
        20 => format!("ZRANK {{t}}z{a} {}", name(number)),
        21 => format!("ZUNIONSTORE {{t}}z{a} 2 {{t}}z{b} {{t}}s{a}"),
        22 => format!("RENAME {{t}}{kind}{a} {{t}}{kind}{b}"),
        23 => format!("COPY {{t}}{kind}{a} {{t}}{kind}{} REPLACE", 1 - a),
        24 => format!("DEL {{t}}{kind}{a}"),
        25 => format!("EXPIREAT {{t}}{kind}{a} {}", 9_000 + number),
        26 => format!("EXPIRETIME {{t}}{kind}{a}"),
        27 => format!("LRANGE {{t}}l{a} 0 -1"),
        28 => format!("ZRANGE {{t}}z{a} 0 -1"),
        _ => format!("ZINCRBY {{t}}z{a} 5 {}", name(number)),
    }
}

#[test]
fn a_transaction_does_what_its_commands_do_one_by_one() {
    let (mut together, mut apart, mut random) = (large(), large(), fastrand::Rng::with_seed(1));
    for _ in 0..40 {
        let lines: Vec<_> = (0..random.usize(2..80)).map(|_| random_line(&mut random)).collect();
        for (line, reply) in lines.iter().zip(atomically(&mut together, &lines)) {
            assert!(apart.run(line) == reply, "{line:.40}");
        }
        for root in together.keys.values().filter_map(Root::of) {
            let page = |number| PageId { generation: root.generation(), number }.key(Slot::of(b"t"));
            assert_eq!(together.keys.range(page(1)..page(u64::MAX)).count(), root.pages());
        }
    }
}

/// A command on keys of any slots. Now and then a key has the wrong type.
fn line_across_slots(random: &mut fastrand::Rng) -> String {
    let (kind, number) = (["l", "s", "z", "n"][random.usize(..4)], random.usize(..600));
    let (a, b) = (random.u8(..2), random.u8(..2));
    let line = match random.u8(..40) {
        0 => format!("SET {{t}}n{a} {number}"),
        1 => format!("INCR {{t}}{kind}{a}"),
        2 => format!("MSET {{t}}n{a} {number} {{t}}n{b} 7"),
        3 => format!("MSETNX {{t}}n{a} {number} {{t}}n{b} 7"),
        4 => format!("MGET {{t}}n{a} {{t}}{kind}{b}"),
        5 => format!("DEL {{t}}n{a} {{t}}{kind}{b}"),
        6 => format!("EXISTS {{t}}n{a} {{t}}{kind}{b}"),
        7 => format!("RENAMENX {{t}}{kind}{a} {{t}}{kind}{b}"),
        8 => format!("RENAME {{t}}{kind}{a} {{t}}{kind}{b}"),
        9 => format!("COPY {{t}}{kind}{a} {{t}}{kind}{}", 1 - a),
        10 => format!("SMOVE {{t}}s{a} {{t}}{kind}{b} {}", name(number)),
        11 => format!("RPOPLPUSH {{t}}l{a} {{t}}{kind}{b}"),
        12 => format!("SDIFFSTORE {{t}}s{a} {{t}}s{b} {{t}}{kind}{a}"),
        13 => format!("SINTERSTORE {{t}}s{a} {{t}}s{b} {{t}}s{a}"),
        14 => format!("ZRANGESTORE {{t}}z{a} {{t}}z{b} 2 {number}"),
        15 => format!("SORT {{t}}s{a} ALPHA STORE {{t}}l{b}"),
        16 => format!("LMPOP 2 {{t}}l{a} {{t}}{kind}{b} LEFT COUNT 9"),
        17 => format!("SUNION {{t}}s{a} {{t}}s{b}"),
        18 => format!("LCS {{t}}n{a} {{t}}n{b}"),
        _ => random_line(random),
    };
    // A key keeps its slot, which some other keys share.
    let tag = |rest: &str| format!("{{{}}}{rest}", rest.bytes().take(2).sum::<u8>() % 5);
    let mut parts = line.split("{t}");
    parts.next().map(String::from).into_iter().chain(parts.map(tag)).collect()
}

/// The keys of clients with their expiries and contents.
fn contents(store: &mut Store) -> Vec<(Bytes, Option<u64>, Reply)> {
    store.recover();
    let keys = store.keys.iter().filter(|(key, _)| !clockwise_core::records::key::is_hidden(key));
    let keys = Vec::from_iter(keys.map(|(key, value)| (key.clone(), value.expires_ms)));
    let content = |(key, expires_ms): (Bytes, _)| {
        let name = str::from_utf8(&key).unwrap();
        if Root::of(&store.keys[&key]).is_some() {
            let root = store.root(name);
            let page = |number| PageId { generation: root.generation(), number }.key(Slot::of(&key));
            assert!(store.keys.range(page(1)..page(u64::MAX)).count() >= root.pages());
        }
        let line = match key[3] {
            b'l' => format!("LRANGE {name} 0 -1"),
            b's' => format!("SMEMBERS {name}"),
            b'z' => format!("ZRANGE {name} 0 -1 WITHSCORES"),
            _ => format!("GET {name}"),
        };
        (key, expires_ms, store.run(&line))
    };
    keys.into_iter().map(content).collect()
}

/// The model runs each command with all its keys in one slot, and so without locks.
#[test]
fn a_transaction_across_slots_does_what_its_commands_do_one_by_one() {
    let in_one_slot =
        |text: &str| (0..5).fold(String::from(text), |it, tag| it.replace(&format!("{{{tag}}}"), "{t}"));
    for seed in 0..4 {
        let (mut together, mut apart, mut random) = (large(), large(), fastrand::Rng::with_seed(seed));
        together.is_finishing_late = seed % 2 == 1;
        for round in 0..60 {
            let length = [1, 1, 2, 4, 12, 30][random.usize(..6)];
            let lines: Vec<_> = (0..length).map(|_| line_across_slots(&mut random)).collect();
            // An owner aborts one of the attempts, unless that has ended.
            let (mut requests, aborted) = (0, random.usize(..200));
            let abort = |store: &mut Store, _: &Step| {
                requests += 1;
                if requests == aborted {
                    store.recover();
                }
            };
            let reply = match &lines[..] {
                [line] => Reply::Array(vec![together.run_with(line, abort)]),
                _ => together.exec(Watched::new(), &lines, abort),
            };
            let replies = reply.as_elements().unwrap_or_else(|| panic!("seed {seed}, {round}: {reply:?}"));
            assert_eq!(replies.len(), lines.len());
            for (line, reply) in lines.iter().zip(replies) {
                let (found, wanted) = (in_one_slot(&shown(reply)), shown(&apart.run(&in_one_slot(line))));
                assert!(found == wanted, "seed {seed}, {round}: {line:.50}: {found:.90} for {wanted:.90}");
            }
            assert!(together.is_finishing_late || together.is_settled(), "seed {seed}, {round}");
            if round % 10 == 9 {
                let mut found = contents(&mut together);
                found.iter_mut().for_each(|it| it.0 = [b"{t}", &it.0[3..]].concat().into());
                found.sort_by(|a, b| a.0.cmp(&b.0));
                assert!(found == contents(&mut apart), "seed {seed}, {round}");
            }
        }
    }
}

#[test]
fn a_refused_item_leaves_the_earlier_commands_on_its_tree() {
    let mut store = Store { has_large_limits: true, ..Store::with("l", ValueType::List, 200) };
    let long = format!("LSET l 0 {}", "x".repeat(crate::limits::ITEM_BYTES + 1));
    let replies = atomically(&mut store, &[format!("RPUSH l {}", name(200)), long, "LPOP l".into()]);
    assert!(text(&replies[1]).contains("limit"));
    assert!(store.run("LRANGE l 0 -1") == Reply::Array(names(1..201)));
}

#[test]
fn a_command_on_keys_of_one_slot_is_one_request_while_there_is_a_majority() {
    for has_no_majority in [false, true] {
        let mut store = Store { has_no_majority, is_sloppy: has_no_majority, ..large() };
        for (line, expected) in [
            ("MSET {t}a 1 {t}b 2 {t}a 3", "OK"),
            ("MGET {t}a {t}c {t}b", "3 nil 2"),
            ("EXISTS {t}a {t}c {t}a", "2"),
            ("DEL {t}a {t}c {t}a", "1"),
        ] {
            let mut requests = 0;
            assert_eq!(shown(&store.run_with(line, |_, _| requests += 1)), expected);
            assert_eq!(requests, if has_no_majority { 3 } else { 1 });
        }
    }
}

#[test]
fn a_large_mget_first_asks_for_its_size() {
    let (mut store, value, mut requests) = (large(), "x".repeat(400_000), 0);
    store.run(&format!("MSET {{t}}a {value} {{t}}b {value}"));
    let reply = store.run_with("MGET {t}a {t}b", |_, _| requests += 1);
    assert!(reply == Reply::Array(vec![Reply::Bulk(value.into()); 2]) && requests == 2);
}
