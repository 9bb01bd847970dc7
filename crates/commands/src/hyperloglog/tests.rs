//! What the random comparison with Redis does not reach: other clients between the steps, and damaged values.

use crate::{
    Step,
    memory_store::{Store, words},
};
use alloc::{format, string::String, vec::Vec};
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::Reply;
use fastrand::Rng;

fn store(lines: &[&str]) -> Store {
    let mut store = Store { has_large_limits: true, ..Store::default() };
    lines.iter().for_each(|line| assert!(!matches!(store.run(line), Reply::Error(_)), "{line}"));
    store
}

fn add_numbers(count: usize) -> String {
    (0..count).fold("PFADD k".into(), |line: String, number| line + &format!(" {number}"))
}

#[test]
fn bytes_and_counts_are_those_of_redis() {
    let value = store(&["PFADD k a b c"]).live(b"k").unwrap().bytes;
    assert_eq!(value, &b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x60\xf3\x80\x50\xb1\x84\x4b\xfb\x80\x42\x5a"[..]);
    for (elements, count, bytes) in [(0, 0, 18), (1_000, 1_001, 1_923), (50_000, 50_354, 12_304)] {
        let mut store = store(&[&add_numbers(elements)]);
        assert_eq!([store.run("PFCOUNT k"), store.run("STRLEN k")], [count, bytes].map(Reply::Integer));
    }
    assert_eq!(words(&super::self_test().unwrap()), "OK");
}

#[test]
fn a_merge_across_slots_neither_loses_nor_undoes_a_write_to_its_destination() {
    let mut store = store(&["PFADD to a", "PFADD from b c", "EXPIRE to 100"]);
    let mut added = 0;
    let reply = store.run_with("PFMERGE to from missing", |store, _| {
        // Here a request does not wait at a lock, but aborts its attempt.
        if added < 12 {
            added += 1;
            store.run(&format!("PFADD to {added}"));
        }
    });
    assert_eq!((words(&reply).as_str(), store.run("PFCOUNT to")), ("OK", Reply::Integer(3 + added)));
    assert_eq!(store.run("TTL to"), Reply::Integer(100));
    let mut is_first = true;
    store.run_with("PFMERGE to to from", |store, step| {
        if matches!(step, Step::Change(..)) && core::mem::take(&mut is_first) {
            store.run("DEL to");
        }
    });
    assert_eq!(store.run("PFCOUNT to"), Reply::Integer(2));
}

#[test]
fn damaged_values_get_the_errors_of_redis() {
    let invalid = "WRONGTYPE Key is not a valid HyperLogLog string value.";
    for (damage, error) in [
        ("APPEND k hello", "INVALIDOBJ Corrupted HLL object detected"),
        ("SETRANGE k 0 X", invalid),
        ("SETRANGE k 4 x", invalid),
        ("SETRANGE k 4 \0", invalid),
        ("SET k HYLL", invalid),
    ] {
        let mut store = store(&["PFADD k a b c", damage]);
        for line in ["PFCOUNT k", "PFCOUNT other k", "PFMERGE k", "PFMERGE other k", "PFDEBUG TODENSE k"] {
            assert_eq!(words(&store.run(line)), error, "{damage}, {line}");
        }
        assert_eq!(store.live(b"other"), None);
    }
}

/// `CLOCKWISE_FUZZ_MUTANTS` sets the number of inputs for a longer run.
#[test]
fn no_value_breaks_a_command_and_an_error_changes_nothing() {
    let samples = [0, 3, 40, 300, 3_000].map(|count| store(&[&add_numbers(count)]).live(b"k").unwrap().bytes);
    let lines = [
        "PFADD k x y z",
        "PFCOUNT k",
        "PFCOUNT k k",
        "PFMERGE k",
        "PFMERGE to k",
        "PFDEBUG DECODE k",
        "PFDEBUG TODENSE k",
    ];
    let (mutants, mut errors) =
        (std::env::var("CLOCKWISE_FUZZ_MUTANTS").map_or(2_000, |it| it.parse().unwrap()), 0);
    for seed in 0..mutants {
        let mut rng = Rng::with_seed(seed);
        let mut bytes: Vec<u8> = rng.choice(&samples).unwrap().to_vec();
        for _ in 0..rng.u8(1..4) {
            let at = rng.usize(..bytes.len());
            match rng.u8(..10) {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, rng.u8(..)),
                2 => bytes[at..].fill(rng.u8(..)),
                3 => bytes.extend(b"\x7f\xff".repeat(rng.usize(..20_000))),
                _ => bytes[at] ^= 1 << rng.u8(..8),
            }
        }
        let mut store = store(&[]);
        store.keys.insert("k".into(), Entry::string(bytes.into(), None));
        let before = store.keys.clone();
        if let Reply::Error(text) = store.run(rng.choice(lines).unwrap()) {
            let is_known =
                ["WRONGTYPE", "INVALIDOBJ", "ERR HLL"].iter().any(|code| text.starts_with(code.as_bytes()));
            assert!(is_known && store.keys == before, "seed {seed}: {text:?}");
            errors += 1;
        }
    }
    assert!((mutants / 10..mutants * 9 / 10).contains(&errors), "{errors} errors");
}
