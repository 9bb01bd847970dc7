//! `WATCH` notices writes that leave the value as it was.

use super::*;

/// What makes the watched key, and a write that restores it.
const WRITES: [(&str, &str); 8] = [
    ("SET {t}w 1", "SET {t}w 1"),
    ("SET {t}w 1", "INCR {t}w, DECR {t}w"),
    ("SET {t}w 1", "EXPIRE {t}w 100, PERSIST {t}w"),
    ("SET {t}w 1", "RENAME {t}w {t}x, RENAME {t}x {t}w"),
    ("HSET {t}w a 1", "HSET {t}w a 1"),
    ("GET {t}w", "SET {t}w 1, DEL {t}w"),
    ("GET {t}w", "RPUSH {t}w 1, LPOP {t}w"),
    ("GET {t}w", "EVAL redis.call('incr',KEYS[1])redis.call('del',KEYS[1]) 1 {t}w"),
];

/// For each kind of write: how many of three watching clients commit.
fn commits(is_namespace: bool, bug: Bug) -> Vec<usize> {
    let (mut race, mut counts) = (Race::new(3, is_namespace, bug), Vec::new());
    for (before, write) in WRITES {
        for beside in ["", "INCR {t}sold, "] {
            race.send(1, &format!("DEL {{t}}w, {before}"));
            assert_eq!(race.together([1, 2, 3].map(|server| (server, "WATCH {t}w"))), ["OK"; 3]);
            let transaction = format!("MULTI, {beside}{write}, EXEC");
            let ends = race.together([1, 2, 3].map(|server| (server, &transaction[..])));
            counts.push(ends.iter().filter(|end| !end.ends_with("nil")).count());
        }
    }
    counts
}

#[test]
fn one_of_the_clients_that_restore_a_watched_key_commits() {
    for is_namespace in [false, true] {
        assert_eq!(commits(is_namespace, Bug::None), [1; 2 * WRITES.len()]);
        assert!(commits(is_namespace, Bug::WatchComparesValues).iter().any(|count| *count > 1));
    }
}

#[test]
fn clients_that_only_read_a_watched_key_all_commit() {
    for is_namespace in [false, true] {
        let mut race = Race::new(3, is_namespace, Bug::None);
        race.send(1, "SET {t}w 1");
        race.send(1, "SET {t}expired 1 PX 1 NX");
        race.lab.wait_ms(10);
        race.together([1, 2, 3].map(|server| (server, "WATCH {t}w {t}absent {t}expired")));
        let transaction = "MULTI, SETNX {t}w 2, DEL {t}absent {t}expired, INCR {t}n, EXEC";
        race.together([1, 2, 3].map(|server| (server, transaction)));
        assert_eq!(race.send(1, "GET {t}n"), "3");
    }
}
