//! The encoding of records and writes: everything reads back as it was, and no input does harm.

use super::{actor, dots};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    limits::{LOCK_BYTES, STORED_KEY_BYTES},
    records::version::{
        DotSet, Kind, Mark, Origin, Payload, Record, Repeated, Retries, Retry, RetryOutcome, RetryToken,
        Revision, SlotMeta, Token, Value, Version, Write,
    },
    records::{
        slot::Slot,
        storage::{expiry_second, record_expiry, without_values},
        tree::collectable_from,
    },
    time::hlc::Hlc,
};
use std::{sync::Arc, vec::Vec};

fn some_dot(rng: &mut fastrand::Rng) -> Dot {
    let incarnation = if rng.u8(..4) == 0 { rng.u32(1..4) } else { 1 };
    Dot { actor: Actor { member: MemberNumber(rng.u32(1..5)), incarnation }, counter: rng.u64(1..300) }
}

fn some_set(rng: &mut fastrand::Rng) -> DotSet {
    let mut set = DotSet::EMPTY;
    for _ in 0..rng.usize(0..6) {
        let dot = some_dot(rng);
        let lo = if rng.bool() { 1 } else { dot.counter };
        set.add_range(dot.actor, lo, dot.counter);
    }
    set
}

fn some_mark(rng: &mut fastrand::Rng) -> Mark {
    rng.bool().then(|| (Hlc(rng.u64(..)), some_dot(rng)))
}

fn some_bytes(rng: &mut fastrand::Rng) -> Bytes {
    let length = rng.usize(..200);
    (0..length).map(|_| rng.u8(..)).collect()
}

/// Any record that can be encoded, valid or not.
fn some_record(rng: &mut fastrand::Rng) -> Record {
    let mut seen = some_set(rng);
    seen.add(some_dot(rng));
    let mut versions: Vec<Version> = (0..rng.usize(0..4)).map(|_| some_version(rng, &seen)).collect();
    versions.sort();
    versions.dedup_by_key(|version| version.dot);
    let retries = rng.bool().then(|| (some_dot(rng), some_retries(rng)));
    Record { seen, mark: some_mark(rng), hi: Hlc(rng.u64(..)), versions, retries }
}

fn some_retries(rng: &mut fastrand::Rng) -> Arc<Retries> {
    let mut retries = Retries { floor: rng.u128(..9), is_first_form: !rng.bool(), ..Retries::default() };
    if !retries.is_first_form && rng.bool() {
        let revision = Revision { hi: Hlc(rng.u64(..)), mark: some_mark(rng) };
        let origin = some_mark(rng).map(|(time, dot)| Origin { time, dot });
        retries.repeated = Some(Repeated { revision, undecided: rng.u64(..), origin });
    }
    if !retries.is_first_form && rng.bool() {
        let mut record = Record::default();
        record.seen.add(some_dot(rng));
        retries.renewal = Some(record.renew(rng.bool().then(|| rng.u64(1..)), 0).0);
    }
    for _ in 0..rng.usize(..4) {
        let name = retries.list.last().map_or(retries.floor, |last| last.name) + rng.u128(1..1 << 90);
        let ended =
            [RetryOutcome::Replied(some_bytes(rng).slice(..0)), RetryOutcome::Done, RetryOutcome::Unclear]
                [rng.usize(..3)]
            .clone();
        let used_ms = RetryToken::made_ms(name) + if retries.is_first_form { 0 } else { rng.u64(..1 << 40) };
        retries.list.push(Retry { name, number: rng.u64(..), ended, is_new: rng.bool(), used_ms });
    }
    Arc::new(retries)
}

fn some_version(rng: &mut fastrand::Rng, seen: &DotSet) -> Version {
    let dot = some_dot(rng);
    let kind = if rng.bool() { Kind::Causal } else { Kind::Register };
    Version {
        is_found_alive: false,
        typed: rng.bool(),
        dot,
        ctx: if rng.bool() { seen.without(dot) } else { some_set(rng) },
        time: Hlc(rng.u64(..)),
        expires_ms: rng.bool().then(|| rng.u64(..)),
        kind,
        cmark: (kind == Kind::Causal && rng.bool()).then(|| some_mark(rng)),
        value: if rng.u8(..4) == 0 { Value::Freed } else { Value::Bytes(some_bytes(rng)) },
    }
}

fn some_write(rng: &mut fastrand::Rng) -> Write {
    let dot = some_dot(rng);
    let payload = match rng.bool() {
        true => Payload::Delete,
        false => Payload::Value {
            bytes: some_bytes(rng),
            expires_ms: rng.bool().then(|| rng.u64(..)),
            typed: false,
        },
    };
    Write {
        key: some_bytes(rng),
        dot,
        lo: rng.u64(1..=dot.counter),
        ctx: some_set(rng),
        cmark: some_mark(rng),
        time: Hlc(rng.u64(..)),
        kind: if rng.bool() { Kind::Causal } else { Kind::Register },
        payload,
        epoch: Epoch(rng.u64(..)),
        retries: rng.bool().then(|| some_retries(rng)),
    }
}

fn of_record(record: &Record) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

fn of_write(write: &Write) -> Vec<u8> {
    let mut bytes = Vec::new();
    write.encode(&mut bytes);
    bytes
}

fn read_write(bytes: &[u8]) -> Result<Write, Malformed> {
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    let write = Write::decode(&mut reader)?;
    reader.end().map(|()| write)
}

#[test]
fn the_empty_record_has_no_bytes() {
    assert_eq!(of_record(&Record::default()), []);
    assert_eq!(Record::decode(Bytes::new()), Ok(Record::default()));
    // No other encoding of it is accepted.
    assert_eq!(Record::decode(Bytes::from_static(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0])), Err(Malformed));
}

#[test]
fn everything_comes_back_as_it_was() {
    let mut rng = fastrand::Rng::with_seed(3);
    for _ in 0..3_000 {
        let record = some_record(&mut rng);
        assert_eq!(Record::decode(Bytes::from(of_record(&record))), Ok(record));
        let write = some_write(&mut rng);
        assert_eq!(read_write(&of_write(&write)), Ok(write));
    }
}

#[test]
fn the_expiry_index_lists_a_record_under_the_end_of_its_bucket() {
    let mut rng = fastrand::Rng::with_seed(5);
    for _ in 0..10_000 {
        let record = some_record(&mut rng);
        let (stored, expected) = (of_record(&record), collectable_from(&record).map(expiry_second));
        assert_eq!(
            [Slot::FIRST, Slot::FIRST.hints()].map(|slot| record_expiry(slot, &stored)),
            [expected, None],
            "{record:?}"
        );
    }
}

#[test]
fn an_only_value_is_found_without_decoding() {
    let mut rng = fastrand::Rng::with_seed(4);
    for _ in 0..10_000 {
        let record = some_record(&mut rng);
        let stored = of_record(&record);
        let found = Record::glance(&stored)
            .map(|found| (found.value.map(|place| Bytes::copy_from_slice(&stored[place])), found.expires_ms));
        let expected = match &record.versions[..] {
            _ if record.retries.is_some() => None,
            [] => Some((None, None)),
            [Version { value: Value::Freed, .. }] => Some((None, Some(0))),
            [Version { value: Value::Bytes(bytes), expires_ms, .. }] => {
                Some((Some(bytes.clone()), *expires_ms))
            }
            _ => None,
        };
        assert_eq!(found, expected, "{record:?}");
        // Part of a record is none.
        assert_eq!(Record::glance(&stored[..rng.usize(1..stored.len())]), None);
    }
    assert_eq!(Record::glance(&[]), Some(Default::default()));
}

#[test]
fn values_share_the_buffer() {
    let bytes = Bytes::from(of_record(&only_version()));
    let record = Record::decode(bytes.clone()).unwrap();
    let Value::Bytes(value) = &record.versions[0].value else { panic!("a value") };
    assert!(bytes.as_ptr_range().contains(&value.as_ptr()));
}

fn only_version() -> Record {
    let seen = dots(&[(1, 1, 9), (2, 1, 5), (3, 1, 7)]);
    let dot = Dot { actor: actor(2), counter: 5 };
    let version = Version {
        is_found_alive: false,
        typed: false,
        dot,
        ctx: seen.without(dot),
        time: Hlc(1 << 57),
        expires_ms: None,
        kind: Kind::Causal,
        cmark: None,
        value: Value::Bytes(Bytes::from_static(b"value")),
    };
    Record { seen, mark: None, hi: Hlc(1 << 57), versions: Vec::from([version]), retries: None }
}

#[test]
fn a_usual_record_is_short() {
    assert_eq!(of_record(&only_version()).len(), 1 + 8 + 7 + 1 + 1 + 4 + 6);
}

#[test]
fn other_forms_of_the_same_record_are_refused() {
    let read = |versions: &[u8]| {
        // hi 0, seen s1: 1..2, no mark.
        let mut bytes = Vec::from([1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 4, 2, 0]);
        bytes.extend_from_slice(versions);
        Record::decode(Bytes::from(bytes))
    };
    // One version (s1, 2): its context as a flag, then written out.
    assert!(read(&[1, 8, 2, 2, 0, 0]).is_ok());
    assert_eq!(read(&[1, 0, 2, 2, 0, 1, 4, 1, 0]), Err(Malformed));
    // Two versions: the flag is not allowed, and their order is fixed.
    assert!(read(&[2, 0, 2, 1, 0, 0, 0, 0, 2, 2, 0, 1, 4, 1, 0]).is_ok());
    assert_eq!(read(&[2, 0, 2, 1, 0, 0, 0, 8, 2, 2, 0, 0]), Err(Malformed));
    assert_eq!(read(&[2, 0, 2, 2, 0, 1, 4, 1, 0, 0, 2, 1, 0, 0, 0]), Err(Malformed));
    assert_eq!(read(&[2, 0, 2, 1, 0, 0, 0, 0, 2, 1, 0, 0, 0]), Err(Malformed), "one dot twice");
    assert_eq!(read(&[1, 24, 2, 2, 0, 0]), Err(Malformed), "an unknown flag");
    assert_eq!(read(&[1, 8, 2, 0, 0, 0]), Err(Malformed), "counter 0");
}

#[test]
fn a_write_claims_counters_from_one_on() {
    let mut write = some_write(&mut fastrand::Rng::with_seed(8));
    write.lo = 1;
    assert!(read_write(&of_write(&write)).is_ok());
    write.lo = 0;
    assert_eq!(read_write(&of_write(&write)), Err(Malformed));
}

#[test]
fn cut_bytes_are_refused() {
    let record = of_record(&only_version());
    for end in 1..record.len() {
        assert_eq!(Record::decode(Bytes::copy_from_slice(&record[..end])), Err(Malformed));
    }
    let mut rng = fastrand::Rng::with_seed(4);
    let write = of_write(&some_write(&mut rng));
    for end in 0..write.len() {
        assert_eq!(read_write(&write[..end]), Err(Malformed));
    }
}

/// Checks that `bytes`, whatever they are, cause no panic, and that what they decode to has no other encoding.
fn is_harmless(bytes: &[u8]) {
    let shared = Bytes::copy_from_slice(bytes);
    if let Ok(record) = Record::decode(shared.clone()) {
        assert_eq!(of_record(&record), bytes);
        let (mut twice, once) = (record.clone(), record.clone());
        twice.join(&once);
        let _ = record.check();
    }
    if let Ok(write) = read_write(bytes) {
        assert_eq!(of_write(&write), bytes);
        let mut record = Record::default();
        record.join_write(&write);
        record.join(&write.delta());
    }
    if let Ok(meta) = SlotMeta::decode(shared.clone()) {
        assert_eq!(super::forgetting::encoded(&meta), bytes);
    }
    let mut reader = Reader::new(shared);
    if let Ok(token) = Token::decode(&mut reader) {
        let mut again = Vec::new();
        token.encode(&mut again);
        assert_eq!(again, bytes[..bytes.len() - reader.remaining()]);
    }
}

fn bend(bytes: &mut Vec<u8>, rng: &mut fastrand::Rng) {
    for _ in 0..rng.usize(1..4) {
        let at = rng.usize(..=bytes.len());
        match rng.u8(..4) {
            0 => bytes.insert(at, rng.u8(..)),
            1 if at < bytes.len() => drop(bytes.remove(at)),
            2 if at < bytes.len() => bytes[at] ^= 1 << rng.u8(..8),
            _ if at < bytes.len() => bytes[at] = rng.u8(..),
            _ => {}
        }
    }
}

#[test]
fn random_bytes_are_harmless() {
    let mut rng = fastrand::Rng::with_seed(5);
    for _ in 0..20_000 {
        let mut bytes: Vec<u8> = (0..rng.usize(..40)).map(|_| rng.u8(..) >> rng.u8(..8)).collect();
        is_harmless(&bytes);
        if let Some(first) = bytes.first_mut() {
            *first = 1;
            is_harmless(&bytes);
        }
    }
}

#[test]
fn bent_bytes_are_harmless() {
    let mut rng = fastrand::Rng::with_seed(6);
    for _ in 0..20_000 {
        let mut bytes =
            if rng.bool() { of_record(&some_record(&mut rng)) } else { of_write(&some_write(&mut rng)) };
        bend(&mut bytes, &mut rng);
        is_harmless(&bytes);
    }
}

#[test]
fn keys_and_values_of_a_write_are_bounded() {
    let mut rng = fastrand::Rng::with_seed(7);
    let mut write = some_write(&mut rng);
    let zeros = |length: usize| Bytes::from(std::vec![0; length]);
    write.payload = Payload::Value { bytes: zeros(LOCK_BYTES), expires_ms: None, typed: false };
    write.key = zeros(STORED_KEY_BYTES);
    assert!(read_write(&of_write(&write)).is_ok());
    write.key = zeros(STORED_KEY_BYTES + 1);
    assert!(read_write(&of_write(&write)).is_err());
    write.key = zeros(STORED_KEY_BYTES);
    write.payload = Payload::Value { bytes: zeros(LOCK_BYTES + 1), expires_ms: None, typed: false };
    assert!(read_write(&of_write(&write)).is_err());
}

#[test]
fn announced_lengths_reserve_nothing() {
    // Announces 2^62 of each, with nothing behind.
    let huge = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x3f];
    let mut actors = Vec::from([1, 0, 0, 0, 0, 0, 0, 0, 0]);
    actors.extend_from_slice(&huge);
    assert_eq!(Record::decode(Bytes::from(actors)), Err(Malformed));
    let mut versions = Vec::from([1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 4, 5, 0]);
    versions.extend_from_slice(&huge);
    assert_eq!(Record::decode(Bytes::from(versions)), Err(Malformed));
    let mut value = Vec::from([1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 4, 5, 0, 1, 8, 2, 5, 0]);
    value.extend_from_slice(&huge);
    assert_eq!(Record::decode(Bytes::from(value)), Err(Malformed));
}

#[test]
fn a_record_without_its_values_keeps_all_else() {
    let mut rng = fastrand::Rng::with_seed(5);
    for round in 0..2_000 {
        let mut record = some_record(&mut rng);
        let [stored, expected] = [[0, 1, 127, 128, 16_383, 16_384][round % 6], 0].map(|length| {
            for version in record.versions.iter_mut().filter(|it| it.value != Value::Freed) {
                version.value = Value::Bytes(vec![7; length].into());
            }
            let mut encoded = Vec::new();
            record.encode(&mut encoded);
            encoded
        });
        let mut short = Vec::new();
        without_values(&stored, &mut short);
        assert_eq!(short, expected);
    }
}
