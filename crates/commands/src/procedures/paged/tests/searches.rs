//! Searches of lists in several steps.

use super::*;
use crate::collection::SearchCursor;
use clockwise_core::records::version::RetryToken;

/// More than the 24 MiB that one change may read.
const LONG: usize = 70_000;

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_list_of_any_length_is_searched_while_others_push_and_pop() {
    let (mut store, last) = (Store::with("l", ValueType::List, LONG), name(LONG - 1));
    let mut moves = 0;
    let mut rotate = |store: &mut Store, _: &Step| {
        store.run("LPOP l 100");
        store.run(&format!("RPUSH l {}", words(LONG + moves..LONG + moves + 100, name)));
        moves += 100;
    };
    assert_eq!(store.run_with(&format!("LINSERT l BEFORE {last} new"), &mut rotate), integer(LONG + 1));
    assert_eq!(store.run_with(&format!("LREM l 0 {last}"), &mut rotate), integer(1));
    assert_eq!(store.run_with("LREM l -1 none", &mut rotate), integer(0));
    let position = store.send(&"l".into(), command("LPOS l new"), &mut rotate);
    assert_eq!(position, integer(LONG - 1 - moves));
    let mut expected = names(moves..LONG + moves);
    expected[LONG - 1 - moves] = Reply::Bulk("new".into());
    assert!(store.run("LRANGE l 0 -1") == Reply::Array(expected));
}

/// A write at any place of the list, which may add or remove an `x`.
fn random_write(random: &mut fastrand::Rng) -> String {
    let (side, count) = (["L", "R"][random.usize(..2)], random.usize(1..30));
    match random.u8(..8) {
        0 => format!("{side}POP l {count}"),
        1 => format!("{side}PUSH l {}", words(0..count, name)),
        2 => format!("{side}PUSH l x"),
        3 => format!("LSET l {} x", random.usize(..1_500)),
        4 => format!("LREM l {} x", ["2", "-2"][random.usize(..2)]),
        5 => format!("LINSERT l AFTER {} {}", name(random.usize(..1_500)), "y".repeat(3_000)),
        _ => format!("LREM l 1 {}", name(random.usize(..1_500))),
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_the_last_step_of_a_search_does_what_one_change_would() {
    let (key, mut steps) = (Bytes::from("l"), 0);
    let lines = [
        "LREM l 0 x",
        "LREM l 5 x",
        "LREM l -7 x",
        "LINSERT l AFTER x new",
        "LPOS l x COUNT 0",
        "LPOS l x RANK -4 COUNT 3",
        "LPOS l x COUNT 0 MAXLEN 900",
        "LPOS l x RANK -1 COUNT 0 MAXLEN 900",
    ];
    for seed in 0..200 {
        let (mut store, mut random) =
            (Store::with("l", ValueType::List, 1_500), fastrand::Rng::with_seed(seed));
        for _ in 0..random.usize(..40) {
            store.run(&format!("LSET l {} x", random.usize(..1_500)));
        }
        let (line, cursor) = (lines[seed as usize % lines.len()], SearchCursor::default());
        let mut step = Change::from(PagedChange::Search { budget_bytes: 25_000, args: args(line), cursor });
        loop {
            let mut model = store.clone();
            let result = store.change(&key, &step);
            let ChangeResult::TooLarge(next) = result else {
                assert_eq!(result, model.change(&key, &command(line)), "seed {seed}");
                assert!(store.keys == model.keys, "seed {seed}");
                break;
            };
            assert_eq!(store.live(&key), model.live(&key));
            (step, steps) = (Change::decode(&next.change).unwrap(), steps + 1);
            // Sometimes more changes than a step can search.
            for _ in 0..if random.u8(..12) == 0 { 15 } else { random.u8(..2) } {
                store.run(&random_write(&mut random));
            }
        }
    }
    assert!((2_000..20_000).contains(&steps), "{steps}");
}

#[test]
fn matches_in_more_pages_than_a_change_has_are_found_but_not_removed() {
    let mut store = Store::default();
    for first in (0..20_000).step_by(1_000) {
        store.run(&format!("RPUSH l {}", words(first..first + 1_000, |number| name(number) + " x")));
    }
    assert_eq!(store.send(&"l".into(), command("LPOS l x RANK 20000"), |_, _| {}), integer(39_999));
    assert_eq!(store.refuse("LREM l -10000 x"), "use at most 1024 keys and pages");
    store.has_large_limits = true;
    assert_eq!(store.run("LREM l -10000 x"), integer(10_000));
    assert_eq!(store.run("LPOS l x RANK -1"), integer(19_999));
    assert_eq!(store.run("LREM l 0 x"), integer(10_000));
    assert!(store.run("LRANGE l 0 -1") == Reply::Array(names(0..20_000)));
}

#[test]
fn a_search_follows_a_list_that_is_replaced_and_gives_up_at_last() {
    let mut store = Store::with("l", ValueType::List, 6_000);
    let mut first = Some(5_999);
    let reply = store.run_with(&format!("LREM l 0 {}", name(5_999)), |store, _| {
        if let Some(first) = first.take() {
            store.keys.remove("l".as_bytes());
            store.restore("l", ValueType::List, first..first + 6_000);
        }
    });
    assert_eq!(reply, integer(1));

    store.restore("{l}a", ValueType::List, 0..24_000);
    store.restore("{l}b", ValueType::List, 0..24_000);
    let mut roots = [b"{l}a", b"{l}b"].map(|key| store.live(key).unwrap()).into_iter().cycle();
    let reply =
        store.run_with("LREM l 0 x", |store, _| drop(store.keys.insert("l".into(), roots.next().unwrap())));
    assert!(text(&reply).starts_with("TRYAGAIN"));
}

#[test]
fn transactions_and_retry_tokens_search_in_one_change() {
    let (mut store, key) = (Store::with("l", ValueType::List, 55_000), Bytes::from("l"));
    let remove = |number| command(&format!("LREM l 0 {}", name(number)));
    let results = store.change(&key, &Change::Transaction(vec![remove(1)]));
    assert_eq!(results.into_reply(), Reply::Array(vec![integer(1)]));
    let once = Change::Once { token: RetryToken { name: 1, number: 1 }, change: remove(2).into() };
    assert_eq!(store.change(&key, &once), integer(1).into());
}

#[test]
fn a_transaction_that_would_search_too_much_is_refused() {
    let mut store = Store::with("l", ValueType::List, LONG);
    let lines = ["LPOP l".into(), format!("LREM l 1 {}", name(LONG - 1))];
    let watched = store.watch("l");
    let error = text(&store.exec(watched, &lines, |_, _| {}));
    assert_eq!((&*limit_in(&error), store.root("l").len()), ("read at most 24 MiB of keys and pages", LONG));
}
