//! Transactions, renames and rounds against keys in memory, with failures and other clients between their requests.

mod old_renames;

use crate::{
    Call, Environment, Failure, LaneAccess, Lanes, Step, Watched,
    limits::{ChangeLimits, RUN_WINDOW},
    memory_store::{Store, args, words},
};
use alloc::{format, string::String, vec, vec::Vec};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Outcome, Rejected},
    records::key,
};

const NO_QUORUM: Outcome = Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
const OVERLOADED: Outcome = Outcome::Rejected(Rejected::Overloaded);
const UNKNOWN: Outcome = Outcome::Unknown { required: 2, acked: 1 };

fn with(lines: &str) -> Store {
    let mut store = Store::default();
    lines.split("; ").for_each(|line| drop(store.run(line)));
    store
}

fn say(store: &mut Store, line: &str) -> String {
    words(&store.run(line))
}

fn exec(
    store: &mut Store,
    watched: Watched,
    lines: &str,
    meanwhile: impl FnMut(&mut Store, &Step),
) -> String {
    words(&store.exec(watched, &lines.split("; ").collect::<Vec<_>>(), meanwhile))
}

/// Acts before the request with this number.
fn before(request: usize, mut act: impl FnMut(&mut Store)) -> impl FnMut(&mut Store, &Step) {
    let mut numbers = 0..;
    move |store, _| {
        if numbers.next() == Some(request) {
            act(store);
        }
    }
}

fn is_change_of(step: &Step, name: &str) -> bool {
    matches!(step, Step::Change(key, _) if key == name)
}

/// The sum of all counters that clients can see.
fn total(store: &Store) -> i64 {
    let visible = store.keys.iter().filter(|(key, _)| !key::is_hidden(key));
    visible.map(|(_, value)| String::from_utf8_lossy(&value.bytes).parse::<i64>().unwrap()).sum()
}

#[test]
fn a_rename_neither_loses_nor_doubles_whenever_another_client_comes() {
    for request in 0..10 {
        for (rename, other, added) in [
            ("RENAME a b", "RENAME a b", 0),
            ("RENAME a b", "RENAME a c", 0),
            ("RENAME a b", "RENAME b c", 0),
            ("RENAME a b", "INCR a", 1),
            ("RENAMENX a b", "INCR b", 1),
            ("RENAMENX a b", "INCR a; INCR b", 2),
        ] {
            let (mut store, mut expected) = (with("SET a 100"), 100);
            let act = |store: &mut Store| {
                other.split("; ").for_each(|line| drop(store.run(line)));
                expected += added;
            };
            let reply = words(&store.run_with(rename, before(request, act)));
            assert_eq!(total(&store), expected, "{rename} beside {other} at {request}: {reply}");
            assert!(["OK", "0", "1", "ERR no such key"].contains(&&*reply), "{reply}");
            assert!(store.is_settled(), "{rename} beside {other} at {request}");
        }
    }
}

#[test]
fn a_rename_is_finished_once_wherever_it_fails_and_whenever_a_recovery_comes() {
    for request in 0..8 {
        for failure in [NO_QUORUM, OVERLOADED, UNKNOWN] {
            for is_lasting in [false, true] {
                let (mut store, mut numbers) = (with("SET a 100 PXAT 9000000"), 0..);
                let reply = words(&store.run_with("RENAME a b", |store, _| {
                    let number = numbers.next().unwrap();
                    store.failure =
                        (number == request || is_lasting && number > request).then(|| failure.clone());
                }));
                store.recover();
                let place = if store.live(b"b").is_some() { "b" } else { "a" };
                assert_eq!(
                    (total(&store), say(&mut store, &format!("PEXPIRETIME {place}"))),
                    (100, "9000000".into())
                );
                assert!(
                    reply.starts_with("UNKNOWN") || (reply == "OK") == (place == "b"),
                    "{request}: {reply}"
                );
            }
        }
        let (mut store, mut taken) = (with("SET a 100"), 0);
        let act = |store: &mut Store| {
            store.recover();
            taken = say(store, "GETDEL b").parse().unwrap_or(0);
        };
        assert_eq!(words(&store.run_with("RENAME a b", before(request, act))), "OK");
        assert_eq!(total(&store) + taken, 100);
    }
}

#[test]
fn a_sloppy_write_that_replaces_a_lock_is_never_lost_and_tears_nothing() {
    for request in 0..8 {
        for (key, before_it, after_it) in [("a", "nil 2", "2 100"), ("b", "nil 100", "nil 2")] {
            let mut store = Store { is_finishing_late: true, is_sloppy: true, ..with("SET a 100; SET b 1") };
            let mut write = Some(format!("SET {key} 2"));
            let reply = store
                .run_with("RENAME a b", before(request, |store| drop(store.run(&write.take().unwrap()))));
            write.into_iter().for_each(|line| drop(store.run(&line)));
            store.recover();
            let values = say(&mut store, "MGET a b");
            assert!(
                words(&reply) == "OK" && [before_it, after_it].contains(&&*values),
                "{key}, {request}: {values}"
            );
        }
    }
}

#[test]
fn msetnx_is_before_or_after_any_other_write() {
    for (other, orders) in [
        ("SET x 0", ["1: 4 2 3", "1: 4 2 3"]),
        ("SET c 7", ["0: nil nil 7", "1: 4 2 7"]),
        ("INCR a", ["0: 1 nil nil", "1: 5 2 3"]),
    ] {
        for request in 0..12 {
            let (mut store, mut other) = (Store::default(), Some(other));
            let act = before(request, |store| drop(store.run(other.take().unwrap())));
            let reply = words(&store.run_with("MSETNX a 1 b 2 c 3 a 4", act));
            other.into_iter().for_each(|line| drop(store.run(line)));
            let found = format!("{reply}: {}", say(&mut store, "MGET a b c"));
            assert!(orders.contains(&&*found) && store.is_settled(), "{request}: {found}");
        }
    }
    let mut store = Store::default();
    let reply = store.run_with("MSETNX a 1 b 2", |store, step| {
        store.failure = is_change_of(step, "b").then_some(NO_QUORUM)
    });
    assert!(words(&reply).starts_with("TRYAGAIN") && store.keys.is_empty());
}

#[test]
fn many_keys_are_refused_only_as_a_whole_and_slowed_down_by_overload() {
    let fails =
        |request, failure: Outcome| before(request, move |store| store.failure = Some(failure.clone()));
    let mut store = Store::default();
    assert!(words(&store.run_with("MSET a 1 b 1", fails(1, NO_QUORUM))).starts_with("UNKNOWN"));
    assert!(
        words(&store.run_with("MSET a 1 b 1", |store, _| store.failure = Some(OVERLOADED)))
            .starts_with("OVERLOADED")
    );
    assert_eq!(words(&store.run_with("MSET a 2 b 2 a 3", fails(0, OVERLOADED))), "OK");
    assert_eq!(say(&mut store, "MGET a b"), "3 2");

    let (mut store, pairs) =
        (Store::default(), (0..1_000).map(|key| format!(" {key} 1")).collect::<String>());
    store.run_with(&format!("MSET{pairs}"), fails(0, NO_QUORUM));
    assert_eq!(store.keys.len(), RUN_WINDOW.real - 1, "nothing starts after a failure");
    store.run(&format!("SET large {}", "v".repeat(1 << 20)));
    assert_eq!(say(&mut store, &format!("MGET{}", " large".repeat(49))), Failure::ReplyTooLarge.text());
}

#[test]
fn an_abort_restores_values_expiries_and_revisions() {
    let lines = "RPUSH queue job; DEL lock; PERSIST x; RPUSH long x; RENAME x y; INCR stock; HSET job a 1";
    let mut store = with("SET lock 1; SET x 1 PXAT 9000000; SET stock 5; DEL stock");
    store.run(&format!("RPUSH long{}", format!(" {:0400}", 1).repeat(500)));
    let (before, watched) = (store.keys.clone(), store.watch("queue lock x y long stock"));
    let mut has_locked = false;
    let reply = exec(&mut store, Watched::new(), lines, |store, step| {
        has_locked |= store.live(b"y").is_some_and(|it| it.is_lock());
        store.failure = is_change_of(step, "job").then_some(NO_QUORUM)
    });
    assert!(reply.starts_with("TRYAGAIN") && has_locked && store.keys == before, "{reply}");
    assert_eq!(exec(&mut store, watched, lines, |_, _| {}), "1 1 1 501 OK 1 1");
    assert!(store.is_settled());
}

#[test]
fn a_transaction_applies_all_or_nothing_wherever_it_fails() {
    for lines in ["DECR a; INCR b; RPUSH q 1", "DECR a; RENAME b c; INCR c; RENAME c b; RPUSH q 1"] {
        for request in 0..20 {
            for (failure, is_lasting) in
                [NO_QUORUM, OVERLOADED, UNKNOWN].iter().flat_map(|it| [(it, false), (it, true)])
            {
                let (mut store, mut numbers) = (with("MSET a 5 b 5"), 0..);
                let reply = exec(&mut store, Watched::new(), lines, |store, _| {
                    let number = numbers.next().unwrap();
                    store.failure =
                        (number == request || is_lasting && number > request).then(|| failure.clone());
                });
                store.recover();
                let found = [say(&mut store, "MGET a b c"), say(&mut store, "LLEN q")].join(" ");
                let allowed: &[_] = match reply.split(' ').next().unwrap() {
                    "4" => &["4 6 nil 1"],
                    "UNKNOWN" => &["4 6 nil 1", "5 5 nil 0"],
                    _ => &["5 5 nil 0"],
                };
                assert!(allowed.contains(&&*found), "{lines}, {failure:?} at {request}: {reply}: {found}");
            }
        }
    }
}

#[test]
fn a_long_attempt_renews_its_record() {
    let (mut store, mut last, mut longest_ms) = (Store::default(), None, 0);
    let pairs: String = (0..100).map(|key| format!(" {key} 1")).collect();
    let reply = store.run_with(&format!("MSETNX{pairs}"), |store, _| {
        store.wall_ms += 10 * u64::from(store.keys.len() < 100);
        last = store.attempts.first().map(|it| store.written[&it.record_key()].wall_ms());
        longest_ms = longest_ms.max(last.map_or(0, |written_ms| store.wall_ms - written_ms));
    });
    assert!(
        words(&reply) == "1" && store.wall_ms > 2_000 && (1..1_250).contains(&longest_ms),
        "{longest_ms}"
    );
}

#[test]
fn a_sort_with_patterns_reads_other_slots_within_its_transaction() {
    let lines =
        "RPUSH l a b; MSET w_a 2 w_b 1; SORT_RO l BY w_* GET w_*; SORT l BY w_* STORE to; LRANGE to 0 -1";
    assert_eq!(exec(&mut Store::default(), Watched::new(), lines, |_, _| {}), "2 OK 1 2 2 b a");
}

#[test]
fn reads_across_slots_show_one_moment() {
    for request in 0..8 {
        let mut store = with("MSET a 5 b 5 c 5");
        let transfer =
            |store: &mut Store| drop(exec(store, Watched::new(), "DECR a; DECR b; INCRBY c 2", |_, _| {}));
        let reply = exec(&mut store, Watched::new(), "GET a; GET b; GET c", before(request, transfer));
        assert!(["5 5 5", "4 4 7"].contains(&&*reply) && store.is_settled(), "{request}: {reply}");
    }
}

#[test]
fn a_watch_is_exact_whatever_else_the_transaction_holds() {
    let many: String = (0..500).map(|key| format!("SET {{k}}{key} 1; ")).collect();
    let reads = "GETBIT k 1; ".repeat(ChangeLimits::SMALL.commands / 2);
    for lines in [
        "DECR k",
        "INCR other; PING; DECR k",
        "DECR k; DBSIZE",
        "MGET k other; DEL other k",
        "RENAME x y; MSET other 1 k 0",
        "RENAME k y",
        "RENAME x k",
        "COPY x k REPLACE",
        "LCS k x; DECR k",
        &format!("{reads}DECR k"),
        &format!("{many}DECR k"),
    ] {
        for request in 0..6 {
            let (mut store, mut is_overtaken) = (with("MSET k 1 x 5"), false);
            let watched = store.watch("k");
            let act = |store: &mut Store| {
                is_overtaken = say(store, "GET k") == "1" && say(store, "SET k 9") == "OK"
            };
            let reply = exec(&mut store, watched, lines, before(request, act));
            assert_eq!(reply == "nil", is_overtaken, "{lines:.40} at {request}: {reply:.80}");
            assert!(!is_overtaken || say(&mut store, "GET k") == "9");
            assert!(
                reply != "nil" || total(&store) == 14,
                "{lines:.40}: null means that nothing was applied"
            );
        }
        let mut store = with("MSET k 1 x 5");
        let watched = store.watch("k");
        assert!(
            exec(&mut store, watched, lines, before(0, |store| store.failure = Some(NO_QUORUM)))
                .starts_with("TRYAGAIN")
        );
        store.failure = Some(NO_QUORUM);
        let unread = store.watch("k");
        assert_eq!((exec(&mut store, unread, lines, |_, _| {}), total(&store)), ("nil".into(), 6));
    }
}

#[test]
fn a_listing_leaves_a_transaction_atomic_and_a_causal_command_is_refused() {
    let (mut store, lines) = (with("MSET k 1 x 5"), "KEYS *; INCR other; DECR k; DBSIZE; INCR x");
    let watched = store.watch("k");
    let overtake =
        |store: &mut Store, step: &Step| drop(is_change_of(step, "k").then(|| store.run("SET k 9")));
    assert_eq!(exec(&mut store, watched, lines, overtake), "nil");
    assert!(exec(&mut store, Watched::new(), "CW.GET k; INCR x", |_, _| {}).contains("nothing was applied"));
    assert_eq!(say(&mut store, "MGET k other x"), "9 nil 5");
    let watched = store.watch("k");
    assert_eq!(exec(&mut store, watched, lines, |_, _| {}), "OK 1 8 OK 6");
}

#[test]
fn a_transaction_across_slots_needs_a_majority_even_for_plain_commands() {
    let mut store = Store { has_no_majority: true, is_sloppy: true, ..Store::default() };
    let reply = exec(&mut store, Watched::new(), "SET a 1; MSET b 3 c 4; MGET b a", |_, _| {});
    assert!(reply.starts_with("TRYAGAIN NOQUORUM") && store.keys.is_empty(), "{reply}");
}

/// The numbers of the commands that run together, for each round trip of a pipeline.
fn round_trips(lines: &str) -> Vec<Vec<usize>> {
    let (mut lanes, env) = (Lanes::new(Bug::None), Environment::with_defaults(0));
    let lines = Vec::from_iter(lines.split("; "));
    let (mut running, mut trips) = (Vec::new(), Vec::new());
    for (number, line) in lines.iter().enumerate() {
        let call = Call::parse(&args(line)).unwrap();
        lanes.note_delete_follows(lines.get(number + 1).is_some_and(|next| next.starts_with("DEL")));
        let uses = lanes.use_of(call.lane_access(), call.command.key().unwrap());
        if lanes.is_free(&uses) {
            lanes.start(uses);
            running.push((number, uses.lane));
        } else {
            lanes.hold(uses, call, (number, uses.lane));
        }
    }
    while !running.is_empty() {
        running.sort_unstable();
        trips.push(running.iter().map(|it| it.0).collect());
        running.drain(..).for_each(|(_, lane)| lanes.end(lane));
        while let Some(round) = lanes.next_round(&env, usize::MAX) {
            running.extend(round.commands.into_iter().map(|it| it.1));
        }
    }
    trips
}

#[test]
fn a_hand_over_waits_for_all_earlier_commands_and_holds_up_only_its_slot() {
    let hand_overs =
        "RPUSH q 1,XADD q * a b,ZADD q 1 a,SADD q a,LREM q 0 a,XACK q g 1,DEL q,GETDEL q,HDEL q a";
    for line in hand_overs.split(',') {
        let trips = round_trips(&format!("HSET a f v; GET b; SET c v; {line}; INCR d"));
        assert_eq!(trips, [vec![0, 1, 2, 4], vec![3]], "{line}");
        assert_eq!(round_trips(&format!("RPUSH a 1; {line}")), [[0], [1]], "{line}");
    }
    assert_eq!(round_trips("SET a 1; SET b 1; HSET c f v; INCR d; EXPIRE e 9; GET f"), [[0, 1, 2, 3, 4, 5]]);
    // The push must not wait for the second read, which may wait for the push's reply.
    assert_eq!(round_trips("GET a; RPUSH q 1; GET a"), [vec![0], vec![1, 2]]);
}

#[test]
fn many_jobs_and_many_deletes_take_few_round_trips() {
    let trips = |line: fn(usize) -> String| round_trips(&Vec::from_iter((0..50).map(line)).join("; ")).len();
    assert_eq!(trips(|n| format!("HSET job{n} f v; RPUSH q {n}")), 2);
    assert_eq!(trips(|n| format!("INCR jobs; RPUSH q {n}")), 3);
    assert_eq!(trips(|n| format!("RPUSH q {n}")), 2);
    assert_eq!(trips(|n| format!("DEL k{n}")), 2);
    assert_eq!(round_trips("SET a 1; DEL b; DEL c; DEL lock"), [vec![0], vec![1, 2], vec![3]]);
}

#[test]
fn a_hand_over_does_not_wait_for_the_later_commands_of_a_round() {
    let (mut lanes, env) = (Lanes::new(Bug::None), Environment::with_defaults(0));
    let first = lanes.use_of(LaneAccess::Change, b"a");
    lanes.start(first);
    for line in ["GETSET a 1", "RPUSH q 1", "GETSET a 2"] {
        let call = Call::parse(&args(line)).unwrap();
        lanes.hold(lanes.blocked_use(&call).unwrap(), call, line);
    }
    for expected in [&["GETSET a 1", "GETSET a 2"][..], &["RPUSH q 1"]] {
        assert!(!lanes.has_round());
        lanes.end(first.lane);
        let round = lanes.next_round(&env, usize::MAX).unwrap();
        assert_eq!(Vec::from_iter(round.commands.iter().map(|it| it.1)), expected);
    }
}

#[test]
fn a_lane_holds_commands_until_they_can_start_together() {
    let (mut lanes, env) = (Lanes::new(Bug::None), Environment::with_defaults(0));
    let lines = [
        "SET {t}a 1",
        "SET {t}a 2",
        "SET other 1",
        "SET {t}b 1",
        "GET {t}a",
        "INCR {t}b",
        "GET {t}a",
        "GET {t}b",
    ];
    for (number, call) in lines.map(|line| Call::parse(&args(line)).unwrap()).into_iter().enumerate() {
        match lanes.blocked_use(&call) {
            Some(uses) => lanes.hold(uses, call, number),
            None => lanes.start(lanes.use_of(call.lane_access(), call.command.key().unwrap())),
        }
    }
    let (lane, mut running) = (lanes.use_of(LaneAccess::Read, b"t").lane, 2);
    for (numbers, is_shared) in [(vec![3, 4, 5], true), (vec![6, 7], false)] {
        for _ in 0..running {
            assert!(!lanes.has_round());
            lanes.end(lane);
        }
        let round = lanes.next_round(&env, usize::MAX).unwrap();
        running = numbers.len();
        assert_eq!(
            (round.commands.iter().map(|it| it.1).collect::<Vec<_>>(), round.is_shared),
            (numbers, is_shared)
        );
    }
    assert!(lanes.may_read(b"t") && !lanes.may_read(b"other"));
}
