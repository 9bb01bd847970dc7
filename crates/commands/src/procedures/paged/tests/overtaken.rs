//! Transactions and commands in pieces, with a write or an expiry before each of their requests.

use super::*;
use crate::{Watched, memory_store::words as shown};

/// Too many keys for one change.
fn filler(command: &str) -> impl Iterator<Item = String> {
    (0..1_100).map(move |number| format!("{command} {{l}}{number}"))
}

/// Runs a transaction once for each of its requests, with the `other` commands before that request.
fn each_race(full: &Store, lines: &[String], other: &[&str], mut check: impl FnMut(&mut Store, &[Reply])) {
    for request in 1.. {
        let (mut store, mut seen) =
            (Store { keys: full.keys.clone(), failure: None, written: Default::default(), ..*full }, 0);
        let reply = store.exec(Watched::new(), lines, |store, _| {
            seen += 1;
            if seen == request {
                other.iter().for_each(|line| drop(store.run(line)));
            }
        });
        let replies = reply.as_elements().unwrap();
        if seen < request {
            return assert!(seen > 2 && !replies.iter().any(|it| matches!(it, Reply::Error(_))));
        }
        check(&mut store, replies);
    }
}

#[test]
fn a_take_starts_again_after_a_push_and_is_refused_if_they_never_end() {
    let mut full = Store::with("l", ValueType::List, 11_000);
    let lines = ["LRANGE l 0 -1", "DEL l"].map(String::from);
    each_race(&full, &lines, &["RPUSH l late"], |_, replies| {
        assert_eq!((replies[0].as_elements().unwrap().len(), &replies[1]), (11_001, &integer(1)));
    });
    let mut len = 11_000;
    let reply = full.exec(Watched::new(), &lines, |store, _| {
        len += 1;
        store.run("RPUSH l late");
    });
    assert!(text(&reply).starts_with("TRYAGAIN") && full.root("l").len() == len);
}

#[test]
fn after_a_write_the_replies_tell_what_was_applied() {
    let lines: Vec<_> =
        ["LRANGE l 0 -1".into()].into_iter().chain(filler("INCR")).chain(["DEL l".into()]).collect();
    each_race(&Store::with("l", ValueType::List, 1), &lines, &["RPUSH l late"], |store, replies| {
        let is_taken = replies[1_101] == integer(1);
        assert_eq!(is_taken, shown(&replies[0]).ends_with("late"));
        assert_eq!(store.live(b"l").is_none(), is_taken);
        for (line, reply) in filler("EXISTS").zip(&replies[1..]) {
            assert_eq!(store.run(&line), integer(*reply == integer(1)));
        }
    });
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_removal_in_pieces_takes_only_what_the_transaction_has_read() {
    let mut full = Store::default();
    full.run(&format!("ZADD z {}", words(0..9_000, |number| format!("{number} {}", name(number)))));
    let lines = ["ZRANGEBYSCORE z 0 2999", "ZREMRANGEBYSCORE z 0 2999"].map(String::from);
    each_race(&full, &lines, &["ZADD z 2999 late"], |store, replies| {
        let is_read = replies[0].as_elements().unwrap().len() == 3_001;
        assert_eq!(store.run("ZSCORE z late") == Reply::Null, is_read);
        assert!(is_read || text(&replies[1]).starts_with("UNKNOWN"));
    });
}

#[test]
fn reads_in_pieces_show_one_moment() {
    let lines: Vec<_> = filler("GET").collect();
    each_race(&Store::default(), &lines, &["INCR {l}0", "INCR {l}1099"], |_, replies| {
        assert_eq!(replies[0], replies[1_099])
    });
}

#[test]
fn a_consumer_does_not_stop_pushes_in_pieces() {
    let lines: Vec<_> =
        filler("INCR").flat_map(|line| [line, "RPUSH l job".into()]).chain(filler("DEL")).collect();
    each_race(&Store::with("l", ValueType::List, 1), &lines, &["LPOP l"], |store, _| {
        assert_eq!(store.run("LLEN l"), integer(1_100))
    });
}

#[test]
fn no_part_of_a_command_outlives_the_expiry_of_its_key() {
    let (mut store, mut pieces) = (Store::with("s", ValueType::Set, 1), 0);
    store.run("EXPIRE s 5");
    let reply =
        store.run_with(&format!("SADD s {}", words(0..20_000, |number| number.to_string())), |store, _| {
            pieces += 1;
            store.wall_ms += if pieces == 3 { 5_000 } else { 0 };
        });
    assert!(text(&reply).starts_with("UNKNOWN") && store.live(b"s").is_none());
}

#[test]
fn the_expiry_of_a_key_that_was_only_read_stops_nothing() {
    let (mut store, lines) = (
        Store::default(),
        Vec::from_iter([alloc::string::String::from("GET l")].into_iter().chain(filler("INCR"))),
    );
    store.run("SET l 1 PX 1500");
    let reply = store.exec(Watched::new(), &lines, |store, _| store.wall_ms += 1_000);
    assert_eq!(shown(&reply), ["1"; 1_101].join(" "));
    assert!(store.live(b"l").is_none());
}
