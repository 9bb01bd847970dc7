//! Reads of large collections that do without the proposer.

use super::{name, names, text, words};
use crate::{Step, collection::ValueType, memory_store::Store};
use alloc::format;
use clockwise_core::{
    changes::pages::PageId,
    protocol::request::{Level, Need},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;

const LOCAL: Level = Level { need: Need::LocalQuorum, strict: true };

fn is_change(step: &Step) -> bool {
    matches!(step, Step::Change(..))
}

#[test]
fn every_type_gives_the_same_replies_without_a_majority() {
    let mut store = Store::with("l", ValueType::List, 4_000);
    store.restore("{t}s", ValueType::Set, 0..2_000);
    store.run(&format!("SADD {{t}}few {} other", name(7)));
    for part in (0..1_200).step_by(100) {
        store.run(&format!("HSET h {}", words(part..part + 100, |at| format!("f{at} {}", name(at)))));
        store.run(&format!("ZADD z {}", words(part..part + 100, |at| format!("{at} {}", name(at)))));
    }
    (1..300).for_each(|id| _ = store.run(&format!("XADD x {id}-0 field {}", name(id))));
    assert!(["l", "{t}s", "h", "z", "x"].iter().all(|key| store.root(key).pages() > 10));
    let (late, fields) = (name(1_100), words(0..1_200, |at| format!("f{at}")));
    let reads = format!(
        "HGET h f7; HEXISTS h none; HMGET h {fields}; HSCAN h 0 COUNT 50; HGETALL h; LINDEX l -3; LRANGE l 0 -1; \
         LPOS l {}; SISMEMBER {{t}}s {late}; SMEMBERS {{t}}s; SINTER {{t}}s {{t}}few; ZSCORE z {late}; ZRANK z {late}; ZCOUNT z 5 900; \
         ZRANGE z 0 -1 WITHSCORES; XRANGE x 20 90; XREVRANGE x + - COUNT 2; XINFO STREAM x; XREAD COUNT 5 STREAMS x 100",
        name(3_990)
    );
    for line in reads.split("; ") {
        let expected = store.clone().run(line);
        assert!(!matches!(expected, Reply::Error(_) | Reply::Null | Reply::NullArray), "{line:.30}");
        for level in
            [LOCAL, Level { strict: false, ..LOCAL }, Level { need: Need::One, strict: false }, Level::SLOPPY]
        {
            let mut apart = Store { has_no_majority: true, read_level: Some(level), ..store.clone() };
            assert!(apart.run(line) == expected, "{line:.30} at {level:?}");
        }
        let mut whole = Store { read_level: Some(LOCAL), ..store.clone() };
        whole.run_with(line, |_, step| assert!(!is_change(step), "{line:.30} asks the proposer"));
        let mut strict = Store { has_no_majority: true, ..store.clone() };
        assert!(text(&strict.run(line)).starts_with("TRYAGAIN NOQUORUM"), "{line:.30}");
    }
}

#[test]
fn a_local_read_shows_one_moment_of_a_collection_that_changes_between_its_pages() {
    for every in [1, 2, 3, 7, 50] {
        let mut store = Store { read_level: Some(LOCAL), ..Store::with("l", ValueType::List, 3_000) };
        let (mut requests, mut moves) = (0, 0);
        let reply = store.run_with("LRANGE l 0 -1", |store, _| {
            requests += 1;
            if requests % every == 0 {
                store.run("LPOP l");
                store.run(&format!("RPUSH l {}", name(3_000 + moves)));
                moves += 1;
            }
        });
        assert!(moves > 0 && (0..=moves).any(|at| reply == Reply::Array(names(at..3_000 + at))), "{every}");
    }
}

#[test]
fn a_page_that_the_site_lacks_is_left_to_the_proposer() {
    let mut store = Store { read_level: Some(LOCAL), ..Store::with("l", ValueType::List, 300) };
    let key = PageId { generation: store.root("l").generation(), number: 2 }.key(Slot::of(b"l"));
    let page = store.keys.remove(&key).unwrap();
    let mut apart = Store { has_no_majority: true, ..store.clone() };
    assert!(text(&apart.run("LRANGE l 0 -1")).starts_with("TRYAGAIN NOQUORUM"), "it is not damaged");
    let reply = store.run_with("LRANGE l 0 -1", |store, step| {
        if is_change(step) {
            store.keys.insert(key.clone(), page.clone());
        }
    });
    assert!(reply == Reply::Array(names(0..300)));
}
