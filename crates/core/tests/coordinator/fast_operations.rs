//! Fast operations and batches must behave as general operations and single messages do, whatever happens while they are under way.

use super::cluster::{Cluster, layout};
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Detail, FastKind, Level, Op, Outcome},
    records::version::Record,
    shard::LinkState,
};
use std::mem::discriminant;

/// Runs random requests and faults. Returns all that other servers and clients see, and how many outcomes were fast.
fn run(seed: u64, detail: Detail) -> (Vec<String>, usize) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let members: Vec<u32> = (1..=3 + seed as u32 % 2).collect();
    let has_expired_values = seed % 6 >= 4;
    let expiries = if has_expired_values { 1_000_000..1_300_000 } else { 9_000_000..9_300_000 };
    let mut cluster = Cluster::new(members.len() as u32, 3, Bug::None);
    cluster.pass(10_000);
    let (mut seen, mut fast, mut epoch) = (Vec::new(), 0, 1);
    for step in 0..1_500 {
        let (at, key) = (members[rng.usize(..members.len())], ["a", "b", "c"][rng.usize(..3)]);
        // New keys and values that expire have fast operations too.
        let is_varied = seed % 6 >= 2;
        let key = &if is_varied { format!("{key}{}", step / 100) } else { key.to_owned() };
        let expires_ms = (is_varied && rng.bool()).then(|| rng.u64(expiries.clone()));
        let set = Op::Set { basis: Basis::Plain, value: step.to_string().into(), expires_ms };
        // The receivers of one message may be listed in any order.
        cluster.queue.make_contiguous().sort_by_key(|(_, to, _)| *to);
        match rng.u32(..200) {
            0..25 => drop(cluster.begin_for(detail, at, key, set, Level::SLOPPY)),
            25..50 => drop(cluster.begin_for(detail, at, key, Op::Get, Level::SLOPPY)),
            50..56 => drop(cluster.queue.pop_back()),
            56..60 => cluster.queue.extend(cluster.queue.front().cloned()),
            60..70 => cluster.pass([10, 10, 60, 300][rng.usize(..4)]),
            70..73 => {
                let peer = at % 3 + 1;
                cluster.link(at, peer, LinkState::Down);
                cluster.settle();
                cluster.link(at, peer, LinkState::Up);
                cluster.pass(6_000);
            }
            73 => {
                epoch += 1;
                let next = layout(epoch, &members, 3);
                members.iter().for_each(|at| cluster.install(*at, next.clone()));
            }
            74..90 => cluster.settle(),
            _ => {
                let next = rng.usize(..cluster.queue.len().max(1));
                // The expiries that a batch finds are decided after its last message, so a batch ends with an answer to a read.
                let answer =
                    cluster.queue.range(next..).position(|it| has_expired_values && may_end_read(&it.2.body));
                let most = rng.usize(1..4).min(answer.map_or(usize::MAX, |at| at + 1));
                seen.extend(deliver(&mut cluster, next, most, detail == Detail::ValueOnly));
            }
        }
        fast += cluster.fast_replies.len();
        seen.extend(take_replies(&mut cluster).into_iter().map(|reply| format!("{step}: {reply}")));
    }
    (seen, fast)
}

fn may_end_read(body: &Body) -> bool {
    matches!(body, Body::ReadAck { .. } | Body::DirectReadAck { .. } | Body::ForwardAck { .. })
}

/// Delivers a message, and up to `most` in all that follow it on its link. Returns their kinds.
fn deliver(cluster: &mut Cluster, next: usize, most: usize, as_batch: bool) -> Option<String> {
    let &(from, to, _) = cluster.queue.get(next)?;
    let count = cluster.queue.range(next..).take(most).take_while(|it| (it.0, it.1) == (from, to)).count();
    let messages: Vec<_> = cluster.queue.drain(next..next + count).map(|(.., message)| message).collect();
    let batch: Option<Vec<_>> = messages.iter().map(|message| message.borrowed()).collect();
    cluster.with(to.0, |shard, now, store, out| match batch.filter(|_| as_batch) {
        Some(batch) => shard.on_batch(from, &batch, now, store, out),
        None => messages.iter().for_each(|message| shard.on_message(from, message.clone(), now, store, out)),
    });
    let kinds: Vec<_> = messages.iter().map(|message| discriminant(&message.body)).collect();
    Some(format!("{from} to {to} {kinds:?}"))
}

/// The replies in a form that is the same for fast and full ones.
fn take_replies(cluster: &mut Cluster) -> Vec<String> {
    let mut replies = Vec::new();
    for (ticket, fast) in std::mem::take(&mut cluster.fast_replies) {
        let record = Record::decode(fast.record).expect("a record");
        replies.push(match fast.kind {
            FastKind::Read(_) | FastKind::Typed => format!("{ticket:?} {:?} {record:?}", fast.acks),
            FastKind::Written => format!("{ticket:?} {:?} {:?}", fast.acks, record.token()),
        });
    }
    for (ticket, outcome) in std::mem::take(&mut cluster.replies) {
        replies.push(match outcome {
            Outcome::Read(mut read) => {
                // A fast outcome has this in its kind, and not in its record.
                read.record.versions.iter_mut().for_each(|it| it.is_found_alive = false);
                format!("{ticket:?} {:?} {:?}", read.receipt.acks, read.record)
            }
            Outcome::Written(write) => {
                format!("{ticket:?} {:?} {:?}", write.receipt.acks, write.reply.token())
            }
            other => format!("{ticket:?} {other:?}"),
        });
    }
    replies.sort();
    replies
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_servers_and_clients_see_the_same_as_with_general_operations() {
    for seed in 0..30 {
        let ((general, none), (seen, fast)) = (run(seed, Detail::Full), run(seed, Detail::ValueOnly));
        assert_eq!(general.iter().zip(&seen).find(|(left, right)| left != right), None, "seed {seed}");
        assert_eq!((general.len(), none), (seen.len(), 0), "seed {seed}");
        assert!(fast > 50, "seed {seed}: {fast} fast outcomes");
    }
}
