//! Random histories with repeats (rule R68), against a model in which a value has one name however often it is decided.

use super::{Server, joined, value, values};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch},
    records::slot::Slot,
    records::version::{DigestKey, Kind, Payload, Record, Repeated, Retries, Token, Version, Write},
    time::hlc::Hlc,
};
use std::{collections::BTreeSet, sync::Arc};

const KEY: Bytes = Bytes::from_static(b"key");

fn register(record: &Record) -> Option<&Version> {
    record.versions.iter().find(|version| version.kind == Kind::Register)
}

/// The write that Paxos decides over a record: of a new value, or without one a repeat.
fn decided(record: &Record, number: u64, new: Option<u8>) -> Write {
    let dot = Dot { actor: Actor::decider(Epoch(1)), counter: number };
    let repeated = new.is_none().then(|| Repeated::of(record));
    let old = register(record).and_then(Version::entry).map_or(Payload::Delete, Payload::from);
    Write {
        key: KEY,
        dot,
        lo: record.seen.top(dot.actor) + 1,
        ctx: if new.is_some() { record.seen.clone() } else { record.seen_without_causal() },
        cmark: record.mark,
        time: Hlc(number),
        kind: Kind::Register,
        payload: new.map_or(old, value),
        epoch: Epoch(1),
        retries: Some(Arc::new(Retries { repeated, ..Retries::default() })),
    }
}

#[derive(Default)]
struct History {
    writes: Vec<Write>,
    /// The record of the acting server after each step.
    states: Vec<Record>,
    /// The values that must be left when everything is joined.
    left: Vec<u8>,
}

fn history(rng: &mut fastrand::Rng) -> History {
    let mut servers = [1, 2, 3].map(Server::new);
    let mut history = History::default();
    let (mut causal, mut replaced, mut winner) = (Vec::new(), BTreeSet::new(), None);
    let mut last_decided: Option<Write> = None;
    for name in 1..rng.u8(4..24) {
        let (server, clock) = (&mut servers[rng.usize(..3)], u64::from(name) * 10);
        let earlier = rng.choice(&history.states).cloned().unwrap_or_default();
        let step = rng.u8(..12);
        if let Some(write) = last_decided.as_ref().filter(|_| step >= 7) {
            server.receive_write(write);
        }
        match step {
            3 | 7 => replaced.extend(server.values()),
            4 | 5 => replaced.extend(values(&earlier)),
            _ => {}
        }
        let write = match step {
            0..3 => {
                server.receive(&earlier);
                continue;
            }
            3 => server.set(name, clock),
            4 => server.remove(&earlier.token(), clock),
            5 => server.put(&earlier.token(), name, clock),
            6 => server.put(&Token::EMPTY, name, clock),
            _ => last_decided.insert(decided(&server.record, clock, (step == 7).then_some(name))).clone(),
        };
        match step {
            3 | 7 => winner = winner.max(Some((write.rank(), name))),
            5 | 6 => causal.push(name),
            _ => {}
        }
        server.receive_write(&write);
        history.states.push(server.record.clone());
        history.writes.push(write);
    }
    let written = BTreeSet::from_iter(causal.into_iter().chain(winner.map(|(_, name)| name)));
    History { left: written.difference(&replaced).copied().collect(), ..history }
}

#[test]
fn exactly_the_values_that_nobody_has_replaced_are_left_in_any_order() {
    for seed in 0..3_000 {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let History { mut writes, mut states, left } = history(rng);
        rng.shuffle(&mut writes);
        let mut server = Server::new(4);
        for write in &writes {
            server.receive_write(write);
            states.push(server.record.clone());
        }
        assert_eq!(server.values(), left, "seed {seed}");
        // Repair skips a record whose dots and mark are known, so such a record must have no effect.
        for (a, b) in states.iter().flat_map(|a| states.iter().map(move |b| (a, b))) {
            if a.seen.is_subset(&b.seen) && a.mark <= b.mark {
                assert_eq!(joined(&[a, b]).versions, b.versions, "seed {seed}");
            }
        }
        let mut groups = Vec::from_iter(writes.iter().map(Write::delta));
        while groups.len() > 1 {
            let [a, b] = [(); 2].map(|()| groups.swap_remove(rng.usize(..groups.len())));
            groups.push(joined(&[&a, &b]));
        }
        assert_eq!(groups.pop().unwrap_or_default(), server.record, "seed {seed}");
    }
}

/// A delete that stands for dots without a version must not look as if a client had replaced the origin.
#[test]
fn a_replayed_record_keeps_its_repeat_in_any_order() {
    for seed in 0..3_000 {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let states = history(rng).states;
        let (Some(source), Some(target)) = (rng.choice(&states), rng.choice(&states)) else { continue };
        let mut writes = Vec::new();
        assert_eq!(Write::replay_all(&KEY, source, Hlc::ZERO, Epoch(1), &mut writes), 0);
        rng.shuffle(&mut writes);
        let mut replayed = target.clone();
        writes.iter().for_each(|write| replayed.join_write(write));
        let both = joined(&[source, target]);
        assert_eq!((values(&replayed), &replayed.seen), (values(&both), &both.seen), "seed {seed}");
    }
}

#[test]
fn renewals_give_the_same_expiries_in_any_order() {
    for seed in 0..500 {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let (mut proposer, mut other, mut writes) = (Server::new(1), Server::new(2), Vec::new());
        let (mut expected, mut unseen) = (std::collections::BTreeMap::new(), Vec::new());
        for name in 1..12 {
            let clock = u64::from(name) * 10;
            if rng.bool() {
                let write = other.put(&Token::EMPTY, name, clock);
                expected.insert(write.dot, None);
                unseen.push(write.clone());
                writes.push(write);
                continue;
            }
            unseen.extract_if(.., |_| rng.bool()).for_each(|write| proposer.receive_write(&write));
            let (renewal, ctx) = proposer.record.renew(rng.bool().then_some(1_000 + clock), 0);
            expected.extend(proposer.record.versions.iter().map(|it| (it.dot, renewal.expires_ms)));
            let retries = Some(Arc::new(Retries { renewal: Some(renewal), ..Retries::default() }));
            let write = Write { ctx, retries, ..decided(&proposer.record, clock, None) };
            proposer.receive_write(&write);
            writes.push(write);
        }
        rng.shuffle(&mut writes);
        let mut replica = Server::new(3);
        writes.iter().for_each(|write| replica.receive_write(write));
        let deltas = Vec::from_iter(writes.iter().rev().map(Write::delta));
        assert_eq!(joined(&Vec::from_iter(&deltas)), replica.record, "seed {seed}");
        assert!(replica.record.versions.iter().map(|it| (it.dot, it.expires_ms)).eq(expected), "seed {seed}");
    }
}

#[test]
fn a_copy_without_retry_tokens_keeps_the_origin() {
    let mut server = Server::new(1);
    let first = server.set(b'a', 10);
    server.receive_write(&decided(&server.record, 20, None));
    server.record.drop_retry_tokens();
    assert_eq!(server.record.origin(register(&server.record).unwrap()).dot, first.dot);
}

/// Two stand-ins can give the same time to their writes (rule R45).
#[test]
fn replicas_notice_if_only_one_has_dropped_a_repeat() {
    let mut first = Server::new(1);
    let (origin, rival) = (first.set(b'a', 10), Server::new(2).set(b'b', 10));
    let repeat = decided(&first.record, 20, None);
    let delete = first.remove(&origin.reply(), 30);
    let [a, b] = [[&repeat, &rival], [&rival, &repeat]]
        .map(|[next, last]| joined(&[&delete.delta(), &next.delta(), &last.delta()]));
    let digest = |record| DigestKey([0; 16]).digest(Slot::FIRST, b"key", record);
    assert_eq!((&a.seen, a.mark, values(&a), values(&b)), (&b.seen, b.mark, vec![], vec![b'a']));
    assert_ne!(digest(&a), digest(&b));
    assert_eq!(joined(&[&b, &a]), a);
}
