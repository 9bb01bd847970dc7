//! A value that travels for longer than owners usually wait for a decision (rule R33).

use super::scene::{A, ALL, B, BatchScene, C};
use crate::cluster::Sent;
use clockwise_core::{
    bug::Bug,
    protocol::message::{BatchAnswer, Body},
    protocol::request::{Basis, Detail, Level, Op, Outcome, Request, Ticket},
    records::version::{Payload, Token},
};
use std::collections::BTreeMap;

const VALUE_BYTES: usize = 4 << 20;

fn has_value(body: &Body) -> bool {
    match body {
        Body::Attached { write, .. } => write.len() >= VALUE_BYTES,
        Body::Batch { request, .. } => {
            request.batch().is_some_and(|it| it.writes[0].payload != Payload::Delete)
        }
        Body::BatchAck { answer, .. } => {
            matches!(&**answer, BatchAnswer::Report(it) if it.records.iter().any(|(_, record)| record.len() >= VALUE_BYTES))
        }
        Body::Repair { records, .. } => records.iter().any(|it| it.record.len() >= VALUE_BYTES),
        _ => false,
    }
}

/// Each link carries one value at a time. Other messages overtake the values.
struct SlowLinks {
    scene: BatchScene,
    transfer_ms: u64,
    free_ms: BTreeMap<(u32, u32), u64>,
    under_way: Vec<(u64, Sent)>,
    transfers: usize,
}

impl SlowLinks {
    fn step(&mut self) {
        self.scene.tick(&ALL);
        let cluster = &mut self.scene.cluster;
        let now_ms = cluster.mono_ms;
        for (_, sent) in self.under_way.extract_if(.., |(at_ms, _)| *at_ms <= now_ms) {
            cluster.queue.push_front(sent);
            cluster.deliver();
        }
        while !cluster.queue.is_empty() {
            for sent in cluster.hold(has_value) {
                let free_ms = self.free_ms.entry((sent.0.0, sent.1.0)).or_default();
                *free_ms = now_ms.max(*free_ms) + self.transfer_ms;
                self.under_way.push((*free_ms, sent));
                self.transfers += 1;
            }
            cluster.deliver();
        }
    }

    fn run(&mut self, op: Op, timeout_ms: u64) -> Outcome {
        let request = Request { key: "k".into(), op, level: Level::MAJORITY, timeout_ms };
        let ticket = Ticket(self.scene.cluster.mono_ms);
        self.scene.cluster.with(A, |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), request.slot(), request, now, store, out)
        });
        loop {
            self.step();
            if let Some(outcome) = self.scene.cluster.replies.remove(&ticket) {
                return outcome;
            }
        }
    }
}

#[test]
fn recoveries_of_a_long_value_end_on_slow_links_and_let_a_delete_pass() {
    for (transfer_ms, pause_ms) in [(1_600, 0), (1_600, 15_000), (4_000, 0), (4_000, 40_000)] {
        let (free_ms, under_way, transfers) = Default::default();
        let mut links = SlowLinks {
            scene: BatchScene::with(Default::default(), Bug::None),
            transfer_ms,
            free_ms,
            under_way,
            transfers,
        };
        let value = vec![b'v'; VALUE_BYTES].into();
        // The proposer gives up before the votes come.
        let set = links.run(Op::Set { basis: Basis::Checked(Token::EMPTY), value, expires_ms: None }, 400);
        assert!(matches!(set, Outcome::Unknown { .. }));
        links.scene.cluster.restart(A);
        while !links.under_way.is_empty() {
            links.step();
        }
        assert!(links.scene.holds(B) && links.scene.holds(C));
        (0..pause_ms / 10).for_each(|_| links.step());
        assert!(
            pause_ms == 0 || !ALL.iter().any(|it| links.scene.holds(*it)),
            "{transfer_ms}: no recovery ends"
        );
        let deleted = links.run(Op::Delete { basis: Basis::Plain }, 30_000);
        assert!(
            matches!(&deleted, Outcome::Written(it) if it.existed),
            "{transfer_ms} {pause_ms}: {deleted:?}"
        );
        assert!(links.transfers <= 20, "{transfer_ms} {pause_ms}: {}", links.transfers);
    }
}
